//! Describes credentials, and the role of each operation as its route declares it. Pure.

use utoipa::openapi::Components;
use utoipa::openapi::path::Operation;
use utoipa::openapi::security::{
    ApiKey, ApiKeyValue, HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme,
};

use crate::auth::Requirement;

pub(super) fn add_schemes(components: &mut Components) {
    for (name, scheme) in schemes() {
        components.add_security_scheme(name, scheme);
    }
}

/// States the role of an operation: for programs in its security requirements, for people in its description.
pub(super) fn add_role(operation: &mut Operation, requirement: Requirement) {
    let role = match requirement {
        Requirement::Nothing | Requirement::Public => {
            operation.security = Some(Vec::new());
            operation.responses.responses.remove("401");
            return;
        }
        Requirement::AnyRole => None,
        Requirement::Role(access) => Some(access.name()),
        Requirement::Backup => Some("backup"),
        Requirement::Monitor | Requirement::Status => Some("monitor"),
        Requirement::Admin | Requirement::Unserved => Some("admin"),
    };
    operation.security = Some(schemes().map(|(name, _)| SecurityRequirement::new(name, role)).into());
    let needs = role.map_or_else(|| "Needs a valid token.".to_owned(), |role| format!("Needs the `{role}` role."));
    let paragraphs: Vec<String> = operation.description.take().into_iter().chain([needs]).collect();
    operation.description = Some(paragraphs.join("\n\n"));
}

fn schemes() -> [(&'static str, SecurityScheme); 3] {
    let in_url = ApiKeyValue::with_description("p", "The token in the URL, as clients of InfluxDB 1 send it.");
    [
        ("bearer", http(HttpAuthScheme::Bearer, "A token of `meridian token create`. The scheme `Token` works too.")),
        ("basic", http(HttpAuthScheme::Basic, "Any user name, and the token as the password.")),
        ("query", SecurityScheme::ApiKey(ApiKey::Query(in_url))),
    ]
}

fn http(scheme: HttpAuthScheme, description: &str) -> SecurityScheme {
    SecurityScheme::Http(HttpBuilder::new().scheme(scheme).description(Some(description)).build())
}
