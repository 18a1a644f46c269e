//! Evaluates expressions of Flux. Functions that make tables only add nodes to the graph.

use std::sync::Arc;

use jiff::tz::TimeZone;
use meridian_language::{Budget, Fault, Kind, Name, QueryHandle, Result, Scalar};

use crate::graph::Graph;
use crate::library::{self, Builtin};
use crate::operators;
use crate::syntax::{Arguments, Expression, Form, Operator, Statement, Step};
use crate::value::{Closure, Record, Scope, Value, check_string};

/// Limit on the expressions that one run of a program, or one call for a row, evaluates.
const STEPS_MAX: usize = 1_000_000;
/// Limit on calls inside of calls.
const CALLS_MAX: usize = 64;
/// Limit on expressions inside of each other, over all calls. It bounds the stack.
const DEPTH_MAX: usize = 256;

/// A program, or a function for the rows of a table, while it is evaluated.
#[derive(Debug)]
pub(crate) struct Machine<'g> {
    /// The tables of the program. None in functions that cannot use tables.
    graph: Option<&'g mut Graph>,
    /// Time at which the query began, in nanoseconds since 1970.
    pub(crate) now: i64,
    /// Time zone of dates and windows.
    pub(crate) zone: TimeZone,
    handle: QueryHandle,
    /// Counts all values that have been made, whether or not they are still there.
    pub(crate) budget: Budget,
    steps: usize,
    calls: usize,
    depth: usize,
}

/// Arguments of a call, by name.
#[derive(Debug)]
pub(crate) struct CallArguments {
    pub(crate) values: Vec<(Name, Value)>,
    /// The value that was piped into the call.
    pub(crate) piped: Option<Value>,
}

impl<'g> Machine<'g> {
    /// Evaluates a program.
    pub(crate) fn new(graph: &'g mut Graph) -> Self {
        let (now, handle) = (graph.now, graph.handle.clone());
        Self { graph: Some(graph), ..Self::without_tables(now, TimeZone::UTC, handle) }
    }

    /// Evaluates expressions that cannot use tables.
    pub(crate) fn without_tables(now: i64, zone: TimeZone, handle: QueryHandle) -> Self {
        Self { graph: None, now, zone, budget: Budget::new(&handle), handle, steps: 0, calls: 0, depth: 0 }
    }

    /// Returns a function in the form in which it is called for each row of a table.
    pub(crate) fn for_rows(&self, function: Value) -> RowFunction {
        RowFunction { function, now: self.now, zone: self.zone.clone(), handle: self.handle.clone() }
    }

    /// Returns the graph to which tables are added.
    pub(crate) fn graph(&mut self) -> Result<&mut Graph> {
        let no_tables =
            || Fault::new("this function cannot use tables: look into them before, or in map() or filter()");
        self.graph.as_deref_mut().ok_or_else(no_tables)
    }

    /// Runs statements. Returns the value of `return`, and the names that they have added.
    pub(crate) fn run(&mut self, statements: &[Statement], mut scope: Scope) -> Result<(Value, Scope)> {
        for statement in statements {
            match statement {
                Statement::Import { at, path, name } => {
                    let package = library::package(path).ok_or_else(|| Fault::at(*at, library::no_package(path)))?;
                    scope = scope.with(name, Value::Package(package));
                }
                // Options that a client sends take precedence over those in the text.
                Statement::Assign { name, is_option: true, .. } if self.graph()?.options.contains(name) => {}
                Statement::Assign { name, value, is_option } => {
                    let value = self.value(value, &scope)?;
                    if *is_option && &**name == "now" {
                        self.now = self.time_of(&value)?;
                        self.graph()?.now = self.now;
                    }
                    if *is_option && &**name == "location" {
                        self.zone = library::zone(&value)?;
                    }
                    scope = scope.with(name, value);
                }
                Statement::Return(value) => return Ok((self.value(value, &scope)?, scope)),
                Statement::Value(value) => {
                    if let Value::Tables(tables) = self.value(value, &scope)?
                        && !tables.is_yielded
                    {
                        self.graph()?.add_result("_result", &tables).map_err(|fault| fault.or_at(value.at))?;
                    }
                }
            }
        }
        Ok((Value::NULL, scope))
    }

    fn time_of(&mut self, now: &Value) -> Result<i64> {
        match self.call(now, CallArguments { values: Vec::new(), piped: None })? {
            Value::Scalar(Scalar::Time(time)) => Ok(time),
            other => Err(Fault::new(format!("option now gives a time, and this is a {}", other.type_name()))),
        }
    }

    /// Returns the value of an expression.
    pub(crate) fn value(&mut self, expression: &Expression, scope: &Scope) -> Result<Value> {
        self.steps += 1;
        if self.steps > STEPS_MAX {
            return Err(Fault::limit(format!("the query evaluates more than {STEPS_MAX} expressions: split it")));
        }
        if self.depth >= DEPTH_MAX {
            let text = format!("more than {DEPTH_MAX} expressions are nested here, with those of the calls around");
            return Err(Fault::limit(text).or_at(expression.at));
        }
        self.budget.check()?;
        self.depth += 1;
        let value = self.form(&expression.form, scope);
        self.depth -= 1;
        let is_new = matches!(expression.form, Form::Text(_) | Form::List(_) | Form::Dict(_) | Form::Record { .. });
        if is_new { value.and_then(|value| self.held(value)) } else { value }
            .map_err(|fault| fault.or_at(expression.at))
    }

    /// Counts a value that has just been made.
    fn held(&mut self, value: Value) -> Result<Value> {
        value.hold(&mut self.budget).map(|()| value)
    }

    fn form(&mut self, form: &Form, scope: &Scope) -> Result<Value> {
        Ok(match form {
            Form::Literal(value) => Value::Scalar(value.clone()),
            Form::Date(text) => Value::Scalar(library::convert_in(Kind::Time, text, &self.zone)?),
            Form::Pattern(pattern) => Value::Pattern(Arc::clone(pattern)),
            Form::Text(parts) => self.text(parts, scope)?,
            Form::Name(name) => match scope.get(name) {
                Some(value) => value.clone(),
                None => library::member("", name).ok_or_else(|| unknown(name))?,
            },
            Form::List(items) => {
                Value::list(items.iter().map(|item| self.value(item, scope)).collect::<Result<Vec<_>>>()?)
            }
            Form::Dict(pairs) => {
                let pair = |(key, value): &(Expression, Expression)| {
                    Ok((self.value(key, scope)?.scalar()?, self.value(value, scope)?))
                };
                Value::Dict(Arc::new(pairs.iter().map(pair).collect::<Result<_>>()?))
            }
            Form::Record { base, fields } => self.record(base.as_deref(), fields, scope)?,
            Form::Function(function) => {
                Value::Function(Arc::new(Closure { function: Arc::clone(function), scope: scope.clone() }))
            }
            Form::Chain(first, steps) => self.chain(first, steps, scope)?,
            Form::Not(inner) => match self.value(inner, scope)? {
                Value::Scalar(Scalar::Bool(value)) => Value::Scalar(Scalar::Bool(!value)),
                Value::Scalar(Scalar::Null) => Value::NULL,
                other => return Err(Fault::new(format!("not takes a bool, and this is a {}", other.type_name()))),
            },
            Form::Exists(inner) => Value::Scalar(Scalar::Bool(self.exists(inner, scope)?)),
            Form::Negative(inner) => match self.value(inner, scope)? {
                Value::Scalar(Scalar::Int(value)) => {
                    let negative = value.checked_neg().ok_or_else(|| Fault::new(format!("-({value}) is out of range")));
                    Value::Scalar(Scalar::Int(negative?))
                }
                Value::Scalar(Scalar::Float(value)) => Value::Scalar(Scalar::Float(-value)),
                Value::Scalar(Scalar::Span(value)) => Value::Scalar(Scalar::Span(value.negated())),
                Value::Scalar(Scalar::Null) => Value::NULL,
                other => return Err(Fault::new(format!("a {} has no sign", other.type_name()))),
            },
            Form::Binary(first, others) => self.binary(first, others, scope)?,
            Form::If(branches, otherwise) => {
                for (condition, value) in branches {
                    if self.holds(condition, scope)? {
                        return self.value(value, scope);
                    }
                }
                self.value(otherwise, scope)?
            }
        })
    }

    /// A member that a record lacks is an error anywhere else. `findRecord` gives an empty record if it finds no row.
    fn exists(&mut self, expression: &Expression, scope: &Scope) -> Result<bool> {
        if let Form::Chain(first, steps) = &expression.form
            && let Some((Step::Member(name), before)) = steps.split_last()
        {
            let found = match self.chain(first, before, scope)? {
                Value::Record(record) => record.get(name),
                other => Some(member(&other, name).map_err(|fault| fault.or_at(expression.at))?),
            };
            return Ok(found.is_some_and(|value| !value.is_null()));
        }
        Ok(!self.value(expression, scope)?.is_null())
    }

    fn holds(&mut self, condition: &Expression, scope: &Scope) -> Result<bool> {
        match self.value(condition, scope)? {
            Value::Scalar(Scalar::Bool(value)) => Ok(value),
            Value::Scalar(Scalar::Null) => Ok(false),
            other => {
                Err(Fault::at(condition.at, format!("a condition is a bool, and this is a {}", other.type_name())))
            }
        }
    }

    fn text(&mut self, parts: &[Expression], scope: &Scope) -> Result<Value> {
        let mut text = String::new();
        for part in parts {
            match self.value(part, scope)? {
                Value::Scalar(Scalar::Null) => {
                    return Err(Fault::at(part.at, "this has no value, so it cannot be part of a string"));
                }
                Value::Scalar(value) => text.push_str(&library::text_of(&value)),
                other => return Err(Fault::at(part.at, format!("a {} is not a string", other.type_name()))),
            }
            check_string(text.len())?;
        }
        Ok(Value::text(&text))
    }

    fn record(&mut self, base: Option<&Expression>, fields: &[(Name, Expression)], scope: &Scope) -> Result<Value> {
        let mut record = match base.map(|base| self.value(base, scope)).transpose()? {
            None => Vec::new(),
            Some(Value::Record(record)) => record.fields(),
            Some(other) => {
                return Err(Fault::new(format!("with extends a record, and this is a {}", other.type_name())));
            }
        };
        for (name, value) in fields {
            let value = self.value(value, scope)?;
            match record.iter_mut().find(|(field, _)| field == name) {
                Some((_, old)) => *old = value,
                None => record.push((Arc::clone(name), value)),
            }
        }
        Ok(Value::record(record))
    }

    fn binary(&mut self, first: &Expression, others: &[(Operator, Expression)], scope: &Scope) -> Result<Value> {
        let mut left = self.value(first, scope)?;
        for (operator, right) in others {
            let is_decided = match (operator, &left) {
                (Operator::And, Value::Scalar(Scalar::Bool(value))) => !value,
                (Operator::Or, Value::Scalar(Scalar::Bool(value))) => *value,
                _ => false,
            };
            if !is_decided {
                let value = self.value(right, scope)?;
                let result = operators::apply(*operator, &left, &value).and_then(|result| self.held(result));
                left = result.map_err(|fault| fault.or_at(right.at))?;
            }
        }
        Ok(left)
    }

    fn chain(&mut self, first: &Expression, steps: &[Step], scope: &Scope) -> Result<Value> {
        let mut value = self.value(first, scope)?;
        for step in steps {
            value = match step {
                Step::Member(name) => member(&value, name)?,
                Step::Index(index) => {
                    let index = self.value(index, scope)?;
                    self.index(&value, index)?
                }
                Step::Call(at, arguments) => {
                    let called = CallArguments { values: self.arguments(arguments, scope)?, piped: None };
                    self.call(&value, called).map_err(|fault| fault.or_at(*at))?
                }
                Step::Pipe(function, arguments) => {
                    let callee = self.value(function, scope)?;
                    let called = CallArguments { values: self.arguments(arguments, scope)?, piped: Some(value) };
                    self.call(&callee, called).map_err(|fault| fault.or_at(function.at))?
                }
            };
        }
        Ok(value)
    }

    fn index(&mut self, value: &Value, index: Value) -> Result<Value> {
        match (value, index) {
            (Value::List(items), Value::Scalar(Scalar::Int(at))) => {
                let item = usize::try_from(at).ok().and_then(|at| items.get(at)).cloned();
                item.ok_or_else(|| Fault::new(format!("the array has {} items, and no item {at}", items.len())))
            }
            (value, Value::Scalar(Scalar::Text(name))) => member(value, &name),
            (value, index) => {
                Err(Fault::new(format!("a {} has no item by a {}", value.type_name(), index.type_name())))
            }
        }
    }

    fn arguments(&mut self, arguments: &Arguments, scope: &Scope) -> Result<Vec<(Name, Value)>> {
        arguments.iter().map(|(name, value)| Ok((Arc::clone(name), self.value(value, scope)?))).collect()
    }

    /// Calls a function.
    pub(crate) fn call(&mut self, function: &Value, called: CallArguments) -> Result<Value> {
        match function {
            Value::Builtin(builtin) => self.call_builtin(builtin, called),
            Value::Function(closure) => {
                self.calls += 1;
                if self.calls > CALLS_MAX {
                    return Err(Fault::limit(format!("more than {CALLS_MAX} calls are nested here")));
                }
                let result = self.call_closure(closure, called);
                self.calls -= 1;
                result
            }
            other => Err(Fault::new(format!("a {} cannot be called", other.type_name()))),
        }
    }

    fn call_builtin(&mut self, builtin: &'static Builtin, called: CallArguments) -> Result<Value> {
        let value = library::Arguments::new(builtin, called)?.call(self)?;
        self.held(value)
    }

    fn call_closure(&mut self, closure: &Closure, called: CallArguments) -> Result<Value> {
        let (mut scope, mut piped) = (closure.scope.clone(), called.piped);
        let parameters = &closure.function.parameters;
        if let Some((name, _)) = called.values.iter().find(|(name, _)| !parameters.iter().any(|p| p.name == *name)) {
            return Err(Fault::new(format!("the function has no parameter {name:?}")));
        }
        for parameter in parameters {
            let given = called.values.iter().find(|(name, _)| *name == parameter.name).map(|(_, value)| value.clone());
            let given = given.or_else(|| if parameter.is_piped { piped.take() } else { None });
            let value = match (given, &parameter.default) {
                (Some(value), _) => value,
                (None, Some(default)) => self.value(default, &closure.scope)?,
                (None, None) => return Err(Fault::new(format!("the function needs {:?}", parameter.name))),
            };
            scope = scope.with(&parameter.name, value);
        }
        if piped.is_some() {
            return Err(Fault::new("nothing can be piped into this function: it has no parameter =<-"));
        }
        self.run(&closure.function.body, scope).map(|(value, _)| value)
    }
}

/// Returns the error for a name that means nothing.
pub(crate) fn unknown(name: &str) -> Fault {
    let meant = if name == "avg" { Some("mean") } else { meridian_types::closest_name(name, library::global_names()) };
    Fault::new(match meant {
        Some(meant) => format!("{name:?} is not defined; did you mean {meant:?}?"),
        None => format!("{name:?} is not defined: functions are listed in docs/reference/flux.md"),
    })
}

/// Returns the error for a name that a package does not have.
pub(crate) fn not_in(package: &str, name: &str) -> Fault {
    let package = package.rsplit('/').next().unwrap_or_default();
    Fault::new(format!("{package}.{name}() is not supported: functions are listed in docs/reference/flux.md"))
}

/// Returns a field of a record, or a function of a package.
fn member(value: &Value, name: &str) -> Result<Value> {
    match value {
        Value::Record(record) => record.get(name).ok_or_else(|| {
            let Record::Fields(fields) = record else { return Fault::new("a row has any column") };
            let known: Vec<_> = fields.iter().take(10).map(|(name, _)| &**name).collect();
            Fault::new(format!("the record has no {name:?}, only {}", known.join(", ")))
        }),
        Value::Package(package) => library::member(package, name).ok_or_else(|| not_in(package, name)),
        Value::Scalar(Scalar::Null) => Ok(Value::NULL),
        other => Err(Fault::new(format!("a {} has no {name:?}", other.type_name()))),
    }
}

/// A function that is called for each row of a table.
#[derive(Clone, Debug)]
pub(crate) struct RowFunction {
    function: Value,
    now: i64,
    zone: TimeZone,
    handle: QueryHandle,
}

impl RowFunction {
    /// Calls the function with these arguments.
    pub(crate) fn call(&self, arguments: Vec<(Name, Value)>) -> Result<Value> {
        self.machine().call(&self.function, CallArguments { values: arguments, piped: None })
    }

    /// Like [`Self::call`], for a function that may use tables.
    pub(crate) fn call_in(&self, graph: &mut Graph, arguments: Vec<(Name, Value)>) -> Result<Value> {
        let mut machine = Machine { graph: Some(graph), ..self.machine() };
        machine.call(&self.function, CallArguments { values: arguments, piped: None })
    }

    pub(crate) fn machine(&self) -> Machine<'static> {
        Machine::without_tables(self.now, self.zone.clone(), self.handle.clone())
    }

    /// Returns the function, unless it is built in.
    pub(crate) fn closure(&self) -> Option<&Closure> {
        if let Value::Function(closure) = &self.function { Some(closure) } else { None }
    }
}
