//! The content of a database, as the events of its feed or a query show it. Pure, but for the query.

use std::collections::BTreeMap;

use meridian_client::{DeletedRows, WrittenRows};
use meridian_env::Env;
use meridian_proto::v1;
use meridian_trial::call::query;
use meridian_types::{Failure, TimeRange, Value};
use tonic::transport::Channel;

use crate::scenarios::pods::{DATABASE, MEASUREMENTS, Pod, PodRow};

/// The values of all points.
#[derive(Clone, Default, Debug)]
pub(super) struct DatabaseCopy(BTreeMap<PointKey, Value>);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct PointKey {
    measurement: String,
    tags: BTreeMap<String, String>,
    time: i64,
    field: String,
}

impl DatabaseCopy {
    /// Reads the database itself.
    pub(super) async fn query(env: &Env, router: Channel) -> Result<Self, Failure> {
        let mut copy = Self::default();
        for measurement in MEASUREMENTS {
            let select = v1::Select {
                database: DATABASE.into(),
                measurement: measurement.into(),
                range: Some(TimeRange::ALL.into()),
                ..Default::default()
            };
            let (fields, rows) = query(env, router.clone(), select).await?;
            for row in rows {
                for (field, value) in fields.iter().zip(row.values) {
                    copy.0.extend(value.map(|value| (PointKey::new(measurement, &row.tags, row.time, field), value)));
                }
            }
        }
        Ok(copy)
    }

    pub(super) fn write(&mut self, rows: &WrittenRows) {
        for row in rows.iter() {
            for (field, value) in row.fields() {
                self.0
                    .insert(PointKey::new(rows.measurement(), row.tags(), row.time().nanos(), field), value.to_value());
            }
        }
    }

    /// Returns the points that the delete has removed.
    pub(super) fn delete(&mut self, delete: &DeletedRows) -> Self {
        Self(self.0.extract_if(.., |key, _| key.is_covered_by(delete)).collect())
    }

    /// True if both have some point with the same value.
    pub(super) fn shares_a_point(&self, other: &Self) -> bool {
        self.0.iter().any(|(key, value)| other.0.get(key) == Some(value))
    }

    /// Describes the first point in which this copy differs from the database, or from one measurement of it.
    pub(super) fn difference(&self, database: &Self, measurement: Option<&str>) -> Option<String> {
        let is_wanted = |key: &&PointKey| measurement.is_none_or(|only| only == key.measurement);
        self.0.keys().chain(database.0.keys().filter(is_wanted)).find_map(|key| {
            let (copied, stored) = (self.0.get(key), database.0.get(key).filter(|_| is_wanted(&key)));
            (copied != stored).then(|| format!("{key:?} is {copied:?} in the copy, and {stored:?} in the database"))
        })
    }

    /// Returns the values that the model knows of.
    pub(super) fn pod_rows(&self) -> impl Iterator<Item = PodRow> {
        self.0.iter().filter(|(key, _)| key.field == "v").filter_map(|(key, value)| {
            let pod = Pod(key.tags.get("pod")?.strip_prefix('p')?.parse().ok()?);
            if let Value::I64(value) = *value { Some(PodRow { pod, time: key.time, value }) } else { None }
        })
    }
}

impl PointKey {
    fn new(measurement: &str, tags: &[v1::Tag], time: i64, field: &str) -> Self {
        let tags = tags.iter().map(|tag| (tag.key.clone(), tag.value.clone())).collect();
        Self { measurement: measurement.into(), tags, time, field: field.into() }
    }

    fn is_covered_by(&self, delete: &DeletedRows) -> bool {
        delete.measurement.as_ref().is_none_or(|name| *name == self.measurement)
            && (delete.range.start().nanos()..delete.range.end().nanos()).contains(&self.time)
            && delete.conditions.iter().all(|condition| {
                (self.tags.get(&condition.tag).map_or("", String::as_str) == condition.value) == condition.is_equal
            })
    }
}
