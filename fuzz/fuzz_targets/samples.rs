//! Reads a batch of samples as a router does.

use meridian_dialect::labels;
use meridian_dialect::samples::SampleBatch;

/// Checks that each sample has a series, and that valid labels can be packed without a loss.
pub fn check(batch: &SampleBatch) {
    assert_eq!(batch.series().map(|series| series.samples.len()).sum::<usize>(), batch.sample_count());
    assert!(batch.rejected == 0 || batch.rejections().count() > 0);
    assert!(batch.all_metadata().all(|metadata| !metadata.metric_type.is_empty()));
    for series in batch.series() {
        assert!(batch.describe_refusal(series.number(0), "why").ends_with("why"));
        if labels::series_key(series.labels).is_ok() {
            assert_eq!(series.labels[0], labels::FIRST_BYTE);
            let pieces = labels::split(series.labels).flat_map(|(label, start)| [&label[..start], &label[start..]]);
            assert!(pieces.flatten().eq(series.labels));
        }
    }
}
