//! The promises for a cluster without faults: a reader that keeps up sees each request once, and one that stalls delays
//! no write.

use std::sync::Arc;
use std::time::Duration;

use meridian_client::{Change, ChangeReader};
use meridian_env::{ChannelSettings, channel, deadline};
use meridian_proto::v1;

use super::copy::DatabaseCopy;
use super::load::{FeedLoad, values_of};
use super::readers::{first_position, read_database};
use super::situations::{BEHIND_BUFFER, KEPT_UP, STALLED};
use crate::checks::{Checked, violation};
use crate::scenarios::pods::{DATABASE, Pod};
use crate::scenarios::resize::WriteForm;
use crate::scenarios::testbed::{PATIENCE, must_succeed};

/// Flow-control window of the stalled reader. The first write fills it, and then its router can send nothing.
const STALLED_WINDOW_BYTES: u32 = 256;
/// Longest time of a write: enough for an election, and less than the timeouts that could end a stall.
const WRITE_MAX: Duration = Duration::from_secs(2);

/// A reader that has taken its first position, and reads no more until the run ends.
pub(super) struct StalledReader(ChangeReader);

/// Writes into the empty database, repeats the requests, and adds some that are refused.
pub(super) async fn play(load: &FeedLoad<'_>) -> Checked<StalledReader> {
    let FeedLoad { bed, clients, .. } = *load;
    let stalled = StalledReader(open(load, STALLED_WINDOW_BYTES).await?);
    let mut reader = open(load, ChannelSettings::default().stream_window).await?;
    let mut written = Vec::new();
    for form in [WriteForm::KeyedLines, WriteForm::Rows, WriteForm::Writer, WriteForm::Writer] {
        let rows = clients.row_of_every_pod(load.draw_time());
        written.extend(rows.iter().map(|row| row.value));
        let writing = Box::pin(clients.write(form, clients.any_router(), rows));
        let in_time = deadline(&*bed.env.clock, bed.env.clock.now() + WRITE_MAX, writing).await;
        in_time.map_err(|_| violation(format!("a write beside a stalled reader takes over {WRITE_MAX:?}")))??;
    }
    bed.count(STALLED);
    for (request, _) in clients.acknowledged.clone().into_inner() {
        clients.send_until_acknowledged(clients.any_router(), &request).await?;
    }
    let text = clients.row(Pod(1), clients.now());
    load.write_refused(clients.any_router(), text, &format!("{} v=\"{}\"", text.pod.key(), text.value)).await?;
    load.write_too_far_ahead(clients.any_router()).await?;

    // Each shard sends these after all earlier rows.
    let last = clients.row_of_every_pod(load.draw_time());
    written.extend(last.iter().map(|row| row.value));
    clients.write(WriteForm::Rows, clients.any_router(), last.clone()).await?;
    let mut seen = Vec::new();
    while !last.iter().all(|row| seen.contains(&row.value)) {
        if let Change::Write(rows) = next(&mut reader).await? {
            load.note_delivered(&rows);
            seen.extend(values_of(&rows));
        }
    }
    // Leaders also change without a fault, and then the reader has not kept up.
    if bed.events.count(BEHIND_BUFFER) == 0 {
        seen.sort_unstable();
        if seen != written {
            return Err(violation(format!("{written:?} were written, and a reader that keeps up has got {seen:?}")));
        }
        bed.count(KEPT_UP);
    }
    Ok(stalled)
}

impl StalledReader {
    /// Reads on until the copy equals the database.
    pub(super) async fn finish(mut self, load: &FeedLoad<'_>) -> Checked {
        let clock = &load.bed.env.clock;
        let end = clock.now() + PATIENCE;
        let (mut copy, mut database) = (DatabaseCopy::default(), read_database(load).await?);
        let mut is_idle = false;
        loop {
            let change = next(&mut self.0).await?;
            match &change {
                Change::Write(rows) => {
                    load.note_delivered(rows);
                    copy.write(rows);
                }
                Change::Delete(delete) => drop(copy.delete(delete)),
                Change::Position(_) => {
                    // A request of unknown outcome may have taken effect meanwhile.
                    if is_idle {
                        database = read_database(load).await?;
                    }
                    match copy.difference(&database, None) {
                        None => return load.check_no_refused_row_was_delivered(),
                        Some(text) if clock.now() > end => return Err(violation(format!("a stalled reader: {text}"))),
                        Some(_) => {}
                    }
                }
            }
            is_idle = matches!(change, Change::Position(_));
        }
    }
}

/// Begins a feed from now on, over a connection of its own.
async fn open(load: &FeedLoad<'_>, stream_window: u32) -> Checked<ChangeReader> {
    let env = &load.bed.env;
    let address = format!("{}:7171", load.bed.pick(&load.clients.cluster.routers));
    let router = channel(Arc::clone(&env.net), &address, ChannelSettings { stream_window, ..Default::default() });
    let request = v1::ChangesRequest { database: DATABASE.into(), ..Default::default() };
    let mut reader = ChangeReader::open(env, router, request).with_patience(PATIENCE);
    first_position(&mut reader).await.map(|_| reader)
}

async fn next(reader: &mut ChangeReader) -> Checked<Change> {
    must_succeed("the change feed", reader.next().await)?.ok_or_else(|| violation("a following feed ends".into()))
}
