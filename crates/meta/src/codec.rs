//! Encoding of commands, replies and sections: a version byte, then postcard. Decoding is total: any bytes give a value
//! or a [`DecodeError`]. No length in them is trusted with an allocation (serde limits what it reserves ahead).

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The only version that this program writes and reads.
pub(crate) const VERSION: u8 = 3;

/// Reason why bytes are not a command, a reply or a catalogue. A replica that finds such bytes in its own log or store
/// halts.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DecodeError {
    /// No bytes at all.
    #[error("catalogue bytes are empty")]
    Empty,
    /// Written by another version.
    #[error("catalogue bytes have version {0}, this binary reads version {VERSION}: run the version that wrote them")]
    Version(u8),
    /// Malformed content behind a valid version.
    #[error("catalogue bytes are malformed: {0}")]
    Malformed(String),
    /// Extra bytes behind the value.
    #[error("catalogue bytes have {0} bytes after their end")]
    Trailing(usize),
    /// A missing section of the stored catalogue.
    #[error("the stored catalogue lacks its section {0:?}")]
    Missing(String),
    /// A section that this version does not know.
    #[error("the stored catalogue has the unknown section {0:?}")]
    UnknownSection(String),
    /// The sections can be read, but they contradict each other or themselves.
    #[error("the stored catalogue contradicts itself: {0}")]
    Inconsistent(&'static str),
}

pub(crate) fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    postcard::to_vec(&(VERSION, value)).expect("all our types have known lengths and a Vec grows")
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    let (version, rest) = bytes.split_first().ok_or(DecodeError::Empty)?;
    if *version != VERSION {
        return Err(DecodeError::Version(*version));
    }
    let (value, rest) = postcard::take_from_bytes(rest).map_err(|error| DecodeError::Malformed(error.to_string()))?;
    if rest.is_empty() { Ok(value) } else { Err(DecodeError::Trailing(rest.len())) }
}
