//! The header `Idempotency-Key`, by which a client names a request, and all request ids that come of it. Pure.

use axum::http::HeaderMap;
use meridian_types::{Code, Failure, RequestId, SessionId, Timestamp};
use uuid::Uuid;

use crate::clip::clip;

/// Sequence numbers between two writes of a request, which the frames for one shard take.
const SEQS_PER_WRITE: u64 = 1 << 20;
/// The sequence number after the last selection of each delete.
const DELETE_SEQ_END: u64 = 1 << 32;

/// The request ids of a request's frames or deletes, by who chose them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RequestIds {
    /// Fresh ids of this router. A retry of the client is another request, so it is stored at least once.
    Router,
    /// Derived from the client's idempotency key: frame `n` of each shard has sequence number `n`. Rows without a time
    /// get the time of the key, so that a retry gives the same frames.
    IdempotencyKey(SessionId),
    /// One id chosen by the client, with which each shard gets one frame at most. The write of a statement may have
    /// more, which take the next sequence numbers.
    Client {
        /// The id.
        request: RequestId,
        /// The lowest sequence number of the session that is still pending.
        pending_from: u64,
    },
}

impl RequestIds {
    /// Returns the time at which the client's session began, if the client has chosen the ids.
    pub(crate) fn birth(self) -> Option<Timestamp> {
        match self {
            Self::Router => None,
            Self::IdempotencyKey(session) => Some(session.birth),
            Self::Client { request, .. } => Some(request.session.birth),
        }
    }
}

/// The key of a request. An invalid one fails only a request that changes something.
#[derive(Clone, Default, Debug)]
pub(crate) struct IdempotencyKey(Option<Result<SessionId, Failure>>);

/// Gives the changes of a request's statements their ids, by their order.
#[derive(Debug)]
pub(crate) struct StatementIds {
    key: IdempotencyKey,
    writes: u64,
    deletes: u64,
}

impl IdempotencyKey {
    pub(crate) fn of(headers: &HeaderMap) -> Self {
        let mut keys = headers.get_all("idempotency-key").iter();
        Self(keys.next().map(|key| match keys.next() {
            None => session(key.as_bytes().trim_ascii()),
            Some(_) => Err(Failure::new(Code::BadRequest, "Idempotency-Key is given twice: give one")),
        }))
    }

    /// Returns the ids of a request that is one write or one delete.
    pub(crate) fn ids(&self) -> Result<RequestIds, Failure> {
        Ok(self.session()?.map_or(RequestIds::Router, RequestIds::IdempotencyKey))
    }

    /// Returns the time that `now()` has in statements that change something, so that a retry is the same request.
    pub(crate) fn time(&self) -> Option<Timestamp> {
        self.ids().ok()?.birth()
    }

    /// Fails if there is a key. For changes that have no request id, and whose repetition could do harm.
    pub(crate) fn refuse(&self, what: &str) -> Result<(), Failure> {
        let text = || format!("Idempotency-Key cannot keep {what} from being applied twice: leave the header out");
        if self.0.is_some() { Err(Failure::new(Code::BadRequest, text())) } else { Ok(()) }
    }

    fn session(&self) -> Result<Option<SessionId>, Failure> {
        self.0.clone().transpose()
    }
}

impl StatementIds {
    pub(crate) fn new(key: &IdempotencyKey) -> Self {
        Self { key: key.clone(), writes: 0, deletes: 0 }
    }

    /// Returns the id of the first frame of the next write. All writes share a session, since shards keep only so many.
    pub(crate) fn next_write(&mut self) -> Result<RequestIds, Failure> {
        let Some(session) = self.key.session()? else { return Ok(RequestIds::Router) };
        let request = RequestId { session, seq: self.writes * SEQS_PER_WRITE };
        self.writes += 1;
        Ok(RequestIds::Client { request, pending_from: 0 })
    }

    /// Returns the ids of the selections of the next delete.
    ///
    /// A retry is planned anew, and has more selections if a pattern matches names that were written meanwhile. The
    /// numbers always end at the same one, so these get numbers below `pending_from`, which shards refuse.
    pub(crate) fn next_delete(&mut self, selections: usize) -> Result<Vec<RequestIds>, Failure> {
        let Some(key) = self.key.session()? else { return Ok(vec![RequestIds::Router; selections]) };
        self.deletes += 1;
        // The odd factor spreads the count over all bits, so that keys which count up do not meet.
        let session = SessionId { nonce: key.nonce ^ self.deletes.wrapping_mul(0x9e37_79b9_7f4a_7c15), ..key };
        let pending_from = DELETE_SEQ_END.saturating_sub(selections as u64);
        let id = |seq| RequestIds::Client { request: RequestId { session, seq }, pending_from };
        Ok((pending_from..DELETE_SEQ_END).map(id).collect())
    }
}

/// Returns the session of a key, which must be a UUIDv7. The birth is the key's time in milliseconds, plus the 12 bits
/// next to its version as nanoseconds. The nonce is the other half of the key. Different keys are different sessions.
pub(crate) fn session(key: &[u8]) -> Result<SessionId, Failure> {
    let refused = || {
        let seen = String::from_utf8_lossy(key);
        let text = format!(
            "Idempotency-Key {:?} is not a current UUIDv7: generate one per request, and reuse it for retries, such \
             as 01890a5d-ac96-774b-bcce-b302099a8057",
            clip(&seen, 64)
        );
        Failure::new(Code::BadRequest, text)
    };
    let uuid = Uuid::try_parse_ascii(key).map_err(|_| refused())?;
    if uuid.get_version_num() != 7 || uuid.get_variant() != uuid::Variant::RFC4122 {
        return Err(refused());
    }
    let (high, nonce) = uuid.as_u64_pair();
    let (millis, fine) = (high >> 16, high & 0xfff);
    let nanos = i64::try_from(millis).ok().and_then(|ms| ms.checked_mul(1_000_000)?.checked_add(fine as i64));
    let birth = nanos.and_then(|nanos| Timestamp::new(nanos).ok()).ok_or_else(refused)?;
    Ok(SessionId { birth, nonce })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_a_session() {
        let id = session(b"01890a5d-ac96-774b-bcce-b302099a8057").expect("a UUIDv7");
        assert_eq!(id.birth.nanos(), 0x0189_0a5d_ac96 * 1_000_000 + 0x74b);
        assert_eq!(id.nonce, 0xbcce_b302_099a_8057);
        assert_eq!(session(b"01890A5DAC96774BBCCEB302099A8057"), Ok(id), "however it is written");
    }

    #[test]
    fn one_key_or_none() {
        let ids = |headers: &HeaderMap| IdempotencyKey::of(headers).ids().map_err(|failure| failure.code);
        let mut headers = HeaderMap::new();
        assert_eq!(ids(&headers), Ok(RequestIds::Router));
        let key = "01890a5d-ac96-774b-bcce-b302099a8057".parse::<axum::http::HeaderValue>().expect("plain text");
        headers.append("Idempotency-Key", key.clone());
        assert!(matches!(ids(&headers), Ok(RequestIds::IdempotencyKey(_))));
        headers.append("Idempotency-Key", key);
        assert_eq!(ids(&headers), Err(Code::BadRequest));
    }

    #[test]
    fn every_bit_of_a_key_counts() {
        let key = 0x0189_0a5d_ac96_774b_bcce_b302_099a_8057_u128;
        let of = |key| session(Uuid::from_u128(key).to_string().as_bytes());
        // The version stands at bits 76 to 79 and the variant at 62 and 63.
        for bit in (0..62).chain(64..76).chain(80..128) {
            match of(key ^ (1 << bit)) {
                Ok(other) => assert_ne!(Ok(other), of(key), "bit {bit}"),
                Err(_) => assert!(bit > 120, "bit {bit}: only a birth after 2262 is refused"),
            }
        }
    }

    #[test]
    fn any_other_text_is_refused() {
        for key in [&b""[..], b"1", b"my-key", b"\xff\xfe", b"550e8400-e29b-41d4-a716-446655440000", &[b'a'; 10_000]] {
            let failure = session(key).expect_err("no UUIDv7");
            assert_eq!(failure.code, Code::BadRequest);
            assert!(failure.message.len() < 400, "{}", failure.message);
        }
        assert!(session(b"ffffffff-ffff-7fff-bfff-ffffffffffff").is_err(), "a birth that no time can be");
    }
}
