//! The argument `where`, and its translation into a `Select`. Pure.

use jiff::tz::TimeZone;
use juniper::{GraphQLEnum, GraphQLInputObject};
use meridian_proto::v1;
use meridian_types::{Code, Failure, TimeError, TimeRange, Timestamp, Value, parse_time_in};

use super::value::FieldValue;

/// Conditions on rows. All of them must hold.
#[derive(Debug, Default, GraphQLInputObject)]
pub(super) struct Filter {
    /// The earliest time: RFC 3339, a date, `now`, or a time before now such as `-1h`.
    start: Option<String>,
    /// The first time that is left out, in the same forms.
    end: Option<String>,
    tags: Option<Vec<TagCondition>>,
    fields: Option<Vec<FieldCondition>>,
}

/// A condition on a tag. A missing tag equals the empty string.
#[derive(Debug, GraphQLInputObject)]
struct TagCondition {
    name: String,
    /// `EQ` if it is left out.
    // With a default value, the library's introspection would put it in quotes, which clients reject.
    op: Option<TagOperator>,
    value: String,
}

#[derive(Clone, Copy, Debug, GraphQLEnum)]
enum TagOperator {
    Eq,
    Ne,
    /// A regular expression matches the whole value.
    Matches,
    NotMatches,
}

/// A condition on a field. It never holds for a row without that field.
#[derive(Debug, GraphQLInputObject)]
struct FieldCondition {
    name: String,
    /// `EQ` if it is left out.
    op: Option<FieldOperator>,
    value: FieldValue,
}

#[derive(Clone, Copy, Debug, GraphQLEnum)]
enum FieldOperator {
    Eq,
    Ne,
    Lt,
    Le,
    Gt,
    Ge,
}

impl Filter {
    /// True if a string is compared with a field. Only the field's type tells if that stands for a number.
    pub(super) fn needs_types(&self) -> bool {
        self.fields.iter().flatten().any(|condition| matches!(condition.value.0, Value::Str(_)))
    }

    /// Returns a query with these conditions. `fields` has the types, if they are needed.
    pub(super) fn into_select(
        self,
        fields: &[v1::Column],
        now: Timestamp,
        zone: &TimeZone,
    ) -> Result<v1::Select, Failure> {
        let invalid = |error: TimeError| Failure::new(Code::BadQuery, error.to_string());
        let time =
            |text: Option<String>, open| text.map_or(Ok(open), |text| parse_time_in(&text, now, zone)).map_err(invalid);
        let range = TimeRange::new(time(self.start, Timestamp::MIN)?, time(self.end, Timestamp::END)?);
        Ok(v1::Select {
            range: Some(range.map_err(invalid)?.into()),
            matchers: self.tags.into_iter().flatten().map(TagCondition::into_matcher).collect(),
            conditions: self.fields.into_iter().flatten().map(|condition| condition.into_message(fields)).collect(),
            ..Default::default()
        })
    }
}

impl TagCondition {
    fn into_matcher(self) -> v1::Matcher {
        let op = match self.op.unwrap_or(TagOperator::Eq) {
            TagOperator::Eq => v1::MatchOp::Eq,
            TagOperator::Ne => v1::MatchOp::NotEq,
            TagOperator::Matches => v1::MatchOp::Re,
            TagOperator::NotMatches => v1::MatchOp::NotRe,
        };
        v1::Matcher { tag: self.name, op: op.into(), value: self.value }
    }
}

impl FieldCondition {
    fn into_message(self, fields: &[v1::Column]) -> v1::Condition {
        let op = match self.op.unwrap_or(FieldOperator::Eq) {
            FieldOperator::Eq => v1::CompareOp::Eq,
            FieldOperator::Ne => v1::CompareOp::NotEq,
            FieldOperator::Lt => v1::CompareOp::Lt,
            FieldOperator::Le => v1::CompareOp::Le,
            FieldOperator::Gt => v1::CompareOp::Gt,
            FieldOperator::Ge => v1::CompareOp::Ge,
        };
        let is_text = fields.iter().any(|field| field.name == self.name && field.r#type() == v1::FieldType::String);
        let value = if is_text { self.value.0 } else { self.value.into_number() };
        v1::Condition { field: self.name, op: op.into(), value: Some(Some(value).into()) }
    }
}
