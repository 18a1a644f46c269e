//! Finds the database that a request of Prometheus or OpenTelemetry names. Does not check that it exists.

use std::sync::Arc;

use axum::extract::{FromRequestParts, RawPathParams};
use axum::http::request::Parts;
use axum::response::Response;
use meridian_types::Failure;

use super::form::REFUSED;
use crate::auth::Caller;
use crate::http::parameters::{KnownParameters, Parameters};
use crate::http::write::bad_request;
use crate::http::{HttpState, guard};
use crate::named_database::{DATABASE_PARAMETERS, NamedDatabase};

/// Start of the paths at which InfluxDB 1 serves remote write and read.
const INFLUXDB_PREFIX: &str = "/api/v1/prom/";

/// The database of a request whose body is a message. Extracting it also checks the other parameters.
#[derive(Debug)]
pub(in crate::http) struct MetricsDatabase(pub(in crate::http) String);

impl FromRequestParts<Arc<HttpState>> for MetricsDatabase {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, router: &Arc<HttpState>) -> Result<Self, Response> {
        let database = database_of_url(router, parts).await.map(Self);
        database.map_err(|failure| {
            guard::refusal(router.rules.of(&parts.method, parts.uri.path()).errors, &parts.headers, failure)
        })
    }
}

pub(super) async fn database_of_url(router: &HttpState, parts: &mut Parts) -> Result<String, Failure> {
    let uri = parts.uri.clone();
    let known = KnownParameters { used: &DATABASE_PARAMETERS, inert: &[], refused: &REFUSED };
    let parameters = Parameters::ignoring_unknown(&uri, known)?;
    let caller: &Arc<Caller> = parts.extensions.get().expect("the guard adds it to each request");
    router.ignored_input.note("prometheus_api", caller, &parameters.ignored);
    let named = parameters.database(&router.config, &parts.headers)?;
    if uri.path().starts_with(INFLUXDB_PREFIX) {
        return named.required("db");
    }
    with_path(router, parts, named).await
}

/// Adds the database of the prefix `/prometheus/NAME`. A request that names none means that of the settings.
pub(super) async fn with_path(
    router: &HttpState,
    parts: &mut Parts,
    mut named: NamedDatabase,
) -> Result<String, Failure> {
    named.add("the path", &path_segment(parts, "database").await?.unwrap_or_default())?;
    Ok(named.name_or(&router.config.prometheus_database))
}

/// Returns the decoded segment of the path that its route calls `name`.
pub(super) async fn path_segment(parts: &mut Parts, name: &str) -> Result<Option<String>, Failure> {
    let segments = RawPathParams::from_request_parts(parts, &()).await;
    let segments = segments.map_err(|error| bad_request(format!("the path is malformed: {error}")))?;
    Ok(segments.iter().find(|(key, _)| *key == name).map(|(_, value)| value.to_owned()))
}
