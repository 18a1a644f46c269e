//! Tests of whole answers. Any data is cut into any shards, queried, sent and merged, and compared with a reference
//! that looks at all points at once.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_model::{AnswerRow, Compare, Database, Overflow, Question, ValueTest, with_plain_nan};
use meridian_types::{Duration, FieldType, SeriesKey, TimeRange};
use proptest::prelude::*;

use super::*;
use crate::{
    Aggregate, Batches, Column, CompareOp, Condition, DecodeError, NeededRange, Predicate, SeriesRows, Window, execute,
};

const FIELDS: [(&str, FieldType); 5] = [
    ("f", FieldType::F64),
    ("i", FieldType::I64),
    ("u", FieldType::U64),
    ("b", FieldType::Bool),
    ("s", FieldType::Str),
];

/// A value, or none, for each of some fields.
type Values = Vec<Option<Value>>;
/// A point: series, time, shard, and a value for each of [`FIELDS`].
type Point = (usize, i64, usize, Values);

fn keys() -> Vec<SeriesKey> {
    let tags: [&[(&str, &str)]; 4] =
        [&[], &[("host", "b")], &[("host", "b"), ("region", "x")], &[("host", "aa"), ("region", "x")]];
    tags.iter().map(|tags| SeriesKey::from_tags(&mut tags.to_vec()).expect("valid")).collect()
}

fn time(nanos: i64) -> Timestamp {
    Timestamp::new(nanos).expect("in range")
}

/// Values for all fields. Floats have few enough bits for the reference to add them exactly.
fn values() -> impl Strategy<Value = Values> {
    let float = prop_oneof![
        8 => (-100_i32..100).prop_map(|v| f64::from(v) / 4.0),
        1 => prop::sample::select(vec![f64::NAN, f64::INFINITY, f64::NEG_INFINITY, -0.0]),
    ];
    let integer = prop_oneof![8 => -9_i64..9, 1 => any::<i64>()];
    let unsigned = prop_oneof![8 => 0_u64..9, 1 => any::<u64>()];
    let maybe = prop::option::of::<BoxedStrategy<Value>>;
    (
        maybe(float.prop_map(Value::F64).boxed()),
        maybe(integer.prop_map(Value::I64).boxed()),
        maybe(unsigned.prop_map(Value::U64).boxed()),
        maybe(any::<bool>().prop_map(Value::Bool).boxed()),
        maybe("[a-c]{0,3}".prop_map(Value::Str).boxed()),
    )
        .prop_map(|(f, i, u, b, s)| vec![f, i, u, b, s])
}

fn points() -> impl Strategy<Value = Vec<Point>> {
    let point = (0..4_usize, -30..30_i64, 0..4_usize, values());
    prop::collection::vec(point, 0..60).prop_map(|points| {
        let unique: BTreeMap<_, _> = points.into_iter().map(|p| ((p.0, p.1), p)).collect();
        unique.into_values().collect()
    })
}

fn conditions() -> impl Strategy<Value = Vec<(Condition, FieldType)>> {
    // Literals are drawn like the values of points, so that some rows fulfil a condition and others do not.
    let condition = (0..FIELDS.len(), 0..FIELDS.len(), prop::sample::select(CompareOp::ALL.to_vec()), values());
    let condition = condition.prop_filter_map("no literal of such a type", |(field, literal, op, values)| {
        let (name, field_type) = FIELDS[field];
        let condition = Condition { field: name.to_owned(), op, value: values[literal].clone()? };
        condition.suits(field_type).then_some((condition, field_type))
    });
    prop::collection::vec(condition, 0..3)
}

fn plans() -> impl Strategy<Value = Plan> {
    let aggregates = prop::sample::subsequence(Aggregate::ALL.to_vec(), 0..=7);
    let fields = prop::sample::subsequence(FIELDS.to_vec(), 1..=5);
    let window = prop::option::of((1_i64..20, 0_i64..30));
    let group_by = prop::sample::subsequence(vec!["region", "host", "none"], 0..=3).prop_shuffle();
    let limits = (prop::option::of(0_u64..12), prop::option::of(0_u64..4));
    (aggregates, fields, window, group_by, any::<bool>(), limits, -40_i64..20, 1_i64..60, conditions()).prop_map(
        |(aggregates, mut fields, window, group_by, descending, (limit, group_limit), start, length, conditions)| {
            fields.retain(|(_, t)| aggregates.iter().all(|a| a.supports(*t)));
            if fields.is_empty() {
                fields.push(FIELDS[0]);
            }
            let span = |nanos| Duration::from_nanos(nanos).expect("not negative");
            let window = window.filter(|_| !aggregates.is_empty());
            Plan::builder("m", TimeRange::new(time(start), time(start + length)).expect("not empty"))
                .fields(fields.into_iter().map(|(name, t)| (name.to_owned(), t)))
                .conditions(conditions)
                .window(window.map(|(every, offset)| Window { every: span(every), offset: span(offset) }))
                .aggregates(aggregates)
                .group_by(group_by.into_iter().map(str::to_owned))
                .descending(descending)
                .group_limit(group_limit)
                .limit(limit)
                .build()
                .expect("valid")
        },
    )
}

fn value_of<'a>(values: &'a [Option<Value>], field: &str) -> Option<&'a Value> {
    values[FIELDS.iter().position(|(name, _)| *name == field).expect("one of them")].as_ref()
}

/// Returns the points in a plan's range that have any of these fields, as (time, key, values).
fn points_of<'a>(
    plan: &Plan,
    fields: impl Iterator<Item = (&'a str, FieldType)> + Clone,
    points: &[Point],
) -> Vec<(i64, SeriesKey, Values)> {
    let wanted = |values: &Values| fields.clone().map(|(name, _)| value_of(values, name).cloned()).collect();
    let points = points.iter().map(|(series, t, _, values)| (*t, keys()[*series].clone(), wanted(values)));
    points
        .filter(|(t, _, values): &(_, _, Values)| plan.range.contains(time(*t)) && values.iter().any(Option::is_some))
        .collect()
}

fn column(field_type: FieldType, values: &[Option<Value>]) -> Option<Column> {
    macro_rules! pick {
        ($variant:ident, $value:ident => $it:expr) => {{
            let pick = |v: &Option<Value>| if let Some(Value::$variant($value)) = v { Some($it) } else { None };
            Column::$variant(values.iter().map(pick).collect())
        }};
    }
    values.iter().any(Option::is_some).then(|| match field_type {
        FieldType::F64 => pick!(F64, v => *v),
        FieldType::I64 => pick!(I64, v => *v),
        FieldType::U64 => pick!(U64, v => *v),
        FieldType::Bool => pick!(Bool, v => *v),
        FieldType::Str => pick!(Str, v => v.as_str().into()),
    })
}

/// Returns the rows that an engine gives for some of the points.
fn series(plan: &Plan, points: &[Point]) -> Vec<SeriesRows> {
    let mut by_key: BTreeMap<SeriesKey, BTreeMap<i64, Values>> = BTreeMap::new();
    let read: Vec<_> = plan.read_fields().collect();
    for (t, key, values) in points_of(plan, read.iter().copied(), points) {
        by_key.entry(key).or_default().insert(t, values);
    }
    let rows = |(key, rows): (SeriesKey, BTreeMap<i64, Values>)| SeriesRows {
        key,
        times: rows.keys().copied().collect(),
        columns: (0..read.len())
            .map(|field| column(read[field].1, &rows.values().map(|values| values[field].clone()).collect::<Vec<_>>()))
            .collect(),
        known: Vec::new(),
    };
    by_key.into_iter().map(rows).collect()
}

/// Runs the plan on each shard, merges the answers on each of the nodes, sends them and merges again. `ahead` batches
/// of each node are pushed before they are wanted.
fn answer(
    plan: &Plan,
    shards: Vec<Vec<SeriesRows>>,
    nodes: usize,
    rows_max: usize,
    ahead: usize,
) -> Result<Vec<Row>, ExecError> {
    let mut merge = Merge::new(plan.clone(), nodes);
    let mut parts: Vec<Vec<Batches>> = (0..nodes).map(|_| Vec::new()).collect();
    for (number, series) in shards.into_iter().enumerate() {
        let batches = execute(plan, series.into_iter(), &NeededRange::of(plan)).expect("small");
        parts[number % nodes].push(batches);
    }
    // Some nodes send raw rows as those of 0.1 do.
    let node = |(number, parts): (usize, Vec<Batches>)| {
        let mut merged = Batches::empty(Arc::new(plan.clone())).rows_max(rows_max);
        parts.into_iter().for_each(|part| merged.append(part, None));
        let merged = merged.by_columns((number + rows_max).is_multiple_of(2));
        let mut left = merged.rows_at_most();
        let counted = merged.inspect(move |batch| left = left.checked_sub(batch.rows).expect("no more than said"));
        counted.map(|batch| batch.bytes)
    };
    let mut inputs: Vec<_> = parts.into_iter().enumerate().map(node).collect();
    for (input, batches) in inputs.iter_mut().enumerate() {
        batches.take(ahead).for_each(|batch| merge.push(input, batch));
    }
    let mut rows = Vec::new();
    while !merge.done() {
        for input in merge.wanted() {
            match inputs[input].next() {
                Some(batch) => merge.push(input, batch),
                None => merge.finish_input(input),
            }
        }
        rows.extend(merge.take()?);
    }
    Ok(rows)
}

/// Translates a plan into a question for the reference.
fn question(plan: &Plan) -> Question {
    let test = |(condition, field_type): &(Condition, FieldType)| ValueTest {
        field: condition.field.clone(),
        field_type: *field_type,
        compare: Compare::ALL.into_iter().find(|c| c.sign() == condition.op.sign()).expect("a sign that users write"),
        value: condition.value.clone(),
    };
    let made =
        |aggregate: &Aggregate| meridian_model::Aggregate::ALL.into_iter().find(|a| a.name() == aggregate.name());
    Question {
        measurement: plan.measurement.clone(),
        fields: plan.fields.clone(),
        range: plan.range,
        tags: Vec::new(),
        values: plan.conditions.iter().map(test).collect(),
        window: plan.window.map(|w| meridian_model::Window { every: w.every.nanos(), offset: w.offset.nanos() }),
        aggregates: plan.aggregates.iter().filter_map(made).collect(),
        group_by: plan.group_by.clone(),
        descending: plan.descending,
        group_limit: plan.group_limit,
        limit: plan.limit,
    }
}

fn reference(question: &Question, points: &[Point]) -> Result<Vec<AnswerRow>, Overflow> {
    let mut database = Database::default();
    for (series, time, _, values) in points {
        let fields = FIELDS.iter().zip(values).filter_map(|((name, _), v)| Some(((*name).to_owned(), v.clone()?)));
        let (measurement, key) = ("m".to_owned(), keys()[*series].clone());
        database.write(&meridian_model::Row { measurement, key, time: *time, fields: fields.collect() });
    }
    database.answer(question)
}

/// Translates an answer into the types of the reference.
fn worded(plan: &Plan, answer: Result<Vec<Row>, ExecError>) -> Result<Vec<AnswerRow>, Overflow> {
    let pair = |(tag, value): (&str, &str)| (tag.to_owned(), value.to_owned());
    let row = |row: Row| AnswerRow {
        time: row.time.nanos(),
        tags: row.tags.pairs(plan).map(pair).collect(),
        values: row.values,
    };
    match answer {
        Ok(rows) => Ok(with_plain_nan(&question(plan), rows.into_iter().map(row).collect())),
        Err(ExecError::SumOverflow { column }) => Err(Overflow(column)),
        Err(other) => panic!("{other}"),
    }
}

fn shards_of(plan: &Plan, points: &[Point], shards: usize, reversed: bool) -> Vec<Vec<SeriesRows>> {
    let of_shard = |shard| {
        let points: Vec<Point> = points.iter().filter(|p| p.2 % shards == shard).cloned().collect();
        let mut series = series(plan, &points);
        if reversed {
            series.reverse();
        }
        series
    };
    (0..shards).map(of_shard).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_500))]
    #[test]
    fn any_cut_into_shards_gives_the_reference(
        plan in plans(), points in points(), shards in 1..5_usize, nodes in 1..4_usize, reversed: bool,
        rows_max in 1..5_usize, ahead in 0..3_usize,
    ) {
        let plan = Plan::decode(&plan.encode()).expect("what was encoded");
        let answer = answer(&plan, shards_of(&plan, &points, shards, reversed), nodes, rows_max, ahead);
        prop_assert_eq!(worded(&plan, answer), reference(&question(&plan), &points));
    }

    /// Each epoch has two shards of its own, and only those of the epochs in the plan's range are asked.
    #[test]
    fn any_cut_at_borders_gives_the_reference(
        plan in plans(), mut points in points(), borders in prop::collection::btree_set(-30..30_i64, 1..4),
        slots: [[bool; 4]; 4], nodes in 1..4_usize, rows_max in 1..5_usize,
    ) {
        for (series, time, shard, _) in &mut points {
            let epoch = borders.range(..=*time).count();
            *shard = 2 * epoch + usize::from(slots[epoch][*series]);
        }
        let first = borders.range(..=plan.range.start().nanos()).count();
        let last = borders.range(..plan.range.end().nanos()).count();
        let shards = shards_of(&plan, &points, 8, false).drain(2 * first..2 * last + 2).collect();
        prop_assert_eq!(worded(&plan, answer(&plan, shards, nodes, rows_max, 0)), reference(&question(&plan), &points));
    }

    #[test]
    fn the_newer_parts_of_a_plan_say_the_same_in_another_way(
        plan in plans(), points in points(), shards in 1..5_usize, nodes in 1..4_usize,
    ) {
        let other = in_newer_parts(&plan);
        let other = Plan::decode(&other.encode()).expect("what was encoded");
        let rows = |plan: &Plan| answer(plan, shards_of(plan, &points, shards, false), nodes, 2, 0);
        let (expected, found) = (rows(&plan), rows(&other));
        let text = |plan: &Plan, answer: Result<Vec<Row>, ExecError>| {
            let tags = |row: &Row| {
                let pairs = row.tags.pairs(plan).filter(|(_, value)| !value.is_empty());
                pairs.map(|(tag, value)| format!("{tag}={value}")).collect::<std::collections::BTreeSet<_>>()
            };
            let text = |row: &Row| format!("{:?} {:?} {:?}", row.time, tags(row), row.values);
            answer.map(|rows| rows.iter().map(text).collect::<Vec<_>>())
        };
        prop_assert_eq!(text(&other, found), text(&plan, expected));
    }

    #[test]
    fn a_damaged_batch_never_panics(
        plan in plans(), points in points(), at: prop::sample::Index, byte: u8, tail in 0..3_usize, by_columns: bool,
    ) {
        let batches = execute(&plan, series(&plan, &points).into_iter(), &NeededRange::of(&plan)).expect("small");
        let batch = batches.by_columns(by_columns).next();
        let mut bytes = batch.map_or_else(|| without_rows(&plan), |batch| batch.bytes.to_vec());
        let at = at.index(bytes.len());
        bytes[at] = byte;
        bytes.truncate(bytes.len().saturating_sub(tail));
        let _ = merged(&plan, &[&bytes, &bytes]);
    }

    #[test]
    fn any_bytes_are_a_batch_or_an_error(plan in plans(), kind in 0..3_u8, bytes: Vec<u8>) {
        let _ = merged(&plan, &[&[&[1, kind][..], &bytes].concat()]);
    }
}

/// Merges inputs of one batch each.
fn merged(plan: &Plan, batches: &[&[u8]]) -> Result<Vec<Row>, ExecError> {
    let mut merge = Merge::new(plan.clone(), batches.len());
    for (input, bytes) in batches.iter().enumerate() {
        merge.push(input, Bytes::copy_from_slice(bytes));
        merge.finish_input(input);
    }
    merge.take()
}

/// Returns a batch without keys, groups and rows.
fn without_rows(plan: &Plan) -> Vec<u8> {
    [&[1, plan.is_raw().into()][..], &[0; 12]].concat()
}

/// Returns the same plan with its conditions as a tree, its windows as borders, and its aggregates as columns.
fn in_newer_parts(plan: &Plan) -> Plan {
    let mut other = plan.clone();
    let conditions = std::mem::take(&mut other.conditions).into_iter();
    let all =
        Predicate::All(conditions.map(|(condition, field_type)| Predicate::Field(condition, field_type)).collect());
    other.predicate = Some(Predicate::Not(Box::new(Predicate::Not(Box::new(all)))));
    let aggregates = std::mem::take(&mut other.aggregates);
    other.picks = (0..plan.fields.len()).flat_map(|field| aggregates.iter().map(move |a| (field, *a))).collect();
    if let Some(window) = other.window.take() {
        let mut borders = vec![window.around(plan.range.start().nanos()).0];
        while borders[borders.len() - 1] < plan.range.end().nanos() {
            borders.push(window.around(borders[borders.len() - 1]).1);
        }
        other.borders = borders.into();
    }
    // Both tags that there are: no other is left to tell groups apart.
    if plan.group_by.is_empty() && !plan.is_raw() {
        (other.group_by, other.without) = (vec!["host".to_owned(), "region".to_owned()], true);
    }
    other
}

fn integers(times: &[i64]) -> SeriesRows {
    let values = times.iter().copied().map(Some).collect();
    SeriesRows {
        key: SeriesKey::default(),
        times: times.to_vec(),
        columns: vec![Some(Column::I64(values))],
        known: Vec::new(),
    }
}

fn sums() -> Plan {
    let window = Window { every: Duration::from_nanos(1).expect("positive"), offset: Duration::default() };
    Plan::builder("m", TimeRange::ALL)
        .fields([("i".to_owned(), FieldType::I64)])
        .aggregates([Aggregate::Sum])
        .window(Some(window))
        .build()
        .expect("valid")
}

fn batch(plan: &Plan, times: &[i64]) -> Bytes {
    execute(plan, [integers(times)].into_iter(), &NeededRange::of(plan)).expect("runs").next().expect("rows").bytes
}

fn times(rows: Result<Vec<Row>, ExecError>) -> Vec<i64> {
    rows.expect("no error").iter().map(|row| row.time.nanos()).collect()
}

#[test]
fn rows_come_as_soon_as_they_are_certain() {
    let plan = sums();
    let mut merge = Merge::new(plan.clone(), 2);
    assert_eq!((merge.wanted(), merge.done()), (vec![0, 1], false));
    merge.push(0, batch(&plan, &[1, 2, 5]));
    assert_eq!(merge.wanted().pop(), Some(1));
    assert_eq!(times(merge.take()), [] as [i64; 0]);
    merge.push(1, batch(&plan, &[2, 3]));
    assert_eq!(times(merge.take()), [1, 2, 3], "5 waits for what input 1 has next");
    assert_eq!(merge.wanted().pop(), Some(1));
    merge.finish_input(1);
    assert_eq!(
        (merge.wanted().pop(), times(merge.take())),
        (None, vec![5]),
        "input 0 had it last, so nothing can come before"
    );
    assert_eq!((merge.wanted().pop(), merge.done()), (Some(0), false));
    merge.finish_input(0);
    assert!(merge.done());
    assert!(Merge::new(plan, 0).done());
}

#[test]
fn rows_out_of_order_fail_the_answer() {
    let plan = sums();
    let mut merge = Merge::new(plan.clone(), 1);
    merge.push(0, batch(&plan, &[1, 2]));
    merge.push(0, batch(&plan, &[2]));
    assert_eq!((merge.wanted().pop(), merge.done()), (None, false));
    assert_eq!(merge.take(), Err(ExecError::OutOfOrder { input: 0 }));

    // A row has 36 bytes: its order, its number, a sum and a count.
    let mut swapped = batch(&plan, &[1, 2]).to_vec();
    let rows = swapped.len() - 72;
    swapped[rows..].rotate_left(36);
    let error = merged(&plan, &[&swapped]).expect_err("out of order");
    assert!(error.to_string().contains("the order of a batch's rows"), "{error}");
}

#[test]
fn a_batch_is_read_to_its_last_byte() {
    let (plan, whole) = (sums(), batch(&sums(), &[1, 2]));
    assert_eq!(times(merged(&plan, &[&whole, &without_rows(&plan)])), [1, 2]);
    assert!((0..whole.len()).all(|len| merged(&plan, &[&whole[..len]]).is_err()));
    assert!(merged(&plan, &[&[&whole[..], &[0]].concat()]).is_err());
}

#[test]
fn raw_rows_are_checked_in_both_layouts() {
    let plan = Plan::builder("m", TimeRange::ALL).fields([("i".to_owned(), FieldType::I64)]).build().expect("valid");
    for by_columns in [false, true] {
        let batch = |times: &[i64]| {
            let batches = execute(&plan, [integers(times)].into_iter(), &NeededRange::of(&plan)).expect("runs");
            batches.by_columns(by_columns).next().expect("rows").bytes
        };
        let whole = batch(&[1, 2]);
        assert_eq!(times(merged(&plan, &[&whole, &without_rows(&plan)])), [1, 2]);
        assert!((0..whole.len()).all(|len| merged(&plan, &[&whole[..len]]).is_err()));
        assert!(merged(&plan, &[&[&whole[..], &[0]].concat()]).is_err());
        let error = merged(&plan, &[&batch(&[2, 1])]).expect_err("out of order");
        assert!(error.to_string().contains("the order of a batch's rows"), "{error}");
    }
}

#[test]
fn a_batch_of_another_kind_is_refused() {
    let raw = Plan::builder("m", TimeRange::ALL).fields([("i".to_owned(), FieldType::I64)]).build().expect("valid");
    assert!(merged(&sums(), &[&batch(&raw, &[1])]).is_err());
    let mut other = batch(&raw, &[1]).to_vec();
    other[0] = 2;
    assert_eq!(merged(&raw, &[&other]), Err(DecodeError::Version { found: 2, known: 1 }.into()));
}

#[test]
fn an_overflow_past_the_limit_hurts_nobody() {
    let huge = |times: &[i64]| SeriesRows {
        key: SeriesKey::default(),
        times: times.to_vec(),
        columns: vec![Some(Column::I64(crate::Values::from_iter(vec![Some(i64::MAX); times.len()])))],
        known: Vec::new(),
    };
    let run = |limit| {
        let plan = Plan { limit, ..sums() };
        answer(&plan, vec![vec![huge(&[1, 2])], vec![huge(&[2])]], 2, 9, 0)
    };
    assert_eq!(times(run(Some(1))), [1]);
    let error = run(None).expect_err("2 * i64::MAX");
    assert_eq!(error, ExecError::SumOverflow { column: "sum(i)".into() });
    assert_eq!(Arc::new(error).code(), meridian_types::Code::SumOverflow);
}
