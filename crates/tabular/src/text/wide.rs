//! Turns a table with a column for each year, date or hour into rows. Each cell of such a column becomes a row, which
//! has the other columns, the label above the cell as `header`, and the cell as `value`.

use super::input::TextInput;
use super::record::{CellKind, Record, RecordSource, SourceEvent, TableHeader};
use crate::mapping::time_column::{has_time_word, is_time_name};
use crate::mapping::{SAMPLE_ROWS, SourceColumn};
use crate::reader::excerpt;
use crate::time::parts::first_month_of;
use crate::time::{is_clock, looks_like_time};
use crate::value::is_digits;
use crate::{DecimalMark, ImportOptions, TableReadError};

const HEADER_LABEL: &str = "header";
const VALUE_LABEL: &str = "value";
/// So many labels that are times are no accident.
const TIMES_MIN: usize = 3;

/// The columns of a table whose labels are times, and the others.
#[derive(Clone)]
pub(super) struct WideLayout {
    labels: Vec<String>,
    /// The index of each column that is labelled with a time, and that time.
    times: Vec<(usize, String)>,
    others: Vec<usize>,
    /// The columns of the rows that are made.
    columns: Vec<SourceColumn>,
}

/// Source of a row for each value of another source.
pub(super) struct WideSource {
    source: Box<dyn RecordSource>,
    layout: WideLayout,
    line: Record,
    /// The index in the layout's `times` of the next cell of `line`.
    next: usize,
}

impl WideLayout {
    /// Returns the layout if `--time-column` names the header, or if only the header has dates. A table with a column
    /// for each hour has a time of its own, so it gets a note instead.
    pub(super) fn find(columns: &[SourceColumn], options: &ImportOptions, notes: &mut Vec<String>) -> Option<Self> {
        let labels = Vec::from_iter(columns.iter().map(|column| &*column.label));
        let dates = dates_among(&labels);
        let has_dates = !dates.is_empty();
        let times = if has_dates { dates } else { clocks_among(&labels) };
        let (first, last) = (excerpt(labels[times.first()?.0]), excerpt(labels[times.last()?.0]));
        let others =
            Vec::from_iter((0..labels.len()).filter(|at| times.binary_search_by_key(at, |time| time.0).is_err()));
        let is_time = |column: &&SourceColumn| {
            column.looks_like_time
                || is_time_name(&column.label)
                || has_time_word(&column.label) && column.sample.has_compact_dates()
        };
        let own_time = others.iter().map(|at| &columns[*at]).find(is_time);
        let is_header = |name: &str| name.eq_ignore_ascii_case(HEADER_LABEL);
        let is_named = options.time.columns.iter().any(|name| is_header(name));
        if labels.iter().any(|label| is_header(label)) || !is_named && !options.time.columns.is_empty() {
            return None;
        }
        if !is_named && (!has_dates || own_time.is_some()) {
            let flag = if has_dates { HEADER_LABEL.to_owned() } else { format!("{},{HEADER_LABEL}", own_time?.label) };
            notes.push(format!("the columns {first} to {last} are fields; --time-column {flag:?} makes a row of each"));
            return None;
        }
        let start = &times[0].1;
        notes.push(format!(
            "each cell of the columns {first} to {last} is a row with the field {VALUE_LABEL:?}, from {start} on"
        ));
        let places = || (0..columns[0].sample.rows()).flat_map(|row| times.iter().map(move |time| (row, time)));
        let kept = others.iter().map(|at| SourceColumn {
            sample: places().take(SAMPLE_ROWS).map(|(row, _)| columns[*at].sample.cell(row)).collect(),
            ..columns[*at].clone()
        });
        let header = SourceColumn {
            label: HEADER_LABEL.to_owned(),
            looks_like_time: has_dates,
            declared: None,
            sample: places().map(|(_, time)| &*time.1).collect(),
        };
        let value = SourceColumn { label: VALUE_LABEL.to_owned(), ..SourceColumn::default() };
        let columns = kept.chain([header, value]).collect();
        Some(Self { labels: labels.into_iter().map(str::to_owned).collect(), times, others, columns })
    }
}

impl WideSource {
    pub(super) fn new(source: Box<dyn RecordSource>, layout: WideLayout) -> Self {
        Self { source, next: layout.times.len(), layout, line: Record::default() }
    }
}

impl RecordSource for WideSource {
    fn next(&mut self, record: &mut Record) -> Result<Option<SourceEvent>, TableReadError> {
        loop {
            while let Some((at, time)) = self.layout.times.get(self.next) {
                self.next += 1;
                let Some(value) = self.line.value(*at).filter(|cell| !cell.0.is_empty()) else { continue };
                record.line = self.line.line;
                record.text.clear();
                record.cells.clear();
                let others = self.layout.others.iter().map(|at| self.line.value(*at).unwrap_or_default());
                for (at, (text, kind)) in others.chain([(&**time, CellKind::Bare), value]).enumerate() {
                    // Some writers put quotes around every cell, and end each line with an empty one.
                    record.set(at, text, if text.is_empty() { CellKind::Bare } else { kind });
                }
                return Ok(Some(SourceEvent::Row));
            }
            match self.source.next(&mut self.line)? {
                Some(SourceEvent::Row) => self.next = 0,
                Some(SourceEvent::Header(header)) => {
                    if !header.columns.iter().map(|column| &column.label).eq(&self.layout.labels) {
                        let message = format!("line {} begins a second table", self.line.line);
                        return Err(TableReadError::refused(message, "put each table into a file of its own"));
                    }
                    return Ok(Some(SourceEvent::Header(TableHeader {
                        columns: self.layout.columns.clone(),
                        ..header
                    })));
                }
                other => {
                    record.clone_from(&self.line);
                    return Ok(other);
                }
            }
        }
    }

    fn restart(&self, input: TextInput) -> Box<dyn RecordSource> {
        Box::new(Self::new(self.source.restart(input), self.layout.clone()))
    }

    fn notes(&self) -> Vec<String> {
        self.source.notes()
    }

    fn usual_mark(&self) -> Option<DecimalMark> {
        self.source.usual_mark()
    }
}

/// Returns the labels that are years in their order, months, quarters or dates, each with its first day. Returns none
/// if they are few.
pub(super) fn dates_among(labels: &[&str]) -> Vec<(usize, String)> {
    let date_of = |label: &str| {
        // The World Bank writes `1960 [YR1960]`.
        let label = label.split(" [").next().unwrap_or(label).trim();
        match first_month_of(label) {
            _ if is_digits(label) => {
                (label.len() == 4 && ("1700".."2200").contains(&label)).then(|| format!("{label}-01-01"))
            }
            Some((year, month)) if !label.contains('.') => Some(format!("{year}-{month:02}-01")),
            _ => looks_like_time(label).then(|| label.to_owned()),
        }
    };
    let dates = Vec::from_iter(labels.iter().enumerate().filter_map(|(at, label)| Some((at, date_of(label)?))));
    // Wavelengths and sizes reach beyond the years.
    let numbers = Vec::from_iter(labels.iter().filter(|label| label.parse::<f64>().is_ok()));
    let are_years = numbers.iter().all(|label| date_of(label).is_some())
        && (numbers.is_sorted_by(|a, b| a < b) || numbers.is_sorted_by(|a, b| a > b));
    if are_years && dates.len() >= TIMES_MIN { dates } else { Vec::new() }
}

/// Returns the labels that are times of day, intervals, the 24 hours as in `H1`, or the 48 half hours. Returns none if
/// they are few.
fn clocks_among(labels: &[&str]) -> Vec<(usize, String)> {
    let starts = labels.iter().map(|label| label.split(['-', '–']).next().unwrap_or(label).trim()).enumerate();
    let clocks = Vec::from_iter(starts.filter(|(_, start)| is_clock(start)).map(|(at, start)| (at, start.to_owned())));
    if clocks.len() >= TIMES_MIN {
        return clocks;
    }
    let hours = Vec::from_iter(labels.iter().enumerate().filter_map(|(at, label)| {
        let label = label.to_ascii_lowercase();
        let number = ["hour", "period", "hr", "he", "hh", "h"]
            .iter()
            .find_map(|word| label.strip_prefix(word))
            .unwrap_or(&label);
        Some((at, number.trim_start_matches([' ', '_']).parse::<u8>().ok()?))
    }));
    let mut days = [(0..24, 60), (1..25, 60), (0..48, 30), (1..49, 30)].into_iter();
    let Some((_, minutes)) = days.find(|day| day.0.clone().eq(hours.iter().map(|hour| hour.1))) else {
        return Vec::new();
    };
    let clock = |minutes: u32| format!("{:02}:{:02}", minutes / 60, minutes % 60);
    hours.into_iter().map(|(at, number)| (at, clock(minutes * u32::from(number)))).collect()
}
