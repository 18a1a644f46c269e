//! Checks a query and turns it into a plan, with the types that the map has for its fields. Pure.

use std::sync::Arc;

use std::collections::BTreeMap;

use meridian_client::{Database, Map};
use meridian_language::{calendar_windows, fields_with_metric, may_be_metric};
use meridian_proto::{ConvertError, v1};
use meridian_query::{Aggregate, Borders, CompareOp, Condition, Matcher, Plan, PlanError, Window};
use meridian_query::{BORDERS_MAX, CONDITIONS_MAX, MATCHERS_MAX};
use meridian_types::metrics::{self, VALUE_FIELD};
use meridian_types::{ClusterVersion, Code, Duration, Failure, FieldType, TimeRange, Timestamp, Value, limits};

use super::steps::CheckedSteps;
use crate::clip::clip;
use crate::lookup::{no_measurement, spelling_advice};
use crate::selection::match_op;

/// Reason why a query cannot be planned.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
pub(super) enum QueryError {
    /// The database has no such measurement.
    #[error("{0}")]
    NoMeasurement(String),
    /// The measurement has no such field.
    #[error("field {field:?} of measurement {measurement:?} does not exist{advice}")]
    NoField {
        /// The end of the message.
        advice: String,
        /// Name of the measurement.
        measurement: String,
        /// Name of the field.
        field: String,
    },
    /// The length or the offset of windows is negative.
    #[error("{what} is {nanos} ns: it must not be negative")]
    Negative {
        /// `every` or `offset`.
        what: &'static str,
        /// The value, in nanoseconds.
        nanos: i64,
    },
    /// There is an offset, but no length of windows.
    #[error("an offset requires windows: set `every`")]
    OffsetWithoutWindow,
    /// Windows by the calendar, or empty ones, that cannot be made.
    #[error("{0}")]
    Calendar(String),
    /// A part of the message is missing or unknown.
    #[error(transparent)]
    Part(#[from] ConvertError),
    /// The parts are valid, but make no valid plan.
    #[error(transparent)]
    Plan(#[from] PlanError),
}

impl From<QueryError> for Failure {
    fn from(error: QueryError) -> Self {
        let code = match &error {
            QueryError::NoMeasurement(_) | QueryError::NoField { .. } => Code::NoMeasurement,
            QueryError::Negative { .. }
            | QueryError::OffsetWithoutWindow
            | QueryError::Calendar(_)
            | QueryError::Part(_) => Code::BadQuery,
            QueryError::Plan(error) => error.code(),
        };
        Self::new(code, clip(&error.to_string(), 4_096))
    }
}

/// A query, checked as far as that is possible without a map. Its regular expressions are compiled only once, even if
/// the query is planned with several maps.
#[derive(Debug)]
pub(super) struct CheckedQuery {
    pub(super) select: v1::Select,
    range: TimeRange,
    matchers: Vec<Matcher>,
    conditions: Vec<Condition>,
    aggregates: Vec<Aggregate>,
    window: Option<Window>,
    borders: Borders,
    /// Set if functions of series are asked for, in place of rows and windows.
    pub(super) steps: Option<CheckedSteps>,
    /// True if the shards were asked for a metric of the measurement's name, and have it.
    pub(super) is_metric: bool,
}

impl CheckedQuery {
    /// Checks a query. Counts each list that has a limit before its items are converted.
    pub(super) fn check(select: v1::Select) -> Result<Self, QueryError> {
        for (what, count, limit) in [
            ("matchers", select.matchers.len(), MATCHERS_MAX),
            ("conditions on fields", select.conditions.len(), CONDITIONS_MAX),
            ("fields", select.fields.len(), limits::FIELDS_MAX),
            ("aggregates", select.aggregates.len(), Aggregate::ALL.len()),
            ("tags to group by", select.group_by.len(), limits::TAGS_MAX),
        ] {
            if count > limit {
                return Err(PlanError::TooMany { what, count, limit }.into());
            }
        }
        let range = select.range.map_or(Ok(TimeRange::ALL), TimeRange::try_from)?;
        let steps = CheckedSteps::check(&select, range)?;
        let is_calendar = select.every_months > 0 || !matches!(&*select.time_zone, "" | "UTC");
        let borders = if is_calendar { calendar_borders(&select, range)? } else { Borders::default() };
        if select.with_empty {
            check_with_empty(&select, range)?;
        }
        Ok(Self {
            range,
            borders,
            steps,
            is_metric: false,
            aggregates: select.aggregates.iter().map(|number| aggregate(*number)).collect::<Result<_, _>>()?,
            window: if is_calendar { None } else { window(select.every, select.offset)? },
            matchers: select.matchers.iter().map(matcher).collect::<Result<_, _>>()?,
            conditions: select.conditions.iter().map(condition).collect::<Result<_, _>>()?,
            select,
        })
    }

    /// True if a metric of the measurement's name would change the fields that the query reads.
    pub(super) fn depends_on_metric(&self, map: &Map, database: &Database) -> bool {
        let v1::Select { measurement, fields, .. } = &self.select;
        let mut named = fields.iter().chain(self.conditions.iter().map(|condition| &condition.field));
        !self.select.as_stored
            && map.fields(database.id, measurement).is_none_or(|stored| {
                (fields.is_empty() || named.any(|field| field == VALUE_FIELD))
                    && stored.get(VALUE_FIELD) != Some(&FieldType::F64)
            })
    }

    /// Makes the plan of the query, with the types of the fields that it returns and compares. For functions of series,
    /// this is the plan of the rows from which they are computed.
    pub(super) fn plan(&self, map: &Map, database: &Database) -> Result<Plan, QueryError> {
        let select = &self.select;
        let stored = map.fields(database.id, &select.measurement).cloned();
        let has_stored_value = stored.as_ref().is_some_and(|stored| stored.contains_key(VALUE_FIELD));
        let known = if self.is_metric { Some(fields_with_metric(stored)) } else { stored };
        let known = known
            .ok_or_else(|| QueryError::NoMeasurement(no_measurement(map, database, &select.measurement).message))?;
        let type_of = |field: &String| known.get(field).copied().ok_or_else(|| self.no_field(field, &known));
        let fields: Vec<(String, FieldType)> = match &*select.fields {
            [] => known.iter().map(|(name, field_type)| (name.clone(), *field_type)).collect(),
            named => named.iter().map(|name| type_of(name).map(|t| (name.clone(), t))).collect::<Result<_, _>>()?,
        };
        let typed = |condition: &Condition| type_of(&condition.field).map(|t| (condition.clone(), t));
        let range = self.steps.as_ref().map_or(self.range, CheckedSteps::range);
        // Also in a database without metrics, since the map may be older than the first of them.
        let includes_metric = !select.as_stored
            && known.get(VALUE_FIELD) == Some(&FieldType::F64)
            && map.cluster_version() >= ClusterVersion::V0_3
            && may_be_metric(&select.measurement);
        let plan = Plan::builder(&select.measurement, range)
            .include_metric(includes_metric)
            .fields(fields)
            .matchers(self.matchers.iter().cloned())
            .conditions(self.conditions.iter().map(typed).collect::<Result<Vec<_>, _>>()?)
            .group_by(select.group_by.iter().cloned());
        if self.steps.is_some() {
            // The tags in the rows come with their names. A function takes one stored series at a time, so those of the
            // metric must differ from those of the measurement.
            return Ok(plan.keep_name_tag(includes_metric && has_stored_value).without(true).build()?);
        }
        let has_markers = select.measurement == metrics::MEASUREMENT && map.cluster_version() >= ClusterVersion::V0_3;
        let plan = if select.as_stored && has_markers { plan.keep_stale_markers() } else { plan };
        let plan = plan
            .window(self.window)
            .borders(Arc::clone(&self.borders))
            .aggregates(self.aggregates.iter().copied())
            .descending(select.descending)
            .group_limit(select.group_limit)
            .limit(select.limit);
        Ok(plan.build()?)
    }

    fn no_field(&self, field: &str, known: &BTreeMap<String, FieldType>) -> QueryError {
        let advice = spelling_advice(field, known.keys().map(String::as_str));
        QueryError::NoField { measurement: self.select.measurement.clone(), field: field.to_owned(), advice }
    }
}

/// Returns windows that begin with months, or by the clocks of a time zone.
fn calendar_borders(select: &v1::Select, range: TimeRange) -> Result<Borders, QueryError> {
    if select.every == 0 && select.every_months == 0 {
        return Err(QueryError::Calendar("a time zone requires windows: set `every`".into()));
    }
    let length = (select.every_months, select.every, select.offset);
    let borders = calendar_windows(length, &select.time_zone, range, BORDERS_MAX - 1);
    borders.map(Into::into).map_err(|failure| QueryError::Calendar(failure.message))
}

fn check_with_empty(select: &v1::Select, range: TimeRange) -> Result<(), QueryError> {
    let refused = |text: &str| Err(QueryError::Calendar(text.into()));
    if select.every == 0 && select.every_months == 0 {
        return refused("showing empty windows requires windows: set `every`");
    }
    if range.start() == Timestamp::MIN || range.end() == Timestamp::END {
        return refused("showing empty windows requires a bounded range: set `start` and `end`");
    }
    match select.limit.or(select.group_limit) {
        Some(_) => refused("empty windows cannot be combined with a row limit"),
        None => Ok(()),
    }
}

fn window(every: i64, offset: i64) -> Result<Option<Window>, QueryError> {
    let span = |what, nanos| Duration::from_nanos(nanos).ok_or(QueryError::Negative { what, nanos });
    let (every, offset) = (span("every", every)?, span("offset", offset)?);
    match (every.nanos(), offset.nanos()) {
        (0, 0) => Ok(None),
        (0, _) => Err(QueryError::OffsetWithoutWindow),
        _ => Ok(Some(Window { every, offset })),
    }
}

fn matcher(matcher: &v1::Matcher) -> Result<Matcher, QueryError> {
    Ok(Matcher::new(&matcher.tag, match_op(matcher)?, &matcher.value)?)
}

fn condition(condition: &v1::Condition) -> Result<Condition, QueryError> {
    let op = match condition.op() {
        v1::CompareOp::Unspecified => return Err(ConvertError::Unknown("comparison", condition.op.into()).into()),
        v1::CompareOp::Lt => CompareOp::Lt,
        v1::CompareOp::Le => CompareOp::Le,
        v1::CompareOp::Gt => CompareOp::Gt,
        v1::CompareOp::Ge => CompareOp::Ge,
        v1::CompareOp::Eq => CompareOp::Eq,
        v1::CompareOp::NotEq => CompareOp::NotEq,
    };
    let value = condition.value.clone().and_then(Option::<Value>::from);
    let value = value.ok_or(ConvertError::Missing("the value of a condition"))?;
    Ok(Condition { field: condition.field.clone(), op, value })
}

/// Converts an aggregate from its number on the wire. Prost's own accessor skips unknown numbers, which would silently
/// turn the query into another one.
fn aggregate(number: i32) -> Result<Aggregate, QueryError> {
    let unknown = ConvertError::Unknown("aggregate", number.into());
    Ok(match v1::Aggregate::try_from(number).unwrap_or_default() {
        v1::Aggregate::Unspecified => return Err(unknown.into()),
        v1::Aggregate::Count => Aggregate::Count,
        v1::Aggregate::Sum => Aggregate::Sum,
        v1::Aggregate::Min => Aggregate::Min,
        v1::Aggregate::Max => Aggregate::Max,
        v1::Aggregate::Mean => Aggregate::Mean,
        v1::Aggregate::First => Aggregate::First,
        v1::Aggregate::Last => Aggregate::Last,
    })
}

#[cfg(test)]
mod tests {
    use meridian_types::{DatabaseId, Timestamp};

    use super::*;

    fn database() -> Database {
        let span = Duration::default();
        Database {
            id: DatabaseId(1),
            name: "d".into(),
            shard_by: None,
            retention: span,
            future: span,
            kept_from: Timestamp::MIN,
            placement: String::new(),
            epochs: Default::default(),
        }
    }

    #[test]
    fn what_does_not_exist_is_named() {
        let select = v1::Select { measurement: "cpu".into(), ..v1::Select::default() };
        let query = CheckedQuery::check(select).expect("it can be asked");
        let failure = Failure::from(query.plan(&Map::default(), &database()).expect_err("nothing is there"));
        assert_eq!(failure.code, Code::NoMeasurement);
        assert_eq!(failure.message, "measurement \"cpu\" does not exist in this database: names are case-sensitive");
    }

    #[test]
    fn windows_and_words_are_checked_before_names() {
        assert_eq!(window(0, 0), Ok(None));
        assert_eq!(window(0, 5), Err(QueryError::OffsetWithoutWindow));
        assert_eq!(window(-1, 0), Err(QueryError::Negative { what: "every", nanos: -1 }));
        assert!(matches!(window(5, 3), Ok(Some(_))));
        let mut select = v1::Select { measurement: "cpu".into(), aggregates: vec![99], ..v1::Select::default() };
        let code = |select: &v1::Select| Failure::from(CheckedQuery::check(select.clone()).expect_err("bad")).code;
        assert_eq!(code(&select), Code::BadQuery);
        select.aggregates = vec![v1::Aggregate::Mean.into()];
        select.matchers = vec![v1::Matcher { tag: "a".into(), op: v1::MatchOp::Re.into(), value: "(".into() }];
        assert_eq!(code(&select), Code::BadQuery);
        select.matchers[0].op = 0;
        assert_eq!(code(&select), Code::BadQuery);
        select.matchers = Vec::new();
        let good = above("usage", Value::I64(90));
        for bad in [
            v1::Condition { op: 0, ..good.clone() },
            v1::Condition { op: 99, ..good.clone() },
            v1::Condition { value: None, ..good.clone() },
            v1::Condition { value: Some(v1::Cell::default()), ..good.clone() },
        ] {
            select.conditions = vec![good.clone(), bad];
            assert_eq!(code(&select), Code::BadQuery);
        }
    }

    fn above(field: &str, value: Value) -> v1::Condition {
        v1::Condition { field: field.into(), op: v1::CompareOp::Gt.into(), value: Some(Some(value).into()) }
    }

    /// Unknown fields are refused, so that the driver fetches a newer map.
    #[test]
    fn conditions_have_the_types_of_their_fields() {
        let entry = |field: &str, field_type: v1::FieldType| v1::FieldEntry {
            database: 1,
            measurement: "cpu".into(),
            field: field.into(),
            r#type: field_type.into(),
        };
        let fields = vec![entry("usage", v1::FieldType::Float), entry("state", v1::FieldType::String)];
        let list = v1::FieldList { replace: false, fields };
        let update = v1::CatalogueUpdate { fields: Some(list), ..v1::CatalogueUpdate::default() };
        let map = Map::default().updated(update).expect("valid");
        let plan = |condition| {
            let select = v1::Select {
                measurement: "cpu".into(),
                fields: vec!["state".into()],
                conditions: vec![condition],
                ..v1::Select::default()
            };
            CheckedQuery::check(select).expect("it can be asked").plan(&map, &database()).map_err(Failure::from)
        };
        let found = plan(above("usage", Value::I64(90))).expect("a plan");
        let read: Vec<_> = found.read_fields().collect();
        assert_eq!(read, [("state", FieldType::Str), ("usage", FieldType::F64)]);
        let unknown = plan(above("Usage", Value::I64(90))).expect_err("no such field");
        assert_eq!(unknown.code, Code::NoMeasurement);
        assert!(unknown.message.starts_with("field \"Usage\" of measurement \"cpu\" does not exist"), "{unknown}");
        assert_eq!(plan(above("usage", Value::Bool(true))).expect_err("other types").code, Code::BadQuery);
    }

    /// All items are bad. If they were converted before they are counted, the refusal would name one of them instead of
    /// their number.
    #[test]
    fn lists_are_counted_before_anything_is_made_of_them() {
        let bad = v1::Matcher { tag: "a".into(), op: v1::MatchOp::Re.into(), value: "(".into() };
        let many = |fields, aggregates, group_by, matchers, conditions| v1::Select {
            fields: vec![String::new(); fields],
            aggregates: vec![99; aggregates],
            group_by: vec![String::new(); group_by],
            matchers: vec![bad.clone(); matchers],
            conditions: vec![v1::Condition::default(); conditions],
            ..v1::Select::default()
        };
        for (what, select) in [
            ("65 matchers", many(0, 0, 0, 65, 1)),
            ("65 conditions on fields", many(0, 1, 0, 1, 65)),
            ("1025 fields", many(1_025, 1, 0, 1, 1)),
            ("8 aggregates", many(0, 8, 0, 1, 1)),
            ("257 tags to group by", many(0, 1, 257, 1, 1)),
        ] {
            let failure = Failure::from(CheckedQuery::check(select).expect_err("too many"));
            assert_eq!(failure.code, Code::OverLimit);
            assert!(failure.message.starts_with(what), "{failure}");
        }
        assert_eq!(Failure::from(CheckedQuery::check(many(0, 0, 0, 64, 64)).expect_err("bad")).code, Code::BadQuery);
    }
}
