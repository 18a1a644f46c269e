//! Lists the retention policies and measurements that are to be copied. Needs only the right to read them.

use std::collections::{BTreeMap, BTreeSet};

use meridian_types::{Code, Duration, Failure, FieldType, parse_duration, split_policy};
use serde::de::IgnoredAny;
use serde_json::Value;

use super::buckets::BucketList;
use super::client::InfluxClient;
use super::error::SourceError;
use super::measurement::{SourceMeasurement, quoted};
use super::report::warn;
use crate::failure::CliError;

/// Databases in which InfluxDB records its own work.
const INTERNAL: [&str; 3] = ["_internal", "_monitoring", "_tasks"];

/// A retention policy of InfluxDB.
#[derive(Clone, Debug)]
pub(super) struct SourcePolicy {
    pub(super) database: String,
    pub(super) name: String,
    /// Zero is for ever.
    pub(super) retention: Duration,
    pub(super) is_default: bool,
}

/// Returns the policies that `--db` selects. The default policy of a database comes before its others.
pub(super) async fn policies(client: &InfluxClient<'_>, selected: Option<&str>) -> Result<Vec<SourcePolicy>, CliError> {
    let databases = client.rows::<[String; 1]>("", "SHOW DATABASES").await?.into_flattened();
    let (only_database, only_policy) = selected.map(split_policy).unzip();
    let mut policies = Vec::new();
    for database in &databases {
        if only_database.map_or(!INTERNAL.contains(&&**database), |only| only == database) {
            policies.extend(policies_of(client, database).await?);
        }
    }
    policies.retain(|policy| only_policy.is_none_or(|only| only.is_empty() || only == policy.name));
    let Some(first) = policies.first() else {
        let missing = selected.map_or_else(|| "to copy".to_owned(), |name| format!("{name:?}"));
        let text = format!("InfluxDB has no database or policy {missing}; these credentials see {databases:?}");
        let help = "check --db and the credentials; a bucket of InfluxDB 2 may need `influx v1 dbrp create`";
        return Err(CliError::with_help(Failure::new(Code::NoDatabase, text), help));
    };
    match client.has_buckets {
        true => apply_buckets(client, &mut policies, selected.is_none()).await,
        false => warn_of_continuous_queries(client, &first.database, only_database).await,
    }
    Ok(policies)
}

async fn policies_of(client: &InfluxClient<'_>, database: &str) -> Result<Vec<SourcePolicy>, SourceError> {
    let mut policies = Vec::new();
    for row in client.rows::<Vec<Value>>(database, &format!("SHOW RETENTION POLICIES ON {}", quoted(database))).await? {
        // The columns in the middle differ between releases.
        let [Value::String(name), Value::String(duration), .., Value::Bool(is_default)] = &*row else {
            return Err(SourceError::malformed("a retention policy lacks its name, duration or default flag"));
        };
        let retention =
            go_duration(duration).ok_or_else(|| SourceError::Malformed(format!("duration {duration:?}")))?;
        policies.push(SourcePolicy {
            database: database.into(),
            name: name.clone(),
            retention,
            is_default: *is_default,
        });
    }
    policies.sort_by_key(|policy| !policy.is_default);
    Ok(policies)
}

/// Parses a duration as Go prints it, such as `168h0m0.5s`.
fn go_duration(text: &str) -> Option<Duration> {
    match text.split_once('.') {
        Some((whole, fraction)) => parse_duration(&format!("{whole}s{:0<9}ns", fraction.strip_suffix('s')?)).ok(),
        None => parse_duration(text).ok(),
    }
}

async fn apply_buckets(client: &InfluxClient<'_>, policies: &mut [SourcePolicy], wants_all: bool) {
    // A login in the style of InfluxDB 1 may not use this API.
    let buckets = BucketList::read(client).await.unwrap_or_default();
    for SourcePolicy { database, name, retention, .. } in policies.iter_mut().filter(|one| one.retention.nanos() == 0) {
        match buckets.retention(database, name) {
            Some(of_bucket) => *retention = of_bucket,
            None => warn(&format!(
                "InfluxDB does not report the retention of {:?}, so rows are kept forever: see `meridian db alter`",
                format!("{database}/{name}")
            )),
        }
    }
    for bucket in buckets.unmapped().filter(|name| wants_all && !INTERNAL.contains(name)) {
        warn(&format!("bucket {bucket:?} is not copied: map it to a database with `influx v1 dbrp create`"));
    }
}

async fn warn_of_continuous_queries(client: &InfluxClient<'_>, readable: &str, only_database: Option<&str>) {
    let lists = client.list::<(String, IgnoredAny)>(readable, "SHOW CONTINUOUS QUERIES").await.unwrap_or_default();
    for list in lists.iter().filter(|list| only_database.is_none_or(|only| only == list.name)) {
        for (name, _) in &list.values {
            warn(&format!(
                "continuous query {name:?} of {:?} is not copied, only the rows that it wrote: create it after the \
                 import, as SHOW CONTINUOUS QUERIES lists it in InfluxDB",
                list.name
            ));
        }
    }
}

impl SourcePolicy {
    /// Returns all measurements, or the `only` one. `SHOW MEASUREMENTS` would cover all policies in InfluxDB 1, and
    /// only the default one in InfluxDB 2.
    pub(super) async fn measurements(
        &self,
        client: &InfluxClient<'_>,
        only: Option<&str>,
    ) -> Result<Vec<SourceMeasurement>, SourceError> {
        let from = only.map_or_else(|| "/.*/".to_owned(), quoted);
        let statement = format!("SHOW FIELD KEYS FROM {}.{from}", quoted(&self.name));
        let mut all: BTreeMap<String, BTreeMap<String, BTreeSet<FieldType>>> = BTreeMap::new();
        for chunk in client.list::<[String; 2]>(&self.database, &statement).await? {
            let fields = all.entry(chunk.name).or_default();
            for [field, type_name] in chunk.values {
                let known = FieldType::ALL.into_iter().find(|known| known.name() == type_name);
                let known = known.ok_or_else(|| SourceError::Malformed(format!("field type {type_name:?}")))?;
                fields.entry(field).or_default().insert(known);
            }
        }
        Ok(all.into_iter().map(|(name, fields)| SourceMeasurement::new(&self.name, name, &fields)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_of_go_are_exact() {
        let nanos = ["0s", "1h0m0s", "1h0m1.05s", "1.5h", ""].map(|text| go_duration(text).map(Duration::nanos));
        assert_eq!(nanos, [Some(0), Some(3_600_000_000_000), Some(3_601_050_000_000), None, None]);
    }
}
