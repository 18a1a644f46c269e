//! The databases of a restore, from their staging until they are published or discarded.

use meridian_types::limits::DATABASES_MAX;
use meridian_types::{DatabaseId, DatabaseLimits, DatabasePolicies, Policy, database_name_is_valid};

use super::{PendingRestore, malformed};
use crate::catalogue::{Catalogue, Database, Dropped};
use crate::database_limits::LimitRecord;
use crate::reply::Refused;
use crate::saved::{SavedDatabase, field_list};
use crate::sections::Section;

impl Catalogue {
    pub(crate) fn check_free_name(&self, name: &str) -> Result<(), Refused> {
        if !database_name_is_valid(name) {
            return Err(Refused::DatabaseName(name.to_owned()));
        }
        if self.policies().0.contains_key(name) || self.database(name).is_some() {
            return Err(Refused::DatabaseExists(name.to_owned()));
        }
        Ok(())
    }

    pub(super) fn stage_database(
        &mut self,
        restore: &mut PendingRestore,
        saved: &SavedDatabase,
    ) -> Result<(), Refused> {
        if restore.databases.contains_key(&saved.name) {
            return Ok(());
        }
        let mut database = saved.clone();
        if let Some(name) = &restore.name {
            if *name != database.name {
                return Err(malformed("the restore is of another database"));
            }
            self.give_new_ids(&mut database)?;
        }
        restore.fields.extend(database.policies.iter().map(|policy| (policy.stored.id, <_>::default())));
        restore.databases.insert(database.name.clone(), database);
        Ok(())
    }

    fn give_new_ids(&mut self, database: &mut SavedDatabase) -> Result<(), Refused> {
        let count = self.databases.len() + database.policies.len();
        if count > DATABASES_MAX {
            return Err(Refused::DatabaseCount(count));
        }
        let mut next = self.counters.next_database;
        for policy in &mut database.policies {
            if !self.placements.contains_key(&policy.stored.placement) {
                return Err(Refused::NoPlacement(policy.stored.placement.clone()));
            }
            self.check_not_resizing(&policy.stored.placement)?;
            policy.stored.id = DatabaseId(next);
            // A later stage sets it, once the cutoffs of the saved shards are known.
            policy.kept_from = None;
            next = next.checked_add(1).ok_or(Refused::DatabaseIds(next))?;
        }
        self.counters.next_database = next;
        Ok(())
    }

    pub(super) fn publish_databases(&mut self, restore: &PendingRestore) -> Result<(), Refused> {
        for database in restore.databases.values() {
            if restore.name.is_some() {
                self.check_free_name(&database.name)?;
            }
            self.publish_database(database, restore.name.is_some());
        }
        for (database, fields) in &restore.fields {
            self.register_fields(*database, &field_list(fields))?;
        }
        self.changed.extend([Section::Databases, Section::Dropped, Section::KeptFrom]);
        self.changed.extend([Section::Policies, Section::Limits]);
        Ok(())
    }

    /// With `is_alone`, the database joins others, and its policies are stored under names that are free among them.
    fn publish_database(&mut self, database: &SavedDatabase, is_alone: bool) {
        let mut policies = DatabasePolicies { default: database.default.clone(), all: Vec::new() };
        for policy in &database.policies {
            let name = match is_alone {
                true if policy.name == database.default => database.name.clone(),
                true => self.policies().storage_name(&database.name, &policy.name),
                false => policy.stored.name.clone(),
            };
            let id = policy.stored.id;
            policies.all.push(Policy { name: policy.name.clone(), stored_as: name.clone() });
            self.databases.insert(id, Database { name, ..policy.stored.clone() });
            self.kept_from.extend(policy.kept_from.map(|time| (id, time)));
        }
        self.policies.names.0.insert(database.name.clone(), policies);
        self.policies.vacant.extend(database.vacant.clone().map(|settings| (database.name.clone(), settings)));
        if database.limits != DatabaseLimits::default() {
            self.limits
                .insert(database.name.clone(), LimitRecord { limits: database.limits, ..LimitRecord::default() });
        }
    }

    /// Has the shards drop the rows that the restore of one database has written.
    pub(super) fn discard_databases(&mut self, restore: &PendingRestore) {
        for database in restore.databases.values() {
            for Database { id, placement, .. } in database.policies.iter().map(|policy| &policy.stored) {
                let waiting = self.shards_of(placement);
                if !waiting.is_empty() {
                    self.dropped.insert(*id, Dropped { id: *id, name: database.name.clone(), waiting });
                }
            }
        }
        self.changed.insert(Section::Dropped);
    }
}
