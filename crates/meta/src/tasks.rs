//! Applies changes of Flux tasks, and keeps their runs. Reads no script: routers check those.

use std::collections::BTreeMap;

use meridian_types::limits::{TASK_MANUAL_RUNS_MAX, TASKS_BYTES_MAX, TASKS_MAX};
use meridian_types::{
    Code, RestoreId, Task, TaskDefinition, TaskId, TaskProgress, TaskRun, TaskRunId, TaskRunStatus, Timestamp,
};
use serde::{Deserialize, Serialize};

use crate::catalogue::Catalogue;
use crate::reply::{Refused, Reply};
use crate::sections::Section;

/// A change of the tasks. Each is idempotent. The order of variants and fields is stored: only append, never reorder.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TaskChange {
    /// Creates a task or replaces its definition. The schedule of one that becomes active begins now.
    Put {
        /// The task.
        id: TaskId,
        /// New definition of the task.
        definition: TaskDefinition,
        /// The revision that it must have, or 0 if it must be new.
        replaces: u64,
        /// Time of the request.
        now: Timestamp,
    },
    /// Removes a task with its runs, if it exists.
    Delete(TaskId),
    /// Adds a run that somebody has asked for.
    RequestRun(TaskId, TaskRun),
    /// Ends a run at this time, unless it has ended.
    CancelRun(TaskId, TaskRunId, Timestamp),
    /// Adds the runs and the progress of some tasks, as far as these exist.
    Report(Vec<(TaskId, TaskProgress)>),
}

/// Reason why a task is not changed. The order of variants is stored: only append.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum TaskRefusal {
    /// The task was deleted.
    #[error("task not found")]
    Missing,
    /// The task has another revision.
    #[error("the task was changed at the same time: send the request again")]
    Overtaken,
    /// There is no room for another task.
    #[error("the cluster has {TASKS_MAX} tasks, the limit: join some, or delete some")]
    Count,
    /// All tasks would have so many bytes.
    #[error("the tasks of the cluster would have {0} bytes, over the limit of {TASKS_BYTES_MAX}: delete some")]
    Size(usize),
    /// There is no room for another requested run.
    #[error("{TASK_MANUAL_RUNS_MAX} requested runs of the task are waiting, the limit: wait until one has ended")]
    WaitingRuns,
}

impl TaskRefusal {
    pub(crate) fn code(&self) -> Code {
        match self {
            Self::Missing => Code::NoTask,
            Self::Overtaken => Code::StaleCatalogue,
            Self::Count | Self::Size(_) => Code::OverLimit,
            Self::WaitingRuns => Code::Overloaded,
        }
    }
}

/// The section of the catalogue with the definitions of the tasks.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub(crate) struct StoredTasks {
    changes: u64,
    all: BTreeMap<TaskId, Task>,
    /// Those of restores that are under way. [`crate::PendingRestore`] has the format of 0.3.
    staged: BTreeMap<RestoreId, BTreeMap<TaskId, (Task, TaskProgress)>>,
}

/// The section with their runs, which changes far more often.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub(crate) struct StoredTaskRuns {
    reports: u64,
    /// Has an entry for each task.
    all: BTreeMap<TaskId, TaskProgress>,
}

impl Catalogue {
    /// Returns all tasks with their progress, oldest first.
    pub fn tasks(&self) -> impl Iterator<Item = (TaskId, &Task, &TaskProgress)> {
        self.tasks.all.iter().filter_map(|(id, task)| Some((*id, task, self.task_runs.all.get(id)?)))
    }

    /// Returns a number that grows with each change that the router of the tasks must learn, or 0 without tasks.
    pub fn tasks_version(&self) -> u64 {
        if self.tasks.all.is_empty() { 0 } else { self.tasks.changes }
    }

    /// Returns the number of reports of runs. They leave the version alone: a task may run every second, and each new
    /// version is sent to all routers, where queries that have just begun start again.
    pub fn task_reports(&self) -> u64 {
        self.task_runs.reports
    }

    pub(crate) fn change_tasks(&mut self, change: &TaskChange) -> Result<Reply, Refused> {
        let is_changed = match change {
            TaskChange::Put { id, definition, replaces, now } => self.put_task(*id, definition, *replaces, *now),
            TaskChange::Delete(id) => {
                self.task_runs.all.remove(id);
                Ok(self.tasks.all.remove(id).is_some())
            }
            TaskChange::RequestRun(id, run) => self.progress_of(*id).and_then(|progress| request_run(progress, run)),
            TaskChange::CancelRun(id, run, now) => {
                self.progress_of(*id).map(|progress| cancel_run(progress, *run, *now))
            }
            TaskChange::Report(reports) => {
                reports.iter().for_each(|(id, report)| _ = self.progress_of(*id).map(|known| known.merge(report)));
                self.task_runs.reports += 1;
                self.changed.insert(Section::TaskRuns);
                Ok(false)
            }
        };
        if is_changed.map_err(Refused::Tasks)? {
            self.note_tasks_changed();
            if matches!(change, TaskChange::Put { .. }) {
                self.note_texts_changed();
            }
        }
        Ok(Reply::Done)
    }

    fn progress_of(&mut self, id: TaskId) -> Result<&mut TaskProgress, TaskRefusal> {
        self.task_runs.all.get_mut(&id).ok_or(TaskRefusal::Missing)
    }

    fn note_tasks_changed(&mut self) {
        self.tasks.changes += 1;
        self.change([Section::Tasks, Section::TaskRuns]);
    }

    fn put_task(
        &mut self,
        id: TaskId,
        definition: &TaskDefinition,
        replaces: u64,
        now: Timestamp,
    ) -> Result<bool, TaskRefusal> {
        let (created, was_active) = match self.tasks.all.get(&id) {
            Some(known) if known.definition == *definition => return Ok(false),
            Some(known) if known.revision == replaces => (known.created, known.definition.is_active),
            Some(_) => return Err(TaskRefusal::Overtaken),
            None if replaces == 0 => (now, false),
            None => return Err(TaskRefusal::Missing),
        };
        let task = Task { definition: definition.clone(), revision: replaces.saturating_add(1), created, updated: now };
        let start = TaskProgress { latest_completed: now, ..TaskProgress::default() };
        self.insert_task(id, task, &if was_active { TaskProgress::default() } else { start }).map(|()| true)
    }

    fn insert_task(&mut self, id: TaskId, task: Task, progress: &TaskProgress) -> Result<(), TaskRefusal> {
        let others = || self.tasks.all.iter().filter(|(other, _)| **other != id).map(|(_, other)| other);
        let sizes = others().chain([&task]).map(|Task { definition, .. }| {
            definition.name.len() + definition.flux.len() + definition.description.len()
        });
        match sizes.sum() {
            _ if others().count() >= TASKS_MAX => return Err(TaskRefusal::Count),
            bytes if bytes > TASKS_BYTES_MAX => return Err(TaskRefusal::Size(bytes)),
            _ => {}
        }
        self.tasks.all.insert(id, task);
        self.task_runs.all.entry(id).or_default().merge(progress);
        Ok(())
    }

    /// Replaces the scripts of those tasks that still exist.
    pub(crate) fn rewrite_tasks(&mut self, scripts: &[(TaskId, String)]) -> Result<(), Refused> {
        for (id, script) in scripts {
            let Some(mut task) = self.tasks.all.get(id).cloned() else { continue };
            task.definition.flux.clone_from(script);
            task.revision = task.revision.saturating_add(1);
            self.insert_task(*id, task, &TaskProgress::default()).map_err(Refused::Tasks)?;
            self.note_tasks_changed();
        }
        Ok(())
    }

    /// Removes the runs. A backup has only the times from which the tasks go on.
    pub(crate) fn forget_task_runs(&mut self) {
        self.task_runs.reports = 0;
        self.task_runs.all.values_mut().for_each(|progress| progress.runs.clear());
    }

    pub(crate) fn stage_task(&mut self, restore: RestoreId, id: TaskId, task: &Task, progress: &TaskProgress) {
        self.tasks.staged.entry(restore).or_default().insert(id, (task.clone(), progress.clone()));
        self.changed.insert(Section::Tasks);
    }

    /// Removes the tasks that a restore has staged, and returns them.
    pub(crate) fn drop_staged_tasks(&mut self, restore: RestoreId) -> BTreeMap<TaskId, (Task, TaskProgress)> {
        let staged = self.tasks.staged.remove(&restore);
        self.changed.extend(staged.is_some().then_some(Section::Tasks));
        staged.unwrap_or_default()
    }

    /// Adds those of them that the cluster lacks.
    pub(crate) fn publish_staged_tasks(&mut self, restore: RestoreId) -> Result<(), Refused> {
        for (id, (task, progress)) in self.drop_staged_tasks(restore) {
            if !self.tasks.all.contains_key(&id) {
                self.insert_task(id, task, &progress).map_err(Refused::Tasks)?;
                self.note_tasks_changed();
            }
        }
        Ok(())
    }
}

fn request_run(progress: &mut TaskProgress, run: &TaskRun) -> Result<bool, TaskRefusal> {
    if progress.run(run.id).is_some() {
        return Ok(false);
    }
    if progress.open_runs().filter(|open| open.requested_at.is_some()).count() >= TASK_MANUAL_RUNS_MAX {
        return Err(TaskRefusal::WaitingRuns);
    }
    progress.record(run.clone());
    Ok(true)
}

fn cancel_run(progress: &mut TaskProgress, id: TaskRunId, now: Timestamp) -> bool {
    let Some(run) = progress.open_runs().find(|run| run.id == id).cloned() else { return false };
    progress.record(TaskRun { status: TaskRunStatus::Canceled, finished_at: Some(now), ..run });
    true
}
