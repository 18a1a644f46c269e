//! Finds the database of a write. Before rows are stored, registers new fields in the catalogue, and creates the
//! database if that is allowed. Creates nothing for input of which no row can be stored.

use std::sync::Arc;

use meridian_client::{Database, FrameRouting, Map};
use meridian_env::Context;
use meridian_proto::v1;
use meridian_types::{
    Access, Code, DatabaseId, Duration, Failure, PolicyAction, PolicyChange, PolicyStep, Timestamp, limits,
    split_policy,
};

use super::attempts::WriteAttempts;
use super::{NewFields, RequestIds, WritePath};
use crate::auth::RequestContext;
use crate::lookup::database_in;

/// Limits of one call to the catalogue: number of fields, and bytes of their names.
const REGISTER_FIELDS_MAX: usize = 4_096;
const REGISTER_BYTES_MAX: usize = 512 << 10;
/// Placeholder for the id of a database that does not exist yet. The catalogue counts from 1.
const NOT_MADE: DatabaseId = DatabaseId(0);

/// The database of some frames, and the way in which they were checked and routed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Route {
    pub(super) database: DatabaseId,
    pub(super) routing: FrameRouting,
}

impl Route {
    pub(super) fn new(database: DatabaseId, map: &Map) -> Self {
        Self { database, routing: FrameRouting { map_version: map.version, ..FrameRouting::default() } }
    }
}

impl WritePath {
    /// Returns a map, and the database of a write by that map. If it does not exist and may be created, returns a
    /// placeholder. The database is created only once it is known that the input has a row to store.
    pub(super) async fn target(
        &self,
        context: &RequestContext,
        name: &str,
        attempts: &WriteAttempts,
    ) -> Result<(Arc<Map>, Arc<Database>), Failure> {
        let map = if attempts.has_old_map() {
            self.auth.newest_map(context, name, &[Access::Write]).await?
        } else {
            self.auth.map_with(context, name, &[Access::Write]).await?
        };
        let database = match (attempts.database, database_in(&map, name)) {
            (Some(id), _) => {
                let found = map.databases.values().find(|database| database.id == id).cloned();
                found.ok_or_else(|| Failure::new(Code::NoDatabase, format!("{name:?} was dropped during the write")))?
            }
            (None, Err(_)) if self.config.auto_create_databases => Arc::new(not_created(name, &map)),
            (None, found) => found?,
        };
        Ok((map, database))
    }

    /// Creates the database if it is a placeholder, and otherwise registers new fields with their types. The rows must
    /// then be checked again. Returns true if a measurement has no room for a field.
    pub(super) async fn register(
        &self,
        context: &RequestContext,
        database: &Database,
        new_fields: &NewFields,
    ) -> Result<bool, Failure> {
        if database.id == NOT_MADE {
            self.create_for_write(context, database).await?;
            return Ok(false);
        }
        match self.register_fields(context, database.id, new_fields).await {
            Ok(conflicts) => Ok(conflicts.iter().any(|conflict| conflict.stored() == v1::FieldType::Unspecified)),
            // The name may mean another database by now.
            Err(failure) if failure.code == Code::NoDatabase => self.cluster.refresh(context).await.map(|_| false),
            Err(failure) => Err(failure),
        }
    }

    async fn create_for_write(&self, context: &RequestContext, placeholder: &Database) -> Result<(), Failure> {
        let (database, policy) = split_policy(&placeholder.name);
        let missing = PolicyChange::new(PolicyAction::CreateMissing, database, policy);
        // That action takes no retention, but its step names the policy that the client means.
        let steps = missing.steps(self.cluster.map().policies(), &|_| None).unwrap_or_default();
        let ([PolicyStep::Add(policy, _)], 1..) = (&steps[..], placeholder.retention.nanos()) else {
            return self.catalogue.change_policy(context, missing).await;
        };
        let create = PolicyChange::new(PolicyAction::Create, database, policy);
        match self
            .catalogue
            .change_policy(context, PolicyChange { retention: Some(placeholder.retention), ..create })
            .await
        {
            // Somebody else has just created it, with another retention.
            Err(failure) if failure.code == Code::DatabaseExists => self.cluster.refresh(context).await.map(drop),
            created => created,
        }
    }

    async fn register_fields(
        &self,
        context: &Context,
        database: DatabaseId,
        new_fields: &NewFields,
    ) -> Result<Vec<v1::FieldConflict>, Failure> {
        let mut conflicts = Vec::new();
        let (mut batch, mut bytes) = (Vec::new(), 0);
        for (measurement, field, field_type) in new_fields.iter() {
            let size = measurement.len() + field.len();
            if batch.len() == REGISTER_FIELDS_MAX || !batch.is_empty() && bytes + size > REGISTER_BYTES_MAX {
                conflicts.extend(self.cluster.register_fields(context, database, std::mem::take(&mut batch)).await?);
                bytes = 0;
            }
            bytes += size;
            batch.push((measurement.to_owned(), field.to_owned(), field_type));
        }
        conflicts.extend(self.cluster.register_fields(context, database, batch).await?);
        Ok(conflicts)
    }
}

/// Makes the placeholder for a database that does not exist yet. It has default settings and no fields, so every valid
/// row has new fields. A new policy gets the retention of its database, which a writer could otherwise evade.
pub(super) fn not_created(name: &str, map: &Map) -> Database {
    let default = Duration::default();
    let policies = map.policies().0.get(split_policy(name).0);
    // The default policy may have been dropped.
    let model = policies.and_then(|known| known.get(&known.default).or(known.all.first()));
    let retention = model.and_then(|policy| map.databases.get(&policy.stored_as)).map(|stored| stored.retention);
    Database {
        id: NOT_MADE,
        name: name.to_owned(),
        shard_by: None,
        retention: retention.unwrap_or(default),
        future: default,
        kept_from: Timestamp::MIN,
        placement: String::new(),
        epochs: Arc::clone(&map.epochs),
    }
}

/// Returns the latest time that a point of the database may have, if the current time is `now`.
pub(super) fn latest(database: &Database, now: Timestamp) -> Timestamp {
    let future = database.future.nanos();
    now.saturating_add(if future == 0 { limits::FUTURE_DEFAULT_NANOS } else { future })
}

/// Returns the earliest time that a point of the database may have, if the current time is `clock`. The retention would
/// remove older points at once.
///
/// For a request with an id of the client, age counts from the birth of its session. So a later retry is the same
/// request, and is not refused for its age although it was stored.
pub(super) fn earliest(database: &Database, ids: RequestIds, clock: Timestamp) -> Timestamp {
    let now = ids.birth().unwrap_or(clock);
    let kept = match database.retention.nanos() {
        0 => Timestamp::MIN,
        retention => now.saturating_add(-retention),
    };
    kept.max(database.kept_from)
}

#[cfg(test)]
mod tests {
    use meridian_types::{RequestId, SessionId};

    use super::*;

    #[test]
    fn what_has_a_name_is_judged_by_its_birth() {
        let at = |nanos| Timestamp::new(nanos).expect("in range");
        let session = SessionId { birth: at(90), nonce: 7 };
        let exactly = RequestIds::Client { request: RequestId { session, seq: 1 }, pending_from: 0 };
        let mut database = not_created("d", &Map::default());
        assert_eq!(earliest(&database, RequestIds::Router, at(100)), Timestamp::MIN, "for ever");
        database.retention = Duration::from_nanos(30).expect("not negative");
        let found = [RequestIds::Router, RequestIds::IdempotencyKey(session), exactly]
            .map(|ids| earliest(&database, ids, at(100)).nanos());
        assert_eq!(found, [70, 60, 60]);
    }
}
