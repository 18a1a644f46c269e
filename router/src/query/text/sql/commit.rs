//! The commit of a transaction: all its changes are checked, and then made one after the other as ordinary writes.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_client::Map;
use meridian_language::{Change, OutputRow};
use meridian_sql_wire::{InsertedRow, TableAction, TableChange, decode_rows_of_insert};
use meridian_types::{ClusterVersion, Code, Failure, FieldType, Kind, limits, name_is_valid};

use super::SqlPart;
use super::held::{HeldChange, HeldDelete, SharedChanges};
use crate::lookup::{database_in, needs_version};
use crate::query::text::catalogue::MapCatalogue;
use crate::query::text::change;
use crate::query::{Query, QueryDriver};
use crate::write::AdmittedCommit;

/// Size from which the rows of a commit are written.
const WRITE_BYTES: usize = 1 << 20;

type Driver<'a> = QueryDriver<'a, SqlPart>;

/// Makes all changes of a transaction.
pub(super) struct CommitQuery(pub(super) SharedChanges);

/// A part of a commit that is made at once.
enum CommitStep<'a> {
    /// Inserts into one database that follow each other.
    Write { database: &'a str, inserts: &'a [HeldChange], has_new_tables: bool },
    Create {
        database: &'a str,
        table: &'a str,
        declaration: &'a str,
        fields: &'a [(String, FieldType)],
        follows_drop: bool,
    },
    /// A drop or a delete.
    Remove(Change),
}

impl Query for CommitQuery {
    type Part = SqlPart;

    async fn attempt(&self, driver: &mut Driver<'_>) -> Result<(), Failure> {
        commit(driver, &self.0, None).await
    }
}

/// Makes the held changes, and then one for which there was no room.
pub(super) async fn commit(
    driver: &mut Driver<'_>,
    held: &SharedChanges,
    last: Option<HeldChange>,
) -> Result<(), Failure> {
    driver.check_map().await?;
    let catalogue = MapCatalogue::new(driver.service, &driver.context.caller, driver.map.map());
    let changes = Vec::from_iter(held.lock().changes.iter().cloned().chain(last));
    let deletes = held.lock().deletes.clone();
    let mut steps = steps_of(&changes);
    let delete = |HeldDelete { database, selection }| CommitStep::Remove(Change::Delete(vec![(database, selection)]));
    steps.extend(deletes.into_iter().map(delete));
    let admitted = check(driver, &catalogue.map(), &steps).await?;
    for step in steps {
        // Set first, because a timeout or a cancel may end the step at any moment.
        let had_stored = std::mem::replace(&mut held.lock().has_stored, true);
        if let Err(failure) = make(driver, &catalogue, step, admitted).await {
            let may_be_made =
                failure.code == Code::PartlyRefused || matches!(failure.kind(), Kind::Unknown | Kind::Broken);
            held.lock().has_stored = had_stored || may_be_made;
            return Err(failure);
        }
        driver.may_have_changed = true;
    }
    held.lock().truncate(0);
    Ok(())
}

fn steps_of(mut rest: &[HeldChange]) -> Vec<CommitStep<'_>> {
    // The tables that the steps so far have created or dropped.
    let mut replaced = BTreeSet::new();
    let mut steps = Vec::new();
    while let Some(first) = rest.first() {
        let TableChange { database, table, action } = &first.change;
        let is_replaced = replaced.contains(&(database, table));
        let (mut count, mut bytes) = (1, first.rows.len());
        steps.push(match action {
            TableAction::Insert { .. } => {
                let joins = |next: &&HeldChange| {
                    matches!(next.change.action, TableAction::Insert { .. })
                        && next.change.database == *database
                        && replaced.contains(&(database, &next.change.table)) == is_replaced
                };
                while let Some(next) = rest.get(count).filter(|next| bytes < WRITE_BYTES && joins(next)) {
                    count += 1;
                    bytes += next.rows.len();
                }
                CommitStep::Write { database, inserts: &rest[..count], has_new_tables: is_replaced }
            }
            TableAction::Create { declaration, fields } => {
                replaced.insert((database, table));
                CommitStep::Create { database, table, declaration, fields, follows_drop: is_replaced }
            }
            TableAction::Drop => {
                replaced.insert((database, table));
                CommitStep::Remove(Change::DropMeasurement {
                    databases: vec![database.clone()],
                    measurement: table.clone(),
                })
            }
        });
        rest = &rest[count..];
    }
    steps
}

/// Fails if any step would be refused as things are now. Returns `None` for a commit without rows.
async fn check(
    driver: &mut Driver<'_>,
    map: &Map,
    steps: &[CommitStep<'_>],
) -> Result<Option<AdmittedCommit>, Failure> {
    let (service, context) = (driver.service, driver.context());
    let mut admitted = None;
    for step in steps {
        match step {
            CommitStep::Write { database, inserts, has_new_tables } => {
                // The policies of a database share its rate.
                let commit = match admitted {
                    Some(commit) => commit,
                    None => *admitted.insert(service.writes.admit_commit(&context, database).await?),
                };
                let checking =
                    service.writes.check_output(&context, database, rows_of(inserts), commit, *has_new_tables);
                Box::pin(checking).await?;
            }
            CommitStep::Create { database, table, fields, follows_drop, .. } => {
                check_table(map, table, fields)?;
                let id = database_in(map, database)?.id;
                let differs = |(field, declared): &&(String, FieldType)| {
                    !follows_drop && map.field_type(id, table, field).is_some_and(|stored| stored != *declared)
                };
                if let Some((field, _)) = fields.iter().find(differs) {
                    let text = format!("table {table:?} was created meanwhile, with another type for {field:?}");
                    return Err(Failure::new(Code::TypeConflict, text));
                }
            }
            CommitStep::Remove(change) => service.authorize_change(&context.caller, map, change)?,
        }
    }
    Ok(admitted)
}

fn check_table(map: &Map, table: &str, fields: &[(String, FieldType)]) -> Result<(), Failure> {
    if map.cluster_version() < ClusterVersion::V0_5 {
        return Err(needs_version("CREATE TABLE", ClusterVersion::V0_5));
    }
    if fields.len() > limits::FIELDS_MAX {
        let text = format!("table {table:?} has {} fields, over the limit of {}", fields.len(), limits::FIELDS_MAX);
        return Err(Failure::new(Code::OverLimit, text));
    }
    match fields.iter().map(|(field, _)| &**field).chain([table]).find(|name| !name_is_valid(name)) {
        Some(name) => Err(Failure::new(Code::BadRequest, format!("invalid name {:?}", crate::clip::clip(name, 300)))),
        None => Ok(()),
    }
}

async fn make(
    driver: &mut Driver<'_>,
    catalogue: &MapCatalogue,
    step: CommitStep<'_>,
    admitted: Option<AdmittedCommit>,
) -> Result<(), Failure> {
    let (service, context) = (driver.service, driver.context());
    match step {
        CommitStep::Write { database, inserts, .. } => {
            let writing =
                service.writes.write_output(&context, database, rows_of(inserts), driver.ids.next_write()?, admitted);
            match Box::pin(writing).await? {
                None => Ok(()),
                Some((_, reason)) => Err(Failure::new(Code::PartlyRefused, format!("a row is rejected: {reason}"))),
            }
        }
        CommitStep::Create { database, table, declaration, fields, .. } => {
            let id = database_in(&catalogue.map(), database)?.id;
            service.cluster.declare_table(&context, id, (table.into(), declaration.into()), fields.to_vec()).await?;
            catalogue.renew(service.cluster.map());
            Ok(())
        }
        CommitStep::Remove(asked) => change(driver, catalogue, asked).await.map(drop),
    }
}

fn rows_of(inserts: &[HeldChange]) -> Vec<OutputRow> {
    let mut all = Vec::new();
    for held in inserts {
        let measurement: Arc<str> = held.change.table.as_str().into();
        all.extend(decode_rows_of_insert(&held.rows).into_iter().map(|InsertedRow { time, tags, fields }| {
            let tags = tags.into_iter().map(|(name, value)| (name.into(), value.into())).collect();
            let fields = fields.into_iter().map(|(name, value)| (name.into(), value.into())).collect();
            OutputRow { measurement: Arc::clone(&measurement), tags, time, fields }
        }));
    }
    all
}
