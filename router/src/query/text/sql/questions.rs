//! Answers what a worker asks for. Each question is checked against the caller's roles, so the worker needs no token.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_language::{
    Catalogue, Change, Leaf, NamesLeaf, NamesOf, fields_with_metric, has_metrics, may_be_metric, metric_plan,
};
use meridian_query::{PatternCache, Plan, Selection};
use meridian_sql_wire::{
    FromWorker, SchemaEntry, SqlSession, TableAction, TableChange, TableEntry, ToWorker, encode_rows,
};
use meridian_types::metrics::NAME_TAG;
use meridian_types::{Access, Code, Failure, TimeRange};

use super::SqlPart;
use super::held::{self, HeldChange, SharedChanges};
use crate::query::text::catalogue::MapCatalogue;
use crate::query::text::open_scans::OpenScans;
use crate::query::text::{INLINE_ROWS_MAX, RunInput, change};
use crate::query::{QueryDriver, compute};

type Driver<'a> = QueryDriver<'a, SqlPart>;

/// The state of one request of a worker.
pub(super) struct WorkerQuestions {
    catalogue: MapCatalogue,
    /// The database of the session.
    database: String,
    changes: Option<SharedChanges>,
    /// True after `BEGIN`, when no change may take effect early.
    is_in_transaction: bool,
    scans: OpenScans,
    /// The open scans, by the worker's numbers.
    leaves: BTreeMap<u32, Arc<Leaf>>,
}

impl WorkerQuestions {
    pub(super) fn new(driver: &Driver<'_>, session: &SqlSession, changes: Option<SharedChanges>) -> Self {
        let catalogue = MapCatalogue::new(driver.service, &driver.context.caller, driver.map.map());
        let (database, is_in_transaction) = (session.database.clone(), session.is_in_transaction);
        Self { catalogue, database, changes, is_in_transaction, scans: OpenScans::new(false), leaves: BTreeMap::new() }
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
                self.changes
                    .iter()
                    .for_each(|changes| changes.lock().apply_to(&mut tables, &database, name.as_deref()));
                ToWorker::Tables(tables)
            }
            FromWorker::Queries => {
                let queries = self.catalogue.running_queries().into_iter();
                ToWorker::Queries(queries.map(|one| (one.id, one.text, one.database, one.duration.nanos())).collect())
            }
            FromWorker::Kill(id) => self.change(driver, Change::KillQuery(id)).await?,
            FromWorker::Delete(database, selections) => {
                let decoded = selections.iter().map(|bytes| Ok((database.clone(), Selection::decode(bytes)?)));
                let decoded = decoded.collect::<Result<_, meridian_query::DecodeError>>();
                self.change(driver, Change::Delete(decoded.map_err(|_| out_of_turn())?)).await?
            }
            FromWorker::Change(change) => self.hold(driver, change).await.map(|()| ToWorker::Changed)?,
            FromWorker::HeldRows { database, table } => {
                let rows = self.changes.as_ref().map(|changes| changes.lock().rows_of(database, table));
                return Ok((ToWorker::HeldRows, rows.unwrap_or_default()));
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
            let plan = plan.map_err(|error| Failure::new(error.code(), error.to_string()))?;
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
        let map = self.catalogue.map();
        let meant = driver.database(&map, &self.database, &[Access::Read])?;
        let owner = map.policies().owner_of(&self.database);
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
        let entries = stored.into_iter().map(|(name, fields)| TableEntry {
            tags: tags.remove(&name).into_iter().flatten().collect(),
            fields: fields.iter().map(|(field, kind)| (field.clone(), *kind)).collect(),
            is_metric: metrics.contains(&name),
            declaration: map.declaration(policy.id, &name).cloned(),
            name,
            ..TableEntry::default()
        });
        Ok(entries.collect())
    }

    async fn change(&self, driver: &mut Driver<'_>, asked: Change) -> Result<ToWorker, Failure> {
        check_is_current(driver).await?;
        change(driver, &self.catalogue, asked).await.map(|_| ToWorker::Changed)
    }

    /// Leaves a change to the transaction. Without `BEGIN`, changes that outgrow the budget are made at once.
    async fn hold(&self, driver: &mut Driver<'_>, asked: TableChange) -> Result<(), Failure> {
        check_is_current(driver).await?;
        let role = if asked.action == TableAction::Drop { Access::Delete } else { Access::Write };
        driver.service.auth.authorize(&driver.context.caller, &[role], &self.catalogue.map(), &asked.database)?;
        let asked = HeldChange::new(asked);
        let Some(changes) = &self.changes else { return held::make(driver, &self.catalogue, &[asked]).await };
        let pushed = changes.lock().push(&asked);
        match pushed {
            // Another attempt would hold the rows twice.
            Ok(()) => driver.has_sent = true,
            Err(failure) if self.is_in_transaction => {
                let text = format!("the rows of this transaction wait in memory, so commit more often: {failure}");
                return Err(Failure::new(Code::OverLimit, text));
            }
            Err(_) => {
                let all = [changes.lock().all(), vec![asked]].concat();
                held::check(&all).map_err(|error| error.to_failure())?;
                held::make(driver, &self.catalogue, &all).await?;
                let mut changes = changes.lock();
                changes.truncate(0);
                changes.has_stored = true;
            }
        }
        Ok(())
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
