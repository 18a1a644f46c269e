//! Collects the rows of one table of a frame, and writes them series by series.

use std::collections::BTreeMap;

use meridian_types::{FieldType, SeriesKey, Timestamp, ValueRef, limits};
use smallvec::SmallVec;
use smol_str::SmolStr;

use crate::builder::{PushError, check_name};
use crate::column::{Column, List};
use crate::size::{HEADER_BYTES, TableSize};
use crate::write::{self, FIELDS_INLINE, Selection};
use crate::{Field, SeriesRef, replaced, series_check_of_all};

/// Rows of one table, in the order in which they were added.
#[derive(Debug)]
pub(crate) struct TableBuilder {
    measurement: SmolStr,
    pub(crate) size: TableSize,
    series: List<Member>,
    pub(crate) by_key: BTreeMap<SeriesKey, usize>,
    fields: Vec<Field>,
    /// Indexes of `fields`, sorted by name.
    by_name: SmallVec<u16, FIELDS_INLINE>,
    series_of_rows: List<usize>,
    times: List<i64>,
}

/// One series of a table. Has no rows until the first one is accepted.
#[derive(Debug)]
struct Member {
    series: SeriesRef,
    check: u32,
    rows: usize,
    /// Time of the last row.
    last: i64,
    /// True if each row is later than the one before.
    rises: bool,
}

impl TableBuilder {
    pub(crate) fn new(measurement: &str) -> Self {
        Self {
            measurement: measurement.into(),
            size: TableSize::new(measurement),
            series: List::new(),
            by_key: BTreeMap::new(),
            fields: Vec::new(),
            by_name: SmallVec::new(),
            series_of_rows: List::new(),
            times: List::new(),
        }
    }

    /// True if there is no row yet.
    pub(crate) fn is_empty(&self) -> bool {
        self.times.is_empty()
    }

    /// Adds a series without rows, and returns its index.
    pub(crate) fn add_series(&mut self, series: SeriesRef, check: u32) -> usize {
        self.series.push(Member { series, check, rows: 0, last: i64::MIN, rises: true });
        self.series.len() - 1
    }

    /// Finds the index of each field of a row in `self.fields`. New fields get the next free indexes.
    pub(crate) fn find_slots(&self, row: &[(&str, ValueRef<'_>)], slots: &mut Vec<usize>) -> Result<(), PushError> {
        if row.is_empty() {
            return Err(PushError::NoField);
        }
        let mut new = SmallVec::<&str, FIELDS_INLINE>::new();
        for (i, (name, value)) in row.iter().enumerate() {
            if let Some(slot) = self.slot(i, name) {
                let (earlier, seen) = (self.fields[slot].field_type(), value.field_type());
                if earlier != seen {
                    let (measurement, field) = (self.measurement.to_string(), (*name).to_owned());
                    return Err(PushError::Type { measurement, field, earlier, seen });
                }
                slots.push(slot);
                continue;
            }
            check_name("field", name)?;
            slots.push(self.fields.len() + new.len());
            new.push(name);
        }
        new.sort_unstable();
        if let Some(pair) = new.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(PushError::FieldTwice(pair[0].to_owned()));
        }
        let fields = self.fields.len() + new.len();
        if fields > limits::FIELDS_MAX {
            return Err(PushError::TooManyFields { measurement: self.measurement.to_string(), fields });
        }
        match slot_given_twice(slots) {
            Some(slot) => Err(PushError::FieldTwice(self.fields[slot].name.to_string())),
            None => Ok(()),
        }
    }

    /// Finds the index of a field. Tries `i` first for the `i`th field of a row, because rows of one measurement mostly
    /// name the same fields in the same order.
    fn slot(&self, i: usize, name: &str) -> Option<usize> {
        if self.fields.get(i).is_some_and(|field| field.name == name) {
            return Some(i);
        }
        self.rank(name).ok().map(|rank| self.by_name[rank].into())
    }

    /// Returns the position of a field in `by_name`, or else the position at which it belongs.
    fn rank(&self, name: &str) -> Result<usize, usize> {
        self.by_name.binary_search_by(|slot| self.fields[usize::from(*slot)].name.as_str().cmp(name))
    }

    /// Returns the size that the table would have with one more row, without the values of that row.
    #[inline]
    pub(crate) fn size_with_row(&self, series: usize) -> TableSize {
        let mut size = self.size;
        size.add_row();
        let member = &self.series[series];
        if member.rows == 0 {
            size.add_series(&member.series);
        }
        size
    }

    /// Adds the values of a row to a size, and the fields that the table lacks.
    pub(crate) fn add_to_size(&self, size: &mut TableSize, row: &[(&str, ValueRef<'_>)], slots: &[usize]) {
        for ((name, value), slot) in row.iter().zip(slots) {
            if *slot >= self.fields.len() {
                size.add_field(name);
            }
            size.add_value(*value);
        }
    }

    /// Checks that a frame with this row alone fits into a proposal.
    pub(crate) fn check_alone(&self, series: usize, fields: &[(&str, ValueRef<'_>)]) -> Result<(), PushError> {
        let mut alone = TableSize::new(&self.measurement);
        alone.add_series(&self.series[series].series);
        alone.add_row();
        for (name, value) in fields {
            alone.add_field(name);
            alone.add_value(*value);
        }
        let bytes = HEADER_BYTES + alone.total();
        if bytes > limits::PROPOSAL_BYTES_MAX { Err(PushError::RowTooLarge(bytes)) } else { Ok(()) }
    }

    /// Adds a row whose `slots` [`TableBuilder::find_slots`] has found.
    #[inline]
    pub(crate) fn push(&mut self, series: usize, time: Timestamp, fields: &[(&str, ValueRef<'_>)], slots: &[usize]) {
        let row = self.times.len();
        if row == 0 {
            self.fields.reserve_exact(fields.len());
        }
        for ((name, value), slot) in fields.iter().zip(slots) {
            if *slot == self.fields.len() {
                self.add_field(name, value.field_type());
            }
            self.fields[*slot].values.push(row, *value).expect("types were compared before anything was changed");
        }
        let member = &mut self.series[series];
        member.rows += 1;
        member.rises &= time.nanos() > member.last;
        member.last = time.nanos();
        self.series_of_rows.push(series);
        self.times.push(time.nanos());
    }

    fn add_field(&mut self, name: &str, field_type: FieldType) {
        let (Ok(rank) | Err(rank)) = self.rank(name);
        self.by_name.insert(rank, self.fields.len() as u16); // below FIELDS_MAX
        self.fields.push(Field { name: name.into(), values: Column::new(field_type) });
    }

    pub(crate) fn replaced(&self) -> usize {
        if self.series.iter().all(|member| member.rises) {
            return 0;
        }
        let rows = self.series_of_rows.iter().zip(&self.times).enumerate();
        let rows = rows.filter(|(_, (series, _))| !self.series[**series].rises);
        replaced::count(rows.map(|(row, (series, time))| (*series, *time, row)).collect(), &self.fields)
    }

    /// Returns the series in the order in which they are written: those by key, then those by number.
    pub(crate) fn order(&self) -> List<usize> {
        let with_rows = || (0..self.series.len()).filter(|series| self.series[*series].rows > 0);
        let is_keyed = |series: &usize| self.series[*series].series.number().is_none();
        with_rows().filter(is_keyed).chain(with_rows().filter(|series| !is_keyed(series))).collect()
    }

    /// Sorts the rows by series, with a counting sort. Returns `None` if they are in this order already.
    fn rows_by(&self, order: &[usize]) -> Option<Vec<u32>> {
        if self.series_of_rows.is_sorted() && order.is_sorted() {
            return None;
        }
        let mut next_place = vec![0; self.series.len()];
        let mut sum = 0;
        for series in order {
            next_place[*series] = sum;
            sum += self.series[*series].rows;
        }
        let mut rows = vec![0; self.times.len()];
        let mut is_sorted = true;
        for (row, series) in self.series_of_rows.iter().enumerate() {
            is_sorted &= next_place[*series] == row;
            rows[next_place[*series]] = row as u32; // a frame has at most REQUEST_POINTS_MAX rows
            next_place[*series] += 1;
        }
        (!is_sorted).then_some(rows)
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        let order = self.order();
        let members = || order.iter().map(|series| &self.series[*series]);
        let numbered = members().filter(|member| member.series.number().is_some());
        let selection = Selection {
            measurement: &self.measurement,
            runs: members().map(|member| (&member.series, member.rows)).collect(),
            check: series_check_of_all(numbered.map(|member| member.check)),
            rows: self.rows_by(&order),
            times: &self.times,
            fields: self.by_name.iter().map(|slot| &self.fields[usize::from(*slot)]).collect(),
        };
        write::write_table(out, &selection);
    }
}

fn slot_given_twice(slots: &[usize]) -> Option<usize> {
    if slots.is_sorted_by(|a, b| a < b) {
        return None;
    }
    let mut sorted = slots.to_vec();
    sorted.sort_unstable();
    sorted.windows(2).find(|pair| pair[0] == pair[1]).map(|pair| pair[0])
}
