//! The warnings and infos beside an answer. Those that Prometheus also gives have its wording, which clients filter by.

use std::collections::BTreeSet;

use meridian_language_core::line_and_column;

use crate::json::{close, put_text};

/// Further notes of a kind would add nothing.
const NOTES_MAX: usize = 10;

/// Notes with the bytes of the query that they are about.
#[derive(Default, Debug)]
pub(super) struct Annotations {
    warnings: BTreeSet<(usize, String)>,
    infos: BTreeSet<(usize, String)>,
    /// True if the client's limit has cut the answer.
    pub(super) is_truncated: bool,
}

impl Annotations {
    pub(super) fn warn(&mut self, at: usize, text: String) {
        self.warnings.extend((self.warnings.len() < NOTES_MAX).then_some((at, text)));
    }

    pub(super) fn inform(&mut self, at: usize, text: String) {
        self.infos.extend((self.infos.len() < NOTES_MAX).then_some((at, text)));
    }

    /// Appends the notes as further members of a JSON object.
    pub(super) fn put(&self, query: &str, out: &mut Vec<u8>) {
        let truncated = self.is_truncated.then(|| "results truncated due to limit".to_owned());
        for (kind, notes, more) in [("warning", &self.warnings, truncated), ("info", &self.infos, None)] {
            if notes.is_empty() && more.is_none() {
                continue;
            }
            out.extend(format!(",\"{kind}s\":[").as_bytes());
            let placed = notes.iter().map(|(at, text)| {
                let (line, column) = line_and_column(query, *at);
                format!("PromQL {kind}: {text} ({line}:{column})")
            });
            for note in placed.chain(more) {
                put_text(out, &note);
                out.push(b',');
            }
            close(out, b']');
        }
    }
}
