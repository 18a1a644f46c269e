//! Package `contrib/tomhollingworth/events`: the time from each row to the next.

use std::sync::Arc;

use meridian_language::{Kind, Name, Result, Scalar, nanos_between};

use super::running::check_ascending;
use super::{Arguments, Builtin, piped};
use crate::evaluate::Machine;
use crate::fold::{keys_beside, times};
use crate::steps::TableStep;
use crate::table::{Column, Table};
use crate::value::Value;

const NAME: &str = "events.duration";

pub(super) const FUNCTIONS: &[Builtin] = &[Builtin {
    name: "duration",
    parameters: &["<tables", "unit?", "timeColumn?", "columnName?", "stopColumn?", "stop?"],
    run: duration,
}];

fn duration(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let unit = i128::from(arguments.unit("unit")?);
    let time_column = arguments.text_or("timeColumn", "_time")?;
    let name = arguments.text_or("columnName", "duration")?;
    let stop_column = arguments.text_or("stopColumn", "_stop")?;
    let stop = arguments.get("stop").map(|_| arguments.time("stop", machine.now)).transpose()?;
    let keeps_order = &*name != "_time";
    // The newest row of a table waits for the one behind it.
    let step = TableStep::stateful(NAME, move |waiting: &mut Table, mut table, progress| {
        if waiting.rows > 0 {
            waiting.append(&table, &mut progress.held.scratch())?;
            table = std::mem::take(waiting);
        }
        let mut borders = times(NAME, &time_column, &table)?;
        borders.windows(2).try_for_each(|pair| check_ascending(NAME, Some(pair[0]), pair[1]))?;
        if let Some(last) = table.rows.checked_sub(1) {
            let newest = table.take(&[last]);
            if progress.is_last {
                borders.push(stop.map_or_else(|| stop_of(&newest, &stop_column), Ok)?);
            } else {
                progress.held.set(newest.bytes())?;
                *waiting = newest;
                table = table.slice(0..last);
            }
        }
        let units = borders.windows(2).map(|pair| nanos_between(pair[0], pair[1]) / unit);
        let units = units.map(|units| Scalar::Int(units.clamp(i64::MIN.into(), i64::MAX.into()) as i64));
        keys_beside(NAME, &name, &table)?;
        table.set(Column::each(Arc::clone(&name), Kind::Int, units.collect()));
        Ok(Some(table))
    });
    piped(machine, arguments, TableStep { keeps_order, ..step })
}

/// Returns the time in a column of a table with one row.
fn stop_of(row: &Table, column: &Name) -> Result<i64> {
    Ok(times(NAME, column, row)?[0])
}
