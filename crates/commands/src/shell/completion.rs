//! The names and words that Tab offers.

use std::collections::BTreeSet;

use meridian_proto::v1;

use super::ShellLanguage::{self, Flux, Influxql, Promql, Sql};
use super::session::COMMANDS;
use crate::failure::CliError;
use crate::query::answer_as_csv;
use crate::server::Server;

const SQL_WORDS: &str = "ASOF BETWEEN CASE COLUMNS DELETE DESC DISTINCT EXPLAIN FROM GROUP HAVING INSERT INTERVAL INTO \
    JOIN LIMIT OFFSET ORDER OVER PARTITION SELECT SHOW TABLES UNION VALUES WHERE WITH avg coalesce count date_bin \
    date_trunc first forecast interpolate lag last lead locf max median min now round stddev sum time time_bucket \
    time_bucket_gapfill";
const INFLUXQL_WORDS: &str = "ALTER CARDINALITY CONTINUOUS CREATE DATABASE DATABASES DELETE DESC DROP DURATION FIELD \
    FROM GROUP INTO KEYS LIMIT MEASUREMENT MEASUREMENTS ORDER POLICIES POLICY QUERIES RETENTION SELECT SERIES SHOW TAG \
    VALUES WHERE WITH count cumulative_sum derivative difference distinct fill first last max mean median min \
    moving_average non_negative_derivative now percentile spread stddev sum time top";
const FLUX_WORDS: &str = "_field _measurement _time _value aggregateWindow bucket columns count derivative difference \
    distinct drop every fill filter first from group import keep last limit map max mean median min pivot quantile \
    range sort start stop sum window yield";
const PROMQL_WORDS: &str = "absent avg avg_over_time bottomk changes count count_over_time delta deriv group_left \
    histogram_quantile ignoring increase irate label_replace last_over_time max max_over_time min min_over_time offset \
    predict_linear quantile rate sum sum_over_time topk unless without";

/// The names that were in the cluster when they were last loaded.
#[derive(Default, Debug)]
pub(super) struct KnownNames {
    databases: Vec<String>,
    /// Measurements, and the metrics of Prometheus.
    measurements: BTreeSet<String>,
    /// Tags and fields of all measurements.
    columns: BTreeSet<String>,
    /// The names by which PromQL knows fields.
    field_metrics: BTreeSet<String>,
}

impl KnownNames {
    /// Loads what the caller may see, and leaves out the rest.
    pub(super) async fn load(
        server: &Server,
        database: &str,
        databases: impl Future<Output = Result<Vec<String>, CliError>>,
    ) -> Self {
        let mut names = Self { databases: databases.await.unwrap_or_default(), ..Self::default() };
        let (database, language) = (database.to_owned(), v1::Language::Influxql.into());
        let Some(mut data) = server.data().await.ok().filter(|_| !database.is_empty()) else { return names };
        let schema = server.ask(data.schema(v1::SchemaRequest { database: database.clone(), ..<_>::default() })).await;
        for measurement in schema.map(|reply| reply.into_inner().measurements).unwrap_or_default() {
            let fields = Vec::from_iter(measurement.fields.into_iter().map(|field| field.name));
            let others = fields.iter().filter(|field| *field != "value");
            names.field_metrics.extend(others.map(|field| format!("{}_{field}", measurement.name)));
            names.columns.extend(fields.into_iter().chain(measurement.tags));
        }
        let request = v1::AskRequest { database, language, text: "SHOW MEASUREMENTS".into(), ..<_>::default() };
        names.measurements.extend(list_names(server, request).await.unwrap_or_default().concat());
        names
    }

    /// Returns where the word before the cursor begins, and what can replace it.
    pub(super) fn complete(&self, before_cursor: &str, language: ShellLanguage) -> (usize, Vec<String>) {
        let is_part = |c: char| c.is_alphanumeric() || c == '_' || c == '\\' || c == ':' && language == Promql;
        let earlier = before_cursor.trim_end_matches(is_part);
        let typed = &before_cursor[earlier.len()..];
        let is_quoted = earlier.ends_with(['"', '\'']);
        let last_word = earlier.trim_end_matches(['"', '\'']).split_whitespace().last().unwrap_or_default();
        let matching = |name: &&String| name.to_lowercase().starts_with(&typed.to_lowercase());
        let as_they_are = |names: &mut dyn Iterator<Item = &String>| names.filter(matching).cloned().collect();
        let quoted = |name: &String| if is_quoted { name.clone() } else { quote(name, language) };
        let found: BTreeSet<String> = match &*last_word.to_ascii_lowercase() {
            _ if typed.starts_with('\\') => {
                as_they_are(&mut COMMANDS.map(|(usage, _)| usage.split(' ').next().unwrap_or(usage).to_owned()).iter())
            }
            "\\c" | "use" | "from(bucket:" => as_they_are(&mut self.databases.iter()),
            "\\d" => as_they_are(&mut self.measurements.iter()),
            "\\format" => as_they_are(&mut ["chart", "csv", "json", "table"].map(String::from).iter()),
            "from" | "join" => self.measurements.iter().filter(matching).map(quoted).collect(),
            _ => {
                let metrics = self.field_metrics.iter().filter(|_| language == Promql);
                let names = self.columns.iter().chain(&self.measurements).chain(metrics).filter(matching).map(quoted);
                names.chain(words(typed, language).filter(|_| !is_quoted)).collect()
            }
        };
        (earlier.len(), found.into_iter().collect())
    }
}

/// Runs a listing in InfluxQL, and returns its rows.
pub(super) async fn list_names(server: &Server, request: v1::AskRequest) -> Result<Vec<Vec<String>>, CliError> {
    let answer = answer_as_csv(server, request).await?;
    let records = csv::ReaderBuilder::new().flexible(true).from_reader(&*answer).into_records().flatten();
    // Each row begins with the name and the tags of its series.
    Ok(records.map(|record| record.iter().skip(2).map(str::to_owned).collect()).collect())
}

/// Returns the keywords and functions that begin like this. A keyword takes the case in which it is typed.
fn words(typed: &str, language: ShellLanguage) -> impl Iterator<Item = String> {
    let all = match language {
        Sql => SQL_WORDS,
        Influxql => INFLUXQL_WORDS,
        Flux => FLUX_WORDS,
        Promql => PROMQL_WORDS,
    };
    let in_case = move |word: &str| match matches!(language, Sql | Influxql) {
        true if typed.starts_with(char::is_uppercase) => word.to_uppercase(),
        true => word.to_lowercase(),
        false => word.to_owned(),
    };
    all.split_whitespace().map(in_case).filter(move |word| word.to_lowercase().starts_with(&typed.to_lowercase()))
}

fn quote(name: &str, language: ShellLanguage) -> String {
    let is_plain = |c: char| match language {
        Sql => c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_',
        _ => c.is_ascii_alphanumeric() || c == '_' || c == ':' && language == Promql,
    };
    match language {
        _ if name.chars().all(is_plain) && !name.starts_with(|c: char| c.is_ascii_digit()) => name.to_owned(),
        Sql => format!("\"{}\"", name.replace('"', "\"\"")),
        _ => format!("\"{}\"", name.replace('\\', "\\\\").replace('"', "\\\"")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_offered_where_they_fit_and_quoted_where_they_must_be() {
        let names = KnownNames {
            databases: vec!["west".into()],
            measurements: ["weather".into(), "Web hits".into()].into(),
            columns: ["wind".into()].into(),
            field_metrics: ["weather_wind".into()].into(),
        };
        let offered = |text, language| names.complete(text, language).1;
        assert_eq!(offered("SELECT * FROM we", Sql), ["\"Web hits\"", "weather"]);
        assert_eq!(offered("SELECT * FROM \"We", Influxql), ["Web hits", "weather"]);
        assert_eq!(offered("select wi", Sql), ["wind", "with"]);
        assert_eq!(offered("SEL", Sql), ["SELECT"]);
        assert_eq!(offered("\\c w", Sql), ["west"]);
        assert_eq!(offered("\\fo", Flux), ["\\format"]);
        assert_eq!(names.complete("rate(weather_", Promql), (5, vec!["weather_wind".to_owned()]));
    }
}
