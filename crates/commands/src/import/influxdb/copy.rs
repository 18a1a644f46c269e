//! Copies measurements slice by slice, and compares their counts. A row that is written twice is stored once, so any
//! slice may be repeated.

use std::collections::BTreeMap;
use std::ops::Range;

use meridian_proto::v1;
use meridian_proto::v1::data_client::DataClient;
use meridian_types::Timestamp;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use super::CopyIdentity;
use super::client::InfluxClient;
use super::error::{Retries, SourceError};
use super::measurement::SourceMeasurement;
use super::reader::MeasurementReader;
use super::report::{CopyProgress, CountComparison};
use super::slices::{MINUTE_NANOS, SLICE_VALUES, TimeSlicer};
use super::target::{self, PolicyPlan, cutoff};
use crate::failure::CliError;
use crate::import::state::StateFile;
use crate::server::{RouterChannel, Server, until_settled};
use crate::write::{Batcher, Uploader, outcome};

/// Rows that expire within this time are not compared: either side may drop them between the two counts.
const EXPIRY_MARGIN_NANOS: i64 = 10 * MINUTE_NANOS;

/// Progress in one measurement.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct CopyCheckpoint {
    /// All rows before this time are copied.
    until_nanos: i64,
    values: u64,
}

/// By database id and measurement. A database that is dropped and created again has another id.
type Checkpoints = BTreeMap<u32, BTreeMap<String, CopyCheckpoint>>;

/// One run of the command.
pub(super) struct CopyRun<'a> {
    pub(super) server: &'a Server,
    pub(super) client: &'a InfluxClient<'a>,
    pub(super) data: DataClient<RouterChannel>,
    pub(super) uploader: Uploader,
    pub(super) batch_rows: usize,
    pub(super) range: Range<i64>,
    pub(super) state: &'a mut StateFile<CopyIdentity, Checkpoints>,
    pub(super) progress: CopyProgress,
}

/// One measurement, and the place of its rows.
#[derive(Clone, Copy)]
struct CopyTask<'a> {
    reader: MeasurementReader<'a>,
    plan: &'a PolicyPlan,
    stored: &'a v1::Database,
}

/// A slice for all of whose rows the cluster has answered.
struct CopiedSlice {
    values: u64,
    /// The reason for the first refused row.
    refusal: Option<String>,
}

impl<'a> CopyTask<'a> {
    fn new(
        client: &'a InfluxClient<'a>,
        plan: &'a PolicyPlan,
        stored: &'a v1::Database,
        measurement: &'a SourceMeasurement,
    ) -> Self {
        Self { reader: MeasurementReader { client, database: &plan.source.database, measurement }, plan, stored }
    }

    /// Returns the time from which both sides keep their rows for a while.
    fn comparable_from(self, now: Timestamp) -> i64 {
        let soon = now.saturating_add(EXPIRY_MARGIN_NANOS);
        cutoff(self.stored.retention, soon).max(cutoff(self.plan.source.retention.nanos(), soon))
    }
}

impl CopyRun<'_> {
    /// Copies the measurements of a policy, each from its checkpoint on.
    pub(super) async fn copy_policy(&mut self, plan: &PolicyPlan, stored: &v1::Database) -> Result<(), CliError> {
        let mut has_expired_rows = false;
        for measurement in &plan.measurements {
            let task = CopyTask::new(self.client, plan, stored, measurement);
            self.progress.begin("copying", plan, measurement);
            let expired = self.range.start..cutoff(stored.retention, self.now()).min(self.range.end);
            has_expired_rows = has_expired_rows || task.reader.first_time(&expired).await?.is_some();
            let beginning = CopyCheckpoint { until_nanos: self.range.start, values: 0 };
            let mut reached = self.checkpoint(stored.id, &measurement.name).unwrap_or(beginning);
            let mut slicer = TimeSlicer::new(reached.until_nanos..self.range.end);
            while let Some(slice) = self.copy_slice(task, &mut slicer).await? {
                reached = CopyCheckpoint { until_nanos: slicer.rest.start, values: reached.values + slice.values };
                self.state.checkpoints().entry(stored.id).or_default().insert(measurement.name.clone(), reached);
                self.state.save_if_due().await?;
            }
        }
        if has_expired_rows {
            self.progress.warn(&format!(
                "InfluxDB has rows that are older than the retention of {:?}, until it drops their shard: they are \
                 not copied",
                plan.target()
            ));
        }
        Ok(())
    }

    /// Copies the next slice, if there is one. Refused rows do not stop the copy: the comparison finds them.
    async fn copy_slice(
        &mut self,
        task: CopyTask<'_>,
        slicer: &mut TimeSlicer,
    ) -> Result<Option<CopiedSlice>, CliError> {
        let target = task.plan.target();
        let mut retries = Retries::default();
        loop {
            slicer.skip_to(cutoff(task.stored.retention, self.now()));
            let Some(slice) = task.reader.next_slice(slicer, self.now().nanos()).await? else { return Ok(None) };
            let (sender, batches) = mpsc::channel(1);
            let mut silent = ();
            let (read, (mut ledger, stop)) = tokio::join!(
                task.reader.stream(&slice, Batcher::new(self.batch_rows), sender, |values| self.progress.show(values)),
                self.uploader.run(&target, batches, &mut silent),
            );
            if stop.is_some() {
                outcome(&ledger, stop, &target)?;
            }
            match read {
                Ok(values) => {
                    slicer.advance(values);
                    self.progress.copied += ledger.points;
                    let refusal = ledger.first_refused.pop_first().map(|(_, reason)| reason);
                    return Ok(Some(CopiedSlice { values, refusal }));
                }
                Err(SourceError::Incomplete(_)) if slicer.narrow() => {}
                Err(error) => retries.wait(self.server, error).await?,
            }
        }
    }

    /// Compares the number of values in each field and slice. A slice in which they differ is copied again, since
    /// InfluxDB may have received rows after the copy.
    pub(super) async fn compare(
        &mut self,
        plan: &PolicyPlan,
        stored: &v1::Database,
        measurement: &SourceMeasurement,
    ) -> Result<CountComparison, CliError> {
        let task = CopyTask::new(self.client, plan, stored, measurement);
        self.progress.begin("comparing", plan, measurement);
        let mut comparison = CountComparison::new(plan, measurement);
        let mut slicer = TimeSlicer::new(self.range.clone());
        if self.checkpoint(stored.id, &measurement.name).is_some_and(|copied| copied.values <= SLICE_VALUES) {
            slicer.extend_to(self.range.end);
        }
        loop {
            slicer.skip_to(task.comparable_from(self.now()));
            let Some(slice) = task.reader.next_slice(&mut slicer, self.now().nanos()).await? else {
                return Ok(comparison);
            };
            let before = match task.reader.counts(&slice).await {
                Err(SourceError::Incomplete(_)) if slicer.narrow() => continue,
                counts => counts?,
            };
            let mut ours = self.counts(task, &slice).await?;
            if ours != before {
                let (copied_before, stored_before) = (self.progress.copied, ours.iter().sum::<u64>());
                let mut again = TimeSlicer::new(slice.clone());
                while let Some(copied) = self.copy_slice(task, &mut again).await? {
                    comparison.refusal = comparison.refusal.or(copied.refusal);
                }
                ours = self.counts(task, &slice).await?;
                // Points that were there already do not count twice.
                let added = ours.iter().sum::<u64>().saturating_sub(stored_before);
                self.progress.copied = self.progress.copied.min(copied_before + added);
            }
            let after = if ours == before { before.clone() } else { task.reader.counts(&slice).await? };
            comparison.add(&before, &ours, &after);
            slicer.advance(before.into_iter().fold(0, u64::saturating_add));
            self.progress.show(0);
        }
    }

    async fn counts(&self, task: CopyTask<'_>, range: &Range<i64>) -> Result<Vec<u64>, CliError> {
        let counts = until_settled(&self.server.env, self.server.deadline(), async || {
            target::counts(self.server, self.data.clone(), task.plan.target(), task.reader.measurement, range).await
        });
        Ok(counts.await?)
    }

    fn now(&self) -> Timestamp {
        self.server.env.clock.wall()
    }

    fn checkpoint(&mut self, database: u32, measurement: &str) -> Option<CopyCheckpoint> {
        self.state.checkpoints().get(&database)?.get(measurement).copied()
    }
}
