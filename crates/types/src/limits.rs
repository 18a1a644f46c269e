//! All limits in one table, with the relations between them checked at compile time. An error names the limit, the
//! value seen and the remedy. Each comment here is a row of docs/reference/limits.md.

/// Body of one HTTP request as it arrives, compressed or not.
pub const REQUEST_BYTES_MAX: usize = 32 << 20;
/// Body of one HTTP request after decompression.
pub const REQUEST_DECODED_BYTES_MAX: usize = 256 << 20;
/// Decompressed size divided by compressed size, of an HTTP body.
pub const COMPRESSION_RATIO_MAX: usize = 100;
/// Points (field values) of one request.
pub const REQUEST_POINTS_MAX: usize = 1_000_000;
/// Fields in one write request that are new to the database.
pub const UNSEEN_FIELDS_MAX: usize = 20_000;
/// Bytes of the names of these new fields, as sent to the catalogue. The measurement's name counts with each field.
pub const UNSEEN_NAME_BYTES_MAX: usize = 4 << 20;
/// Lines or rows that an error lists one by one. The others are only counted.
pub const REJECTIONS_NAMED_MAX: usize = 100;
/// One line of line protocol.
pub const LINE_BYTES_MAX: usize = 256 << 10;
/// One measurement, tag or field name.
pub const NAME_BYTES_MAX: usize = 65_535;
/// Tags of one series.
pub const TAGS_MAX: usize = 256;
/// One tag value.
pub const TAG_VALUE_BYTES_MAX: usize = 65_535;
/// Key of one series: the names and values of all its tags.
pub const SERIES_KEY_BYTES_MAX: usize = 64 << 10;
/// Fields of one measurement.
pub const FIELDS_MAX: usize = 1_024;
/// One string value.
pub const STRING_VALUE_BYTES_MAX: usize = 64 << 10;
/// Default limit on how far ahead of the router's clock a point may be. A database can set its own.
pub const FUTURE_DEFAULT_NANOS: i64 = 24 * 3_600 * 1_000_000_000;
/// Databases of one cluster. Kept low because every router holds the whole catalogue.
pub const DATABASES_MAX: usize = 1_000;
/// Continuous queries of one cluster. Every router holds all of them, and one runs them.
pub const CONTINUOUS_QUERIES_MAX: usize = 500;
/// Statement of one continuous query, as `SHOW CONTINUOUS QUERIES` lists it.
pub const CONTINUOUS_QUERY_BYTES_MAX: usize = 8 << 10;
/// Deletes of old rows that one continuous query remembers. Each takes about 40 bytes beside its names.
pub const PROTECTED_WINDOWS_BYTES_MAX: usize = 8 << 10;
/// Flux tasks of one cluster.
pub const TASKS_MAX: usize = 500;
/// Script and description of one task.
pub const TASK_BYTES_MAX: usize = 64 << 10;
/// Scripts and descriptions of all tasks.
pub const TASKS_BYTES_MAX: usize = 4 << 20;
/// Ended runs of its schedule that a task keeps.
pub const TASK_RUNS_KEPT: usize = 20;
/// Runs of one task that may wait on request, and ended ones of those that it keeps.
pub const TASK_MANUAL_RUNS_MAX: usize = 10;
/// The error that a run keeps.
pub const TASK_ERROR_BYTES_MAX: usize = 400;
/// Tokens of one cluster. Every router holds all of them.
pub const TOKENS_MAX: usize = 1_000;
/// Database names in the roles of one token.
pub const TOKEN_DATABASES_MAX: usize = 32;
/// Secret of one token.
pub const SECRET_BYTES_MAX: usize = 1 << 10;
/// Bytes of the tag names by which a database is sharded.
pub const SHARD_BY_BYTES_MAX: usize = 4 << 10;
/// Tags by which a database is sharded.
pub const SHARD_BY_TAGS_MAX: usize = 64;
/// Bytes of the promoted attributes and the pair labels of a database.
pub const METRIC_SETTING_BYTES_MAX: usize = 4 << 10;
/// Ages at which the metrics of a database are thinned.
pub const THINNING_RULES_MAX: usize = 8;
/// Time for which a series stays active after a write, unless its database has another.
pub const ACTIVE_WINDOW_DEFAULT_NANOS: i64 = 20 * 60 * 1_000_000_000;
/// Selectors with a retention of their own, in one stored database.
pub const RETENTION_RULES_MAX: usize = 64;
/// Bytes of these selectors together.
pub const RETENTION_SELECTOR_BYTES_MAX: usize = 16 << 10;
/// Bytes of the rules for selectors in all databases, which routers get in one message.
pub const CLUSTER_RETENTION_BYTES_MAX: usize = 1 << 20;
/// Bytes of the rule files that are loaded together, as they are sent and as they are stored.
pub const RULE_LOAD_BYTES_MAX: usize = 960 << 10;
/// Bytes of the rule files of one database, as they are stored. Before cluster version 0.5, of all databases.
pub const RULES_BYTES_MAX: usize = 4 << 20;
/// Bytes of the rule files of all databases. Every node holds them.
pub const CLUSTER_RULES_BYTES_MAX: usize = 128 << 20;
/// Bytes of the state of one database's rule groups, with their alerts, that routers can show.
pub const RULE_STATUS_BYTES_MAX: usize = 8 << 20;
/// Bytes of that state for all databases.
pub const CLUSTER_RULE_STATUS_BYTES_MAX: usize = 128 << 20;
/// Nodes that `cluster init --nodes` can ask for. More can join later, once the cluster version is 0.2 or newer.
pub const FIRST_NODES_MAX: u32 = 256;
/// Shards that `cluster init --shards` can ask for. Placements and resizes can add more later.
pub const FIRST_SHARDS_MAX: u32 = 1_024;
/// Nodes of one cluster. Each one holds the catalogue.
pub const NODES_MAX: u32 = 512;
/// Shards of one cluster. Those beyond the first come with further placements, and with resizing.
pub const SHARDS_MAX: u32 = 4_096;
/// Placements of one cluster. Every router holds a table of 65,536 slots for each.
pub const PLACEMENTS_MAX: usize = 32;
/// Voting replicas of a shard that a placement can ask for.
pub const VOTERS_MAX: u8 = 15;
/// Read-only replicas of a shard that a placement can ask for. The leader sends its log to each.
pub const READERS_MAX: u8 = 15;
/// Epochs of one cluster: one for each placement, and one for each resize whose old shards have not expired.
pub const EPOCHS_MAX: usize = 64;
/// Greatest id of a shard that a resize can add. Ids are never reused.
pub const SHARD_ID_MAX: u32 = (1 << 21) - 1;
/// Shortest time from a resize until its new shards take over.
pub const START_IN_NANOS_MIN: i64 = 1_000_000_000;
/// Longest time from a resize until its new shards take over, unless points with future timestamps delay that.
pub const START_IN_NANOS_MAX: i64 = 365 * 24 * 3_600 * 1_000_000_000;
/// Time until the shards of a resize take over, unless the operator names one.
pub const START_IN_DEFAULT_NANOS: i64 = 10 * 60 * 1_000_000_000;
/// Cores for which one process can be sized, by the setting `threads`.
pub const THREADS_MAX: usize = 1_024;
/// Queries that one router runs at a time.
pub const QUERIES_RUNNING_MAX: usize = 128;
/// Queries that wait for their turn in one router. One counts again for each 64 KiB of its text.
pub const QUERIES_QUEUED_MAX: usize = 4_096;
/// Memory that the JSON or the form of one request may take once it is parsed, by an estimate from its text.
pub const REQUEST_PARSED_BYTES_MAX: usize = 256 << 20;
/// Scans that one query reads side by side, as for a join.
pub const QUERY_OPEN_SCANS_MAX: usize = 64;
/// Text of one SQL statement, with its parameters.
pub const SQL_STATEMENT_BYTES_MAX: usize = 1 << 20;
/// Memory that one SQL statement may hold in sorts, joins and groups.
pub const SQL_POOL_BYTES_MAX: usize = 256 << 20;
/// All memory of the process that runs an SQL statement. Less if `memory_limit_bytes` is under 2 GiB.
pub const SQL_WORKER_BYTES_MAX: usize = 768 << 20;
/// Cells that one shard holds at a time for a raw query: rows times fields, plus one for each 16 bytes of text.
pub const QUERY_RAW_CELLS_MAX: usize = 20_000_000;
/// Windows that one shard holds at a time for an aggregate query, counted over all groups.
pub const QUERY_WINDOWS_MAX: usize = 1_000_000;
/// Steps in time at which one query asks for functions of series. Prometheus has the same limit.
pub const QUERY_STEPS_MAX: usize = 11_000;
/// Fields of one query for functions of series. Each has a list of all series while a shard is read.
pub const QUERY_STEP_FIELDS_MAX: usize = 32;
/// Fields, of all measurements, that one PromQL selector reads.
pub const QUERY_STEP_SOURCES_MAX: usize = 10_000;
/// Ranges of data time in the change index of one shard. Beyond that, the least recently written neighbours merge.
pub const CHANGED_RANGES_MAX: usize = 16_384;
/// Latest deletes that one shard keeps for the change feed. A position from before them cannot continue.
pub const KEPT_DELETES_BYTES_MAX: usize = 1 << 20;
/// Longest time for which an undo lets the writes to its database wait.
pub const UNDO_PAUSE_NANOS_MAX: u64 = 6 * 1_000_000_000;
/// Points that `backup undo --skip-writes` leaves out. The command needs about 40 bytes of memory for each.
pub const UNDO_SKIPPED_POINTS_MAX: usize = 25_000_000;
/// Writes that one node buffers for the change feed. A consumer that is further behind catches up from stored rows.
pub const CHANGE_BUFFERS_BYTES_MAX: usize = 64 << 20;
/// Change feeds that one router serves at a time. A feed counts once for each 32 shards of its database.
pub const FEEDS_MAX: usize = 256;
/// One message that a client sends on a WebSocket.
pub const SOCKET_MESSAGE_BYTES_MAX: usize = 4 << 20;
/// Body of one request of GraphQL.
pub const GRAPHQL_REQUEST_BYTES_MAX: usize = 128 << 10;
/// Names, values and punctuation in one document of GraphQL.
pub const GRAPHQL_TOKENS_MAX: usize = 3_000;
/// One name in a document of GraphQL.
pub const GRAPHQL_NAME_BYTES_MAX: usize = 100;
/// Levels of selections, fragments and arguments in a document of GraphQL.
pub const GRAPHQL_DEPTH_MAX: usize = 24;
/// Fields that one query of GraphQL selects. Those of a fragment count each time that it is used.
pub const GRAPHQL_FIELDS_MAX: usize = 1_000;
/// Different lists of rows, windows and names that one query of GraphQL reads.
pub const GRAPHQL_READS_MAX: usize = 100;
/// Rows or windows in one list of GraphQL.
pub const GRAPHQL_ROWS_MAX: usize = 100_000;
/// Memory of one answer of GraphQL, with the rows that it is made from.
pub const GRAPHQL_ANSWER_BYTES_MAX: usize = 128 << 20;
/// Events that one delete becomes in the change feed: one for each combination of the tag values that it lists.
pub const DELETE_EVENTS_MAX: usize = 100_000;
/// Request sessions that a shard keeps in its request table.
pub const SESSIONS_MAX: usize = 10_000;
/// Outcomes that a shard keeps for one request session.
pub const SESSION_OUTCOMES_MAX: usize = 4_096;
/// Message of one outcome in the request table. Longer ones are cut.
pub const OUTCOME_BYTES_MAX: usize = 1 << 10;
/// Bytes of all outcomes that a shard keeps. They are written into every manifest.
pub const SHARD_OUTCOMES_BYTES_MAX: usize = 64 << 20;
/// Limit on how far a request session's birth may be ahead of the leader's stamp.
pub const SESSION_AHEAD_NANOS_MAX: i64 = 60 * 1_000_000_000;
/// Largest difference at which two clocks agree, and largest step of the time that takes effect at once.
pub const CLOCK_OFFSET_NANOS_MAX: i64 = 60 * 1_000_000_000;
/// One frame as a client sends it.
pub const FRAME_BYTES_MAX: usize = 4 << 20;
/// One frame as a router proposes it: larger ones are cut by rows. Bounds the size of a log entry.
pub const PROPOSAL_BYTES_MAX: usize = 1 << 20;
/// Bytes of writes in progress in one node, from arrival to outcome.
pub const NODE_PROPOSAL_BYTES_MAX: usize = 256 << 20;
/// One log record.
pub const RECORD_BYTES_MAX: usize = 8 << 20;
/// One gRPC message between our processes.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// Bytes of entries in one append request. A larger entry is sent alone.
pub const APPEND_BYTES_MAX: usize = 1 << 20;
/// Files of one snapshot.
pub const SNAPSHOT_FILES_MAX: usize = 65_536;
/// File name in a snapshot.
pub const SNAPSHOT_NAME_BYTES_MAX: usize = 200;
/// All files of one snapshot together.
pub const SNAPSHOT_BYTES_MAX: u64 = 64 << 40;
/// One chunk of a snapshot file, as it is sent to another node.
pub const SNAPSHOT_PART_BYTES_MAX: usize = 1 << 20;
/// Bytes of one message of a backup or a restore. The largest has the whole catalogue.
pub const BACKUP_MESSAGE_BYTES_MAX: usize = 1 << 30;

const _: () = assert!(LINE_BYTES_MAX <= REQUEST_BYTES_MAX);
const _: () = assert!(REQUEST_BYTES_MAX <= REQUEST_DECODED_BYTES_MAX);
const _: () =
    assert!(SERIES_KEY_BYTES_MAX + STRING_VALUE_BYTES_MAX <= PROPOSAL_BYTES_MAX, "one row always fits a proposal");
const _: () = assert!(PROPOSAL_BYTES_MAX <= FRAME_BYTES_MAX);
const _: () = assert!(2 * FRAME_BYTES_MAX <= RECORD_BYTES_MAX, "a frame and its headers fit one record");
const _: () =
    assert!(RECORD_BYTES_MAX + APPEND_BYTES_MAX < MESSAGE_BYTES_MAX, "an append of one large entry fits a message");
const _: () =
    assert!(REQUEST_DECODED_BYTES_MAX <= NODE_PROPOSAL_BYTES_MAX, "one request alone is never over a node's budget");
const _: () = assert!(
    SNAPSHOT_FILES_MAX * (SNAPSHOT_NAME_BYTES_MAX + 48) < MESSAGE_BYTES_MAX,
    "the offer of a snapshot, with a name, a size and a hash for each file, fits a message"
);
const _: () = assert!(
    SHARD_ID_MAX < 1 << (3 * 7) && EPOCHS_MAX * crate::SLOTS * 3 <= MESSAGE_BYTES_MAX / 4 * 3,
    "the slot tables, at three bytes a slot, leave a quarter of a message for the rest of the catalogue"
);
const _: () = assert!(SNAPSHOT_PART_BYTES_MAX < MESSAGE_BYTES_MAX);
const _: () = assert!(
    CONTINUOUS_QUERIES_MAX * 3 * CONTINUOUS_QUERY_BYTES_MAX < MESSAGE_BYTES_MAX,
    "all continuous queries, each with its name beside its statement, fit a message"
);
const _: () = assert!(
    TASKS_BYTES_MAX + TASKS_MAX * (TASK_RUNS_KEPT + 2 * TASK_MANUAL_RUNS_MAX + 1) * (TASK_ERROR_BYTES_MAX + 80)
        < MESSAGE_BYTES_MAX,
    "all tasks with their runs fit one message"
);
