//! Decides where the rows of InfluxDB's export files go. Two databases or policies never share a destination. Pure.
//!
//! | `--db` | the files have | result |
//! |---|---|---|
//! | none | anything | each policy goes to the one of its name |
//! | `a` | one policy | it goes to the default policy of `a` |
//! | `a` | one database | each policy goes to the one of its name in `a` |
//! | `a` | several databases | only `a` is imported, and must be among them |
//! | `a/p` | several policies | only `p` is imported, and must be among them |

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_types::{POLICY_AUTOGEN, split_policy};
use serde::Serialize;

use super::policies::PolicySpec;
use super::survey::ExportSurvey;
use crate::failure::CliError;
use crate::terminal::output::counted;
use crate::write::{ContextRoutes, ExportContext};

/// The destinations of all contexts.
#[derive(Default, Debug)]
pub(super) struct ExportRouting {
    pub(super) routes: Arc<ContextRoutes>,
    /// The policies that must exist before the first write.
    pub(super) policies: Vec<PolicySpec>,
    /// The routes as reports show them.
    pub(super) records: Vec<RouteRecord>,
}

/// A context with its destination, which is `None` if it is left out.
#[derive(Clone, Debug, Serialize)]
pub(super) struct RouteRecord {
    from: String,
    to: Option<String>,
    lines: u64,
}

impl ExportRouting {
    /// Routes the contexts of a survey. `db` is the value of `--db`.
    pub(super) fn new(survey: &ExportSurvey, db: Option<&str>) -> Result<Self, CliError> {
        let contexts = survey.lines.keys().chain(survey.retentions.keys());
        let named: BTreeSet<ExportContext> = contexts.map(|context| completed(survey, context, db)).collect();
        if named.iter().any(|context| context.database.is_empty()) {
            return Err(CliError::usage("the input has rows before it names a database", "name one with --db NAME"));
        }
        let selected = select(&named, db)?;
        let is_single = db.is_some() && named.len() == 1;
        let mut policies = Vec::new();
        for context in &selected {
            let retention_nanos = survey.retentions.get(context).copied().unwrap_or_default();
            let default = survey.defaults.get(&context.database).map_or(POLICY_AUTOGEN, String::as_str);
            let ExportContext { database, policy: name } = destination(context, db, is_single);
            if !is_single || retention_nanos > 0 {
                policies.push(PolicySpec { database, name, retention_nanos, is_default: context.policy == default });
            }
        }
        let mut routes = ContextRoutes::new();
        let mut records = Vec::new();
        for (context, lines) in &survey.lines {
            let from = completed(survey, context, db);
            let to = selected.contains(&from).then(|| destination(&from, db, is_single).to_string());
            routes.insert(context.clone(), to.as_deref().map(Arc::from));
            records.push(RouteRecord { from: from.to_string(), to, lines: *lines });
        }
        Ok(Self { routes: Arc::new(routes), policies, records })
    }

    /// Returns a line for each route.
    pub(super) fn describe(&self) -> String {
        let lines = self.records.iter().map(|RouteRecord { from, to, lines }| match to {
            Some(to) if to == from => format!("{} for {to:?}\n", counted(*lines, "line")),
            Some(to) => format!("{} of {from:?} for {to:?}\n", counted(*lines, "line")),
            None => format!("{} of {from:?} left out, because --db does not name it\n", counted(*lines, "line")),
        });
        lines.collect()
    }
}

/// Fills in the names that a context lacks: the only database of the files or else `--db`, and its declared default.
fn completed(survey: &ExportSurvey, context: &ExportContext, db: Option<&str>) -> ExportContext {
    let mut context = context.clone();
    if let Some(db) = db.filter(|_| context.database.is_empty()) {
        let all = survey.lines.keys().chain(survey.retentions.keys());
        let mut names = all.map(|other| other.database.as_str()).filter(|name| !name.is_empty());
        let only = names.next().filter(|first| names.all(|name| name == *first));
        context.database = only.unwrap_or(split_policy(db).0).to_owned();
    }
    if context.policy.is_empty() {
        context.policy = survey.defaults.get(&context.database).cloned().unwrap_or_default();
    }
    context
}

/// Returns the contexts that `--db` leaves to import.
fn select<'a>(named: &'a BTreeSet<ExportContext>, db: Option<&str>) -> Result<BTreeSet<&'a ExportContext>, CliError> {
    let mut selected: BTreeSet<&ExportContext> = named.iter().collect();
    let Some(db) = db.filter(|_| !named.is_empty()) else { return Ok(selected) };
    let (database, policy) = split_policy(db);
    if named.first().map(|first| &first.database) != named.last().map(|last| &last.database) {
        selected.retain(|context| context.database == database);
    }
    if !policy.is_empty() && selected.len() > 1 {
        selected.retain(|context| context.policy == policy);
    }
    if selected.is_empty() {
        let names: Vec<String> = named.iter().map(|context| format!("{:?}", context.to_string())).collect();
        let message = format!("--db {db} would merge {}; nothing was written", names.join(", "));
        return Err(CliError::usage(message, "omit --db to import each under its own name, or specify one of them"));
    }
    Ok(selected)
}

fn destination(context: &ExportContext, db: Option<&str>, is_single: bool) -> ExportContext {
    let (database, policy) = db.map_or((&*context.database, ""), split_policy);
    let policy = if is_single || !policy.is_empty() { policy } else { &context.policy };
    ExportContext { database: database.to_owned(), policy: policy.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::terminal::input::Source;

    /// Routes a file with these statements, and with a row in each of the contexts.
    fn routing(statements: &str, contexts: &str, db: Option<&str>) -> Option<ExportRouting> {
        let mut text = statements.to_owned();
        for (database, policy) in contexts.split(' ').map(split_policy) {
            text += &format!("\n# CONTEXT-DATABASE:{database}\n# CONTEXT-RETENTION-POLICY:{policy}\nm v=1");
        }
        let mut survey = ExportSurvey::default();
        survey.read(Source::of_stream(std::io::Cursor::new(text)), "export").unwrap();
        ExportRouting::new(&survey, db).ok()
    }

    #[test]
    fn contexts_are_never_merged() {
        for (contexts, db, expected) in [
            ("a/p a/q b", None, Some("a/p a/q b")),
            ("a/p", Some("x"), Some("x")),
            ("a/p", Some("x/y"), Some("x/y")),
            ("a/p a/q", Some("x"), Some("x/p x/q")),
            ("a/p a/q", Some("x/q"), Some("- x/q")),
            ("a/p a/q", Some("x/y"), None),
            ("a/p a/q b/p", Some("a"), Some("a/p a/q -")),
            ("a/p b/p", Some("b"), Some("- b/p")),
            ("a/p b/p", Some("x"), None),
            ("/ a", Some("x"), Some("x x")),
            ("/ a", None, None),
        ] {
            let found = routing("no row", contexts, db).map(|routing| {
                Vec::from_iter(routing.routes.values().map(|to| to.as_deref().unwrap_or("-"))).join(" ")
            });
            assert_eq!(found.as_deref(), expected, "{contexts} with {db:?}");
        }
    }

    #[test]
    fn the_default_policy_is_the_declared_one_or_else_autogen() {
        for (statements, expected) in [
            ("CREATE DATABASE a WITH NAME p\nCREATE DATABASE a WITH NAME autogen", "autogen"),
            ("CREATE DATABASE a WITH NAME p\nCREATE DATABASE a", "p"),
            ("CREATE DATABASE a\nCREATE RETENTION POLICY p ON a DURATION 1d REPLICATION 1 DEFAULT", "p"),
        ] {
            let policies = routing(statements, "a/p", None).unwrap().policies;
            let defaults = policies.iter().filter(|policy| policy.is_default).map(|policy| &policy.name);
            assert_eq!(Vec::from_iter(defaults), [expected]);
        }
    }
}
