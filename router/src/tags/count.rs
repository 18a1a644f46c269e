//! Counts the rows that a delete would remove, and finds the conditions that no series fulfils. Clients ask for this
//! before a delete, and after a query that has found no rows.

use meridian_proto::v1;
use meridian_types::{Access, Failure};
use prost::Message;

use super::TagRequest;
use crate::auth::RequestContext;
use crate::delete::selection;
use crate::metrics::outcome_of;
use crate::query::QuerySummary;
use crate::state::RouterState;

impl RouterState {
    /// Counts rows. This is admitted like a query.
    pub(crate) async fn count(
        &self,
        context: &RequestContext,
        request: v1::CountRequest,
    ) -> Result<v1::CountReply, Failure> {
        let mut in_flight = self.metrics.begin("count");
        let result = self.count_admitted(context, request).await;
        in_flight.done(result.as_ref().map_or_else(outcome_of, |_| "ok"));
        result
    }

    async fn count_admitted(
        &self,
        context: &RequestContext,
        request: v1::CountRequest,
    ) -> Result<v1::CountReply, Failure> {
        let text = format!("Data.Count of {:?}", request.measurement);
        let summary = QuerySummary::new("count", &request.database, &text, request.encoded_len());
        let ticket = self.queries.admit(summary.by(&context.caller), context.deadline).await?;
        tokio::select! {
            biased;
            killed = ticket.killed() => Err(killed),
            counted = self.count_all(context, request) => counted,
        }
    }

    async fn count_all(&self, context: &RequestContext, request: v1::CountRequest) -> Result<v1::CountReply, Failure> {
        let v1::CountRequest { database, measurement, matchers, range } = request;
        let (map, database) = self.newest_database(context, &database, &[Access::Read, Access::Delete]).await?;
        let mut slots = Vec::new();
        self.usage.admit_query(&map, &database.name, &mut slots)?;
        if range.is_some() {
            let delete = v1::DeleteRequest {
                measurement: Some(measurement.clone()),
                matchers: matchers.clone(),
                range,
                ..Default::default()
            };
            let selection = self.resolve_measurement(context, &map, &database, selection(&delete)?).await?;
            self.check_tags(context, &database, TagRequest::Delete(&selection)).await?;
        }
        let range = range.map(TryInto::try_into).transpose()?;
        self.cluster.count(context, database.id, (&measurement, &matchers), range).await
    }
}
