//! Compares series that share their times with the model, through late samples, duplicates, missed scrapes, deletes and
//! flushes. Also counts the memory that sharing saves.

use std::path::Path;

use meridian_env::Rng;
use meridian_env::sim::SimHost;
use meridian_query::Selection;
use meridian_types::metrics::MEASUREMENT;

use super::*;
use crate::memtable::MemtableRows;

const SERIES: u8 = 12;
const INTERVAL: i64 = 10;
/// A field of floats, and one of integers.
const FIELDS: [(&str, FieldType); 2] = [("f0", FieldType::F64), ("f1", FieldType::I64)];

#[derive(Clone, Debug)]
enum Step {
    /// Some scrapes in one frame, which follow the last one.
    Scrape {
        scrapes: i64,
        parts: ScrapeParts,
    },
    /// Samples at the time of an earlier scrape, or between two.
    Late {
        back: i64,
        parts: ScrapeParts,
    },
    /// Deletes the rows of one series or of all, from so long ago.
    Delete {
        series: Option<u8>,
        back: i64,
        len: i64,
    },
    Flush,
}

/// Each mask has a bit for each series.
#[derive(Clone, Copy, Debug)]
struct ScrapeParts {
    missed: u16,
    /// These come a little later than the others.
    delayed: u16,
    /// These get another value.
    changed: u16,
    field: u8,
}

fn step() -> impl Strategy<Value = Step> {
    let few =
        || prop_oneof![12 => Just(0), 1 => (0..SERIES).prop_map(|bit| 1 << bit), 1 => Just(0xf0), 1 => any::<u16>()];
    let parts = (few(), few(), any::<u16>(), prop_oneof![60 => Just(0), 1 => Just(1)])
        .prop_map(|(missed, delayed, changed, field)| ScrapeParts { missed, delayed, changed: changed & 0x555, field })
        .boxed();
    let scrapes = prop_oneof![12 => Just(1), 2 => 2..5_i64, 1 => 15..18_i64];
    let late = (prop_oneof![Just(0), Just(INTERVAL), 0..200_i64], any::<u16>(), parts.clone());
    prop_oneof![
        30 => (scrapes, parts).prop_map(|(scrapes, parts)| Step::Scrape { scrapes, parts }),
        2 => late.prop_map(|(back, missed, parts)| Step::Late { back, parts: ScrapeParts { missed, ..parts } }),
        1 => (prop::option::weighted(0.8, 0..SERIES), 0..100_i64, 1..50_i64)
            .prop_map(|(series, back, len)| Step::Delete { series, back, len }),
        1 => Just(Step::Flush),
    ]
}

/// An engine with files, and the model of its points.
struct Scraped {
    engine: Engine,
    model: Model,
    measurement: &'static str,
    now: i64,
    /// The choice of value of each series.
    choices: [u8; SERIES as usize],
}

impl Scraped {
    fn apply(&mut self, index: u64, step: &Step) {
        match *step {
            Step::Scrape { scrapes, parts } => {
                let times = Vec::from_iter((1..=scrapes).map(|scrape| self.now + scrape * INTERVAL));
                self.now += scrapes * INTERVAL;
                self.write(&times, parts);
            }
            Step::Late { back, parts } => self.write(&[self.now - back], parts),
            Step::Delete { series, back, len } => {
                let range = TimeRange::new(at(self.now - back), at(self.now - back + len)).unwrap();
                let matcher = series.map(|series| Matcher::new("host", MatchOp::Eq, series.to_string()).unwrap());
                self.model.0.retain(|(_, (_, key, _, time)), _| {
                    !range.contains(at(*time)) || matcher.as_ref().is_some_and(|matcher| !matcher.matches(key))
                });
                self.engine.delete(index, D1, Selection::builder(range).matchers(matcher).build().unwrap());
            }
            Step::Flush => {
                let point = crate::FlushPoint { index, mark: Vec::new(), state: Vec::new() };
                let outcome = self.engine.freeze(point, |_| 1_000).unwrap().run().unwrap();
                self.engine.install(outcome);
            }
        }
    }

    fn write(&mut self, times: &[i64], parts: ScrapeParts) {
        let mut builder = FrameBuilder::new();
        for series in (0..SERIES).filter(|series| parts.missed >> series & 1 == 0) {
            for time in times.iter().map(|time| time + i64::from(parts.delayed >> series & 1)) {
                let choice = &mut self.choices[usize::from(series)];
                *choice = choice.wrapping_add((parts.changed >> series & 1) as u8);
                let (key, name, value) =
                    (key(&series.to_string()), field_name(parts.field), value(parts.field, *choice));
                builder.push(self.measurement, &key, at(time), &[(&name, value.as_ref())]).unwrap();
                self.model.0.insert((D1, (self.measurement.to_owned(), key, name, time)), value);
            }
        }
        if !builder.is_empty() {
            self.engine.write(D1, &Frame::check(builder.finish()).unwrap()).unwrap();
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn shared_times_answer_as_the_model_does(
        steps in prop::collection::vec((step(), 0..300_i64, 1..100_i64), 1..60),
        // Series of another measurement begin in the row buffer.
        measurement in prop::sample::select(vec![MEASUREMENT, "m0"]),
    ) {
        let host = SimHost::new("n1", &Rng::from_seed(1));
        let engine = Engine::open(host.env_inline().disk, Path::new("/shard"), "s1/1/r1", 3).unwrap();
        let mut all = Scraped { engine, model: Model::default(), measurement, now: 0, choices: [0; _] };
        let mut views = Vec::new();
        for ((step, back, len), index) in steps.iter().zip(1..) {
            all.apply(index, step);
            let range = TimeRange::new(at(all.now - back), at(all.now - back + len)).unwrap();
            let plan = ask(measurement, range, &FIELDS, Vec::new());
            views.push((all.engine.view(D1, &plan), all.model.answer(D1, &plan), plan));
        }
        let plan = ask(measurement, TimeRange::ALL, &FIELDS, Vec::new());
        prop_assert_eq!(points(&plan, all.engine.view(D1, &plan)), all.model.answer(D1, &plan));
        for (view, answer, plan) in views {
            prop_assert_eq!(points(&plan, view), answer, "a view never sees a later write");
        }
    }
}

/// Writes 30 samples of each of 600 series, and returns the series that share times and the bytes for each series.
fn after_scrapes(time_of: impl Fn(i64, i64) -> Option<i64>) -> (usize, u64) {
    let mut engine = Engine::new(3);
    for scrape in 0..30 {
        let mut builder = FrameBuilder::new();
        for (series, time) in (0..600).filter_map(|series| Some((series, time_of(series, scrape)?))) {
            builder.push(MEASUREMENT, &key(&series.to_string()), at(time), &[("v", ValueRef::F64(1.0))]).unwrap();
        }
        engine.write(D1, &Frame::check(builder.finish()).unwrap()).unwrap();
    }
    let shared = engine.series.rows.iter().filter(|rows| matches!(rows, MemtableRows::Scraped(_))).count();
    (shared, engine.stats().row_bytes / 600)
}

#[test]
fn targets_share_their_times_though_they_begin_together_and_then_differ() {
    let (shared, bytes) = after_scrapes(|series, scrape| {
        let target = series / 100;
        (scrape != 10 + target).then_some(scrape * 1_000 + scrape * target % 7)
    });
    assert_eq!(shared, 600);
    assert!(bytes <= 6, "{bytes} bytes for each constant series");
}

#[test]
fn series_whose_times_drift_apart_leave_no_lists_of_times_behind() {
    let jitter = |series: i64, scrape: i64| (series >> (scrape % 10)) % 2;
    let (_, own) = after_scrapes(|series, scrape| Some(scrape * 1_000 + series + jitter(series, scrape)));
    let (shared, drifted) = after_scrapes(|series, scrape| Some(scrape * 1_000 + jitter(series, scrape)));
    assert!(shared < 30, "{shared} series");
    assert!(drifted < own * 3 / 2, "{drifted} bytes for each series, and {own} if they never share");
}
