//! The requests of the clients, and the rows that a backup or a recovered cluster must therefore have. Pure.
//!
//! Each value is the serial number of its write. Moments are counts of events, and no times.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Databases of the clients.
pub(super) const DATABASES: [&str; 3] = ["metrics", "events", DROPPED];
/// The database that some runs drop.
pub(super) const DROPPED: &str = "staging";
/// The field that every write sets.
pub(super) const COMMON_FIELD: &str = "v";

/// The values of one database.
pub(super) type Points = BTreeMap<PointKey, i64>;
/// The values of the databases that were looked for; `None` for one that does not exist.
pub(super) type Contents = BTreeMap<&'static str, Option<Points>>;
/// A log index for each shard.
pub(super) type LogPositions = BTreeMap<u32, u64>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct RowKey {
    pub(super) series: u64,
    pub(super) time: i64,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct PointKey {
    pub(super) row: RowKey,
    pub(super) field: String,
}

/// A change of one database.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Mutation {
    /// Besides the common field, it may have one that no other write has.
    Write {
        serial: i64,
        rows: BTreeSet<RowKey>,
        fields: Vec<String>,
    },
    /// Deletes from one series, or from all.
    Delete {
        series: Option<u64>,
        times: Range<i64>,
    },
    DropDatabase,
}

impl Mutation {
    pub(super) fn apply(&self, points: &mut Points) {
        match self {
            Self::Write { serial, .. } => points.extend(self.written().into_iter().map(|key| (key, *serial))),
            _ => points.retain(|key, _| !self.touches(key)),
        }
    }

    fn written(&self) -> Vec<PointKey> {
        let Self::Write { rows, fields, .. } = self else { return Vec::new() };
        rows.iter().flat_map(|row| fields.iter().map(|field| PointKey { row: *row, field: field.clone() })).collect()
    }

    fn touches(&self, key: &PointKey) -> bool {
        match self {
            Self::Write { rows, fields, .. } => rows.contains(&key.row) && fields.contains(&key.field),
            Self::Delete { series, times } => {
                series.is_none_or(|series| series == key.row.series) && times.contains(&key.row.time)
            }
            Self::DropDatabase => true,
        }
    }

    /// True if a point that it touches is as it has left it.
    fn explains(&self, key: &PointKey, points: Option<&Points>) -> bool {
        match self {
            Self::Write { serial, .. } => points.is_some_and(|points| points.get(key) == Some(serial)),
            Self::Delete { .. } => points.is_some_and(|points| !points.contains_key(key)),
            Self::DropDatabase => points.is_none(),
        }
    }
}

/// The requests that may have taken effect, by the moment at which each was sent.
#[derive(Default)]
pub(super) struct RequestHistory {
    moment: u64,
    requests: BTreeMap<u64, SentRequest>,
}

#[derive(Debug)]
struct SentRequest {
    database: &'static str,
    mutation: Mutation,
    sent: u64,
    /// `u64::MAX` while the outcome is unknown.
    acked: u64,
    positions: LogPositions,
}

impl RequestHistory {
    /// Returns a moment after all earlier ones.
    pub(super) fn now(&mut self) -> u64 {
        self.moment += 1;
        self.moment
    }

    /// Records a request, and returns the moment that names it.
    pub(super) fn send(&mut self, database: &'static str, mutation: Mutation) -> u64 {
        let sent = self.now();
        self.requests.insert(sent, SentRequest { database, mutation, sent, acked: u64::MAX, positions: [].into() });
        sent
    }

    pub(super) fn acknowledge(&mut self, sent: u64, positions: LogPositions) {
        let acked = self.now();
        let request = self.requests.get_mut(&sent).expect("it was sent");
        request.acked = acked;
        request.positions = positions;
    }

    pub(super) fn refuse(&mut self, sent: u64) {
        self.requests.remove(&sent);
    }

    /// Checks a backup that was made between two moments. It must have what was acknowledged before it began, or
    /// before any request that it has was sent. So each request that is found may demand further ones.
    pub(super) fn check_backup(&self, contents: &Contents, made: &Range<u64>) -> Result<(), String> {
        let mut horizon = made.start;
        loop {
            let checked = self.check(contents, |request, _| request.acked < horizon);
            match checked.map_err(|why| format!("made in {made:?}, it must have all before {horizon}, but {why}"))? {
                newest if newest >= made.end => return Err(format!("it has the later {:?}", self.requests[&newest])),
                newest if newest > horizon => horizon = newest,
                _ => return Ok(()),
            }
        }
    }

    /// Checks that each shard has the acknowledged requests up to a position in its log, and that a drop has lasted.
    pub(super) fn check_survivors(&self, contents: &Contents, kept: &LogPositions) -> Result<(), String> {
        let owners = self.owners();
        let checked = self.check(contents, |request, row| {
            let shard = &owners[&(request.database, row.series)];
            request.positions.get(shard).is_some_and(|index| Some(index) <= kept.get(shard))
                || (request.mutation == Mutation::DropDatabase && request.acked < u64::MAX)
        });
        checked.map(drop).map_err(|why| format!("the survivors had the logs up to {kept:?}, but {why}"))
    }

    /// Returns the shard of each series, from the writes that went to one shard only.
    fn owners(&self) -> BTreeMap<(&str, u64), u32> {
        let mut owners = BTreeMap::new();
        for request in self.requests.values().filter(|request| request.positions.len() == 1) {
            for key in request.mutation.written() {
                owners.extend(request.positions.keys().map(|shard| ((request.database, key.row.series), *shard)));
            }
        }
        owners
    }

    /// Checks that each point is as some request has left it which no required one has followed. Returns the latest
    /// moment before which the contents cannot have been complete.
    fn check(&self, contents: &Contents, is_required: impl Fn(&SentRequest, RowKey) -> bool) -> Result<u64, String> {
        let mut newest = 0;
        for (database, points) in contents {
            let points = points.as_ref();
            let requests: Vec<_> = self.requests.values().filter(|request| request.database == *database).collect();
            let mut keys: BTreeSet<_> = requests.iter().flat_map(|request| request.mutation.written()).collect();
            keys.extend(points.into_iter().flat_map(Points::keys).cloned());
            for key in keys {
                let value = points.and_then(|points| points.get(&key));
                let common = PointKey { row: key.row, field: COMMON_FIELD.into() };
                let mut touching = requests.iter().filter(|request| request.mutation.touches(&key));
                // A row is written as a whole, so its common field shows that the other one must be there.
                let required = touching.clone().rfind(|request| {
                    is_required(request, key.row)
                        || (matches!(request.mutation, Mutation::Write { .. })
                            && request.mutation.explains(&common, points))
                });
                if required.is_none() && value.is_none() && points.is_some() {
                    continue;
                }
                let since = required.map_or(0, |request| request.sent);
                let cause = touching.find(|request| request.acked > since && request.mutation.explains(&key, points));
                let cause = cause.ok_or_else(|| format!("{key:?} of {database} is {value:?} after {required:?}"))?;
                newest = newest.max(cause.sent);
            }
        }
        Ok(newest)
    }
}
