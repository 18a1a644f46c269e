//! Tests fields that change from integers to floats. From then on, every answer must be as if all values had been
//! floats.

use meridian_query::{Aggregate, CompareOp, Condition, Window};
use meridian_types::Duration;

use super::statistics::{answer, delete, freeze, open, run};
use super::*;

#[derive(Clone, Debug)]
enum Step {
    /// Rows of one host, with integers or floats. Every other row also has another field.
    Write {
        host: u8,
        start: i64,
        rows: i64,
        whole: bool,
    },
    Delete(i64, i64),
    Flush,
    Upkeep,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let write = (0_u8..2, prop_oneof![(0_i64..6).prop_map(|n| n * 130), 0_i64..700], 1_i64..260, any::<bool>());
    let step = prop_oneof![
        6 => write.prop_map(|(host, start, rows, whole)| Step::Write { host, start, rows, whole }),
        1 => (0_i64..900, 1_i64..150).prop_map(|(start, len)| Step::Delete(start, start + len)),
        4 => Just(Step::Flush),
        2 => Just(Step::Upkeep),
    ];
    prop::collection::vec(step, 1..20)
}

fn rows(host: u8, times: std::ops::Range<i64>, value: impl Fn(i64) -> ValueRef<'static>) -> Frame {
    let mut builder = FrameBuilder::new();
    for time in times {
        let fields = [("v", value(time)), ("other", ValueRef::Bool(time % 3 == 0))];
        let fields = if time % 2 == 0 { &fields[..] } else { &fields[..1] };
        builder.push("m", &key(&format!("h{host}")), at(time), fields).expect("valid");
    }
    Frame::check(builder.finish()).expect("valid")
}

fn plans() -> Vec<Plan> {
    let plan = || {
        let range = TimeRange::new(at(-5), at(2_000)).expect("not empty");
        Plan::builder("m", range).fields([("v".to_owned(), FieldType::F64)])
    };
    let above = |least: i64| Condition { field: "v".to_owned(), op: CompareOp::Gt, value: Value::I64(least) };
    let window = Window { every: Duration::from_nanos(300).expect("positive"), offset: Duration::default() };
    let plans = [
        plan(),
        plan().fields([("other".to_owned(), FieldType::Bool)]),
        plan().aggregates(Aggregate::ALL),
        plan().aggregates(Aggregate::ALL).window(Some(window)),
        plan().conditions([(above(40), FieldType::F64)]),
        plan().conditions([(above(40), FieldType::F64)]).aggregates([Aggregate::Count, Aggregate::Sum]),
        plan().aggregates([Aggregate::Last]),
        plan().descending(true).limit(Some(3)),
    ];
    plans.map(|plan| plan.build().expect("valid")).into()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn integers_become_floats(steps in steps()) {
        let (mut engine, mut floats, mut has_floats) = (open(), Engine::new(5), false);
        for (step, index) in steps.iter().zip(1..) {
            match step {
                Step::Write { host, start, rows: count, whole } => {
                    // Steps write different values at the same time.
                    let number = |time: i64| (time * 7 + i64::from(index as u32)) % 101 - 20;
                    let times = *start..start + count;
                    let given = rows(*host, times.clone(), |time| match whole {
                        true => ValueRef::I64(number(time)),
                        false => ValueRef::F64(number(time) as f64),
                    });
                    has_floats |= !whole;
                    engine.write(D1, &given).expect("valid");
                    floats.write(D1, &rows(*host, times, |time| ValueRef::F64(number(time) as f64))).expect("valid");
                }
                Step::Delete(start, end) => {
                    for engine in [&mut engine, &mut floats] {
                        engine.delete(index, D1, delete(None, *start, *end));
                    }
                }
                Step::Flush => {
                    let task = freeze(&mut engine, index);
                    run(&mut engine, task);
                }
                Step::Upkeep => {
                    let task = engine.upkeep(|_| 100_000);
                    run(&mut engine, task);
                }
            }
            for plan in &plans() {
                prop_assert_eq!(answer(&engine, plan), answer(&floats, plan), "{:?}", plan);
            }
            if has_floats {
                prop_assert_eq!(hash_of(&engine), hash_of(&floats));
            }
        }
    }
}

#[test]
fn a_plan_for_integers_is_outdated_once_there_is_a_float() {
    let mut engine = Engine::new(5);
    let whole = ask("m", TimeRange::ALL, &[("v", FieldType::I64)], Vec::new());
    assert_eq!(engine.outdated(D1, &whole), None);
    engine.write(D1, &rows(0, 0..3, ValueRef::I64)).expect("valid");
    assert_eq!((engine.outdated(D1, &whole), answer(&engine, &whole).len()), (None, 1));
    engine.write(D1, &rows(0, 3..4, |_| ValueRef::F64(1.5))).expect("valid");
    assert_eq!(engine.outdated(D1, &whole), Some("v"));
    let refused = engine.write(D1, &rows(0, 4..5, |_| ValueRef::Bool(true))).expect_err("no number");
    assert_eq!(refused.code(), Code::TypeConflict);
}

/// Replicas store the rows of several entries together, and cut the log into such runs differently.
#[test]
fn a_field_may_change_between_accepting_and_storing() {
    let float = |time| ValueRef::F64(time as f64 + 0.5);
    let frames = [rows(0, 0..9, ValueRef::I64), rows(0, 5..12, float), rows(0, 10..15, ValueRef::I64)];
    let (mut together, mut apart) = (open(), open());
    let accepted = frames.clone().map(|frame| together.accept(D1, frame).expect("valid"));
    accepted.iter().for_each(|accepted| together.insert(accepted));
    frames.iter().for_each(|frame| drop(apart.write(D1, frame).expect("valid")));
    assert_eq!(hash_of(&together), hash_of(&apart));
    plans().iter().for_each(|plan| assert_eq!(answer(&together, plan), answer(&apart, plan), "{plan:?}"));
}
