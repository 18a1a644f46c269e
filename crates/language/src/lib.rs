//! Query languages. A text becomes a [`QueryRun`]: a state machine that says what it needs of the stored data, and
//! makes the answer of it in the form that the language's clients expect.
//!
//! Pure: waits for nothing, reads no clock, and holds no more memory than its limit.

mod budget;
mod catalogue;
mod fault;
mod flux;
mod influxql;
mod memory_pool;
mod moving;
mod pattern;
mod promql;
mod query_run;
mod scalar;
mod span;
mod table;

pub use budget::QueryHandle;
pub use catalogue::metric_view::{fields_with_metric, may_be_metric, metric_plan};
pub use catalogue::{Catalogue, DatabaseEntry, Fields, Leaf, NamesLeaf, NamesOf, RunningQuery};
pub use flux::{Dialect, FluxQuery, RowExpression};
pub use influxql::{ContinuousQuery, ContinuousTask, Format, InfluxqlQuery};
pub use memory_pool::MemoryPool;
pub use promql::api::*;
pub use promql::{PromqlQuery, PromqlTimes, format_promql, parse_promql_duration};
pub use query_run::{Change, OutputRow, QueryRun, RunRequest, StepLeaf};
pub use span::calendar_windows;
