//! Reads the parameters of Prometheus' API. Times and durations become milliseconds. Pure.

use std::ops::RangeInclusive;

use meridian_promql::{PromqlTimes, parse_promql_duration};
use meridian_types::{Failure, Timestamp, parse_time};

use crate::clip::clip;
use crate::http::parameters::{FormPairs, KnownParameters, Parameters, form_pairs};
use crate::http::write::bad_request;
use crate::ignored_input::IgnoredInput;
use crate::named_database::DATABASE_PARAMETERS;

/// Like all parameters whose names end in brackets, it may be repeated.
pub(super) const SELECTORS: &str = "match[]";
/// Parameters of vmalert and Thanos that cannot change an answer: none comes from a cache, from a part of the shards
/// or from downsampled data, and there is one engine, which adds no analysis.
const INERT: [&str; 5] = ["nocache", "partial_response", "max_source_resolution", "engine", "analyze"];
/// Parameters by which Thanos and VictoriaMetrics add labels, or select or merge series. Prometheus would ignore them,
/// but whoever sends them relies on them, often to keep tenants apart.
pub(super) const REFUSED: [(&str, &str); 6] = [
    ("extra_label", "put the label into the selectors, or into the series that are written"),
    ("extra_filters", "put the filter into the selectors"),
    ("extra_filters[]", "put the filter into the selectors"),
    ("storeMatch[]", "put the filter into the selectors"),
    ("replicaLabels[]", "name these labels with `meridian db alter --pair-labels`"),
    ("shard_info", "turn vertical sharding off in the query frontend"),
];

/// The parameters of a query string and a body.
#[derive(Debug, Default)]
pub(super) struct ApiForm<'a> {
    pub(super) parameters: Parameters<'a>,
    pub(super) selectors: Vec<String>,
    /// Names and values of the other parameters that may be repeated.
    lists: Vec<(String, String)>,
}

impl<'a> ApiForm<'a> {
    /// Reads the parameters of a path that takes those `used`. The body has precedence, and selectors add up.
    pub(super) fn new(
        query: &'a str,
        body: FormPairs<'a>,
        used: &[&str],
        ignored: IgnoredInput,
    ) -> Result<Self, Failure> {
        let used = [used, &["timeout", "dedup"], &DATABASE_PARAMETERS].concat();
        let known = KnownParameters { used: &used, inert: &INERT, refused: &REFUSED };
        let mut form = Self::default();
        form.parameters.ignored = ignored;
        for mut pairs in [form_pairs(query.as_bytes())?, body] {
            let selectors = pairs.extract_if(.., |(name, _)| name == SELECTORS && used.contains(&SELECTORS));
            form.selectors.extend(selectors.map(|(_, text)| text.into_owned()));
            let lists = pairs.extract_if(.., |(name, _)| name.ends_with("[]") && used.contains(&&**name));
            form.lists.extend(lists.map(|(name, value)| (name.into_owned(), value.into_owned())));
            form.parameters = form.parameters.with_pairs(pairs, known)?;
        }
        Ok(form)
    }

    pub(super) fn query(&self) -> Result<String, Failure> {
        self.text("query").map(str::to_owned).ok_or_else(|| missing("query"))
    }

    /// Returns the times of a range query.
    pub(super) fn steps(&self) -> Result<PromqlTimes, Failure> {
        if let Some(name) = ["start", "end"].into_iter().find(|name| self.text(name).is_none()) {
            return Err(missing(name));
        }
        let (start, end) = self.range()?.into_inner();
        Ok(PromqlTimes::Range { start, end, step: self.duration("step")?.ok_or_else(|| missing("step"))? })
    }

    /// Returns the times from `start` to `end`. The range is open at an end that is not given.
    pub(super) fn range(&self) -> Result<RangeInclusive<i64>, Failure> {
        let range = self.time("start")?.unwrap_or(i64::MIN)..=self.time("end")?.unwrap_or(i64::MAX);
        if range.is_empty() { Err(self.invalid("end", "a time that is not before start")) } else { Ok(range) }
    }

    pub(super) fn time(&self, name: &str) -> Result<Option<i64>, Failure> {
        self.parsed(name, "seconds since 1970, or RFC 3339", |text| seconds(text).or_else(|| rfc_3339(text)))
    }

    pub(super) fn duration(&self, name: &str) -> Result<Option<i64>, Failure> {
        self.parsed(name, "seconds or a duration such as 5m, of at least 1ms", |text| {
            seconds(text).or_else(|| parse_promql_duration(text)).filter(|millis| *millis > 0)
        })
    }

    /// Returns `lookback_delta`, for which 0 stands for the default.
    pub(super) fn lookback(&self) -> Result<Option<i64>, Failure> {
        match self.text("lookback_delta") {
            Some("0" | "0s") => Ok(None),
            _ => self.duration("lookback_delta"),
        }
    }

    pub(super) fn limit(&self) -> Result<Option<usize>, Failure> {
        let limit = self.parsed("limit", "a positive number, or 0 for no limit", |text| text.parse().ok())?;
        Ok(limit.filter(|limit| *limit > 0))
    }

    pub(super) fn integer(&self, name: &str) -> Result<Option<i64>, Failure> {
        self.parsed(name, "a whole number", |text| text.parse().ok())
    }

    /// Returns all values of a parameter that may be repeated.
    pub(super) fn list(&self, name: &str) -> impl Iterator<Item = &String> {
        self.lists.iter().filter(move |(own, _)| own == name).map(|(_, value)| value)
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.parameters.given(name)
    }

    fn parsed<T>(&self, name: &str, expected: &str, parse: fn(&str) -> Option<T>) -> Result<Option<T>, Failure> {
        self.text(name).map(|text| parse(text).ok_or_else(|| self.invalid(name, expected))).transpose()
    }

    fn invalid(&self, name: &str, expected: &str) -> Failure {
        let value = clip(self.parameters.text(name), 64);
        bad_request(format!("invalid parameter {name:?}: it is {value:?}; use {expected}"))
    }
}

fn missing(name: &str) -> Failure {
    bad_request(format!("invalid parameter {name:?}: it is missing; send it in the URL or in a form"))
}

fn seconds(text: &str) -> Option<i64> {
    text.parse::<f64>().ok().filter(|seconds| seconds.is_finite()).map(|seconds| (seconds * 1e3).round() as i64)
}

/// A year in which nothing can be stored gives the least or greatest time. Clients send such for an open range.
fn rfc_3339(text: &str) -> Option<i64> {
    let (year, rest) = text.split_at(1 + text.get(1..)?.find('-')?);
    let extreme = match year.parse::<i64>().ok().filter(|_| year.len() >= 4)? {
        ..1678 => i64::MIN,
        2262.. => i64::MAX,
        _ => return Some(parse_time(text, Timestamp::default()).ok()?.nanos().div_euclid(1_000_000)),
    };
    parse_time(&format!("2000{rest}"), Timestamp::default()).ok().map(|_| extreme)
}

/// Decodes a name such as `U__my_2e_tag`: `__` is an underscore, and `_2e_` a code point. Returns `None` for any other
/// name, which stands for itself.
pub(super) fn unescape_label(name: &str) -> Option<String> {
    let mut rest = name.strip_prefix("U__")?;
    let mut label = String::new();
    while let Some((plain, escaped)) = rest.split_once('_') {
        let (digits, after) = escaped.split_once('_')?;
        label.push_str(plain);
        label.push(if digits.is_empty() { '_' } else { char::from_u32(u32::from_str_radix(digits, 16).ok()?)? });
        rest = after;
    }
    Some(label + rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn form(query: &str) -> Result<ApiForm<'_>, Failure> {
        ApiForm::new(query, Vec::new(), &["start", "end", "step"], IgnoredInput::default())
    }

    #[test]
    fn times_come_in_the_forms_of_all_clients() {
        for (text, expected) in [
            ("1767225600.123", 1_767_225_600_123),
            ("1.7672256e9", 1_767_225_600_000),
            ("2026-01-01T01:00:00.1239%2B01:00", 1_767_225_600_123),
            ("-292273086-05-16T16:47:06Z", i64::MIN),
            ("0001-01-01T00:00:00Z", i64::MIN),
            ("292277025-08-18T07:12:54.999999999Z", i64::MAX),
            ("1e300", i64::MAX),
        ] {
            assert_eq!(form(&format!("end={text}")).unwrap().range(), Ok(i64::MIN..=expected), "{text}");
        }
        for text in ["NaN", "inf", "now", "-1h", "5s", "é-", "26-01-01", "9999-13-01T00:00:00Z"] {
            assert!(form(&format!("end={text}")).unwrap().range().is_err(), "{text}");
        }
    }

    #[test]
    fn a_refusal_names_its_parameter() {
        for (query, name) in [
            ("end=2&step=1", "start"),
            ("start=3&end=2&step=1", "end"),
            ("start=1&end=2&step=0", "step"),
            ("start=1&end=2&step=1m&extra_label=a", "extra_label"),
            ("start=1&end=2&step=1m&storeMatch[]=a", "storeMatch[]"),
        ] {
            let failure = form(query).and_then(|form| form.steps()).expect_err(query);
            assert!(failure.message.contains(&format!("parameter {name:?}")), "{failure}");
        }
    }

    #[test]
    fn selectors_add_up_and_the_body_has_precedence() {
        let body = form_pairs(b"match%5B%5D=b&match[]=c&limit=0").unwrap();
        let form = ApiForm::new("match[]=a&limit=1", body, &[SELECTORS, "limit"], IgnoredInput::default()).unwrap();
        assert_eq!((form.selectors.concat(), form.limit()), ("abc".to_owned(), Ok(None)));
    }

    #[test]
    fn only_well_formed_escapes_are_decoded() {
        assert_eq!(unescape_label("U__my_2e_tag___1F600_").as_deref(), Some("my.tag_😀"));
        assert_eq!(["job", "U__a_b", "U___zz_", "U___d800_"].map(unescape_label), [const { None }; 4]);
    }
}
