//! The role that each route and each method requires. One that is missing here is never served. Pure.

use axum::http::Method;
use meridian_types::Access;

use self::Requirement::{Admin, AnyRole, Nothing, Public, Role, Unserved};

/// The least that a caller must have. Look-ups of databases demand more.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Requirement {
    /// Neither TLS nor a token, so that probes work. The answer must not name a database.
    Nothing,
    /// No token, but TLS if the router requires it, so that nobody signs in on a page that came as plaintext.
    Public,
    /// A valid token.
    AnyRole,
    /// This role on some database.
    Role(Access),
    /// An admin token or certificate.
    Admin,
    /// Like `Admin`, for a request that is refused anyway, and so need not wait for the catalogue.
    Unserved,
}

impl Requirement {
    /// True if such a request by HTTP counts as a change, which a browser may not send for another site.
    pub(super) fn is_change(self) -> bool {
        matches!(self, Admin | Role(Access::Write | Access::Delete))
    }
}

/// The APIs of Prometheus and OpenTelemetry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MetricsApi {
    RemoteWrite,
    Otlp,
    /// Queries, lists and remote read.
    Read,
    /// A part of Prometheus' API that is not served.
    Other,
}

impl MetricsApi {
    /// Returns the API of a path, with or without the prefix `/prometheus/NAME`.
    pub(crate) fn of_path(path: &str) -> Option<Self> {
        let path = match path.strip_prefix("/prometheus/") {
            Some(named) => named.split_once('/')?.1,
            None => path.strip_prefix('/')?,
        };
        let Some(name) = path.strip_prefix("api/v1/") else { return (path == "v1/metrics").then_some(Self::Otlp) };
        Some(match name {
            "write" | "prom/write" => Self::RemoteWrite,
            "otlp/v1/metrics" => Self::Otlp,
            "query" | "query_range" | "query_exemplars" | "format_query" | "read" | "prom/read" => Self::Read,
            "series" | "labels" | "metadata" | "rules" | "alerts" | "status/buildinfo" => Self::Read,
            _ if name.starts_with("label/") && name.ends_with("/values") => Self::Read,
            _ => Self::Other,
        })
    }
}

/// Returns the requirement of an HTTP route.
pub(crate) fn of_route(method: &Method, path: &str) -> Option<Requirement> {
    if let Some(api) = MetricsApi::of_path(path) {
        return match (method.as_str(), api) {
            ("POST", MetricsApi::RemoteWrite | MetricsApi::Otlp) => Some(Role(Access::Write)),
            ("GET" | "HEAD" | "POST", MetricsApi::Read) => Some(Role(Access::Read)),
            _ => None,
        };
    }
    let route =
        match path.strip_prefix("/api/v2/buckets/").map(|rest| rest.split_at(rest.find('/').unwrap_or(rest.len()))) {
            Some((id, "")) if !id.is_empty() => "/api/v2/buckets/{id}",
            Some((id, "/labels")) if !id.is_empty() => "/api/v2/buckets/{id}/labels",
            _ => path,
        };
    Some(match (method.as_str(), route) {
        ("GET" | "HEAD", "/health" | "/ready" | "/ping" | "/metrics") => Nothing,
        ("GET" | "HEAD", "/" | "/ui" | "/api/openapi.json") => Public,
        ("GET" | "HEAD", _) if path.starts_with("/ui/") => Public,
        ("GET" | "HEAD", "/api/status") => Admin,
        ("GET" | "HEAD", "/api/databases") => AnyRole,
        ("GET" | "HEAD", "/api/cardinality" | "/api/changes") => Role(Access::Read),
        ("GET" | "HEAD" | "POST", "/query") => AnyRole,
        ("GET" | "HEAD", "/api/v2/orgs" | "/api/v2/buckets" | "/api/v2/buckets/{id}") => AnyRole,
        ("GET" | "HEAD", "/api/v2/buckets/{id}/labels") => AnyRole,
        ("POST", "/write" | "/api/v2/write") => Role(Access::Write),
        ("POST", "/api/v2/query") => Role(Access::Read),
        ("POST", "/api/v2/delete") => Role(Access::Delete),
        ("POST", "/api/v2/buckets") | ("PATCH" | "DELETE", "/api/v2/buckets/{id}") => Admin,
        _ => return None,
    })
}

/// Returns the requirement of a gRPC method.
pub(crate) fn of_method(path: &str) -> Option<Requirement> {
    Some(match path.rsplit_once('/')? {
        ("/grpc.health.v1.Health", _) => Nothing,
        ("/grpc.reflection.v1.ServerReflection" | "/grpc.reflection.v1alpha.ServerReflection", _) => AnyRole,
        ("/opentelemetry.proto.collector.metrics.v1.MetricsService", "Export") => Role(Access::Write),
        ("/meridian.v1.Data", "Write" | "WriteFrames") => Role(Access::Write),
        ("/meridian.v1.Data", "Query" | "Schema" | "Changes") => Role(Access::Read),
        ("/meridian.v1.Data", "Delete") => Role(Access::Delete),
        ("/meridian.v1.Data", "Ask" | "Count") | ("/meridian.v1.Admin", "ListDatabases") => AnyRole,
        ("/meridian.v1.Backups", "StepRecovery") => Unserved,
        ("/meridian.v1.Backups", _) => Admin,
        ("/meridian.v1.Admin", method) => match method {
            "CreateDatabase" | "AlterDatabase" | "DropDatabase" | "ChangePolicy" | "SetLimits" => Admin,
            "CreateToken" | "RevokeToken" | "ListTokens" | "SetAuthentication" | "AuthenticationStatus" => Admin,
            "ClusterStatus" | "RaiseVersion" | "TransferLeader" | "DrainNode" | "RemoveNodes" | "ConfirmTime" => Admin,
            "MoveReplica" | "StepMove" | "PlanMoves" | "ListMoves" | "ExplainShard" => Admin,
            "ApplyPlacement" | "DropPlacement" | "ListPlacements" | "WithdrawBorder" => Admin,
            // Only nodes serve these.
            "NodeStatus" | "InitCluster" | "InitWithToken" | "Join" | "Checksum" | "CountSeries" => Unserved,
            "CatalogueVersion" | "RegisterFields" | "DropMeasurement" | "ReplaceReplica" => Unserved,
            "ConfirmFence" | "ConfirmDropped" | "ConfirmFormed" => Unserved,
            _ => return None,
        },
        _ => return None,
    })
}
