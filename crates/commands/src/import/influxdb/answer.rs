//! Decodes a chunked answer of `/query`, which has one JSON object in each line. Pure. Holds one line at a time, and
//! never takes a truncated answer for a whole one.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::error::SourceError;

const LINE_BYTES_MAX: usize = 64 << 20;

/// Some rows of one series, each decoded as an `R`.
#[derive(Debug, Deserialize)]
pub(super) struct SeriesChunk<R> {
    #[serde(default)]
    pub(super) name: String,
    /// A tag that the series does not have is empty.
    #[serde(default)]
    pub(super) tags: BTreeMap<String, String>,
    #[serde(default = "Vec::new")]
    pub(super) values: Vec<R>,
    #[serde(default)]
    partial: bool,
}

#[derive(Deserialize)]
struct AnswerLine<R> {
    #[serde(default = "Vec::new")]
    results: Vec<StatementResult<R>>,
    error: Option<String>,
}

#[derive(Deserialize)]
struct StatementResult<R> {
    #[serde(default = "Vec::new")]
    series: Vec<SeriesChunk<R>>,
    error: Option<String>,
    #[serde(default)]
    partial: bool,
}

/// Decoder of the answer to one statement.
#[derive(Debug, Default)]
pub(super) struct AnswerDecoder {
    buffer: Vec<u8>,
    /// Bytes at the front of the buffer that the last call has decoded.
    decoded_bytes: usize,
    /// True if there was a result, and the last one did not announce more.
    is_complete: bool,
}

impl AnswerDecoder {
    /// Takes the next bytes, and returns the chunks of the lines that they complete.
    pub(super) fn push<'a, R: Deserialize<'a>>(&'a mut self, piece: &[u8]) -> Result<Vec<SeriesChunk<R>>, SourceError> {
        self.buffer.drain(..self.decoded_bytes);
        if self.buffer.len() > LINE_BYTES_MAX {
            return Err(SourceError::Incomplete(format!("a chunk is over the limit of {LINE_BYTES_MAX} bytes")));
        }
        let last_newline = piece.iter().rposition(|byte| *byte == b'\n');
        self.decoded_bytes = last_newline.map_or(0, |at| self.buffer.len() + at + 1);
        self.buffer.extend_from_slice(piece);
        let text = std::str::from_utf8(&self.buffer[..self.decoded_bytes]).map_err(SourceError::malformed)?;
        let mut chunks = Vec::new();
        for line in text.lines().filter(|line| !line.is_empty()) {
            let line: AnswerLine<R> = serde_json::from_str(line).map_err(SourceError::from_json)?;
            refuse(line.error)?;
            for result in line.results {
                refuse(result.error)?;
                self.is_complete = !result.partial && !result.series.last().is_some_and(|series| series.partial);
                chunks.extend(result.series);
            }
        }
        Ok(chunks)
    }

    /// Fails unless the answer may end here.
    pub(super) fn finish(&self) -> Result<(), SourceError> {
        match self.is_complete && self.decoded_bytes == self.buffer.len() {
            true => Ok(()),
            false => Err(SourceError::Incomplete("the answer is truncated".into())),
        }
    }
}

fn refuse(error: Option<String>) -> Result<(), SourceError> {
    error.map_or(Ok(()), |text| Err(SourceError::Incomplete(text.escape_debug().to_string())))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: &str = "{\"results\":[{\"series\":[{\"name\":\"ü\",\"values\":[[1],[2]]}],\"partial\":true}]}\n";
    const LAST: &str = "{\"results\":[{\"series\":[{\"values\":[[3]]}]}]}\n";

    fn decode(answer: &[u8], piece_bytes: usize) -> Result<Vec<i64>, SourceError> {
        let mut decoder = AnswerDecoder::default();
        let mut values = Vec::new();
        for piece in answer.chunks(piece_bytes) {
            values.extend(decoder.push::<[i64; 1]>(piece)?.into_iter().flat_map(|chunk| chunk.values).flatten());
        }
        decoder.finish().map(|()| values)
    }

    #[test]
    fn pieces_may_end_anywhere_but_the_answer_may_not() {
        let answer = [FIRST, LAST].concat().into_bytes();
        for at in 0..answer.len() {
            assert_eq!(decode(&answer, at + 1).unwrap(), [1, 2, 3]);
            assert!(decode(&answer[..at], 7).is_err(), "{at}");
        }
    }

    #[test]
    fn a_row_limit_or_a_late_error_makes_the_answer_incomplete() {
        for end in [
            r#"{"results":[{"series":[{"values":[[3]],"partial":true}]}]}"#,
            r#"{"results":[{"error":"query interrupted"}]}"#,
            r#"{"error":"timeout"}"#,
        ] {
            assert!(matches!(decode(format!("{LAST}{end}\n").as_bytes(), 9), Err(SourceError::Incomplete(_))));
        }
    }
}
