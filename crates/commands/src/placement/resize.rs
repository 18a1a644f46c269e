//! Describes what applying a placement does to its number of shards. Pure.

use meridian_proto::v1;
use meridian_types::{Code, Duration, Failure, ShardId, Timestamp};

const DAY_NANOS: i64 = 86_400_000_000_000;

/// Effect of a placement file on the epochs.
#[derive(Debug)]
pub(super) enum ResizeEffect {
    /// The shards stay. Has the start of the newest epoch.
    Unchanged(Option<i64>),
    /// A resize is cancelled, and these shards stay the newest.
    Cancelled(Vec<u32>),
    /// New shards take over. There are no old ones if they have expired already.
    Resized(v1::Resize),
}

impl ResizeEffect {
    /// Returns the forecast of a dry run.
    pub(super) fn planned(plan: &v1::PlanMovesReply, before: Option<&v1::Placement>) -> Self {
        match &plan.resize {
            Some(resize) if resize.new_shards.is_empty() => Self::Cancelled(resize.old_shards.clone()),
            Some(resize) => Self::Resized(resize.clone()),
            None => Self::Unchanged(before.and_then(newest_start)),
        }
    }

    /// Returns what has become of a plan. Fails if another command has got in between.
    pub(super) fn applied(
        wanted: &v1::Placement,
        plan: &v1::PlanMovesReply,
        after: &v1::Placement,
    ) -> Result<Self, Failure> {
        if wanted.shards > 0 && after.shards != wanted.shards {
            let text = format!(
                "another command has cancelled this change: placement {} has {} shards, not {}",
                wanted.name, after.shards, wanted.shards
            );
            return Err(Failure::new(Code::Resizing, text));
        }
        let planned = plan.resize.as_ref().filter(|_| wanted.shards > 0);
        Ok(match (planned, &after.epochs[..]) {
            (Some(planned), [.., newest]) if newest.shards == planned.old_shards => {
                Self::Cancelled(newest.shards.clone())
            }
            (Some(_), [older @ .., new]) => Self::Resized(v1::Resize {
                old_shards: older.last().map(|old| old.shards.clone()).unwrap_or_default(),
                new_shards: new.shards.clone(),
                border: newest_start(after),
                expires: older.last().and_then(|old| old.expires),
                delayed_by: new.delayed_by.clone(),
                ..v1::Resize::default()
            }),
            _ => Self::Unchanged(newest_start(after)),
        })
    }

    /// Returns the time from which the newest shards take the points, if a resize has made them.
    pub(super) fn border(&self) -> Option<Timestamp> {
        let nanos = match self {
            Self::Unchanged(start) => *start,
            Self::Cancelled(_) => None,
            Self::Resized(resize) => resize.border,
        };
        Timestamp::new(nanos?).ok().filter(|border| *border > Timestamp::MIN)
    }

    /// Says what happens, or in a dry run what would. Empty if nothing does.
    pub(super) fn text(&self, is_applied: bool) -> String {
        match self {
            Self::Unchanged(_) => String::new(),
            Self::Cancelled(shards) => {
                let verb = if is_applied { "is" } else { "would be" };
                format!("the resize {verb} cancelled: {} the new points", subject(shards, "take", is_applied))
            }
            Self::Resized(resize) => resize_text(resize, is_applied),
        }
    }
}

/// Describes a planned border that is more than `limit` after the time that was `asked` for, and the remedy.
pub(super) fn excessive_delay(plan: &v1::PlanMovesReply, asked: i64, limit: Duration) -> Option<(String, String)> {
    let resize = plan.resize.as_ref()?;
    let border = resize.border.filter(|border| border.saturating_sub(asked) > limit.nanos())?;
    let (cause, remedy) = match &resize.delayed_by {
        Some(v1::FuturePoint { database, time: newest }) => (
            format!("database {database:?} has stored a point at {}", time(*newest)),
            "a deleted point counts until its database is dropped",
        ),
        None => ("the last border is that late".to_owned(), "`meridian placement withdraw` withdraws the last border"),
    };
    let problem = format!(
        "the new shards would start at {}, over {limit} later than --start-in asks, because {cause}",
        time(border)
    );
    let days = border.saturating_sub(asked) / DAY_NANOS + 1;
    Some((problem, format!("to accept that, add --max-delay {days}d; {remedy}")))
}

fn newest_start(placement: &v1::Placement) -> Option<i64> {
    let newest = placement.epochs.last()?;
    newest.border.or(newest.range.map(|range| range.start))
}

fn resize_text(resize: &v1::Resize, is_applied: bool) -> String {
    let border = resize.border.map_or_else(|| "the border".to_owned(), time);
    let earliest = if is_applied { "" } else { ", at the earliest" };
    let expiry = match resize.expires.map(time) {
        Some(expires) => format!("until they expire on {}{earliest}", expires.split('T').next().unwrap_or_default()),
        None => "forever: they never expire unless every database has a retention".to_owned(),
    };
    let earlier = match &resize.old_shards[..] {
        [] => "the earlier ones have expired, and their shards are removed".to_owned(),
        shards => format!("{} the earlier ones {expiry}", subject(shards, "keep", is_applied)),
    };
    let takers = subject(&resize.new_shards, "take", is_applied);
    let mut text = format!("{takers} the points from {border} on{earliest}\n{earlier}\n");
    if let Some(v1::FuturePoint { database, time: newest }) = &resize.delayed_by {
        text += &format!("the start is delayed: database {database:?} has stored a point at {}\n", time(*newest));
    }
    if !is_applied {
        text += "further points with future timestamps would delay the start\n";
        text += "active series are indexed in both sets of shards until the old one expires, which takes memory\n";
    }
    text
}

/// Names the shards of an epoch, whose ids are consecutive, with a verb that agrees with them.
pub(super) fn subject(shards: &[u32], verb: &str, is_applied: bool) -> String {
    let names = match shards {
        [first, .., last] => format!("{} to {}", ShardId(*first), ShardId(*last)),
        _ => shards.iter().map(|only| ShardId(*only).to_string()).collect(),
    };
    match shards {
        _ if !is_applied => format!("{names} would {verb}"),
        [_] => format!("{names} {verb}s"),
        _ => format!("{names} {verb}"),
    }
}

pub(super) fn time(nanos: i64) -> String {
    Timestamp::new(nanos).unwrap_or(Timestamp::END).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    const BORDER: i64 = 1_798_449_000_000_000_000;

    fn plan() -> v1::PlanMovesReply {
        let resize =
            v1::Resize { old_shards: (1..=8).collect(), new_shards: vec![9], border: Some(BORDER), ..<_>::default() };
        v1::PlanMovesReply { resize: Some(resize), ..<_>::default() }
    }

    #[test]
    fn the_outcome_follows_the_published_epochs() {
        let old =
            v1::PlacementEpoch { shards: (1..=8).collect(), expires: Some(BORDER + 30 * DAY_NANOS), ..<_>::default() };
        let range = Some(v1::TimeRange { start: BORDER, end: Timestamp::END.nanos() });
        let new = v1::PlacementEpoch { shards: (9..=24).collect(), range, ..<_>::default() };
        let before = v1::Placement { shards: 8, epochs: vec![old.clone()], ..<_>::default() };
        let after = v1::Placement { shards: 16, epochs: vec![old, new], ..<_>::default() };
        assert_eq!(
            ResizeEffect::applied(&after, &plan(), &after).unwrap().text(true),
            "s9 to s24 take the points from 2026-12-28T09:10:00Z on\n\
             s1 to s8 keep the earlier ones until they expire on 2027-01-27\n"
        );
        assert_eq!(
            ResizeEffect::applied(&before, &plan(), &before).unwrap().text(true),
            "the resize is cancelled: s1 to s8 take the new points"
        );
        assert_eq!(ResizeEffect::applied(&after, &plan(), &before).unwrap_err().code, Code::Resizing);
    }

    #[test]
    fn the_border_is_reported_after_the_old_shards_have_expired() {
        let range = Some(meridian_types::TimeRange::ALL.into());
        let new = v1::PlacementEpoch { shards: vec![9], range, border: Some(BORDER), ..<_>::default() };
        let after = v1::Placement { shards: 1, epochs: vec![new], ..<_>::default() };
        let [first, again] = [plan(), <_>::default()].map(|plan| ResizeEffect::applied(&after, &plan, &after).unwrap());
        assert_eq!([first.border(), again.border()], [Timestamp::new(BORDER).ok(); 2]);
        assert_eq!(
            first.text(true),
            "s9 takes the points from 2026-12-28T09:10:00Z on\n\
             the earlier ones have expired, and their shards are removed\n"
        );
    }

    #[test]
    fn a_dry_run_names_the_cost_and_promises_no_border() {
        let text = ResizeEffect::planned(&plan(), None).text(false);
        for part in ["s9 would take", "at the earliest", "future timestamps", "never expire", "indexed in both"] {
            assert!(text.contains(part), "{text}");
        }
    }
}
