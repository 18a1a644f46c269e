//! Replicas that compact at different times show the rows of a model, which removes every hidden row at once.

use meridian_model as model;
use meridian_query::{Aggregate, CompareOp, Condition, Grid, PlanBuilder, Selection};
use meridian_types::Thinning;
use meridian_types::metrics::{DELTA, MEASUREMENT, NAME_TAG, TEMPORALITY_TAG, VALUE_FIELD};

use super::statistics::{answer, freeze, open, run};
use super::*;

#[derive(Clone, Debug)]
enum Step {
    /// Series, first time, distance and number of rows.
    Write(usize, i64, i64, i64),
    Delete(i64, i64),
    Thin(Vec<(i64, i64)>),
    Cutoff(i64),
    TakeBackCutoff(i64),
    /// Only of one replica.
    Flush(usize),
    Compact(usize),
    Reopen(usize),
}

struct Replicas {
    engines: [Engine; 3],
    model: model::Database,
    thinning: Thinning,
    newest: Option<Timestamp>,
    index: u64,
}

/// Returns two series that are thinned, one of deltas, and one of another measurement.
fn series() -> [(&'static str, SeriesKey); 4] {
    let of = |name: &str, temporality: &str| {
        let tags = [(NAME_TAG, name), (TEMPORALITY_TAG, temporality)].into_iter();
        SeriesKey::from_tags(&mut Vec::from_iter(tags.filter(|(_, value)| !value.is_empty()))).unwrap()
    };
    [(MEASUREMENT, of("a", "")), (MEASUREMENT, of("b", "")), (MEASUREMENT, of("c", DELTA)), ("other", of("d", ""))]
}

fn range(start: i64, end: i64) -> TimeRange {
    TimeRange::new(at(start), at(end)).unwrap()
}

fn values(measurement: &str, range: TimeRange) -> PlanBuilder {
    Plan::builder(measurement, range).fields([(VALUE_FIELD.to_owned(), FieldType::F64)])
}

fn write(engine: &mut Engine, rows: &[model::Row]) {
    let mut builder = FrameBuilder::new();
    for model::Row { measurement, key, time, fields } in rows {
        builder.push(measurement, key, at(*time), &[(VALUE_FIELD, fields[0].1.as_ref())]).unwrap();
    }
    engine.write(D1, &Frame::check(builder.finish()).unwrap()).unwrap();
}

impl Replicas {
    fn new() -> Self {
        let mut engines = [open(), open(), Engine::with_chunk_rows(5, 3)];
        engines[0].chunk_rows_max = 4;
        Self { engines, model: <_>::default(), thinning: <_>::default(), newest: None, index: 0 }
    }

    fn take(&mut self, step: &Step) {
        self.index += 1;
        let Self { engines, model, thinning, newest, index } = self;
        match step {
            Step::Write(number, start, every, count) => {
                let (measurement, key) = &series()[*number];
                let rows = Vec::from_iter((0..*count).map(|row| model::Row {
                    measurement: (*measurement).to_owned(),
                    key: key.clone(),
                    time: start + row * every,
                    fields: vec![(VALUE_FIELD.to_owned(), Value::F64((*index as i64 + row) as f64 % 3.0))],
                }));
                // Shards refuse such a frame.
                if engines[0].cutoff(D1) <= Some(at(*start)) {
                    engines.iter_mut().for_each(|engine| write(engine, &rows));
                    rows.iter().for_each(|row| model.write(row));
                    *newest = (*newest).max(rows.last().map(|row| at(row.time)));
                }
            }
            Step::Delete(start, end) => {
                let selection = Selection::builder(range(*start, *end)).build().unwrap();
                engines.iter_mut().for_each(|engine| engine.delete(*index, D1, selection.clone()));
                model.delete(&model::Delete { measurement: None, tags: Vec::new(), range: selection.range });
            }
            Step::Thin(spans) => {
                let wanted = Thinning::try_from(spans.clone()).unwrap();
                engines.iter_mut().for_each(|engine| engine.thin(D1, &wanted, *newest));
                *thinning = thinning.changed_to(&wanted, *newest);
            }
            Step::Cutoff(time) => engines.iter_mut().for_each(|engine| engine.cut_off(D1, at(*time))),
            Step::TakeBackCutoff(time) => {
                engines.iter_mut().for_each(|engine| engine.take_back_cutoff(*index, D1, at(*time)));
            }
            Step::Flush(replica) => {
                let task = freeze(&mut engines[*replica], *index);
                run(&mut engines[*replica], task);
            }
            Step::Compact(replica) => {
                (0..2).for_each(|_| assert!(engines[*replica].age_series()));
                let task = engines[*replica].upkeep(|_| 100_000);
                run(&mut engines[*replica], task);
            }
            Step::Reopen(replica) => {
                let engine = &mut engines[*replica];
                let task = freeze(engine, *index);
                run(engine, task);
                let task = engine.reopen(3);
                run(engine, task);
            }
        }
        let cutoff = engines[0].cutoff(D1);
        if let Some(expired) = cutoff.and_then(|cutoff| TimeRange::new(Timestamp::MIN, cutoff).ok()) {
            model.delete(&model::Delete { measurement: None, tags: Vec::new(), range: expired });
        }
        model.thin(|time| thinning.interval_around(time).start, cutoff);
    }

    fn check(&self, (start, end): (i64, i64)) {
        let mut plain = Engine::new(5);
        self.model.stored_rows().for_each(|row| write(&mut plain, &[row]));
        let is_one = Condition { field: VALUE_FIELD.into(), op: CompareOp::Eq, value: Value::F64(1.0) };
        let some = values(MEASUREMENT, range(start, end)).without(true);
        let plans = [
            values(MEASUREMENT, TimeRange::ALL),
            values("other", TimeRange::ALL),
            some.clone(),
            some.clone().descending(true).group_limit(Some(2)),
            some.clone().aggregates([Aggregate::Count, Aggregate::Max]),
            some.clone().aggregates([Aggregate::Last]),
            some.clone().aggregates([Aggregate::First]),
            some.conditions([(is_one, FieldType::F64)]),
        ];
        let plans = plans.map(|plan| plan.build().unwrap());
        let grid = Grid { first: start, every: 13, count: 9, reach: 3 };
        let seen = |engine: &Engine| {
            let mut all = points(&plans[0], engine.view(D1, &plans[0]).only_seen_by(grid));
            all.retain(|(.., time), _| grid.sees((*time, *time)));
            all
        };
        let count = |engine: &Engine| engine.uncounted(D1, MEASUREMENT, &[], range(start, end)).count(|| true).unwrap();
        let everything = Selection::builder(TimeRange::ALL).build().unwrap();
        let paged = |engine: &Engine| pages::paged(engine, D1, &everything, &[range(start, end)]).0;
        for (replica, engine) in self.engines.iter().enumerate() {
            for plan in &plans {
                assert_eq!(answer(engine, plan), answer(&plain, plan), "replica {replica}: {plan}");
            }
            assert_eq!((seen(engine), count(engine), paged(engine)), (seen(&plain), count(&plain), paged(&plain)));
            assert_eq!(hash_of(engine), hash_of(&self.engines[0]), "replica {replica}");
        }
    }
}

fn step() -> impl Strategy<Value = Step> {
    let spans = prop_oneof![
        Just(vec![]),
        Just(vec![(i64::MAX, 5)]),
        Just(vec![(i64::MAX, 7)]),
        (0..6_i64).prop_map(|old| vec![(20 * old, 20), (i64::MAX, 5)]),
        (0..12_i64).prop_map(|old| vec![(10 * old, 10)]),
    ];
    prop_oneof![
        10 => (0..4_usize, -20..100_i64, 1..5_i64, 1..14_i64).prop_map(|(a, b, c, d)| Step::Write(a, b, c, d)),
        3 => (-20..120_i64, 1..25_i64).prop_map(|(start, length)| Step::Delete(start, start + length)),
        3 => spans.prop_map(Step::Thin),
        1 => (-20..30_i64).prop_map(Step::Cutoff),
        1 => (-25..10_i64).prop_map(Step::TakeBackCutoff),
        6 => (0..2_usize).prop_map(Step::Flush),
        6 => (0..2_usize).prop_map(Step::Compact),
        1 => (0..2_usize).prop_map(Step::Reopen),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn compactions_change_no_thinned_answer(steps in prop::collection::vec((step(), -20..110_i64, 1..60_i64), 1..50)) {
        let mut replicas = Replicas::new();
        for (step, start, length) in &steps {
            replicas.take(step);
            replicas.check((*start, start + length));
        }
    }
}

#[test]
fn hidden_rows_leave_the_disk_once_for_each_interval() {
    let mut replicas = Replicas::new();
    for step in [Step::Write(0, 0, 1, 100), Step::Write(2, 0, 1, 100), Step::Flush(0)] {
        replicas.take(&step);
    }
    for (interval, points) in [(5, 120), (20, 105)] {
        for step in [Step::Thin(vec![(100, interval)]), Step::Flush(0), Step::Compact(0)] {
            replicas.take(&step);
        }
        assert_eq!(replicas.engines[0].stats().points, points);
        replicas.take(&Step::Reopen(0));
        (0..2).for_each(|_| assert!(replicas.engines[0].age_series()));
        assert!(replicas.engines[0].upkeep(|_| 100_000).is_none());
    }
}
