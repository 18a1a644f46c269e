//! `meridian query --promql`: prints an answer of Prometheus' API as rows, one for each series and time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_proto::{ResultRow, v1};
use meridian_tabular::OutputZone;
use meridian_types::Value;
use serde::Deserialize;

use super::malformed;
use super::rows::{Format, Layout, Printer};
use crate::failure::CliError;
use crate::terminal::output::{self, counted};

#[derive(Deserialize)]
struct PromqlAnswer<'a> {
    #[serde(borrow)]
    data: PromqlResult<'a>,
    #[serde(default)]
    warnings: Vec<String>,
    #[serde(default)]
    infos: Vec<String>,
}

#[derive(Deserialize)]
#[serde(tag = "resultType", content = "result", rename_all = "lowercase")]
enum PromqlResult<'a> {
    #[serde(borrow, rename = "vector", alias = "matrix")]
    Series(Vec<PromqlSeries<'a>>),
    Scalar(Sample<'a>),
    String((f64, String)),
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PromqlSeries<'a> {
    metric: BTreeMap<String, String>,
    #[serde(borrow)]
    value: Option<Sample<'a>>,
    #[serde(borrow)]
    values: Vec<Sample<'a>>,
    histogram: Option<HistogramSample>,
    histograms: Vec<HistogramSample>,
}

/// Seconds since 1970, and a native histogram.
type HistogramSample = (f64, PromqlHistogram);

#[derive(Deserialize)]
struct PromqlHistogram {
    count: String,
    sum: String,
    /// Each says which of its bounds belong to it, and has these bounds and its count.
    #[serde(default)]
    buckets: Vec<(u8, String, String, String)>,
}

/// Seconds since 1970, and a value.
type Sample<'a> = (f64, &'a str);

/// Hands the rows to `take`. Returns the lines for stderr: the annotations, and the number of rows.
pub(super) fn write(
    json: &[u8],
    format: Format,
    zone: &OutputZone,
    take: impl FnMut(Vec<u8>) -> Result<(), CliError>,
) -> Result<String, CliError> {
    let answer = parse(json)?;
    let rows = write_rows(&answer.data, format, zone, take)?;
    Ok([answer.warnings, answer.infos, vec![counted(rows, "row")]].concat().join("\n"))
}

/// Converts an answer to CSV, and prints its annotations on stderr.
pub(super) fn to_csv(json: &[u8]) -> Result<Vec<u8>, CliError> {
    let (answer, mut csv) = (parse(json)?, Vec::new());
    answer.warnings.iter().chain(&answer.infos).for_each(|note| output::say(note));
    write_rows(&answer.data, Format::Csv, &OutputZone::UTC, |part| {
        csv.extend(part);
        Ok(())
    })?;
    Ok(csv)
}

fn parse(json: &[u8]) -> Result<PromqlAnswer<'_>, CliError> {
    serde_json::from_slice(json).map_err(|error| malformed(&format!("cannot be read: {error}")))
}

/// Returns the number of rows.
fn write_rows(
    result: &PromqlResult<'_>,
    format: Format,
    zone: &OutputZone,
    mut write: impl FnMut(Vec<u8>) -> Result<(), CliError>,
) -> Result<u64, CliError> {
    let (all, single) = match result {
        PromqlResult::Series(all) => (&all[..], None),
        PromqlResult::Scalar((seconds, text)) => (&[][..], Some(row(&Arc::default(), *seconds, number(text)?))),
        PromqlResult::String((seconds, text)) => {
            (&[][..], Some(row(&Arc::default(), *seconds, Value::Str(text.clone()))))
        }
    };
    let labels: BTreeSet<_> = all.iter().flat_map(|series| series.metric.keys()).collect();
    let is_number = !matches!(result, PromqlResult::String(_));
    let mut printer = Printer::new(
        format,
        Layout::of_samples(labels.into_iter().cloned().collect(), is_number).in_zone(zone.clone()),
    );
    let mut count = 0;
    for rows in all.iter().map(PromqlSeries::rows).chain(single.map(|row| Ok(vec![row]))) {
        let rows = rows?;
        count += rows.len() as u64;
        write(printer.rows(rows)?)?;
    }
    write(printer.end())?;
    Ok(count)
}

impl PromqlSeries<'_> {
    fn rows(&self) -> Result<Vec<ResultRow>, CliError> {
        let tags = self.metric.iter().map(|(key, value)| v1::Tag { key: key.clone(), value: value.clone() }).collect();
        let floats =
            self.value.iter().chain(&self.values).map(|(seconds, text)| Ok(row(&tags, *seconds, number(text)?)));
        let mut rows = floats.collect::<Result<Vec<_>, CliError>>()?;
        let histograms = self.histogram.iter().chain(&self.histograms);
        rows.extend(histograms.map(|(seconds, histogram)| row(&tags, *seconds, Value::Str(histogram.text()))));
        rows.sort_by_key(|row| row.time);
        Ok(rows)
    }
}

impl PromqlHistogram {
    /// Returns it in the form in which promtool prints it.
    fn text(&self) -> String {
        let buckets = self.buckets.iter().map(|(rule, lower, upper, count)| {
            let (open, close) =
                (if matches!(rule, 1 | 3) { '[' } else { '(' }, if matches!(rule, 0 | 3) { ']' } else { ')' });
            format!(", {open}{lower},{upper}{close}:{count}")
        });
        format!("{{count:{}, sum:{}{}}}", self.count, self.sum, String::from_iter(buckets))
    }
}

fn row(tags: &Arc<[v1::Tag]>, seconds: f64, value: Value) -> ResultRow {
    let time = ((seconds * 1e3).round() as i64).saturating_mul(1_000_000);
    ResultRow { time, tags: Arc::clone(tags), values: vec![Some(value)] }
}

fn number(text: &str) -> Result<Value, CliError> {
    text.parse().map(Value::F64).map_err(|_| malformed(&format!("has the value {text:?}, which is not a number")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn csv(kind: &str, result: &str) -> String {
        let json = format!(r#"{{"resultType":"{kind}","result":{result}}}"#);
        let mut out = Vec::new();
        write_rows(&serde_json::from_str(&json).unwrap(), Format::Csv, &OutputZone::UTC, |part| {
            out.extend(part);
            Ok(())
        })
        .unwrap();
        String::from_utf8(out).unwrap().replace("1970-01-01T00:00:", "")
    }

    #[test]
    fn each_type_of_result_becomes_rows() {
        let matrix = r#"[{"metric":{"job":"a"},"values":[[1.001,"1.5"],[2,"+Inf"]]},
                         {"metric":{"value":"b"},"values":[[2,"NaN"]]}]"#;
        assert_eq!(csv("matrix", matrix), "time,job,tag:value,value\n01.001Z,a,,1.5\n02Z,a,,+Inf\n02Z,,b,NaN\n");
        assert_eq!(csv("vector", r#"[{"metric":{},"value":[4,"2"]}]"#), "time,value\n04Z,2.0\n");
        assert_eq!(csv("vector", "[]"), "time,value\n");
        assert_eq!(csv("scalar", r#"[4,"2"]"#), "time,value\n04Z,2.0\n");
        assert_eq!(csv("string", r#"[4,"a\\b"]"#), "time,value\n04Z,a\\b\n");
    }
}
