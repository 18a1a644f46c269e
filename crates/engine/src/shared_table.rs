//! Checks tables that series of several measurements share, and finds the columns of their fields. The work for each
//! series is a few lookups by number. Fields are looked up once for each layout.
//!
//! A shared table makes no column. If a value needs one, its sender is asked for keys, as for a wrong number.

use std::collections::BTreeMap;

use meridian_frame::{Field, Table, series_check_after, shared_series_check};
use meridian_types::SeriesNumber;

use crate::Engine;
use crate::database::{Measurement, Measurements};
use crate::field_column::FieldColumn;
use crate::index::series_list::SeriesList;
use crate::write::WriteRefused;

/// The places to which the rows of a shared table go.
#[derive(Debug)]
pub(crate) struct SharedTargets {
    /// Index of the measurement of each run, with the index of its layout in `columns`.
    pub(crate) runs: Vec<(usize, usize)>,
    /// Column number of each field, for each layout in the order of their first runs. `None` if no column takes the
    /// field, and then those runs have no value of it.
    pub(crate) columns: Vec<Vec<Option<u16>>>,
}

impl Engine {
    /// Checks that the numbers of a shared table are of the series that its sender means, and that their measurements
    /// have a column for each value. `all` are those of the frame's database.
    pub(crate) fn check_shared(&self, table: &Table, all: &Measurements) -> Result<SharedTargets, WriteRefused> {
        let indexes = self.measurements_of(table, all)?;
        let mut targets = SharedTargets { runs: Vec::with_capacity(indexes.len()), columns: Vec::new() };
        let mut by_layout = BTreeMap::new();
        for (run, index) in table.runs().iter().zip(indexes) {
            let (layout, lacking) = by_layout.entry(all.summary(index).layout).or_insert_with(|| {
                let columns = self.columns_for(table.fields(), all.at(index));
                let lacking = table.fields().iter().zip(&columns).filter(|(_, column)| column.is_none());
                let lacking: Vec<&Field> = lacking.map(|(field, _)| field).collect();
                targets.columns.push(columns);
                (targets.columns.len() - 1, lacking)
            });
            if lacking.iter().any(|field| run.rows.clone().any(|row| field.get(row).is_some())) {
                return Err(send_keys(run.series.number()));
            }
            targets.runs.push((index, *layout));
        }
        Ok(targets)
    }

    /// Returns the number of the column that takes each field, if the measurement has one.
    fn columns_for(&self, fields: &[Field], measurement: &Measurement) -> Vec<Option<u16>> {
        let number = |(field, column): (&Field, Option<FieldColumn>)| {
            Some(column.filter(|column| column.takes(field.field_type(), self.mixes_numbers))?.number)
        };
        fields.iter().zip(measurement.columns_of(fields)).map(number).collect()
    }

    /// Returns the index of the measurement of each run, if all numbers are right.
    fn measurements_of(&self, table: &Table, all: &Measurements) -> Result<Vec<usize>, WriteRefused> {
        let SeriesList { positions, checks, .. } = &self.series;
        let numbers = || table.runs().iter().filter_map(|run| run.series.number());
        let (mut indexes, mut seen) = (Vec::with_capacity(table.runs().len()), 0);
        for number in numbers() {
            let (position, measurement) = positions.find(number).ok_or_else(|| send_keys(Some(number)))?;
            let index = all.index_of_number(measurement).ok_or_else(|| send_keys(Some(number)))?;
            seen = series_check_after(seen, shared_series_check(all.summary(index).check, checks[position]));
            indexes.push(index);
        }
        match seen == table.numbers_check() {
            true => Ok(indexes),
            false => Err(send_keys(numbers().next())),
        }
    }
}

fn send_keys(number: Option<SeriesNumber>) -> WriteRefused {
    let number = number.expect("a shared table has series, all by number");
    WriteRefused::SendKeys { measurement: String::new(), number }
}
