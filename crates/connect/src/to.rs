//! Targets of pipelines. All take the changes of a feed; only Meridian also takes the rows of messages.

pub(crate) mod http;
pub(crate) mod kafka;
pub(crate) mod meridian;
pub(crate) mod postgres;

use meridian_client::{DeletedRows, JsonStyle, WrittenRow, WrittenRows};
use meridian_types::Failure;

use crate::section::Section;

/// A write or delete of the feed.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Change {
    Write(WrittenRows),
    Delete(DeletedRows),
}

/// A target of the source `changes`. It retries outages and unknown outcomes itself, without limit, with an `Outage`.
/// An error stops the pipeline. Each call may be dropped at any point when the process stops.
///
/// A target that stores the position with its data may have lost both after an outage. So it returns an error of the
/// kind `Retry` in place of trying again, and the feed continues after the position that it then has.
pub(crate) trait ChangeTarget {
    /// Names the place where the target stores the position, if it does. Only PostgreSQL stores one.
    fn position_place(&self) -> Option<String> {
        None
    }

    /// Returns the position that the target has stored with its data.
    async fn position(&mut self) -> Result<Option<String>, Failure> {
        Ok(None)
    }

    /// Applies the changes in their order, and returns when the target has acknowledged all. Counts the rows, deletes
    /// and rejections. `position` is the latest one among the changes or after them, if there is one.
    async fn apply(&mut self, changes: &[Change], position: Option<&str>) -> Result<(), Failure>;
}

/// Reads the key `flat` of a target that sends JSON.
fn json_style(section: &mut Section<'_>) -> JsonStyle {
    if section.optional("flat") == Some(true) { JsonStyle::Flat } else { JsonStyle::Nested }
}

/// Names the series of a row as line protocol does: `sensors,city=oslo`.
fn series_name(measurement: &str, row: WrittenRow<'_>) -> String {
    let mut name = String::new();
    push_escaped(&mut name, measurement, &[',', ' ']);
    for tag in row.tags() {
        name.push(',');
        push_escaped(&mut name, &tag.key, &[',', '=', ' ']);
        name.push('=');
        push_escaped(&mut name, &tag.value, &[',', '=', ' ']);
    }
    name
}

fn push_escaped(out: &mut String, text: &str, special: &[char]) {
    for character in text.chars() {
        if special.contains(&character) {
            out.push('\\');
        }
        out.push(character);
    }
}

/// Names a row for the log.
fn row_name(measurement: &str, row: WrittenRow<'_>) -> String {
    format!("{} at {}", series_name(measurement, row), row.time())
}
