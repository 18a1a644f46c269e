//! The change feed as its readers see it: checked events, their JSON, and a reader that reconnects.

mod event; // checked events

mod json; // events as JSON

mod reader; // a stream that reconnects

#[cfg(test)]
mod tests;

pub use event::{Change, DeletedRows, TagCondition, WrittenRow, WrittenRows};
pub use json::{JsonStyle, RowJsonWriter};
pub use reader::ChangeReader;
