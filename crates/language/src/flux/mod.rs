//! Flux: a program of functions over tables. Its text becomes a graph of tables, of which as much as possible is pushed
//! down to the shards. The rest is computed here, one table after the other where the functions allow it.

mod check; // names that mean nothing
mod condition; // conditions that shards can test
mod csv; // annotated CSV
mod evaluate; // expressions and calls
mod fold; // one row of the rows of a table
mod graph; // tables and how they are made
mod library; // the functions
mod names; // lists of measurements, fields and tags
mod operators; // operators on single values
mod options; // options that a client sends
mod parse; // text to tree
mod reader; // rows of the shards to tables
mod run; // the answer, step by step
mod source; // stored data with what is pushed down
mod stages; // the graph in the order in which it is computed
mod syntax; // the tree
mod token; // text to tokens
mod value; // values of a running program

pub use csv::Dialect;
pub use run::FluxQuery;
