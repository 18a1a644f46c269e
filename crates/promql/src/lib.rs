//! PromQL, as Prometheus 3 answers it. For floats, shards compute selectors, range functions and the aggregation right
//! above them. The rest runs here, on whole series. `docs/internals/design/promql.md` gives the reasons.

mod aggregate; // aggregations in the router
mod annotations; // warnings and infos
mod answer; // the result as JSON
mod api; // listings, metadata and remote read
mod binary; // operators on vectors
mod compile; // the tree as instructions, and push-down
mod duration; // ranges and offsets that are computed
mod evaluate; // instructions that read nothing
mod format; // the tree as text
mod functions; // names and signatures
mod histogram; // quantiles and fractions
mod histogram_operator; // operators on native histograms
mod histogram_range; // range functions of native histograms
mod instant; // results as values, for rules
mod json; // texts, times and values in JSON
mod labels; // label sets and groupings
mod operator; // operators on numbers
mod pair; // one series of those of two servers
mod parse; // text to tree
mod range; // range functions in the router
mod relabel; // `label_replace` and `label_join`
mod run; // the stack machine
mod samples; // raw samples of a selector
mod scanner; // words, signs and literals
mod selector; // the stored fields that a selector reads
mod series; // instant vectors
mod step_scan; // a selector with what shards compute of it
mod steps; // times of evaluation
mod syntax; // the tree
mod thinned; // longer windows over thinned samples
mod tree_json; // the tree as JSON

pub use api::{PrometheusList, PrometheusLookup, PrometheusRequest, SampleQuery, stored_range};
pub use format::{format_promql, format_promql_duration};
pub use instant::{InstantSample, LabelSelector, SampleSink, has_no_labels, metric_names};
pub use run::{PromqlQuery, PromqlTimes};
pub use scanner::parse_promql_duration;
pub use tree_json::parse_promql;
