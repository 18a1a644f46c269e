//! Queries that are answered at steps in time, as dashboards and PromQL ask them. At each step a function of every
//! series is computed, such as the rate over the last five minutes, and then an aggregate of the results.
//!
//! Shards compute both. A step *crosses* a border if its window lies in several epochs, and so in several shards. For
//! such steps the shards send the states or samples of single series, and [`StepMerge`] joins them.

mod across; // aggregates over the series of a group
mod answer; // the answer of a shard, and its batches
mod cells; // states of a group at all steps
mod ends; // first and last samples, and what happened in between
mod execute; // run over the series of a shard
mod expand; // series of the answer
mod fragment; // states or samples of a series at the steps that cross a border
mod function; // functions of one series
mod grid; // steps, and the samples that they see
mod join; // values and groups of these steps
mod many; // values that a group keeps one by one
mod merge; // merge of the answers of all shards
mod paged; // cells of the steps that have values
mod plan; // checked queries
mod plan_bytes; // encoding of plans
mod plan_text; // plans for people
mod samples; // samples of the series that is being read
mod shared_windows; // windows of series with the same times
mod sliding; // a function at one step after the other
mod state; // state of a function, in parts
mod trend; // the line through samples

pub use across::Across;
pub use answer::{StepAnswer, StepBatch};
pub use execute::StepExecution;
pub use expand::{SparseSeries, StepSeries};
pub use fragment::FragmentSlice;
pub use function::SeriesFunction;
pub use grid::Grid;
pub use merge::StepMerge;
pub use plan::{StepPlan, StepQuery};

#[cfg(test)]
mod tests;
