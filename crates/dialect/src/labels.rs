//! The labels of a series in the encoding of remote write 1: one protobuf field 1 for each, with the name as its field
//! 1 and the value as its field 2. Caches find a series by these bytes, so they are parsed only when it is new.

use meridian_types::metrics::NAME_TAG;
use meridian_types::{KeyError, SeriesKey, limits};

use crate::line_protocol::clip;
use crate::protobuf::{WireError, put_bytes, take_field, take_repeated};

/// First byte of each encoded label. It is a newline, so no head of line protocol begins with it.
pub const FIRST_BYTE: u8 = 0x0a;
/// Most bytes that the encoding adds to the name and the value of a label.
pub(crate) const OVERHEAD_BYTES_MAX: usize = 18;

/// Reason why labels name no series.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LabelError {
    /// A label is no valid message.
    #[error("a label is not valid protobuf: {0}")]
    Wire(#[from] WireError),
    /// The name of the metric is missing or empty.
    #[error("the series has no label {NAME_TAG}: give it a metric name")]
    NoMetricName,
    /// Two labels have the same name.
    #[error("duplicate label {0:?}: give each name once")]
    Duplicate(String),
    /// More labels than a series may have.
    #[error("{0} labels, with {NAME_TAG}, are over the limit of {max} per series: drop some", max = limits::TAGS_MAX)]
    TooMany(usize),
    /// A name or a value that no tag may have.
    #[error("{0}: change or drop that label")]
    Key(KeyError),
}

/// Returns the series of labels in any order. A label with an empty value is the same as none.
pub fn series_key(mut labels: &[u8]) -> Result<SeriesKey, LabelError> {
    let mut tags = Vec::with_capacity(16);
    let mut count = 0;
    while let Some(label) = take_repeated(&mut labels, 1)? {
        let (name, value) = name_and_value(label)?;
        count += usize::from(!value.is_empty());
        if !value.is_empty() && count <= limits::TAGS_MAX {
            tags.push((name, value));
        }
    }
    if count > limits::TAGS_MAX {
        return Err(LabelError::TooMany(count));
    }
    if !tags.iter().any(|(name, _)| *name == NAME_TAG) {
        return Err(LabelError::NoMetricName);
    }
    SeriesKey::from_tags(&mut tags).map_err(|error| match error {
        KeyError::Duplicate(name) => LabelError::Duplicate(clip(&name)),
        other => LabelError::Key(other),
    })
}

/// Splits valid labels into their encodings, each with the position at which its value begins.
pub fn split(mut labels: &[u8]) -> impl Iterator<Item = (&[u8], usize)> {
    std::iter::from_fn(move || {
        let all = labels;
        let mut label = take_repeated(&mut labels, 1).ok()??;
        let value = take_repeated(&mut label, 2).ok()?.unwrap_or_default();
        let length = all.len() - labels.len();
        Some((&all[..length], length - label.len() - value.len()))
    })
}

/// Appends a label.
#[inline]
pub fn put(name: &[u8], value: &[u8], labels: &mut Vec<u8>) {
    let length = name.len() + value.len() + 4;
    if length < 0x80 {
        labels.extend_from_slice(&[FIRST_BYTE, length as u8, 0x0a, name.len() as u8]);
        labels.extend_from_slice(name);
        labels.extend_from_slice(&[0x12, value.len() as u8]);
        labels.extend_from_slice(value);
        return;
    }
    labels.push(FIRST_BYTE);
    let length = [name, value].into_iter().map(|text| 1 + prost::length_delimiter_len(text.len()) + text.len());
    prost::encoding::encode_varint(length.sum::<usize>() as u64, labels);
    put_bytes(1, name, labels);
    put_bytes(2, value, labels);
}

/// Returns the name of the metric, or nothing if it cannot be found. Skips fields that are no labels.
pub(crate) fn metric_name(mut labels: &[u8]) -> &str {
    while let Ok(Some(label)) = take_repeated(&mut labels, 1) {
        if let Ok((NAME_TAG, name)) = name_and_value(label) {
            return name;
        }
    }
    ""
}

pub(crate) fn name_and_value(mut label: &[u8]) -> Result<(&str, &str), WireError> {
    let mut pair = ("", "");
    while let Some((number, value)) = take_field(&mut label)? {
        match number {
            1 => pair.0 = value.text()?,
            2 => pair.1 = value.text()?,
            _ => {}
        }
    }
    Ok(pair)
}
