//! The messages of Arrow Flight and Flight SQL, with the fields that a router uses. Messages of the same shape share a
//! type. Pure.

use bytes::Bytes;
use meridian_types::{Code, Failure};
use prost::Message;

const TYPE_PREFIX: &str = "type.googleapis.com/arrow.flight.protocol.sql.";
/// The first bytes of a message in an Arrow IPC stream. The length of its header follows.
const CONTINUATION: [u8; 4] = [0xff; 4];

/// A ticket, the result of an action or a put, a schema, a query, or the handle of a prepared statement.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Wrapped {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) content: Bytes,
}

/// Protobuf's `Any`, or an action.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Typed {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) content: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct FlightDescriptor {
    #[prost(int32, tag = "1")]
    pub(super) kind: i32,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) command: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct FlightInfo {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) schema: Bytes,
    #[prost(message, optional, tag = "2")]
    pub(super) descriptor: Option<FlightDescriptor>,
    /// The one endpoint, which has a ticket and no location.
    #[prost(message, optional, tag = "3")]
    pub(super) endpoint: Option<Wrapped>,
    #[prost(int64, tag = "4")]
    pub(super) total_records: i64,
    #[prost(int64, tag = "5")]
    pub(super) total_bytes: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct FlightData {
    #[prost(message, optional, tag = "1")]
    pub(super) descriptor: Option<FlightDescriptor>,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) header: Bytes,
    #[prost(bytes = "bytes", tag = "1000")]
    pub(super) body: Bytes,
}

/// `CommandGetSqlInfo`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct InfoCommand {
    #[prost(uint32, repeated, tag = "1")]
    pub(super) numbers: Vec<u32>,
}

/// `CommandGetTables`, or with its first two fields `CommandGetDbSchemas`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct TablesCommand {
    #[prost(string, optional, tag = "1")]
    pub(super) catalog: Option<String>,
    #[prost(string, optional, tag = "2")]
    pub(super) schema: Option<String>,
    #[prost(string, optional, tag = "3")]
    pub(super) table: Option<String>,
    #[prost(string, repeated, tag = "4")]
    pub(super) kinds: Vec<String>,
    #[prost(bool, tag = "5")]
    pub(super) has_columns: bool,
}

/// `ActionCreatePreparedStatementResult`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct PreparedResult {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) handle: Vec<u8>,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) schema: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    pub(super) parameter_schema: Bytes,
}

/// The number of rows of an update, or the status of a closed session.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Number {
    #[prost(int64, tag = "1")]
    pub(super) value: i64,
}

/// Our handle of a prepared statement. It has all of the statement, so that any router can run it.
#[derive(Clone, PartialEq, Message)]
pub(super) struct PreparedHandle {
    #[prost(string, tag = "1")]
    pub(super) text: String,
    /// An Arrow IPC stream.
    #[prost(bytes = "vec", tag = "2")]
    pub(super) parameters: Vec<u8>,
}

impl Typed {
    /// Encodes a message of Flight SQL as an `Any`.
    pub(super) fn pack(name: &str, message: &impl Message) -> Bytes {
        Self { name: format!("{TYPE_PREFIX}{name}"), content: message.encode_to_vec().into() }.encode_to_vec().into()
    }

    /// Returns the name of the type of an `Any`, without its package.
    pub(super) fn short_name(&self) -> &str {
        self.name.strip_prefix(TYPE_PREFIX).unwrap_or(&self.name)
    }
}

impl FlightData {
    /// Splits one message of an Arrow IPC stream.
    pub(super) fn from_ipc(message: &Bytes) -> Option<Self> {
        let length = u32::from_le_bytes(*message.strip_prefix(&CONTINUATION)?.first_chunk()?) as usize;
        let end = Some(8 + length).filter(|end| *end <= message.len())?;
        Some(Self { descriptor: None, header: message.slice(8..end), body: message.slice(end..) })
    }

    /// Appends the message to an Arrow IPC stream.
    pub(super) fn put_ipc(&self, stream: &mut Vec<u8>) {
        if !self.header.is_empty() {
            let length = self.header.len().next_multiple_of(8);
            stream.extend(CONTINUATION.into_iter().chain((length as u32).to_le_bytes()));
            stream.extend(self.header.iter().copied().chain(std::iter::repeat(0)).take(length));
            stream.extend_from_slice(&self.body);
        }
    }
}

pub(super) fn decode<T: Message + Default>(bytes: Bytes) -> Result<T, Failure> {
    T::decode(bytes).map_err(|error| Failure::new(Code::BadRequest, format!("invalid message of Flight: {error}")))
}
