//! Readers that build a copy from the feed. They pause, crash, and continue from their last saved position.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;

use meridian_client::{Change, ChangeReader, connect_any};
use meridian_proto::v1;

use super::copy::DatabaseCopy;
use super::load::FeedLoad;
use super::situations::{COMPLETE_READ, CRASH_KEEPING, CRASH_LOSING, ONE_MEASUREMENT, READER_PAUSE, RESENT};
use crate::checks::{Checked, violation};
use crate::scenarios::pods::{AnsweredQuery, DATABASE, MEASUREMENTS, QueryKind, RowScope};
use crate::scenarios::testbed::{PATIENCE, Testbed, must_succeed};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReaderKind {
    Following,
    /// Asks with `follow=false` again and again.
    Periodic,
}

pub(crate) struct FeedReader<'a> {
    bed: &'a Testbed,
    load: &'a FeedLoad<'a>,
    kind: ReaderKind,
    measurement: Option<&'static str>,
    /// Chance of a crash after each event.
    crash_chance: f64,
    copy: RefCell<DatabaseCopy>,
    /// The saved position, and the copy as it was then.
    saved: RefCell<(String, DatabaseCopy)>,
    /// True from a position to the next other event.
    is_at_position: Cell<bool>,
    /// True while it neither pauses nor crashes.
    is_steady: Cell<bool>,
}

impl<'a> FeedReader<'a> {
    /// Saves the first position. With `now`, the database must be empty.
    pub(crate) async fn open(load: &'a FeedLoad<'a>, kind: ReaderKind, after: &str) -> Checked<Self> {
        let bed = load.bed;
        let measurement = bed.rng.chance(0.25).then(|| bed.pick(&MEASUREMENTS));
        measurement.into_iter().for_each(|_| bed.count(ONE_MEASUREMENT));
        let reader = Self {
            bed,
            load,
            kind,
            measurement,
            crash_chance: bed.pick(&[0.0, 0.03, 0.1]),
            copy: RefCell::default(),
            saved: RefCell::new((after.into(), DatabaseCopy::default())),
            is_at_position: Cell::new(true),
            is_steady: Cell::new(false),
        };
        reader.saved.borrow_mut().0 = first_position(&mut reader.connect()).await?;
        Ok(reader)
    }

    /// Reads until a promise is broken.
    pub(crate) async fn run(&self) -> Checked<Infallible> {
        loop {
            let sent = self.load.clients.model.borrow_mut().now();
            if Box::pin(self.read_stream()).await? {
                self.check_complete(sent)?;
            } else if self.bed.rng.chance(0.5) {
                self.copy.borrow_mut().clone_from(&self.saved.borrow().1);
                self.bed.count(CRASH_LOSING);
            } else {
                self.bed.count(CRASH_KEEPING);
            }
            self.bed.sleep_ms(if self.kind == ReaderKind::Periodic { 200..1_200 } else { 0..600 }).await;
        }
    }

    /// Applies the events after the saved position. Returns true at the end of the stream, and false for a crash.
    async fn read_stream(&self) -> Checked<bool> {
        let bed = self.bed;
        let mut stream = self.connect();
        let mut erased = DatabaseCopy::default();
        self.is_at_position.set(false);
        while let Some(change) = must_succeed("the change feed", stream.next().await)? {
            tracing::debug!(kind = ?self.kind, measurement = self.measurement, ?change);
            self.is_at_position.set(matches!(change, Change::Position(_)));
            match change {
                Change::Write(rows) => {
                    self.load.note_delivered(&rows);
                    self.copy.borrow_mut().write(&rows);
                }
                Change::Delete(delete) => erased = self.copy.borrow_mut().delete(&delete),
                Change::Position(position) => {
                    if std::mem::take(&mut erased).shares_a_point(&self.copy.borrow()) {
                        bed.count(RESENT);
                    }
                    if bed.rng.chance(0.7) {
                        self.saved.replace((position, self.copy.borrow().clone()));
                    }
                }
            }
            if !self.is_steady.get() && bed.rng.chance(self.crash_chance) {
                return Ok(false);
            }
            if !self.is_steady.get() && bed.rng.chance(0.01) {
                bed.count(READER_PAUSE);
                bed.sleep_ms(100..1_500).await;
            }
        }
        Ok(true)
    }

    fn connect(&self) -> ChangeReader {
        let (env, routers) = (&self.bed.env, &self.load.clients.cluster.routers);
        let order = self.bed.pick(&[[0, 1], [1, 0]]);
        let request = v1::ChangesRequest {
            database: DATABASE.into(),
            measurement: self.measurement.map(Into::into),
            after: self.saved.borrow().0.clone(),
            follow: Some(self.kind == ReaderKind::Following),
        };
        let channel = connect_any(env, order.map(|router| format!("{}:7171", routers[router])));
        ChangeReader::open(env, channel, request).with_patience(PATIENCE)
    }

    /// Checks that the copy has all that was acknowledged before the moment `sent`.
    fn check_complete(&self, sent: u64) -> Checked {
        let model = self.load.clients.model.borrow();
        let copy = self.copy.borrow();
        let lines = copy.pod_rows().flat_map(|row| QueryKind::Rows.lines(row)).collect();
        let scope = RowScope { measurement: self.measurement, ..RowScope::ALL };
        let checked = model.check(&AnsweredQuery { kind: QueryKind::Rows, scope, sent, cutoff: 0, lines });
        self.bed.count(COMPLETE_READ);
        checked.map_err(|why| violation(format!("after a read with follow=false: {why}")))
    }

    fn difference(&self, database: &DatabaseCopy) -> Option<String> {
        let difference = self.copy.borrow().difference(database, self.measurement);
        let difference = difference.or_else(|| (!self.is_at_position.get()).then(|| "no position comes".into()));
        difference.map(|text| format!("a {:?} reader of {:?}: {text}", self.kind, self.measurement))
    }
}

/// Waits until each reader has a position at which its copy equals the database. Requests of unknown outcome may still
/// take effect, so the database is read anew each time.
pub(crate) async fn compare_copies(load: &FeedLoad<'_>, readers: &[FeedReader<'_>]) -> Checked {
    let bed = load.bed;
    let end = bed.env.clock.now() + PATIENCE;
    readers.iter().for_each(|reader| reader.is_steady.set(true));
    let mut waiting = Vec::from_iter(readers);
    for pause_ms in (1..).map(|attempt| 200 * attempt) {
        bed.sleep_ms(pause_ms..pause_ms + 50).await;
        let database = read_database(load).await?;
        waiting.retain(|reader| reader.difference(&database).is_some());
        match waiting.first().and_then(|reader| reader.difference(&database)) {
            Some(difference) if bed.env.clock.now() > end => return Err(violation(difference)),
            Some(_) => {}
            None => break,
        }
    }
    readers.iter().for_each(|reader| reader.is_steady.set(false));
    load.check_no_refused_row_was_delivered()
}

pub(super) async fn read_database(load: &FeedLoad<'_>) -> Checked<DatabaseCopy> {
    let (bed, channels) = (load.bed, &load.clients.cluster.channels);
    bed.retry("a query", async || DatabaseCopy::query(&bed.env, bed.pick(channels)).await).await
}

/// Returns the position with which every stream begins.
pub(super) async fn first_position(stream: &mut ChangeReader) -> Checked<String> {
    match must_succeed("the change feed", stream.next().await)? {
        Some(Change::Position(position)) => Ok(position),
        other => Err(violation(format!("a stream begins with {other:?}"))),
    }
}
