//! The first pass over InfluxDB's export files. Finds their databases and retention policies, so that a file that does
//! not fit `--db` is refused before anything is written. Calls block.

use std::collections::BTreeMap;

use meridian_dialect::line_protocol::{Directive, Lines, NoHeadCache, Precision, raw_lines};
use meridian_types::{Code, Failure, POLICY_AUTOGEN, PolicyAction, PolicyChange};

use crate::failure::CliError;
use crate::terminal::input::Source;
use crate::write::{ExportContext, MARGIN_BYTES, PIECE_BYTES, check_line_ends};

/// Most retention policies that the files of one import may name.
const POLICIES_MAX: usize = 100_000;

/// The databases and retention policies that export files name.
#[derive(Default, Debug)]
pub(super) struct ExportSurvey {
    /// The number of lines in each context that has any.
    pub(super) lines: BTreeMap<ExportContext, u64>,
    /// The retention of each policy that a statement names, in nanoseconds. Zero is for ever.
    pub(super) retentions: BTreeMap<ExportContext, i64>,
    /// The default policy of each database that a statement creates.
    pub(super) defaults: BTreeMap<String, String>,
}

impl ExportSurvey {
    /// Adds a file.
    pub(super) fn read(&mut self, mut source: Source, name: &str) -> Result<(), CliError> {
        let mut context = ExportContext::default();
        let mut body = Vec::new();
        let mut lines_before = 0;
        loop {
            let is_end = source.fill(&mut body, PIECE_BYTES).map_err(|error| error.about(name))?;
            let complete = if is_end { body.len() } else { body.len().saturating_sub(MARGIN_BYTES) };
            let mut start = 0;
            for line in raw_lines(&body) {
                if line.end > complete {
                    lines_before += line.number - 1;
                    break;
                }
                match line.directive() {
                    Some(Directive::Database(name)) => context.database = name,
                    Some(Directive::Policy(name)) => context.policy = name,
                    Some(Directive::Statement(change)) => self.declare(change),
                    None if !line.is_comment() => self.count(&context, &body[start..line.end]),
                    _ => {}
                }
                start = line.end;
            }
            let policies = self.lines.len().max(self.retentions.len());
            if policies > POLICIES_MAX {
                let message = format!("{name} names {policies} retention policies, over the limit of {POLICIES_MAX}");
                return Err(CliError::with_help(
                    Failure::new(Code::OverLimit, message),
                    "export one database per file",
                ));
            }
            if is_end {
                return Ok(());
            }
            body.drain(..start);
            check_line_ends(&body, lines_before)?;
        }
    }

    fn count(&mut self, context: &ExportContext, line: &[u8]) {
        if let Some(lines) = self.lines.get_mut(context) {
            *lines += 1;
        // Text above the first context line needs a database only if it is a row.
        } else if !context.database.is_empty()
            || Lines::new(line, Precision::Nanos).next(&mut NoHeadCache).is_some_and(|line| line.is_ok())
        {
            self.lines.insert(context.clone(), 1);
        }
    }

    fn declare(&mut self, change: PolicyChange) {
        let PolicyChange { database, policy, action, retention, is_default } = change;
        let creates_database = action == PolicyAction::CreateDatabase;
        let is_known = self.defaults.contains_key(&database);
        if creates_database && is_known && policy.is_empty() && retention.is_none() {
            return;
        }
        let policy = if policy.is_empty() { POLICY_AUTOGEN.to_owned() } else { policy };
        // `influx_inspect` creates a database once for each policy, in random order, and does not name the default.
        if is_default || (creates_database && (!is_known || policy == POLICY_AUTOGEN)) {
            self.defaults.insert(database.clone(), policy.clone());
        }
        let nanos = self.retentions.entry(ExportContext { database, policy }).or_default();
        *nanos = retention.map_or(*nanos, |retention| retention.nanos());
    }
}
