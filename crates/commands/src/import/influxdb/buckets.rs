//! Reads the buckets behind the retention policies of InfluxDB 2. Its `/query` says that every policy lasts for ever,
//! and does not show a bucket that has no mapping to a database and a policy.

use std::collections::{BTreeMap, BTreeSet};

use meridian_types::Duration;
use serde::Deserialize;

use super::client::{InfluxClient, parameter};
use super::error::SourceError;

/// Largest page that InfluxDB gives.
const PAGE_BUCKETS: usize = 100;

/// The buckets that the credentials may read, and their mappings.
#[derive(Debug, Default)]
pub(super) struct BucketList {
    by_id: BTreeMap<String, InfluxBucket>,
    mappings: Vec<BucketMapping>,
}

#[derive(Deserialize)]
struct BucketPage {
    buckets: Vec<InfluxBucket>,
}

#[derive(Debug, Deserialize)]
struct InfluxBucket {
    id: String,
    name: String,
    #[serde(rename = "orgID", default)]
    organization: String,
    #[serde(rename = "retentionRules", default)]
    rules: Vec<RetentionRule>,
}

#[derive(Debug, Deserialize)]
struct RetentionRule {
    #[serde(rename = "everySeconds")]
    seconds: i64,
}

#[derive(Deserialize)]
struct MappingPage {
    content: Option<Vec<BucketMapping>>,
}

#[derive(Debug, Deserialize)]
struct BucketMapping {
    database: String,
    retention_policy: String,
    #[serde(rename = "bucketID")]
    bucket: String,
}

impl BucketList {
    pub(super) async fn read(client: &InfluxClient<'_>) -> Result<Self, SourceError> {
        let mut list = Self::default();
        for offset in (0..).step_by(PAGE_BUCKETS) {
            let page: BucketPage = client.get(&format!("/api/v2/buckets?limit={PAGE_BUCKETS}&offset={offset}")).await?;
            let known = list.by_id.len();
            list.by_id.extend(page.buckets.into_iter().map(|bucket| (bucket.id.clone(), bucket)));
            if list.by_id.len() == known {
                break;
            }
        }
        let organizations: BTreeSet<_> = list.by_id.values().map(|bucket| &bucket.organization).collect();
        for organization in organizations.into_iter().filter(|id| !id.is_empty()) {
            let page: MappingPage = client.get(&format!("/api/v2/dbrps?{}", parameter("orgID", organization))).await?;
            list.mappings.extend(page.content.unwrap_or_default());
        }
        Ok(list)
    }

    /// Returns the retention of a policy, unless it is unknown, or differs between organizations.
    pub(super) fn retention(&self, database: &str, policy: &str) -> Option<Duration> {
        let mappings = self.mappings.iter().filter(|one| one.database == database && one.retention_policy == policy);
        let mut seconds = mappings.map(|one| Some(self.by_id.get(&one.bucket)?.rules.first().map_or(0, |r| r.seconds)));
        let first = seconds.next()?;
        Duration::from_nanos(first.filter(|_| seconds.all(|other| other == first))?.checked_mul(1_000_000_000)?)
    }

    /// Returns the names of the buckets that `/query` cannot read.
    pub(super) fn unmapped(&self) -> impl Iterator<Item = &str> {
        let mapped: BTreeSet<_> = self.mappings.iter().map(|mapping| &mapping.bucket).collect();
        self.by_id.values().filter(move |bucket| !mapped.contains(&bucket.id)).map(|bucket| &*bucket.name)
    }
}
