//! Flux tasks and their runs, as the catalogue stores them. Only routers read the script.

use serde::{Deserialize, Serialize};

use crate::limits::{TASK_MANUAL_RUNS_MAX, TASK_RUNS_KEPT};
use crate::{TaskRunId, Timestamp, TokenHash};

/// Low bits of an id that tell apart those of one millisecond.
const ID_RANDOM_BITS: u32 = 20;

/// The part of a task that its owner sets. Stored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TaskDefinition {
    /// The name in its `option task`. It need not be unique.
    pub name: String,
    /// The script.
    pub flux: String,
    /// Any text.
    pub description: String,
    /// False if it only runs on request.
    pub is_active: bool,
    /// The token whose rights it has. Without one, it has those of an admin.
    pub owner: Option<TokenHash>,
}

/// A task. Stored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Task {
    /// Script and settings of the task.
    pub definition: TaskDefinition,
    /// Counts its definitions from 1 on.
    pub revision: u64,
    /// Time of its creation.
    pub created: Timestamp,
    /// Time of its last change.
    pub updated: Timestamp,
}

/// The state of a run. It only ever advances. The order of variants is stored: only append.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum TaskRunStatus {
    /// Somebody has asked for it.
    Scheduled,
    /// It is under way, or waits to be tried again.
    Started,
    /// All its rows are written.
    Success,
    /// It has ended with an error. Some rows may be written.
    Failed,
    /// Somebody has stopped it. Some rows may be written.
    Canceled,
}

/// One run of a task. Stored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TaskRun {
    /// Ascends with the time of the schedule, or of the request.
    pub id: TaskRunId,
    /// Status of the run.
    pub status: TaskRunStatus,
    /// The `now()` of the script.
    pub scheduled_for: Timestamp,
    /// Time at which somebody has asked for it. `None` for a run of the schedule.
    pub requested_at: Option<Timestamp>,
    /// Start of its last attempt.
    pub started_at: Option<Timestamp>,
    /// Time of its end.
    pub finished_at: Option<Timestamp>,
    /// Rows that a successful run has written.
    pub rows_written: u64,
    /// The error of its last attempt, or empty.
    pub error: String,
}

/// The point up to which a task has run, with its latest runs. Stored.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct TaskProgress {
    /// No run of the schedule is left up to this time.
    pub latest_completed: Timestamp,
    /// The latest time of the schedule whose run has succeeded.
    pub latest_success: Option<Timestamp>,
    /// In the order of their ids.
    pub runs: Vec<TaskRun>,
}

/// Returns an id that ascends with time. Clients of InfluxDB rely on that when they read lists in pages.
pub fn time_ordered_id(time: Timestamp, random: u64) -> u64 {
    (time.nanos().max(0).unsigned_abs() / 1_000_000) << ID_RANDOM_BITS | random >> (u64::BITS - ID_RANDOM_BITS)
}

impl TaskRunStatus {
    /// True if the run has ended.
    pub fn is_final(self) -> bool {
        self > Self::Started
    }

    /// Returns the word of InfluxDB's API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Scheduled => "scheduled",
            Self::Started => "started",
            Self::Success => "success",
            Self::Failed => "failed",
            Self::Canceled => "canceled",
        }
    }
}

impl TaskRun {
    /// Returns the run for a time of the schedule. Every router gives it the same id.
    pub fn scheduled(time: Timestamp) -> Self {
        Self {
            id: TaskRunId(time_ordered_id(time, 0)),
            status: TaskRunStatus::Scheduled,
            scheduled_for: time,
            requested_at: None,
            started_at: None,
            finished_at: None,
            rows_written: 0,
            error: String::new(),
        }
    }

    /// Returns a run for any time, which somebody asks for at `now`.
    pub fn requested(time: Timestamp, now: Timestamp, random: u64) -> Self {
        Self { id: TaskRunId(time_ordered_id(now, random) | 1), requested_at: Some(now), ..Self::scheduled(time) }
    }
}

impl TaskProgress {
    /// Adds what another router or the catalogue knows. Nothing goes back, so an old report does no harm.
    pub fn merge(&mut self, other: &Self) {
        self.latest_completed = self.latest_completed.max(other.latest_completed);
        self.latest_success = self.latest_success.max(other.latest_success);
        other.runs.iter().for_each(|run| self.insert(run.clone()));
        self.prune();
    }

    /// Adds a run, or its next state. A requested run does not move the schedule.
    pub fn record(&mut self, run: TaskRun) {
        self.insert(run);
        self.prune();
    }

    /// Returns the run with an id, if it is kept.
    pub fn run(&self, id: TaskRunId) -> Option<&TaskRun> {
        self.runs.iter().find(|run| run.id == id)
    }

    /// Returns the runs that have not ended, oldest first.
    pub fn open_runs(&self) -> impl Iterator<Item = &TaskRun> {
        self.runs.iter().filter(|run| !run.status.is_final())
    }

    /// Returns the run that has ended or failed last. It may be about to be tried again.
    pub fn last_outcome(&self) -> Option<&TaskRun> {
        let known = self.runs.iter().filter(|run| run.status.is_final() || !run.error.is_empty());
        known.max_by_key(|run| run.finished_at.or(run.started_at))
    }

    fn insert(&mut self, run: TaskRun) {
        if run.requested_at.is_none() && run.status.is_final() {
            self.latest_completed = self.latest_completed.max(run.scheduled_for);
            let success = (run.status == TaskRunStatus::Success).then_some(run.scheduled_for);
            self.latest_success = self.latest_success.max(success);
        }
        match self.runs.binary_search_by_key(&run.id, |known| known.id) {
            Ok(at) if self.runs[at].status.is_final() || self.runs[at].status > run.status => {}
            Ok(at) => self.runs[at] = run,
            Err(at) => self.runs.insert(at, run),
        }
    }

    fn prune(&mut self) {
        // Counted apart, so that a task which catches up does not push out the runs that somebody waits for.
        let (mut scheduled, mut requested) = (0, 0);
        self.runs.reverse();
        self.runs.retain(|run| match (run.requested_at, run.status.is_final()) {
            (None, false) => run.scheduled_for > self.latest_completed,
            (Some(_), false) => true,
            (None, true) => {
                scheduled += 1;
                scheduled <= TASK_RUNS_KEPT
            }
            (Some(_), true) => {
                requested += 1;
                requested <= TASK_MANUAL_RUNS_MAX
            }
        });
        self.runs.reverse();
    }
}

#[cfg(test)]
mod tests {
    use super::TaskRunStatus::{Canceled, Failed, Started, Success};
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::new(second * 1_000_000_000).unwrap()
    }

    fn run(second: i64, status: TaskRunStatus) -> TaskRun {
        TaskRun { status, ..TaskRun::scheduled(at(second)) }
    }

    #[test]
    fn an_old_report_changes_nothing_and_a_requested_run_does_not_move_the_schedule() {
        let mut progress = TaskProgress::default();
        progress.record(run(1, Started));
        let old = progress.clone();
        let requested = TaskRun { status: Success, ..TaskRun::requested(at(500), at(0), 7) };
        progress.record(requested.clone());
        (1..=40).for_each(|second| progress.record(run(second, if second < 39 { Success } else { Failed })));
        progress.record(run(40, Canceled));
        let expected = progress.clone();
        progress.merge(&old);
        assert_eq!(progress, expected);
        assert_eq!((progress.latest_completed, progress.latest_success), (at(40), Some(at(38))));
        assert_eq!((progress.runs.len(), &progress.runs[0]), (TASK_RUNS_KEPT + 1, &requested));
        assert_eq!(progress.runs.last(), Some(&run(40, Failed)));
    }
}
