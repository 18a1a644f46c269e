//! The messages between a router and a worker. Both are the same program, so the format has no version.
//!
//! A frame is `message_bytes:u32 body_bytes:u32`, the message in postcard's format, and a body of raw bytes. The router
//! sends a request. The worker then asks for one thing at a time, sends parts of the answer in between, and ends.

use std::collections::BTreeMap;

use meridian_types::{Code, Failure, FieldType};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::{RowsHead, TableChange};

/// Size of the two lengths with which a frame begins.
pub const FRAME_HEAD_BYTES: usize = 8;
/// Limit on a frame.
const FRAME_BYTES_MAX: usize = 256 << 20;

/// A statement, with all that its answer depends on besides the data.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct SqlRequest {
    /// The question.
    pub input: SqlInput,
    /// Values of the statement's placeholders.
    pub parameters: Parameters,
    /// Settings of the client.
    pub session: SqlSession,
    /// Format of the parts of the answer.
    pub format: AnswerFormat,
    /// True if only the columns and the types of the parameters are wanted.
    pub describes_only: bool,
}

/// The source of an answer.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum SqlInput {
    /// One statement.
    Statement(String),
    /// Statements that are only parsed.
    Syntax(Vec<String>),
    /// Data for `COPY FROM STDIN`, which is the body of the frame.
    CopyRows(CopyPart),
    /// An answer of InfluxQL as MessagePack, which is the body of the frame. It becomes one table.
    InfluxqlAnswer,
    /// A question of Flight SQL about the server or its tables.
    Flight(FlightMetadata),
}

/// The place of some data in a `COPY`.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct CopyPart {
    /// The statement.
    pub statement: String,
    /// The rows of the earlier parts; `None` for the first.
    pub rows_before: Option<u64>,
    /// True if no data follows.
    pub is_last: bool,
}

/// A question of Flight SQL whose answer has a fixed schema. Patterns are those of `LIKE`.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum FlightMetadata {
    /// Properties of the server by their numbers; all if there is no number.
    Info(Vec<u32>),
    /// The database.
    Catalogs,
    /// The kinds of tables.
    TableTypes,
    /// The schemas.
    Schemas {
        /// The database that they must be in.
        catalog: Option<String>,
        /// Pattern of their names.
        schema: Option<String>,
    },
    /// The tables.
    Tables {
        /// The database that they must be in.
        catalog: Option<String>,
        /// Pattern of the names of their schemas.
        schema: Option<String>,
        /// Pattern of their names.
        table: Option<String>,
        /// Their kinds; all if there is none.
        kinds: Vec<String>,
        /// True if their columns are wanted.
        has_columns: bool,
    },
}

/// Values of placeholders, in the form in which a protocol has them.
#[derive(Clone, PartialEq, Default, Debug, Serialize, Deserialize)]
pub enum Parameters {
    /// There are none.
    #[default]
    None,
    /// A JSON object, for `$name`.
    Json(String),
    /// Those of PostgreSQL's `Bind`, for `$1` and so on.
    Postgres(Vec<PostgresParameter>),
    /// An Arrow IPC stream with one row, likewise.
    Arrow(Vec<u8>),
}

/// A parameter of PostgreSQL's protocol.
#[derive(Clone, PartialEq, Default, Debug, Serialize, Deserialize)]
pub struct PostgresParameter {
    /// Id of its type; 0 if the client has left that open.
    pub type_id: u32,
    /// True for the binary format, false for text.
    pub is_binary: bool,
    /// `None` for NULL.
    pub value: Option<Vec<u8>>,
}

/// The settings under which a statement runs.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct SqlSession {
    /// Name of the database. It may be empty, and then there are no tables.
    pub database: String,
    /// Schemas in which a table is sought. If there is none, that of the default policy.
    pub search_path: Vec<String>,
    /// Time zone, as [`crate::zone_name`] returns it.
    pub zone: String,
    /// False if the shards must return all rows.
    pub pushes_down: bool,
    /// The reason why all changes are refused, if they are.
    pub read_only_because: Option<String>,
    /// True after `BEGIN`, when a change must be able to wait for `COMMIT`.
    pub is_in_transaction: bool,
    /// All that `current_setting` shows, by names in lower case.
    pub settings: BTreeMap<String, String>,
}

impl SqlSession {
    /// Returns the default settings for a database.
    pub fn of(database: &str) -> Self {
        let (database, zone) = (database.to_owned(), "UTC".to_owned());
        let (search_path, settings) = <_>::default();
        Self {
            database,
            search_path,
            zone,
            pushes_down: true,
            read_only_because: None,
            is_in_transaction: false,
            settings,
        }
    }
}

/// The format of the parts of an answer.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AnswerFormat {
    /// A list of objects.
    Json,
    /// One object a line.
    JsonLines,
    /// CSV with a header, as InfluxDB 3 writes it.
    Csv,
    /// A table for people.
    Pretty,
    /// A Parquet file.
    Parquet,
    /// One message of Arrow IPC a part. A description has the schema of the answer, and then that of the parameters.
    Arrow,
    /// Messages of PostgreSQL. The list says which columns are binary: none, all, or one entry for each.
    Postgres(Vec<bool>),
    /// CSV with quotes around texts that look like another type, so that they can be imported again.
    QuotedCsv,
}

/// A message of a router.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum ToWorker {
    /// Begins a request.
    Run {
        /// The request.
        request: Box<SqlRequest>,
        /// The time of `now()`, in nanoseconds.
        now: i64,
        /// True if all shards know `meridian_query::ROW_FIELD`.
        has_row_field: bool,
    },
    /// Answers [`FromWorker::Databases`].
    Databases(Vec<String>),
    /// Answers [`FromWorker::Schemas`].
    Schemas(Vec<SchemaEntry>),
    /// Answers [`FromWorker::Tables`].
    Tables(Vec<TableEntry>),
    /// Answers [`FromWorker::Rows`]. The body has the columns.
    Rows(RowsHead),
    /// Answers [`FromWorker::Queries`] with id, text, database and nanoseconds since the arrival of each.
    Queries(Vec<(u64, String, String, i64)>),
    /// Answers [`FromWorker::HeldRows`], oldest first. The body has them.
    HeldRows,
    /// A change is made, or held.
    Changed,
    /// The last question has failed. The router keeps the reason.
    Failed,
}

/// A message of a worker. A retention policy is named as `database/policy`.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum FromWorker {
    /// Asks for the databases that the client may see.
    Databases,
    /// Asks for the retention policies of the session's database.
    Schemas,
    /// Asks for tables.
    Tables {
        /// The retention policy.
        database: String,
        /// The name of one table, or `None` for all.
        name: Option<String>,
        /// True if their tags are needed.
        has_tags: bool,
    },
    /// Asks for the next batch of a scan.
    Rows {
        /// Number of the scan in this request.
        scan: u32,
        /// The database, if the scan begins. The body then has its plan.
        begins_in: Option<String>,
    },
    /// Cancels the rest of a scan. Not answered.
    Close(u32),
    /// Asks for the running queries.
    Queries,
    /// Cancels a running query.
    Kill(u64),
    /// Deletes the rows of encoded selections in a database.
    Delete(String, Vec<Vec<u8>>),
    /// Changes a table, at once or with the transaction.
    Change(TableChange),
    /// Asks for the rows that the transaction has inserted into a table.
    HeldRows {
        /// The retention policy.
        database: String,
        /// Name of the measurement.
        table: String,
    },
    /// Describes the answer, before its first part. Not answered.
    Description(Description),
    /// The body is a part of the answer. Not answered.
    Part,
    /// Ends the request.
    End(Result<Completion, SqlError>),
}

/// A retention policy.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SchemaEntry {
    /// Name of the policy.
    pub policy: String,
    /// The name by which questions refer to it.
    pub database: String,
    /// True for the default policy.
    pub is_default: bool,
}

/// A measurement, a metric, or both of one name.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct TableEntry {
    /// The name of the measurement or metric.
    pub name: String,
    /// Names of the tags, in order.
    pub tags: Vec<String>,
    /// Names and types of the fields, in order.
    pub fields: Vec<(String, FieldType)>,
    /// True if there is a metric of this name.
    pub is_metric: bool,
    /// True if some metric of its retention policy has native histograms.
    pub may_have_histograms: bool,
    /// The columns that `CREATE TABLE` has given it, in SQL.
    pub declaration: Option<String>,
    /// True if the open transaction has created it, so that no stored row belongs to it.
    pub is_uncommitted: bool,
    /// True if that has inserted rows.
    pub has_held_rows: bool,
}

/// The shape of an answer, in the types of PostgreSQL.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Description {
    /// Empty if the statement returns no rows.
    pub columns: Vec<AnswerColumn>,
    /// Ids of the types of the parameters.
    pub parameters: Vec<u32>,
    /// Set for `COPY`, with true for its binary format.
    pub copies: Option<bool>,
}

/// A column of an answer.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AnswerColumn {
    /// The name of the column.
    pub name: String,
    /// Id of its type in PostgreSQL.
    pub type_id: u32,
    /// Size of a value of that type; -1 if that varies.
    pub type_bytes: i16,
}

/// The outcome of a statement.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Completion {
    /// The words with which PostgreSQL's tag begins, such as `SELECT` or `INSERT 0`.
    pub command: String,
    /// Rows that were returned or stored.
    pub rows: u64,
    /// The calls of `set_config`: a name, a value, and true if it is local.
    pub settings: Vec<(String, String, bool)>,
    /// Bytes at the end of a [`CopyPart`] that are not a whole row.
    pub unread_bytes: usize,
}

impl Completion {
    /// Makes the outcome of a statement that leaves nothing to its session.
    pub fn new(command: &str, rows: u64) -> Self {
        Self { command: command.to_owned(), rows, ..Self::default() }
    }
}

/// The failure of a statement.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SqlError {
    /// Number of Meridian's [`Code`].
    pub code: u16,
    /// The five characters of the SQL standard.
    pub sqlstate: String,
    /// Message for people.
    pub message: String,
}

impl SqlError {
    /// Makes an error.
    pub fn new(code: Code, sqlstate: &str, message: impl Into<String>) -> Self {
        Self { code: code as u16, sqlstate: sqlstate.to_owned(), message: message.into() }
    }

    /// Makes the error for something that is valid in PostgreSQL, but is not offered.
    pub fn unsupported(message: impl Into<String>) -> Self {
        Self::new(Code::BadQuery, "0A000", message)
    }

    /// Returns the error without its SQLSTATE.
    pub fn to_failure(&self) -> Failure {
        Failure::new(Code::from_number(self.code).unwrap_or(Code::Internal), &self.message)
    }
}

impl From<Failure> for SqlError {
    fn from(failure: Failure) -> Self {
        let sqlstate = match failure.code {
            Code::BadRequest | Code::PartlyRefused | Code::TimeOutOfRange => "22023",
            Code::BadQuery => "42601",
            Code::TypeConflict => "42804",
            Code::SumOverflow => "22003",
            Code::NoDatabase => "3D000",
            Code::NoMeasurement => "42P01",
            Code::OverLimit | Code::SeriesLimit => "54000",
            Code::Overloaded => "53000",
            Code::WorkerDied => "53200",
            Code::Killed => "57014",
            Code::NotReady => "57P03",
            Code::Unauthenticated => "28P01",
            Code::Tls => "28000",
            Code::Forbidden => "42501",
            Code::Unknown => "40003",
            Code::Internal => "XX000",
            _ => "58000",
        };
        Self::new(failure.code, sqlstate, failure.message)
    }
}

impl std::fmt::Display for SqlError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for SqlError {}

/// A frame is too large or malformed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FrameError;

/// Returns the start of a frame. Its body must follow.
pub fn encode_frame(message: &impl Serialize, body_bytes: usize) -> Result<Vec<u8>, FrameError> {
    let mut frame = vec![0; FRAME_HEAD_BYTES];
    postcard::to_extend(message, &mut frame).map_err(|_| FrameError)?;
    let message_bytes = frame.len() - FRAME_HEAD_BYTES;
    if message_bytes + body_bytes > FRAME_BYTES_MAX {
        return Err(FrameError);
    }
    frame[..4].copy_from_slice(&(message_bytes as u32).to_le_bytes());
    frame[4..8].copy_from_slice(&(body_bytes as u32).to_le_bytes());
    Ok(frame)
}

/// Returns the sizes of the message and of the body of a frame.
pub fn frame_lengths(head: [u8; FRAME_HEAD_BYTES]) -> Result<(usize, usize), FrameError> {
    let both = u64::from_le_bytes(head);
    let (message, body) = (both as u32 as usize, (both >> 32) as usize);
    if message + body <= FRAME_BYTES_MAX { Ok((message, body)) } else { Err(FrameError) }
}

/// Reads the message of a frame.
pub fn decode_message<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, FrameError> {
    postcard::from_bytes(bytes).map_err(|_| FrameError)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_frame_reads_back_unless_it_is_too_large() {
        let message = FromWorker::Rows { scan: 7, begins_in: Some("demo".into()) };
        let frame = encode_frame(&message, 3).unwrap();
        let (head, rest) = frame.split_first_chunk().unwrap();
        assert_eq!((frame_lengths(*head), decode_message(rest)), (Ok((rest.len(), 3)), Ok(message.clone())));
        assert_eq!(encode_frame(&message, FRAME_BYTES_MAX), Err(FrameError));
        assert_eq!(frame_lengths([255; 8]), Err(FrameError));
    }

    proptest! {
        #[test]
        fn any_bytes_give_a_message_or_an_error(bytes in prop::collection::vec(0..14_u8, 0..40)) {
            if let Ok(message) = decode_message::<FromWorker>(&bytes) {
                prop_assert!(encode_frame(&message, 0).is_ok());
            }
        }
    }
}
