//! Decides how to go on with a frame after a failure. Pure.
//!
//! A frame that may be stored is never called refused, and its rows are never sent under another id.

use meridian_types::{Code, Failure, Kind};

/// Number of parts into which a refused frame is cut. These are cut again, until the bad rows are alone. For one bad
/// row of thousands, this takes a few round trips and some dozen frames.
const PARTS: usize = 16;

/// The next step for a frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fate {
    /// Send the same frame again under the same id.
    Again,
    /// Send the first rows by key to the same shard under the same id, and the others once those are stored. A shard
    /// stores one frame for an id, so that proves that no earlier attempt is stored, or ever will be. If they
    /// reach beyond the shard's epoch, it cannot have stored the frame, and the router sends them to their owners.
    KeysUnderSameId,
    /// Send the rows again by key, in smaller frames with ids of their own. None of them is stored.
    Apart {
        /// Maximum number of rows in each frame.
        rows_max: usize,
    },
    /// Report the rows as refused. None of them is stored.
    Refused,
    /// Report the rows as unknown. All or some of them may be stored.
    Unknown,
}

/// Returns the next step for a frame of `rows` rows, which names series `by_number` or by key. `may_be_stored` is true
/// if an earlier attempt may have been stored.
pub(super) fn fate(failure: &Failure, by_number: bool, rows: usize, may_be_stored: bool) -> Fate {
    match (failure.code, failure.kind()) {
        // The shards have forgotten the outcome, or a part is stored. Another attempt would tell no more.
        (Code::SessionExpired | Code::PartlyRefused, _) | (_, Kind::Broken) => Fate::Unknown,
        (Code::SendKeys, _) if !may_be_stored && by_number => Fate::Apart { rows_max: usize::MAX },
        (Code::SendKeys, _) if by_number => Fate::KeysUnderSameId,
        (code, kind) if code != Code::SendKeys && matches!(kind, Kind::Retry | Kind::Overloaded | Kind::Unknown) => {
            Fate::Again
        }
        _ if may_be_stored => Fate::Unknown,
        // One of the rows is to blame, or their number.
        (Code::BadRequest | Code::OverLimit | Code::TypeConflict | Code::TimeOutOfRange | Code::SeriesLimit, _)
            if rows > 1 =>
        {
            Fate::Apart { rows_max: rows.div_ceil(PARTS) }
        }
        _ => Fate::Refused,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fates(code: Code, by_number: bool, rows: usize) -> [Fate; 2] {
        [false, true].map(|may_be_stored| fate(&Failure::new(code, "why"), by_number, rows, may_be_stored))
    }

    #[test]
    fn what_may_be_stored_is_never_refused_nor_sent_anew() {
        for code in Code::ALL {
            for (by_number, rows) in [(true, 9), (false, 9), (true, 1), (false, 1)] {
                let [_, after_another] = fates(*code, by_number, rows);
                assert!(matches!(after_another, Fate::Again | Fate::KeysUnderSameId | Fate::Unknown), "{code}");
            }
        }
    }

    #[test]
    fn a_first_failure_is_followed_by_what_its_kind_asks_for() {
        for code in [Code::Moved, Code::NoLeader, Code::NotReady, Code::Unreachable, Code::Overloaded, Code::Unknown] {
            assert_eq!(fates(code, true, 9), [Fate::Again; 2], "{code}");
        }
        for code in [Code::SessionExpired, Code::PartlyRefused, Code::Internal] {
            assert_eq!(fates(code, true, 9), [Fate::Unknown; 2], "{code}");
        }
        for code in [Code::NoDatabase, Code::RequestIdReused, Code::WrongVersion, Code::NoSuchPath] {
            assert_eq!(fates(code, true, 9)[0], Fate::Refused, "{code}");
        }
    }

    #[test]
    fn numbers_give_way_to_keys_once() {
        assert_eq!(fates(Code::SendKeys, true, 9), [Fate::Apart { rows_max: usize::MAX }, Fate::KeysUnderSameId]);
        assert_eq!(fates(Code::SendKeys, false, 9), [Fate::Refused, Fate::Unknown]);
    }

    #[test]
    fn bad_rows_end_up_alone() {
        let mut rows = 5_000;
        let mut rounds = 0;
        while let Fate::Apart { rows_max } = fates(Code::TypeConflict, false, rows)[0] {
            assert!(rows_max < rows);
            (rows, rounds) = (rows_max, rounds + 1);
        }
        assert_eq!((rows, rounds), (1, 4));
        assert_eq!(fates(Code::TypeConflict, false, 1)[0], Fate::Refused);
    }
}
