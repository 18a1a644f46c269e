//! Faults of the nodes' clocks, and what wrong clocks have left behind.

use std::collections::BTreeSet;

use meridian_types::limits::CLOCK_OFFSET_NANOS_MAX;
use meridian_types::{GroupId, Timestamp};

use super::nodes::Nodes;
use super::{Wording, group_names, list};

/// Describes wrong clocks, a jump of the time, and cutoffs in the future.
pub(super) fn faults(nodes: &Nodes<'_>, wording: Wording) -> Vec<String> {
    let clocks = || nodes.iter().filter_map(|(id, state)| Some((id, state.clock.as_ref()?)));
    let mut faults = Vec::new();
    let cutoffs = || clocks().flat_map(|(_, clock)| &clock.future_cutoffs);
    if let Some(latest) = cutoffs().map(|cutoff| cutoff.time).max() {
        let name = |database: &str| if database.is_empty() { "request ids".into() } else { format!("{database:?}") };
        faults.push(format!(
            "a wrong clock has expired {} up to {} in {}, so earlier writes are {}: run `meridian cluster clocks \
             repair`",
            list(cutoffs().map(|cutoff| name(&cutoff.database)).collect::<BTreeSet<_>>(), "and"),
            Timestamp::default().saturating_add(latest - latest.rem_euclid(1_000_000_000)),
            group_names(cutoffs().map(|cutoff| GroupId(cutoff.group))),
            wording.pick("refused", "rejected"),
        ));
    }
    for (id, clock) in clocks().filter(|(_, clock)| clock.offset.unsigned_abs() > CLOCK_OFFSET_NANOS_MAX.unsigned_abs())
    {
        let disagreement =
            format!(", and no {} agrees on the time: set the clocks", wording.pick("majority", "quorum"));
        let remedy = if clock.has_majority { ": set it" } else { disagreement.as_str() };
        faults.push(format!("the clock of {id} is {}{remedy}", describe_offset(clock.offset)));
    }
    let jumped = clocks().find(|(_, clock)| clock.jump.is_some_and(|jump| !jump.may_be_downtime));
    faults.extend(jumped.map(|(_, clock)| {
        // Retention has gone by the later time, so its cutoffs may now lie in the future.
        let command = if clock.time < clock.steady { "repair" } else { "confirm" };
        format!(
            "the time has jumped and is {}: correct the clocks, or run `meridian cluster clocks {command}` if they are \
             right",
            describe_offset(clock.time.saturating_sub(clock.steady))
        )
    }));
    faults
}

/// Describes the offset of a clock in its largest unit, as in `40 days ahead` or `90 s behind`.
#[doc(hidden)]
pub fn describe_offset(nanos: i64) -> String {
    let units = [("days", 86_400_000_000_000), ("hours", 3_600_000_000_000), ("minutes", 60_000_000_000)];
    let (size, smaller) = (nanos.unsigned_abs(), [("s", 1_000_000_000), ("ms", 1_000_000)]);
    let (unit, length) = units.into_iter().chain(smaller).find(|(_, length)| size >= 2 * length).unwrap_or(smaller[1]);
    format!("{} {unit} {}", (size + length / 2) / length, if nanos < 0 { "behind" } else { "ahead" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_are_rounded_to_their_largest_unit() {
        let second = 1_000_000_000;
        let described = [40 * 86_400 * second - 3, -90 * second, 3_600 * second, 0, i64::MIN].map(describe_offset);
        assert_eq!(described, ["40 days ahead", "90 s behind", "60 minutes ahead", "0 ms ahead", "106752 days behind"]);
    }
}
