//! The settings of a router, and their defaults.

mod live; // with the overrides that change while it runs

use std::path::PathBuf;
use std::time::Duration;

pub(crate) use self::live::LiveConfig;

/// Settings of a router.
#[derive(Clone, PartialEq, Debug)]
pub struct Config {
    /// Address for HTTP, as `host:port`. Port 0 chooses a free one.
    pub http: String,
    /// Address for gRPC, as `host:port`. Port 0 chooses a free one.
    pub grpc: String,
    /// Address for PostgreSQL's protocol, as `host:port`, if that is served.
    pub postgres: Option<String>,
    /// Most processes that run SQL, each one statement at a time.
    pub sql_workers: usize,
    /// gRPC addresses of some nodes of the cluster, as `host:port`. The router learns the others from them.
    pub nodes: Vec<String>,
    /// Region of this router. Reads with a bound on staleness prefer its replicas, and then the nearest ones.
    pub region: Option<String>,
    /// True if a write to a database or retention policy that does not exist creates it.
    pub auto_create_databases: bool,
    /// Database of Prometheus and OpenTelemetry requests that name none.
    pub prometheus_database: String,
    /// True if headers such as `X-Scope-OrgID` do not name the database of a request.
    pub ignores_tenant_headers: bool,
    /// Largest request of OpenTelemetry over gRPC, after decompression.
    pub otlp_grpc_bytes: u64,
    /// Longest time from the arrival of a write to its answer. Also limits the time to drain requests at shutdown.
    pub request_timeout: Duration,
    /// Longest time of a query, without the waits for its client. A gRPC client or a session may set another.
    pub query_timeout: Duration,
    /// Ceiling for the timeouts that clients set, unless `query_timeout` is longer.
    pub query_timeout_max: Duration,
    /// Time from which a query is in the query log, even if it succeeds.
    pub slow_query_threshold: Duration,
    /// Share of the requests without a `traceparent` that are traced, if the process exports spans.
    pub trace_ratio: f64,
    /// Memory that the queries in all languages may hold together.
    pub query_memory_bytes: u64,
    /// Memory that the router may use. It sizes the cache of series, the budget for clients, and the workers.
    pub memory_limit_bytes: u64,
    /// True if every client needs a token or an admin certificate, even while authentication is off.
    pub refuses_anonymous: bool,
    /// Sites whose pages may send changes without an `Authorization` header, as [`crate::parse_origin`] returns them.
    pub allowed_origins: Vec<String>,
    /// The receivers of alerts.
    pub alerting: AlertingConfig,
    /// Longest time for which rules wait for a late sample, or after an outage for a backlog that does not shrink.
    pub rules_sender_wait: Duration,
}

/// The settings with which a router sends the alerts of rules.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct AlertingConfig {
    /// URLs of Alertmanagers, without a slash at their end. Each gets every alert.
    pub alertmanagers: Vec<String>,
    /// File with `USER:PASSWORD` or a bearer token for them.
    pub credentials: Option<PathBuf>,
    /// File with the CAs of their certificates, in place of those of the system.
    pub ca_cert: Option<PathBuf>,
    /// URL under which people reach the routers, without a slash at its end. May be empty.
    pub external_url: String,
}

impl AlertingConfig {
    /// Returns the page of the console that shows a query in PromQL.
    pub(crate) fn link_to(&self, database: &str, query: &str) -> Option<String> {
        let base = Some(&self.external_url).filter(|url| !url.is_empty())?;
        let parameters = serde_urlencoded::to_string([("db", database), ("lang", "promql"), ("q", query)]).ok()?;
        Some(format!("{base}/ui/#/explore?{parameters}"))
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            http: "127.0.0.1:8086".into(),
            grpc: "127.0.0.1:7171".into(),
            postgres: None,
            sql_workers: 32,
            nodes: Vec::new(),
            region: None,
            auto_create_databases: false,
            prometheus_database: "prometheus".into(),
            ignores_tenant_headers: false,
            otlp_grpc_bytes: 64 << 20,
            request_timeout: Duration::from_secs(10),
            query_timeout: Duration::from_mins(1),
            query_timeout_max: Duration::from_hours(24),
            slow_query_threshold: Duration::from_secs(1),
            trace_ratio: 0.01,
            query_memory_bytes: 512 << 20,
            memory_limit_bytes: 4 << 30,
            refuses_anonymous: false,
            allowed_origins: Vec::new(),
            alerting: AlertingConfig::default(),
            rules_sender_wait: Duration::from_mins(2),
        }
    }
}
