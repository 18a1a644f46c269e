//! A batch of a scan on its way to a worker, in columns that Arrow can take as they are.
//!
//! The body has the times (`i64`), the series (`u32`), and for each column three parts: a byte a row that says whether
//! it has a value, unless all have; the values; and for texts their ends (`u32`). Numbers are little-endian.

use meridian_query::{Column, Plan, RowBatch, Values};
use serde::{Deserialize, Serialize};

/// All of a batch but its columns.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RowsHead {
    /// Number of rows.
    pub rows: usize,
    /// True if the scan has ended.
    pub is_last: bool,
    /// Names and values of the tags of each series or group. A missing tag may have an empty value.
    pub tags: Vec<Vec<(String, String)>>,
    /// Sizes of the three parts of each column.
    sizes: Vec<[usize; 3]>,
}

/// The bytes of a column.
#[derive(Clone, Copy, Debug)]
pub struct ColumnBytes<'a> {
    /// 1 for each row that has a value. Empty if all have one.
    pub present: &'a [u8],
    /// Eight bytes a number, one a boolean, or the texts one after the other.
    pub values: &'a [u8],
    /// The end of each text.
    pub ends: &'a [u8],
}

/// Returns the head and the body for a batch of the answer to a plan.
pub fn encode_rows(batch: &RowBatch, plan: &Plan, is_last: bool) -> (RowsHead, Vec<u8>) {
    let mut body = Vec::with_capacity(batch.len() * (12 + 8 * batch.columns.len()));
    body.extend(batch.times.iter().flat_map(|time| time.to_le_bytes()));
    body.extend(batch.series.iter().flat_map(|series| series.to_le_bytes()));
    let sizes = batch.columns.iter().map(|column| match column {
        Column::F64(values) => put_fixed(&mut body, values, f64::to_le_bytes),
        Column::I64(values) => put_fixed(&mut body, values, i64::to_le_bytes),
        Column::U64(values) => put_fixed(&mut body, values, u64::to_le_bytes),
        Column::Bool(values) => put_fixed(&mut body, values, |value| [u8::from(value)]),
        Column::Str(values) => {
            let present = put_present(&mut body, values);
            let (start, mut ends) = (body.len(), Vec::new());
            for row in 0..values.len() {
                body.extend(values.get(row).map_or(&[][..], |text| text.as_bytes()));
                ends.extend(((body.len() - start) as u32).to_le_bytes());
            }
            let sizes = [present, body.len() - start, ends.len()];
            body.append(&mut ends);
            sizes
        }
    });
    let sizes = sizes.collect();
    let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
    let tags = batch.tags.iter().map(|tags| tags.pairs(plan).map(owned).collect()).collect();
    (RowsHead { rows: batch.len(), is_last, tags, sizes }, body)
}

/// Returns the times, the series and the columns of a body, unless that is too short.
pub fn split_rows<'a>(head: &RowsHead, mut body: &'a [u8]) -> Option<(&'a [u8], &'a [u8], Vec<ColumnBytes<'a>>)> {
    let (times, series) = (body.split_off(..8 * head.rows)?, body.split_off(..4 * head.rows)?);
    let columns = head.sizes.iter().map(|sizes| {
        let [present, values, ends] = sizes.map(|bytes| body.split_off(..bytes));
        Some(ColumnBytes { present: present?, values: values?, ends: ends? })
    });
    Some((times, series, columns.collect::<Option<_>>()?))
}

fn put_fixed<T: Copy, const N: usize>(
    body: &mut Vec<u8>,
    values: &Values<T>,
    bytes: impl Fn(T) -> [u8; N],
) -> [usize; 3] {
    let present = put_present(body, values);
    let start = body.len();
    body.resize(start + N * values.len(), 0);
    let places = body[start..].as_chunks_mut().0.iter_mut();
    match values.as_dense() {
        Some(all) => places.zip(all).for_each(|(place, value)| *place = bytes(*value)),
        None => places.enumerate().for_each(|(row, place)| *place = values.get(row).copied().map_or([0; N], &bytes)),
    }
    [present, N * values.len(), 0]
}

fn put_present<T>(body: &mut Vec<u8>, values: &Values<T>) -> usize {
    let rows = if values.as_dense().is_some() { 0 } else { values.len() };
    body.extend((0..rows).map(|row| u8::from(values.get(row).is_some())));
    rows
}
