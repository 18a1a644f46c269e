//! Snappy's block format. Allocates only after the declared length is checked.

use meridian_types::limits;

use crate::samples::{DecodeError, ReserveMemory};

/// No block grows by more: its densest element makes 64 bytes of 3.
const RATIO_MAX: usize = 22;
/// First bytes of snappy's other format.
const STREAM_MAGIC: &[u8] = b"\xff\x06\0\0sNaPpY";

/// Compresses one block of less than 4 GiB.
pub(crate) fn compress(bytes: &[u8]) -> Vec<u8> {
    snap::raw::Encoder::new().compress_vec(bytes).expect("it is far below 4 GiB")
}

/// Decompresses one block.
pub fn decompress(block: &[u8], reserve: ReserveMemory<'_>) -> Result<Vec<u8>, DecodeError> {
    if block.starts_with(STREAM_MAGIC) {
        return Err(DecodeError::Snappy("it has the framed format".into()));
    }
    let declared = snap::raw::decompress_len(block).map_err(|error| DecodeError::Snappy(error.to_string()))?;
    if declared > limits::REQUEST_DECODED_BYTES_MAX {
        return Err(DecodeError::DeclaredTooLarge(declared));
    }
    if declared / RATIO_MAX > block.len() {
        return Err(DecodeError::Snappy(format!("{} bytes cannot hold the {declared} that it declares", block.len())));
    }
    reserve(declared)?;
    snap::raw::Decoder::new().decompress_vec(block).map_err(|error| DecodeError::Snappy(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_densest_block_is_taken_and_none_of_its_prefixes() {
        let block = snap::raw::Encoder::new().compress_vec(&[7; 20_000]).unwrap();
        assert_eq!(decompress(&block, &mut |_| Ok(())).unwrap(), [7; 20_000]);
        for end in 0..block.len() {
            assert!(matches!(decompress(&block[..end], &mut |_| Ok(())), Err(DecodeError::Snappy(_))), "{end}");
        }
    }

    #[test]
    fn a_false_length_takes_no_memory() {
        for (block, cause) in [
            (&b"\xff\xff\xff\xff\x0f\0x"[..], "declares 4294967295 bytes, over the limit of 268435456"),
            (b"\x80\x80\x80\x40\0x", "6 bytes cannot hold the 134217728"),
            (STREAM_MAGIC, "framed"),
        ] {
            let error = decompress(block, &mut |bytes| panic!("{bytes} bytes were reserved")).unwrap_err();
            assert!(error.to_string().contains(cause), "{error}");
        }
    }
}
