//! `meridian query`: turns the arguments into a `Select`, and prints the streamed answer to stdout. An answer that
//! breaks off is always an error.

mod conditions;
mod excel;
mod promql;
mod rows;
mod steps;
#[cfg(test)]
mod tests;
mod text;
mod unfulfilled;

use meridian_proto::{ResultRow, v1};
use meridian_tabular::OutputZone;
use meridian_types::{Code, Duration, Failure, TimeError, TimeRange, Timestamp, parse_duration};
use tonic::Streaming;

use crate::failure::CliError;
use crate::query::conditions::{Condition, conditions as read_conditions};
use crate::query::rows::{Layout, Printer};
use crate::query::steps::Steps;
use crate::query::unfulfilled::unfulfilled;
use crate::server::{Server, about_database};
use crate::terminal::output::{self, counted};

pub(crate) use conditions::{All, matchers, written};
pub(crate) use rows::Format;
pub(crate) use text::{answer_as_csv, expanded_tables, print_answer, promql_table, tables};

const USAGE: &str = "\
meridian query [OPTIONS] --db <DB> <MEASUREMENT>
       meridian query [OPTIONS] --db <DB> --sql <TEXT>
       meridian query [OPTIONS] --flux <TEXT>
       meridian query [OPTIONS] --db <DB> --influxql <TEXT>
       meridian query [OPTIONS] --db <DB> --promql <TEXT>";

/// Raw points, or aggregates of them, of one measurement.
#[derive(Debug, clap::Args)]
#[command(after_help = AFTER_HELP, override_usage = USAGE)]
#[command(group(clap::ArgGroup::new("computed").args(["aggregates", "function", "promql"]).multiple(true)))]
pub struct Args {
    /// Measurement to query; names are case-sensitive
    #[arg(required_unless_present_any = ["sql", "flux", "influxql", "promql"])]
    measurement: Option<String>,
    /// The database; Flux names its own
    #[arg(long, required_unless_present = "flux")]
    db: Option<String>,
    #[command(flatten)]
    text: Text,
    /// Fields to show; all by default
    #[arg(long, value_name = "FIELD,…", value_delimiter = ',')]
    fields: Vec<String>,
    /// A condition on a tag, or on the value of a field, or several joined by `and`; all must hold
    #[arg(long = "where", value_name = "CONDITION", value_parser = read_conditions)]
    conditions: Vec<All<Condition>>,
    #[command(flatten)]
    span: Span,
    #[command(flatten)]
    windows: Windows,
    #[command(flatten)]
    steps: Steps,
    /// Latest first
    #[arg(long)]
    desc: bool,
    #[command(flatten)]
    limits: RowLimits,
    /// Allow reads from nearby replicas that lag by at most this duration, such as 5s [default: leaders only]
    #[arg(long, value_name = "SPAN", allow_hyphen_values = true, value_parser = parse_duration)]
    max_staleness: Option<Duration>,
    /// Format of the rows
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
}

/// Arguments that a query as text has no use for.
const SELECT_ARGUMENTS: [&str; 17] = [
    "measurement",
    "fields",
    "conditions",
    "aggregates",
    "with_empty",
    "offset",
    "group_by",
    "function",
    "period",
    "ahead",
    "top",
    "bottom",
    "quantile",
    "count_values",
    "desc",
    "group_limit",
    "limit",
];
/// Arguments that SQL, Flux and InfluxQL have in their text.
const TIME_ARGUMENTS: [&str; 4] = ["start", "end", "every", "time_zone"];

/// A query as text, in place of the other arguments.
#[derive(Debug, clap::Args)]
struct Text {
    /// A statement in SQL, instead of a measurement
    #[arg(long, value_name = "TEXT", conflicts_with_all = SELECT_ARGUMENTS, conflicts_with_all = TIME_ARGUMENTS)]
    #[arg(allow_hyphen_values = true, conflicts_with_all = ["flux", "influxql", "promql"])]
    sql: Option<String>,
    /// A query in Flux, instead of a measurement
    #[arg(long, value_name = "TEXT", conflicts_with_all = SELECT_ARGUMENTS, conflicts_with_all = TIME_ARGUMENTS)]
    #[arg(conflicts_with = "influxql")]
    flux: Option<String>,
    /// Statements in InfluxQL, instead of a measurement
    #[arg(long, value_name = "TEXT", conflicts_with_all = SELECT_ARGUMENTS, conflicts_with_all = TIME_ARGUMENTS)]
    influxql: Option<String>,
    /// A query in PromQL, instead of a measurement; --start and --every make it a range query
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    #[arg(conflicts_with_all = SELECT_ARGUMENTS, conflicts_with_all = ["flux", "influxql"])]
    promql: Option<String>,
    /// Show the query plan instead of the result; for --sql, --flux, --influxql and --promql
    #[arg(long, conflicts_with = "measurement")]
    explain: bool,
}

/// The time range of a query.
#[derive(Debug, clap::Args)]
struct Span {
    /// Start of the range (inclusive): 2026-01-31T12:00:00Z, 2026-01-31, 1700000000s, or -1h for an hour ago
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    start: Option<String>,
    /// End of the range (exclusive; inclusive for --promql)
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    end: Option<String>,
}

/// Aggregates, windows and groups.
#[derive(Debug, clap::Args)]
struct Windows {
    /// Aggregates to compute for each field
    #[arg(long = "agg", value_name = "AGG,…", value_delimiter = ',', value_enum)]
    aggregates: Vec<Aggregate>,
    /// Window length, such as 10m, 1d or 1mo; by default one window covers the whole range
    #[arg(long, value_name = "SPAN", requires = "computed", value_parser = parse_every)]
    every: Option<WindowLength>,
    /// Time zone of --start and --end, of windows and of shown times, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "NAME", allow_hyphen_values = true)]
    time_zone: Option<String>,
    /// Include empty windows; requires --start
    #[arg(long, requires = "every", requires = "start")]
    with_empty: bool,
    /// Window offset from midnight UTC, such as -9h for days in Seoul
    #[arg(
        long,
        value_name = "SPAN",
        requires = "every",
        default_value = "0",
        allow_hyphen_values = true,
        value_parser = parse_offset
    )]
    offset: i64,
    /// Tags to group by; each group is aggregated separately
    #[arg(long, value_name = "TAG,…", value_delimiter = ',')]
    group_by: Vec<String>,
}

/// Limits on the rows of an answer.
#[derive(Debug, clap::Args)]
struct RowLimits {
    /// Maximum rows per group, or in total if there are no groups
    #[arg(long, value_name = "ROWS")]
    group_limit: Option<u64>,
    /// Maximum rows in total
    #[arg(long, value_name = "ROWS")]
    limit: Option<u64>,
}

/// Length of windows.
#[derive(Clone, Copy, Debug)]
enum WindowLength {
    Nanos(i64),
    Months(u32),
}

/// Parses a duration, or whole months or years.
fn parse_every(text: &str) -> Result<WindowLength, String> {
    for (unit, months) in [("mo", 1), ("y", 12)] {
        if let Some(count) = text.strip_suffix(unit).and_then(|count| count.parse::<u32>().ok()) {
            let months = count.checked_mul(months).filter(|months| *months > 0);
            return months.map(WindowLength::Months).ok_or_else(|| "a window must be longer than 0s".to_owned());
        }
    }
    crate::positive_duration(text).map(|span| WindowLength::Nanos(span.nanos())).map_err(|error| error.to_string())
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Aggregate {
    Count,
    Sum,
    Min,
    Max,
    Mean,
    First,
    Last,
}

const AFTER_HELP: &str = "\
Conditions on tags: host=a, host!=a, host=~a.*, host!~a.* (a regex matches the whole value; a tag
that is missing is empty). Conditions on values of fields: usage>90, usage>=90, usage<90, usage<=90,
up==true, state<>idle (a row that has no value of the field is left out). Several are joined by
`and`. Spaces around names and values are ignored; a value with operators, `and` or `or` in it, or
text that looks like a number, must be in double quotes: 'city=\"Rio and Rome\"'. Put conditions in
single quotes, so that the shell leaves them alone.

Ranges include their start and exclude their end. Windows are labelled by their start; empty ones
are left out.

With --function, rows are steps in time: the starts of the windows, up to now if no --end is given.
Each step covers the preceding --period, up to its own time. Functions behave as in PromQL; newest
is a plain selector, deriv the slope of a line through the values. --agg combines a group's results
into one row; see also --top, --bottom, --quantile and --count-values.

--promql is evaluated at --end, or now. With --start and --every, it is evaluated at each step from
--start up to and including that time. There is one row for each series and step.

Columns are time, tags, values. There is no time where one window has no start. A value that is
missing is empty, and null in json. Non-finite floats are NaN, +Inf and -Inf, in json as strings. A
tag with the name of a value or `time` is shown as tag:NAME, and a field named `time` as field:time.
  table      human-readable, in pages of 1,000 rows
  json       one object per line, exact numbers
  csv        with a header; tags are those of the first 10,000 rows, a later one is an error
  excel-csv  the same with a byte order mark, and ' before text that could run as a formula

Examples:
  meridian query cpu --db metrics --start -1h --where host=a
  meridian query cpu --db metrics --start -1h --where 'usage > 90 and host != a'
  meridian query cpu --db metrics --start -1d --every 1h --agg mean,max --group-by host
  meridian query cpu --db metrics --group-by host --desc --group-limit 1
  meridian query cpu --db metrics --agg count --format json
  meridian query cpu --db metrics --start -1h --max-staleness 5s --server r1:7171,r2:7171
  meridian query cpu --db metrics --start 2026-01-01 --every 1mo --time-zone Asia/Seoul --agg sum
  meridian query http --db metrics --start -1h --every 1m --function rate --period 5m --agg sum
  meridian query --db metrics --sql 'SELECT host, avg(usage) FROM cpu GROUP BY host'
  meridian query --flux 'from(bucket: \"metrics\") |> range(start: -1h) |> count()'
  meridian query --db metrics --influxql 'SELECT mean(usage) FROM cpu GROUP BY host'
  meridian query --db prometheus --promql 'sum by (job) (rate(http_requests_total[5m]))'";

/// Runs the command.
pub(crate) async fn run(args: Args, server: &Server) -> Result<(), CliError> {
    let flags = args.measurement.as_deref().and_then(language_flags);
    run_query(args, server).await.map_err(|error| match (error, flags) {
        (CliError::Failed { failure, .. }, Some(flags)) if failure.code == Code::NoMeasurement => {
            let failure = Failure::new(failure.code, "expected the name of a measurement, but this looks like a query");
            CliError::with_help(failure, format!("put {flags} before the query"))
        }
        (error, _) => error,
    })
}

/// Returns the flags for a query that is given in place of a measurement.
fn language_flags(measurement: &str) -> Option<&'static str> {
    let verb = measurement.split_whitespace().next()?.to_ascii_lowercase();
    match &*verb {
        "select" | "show" | "with" | "explain" if measurement.contains(' ') => Some("--sql or --influxql"),
        _ if measurement.contains("|>") => Some("--flux"),
        _ => measurement.contains(['(', '{']).then_some("--promql"),
    }
}

async fn run_query(args: Args, server: &Server) -> Result<(), CliError> {
    args.check_combinations()?;
    let format = args.format;
    let db = args.db.clone().unwrap_or_default();
    let zone = args.windows.time_zone.as_deref().map_or(Ok(OutputZone::UTC), str::parse);
    let zone = zone.map_err(|message| Failure::new(Code::BadQuery, message))?;
    if let Some(request) = args.ask_request(server.env.clock.wall(), &zone)? {
        return print_answer(server, request, format, &zone).await;
    }
    let select = args.select(server.env.clock.wall(), &zone)?;
    let layout = Layout::of(&select).in_zone(zone);
    let mut data = server.data().await?;
    let conditions = v1::CountRequest {
        database: select.database.clone(),
        measurement: select.measurement.clone(),
        matchers: select.matchers.clone(),
        max_staleness: select.max_staleness,
        ..Default::default()
    };
    let stream = server.ask(data.query(server.timed(select))).await.map_err(|failure| about_database(failure, &db))?;
    let mut answer = Answer { stream: stream.into_inner(), server, rows: 0 };
    let mut part = answer.part(&db).await?;
    let header = part.header.take().ok_or_else(|| malformed("does not begin with its header"))?;
    let mut printer = Printer::new(format, layout.with(header));
    let end = loop {
        let (rows, end) = answer.rows(part)?;
        output::print(printer.rows(rows)?)?;
        if let Some(end) = end {
            break end;
        }
        part = answer.part(&db).await?;
    };
    output::print(printer.end())?;
    output::say(&counted(answer.rows, "row"));
    say_staleness(end.staleness);
    if answer.rows == 0 && !conditions.matchers.is_empty() {
        output::say(&unfulfilled(server, data, conditions).await);
    }
    Ok(())
}

/// Reports the staleness of an answer to a query with a bound.
fn say_staleness(nanos: Option<i64>) {
    if let Some(nanos) = nanos {
        output::say(&format!("staleness: {}ms", nanos.unsigned_abs().div_ceil(1_000_000)));
    }
}

/// An answer that is still being received.
struct Answer<'a> {
    stream: Streaming<v1::QueryReply>,
    server: &'a Server,
    /// Rows received so far.
    rows: u64,
}

impl Answer<'_> {
    async fn part(&mut self, db: &str) -> Result<v1::QueryReply, CliError> {
        let next = self.server.ask(self.stream.message()).await.map_err(|failure| self.broken(failure, db))?;
        let cut = || Failure::new(Code::Unreachable, "the response was truncated");
        next.ok_or_else(|| self.broken(cut(), db))
    }

    /// Returns the rows of a part, and the end if it is the last part.
    fn rows(&mut self, part: v1::QueryReply) -> Result<(Vec<ResultRow>, Option<v1::QueryEnd>), CliError> {
        if part.header.is_some() {
            return Err(malformed("has two headers"));
        }
        let rows = part.rows.unwrap_or_default().into_rows();
        let rows = rows.map_err(|error| malformed(&format!("cannot be read: {error}")))?;
        self.rows += rows.len() as u64;
        match part.end {
            Some(end) if end.rows != self.rows => {
                Err(malformed(&format!("has {} rows and its end says {}", self.rows, end.rows)))
            }
            end => Ok((rows, end)),
        }
    }

    /// Makes the error for an answer that broke off. It says that the rows printed before are not the whole answer.
    fn broken(&self, mut failure: Failure, db: &str) -> CliError {
        if self.rows > 0 {
            failure.message += &format!("; the {} before it are not the whole answer", counted(self.rows, "row"));
        }
        about_database(failure, db)
    }
}

/// Makes the error for an answer that violates the protocol.
fn malformed(what: &str) -> CliError {
    Failure::new(Code::Internal, format!("the answer {what}")).into()
}

impl Text {
    /// Returns the language and the text, if there is one.
    fn query(&self) -> Option<(v1::Language, String)> {
        let flux = self.flux.clone().map(|text| (v1::Language::Flux, text));
        flux.or_else(|| self.influxql.clone().map(|text| (v1::Language::Influxql, text)))
            .or_else(|| self.sql.clone().map(|text| (v1::Language::Sql, text)))
            .or_else(|| self.promql.clone().map(|text| (v1::Language::Promql, text)))
    }
}

impl Args {
    /// Names the flags that would have no effect, where that depends on values.
    fn check_combinations(&self) -> Result<(), CliError> {
        if let (Some(db), Some(flux)) = (&self.db, &self.text.flux)
            && !flux.contains(&format!("\"{db}"))
        {
            output::say(&format!("warning: --db {db} has no effect on a Flux query, which names its own bucket"));
        }
        if self.text.explain && self.format != Format::Table {
            output::say("warning: --explain prints plain text, whatever --format says");
        }
        self.steps.check_ahead()
    }

    /// Returns the request for a query as text, if there is one.
    fn ask_request(&self, now: Timestamp, zone: &OutputZone) -> Result<Option<v1::AskRequest>, CliError> {
        let Some((language, text)) = self.text.query() else { return Ok(None) };
        let step = match (&self.span.start, self.windows.every) {
            (None, None) => 0,
            (Some(_), Some(WindowLength::Nanos(nanos))) => nanos,
            (_, Some(WindowLength::Months(_))) => {
                return Err(CliError::usage("--every cannot be months or years in PromQL", "use days, such as 30d"));
            }
            _ => {
                let help = "give both, as in --start -1h --every 1m; --end alone sets the time of an instant query";
                return Err(CliError::usage("a range query in PromQL needs --start and --every", help));
            }
        };
        let start = optional_time(self.span.start.as_deref(), now, zone)?;
        // Both ends of a range go by one clock.
        let end = optional_time(self.span.end.as_deref(), now, zone)?.or(start.map(|_| now));
        Ok(Some(v1::AskRequest {
            database: self.db.clone().unwrap_or_default(),
            language: language.into(),
            text,
            json: self.format == Format::Json,
            explain: self.text.explain,
            strict: true,
            start: start.map(Timestamp::nanos),
            end: end.map(Timestamp::nanos),
            step,
            max_staleness: self.max_staleness.map(Duration::nanos),
            ..Default::default()
        }))
    }

    fn select(self, now: Timestamp, zone: &OutputZone) -> Result<v1::Select, CliError> {
        let aggregate = |a: Aggregate| match a {
            Aggregate::Count => v1::Aggregate::Count,
            Aggregate::Sum => v1::Aggregate::Sum,
            Aggregate::Min => v1::Aggregate::Min,
            Aggregate::Max => v1::Aggregate::Max,
            Aggregate::Mean => v1::Aggregate::Mean,
            Aggregate::First => v1::Aggregate::First,
            Aggregate::Last => v1::Aggregate::Last,
        };
        let (mut matchers, mut conditions) = (Vec::new(), Vec::new());
        for condition in self.conditions.into_iter().flat_map(|all| all.0) {
            match condition {
                Condition::Tag(matcher) => matchers.push(matcher),
                Condition::Field(condition) => conditions.push(condition),
            }
        }
        let (every, every_months) = match self.windows.every {
            Some(WindowLength::Nanos(nanos)) => (nanos, 0),
            Some(WindowLength::Months(months)) => (0, months),
            None => (0, 0),
        };
        let mut range = self.span.range(now, zone)?;
        let steps = self.steps.steps();
        if (self.windows.with_empty || steps.is_some()) && self.span.end.is_none() {
            range = range.and_then(|range| TimeRange::new(range.start(), now).ok());
        }
        Ok(v1::Select {
            database: self.db.unwrap_or_default(),
            measurement: self.measurement.unwrap_or_default(),
            fields: self.fields,
            range: range.map(Into::into),
            matchers,
            every,
            every_months,
            time_zone: self.windows.time_zone.filter(|_| self.windows.every.is_some()).unwrap_or_default(),
            with_empty: self.windows.with_empty,
            // Moving windows by a multiple of their length changes nothing, so the offset is reduced to less than one
            // window.
            offset: if every > 0 { self.windows.offset.rem_euclid(every) } else { self.windows.offset },
            aggregates: self.windows.aggregates.into_iter().map(|a| aggregate(a).into()).collect(),
            group_by: self.windows.group_by,
            descending: self.desc,
            group_limit: self.limits.group_limit,
            limit: self.limits.limit,
            conditions,
            steps,
            max_staleness: self.max_staleness.map(Duration::nanos),
            ..Default::default()
        })
    }
}

/// Parses a duration, negative with a leading `-`, into nanoseconds.
fn parse_offset(text: &str) -> Result<i64, TimeError> {
    match text.strip_prefix('-') {
        Some(span) => parse_duration(span).map(|span| -span.nanos()),
        None => parse_duration(text).map(Duration::nanos),
    }
}

impl Span {
    /// Returns the range in data time; `None` if neither end is given.
    fn range(&self, now: Timestamp, zone: &OutputZone) -> Result<Option<TimeRange>, CliError> {
        if self.start.is_none() && self.end.is_none() {
            return Ok(None);
        }
        range_in(self.start.as_deref(), self.end.as_deref(), now, zone).map(Some)
    }
}

/// Reads `--start` and `--end`. The range is open at an end that is not given.
pub(crate) fn range(start: Option<&str>, end: Option<&str>, now: Timestamp) -> Result<TimeRange, CliError> {
    range_in(start, end, now, &OutputZone::UTC)
}

/// Like [`range`], for a command with `--time-zone`.
pub(crate) fn range_in(
    start: Option<&str>,
    end: Option<&str>,
    now: Timestamp,
    zone: &OutputZone,
) -> Result<TimeRange, CliError> {
    let start = optional_time(start, now, zone)?.unwrap_or(Timestamp::MIN);
    let end = optional_time(end, now, zone)?.unwrap_or(Timestamp::END);
    TimeRange::new(start, end).map_err(bad_time)
}

fn optional_time(text: Option<&str>, now: Timestamp, zone: &OutputZone) -> Result<Option<Timestamp>, CliError> {
    text.map(|text| zone.parse_time(text, now)).transpose().map_err(bad_time)
}

fn bad_time(error: TimeError) -> CliError {
    let help = "--start and --end take 2026-01-31T12:00:00Z, 2026-01-31, 1700000000s, -1h or now";
    CliError::usage(error.to_string(), help)
}
