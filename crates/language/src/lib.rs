//! Query languages. A text becomes an [`Answer`]: a state machine that says what it needs of the stored data, and makes
//! the answer of it in the form that the language's clients expect.
//!
//! Pure: waits for nothing, reads no clock, and holds no more memory than its limit.

mod answer;
mod budget;
mod catalogue;
mod fault;
mod flux;
mod influxql;
mod memory_pool;
mod moving;
mod pattern;
mod scalar;
mod span;
mod table;
mod utc_writer; // times as text

pub use answer::{Answer, Change, Step};
pub use budget::QueryHandle;
pub use catalogue::{Catalogue, DatabaseEntry, Fields, Leaf, NamesLeaf, NamesOf};
pub use flux::{Dialect, FluxQuery, FluxRun};
pub use influxql::{Format, InfluxqlQuery, InfluxqlRun};
pub use memory_pool::MemoryPool;
pub use span::calendar_windows;
