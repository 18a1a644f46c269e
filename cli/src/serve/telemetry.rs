//! The settings for traces and the query log, and the `Telemetry` that a serving process gets from them.

mod export; // sends spans to a collector

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use meridian_commands::failure::CliError;
use meridian_env::{Env, Telemetry, real};
use meridian_types::{parse_duration, parse_ratio};

pub(crate) use self::export::SpanExporter;
use crate::log::RunningLog;
use crate::serve::router::base_url;
use crate::serve::settings::{self, Setting, Shape, Values};

pub(crate) const OTLP_TRACES: Setting = Setting {
    key: "otlp_traces",
    shape: Shape::One("URL"),
    default: Some(""),
    help: "Collector that gets spans by OTLP over HTTP, such as http://127.0.0.1:4318; give all processes the same",
};

pub(crate) const OTLP_CREDENTIALS: Setting = Setting {
    key: "otlp_traces_credentials",
    shape: Shape::One("FILE"),
    default: Some(""),
    help: "File with USER:PASSWORD or a bearer token for that collector",
};

pub(crate) const TRACE_RATIO: Setting = Setting {
    key: "trace_ratio",
    shape: Shape::One("RATIO"),
    default: Some("0.01"),
    help: "Fraction of requests to trace, unless the client's traceparent decides",
};

pub(crate) const SLOW_QUERY_THRESHOLD: Setting = Setting {
    key: "slow_query_threshold",
    shape: Shape::One("SPAN"),
    default: Some("1s"),
    help: "Log queries that take at least this long, besides all failed ones; 0 logs every query",
};

pub(crate) const QUERY_LOG: Setting = Setting {
    key: "query_log",
    shape: Shape::One("FILE"),
    default: Some(""),
    help: "File to which slow and failed queries are also appended, as JSON",
};

/// The destinations of spans and of the query log.
#[derive(Debug)]
pub(crate) struct TelemetrySettings {
    collector: Option<String>,
    credentials: Option<PathBuf>,
    query_log: Option<PathBuf>,
    /// All settings of the process.
    all: Vec<(String, String)>,
}

// The same settings for `meridian dev`. A doc comment would replace the help of the command.
#[derive(Debug, clap::Args)]
pub(crate) struct TelemetryArgs {
    /// Collector that gets spans by OTLP over HTTP, such as http://127.0.0.1:4318
    #[arg(long, value_name = "URL", value_parser = base_url)]
    otlp_traces: Option<String>,
    /// Fraction of requests to trace
    #[arg(long, default_value = "0.01", value_name = "RATIO", value_parser = parse_ratio)]
    pub(crate) trace_ratio: f64,
    /// Log queries that take at least this long; 0 logs every query
    #[arg(long, default_value = "1s", value_name = "SPAN", value_parser = threshold)]
    pub(crate) slow_query_threshold: Duration,
    /// File to which slow and failed queries are also appended, as JSON
    #[arg(long, value_name = "FILE")]
    query_log: Option<PathBuf>,
}

impl TelemetrySettings {
    /// Takes the settings of a node or a router. Mistakes are noted in `values`.
    pub(crate) fn take(values: &mut Values) -> Self {
        let collector = values.take(OTLP_TRACES.key, |url| (!url.is_empty()).then(|| base_url(url)).transpose());
        let credentials = values.take(OTLP_CREDENTIALS.key, settings::optional_path);
        if credentials.is_some() && collector.is_none() {
            values.refuse(OTLP_CREDENTIALS.key, "it needs --otlp-traces");
        }
        Self {
            collector,
            credentials,
            query_log: values.take(QUERY_LOG.key, settings::optional_path),
            all: values.all(),
        }
    }

    /// Returns the environment with the telemetry, and the exporter of its spans, which runs already. `service` names
    /// the process in traces. Fails if a file cannot be used.
    pub(crate) async fn apply(self, env: Env, log: RunningLog, service: &str) -> Result<(Env, SpanExporter), CliError> {
        let open = |file: PathBuf| {
            real::log_file(&file, "query log").map_err(|error| {
                CliError::usage(format!("--query-log {}: {error}", file.display()), "specify a writable file")
            })
        };
        let telemetry = Telemetry {
            query_log: self.query_log.map(open).transpose()?,
            exports_spans: self.collector.is_some(),
            host: real::host_name(),
            settings: self.all.into_iter().chain([("log".to_owned(), log.started_with.clone())]).collect(),
            log: Some(Arc::new(log.clone())),
        };
        let env = Env { telemetry: Arc::new(telemetry), ..env };
        let exporter = match self.collector {
            Some(url) => SpanExporter::start(&env, log.spans, (url, self.credentials), service).await?,
            None => SpanExporter::default(),
        };
        Ok((env, exporter))
    }
}

impl TelemetryArgs {
    pub(crate) fn settings(&self) -> TelemetrySettings {
        let (collector, query_log) = (self.otlp_traces.clone(), self.query_log.clone());
        TelemetrySettings { collector, credentials: None, query_log, all: Vec::new() }
    }

    /// Returns the arguments that give a node in another process these settings.
    pub(crate) fn node_arguments(&self) -> impl Iterator<Item = String> {
        self.otlp_traces.iter().map(|url| format!("--otlp-traces={url}"))
    }

    /// Returns those for a router.
    pub(crate) fn router_arguments(&self) -> Vec<String> {
        let threshold = format!("--slow-query-threshold={}ns", self.slow_query_threshold.as_nanos());
        let file = self.query_log.iter().map(|file| format!("--query-log={}", file.display()));
        self.node_arguments().chain(file).chain([threshold, format!("--trace-ratio={}", self.trace_ratio)]).collect()
    }
}

/// Parses a duration, which may be zero.
pub(crate) fn threshold(text: &str) -> Result<Duration, String> {
    let span = parse_duration(text).map_err(|error| error.to_string())?;
    Ok(Duration::from_nanos(span.nanos().unsigned_abs()))
}
