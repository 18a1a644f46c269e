//! The source `[from.changes]`: hands the change feed to a target in batches. Saves a position only after the target
//! has acknowledged all changes before it.

mod batch; // events that are applied together

mod checkpoint; // the saved position

use std::io::{ErrorKind, Write as _};
use std::time::Duration;

use meridian_client::{BearerToken, ChangeReader, JsonStyle, RowJsonWriter};
use meridian_proto::v1;
use meridian_types::{Code, Failure, Kind};
use tonic::transport::Channel;

use self::batch::BatchReader;
use self::checkpoint::{Checkpoint, CheckpointFile};
use crate::cluster::ClusterSettings;
use crate::context::PipelineContext;
use crate::section::Section;
use crate::to::{Change, ChangeTarget};

/// The keys of `[from.changes]`.
#[derive(Debug)]
pub(crate) struct ChangesSettings {
    pub(crate) cluster: ClusterSettings,
    pub(crate) database: String,
    measurement: Option<String>,
    /// Place at which the first run begins.
    after: String,
}

impl ChangesSettings {
    pub(crate) fn read(section: &mut Section<'_>) -> Self {
        Self {
            cluster: ClusterSettings::read(section),
            database: section.required("database"),
            measurement: section.optional("measurement"),
            after: section.parsed("after", after).unwrap_or_else(|| "start".to_owned()),
        }
    }

    fn reader(&self, router: &(Channel, BearerToken), after: &str, follow: bool, to: &PipelineContext) -> BatchReader {
        let request = v1::ChangesRequest {
            database: self.database.clone(),
            measurement: self.measurement.clone(),
            after: after.to_owned(),
            follow: Some(follow),
        };
        let reader = ChangeReader::open_with_token(&to.env, router.0.clone(), router.1.clone(), request);
        // Each failure comes back at once, so that it is logged and counted.
        BatchReader::new(reader.with_patience(Duration::ZERO), to)
    }
}

fn after(text: &str) -> Result<String, String> {
    match text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte)) {
        true => Ok(text.to_owned()),
        false => Err(format!("{text:?} is not \"start\", \"now\" or a position that the feed has sent")),
    }
}

/// Feeds the target until the pipeline is stopped.
pub(crate) async fn run(
    settings: ChangesSettings,
    mut target: impl ChangeTarget,
    context: &PipelineContext,
) -> Result<(), Failure> {
    let (place, file) = match target.position_place() {
        Some(place) => (place, None),
        None => CheckpointFile::lock(context).await.map(|file| (file.place(), Some(file)))?,
    };
    let router = settings.cluster.open(&context.env).await?;
    let feed = FeedRun { settings, router, file, place, context };
    loop {
        match feed.deliver(&mut target).await {
            Err(failure) if failure.kind() == Kind::Retry && feed.file.is_none() => {}
            ended => return ended,
        }
    }
}

/// A running source.
struct FeedRun<'a> {
    settings: ChangesSettings,
    router: (Channel, BearerToken),
    /// `None` if the target stores the position.
    file: Option<CheckpointFile>,
    /// Place of the saved position, for messages.
    place: String,
    context: &'a PipelineContext,
}

impl FeedRun<'_> {
    /// Delivers the changes after the saved position.
    async fn deliver(&self, target: &mut impl ChangeTarget) -> Result<(), Failure> {
        let Self { settings, context, .. } = self;
        let Some(saved) = until_stopped(context, self.load(target)).await? else { return Ok(()) };
        let after = saved.as_ref().unwrap_or(&settings.after);
        tracing::info!(database = settings.database, after, is_saved = saved.is_some(), "reading the change feed");
        let mut reader = settings.reader(&self.router, after, true, context);
        // The first position only repeats a saved one. To apply it would end an outage that is not over.
        let mut is_repeat = saved.is_some();
        let mut in_file = None;
        loop {
            let batch = until_stopped(context, reader.next()).await.map_err(|failure| self.with_remedy(failure))?;
            let Some(batch) = batch.flatten() else { return Ok(()) };
            if std::mem::take(&mut is_repeat) && batch.changes.is_empty() {
                continue;
            }
            let checkpoint = batch.position.map(|position| Checkpoint::new(settings, &position).to_text());
            if !batch.changes.is_empty() || self.file.is_none() {
                target.apply(&batch.changes, checkpoint.as_deref()).await?;
            }
            if let (Some(file), Some(text)) = (&self.file, &checkpoint)
                && checkpoint != in_file
            {
                file.save(text).await?;
                in_file = checkpoint;
            }
            if !batch.is_full {
                context.metrics.behind_since.set(0.0);
            }
        }
    }

    async fn load(&self, target: &mut impl ChangeTarget) -> Result<Option<String>, Failure> {
        let text = match &self.file {
            Some(file) => file.load().await?,
            None => target.position().await?,
        };
        text.map(|text| Checkpoint::position_for(&text, &self.settings, &self.place)).transpose()
    }

    fn with_remedy(&self, failure: Failure) -> Failure {
        if failure.code != Code::PositionGone {
            return failure;
        }
        let message = format!(
            "{failure}. To copy again, empty the target, delete {} and set after = \"start\". To accept a gap, delete \
             it and set after = \"now\"",
            self.place
        );
        Failure { message, ..failure }
    }
}

/// Prints the first rows after `after` of the file, and the deletes between them. Saves nothing.
pub(crate) async fn dry_run(
    settings: ChangesSettings,
    mut rows: u64,
    style: JsonStyle,
    context: &PipelineContext,
) -> Result<(), Failure> {
    let router = settings.cluster.open(&context.env).await?;
    let mut reader = settings.reader(&router, &settings.after, settings.after == "now", context);
    let mut line = Vec::new();
    while rows > 0
        && let Some(batch) = until_stopped(context, reader.next()).await?.flatten()
    {
        for change in &batch.changes {
            match change {
                Change::Write(written) => {
                    let mut json = RowJsonWriter::new(written, style);
                    for row in written.iter().take(usize::try_from(rows).unwrap_or(usize::MAX)) {
                        json.write(row, &mut line);
                        rows = if print(&mut line)? { rows.saturating_sub(1) } else { 0 };
                    }
                }
                Change::Delete(deleted) if rows > 0 => {
                    deleted.write_json(style, &mut line);
                    print(&mut line)?;
                }
                Change::Delete(_) => {}
            }
        }
    }
    Ok(())
}

/// Prints a line and empties it. Returns false if the reader has closed the pipe.
fn print(line: &mut Vec<u8>) -> Result<bool, Failure> {
    line.push(b'\n');
    let written = std::io::stdout().write_all(line);
    line.clear();
    match written {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(Failure::new(Code::Internal, format!("cannot write the output: {error}"))),
    }
}

/// Returns `None` if the pipeline is stopped first.
async fn until_stopped<T>(
    context: &PipelineContext,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<Option<T>, Failure> {
    tokio::select! {
        biased;
        () = context.stopped() => Ok(None),
        done = work => done.map(Some),
    }
}
