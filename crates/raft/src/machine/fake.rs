//! A machine for unit tests. It stores only its applied mark, and keeps no files.

use std::thread::ThreadId;

use meridian_env::Halt;
use parking_lot::Mutex;

use super::{Answer, AppliedMark, Entry, Garbage, Job, JobError, Machine, MachineSnapshot, ReceivedSnapshot};

/// Entries without a payload are quick.
#[derive(Default)]
pub(crate) struct FakeMachine {
    pub(crate) mark: Option<AppliedMark>,
    /// The thread that has applied the last entries.
    pub(crate) applied_on: Option<ThreadId>,
    /// Garbage that the next flush leaves. Without any, there is nothing to flush.
    pub(crate) garbage: Mutex<Option<Garbage>>,
}

impl Machine for FakeMachine {
    type Reply = ();
    type Done = ();

    fn applied(&self) -> Option<AppliedMark> {
        self.mark.clone()
    }

    fn apply(&mut self, run: &[Entry], applied: &AppliedMark, answer: &mut Answer<'_, ()>) -> Result<(), Halt> {
        (self.mark, self.applied_on) = (Some(applied.clone()), Some(std::thread::current().id()));
        (0..run.len()).for_each(|place| answer(place, ()));
        Ok(())
    }

    fn is_quick(run: &[Entry]) -> bool {
        run.iter().all(|entry| entry.payload.is_empty())
    }

    fn freeze(&mut self) -> Option<Job<()>> {
        self.garbage.get_mut().is_some().then(|| Box::new(|| Ok(())) as Job<()>)
    }

    fn upkeep(&mut self) -> Option<Job<()>> {
        None
    }

    fn install(&mut self, (): ()) -> Option<Garbage> {
        self.garbage.get_mut().take()
    }

    fn snapshot(&self) -> Option<MachineSnapshot> {
        None
    }

    fn adopt(&mut self, _: ReceivedSnapshot) -> Job<()> {
        Box::new(|| Err(JobError::Damaged("it keeps no files".into())))
    }
}
