//! Evaluates a function for rows on whole columns, so that names are looked up once a chunk. It reports no errors:
//! where it gives up, the caller goes row by row, which finds the error if a row really has one.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_language::{Kind, Name, Scalar};

use crate::condition::mentions;
use crate::evaluate::{CallArguments, Machine, RowFunction};
use crate::syntax::{Arguments, Expression, Form, Operator, Statement, Step};
use crate::table::{Cells, Column, Table, kind_of};
use crate::value::{Scope, Value, check_string};
use crate::{library, operators};

/// Tables of equal length, whose rows are passed by these names.
pub(crate) type RowArguments = Vec<(Name, Arc<Table>)>;
type Vector<'t> = Cow<'t, Column>;

/// Limit on the statements of a function that is evaluated here.
const STATEMENTS_MAX: usize = 64;

/// Returns the results for all rows: one column for a predicate, otherwise those of the record, by name.
pub(crate) fn call(function: &RowFunction, arguments: &RowArguments, is_predicate: bool) -> Option<Vec<Column>> {
    let closure = function.closure()?;
    let parameters = &closure.function.parameters;
    let is_passed = arguments.iter().all(|(name, _)| parameters.iter().any(|parameter| parameter.name == *name));
    if !is_passed || parameters.len() != arguments.len() || closure.function.body.len() > STATEMENTS_MAX {
        return None;
    }
    let rows = arguments.first()?.1.rows;
    let mut evaluator =
        VectorEvaluator { machine: function.machine(), scope: &closure.scope, arguments, locals: Vec::new(), rows };
    for statement in &closure.function.body {
        match statement {
            Statement::Assign { name, value, is_option: false } if arguments.iter().all(|(row, _)| row != name) => {
                let value = evaluator.vector(value)?;
                evaluator.locals.push((Arc::clone(name), value));
            }
            Statement::Return(value) if is_predicate => return Some(vec![evaluator.condition(value)?.into_owned()]),
            Statement::Return(value) => return evaluator.record(value),
            _ => return None,
        }
    }
    None
}

/// True if the record of a function certainly has a column of `r` unchanged. With `is_merged`, so are those that it
/// leaves out.
pub(crate) fn passes_through(function: &RowFunction, column: &str, is_merged: bool) -> bool {
    for statement in function.closure().iter().flat_map(|closure| &closure.function.body) {
        match statement {
            Statement::Assign { name, .. } if &**name != "r" => {}
            Statement::Return(value) => return has_unchanged(value, column, is_merged),
            _ => break,
        }
    }
    false
}

fn has_unchanged(record: &Expression, column: &str, is_merged: bool) -> bool {
    match &record.form {
        Form::Name(name) => &**name == "r",
        Form::Record { base, fields } => match fields.iter().rfind(|(name, _)| **name == *column) {
            Some((_, value)) => value.as_member().is_some_and(|(row, name)| row == "r" && **name == *column),
            None => base.as_ref().map_or(is_merged, |base| has_unchanged(base, column, is_merged)),
        },
        Form::If(branches, otherwise) => branches
            .iter()
            .map(|(_, value)| value)
            .chain([&**otherwise])
            .all(|value| has_unchanged(value, column, false)),
        _ => false,
    }
}

struct VectorEvaluator<'t> {
    machine: Machine<'static>,
    scope: &'t Scope,
    arguments: &'t RowArguments,
    locals: Vec<(Name, Vector<'t>)>,
    rows: usize,
}

impl<'t> VectorEvaluator<'t> {
    fn record(&mut self, expression: &Expression) -> Option<Vec<Column>> {
        let Form::Record { base, fields } = &expression.form else { return None };
        let mut columns = BTreeMap::new();
        if let Some(base) = base {
            let Form::Name(name) = &base.form else { return None };
            columns.extend(self.table(name)?.columns.iter().map(|column| (&column.name, Cow::Borrowed(column))));
        }
        for (name, value) in fields {
            self.machine.budget.hold_values(self.rows).ok()?;
            columns.insert(name, self.vector(value)?);
        }
        let named = columns.into_iter().map(|(name, column)| Column {
            name: Arc::clone(name),
            is_key: false,
            ..column.into_owned()
        });
        Some(named.collect())
    }

    fn table(&self, name: &str) -> Option<&'t Table> {
        self.arguments.iter().find(|(row, _)| **row == *name).map(|(_, table)| &**table)
    }

    /// Returns the value of an expression that does not depend on the row.
    fn constant(&mut self, expression: &Expression) -> Option<Value> {
        let mut names = self.arguments.iter().map(|(name, _)| name).chain(self.locals.iter().map(|(name, _)| name));
        if names.any(|name| mentions(expression, name)) {
            None
        } else {
            self.machine.value(expression, self.scope).ok()
        }
    }

    fn condition(&mut self, expression: &Expression) -> Option<Vector<'t>> {
        self.vector(expression).filter(|column| matches!(column.kind, Kind::Bool | Kind::Null))
    }

    fn vector(&mut self, expression: &Expression) -> Option<Vector<'t>> {
        if let Some(value) = self.constant(expression) {
            return if let Value::Scalar(value) = value { Some(same(value)) } else { None };
        }
        if let Some((row, name)) = expression.as_member() {
            return Some(self.table(row)?.column(name).map_or_else(|| same(Scalar::Null), Cow::Borrowed));
        }
        match &expression.form {
            Form::Name(name) => self.locals.iter().rfind(|(local, _)| local == name).map(|(_, value)| value.clone()),
            Form::Exists(inner) => {
                let inner = self.vector(inner)?;
                self.compute(&[&inner], Kind::Bool, |_, row| Some(Scalar::Bool(!inner.get(row).is_null())))
            }
            Form::Not(inner) => {
                let inner = self.condition(inner)?;
                self.apply(Operator::Eq, &inner, &same(Scalar::Bool(false)))
            }
            Form::Negative(inner) => {
                let inner = self.vector(inner)?;
                let factor = if inner.kind == Kind::Int { Scalar::Int(-1) } else { Scalar::Float(-1.0) };
                self.apply(Operator::Multiply, &inner, &same(factor))
            }
            Form::Binary(first, others) => {
                let first = self.vector(first)?;
                others.iter().try_fold(first, |left, (operator, right)| self.binary(*operator, &left, right))
            }
            Form::If(branches, otherwise) => {
                let last = self.vector(otherwise)?;
                branches.iter().try_rfold(last, |other, (condition, value)| self.choose(condition, value, &other))
            }
            Form::Text(parts) => parts.iter().try_fold(same(Scalar::text("")), |text, part| {
                let part = self.vector(part)?;
                let part = self.compute(&[&part], Kind::Text, |_, row| {
                    library::convert_to(Kind::Text, part.get(row)).ok().filter(|text| !text.is_null())
                })?;
                self.apply(Operator::Add, &text, &part)
            }),
            Form::Chain(first, steps) => {
                let (Step::Call(_, arguments), path) = steps.split_last()? else { return None };
                let function =
                    self.constant(&Expression { at: first.at, form: Form::Chain(first.clone(), path.to_vec()) })?;
                self.call(&function, arguments)
            }
            _ => None,
        }
    }

    fn binary(&mut self, operator: Operator, left: &Column, right: &Expression) -> Option<Vector<'t>> {
        if matches!(operator, Operator::Matches | Operator::MatchesNot) {
            let pattern = self.constant(right)?;
            return self.compute(&[left], Kind::Bool, |_, row| {
                operators::apply(operator, &Value::Scalar(left.get(row).clone()), &pattern).ok()?.scalar().ok()
            });
        }
        if let (Operator::And, Cells::Same(decided @ Scalar::Bool(false)))
        | (Operator::Or, Cells::Same(decided @ Scalar::Bool(true))) = (operator, &left.cells)
        {
            return Some(same(decided.clone()));
        }
        let right = self.vector(right)?;
        self.apply(operator, left, &right)
    }

    fn apply(&mut self, operator: Operator, left: &Column, right: &Column) -> Option<Vector<'t>> {
        let kind = match operator {
            Operator::Add | Operator::Subtract | Operator::Multiply | Operator::Divide | Operator::Remainder => {
                left.kind
            }
            Operator::Power => Kind::Float,
            _ => Kind::Bool,
        };
        self.compute(&[left, right], kind, |_, row| operators::on_scalars(operator, left.get(row), right.get(row)).ok())
    }

    fn choose(&mut self, condition: &Expression, value: &Expression, other: &Column) -> Option<Vector<'t>> {
        let condition = self.condition(condition)?;
        let value = self.vector(value)?;
        let mut chosen = self.compute(&[&condition, &value, other], Kind::Null, |_, row| {
            Some(if condition.get(row).is_true() { value.get(row) } else { other.get(row) }.clone())
        })?;
        if chosen.kind == Kind::Null {
            chosen.to_mut().kind = value.kind.max(other.kind);
        }
        Some(chosen)
    }

    fn call(&mut self, function: &Value, arguments: &Arguments) -> Option<Vector<'t>> {
        let mut constants = Vec::new();
        let mut vectors = Vec::new();
        for (name, value) in arguments {
            match self.constant(value) {
                Some(value) => constants.push((Arc::clone(name), value)),
                None => vectors.push((name, self.vector(value)?)),
            }
        }
        let inputs: Vec<&Column> = vectors.iter().map(|(_, column)| &**column).collect();
        if let ([(name, column)], []) = (&vectors[..], &constants[..])
            && let Some(kind) = library::conversion_of(function).filter(|_| &***name == "v")
        {
            let zone = self.machine.zone.clone();
            return self.compute(&inputs, kind, |_, row| library::convert_in(kind, column.get(row), &zone).ok());
        }
        // Of the built-in functions only those of package math return null.
        let kind = if matches!(function, Value::Builtin(_)) { Kind::Float } else { Kind::Null };
        self.compute(&inputs, kind, |machine, row| {
            let values =
                vectors.iter().map(|(name, column)| (Arc::clone(name), Value::Scalar(column.get(row).clone())));
            let called = CallArguments { values: values.chain(constants.iter().cloned()).collect(), piped: None };
            if let Ok(Value::Scalar(value)) = machine.call(function, called) { Some(value) } else { None }
        })
    }

    /// Computes a value for each row, or once if no input varies. `kind` is the type of a result that has only nulls.
    fn compute(
        &mut self,
        inputs: &[&Column],
        kind: Kind,
        mut value_of: impl FnMut(&mut Machine<'_>, usize) -> Option<Scalar>,
    ) -> Option<Vector<'t>> {
        let is_same = inputs.iter().all(|input| matches!(input.cells, Cells::Same(_)));
        let rows = if is_same { 1 } else { self.rows };
        self.machine.budget.hold_values(rows).ok()?;
        let mut values = Vec::with_capacity(rows);
        for row in 0..rows {
            let value = value_of(&mut self.machine, row)?;
            if let Scalar::Text(text) = &value {
                check_string(text.len()).and_then(|()| self.machine.budget.hold(text.len())).ok()?;
            }
            values.push(value);
        }
        let kind = match kind_of(&values) {
            Kind::Null if inputs.iter().all(|input| input.kind != Kind::Null) => kind,
            found => found,
        };
        let cells = if is_same { Cells::Same(values.pop()?) } else { Cells::Each(values) };
        Some(Cow::Owned(Column { name: Name::default(), kind, is_key: false, cells }))
    }
}

fn same<'t>(value: Scalar) -> Vector<'t> {
    Cow::Owned(Column { name: Name::default(), kind: value.kind(), is_key: false, cells: Cells::Same(value) })
}
