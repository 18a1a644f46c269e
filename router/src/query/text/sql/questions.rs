//! Answers what a worker asks for. Each question is checked against the caller's roles, so the worker needs no token.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_language::{
    Catalogue, Change, Leaf, NamesLeaf, NamesOf, fields_with_metric, has_metrics, may_be_metric, metric_plan,
};
use meridian_query::{PatternCache, Plan, Selection};
use meridian_sql_wire::{FromWorker, SchemaEntry, TableAction, TableChange, TableEntry, ToWorker, encode_rows};
use meridian_types::metrics::{HISTOGRAM_FIELD, MEASUREMENT, NAME_TAG};
use meridian_types::{Access, Code, Failure, TimeRange};

use super::commit::commit;
use super::held::{HeldChange, HeldDelete, check_rows_differ};
use super::{SqlPart, SqlQuery};
use crate::query::text::catalogue::MapCatalogue;
use crate::query::text::open_scans::OpenScans;
use crate::query::text::{INLINE_ROWS_MAX, RunInput, change};
use crate::query::{QueryDriver, compute};

type Driver<'a> = QueryDriver<'a, SqlPart>;

/// The state of one request of a worker.
pub(super) struct WorkerQuestions<'q> {
    catalogue: MapCatalogue,
    query: &'q SqlQuery,
    scans: OpenScans,
    /// The open scans, by the worker's numbers.
    leaves: BTreeMap<u32, Arc<Leaf>>,
}

impl<'q> WorkerQuestions<'q> {
    pub(super) fn new(driver: &Driver<'_>, query: &'q SqlQuery) -> Self {
        let catalogue = MapCatalogue::new(driver.service, &driver.context.caller, driver.map.map());
        Self { catalogue, query, scans: OpenScans::new(false), leaves: BTreeMap::new() }
    }

    pub(super) fn close(&mut self, scan: u32) {
        self.leaves.remove(&scan);
        self.scans.close_abandoned();
    }

    /// Returns the answer to a question, and its body.
    pub(super) async fn answer(
        &mut self,
        driver: &mut Driver<'_>,
        question: FromWorker,
        body: &[u8],
    ) -> Result<(ToWorker, Vec<u8>), Failure> {
        let answer = match question {
            FromWorker::Rows { scan, begins_in } => return self.rows(driver, scan, begins_in, body).await,
            FromWorker::Databases => {
                let policies = self.catalogue.policies();
                ToWorker::Databases(policies.0.keys().filter(|name| self.catalogue.is_listed(name)).cloned().collect())
            }
            FromWorker::Schemas => ToWorker::Schemas(self.schemas(driver)?),
            FromWorker::Tables { database, name, has_tags } => {
                let mut tables = self.tables(driver, &database, name.clone(), has_tags).await?;
                self.query.changes.lock().apply_to(&mut tables, &database, name.as_deref());
                ToWorker::Tables(tables)
            }
            FromWorker::Queries => {
                let queries = self.catalogue.running_queries().into_iter();
                ToWorker::Queries(queries.map(|one| (one.id, one.text, one.database, one.duration.nanos())).collect())
            }
            FromWorker::Kill(id) => {
                check_is_current(driver).await?;
                change(driver, &self.catalogue, Change::KillQuery(id)).await.map(|_| ToWorker::Changed)?
            }
            FromWorker::Delete(database, selections) => {
                for selection in selections {
                    self.hold_delete(driver, &database, &selection).await?;
                }
                ToWorker::Changed
            }
            FromWorker::Change(change) => self.hold(driver, change).await.map(|()| ToWorker::Changed)?,
            FromWorker::HeldRows { database, table } => {
                return Ok((ToWorker::HeldRows, self.query.changes.lock().rows_of(database, table)));
            }
            FromWorker::Close(_) | FromWorker::Description(_) | FromWorker::Part | FromWorker::End(_) => {
                return Err(out_of_turn());
            }
        };
        Ok((answer, Vec::new()))
    }

    async fn rows(
        &mut self,
        driver: &mut Driver<'_>,
        scan: u32,
        begins_in: Option<String>,
        plan: &[u8],
    ) -> Result<(ToWorker, Vec<u8>), Failure> {
        let env = &driver.service.env;
        if let Some(database) = begins_in {
            let plan = match Plan::decode_inline(plan, &PatternCache::default()) {
                Some(plan) => Ok(plan),
                None => {
                    let plan = plan.to_vec();
                    compute(env, false, move || Plan::decode(&plan)).await
                }
            };
            let mut plan = plan.map_err(|error| Failure::new(error.code(), error.to_string()))?;
            self.query
                .changes
                .lock()
                .hide_deleted(&database, &mut plan)
                .map_err(|error| self.query.fail_with(error))?;
            self.leaves.insert(scan, Arc::new(Leaf { database, plan }));
        }
        let leaf = Arc::clone(self.leaves.get(&scan).ok_or_else(out_of_turn)?);
        let input = self.scans.next_batch(driver, &self.catalogue.map(), Arc::clone(&leaf)).await?;
        let RunInput::Rows(batch, is_last) = input else { return Err(out_of_turn()) };
        if is_last {
            self.close(scan);
        }
        let is_quick = batch.len() <= INLINE_ROWS_MAX;
        let (head, body) = compute(env, is_quick, move || encode_rows(&batch, &leaf.plan, is_last)).await;
        Ok((ToWorker::Rows(head), body))
    }

    /// Returns the policies of the session's database. The one that its name means counts as the default.
    fn schemas(&self, driver: &mut Driver<'_>) -> Result<Vec<SchemaEntry>, Failure> {
        let (map, database) = (self.catalogue.map(), &self.query.request.session.database);
        let meant = driver.database(&map, database, &[Access::Read])?;
        let owner = map.policies().owner_of(database);
        let policies = map.policies().0.get(owner);
        let entries = policies.iter().flat_map(|policies| &policies.all).map(|policy| SchemaEntry {
            policy: policy.name.clone(),
            database: format!("{owner}/{}", policy.name),
            is_default: policy.stored_as == meant.name,
        });
        Ok(entries.collect())
    }

    async fn tables(
        &self,
        driver: &mut Driver<'_>,
        database: &str,
        name: Option<String>,
        has_tags: bool,
    ) -> Result<Vec<TableEntry>, Failure> {
        let (map, catalogue) = (self.catalogue.map(), &self.catalogue);
        let policy = driver.database(&map, database, &[Access::Read])?;
        let stored_as = &policy.name;
        let leaf = |of, plan| NamesLeaf { database: database.to_owned(), of, plan, limit: None };
        let mut stored: BTreeMap<String, _> = match &name {
            Some(name) => catalogue.fields(stored_as, name).map(|fields| (name.clone(), fields)).into_iter().collect(),
            None => catalogue.measurements(stored_as).into_iter().flatten().collect(),
        };
        stored.retain(|name, fields| may_be_metric(name) && !fields.is_empty());
        let mut metrics: BTreeSet<String> = match name.clone() {
            _ if !has_metrics(catalogue, stored_as) => BTreeSet::new(),
            Some(name) => [name].into(),
            None => {
                let all = leaf(NamesOf::Values(NAME_TAG.to_owned()), metric_plan(None, TimeRange::ALL));
                driver.names(&map, vec![all]).await?.into_iter().flatten().collect()
            }
        };
        metrics.retain(|name| may_be_metric(name));
        let mut tags: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        if (has_tags || name.is_some()) && stored.len() + metrics.len() > 0 {
            let of_stored = stored.iter().filter_map(|(name, fields)| {
                let field = fields.iter().take(1).map(|(field, kind)| (field.clone(), *kind));
                Some((name.clone(), Plan::builder(name, TimeRange::ALL).fields(field).build().ok()?))
            });
            let of_metrics = metrics.iter().map(|name| (name.clone(), metric_plan(Some(name), TimeRange::ALL)));
            let (names, leaves): (Vec<_>, Vec<_>) =
                of_stored.chain(of_metrics).map(|(name, plan)| (name, leaf(NamesOf::Tags, plan))).unzip();
            let first_metric = names.len() - metrics.len();
            for (place, (name, mut found)) in names.into_iter().zip(driver.names(&map, leaves).await?).enumerate() {
                if place >= first_metric {
                    // Each series of a metric has the tag with its name, so without that there is no such metric.
                    if found.is_empty() {
                        metrics.remove(&name);
                    }
                    found.retain(|tag| tag != NAME_TAG);
                }
                tags.entry(name).or_default().extend(found);
            }
        }
        for name in &metrics {
            let fields = fields_with_metric(stored.remove(name));
            stored.insert(name.clone(), fields);
        }
        let may_have_histograms =
            catalogue.fields(stored_as, MEASUREMENT).is_some_and(|fields| fields.contains_key(HISTOGRAM_FIELD));
        let entries = stored.into_iter().map(|(name, fields)| TableEntry {
            may_have_histograms,
            tags: tags.remove(&name).into_iter().flatten().collect(),
            fields: fields.iter().map(|(field, kind)| (field.clone(), *kind)).collect(),
            is_metric: metrics.contains(&name),
            declaration: map.declaration(policy.id, &name).cloned(),
            name,
            ..TableEntry::default()
        });
        Ok(entries.collect())
    }

    async fn hold_delete(&self, driver: &mut Driver<'_>, database: &str, selection: &[u8]) -> Result<(), Failure> {
        check_is_current(driver).await?;
        driver.service.auth.authorize(&driver.context.caller, &[Access::Delete], &self.catalogue.map(), database)?;
        let selection = Selection::decode(selection).map_err(|_| out_of_turn())?;
        let mut changes = self.query.changes.lock();
        changes.check_fits(true).map_err(|error| self.query.fail_with(error))?;
        changes.push_delete(HeldDelete { database: database.to_owned(), selection })?;
        driver.has_sent = true;
        Ok(())
    }

    /// Leaves a change to the transaction. Without `BEGIN`, changes that outgrow the budget are made at once.
    async fn hold(&self, driver: &mut Driver<'_>, asked: TableChange) -> Result<(), Failure> {
        check_is_current(driver).await?;
        let role = if asked.action == TableAction::Drop { Access::Delete } else { Access::Write };
        driver.service.auth.authorize(&driver.context.caller, &[role], &self.catalogue.map(), &asked.database)?;
        let (asked, changes) = (HeldChange::new(asked), &self.query.changes);
        changes.lock().check_fits(false).map_err(|error| self.query.fail_with(error))?;
        // Another attempt would hold the rows twice.
        driver.has_sent = true;
        let Err(failure) = changes.lock().push(&asked) else { return Ok(()) };
        let all = Vec::from_iter(changes.lock().changes.iter().cloned().chain([asked.clone()]));
        // A table that was dropped early would stay so if a later row failed.
        if self.query.request.session.is_in_transaction || all.iter().any(|one| one.change.action == TableAction::Drop)
        {
            let text = format!("the rows of this transaction wait in memory, so commit more often: {failure}");
            return Err(Failure::new(Code::OverLimit, text));
        }
        check_rows_differ(&all).map_err(|error| self.query.fail_with(error))?;
        Box::pin(commit(driver, changes, Some(asked))).await
    }
}

async fn check_is_current(driver: &mut Driver<'_>) -> Result<(), Failure> {
    if driver.context.consistency.as_ref().is_some_and(|consistency| consistency.staleness().is_some()) {
        let text = "a change cannot be planned by stale data: send it without a bound on staleness";
        return Err(Failure::new(Code::BadRequest, text));
    }
    driver.check_map().await
}

fn out_of_turn() -> Failure {
    Failure::new(Code::Internal, "the process that runs the statement has sent an invalid message")
}
