//! The message in which a router hands an uploaded file to the worker process that imports it.

use std::io::{self, Read};

use bytes::Bytes;
use prost::Message as _;

/// An uploaded file and the way to import it. Both ends are the same program, so the format has no version.
#[doc(hidden)]
#[derive(Clone, PartialEq, prost::Message)]
pub struct ImportJob {
    /// Name of the file, without a folder.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Flags of `meridian import`, each with its value after `=`.
    #[prost(string, repeated, tag = "2")]
    pub flags: Vec<String>,
    /// Secret of the uploader's token. It may be empty.
    #[prost(string, tag = "3")]
    pub token: String,
    /// The whole file.
    #[prost(bytes = "bytes", tag = "4")]
    pub content: Bytes,
}

impl ImportJob {
    /// Encodes the job behind its length.
    pub fn to_frame(&self) -> Vec<u8> {
        let mut frame = (self.encoded_len() as u64).to_le_bytes().to_vec();
        self.encode(&mut frame).expect("a vector grows");
        frame
    }

    /// Reads a job, and not a byte more: the connection then carries gRPC.
    pub fn read(connection: &mut impl Read) -> io::Result<Self> {
        let (mut length, mut message) = ([0; 8], Vec::new());
        connection.read_exact(&mut length)?;
        let length = u64::from_le_bytes(length);
        if connection.take(length).read_to_end(&mut message)? as u64 != length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Self::decode(Bytes::from(message)).map_err(io::Error::other)
    }
}
