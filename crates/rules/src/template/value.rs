//! The values that the pipelines of a template pass on, and how Go prints them.

use std::fmt;
use std::sync::Arc;

use meridian_promql::InstantSample;

use super::numbers;

#[derive(Clone, Debug)]
pub(super) enum TemplateValue {
    /// The alert, which `$` stands for.
    Alert,
    Bool(bool),
    Integer(i64),
    Float(f64),
    Text(Arc<str>),
    /// Sorted by name.
    Labels(Arc<[(String, String)]>),
    Sample(InstantSample),
    Samples(Arc<[InstantSample]>),
}

impl TemplateValue {
    /// Returns the value of a sample. That of a native histogram is its count.
    pub(super) fn of_sample(sample: &InstantSample) -> Self {
        Self::Float(sample.histogram.as_ref().map_or(sample.value, |histogram| histogram.count))
    }

    /// Returns the value of a label, which is empty if there is none.
    pub(super) fn of_label(labels: &[(String, String)], name: &str) -> Self {
        labels.iter().find(|(own, _)| own == name).map_or("", |(_, value)| value).into()
    }

    /// False for zero and for what is empty.
    pub(super) fn is_true(&self) -> bool {
        match self {
            Self::Bool(truth) => *truth,
            Self::Integer(number) => *number != 0,
            Self::Float(number) => *number != 0.0,
            _ => self.length() != Some(0),
        }
    }

    pub(super) fn length(&self) -> Option<usize> {
        match self {
            Self::Text(text) => Some(text.len()),
            Self::Labels(labels) => Some(labels.len()),
            Self::Samples(samples) => Some(samples.len()),
            _ => None,
        }
    }

    /// Returns a number, also that of a text.
    pub(super) fn number(&self) -> Result<f64, String> {
        match self {
            Self::Integer(number) => Ok(*number as f64),
            Self::Float(number) => Ok(*number),
            Self::Text(text) => text.parse().map_err(|_| format!("{text:?} is not a number")),
            _ => Err(format!("a {} is not a number", self.type_name())),
        }
    }

    /// Returns the name that Go has for its type.
    pub(super) fn type_name(&self) -> &'static str {
        match self {
            Self::Alert => "struct",
            Self::Bool(_) => "bool",
            Self::Integer(_) => "int",
            Self::Float(_) => "float64",
            Self::Text(_) => "string",
            Self::Labels(_) => "map[string]string",
            Self::Sample(_) => "*template.sample",
            Self::Samples(_) => "template.queryResult",
        }
    }
}

impl From<&str> for TemplateValue {
    fn from(text: &str) -> Self {
        Self::Text(text.into())
    }
}

impl From<String> for TemplateValue {
    fn from(text: String) -> Self {
        Self::Text(text.into())
    }
}

impl fmt::Display for TemplateValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Alert => f.write_str("{}"),
            Self::Bool(truth) => write!(f, "{truth}"),
            Self::Integer(number) => write!(f, "{number}"),
            Self::Float(number) => f.write_str(&numbers::general(*number, None)),
            Self::Text(text) => f.write_str(text),
            Self::Labels(labels) => {
                let pairs = Vec::from_iter(labels.iter().map(|(name, value)| format!("{name}:{value}")));
                write!(f, "map[{}]", pairs.join(" "))
            }
            Self::Sample(sample) => {
                write!(f, "{{{} {}}}", Self::Labels(Arc::clone(&sample.labels)), Self::of_sample(sample))
            }
            // Go prints their addresses.
            Self::Samples(samples) => write!(f, "[{} samples]", samples.len()),
        }
    }
}
