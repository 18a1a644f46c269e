//! Reads the time of each row. Timestamps and dates are converted directly. Text and numbers are parsed as in CSV,
//! after a pass over their columns has settled the spelling.

use std::sync::Arc;

use meridian_types::{FieldType, Timestamp};
use parquet::file::reader::FileReader;

use super::cell::ParquetCell;
use super::columns::{ColumnKind, InputColumn};
use super::scan::RowScan;
use crate::mapping::time_column::is_time_name;
use crate::time::{TimeParser, looks_like_time};
use crate::{TableReadError, TimeOptions};

/// Rows in which a column can show that it holds times.
const SAMPLE_ROWS: u64 = 100;
/// Smallest number that looks like a time: the seconds from 1970 to 1973.
const EPOCH_NUMBER_MIN: f64 = 1e8;

/// True for a column of timestamps or dates, and for one of text whose first value is a date. Under the name of a
/// time, a large number counts too.
pub(super) fn holds_times(file: &Arc<dyn FileReader>, column: &InputColumn) -> Result<bool, TableReadError> {
    let takes_numbers = is_time_name(&column.label);
    let is_number = !matches!(column.kind.field_type(), FieldType::Str | FieldType::Bool);
    if !(column.kind == ColumnKind::Text || is_number && takes_numbers) {
        return Ok(matches!(column.kind, ColumnKind::Timestamp { .. } | ColumnKind::Date));
    }
    let mut rows = RowScan::new(file, vec![column.clone()]);
    while rows.advance()?.is_some_and(|number| number <= SAMPLE_ROWS) {
        if let Some(cell) = rows.cells().next().flatten() {
            let text = cell.text().unwrap_or_default();
            let is_epoch = takes_numbers && text.parse().is_ok_and(|number: f64| number >= EPOCH_NUMBER_MIN);
            return Ok(is_epoch || looks_like_time(&text));
        }
    }
    Ok(false)
}

/// A cursor over the columns that make the time.
pub(super) struct TimeScan {
    pub(super) rows: RowScan,
    parser: TimeParser,
    /// True for a single column of timestamps or dates.
    is_typed: bool,
}

impl TimeScan {
    /// Adds to `notes` what it has assumed.
    pub(super) fn open(
        file: &Arc<dyn FileReader>,
        columns: Vec<InputColumn>,
        options: &TimeOptions,
        notes: &mut Vec<String>,
    ) -> Result<Self, TableReadError> {
        let mut parser = TimeParser::new(options)?;
        let is_typed =
            matches!(columns[..], [InputColumn { kind: ColumnKind::Timestamp { .. } | ColumnKind::Date, .. }]);
        if is_typed {
            notes.extend(check_options(&columns[0], options)?);
        } else {
            let mut rows = RowScan::new(file, columns.clone());
            while let Some(number) = rows.advance()? {
                if let Ok(text) = joined_text(&rows) {
                    parser.observe(number, &text);
                }
            }
            notes.extend(parser.settle()?);
        }
        Ok(Self { rows: RowScan::new(file, columns), parser, is_typed })
    }

    /// Returns the time of the current row.
    pub(super) fn time(&self) -> Result<i64, String> {
        match self.rows.cells().next().flatten().filter(|_| self.is_typed) {
            Some(cell @ ParquetCell::Instant(nanos)) => in_range(*nanos, cell),
            Some(cell @ (ParquetCell::LocalTime(nanos) | ParquetCell::Date(nanos))) => {
                self.parser.local_nanos(in_range(*nanos, cell)?)
            }
            _ => self.parser.parse(&joined_text(&self.rows)?),
        }
    }
}

/// Refuses the flags that a column of timestamps or dates has no use for. Returns a note if it lacks a time zone.
fn check_options(column: &InputColumn, options: &TimeOptions) -> Result<Option<String>, TableReadError> {
    let label = &column.label;
    let is_utc = matches!(column.kind, ColumnKind::Timestamp { is_utc: true, .. });
    let flags = [
        ("--time-format", options.format.is_some()),
        ("--precision", options.unit_nanos.is_some()),
        ("--date-order", options.date_order.is_some()),
        ("--time-zone", is_utc && options.zone.is_some()),
        ("--ambiguous-time", is_utc && options.ambiguous.is_some()),
    ];
    if let Some((flag, _)) = flags.into_iter().find(|(_, is_set)| *is_set) {
        let zone = if is_utc { " in UTC" } else { "" };
        let message = format!("{flag} does not apply to column {label:?}, which holds timestamps{zone}");
        return Err(TableReadError::refused(message, format!("leave out {flag}")));
    }
    let assumes_utc = !is_utc && options.zone.is_none();
    Ok(assumes_utc.then(|| format!("column {label:?} has no time zone and is read as UTC; --time-zone names another")))
}

fn joined_text(rows: &RowScan) -> Result<String, String> {
    let parts: Vec<_> = rows.cells().map(|cell| cell.ok_or("the time is null")?.text()).collect::<Result<_, _>>()?;
    Ok(Vec::from_iter(parts.iter().map(|part| part.trim())).join(" "))
}

fn in_range(nanos: i128, cell: &ParquetCell) -> Result<i64, String> {
    match i64::try_from(nanos).map(Timestamp::new) {
        Ok(Ok(time)) => Ok(time.nanos()),
        _ => Err(format!("the time {} is outside {} to {}", cell.text()?, Timestamp::MIN, Timestamp::END)),
    }
}
