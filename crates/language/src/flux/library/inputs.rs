//! Functions that begin with stored data, and those that choose rows of it.

use std::sync::Arc;

use super::{Arguments, Builtin};
use crate::fault::{Fault, Result};
use crate::flux::condition::Test;
use crate::flux::evaluate::Machine;
use crate::flux::fold::times;
use crate::flux::graph::Node;
use crate::flux::names::{Kind as NamesKind, Names};
use crate::flux::source::{Source, is_plain};
use crate::flux::value::{Origin, Record, Tables, Value};
use crate::scalar::{Kind, Scalar};
use crate::span::Span;
use crate::table::{Column, Name, Table};
use meridian_types::PolicyError;

const DAY_NANOS: i64 = 86_400_000_000_000;

pub(super) const FUNCTIONS: &[Builtin] = &[
    Builtin { name: "from", parameters: &["bucket?", "bucketID?", "host?", "org?", "orgID?", "token?"], run: from },
    Builtin { name: "range", parameters: &["<tables", "start", "stop?"], run: range },
    Builtin { name: "filter", parameters: &["<tables", "fn", "onEmpty?"], run: filter },
    Builtin { name: "buckets", parameters: &["host?", "org?", "orgID?", "token?"], run: buckets },
    Builtin { name: "yield", parameters: &["<tables", "name?"], run: add_result },
    Builtin { name: "to", parameters: &["<tables", "bucket?", "org?"], run: to },
];

pub(super) const SCHEMA: &[Builtin] = &[
    Builtin {
        name: "measurements",
        parameters: &["bucket", "start?", "stop?"],
        run: |machine, arguments| names(machine, arguments, NamesKind::Measurements),
    },
    Builtin {
        name: "fieldKeys",
        parameters: &["bucket", "predicate?", "start?", "stop?"],
        run: |machine, arguments| names(machine, arguments, NamesKind::Fields),
    },
    Builtin {
        name: "measurementFieldKeys",
        parameters: &["bucket", "measurement", "start?", "stop?"],
        run: |machine, arguments| names(machine, arguments, NamesKind::Fields),
    },
    Builtin {
        name: "tagKeys",
        parameters: &["bucket", "predicate?", "start?", "stop?"],
        run: |machine, arguments| names(machine, arguments, NamesKind::Tags),
    },
    Builtin {
        name: "measurementTagKeys",
        parameters: &["bucket", "measurement", "start?", "stop?"],
        run: |machine, arguments| names(machine, arguments, NamesKind::Tags),
    },
    Builtin { name: "tagValues", parameters: &["bucket", "tag", "predicate?", "start?", "stop?"], run: tag_values },
    Builtin {
        name: "measurementTagValues",
        parameters: &["bucket", "measurement", "tag", "start?", "stop?"],
        run: tag_values,
    },
];

fn from(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    if arguments.get("host").is_some() {
        return Err(Fault::new("from() reads this cluster only: leave host out"));
    }
    if arguments.get("bucketID").is_some() {
        return Err(Fault::new("from() finds buckets by name: use from(bucket: \"…\")"));
    }
    arguments.accept(&["org", "orgID", "token"]);
    let database = stored_database(machine, arguments)?;
    let graph = machine.graph()?;
    let source = Source { is_plain: graph.is_plain, ..Source::new(database) };
    Ok(Value::Tables(Tables { from: Origin::Source(Arc::new(source)), is_yielded: false }))
}

/// Returns the stored database of the argument `bucket`, which may name a retention policy as `database/policy`.
fn stored_database(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Name> {
    let bucket = arguments.text("bucket")?;
    match machine.graph()?.catalogue.policies().find(&bucket) {
        Ok(stored) => Ok(stored.into()),
        // A missing bucket is an error only if it is read.
        Err(PolicyError::NoDatabase(_)) => Ok(bucket),
        Err(error) => Err(Fault::with_code(error.code(), &error)),
    }
}

fn stored(source: Source) -> Value {
    Value::Tables(Tables { from: Origin::Source(Arc::new(source)), is_yielded: false })
}

fn range(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let now = machine.now;
    let start = arguments.time("start", now)?;
    let stop = if arguments.get("stop").is_some() { arguments.time("stop", now)? } else { now };
    if start > stop {
        return Err(Fault::new(format!(
            "the range is empty: its start, {}, is after its end, {}",
            crate::scalar::time(start),
            crate::scalar::time(stop)
        )));
    }
    let tables = arguments.tables()?;
    if let Origin::Source(source) = &tables.from
        && source.rows_max.is_none()
        && matches!(source.shape, crate::flux::source::Shape::Rows)
    {
        let (first, last) = source.range.unwrap_or((start, stop));
        let range = Some((start.max(first), stop.min(last).max(start.max(first))));
        return Ok(stored(Source { range, ..(**source).clone() }));
    }
    let bounded = move |table: Table| {
        let times = times("range", "_time", &table)?;
        let bound =
            |name: &str, other| if let Some(Scalar::Time(time)) = table.key_value(name) { *time } else { other };
        let (start, stop) = (start.max(bound("_start", start)), stop.min(bound("_stop", stop)));
        let rows: Vec<_> = (0..table.rows).filter(|row| (start..stop).contains(&times[*row])).collect();
        if rows.is_empty() {
            return Ok(Vec::new());
        }
        let mut table = table.take(&rows);
        for (name, time) in [("_start", start), ("_stop", stop)] {
            table.set(Column::key(name, Scalar::Time(time)));
        }
        Ok(vec![table])
    };
    let bounded = machine.graph()?.each(tables, bounded)?;
    Ok(Value::Tables(if is_plain(tables) { bounded.plain() } else { bounded }))
}

fn filter(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let (function, keeps_empty) =
        (arguments.function("fn")?, arguments.choice("onEmpty", &["drop", "keep"])? == "keep");
    let mut tables = arguments.tables()?.clone();
    let is_stored = match &function {
        Value::Function(closure) => is_plain(&tables) && !keeps_empty && Test::of(closure, machine).1,
        _ => false,
    };
    if let (Origin::Source(source), Value::Function(closure)) = (&tables.from, &function)
        && source.is_open()
        && !keeps_empty
    {
        let (tests, is_all) = Test::of(closure, machine);
        // A tag that a series lacks is empty in the key of a group, and so it exists there.
        if source.group.is_none() || !tests.iter().any(Test::asks_existence) {
            let mut source = (**source).clone();
            source.tests.extend(tests);
            if is_all {
                return Ok(stored(source));
            }
            tables.from = Origin::Source(Arc::new(source));
        }
    }
    let function = machine.for_rows(function);
    let filtered = move |table: Table| {
        let table = Arc::new(table);
        let mut rows = Vec::new();
        for row in 0..table.rows {
            if function.holds(Record::Row(Arc::clone(&table), row))? {
                rows.push(row);
            }
        }
        Ok(if rows.is_empty() && !keeps_empty { Vec::new() } else { vec![table.take(&rows)] })
    };
    let filtered = machine.graph()?.each(&tables, filtered)?;
    Ok(Value::Tables(if is_stored { filtered.plain() } else { filtered }))
}

fn add_result(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let (tables, name) = (arguments.tables()?, arguments.text_or("name", "_result")?);
    machine.graph()?.add_result(&name, tables)?;
    Ok(Value::Tables(Tables { is_yielded: true, ..tables.clone() }))
}

fn to(_: &mut Machine<'_>, _: &Arguments) -> Result<Value> {
    Err(Fault::new("to() is not supported, because a query writes nothing: write the rows by /api/v2/write"))
}

/// Returns the id of a database in the form of InfluxDB's.
pub(crate) fn bucket_id(id: u64) -> String {
    format!("{id:016x}")
}

fn buckets(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    if arguments.get("host").is_some() {
        return Err(Fault::new("buckets() lists those of this cluster only: leave host out"));
    }
    arguments.accept(&["org", "orgID", "token"]);
    let graph = machine.graph()?;
    let databases = graph.catalogue.databases();
    let texts = |of: &dyn Fn(&crate::DatabaseEntry) -> String| {
        databases.iter().map(|database| Scalar::text(&of(database))).collect::<Vec<_>>()
    };
    let columns = vec![
        Column::each("name", Kind::Text, texts(&|database| database.name.clone())),
        Column::each("id", Kind::Text, texts(&|database| bucket_id(database.id))),
        Column::each("organizationID", Kind::Text, texts(&|_| bucket_id(1))),
        Column::each("retentionPolicy", Kind::Text, vec![Scalar::text(""); databases.len()]),
        Column::each(
            "retentionPeriod",
            Kind::Int,
            databases.iter().map(|database| Scalar::Int(database.retention.nanos())).collect(),
        ),
    ];
    let table = Table::new(columns, databases.len());
    graph.tables(Node::Tables(Arc::new(vec![table]))).map(Value::Tables)
}

fn tag_values(machine: &mut Machine<'_>, arguments: &Arguments) -> Result<Value> {
    let kind = match &*arguments.text("tag")? {
        "_measurement" => NamesKind::Measurements,
        "_field" => NamesKind::Fields,
        tag => NamesKind::Values(tag.into()),
    };
    names(machine, arguments, kind)
}

fn names(machine: &mut Machine<'_>, arguments: &Arguments, kind: NamesKind) -> Result<Value> {
    let now = machine.now;
    let start = match arguments.get("start") {
        Some(_) => arguments.time("start", now)?,
        None => Span::nanos(-30 * DAY_NANOS).after(now),
    };
    let stop = if arguments.get("stop").is_some() { arguments.time("stop", now)? } else { now };
    let mut tests = Vec::new();
    if arguments.get("measurement").is_some() {
        let measurement = arguments.text("measurement")?;
        tests.push(Test::equal(&Name::from("_measurement"), &measurement)?);
    }
    if arguments.get("predicate").is_some() {
        let function = arguments.function("predicate")?;
        let read =
            if let Value::Function(closure) = &function { Test::of(closure, machine) } else { Default::default() };
        let (of_function, true) = read else {
            return Err(Fault::new("the predicate must compare columns with literals here"));
        };
        tests.extend(of_function);
    }
    let database = stored_database(machine, arguments)?;
    let names = Names { kind, source: Source { range: Some((start, stop)), tests, ..Source::new(database) } };
    machine.graph()?.tables(Node::Names(Arc::new(names))).map(Value::Tables)
}
