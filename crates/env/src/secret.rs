//! Secrets of tokens, and their hashes.

use std::fmt;

use meridian_types::TokenHash;
use meridian_types::limits::SECRET_BYTES_MAX;
use ring::digest::{SHA256, digest};

/// The secret of a token. It is never printed by accident.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

/// Reason why a text is no secret. Never quotes the text.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SecretError {
    /// There are only blanks, or nothing.
    #[error("the token is empty")]
    Empty,
    /// The text is too long.
    #[error("the token has {0} bytes, over the limit of {SECRET_BYTES_MAX}")]
    Long(usize),
    /// The text could not be sent in every way. Clients of InfluxDB send `USER:SECRET`.
    #[error("character {0} of the token is not allowed: use one line of ASCII, without spaces and colons")]
    Character(usize),
}

impl Secret {
    /// Reads a secret, without the blanks and line ends around it.
    pub fn parse(text: &str) -> Result<Self, SecretError> {
        let text = text.trim_start_matches('\u{feff}').trim();
        match (text.len(), text.chars().position(|c| !c.is_ascii_graphic() || c == ':')) {
            (0, _) => Err(SecretError::Empty),
            (_, Some(at)) => Err(SecretError::Character(at + 1)),
            (bytes, None) if bytes > SECRET_BYTES_MAX => Err(SecretError::Long(bytes)),
            _ => Ok(Self(text.to_owned())),
        }
    }

    /// Makes a secret of 256 random bits. By its prefix, scanners can find one that has leaked.
    pub(crate) fn of_bits(bits: [u8; 32]) -> Self {
        Self(bits.iter().fold("mrd_".to_owned(), |text, byte| format!("{text}{byte:02x}")))
    }

    /// Returns the text of the secret, which is visible ASCII.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Returns the hash by which the catalogue knows the secret.
    pub fn hash(&self) -> TokenHash {
        hash_secret(self.0.as_bytes())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(…)")
    }
}

/// Returns the hash of any bytes that a client has sent as a secret.
pub fn hash_secret(bytes: &[u8]) -> TokenHash {
    TokenHash(digest(&SHA256, bytes).as_ref().try_into().expect("SHA-256 has 32 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_one_word_and_its_hash_is_sha_256() {
        let secret = Secret::parse("\u{feff} abc\r\n").expect("one word");
        assert_eq!(secret.hash().0[..4], [0xba, 0x78, 0x16, 0xbf], "the example of FIPS 180");
        assert_eq!(format!("{secret:?} {:?}", secret.hash()), "Secret(…) TokenHash(…)");
        assert_eq!(Secret::parse(" \n"), Err(SecretError::Empty));
        for bad in ["ab\ncd", "ab cd", "ab:cd", "abé"] {
            assert_eq!(Secret::parse(bad), Err(SecretError::Character(3)), "{bad}");
        }
        assert_eq!(Secret::parse(&"a".repeat(2_000)), Err(SecretError::Long(2_000)));
    }
}
