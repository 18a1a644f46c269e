//! `meridian backup list`, `verify` and `prune`, which need no cluster.

use std::num::NonZeroUsize;

use meridian_archive::{
    Archive, BackupId, BackupSummary, CLOCK_DIFFERENCE_NANOS_MAX, KeepRule, PointSummary, SavedState, is_from_future,
};
use meridian_env::Env;
use meridian_types::{Code, Duration, Failure, Timestamp};
use serde_json::json;

use super::ArchiveUrl;
use crate::failure::CliError;
use crate::terminal::{output, table};

/// List the backups, oldest first
#[derive(Debug, clap::Args)]
#[command(
    after_help = "`new` is what a backup has added to those before it.\n\nExample:\n  meridian backup list /mnt/backups"
)]
pub(super) struct ListArgs {
    #[command(flatten)]
    archive: ArchiveUrl,
    /// List the restore points of `meridian backup follow` instead
    #[arg(long)]
    points: bool,
    /// One JSON object per line
    #[arg(long)]
    json: bool,
}

/// Read every byte of a backup, and list corrupt or missing files
#[derive(Debug, clap::Args)]
#[command(after_help = "The exit code is 1 if any file is bad.\n\nExample:\n  meridian backup verify /mnt/backups")]
pub(super) struct VerifyArgs {
    #[command(flatten)]
    archive: ArchiveUrl,
    /// The backup, or a restore point with all that it builds on [default: the newest of either]
    #[arg(long)]
    id: Option<String>,
}

/// Remove old backups with their restore points, and the files that no other one needs
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("rules").required(true).multiple(true), after_help = "\
A backup stays if either rule keeps it. The newest of each cluster always stays, and so does one
that is dated in the future. The ids of those that are removed go to stdout.

Examples:
  meridian backup prune /mnt/backups --keep 30d
  meridian backup prune /mnt/backups --keep-last 7 --dry-run")]
pub(super) struct PruneArgs {
    #[command(flatten)]
    archive: ArchiveUrl,
    /// Keep backups that were no older than this when the latest one was stored
    #[arg(long, group = "rules", value_name = "SPAN", value_parser = crate::positive_duration)]
    keep: Option<Duration>,
    /// Number of most recent backups to keep
    #[arg(long, group = "rules", value_name = "N")]
    keep_last: Option<NonZeroUsize>,
    /// Show what would happen, without changing anything
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn list(env: &Env, args: ListArgs) -> Result<(), CliError> {
    let archive = args.archive.open(env).await?;
    if args.points {
        return list_points(&archive, args.json).await;
    }
    let mut list = archive.list().await?;
    if args.json {
        output::print(list.backups.iter().map(json_line).collect::<String>())?;
    } else {
        let headings = [
            table::text("id"),
            table::text("time"),
            table::number("size"),
            table::number("new"),
            table::text("cluster"),
            table::text("databases"),
        ];
        output::print(table::render(&headings, list.backups.iter().map(row)))?;
    }
    for backup in list.backups.iter().filter(|backup| is_from_future(backup.time, env.clock.wall())) {
        output::say(&format!("warning: backup {} is dated in the future, so a clock is or was wrong", backup.id));
    }
    if let Some(oldest) = list.backups.first() {
        for (point, backup) in archive.newest_points(oldest.time, latest(env)).await? {
            output::say(&format!("the newest restore point is of {}, after backup {backup}", point.time()));
        }
    }
    let last = list.unreadable.pop();
    list.unreadable.iter().for_each(|failure| output::say(&failure.message));
    last.map_or(Ok(()), |failure| Err(failure.into()))
}

async fn list_points(archive: &Archive, as_json: bool) -> Result<(), CliError> {
    let points = archive.list_points().await?;
    if as_json {
        let line = |(point, backup): &(PointSummary, BackupId)| {
            let (id, time, backup) = (point.id.to_string(), point.id.time().to_string(), backup.to_string());
            output::json_line(
                &json!({ "id": id, "time": time, "bytes": point.bytes, "backup": backup, "cluster": point.cluster }),
            )
        };
        return output::print(points.iter().map(line).collect::<String>());
    }
    let row = |(point, backup): (PointSummary, BackupId)| {
        vec![point.id.to_string(), point.id.time().to_string(), output::size(point.bytes), backup.to_string()]
    };
    let headings = [table::text("id"), table::text("time"), table::number("size"), table::text("after backup")];
    output::print(table::render(&headings, points.into_iter().map(row)))
}

/// Returns the time after which a restore point counts as dated by a wrong clock.
fn latest(env: &Env) -> Timestamp {
    env.clock.wall().saturating_add(CLOCK_DIFFERENCE_NANOS_MAX)
}

fn row(backup: &BackupSummary) -> Vec<String> {
    let caveat = if backup.is_from_survivors { " (possibly incomplete)" } else { "" };
    vec![
        backup.id.to_string(),
        output::whole_seconds(backup.time).to_string(),
        output::size(backup.bytes),
        output::size(backup.new_bytes),
        backup.cluster.clone(),
        backup.databases.join(", ") + caveat,
    ]
}

fn json_line(backup: &BackupSummary) -> String {
    let line = json!({
        "id": backup.id.to_string(),
        "time": backup.time.to_string(),
        "databases": backup.databases,
        "bytes": backup.bytes,
        "new_bytes": backup.new_bytes,
        "cluster": backup.cluster,
        "possibly_incomplete": backup.is_from_survivors,
    });
    format!("{line}\n")
}

pub(super) async fn verify(env: &Env, args: VerifyArgs) -> Result<(), CliError> {
    let archive = args.archive.open(env).await?;
    let SavedState { backup: index, points, .. } = match args.id {
        Some(id) => archive.state_of(&id.parse()?).await?,
        None => {
            let newest = archive.newest(env.clock.wall()).await?;
            newest.warnings().for_each(|warning| output::say(&warning));
            archive.state_after(newest.index, latest(env)).await?
        }
    };
    let bad = [archive.verify(&index).await?, archive.verify_points(&points).await?].concat();
    if bad.is_empty() {
        output::say(&format!("backup {} is intact: {}", index.id, output::size(index.bytes())));
        if let Some(last) = points.last() {
            output::say(&format!(
                "so are its {} up to {}",
                output::counted(points.len() as u64, "restore point"),
                last.time
            ));
        }
        return Ok(());
    }
    bad.iter().for_each(|failure| output::say(&failure.message));
    let text = format!("backup {} has {}", index.id, output::counted(bad.len() as u64, "bad file"));
    let help = "delete these files and create a backup, which copies again those that the cluster still has";
    Err(CliError::with_help(Failure::new(Code::DamagedBackup, text), help))
}

pub(super) async fn prune(env: &Env, args: PruneArgs) -> Result<(), CliError> {
    let keep = KeepRule { within: args.keep, last: args.keep_last.map(NonZeroUsize::get) };
    let report = args.archive.open(env).await?.prune(keep, args.dry_run).await?;
    output::print(report.removed.iter().map(|id| format!("{id}\n")).collect::<String>())?;
    for id in &report.from_future {
        output::say(&format!(
            "warning: backup {id} is dated in the future, by this machine's clock or the store's: it is kept, and no \
             rule counts it"
        ));
    }
    let backups = output::counted(report.removed.len() as u64, "backup");
    let removed =
        format!("{backups} and {} with {}", output::counted(report.files, "file"), output::size(report.bytes));
    output::say(&match args.dry_run {
        true => format!("would remove {removed}, and keep {}\ndry run: nothing was changed", report.kept),
        false => format!("removed {removed}, and kept {}", report.kept),
    });
    Ok(())
}
