//! Encoding of plans, in which routers send them to nodes. Received bytes are never trusted: every plan goes through
//! [`PlanBuilder::build`] again.
//!
//! ```text
//! version:u8 measurement:str fields:[name:str type:u8] start:i64 end:i64 matchers:[tag:str op:u8 value:str]
//! conditions:[field:str type:u8 op:u8 literal_type:u8 literal]
//! has_window:u8 (every:i64 offset:i64)? aggregates:[u8] group_by:[str] descending:u8 group_limit:limit limit:limit
//! (without:u8 picks:[field:u32 u8] borders:[i64] has_predicate:u8 predicate?)?
//! (hints includes_metric:u8 keeps_name_tag:u8 keeps_stale_markers:u8)?
//! ```
//! The last line, with the [hints](PlanHints), is there from version 6 on, and the one before from 4 on. A plan is sent
//! in the oldest version that can hold it: release 0.1 reads 3, and 0.2 reads 4.
//!
//! Little-endian; `str` is `len:u32` and UTF-8, `[…]` is `count:u32` and the items; flags are 0 or 1. A literal is 8
//! bytes for numbers, a flag for booleans, and a `str` for strings. A `limit` is a flag and, if it is set, a `u64`.

use meridian_types::{Duration, FieldType, TimeRange, Timestamp, limits};

use crate::cell::{put_value, take_value};
use crate::wire::{DecodeError, Reader, put_bytes, put_len};
use crate::{Aggregate, CompareOp, Condition, Plan, PlanBuilder, PlanError, PlanHints, Predicate, Window};
use crate::{BORDERS_MAX, CONDITIONS_MAX, MATCHERS_MAX, MatchOp, Matcher, PatternCache};

/// The version that release 0.1 reads.
const VERSION: u8 = 3;
const VERSION_WITH_PICKS: u8 = 4;
/// Version 5 is that of a [`crate::StepPlan`].
const VERSION_WITH_HINTS: u8 = 6;

impl Plan {
    /// Encodes the plan for [`Plan::decode`].
    pub fn encode(&self) -> Vec<u8> {
        let is_plain = !self.without && self.picks.is_empty() && self.borders.is_empty() && self.predicate.is_none();
        let metric_flags = [self.includes_metric, self.keeps_name_tag, self.keeps_stale_markers];
        let version = if self.hints != PlanHints::default() || metric_flags.contains(&true) {
            VERSION_WITH_HINTS
        } else if is_plain {
            VERSION
        } else {
            VERSION_WITH_PICKS
        };
        let mut out = vec![version];
        put_bytes(&mut out, self.measurement.as_bytes());
        put_len(&mut out, self.fields.len());
        for (name, field_type) in &self.fields {
            put_bytes(&mut out, name.as_bytes());
            out.push(*field_type as u8);
        }
        put_range(&mut out, self.range);
        put_matchers(&mut out, &self.matchers);
        put_conditions(&mut out, &self.conditions);
        put_window(&mut out, self.window);
        put_len(&mut out, self.aggregates.len());
        out.extend(self.aggregates.iter().map(|a| *a as u8));
        put_len(&mut out, self.group_by.len());
        for tag in &self.group_by {
            put_bytes(&mut out, tag.as_bytes());
        }
        out.push(self.descending.into());
        for limit in [self.group_limit, self.limit] {
            out.push(limit.is_some().into());
            out.extend(limit.iter().flat_map(|limit| limit.to_le_bytes()));
        }
        if version >= VERSION_WITH_PICKS {
            self.put_newer_parts(&mut out);
        }
        if version >= VERSION_WITH_HINTS {
            self.hints.put(&mut out);
            out.extend(metric_flags.map(u8::from));
        }
        out
    }

    fn put_newer_parts(&self, out: &mut Vec<u8>) {
        out.push(self.without.into());
        put_len(out, self.picks.len());
        for (field, aggregate) in &self.picks {
            put_len(out, *field);
            out.push(*aggregate as u8);
        }
        put_len(out, self.borders.len());
        out.extend(self.borders.iter().flat_map(|border| border.to_le_bytes()));
        out.push(self.predicate.is_some().into());
        self.predicate.iter().for_each(|predicate| predicate.put(out));
    }

    /// Decodes what [`Plan::encode`] wrote. Any other bytes are an error.
    pub fn decode(bytes: &[u8]) -> Result<Self, PlanError> {
        Self::read(bytes, None)
    }

    /// Decodes a plan in no time. Returns `None` if it has regular expressions that are not known, or is malformed.
    pub fn decode_inline(bytes: &[u8], known_patterns: &PatternCache) -> Option<Self> {
        Self::read(bytes, Some(known_patterns)).ok()
    }

    pub(crate) fn read(bytes: &[u8], known_patterns: Option<&PatternCache>) -> Result<Self, PlanError> {
        let version = match bytes.first() {
            None | Some(..=VERSION) => VERSION,
            Some(&VERSION_WITH_PICKS) => VERSION_WITH_PICKS,
            Some(_) => VERSION_WITH_HINTS,
        };
        let reader = &mut Reader::new(bytes, version)?;
        reader.known_patterns = known_patterns;
        let measurement = reader.str("the measurement")?;
        let fields = reader.list("the fields", limits::FIELDS_MAX, read_field)?;
        let range = read_range(reader)?;
        let matchers = reader.list("the matchers", MATCHERS_MAX, read_matcher)?;
        let matchers = matchers.into_iter().map(|parts| matcher_of(reader, parts));
        let builder: PlanBuilder = Self::builder(measurement, range)
            .fields(fields)
            .matchers(matchers.collect::<Result<Vec<_>, _>>()?)
            .conditions(reader.list("the conditions", CONDITIONS_MAX, read_condition)?)
            .window(read_window(reader)?)
            .aggregates(reader.list("the aggregates", Aggregate::ALL.len(), |r| {
                let number = r.u8("an aggregate")?;
                r.check(Aggregate::from_stored(number), "an aggregate")
            })?)
            .group_by(reader.list("the group tags", limits::TAGS_MAX, |r| Ok(r.str("a group tag")?.to_owned()))?)
            .descending(reader.flag("the order")?);
        let mut limit =
            || Ok::<_, DecodeError>(if reader.flag("a limit")? { Some(reader.u64("a limit")?) } else { None });
        let mut builder = builder.group_limit(limit()?).limit(limit()?);
        if version >= VERSION_WITH_PICKS {
            builder = read_newer_parts(reader, builder)?;
        }
        if version >= VERSION_WITH_HINTS {
            builder = builder
                .hints(PlanHints::take(reader)?)
                .include_metric(reader.flag("the metric")?)
                .keep_name_tag(reader.flag("the metric")?);
            if reader.flag("the stale markers")? {
                builder = builder.keep_stale_markers();
            }
        }
        reader.end("the plan")?;
        builder.build()
    }
}

fn read_newer_parts(reader: &mut Reader<'_>, builder: PlanBuilder) -> Result<PlanBuilder, PlanError> {
    let without = reader.flag("the grouping")?;
    let picks = reader.list("the columns", limits::FIELDS_MAX * Aggregate::STORED.len(), |r| {
        let (field, number) = (r.u32("a column's field")? as usize, r.u8("an aggregate")?);
        Ok((field, r.check(Aggregate::from_stored(number), "an aggregate")?))
    })?;
    let borders = reader.list("the windows", BORDERS_MAX, |r| r.i64("a window"))?;
    let predicate = if reader.flag("the conditions")? { Some(Predicate::take(reader, 1)?) } else { None };
    Ok(builder.without(without).picks(picks).borders(borders.into()).predicate(predicate))
}

fn read_field(reader: &mut Reader<'_>) -> Result<(String, FieldType), DecodeError> {
    let name = reader.str("a field's name")?.to_owned();
    let number = reader.u8("a field's type")?;
    Ok((name, reader.check(FieldType::from_stored(number), "a field's type")?))
}

pub(crate) fn put_range(out: &mut Vec<u8>, range: TimeRange) {
    out.extend_from_slice(&range.start().nanos().to_le_bytes());
    out.extend_from_slice(&range.end().nanos().to_le_bytes());
}

pub(crate) fn read_range(reader: &mut Reader<'_>) -> Result<TimeRange, DecodeError> {
    let mut bound = || {
        let nanos = reader.i64("the range")?;
        // The end of all time is a valid bound but not a valid timestamp, so `Timestamp::new` would refuse it.
        let time = Timestamp::default().saturating_add(nanos);
        reader.check((time.nanos() == nanos).then_some(time), "the range")
    };
    let (start, end) = (bound()?, bound()?);
    reader.check(TimeRange::new(start, end).ok(), "the range")
}

pub(crate) fn put_matchers(out: &mut Vec<u8>, matchers: &[Matcher]) {
    put_len(out, matchers.len());
    for matcher in matchers {
        put_bytes(out, matcher.tag().as_bytes());
        out.push(matcher.op() as u8);
        put_bytes(out, matcher.value().as_bytes());
    }
}

pub(crate) fn read_matcher<'a>(reader: &mut Reader<'a>) -> Result<(&'a str, MatchOp, &'a str), DecodeError> {
    let tag = reader.str("a matcher's tag")?;
    let number = reader.u8("a matcher's comparison")?;
    let op = reader.check(MatchOp::from_stored(number), "a matcher's comparison")?;
    Ok((tag, op, reader.str("a matcher's value")?))
}

/// Makes a matcher of what [`read_matcher`] has read.
pub(crate) fn matcher_of(reader: &Reader<'_>, (tag, op, value): (&str, MatchOp, &str)) -> Result<Matcher, PlanError> {
    match reader.known_patterns.filter(|_| Matcher::is_compiled(op, value)) {
        Some(known) => Ok(reader.check(known.get(tag, op, value).cloned(), "a pattern")?),
        None => Matcher::new(tag, op, value),
    }
}

fn put_conditions(out: &mut Vec<u8>, conditions: &[(Condition, FieldType)]) {
    put_len(out, conditions.len());
    conditions.iter().for_each(|(condition, field_type)| put_condition(out, condition, *field_type));
}

pub(crate) fn put_condition(out: &mut Vec<u8>, condition: &Condition, field_type: FieldType) {
    put_bytes(out, condition.field.as_bytes());
    out.extend([field_type as u8, condition.op as u8, condition.value.field_type() as u8]);
    put_value(out, &condition.value);
}

pub(crate) fn read_condition(reader: &mut Reader<'_>) -> Result<(Condition, FieldType), DecodeError> {
    let (field, field_type) = read_field(reader)?;
    let number = reader.u8("a condition's comparison")?;
    let op = reader.check(CompareOp::from_stored(number), "a condition's comparison")?;
    let number = reader.u8("a condition's type")?;
    let literal = reader.check(FieldType::from_stored(number), "a condition's type")?;
    Ok((Condition { field, op, value: take_value(literal, reader)? }, field_type))
}

pub(crate) fn put_window(out: &mut Vec<u8>, window: Option<Window>) {
    out.push(window.is_some().into());
    if let Some(window) = window {
        out.extend_from_slice(&window.every.nanos().to_le_bytes());
        out.extend_from_slice(&window.offset.nanos().to_le_bytes());
    }
}

pub(crate) fn read_window(reader: &mut Reader<'_>) -> Result<Option<Window>, DecodeError> {
    if !reader.flag("the window")? {
        return Ok(None);
    }
    let mut span = || {
        let nanos = reader.i64("the window")?;
        reader.check(Duration::from_nanos(nanos), "the window")
    };
    Ok(Some(Window { every: span()?, offset: span()? }))
}

#[cfg(test)]
mod tests {
    use meridian_types::Value;
    use proptest::prelude::*;

    use super::*;

    fn condition(field: &str, op: CompareOp, value: Value, field_type: FieldType) -> (Condition, FieldType) {
        (Condition { field: field.to_owned(), op, value }, field_type)
    }

    fn example() -> Plan {
        let span = |n| Duration::from_nanos(n).expect("not negative");
        Plan::builder("cpu", TimeRange::ALL)
            .fields([("usage".to_owned(), FieldType::F64), ("n".to_owned(), FieldType::U64)])
            .matchers([Matcher::new("host", MatchOp::Re, "web-.*").expect("valid")])
            .conditions([
                condition("usage", CompareOp::Gt, Value::I64(90), FieldType::F64),
                condition("state", CompareOp::NotEq, Value::Str("idle".to_owned()), FieldType::Str),
                condition("up", CompareOp::Eq, Value::Bool(true), FieldType::Bool),
            ])
            .window(Some(Window { every: span(60), offset: span(5) }))
            .aggregates([Aggregate::Mean, Aggregate::Last])
            .group_by(["host".to_owned()])
            .descending(true)
            .group_limit(Some(3))
            .limit(Some(7))
            .build()
            .expect("valid")
    }

    /// A plan with all parts that release 0.1 does not know.
    fn newer_example() -> Plan {
        let matcher = |name| Matcher::new(name, MatchOp::Eq, "a").expect("valid");
        let predicate = Predicate::Any(vec![Predicate::Tag(matcher("host")), Predicate::Text(matcher("state"))]);
        Plan::builder("cpu", TimeRange::ALL)
            .fields([("usage".to_owned(), FieldType::F64), ("n".to_owned(), FieldType::U64)])
            .without(true)
            .picks([(0, Aggregate::MaxTime), (1, Aggregate::Sum)])
            .borders([-5, 0, 7].into())
            .predicate(Some(predicate))
            .build()
            .expect("valid")
    }

    #[test]
    fn reads_back_and_refuses_cuts_and_other_versions() {
        for (plan, version) in [
            (example(), 3),
            (newer_example(), 4),
            (Plan { includes_metric: true, ..example() }, 6),
            (Plan { keeps_name_tag: true, ..example() }, 6),
            (Plan { keeps_stale_markers: true, ..example() }, 6),
        ] {
            let bytes = plan.encode();
            assert_eq!(bytes[0], version, "no newer than what is needed");
            assert_eq!(Plan::decode(&bytes), Ok(plan));
            for len in 0..bytes.len() {
                assert!(Plan::decode(&bytes[..len]).is_err(), "cut to {len}");
            }
            assert!(Plan::decode(&[&bytes[..], &[0]].concat()).is_err(), "one byte too many");
        }
        let bytes = example().encode();
        let other = [&[9], &bytes[1..]].concat();
        assert_eq!(Plan::decode(&other).map_err(|e| e.code()), Err(meridian_types::Code::WrongVersion));
    }

    #[test]
    fn only_plans_without_new_patterns_are_decoded_inline() {
        let mut known = PatternCache::default();
        assert_eq!(Plan::decode_inline(&newer_example().encode(), &known), Some(newer_example()));
        assert_eq!(Plan::decode_inline(&example().encode(), &known), None);
        example().matchers.iter().for_each(|matcher| known.add(matcher));
        assert_eq!(Plan::decode_inline(&example().encode(), &known), Some(example()));
        let pattern = Predicate::Tag(Matcher::new("host", MatchOp::NotRe, "web.*").expect("valid"));
        let builder = Plan::builder("cpu", TimeRange::ALL).fields([("usage".to_owned(), FieldType::F64)]);
        let plan = builder.predicate(Some(Predicate::Not(Box::new(pattern)))).build().expect("valid");
        assert_eq!(Plan::decode_inline(&plan.encode(), &known), None);
    }

    proptest! {
        #[test]
        fn any_bytes_are_a_plan_or_an_error(bytes: Vec<u8>) {
            let _ = Plan::decode(&[&[VERSION][..], &bytes].concat());
            let _ = Plan::decode(&[&[VERSION_WITH_PICKS][..], &bytes].concat());
        }

        #[test]
        fn a_damaged_plan_never_panics(at in 0_usize..250, byte: u8, newer: bool) {
            let mut bytes = if newer { newer_example() } else { example() }.encode();
            let at = at % bytes.len();
            bytes[at] = byte;
            if let Ok(plan) = Plan::decode(&bytes) {
                prop_assert_eq!(plan.encode(), bytes, "what is read is canonical");
            }
        }
    }
}
