//! Settles the files, formats and destinations of an import. Changes nothing.

use std::path::PathBuf;
use std::sync::Arc;

use meridian_dialect::line_protocol::Precision;
use meridian_env::{Class, Env};
use meridian_proto::v1;
use meridian_tabular::{FileFormat, ImportOptions, TableSchema};
use meridian_types::{Code, Kind};

use super::file::InputFile;
use super::routes::ExportRouting;
use super::survey::ExportSurvey;
use super::{ImportArgs, folder};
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
    /// Unit of the timestamps of line protocol.
    pub(super) precision: Precision,
    pub(super) options: ImportOptions,
}

impl ImportPlan {
    /// Inspects the input, and checks the flags against it. Needs no server.
    pub(super) async fn new(args: &ImportArgs, env: &Env) -> Result<Self, CliError> {
        let paths = args.paths.clone();
        let format = args.format.map(FileFormat::from);
        let job_env = env.clone();
        let (files, survey) =
            meridian_env::run(&*env.work, Class::Scan, move || inspect(&job_env, &paths, format)).await?;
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
            precision: args.precision.unwrap_or(Precision::Nanos),
            options: args.table_options(),
        })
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
) -> Result<(Vec<InputFile>, ExportSurvey), CliError> {
    let files = folder::find_files(env, paths, format)?;
    let mut survey = ExportSurvey::default();
    for file in files.iter().filter(|file| file.has_directives) {
        survey.read(Source::of_file(file.open(&*env.disk)?), &file.name)?;
    }
    Ok((files, survey))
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
