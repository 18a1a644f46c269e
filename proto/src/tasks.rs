//! Conversions of tasks and their runs between wire messages and domain types.

use meridian_types::{Task, TaskDefinition, TaskId, TaskProgress, TaskRun, TaskRunId, TaskRunStatus, Timestamp};

use crate::{ConvertError, token_hash, v1};

fn time(nanos: Option<i64>) -> Result<Option<Timestamp>, ConvertError> {
    Ok(nanos.map(Timestamp::new).transpose()?)
}

impl From<TaskDefinition> for v1::TaskDefinition {
    fn from(TaskDefinition { name, flux, description, is_active, owner }: TaskDefinition) -> Self {
        let owner = owner.map(|hash| hash.0.to_vec().into()).unwrap_or_default();
        Self { name, flux, description, active: is_active, owner }
    }
}

impl TryFrom<v1::TaskDefinition> for TaskDefinition {
    type Error = ConvertError;

    fn try_from(definition: v1::TaskDefinition) -> Result<Self, ConvertError> {
        let v1::TaskDefinition { name, flux, description, active, owner } = definition;
        let owner = (!owner.is_empty()).then(|| token_hash(&owner)).transpose()?;
        Ok(Self { name, flux, description, is_active: active, owner })
    }
}

impl From<(TaskId, &Task, &TaskProgress)> for v1::StoredTask {
    fn from((id, task, progress): (TaskId, &Task, &TaskProgress)) -> Self {
        Self {
            definition: Some(task.definition.clone().into()),
            revision: task.revision,
            created: task.created.nanos(),
            updated: task.updated.nanos(),
            progress: Some((id, progress).into()),
        }
    }
}

impl TryFrom<v1::StoredTask> for (TaskId, Task, TaskProgress) {
    type Error = ConvertError;

    fn try_from(stored: v1::StoredTask) -> Result<Self, ConvertError> {
        let (id, progress) = stored.progress.ok_or(ConvertError::Missing("progress"))?.try_into()?;
        let task = Task {
            definition: stored.definition.ok_or(ConvertError::Missing("definition"))?.try_into()?,
            revision: stored.revision,
            created: Timestamp::new(stored.created)?,
            updated: Timestamp::new(stored.updated)?,
        };
        Ok((id, task, progress))
    }
}

impl From<(TaskId, &TaskProgress)> for v1::TaskProgress {
    fn from((id, progress): (TaskId, &TaskProgress)) -> Self {
        Self {
            task: id.0,
            latest_completed: progress.latest_completed.nanos(),
            latest_success: progress.latest_success.map(Timestamp::nanos),
            runs: progress.runs.iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<v1::TaskProgress> for (TaskId, TaskProgress) {
    type Error = ConvertError;

    fn try_from(wire: v1::TaskProgress) -> Result<Self, ConvertError> {
        let progress = TaskProgress {
            latest_completed: Timestamp::new(wire.latest_completed)?,
            latest_success: time(wire.latest_success)?,
            runs: wire.runs.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
        };
        Ok((TaskId(wire.task), progress))
    }
}

impl From<&TaskRun> for v1::TaskRun {
    fn from(run: &TaskRun) -> Self {
        let status = match run.status {
            TaskRunStatus::Scheduled => v1::TaskRunStatus::Scheduled,
            TaskRunStatus::Started => v1::TaskRunStatus::Started,
            TaskRunStatus::Success => v1::TaskRunStatus::Success,
            TaskRunStatus::Failed => v1::TaskRunStatus::Failed,
            TaskRunStatus::Canceled => v1::TaskRunStatus::Canceled,
        };
        Self {
            id: run.id.0,
            status: status.into(),
            scheduled_for: run.scheduled_for.nanos(),
            requested_at: run.requested_at.map(Timestamp::nanos),
            started_at: run.started_at.map(Timestamp::nanos),
            finished_at: run.finished_at.map(Timestamp::nanos),
            rows_written: run.rows_written,
            error: run.error.clone(),
        }
    }
}

impl TryFrom<v1::TaskRun> for TaskRun {
    type Error = ConvertError;

    fn try_from(run: v1::TaskRun) -> Result<Self, ConvertError> {
        let status = match v1::TaskRunStatus::try_from(run.status) {
            Ok(v1::TaskRunStatus::Scheduled) => TaskRunStatus::Scheduled,
            Ok(v1::TaskRunStatus::Started) => TaskRunStatus::Started,
            Ok(v1::TaskRunStatus::Success) => TaskRunStatus::Success,
            Ok(v1::TaskRunStatus::Failed) => TaskRunStatus::Failed,
            Ok(v1::TaskRunStatus::Canceled) => TaskRunStatus::Canceled,
            Err(_) => return Err(ConvertError::Unknown("the status of a run", run.status.into())),
        };
        Ok(Self {
            id: TaskRunId(run.id),
            status,
            scheduled_for: Timestamp::new(run.scheduled_for)?,
            requested_at: time(run.requested_at)?,
            started_at: time(run.started_at)?,
            finished_at: time(run.finished_at)?,
            rows_written: run.rows_written,
            error: run.error,
        })
    }
}
