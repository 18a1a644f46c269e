//! Declares routes. A handler can be added only together with its [`Rule`], by which the guard, the answer to a panic
//! and the OpenAPI document all go. A request that has no rule is never served.

use std::sync::Arc;

use axum::http::Method;
use utoipa_axum::router::{OpenApiRouter, UtoipaMethodRouter};

use super::HttpState;
use super::openapi::operations;
use crate::auth::Requirement;
use crate::consistency::RequestKind;

/// Prefix that selects a database for the paths of Prometheus and OpenTelemetry.
pub(super) const DATABASE_PREFIX: &str = "/prometheus/{database}";

/// Handlers with their path, their methods and their description, as `routes!` returns them.
pub(super) type Handlers = UtoipaMethodRouter<Arc<HttpState>>;

/// The treatment of a request before its handler sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Rule {
    pub(super) requirement: Requirement,
    pub(super) errors: ErrorFormat,
    /// `None` if the guard reads neither a staleness bound nor a session token.
    pub(super) consistency: Option<RequestKind>,
    /// True if the answer is wanted most when the catalogue does not answer, so that the wait for that is short.
    pub(super) is_urgent: bool,
    /// True if the request could do harm twice, and `Idempotency-Key` cannot prevent that.
    pub(super) refuses_key: bool,
}

/// The format in which the clients of a route expect a refusal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ErrorFormat {
    /// That of InfluxDB 2, which Meridian's own routes share.
    Json,
    WriteV1,
    WriteV2,
    Influxql,
    Influxdb3,
    Graphql,
    /// A status of gRPC.
    Flight,
    Prometheus,
    RemoteWrite,
    Otlp,
}

/// Routes that are being declared.
#[derive(Default)]
pub(super) struct Routes {
    handlers: OpenApiRouter<Arc<HttpState>>,
    rules: Rules,
}

/// The rules of all routes. Of several that match a request, the first one counts.
#[derive(Default, Debug)]
pub(super) struct Rules {
    all: Vec<Route>,
    /// Those that also hold behind [`DATABASE_PREFIX`].
    prefixed: Vec<Route>,
}

#[derive(Clone, Debug)]
struct Route {
    methods: Vec<Method>,
    pattern: String,
    rule: Rule,
}

impl Rule {
    /// Returns the rule of a route that takes neither a staleness bound nor a session token.
    pub(super) const fn plain(requirement: Requirement, errors: ErrorFormat) -> Self {
        Self { requirement, errors, consistency: None, is_urgent: false, refuses_key: false }
    }

    pub(super) const fn refusing_key(self) -> Self {
        Self { refuses_key: true, ..self }
    }

    /// Returns the rule of a route that takes both.
    pub(super) const fn read(requirement: Requirement, errors: ErrorFormat) -> Self {
        Self { consistency: Some(RequestKind::Read), ..Self::plain(requirement, errors) }
    }

    /// Returns the rule of a route that takes a session token, and is never planned by stale data.
    pub(super) const fn change(requirement: Requirement, errors: ErrorFormat) -> Self {
        Self { consistency: Some(RequestKind::Change), ..Self::plain(requirement, errors) }
    }
}

impl Routes {
    /// Adds a route. Its path and methods are in the attribute of its handler.
    pub(super) fn serve(mut self, mut handlers: Handlers, rule: Rule) -> Self {
        for (pattern, item) in &mut handlers.1.paths {
            let methods: Vec<Method> = operations(item).map(|(method, _)| method).collect();
            self = self.not_found(&methods, pattern, rule);
        }
        Self { handlers: self.handlers.routes(handlers), ..self }
    }

    /// Adds a rule without a handler. A caller that passes it is told that there is no such path.
    pub(super) fn not_found(mut self, methods: &[Method], pattern: &str, rule: Rule) -> Self {
        self.rules.all.push(Route { methods: methods.to_vec(), pattern: pattern.to_owned(), rule });
        self
    }

    /// Adds routes both as they are and behind [`DATABASE_PREFIX`].
    pub(super) fn serve_with_prefix(mut self, Self { handlers, rules }: Self) -> Self {
        self.rules.all.extend_from_slice(&rules.all);
        self.rules.prefixed.extend(rules.all);
        Self { handlers: self.handlers.merge(handlers.clone()).nest(DATABASE_PREFIX, handlers), ..self }
    }

    pub(super) fn into_parts(self) -> (OpenApiRouter<Arc<HttpState>>, Rules) {
        (self.handlers, self.rules)
    }
}

impl Rules {
    /// Returns the rule of a request. Without a route it is unserved, and has the error format of its path.
    pub(super) fn of(&self, method: &Method, path: &str) -> Rule {
        let method = if method == Method::HEAD { &Method::GET } else { method };
        let (routes, path) = match path.strip_prefix(DATABASE_PREFIX.trim_end_matches("{database}")) {
            Some(named) => (&self.prefixed, named.find('/').map_or("", |end| &named[end..])),
            None => (&self.all, path),
        };
        let mut of_path = routes.iter().filter(|route| is_match(&route.pattern, path)).peekable();
        let first = of_path.peek().map_or(Rule::plain(Requirement::Unserved, ErrorFormat::Json), |route| route.rule);
        let unserved = Rule { requirement: Requirement::Unserved, consistency: None, refuses_key: false, ..first };
        of_path.find(|route| route.methods.contains(method)).map_or(unserved, |route| route.rule)
    }
}

/// True if a path fits a pattern, in which `{name}` stands for one segment, and a last `{*name}` for any text.
fn is_match(pattern: &str, path: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('{') else { return pattern == path };
    let (Some((name, end)), Some(path)) = (rest.split_once('}'), path.strip_prefix(start)) else { return false };
    let segment_end = path.find('/').unwrap_or(path.len());
    if name.starts_with('*') { path.ends_with(end) } else { segment_end > 0 && is_match(end, &path[segment_end..]) }
}

#[cfg(test)]
mod tests {
    use meridian_types::Access;

    use super::ErrorFormat::{Json, Prometheus, RemoteWrite, WriteV1};
    use super::Requirement::{Admin, AnyRole, Role, Unserved};

    #[test]
    fn no_route_hides_the_rule_of_another() {
        let rules = crate::http::routes().rules;
        for route in &rules.all {
            route.methods.iter().for_each(|one| assert_eq!(rules.of(one, &route.pattern), route.rule, "{route:?}"));
        }
    }

    #[test]
    fn a_request_without_a_route_is_unserved_in_the_format_of_its_path() {
        let rules = crate::http::routes().rules;
        for (method, path, requirement, errors) in [
            ("HEAD", "/api/v2/buckets/1", AnyRole, Json),
            ("DELETE", "/api/v2/buckets/1", Admin, Json),
            ("GET", "/api/v2/buckets//labels", Unserved, Json),
            ("GET", "/health/", Unserved, Json),
            ("OPTIONS", "/write", Unserved, WriteV1),
            ("POST", "/prometheus/d/write", Unserved, Json),
            ("POST", "/prometheus/d/api/v1/write", Role(Access::Write), RemoteWrite),
            ("GET", "/prometheus/d/api/v1/targets", Unserved, Prometheus),
            ("GET", "/api/v1/label/a/b/values", Role(Access::Read), Prometheus),
        ] {
            let rule = rules.of(&method.parse().unwrap(), path);
            assert_eq!((rule.requirement, rule.errors), (requirement, errors), "{method} {path}");
        }
    }
}
