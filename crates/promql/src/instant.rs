//! PromQL for callers inside the router, such as rules: results as values instead of JSON, and facts about a query.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_histogram::NativeHistogram;
use meridian_language::{Budget, QueryHandle, Result};
use meridian_query::{Matcher, RetentionSelector};
use meridian_types::{Code, Duration, Failure, RetentionRule};

use crate::answer::PromqlResult;
use crate::evaluate::Operand;
use crate::parse;
use crate::selector::Selector;
use crate::series::VectorSeries;
use crate::steps::EvaluationSteps;
use crate::syntax::ValueType;

/// One series of the result of an instant query. A scalar is one without labels.
#[derive(Clone, Debug)]
pub struct InstantSample {
    /// Names and values, sorted by name.
    pub labels: Arc<[(String, String)]>,
    /// The float, or 0 for a histogram.
    pub value: f64,
    /// The native histogram, if it is one.
    pub histogram: Option<Arc<NativeHistogram>>,
}

/// Takes the result of an instant query.
pub struct SampleSink(pub Box<dyn FnOnce(Vec<InstantSample>) + Send>);

/// A selector such as `{job="api"}`, to be tested against labels.
#[derive(Debug)]
pub struct LabelSelector(Selector);

/// Checks a query whose result is to be stored. Returns the names of the metrics that it reads, with `None` for a
/// selector that may match any.
pub fn metric_names(text: &str) -> Result<BTreeSet<Option<String>>, Failure> {
    let tree = parse::query(text, &mut Budget::default()).map_err(|fault| parse::failure(fault, text))?;
    check_type(tree.value_type)?;
    Ok(tree.selectors().into_iter().map(|selector| selector.name().map(str::to_owned)).collect())
}

/// True if the text of a query shows that its result is at most one series, without labels.
pub fn has_no_labels(text: &str) -> bool {
    parse::query(text, &mut Budget::default()).is_ok_and(|tree| tree.has_no_labels())
}

pub(super) fn check_type(value_type: ValueType) -> Result<(), Failure> {
    match value_type {
        ValueType::Scalar | ValueType::InstantVector => Ok(()),
        _ => Err(Failure::new(Code::BadQuery, format!("a rule needs a scalar or an instant vector, not {value_type}"))),
    }
}

impl SampleSink {
    pub(super) fn take(self, result: Operand, steps: EvaluationSteps) -> Result<()> {
        let sample = |VectorSeries { labels, points, .. }: VectorSeries| {
            let point = points.first()?;
            Some(InstantSample {
                labels: labels.pairs().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
                value: point.as_float().unwrap_or_default(),
                histogram: point.as_histogram().cloned(),
            })
        };
        if let PromqlResult::Vector(_, all) = PromqlResult::of(Operand::Vector(result.into_vector()), steps, false)? {
            self.0(all.into_iter().filter_map(sample).collect());
        }
        Ok(())
    }
}

impl std::fmt::Debug for SampleSink {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SampleSink")
    }
}

impl LabelSelector {
    /// Parses a selector without a range or modifiers.
    pub fn parse(text: &str) -> Result<Self, Failure> {
        Self::parse_within(text, &mut Budget::default())
    }

    /// Parses several selectors, whose patterns count as the memory of one query.
    pub fn parse_all(texts: &[String], handle: &QueryHandle) -> Result<Vec<Self>, Failure> {
        let mut budget = Budget::new(handle);
        texts.iter().map(|text| Self::parse_within(text, &mut budget)).collect()
    }

    fn parse_within(text: &str, budget: &mut Budget) -> Result<Self, Failure> {
        parse::selector(text, budget).map(Self).map_err(|fault| parse::failure(fault, text))
    }

    /// Returns its matchers, each with its value or pattern as it was written.
    pub fn matchers(&self) -> impl Iterator<Item = (&Matcher, &str)> {
        self.0.matchers.iter().map(|own| (&own.matcher, own.text.as_str()))
    }

    /// Parses and checks a selector whose series are to be kept for `age`.
    pub fn retention_rule(text: &str, age: Duration) -> Result<RetentionRule, Failure> {
        let parsed = Self::parse(text)?;
        let matchers = parsed.matchers().map(|(one, _)| (one.tag().to_owned(), one.op() as u8, one.value().to_owned()));
        let rule = RetentionRule { selector: text.trim().to_owned(), matchers: matchers.collect(), age };
        RetentionSelector::of(&rule).map(|_| rule)
    }

    /// True if all its matchers hold. `value_of` returns an empty text for a label that is missing.
    pub fn matches<'a>(&self, value_of: impl Fn(&str) -> &'a str) -> bool {
        self.0.matchers.iter().all(|own| own.matcher.matches_value(value_of(own.matcher.tag())))
    }
}
