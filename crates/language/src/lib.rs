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
mod query_run;
mod scalar;
mod span;
mod table;
mod utc_writer; // times as text

pub use budget::QueryHandle;
pub use catalogue::{Catalogue, DatabaseEntry, Fields, Leaf, NamesLeaf, NamesOf, RunningQuery};
pub use flux::{Dialect, FluxQuery};
pub use influxql::{Format, InfluxqlQuery};
pub use memory_pool::MemoryPool;
pub use query_run::{Change, QueryRun, RunRequest};
pub use span::calendar_windows;
