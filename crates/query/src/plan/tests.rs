//! Tests of plans.

use meridian_types::{Code, Value};

use super::*;

fn window(every: i64, offset: i64) -> Window {
    let span = |n| Duration::from_nanos(n).expect("not negative");
    Window { every: span(every), offset: span(offset) }
}

#[test]
fn windows_are_aligned_on_both_sides_of_1970() {
    assert_eq!(window(10, 0).around(0), (0, 10));
    assert_eq!(window(10, 0).around(9), (0, 10));
    assert_eq!(window(10, 0).around(-1), (-10, 0));
    assert_eq!(window(10, 0).around(-10), (-10, 0));
    assert_eq!(window(10, 3).around(2), (-7, 3));
    assert_eq!(window(10, 3).around(-8), (-17, -7));
    assert_eq!(window(10, 13).around(2), (-7, 3), "an offset counts modulo the length");
}

#[test]
fn windows_end_where_time_does() {
    let (min, end) = (Timestamp::MIN.nanos(), Timestamp::END.nanos());
    assert_eq!(window(i64::MAX, i64::MAX).around(min).0, min);
    assert_eq!(window(i64::MAX, 0).around(end - 1), (0, end));
    assert_eq!(window(1, i64::MAX).around(min), (min, min + 1));
}

#[test]
fn what_cannot_be_answered_is_refused() {
    let range = TimeRange::ALL;
    let fields = |list: &[(&str, FieldType)]| list.iter().map(|(n, t)| ((*n).to_owned(), *t)).collect::<Vec<_>>();
    let float = || fields(&[("f", FieldType::F64)]);
    let builder = || Plan::builder("m", range);
    let refused = |builder: PlanBuilder, code| assert_eq!(builder.build().expect_err("refused").code(), code);
    assert!(builder().fields(float()).build().is_ok());
    refused(builder(), Code::BadQuery);
    refused(Plan::builder("", range).fields(float()), Code::BadQuery);
    refused(builder().fields(float()).fields(float()), Code::BadQuery);
    refused(builder().fields(float()).window(Some(window(1, 0))), Code::BadQuery);
    let mean = || builder().fields(float()).aggregates([Aggregate::Mean]);
    refused(mean().window(Some(window(0, 0))), Code::BadQuery);
    refused(mean().aggregates([Aggregate::Mean]), Code::BadQuery);
    refused(mean().fields(fields(&[("s", FieldType::Str)])), Code::BadQuery);
    refused(mean().group_by(["a".into(), "a".into()]), Code::BadQuery);
    refused(mean().group_by((0..257).map(|i| format!("t{i}"))), Code::OverLimit);
    let matcher = Matcher::new("a", crate::MatchOp::Eq, "b").expect("valid");
    refused(mean().matchers(vec![matcher; MATCHERS_MAX + 1]), Code::OverLimit);
    let above = |field: &str, value| Condition { field: field.into(), op: crate::CompareOp::Gt, value };
    let one = || above("g", Value::U64(1));
    assert!(mean().conditions(vec![(one(), FieldType::F64); CONDITIONS_MAX]).build().is_ok());
    refused(mean().conditions(vec![(one(), FieldType::F64); CONDITIONS_MAX + 1]), Code::OverLimit);
    refused(mean().conditions([(above("", Value::U64(1)), FieldType::F64)]), Code::BadQuery);
    refused(mean().conditions([(above("f", Value::U64(1)), FieldType::I64)]), Code::BadQuery);
    refused(mean().conditions([(one(), FieldType::F64), (one(), FieldType::I64)]), Code::BadQuery);
    for (value, field_type) in [
        (Value::U64(1), FieldType::Bool),
        (Value::F64(1.0), FieldType::Str),
        (Value::Str("1".into()), FieldType::I64),
        (Value::Bool(true), FieldType::U64),
    ] {
        refused(mean().conditions([(above("g", value), field_type)]), Code::BadQuery);
    }
}

#[test]
fn columns_are_named_for_people() {
    let fields = [("a".to_owned(), FieldType::F64), ("b".to_owned(), FieldType::I64)];
    let plan = Plan::builder("m", TimeRange::ALL).fields(fields);
    assert_eq!(columns(&plan.clone().build().expect("valid")), ["a", "b"]);
    let plan = plan.aggregates([Aggregate::Min, Aggregate::Max]).build().expect("valid");
    assert_eq!(columns(&plan), ["min(a)", "max(a)", "min(b)", "max(b)"]);
}
