//! Starts the log of this process. It always goes to stderr, because stdout is for data.

mod limit;
mod recent; // the last lines, for debug bundles
pub(crate) mod spans; // the spans of traces

use std::io::IsTerminal;
use std::sync::Arc;

use clap::ValueEnum;
use meridian_commands::GLOBAL;
use meridian_commands::failure::CliError;
use meridian_env::{Clock, LogLine, ProcessLog, SPAN_TARGET, real};
use parking_lot::Mutex;
use serde_json::json;
use tracing::Subscriber;
use tracing_subscriber::filter::ParseError;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::{EnvFilter, Layer, Registry, reload};

use crate::log::limit::{Limited, WriteNote};
use crate::log::recent::RecentLines;
use crate::log::spans::SpanQueue;

/// Log options of the command line.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct LogArgs {
    /// Filter for the log on stderr, such as `info` or `meridian_client=debug`
    #[arg(long, global = true, help_heading = GLOBAL, env = "RUST_LOG", hide_env_values = true, value_name = "FILTER")]
    log: Option<String>,
    /// Log format: human-readable lines, or one JSON object per line
    #[arg(
        long,
        global = true,
        help_heading = GLOBAL,
        env = "MERIDIAN_LOG_FORMAT",
        hide_env_values = true,
        value_name = "FORMAT",
        default_value = "text"
    )]
    log_format: Format,
}

/// Format of log events.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum Format {
    /// Human-readable lines
    Text,
    /// One JSON object per line, including its spans
    Json,
}

impl LogArgs {
    /// Returns the same options, with `filter` as the default for the log filter.
    pub(crate) fn or(self, filter: &str) -> Self {
        Self { log: Some(self.log.unwrap_or_else(|| filter.to_owned())), ..self }
    }

    /// Returns the arguments that make another process of this binary log in the same way.
    pub(crate) fn arguments(&self) -> impl Iterator<Item = String> {
        let format = self.log_format.to_possible_value().expect("no format is hidden");
        let filter = self.log.iter().map(|filter| format!("--log={filter}"));
        filter.chain([format!("--log-format={}", format.get_name())])
    }

    /// Starts the log. May be called only once.
    pub(crate) fn start(&self) -> Result<RunningLog, CliError> {
        let started_with = self.log.clone().unwrap_or_default();
        let filter = filter_of(&[&started_with]).map_err(|error| {
            let hint = "use a level, or targets with levels: --log info";
            CliError::usage(format!("log filter {started_with:?}: {error}"), hint)
        })?;
        let (filter, reload) = reload::Layer::new(filter);
        let (recent, spans) = (RecentLines::new(real::clock()), SpanQueue::new(real::clock()));
        let lines = lines(self.log_format, std::io::stderr().is_terminal(), (std::io::stderr, real::clock()));
        let subscriber = Registry::default().with(filter).with(lines).with(recent.clone()).with(spans.clone());
        tracing::subscriber::set_global_default(subscriber).expect("the log is started once");
        Ok(RunningLog { started_with, reload, recent, spans })
    }
}

/// The log of this process.
#[derive(Clone, Debug)]
pub(crate) struct RunningLog {
    /// The filter of the command line.
    pub(crate) started_with: String,
    reload: reload::Handle<EnvFilter, Registry>,
    recent: RecentLines,
    pub(crate) spans: SpanQueue,
}

impl ProcessLog for RunningLog {
    fn override_filter(&self, directives: &str) {
        match filter_of(&[&self.started_with, directives]) {
            Ok(filter) => self.reload.reload(filter).expect("the log lives as long as the process"),
            Err(error) => tracing::warn!(%error, "the override of the log filter is ignored"),
        }
    }

    fn recent(&self) -> Vec<LogLine> {
        self.recent.all()
    }
}

/// Makes a filter in which later directives replace earlier ones. The spans of traces always pass.
fn filter_of(directives: &[&str]) -> Result<EnvFilter, ParseError> {
    let given = Vec::from_iter(directives.iter().copied().filter(|text| !text.is_empty())).join(",");
    EnvFilter::try_new(format!("{},{SPAN_TARGET}=info", if given.is_empty() { "error" } else { &given }))
}

fn lines<S, W>(format: Format, colours: bool, (writer, clock): (W, Arc<dyn Clock>)) -> Box<dyn Layer<S> + Send + Sync>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    // A line that cannot be written is lost. Reporting that on the same full disk would panic.
    let lines = tracing_subscriber::fmt::layer().with_writer(writer).log_internal_errors(false);
    let places = Mutex::default();
    match format {
        Format::Text => {
            let tell: WriteNote = |to, event, count| {
                writeln!(to, "{count} more lines like the next one, of {}, were left out", event.target())
            };
            let limited = |inner| Limited { inner, tell, clock, places };
            Box::new(lines.with_ansi(colours).map_event_format(limited))
        }
        Format::Json => {
            let tell: WriteNote = |to, event, count| {
                let message = format!("{count} more lines like the next one were left out");
                let line = json!({ "level": event.level().as_str(), "target": event.target(), "message": message });
                writeln!(to, "{line}")
            };
            let limited = |inner| Limited { inner, tell, clock, places };
            Box::new(lines.json().flatten_event(true).with_current_span(false).map_event_format(limited))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use serde_json::Value;

    use super::*;

    #[derive(Clone, Default)]
    struct Written(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Written {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn logged(format: Format) -> String {
        logged_by(format, || {
            let span = tracing::info_span!("write", database = "db");
            span.in_scope(|| tracing::info!(why = "two\nlines", "refused"));
            tracing::debug!("not asked for");
        })
    }

    fn logged_by(format: Format, program: impl FnOnce()) -> String {
        let written = Written::default();
        let writer = written.clone();
        let to = (move || writer.clone(), real::clock());
        let subscriber = Registry::default().with(EnvFilter::new("info")).with(lines(format, false, to));
        tracing::subscriber::with_default(subscriber, program);
        let bytes = written.0.lock().clone();
        String::from_utf8(bytes).expect("text")
    }

    #[test]
    fn json_is_one_object_a_line_with_the_spans_in_it() {
        let text = logged(Format::Json);
        assert_eq!(text.lines().count(), 1, "{text}");
        let event: Value = serde_json::from_str(&text).expect("JSON");
        assert_eq!(
            (&event["level"], &event["message"], &event["why"]),
            (&"INFO".into(), &"refused".into(), &"two\nlines".into())
        );
        assert_eq!((&event["spans"][0]["name"], &event["spans"][0]["database"]), (&"write".into(), &"db".into()));
    }

    #[test]
    fn text_names_the_spans_before_the_event() {
        let text = logged(Format::Text);
        assert!(text.contains("INFO write{database=\"db\"}") && text.contains("refused"), "{text}");
    }

    #[test]
    fn what_repeats_is_written_sixty_times_a_minute_and_holds_up_nothing_else() {
        let text = logged_by(Format::Text, || {
            (0..10_000).for_each(|_| tracing::warn!("the disk is full"));
            tracing::info!("another line");
        });
        assert_eq!(text.lines().count(), 61, "{text}");
        assert!(text.ends_with("another line\n"), "{text}");
    }
}
