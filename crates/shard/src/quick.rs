//! Decides which entries take less time to apply than waking a thread does. Pure.

use meridian_frame::Frame;
use meridian_raft::Entry;

use crate::{KIND_BATCH, KIND_WRITE, batch};

const BYTES_MAX: usize = 4 << 10;
/// A few bytes may stand for many equal values, and each of them must be stored.
const POINTS_MAX: u64 = 4_096;

/// True for writes with few bytes and few points.
pub(super) fn is_quick(run: &[Entry]) -> bool {
    run.iter().map(|entry| entry.payload.len()).sum::<usize>() <= BYTES_MAX
        && run.iter().map(points_at_most).sum::<Option<u64>>().is_some_and(|points| points <= POINTS_MAX)
}

/// Returns `None` for anything but well-formed writes.
fn points_at_most(entry: &Entry) -> Option<u64> {
    match entry.header.kind {
        KIND_WRITE => Frame::points_at_most(&entry.payload),
        KIND_BATCH => {
            let writes = batch::decode(&entry.header, entry.payload.clone())?;
            writes.iter().map(|(_, frame)| Frame::points_at_most(frame)).sum()
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use meridian_frame::FrameBuilder;
    use meridian_raft::Header;
    use meridian_types::{SeriesKey, Timestamp, ValueRef};

    use super::*;
    use crate::command::KIND_DELETE;
    use crate::tests::entry;

    /// Makes a write of the same value once a second.
    fn write(rows: u64, value: ValueRef<'_>) -> Entry {
        let (mut frame, key) = (FrameBuilder::new(), SeriesKey::from_tags(&mut [("host", "a")]).expect("a key"));
        for second in 0..rows as i64 {
            let time = Timestamp::new(second * 1_000_000_000).expect("in range");
            frame.push("m", &key, time, &[("v", value)]).expect("a row");
        }
        entry(1, 1, 1, frame.finish())
    }

    fn of_kind(kind: u8, payload: Bytes) -> Entry {
        let write = entry(1, 1, 1, payload);
        Entry { header: Header { kind, ..write.header }, ..write }
    }

    #[test]
    fn only_writes_of_few_bytes_and_few_points_are_quick() {
        let half = write(POINTS_MAX / 2, ValueRef::I64(1));
        let one = write(1, ValueRef::I64(1));
        let both = of_kind(KIND_BATCH, batch::encode([(&half.header, &half.payload); 2].into_iter()));
        assert!(both.payload.len() + one.payload.len() < BYTES_MAX / 2);
        assert!(is_quick(std::slice::from_ref(&both)));
        assert!(!is_quick(&[both, one.clone()]), "too many points");
        assert!(!is_quick(&[write(1, ValueRef::Str(&"x".repeat(BYTES_MAX)))]), "too many bytes");
        assert!(!is_quick(&[of_kind(KIND_WRITE, one.payload.slice(..20))]), "truncated");
        assert!(!is_quick(&[one, of_kind(KIND_DELETE, Bytes::new())]), "a delete may look at every series");
    }
}
