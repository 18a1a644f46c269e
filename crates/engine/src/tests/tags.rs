//! Compares series that are found by their tags with a test of each key. The inverted index must be filled on every
//! path by which series get into the engine.

use super::*;

fn asked() -> Vec<Vec<Matcher>> {
    let host = |op, value| Matcher::new("host", op, value).expect("valid");
    vec![
        vec![host(MatchOp::Eq, "h1")],
        vec![host(MatchOp::NotEq, "h1"), host(MatchOp::Re, "h.")],
        vec![host(MatchOp::Re, "h0|h2"), Matcher::new("region", MatchOp::Re, "eu|us").expect("valid")],
        vec![host(MatchOp::NotRe, "[^0]*"), Matcher::new("rack", MatchOp::Eq, "").expect("valid")],
        vec![Matcher::new("rack", MatchOp::NotEq, "").expect("valid")],
    ]
}

pub(super) fn check(engine: &Engine, database: DatabaseId) {
    for all in [everything(0), everything(1)] {
        let rows = points(&all, engine.view(database, &all));
        for matchers in asked() {
            let mut plan = all.clone();
            plan.matchers = matchers;
            let matching = rows.iter().filter(|((_, key, ..), _)| plan.matches(key));
            let matching: BTreeMap<Point, Value> =
                matching.map(|(point, value)| (point.clone(), value.clone())).collect();
            assert_eq!(points(&plan, engine.view(database, &plan)), matching, "{:?}", plan.matchers);
        }
    }
}

#[test]
fn a_field_is_listed_with_the_series_that_have_a_value_of_it() {
    let mut engine = Engine::new(7);
    let mut builder = FrameBuilder::new();
    for (measurement, host, time, field) in
        [("cpu", "a", 1, "load"), ("cpu", "a", 2, "user"), ("cpu", "b", 3, "user"), ("one", "c,\\", 1, "load")]
    {
        let key = SeriesKey::from_tags(&mut [("host", host)]).expect("valid");
        builder.push(measurement, &key, at(time), &[(field, ValueRef::F64(f64::NAN))]).expect("valid");
    }
    engine.write(D1, &Frame::check(builder.finish()).expect("valid")).expect("valid");
    let both = [("load", FieldType::F64), ("user", FieldType::F64)];
    for (measurement, start, asked, fields, series) in [
        ("cpu", 1, &both[..], "load user", "load/host/a user/host/a user/host/b"),
        ("cpu", 2, &both[..], "user", "user/host/a user/host/b"),
        ("cpu", 1, &both[..1], "load", "load/host/a"),
        ("one", 1, &both[..1], "load", "load/host/c,\\"),
        ("one", 2, &both[..1], "", ""),
        ("one", 1, &both[1..], "", ""),
    ] {
        let plan = ask(measurement, TimeRange::new(at(start), at(9)).expect("valid"), asked, Vec::new());
        assert_eq!(names(&engine, &plan, crate::NamesOf::Fields).join(" "), fields);
        assert_eq!(names(&engine, &plan, crate::NamesOf::FieldSeries).join(" ").replace('\0', "/"), series);
    }
}

#[test]
fn a_view_of_few_series_is_known_to_be_small_before_it_is_taken() {
    let mut engine = Engine::new(7);
    for host in 0..300 {
        let host = format!("h{host}");
        engine.write(D1, &frame(&[("cpu", &host, 1, &[("load", ValueRef::F64(1.0))])])).expect("valid");
    }
    let is_small =
        |matchers| engine.is_view_at_most(256, D1, &ask("cpu", TimeRange::ALL, &[("load", FieldType::F64)], matchers));
    let host = |op, value| vec![Matcher::new("host", op, value).expect("valid")];
    assert!(is_small(host(MatchOp::Eq, "h7")) && is_small(host(MatchOp::Eq, "elsewhere")));
    assert!(is_small(host(MatchOp::Re, "h7|h8|h9")));
    assert!(!is_small(host(MatchOp::Re, "h7.*")) && !is_small(host(MatchOp::NotEq, "h7")) && !is_small(Vec::new()));
    let nothing = ask("mem", TimeRange::ALL, &[("load", FieldType::F64)], Vec::new());
    assert!(engine.is_view_at_most(0, D1, &nothing) && engine.is_view_at_most(0, D2, &nothing));
}

#[test]
fn tags_that_many_series_share_take_their_memory_once() {
    let (mut engine, rack) = (Engine::new(7), "서울-".repeat(200));
    let key = |host| SeriesKey::from_tags(&mut [("host", &format!("h{host:03}")), ("rack", &rack)]).expect("valid");
    let mut builder = FrameBuilder::new();
    (0..500).for_each(|host| builder.push("cpu", &key(host), at(1), &[("load", ValueRef::F64(1.0))]).expect("valid"));
    let frame = Frame::check(builder.finish()).expect("valid");
    let written = engine.write(D1, &frame).expect("valid");
    assert_eq!(engine.write(D1, &frame), Ok(written), "each key finds its series again");
    assert!(engine.stats().bytes < 500 * 400, "{:?}", engine.stats());

    let in_rack = vec![Matcher::new("rack", MatchOp::Eq, &rack).expect("valid")];
    let plan = ask("cpu", TimeRange::ALL, &[("load", FieldType::F64)], in_rack);
    let keys: Vec<SeriesKey> = points(&plan, engine.view(D1, &plan)).into_keys().map(|(_, key, ..)| key).collect();
    assert_eq!(keys, (0..500).map(key).collect::<Vec<_>>());
    assert_eq!(names(&engine, &plan, crate::NamesOf::Values("rack".into())), [&*rack]);
    assert_eq!(names(&engine, &plan, crate::NamesOf::Series)[499], format!(",host=h499,rack={rack}"));
}

pub(super) fn names(engine: &Engine, plan: &Plan, of: crate::NamesOf) -> Vec<String> {
    let mut pending = engine.names(D1, plan, &of);
    let mut names = std::collections::BTreeSet::new();
    while !pending.is_done() {
        pending.step(plan, &of, |name| names.extend([name.to_owned()])).expect("whole files");
    }
    names.into_iter().collect()
}
