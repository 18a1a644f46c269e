//! `meridian router`: runs a stateless router. Any number of routers can serve one cluster.

use std::path::PathBuf;

use meridian_commands::failure::CliError;
use meridian_commands::terminal::output;
use meridian_env::{Env, is_base_url};
use meridian_router::{AlertingConfig, Config, parse_origin};
use meridian_types::CertificateRole;
use meridian_types::limits::QUERIES_RUNNING_MAX;
use tokio::sync::oneshot;

use crate::log::RunningLog;
use crate::serve::influx;
use crate::serve::security::{self, SecuritySettings};
use crate::serve::settings::{self, Program, Setting, Shape, Values};
use crate::serve::sizing::{self, AUTO};
use crate::serve::telemetry::{self, TelemetrySettings};
use crate::serve::{self, Signals};

/// The settings of a router.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Router;

impl Program for Router {
    const NAME: &'static str = "router";
    const ABOUT: &'static str = "Start a router in front of storage nodes";
    const EXAMPLES: &'static str = "Example: meridian router --nodes 127.0.0.1:7172";
    const SETTINGS: &'static [Setting] = &[
        Setting {
            key: "nodes",
            shape: Shape::Many("HOST:PORT"),
            default: None,
            help: "gRPC addresses of some nodes; the others are discovered from them",
        },
        Setting {
            key: "http",
            shape: Shape::One("HOST:PORT"),
            default: Some("127.0.0.1:8086"),
            help: "Listen address for HTTP",
        },
        Setting {
            key: "grpc",
            shape: Shape::One("HOST:PORT"),
            default: Some("127.0.0.1:7171"),
            help: "Listen address for gRPC",
        },
        Setting {
            key: "postgres",
            shape: Shape::One("HOST:PORT"),
            default: Some(""),
            help: "Listen address for the PostgreSQL protocol, such as 127.0.0.1:7432; disabled if empty",
        },
        Setting {
            key: "region",
            shape: Shape::One("NAME"),
            default: Some(""),
            help: "Preferred region for queries that allow staleness; by default the nearest replicas",
        },
        Setting {
            key: "auto_create_databases",
            shape: Shape::Switch,
            default: Some("false"),
            help: "Create a database or retention policy at its first write",
        },
        Setting {
            key: "prometheus_database",
            shape: Shape::One("NAME"),
            default: Some("prometheus"),
            help: "Database of Prometheus and OpenTelemetry requests that name none",
        },
        Setting {
            key: "ignore_tenant_headers",
            shape: Shape::Switch,
            default: Some("false"),
            help: "Do not take the database of a request from X-Scope-OrgID, THANOS-TENANT or AccountID",
        },
        Setting {
            key: "alertmanager",
            shape: Shape::Many("URL"),
            default: Some(""),
            help: "Alertmanagers, each of which gets every alert of the rules; give all routers the same",
        },
        Setting {
            key: "alertmanager_credentials",
            shape: Shape::One("FILE"),
            default: Some(""),
            help: "File with USER:PASSWORD or a bearer token for the Alertmanagers",
        },
        Setting {
            key: "alertmanager_ca_cert",
            shape: Shape::One("FILE"),
            default: Some(""),
            help: "CAs of the Alertmanagers' certificates, instead of those of the system",
        },
        Setting {
            key: "external_url",
            shape: Shape::One("URL"),
            default: Some(""),
            help: "External URL of the routers, for links in alerts",
        },
        Setting {
            key: "rules_sender_wait",
            shape: Shape::One("SPAN"),
            default: Some("2m"),
            help: "Longest time for which rules wait for a sender that is late",
        },
        Setting {
            key: "otlp_grpc_bytes",
            shape: Shape::One("BYTES"),
            default: Some("64MiB"),
            help: "Largest request of OpenTelemetry over gRPC, after decompression",
        },
        Setting { key: "request_timeout", shape: Shape::One("SPAN"), default: Some("10s"), help: "Write timeout" },
        Setting {
            key: "query_timeout",
            shape: Shape::One("SPAN"),
            default: Some("60s"),
            help: "Query timeout, excluding time spent waiting for the client to read",
        },
        Setting {
            key: "query_timeout_max",
            shape: Shape::One("SPAN"),
            default: Some("1d"),
            help: "Ceiling for the query timeouts that clients set, by statement_timeout or a gRPC deadline",
        },
        telemetry::SLOW_QUERY_THRESHOLD,
        telemetry::QUERY_LOG,
        telemetry::OTLP_TRACES,
        telemetry::OTLP_CREDENTIALS,
        telemetry::TRACE_RATIO,
        sizing::THREADS,
        Setting {
            key: "memory_limit_bytes",
            shape: Shape::One("SIZE"),
            default: Some(AUTO),
            help: "Process memory limit, which sizes budgets and caches; auto uses the machine's or container's",
        },
        Setting {
            key: "query_memory_bytes",
            shape: Shape::One("SIZE"),
            default: Some(AUTO),
            help: "Memory for queries in all languages; beyond it, large ones are queued; auto is 1/8 of the limit",
        },
        Setting {
            key: "sql_workers",
            shape: Shape::One("N"),
            default: Some("32"),
            help: "Maximum SQL worker processes, at most one per 64 MiB of the memory limit; further statements wait",
        },
        security::CERTS,
        Setting {
            key: "public_certs",
            shape: Shape::One("DIR"),
            default: Some(""),
            help: "Folder with the tls.crt and tls.key that clients see, instead of those of --certs",
        },
        security::PLAINTEXT,
        Setting {
            key: "allowed_origins",
            shape: Shape::Many("ORIGIN"),
            default: Some(""),
            help: "Sites whose pages may open WebSockets, and send changes without an Authorization header; * is all",
        },
        security::AUDIT_LOG,
        security::INSECURE_LISTEN,
    ];
}

pub(crate) async fn run(env: Env, mut values: Values, log: RunningLog) -> Result<(), CliError> {
    serve::warn_of_few_files();
    let security = SecuritySettings::take(&mut values, CertificateRole::Router);
    let config = config(&mut values, &security);
    let telemetry = TelemetrySettings::take(&mut values);
    values.finish()?;
    env.spawn(crate::allocator::keep_within(env.clone(), config.memory_limit_bytes));
    let (env, spans) = telemetry.apply(env, log, "meridian-router").await?;
    let env = security.apply(env).await?;
    let nodes = config.nodes.clone();
    let setup = influx::setup(&env).await?;
    let (listens, listening) = oneshot::channel();
    let told = |at: meridian_router::RouterAddresses| {
        let postgres = at.postgres.map(|address| format!(", postgres {address}")).unwrap_or_default();
        output::say(&format!("router listens: http {}, grpc {}{postgres}", at.http, at.grpc));
        listens.send(()).unwrap_or_default();
    };
    let create = async {
        let (Some(setup), Ok(())) = (setup, listening.await) else { return std::future::pending().await };
        match setup.create(&env, nodes).await {
            Ok(()) => std::future::pending().await,
            Err(failure) => failure,
        }
    };
    let signals = Signals::new(&env);
    let ended = tokio::select! {
        biased;
        ended = meridian_router::run(env.clone(), config, told, signals.first()) => ended,
        failure = create => return Err(failure.into()),
        () = signals.second() => return Err(CliError::Interrupted),
    };
    env.audit.flush();
    spans.finish().await;
    ended.map_err(|error| serve::router_ended(Ok(Err(error))).into())
}

/// Builds the configuration of a router. Mistakes are noted in `values`.
fn config(values: &mut Values, security: &SecuritySettings) -> Config {
    let mut listen = |key: &str| values.take_listen(key, security.allows_public());
    let (http, grpc) = (listen("http"), listen("grpc"));
    let has_postgres = values.take("postgres", |address| Ok(!address.is_empty()));
    let postgres = has_postgres.then(|| values.take_listen("postgres", security.allows_public()));
    let is_public = |address: &String| settings::listens(address, security.insecure_listen).is_err();
    let refuses_anonymous = [&http, &grpc].into_iter().chain(&postgres).any(is_public);
    let defaults = sizing::router_defaults(values.take("memory_limit_bytes", sizing::memory_limit));
    Config {
        refuses_anonymous,
        allowed_origins: values.take("allowed_origins", origins),
        alerting: AlertingConfig {
            alertmanagers: values.take("alertmanager", |list| {
                list.split(',').map(str::trim).filter(|url| !url.is_empty()).map(base_url).collect()
            }),
            credentials: values.take("alertmanager_credentials", optional_path),
            ca_cert: values.take("alertmanager_ca_cert", optional_path),
            external_url: values
                .take("external_url", |url| if url.is_empty() { Ok(String::new()) } else { base_url(url) }),
        },
        rules_sender_wait: values.take("rules_sender_wait", settings::span),
        http,
        grpc,
        postgres,
        sql_workers: values.take("sql_workers", |text| {
            let count = text.parse().ok().filter(|count| (1..=QUERIES_RUNNING_MAX).contains(count));
            count.ok_or_else(|| format!("use a number from 1 to {QUERIES_RUNNING_MAX}"))
        }),
        nodes: values.take("nodes", settings::addresses),
        region: values.take("region", |text| Ok((!text.is_empty()).then(|| text.to_owned()))),
        auto_create_databases: values.take("auto_create_databases", settings::switch),
        prometheus_database: values.take("prometheus_database", settings::database),
        ignores_tenant_headers: values.take("ignore_tenant_headers", settings::switch),
        otlp_grpc_bytes: values.take("otlp_grpc_bytes", settings::bytes),
        request_timeout: values.take("request_timeout", settings::span),
        query_timeout: values.take("query_timeout", settings::span),
        query_timeout_max: values.take("query_timeout_max", settings::span),
        slow_query_threshold: values.take(telemetry::SLOW_QUERY_THRESHOLD.key, telemetry::threshold),
        trace_ratio: values.take(telemetry::TRACE_RATIO.key, meridian_types::parse_ratio),
        query_memory_bytes: values
            .take("query_memory_bytes", |text| sizing::bytes_or(text, defaults.query_memory_bytes)),
        ..defaults
    }
}

/// Parses the URL of a server. The error does not repeat it, since it may have a password.
pub(super) fn base_url(url: &str) -> Result<String, String> {
    match url.trim_end_matches('/') {
        url if is_base_url(url) => Ok(url.to_owned()),
        _ => Err("write http://HOST:PORT or https://HOST:PORT, with a path if needed, and without credentials".into()),
    }
}

fn optional_path(text: &str) -> Result<Option<PathBuf>, String> {
    Ok((!text.is_empty()).then(|| text.into()))
}

fn origins(list: &str) -> Result<Vec<String>, String> {
    list.split(',').filter(|origin| !origin.trim().is_empty()).map(parse_origin).collect()
}
