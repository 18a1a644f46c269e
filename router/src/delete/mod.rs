//! Deletes. A request becomes a selection, every shard that its time range touches deletes its part once, and the
//! results of all shards become one answer. HTTP and gRPC share all of this.
//!
//! A delete is not atomic over shards. Success means that all shards have done it. A failure says which of them have.

mod exemplars; // the exemplars of deleted samples, pure
mod rounds; // the order of epochs, pure
mod verdict; // result over all shards, pure

use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use meridian_client::{Cluster, Database, Deletion, Map, Sessions};
use meridian_env::Context;
use meridian_influxql::{DeletedMeasurement, check_delete};
use meridian_query::Selection;
use meridian_types::metrics::EXEMPLAR_MEASUREMENT;
use meridian_types::{Access, Code, Failure, Kind, MemoryBudget, RequestId, ShardId, Witness, split_policy};
use tracing::Instrument;

use crate::auth::{Authorizer, RequestContext};
use crate::catalogue::CatalogueService;
use crate::clip::clip;
use crate::metrics::{Metrics, outcome_of};
use crate::process::Process;
use crate::tags::{TagChecker, TagRequest, may_have_metric};
use crate::write::{RequestIds, WritePath, check_birth, with_own_id};
use rounds::{DeleteRounds, ShardAnswer, check_remembered, newest_border};
use verdict::verdict;

/// Limit on the bytes of a measurement's name in error texts and logs.
const NAME_BYTES_MAX: usize = 512;

/// Describes the rows of a delete, for the audit log.
fn described(database: &str, selection: &Selection) -> String {
    let measurement = selection.measurement.as_ref().map(|name| format!(", measurement {name:?}")).unwrap_or_default();
    let conditions = selection.matchers.iter().map(|one| match one.texts() {
        Some(texts) if texts.len() != 1 => format!(", {} in {texts:?}", one.tag()),
        _ => format!(", {}{}{:?}", one.tag(), one.op(), one.value()),
    });
    let (start, end) = (selection.range.start(), selection.range.end());
    format!("{database}{measurement}, from {start} to {end}{}", conditions.collect::<String>())
}

/// Refuses a delete from all measurements of a database, if one of them is a rollup of another.
fn check_rollups(map: &Map, database: &Database) -> Result<(), Failure> {
    let all = map.measurements(database.id).map(|(name, _)| DeletedMeasurement { stored_as: &database.name, name });
    let queries = Vec::from_iter(map.continuous_queries().values().cloned());
    check_delete(&queries, map.policies(), &Vec::from_iter(all))
}

/// Deletes rows. It shares the request ids and the byte budget of the writes.
#[derive(Debug)]
pub(crate) struct DeletePath {
    cluster: Cluster,
    metrics: Arc<Metrics>,
    auth: Arc<Authorizer>,
    tags: Arc<TagChecker>,
    catalogue: Arc<CatalogueService>,
    sessions: Arc<Sessions>,
    budget: MemoryBudget,
}

impl DeletePath {
    pub(crate) fn new(
        process: &Process,
        auth: &Arc<Authorizer>,
        tags: &Arc<TagChecker>,
        catalogue: &Arc<CatalogueService>,
        writes: &WritePath,
    ) -> Self {
        let Process { cluster, metrics, .. } = process.clone();
        let (auth, tags, catalogue) = (Arc::clone(auth), Arc::clone(tags), Arc::clone(catalogue));
        Self {
            cluster,
            metrics,
            auth,
            tags,
            catalogue,
            sessions: Arc::clone(&writes.sessions),
            budget: writes.budget.clone(),
        }
    }

    /// Deletes the selected rows, and counts and logs the request. Returns a witness for each shard that was asked, if
    /// all have done it.
    pub(crate) async fn delete(
        &self,
        endpoint: &'static str,
        context: &RequestContext,
        database: &str,
        selection: Selection,
        ids: RequestIds,
    ) -> Result<Vec<Witness>, Failure> {
        let deleting = self.delete_all(context, database, &selection, ids);
        self.log_delete(endpoint, context, (database, &selection), deleting).await
    }

    /// Counts and logs a delete, and writes it to the audit log.
    pub(crate) async fn log_delete(
        &self,
        endpoint: &'static str,
        context: &RequestContext,
        (database, selection): (&str, &Selection),
        deleting: impl Future<Output = Result<Vec<Witness>, Failure>>,
    ) -> Result<Vec<Witness>, Failure> {
        let mut in_flight = self.metrics.begin(endpoint);
        context.name_span("delete", endpoint, database);
        let trace = context.trace.as_ref().map(tracing::field::display);
        let span = tracing::info_span!("delete", endpoint, database, peer = %context.principal, trace);
        let object = described(database, selection);
        let result = self.auth.audited(&context.caller, "delete", &object, deleting.instrument(span.clone())).await;
        span.in_scope(|| match &result {
            Err(failure) => tracing::info!(code = %failure.code, why = failure.message, "failed"),
            // Unlike a write, a delete is logged as info: somebody will ask where the points are.
            Ok(witnesses) => {
                let (range, conditions, shards) = (selection.range, selection.matchers.len(), witnesses.len());
                let measurement = selection.measurement.as_deref().map(|name| clip(name, NAME_BYTES_MAX));
                tracing::info!(measurement, ?range, conditions, shards, "deleted");
            }
        });
        in_flight.done(result.as_ref().map_or_else(outcome_of, |_| "ok"));
        result
    }

    async fn delete_all(
        &self,
        context: &RequestContext,
        name: &str,
        selection: &Selection,
        ids: RequestIds,
    ) -> Result<Vec<Witness>, Failure> {
        check_birth(ids, self.cluster.clock().plausible().latest)?;
        // All acknowledged rows must go, so the map must have every shard that could hold some.
        let (map, database) = self.auth.newest_database(context, name, &[Access::Delete]).await?;
        if !map.is_formed() {
            return Err(Failure::new(Code::NotReady, "the cluster is not formed yet: it has no shards"));
        }
        if selection.measurement.is_none() && split_policy(name).1.is_empty() && map.policies().0.contains_key(name) {
            check_rollups(&map, &database)?;
        }
        let selection = &self.resolve_measurement(context, &map, &database, selection.clone()).await?;
        self.tags.check_no_fields(context, &map, &database, selection).await?;
        self.tags.check_tags(context, &database, TagRequest::Delete(selection)).await?;
        self.delete_checked(context, &database, selection, ids).await
    }

    /// Extends a selection to the metric of its measurement's name, and refuses a name that is neither. The map must
    /// hold all measurements that were acknowledged before.
    pub(crate) async fn resolve_measurement(
        &self,
        context: &RequestContext,
        map: &Map,
        database: &Database,
        mut selection: Selection,
    ) -> Result<Selection, Failure> {
        let Some(name) = &selection.measurement else { return Ok(selection) };
        if map.fields(database.id, name).is_none() && !self.tags.has_metric(context, database, name).await? {
            return Err(crate::lookup::no_measurement(map, database, name));
        }
        selection.includes_metric = may_have_metric(map, database.id, name);
        Ok(selection)
    }

    /// Deletes a selection whose names are checked from every shard, with the exemplars of its samples. `database` must
    /// be from a map that was the newest after the request arrived. Epochs that it lacks then have only rows that are
    /// newer than the request.
    pub(crate) async fn delete_checked(
        &self,
        context: &RequestContext,
        database: &Database,
        selection: &Selection,
        ids: RequestIds,
    ) -> Result<Vec<Witness>, Failure> {
        let has_exemplars = self.cluster.map().fields(database.id, EXEMPLAR_MEASUREMENT).is_some();
        let of_exemplars = if has_exemplars { exemplars::selection_for(selection)? } else { None };
        Box::pin(self.catalogue.protect_rollups(context, database, selection)).await?;
        let Some(of_exemplars) = of_exemplars else {
            return self.delete_rows(context, database, selection, ids).await;
        };
        // They go first: once the samples are gone, a repeated delete would not find the name of their metric.
        let first = Box::pin(self.delete_rows(context, database, &of_exemplars, exemplars::ids_for(ids))).await;
        first.map_err(|failure| Failure { message: format!("the exemplars, which go first: {failure}"), ..failure })?;
        Box::pin(self.delete_rows(context, database, selection, ids)).await.map_err(|failure| match failure.kind() {
            Kind::Unknown | Kind::Broken => failure,
            _ => {
                let message = format!("only the exemplars are deleted; {}: {failure}", failure.code);
                Failure { code: Code::Unknown, message, ..failure }
            }
        })
    }

    /// Deletes a selection from every shard, and nothing else. It never counts as a trim.
    pub(crate) async fn delete_rows(
        &self,
        context: &RequestContext,
        database: &Database,
        selection: &Selection,
        ids: RequestIds,
    ) -> Result<Vec<Witness>, Failure> {
        let bytes = Bytes::from(selection.encode());
        let mut held = self.budget.hold();
        held.grow_to(bytes.len())?;
        let mut rounds = DeleteRounds::new(&database.epochs, selection.range, ids);
        while let Some(shards) = rounds.next_shards() {
            check_remembered(ids, self.cluster.map().request_floor(&database.placement))?;
            let deletes = shards.iter().map(|shard| self.delete_from(context, database, *shard, &bytes, ids));
            let results = join_all(deletes).await;
            context.note_written(results.iter().flatten().map(|(witness, _)| *witness));
            let map = self.cluster.map();
            // A shard that was removed meanwhile has no rows left.
            rounds.record(
                shards.into_iter().zip(results).filter(|(shard, result)| result.is_ok() || !map.is_removed(*shard)),
            );
        }
        verdict(rounds.into_outcomes())
    }

    async fn delete_from(
        &self,
        context: &Context,
        database: &Database,
        shard: ShardId,
        selection: &Bytes,
        ids: RequestIds,
    ) -> ShardAnswer {
        let delete = |request, pending_from| {
            let deletion =
                Deletion { shard, database: database.id, request, pending_from, selection: selection.clone() };
            self.cluster.delete_routed(context, deletion, newest_border(&database.epochs))
        };
        match ids {
            RequestIds::Router => with_own_id(&self.sessions, delete).await,
            // The key names a single request. It stays pending, because no client says which retry was the last.
            RequestIds::IdempotencyKey(session) => delete(RequestId { session, seq: 0 }, 0).await,
            RequestIds::Client { request, pending_from } => delete(request, pending_from).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use meridian_query::{MatchOp, Matcher};
    use meridian_types::TimeRange;

    use super::*;

    #[test]
    fn the_audit_log_names_each_value_of_a_list() {
        let matchers = [Matcher::among("city", &["rome", "oslo"]), Matcher::new("site", MatchOp::NotEq, "a")];
        let selection = Selection::builder(TimeRange::ALL).matchers(matchers.map(Result::unwrap)).build().unwrap();
        let text = described("plant", &selection);
        assert!(text.ends_with(r#", city in ["oslo", "rome"], site!="a""#), "{text}");
    }
}
