//! The session token: the state of a cluster that a client has written or read, and its text. Pure.
//!
//! The [opaque] text holds a [`TokenMessage`]. A forged one can only delay or fail the requests that carry it.

use std::collections::BTreeMap;

use meridian_client::{Map, SessionFloor};
use meridian_types::{Code, Failure, Incarnation, LogIndex, ShardId, Witness};
use prost::Message;

use crate::clip::clip;
use crate::opaque;

/// Limit on the text of a token. Proxies refuse headers of a few KiB.
const TOKEN_BYTES_MAX: usize = 2 << 10;
const FORMAT_VERSION: u8 = 1;

/// The oldest state that the next read of a session may see.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct SessionToken {
    cluster: String,
    pub(super) catalogue_version: u64,
    pub(super) coverage: TokenCoverage,
    positions: BTreeMap<ShardId, (Incarnation, LogIndex)>,
}

/// The part of a session's past that its token describes. The rest must be read from leaders.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TokenCoverage {
    /// The session has not touched the shards that have no position.
    Everything = 0,
    /// The session may have seen any state of the shards that have no position.
    ListedShards = 1,
    /// The session may have seen any state of any shard, and of the catalogue.
    Nothing = 2,
}

/// A token as protobuf. The lists have one item for each shard, in ascending order.
#[derive(Message)]
struct TokenMessage {
    #[prost(string, tag = "1")]
    cluster: String,
    #[prost(uint64, tag = "2")]
    catalogue_version: u64,
    #[prost(uint32, tag = "3")]
    coverage: u32,
    #[prost(uint32, repeated, tag = "4")]
    shards: Vec<u32>,
    #[prost(uint32, repeated, tag = "5")]
    incarnations: Vec<u32>,
    #[prost(uint64, repeated, tag = "6")]
    indexes: Vec<u64>,
}

/// Reason why a token is refused.
#[derive(PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum TokenError {
    #[error("has {0} bytes, over the limit of {TOKEN_BYTES_MAX}")]
    TooLong(usize),
    #[error("is malformed, or was modified or truncated")]
    Malformed,
    #[error("has format {0}, and this router reads format {FORMAT_VERSION}")]
    OtherFormat(u8),
    #[error("belongs to cluster {theirs:?}, and this is cluster {ours:?}")]
    OtherCluster { theirs: String, ours: String },
    #[error("has version {theirs} of the catalogue, whose newest is {ours}")]
    FutureCatalogue { theirs: u64, ours: u64 },
    #[error("has incarnation {theirs} of {shard}, which is at {ours}: a recovery may have lost writes of the session")]
    OtherIncarnation { shard: ShardId, theirs: Incarnation, ours: Incarnation },
}

impl From<TokenError> for Failure {
    fn from(error: TokenError) -> Self {
        Self::new(Code::BadSessionToken, format!("the session token {error}; send `new` to begin another session"))
    }
}

impl SessionToken {
    /// Begins a session.
    pub(super) fn new(cluster: &str) -> Self {
        Self {
            cluster: cluster.to_owned(),
            catalogue_version: 0,
            coverage: TokenCoverage::Everything,
            positions: BTreeMap::new(),
        }
    }

    pub(super) fn decode(text: &str) -> Result<Self, TokenError> {
        if text.len() > TOKEN_BYTES_MAX {
            return Err(TokenError::TooLong(text.len()));
        }
        match opaque::decode(text).ok_or(TokenError::Malformed)? {
            (FORMAT_VERSION, message) => Self::decode_message(&message).ok_or(TokenError::Malformed),
            (format, _) => Err(TokenError::OtherFormat(format)),
        }
    }

    fn decode_message(bytes: &[u8]) -> Option<Self> {
        let TokenMessage { cluster, catalogue_version, coverage, shards, incarnations, indexes } =
            TokenMessage::decode(bytes).ok()?;
        if incarnations.len() != shards.len() || indexes.len() != shards.len() || !shards.is_sorted_by(|a, b| a < b) {
            return None;
        }
        let coverage = match coverage {
            0 => TokenCoverage::Everything,
            1 => TokenCoverage::ListedShards,
            2 if shards.is_empty() => TokenCoverage::Nothing,
            _ => return None,
        };
        let positions = incarnations.into_iter().map(Incarnation).zip(indexes.into_iter().map(LogIndex));
        let positions = shards.into_iter().map(ShardId).zip(positions).collect();
        Some(Self { cluster, catalogue_version, coverage, positions })
    }

    /// Returns the text. Positions that do not fit are all left out, which means "read from leaders".
    pub(super) fn encode(&self) -> String {
        let text = self.encode_unbounded();
        if text.len() <= TOKEN_BYTES_MAX {
            return text;
        }
        Self { coverage: TokenCoverage::ListedShards, positions: BTreeMap::new(), ..self.clone() }.encode_unbounded()
    }

    fn encode_unbounded(&self) -> String {
        let message = TokenMessage {
            cluster: self.cluster.clone(),
            catalogue_version: self.catalogue_version,
            coverage: self.coverage as u32,
            shards: self.positions.keys().map(|shard| shard.0).collect(),
            incarnations: self.positions.values().map(|(incarnation, _)| incarnation.0).collect(),
            indexes: self.positions.values().map(|(_, index)| index.0).collect(),
        };
        opaque::encode(FORMAT_VERSION, &message.encode_to_vec())
    }

    /// Refuses the token of another cluster.
    pub(super) fn check_cluster(&self, ours: &str) -> Result<(), TokenError> {
        if self.cluster == ours {
            return Ok(());
        }
        Err(TokenError::OtherCluster { theirs: clip(&self.cluster, 64).to_owned(), ours: ours.to_owned() })
    }

    /// Drops the shards that were removed, and refuses those that were recovered. The map must be as new as the token,
    /// or else the newest.
    pub(super) fn reconcile(&mut self, map: &Map) -> Result<(), TokenError> {
        if map.version < self.catalogue_version {
            return Err(TokenError::FutureCatalogue { theirs: self.catalogue_version, ours: map.version });
        }
        self.positions.retain(|shard, _| map.shards.contains_key(shard));
        for (&shard, &(theirs, _)) in &self.positions {
            let ours = map.shards[&shard].incarnation;
            if theirs != ours {
                return Err(TokenError::OtherIncarnation { shard, theirs, ours });
            }
        }
        Ok(())
    }

    /// Returns the positions that replicas must have reached.
    pub(super) fn floor(&self) -> SessionFloor {
        SessionFloor {
            min_index: self.positions.iter().map(|(shard, (_, index))| (*shard, *index)).collect(),
            unlisted_from_leaders: self.coverage != TokenCoverage::Everything,
        }
    }

    /// Adds a read that has respected this token. An earlier incarnation stays, so that the next request is refused.
    pub(super) fn note_read(&mut self, witness: Witness) {
        let (_, index) = self.positions.entry(witness.shard).or_insert((witness.incarnation, witness.index));
        *index = witness.index.max(*index);
    }

    /// Adds a write or a delete. It cannot replace an unknown position: a repeated request gets its first witness.
    pub(super) fn note_written(&mut self, witness: Witness) {
        if self.coverage == TokenCoverage::Everything || self.positions.contains_key(&witness.shard) {
            self.note_read(witness);
        }
    }

    /// Sends the next read of each shard, and of the catalogue, to its leader.
    pub(super) fn forget_positions(&mut self) {
        self.coverage = TokenCoverage::Nothing;
        self.positions.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use meridian_client::Shard;
    use meridian_types::Stamp;
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const GOLDEN: &str = "AQoCYzEQByICAQIqAgEBMgMFrALskUOt";

    fn witness(shard: u32, index: u64) -> Witness {
        Witness { shard: ShardId(shard), incarnation: Incarnation(1), index: LogIndex(index), stamp: Stamp(0) }
    }

    fn after_reads(reads: impl IntoIterator<Item = (u32, u64)>) -> SessionToken {
        let mut token = SessionToken { catalogue_version: 7, ..SessionToken::new("c1") };
        reads.into_iter().for_each(|(shard, index)| token.note_read(witness(shard, index)));
        token
    }

    fn map_with_shard_2(incarnation: u32) -> Map {
        let shard = Shard {
            incarnation: Incarnation(incarnation),
            replicas: BTreeMap::new(),
            preferred: None,
            placement: String::new(),
        };
        let mut map = Map::default();
        map.version = 7;
        map.shards = Arc::new([(ShardId(2), shard)].into());
        map
    }

    #[test]
    fn the_text_is_stable() {
        let token = after_reads([(2, 300), (1, 5), (2, 299)]);
        assert_eq!(token.encode(), GOLDEN);
        assert_eq!(SessionToken::decode(GOLDEN), Ok(token));
    }

    #[test]
    fn every_cut_and_every_changed_character_is_refused() {
        for at in 0..GOLDEN.len() {
            assert_eq!(SessionToken::decode(&GOLDEN[..at]), Err(TokenError::Malformed));
            for other in ' '..='~' {
                let changed = format!("{}{other}{}", &GOLDEN[..at], &GOLDEN[at + 1..]);
                assert_eq!(SessionToken::decode(&changed).is_ok(), changed == GOLDEN, "{changed}");
            }
        }
        assert_eq!(SessionToken::decode(&opaque::encode(2, b"")), Err(TokenError::OtherFormat(2)));
        assert_eq!(SessionToken::decode(&"A".repeat(2_049)), Err(TokenError::TooLong(2_049)));
    }

    #[test]
    fn a_full_token_means_leaders_until_a_shard_is_read_again() {
        let fitting = after_reads((1..=190).map(|shard| (shard, 1 << 34)));
        assert_eq!(SessionToken::decode(&fitting.encode()), Ok(fitting));
        let mut token = SessionToken::decode(&after_reads((1..=500).map(|shard| (shard, 9))).encode()).unwrap();
        assert_eq!((token.coverage, token.catalogue_version), (TokenCoverage::ListedShards, 7));
        token.note_written(witness(1, 3));
        token.note_read(witness(2, 10));
        token.note_written(witness(2, 11));
        assert_eq!(token.floor().min_index, [(ShardId(2), LogIndex(11))].into());
        assert!(token.floor().unlisted_from_leaders);
    }

    #[test]
    fn removed_shards_are_dropped_and_recovered_ones_refused() {
        let mut token = after_reads([(1, 5), (2, 6)]);
        assert_eq!(token.reconcile(&map_with_shard_2(1)), Ok(()));
        assert_eq!(token, after_reads([(2, 6)]));
        token.note_written(Witness { incarnation: Incarnation(2), ..witness(2, 9) });
        assert!(matches!(token.reconcile(&map_with_shard_2(2)), Err(TokenError::OtherIncarnation { .. })));
        assert_eq!(token.reconcile(&Map::default()), Err(TokenError::FutureCatalogue { theirs: 7, ours: 0 }));
        assert!(matches!(token.check_cluster("c2"), Err(TokenError::OtherCluster { .. })));
    }

    proptest! {
        #[test]
        fn a_text_is_short_and_never_demands_less(reads in vec(any::<(u32, u64)>(), 0..200)) {
            let token = after_reads(reads);
            let decoded = SessionToken::decode(&token.encode()).unwrap();
            let means_leaders = decoded.coverage == TokenCoverage::ListedShards && decoded.positions.is_empty();
            prop_assert!(decoded == token || means_leaders);
        }

        #[test]
        fn any_message_with_a_valid_checksum_is_a_token_or_refused(changes in vec(any::<(usize, u8)>(), 0..4)) {
            let (_, mut message) = opaque::decode(GOLDEN).unwrap();
            let length = message.len();
            changes.into_iter().for_each(|(at, byte)| message[at % length] = byte);
            match SessionToken::decode(&opaque::encode(FORMAT_VERSION, &message)) {
                Ok(token) => prop_assert_eq!(SessionToken::decode(&token.encode()), Ok(token)),
                Err(error) => prop_assert_eq!(error, TokenError::Malformed),
            }
        }
    }
}
