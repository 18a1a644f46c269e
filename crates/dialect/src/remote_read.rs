//! The messages of Prometheus' remote read, with responses of the type `SAMPLES`.
//!
//! A response is one snappy block. That is a length and a run of elements which refer only backwards, so it is
//! compressed piece by piece, and never in memory as a whole.

use std::sync::Arc;

use meridian_histogram::NativeHistogram;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};

use crate::remote_write::HistogramMessage;

/// Limit on the decompressed bytes of a request.
pub const REQUEST_BYTES_MAX: usize = 1 << 20;
/// Bytes of a response that are compressed together.
const PIECE_BYTES: usize = 64 << 10;
/// The only type of response that is served.
const SAMPLES: i32 = 0;

/// Labels by name, and floats and histograms by their time in milliseconds.
pub type ReadSeries = (Vec<(String, String)>, Vec<(i64, f64)>, Vec<(i64, Arc<NativeHistogram>)>);

#[derive(Message)]
struct ReadRequest {
    #[prost(message, repeated, tag = "1")]
    queries: Vec<ReadQuery>,
    #[prost(int32, repeated, tag = "2")]
    accepted_response_types: Vec<i32>,
}

/// One selector of a request. Its hints are skipped: they only permit a shorter answer.
#[derive(Clone, PartialEq, Message)]
pub struct ReadQuery {
    /// First time that is wanted.
    #[prost(int64, tag = "1")]
    pub start_ms: i64,
    /// Last time that is wanted.
    #[prost(int64, tag = "2")]
    pub end_ms: i64,
    /// Conditions on labels; all must hold.
    #[prost(message, repeated, tag = "3")]
    pub matchers: Vec<ReadMatcher>,
}

/// A condition on a label.
#[derive(Clone, PartialEq, Message)]
pub struct ReadMatcher {
    /// 0 to 3 stand for `=`, `!=`, `=~` and `!~`.
    #[prost(int32, tag = "1")]
    pub operator: i32,
    /// Name of the label.
    #[prost(string, tag = "2")]
    pub name: String,
    /// A text or a pattern.
    #[prost(string, tag = "3")]
    pub value: String,
}

#[derive(Message)]
struct Sample {
    /// As a `double`, -0.0 would count as the default and be left out.
    #[prost(fixed64, tag = "1")]
    bits: u64,
    #[prost(int64, tag = "2")]
    time_ms: i64,
}

/// Reason why a request is refused.
#[derive(Debug, thiserror::Error)]
pub enum ReadRequestError {
    /// The request is over its limit.
    #[error("the read request has {0} bytes, and the limit is {REQUEST_BYTES_MAX}: send fewer or shorter matchers")]
    TooLarge(usize),
    /// The protobuf is cut off or damaged.
    #[error("the body is not a valid ReadRequest protobuf: {0}")]
    Malformed(#[from] prost::DecodeError),
    /// The client reads only streamed chunks.
    #[error("STREAMED_XOR_CHUNKS is not supported: add SAMPLES to accepted_response_types")]
    ResponseType,
}

/// Returns a compressed `ReadRequest` with one query.
pub fn encode_request(query: ReadQuery) -> Vec<u8> {
    crate::snappy::compress(
        &ReadRequest { queries: vec![query], accepted_response_types: vec![SAMPLES] }.encode_to_vec(),
    )
}

/// Decodes a decompressed `ReadRequest`.
pub fn decode_request(bytes: &[u8]) -> Result<Vec<ReadQuery>, ReadRequestError> {
    if bytes.len() > REQUEST_BYTES_MAX {
        return Err(ReadRequestError::TooLarge(bytes.len()));
    }
    let ReadRequest { queries, accepted_response_types: accepted } = ReadRequest::decode(bytes)?;
    if accepted.is_empty() || accepted.contains(&SAMPLES) { Ok(queries) } else { Err(ReadRequestError::ResponseType) }
}

/// Returns the pieces of a compressed `ReadResponse`, given the series of each query.
pub fn encode_response(results: Vec<Vec<ReadSeries>>) -> impl Iterator<Item = Vec<u8>> + Send {
    let mut preamble = Vec::new();
    encode_varint(results.iter().map(|result| field_len(result_len(result)) as u64).sum(), &mut preamble);
    let mut writer = ResponseWriter { results: results.into_iter(), ..ResponseWriter::default() };
    let mut encoder = snap::raw::Encoder::new();
    let pieces = std::iter::from_fn(move || {
        let piece = writer.next_piece()?;
        let mut block = encoder.compress_vec(&piece).expect("a piece is far below 4 GiB");
        Some(block.split_off(encoded_len_varint(piece.len() as u64)))
    });
    std::iter::once(preamble).chain(pieces)
}

/// The rest of a response, of its current result, and of its current series.
#[derive(Default)]
struct ResponseWriter {
    results: std::vec::IntoIter<Vec<ReadSeries>>,
    series: std::vec::IntoIter<ReadSeries>,
    samples: std::vec::IntoIter<(i64, f64)>,
    histograms: std::vec::IntoIter<(i64, Arc<NativeHistogram>)>,
}

impl ResponseWriter {
    fn next_piece(&mut self) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        while out.len() < PIECE_BYTES {
            if let Some(next) = self.samples.next() {
                prost::encoding::message::encode(2, &sample(&next), &mut out);
            } else if let Some((time_ms, histogram)) = self.histograms.next() {
                prost::encoding::message::encode(4, &HistogramMessage::of(time_ms, &histogram), &mut out);
            } else if let Some(series) = self.series.next() {
                begin_first_field(series_len(&series), &mut out);
                for label in &series.0 {
                    begin_first_field(label_len(label), &mut out);
                    prost::encoding::string::encode(1, &label.0, &mut out);
                    prost::encoding::string::encode(2, &label.1, &mut out);
                }
                (self.samples, self.histograms) = (series.1.into_iter(), series.2.into_iter());
            } else if let Some(result) = self.results.next() {
                begin_first_field(result_len(&result), &mut out);
                self.series = result.into_iter();
            } else {
                break;
            }
        }
        (!out.is_empty()).then_some(out)
    }
}

/// Results, series and labels each are field 1 of their message.
fn begin_first_field(len: usize, out: &mut Vec<u8>) {
    encode_key(1, WireType::LengthDelimited, out);
    encode_varint(len as u64, out);
}

fn sample(&(time_ms, value): &(i64, f64)) -> Sample {
    Sample { bits: value.to_bits(), time_ms }
}

fn result_len(result: &[ReadSeries]) -> usize {
    result.iter().map(series_len).map(field_len).sum()
}

fn series_len((labels, samples, histograms): &ReadSeries) -> usize {
    let histograms = histograms.iter().map(|(time_ms, one)| HistogramMessage::of(*time_ms, one).encoded_len());
    let samples = samples.iter().map(|one| sample(one).encoded_len()).chain(histograms);
    labels.iter().map(label_len).chain(samples).map(field_len).sum()
}

fn label_len((name, value): &(String, String)) -> usize {
    field_len(name.len()) + field_len(value.len())
}

fn field_len(content_len: usize) -> usize {
    1 + encoded_len_varint(content_len as u64) + content_len
}

#[cfg(test)]
mod tests {
    use meridian_types::metrics::STALE_MARKER;
    use proptest::prelude::*;

    use super::*;

    /// Reads a response, a result or a series.
    #[derive(Message)]
    struct Nested {
        #[prost(bytes = "vec", repeated, tag = "1")]
        children: Vec<Vec<u8>>,
        #[prost(message, repeated, tag = "2")]
        samples: Vec<Sample>,
    }

    fn response(results: Vec<Vec<ReadSeries>>) -> Vec<u8> {
        snap::raw::Decoder::new().decompress_vec(&Vec::from_iter(encode_response(results).flatten())).unwrap()
    }

    #[test]
    fn a_request_is_read_without_its_hints() {
        let bytes = b"\x0a\x12\x08\x01\x10\x02\x1a\x08\x08\x02\x12\x01a\x1a\x01b\x22\x02\x08\x05\x12\x02\x01\x00";
        let matchers = vec![ReadMatcher { operator: 2, name: "a".into(), value: "b".into() }];
        assert_eq!(decode_request(bytes).unwrap(), [ReadQuery { start_ms: 1, end_ms: 2, matchers }]);
        assert!(matches!(decode_request(&bytes[..9]), Err(ReadRequestError::Malformed(_))));
        assert!(matches!(decode_request(b"\x10\x01"), Err(ReadRequestError::ResponseType)));
        assert!(matches!(decode_request(&vec![0; REQUEST_BYTES_MAX + 1]), Err(ReadRequestError::TooLarge(_))));
    }

    #[test]
    fn values_keep_their_bits() {
        let series = (vec![("a".into(), "b".into())], vec![(1, STALE_MARKER), (2, -0.0)], Vec::new());
        let expected = b"\x0a\x00\x0a\x24\x0a\x22\x0a\x06\x0a\x01a\x12\x01b\
                         \x12\x0b\x09\x02\0\0\0\0\0\xf0\x7f\x10\x01\x12\x0b\x09\0\0\0\0\0\0\0\x80\x10\x02";
        assert_eq!(response(vec![vec![], vec![series]]), expected);
        assert_eq!(response(Vec::new()), b"");
    }

    #[test]
    fn many_pieces_make_one_block() {
        let samples: Vec<_> = (-5_000..5_000).map(|time| (time, time as f64)).collect();
        let whole = response(vec![vec![(Vec::new(), samples.clone(), Vec::new()); 2]]);
        assert!(whole.len() > 4 * PIECE_BYTES);
        let result = Nested::decode(&*Nested::decode(&*whole).unwrap().children[0]).unwrap();
        let second = Nested::decode(&*result.children[1]).unwrap().samples;
        assert!(second.iter().map(|sample| (sample.time_ms, f64::from_bits(sample.bits))).eq(samples));
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_or_refused(bytes in prop::collection::vec(0..0x24_u8, 0..24)) {
            prop_assert!(decode_request(&bytes).map_or(0, |queries| queries.len()) <= bytes.len() / 2);
        }
    }
}
