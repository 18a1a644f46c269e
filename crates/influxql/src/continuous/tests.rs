//! Continuous queries as text: how they are printed, and which are refused.

use proptest::prelude::*;

use super::*;

fn statement(select: &str) -> String {
    format!("CREATE CONTINUOUS QUERY q ON d BEGIN SELECT {select} END")
}

fn query(select: &str) -> Result<ContinuousQuery, Failure> {
    let query = ContinuousQuery::parse(&statement(select))?;
    query.check().map(|()| query)
}

fn printed(text: &str) -> String {
    ContinuousQuery::parse(text).expect(text).statement.to_string()
}

#[test]
fn a_rename_changes_the_names_of_that_database_and_nothing_else() {
    let select =
        |d: &str| format!("max(d) INTO {d}.d.d FROM (SELECT d FROM {d}..d), e..d WHERE d = 'd' GROUP BY time(1m)");
    let known = query(&select("d")).unwrap();
    let expected = printed(&statement(&select("\"new-d\"")).replace("ON d", "ON \"new-d\""));
    let renamed = known.renamed("d", "new-d").unwrap();
    assert_eq!((&*renamed.database, renamed.statement), ("new-d", expected));
    assert_eq!(known.renamed("e", "f").unwrap().database, "d");
    assert_eq!(known.renamed("q", "f"), None);
}

#[test]
fn a_statement_is_printed_in_one_form_which_reads_back() {
    for (written, expected) in [
        (
            "mean(\"v\")\n into y.m from m -- why\n group by time(60m), *",
            "mean(v) INTO y.m FROM m GROUP BY time(1h), *",
        ),
        (
            r#"MEAN(*) as "x y", -min(v::float)*(2+1.5), (max(v)-(max(w)-1))/2.0, count(distinct v) INTO o..:measurement
               FROM /a\/b/, y."a \"b\"" WHERE a='it\'s' and (b=~/\d/ or v<>-3) AND "true" = true
               GROUP BY time(90m,-5m), "name", /b/ fill(0) tz('Europe/Berlin')"#,
            concat!(
                r#"mean(*) AS "x y", (-1 * min(v::float)) * 3.5, (max(v) - (max(w) - 1)) / 2.0, count(distinct(v)) "#,
                r#"INTO o..:MEASUREMENT FROM /a\/b/, y."a \"b\"" WHERE a = 'it\'s' AND (b =~ /\d/ OR v != -3) AND "#,
                r#""true" = true GROUP BY time(90m, -5m), "name", /b/ fill(0) TZ('Europe/Berlin')"#
            ),
        ),
        (
            "sum(x) INTO d.y.z FROM (select max(v) as x from m) group by time(1mo)",
            "sum(x) INTO d.y.z FROM (SELECT max(v) AS x FROM m) GROUP BY time(1mo)",
        ),
    ] {
        assert_eq!(printed(&statement(written)), statement(expected));
        assert_eq!(printed(&statement(expected)), statement(expected));
    }
    let resampled = "CREATE CONTINUOUS QUERY \"end\" ON \"d-1\" RESAMPLE EVERY 10s FOR 2h BEGIN \
                     SELECT max(v) INTO y FROM m GROUP BY time(1h) END";
    assert_eq!(printed(resampled), resampled);
}

#[test]
fn what_cannot_be_kept_equal_to_its_select_is_refused() {
    for (select, reason) in [
        ("v INTO t FROM m", "needs GROUP BY time"),
        ("v INTO t FROM m GROUP BY time(1h)", "requires at least one aggregate"),
        ("mean(v) FROM m GROUP BY time(1h)", "expected INTO"),
        ("mean(v) INTO t FROM m GROUP BY time(0s)", "longer than 0s"),
        ("average(*) INTO t FROM m GROUP BY time(1h)", "undefined function"),
        ("difference(cumulative_sum(sum(v))) INTO t FROM m GROUP BY time(1h)", "all earlier windows"),
        ("cumulative_sum(sum(v)) INTO t FROM m GROUP BY time(1h)", "all earlier windows"),
        ("max(c) INTO t FROM (SELECT cumulative_sum(v) AS c FROM m) GROUP BY time(1h)", "all earlier windows"),
        ("sum(v) INTO t FROM m, n GROUP BY time(1h)", "several measurements"),
        ("sum(v) INTO t FROM (SELECT v FROM /m/) GROUP BY time(1h)", "several measurements"),
        ("sum(v) INTO t FROM m WHERE time > now() - 1h GROUP BY time(1h)", "now()"),
        ("sum(v) INTO t FROM m WHERE time > '2026-01-01' AND time > now() - 1h GROUP BY time(1h)", "now()"),
        ("difference(abs(v)) INTO t FROM m GROUP BY time(1h)", "for each row"),
        ("max(v), w INTO t FROM m GROUP BY time(1h) fill(previous)", "without a function"),
        ("sum(v) INTO t FROM (SELECT v, w FROM m fill(previous)) GROUP BY time(1h)", "without a function"),
        ("mean(*) INTO t FROM (SELECT v FROM m) GROUP BY time(1h) fill(0)", "name the columns"),
        ("sum(v) INTO t FROM m, (SELECT difference(w) AS v FROM m) GROUP BY time(1h), *", "name the tags"),
        ("holt_winters(mean(v), 3, 0) INTO t FROM m GROUP BY time(1h)", "many windows at once"),
        ("moving_average(mean(v), 5000) INTO t FROM m GROUP BY time(1h)", "over the limit of 1000"),
        ("mean(v) INTO t FROM m GROUP BY time(1h) LIMIT 1", "across windows"),
        ("mean(v) INTO t FROM m GROUP BY time(1h), * SLIMIT 1", "across windows"),
        ("sum(x) INTO t FROM (SELECT max(v) AS x FROM m GROUP BY time(7m)) GROUP BY time(1h)", "lie across"),
        ("sum(x) INTO t FROM (SELECT max(v) AS x FROM m GROUP BY time(1m, 1s)) GROUP BY time(1h)", "lie across"),
        ("sum(x) INTO t FROM (SELECT max(v) AS x FROM m tz('UTC')) GROUP BY time(1d) tz('Asia/Tokyo')", "lie across"),
        ("sum(x) INTO t FROM (SELECT max(v) AS x INTO u FROM m) GROUP BY time(1h)", "subquery takes no INTO"),
        ("mean(v) INTO t FROM (SELECT v FROM m WHERE time > now() - 1d) GROUP BY time(1h)", "leave time out"),
        ("mean(v) INTO t FROM m WHERE mean(v) > 1 GROUP BY time(1h)", "invalid function call"),
        ("top(v, 3) INTO t FROM m GROUP BY time(1h)", "keeps the times"),
        ("sample(v, 1) INTO t FROM m GROUP BY time(1h)", "other rows each time"),
        ("distinct(v) INTO t FROM m GROUP BY time(1h)", "several values"),
        ("mean(v) AS time INTO t FROM m GROUP BY time(1h)", "no field named time"),
        ("mean(v) INTO \"\" FROM m GROUP BY time(1h)", "not empty"),
    ] {
        let message = query(select).expect_err(select).message;
        assert!(message.contains(reason), "{select}: {message}");
    }
    for select in [
        "max(v), host INTO t FROM m WHERE v > 1 GROUP BY time(1h) fill(0)",
        "mean(top) INTO t FROM (SELECT top(v, 3) FROM m) GROUP BY time(1h)",
        "mean(x) INTO t FROM (SELECT v * w AS x FROM m) GROUP BY time(1d) tz('Asia/Tokyo')",
        "sum(x) INTO t FROM (SELECT max(v) AS x FROM m GROUP BY time(5m), *) GROUP BY time(1mo) tz('Asia/Tokyo')",
    ] {
        query(select).expect(select);
    }
}

#[test]
fn a_query_knows_the_whole_windows_that_it_needs_and_warns_only_of_a_missing_column() {
    for (select, look_back, has_warning) in [
        ("integral(v) INTO t FROM m", 0, false),
        ("derivative(mean(*)), difference(last(v)) INTO t FROM m", 1, false),
        ("moving_average(difference(mean(v)), 4) INTO t FROM m", 4, false),
        ("sum(d) INTO t FROM (SELECT difference(v) AS d FROM m)", 0, false),
        ("sum(d) INTO t FROM (SELECT moving_average(last(v), 4) AS d FROM m GROUP BY time(30m))", 2, false),
        ("sum(v) INTO t FROM (SELECT last(v) FROM m)", 0, true),
        ("sum(last_v) INTO t FROM (SELECT last(*) FROM m)", 0, false),
    ] {
        let query = query(&format!("{select} GROUP BY time(1h)")).expect(select);
        assert_eq!((query.look_back_windows(), query.warning().is_some()), (look_back, has_warning), "{select}");
    }
}

#[test]
fn a_rejected_query_of_an_earlier_release_can_still_be_read_and_renamed() {
    let query = ContinuousQuery::parse(&statement("cumulative_sum(sum(v)) INTO d.y.t FROM d.a./m/ GROUP BY time(1h)"));
    let query = query.unwrap();
    assert!(query.check().is_err() && query.renamed("d", "e").is_some());
}

#[test]
fn conditions_on_a_tag_of_the_groups_keep_two_queries_apart() {
    let query = |rest: &str| query(&format!("max(v) INTO d.b.m FROM d.a.m WHERE {rest}, time(1h)")).expect(rest);
    let older = query("v > 0 AND (kind = 'a' OR kind = 'b') GROUP BY *");
    for (rest, is_apart) in [
        ("kind = 'c' GROUP BY kind", true),
        ("kind != 'a' AND kind = 'c' AND time > 0 GROUP BY /k/", true),
        ("kind = 'b' GROUP BY *", false),
        ("kind != 'a' GROUP BY *", false),
        ("kind = 'c' GROUP BY other", false),
        ("kind = 'c' OR v > 1 GROUP BY *", false),
        ("kind::field = 'c' GROUP BY *", false),
    ] {
        let tags = query(rest).beside(&[&older]).ok().map(|query| String::from_iter(query.separating_tags()));
        assert_eq!(tags.as_deref(), is_apart.then_some("kind"), "{rest}");
    }
}

#[test]
fn a_delete_of_old_rows_protects_the_ended_windows_that_depend_on_them() {
    use meridian_query::{MatchOp, Matcher, Selection};
    let second = |count: i64| Timestamp::default().saturating_add(count * 1_000_000_000);
    let matchers = ["a", "b"].map(|tag| Matcher::new(tag, MatchOp::Eq, "x").unwrap());
    let cut = |select: &str, end| {
        let delete = Selection::builder(TimeRange::new(Timestamp::MIN, second(end)).unwrap());
        let delete = delete.measurement(Some("m".into())).matchers(matchers.clone()).build().unwrap();
        let protected = query(select).unwrap().cut_by(&delete, delete.range, second(55))?;
        let Selection { measurement, matchers, .. } = Selection::decode(&protected.series).unwrap();
        Some((protected.range.end(), measurement.is_some(), matchers.len()))
    };
    let sums = "sum(v) INTO y.:MEASUREMENT FROM m GROUP BY time(10s), a";
    assert_eq!([20, 21, 50].map(|end| cut(sums, end)), [20, 30, 50].map(|end| Some((second(end), true, 1))));
    assert_eq!(cut(sums, 51), Some((second(50), true, 1)), "series with another `b` stay in their groups");
    assert_eq!(cut(&format!("{sums}, b"), 51), None, "it has emptied its groups");
    let both = "sum(v) INTO t FROM (SELECT v FROM a.m, b.m GROUP BY *) GROUP BY time(10s), *";
    assert_eq!(cut(both, 51), Some((second(50), false, 2)), "the other policy stays");
    let steps = "difference(max(v)) INTO t FROM m GROUP BY time(10s)";
    assert_eq!([21, 41].map(|end| cut(steps, end)), [40, 50].map(|end| Some((second(end), false, 0))));
}

#[test]
fn cycles_and_two_queries_for_one_point_are_refused() {
    let hourly = |select: &str| query(&format!("{select} GROUP BY time(1h)")).expect(select);
    for (existing, new, reason) in [
        (&[][..], "mean(v) AS v INTO d.a.m FROM d.a.m", "cycle"),
        (&[], "mean(v) INTO d.a.m FROM d.a.m", ""),
        (&[], "mean(v) INTO d.a.m FROM d.a.m WHERE mean > 1", "cycle"),
        (&[], "mean(/^v/) AS x INTO d.a.m FROM d.a.m", "cycle"),
        (&[], "sum(x) AS x INTO d.a.m FROM (SELECT abs(v) AS x FROM d.a.m)", ""),
        (&[], "sum(x) AS v INTO d.a.m FROM (SELECT abs(v) AS x FROM d.a.m)", "cycle"),
        (&[], "sum(v) INTO d.a.m FROM (SELECT * FROM d.a.m)", "cycle"),
        (&["mean(v) INTO d.a.m FROM d.a.m"], "max(mean) AS v INTO d.a.m FROM d.a.m", "cycle"),
        (&[], "mean(*) INTO d.a.:MEASUREMENT FROM d.a./.*/", "cycle"),
        (&[], "mean(value) INTO d.a.__metrics__ FROM d.a.up", "cycle"),
        (&[], "mean(v) INTO d.a.n FROM d.a.m", ""),
        (
            &["mean(v) INTO d.b.m FROM d.a.m", "max(mean) INTO e.c.:MEASUREMENT FROM d.b./m/"],
            "min(max) AS v INTO d.a.m FROM e.c.m",
            "cycle",
        ),
        (&["mean(v) INTO d.b.m FROM d.a.m"], "mean(mean) INTO d.c.m FROM d.b.m", ""),
        (&["mean(v) INTO d.b.m FROM d.a.m"], "mean(w) INTO d.b.m FROM d.a.n", "same points"),
        (&["mean(v) INTO d.b.m FROM d.a.m"], "mean(w) AS w, max(v) INTO d.b.m FROM d.a.m", ""),
        (&["mean(*) INTO d.b.:MEASUREMENT FROM d.a./.*/"], "max(v) AS mean_v INTO d.b.m FROM d.a.m", "same points"),
        (&["mean(*) INTO d.b.:MEASUREMENT FROM d.a./.*/"], "max(*) INTO d.b.:MEASUREMENT FROM d.a./.*/", ""),
        (&["mean(*) INTO d.b.:MEASUREMENT FROM d.a./^cpu/"], "mean(*) INTO d.b.:MEASUREMENT FROM d.a./^mem/", ""),
        (&["mean(*) INTO d.b.:MEASUREMENT FROM d.a./^ab?/"], "mean(*) INTO d.b.:MEASUREMENT FROM d.a./^ac/", "same"),
        (&["mean(*) INTO d.b.:MEASUREMENT FROM d.a./^a|c/"], "mean(*) INTO d.b.:MEASUREMENT FROM d.a./^c/", "same"),
        (&["mean(/^a/) INTO d.b.m FROM d.a.m"], "mean(/^b/), max(v) AS mean_c INTO d.b.m FROM d.a.m", ""),
    ] {
        let existing = Vec::from_iter(existing.iter().map(|select| hourly(select)));
        let message = hourly(new).check_beside(&Vec::from_iter(&existing)).err().map(|failure| failure.message);
        assert_eq!(message.is_none(), reason.is_empty(), "{new}: {message:?}");
        assert!(message.unwrap_or_default().contains(reason), "{new}");
    }
}

proptest! {
    #[test]
    fn any_name_and_text_read_back(name in "[^\\x00]{1,8}", text in "[^\\x00]{0,8}") {
        let mut statement = query("max(v) INTO t FROM m WHERE a = '' GROUP BY time(1h)").unwrap().statement;
        statement.name = name.as_str().into();
        let literal = Expression::Literal(Scalar::text(&text));
        let column = Box::new(Expression::Column(name.as_str().into(), Some(ColumnKind::Tags)));
        statement.select.condition = Some(Expression::Binary(column, vec![(Operator::Eq, literal)]));
        let read = ContinuousQuery::parse(&statement.to_string()).unwrap().statement;
        prop_assert_eq!(read.name, statement.name);
        prop_assert_eq!(format!("{:?}", read.select.condition), format!("{:?}", statement.select.condition));
    }
}
