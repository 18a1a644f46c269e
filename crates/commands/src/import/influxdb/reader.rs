//! Reads one measurement from InfluxDB: finds its rows in time, streams them as batches, and counts them.

use std::ops::Range;

use serde_json::Value;
use serde_json::value::RawValue;
use tokio::sync::mpsc;

use super::answer::AnswerDecoder;
use super::client::InfluxClient;
use super::error::SourceError;
use super::measurement::SourceMeasurement;
use super::slices::{TimeSlicer, search_window};
use crate::failure::CliError;
use crate::write::{Batch, Batcher};

/// Cells of one chunk of an answer, which is decoded as a whole.
const CHUNK_CELLS: usize = 8_192;

#[derive(Clone, Copy, Debug)]
pub(super) struct MeasurementReader<'a> {
    pub(super) client: &'a InfluxClient<'a>,
    pub(super) database: &'a str,
    pub(super) measurement: &'a SourceMeasurement,
}

impl MeasurementReader<'_> {
    /// Returns the next slice, if any. It reaches over a gap to the next row.
    pub(super) async fn next_slice(self, slicer: &mut TimeSlicer, now: i64) -> Result<Option<Range<i64>>, SourceError> {
        if slicer.rest.is_empty() || self.measurement.columns.is_empty() {
            return Ok(None);
        }
        let mut unsearched = slicer.rest.clone();
        while slicer.is_at_gap() {
            let window = search_window(&unsearched, now);
            match self.first_time(&window).await? {
                Some(time) => slicer.extend_to(time),
                None if window.end == unsearched.end => slicer.extend_to(window.end),
                None => unsearched.start = window.end,
            }
        }
        Ok(Some(slicer.slice()))
    }

    pub(super) async fn first_time(self, range: &Range<i64>) -> Result<Option<i64>, SourceError> {
        if range.is_empty() || self.measurement.columns.is_empty() {
            return Ok(None);
        }
        let rows: Vec<Vec<Value>> = self.client.rows(self.database, &self.measurement.select_first(range)).await?;
        let Some(row) = rows.first() else { return Ok(None) };
        let time = row.first().and_then(Value::as_i64).filter(|time| range.contains(time));
        time.map(Some).ok_or_else(|| SourceError::malformed("a time is not in the range that was asked for"))
    }

    /// Returns the number of values in each column.
    pub(super) async fn counts(self, range: &Range<i64>) -> Result<Vec<u64>, SourceError> {
        let columns = self.measurement.columns.len();
        match &*self.client.rows::<Vec<Option<i64>>>(self.database, &self.measurement.select_counts(range)).await? {
            [] => Ok(vec![0; columns]),
            [row] if row.len() == 1 + columns => Ok(row[1..].iter().map(|n| n.unwrap_or(0).unsigned_abs()).collect()),
            _ => Err(SourceError::malformed("the counts are not one row with the columns that were asked for")),
        }
    }

    /// Sends the rows of a range to `batches`, and returns the number of their values. Reports the number so far to
    /// `progress`. Ends early if the receiver is gone, which then knows why.
    pub(super) async fn stream(
        self,
        range: &Range<i64>,
        mut batcher: Batcher,
        batches: mpsc::Sender<Result<Batch, CliError>>,
        mut progress: impl FnMut(u64),
    ) -> Result<u64, SourceError> {
        let chunk_rows = CHUNK_CELLS.div_ceil(1 + self.measurement.columns.len());
        let mut body = self.client.query(self.database, &self.measurement.select_rows(range), chunk_rows).await?;
        let mut decoder = AnswerDecoder::default();
        let mut packer = meridian_client::RowPacker::default();
        let mut rows = 0;
        let mut values = 0;
        while let Some(piece) = body.next_piece().await? {
            for chunk in decoder.push::<Vec<&RawValue>>(&piece)? {
                for cells in &chunk.values {
                    let row = self.measurement.row(&chunk.tags, cells)?;
                    rows += 1;
                    values += row.fields.len() as u64;
                    if let Some(batch) = batcher.push((rows, Ok(packer.pack(&row))))
                        && batches.send(Ok(batch)).await.is_err()
                    {
                        return Ok(values);
                    }
                }
            }
            progress(values);
        }
        decoder.finish()?;
        if let Some(batch) = batcher.finish() {
            drop(batches.send(Ok(batch)).await);
        }
        Ok(values)
    }
}
