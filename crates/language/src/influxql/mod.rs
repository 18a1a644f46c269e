//! InfluxQL, the language of InfluxDB 1. Shards compute filters, groups, windows and the common functions; the rest,
//! and all that needs the whole answer, is computed here.

mod condition; // WHERE
mod delete; // DELETE and DROP SERIES
mod functions; // functions over rows and series
mod math; // operators on single values
mod parse; // text to tree: SELECT
mod parse_other; // the other statements
mod policies; // the retention policies that a statement covers
mod prepare; // columns of an answer
mod run; // statements, one after the other
mod select; // SELECT, source after source
mod series; // rows of one group of an answer
mod show; // SHOW
mod source; // measurements as sources
mod subquery; // subqueries as sources
mod syntax; // the tree
mod times; // conditions on time
mod token; // text to tokens
mod wildcards; // * and patterns among the columns
mod write; // JSON and CSV

pub use run::InfluxqlQuery;
pub use write::Format;
