//! SQL on DataFusion, as the program of a worker process. It plans a statement, asks its router for the rows of the
//! shards, computes the rest, and encodes the answer in the client's format. Why: docs/internals/design/sql.md.
//!
//! Runs on one thread. Has no token, no clock and no file: all that it knows comes from the router.

// The way of a statement.
mod arithmetic; // overflow, rounding and NaN
mod correlated; // subqueries that run for each outer row
mod equality; // equal numbers and intervals with different bytes
mod gapfill; // rows for empty windows
mod identity; // names that tell scans and subqueries apart
mod inner_order; // ORDER BY in subqueries
mod output; // answers in each format
mod parameters; // values of placeholders
mod planner; // from syntax to a plan that runs
mod pushdown; // the parts of a plan that shards run
mod resolve; // PostgreSQL's types for each expression
mod rewrite; // PostgreSQL's syntax, in terms that DataFusion has
mod statement; // the kinds of statements that are allowed
mod subquery_places; // subqueries in VALUES, aggregates and windows
mod worker; // serves requests

// Values.
mod calendar; // dates, zones and intervals
#[cfg(test)]
mod function_list; // the page of the manual
mod functions; // all functions by their names
mod numeric; // exact decimals
mod postgres_types; // ids and names of types
mod routines; // functions and operators with PostgreSQL's signatures
mod value_type; // the types, and which becomes which

// Tables.
mod catalog; // schemas and tables by name
mod declaration; // the columns that CREATE TABLE has given a table
mod histograms; // the refusal of native histograms
mod scan; // rows of the shards as Arrow
mod series; // generate_series in FROM
mod system_tables; // pg_catalog and information_schema
mod table; // a measurement as a table
mod view; // a table as its session sees it

// Other requests.
mod change; // INSERT, COPY, DELETE, CREATE and DROP
mod explain; // EXPLAIN
mod flight; // metadata of Flight SQL
mod influxql; // answers of InfluxQL as a table

// Parts of all these.
mod error; // errors with their SQLSTATE
mod link; // the connection to the router
mod walk; // the walk over a syntax tree

pub use link::Connection;
pub use worker::serve;
