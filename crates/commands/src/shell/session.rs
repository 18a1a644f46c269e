//! The settings of a shell, the commands that change them, and the way from a statement to its printed answer.

use std::io::{self, IsTerminal as _};
use std::sync::Arc;
use std::time::Duration;

use clap::ValueEnum;
use meridian_client::health;
use meridian_env::{Instant, deadline};
use meridian_proto::v1;
use meridian_tabular::OutputZone;
use meridian_types::{Code, Failure, did_you_mean};

use super::completion::{KnownNames, list_names};
use super::influx::{TimeForm, parse_insert};
use super::pager::ScreenSize;
use super::statements::ShellInput;
use super::{ShellLanguage, chart};
use crate::failure::CliError;
use crate::query::{Format, answer_as_csv, expanded_tables, print_answer, promql_table, tables};
use crate::server::Server;
use crate::terminal::{output, table};
use crate::{db, positive_duration, write};

/// Each command with its arguments, and its description.
pub(super) const COMMANDS: [(&str, &str); 15] = [
    ("\\c DATABASE", "Switch to a database; also USE DATABASE"),
    ("\\l", "List databases"),
    ("\\d [MEASUREMENT]", "List measurements, or the tags and fields of one; also DESCRIBE MEASUREMENT"),
    ("\\sql", "Switch to SQL"),
    ("\\influxql", "Switch to InfluxQL"),
    ("\\flux", "Switch to Flux"),
    ("\\promql", "Switch to PromQL"),
    ("\\format FORMAT", "Print results as table, csv, json or chart"),
    ("\\x [on|off]", "Print tables with a line for each value"),
    ("\\pager [on|off]", "Show tables that do not fit the terminal in a pager"),
    ("\\range DURATION [STEP]", "Evaluate PromQL over the last DURATION; \\range off returns to instant queries"),
    ("\\explain [on|off]", "Show query plans instead of results"),
    ("\\timing [on|off]", "Show how long each statement takes"),
    ("\\?", "Show this help"),
    ("\\q", "Quit; also Ctrl-D"),
];
/// Longest wait for the names that Tab completes, and the age at which they are loaded again.
const NAMES_WAIT_MAX: Duration = Duration::from_secs(1);
const NAMES_AGE_MAX: Duration = Duration::from_secs(30);
/// Steps of a range query for which no step is given.
const STEPS: i64 = 120;
/// Range of a PromQL chart without `\range`.
const CHART_RANGE_NANOS: i64 = 3_600_000_000_000;

/// The form in which results are printed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(super) enum ShellFormat {
    Table,
    Csv,
    Json,
    Chart,
}

/// The state of a shell.
pub(super) struct ShellSession<'a> {
    server: &'a Server,
    database: String,
    pub(super) language: ShellLanguage,
    format: ShellFormat,
    /// Length and step of range queries in PromQL, in nanoseconds.
    range: Option<(i64, i64)>,
    /// Set by `PRECISION`.
    time_form: Option<TimeForm>,
    pub(super) explains: bool,
    shows_timing: bool,
    is_expanded: bool,
    uses_pager: bool,
    /// False if the input is a script, or the output is redirected.
    has_terminal: bool,
    pub(super) screen: ScreenSize,
    /// The last table, if it is too large for the terminal. The caller shows it.
    pub(super) for_pager: Option<String>,
    pub(super) names: Arc<KnownNames>,
    names_expire: Instant,
    pub(super) has_quit: bool,
}

impl<'a> ShellSession<'a> {
    pub(super) fn new(server: &'a Server, language: ShellLanguage, format: ShellFormat, is_interactive: bool) -> Self {
        let (database, range, time_form, explains, names, has_quit) = <_>::default();
        Self {
            server,
            database,
            language,
            format,
            range,
            time_form,
            explains,
            shows_timing: is_interactive,
            is_expanded: false,
            uses_pager: true,
            has_terminal: is_interactive && io::stdout().is_terminal(),
            screen: ScreenSize::USUAL,
            for_pager: None,
            names,
            names_expire: server.env.clock.now(),
            has_quit,
        }
    }

    /// Checks the address and the database. Without one, uses the only one, if there is no other.
    pub(super) async fn connect(&mut self, database: Option<String>) -> Result<(), CliError> {
        match database {
            Some(name) => self.switch_to(&name).await,
            None => {
                if let [only] = &*self.databases().await? {
                    self.database.clone_from(only);
                }
                Ok(())
            }
        }
    }

    pub(super) fn prompt(&self) -> String {
        let separator = if self.database.is_empty() { "" } else { ":" };
        format!("{}{separator}{}> ", self.database.escape_debug(), name_of(self.language))
    }

    /// Loads the names for completion, unless they are recent.
    pub(super) async fn refresh_names(&mut self) -> Result<(), CliError> {
        let clock = &*self.server.env.clock;
        if clock.now() >= self.names_expire {
            self.names_expire = clock.now() + NAMES_AGE_MAX;
            let loading = KnownNames::load(self.server, &self.database, self.databases());
            self.names = Arc::new(deadline(clock, clock.now() + NAMES_WAIT_MAX, loading).await.unwrap_or_default());
        }
        Ok(())
    }

    pub(super) async fn run(&mut self, input: ShellInput<'_>) -> Result<(), CliError> {
        let text = match input {
            ShellInput::Command(line) => return self.command(line).await,
            ShellInput::Statement(text) | ShellInput::Unfinished(text) => text,
            ShellInput::Interrupted(_) => {
                let message = "a command stands inside a statement, so neither was run";
                return Err(CliError::usage(message, "end the statement with ; or put the command before it"));
            }
        };
        let began = self.server.env.clock.now();
        let verb = text.split_whitespace().next().unwrap_or_default().to_ascii_lowercase();
        if matches!(&*verb, "create" | "drop" | "insert") {
            self.names_expire = began;
        }
        self.query(text).await.map_err(|error| match error {
            CliError::Failed { failure, .. } if failure.code == Code::NoDatabase && self.database.is_empty() => {
                CliError::with_help(failure, "choose one with \\c DATABASE or --db; \\l lists them")
            }
            CliError::Failed { failure, .. } if failure.code == Code::BadQuery => {
                CliError::with_help(failure, self.advice(&verb))
            }
            other => other,
        })?;
        if self.shows_timing {
            let line = format!("Time: {:.1} ms\n", (self.server.env.clock.now() - began).as_secs_f64() * 1e3);
            match &mut self.for_pager {
                Some(table) => *table += &line,
                None => output::say(&line),
            }
        }
        Ok(())
    }

    /// Returns the help for an invalid statement that begins with this word.
    fn advice(&self, verb: &str) -> String {
        match (self.language, verb) {
            _ if self.explains => "\\explain is on, which makes no changes: \\explain off turns it off".to_owned(),
            (ShellLanguage::Influxql, "explain") => "type \\explain, and then the statement alone".to_owned(),
            (ShellLanguage::Sql, "show") => "\\d lists the measurements; \\influxql switches to InfluxQL".to_owned(),
            (language, _) => format!("the language is {}; \\? shows how to switch to another", name_of(language)),
        }
    }

    async fn query(&mut self, text: &str) -> Result<(), CliError> {
        let is_chart = self.format == ShellFormat::Chart && !self.explains;
        let range = self.range.or(is_chart.then_some((CHART_RANGE_NANOS, step_of(CHART_RANGE_NANOS))));
        let (range, now) = (range.filter(|_| self.language == ShellLanguage::Promql), self.server.env.clock.wall());
        let request = v1::AskRequest {
            json: self.format == ShellFormat::Json,
            explain: self.explains,
            // The last step falls on the present, so that it has the newest samples.
            start: range.map(|(length, step)| now.saturating_add(-(length - length % step)).nanos()),
            end: range.map(|_| now.nanos()),
            step: range.map_or(0, |(_, step)| step),
            ..self.request(self.language, text)
        };
        if is_chart {
            return self.print_chart(&answer_as_csv(self.server, request).await?);
        }
        let format = match self.format {
            ShellFormat::Table | ShellFormat::Chart => Format::Table,
            ShellFormat::Csv => Format::Csv,
            ShellFormat::Json => Format::Json,
        };
        let has_epochs = self.language == ShellLanguage::Influxql && !self.explains;
        match (format, self.time_form.filter(|_| has_epochs)) {
            (Format::Table, _) if self.language == ShellLanguage::Promql && !self.explains && !self.is_expanded => {
                let (table, notes) = promql_table(self.server, request).await?;
                self.print_table(table).map(|()| output::say(&notes))
            }
            (Format::Table, form) if !self.explains => {
                let csv = answer_as_csv(self.server, request).await?;
                let csv = if has_epochs { form.unwrap_or(TimeForm::Rfc3339).apply(&csv) } else { csv };
                self.print_table(self.tables(&csv))
            }
            (Format::Csv, Some(form)) => output::print(form.apply(&answer_as_csv(self.server, request).await?)),
            (Format::Json, Some(TimeForm::Epoch(..))) => {
                Err(CliError::usage("JSON has its times in RFC 3339", "use PRECISION rfc3339, or \\format csv"))
            }
            _ => print_answer(self.server, request, format, &OutputZone::UTC).await,
        }
    }

    fn tables(&self, csv: &[u8]) -> String {
        let is_one = matches!(self.language, ShellLanguage::Sql | ShellLanguage::Promql);
        if self.is_expanded { expanded_tables(csv, is_one) } else { tables(csv, is_one) }
    }

    fn print_table(&mut self, table: String) -> Result<(), CliError> {
        if self.has_terminal && self.uses_pager && !self.screen.has_room_for(&table) {
            self.for_pager = Some(table);
            return Ok(());
        }
        output::print(table)
    }

    fn print_chart(&mut self, csv: &[u8]) -> Result<(), CliError> {
        let is_colored = io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|set| set.is_empty());
        if let Some(chart) = chart::render(csv, self.screen.columns, is_colored) {
            return output::print(chart);
        }
        output::say("The result has no numbers over time, so it is shown as a table.");
        self.print_table(self.tables(csv))
    }

    fn request(&self, language: ShellLanguage, text: &str) -> v1::AskRequest {
        let (database, language) = (self.database.clone(), v1::Language::from(language).into());
        v1::AskRequest { database, language, text: text.to_owned(), strict: true, ..<_>::default() }
    }

    async fn command(&mut self, line: &str) -> Result<(), CliError> {
        let (word, argument) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        if word.eq_ignore_ascii_case("insert") {
            return self.insert(argument.trim_start()).await;
        }
        let (name, argument) = (word.trim_start_matches('\\').to_ascii_lowercase(), unquoted(argument.trim()));
        match (&*name, argument) {
            ("q" | "quit" | "exit", "") => self.has_quit = true,
            ("?" | "h" | "help", "") => {
                output::print(table::rows(COMMANDS.map(|(usage, meaning)| vec![usage.into(), meaning.into()])))?;
            }
            ("c" | "connect" | "use", name) if !name.is_empty() => self.switch_to(name).await?,
            ("l", "") => output::print(table::rows(self.databases().await?.into_iter().map(|name| vec![name])))?,
            ("d" | "dt" | "describe", name) => self.describe(name).await?,
            ("format", format) => self.format = choice(format, "format")?,
            ("range", range) => self.range = parse_range(range)?,
            ("precision", word) => self.time_form = Some(TimeForm::parse(word)?),
            ("explain", state) => self.explains = switch(state, self.explains, "Explain")?,
            ("x", state) => self.is_expanded = switch(state, self.is_expanded, "Expanded display")?,
            ("pager", state) => self.uses_pager = switch(state, self.uses_pager, "The pager")?,
            ("timing", state) => self.shows_timing = switch(state, self.shows_timing, "Timing")?,
            ("sql" | "influxql" | "flux" | "promql", "") => self.language = choice(&name, "language")?,
            _ => return Err(unknown_command(&name)),
        }
        Ok(())
    }

    async fn insert(&mut self, argument: &str) -> Result<(), CliError> {
        let (database, line) = parse_insert(argument, &self.database);
        if database.is_empty() || database.starts_with('/') {
            return Err(no_database());
        }
        if self.explains {
            return Err(CliError::usage("INSERT has no plan, and was not run", self.advice("insert")));
        }
        self.names_expire = self.server.env.clock.now();
        write::write_line(self.server, &database, line, self.time_form.and_then(TimeForm::precision)).await
    }

    async fn databases(&self) -> Result<Vec<String>, CliError> {
        Ok(db::policies(self.server).await?.1.0.into_keys().collect())
    }

    async fn switch_to(&mut self, name: &str) -> Result<(), CliError> {
        let (_, policies) = db::policies(self.server).await?;
        // `influx` writes a policy as DATABASE.POLICY.
        let with_slash = name.rsplit_once('.').map(|(database, policy)| [database, policy].map(unquoted).join("/"));
        let Some(name) =
            [Some(name), with_slash.as_deref()].into_iter().flatten().find(|name| policies.find(name).is_ok())
        else {
            let hint = did_you_mean(name, policies.0.keys().map(String::as_str));
            let failure = Failure::new(Code::NoDatabase, format!("database {name:?} does not exist{hint}"));
            return Err(CliError::with_help(failure, "\\l and `meridian db list` show the databases that you may use"));
        };
        (self.database, self.names_expire) = (name.to_owned(), self.server.env.clock.now());
        Ok(())
    }

    /// Asks in InfluxQL, which lists metrics as well as measurements.
    async fn describe(&mut self, measurement: &str) -> Result<(), CliError> {
        if self.database.is_empty() {
            return Err(no_database());
        }
        self.names_expire = self.server.env.clock.now();
        let from = format!("FROM \"{}\"", measurement.replace('\\', "\\\\").replace('"', "\\\""));
        let list = async |text: &str| list_names(self.server, self.request(ShellLanguage::Influxql, text)).await;
        if measurement.is_empty() {
            let measurements = list("SHOW MEASUREMENTS").await?;
            return self.print_table(table::render(&[table::text("measurement")], measurements));
        }
        let mut columns = list(&format!("SHOW TAG KEYS {from}")).await?;
        columns.iter_mut().for_each(|tag| tag.push("tag".to_owned()));
        columns.extend(list(&format!("SHOW FIELD KEYS {from}")).await?);
        if columns.is_empty() {
            let known = list("SHOW MEASUREMENTS").await?.concat();
            let hint = did_you_mean(measurement, known.iter().map(String::as_str));
            let failure =
                Failure::new(Code::NoMeasurement, format!("measurement {measurement:?} does not exist{hint}"));
            return Err(CliError::with_help(failure, "\\d lists the measurements"));
        }
        self.print_table(table::render(&["column", "type"].map(table::text), columns))
    }
}

/// Parses `DURATION [STEP]` or `off`.
fn parse_range(text: &str) -> Result<Option<(i64, i64)>, CliError> {
    let invalid = |why: String| CliError::usage(format!("invalid range {text:?}: {why}"), "use \\range 1h 30s, or off");
    let nanos = |text: &str| positive_duration(text).map(|span| span.nanos()).map_err(invalid);
    match Vec::from_iter(text.split_whitespace())[..] {
        ["off"] => Ok(None),
        [length] => nanos(length).map(|length| Some((length, step_of(length)))),
        [length, step] => Ok(Some((nanos(length)?, nanos(step)?))),
        _ => Err(invalid("expected one or two durations".to_owned())),
    }
}

/// Returns a step of whole seconds.
fn step_of(length_nanos: i64) -> i64 {
    (length_nanos / STEPS / 1_000_000_000).max(1) * 1_000_000_000
}

/// Without a word, toggles the setting and says so.
fn switch(word: &str, is_on: bool, setting: &str) -> Result<bool, CliError> {
    match &*word.to_ascii_lowercase() {
        "on" => Ok(true),
        "off" => Ok(false),
        "" => {
            output::say(&format!("{setting} is {}.", if is_on { "off" } else { "on" }));
            Ok(!is_on)
        }
        _ => Err(CliError::usage(format!("invalid value {word:?}"), "use on or off")),
    }
}

fn choice<T: ValueEnum>(word: &str, kind: &str) -> Result<T, CliError> {
    T::from_str(word, true).map_err(|_| {
        let known = Vec::from_iter(T::value_variants().iter().cloned().map(name_of));
        let hint = did_you_mean(word, known.iter().map(String::as_str));
        CliError::usage(format!("unknown {kind} {word:?}{hint}"), format!("use {}", health::list(known, "or")))
    })
}

fn name_of(value: impl ValueEnum) -> String {
    value.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

fn no_database() -> CliError {
    CliError::usage("no database is selected", "choose one with \\c DATABASE; \\l lists them")
}

fn unknown_command(name: &str) -> CliError {
    let (typed, first_word) = (format!("\\{name}"), |usage: &'static str| usage.split(' ').next().unwrap_or(usage));
    if let Some((usage, _)) = COMMANDS.iter().find(|(usage, _)| first_word(usage) == typed) {
        return CliError::usage(format!("wrong arguments for {typed}"), format!("use {usage}"));
    }
    let hint = did_you_mean(name, COMMANDS.iter().map(|(usage, _)| &first_word(usage)[1..]));
    CliError::usage(format!("unknown command {}{hint}", typed.replace(char::is_control, "?")), "\\? lists the commands")
}

fn unquoted(name: &str) -> &str {
    let inner = |quote: char| name.strip_prefix(quote)?.strip_suffix(quote).filter(|inner| !inner.contains(quote));
    inner('"').or_else(|| inner('\'')).unwrap_or(name)
}
