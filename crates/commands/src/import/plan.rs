//! Settles the files, formats and destinations of an import. Changes nothing.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;

use meridian_dialect::line_protocol::Precision;
use meridian_env::{Class, Env};
use meridian_proto::v1;
use meridian_tabular::{FileFormat, ImportOptions, TableSchema};
use meridian_types::{Code, Kind};

use super::check::{CheckedTables, ImportInputs};
use super::file::InputFile;
use super::overwrites::OverwriteReport;
use super::replacements::TextSample;
use super::routes::ExportRouting;
use super::survey::ExportSurvey;
use super::{ImportArgs, advice, folder};
use crate::failure::CliError;
use crate::schema::table_schema;
use crate::server::{Server, until_settled};
use crate::terminal::input::Source;
use crate::terminal::output;

/// Everything that is known before the first row is read.
pub(super) struct ImportPlan {
    pub(super) files: Vec<InputFile>,
    /// The names of the files in reports. Empty if the command names a single file.
    pub(super) names: Vec<String>,
    pub(super) routing: ExportRouting,
    /// Unit of the timestamps of line protocol, if the command gives one.
    pub(super) precision: Option<Precision>,
    /// Has only the options until the tables are checked.
    pub(super) tables: CheckedTables,
    is_upload: bool,
}

/// The refusal of a check, and the rows that have caused it, if they overwrite others.
pub(super) type FailedCheck = (CliError, Option<Box<OverwriteReport>>);

impl ImportPlan {
    /// Inspects the input, and checks the flags against it. Needs no server.
    pub(super) async fn new(args: &ImportArgs, env: &Env) -> Result<Self, CliError> {
        let paths = args.paths.clone();
        let format = args.format.map(FileFormat::from);
        let tables = CheckedTables { options: args.table_options(env.clock.wall()), ..CheckedTables::default() };
        let (job_env, options) = (env.clone(), tables.options.clone());
        let (files, survey) =
            meridian_env::run(&*env.work, Class::Scan, move || inspect(&job_env, &paths, format, &options)).await?;
        check_containers(&files, &tables.options)?;
        if let Some(file) = files.iter().find(|file| file.format == FileFormat::LineProtocol && !file.is_empty) {
            args.refuse_table_flags(&format!("{}, which is read as line protocol", file.name))?;
        }
        if let Some(file) = files.iter().find(|file| !file.has_directives && args.db.is_none() && !args.dry_run) {
            let message = format!("--db is missing, and {} does not name a database", file.name);
            return Err(CliError::usage(message, "add --db NAME"));
        }
        let is_single = matches!((&*files, &*args.paths), ([file], [path]) if file.path == *path);
        Ok(Self {
            names: if is_single { Vec::new() } else { files.iter().map(|file| file.name.clone()).collect() },
            files,
            routing: ExportRouting::new(&survey, args.db.as_deref())?,
            precision: args.precision,
            tables,
            is_upload: args.is_upload,
        })
    }

    /// Reads all tables, and refuses them if something is in doubt. The database has the measurements `stored`. Returns
    /// texts to compare with their rows. Blocks.
    pub(super) fn check_tables(
        &mut self,
        env: &Env,
        stored: Arc<[TableSchema]>,
        accepted_times: &RangeInclusive<i64>,
    ) -> Result<TextSample, FailedCheck> {
        self.tables.options.stored = stored;
        let inputs = ImportInputs { env, files: &self.files, names: &self.names, accepted_times };
        self.tables = inputs.check(&self.tables.options).map_err(|mut refusal| {
            let arguments = Vec::from_iter(std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()));
            let overwrites = refusal.overwrites.take();
            match self.is_upload {
                true => (advice::with_event(inputs, &self.tables.options, refusal), overwrites),
                false => (advice::with_commands(inputs, &self.tables.options, refusal, &arguments), overwrites),
            }
        })?;
        TextSample::take(inputs, &mut self.tables).map_err(|refusal| (refusal.error, None))
    }

    /// True if a file has columns, whose roles and types depend on those in the database.
    pub(super) fn has_tables(&self) -> bool {
        self.files.iter().any(|file| file.format != FileFormat::LineProtocol)
    }
}

fn inspect(
    env: &Env,
    paths: &[PathBuf],
    format: Option<FileFormat>,
    options: &ImportOptions,
) -> Result<(Vec<InputFile>, ExportSurvey), CliError> {
    let mut files = folder::find_files(env, paths, format, options)?;
    if files.iter().any(|file| file.format == FileFormat::Workbook) {
        files.iter_mut().for_each(|file| file.ignores_sheet = file.format != FileFormat::Workbook);
    }
    let mut survey = ExportSurvey::default();
    for file in files.iter().filter(|file| file.has_directives) {
        survey.read(Source::of_file(file.open(&*env.disk)?), &file.name)?;
    }
    Ok((files, survey))
}

/// Refuses `--sheet` without a workbook or JSON, and `--member` without a ZIP file.
fn check_containers(files: &[InputFile], options: &ImportOptions) -> Result<(), CliError> {
    let has_sheets = |file: &InputFile| matches!(file.format, FileFormat::Workbook | FileFormat::JsonLines);
    let message = if options.sheet.is_some() && !files.iter().any(has_sheets) {
        "--sheet is given, but no input is a workbook or JSON"
    } else if options.member.is_some() && files.iter().all(|file| file.member.is_none()) {
        "--member is given, but no input is a ZIP archive"
    } else {
        return Ok(());
    };
    Err(CliError::usage(message, "leave it out"))
}

/// Returns the measurements of a database and their fields, both sorted by name. A missing database has none. Warns and
/// returns `None` if the token may not read them.
pub(super) async fn stored_tables(server: &Server, database: &str) -> Result<Option<Arc<[TableSchema]>>, CliError> {
    let mut data = server.data().await?;
    let request = v1::SchemaRequest { database: database.to_owned(), ..Default::default() };
    let reply = until_settled(&server.env, server.deadline(), async || {
        server.ask(data.schema(server.timed(request.clone()))).await
    });
    match reply.await {
        Ok(reply) => reply.into_inner().measurements.into_iter().map(table_schema).collect::<Result<_, _>>().map(Some),
        Err(failure) if failure.code == Code::NoDatabase => Ok(Some(Arc::default())),
        Err(failure) if failure.kind() == Kind::NotAllowed => {
            warn_unchecked(&failure.message);
            Ok(None)
        }
        Err(failure) => Err(failure.into()),
    }
}

/// Says why the schema of the database is not known.
pub(super) fn warn_unchecked(reason: &str) {
    output::say(&format!("warning: existing tags and field types were not checked: {reason}"));
}
