//! The functions of Flux, by package, and the arguments that they are called with.

mod aggregates; // one row of a table: mean, last, quantile, …
mod bits; // package bitwise
mod columns; // keep, rename, map, …
mod convert; // string(), int(), …
mod csv_text; // package csv
mod dates; // package date
mod events; // package contrib/tomhollingworth/events
mod groups; // group and union
mod histograms; // histogram and its kin
mod inputs; // from, range, filter, buckets, …
mod joins; // join and pivot
mod json_text; // package experimental/json
mod numbers; // package math
mod outputs; // to, wideTo and package tasks
mod prelude; // functions that are written in Flux
mod records; // findRecord, array.from, …
mod rows; // limit, sort, distinct, …
mod running; // derivative, fill, stateCount, …
mod statistics; // covariance and holtWinters
mod texts; // packages strings and regexp
mod windows; // window and aggregateWindow

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_language::{Fault, Name, Result, Scalar, Span};

use crate::evaluate::{CallArguments, Machine};
use crate::steps::{ColumnTest, TableStep};
use crate::value::{Tables, Value};

pub(crate) use convert::{conversion_of, text_of, to as convert_to, to_in as convert_in};
pub(crate) use dates::zone;
pub(crate) use groups::group_stored;
pub(crate) use rows::SortOrder;

/// A function that is not written in Flux.
#[derive(Debug)]
pub(crate) struct Builtin {
    pub(crate) name: &'static str,
    /// Names of the parameters. One that begins with `<` takes what is piped into the function; one that ends with `?`
    /// may be left out.
    pub(crate) parameters: &'static [&'static str],
    pub(crate) run: Run,
}

pub(crate) type Run = fn(&mut Machine<'_>, &Arguments) -> Result<Value>;

/// The functions of each package. The first one needs no import.
const PACKAGES: &[(&str, &[&[Builtin]])] = &[
    (
        "",
        &[
            inputs::FUNCTIONS,
            outputs::FUNCTIONS,
            aggregates::FUNCTIONS,
            rows::FUNCTIONS,
            running::FUNCTIONS,
            statistics::FUNCTIONS,
            windows::FUNCTIONS,
            histograms::FUNCTIONS,
            dates::UNIVERSE,
            columns::FUNCTIONS,
            groups::FUNCTIONS,
            joins::FUNCTIONS,
            records::FUNCTIONS,
            convert::FUNCTIONS,
            prelude::FUNCTIONS,
        ],
    ),
    ("influxdata/influxdb", &[inputs::FUNCTIONS, outputs::FUNCTIONS, outputs::INFLUXDB, prelude::INFLUXDB]),
    ("influxdata/influxdb/tasks", &[outputs::TASKS]),
    ("influxdata/influxdb/schema", &[inputs::SCHEMA, prelude::SCHEMA]),
    ("influxdata/influxdb/v1", &[inputs::SCHEMA, prelude::SCHEMA]),
    (
        "experimental",
        &[
            groups::EXPERIMENTAL,
            dates::EXPERIMENTAL,
            joins::EXPERIMENTAL,
            outputs::EXPERIMENTAL,
            columns::EXPERIMENTAL,
            prelude::EXPERIMENTAL,
        ],
    ),
    ("experimental/aggregate", &[prelude::RATE]),
    ("experimental/prometheus", &[prelude::PROMETHEUS]),
    ("experimental/array", &[records::ARRAY, records::CONVERSIONS]),
    ("experimental/bitwise", &[bits::FUNCTIONS]),
    ("experimental/date/boundaries", &[dates::BOUNDARIES]),
    ("experimental/table", &[windows::TABLE]),
    ("experimental/json", &[json_text::FUNCTIONS]),
    ("experimental/query", &[prelude::QUERY]),
    ("array", &[records::ARRAY]),
    ("bitwise", &[bits::FUNCTIONS]),
    ("contrib/tomhollingworth/events", &[events::FUNCTIONS]),
    ("dict", &[records::DICT]),
    ("csv", &[csv_text::FUNCTIONS]),
    ("date", &[dates::FUNCTIONS]),
    ("date/boundaries", &[dates::BOUNDARIES]),
    ("internal/debug", &[convert::DEBUG]),
    ("internal/influxql", &[]),
    ("interpolate", &[running::INTERPOLATE]),
    ("join", &[joins::JOIN]),
    ("types", &[convert::TYPES]),
    ("math", &[numbers::FUNCTIONS]),
    ("strings", &[texts::STRINGS]),
    ("regexp", &[texts::REGEXP]),
    ("system", &[dates::SYSTEM]),
    ("timezone", &[dates::TIMEZONE]),
    ("universe", &[]),
];

/// Returns the path of a package that exists.
pub(crate) fn package(path: &str) -> Option<&'static str> {
    PACKAGES.iter().map(|(known, _)| *known).find(|known| *known == path && !known.is_empty())
}

/// Returns the error for a package that does not exist.
pub(crate) fn no_package(path: &str) -> String {
    format!("package {path:?} is not supported: packages are listed in docs/reference/flux.md")
}

/// Returns what a package has by a name. Package `universe` has what needs no import.
pub(crate) fn member(package: &str, name: &str) -> Option<Value> {
    let package = if package == "universe" { "" } else { package };
    let constant = match (package, name) {
        ("", "inf") => Some(Scalar::Span(Span::nanos(i64::MAX))),
        ("timezone", "utc") => return Some(dates::location("UTC", Span::default())),
        ("date", name) => dates::constant(name).map(Scalar::Int),
        ("internal/influxql", "epoch") => Some(Scalar::Time(0)),
        ("internal/influxql", "minTime") => Some(Scalar::Time(i64::MIN + 2)),
        ("internal/influxql", "maxTime") => Some(Scalar::Time(i64::MAX - 1)),
        ("math", "maxint") => Some(Scalar::Int(i64::MAX)),
        ("math", "minint") => Some(Scalar::Int(i64::MIN)),
        ("math", "maxuint") => Some(Scalar::UInt(u64::MAX)),
        ("math", name) => numbers::constant(name).map(Scalar::Float),
        _ => None,
    };
    constant.map(Value::Scalar).or_else(|| builtin(package, name).map(Value::Builtin))
}

/// Returns the names of the functions that need no import.
pub(crate) fn global_names() -> impl Iterator<Item = &'static str> {
    let lists = PACKAGES.iter().filter(|(path, _)| path.is_empty()).flat_map(|(_, lists)| lists.iter().copied());
    lists.flatten().map(|builtin| builtin.name)
}

fn builtin(package: &str, name: &str) -> Option<&'static Builtin> {
    let (_, lists) = PACKAGES.iter().find(|(path, _)| *path == package)?;
    lists.iter().copied().flatten().find(|builtin| builtin.name == name)
}

/// Passes the tables of a call through a step.
fn piped(machine: &mut Machine<'_>, arguments: &Arguments, step: TableStep) -> Result<Value> {
    machine.graph()?.step(arguments.tables()?, step).map(Value::Tables)
}

/// Returns the test that holds for all other columns.
fn all_but(columns: impl IntoIterator<Item = Name>) -> ColumnTest {
    let columns: BTreeSet<_> = columns.into_iter().collect();
    Arc::new(move |name| !columns.contains(name))
}

/// The arguments of a call, all of which the function has.
#[derive(Debug)]
pub(crate) struct Arguments {
    builtin: &'static Builtin,
    values: Vec<Argument>,
}

#[derive(Debug)]
struct Argument {
    name: Name,
    value: Value,
    /// True once the function has looked at it.
    is_read: Cell<bool>,
}

impl Arguments {
    pub(crate) fn new(builtin: &'static Builtin, called: CallArguments) -> Result<Self> {
        let CallArguments { mut values, piped } = called;
        let plain = |parameter: &'static str| parameter.trim_matches(['<', '?']);
        if let Some(piped) = piped {
            let parameter = builtin.parameters.iter().find(|parameter| parameter.starts_with('<'));
            let none = || Fault::new(format!("nothing can be piped into {}()", builtin.name));
            values.push((plain(parameter.ok_or_else(none)?).into(), piped));
        }
        if let Some((name, _)) = values.iter().find(|(name, _)| !builtin.parameters.iter().any(|p| plain(p) == &**name))
        {
            let known: Vec<_> = builtin.parameters.iter().map(|parameter| plain(parameter)).collect();
            return Err(Fault::new(format!("{}() has no parameter {name:?}, only {}", builtin.name, known.join(", "))));
        }
        let is_twice = |at: &usize| values[..*at].iter().any(|(name, _)| *name == values[*at].0);
        if let Some(at) = (0..values.len()).find(is_twice) {
            return Err(Fault::new(format!("{}() is given {:?} twice", builtin.name, values[at].0)));
        }
        let is_missing = |parameter: &&&str| {
            !parameter.ends_with('?') && !values.iter().any(|(name, _)| **name == *parameter.trim_matches('<'))
        };
        match builtin.parameters.iter().find(is_missing) {
            Some(missing) => Err(Fault::new(format!("{}() needs {:?}", builtin.name, plain(missing)))),
            None => {
                let argument = |(name, value)| Argument { name, value, is_read: Cell::new(false) };
                Ok(Self { builtin, values: values.into_iter().map(argument).collect() })
            }
        }
    }

    /// Calls the function. An optional argument that it does not look at is refused, so that none is ignored in
    /// silence. Others may be left unread: nothing can be in an empty set, for example.
    pub(crate) fn call(&self, machine: &mut Machine<'_>) -> Result<Value> {
        let made = (self.builtin.run)(machine, self)?;
        let is_optional = |name: &str| {
            self.builtin
                .parameters
                .iter()
                .any(|parameter| parameter.strip_suffix('?').is_some_and(|known| known == name))
        };
        match self.values.iter().find(|argument| !argument.is_read.get() && is_optional(&argument.name)) {
            None => Ok(made),
            Some(Argument { name, .. }) => {
                let function = self.builtin.name;
                Err(Fault::new(format!(
                    "{function}() has no use for {name:?} beside the other arguments: leave it out"
                )))
            }
        }
    }

    /// Accepts arguments that have no effect here.
    pub(crate) fn accept(&self, names: &[&str]) {
        names.iter().for_each(|name| _ = self.get(name));
    }

    /// Returns all arguments.
    pub(crate) fn all(&self) -> Vec<(Name, Value)> {
        let read = self.values.iter().inspect(|argument| argument.is_read.set(true));
        read.map(|argument| (Arc::clone(&argument.name), argument.value.clone())).collect()
    }

    fn unsuited(&self, name: &str, wanted: &str, value: &Value) -> Fault {
        let article = if wanted.starts_with('i') { "an" } else { "a" };
        let (function, given) = (self.builtin.name, value.type_name());
        Fault::new(format!("{function}() takes {article} {wanted} as {name:?}, and is given one of type {given}"))
    }

    /// Returns an argument, unless it was left out.
    pub(crate) fn get(&self, name: &str) -> Option<&Value> {
        let argument = self.values.iter().find(|argument| *argument.name == *name)?;
        argument.is_read.set(true);
        Some(&argument.value)
    }

    /// Returns an argument that is always there.
    pub(crate) fn value(&self, name: &str) -> Result<&Value> {
        self.get(name).ok_or_else(|| Fault::new(format!("{}() needs {name:?}", self.builtin.name)))
    }

    /// Returns the tables that were piped into the function.
    pub(crate) fn tables(&self) -> Result<&Tables> {
        self.tables_in("tables")
    }

    pub(crate) fn tables_in(&self, name: &str) -> Result<&Tables> {
        match self.value(name)? {
            Value::Tables(tables) => Ok(tables),
            other => Err(self.unsuited(name, "stream of tables", other)),
        }
    }

    pub(crate) fn int(&self, name: &str) -> Result<i64> {
        match self.value(name)? {
            Value::Scalar(Scalar::Int(value)) => Ok(*value),
            Value::Scalar(Scalar::UInt(value)) => Ok(i64::try_from(*value).unwrap_or(i64::MAX)),
            other => Err(self.unsuited(name, "int", other)),
        }
    }

    /// Returns a number of rows.
    pub(crate) fn count(&self, name: &str) -> Result<usize> {
        let value = self.int(name)?;
        usize::try_from(value).map_err(|_| Fault::new(format!("{}() takes no negative {name:?}", self.builtin.name)))
    }

    pub(crate) fn count_or(&self, name: &str, default: usize) -> Result<usize> {
        if self.get(name).is_some() { self.count(name) } else { Ok(default) }
    }

    pub(crate) fn items(&self, name: &str) -> Result<&[Value]> {
        match self.value(name)? {
            Value::List(items) => Ok(items),
            other => Err(self.unsuited(name, "list", other)),
        }
    }

    /// Returns a unit of time in nanoseconds. The default is a second.
    pub(crate) fn unit(&self, name: &str) -> Result<i64> {
        let unit = self.span_or(name, Span::nanos(1_000_000_000))?;
        let nanos = Some(dates::mean_nanos(unit)).filter(|nanos| *nanos > 0);
        nanos.ok_or_else(|| Fault::new(format!("{}() takes a {name:?} above zero, not {unit}", self.builtin.name)))
    }

    pub(crate) fn float(&self, name: &str) -> Result<f64> {
        match self.value(name)? {
            Value::Scalar(Scalar::Float(value)) => Ok(*value),
            other => Err(self.unsuited(name, "float", other)),
        }
    }

    pub(crate) fn bool_or(&self, name: &str, default: bool) -> Result<bool> {
        match self.get(name) {
            None => Ok(default),
            Some(Value::Scalar(Scalar::Bool(value))) => Ok(*value),
            Some(other) => Err(self.unsuited(name, "bool", other)),
        }
    }

    pub(crate) fn text(&self, name: &str) -> Result<Name> {
        match self.value(name)? {
            Value::Scalar(Scalar::Text(value)) | Value::Bytes(value) => Ok(Arc::clone(value)),
            other => Err(self.unsuited(name, "string", other)),
        }
    }

    pub(crate) fn text_or(&self, name: &str, default: &str) -> Result<Name> {
        if self.get(name).is_some() { self.text(name) } else { Ok(default.into()) }
    }

    /// Returns one of some strings. The first one is the default.
    pub(crate) fn choice(&self, name: &str, known: &[&'static str]) -> Result<&'static str> {
        let given = self.text_or(name, known.first().copied().unwrap_or_default())?;
        known.iter().copied().find(|choice| **choice == *given).ok_or_else(|| {
            let known: Vec<_> = known.iter().map(|choice| format!("{choice:?}")).collect();
            Fault::new(format!("{}() takes {} as {name:?}, not {given:?}", self.builtin.name, known.join(" or ")))
        })
    }

    /// Returns a list of strings.
    pub(crate) fn texts(&self, name: &str) -> Result<Vec<Name>> {
        let value = self.value(name)?;
        let Value::List(items) = value else { return Err(self.unsuited(name, "list of strings", value)) };
        let text = |item: &Value| match item {
            Value::Scalar(Scalar::Text(text)) => Ok(Arc::clone(text)),
            other => Err(self.unsuited(name, "list of strings", other)),
        };
        items.iter().map(text).collect()
    }

    pub(crate) fn texts_or(&self, name: &str, default: &[&str]) -> Result<Vec<Name>> {
        if self.get(name).is_some() {
            self.texts(name)
        } else {
            Ok(default.iter().map(|text| (*text).into()).collect())
        }
    }

    pub(crate) fn span(&self, name: &str) -> Result<Span> {
        match self.value(name)? {
            Value::Scalar(Scalar::Span(value)) => Ok(*value),
            Value::Scalar(Scalar::Int(0)) => Ok(Span::default()),
            other => Err(self.unsuited(name, "duration", other)),
        }
    }

    pub(crate) fn span_or(&self, name: &str, default: Span) -> Result<Span> {
        if self.get(name).is_some() { self.span(name) } else { Ok(default) }
    }

    /// Returns a time: an instant, a duration from now, or seconds since 1970.
    pub(crate) fn time(&self, name: &str, now: i64) -> Result<i64> {
        match self.value(name)? {
            Value::Scalar(Scalar::Time(time)) => Ok(*time),
            Value::Scalar(Scalar::Span(span)) => Ok(span.after(now)),
            Value::Scalar(Scalar::Int(seconds)) => Ok(seconds.saturating_mul(1_000_000_000)),
            other => Err(self.unsuited(name, "time", other)),
        }
    }

    /// Returns a function.
    pub(crate) fn function(&self, name: &str) -> Result<Value> {
        match self.value(name)? {
            function @ (Value::Function(_) | Value::Builtin(_)) => Ok(function.clone()),
            other => Err(self.unsuited(name, "function", other)),
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    const MANUAL: &str = include_str!("../../../docs/reference/flux.md");

    #[test]
    fn the_manual_has_each_function_with_its_parameters() {
        let words = |row: &'static str| row.split(|c: char| !c.is_alphanumeric() && c != '_').collect::<BTreeSet<_>>();
        let mut missing = Vec::new();
        for (package, lists) in PACKAGES {
            let title = format!("`{package}`");
            let rows =
                MANUAL.lines().filter(|row| row.starts_with('|') && (package.is_empty() || row.contains(&title)));
            let rows: Vec<_> = rows.map(words).collect();
            let is_inherited = |builtin: &&Builtin| !package.is_empty() && builtin_in_prelude(builtin);
            let shown = lists.iter().copied().flatten().filter(|builtin| !is_inherited(builtin));
            for builtin in shown {
                let plain = builtin.parameters.iter().map(|parameter| parameter.trim_matches(['<', '?']));
                let wanted = plain.filter(|parameter| !["tables", "table"].contains(parameter));
                let wanted: BTreeSet<_> = wanted.chain([builtin.name]).collect();
                if !rows.iter().any(|row| wanted.is_subset(row)) {
                    missing.push(format!("{package}.{}: {wanted:?}", builtin.name));
                }
            }
        }
        assert!(missing.is_empty(), "{missing:#?}");
    }

    /// True for functions that some packages share with those that need no import.
    fn builtin_in_prelude(builtin: &Builtin) -> bool {
        inputs::FUNCTIONS
            .iter()
            .chain(outputs::FUNCTIONS)
            .any(|own| own.name == builtin.name && own.parameters == builtin.parameters)
    }
}
