//! Merges the ordered batches of all nodes. Reads the next batch of a node only when the merge needs it.

use std::sync::Arc;

use bytes::Bytes;
use meridian_client::{Database, Scan};
use meridian_env::Env;
use meridian_language::QueryHandle;
use meridian_query::{ExecError, Merge, Plan, Row, StepBatch, StepMerge, StepPlan, StepQuery, StepSeries};
use meridian_types::{ClusterVersion, Failure, Timestamp, Witness};
use parking_lot::Mutex;

use super::{QueryDriver, compute};
use crate::lookup::needs_upgrade;

/// More bytes of batches are decoded on another thread.
pub(super) const INLINE_BYTES_MAX: usize = 64 << 10;
/// A plan with more sources is encoded on another thread.
const INLINE_SOURCES_MAX: usize = 256;

type TakeSeries<T> = fn(&mut StepMerge) -> Result<T, ExecError>;

/// The rows of several scans by one plan, in its order.
#[derive(Debug)]
pub(crate) struct MergedRows {
    scans: Vec<Scan>,
    /// Shared with one job at a time, which is awaited.
    merge: Arc<Mutex<Merge>>,
}

impl MergedRows {
    pub(crate) fn new(plan: Arc<Plan>, scans: Vec<Scan>) -> Self {
        Self { merge: Arc::new(Mutex::new(Merge::new(plan, scans.len()))), scans }
    }

    /// True if all rows have been returned.
    pub(crate) fn is_done(&self) -> bool {
        self.merge.lock().done()
    }

    /// Returns the positions up to which the shards see their logs.
    pub(crate) fn witnesses(&self) -> impl Iterator<Item = &Witness> {
        self.scans.iter().flat_map(|scan| &scan.witnesses)
    }

    /// Waits for the batches that are needed, and returns the rows that are certain then. There may be none yet.
    pub(crate) async fn next(&mut self, env: &Env) -> Result<Vec<Row>, Failure> {
        self.next_by(env, Merge::take).await
    }

    /// Like [`MergedRows::next`], with a function that takes the rows from the merge.
    pub(super) async fn next_by<T: Send + 'static>(
        &mut self,
        env: &Env,
        take: impl FnOnce(&mut Merge) -> Result<T, ExecError> + Send + 'static,
    ) -> Result<T, Failure> {
        let (wanted, bytes_left) = {
            let merge = self.merge.lock();
            (merge.wanted(), merge.bytes_left())
        };
        let (batches, bytes) = receive(&mut self.scans, wanted).await?;
        let merge = Arc::clone(&self.merge);
        let job = move || {
            let mut merge = merge.lock();
            for ReceivedBatch { input, batch, has_ended } in batches {
                batch.into_iter().for_each(|batch| merge.push(input, batch));
                if has_ended {
                    merge.finish_input(input);
                }
            }
            take(&mut merge)
        };
        let taken = compute(env, bytes_left + bytes <= INLINE_BYTES_MAX, job).await;
        taken.map_err(|error| Failure::new(error.code(), error.to_string()))
    }
}

/// The series of all scans by one plan with steps, in its order.
#[derive(Debug)]
pub(super) struct MergedSteps {
    plan: Arc<StepPlan>,
    scans: Vec<Scan>,
    /// Shared with one job at a time, which is awaited.
    merge: Arc<Mutex<StepMerge>>,
    bytes_received: usize,
    handle: QueryHandle,
}

impl MergedSteps {
    /// Checks a query and starts its scans. The epochs are taken from the database.
    pub(super) async fn start<T: Send>(
        driver: &mut QueryDriver<'_, T>,
        database: &Database,
        mut query: StepQuery,
    ) -> Result<Self, Failure> {
        let starts = database.epochs.iter().skip(1).map(|epoch| epoch.range.start());
        let inside = starts.filter(|time| query.sources.first().is_some_and(|source| source.range.contains(*time)));
        query.epochs = inside.map(Timestamp::nanos).collect();
        let version = driver.map.map().cluster_version();
        let is_quick = query.sources.len() <= INLINE_SOURCES_MAX;
        let (plan, bytes) = compute(&driver.service.env, is_quick, move || encoded_plan(query, version)).await?;
        let scans = driver.scan(database, &plan.sources, plan.grid.range(), bytes).await?;
        let merge = Arc::new(Mutex::new(StepMerge::new(Arc::clone(&plan), scans.len())));
        Ok(Self { plan, scans, merge, bytes_received: 0, handle: driver.handle.clone() })
    }

    pub(super) fn plan(&self) -> &Arc<StepPlan> {
        &self.plan
    }

    /// True if all series have been returned.
    pub(super) fn is_done(&self) -> bool {
        self.merge.lock().done()
    }

    /// Returns the positions up to which the shards see their logs.
    pub(super) fn witnesses(&self) -> impl Iterator<Item = &Witness> {
        self.scans.iter().flat_map(|scan| &scan.witnesses)
    }

    /// True if a shard has left out samples because they are native histograms.
    pub(super) fn has_histograms(&self) -> bool {
        self.merge.lock().has_histograms()
    }

    /// Waits for the batches that are needed, and returns the series that are certain then. There may be none yet.
    pub(super) async fn next(&mut self, env: &Env) -> Result<Vec<StepSeries>, Failure> {
        self.next_by(env, StepMerge::take).await
    }

    /// Like [`MergedSteps::next`], with a function that takes the series from the merge.
    pub(super) async fn next_by<T: Send + 'static>(&mut self, env: &Env, take: TakeSeries<T>) -> Result<T, Failure> {
        let wanted = self.merge.lock().wanted();
        let (batches, bytes) = receive(&mut self.scans, wanted).await?;
        self.bytes_received += bytes;
        let plan = Arc::clone(&self.plan);
        let merge = Arc::clone(&self.merge);
        // A few samples can stand for all steps that cross a border.
        let is_quick = self.bytes_received.saturating_mul(plan.crossing_steps().max(1)) <= INLINE_BYTES_MAX;
        let series = compute(env, is_quick, move || merge_steps(&plan, &mut merge.lock(), batches, take)).await?;
        self.handle.reserve(self.merge.lock().crossing_bytes())?;
        Ok(series)
    }
}

fn encoded_plan(query: StepQuery, version: ClusterVersion) -> Result<(Arc<StepPlan>, Vec<u8>), Failure> {
    let mut plan = StepPlan::new(query).map_err(|error| Failure::new(error.code(), error.to_string()))?;
    if version < ClusterVersion::V0_3 {
        plan = plan.downgraded().ok_or_else(|| needs_upgrade("this query"))?;
    }
    let bytes = plan.encode();
    Ok((Arc::new(plan), bytes))
}

fn merge_steps<T>(
    plan: &StepPlan,
    merge: &mut StepMerge,
    batches: Vec<ReceivedBatch>,
    take: TakeSeries<T>,
) -> Result<T, Failure> {
    for ReceivedBatch { input, batch, has_ended } in batches {
        if let Some(bytes) = batch {
            let batch = StepBatch::decode(plan, &bytes).map_err(|error| Failure::new(error.code(), error.to_string()));
            merge.push(input, batch?);
        }
        if has_ended {
            merge.finish_input(input);
        }
    }
    take(merge).map_err(|error| Failure::new(error.code(), error.to_string()))
}

/// The next batch of a scan, its end, or both.
struct ReceivedBatch {
    input: usize,
    batch: Option<Bytes>,
    has_ended: bool,
}

/// Waits for the next batch of some scans. Also returns the bytes of all.
async fn receive(scans: &mut [Scan], wanted: Vec<usize>) -> Result<(Vec<ReceivedBatch>, usize), Failure> {
    let mut batches = Vec::new();
    let mut bytes = 0;
    for input in wanted {
        let batch = scans[input].next().await?;
        bytes += batch.as_ref().map_or(0, Bytes::len);
        batches.push(ReceivedBatch { input, batch, has_ended: scans[input].has_ended() });
    }
    Ok((batches, bytes))
}
