//! The message `ChangedRows`, with its rows left encoded. On the wire, a message in a field equals its bytes. So a
//! router can join parts that it has encoded before, such as the tags of a series.

use bytes::Bytes;
use prost::Message;

use crate::ConvertError;
use crate::v1::{Column, ResultRows};

/// Rows of one measurement. Each value replaces that of its series, field and time. A field without a value is
/// unchanged.
#[derive(Clone, PartialEq, Message)]
pub struct ChangedRows {
    /// Measurement of all rows.
    #[prost(string, tag = "1")]
    pub measurement: String,
    /// Names and types of the columns of `rows`.
    #[prost(message, repeated, tag = "2")]
    pub columns: Vec<Column>,
    /// An encoded [`ResultRows`]. A series and time may come more than once: the later row wins.
    #[prost(bytes = "bytes", tag = "3")]
    pub rows: Bytes,
}

impl ChangedRows {
    /// Replaces the rows.
    pub fn set_rows(&mut self, rows: &ResultRows) {
        self.rows = rows.encode_to_vec().into();
    }

    /// Decodes the rows.
    pub fn decode_rows(&self) -> Result<ResultRows, ConvertError> {
        ResultRows::decode(&*self.rows).map_err(|_| ConvertError::Uneven("the bytes of changed rows"))
    }
}
