//! SQL on DataFusion, as the program of a worker process. It plans a statement, asks its router for the rows of the
//! shards, computes the rest, and encodes the answer in the client's format. Why: docs/internals/design/sql.md.
//!
//! Runs on one thread. Has no token, no clock and no file: all that it knows comes from the router.

// The way of a statement.
mod arithmetic; // overflow, rounding and NaN
mod calendar; // dates, zones and intervals
mod gapfill; // rows for empty windows
mod output; // answers in each format
mod parameters; // values of placeholders
mod planner; // from syntax to a plan that runs
mod pushdown; // the parts of a plan that shards run
mod rewrite; // PostgreSQL's syntax, in terms that DataFusion has
mod statement; // the kinds of statements that are allowed
mod worker; // serves requests

// Tables.
mod catalog; // schemas and tables by name
mod scan; // rows of the shards as Arrow
mod system_tables; // pg_catalog and information_schema
mod table; // a measurement as a table

// Other requests.
mod change; // INSERT and DELETE
mod explain; // EXPLAIN
mod flight; // metadata of Flight SQL
mod influxql; // answers of InfluxQL as a table

// Parts of all these.
mod error; // errors with their SQLSTATE
mod functions; // our own functions
mod link; // the connection to the router
mod postgres_types; // ids and names of types
mod walk; // the walk over a syntax tree

pub use link::Connection;
pub use worker::serve;
