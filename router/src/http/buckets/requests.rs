//! Reads the JSON of requests that create or change a bucket. Pure.

use meridian_types::Failure;
use serde::Serialize;
use utoipa::ToSchema;

use super::SECOND_NANOS;
use crate::http::parameters::JsonKeys;
use crate::http::write::bad_request;
use crate::ignored_input::IgnoredInput;

/// Keys of a bucket that are not kept. Clients send back what they have read, with their own defaults.
const INERT_KEYS: [&str; 9] = ["id", "orgID", "type", "description", "rp", "createdAt", "updatedAt", "labels", "links"];

#[derive(Debug, ToSchema)]
#[schema(as = BucketRequest, rename_all = "camelCase")]
pub(super) struct Bucket {
    /// `database` or `database/policy`. Required to create a bucket.
    pub(super) name: Option<String>,
    /// At most one rule.
    retention_rules: Option<Vec<Rule>>,
    /// Only `implicit` is served.
    schema_type: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = RetentionRule)]
#[serde(rename_all = "camelCase")]
pub(super) struct Rule {
    /// The retention; 0 means forever. Without it, the rule sets none.
    pub(super) every_seconds: Option<i64>,
    /// Only `expire` is served.
    #[serde(rename = "type")]
    pub(super) kind: Option<String>,
}

impl Bucket {
    pub(super) fn read(body: &[u8], ignored: &mut IgnoredInput) -> Result<Self, Failure> {
        let mut keys: JsonKeys<'_> =
            serde_json::from_slice(body).map_err(|error| bad_request(format!("the body is not a bucket: {error}")))?;
        let rules: Vec<Option<JsonKeys<'_>>> = keys.take("retentionRules")?.unwrap_or_default();
        let rules = rules.into_iter().flatten().map(|keys| Rule::read(keys, ignored)).collect::<Result<_, _>>()?;
        let bucket =
            Self { name: keys.take("name")?, retention_rules: Some(rules), schema_type: keys.take("schemaType")? };
        keys.ignore_rest(&INERT_KEYS, ignored);
        match bucket.schema_type.as_deref() {
            None | Some("" | "implicit") => Ok(bucket),
            Some(_) => {
                Err(bad_request("schemaType must be \"implicit\": a field has the type of its first value".into()))
            }
        }
    }

    /// Returns the retention in nanoseconds, if a rule sets one; 0 means forever.
    pub(super) fn retention(&self) -> Result<Option<i64>, Failure> {
        let rule = match self.retention_rules.as_deref().unwrap_or_default() {
            [] => return Ok(None),
            [rule] if matches!(rule.kind.as_deref(), None | Some("" | "expire")) => rule,
            _ => return Err(bad_request("retentionRules takes one rule, of the type \"expire\"".into())),
        };
        match rule.every_seconds {
            Some(..0) => Err(bad_request("everySeconds must not be negative".into())),
            seconds => Ok(seconds.map(|seconds| seconds.saturating_mul(SECOND_NANOS))),
        }
    }
}

impl Rule {
    fn read(mut keys: JsonKeys<'_>, ignored: &mut IgnoredInput) -> Result<Self, Failure> {
        let rule = Self { every_seconds: keys.take("everySeconds")?, kind: keys.take("type")? };
        keys.ignore_rest(&["shardGroupDurationSeconds"], ignored);
        Ok(rule)
    }
}
