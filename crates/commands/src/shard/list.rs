//! Shows the shards to operators, one row per shard. Pure. It shows only what nodes report, and never guesses the state
//! of a node that does not answer.

use meridian_client::report::{EpochRecord, GroupRecord, ReplicaRecord};
use serde::Serialize;

use crate::cluster::status::Status;
use crate::terminal::output::counted;
use crate::terminal::table::{self, number, text};

/// One shard as `--json` prints it. Numbers that no node reports are null.
#[derive(Debug, Serialize)]
struct Shard<'a> {
    id: &'a str,
    incarnation: Option<&'a str>,
    leader: Option<&'a str>,
    /// Term of the leader.
    term: Option<u64>,
    /// Series of the leader. Without a leader, the most that any replica has; the same holds for `points`.
    series: Option<u64>,
    points: Option<u64>,
    placement: &'a str,
    /// True until the resize that has added the shard is published.
    is_pending: bool,
    #[serde(flatten)]
    epoch: EpochRecord,
    /// Nodes with read-only replicas.
    readers: &'a [String],
    replicas: &'a [ReplicaRecord],
}

impl<'a> From<&'a GroupRecord> for Shard<'a> {
    fn from(group: &'a GroupRecord) -> Self {
        let leader = group.replicas.iter().filter(|replica| Some(&replica.node) == group.leader.as_ref());
        let leader = leader.max_by_key(|replica| replica.term);
        let of = |what: fn(&ReplicaRecord) -> Option<u64>| match leader {
            Some(leader) => what(leader),
            None => group.replicas.iter().filter_map(what).max(),
        };
        Self {
            id: &group.id,
            incarnation: group.incarnation.as_deref(),
            leader: group.leader.as_deref(),
            term: leader.and_then(|leader| leader.term),
            series: of(|replica| replica.series),
            points: of(|replica| replica.points),
            placement: &group.placement,
            is_pending: group.is_pending(),
            epoch: group.epoch.clone().unwrap_or_default(),
            readers: &group.readers,
            replicas: &group.replicas,
        }
    }
}

impl Shard<'_> {
    fn row(&self, has_ranges: bool) -> Vec<String> {
        let mut row = vec![self.id.to_owned()];
        row.extend([self.incarnation, self.leader].map(|text| text.unwrap_or("-").to_owned()));
        row.extend([self.term, self.series, self.points].map(|n| n.map_or_else(|| "-".to_owned(), |n| n.to_string())));
        if has_ranges {
            row.extend([self.placement.to_owned(), self.time_range()]);
        }
        row.push(self.replicas.iter().map(replica).collect::<Vec<_>>().join(", "));
        row
    }

    fn time_range(&self) -> String {
        match (&self.epoch.start, &self.epoch.end) {
            _ if self.is_pending => "pending".to_owned(),
            (None, None) => "all".to_owned(),
            (None, Some(end)) => format!("before {end}"),
            (Some(start), None) => format!("from {start}"),
            (Some(start), Some(end)) => format!("{start} to {end}"),
        }
    }
}

/// Renders one JSON object a line for each shard.
pub(super) fn json(status: &Status) -> String {
    let line = |group| serde_json::to_string(&Shard::from(group)).expect("strings and numbers are always JSON") + "\n";
    status.shards().map(line).collect()
}

/// Renders one row per shard, with time ranges unless every shard owns all times.
pub(super) fn table(status: &Status) -> String {
    let shards: Vec<Shard<'_>> = status.shards().map(Shard::from).collect();
    let has_ranges = shards.iter().any(|shard| shard.is_pending || shard.epoch.end.is_some());
    let mut headings = Vec::from(["shard", "incarnation", "leader"].map(text));
    headings.extend(["term", "series", "points"].map(number));
    if has_ranges {
        headings.extend(["placement", "time range"].map(text));
    }
    headings.push(text("replicas"));
    table::render(&headings, shards.iter().map(|shard| shard.row(has_ranges)))
}

fn replica(replica: &ReplicaRecord) -> String {
    let ReplicaRecord { node, role, lag, .. } = replica;
    match lag {
        Some(lag) if *lag > 0 && role != "leader" => format!("{node} {role} {lag} behind"),
        _ => format!("{node} {role}"),
    }
}

/// Counts the shards, and names those without a leader.
pub(super) fn summary(status: &Status) -> String {
    let headless: Vec<_> = status.shards().filter(|group| group.leader.is_none()).map(|group| &*group.id).collect();
    let mut summary = counted(status.shards().count() as u64, "shard") + "\n";
    if !headless.is_empty() {
        summary += &format!("no reachable leader: {}; see `meridian cluster status`\n", headless.join(", "));
    }
    summary + &status.resizes()
}

#[cfg(test)]
mod tests {
    use meridian_proto::v1;
    use meridian_types::Timestamp;

    use super::*;
    use crate::cluster::status::tests::cluster;

    #[test]
    fn shards_in_trouble_are_shown_as_they_are() {
        let status = Status::from(cluster());
        let found = format!("{}---\n{}---\n{}", table(&status), summary(&status), json(&status));
        assert_eq!(found, include_str!("../../testdata/shards.txt"));
    }

    #[test]
    fn resized_shards_have_their_time_ranges() {
        const DAY: i64 = 86_400_000_000_000;
        let times = [Timestamp::MIN.nanos(), DAY, 2 * DAY, Timestamp::END.nanos()];
        let ranges = times.windows(2).map(|ends| Some(v1::TimeRange { start: ends[0], end: ends[1] })).chain([None]);
        let shards = (1..).zip(ranges).map(|(id, range)| v1::Shard { id, range, ..<_>::default() }).collect();
        let status = Status::from(v1::ClusterStatusReply { shards, ..<_>::default() });
        let ranges: Vec<_> = status.shards().map(|group| Shard::from(group).time_range()).collect();
        assert_eq!(
            ranges,
            [
                "before 1970-01-02T00:00:00Z",
                "1970-01-02T00:00:00Z to 1970-01-03T00:00:00Z",
                "from 1970-01-03T00:00:00Z",
                "pending"
            ]
        );
        assert!(table(&status).contains("default    before 1970-01-02T00:00:00Z"));
    }

    #[test]
    fn no_shards_are_no_error() {
        let status = Status::from(v1::ClusterStatusReply::default());
        assert_eq!(summary(&status), "0 shards\n");
        assert_eq!(json(&status), "");
    }
}
