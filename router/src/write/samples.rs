//! Writes of Prometheus and OpenTelemetry. Their senders discard whatever is refused, and a repeated sample only
//! overwrites itself. So a request fails as a whole, to be sent again, if any part of it could be stored later.

use std::sync::Arc;

use meridian_dialect::otlp::OtlpRules;
use meridian_dialect::samples::SampleBatch;
use meridian_env::{Class, run};
use meridian_types::{Access, ClusterVersion, Code, Failure, Kind, Reservation};
use opentelemetry_proto::tonic::collector::metrics::v1::{ExportMetricsPartialSuccess, ExportMetricsServiceResponse};

use super::{FailedWrite, RequestIds, Source, WriteCounts, WritePath, WriteSummary};
use crate::auth::RequestContext;
use crate::lookup::{database_in, needs_upgrade};

/// Result of a request of which everything is stored that ever can be.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct SampleSummary {
    /// Number of stored floats.
    pub(crate) written: u64,
    /// Number of stored native histograms.
    pub(crate) histograms: u64,
    /// Number of stored exemplars.
    pub(crate) exemplars: u64,
    /// Number of refused samples, or data points of OTLP.
    pub(crate) refused: u64,
    /// Reasons for these refusals, and for those of metadata and `target_info`.
    pub(crate) reasons: Vec<String>,
}

impl WritePath {
    /// Refuses a request before its body is read: for its caller, the cluster version, or its database.
    pub(crate) async fn admit_samples(&self, context: &RequestContext, database: &str) -> Result<(), Failure> {
        let map = self.auth.map_with(context, database, &[Access::Write]).await?;
        if map.cluster_version() < ClusterVersion::V0_3 {
            return Err(needs_upgrade("a write of Prometheus or OpenTelemetry"));
        }
        if !self.config.auto_create_databases {
            database_in(&map, database)?;
        }
        self.rates.admit_points(&map, database, 0, self.env.clock.now())
    }

    /// Decodes an admitted request on a worker thread, and stores its metadata, samples and exemplars.
    pub(crate) async fn write_samples(
        self: &Arc<Self>,
        context: &RequestContext,
        database: &str,
        mut held: Reservation,
        decode: impl FnOnce(&mut Reservation, &OtlpRules) -> Result<SampleBatch, Failure> + Send + 'static,
    ) -> Result<SampleSummary, Failure> {
        let (map, ids) = (self.cluster.map(), context.caller.key.ids()?);
        super::check_birth(ids, self.cluster.clock().plausible().latest)?;
        let known = database_in(&map, database).ok();
        let settings = known.as_ref().and_then(|known| map.metric_settings().get(map.policies().owner_of(&known.name)));
        let rules = OtlpRules {
            settings: settings.cloned().unwrap_or_default(),
            refuses_deltas: map.cluster_version() < ClusterVersion::V0_4,
            separates_senders: map.cluster_version() >= ClusterVersion::V0_5,
        };
        let cache = Arc::clone(&self.metadata_cache);
        let now = self.env.clock.now();
        let decoding = run(&*self.env.work, Class::Parse, move || {
            let batch = decode(&mut held, &rules)?;
            let due = cache.due(known.as_deref(), batch.all_metadata(), now);
            Ok::<_, Failure>((Arc::new(batch), due, held))
        });
        let (batch, due, _held) = decoding.await?;
        // Metadata goes first. Otherwise the samples could use up the rate of the database in every attempt.
        let metadata_refusal = match due.is_empty() {
            true => None,
            false => Box::pin(self.write_metadata(context, database, &batch, &due)).await.map_err(for_retry)?,
        };
        let source = Source::Samples(Arc::clone(&batch));
        let stored = match ids {
            RequestIds::Router => self.write_combined(context, database, source).await,
            _ => Box::pin(self.write(context, database, source, ids)).await,
        };
        let mut summary = SampleSummary::of(&batch, &stored.map_err(for_retry)?, metadata_refusal)?;
        if batch.exemplars > 0 {
            summary.exemplars = Box::pin(self.write_exemplars(context, database, &batch)).await;
        }
        self.metrics.samples_refused.inc_by(summary.refused);
        self.metrics.exemplars_dropped.inc_by(batch.exemplars - summary.exemplars);
        Ok(summary)
    }
}

impl SampleSummary {
    fn of(batch: &SampleBatch, stored: &WriteSummary, metadata_refusal: Option<Failure>) -> Result<Self, Failure> {
        let refused = &stored.refused;
        if let Some(failure) = refused.transient().or(metadata_refusal.as_ref().filter(|one| is_retryable(one))) {
            return Err(failure.clone());
        }
        let first = refused.first().first().map(|first| batch.describe_refusal(first.number, &first.reason));
        let lacks_target_info = batch.target_info.is_some() && batch.target_info == refused.last();
        let histograms = batch.histogram_positions().filter(|position| !refused.may_contain(*position)).count() as u64;
        Ok(Self {
            // The row of a histogram has two fields.
            written: stored.points.saturating_sub(2 * histograms),
            histograms,
            exemplars: 0,
            refused: batch.rejected + refused.total() - u64::from(lacks_target_info),
            reasons: batch.rejections().chain(first).chain(metadata_refusal.map(|one| one.message)).collect(),
        })
    }
}

impl WriteCounts for SampleSummary {
    fn points_and_refusals(&self) -> (u64, u64) {
        (self.written + self.histograms, self.refused.max(self.reasons.len() as u64))
    }

    fn reasons(&self) -> String {
        self.reasons.join("; ")
    }
}

impl From<SampleSummary> for ExportMetricsServiceResponse {
    fn from(summary: SampleSummary) -> Self {
        let partial_success = (!summary.reasons.is_empty()).then(|| ExportMetricsPartialSuccess {
            rejected_data_points: summary.refused.cast_signed(),
            error_message: summary.reasons.join("; "),
        });
        Self { partial_success }
    }
}

/// True if the sender should keep its samples and send them again: unless the request or its credentials are wrong.
pub(crate) fn is_retryable(failure: &Failure) -> bool {
    failure.kind() != Kind::Fix && !matches!(failure.code, Code::Unauthenticated | Code::Forbidden | Code::NoSuchPath)
}

/// Never blames the request for a failed write. Bad samples are refused one by one, so good ones would be lost.
fn for_retry(FailedWrite { failure, .. }: FailedWrite) -> Failure {
    match failure.kind() {
        Kind::Fix if failure.code != Code::RequestIdReused => {
            Failure { code: Code::Unknown, message: format!("{}: {failure}", failure.code), ..failure }
        }
        _ => failure,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::{RefusedRows, RowError};

    fn summary(numbers: &[u64], retry_after_ms: Option<u32>) -> Result<SampleSummary, Failure> {
        let mut batch = SampleBatch::default();
        batch.target_info = Some(9);
        let mut refused = RefusedRows::default();
        let error = RowError::NewSeries { reason: "there is no room".into(), retry_after_ms };
        numbers.iter().for_each(|number| refused.add(*number, &error));
        let stored = WriteSummary {
            points: 1,
            witnesses: vec![],
            replaced: 0,
            refused,
            rows: 9,
            series: vec![],
            borders: vec![],
        };
        SampleSummary::of(&batch, &stored, None)
    }

    #[test]
    fn a_data_point_counts_once_and_target_info_only_warns() {
        for (numbers, expected) in [(&[][..], (0, 0)), (&[0, 0, 0, 3, 9], (2, 1)), (&[9, 9], (0, 1))] {
            let summary = summary(numbers, None).expect("a limit of the database is final");
            assert_eq!((summary.refused, summary.reasons.len()), expected);
        }
    }

    #[test]
    fn a_shortage_of_memory_and_a_refused_frame_are_retried() {
        let failure = summary(&[0], Some(5_000)).expect_err("it passes");
        assert!(is_retryable(&failure) && failure.retry_after_ms == Some(5_000), "{failure:?}");
        assert!(is_retryable(&for_retry(Failure::new(Code::PartlyRefused, "why").into())));
    }
}
