//! Finds names that mean nothing, before anything of a program runs. Functions for single rows would otherwise fail
//! only once there are rows.

use std::collections::BTreeMap;

use meridian_language::{Fault, Result};

use crate::evaluate::{not_in, unknown};
use crate::library;
use crate::syntax::{Arguments, Expression, Form, Function, Statement, Step};

/// Names that an expression sees.
#[derive(Default, Debug)]
pub(crate) struct KnownNames<'a> {
    /// For each name its meanings, the innermost one last: a package, or another value.
    meanings: BTreeMap<&'a str, Vec<Option<&'static str>>>,
    /// The names in the order in which they were added.
    added: Vec<&'a str>,
}

impl<'a> KnownNames<'a> {
    fn add(&mut self, name: &'a str, package: Option<&'static str>) {
        self.meanings.entry(name).or_default().push(package);
        self.added.push(name);
    }

    fn meaning(&self, name: &str) -> Option<Option<&'static str>> {
        self.meanings.get(name)?.last().copied()
    }

    /// Forgets all but the first `count` names.
    fn truncate(&mut self, count: usize) {
        for name in self.added.drain(count..) {
            self.meanings.get_mut(name).and_then(Vec::pop);
        }
    }
}

/// Checks the names in some statements.
pub(crate) fn statements<'a>(statements: &'a [Statement], known: &mut KnownNames<'a>) -> Result<()> {
    for statement in statements {
        match statement {
            Statement::Import { at, path, name } => {
                let package = library::package(path).ok_or_else(|| Fault::at(*at, library::no_package(path)))?;
                known.add(name, Some(package));
            }
            Statement::Assign { name, value, .. } => {
                expression(value, known)?;
                known.add(name, None);
            }
            Statement::Value(value) | Statement::Return(value) => expression(value, known)?,
        }
    }
    Ok(())
}

fn arguments<'a>(arguments: &'a Arguments, known: &mut KnownNames<'a>) -> Result<()> {
    arguments.iter().try_for_each(|(_, value)| expression(value, known))
}

fn expression<'a>(value: &'a Expression, known: &mut KnownNames<'a>) -> Result<()> {
    match &value.form {
        Form::Literal(_) | Form::Date(_) | Form::Pattern(_) => Ok(()),
        Form::Name(name) => {
            let is_known = known.meaning(name).is_some() || library::member("", name).is_some();
            if is_known { Ok(()) } else { Err(unknown(name).or_at(value.at)) }
        }
        Form::Text(list) | Form::List(list) => list.iter().try_for_each(|one| expression(one, known)),
        Form::Dict(pairs) => pairs.iter().try_for_each(|(key, value)| {
            expression(key, known)?;
            expression(value, known)
        }),
        Form::Record { base, fields } => {
            base.iter().try_for_each(|base| expression(base, known))?;
            arguments(fields, known)
        }
        Form::Function(inner) => function(inner, known),
        Form::Chain(first, steps) => {
            expression(first, known)?;
            if let (Form::Name(name), Some(Step::Member(member))) = (&first.form, steps.first())
                && let Some(Some(package)) = known.meaning(name)
                && library::member(package, member).is_none()
            {
                return Err(not_in(package, member).or_at(value.at));
            }
            steps.iter().try_for_each(|step| match step {
                Step::Member(_) => Ok(()),
                Step::Index(index) => expression(index, known),
                Step::Call(_, given) => arguments(given, known),
                Step::Pipe(function, given) => {
                    expression(function, known)?;
                    arguments(given, known)
                }
            })
        }
        Form::Not(inner) | Form::Exists(inner) | Form::Negative(inner) => expression(inner, known),
        Form::Binary(first, others) => {
            expression(first, known)?;
            others.iter().try_for_each(|(_, other)| expression(other, known))
        }
        Form::If(branches, otherwise) => {
            branches.iter().try_for_each(|(condition, value)| {
                expression(condition, known)?;
                expression(value, known)
            })?;
            expression(otherwise, known)
        }
    }
}

fn function<'a>(function: &'a Function, known: &mut KnownNames<'a>) -> Result<()> {
    let mut defaults = function.parameters.iter().flat_map(|parameter| &parameter.default);
    defaults.try_for_each(|default| expression(default, known))?;
    let outer = known.added.len();
    function.parameters.iter().for_each(|parameter| known.add(&parameter.name, None));
    statements(&function.body, known)?;
    known.truncate(outer);
    Ok(())
}
