//! Numeric kernels that shards and all languages share, so that a result does not depend on where it is computed. Rules
//! for nulls, NaN and ties stay with each caller.

mod compact_moments;
mod exact_sum;
mod moments;
mod quantile;

pub(crate) use compact_moments::CompactMoments;
pub(crate) use exact_sum::ExactSum;
pub(crate) use moments::without_means;
pub use moments::{Moments, whole_mean};
pub use quantile::{float_order, quantile, quantile_neighbours};
