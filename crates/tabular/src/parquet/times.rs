//! Reads the time of each row. Timestamps and dates are converted directly. Text and numbers are parsed as in CSV,
//! after a pass over their columns has settled the spelling.

use std::borrow::Cow;
use std::sync::Arc;

use meridian_types::{FieldType, Timestamp};

use super::cell::ParquetCell;
use super::columns::{ColumnKind, InputColumn};
use super::scan::RowScan;
use super::source::ParquetFile;
use crate::mapping::time_column::is_time_name;
use crate::mapping::{ColumnSample, SAMPLE_ROWS, TimeLayout};
use crate::series_times::hash_cells;
use crate::time::{ClockChanges, ParsedTime, TimeParser, looks_like_time};
use crate::{ColumnMapping, ColumnRole, ImportOptions, TableReadError, TimeOptions};

/// Smallest number that looks like a time: the seconds from 1970 to 1973.
const EPOCH_NUMBER_MIN: f64 = 1e8;

/// True for a column of timestamps or dates, and for one of text whose first value is a date. Under the name of a
/// time, a large number counts too.
pub(super) fn holds_times(file: &Arc<ParquetFile>, column: &InputColumn) -> Result<bool, TableReadError> {
    let takes_numbers = is_time_name(&column.label);
    let is_number = !matches!(column.kind.field_type(), FieldType::Str | FieldType::Bool);
    if !(column.kind == ColumnKind::Text || is_number && takes_numbers) {
        return Ok(matches!(column.kind, ColumnKind::Timestamp { .. } | ColumnKind::Date));
    }
    let mut rows = RowScan::new(file, vec![column.clone()]);
    while rows.advance()?.is_some_and(|number| number <= SAMPLE_ROWS as u64) {
        if let Some(cell) = rows.cells().next().flatten() {
            let text = cell.text().unwrap_or_default();
            let is_epoch = takes_numbers && text.parse().is_ok_and(|number: f64| number >= EPOCH_NUMBER_MIN);
            return Ok(is_epoch || looks_like_time(&text));
        }
    }
    Ok(false)
}

/// Returns the first cells of a column. One that cannot be read has none, and is refused later if it is needed.
pub(super) fn sample_of(file: &Arc<ParquetFile>, column: &InputColumn) -> ColumnSample {
    let mut rows = RowScan::new(file, vec![column.clone()]);
    let mut cells = Vec::new();
    let has_text = !matches!(column.kind, ColumnKind::Unsupported(_) | ColumnKind::Binary | ColumnKind::Null);
    while has_text && cells.len() < SAMPLE_ROWS && rows.advance().is_ok_and(|row| row.is_some()) {
        cells.extend(texts(&rows).map(Cow::into_owned));
    }
    cells.iter().map(String::as_str).collect()
}

/// A cursor over the columns that make the time.
pub(super) struct TimeScan {
    rows: RowScan,
    /// The tags, if the order of the rows of a series may decide a time.
    tags: RowScan,
    layout: TimeLayout,
    parser: TimeParser,
    clock_changes: ClockChanges,
    /// True for a single column of timestamps or dates.
    is_typed: bool,
}

impl TimeScan {
    /// Adds to the notes of `mapping` what it has assumed.
    pub(super) fn open(
        file: &Arc<ParquetFile>,
        all: &[InputColumn],
        options: &ImportOptions,
        mapping: &mut ColumnMapping,
    ) -> Result<Self, TableReadError> {
        let layout = mapping.time_layout.clone();
        let columns = Vec::from_iter(mapping.time_columns.iter().chain(&layout.zone_column).map(|at| all[*at].clone()));
        let time = TimeOptions { zone: options.time.zone.clone().or(layout.offset.clone()), ..options.time.clone() };
        let is_typed =
            matches!(columns[..], [InputColumn { kind: ColumnKind::Timestamp { .. } | ColumnKind::Date, .. }]);
        let mut scan = Self {
            rows: RowScan::new(file, columns.clone()),
            tags: RowScan::new(file, Vec::new()),
            layout,
            parser: TimeParser::new(&time)?,
            clock_changes: ClockChanges::new(options),
            is_typed,
        };
        scan.parser.prefer_order(scan.layout.date_order);
        if is_typed {
            mapping.notes.extend(check_options(&columns[0], &time)?);
        } else {
            while let Some(number) = scan.rows.advance()? {
                scan.parser.observe(number, &scan.text());
            }
            mapping.notes.extend(scan.parser.settle()?);
        }
        if scan.parser.may_meet_clock_changes() || is_typed && time.zone.is_some() {
            let is_key = |at: &usize| matches!(mapping.columns[*at].role, ColumnRole::Tag | ColumnRole::Measurement);
            scan.tags = RowScan::new(file, (0..all.len()).filter(is_key).map(|at| all[at].clone()).collect());
            scan.rewind();
            while let Some(number) = scan.advance()? {
                if let Ok(time) = scan.parsed() {
                    scan.clock_changes.observe(number, scan.series(), &time, true);
                }
            }
            mapping.notes.extend(scan.clock_changes.settle()?);
        }
        scan.rewind();
        Ok(scan)
    }

    pub(super) fn rewind(&mut self) {
        self.rows.rewind();
        self.tags.rewind();
        self.clock_changes.rewind();
    }

    /// Moves to the next row, and returns its number.
    pub(super) fn advance(&mut self) -> Result<Option<u64>, TableReadError> {
        self.tags.advance()?;
        Ok(self.rows.advance()?)
    }

    /// Returns the time of the current row, or `None` if it is skipped for a change of the clocks.
    pub(super) fn time(&mut self, number: u64) -> Result<Option<i64>, String> {
        match self.parsed()? {
            ParsedTime::Exact(nanos) => Ok(Some(nanos)),
            ParsedTime::Ambiguous(time) => self.clock_changes.resolve(number, self.series(), &time),
        }
    }

    fn parsed(&self) -> Result<ParsedTime, String> {
        match self.rows.cells().next().flatten().filter(|_| self.is_typed) {
            Some(cell @ ParquetCell::Instant(nanos)) => in_range(*nanos, cell).map(ParsedTime::Exact),
            Some(cell @ (ParquetCell::LocalTime(nanos) | ParquetCell::Date(nanos))) => {
                self.parser.parse_local(in_range(*nanos, cell)?)
            }
            _ if self.rows.cells().any(|cell| cell.is_none()) => Err("the time is null".to_owned()),
            _ => self.parser.parse(&self.text()),
        }
    }

    fn text(&self) -> String {
        let mut text = String::new();
        self.layout.join(Vec::from_iter(texts(&self.rows)).iter().map(|cell| &**cell), &mut text);
        text
    }

    fn series(&self) -> u64 {
        hash_cells(Vec::from_iter(texts(&self.tags)).iter().map(|cell| &**cell))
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

/// Returns the cells of the current row. One that is null or no text is empty.
fn texts(rows: &RowScan) -> impl Iterator<Item = Cow<'_, str>> {
    rows.cells().map(|cell| cell.and_then(|cell| cell.text().ok()).unwrap_or_default())
}

fn in_range(nanos: i128, cell: &ParquetCell) -> Result<i64, String> {
    match i64::try_from(nanos).map(Timestamp::new) {
        Ok(Ok(time)) => Ok(time.nanos()),
        _ => Err(format!("the time {} is outside {} to {}", cell.text()?, Timestamp::MIN, Timestamp::END)),
    }
}
