//! `import --dry-run`: reads the whole input as an import would, and reports its mapping, first rows and faults. Asks a
//! server for existing types if there is one, and changes nothing.

mod preview; // the mapping and first rows of a file

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use meridian_client::PackedRow;
use meridian_env::{Class, Env};
use meridian_tabular::TableSchema;
use meridian_types::{Code, Failure};
use serde::Serialize;

use self::preview::FilePreview;
use super::destination::{ALL_TIMES, accepted_times, time_conflict, type_conflict};
use super::findings::TableFindings;
use super::overwrites::OverwriteReport;
use super::plan::{self, ImportPlan};
use super::reader::{ImportReader, OpenInput};
use super::replacements::TextSample;
use super::routes::RouteRecord;
use super::{ImportArgs, policies};
use crate::db;
use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::output::{self, counted};
use crate::terminal::progress::ProgressLine;
use crate::write::{FileLine, PieceReader as _, REFUSED_NAMED_MAX, RefusedLine, list_refused};

/// Most mappings that are shown.
const PREVIEWS_MAX: usize = 20;

/// The measurements of each destination. `None` stands for `--db`.
type StoredTables = BTreeMap<Option<Arc<str>>, Arc<[TableSchema]>>;

/// The object that `--json` prints.
#[derive(Default, Serialize)]
struct DryRunReport {
    /// One for each distinct mapping.
    previews: Vec<FilePreview>,
    files_not_shown: u64,
    routes: Vec<RouteRecord>,
    would_create: Vec<String>,
    #[serde(flatten)]
    findings: TableFindings,
    types_checked: bool,
    lines: u64,
    refused: u64,
    first_refused: Vec<RefusedLine>,
    overwrites: Option<OverwriteReport>,
    /// The refusal of an import whose rows would overwrite each other. The report shows them all the same.
    #[serde(skip)]
    refusal: Option<CliError>,
    /// The times that each known destination takes.
    #[serde(skip)]
    accepted_times: BTreeMap<Option<Arc<str>>, RangeInclusive<i64>>,
    #[serde(skip)]
    texts: TextSample,
}

/// Runs the command. Bad lines give the exit code that the import would have.
pub(super) async fn run(args: &ImportArgs, server: &Server) -> Result<(), CliError> {
    let plan = ImportPlan::new(args, &server.env).await?;
    let mut report = DryRunReport { routes: plan.routing.records.clone(), ..DryRunReport::default() };
    let stored = report.ask(server, &plan, args.db.as_deref()).await?;
    let routes = plan.routing.describe();
    let env = server.env.clone();
    let mut report =
        meridian_env::run(&*server.env.work, Class::Scan, move || report.read(&env, plan, &stored)).await?;
    if args.json { args.print_json("preview", &report) } else { output::print(report.text(&routes)) }?;
    if let Some(refusal) = report.refusal {
        return Err(refusal);
    }
    output::say(&report.overwrites.as_ref().map(OverwriteReport::warning).unwrap_or_default());
    if let Some(database) = &args.db {
        std::mem::take(&mut report.texts).warn(server, database).await;
    }
    let code = if report.refused < report.lines { Code::PartlyRefused } else { Code::BadRequest };
    let message = format!("{} of {} would be rejected", counted(report.refused, "line"), report.lines);
    let error = CliError::with_help(Failure::new(code, message), "fix the listed lines, or the flags");
    report.findings.outcome(if report.refused == 0 { Ok(()) } else { Err(error) }, "would be rejected")
}

impl DryRunReport {
    /// Asks the server for the policies and measurements that exist.
    async fn ask(&mut self, server: &Server, plan: &ImportPlan, db: Option<&str>) -> Result<StoredTables, CliError> {
        let mut stored = StoredTables::new();
        let routed = plan.routing.routes.values().flatten().map(|name| (Some(Arc::clone(name)), &**name));
        let destinations: BTreeSet<_> = routed.chain(db.map(|name| (None, name))).collect();
        if destinations.is_empty() {
            plan::warn_unchecked("--db is missing");
            return Ok(stored);
        }
        server.check_address()?;
        if let Err(error) = server.data().await {
            plan::warn_unchecked(&error.to_string());
            return Ok(stored);
        }
        let missing = policies::missing(server, &plan.routing.policies).await?;
        self.would_create = missing.iter().map(policies::describe).collect();
        for (key, name) in &destinations {
            stored.extend(plan::stored_tables(server, name).await?.map(|tables| (key.clone(), tables)));
        }
        // A token that may only write gets no list.
        if let Ok(catalogue) = db::policies(server).await {
            let now = server.env.clock.wall().nanos();
            let times = destinations.iter().map(|(key, name)| (key.clone(), accepted_times(&catalogue, name, now)));
            self.accepted_times.extend(times);
        }
        self.types_checked = stored.len() == destinations.len();
        Ok(stored)
    }

    /// Reads all files. Blocks.
    fn read(mut self, env: &Env, mut plan: ImportPlan, stored: &StoredTables) -> Result<Self, CliError> {
        let times = self.accepted_times.get(&None).unwrap_or(&ALL_TIMES);
        match plan.check_tables(env, stored.get(&None).cloned().unwrap_or_default(), times) {
            Ok(texts) => (self.texts, self.overwrites) = (texts, plan.tables.overwrites.report(&plan.names)),
            Err((refusal, Some(overwrites))) => (self.refusal, self.overwrites) = (Some(refusal), Some(*overwrites)),
            Err((refusal, None)) => return Err(refusal),
        }
        let names = plan.names.clone();
        let mut reader = ImportReader::new(env, plan);
        let meter = reader.meter();
        let mut progress = ProgressLine::new(env.clock.now());
        let mut file_index = None;
        let mut preview = None;
        while let Some(sections) = reader.next_piece()? {
            if let Some(file) = reader.current().filter(|file| Some(file.index) != file_index) {
                file_index = Some(file.index);
                preview = self.preview_of(file);
            }
            for section in sections {
                let tables = stored.get(&section.database).map_or(&[][..], |tables| tables);
                let times = self.accepted_times.get(&section.database).cloned().unwrap_or(ALL_TIMES);
                let conflict = |row: &PackedRow| type_conflict(row, tables).or_else(|| time_conflict(row, &times));
                for (position, row) in section.verdicts {
                    self.lines += 1;
                    match (row.and_then(|row| conflict(&row).map_or(Ok(row), Err)), preview) {
                        (Ok(row), Some(preview)) => self.previews[preview].offer(&row),
                        (Ok(_), None) => {}
                        (Err(reason), _) => self.refuse(FileLine::at(position, &names), reason),
                    }
                }
            }
            progress.show(env.clock.now(), meter.read(), meter.total(), |_| counted(self.lines, "line"));
        }
        let findings = std::mem::take(&mut *reader.findings().lock());
        Ok(Self { lines: self.lines + findings.empty, findings, ..self })
    }

    /// Counts a file, and returns the index of the preview with its mapping.
    fn preview_of(&mut self, file: &OpenInput) -> Option<usize> {
        let preview = FilePreview::new(file);
        if let Some(index) = self.previews.iter_mut().position(|known| known.absorb(&preview)) {
            return Some(index);
        }
        if self.previews.len() == PREVIEWS_MAX {
            self.files_not_shown += 1;
            return None;
        }
        self.previews.push(preview);
        Some(self.previews.len() - 1)
    }

    fn refuse(&mut self, line: FileLine, reason: String) {
        self.refused += 1;
        if self.first_refused.len() < REFUSED_NAMED_MAX {
            self.first_refused.push(RefusedLine { line, reason });
        }
    }

    fn text(&self, routes: &str) -> String {
        let mut text: String = self.previews.iter().map(FilePreview::text).collect();
        if self.files_not_shown > 0 {
            text += &format!("and {} with other mappings\n\n", counted(self.files_not_shown, "file"));
        }
        text.extend(self.findings.notes.iter().map(|note| format!("note: {note}\n")));
        text += routes;
        text.extend(self.would_create.iter().map(|policy| format!("would create {policy}\n")));
        text += &format!("{} read\n{} would be rejected\n", counted(self.lines, "line"), counted(self.refused, "line"));
        text + &list_refused(&self.first_refused, self.refused)
            + &self.findings.text("would be rejected")
            + "dry run: nothing was written\n"
    }
}
