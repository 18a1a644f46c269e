//! Summaries as text and JSON, one of each way to end.

use meridian_client::PartOutcome;
use meridian_proto::v1;
use meridian_types::{Code, Failure, Timestamp};

use super::*;
use crate::terminal::output::json_line;
use crate::write::batch::{Batch, Batcher};

/// `len` lines from `first` on, the ones in `bad` refused.
fn batch(first: usize, len: usize, bad: &[usize]) -> Batch {
    let mut batcher = Batcher::new(usize::MAX);
    for line in first..first + len {
        let verdict = match bad.contains(&line) {
            true => Err("the line has no fields: add one, such as value=1".to_owned()),
            false => Ok(v1::Row::default()),
        };
        assert!(batcher.push((line, verdict)).is_none());
    }
    batcher.finish().expect("some lines")
}

/// Makes a batch of so many lines without a time.
fn timeless(len: usize) -> Batch {
    let mut batch = batch(1, len, &[]);
    batch.give_times(Timestamp::default());
    batch
}

fn stored(points: u64) -> PartOutcome {
    PartOutcome::Answered(Box::new(v1::FrameReply { points, ..Default::default() }))
}

fn ledger(ends: Vec<(Batch, Option<PartOutcome>)>) -> Ledger {
    let mut ledger = Ledger::default();
    ends.iter().for_each(|(batch, _)| ledger.begin(batch));
    for (batch, end) in ends {
        if let Some(end) = end {
            ledger.settle_whole(batch, end);
        }
    }
    ledger.abandon();
    ledger
}

#[test]
fn summaries_of_every_end() {
    let bad: Vec<usize> = (3..15).collect();
    let replaced = PartOutcome::Answered(Box::new(v1::FrameReply { points: 3, replaced: 2, ..Default::default() }));
    let unknown = || Failure::new(Code::Unknown, "127.0.0.1:7171 did not answer within 30s");
    let runs = [
        ("whole", ledger(vec![(batch(1, 5_000, &[]), Some(stored(10_000)))]), None),
        ("nothing", Ledger::default(), None),
        ("refused in part", ledger(vec![(batch(1, 100, &bad), Some(stored(88)))]), None),
        ("replaced", ledger(vec![(timeless(3), Some(replaced))]), None),
        (
            "failed",
            ledger(vec![
                (batch(1, 10, &[2]), Some(stored(9))),
                (batch(11, 10, &[]), Some(PartOutcome::Unknown(unknown()))),
                (batch(21, 10, &[]), Some(stored(10))),
                (batch(31, 10, &[]), Some(PartOutcome::NotStored(Failure::new(Code::NoLeader, "s1 has no leader")))),
            ]),
            Some(Stop::Failed(unknown())),
        ),
        (
            "interrupted",
            ledger(vec![(batch(1, 10, &[]), Some(stored(10))), (batch(11, 1, &[]), None)]),
            Some(Stop::Interrupted),
        ),
        ("interrupted at once", Ledger::default(), Some(Stop::Interrupted)),
    ];
    let mut found = String::new();
    for (name, ledger, stop) in runs {
        let summary = Summary::new(&ledger, stop.as_ref(), 0.5, &[]);
        found += &format!(
            "--- {name}\n{}--- json\n{}--- of write\n{}",
            summary.text(""),
            json_line(&summary),
            summary.short()
        );
    }
    assert_eq!(found, include_str!("../../../testdata/import.txt"));
}
