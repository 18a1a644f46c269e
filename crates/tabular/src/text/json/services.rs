//! Finds the rows in answers of web services that have no plain table: the series of Prometheus, lists of pairs as
//! CoinGecko sends them, and columns at several depths as Yahoo sends them.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::document::{LINES_BYTES_MAX, is_time_key, on_one_line, push_line};
use super::{JsonString, members};
use crate::mapping::time_column::is_time_name;

/// Most levels below a column of times at which further columns are found.
const DEPTH_MAX: usize = 4;

type Member<'a> = (JsonString<'a>, &'a RawValue);

#[derive(Deserialize)]
struct PrometheusAnswer<'a> {
    #[serde(borrow)]
    data: PrometheusData<'a>,
}

#[derive(Deserialize)]
struct PrometheusData<'a> {
    #[serde(borrow)]
    result: Vec<PrometheusSeries<'a>>,
}

/// A series with anything but plain samples does not fit, so that no histogram is dropped unseen.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PrometheusSeries<'a> {
    metric: BTreeMap<String, String>,
    #[serde(borrow, default)]
    values: Vec<(&'a RawValue, &'a str)>,
    #[serde(borrow)]
    value: Option<(&'a RawValue, &'a str)>,
}

/// Rewrites the answer to a query of Prometheus in the form of Telegraf, which names the measurement and the tags.
pub(super) fn prometheus_lines(document: &str) -> Option<String> {
    let answer = serde_json::from_str::<PrometheusAnswer<'_>>(document).ok()?;
    let mut lines = String::new();
    for mut series in answer.data.result {
        let name = series.metric.remove("__name__").map(|name| ("name", json!(name).to_string()));
        let tags = ("tags", json!(series.metric).to_string());
        for (time, text) in series.values.iter().chain(&series.value) {
            if lines.len() > LINES_BYTES_MAX {
                break;
            }
            let number = text.parse::<f64>().ok().filter(|number| number.is_finite());
            let fields = json!({"value": number.map_or_else(|| json!(text), |number| json!(number))});
            let cells = [tags.clone(), ("time", on_one_line(time)), ("fields", fields.to_string())];
            push_line(&mut lines, name.clone().into_iter().chain(cells));
        }
    }
    Some(lines).filter(|lines| !lines.is_empty())
}

/// Rewrites an object whose members are all lists of a time and a value. Each pair becomes a row with one field.
pub(super) fn pair_lines(members: &[Member<'_>]) -> Option<String> {
    let mut lines = String::new();
    for (JsonString(name), pairs) in members {
        for (time, value) in serde_json::from_str::<Vec<(&RawValue, &RawValue)>>(pairs.get()).ok()? {
            is_time_key(time.get().trim_matches('"')).then_some(())?;
            push_line(&mut lines, [("time", on_one_line(time)), (&**name, on_one_line(value))].into_iter());
        }
    }
    Some(lines)
}

/// Returns an array of times among the members, and all arrays of plain values that are as long, beside it and below.
pub(super) fn nested_columns<'a>(members: &[Member<'a>]) -> Option<Vec<Member<'a>>> {
    let times = members.iter().find(|(JsonString(key), _)| is_time_name(key))?;
    let rows = serde_json::from_str::<Vec<&RawValue>>(times.1.get()).ok()?.len();
    let mut columns = Vec::new();
    add_columns(members, rows, 0, &mut columns);
    Some(columns).filter(|columns| columns.len() > 1)
}

fn add_columns<'a>(object: &[Member<'a>], rows: usize, depth: usize, columns: &mut Vec<Member<'a>>) {
    // Yahoo's `meta` has a list of ranges, which may be as long by chance.
    for (JsonString(key), value) in object.iter().filter(|(JsonString(key), _)| depth <= DEPTH_MAX && key != "meta") {
        let value: &'a RawValue = value;
        let elements = serde_json::from_str::<Vec<&RawValue>>(value.get()).unwrap_or_default();
        let inner = if let [only] = elements[..] { only } else { value };
        match members(inner.get()) {
            Ok(inner) => add_columns(&inner, rows, depth + 1, columns),
            Err(_) if elements.len() == rows => columns.push((JsonString(key.clone()), value)),
            Err(_) => {}
        }
    }
}
