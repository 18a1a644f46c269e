//! Finds the rows of a backup that are older than their retention by now, and so would be gone seconds after a restore.
//! Also finds the time before which rows had expired already. Reads manifests and log tails, and no blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use futures::TryStreamExt;
use meridian_meta::{Catalogue, SavedDatabase};
use meridian_shard::written_time_spans;
use meridian_types::{Code, DatabaseId, Failure, Timestamp};

use super::stored::StoredBackup;
use crate::session::AdminSession;

/// Time by which the clock of a shard's leader may have been ahead when it set a cutoff.
const CUTOFF_AHEAD_NANOS_MAX: i64 = 60 * 1_000_000_000;

/// Times of the oldest and the newest row of each stored database that has rows.
type TimeSpans = BTreeMap<DatabaseId, RangeInclusive<i64>>;

/// Says what will expire, and refuses if that is a whole database.
pub(super) async fn check(
    session: &AdminSession,
    backup: &StoredBackup<'_>,
    databases: &[SavedDatabase],
    now: Timestamp,
) -> Result<(), Failure> {
    let limited =
        databases.iter().filter(|database| database.policies.iter().any(|policy| policy.stored.retention.nanos() > 0));
    let ids = limited.clone().flat_map(|database| &database.policies).map(|policy| policy.stored.id).collect();
    let spans = time_spans(backup, ids).await?;
    for database in limited {
        let mut keeps_rows = None;
        for policy in &database.policies {
            let Some(span) = spans.get(&policy.stored.id) else { continue };
            let retention = policy.stored.retention;
            let cutoff = if retention.nanos() > 0 { now.saturating_add(-retention.nanos()) } else { Timestamp::MIN };
            let keeps_some = *span.end() >= cutoff.nanos();
            keeps_rows = keeps_rows.max(Some(keeps_some));
            if *span.start() < cutoff.nanos() {
                let rows = if keeps_some { format!("the rows before {cutoff}") } else { "all rows".to_owned() };
                session.notice(format!(
                    "{}/{} has a retention of {retention}: {rows} will expire",
                    database.name, policy.name
                ));
            }
        }
        if keeps_rows == Some(false) {
            let text = format!(
                "all rows of database {:?} would expire at once: give a longer --retention, or 0 to keep them",
                database.name
            );
            return Err(Failure::new(Code::BadRequest, text));
        }
    }
    Ok(())
}

/// Returns the time from which a saved policy has all its rows, given the latest cutoff of its shards. A time that a
/// wrong clock has set is capped, so that the restored policy takes writes again.
pub(super) fn kept_from(
    saved: &Catalogue,
    policy: DatabaseId,
    cutoff: Option<Timestamp>,
    now: Timestamp,
) -> Option<Timestamp> {
    let retention = saved.database_by_id(policy)?.retention.nanos();
    let latest_possible = now.saturating_add(-retention).saturating_add(CUTOFF_AHEAD_NANOS_MAX);
    let cutoff = cutoff.map(|cutoff| cutoff.min(latest_possible));
    saved.kept_from(policy).max(cutoff).map(|time| time.min(now))
}

/// True if a database may have lost rows that its retention in the target would still keep.
pub(super) fn outlasts_its_rows(saved: &Catalogue, database: &SavedDatabase, now: Timestamp) -> bool {
    let cutoff = |nanos: i64| if nanos > 0 { now.saturating_add(-nanos) } else { Timestamp::MIN };
    database.policies.iter().any(|policy| {
        let old = saved.database_by_id(policy.stored.id).map(|old| cutoff(old.retention.nanos()));
        old.max(policy.kept_from) > Some(cutoff(policy.stored.retention.nanos()))
    })
}

async fn time_spans(backup: &StoredBackup<'_>, databases: BTreeSet<DatabaseId>) -> Result<TimeSpans, Failure> {
    let mut spans = TimeSpans::new();
    for shard in backup.shards_of(databases.into_iter())? {
        if let Some(manifest) = backup.manifest(shard).await? {
            widen(&mut spans, manifest.time_spans());
        }
        let mut tails = backup.tails(shard);
        while let Some(tail) = tails.try_next().await? {
            widen(&mut spans, written_time_spans(&tail));
        }
    }
    Ok(spans)
}

fn widen(spans: &mut TimeSpans, more: impl Iterator<Item = (DatabaseId, RangeInclusive<i64>)>) {
    for (database, span) in more {
        let known = spans.entry(database).or_insert(span.clone());
        *known = *known.start().min(span.start())..=*known.end().max(span.end());
    }
}
