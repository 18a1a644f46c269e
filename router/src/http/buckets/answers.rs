//! Buckets and organisations in the JSON of InfluxDB 2. Pure.

use meridian_client::Database;
use meridian_types::Timestamp;
use serde::Serialize;
use utoipa::ToSchema;

use super::requests::Rule;
use super::{ORGANISATION, SECOND_NANOS, id};

/// One retention policy of a database.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct BucketAnswer {
    id: String,
    #[serde(rename = "orgID")]
    org_id: String,
    #[serde(rename = "type")]
    kind: &'static str,
    name: String,
    /// Empty if rows are kept for ever.
    retention_rules: Vec<Rule>,
    /// Not recorded: always the start of 1970.
    created_at: String,
    /// Not recorded either.
    updated_at: String,
    /// Always empty.
    labels: Vec<String>,
    links: BucketLinks,
}

impl BucketAnswer {
    /// A bucket has several names, such as `plant` and `plant/autogen`. Clients expect the one that they have used.
    pub(super) fn new(database: &Database, name: &str) -> Self {
        let every_seconds = database.retention.nanos() / SECOND_NANOS;
        let rule = Rule { every_seconds: Some(every_seconds), kind: Some("expire".into()) };
        let bucket_id = id(database.id.0.into());
        Self {
            links: BucketLinks { own: format!("/api/v2/buckets/{bucket_id}"), next: None },
            id: bucket_id,
            org_id: id(ORGANISATION),
            kind: "user",
            name: name.to_owned(),
            retention_rules: if every_seconds == 0 { Vec::new() } else { vec![rule] },
            created_at: Timestamp::default().to_string(),
            updated_at: Timestamp::default().to_string(),
            labels: Vec::new(),
        }
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct BucketPage {
    pub(super) links: BucketLinks,
    pub(super) buckets: Vec<BucketAnswer>,
}

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct BucketLinks {
    #[serde(rename = "self")]
    pub(super) own: String,
    /// The next page. Clients read on for as long as there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) next: Option<String>,
}

#[derive(Debug, Default, Serialize, ToSchema)]
pub(super) struct BucketLabels {
    /// Always empty.
    labels: Vec<String>,
}

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct OrganisationList {
    orgs: Vec<OrganisationAnswer>,
}

impl OrganisationList {
    /// Lists the organisation under this name. Without one, the list is empty.
    pub(super) fn new(name: Option<&str>) -> Self {
        let organisation =
            name.map(|name| OrganisationAnswer { id: id(ORGANISATION), name: name.into(), status: "active" });
        Self { orgs: organisation.into_iter().collect() }
    }
}

#[derive(Debug, Serialize, ToSchema)]
struct OrganisationAnswer {
    id: String,
    name: String,
    status: &'static str,
}
