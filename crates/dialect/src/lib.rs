//! Parsers for the formats of other systems: InfluxDB's line protocol and delete predicates, Prometheus' remote write
//! and read, and OpenTelemetry's metrics.
//!
//! Pure: bytes in, rows or typed errors out. This crate opens nothing and never reads a clock (a line without a time
//! stays without one). It knows no databases, shards or frames, and never panics on anything that a client can send.

pub mod delete_predicate;
pub mod encoding;
pub mod federation; // the answer of `/federate`
pub mod history; // answers of other servers as requests of remote write
pub mod labels;
pub mod line_protocol;
pub mod otlp;
mod protobuf;
pub mod remote_read;
pub mod remote_write;
pub mod samples;
pub mod snappy;
