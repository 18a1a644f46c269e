//! The rows of a request of any protocol, in one form. They can be read again: a request is read twice if it has fields
//! that must be registered first.

use std::sync::Arc;

use bytes::Bytes;
use meridian_dialect::line_protocol::Precision;
use meridian_dialect::samples::SampleBatch;
use meridian_proto::v1;
use meridian_types::{SeriesKey, Timestamp, ValueRef};

use super::refused::RowError;
use super::series_cache::CachedSeries;

/// A decoded sample is as much work as so many bytes of line protocol.
const SAMPLE_BYTES: usize = 24;
/// So many bytes of labels, which are only compared, are as much work as one byte of line protocol.
const LABEL_BYTES_PER_BYTE: usize = 16;

/// The rows of one request. Clones share them.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    /// Line protocol. Its times are in nanoseconds, unless the client has given a precision.
    Lines { body: Bytes, precision: Option<Precision> },
    /// Rows from gRPC, and their size on the wire.
    Rows { rows: Arc<Vec<v1::Row>>, bytes: usize },
    /// Samples of Prometheus or OpenTelemetry.
    Samples(Arc<SampleBatch>),
}

/// One row.
#[derive(Clone, Debug)]
pub(crate) struct Row<'a> {
    pub(crate) measurement: &'a str,
    pub(crate) series: Series<'a>,
    pub(crate) time: Option<Timestamp>,
    pub(crate) fields: &'a [(&'a str, ValueRef<'a>)],
    /// Rows of one request with the same shape, other than 0, name the same fields, in the same order and of the same
    /// types.
    pub(crate) shape: u64,
}

/// The series of a row.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Series<'a> {
    /// Given by its tags.
    Key(&'a SeriesKey),
    /// Found in this router's cache.
    Cached(&'a CachedSeries),
}

impl Series<'_> {
    /// As [`SeriesKey::is_wide`].
    pub(super) fn is_wide(self) -> bool {
        match self {
            Self::Key(key) => key.is_wide(),
            Self::Cached(series) => series.is_wide,
        }
    }
}

impl Source {
    /// Returns the size of the request, as a measure of the work to encode it.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Lines { body, .. } => body.len(),
            Self::Rows { bytes, .. } => *bytes,
            Self::Samples(batch) => {
                (batch.sample_count() * SAMPLE_BYTES).max(batch.label_bytes() / LABEL_BYTES_PER_BYTE)
            }
        }
    }

    /// Returns the unit of the timestamps. `None` if the client has left it open, and may have meant another one.
    pub(crate) fn unit(&self) -> Option<Precision> {
        match self {
            Self::Lines { precision, .. } => *precision,
            Self::Rows { .. } | Self::Samples(_) => Some(Precision::Nanos),
        }
    }
}

type Parts<'a> = (SeriesKey, Option<Timestamp>, Vec<(&'a str, ValueRef<'a>)>);

/// Returns series key, time and fields of a gRPC row.
pub(super) fn parts(row: &v1::Row) -> Result<Parts<'_>, RowError> {
    let mut tags: Vec<_> = row.tags.iter().map(|tag| (&*tag.key, &*tag.value)).collect();
    let key = SeriesKey::from_tags(&mut tags)?;
    let time = row.time.map(Timestamp::new).transpose()?;
    let fields = row.fields.iter().map(|field| Ok((&*field.name, field.value_ref()?)));
    Ok((key, time, fields.collect::<Result<_, RowError>>()?))
}
