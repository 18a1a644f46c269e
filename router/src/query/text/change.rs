//! Makes the changes that statements of a query language ask for. The language has checked their content, and
//! this module checks the caller.

use futures::future::join_all;
use meridian_client::Map;
use meridian_language::Change;
use meridian_query::Selection;
use meridian_types::metrics::{EXEMPLAR_MEASUREMENT, MEASUREMENT};
use meridian_types::{Access, ClusterVersion, Code, Failure, PolicyAction, PolicyChange, TimeRange};

use super::RunInput;
use crate::auth::{Caller, RequestContext};
use crate::catalogue::described;
use crate::idempotency::StatementIds;
use crate::lookup::{database_in, needs_upgrade};
use crate::query::QueryService;
use crate::tags::may_have_metric;
use crate::write::{RequestIds, check_birth};

/// Selections of one statement that are deleted at a time.
const DELETES_AT_ONCE: usize = 16;
/// Before cluster version 0.3 each value of a list is a delete of its own, and each slows queries until a compaction.
const SINGLE_VALUES_MAX: usize = 256;

impl QueryService {
    /// Makes a change that was planned by this map.
    pub(super) async fn change(
        &self,
        context: &RequestContext,
        map: &Map,
        change: Change,
        ids: &mut StatementIds,
    ) -> Result<RunInput, Failure> {
        self.authorize_change(&context.caller, map, &change)?;
        self.check_key(&context.caller, &change)?;
        let is_upgraded = map.cluster_version() >= ClusterVersion::V0_3;
        let changed = match change {
            Change::Write { database, rows } => {
                let refused = self.writes.write_output(context, &database, rows, ids.next_write()?, None).await?;
                return Ok(refused.map_or(RunInput::Nothing, |(rows, reason)| RunInput::Refused(rows, reason)));
            }
            Change::CreateContinuous(definition) => self.catalogue.create_continuous(context, definition).await,
            Change::DropContinuous { database, name } => self.catalogue.drop_continuous(context, database, name).await,
            Change::Policy(change) => self.catalogue.change_policy(context, change).await,
            Change::KillQuery(id) => {
                self.auth
                    .audited(&context.caller, "kill query", &id.to_string(), async { self.admission.kill(id) })
                    .await
            }
            Change::DropDatabase(name) => match self.catalogue.drop_database(context, &name).await {
                Err(failure) if failure.code == Code::NoDatabase => Ok(()),
                dropped => dropped,
            },
            Change::DropMeasurement { databases, measurement } if is_upgraded => {
                let stored = databases.iter().map(|name| database_in(map, name).map(|database| database.id));
                let stored = stored.collect::<Result<Vec<_>, _>>()?;
                for name in &databases {
                    let (database, all) = (database_in(map, name)?, all_rows(&measurement, false)?);
                    Box::pin(self.catalogue.protect_rollups(context, &database, &all)).await?;
                }
                let object = format!("{}, measurement {measurement:?}", databases.join(", "));
                if let Some(consistency) = &context.consistency {
                    consistency.note_untracked_change();
                }
                let dropping = self.cluster.drop_measurement(context, &stored, &measurement);
                self.auth.audited(&context.caller, "drop measurement", &object, dropping).await?;
                tracing::info!(?databases, measurement, peer = %context.principal, "dropped");
                let mut selections = Vec::new();
                for (name, id) in databases.into_iter().zip(stored) {
                    if may_have_metric(map, id, &measurement) {
                        selections.push((name, all_rows(&measurement, true)?));
                    } else if measurement == MEASUREMENT && map.fields(id, EXEMPLAR_MEASUREMENT).is_some() {
                        selections.push((name, all_rows(EXEMPLAR_MEASUREMENT, false)?));
                    }
                }
                self.delete_each(context, map, selections, ids).await.map_err(|failure| done_in_part(&failure))
            }
            Change::DropMeasurement { databases, measurement } => {
                let all = all_rows(&measurement, false)?;
                let selections = databases.into_iter().map(|name| (name, all.clone())).collect();
                self.delete_each(context, map, selections, ids).await
            }
            Change::Delete(selections) if is_upgraded => self.delete_each(context, map, selections, ids).await,
            Change::Delete(selections) => self.delete_each(context, map, without_lists(selections)?, ids).await,
        };
        changed.map(|()| RunInput::Nothing)
    }

    /// Refuses a key that cannot take effect. The catalogue has no request ids, but creating twice does no harm.
    fn check_key(&self, caller: &Caller, change: &Change) -> Result<(), Failure> {
        match change {
            Change::Write { .. } | Change::Delete(_) => {
                check_birth(caller.key.ids()?, self.cluster.clock().plausible().latest)
            }
            Change::Policy(change) if matches!(change.action, PolicyAction::CreateDatabase | PolicyAction::Create) => {
                Ok(())
            }
            Change::CreateContinuous(_) | Change::KillQuery(_) => Ok(()),
            Change::Policy(_)
            | Change::DropContinuous { .. }
            | Change::DropDatabase(_)
            | Change::DropMeasurement { .. } => caller.key.refuse("this DROP or ALTER"),
        }
    }

    pub(super) fn authorize_change(&self, caller: &Caller, map: &Map, change: &Change) -> Result<(), Failure> {
        match change {
            // Telegraf sends this before its first write.
            Change::Policy(change)
                if *change == PolicyChange::new(PolicyAction::CreateDatabase, &change.database, "") =>
            {
                self.auth.authorize_policy(caller, &[Access::Write], map.policies(), (&change.database, ""))
            }
            Change::Policy(change) => {
                let (action, object) = described(change);
                self.auth.authorize_admin(caller, action, &object)
            }
            Change::Write { database, .. } => self.auth.authorize(caller, &[Access::Write], map, database),
            Change::CreateContinuous(definition) => {
                self.auth.authorize_admin(caller, "create continuous query", &definition.to_string())
            }
            Change::DropContinuous { database, name } => {
                self.auth.authorize_admin(caller, "drop continuous query", &format!("{name:?} on {database:?}"))
            }
            Change::KillQuery(id) => self.auth.authorize_admin(caller, "kill query", &id.to_string()),
            Change::DropDatabase(name) => self.auth.authorize_admin(caller, "drop database", name),
            Change::DropMeasurement { databases, .. } => {
                databases.iter().try_for_each(|name| self.auth.authorize(caller, &[Access::Delete], map, name))
            }
            Change::Delete(selections) => {
                selections.iter().try_for_each(|(name, _)| self.auth.authorize(caller, &[Access::Delete], map, name))
            }
        }
    }

    async fn delete_each(
        &self,
        context: &RequestContext,
        map: &Map,
        selections: Vec<(String, Selection)>,
        ids: &mut StatementIds,
    ) -> Result<(), Failure> {
        let ids = ids.next_delete(selections.len())?;
        for (some, ids) in selections.chunks(DELETES_AT_ONCE).zip(ids.chunks(DELETES_AT_ONCE)) {
            let deletes =
                some.iter().zip(ids).map(|((name, rows), ids)| self.delete_planned(context, map, name, rows, *ids));
            match join_all(deletes).await.into_iter().find_map(Result::err) {
                None => {}
                Some(failure) if selections.len() == 1 => return Err(failure),
                Some(failure) => return Err(done_in_part(&failure)),
            }
        }
        Ok(())
    }

    async fn delete_planned(
        &self,
        context: &RequestContext,
        map: &Map,
        name: &str,
        selection: &Selection,
        ids: RequestIds,
    ) -> Result<(), Failure> {
        let database = database_in(map, name)?;
        let deleting = self.deletes.delete_checked(context, &database, selection, ids);
        self.deletes.log_delete("influxql", context, (name, selection), deleting).await.map(drop)
    }
}

fn done_in_part(failure: &Failure) -> Failure {
    Failure::new(Code::Unknown, format!("the delete may be partly applied: send it again; {failure}"))
}

/// Selects all rows of a measurement, and perhaps those of the metric with its name.
fn all_rows(measurement: &str, includes_metric: bool) -> Result<Selection, Failure> {
    let all = Selection::builder(TimeRange::ALL).measurement(Some(measurement.to_owned()));
    all.include_metric(includes_metric).build().map_err(|error| Failure::new(error.code(), error.to_string()))
}

fn without_lists(selections: Vec<(String, Selection)>) -> Result<Vec<(String, Selection)>, Failure> {
    let mut singles = Vec::new();
    for (database, selection) in selections {
        let some = selection.without_lists(SINGLE_VALUES_MAX);
        let some = some.ok_or_else(|| needs_upgrade(&format!("a delete of over {SINGLE_VALUES_MAX} tag values")))?;
        singles.extend(some.into_iter().map(|single| (database.clone(), single)));
    }
    Ok(singles)
}
