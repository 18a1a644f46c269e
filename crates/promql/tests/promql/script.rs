//! Reads the language of Prometheus' test scripts: `load`, `clear`, and `eval` with what it expects.

use std::collections::BTreeMap;

use meridian_histogram::NativeHistogram;
use meridian_promql::{PromqlTimes, parse_promql_duration};
use meridian_types::metrics::{NAME_TAG, STALE_MARKER};
use regex::Regex;

use crate::histograms;

pub(crate) type LabelMap = BTreeMap<String, String>;

pub(crate) enum ScriptCommand {
    Clear,
    Load { step: i64, series: Vec<ScriptSeries> },
    Evaluate(ScriptCase),
}

/// A series with a value or a gap at each step.
pub(crate) struct ScriptSeries {
    pub(crate) labels: LabelMap,
    pub(crate) values: Vec<Option<ScriptValue>>,
}

#[derive(Clone, Debug)]
pub(crate) enum ScriptValue {
    Float(f64),
    Histogram(NativeHistogram),
}

pub(crate) struct ScriptCase {
    pub(crate) line: usize,
    pub(crate) text: String,
    pub(crate) times: PromqlTimes,
    /// The lines behind the word `expect`.
    pub(crate) expectations: Vec<String>,
    pub(crate) series: Vec<ScriptSeries>,
}

struct ScriptPatterns {
    eval: Regex,
    series: Regex,
    label: Regex,
    /// A word, or a histogram with its step and count.
    values: Regex,
}

/// Where a script expects a rounding error of Prometheus, a comment below has the exact result. Our sums are exact, so
/// this makes it the expected one. Also returns the number of such cases.
pub(crate) fn with_exact_results(text: &str) -> (String, usize) {
    let corrected = regex(r"(?m)^ +\{\} \S+\n# +(\{\} \S+) <- .*correct value.*$");
    (corrected.replace_all(text, "$1\n").into_owned(), corrected.find_iter(text).count())
}

pub(crate) fn parse(text: &str) -> Vec<ScriptCommand> {
    let patterns = ScriptPatterns {
        eval: regex(r"^eval(?:_(\w+))?\s+(instant\s+at\s+\S+|range\s+from\s+\S+\s+to\s+\S+\s+step\s+\S+)\s+(.*)$"),
        series: regex(r#"^([\w:]*)\s*(\{(?:"(?:\\.|[^"])*"|[^"{}])*\})?(.*)$"#),
        label: regex(r#"(?:(\w+|"[^"]*")\s*=\s*)?("(?:\\.|[^"])*")"#),
        values: regex(r"\{\{(.*?)\}\}(?:([+-])\{\{(.*?)\}\})?(?:x(\d+))?|\S+"),
    };
    let lines: Vec<_> = (1..).zip(text.lines().map(str::trim)).collect();
    let blocks = lines.split(|(_, line)| line.is_empty() || line.starts_with('#'));
    let blocks = blocks.flat_map(|block| block.split_inclusive(|(_, line)| *line == "clear"));
    blocks.map(|block| command(&patterns, block[0], block[1..].iter().map(|(_, line)| *line))).collect()
}

fn command<'a>(
    patterns: &ScriptPatterns,
    (line, head): (usize, &str),
    body: impl Iterator<Item = &'a str>,
) -> ScriptCommand {
    match head.split_whitespace().collect::<Vec<_>>()[..] {
        ["clear"] => return ScriptCommand::Clear,
        [word @ ("load" | "load_with_nhcb"), step] => {
            let mut series: Vec<_> = body.map(|line| series(patterns, line)).collect();
            if word != "load" {
                series.extend(histograms::of_classic(&series));
            }
            return ScriptCommand::Load { step: millis(step), series };
        }
        _ => {}
    }
    let parts = patterns.eval.captures(head).unwrap_or_else(|| panic!("line {line} is no command: {head}"));
    let (expectations, results): (Vec<_>, Vec<_>) = body.partition(|line| line.starts_with("expect"));
    let expectations = expectations
        .iter()
        .map(|line| line.replacen("expected_fail_message", "fail msg:", 1).replacen("expect ", "", 1));
    ScriptCommand::Evaluate(ScriptCase {
        line,
        text: parts[3].to_owned(),
        times: times(&parts[2]),
        expectations: expectations.chain(parts.get(1).map(|word| word.as_str().to_owned())).collect(),
        series: results.into_iter().map(|line| series(patterns, line)).collect(),
    })
}

/// Reads a text that ends in `at TIME`, or in `from START to END step STEP`.
pub(crate) fn times(text: &str) -> PromqlTimes {
    match text.split_whitespace().collect::<Vec<_>>()[..] {
        [.., "at", time] => PromqlTimes::Instant(Some(millis(time))),
        [.., "from", start, "to", end, "step", step] => {
            PromqlTimes::Range { start: millis(start), end: millis(end), step: millis(step) }
        }
        _ => panic!("no times: {text}"),
    }
}

fn millis(text: &str) -> i64 {
    parse_promql_duration(text).unwrap_or_else(|| (number(text) * 1e3) as i64)
}

fn series(patterns: &ScriptPatterns, line: &str) -> ScriptSeries {
    if let Ok(scalar) = line.parse() {
        return ScriptSeries { labels: LabelMap::new(), values: vec![Some(ScriptValue::Float(scalar))] };
    }
    let parts = patterns.series.captures(line).expect("any line matches");
    let labels = patterns.label.captures_iter(parts.get(2).map_or("", |labels| labels.as_str())).map(|label| {
        let name = label.get(1).map_or(NAME_TAG, |name| name.as_str().trim_matches('"'));
        (name.to_owned(), serde_json::from_str(&label[2]).expect("a string"))
    });
    let labels = labels.chain([(NAME_TAG.to_owned(), parts[1].to_owned())]).filter(|(_, value)| !value.is_empty());
    let words = patterns.values.captures_iter(&parts[3]).take_while(|word| !word[0].starts_with('#'));
    let values = words.flat_map(|word| match word.get(1) {
        Some(_) => histogram_values(&word),
        None => floats(&word[0]).into_iter().map(|value| value.map(ScriptValue::Float)).collect(),
    });
    ScriptSeries { labels: labels.collect(), values: values.collect() }
}

fn histogram_values(word: &regex::Captures<'_>) -> Vec<Option<ScriptValue>> {
    let step = word.get(3).map(|step| histograms::parse(step.as_str()));
    let all = std::iter::successors(Some(histograms::parse(&word[1])), |last| {
        let Some(step) = &step else { return Some(last.clone()) };
        let next = if &word[2] == "+" { last.plus(step) } else { last.minus(step) };
        Some(NativeHistogram { kind: last.kind, ..next.expect("layouts of one kind") })
    });
    let count = word.get(4).map_or(0, |count| count.as_str().parse().expect("a count"));
    all.take(count + 1).map(ScriptValue::Histogram).map(Some).collect()
}

/// Reads a value, a gap `_`, or repetitions such as `_x3`, `1x3` and `1+2x3`.
fn floats(word: &str) -> Vec<Option<f64>> {
    let Some((start, count)) = word.split_once('x') else { return vec![(word != "_").then(|| number(word))] };
    let count: usize = count.parse().expect("a count");
    if start == "_" {
        return vec![None; count];
    }
    match start.match_indices(['+', '-']).find(|(at, _)| *at > 0 && !start[..*at].ends_with(['e', 'E'])) {
        Some((at, _)) => {
            let rise = number(&start[at..]);
            std::iter::successors(Some(number(&start[..at])), |value| Some(value + rise))
                .map(Some)
                .take(count + 1)
                .collect()
        }
        None => vec![Some(number(start)); count + 1],
    }
}

pub(crate) fn number(word: &str) -> f64 {
    match word {
        "stale" => STALE_MARKER,
        _ => word.parse().unwrap_or_else(|_| panic!("no number: {word}")),
    }
}

pub(crate) fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("a pattern")
}
