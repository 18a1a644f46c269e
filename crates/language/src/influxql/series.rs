//! Computes the rows of one group of an answer: functions over its rows or windows, values for windows without rows,
//! and functions over the series that they make.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use super::functions::{Function, Point, integral};
use super::math;
use super::prepare::{Call, Node, Prepared};
use super::syntax::Fill;
use crate::budget::Budget;
use crate::fault::Result;
use crate::scalar::{Kind, Scalar};
use crate::span::{Windows, nanos_between};

/// Limit on the windows of one group.
const WINDOWS_MAX: usize = 1_000_000;

/// A row of the source: its time, and the values of the columns that are used.
pub(crate) type Row = (i64, Vec<Scalar>);

/// Time and windows of a `SELECT`.
#[derive(Clone, Debug)]
pub(crate) struct Frame {
    /// Start of the range, if there is one.
    pub(crate) start: Option<i64>,
    /// End of the range. Without one, windows end at the time of the query.
    pub(crate) end: i64,
    pub(crate) windows: Option<Windows>,
    pub(crate) fill: Fill,
    pub(crate) descending: bool,
}

impl Frame {
    /// Returns start and end of the range with the windows that a transformation needs before its first value. These
    /// come last in time if the answer is descending.
    pub(crate) fn with_ahead(&self, ahead: usize) -> (Option<i64>, i64) {
        let every = self.windows.as_ref().map_or(0, |windows| windows.every.nanos);
        let more = every.saturating_mul(ahead as i64);
        match self.descending {
            true => (self.start, self.end.saturating_add(more)),
            false => (self.start.map(|start| start.saturating_sub(more)), self.end),
        }
    }
}

/// Rows of a group.
#[derive(Debug)]
pub(crate) enum Group<'r> {
    /// The rows themselves.
    Rows(&'r [Row]),
    /// For each call its values: one for each window, or one alone.
    Called(Vec<Vec<(i64, Scalar)>>),
}

/// A value of a column, and the row of the source that it comes from.
type Cell = (i64, Scalar, Option<usize>);

/// The values of a column in the order of the answer.
enum Column {
    Constant(Scalar),
    Cells(Vec<(i64, Scalar)>),
}

impl Column {
    fn len(&self) -> usize {
        if let Self::Cells(cells) = self { cells.len() } else { 0 }
    }
}

/// Returns the rows of the answer, each of which begins with its time.
pub(crate) fn rows(prepared: &Prepared, frame: &Frame, group: &Group<'_>, budget: &Budget) -> Result<Vec<Vec<Scalar>>> {
    let is_alone = matches!(&prepared.calls[..], [call] if call.function.is_selector());
    let (mut calls, mut held) = (Vec::new(), budget.clone());
    for (number, call) in prepared.calls.iter().enumerate() {
        let cells = match group {
            Group::Rows(rows) => called(call, frame, rows, is_alone)?,
            Group::Called(series) => series[number].iter().map(|(time, value)| (*time, value.clone(), None)).collect(),
        };
        let cells = filled(call, frame, cells)?;
        held.hold_values(cells.len())?;
        calls.push(in_order(frame, cells));
    }
    let (computed, mut held) = (ColumnEvaluator { prepared, frame, group, calls }, budget.clone());
    let mut columns = Vec::new();
    for node in &prepared.columns {
        let column = computed.column(node, budget)?;
        held.hold_values(column.len())?;
        columns.push(column);
    }
    joined(frame.descending, &columns, budget.clone())
}

/// Computes a row of the answer from a row of the source.
pub(crate) fn raw_row(prepared: &Prepared, (time, mut values): Row) -> Vec<Scalar> {
    fn value(node: &Node, values: &[Scalar]) -> Scalar {
        match node {
            Node::Literal(literal) => literal.clone(),
            Node::Input(input) => values[*input].clone(),
            Node::Math(first, others) => others.iter().fold(value(first, values), |left, (operator, other)| {
                math::apply(*operator, &left, &value(other, values))
            }),
            Node::OfOne(name, inner) => math::function(name)
                .map_or(Scalar::Null, |function| math::of_one(name, function, &value(inner, values))),
            Node::Call(_) | Node::Transformed(..) => Scalar::Null,
        }
    }
    let is_as_read = |(at, node): (usize, &Node)| matches!(node, Node::Input(input) if *input == at);
    if prepared.columns.len() == values.len() && prepared.columns.iter().enumerate().all(is_as_read) {
        values.insert(0, Scalar::Time(time));
        return values;
    }
    std::iter::once(Scalar::Time(time)).chain(prepared.columns.iter().map(|node| value(node, &values))).collect()
}

/// Returns the window of a time, as the time of its row and its end.
fn window(frame: &Frame, time: i64) -> (i64, i64) {
    match &frame.windows {
        Some(windows) => {
            let start = windows.start_of(time);
            (start, windows.next(start))
        }
        None => (frame.start.unwrap_or(0), i64::MAX),
    }
}

/// Applies a function to the rows of each window.
fn called(call: &Call, frame: &Frame, rows: &[Row], is_alone: bool) -> Result<Vec<Cell>> {
    let (start, end) = frame.with_ahead(call.ahead);
    let is_inside = |time: i64| frame.windows.is_none() || start.is_none_or(|start| time >= start) && time < end;
    let values = rows.iter().enumerate();
    let values = values.filter(|(_, (time, values))| !values[call.input].is_null() && is_inside(*time));
    let mut points: Vec<_> =
        values.map(|(row, (time, values))| Point { time: *time, value: values[call.input].clone(), row }).collect();
    points.sort_by_key(|point| point.time);
    if let Function::Integral(unit) = call.function {
        let areas = integral(&points, unit, &|time| window(frame, time));
        return Ok(areas.into_iter().map(|point| (point.time, point.value, None)).collect());
    }
    let tags = |row: usize| call.tags.iter().map(|tag| rows[row].1[*tag].clone()).collect();
    let mut cells = Vec::new();
    let mut rest = &points[..];
    while let Some(first) = rest.first() {
        let (start, end) = window(frame, first.time);
        let count = rest.partition_point(|point| point.time < end).max(1);
        let keeps_time = call.function.keeps_time() || is_alone && frame.windows.is_none();
        let found = call.function.apply(&rest[..count], &tags)?.into_iter();
        cells.extend(found.map(|point| (if keeps_time { point.time } else { start }, point.value, Some(point.row))));
        rest = &rest[count..];
    }
    Ok(cells)
}

/// Adds the windows without rows.
fn filled(call: &Call, frame: &Frame, cells: Vec<Cell>) -> Result<Vec<Cell>> {
    let Some(windows) = frame.windows.as_ref().filter(|_| frame.fill != Fill::None && call.function.is_filled()) else {
        return Ok(cells);
    };
    let Some((first, ..)) = cells.first() else { return Ok(cells) };
    let (start, end) = frame.with_ahead(call.ahead);
    let start = start.unwrap_or(*first);
    let borders = windows.borders(start, end.max(start.saturating_add(1)), WINDOWS_MAX)?;
    let mut found = cells.into_iter().peekable();
    let mut all = Vec::new();
    for border in &borders[..borders.len() - 1] {
        match found.next_if(|(time, ..)| time <= border) {
            Some(cell) => all.push(cell),
            None => all.push((*border, Scalar::Null, None)),
        }
    }
    Ok(all)
}

fn in_order(frame: &Frame, mut cells: Vec<Cell>) -> Vec<Cell> {
    if frame.descending {
        cells.reverse();
    }
    cells
}

/// True for a window without rows.
fn is_empty(cell: &Cell) -> bool {
    cell.2.is_none() && cell.1.is_null()
}

/// Gives windows without rows their values. `is_count` is true for counts, which are 0 there. Numbers become values of
/// the type that `like` has.
fn fill(fill: &Fill, is_count: bool, like: &Scalar, cells: Vec<Cell>) -> Vec<(i64, Scalar)> {
    let number = |number: f64, like: &Scalar| match like {
        Scalar::Int(_) => Scalar::Int(number as i64),
        Scalar::UInt(_) => Scalar::UInt(number as u64),
        Scalar::Text(_) => Scalar::text(""),
        Scalar::Bool(_) => Scalar::Bool(false),
        _ => Scalar::Float(number),
    };
    match fill {
        Fill::Null | Fill::None => {
            let value = |cell: Cell| if is_count && is_empty(&cell) { Scalar::Int(0) } else { cell.1 };
            cells.into_iter().map(|cell| (cell.0, value(cell))).collect()
        }
        Fill::Number(value) => {
            let value = number(*value, like);
            cells.into_iter().map(|cell| (cell.0, if is_empty(&cell) { value.clone() } else { cell.1 })).collect()
        }
        Fill::Previous => {
            let mut last = Scalar::Null;
            let value = |cell: Cell| {
                if !is_empty(&cell) {
                    last = cell.1;
                }
                (cell.0, last.clone())
            };
            cells.into_iter().map(value).collect()
        }
        Fill::Linear => linear(&cells),
    }
}

/// Puts values without rows on the line between their neighbours.
fn linear(cells: &[Cell]) -> Vec<(i64, Scalar)> {
    let mut before: Option<usize> = None;
    let mut next = 0;
    let mut filled = Vec::new();
    for (at, (time, value, _)) in cells.iter().enumerate() {
        if !is_empty(&cells[at]) {
            before = Some(at);
            filled.push((*time, value.clone()));
            continue;
        }
        next = next.max(at);
        while next < cells.len() && is_empty(&cells[next]) {
            next += 1;
        }
        let between = before.zip(cells.get(next)).and_then(|(before, after)| {
            let (from, to) = (&cells[before], after);
            let share = nanos_between(from.0, *time) as f64 / nanos_between(from.0, to.0) as f64;
            let (low, high) = (from.1.as_float()?, to.1.as_float()?);
            let value = low + (high - low) * share;
            Some(if let Scalar::Int(_) = from.1 { Scalar::Int(value as i64) } else { Scalar::Float(value) })
        });
        filled.push((*time, between.unwrap_or(Scalar::Null)));
    }
    filled
}

/// Returns a value of a column that is there.
fn like(cells: &[Cell]) -> Scalar {
    cells.iter().map(|(_, value, _)| value).find(|value| !value.is_null()).cloned().unwrap_or(Scalar::Null)
}

struct ColumnEvaluator<'a> {
    prepared: &'a Prepared,
    frame: &'a Frame,
    group: &'a Group<'a>,
    calls: Vec<Vec<Cell>>,
}

impl ColumnEvaluator<'_> {
    /// Computes a column. `budget` has counted the operands that wait for it.
    fn column(&self, node: &Node, budget: &Budget) -> Result<Column> {
        budget.check()?;
        Ok(match node {
            Node::Literal(literal) => Column::Constant(literal.clone()),
            Node::Call(number) => {
                let call = &self.prepared.calls[*number];
                let is_count = matches!(call.function, Function::Count | Function::CountDistinct);
                let cells = self.calls[*number].clone();
                if cells.is_empty() && (is_count || call.kind != Kind::Null) {
                    return Ok(Column::Cells(self.without_rows(call)));
                }
                Column::Cells(fill(&self.frame.fill, is_count, &like(&cells), cells))
            }
            Node::Input(input) => Column::Cells(self.input(*input)),
            Node::Transformed(transformation, inner) => match self.column(inner, budget)? {
                Column::Cells(cells) => Column::Cells(transformation.apply(cells)?),
                constant => constant,
            },
            Node::OfOne(name, inner) => {
                let apply =
                    |value: &Scalar| math::function(name).map_or(Scalar::Null, |f| math::of_one(name, f, value));
                match self.column(inner, budget)? {
                    Column::Constant(value) => Column::Constant(apply(&value)),
                    Column::Cells(cells) => {
                        Column::Cells(cells.into_iter().map(|(time, value)| (time, apply(&value))).collect())
                    }
                }
            }
            Node::Math(first, others) => {
                others.iter().try_fold(self.column(first, budget)?, |left, (operator, other)| -> Result<Column> {
                    let mut budget = budget.clone();
                    budget.hold_values(left.len())?;
                    let right = self.column(other, &budget)?;
                    Ok(combined(self.frame.descending, left, right, |a, b| math::apply(*operator, a, b)))
                })?
            }
        })
    }

    /// Returns the values of a function over a column that the group lacks: the number of `fill`, in the windows that
    /// another function has.
    fn without_rows(&self, call: &Call) -> Vec<(i64, Scalar)> {
        let Fill::Number(number) = self.frame.fill else { return Vec::new() };
        let all = self.prepared.calls.iter().zip(&self.calls);
        let others =
            all.filter(|(other, cells)| other.ahead == call.ahead && !cells.is_empty()).map(|(_, cells)| cells);
        let value = match call.kind {
            _ if matches!(call.function, Function::Count | Function::CountDistinct) => Scalar::Int(number as i64),
            Kind::Int | Kind::UInt if call.function.keeps_integers() => Scalar::Int(number as i64),
            _ => Scalar::Float(number),
        };
        others.take(1).flatten().map(|(time, ..)| (*time, value.clone())).collect()
    }

    /// Returns a column of the source: all its values, or those in the rows that the selector has taken.
    fn input(&self, input: usize) -> Vec<(i64, Scalar)> {
        let Group::Rows(rows) = self.group else { return Vec::new() };
        let value = |row: usize| rows[row].1[input].clone();
        if let Some(cells) = self.calls.first() {
            let companions = cells.iter().map(|(time, _, row)| (*time, row.map_or(Scalar::Null, value), *row));
            // There is no line between the rows that a selector takes.
            let fill_with = if self.frame.fill == Fill::Linear { &Fill::Null } else { &self.frame.fill };
            return fill(fill_with, false, &Scalar::Float(0.0), companions.collect());
        }
        let mut cells: Vec<_> = (0..rows.len()).map(|row| (rows[row].0, value(row))).collect();
        cells.sort_by_key(|(time, _)| *time);
        if self.frame.descending {
            cells.reverse();
        }
        cells
    }
}

/// Position of a cell: its time in the order of the answer, and how many cells of that time come before.
type Place = (i64, usize);

fn by_place(descending: bool, cells: &[(i64, Scalar)]) -> BTreeMap<Place, &Scalar> {
    let mut last = None;
    let mut same = 0;
    cells
        .iter()
        .map(|(time, value)| {
            same = if last == Some(*time) { same + 1 } else { 0 };
            last = Some(*time);
            ((if descending { !*time } else { *time }, same), value)
        })
        .collect()
}

/// Combines two columns. Where one of them has no value, the result has none.
fn combined(descending: bool, left: Column, right: Column, apply: impl Fn(&Scalar, &Scalar) -> Scalar) -> Column {
    match (left, right) {
        (Column::Constant(a), Column::Constant(b)) => Column::Constant(apply(&a, &b)),
        (Column::Cells(cells), Column::Constant(b)) => {
            Column::Cells(cells.into_iter().map(|(time, a)| (time, apply(&a, &b))).collect())
        }
        (Column::Constant(a), Column::Cells(cells)) => {
            Column::Cells(cells.into_iter().map(|(time, b)| (time, apply(&a, &b))).collect())
        }
        (Column::Cells(a), Column::Cells(b)) => {
            let (a, b) = (by_place(descending, &a), by_place(descending, &b));
            let places: std::collections::BTreeSet<_> = a.keys().chain(b.keys()).copied().collect();
            let value = |place: Place| {
                let time = if descending { !place.0 } else { place.0 };
                (time, apply(a.get(&place).unwrap_or(&&Scalar::Null), b.get(&place).unwrap_or(&&Scalar::Null)))
            };
            Column::Cells(places.into_iter().map(value).collect())
        }
    }
}

/// Puts the columns side by side, by time.
fn joined(descending: bool, columns: &[Column], mut budget: Budget) -> Result<Vec<Vec<Scalar>>> {
    let mut new_row = |time: i64| {
        let mut row = vec![Scalar::Null; columns.len() + 1];
        row[0] = Scalar::Time(time);
        budget.hold_values(row.len()).map(|()| row)
    };
    let filled = || {
        columns.iter().enumerate().filter_map(|(number, column)| match column {
            Column::Cells(cells) => Some((number + 1, cells)),
            Column::Constant(_) => None,
        })
    };
    // Mostly all columns have the same times, in the order of the answer.
    let Some((_, first)) = filled().next() else { return Ok(Vec::new()) };
    let times = || first.iter().map(|(time, _)| *time);
    if times().is_sorted_by(|a, b| if descending { a >= b } else { a <= b })
        && filled().all(|(_, cells)| cells.iter().map(|(time, _)| *time).eq(times()))
    {
        let mut rows = times().map(new_row).collect::<Result<Vec<_>>>()?;
        for (number, cells) in filled() {
            rows.iter_mut().zip(cells).for_each(|(row, (_, value))| row[number] = value.clone());
        }
        return Ok(rows);
    }
    let mut rows: BTreeMap<Place, Vec<Scalar>> = BTreeMap::new();
    for (number, cells) in filled() {
        for (place, value) in by_place(descending, cells) {
            let row = match rows.entry(place) {
                Entry::Occupied(row) => row.into_mut(),
                Entry::Vacant(row) => row.insert(new_row(if descending { !place.0 } else { place.0 })?),
            };
            row[number] = value.clone();
        }
    }
    Ok(rows.into_values().collect())
}
