//! Flux: a program of functions over tables. Its text becomes a graph of tables, of which as much as possible is pushed
//! down to the shards. The rest is computed here, a chunk of rows at a time where the functions allow it.

mod buffer; // rows that a step keeps
mod check; // names that mean nothing
mod condition; // conditions that shards can test
mod csv; // annotated CSV
mod evaluate; // expressions and calls
mod fold; // one row of the rows of a table
mod graph; // tables and how they are made
mod join; // two streams side by side
mod library; // the functions
mod names; // lists of measurements, fields and tags
mod operators; // operators on single values
mod options; // options that a client sends
mod output; // the points that to() makes of tables
mod parse; // text to tree
mod pipeline; // a node of the graph while it runs
mod reader; // rows of the shards to tables
mod row_calls; // functions of the program, called for each row
mod row_expression; // an expression over one row, outside of queries
mod row_order; // rows of several tables in order
mod run; // the answer, step by step
mod source; // stored data with what is pushed down
mod source_stream; // stored tables in the order that later steps need
mod steps; // kinds of steps
mod stream; // chunks, partitions and held bytes
mod syntax; // the tree
mod table; // rows of named columns
mod task; // the options of a task, and its schedule
mod token; // text to tokens
mod value; // values of a running program
mod vector; // functions for rows, on whole columns

pub use csv::Dialect;
pub use row_expression::RowExpression;
pub use run::FluxQuery;
pub use task::{RenamedScript, TaskOptionChange, TaskOptions};
