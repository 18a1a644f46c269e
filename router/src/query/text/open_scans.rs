//! The scans that a query in a language has begun, and not read to their end.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meridian_client::Map;
use meridian_env::Instant;
use meridian_language::{Leaf, StepLeaf};
use meridian_query::{Merge, StepMerge};
use meridian_types::{Access, ClusterVersion, Code, Failure, limits};

use super::RunInput;
use super::explain::Explanation;
use crate::query::QueryDriver;
use crate::query::merged::{MergedRows, MergedSteps};

/// See the module.
pub(super) struct OpenScans {
    scans: Vec<OpenScan>,
    step_scan: Option<OpenStepScan>,
    /// Describes the scans that have ended, if the client asks for that.
    explanation: Option<Explanation>,
}

struct OpenScan {
    /// Shared with the language for as long as that wants more rows.
    leaf: Arc<Leaf>,
    merged: MergedRows,
    shards: usize,
    rows: usize,
    took: Duration,
}

struct OpenStepScan {
    merged: MergedSteps,
    series: usize,
    began: Instant,
}

impl OpenScans {
    pub(super) fn new(explains: bool) -> Self {
        Self { scans: Vec::new(), step_scan: None, explanation: explains.then(Explanation::default) }
    }

    /// Returns the next rows of a scan, which is started unless it is open.
    pub(super) async fn next_batch<T: Send>(
        &mut self,
        driver: &mut QueryDriver<'_, T>,
        map: &Map,
        leaf: Arc<Leaf>,
    ) -> Result<RunInput, Failure> {
        let env = &driver.service.env;
        let began = env.clock.now();
        let mut scan = match self.scans.iter().position(|scan| Arc::ptr_eq(&scan.leaf, &leaf)) {
            Some(open) => self.scans.remove(open),
            None if self.scans.len() < limits::QUERY_OPEN_SCANS_MAX => OpenScan::start(driver, map, leaf).await?,
            None => {
                let limit = limits::QUERY_OPEN_SCANS_MAX;
                let text = format!("the query reads over {limit} sources side by side: split it into several");
                return Err(Failure::new(Code::OverLimit, text));
            }
        };
        let (batch, is_last) = loop {
            let batch = scan.merged.next_by(env, Merge::take_batch).await?;
            if !batch.is_empty() || scan.merged.is_done() {
                break (batch, scan.merged.is_done());
            }
        };
        driver.note_rows(batch.len() as u64);
        scan.rows += batch.len();
        scan.took += env.clock.now() - began;
        self.scans.push(scan);
        Ok(RunInput::Rows(batch, is_last))
    }

    /// Returns the next series of a scan at steps, which is started unless one is open.
    pub(super) async fn next_series(
        &mut self,
        driver: &mut QueryDriver<'_, Bytes>,
        map: &Map,
        leaf: &StepLeaf,
    ) -> Result<RunInput, Failure> {
        let env = &driver.service.env;
        let mut scan = match self.step_scan.take() {
            Some(open) => open,
            None => {
                let began = env.clock.now();
                let database = driver.database(map, &leaf.database, &[Access::Read])?;
                OpenStepScan {
                    merged: MergedSteps::start(driver, &database, leaf.query.clone()).await?,
                    series: 0,
                    began,
                }
            }
        };
        let series = scan.merged.next_by(env, StepMerge::take_sparse).await?;
        if scan.merged.has_histograms() {
            return Ok(RunInput::Histograms);
        }
        driver.note_rows(series.len() as u64);
        scan.series += series.len();
        let is_last = scan.merged.is_done();
        if !is_last {
            self.step_scan = Some(scan);
        } else if let Some(explanation) = &mut self.explanation {
            explanation.scanned(
                &leaf.query,
                scan.merged.witnesses().count(),
                scan.series,
                env.clock.now() - scan.began,
            );
        }
        Ok(RunInput::Series(series, is_last))
    }

    /// Closes the scans that have ended, and cancels those that the language has dropped.
    pub(super) fn close_abandoned(&mut self) {
        self.close(|scan| scan.merged.is_done() || Arc::strong_count(&scan.leaf) == 1);
    }

    /// Returns the description of all scans, if the client has asked for it.
    pub(super) fn explanation(mut self) -> Option<Vec<u8>> {
        self.close(|_| true);
        self.explanation.map(Explanation::text)
    }

    fn close(&mut self, is_over: fn(&mut OpenScan) -> bool) {
        for scan in self.scans.extract_if(.., is_over) {
            if let Some(explanation) = &mut self.explanation {
                explanation.scanned(&scan.leaf.plan, scan.shards, scan.rows, scan.took);
            }
        }
    }
}

impl OpenScan {
    async fn start<T: Send>(driver: &mut QueryDriver<'_, T>, map: &Map, leaf: Arc<Leaf>) -> Result<Self, Failure> {
        let database = driver.database(map, &leaf.database, &[Access::Read])?;
        let mut plan = leaf.plan.clone();
        if map.cluster_version() < ClusterVersion::V0_3 {
            plan.downgrade();
        }
        let scans = driver.scan(&database, &[&plan], plan.range, plan.encode()).await?;
        let shards = scans.iter().map(|scan| scan.witnesses.len()).sum();
        Ok(Self { leaf, merged: MergedRows::new(Arc::new(plan), scans), shards, rows: 0, took: Duration::ZERO })
    }
}
