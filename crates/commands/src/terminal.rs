//! Stdin, stdout and stderr: input, data, tables, progress and questions. Knows no cluster.

pub(crate) mod confirm; // asks before a loss
pub(crate) mod input; // files and stdin
pub mod output; // data and messages
pub(crate) mod progress; // the line of progress
pub mod table; // aligned columns
