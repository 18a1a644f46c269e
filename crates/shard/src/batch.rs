//! Encoding of small writes that share one log entry. Each keeps its own request id, and is answered by itself. Layout:
//! `docs/internals/formats/entry.md`. Pure.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use meridian_raft::Header;
use meridian_types::{DatabaseId, RequestId, SessionId, Timestamp};

use crate::KIND_WRITE;

/// Bytes before the frame of each write.
const HEAD_BYTES: usize = 8 + 8 + 8 + 8 + 4 + 4;

/// Encodes writes as the payload of one entry.
pub(crate) fn encode<'a>(writes: impl Iterator<Item = (&'a Header, &'a Bytes)> + Clone) -> Bytes {
    let bytes = writes.clone().map(|(_, frame)| HEAD_BYTES + frame.len()).sum();
    let mut payload = BytesMut::with_capacity(bytes);
    for (header, frame) in writes {
        payload.put_i64_le(header.request.session.birth.nanos());
        payload.put_u64_le(header.request.session.nonce);
        payload.put_u64_le(header.request.seq);
        payload.put_u64_le(header.pending_from);
        payload.put_u32_le(header.database.0);
        payload.put_u32_le(u32::try_from(frame.len()).expect("an entry is smaller"));
        payload.put_slice(frame);
    }
    payload.freeze()
}

/// Decodes the writes of an entry. Each gets the header of the entry with its own request and database. Returns `None`
/// if the payload is malformed.
pub(crate) fn decode(entry: &Header, mut payload: Bytes) -> Option<Vec<(Header, Bytes)>> {
    let mut writes = Vec::new();
    while !payload.is_empty() {
        if payload.len() < HEAD_BYTES {
            return None;
        }
        let birth = Timestamp::new(payload.get_i64_le()).ok()?;
        let session = SessionId { birth, nonce: payload.get_u64_le() };
        let request = RequestId { session, seq: payload.get_u64_le() };
        let (pending_from, database) = (payload.get_u64_le(), DatabaseId(payload.get_u32_le()));
        let bytes = payload.get_u32_le() as usize;
        if payload.len() < bytes {
            return None;
        }
        writes.push((Header { kind: KIND_WRITE, request, pending_from, database, ..*entry }, payload.split_to(bytes)));
    }
    Some(writes)
}

#[cfg(test)]
mod tests {
    use meridian_types::Stamp;

    use super::*;

    fn header(nonce: u64, database: u32) -> Header {
        let session = SessionId { birth: Timestamp::new(1_766_000_000_000_000_000).expect("in range"), nonce };
        let request = RequestId { session, seq: 3 };
        let database = DatabaseId(database);
        Header { kind: KIND_WRITE, map_version: 7, stamp: Stamp(9), request, pending_from: 2, database }
    }

    #[test]
    fn writes_come_back_and_a_cut_payload_does_not() {
        let writes = [(header(1, 1), Bytes::from_static(b"one")), (header(2, 5), Bytes::new())];
        let payload = encode(writes.iter().map(|(header, frame)| (header, frame)));
        assert_eq!(decode(&header(1, 1), payload.clone()).expect("it is whole"), writes);
        for bytes in 1..payload.len() {
            let cut = decode(&header(1, 1), payload.slice(..bytes));
            assert!(cut.is_none_or(|writes| writes.len() == 1 && bytes == HEAD_BYTES + 3), "{bytes}");
        }
        let first = &payload[..HEAD_BYTES + 3];
        assert_eq!(
            first.iter().map(|byte| format!("{byte:02x}")).collect::<String>(),
            "000057b1a417821801000000000000000300000000000000020000000000000001000000030000006f6e65",
            "the layout is stored"
        );
    }
}
