//! InfluxQL, the language of InfluxDB 1. Shards compute filters, groups, windows and the common functions; the rest
//! is computed here, batch by batch.

mod condition; // WHERE
mod continuous; // continuous queries
mod cover; // the rows that a continuous query reads
mod delete; // DELETE and DROP SERIES
mod fill; // windows without rows
mod find; // rows that a continuous query looks for
mod fold; // functions over rows, window by window
mod forecast; // holt_winters
mod frame; // range, windows and order
mod functions; // the functions over rows
mod held; // memory of the steps
mod into; // rows that a SELECT writes
mod math; // operators on single values
mod merge; // several sources as one
mod metrics; // the metrics that a statement may cover
mod node; // compiled expressions
mod parse; // text to tree
mod policies; // the retention policies that a statement covers
mod prepare; // columns of an answer
mod print; // tree to text
mod row_test; // conditions that shards cannot test
mod rows; // rows between the steps
mod run; // statements, one after the other
mod scan; // measurements as sources
mod select; // the steps of a SELECT
mod series; // rows of one group of an answer
mod show; // SHOW
mod source; // measurements by name
mod subquery; // subqueries as sources
mod syntax; // the tree
mod times; // conditions on time
mod token; // text to tokens
mod transformation; // functions over series
mod wildcards; // * and patterns among the columns
mod write; // JSON, CSV and MessagePack

pub use continuous::{
    ContinuousQuery, ContinuousRun, ContinuousTask, DeletedMeasurement, Pending, Refreshed, Removal, SeriesStarts,
    SourceDelete, TaskOutcome, TaskRunner, check_delete,
};
pub use run::InfluxqlQuery;
pub use write::Format;
