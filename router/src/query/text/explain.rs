//! Describes how a query was answered: what the shards did, and what was left to the router.

use std::fmt::{Display, Write as _};
use std::time::Duration;

/// The parts of a query so far.
#[derive(Default, Debug)]
pub(super) struct Explanation {
    text: String,
    rows: usize,
}

impl Explanation {
    /// Adds a scan. In one at steps, each series is a row.
    pub(super) fn scanned(&mut self, plan: &dyn Display, shards: usize, rows: usize, took: Duration) {
        self.rows += rows;
        let millis = took.as_secs_f64() * 1e3;
        writeln!(self.text, "{shards} shards  {plan}\n          {rows} rows in {millis:.1} ms")
            .expect("a String takes everything");
    }

    /// Returns the description.
    pub(super) fn text(mut self) -> Vec<u8> {
        writeln!(self.text, "router    the rest of the query, over {} rows", self.rows)
            .expect("a String takes everything");
        self.text.into_bytes()
    }
}
