//! Tasks and their runs.

use meridian_types::{Code, TaskDefinition, TaskId, TaskProgress, TaskRun, TaskRunStatus, Timestamp};

use super::apply_stored;
use super::metric_settings::upgraded;
use crate::{Command, TaskChange};

const ID: TaskId = TaskId(7);

fn at(second: i64) -> Timestamp {
    Timestamp::new(second * 1_000_000_000).unwrap()
}

fn put(is_active: bool, replaces: u64, second: i64) -> TaskChange {
    let (name, flux, description) = <_>::default();
    let definition = TaskDefinition { name, flux, description, is_active, owner: None };
    TaskChange::Put { id: ID, definition, replaces, now: at(second) }
}

#[test]
fn a_task_changes_by_revision_and_skips_the_time_in_which_it_was_inactive() {
    let mut catalogue = upgraded();
    let done = TaskRun { status: TaskRunStatus::Success, ..TaskRun::scheduled(at(20)) };
    let report = TaskChange::Report(vec![(ID, TaskProgress { runs: vec![done], ..TaskProgress::default() })]);
    let requested = TaskRun::requested(at(1), at(45), 0);
    for (change, refusal, version, completed) in [
        (put(true, 1, 10), Some(Code::NoTask), 0, None),
        (put(true, 0, 10), None, 1, Some(10)),
        (put(true, 0, 11), None, 1, Some(10)),
        (report.clone(), None, 1, Some(20)),
        (put(false, 2, 30), Some(Code::StaleCatalogue), 1, Some(20)),
        (put(false, 1, 30), None, 2, Some(20)),
        (put(true, 2, 40), None, 3, Some(40)),
        (TaskChange::RequestRun(ID, requested.clone()), None, 4, Some(40)),
        (TaskChange::CancelRun(ID, requested.id, at(46)), None, 5, Some(40)),
        (TaskChange::RequestRun(ID, requested), None, 5, Some(40)),
        (TaskChange::Delete(ID), None, 0, None),
        (report, None, 0, None),
    ] {
        assert_eq!(apply_stored(&mut catalogue, &Command::Tasks(change.clone())), refusal, "{change:?}");
        let progress = catalogue.tasks().next().map(|(.., progress)| progress.latest_completed);
        assert_eq!((catalogue.tasks_version(), progress), (version, completed.map(at)), "{change:?}");
    }
}
