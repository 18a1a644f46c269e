//! Query algebra: a checked [`Plan`], its run over one shard's series ([`execute`]), and the merge of all shards'
//! ordered answers into rows ([`Merge`]). Also the rows that a delete covers: a [`Selection`].
//!
//! Pure: reads no clock, file or socket, and never depends on the order in which series or batches arrive.
//!
//! Semantics of a query:
//! - **Order.** Rows are ordered by (values of the `group_by` tags, time, canonical bytes of the series key). Groups
//!   always ascend; `descending` reverses the time inside each group. `limit` counts rows of the whole answer,
//!   `group_limit` those of each group.
//! - **Raw rows** (no aggregate) have one row for each series and time with at least one value of a field asked for.
//! - **Conditions** on values drop rows (one series, one time) before anything is computed from them. Where a field has
//!   no value, no condition on it holds. For NaN only `<>` holds. Numbers of all types are compared exactly; `-0.0`
//!   equals `0.0`.
//! - **Windows** start at 1970-01-01 plus `offset` and every `every` before and after. A window is labelled by its
//!   start, even where that is before the range, but never before 1678-01-01. Empty ones are left out. Without a
//!   window, all rows of a group are in one, labelled by the start of the range.
//! - **`count`** counts values, NaN included. It is 0 for a field without values in a window where other fields have
//!   some. All other aggregates skip NaN and are null where nothing is left.
//! - **`sum`** keeps the field's type; an integer sum that does not fit is an error, never a wrapped number. `mean` is
//!   the exact sum over the count, rounded once. Float sums are exact before they are rounded, so that no cut of the
//!   data into shards, series or batches can change an answer. A sum of nothing but `-0.0` is `0.0`.
//! - **`min`, `max`** order floats as IEEE 754 totalOrder does (`-0.0` before `0.0`). Like `sum` and `mean` they are
//!   for numbers only, as users of InfluxDB expect.
//! - **`first`, `last`** are the ends of the order (time, series key), so that equal times have one answer.

mod aggregate;
mod batch;
mod batches;
mod cell;
mod condition;
mod execute;
mod gather;
mod hints;
mod histogram_sum;
pub mod kernels;
mod known;
mod limits;
mod matcher;
mod merge;
mod needed;
mod pattern_cache;
mod place;
mod plan;
mod plan_bytes;
mod plan_error;
mod plan_text;
mod predicate;
mod quota;
mod retention_selector;
mod row_batch;
mod rows;
mod selection;
mod slice;
mod steps;
mod wire;

pub use aggregate::Aggregate;
pub use batch::{BATCH_BYTES_MAX, BATCH_ROWS_MAX, Batch, ROW_BYTES_MAX};
pub use batches::Batches;
pub use condition::{CompareOp, Condition};
pub use execute::{ExecError, Execution, execute};
pub use hints::{CandidateRule, PlanHints};
pub use histogram_sum::HistogramSum;
pub use known::{FieldStatistics, RowStatistics, StatisticsRule};
pub use matcher::{MatchOp, Matcher};
pub use merge::{Merge, RawRows, Row, Tags};
pub use needed::NeededRange;
pub use pattern_cache::PatternCache;
pub use plan::{BORDERS_MAX, Borders, CONDITIONS_MAX, MATCHERS_MAX, Plan, PlanBuilder, ROW_FIELD, Window, columns};
pub use plan_error::PlanError;
pub use predicate::{PREDICATE_DEPTH_MAX, PREDICATE_NODES_MAX, Predicate};
pub use quota::SeriesQuota;
pub use retention_selector::RetentionSelector;
pub use row_batch::RowBatch;
pub use rows::{Column, SeriesRows, Values};
pub use selection::{SELECTION_BYTES_MAX, Selection, SelectionBuilder, SelectionError};
pub use slice::{Slice, SliceBound};
pub use steps::{
    Across, FragmentSlice, Grid, SeriesFunction, SparseSeries, StepAnswer, StepBatch, StepExecution, StepMerge,
    StepPlan, StepQuery, StepSeries,
};
pub use wire::DecodeError;
