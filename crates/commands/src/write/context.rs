//! Follows the context lines of InfluxDB's export files, and gives each row its destination. Never merges two contexts
//! unless a route says so. Pure.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use meridian_dialect::line_protocol::Directive;
use meridian_types::{Code, Failure};

use crate::failure::CliError;
use crate::write::batch::Verdict;
use crate::write::reader::Section;

const NOT_EXECUTED: &str = "this statement is not executed: `meridian import` follows CREATE DATABASE and CREATE or \
                            ALTER RETENTION POLICY at the start of a file; run others with `meridian query`";

/// The database and retention policy that a file names for its rows. Each is empty until it is named.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(crate) struct ExportContext {
    pub(crate) database: String,
    pub(crate) policy: String,
}

impl fmt::Display for ExportContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}{}", self.database, if self.policy.is_empty() { "" } else { "/" }, self.policy)
    }
}

/// The destination of each context, or `None` for one that is left out.
pub(crate) type ContextRoutes = BTreeMap<ExportContext, Option<Arc<str>>>;

/// Splits the rows of one file by context.
#[derive(Default, Debug)]
pub(super) struct ContextTracker {
    /// Without routes, all rows go to the database of the run, and a second context is an error.
    routes: Option<Arc<ContextRoutes>>,
    current: ExportContext,
    /// The names that a file without routes has used so far.
    named: ExportContext,
}

impl ContextTracker {
    /// Begins at the start of a file.
    pub(super) fn new(routes: Option<Arc<ContextRoutes>>) -> Self {
        Self { routes, ..Self::default() }
    }

    /// Splits a piece of the file at its directives. Both lists are in the order of their line numbers.
    pub(super) fn split(
        &mut self,
        verdicts: Vec<Verdict>,
        directives: Vec<(usize, Directive)>,
    ) -> Result<Vec<Section>, CliError> {
        let mut sections = Vec::new();
        let mut verdicts = verdicts.into_iter();
        for (line, directive) in directives {
            let before = verdicts.as_slice().partition_point(|verdict| verdict.0 < line);
            sections.extend(self.section(verdicts.by_ref().take(before).collect())?);
            match directive {
                Directive::Database(name) => self.current.database = name,
                Directive::Policy(name) => self.current.policy = name,
                // The parser of rows has refused the statement.
                Directive::Statement(_) if self.routes.is_some() => drop(verdicts.next()),
                statement => {
                    if let Directive::Statement(change) = statement {
                        self.check_single(line, ExportContext { database: change.database, policy: change.policy })?;
                    }
                    verdicts.next();
                    sections.push(Section { database: None, verdicts: vec![(line, Err(NOT_EXECUTED.to_owned()))] });
                }
            }
        }
        sections.extend(self.section(verdicts.collect())?);
        Ok(sections)
    }

    fn section(&mut self, verdicts: Vec<Verdict>) -> Result<Option<Section>, CliError> {
        let Some(&(line, _)) = verdicts.first() else { return Ok(None) };
        let database = match self.routes.as_ref().map(|routes| routes.get(&self.current)) {
            Some(Some(None)) => return Ok(None),
            Some(Some(database)) => database.clone(),
            Some(None) if verdicts.iter().all(|verdict| verdict.1.is_err()) => None,
            Some(None) => {
                let message = format!("the file has changed at line {line} while it was read");
                return Err(CliError::usage(message, "import it again when it is complete"));
            }
            None => self.check_single(line, self.current.clone()).map(|()| None)?,
        };
        Ok(Some(Section { database, verdicts }))
    }

    fn check_single(&mut self, line: usize, next: ExportContext) -> Result<(), CliError> {
        for (kind, first, next) in [
            ("database", &mut self.named.database, next.database),
            ("retention policy", &mut self.named.policy, next.policy),
        ] {
            if first.is_empty() {
                *first = next;
            } else if !next.is_empty() && next != *first {
                let message = format!("line {line} is for the {kind} {next:?}, which would be merged with {first:?}");
                let help = "`meridian import FILE` keeps them apart, if the file begins with its DDL or a CONTEXT line";
                return Err(CliError::with_help(Failure::new(Code::BadRequest, message), help));
            }
        }
        Ok(())
    }
}
