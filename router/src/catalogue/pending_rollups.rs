//! Holds a trim back until the continuous queries have computed the windows that it cuts. Afterwards they never would.

use std::time::Duration;

use futures::future::join_all;
use meridian_client::{Database, ShardPositions};
use meridian_env::Context;
use meridian_proto::v1;
use meridian_types::{Code, ContinuousQueryId, Failure, Incarnation, LogIndex, NodeId, ShardId, TimeRange};

use super::{CatalogueService, changing_deletes};
use crate::status::NODE_TIMEOUT;

const ASK_EVERY: Duration = Duration::from_millis(100);

impl CatalogueService {
    /// Takes the windows that a trim cuts of each query. It does not wait for a query that fails.
    pub(super) async fn wait_for_rollups(
        &self,
        context: &Context,
        database: &Database,
        cut: &[(ContinuousQueryId, TimeRange)],
    ) -> Result<(), Failure> {
        let (clock, map) = (&self.env.clock, self.cluster.map());
        let began = clock.now();
        // If shards do not answer, the delete itself will say so.
        let pending = self.maybe_pending(context, database, cut).await.unwrap_or_default();
        let mut waiting = Vec::from_iter(pending.iter().filter_map(|id| map.continuous_queries().get(id)));
        while let Some(query) = waiting.first() {
            if clock.now() + ASK_EVERY >= context.deadline {
                let text = format!(
                    "nothing was deleted, because the continuous query {query} has yet to roll up some of these rows: \
                     retry when meridian_router_continuous_lag_seconds has fallen, or drop the query"
                );
                return Err(Failure::new(Code::NotReady, text));
            }
            clock.sleep(ASK_EVERY).await;
            let waited = clock.now().saturating_duration_since(began);
            for run in self.continuous_runs(context).await {
                if !run.error.is_empty() || Duration::from_nanos(run.lag) <= waited {
                    waiting.retain(|query| (&query.database, &query.name) != (&run.database, &run.name));
                }
            }
        }
        Ok(())
    }

    /// Returns the queries that have cut windows left to compute, by their saved progress and the changes since.
    async fn maybe_pending(
        &self,
        context: &Context,
        database: &Database,
        cut: &[(ContinuousQueryId, TimeRange)],
    ) -> Result<Vec<ContinuousQueryId>, Failure> {
        let saved = self.cluster.load_continuous_progress(context).await?;
        let position =
            |one: &v1::ShardProgress| (ShardId(one.shard), (Incarnation(one.incarnation), LogIndex(one.index)));
        let after: ShardPositions = saved.shards.iter().map(position).collect();
        let changed = self.cluster.changed_ranges(context, database.id, &after).await?;
        let deleted = Vec::from_iter(changing_deletes(&changed).map(|delete| delete.range));
        let changed = changed.ranges.iter().chain(changed.of_measurements.values().flatten()).chain(&deleted).copied();
        let is_pending = |(id, cut): &&(ContinuousQueryId, TimeRange)| {
            let Some(query) = saved.queries.iter().find(|query| query.id == id.0) else { return true };
            let backlog = query.backlog.iter().map(|range| (*range).try_into().unwrap_or(TimeRange::ALL));
            backlog.chain(changed.clone()).any(|range| range.start() < cut.end() && cut.start() < range.end())
        };
        Ok(cut.iter().filter(is_pending).map(|(id, _)| *id).collect())
    }

    /// Asks all routers, of which only the holder of the lease has any.
    async fn continuous_runs(&self, context: &Context) -> Vec<v1::ContinuousRun> {
        let within =
            || Context { deadline: context.deadline.min(self.env.clock.now() + NODE_TIMEOUT), ..context.clone() };
        let of_router = async |process: v1::ProcessRef| {
            let (node, context) = (NodeId(process.node), within());
            let request = Some(v1::ReportRequest { queries_only: true, ..<_>::default() });
            let request = v1::ReadReportRequest { process: Some(process), request };
            let report = self
                .cluster
                .call_relay(&context, node, request, |mut to, call| async move { to.read_report(call).await });
            report.await.unwrap_or_default().continuous_runs
        };
        let of_node = async |node: NodeId| {
            let (request, context) = (v1::ListProcessesRequest {}, within());
            let listed = self
                .cluster
                .call_relay(&context, node, request, |mut to, call| async move { to.list_routers(call).await });
            join_all(listed.await.unwrap_or_default().processes.into_iter().map(&of_router)).await.concat()
        };
        let nodes = Vec::from_iter(self.cluster.map().nodes.keys().copied());
        join_all(nodes.into_iter().map(of_node)).await.concat()
    }
}
