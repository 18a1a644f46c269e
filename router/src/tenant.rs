//! The headers by which clients of Mimir, Cortex, Thanos and VictoriaMetrics name a tenant. A tenant is the database of
//! its name. Pure, and checks no role.

use axum::http::HeaderMap;
use meridian_types::{Code, Failure, split_policy};

use crate::clip::clip;
use crate::config::Config;

const TENANT_HEADERS: [&str; 3] = ["X-Scope-OrgID", "THANOS-TENANT", ACCOUNT];
/// A tenant of VictoriaMetrics is `ACCOUNT`, or `ACCOUNT:PROJECT`.
const ACCOUNT: &str = "AccountID";
const PROJECT: &str = "ProjectID";
/// The names that these products use where there is only one tenant.
const NO_TENANT: [&str; 5] = ["", "anonymous", "fake", "0", "default-tenant"];

/// Returns the database of a request for metrics. `named` is the one that it names in another way, as by its path.
pub(crate) fn database_of(config: &Config, headers: &HeaderMap, mut named: Option<String>) -> Result<String, Failure> {
    let tenants = if config.ignores_tenant_headers { Vec::new() } else { tenants(headers)? };
    for (header, tenant) in tenants.into_iter().filter(|(_, tenant)| !NO_TENANT.contains(&&**tenant)) {
        let shown = clip(&tenant, 100);
        if tenant.contains('|') {
            return Err(refused(format!(
                "the header {header} names several tenants, {shown:?}: send one request for each"
            )));
        }
        match &named {
            Some(database) if *database == tenant || split_policy(database).0 == tenant => {}
            Some(database) => {
                return Err(refused(format!(
                    "the header {header} names the database {shown:?}, but the request also names {:?}: leave one of \
                     them out",
                    clip(database, 100)
                )));
            }
            None => named = Some(tenant),
        }
    }
    Ok(named.unwrap_or_else(|| config.prometheus_database.clone()))
}

/// Returns each tenant that is named, with its header.
fn tenants(headers: &HeaderMap) -> Result<Vec<(&'static str, String)>, Failure> {
    let values = |header: &'static str| {
        headers.get_all(header).iter().map(move |value| match str::from_utf8(value.as_bytes()) {
            Ok(text) => Ok((header, text.trim().to_owned())),
            Err(_) => Err(refused(format!("the header {header} is not UTF-8"))),
        })
    };
    let mut tenants = TENANT_HEADERS.into_iter().flat_map(values).collect::<Result<Vec<_>, _>>()?;
    for project in values(PROJECT) {
        let (_, project) = project?;
        match tenants.iter_mut().find(|(header, _)| *header == ACCOUNT) {
            _ if matches!(&*project, "" | "0") => {}
            Some((_, account)) => *account = format!("{account}:{project}"),
            None => tenants.push((ACCOUNT, format!("0:{project}"))),
        }
    }
    Ok(tenants)
}

fn refused(message: String) -> Failure {
    Failure::new(Code::BadRequest, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn database(config: &Config, headers: &str, named: Option<&str>) -> Result<String, Failure> {
        let pairs = headers.split_terminator(';').map(|header| header.split_once('=').unwrap());
        let headers = pairs.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
        database_of(config, &headers, named.map(str::to_owned))
    }

    #[test]
    fn a_header_names_the_database_unless_it_contradicts_the_request() {
        for (headers, named, expected) in [
            ("", None, Some("prometheus")),
            ("x-scope-orgid=a", None, Some("a")),
            ("Thanos-Tenant=a;X-Scope-OrgID=a", Some("a/year"), Some("a/year")),
            ("X-Scope-OrgID=anonymous;AccountID=0;ProjectID=0", None, Some("prometheus")),
            ("X-Scope-OrgID=fake", Some("b"), Some("b")),
            ("AccountID=7;ProjectID=2", None, Some("7:2")),
            ("ProjectID=2", None, Some("0:2")),
            ("X-Scope-OrgID=a", Some("b"), None),
            ("X-Scope-OrgID=a;X-Scope-OrgID=b", None, None),
            ("X-Scope-OrgID=a|b", None, None),
        ] {
            assert_eq!(database(&Config::default(), headers, named).ok().as_deref(), expected, "{headers}");
        }
        let ignoring = Config { ignores_tenant_headers: true, ..Config::default() };
        assert_eq!(database(&ignoring, "X-Scope-OrgID=a|b", None).unwrap(), "prometheus");
    }
}
