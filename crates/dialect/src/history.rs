//! Turns the history of another server into requests of remote write: a response of remote read, or the lines of
//! VictoriaMetrics' export. Samples of remote read keep their bytes, so no bit and no native histogram changes.

use std::ops::Range;

use meridian_types::metrics::STALE_MARKER;
use prost::encoding::{WireType, encode_key, encode_varint};
use serde::Deserialize;

use crate::labels;
use crate::line_protocol::clip;
use crate::protobuf::{WireError, put_bytes, take_field, take_repeated};
use crate::snappy;

/// A request is full with so many bytes, or with so many bytes of labels if each sample had its own.
const REQUEST_BYTES: usize = 1 << 20;
const SAMPLE_LABEL_BYTES: usize = 64 << 20;
/// Fields of a series, each with the field of its time.
const FLOATS: (u64, u64) = (2, 2);
const HISTOGRAMS: (u64, u64) = (4, 15);
/// Begins the values in a line of an export. No label contains it, since quotes are escaped there.
const EXPORT_VALUES: &str = r#""values":["#;

/// Collects samples into requests.
#[derive(Debug)]
pub struct HistoryWriter<'a> {
    times_ms: Range<i64>,
    added_labels: &'a [(String, String)],
    history: History,
    /// The request that is being filled.
    open: Vec<u8>,
    sample_label_bytes: usize,
}

/// Samples that are ready to be sent.
#[derive(Default, Debug)]
pub struct History {
    /// Each is a `WriteRequest`, compressed by snappy.
    pub requests: Vec<Vec<u8>>,
    /// The number of samples of each metric. A name may come several times.
    pub samples: Vec<(String, u64)>,
}

/// Reason why an answer cannot be copied.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// The protobuf is cut off or damaged.
    #[error("the answer is not a valid ReadResponse: {0}")]
    Wire(#[from] WireError),
    /// The JSON is cut off or damaged.
    #[error("the answer is not a valid export: {0}")]
    Export(String),
    /// Replacing the value could merge series.
    #[error("metric {metric:?} has the label {name:?} already, with the value {value:?}")]
    HasLabel {
        /// Name of the metric.
        metric: String,
        /// Name of the label that is to be added.
        name: String,
        /// Value that it has.
        value: String,
    },
}

#[derive(Deserialize)]
struct ExportLine {
    metric: std::collections::BTreeMap<String, String>,
    timestamps: Vec<i64>,
}

impl<'a> HistoryWriter<'a> {
    /// Samples of other times are left out.
    pub fn new(times_ms: Range<i64>, added_labels: &'a [(String, String)]) -> Self {
        Self { times_ms, added_labels, history: History::default(), open: Vec::new(), sample_label_bytes: 0 }
    }

    /// Takes a decompressed `ReadResponse` of the type `SAMPLES`.
    pub fn read_response(mut self, mut response: &[u8]) -> Result<History, HistoryError> {
        while let Some(mut result) = take_repeated(&mut response, 1)? {
            while let Some(mut series) = take_repeated(&mut result, 1)? {
                let (mut labels, mut samples) = (Vec::new(), Vec::new());
                while let Some((number, value)) = take_field(&mut series)? {
                    if number == 1 {
                        put_bytes(1, value.bytes()?, &mut labels);
                    } else if let Some((_, time_field)) = [FLOATS, HISTOGRAMS].iter().find(|(own, _)| *own == number) {
                        let message = value.bytes()?;
                        let is_wanted = self.times_ms.contains(&time_of(message, *time_field)?);
                        samples.extend(is_wanted.then_some((number as u32, message)));
                    }
                }
                self.add_series(labels, samples.into_iter())?;
            }
        }
        Ok(self.finish())
    }

    /// Takes the lines of `/api/v1/export`.
    pub fn read_export(mut self, export: &[u8]) -> Result<History, HistoryError> {
        for line in export.split(|byte| *byte == b'\n').filter(|line| !line.trim_ascii().is_empty()) {
            let (ExportLine { metric, timestamps }, values) = parse_export_line(line)?;
            if values.len() != timestamps.len() {
                return Err(HistoryError::Export("a series has more or fewer values than times".into()));
            }
            let (mut labels, mut messages, mut ends) = (Vec::new(), Vec::new(), vec![0]);
            metric.iter().for_each(|(name, value)| labels::put(name.as_bytes(), value.as_bytes(), &mut labels));
            // Without its deduplication, VictoriaMetrics keeps several samples of one time.
            let is_last = |row: &usize| timestamps.get(row + 1) != Some(&timestamps[*row]);
            for row in (0..values.len()).filter(is_last).filter(|row| self.times_ms.contains(&timestamps[*row])) {
                encode_key(1, WireType::SixtyFourBit, &mut messages);
                messages.extend(exported_value(values[row])?.to_le_bytes());
                encode_key(2, WireType::Varint, &mut messages);
                encode_varint(timestamps[row].cast_unsigned(), &mut messages);
                ends.push(messages.len());
            }
            self.add_series(labels, ends.windows(2).map(|span| (FLOATS.0 as u32, &messages[span[0]..span[1]])))?;
        }
        Ok(self.finish())
    }

    fn add_series<'s>(
        &mut self,
        mut labels: Vec<u8>,
        samples: impl ExactSizeIterator<Item = (u32, &'s [u8])>,
    ) -> Result<(), HistoryError> {
        let metric = labels::metric_name(&labels).to_owned();
        for (name, value) in self.added_labels {
            match value_of(&labels, name)? {
                "" => labels::put(name.as_bytes(), value.as_bytes(), &mut labels),
                own if own == value => {}
                own => return Err(HistoryError::HasLabel { metric, name: name.clone(), value: clip(own) }),
            }
        }
        match self.history.samples.last_mut() {
            Some((last, count)) if *last == metric => *count += samples.len() as u64,
            _ => self.history.samples.push((metric, samples.len() as u64)),
        }
        let (mut series, mut samples) = (labels.clone(), samples.peekable());
        while let Some((field, message)) = samples.next() {
            put_bytes(field, message, &mut series);
            self.sample_label_bytes += labels.len();
            let is_full =
                self.open.len() + series.len() >= REQUEST_BYTES || self.sample_label_bytes >= SAMPLE_LABEL_BYTES;
            if is_full || samples.peek().is_none() {
                put_bytes(1, &series, &mut self.open);
                series.truncate(labels.len());
            }
            if is_full {
                self.close_request();
            }
        }
        Ok(())
    }

    fn close_request(&mut self) {
        self.history.requests.extend((!self.open.is_empty()).then(|| snappy::compress(&self.open)));
        self.open.clear();
        self.sample_label_bytes = 0;
    }

    fn finish(mut self) -> History {
        self.close_request();
        self.history
    }
}

fn time_of(mut message: &[u8], field: u64) -> Result<i64, WireError> {
    let mut time_ms = 0;
    while let Some((number, value)) = take_field(&mut message)? {
        if number == field {
            time_ms = value.varint()?.cast_signed();
        }
    }
    Ok(time_ms)
}

fn value_of<'l>(mut labels: &'l [u8], name: &str) -> Result<&'l str, WireError> {
    while let Some(label) = take_repeated(&mut labels, 1)? {
        if let (own, value) = labels::name_and_value(label)?
            && own == name
        {
            return Ok(value);
        }
    }
    Ok("")
}

/// Returns a line and the texts of its values. Those are cut out first, because VictoriaMetrics 1.79 writes `+Inf`
/// without quotes, which is no JSON.
fn parse_export_line(line: &[u8]) -> Result<(ExportLine, Vec<&str>), HistoryError> {
    let invalid = |reason: &dyn ToString| HistoryError::Export(reason.to_string());
    let line = str::from_utf8(line).map_err(|error| invalid(&error))?;
    let parts = line.split_once(EXPORT_VALUES).and_then(|(before, rest)| Some((before, rest.split_once(']')?)));
    let (before, (values, after)) = parts.ok_or_else(|| invalid(&"a line has no list of values"))?;
    let rest = serde_json::from_str(&format!("{before}{EXPORT_VALUES}]{after}")).map_err(|error| invalid(&error))?;
    Ok((rest, values.split_terminator(',').map(str::trim).collect()))
}

/// VictoriaMetrics stores no NaN but the stale marker. Its newer versions write infinities as texts.
fn exported_value(json: &str) -> Result<f64, HistoryError> {
    match json.trim_matches('"') {
        "null" | "NaN" => Ok(STALE_MARKER),
        text => text.parse().map_err(|_| HistoryError::Export(format!("invalid value {}", clip(json)))),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::remote_read::encode_response;
    use crate::remote_write::{RemoteWriteVersion, decode};

    fn lines(history: &History) -> Vec<String> {
        let bodies = history.requests.iter().map(|block| snappy::decompress(block, &mut |_| Ok(())).unwrap());
        bodies.flat_map(|body| decode(RemoteWriteVersion::V1, &body.into(), &mut |_| Ok(())).unwrap().lines()).collect()
    }

    fn response(samples: i64) -> Vec<u8> {
        let labels = vec![("__name__".to_owned(), "up".to_owned()), ("job".to_owned(), "a".to_owned())];
        let series = (labels, (0..samples).map(|time| (time, time as f64)).collect(), Vec::new());
        snappy::decompress(&Vec::from_iter(encode_response(vec![vec![series]])).concat(), &mut |_| Ok(())).unwrap()
    }

    #[test]
    fn a_long_series_is_cut_between_its_samples() {
        let added = [("site".to_owned(), "eu".to_owned())];
        let history = HistoryWriter::new(1..99_999, &added).read_response(&response(100_000)).unwrap();
        assert_eq!((history.requests.len(), &history.samples[..]), (2, &[("up".to_owned(), 99_998)][..]));
        assert!(lines(&history).into_iter().eq((1..99_999).map(|time| format!("up,job=a,site=eu {time} @{time}"))));
    }

    #[test]
    fn a_label_is_never_replaced() {
        for (value, is_taken) in [("a", true), ("b", false)] {
            let added = [("job".to_owned(), value.to_owned())];
            assert_eq!(HistoryWriter::new(0..9, &added).read_response(&response(1)).is_ok(), is_taken);
        }
    }

    #[test]
    fn an_export_keeps_markers_and_infinities_and_the_last_of_equal_times() {
        let line =
            br#"{"metric":{"__name__":"a"},"values":[1,2.5,null,"-Infinity",+Inf,7],"timestamps":[1,1,2,3,4,5]}"#;
        let history = HistoryWriter::new(0..5, &[]).read_export(line).unwrap();
        assert_eq!(lines(&history), ["a 2.5 @1", "a stale @2", "a -inf @3", "a inf @4"]);
        assert!(HistoryWriter::new(0..4, &[]).read_export(&line[..60]).is_err());
    }

    proptest! {
        #[test]
        fn any_damage_gives_requests_or_an_error(at in 0..60_usize, byte in any::<u8>(), end in 0..70_usize) {
            let mut damaged = response(3);
            damaged.iter_mut().skip(at).take(1).for_each(|own| *own = byte);
            damaged.truncate(end);
            drop(HistoryWriter::new(0..9, &[("a".into(), "b".into())]).read_response(&damaged));
        }
    }
}
