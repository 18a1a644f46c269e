//! Queries as messages. A `Select` becomes one plan, and the ordered batches of all nodes are merged and streamed to
//! the client as they arrive.

mod empty; // rows of windows without data
mod gather; // stream of the rows to the client
mod plan; // check and plan of a query
mod rows; // messages of rows
mod step_rows; // rows of functions of series
mod steps; // check and plan of functions of series

use std::sync::Arc;

use futures::{StreamExt, stream};
use meridian_client::{Database, Map};
use meridian_proto::v1;
use meridian_query::{Matcher, Plan};
use meridian_types::{Access, Code, Failure, Mutant};
use prost::Message;

use super::merged::{MergedRows, MergedSteps};
use super::{AnswerStream, Query, QueryDriver, QueryService, QuerySummary, compute};
use crate::auth::RequestContext;
use crate::lookup::database_in;
use crate::selection::match_op;
use crate::tags::{TagRequest, may_have_metric};
use empty::EmptyWindows;
use gather::QueriedRows;
use plan::CheckedQuery;
use step_rows::StepRows;

type SelectDriver<'a> = QueryDriver<'a, v1::QueryReply>;

impl QueryService {
    /// Answers a query. Returns a failure if one is found before the first message. Later failures end the stream.
    pub(crate) async fn select(
        self: &Arc<Self>,
        context: RequestContext,
        select: v1::Select,
    ) -> Result<AnswerStream<v1::QueryReply>, Failure> {
        let trace = context.trace.as_ref().map(tracing::field::display);
        let span = tracing::info_span!("query", database = select.database, measurement = select.measurement, trace);
        let text = format!("Data.Query of {:?}", select.measurement);
        let summary = QuerySummary::new("query", &select.database, &text, select.encoded_len());
        let (first, rest) = self.start_query(context, select, summary, span, |first| !first.is_empty()).await?;
        Ok(stream::iter(first).map(Ok).chain(stream::iter(rest).flatten()).boxed())
    }
}

impl Query for v1::Select {
    type Part = v1::QueryReply;

    async fn attempt(&self, driver: &mut SelectDriver<'_>) -> Result<(), Failure> {
        let parsing = driver.trace_parsing();
        let (query, database, plan) = plan(driver, self.clone()).await?;
        drop(parsing);
        driver.service.tags.check_tags(&driver.context(), &database, TagRequest::Query(&plan)).await?;
        let rows = if let Some(steps) = &query.steps {
            let merged = MergedSteps::start(driver, &database, steps.plan(&plan)?).await?;
            QueriedRows::Steps(Box::new(StepRows::new(merged, self)))
        } else {
            let empty = self.with_empty.then(|| EmptyWindows::new(&plan)).transpose()?;
            let scans = driver.scan(&database, &[&*plan], plan.range, plan.encode()).await?;
            QueriedRows::Windows(Box::new(MergedRows::new(Arc::clone(&plan), scans)), empty)
        };
        driver.check_map().await?;
        // Scans carry the version of the map at hand, which may have passed a fence since the query was planned.
        let newer = driver.service.cluster.map();
        if !driver.needs_newest_map
            && newer.version > driver.map.map().version
            && !is_planned_alike(&newer, &query, &database, &plan)
        {
            return Err(Failure::new(Code::StaleCatalogue, "the database has changed meanwhile: retry"));
        }
        let header = query.steps.as_ref().map_or_else(|| gather::header(&plan), |steps| steps.header(&plan));
        let rows = rows.send_all(driver, plan, header).await?;
        driver.note_rows(rows);
        tracing::debug!(rows, "answered");
        Ok(())
    }
}

/// Checks and plans a query. Shards refuse a field whose type has changed, so the map at hand is enough if the query
/// names its fields, and the map has them all.
async fn plan(
    driver: &mut SelectDriver<'_>,
    select: v1::Select,
) -> Result<(CheckedQuery, Arc<Database>, Arc<Plan>), Failure> {
    driver.needs_newest_map = false;
    let has_patterns = select.matchers.iter().any(|m| match_op(m).is_ok_and(|op| Matcher::is_compiled(op, &m.value)));
    let mut query = compute(&driver.service.env, !has_patterns, move || CheckedQuery::check(select)).await?;
    let map = driver.service.auth.map_with(&driver.context(), &query.select.database, &[Access::Read]).await?;
    driver.map.advance(Arc::clone(&map));
    let database = driver.database(&map, &query.select.database, &[Access::Read])?;
    if may_have_metric(&map, database.id, &query.select.measurement) && query.depends_on_metric(&map, &database) {
        query.is_metric =
            driver.service.tags.has_metric(&driver.context(), &database, &query.select.measurement).await?;
    }
    let plan = query.plan(&map, &database);
    driver.needs_newest_map = (plan.is_err() || query.select.fields.is_empty()) && !Mutant::StaleMap.is_planted();
    Ok((query, database, Arc::new(plan?)))
}

fn is_planned_alike(map: &Map, query: &CheckedQuery, database: &Database, plan: &Plan) -> bool {
    database_in(map, &query.select.database)
        .is_ok_and(|other| other.id == database.id && query.plan(map, &other).is_ok_and(|other| other == *plan))
}
