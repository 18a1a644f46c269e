//! The types of GraphQL and their resolvers. Pure. The comments of both are the descriptions that introspection shows.
//!
//! A resolver whose read has no answer yet returns a stand-in, which never reaches the client.

use std::sync::Arc;

use jiff::tz::TimeZone;
use juniper::{EmptyMutation, EmptySubscription, GraphQLEnum, RootNode, graphql_object};
use meridian_proto::{ResultRow, v1};
use meridian_types::{Code, Failure, Timestamp, Value, did_you_mean, parse_duration};

use super::filter::Filter;
use super::reads::{Answer, FieldFailure, Question, Reads};
use super::value::FieldValue;
use crate::clip::clip;

pub(super) type Schema = RootNode<Query, EmptyMutation<Reads>, EmptySubscription<Reads>>;
type Resolved<T> = Result<T, FieldFailure>;

pub(super) fn schema() -> Schema {
    Schema::new(Query, EmptyMutation::new(), EmptySubscription::new())
}

#[derive(Debug)]
pub(super) struct Query;

#[graphql_object(context = Reads)]
impl Query {
    /// The databases on which the token has a role. Further retention policies have names like `database/policy`.
    fn databases(context: &Reads) -> Resolved<Vec<String>> {
        let (_, answer) = context.ask(Question::Databases)?;
        texts(context, &answer.unwrap_or_default().databases)
    }

    /// The measurements of a database, by name.
    fn measurements(context: &Reads, database: String) -> Resolved<Vec<Measurement>> {
        let request = v1::SchemaRequest { database: database.clone(), ..Default::default() };
        let answer = context.ask(Question::Schema(request))?.1.unwrap_or_default();
        context.count_objects(answer.measurements.len())?;
        let listed = answer.measurements.iter().enumerate().map(|(index, schema)| Measurement {
            database: database.clone(),
            name: schema.name.clone(),
            listed: Some((Arc::clone(&answer), index)),
        });
        Ok(listed.collect())
    }

    /// One measurement, or a metric of Prometheus.
    fn measurement(database: String, name: String) -> Measurement {
        Measurement { database, name, listed: None }
    }
}

#[derive(Clone, Debug)]
struct Measurement {
    database: String,
    name: String,
    /// The list of schemas that it comes from, and its place there.
    listed: Option<(Arc<Answer>, usize)>,
}

#[graphql_object(context = Reads)]
#[expect(clippy::too_many_arguments, reason = "they are those of a field of GraphQL, where each has a name")]
impl Measurement {
    fn name(&self, context: &Reads) -> Resolved<&str> {
        // This fails if there is no such measurement.
        self.with_schema(context, |_| Ok(()))?;
        context.count_text(&self.name)?;
        Ok(&self.name)
    }

    /// The names of its tags.
    fn tags(&self, context: &Reads) -> Resolved<Vec<String>> {
        Ok(self.with_schema(context, |schema| texts(context, &schema.tags))?.unwrap_or_default())
    }

    fn fields(&self, context: &Reads) -> Resolved<Vec<Field>> {
        let fields = self.with_schema(context, |schema| {
            context.count_objects(schema.fields.len())?;
            Ok(schema.fields.iter().cloned().map(Field).collect())
        });
        Ok(fields?.unwrap_or_default())
    }

    /// Stored rows, in the order of time. With `groupBy`, one group comes after the other.
    fn rows(
        &self,
        context: &Reads,
        #[graphql(name = "where")] filter: Option<Filter>,
        #[graphql(desc = "Reads only these fields, and only rows that have one of them.")] fields: Option<Vec<String>>,
        #[graphql(desc = "Puts the newest first.")] descending: Option<bool>,
        limit: Option<i32>,
        #[graphql(desc = "Each combination of these tags is a group.")] group_by: Option<Vec<String>>,
        limit_per_group: Option<i32>,
    ) -> Resolved<Vec<Row>> {
        let Some(filtered) = self.select(context, filter, &TimeZone::UTC)? else { return Ok(Vec::new()) };
        let select = v1::Select {
            fields: fields.unwrap_or_default(),
            descending: descending.unwrap_or_default(),
            limit: count("limit", limit)?.map(u64::from),
            group_by: group_by.unwrap_or_default(),
            group_limit: count("limitPerGroup", limit_per_group)?.map(u64::from),
            ..filtered
        };
        let answer = context.ask(Question::Rows(Arc::new(select)))?.1.unwrap_or_default();
        context.count_objects(answer.rows.len())?;
        let measurement = Arc::new(self.clone());
        let row = |index| Row { measurement: Arc::clone(&measurement), answer: Arc::clone(&answer), index };
        Ok((0..answer.rows.len()).map(row).collect())
    }

    /// Aggregates of one field, in the order of their groups and then of time. Windows without a value are left out.
    fn windows(
        &self,
        context: &Reads,
        field: String,
        #[graphql(name = "where")] filter: Option<Filter>,
        #[graphql(desc = "The length of a window, such as `15m`. Without one, there is one window.")] every: Option<
            String,
        >,
        #[graphql(desc = "The length in calendar months, in place of `every`.")] every_months: Option<i32>,
        #[graphql(desc = "The zone of windows and of dates, such as `Europe/Oslo`.")] time_zone: Option<String>,
        #[graphql(desc = "Each combination of these tags has its own windows.")] group_by: Option<Vec<String>>,
        #[graphql(desc = "Puts the newest first.")] descending: Option<bool>,
        limit: Option<i32>,
    ) -> Resolved<Vec<Window>> {
        let zone = match time_zone.as_deref() {
            None | Some("" | "UTC") => TimeZone::UTC,
            Some(name) => TimeZone::get(name)
                .map_err(|_| invalid(format!("invalid time zone {:?}: use one such as Europe/Oslo", clip(name, 64))))?,
        };
        let Some(filtered) = self.select(context, filter, &zone)? else { return Ok(Vec::new()) };
        let every = every.map(|text| parse_duration(&text)).transpose().map_err(|error| invalid(error.to_string()))?;
        if every.is_some_and(|every| every.nanos() == 0) || every_months == Some(0) {
            return Err(invalid(
                "the windows have no length: give `every` or `everyMonths` one, or leave it out".into(),
            ));
        }
        let select = Arc::new(v1::Select {
            fields: vec![field],
            every: every.unwrap_or_default().nanos(),
            every_months: count("everyMonths", every_months)?.unwrap_or_default(),
            time_zone: time_zone.filter(|_| every.is_some() || every_months.is_some()).unwrap_or_default(),
            group_by: group_by.unwrap_or_default(),
            descending: descending.unwrap_or_default(),
            limit: count("limit", limit)?.map(u64::from),
            ..filtered
        });
        let (read, answer) = context.ask(Question::Windows(Arc::clone(&select)))?;
        // The resolvers of one empty window note the aggregates that the query selects.
        let answer = answer.unwrap_or_else(|| Arc::new(Answer { rows: vec![ResultRow::default()], ..<_>::default() }));
        context.count_objects(answer.rows.len())?;
        let window = |index| Window { select: Arc::clone(&select), read, answer: Arc::clone(&answer), index };
        Ok((0..answer.rows.len()).map(window).collect())
    }
}

impl Measurement {
    /// Calls `look` with the names and types, once these are read.
    fn with_schema<T>(
        &self,
        reads: &Reads,
        look: impl FnOnce(&v1::MeasurementSchema) -> Resolved<T>,
    ) -> Resolved<Option<T>> {
        if let Some((answer, index)) = &self.listed {
            return look(&answer.measurements[*index]).map(Some);
        }
        let (database, measurement) = (self.database.clone(), Some(self.name.clone()));
        let (_, answer) = reads.ask(Question::Schema(v1::SchemaRequest { database, measurement, ..<_>::default() }))?;
        answer.as_ref().and_then(|answer| answer.measurements.first()).map(look).transpose()
    }

    /// Returns the query of the rows that pass a filter, once the types that it needs are read.
    fn select(&self, reads: &Reads, filter: Option<Filter>, zone: &TimeZone) -> Resolved<Option<v1::Select>> {
        let filter = filter.unwrap_or_default();
        let select = if filter.needs_types() {
            self.with_schema(reads, |schema| Ok(filter.into_select(&schema.fields, reads.now, zone)?))?
        } else {
            Some(filter.into_select(&[], reads.now, zone)?)
        };
        let (database, measurement) = (self.database.clone(), self.name.clone());
        Ok(select.map(|select| v1::Select { database, measurement, ..select }))
    }
}

#[derive(Debug)]
struct Field(v1::Column);

#[derive(Clone, Copy, Debug, GraphQLEnum)]
enum FieldType {
    Float,
    Integer,
    Unsigned,
    Boolean,
    String,
}

#[graphql_object(context = Reads)]
impl Field {
    fn name(&self, context: &Reads) -> Resolved<&str> {
        context.count_text(&self.0.name)?;
        Ok(&self.0.name)
    }

    #[graphql(name = "type")]
    fn field_type(&self) -> FieldType {
        match self.0.r#type() {
            v1::FieldType::Float | v1::FieldType::Unspecified => FieldType::Float,
            v1::FieldType::Integer => FieldType::Integer,
            v1::FieldType::Unsigned => FieldType::Unsigned,
            v1::FieldType::Boolean => FieldType::Boolean,
            v1::FieldType::String => FieldType::String,
        }
    }
}

#[derive(Debug)]
struct Row {
    measurement: Arc<Measurement>,
    answer: Arc<Answer>,
    index: usize,
}

/// The fields of one series at one time.
#[graphql_object(context = Reads)]
impl Row {
    /// RFC 3339 in UTC, to the nanosecond.
    fn time(&self) -> String {
        time_of(&self.answer.rows[self.index])
    }

    /// The value of a tag, or null if the series lacks it.
    fn tag(&self, context: &Reads, name: String) -> Resolved<Option<&str>> {
        let check = |schema: &v1::MeasurementSchema| find("tag", &name, schema.tags.iter(), "of the measurement");
        context.unless_failed(|| match tag_of(context, &self.answer.rows[self.index], &name)? {
            None => self.measurement.with_schema(context, check).map(|_| None),
            value => Ok(value),
        })
    }

    /// The value of a field, or null if the row lacks it.
    fn value(&self, context: &Reads, field: String) -> Resolved<Option<FieldValue>> {
        let (row, read) = (&self.answer.rows[self.index], self.answer.columns.iter().map(|column| &column.name));
        context.unless_failed(|| value_of(context, row, find("field", &field, read, "that were read")?))
    }
}

#[derive(Debug)]
struct Window {
    select: Arc<v1::Select>,
    /// The number of its read.
    read: usize,
    answer: Arc<Answer>,
    index: usize,
}

/// The aggregates of one field, for one span of time and one group of series.
#[graphql_object(context = Reads)]
impl Window {
    /// The start, as RFC 3339 in UTC. Null if there is only one window, and the range has no start.
    fn time(&self) -> Option<String> {
        let row = &self.answer.rows[self.index];
        (row.time > Timestamp::MIN.nanos()).then(|| time_of(row))
    }

    /// The value of a tag of `groupBy`, or null for the series that lack it.
    fn tag(&self, context: &Reads, name: String) -> Resolved<Option<&str>> {
        context.unless_failed(|| {
            find("tag", &name, self.select.group_by.iter(), "in `groupBy`")?;
            tag_of(context, &self.answer.rows[self.index], &name)
        })
    }

    /// The number of values. It may be too large for an `Int`.
    fn count(&self) -> f64 {
        match self.answer.rows[self.index].values.first() {
            Some(Some(Value::U64(count))) => *count as f64,
            _ => 0.0,
        }
    }

    fn sum(&self, context: &Reads) -> Resolved<Option<FieldValue>> {
        self.aggregate(context, v1::Aggregate::Sum)
    }

    fn mean(&self, context: &Reads) -> Resolved<Option<FieldValue>> {
        self.aggregate(context, v1::Aggregate::Mean)
    }

    fn min(&self, context: &Reads) -> Resolved<Option<FieldValue>> {
        self.aggregate(context, v1::Aggregate::Min)
    }

    fn max(&self, context: &Reads) -> Resolved<Option<FieldValue>> {
        self.aggregate(context, v1::Aggregate::Max)
    }

    /// The earliest value.
    fn first(&self, context: &Reads) -> Resolved<Option<FieldValue>> {
        self.aggregate(context, v1::Aggregate::First)
    }

    /// The latest value.
    fn last(&self, context: &Reads) -> Resolved<Option<FieldValue>> {
        self.aggregate(context, v1::Aggregate::Last)
    }
}

impl Window {
    fn aggregate(&self, reads: &Reads, aggregate: v1::Aggregate) -> Resolved<Option<FieldValue>> {
        let Some(column) = self.answer.aggregates.iter().position(|read| *read == aggregate) else {
            reads.ask_aggregate(self.read, aggregate);
            return Ok(None);
        };
        reads.unless_failed(|| value_of(reads, &self.answer.rows[self.index], column))
    }
}

fn time_of(row: &ResultRow) -> String {
    Timestamp::new(row.time).unwrap_or(Timestamp::MIN).to_string()
}

fn tag_of<'r>(reads: &Reads, row: &'r ResultRow, name: &str) -> Resolved<Option<&'r str>> {
    let Some(tag) = row.tags.iter().find(|tag| tag.key == name && !tag.value.is_empty()) else { return Ok(None) };
    reads.count_text(&tag.value)?;
    Ok(Some(&tag.value))
}

fn value_of(reads: &Reads, row: &ResultRow, column: usize) -> Resolved<Option<FieldValue>> {
    if let Some(Value::Str(text)) = &row.values[column] {
        reads.count_text(text)?;
    }
    Ok(row.values[column].clone().map(FieldValue))
}

fn texts(reads: &Reads, texts: &[String]) -> Resolved<Vec<String>> {
    texts.iter().try_for_each(|text| reads.count_text(text))?;
    Ok(texts.to_vec())
}

/// Returns the place of a name. A misspelt one must not pass for a missing value.
fn find<'n>(kind: &str, name: &str, known: impl Iterator<Item = &'n String> + Clone, which: &str) -> Resolved<usize> {
    known.clone().position(|known| known == name).ok_or_else(|| {
        let advice = did_you_mean(name, known.map(String::as_str));
        invalid(format!("{kind} {:?} is not among the {kind}s {which}{advice}", clip(name, 100)))
    })
}

fn count(argument: &str, given: Option<i32>) -> Resolved<Option<u32>> {
    let negative = |given| invalid(format!("`{argument}` is {given}: it must not be negative"));
    given.map(|given| u32::try_from(given).map_err(|_| negative(given))).transpose()
}

fn invalid(text: String) -> FieldFailure {
    FieldFailure(Failure::new(Code::BadQuery, text))
}
