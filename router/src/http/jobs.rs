//! `GET /api/jobs`: the continuous queries, tasks and groups of rules in one form, each with its last run.

use axum::extract::State;
use axum::http::Uri;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use meridian_proto::v1;
use meridian_types::{ContinuousDefinition, Duration, Failure, Timestamp};
use serde::Serialize;
use utoipa::ToSchema;

use super::answer::failure_response;
use super::openapi::ErrorsV2;
use super::parameters::Parameters;
use super::{HttpState, Peer, Shared};
use crate::auth::RequestContext;
use crate::tasks::ParsedTask;

/// Everything that runs on a schedule.
#[derive(Serialize, ToSchema)]
struct JobList {
    /// The continuous queries of all databases.
    continuous_queries: Vec<JobRecord>,
    /// The Flux tasks.
    tasks: Vec<JobRecord>,
    /// The groups of recording and alerting rules.
    rule_groups: Vec<JobRecord>,
}

/// A continuous query, a task or a group of rules.
#[derive(Default, Serialize, ToSchema)]
struct JobRecord {
    /// Name of the job.
    name: String,
    /// The id of a task, or the file of a group of rules.
    id: Option<String>,
    /// Null for a task, whose script names its buckets.
    database: Option<String>,
    /// The statement of a continuous query, the schedule of a task, or the size and interval of a group.
    description: String,
    /// True for a task that is inactive.
    paused: bool,
    /// Time of the last run, if one is known.
    last_run: Option<String>,
    /// The errors of that run.
    errors: Vec<String>,
}

/// Lists continuous queries, tasks and groups of rules, with their last runs.
#[utoipa::path(
    get, path = "/api/jobs", operation_id = "jobs", tag = "Cluster",
    responses((status = 200, description = "All of them.", body = JobList), ErrorsV2),
)]
pub(super) async fn list(State(router): Shared, Extension(caller): Peer, uri: Uri) -> Response {
    let listed = async {
        Parameters::of_uri(&uri, &[])?;
        all_jobs(&router, &router.auth.context(caller, router.config.request_timeout(), None)).await
    };
    listed.await.map_or_else(|failure| failure_response(&failure), |jobs| Json(jobs).into_response())
}

async fn all_jobs(router: &HttpState, context: &RequestContext) -> Result<JobList, Failure> {
    let (tasks, rules) = (router.tasks.list(context).await?, router.services.rules.list(context, "").await?);
    let map = router.cluster.refresh(context).await?;
    let definitions = map.continuous_queries();
    let runs = if definitions.is_empty() { Vec::new() } else { router.diagnostics.last_continuous_runs(context).await };
    let task = |task: ParsedTask| {
        let last_run = task.progress.last_outcome().and_then(|run| run.started_at);
        JobRecord { last_run: last_run.map(|time| time.to_string()), ..of_task(router.tasks.summary(task)) }
    };
    Ok(JobList {
        continuous_queries: definitions.values().map(|definition| of_continuous_query(definition, &runs)).collect(),
        tasks: tasks.into_iter().map(task).collect(),
        rule_groups: rules.groups.into_iter().map(of_rule_group).collect(),
    })
}

fn of_continuous_query(definition: &ContinuousDefinition, runs: &[v1::ContinuousRun]) -> JobRecord {
    let run = runs.iter().find(|run| run.database == definition.database && run.name == definition.name);
    JobRecord {
        name: definition.name.clone(),
        database: Some(definition.database.clone()),
        description: definition.statement.clone(),
        last_run: run.and_then(|run| run.time).map(time_text),
        errors: run.iter().map(|run| run.error.clone()).filter(|error| !error.is_empty()).collect(),
        ..<_>::default()
    }
}

fn of_task(task: v1::TaskSummary) -> JobRecord {
    JobRecord {
        name: task.name,
        id: Some(task.id),
        description: if task.every.is_empty() { task.cron } else { format!("every {}", task.every) },
        paused: !task.active,
        errors: [task.last_run_error].into_iter().filter(|error| !error.is_empty()).collect(),
        ..<_>::default()
    }
}

fn of_rule_group(group: v1::RuleGroupSummary) -> JobRecord {
    let v1::RuleGroupSummary { database, file, name, interval_ms, rules, firing, evaluated, errors, .. } = group;
    let every = i64::try_from(interval_ms.saturating_mul(1_000_000)).ok().and_then(Duration::from_nanos);
    let alerts = if firing > 0 { format!(", {firing} firing") } else { String::new() };
    let noun = if rules == 1 { "rule" } else { "rules" };
    JobRecord {
        name,
        id: Some(file),
        database: Some(database),
        description: format!("{rules} {noun} every {}{alerts}", every.unwrap_or_default()),
        paused: false,
        last_run: evaluated.map(time_text),
        errors,
    }
}

fn time_text(nanos: i64) -> String {
    Timestamp::default().saturating_add(nanos).to_string()
}
