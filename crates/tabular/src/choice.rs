//! Flags that a refusal suggests. A caller can try them before it prints them.

use crate::{AmbiguousTime, DateOrder, DecimalMark, ImportOptions};

/// A flag of `meridian import` with its value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FlagChoice {
    /// `--time-column`
    TimeColumns(Vec<String>),
    /// `--time-format`
    TimeFormat(&'static str),
    /// `--time-zone`
    TimeZone(&'static str),
    /// `--precision s`
    Seconds,
    /// `--date-order`
    DateOrder(DateOrder),
    /// `--ambiguous-time`
    AmbiguousTime(AmbiguousTime),
    /// `--decimal`
    Decimal(DecimalMark),
    /// `--encoding`
    Encoding(&'static str),
    /// `--header`
    Header(Vec<String>),
    /// `--sheet`
    Sheet(String),
    /// `--measurement`
    Measurement(String),
    /// `--member`
    Member(String),
    /// `--tags`, in addition to those that are given.
    Tags(Vec<String>),
    /// `--ignore`, in addition to those that are given.
    Ignore(Vec<String>),
    /// `--allow-overwrites`
    AllowOverwrites,
}

impl FlagChoice {
    /// Returns the flag, and its value if it takes one.
    pub fn spelling(&self) -> (&'static str, Option<String>) {
        let (flag, value) = match self {
            Self::TimeColumns(labels) => ("--time-column", labels.join(",")),
            Self::TimeFormat(pattern) => ("--time-format", (*pattern).to_owned()),
            Self::TimeZone(name) => ("--time-zone", (*name).to_owned()),
            Self::Seconds => ("--precision", "s".to_owned()),
            Self::DateOrder(order) => ("--date-order", order.name().to_owned()),
            Self::AmbiguousTime(choice) => ("--ambiguous-time", choice.name().to_owned()),
            Self::Decimal(mark) => ("--decimal", mark.name().to_owned()),
            Self::Encoding(label) => ("--encoding", (*label).to_owned()),
            Self::Header(labels) => ("--header", labels.join(",")),
            Self::Sheet(name) => ("--sheet", name.clone()),
            Self::Measurement(name) => ("--measurement", name.clone()),
            Self::Member(name) => ("--member", name.clone()),
            Self::Tags(labels) => ("--tags", labels.join(",")),
            Self::Ignore(labels) => ("--ignore", labels.join(",")),
            Self::AllowOverwrites => return ("--allow-overwrites", None),
        };
        (flag, Some(value))
    }

    /// True if the flag adds to its earlier uses. All others replace them.
    pub fn is_additive(&self) -> bool {
        matches!(self, Self::Tags(_) | Self::Ignore(_))
    }

    /// Changes the options as the flag would.
    pub fn apply(&self, options: &mut ImportOptions) {
        match self.clone() {
            Self::TimeColumns(labels) => options.time.columns = labels,
            Self::TimeFormat(pattern) => options.time.format = Some(pattern.to_owned()),
            Self::TimeZone(name) => options.time.zone = Some(name.to_owned()),
            Self::Seconds => options.time.unit_nanos = Some(1_000_000_000),
            Self::DateOrder(order) => options.time.date_order = Some(order),
            Self::AmbiguousTime(choice) => options.time.ambiguous = Some(choice),
            Self::Decimal(mark) => options.text.decimal = Some(mark),
            Self::Encoding(label) => options.text.encoding = Some(label.to_owned()),
            Self::Header(labels) => options.text.header = labels,
            Self::Sheet(name) => options.sheet = Some(name),
            Self::Measurement(name) => options.measurement = Some(name),
            Self::Member(name) => options.member = Some(name),
            Self::Tags(labels) => options.tags.extend(labels),
            Self::Ignore(labels) => options.ignore.extend(labels),
            Self::AllowOverwrites => options.allows_overwrites = true,
        }
    }
}
