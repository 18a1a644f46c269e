//! The warnings and infos beside an answer. Those that Prometheus also gives have its wording, which clients filter by.

use std::collections::BTreeSet;

use meridian_language::line_and_column;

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

/// A note about native histograms. Most name a metric or an operation.
#[derive(Clone, Copy, Debug)]
pub(super) enum HistogramNote<'a> {
    MixedInRange(&'a str),
    MixedInAggregation,
    MixedLayouts(&'a str),
    MixedWithClassic(&'a str),
    /// The kind that is needed, and the metric.
    WrongKind(&'a str, &'a str),
    ConflictingResets(&'a str),
    OperandLayouts(&'a str),
    OperandTypes(&'a str, [&'a str; 2]),
    DifferentBounds(&'a str),
    IgnoredInRange(&'a str),
    IgnoredInAggregation(&'a str),
    /// The function, the effect, and the metric.
    NanObservations(&'a str, &'a str, &'a str),
}

impl Annotations {
    pub(super) fn note(&mut self, at: usize, note: HistogramNote<'_>) {
        use HistogramNote as N;
        const MIX: &str = "encountered a mix of histograms and floats for";
        match note {
            N::MixedInRange(metric) => self.warn(at, format!("{MIX} metric name {metric:?}")),
            N::MixedInAggregation => self.warn(at, format!("{MIX} aggregation")),
            N::MixedLayouts(metric) => {
                let mix = "a mix of histograms with exponential and custom buckets schemas";
                self.warn(at, format!("vector contains {mix} for metric name {metric:?}"));
            }
            N::MixedWithClassic(metric) => {
                self.warn(at, format!("vector contains a mix of classic and native histograms{}", for_metric(metric)));
            }
            N::WrongKind(kind, metric) => {
                self.warn(at, format!("this native histogram metric is not a {kind}: {metric:?}"))
            }
            N::ConflictingResets(during) => {
                self.warn(at, format!("conflicting counter resets during histogram {during}"))
            }
            N::OperandLayouts(sign) => {
                self.warn(at, format!("incompatible bucket layout encountered for binary operator {sign}"))
            }
            N::OperandTypes(sign, [left, right]) => {
                let text = "incompatible sample types encountered for binary operator";
                self.inform(at, format!("{text} {sign:?}: {left} {sign} {right}"));
            }
            N::DifferentBounds(during) => {
                self.inform(at, format!("mismatched custom buckets were reconciled during {during}"))
            }
            N::IgnoredInRange(metric) => {
                let text = "ignored histograms in a range containing both floats and histograms";
                self.inform(at, format!("{text} for metric name {metric:?}"));
            }
            N::IgnoredInAggregation(name) => self.inform(at, format!("ignored histogram in {name} aggregation")),
            N::NanObservations(function, effect, metric) => {
                self.inform(at, format!("input to {function} has NaN observations, {effect}{}", for_metric(metric)));
            }
        }
    }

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

/// Returns the end of a note that names a metric, unless the series has no name.
pub(super) fn for_metric(name: &str) -> String {
    if name.is_empty() { String::new() } else { format!(" for metric name {name:?}") }
}
