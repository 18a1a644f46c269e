//! The database and the retention policy that a request names, in all the ways that clients have for it: parameters, a
//! part of the path, headers and tenants. All of them count, and none may contradict another. Pure, and checks no role.

use axum::http::HeaderMap;
use meridian_types::{Code, Failure, split_policy};

use crate::clip::clip;
use crate::config::Config;

/// The parameters that name a database or its policy.
pub(crate) const DATABASE_PARAMETERS: [&str; 3] = ["db", "bucket", "rp"];
/// Headers that name the database. Clients of InfluxDB 3 use all of them.
const DATABASE_HEADERS: [&str; 4] = ["database", "bucket", "bucket-name", "iox-namespace-name"];
/// Headers by which clients of Mimir, Cortex, Thanos and VictoriaMetrics name a tenant, which is the database of its
/// name.
const TENANT_HEADERS: [&str; 3] = ["X-Scope-OrgID", "THANOS-TENANT", ACCOUNT];
/// A tenant of VictoriaMetrics is `ACCOUNT`, or `ACCOUNT:PROJECT`.
const ACCOUNT: &str = "AccountID";
const PROJECT: &str = "ProjectID";
/// The names that these products use where there is only one tenant.
const NO_TENANT: [&str; 5] = ["", "anonymous", "fake", "0", "default-tenant"];

/// See the module.
#[derive(Clone, Default, Debug)]
pub(crate) struct NamedDatabase {
    database: Option<Naming>,
    policy: Option<Naming>,
}

#[derive(Clone, Debug)]
struct Naming {
    name: String,
    /// The parameter or header, for messages.
    source: &'static str,
}

impl NamedDatabase {
    /// Adds `database` or `database/policy`. An empty name adds nothing.
    pub(crate) fn add(&mut self, source: &'static str, name: &str) -> Result<(), Failure> {
        let (database, policy) = split_policy(name);
        agree(&mut self.database, "databases", source, database)?;
        agree(&mut self.policy, "retention policies", source, policy)
    }

    /// Adds a parameter, if it is one of [`DATABASE_PARAMETERS`].
    pub(crate) fn add_parameter(&mut self, parameter: &str, value: &str) -> Result<(), Failure> {
        match DATABASE_PARAMETERS.into_iter().find(|known| *known == parameter) {
            Some("rp") => agree(&mut self.policy, "retention policies", "rp", value),
            Some(source) => self.add(source, value),
            None => Ok(()),
        }
    }

    pub(crate) fn with_headers(mut self, config: &Config, headers: &HeaderMap) -> Result<Self, Failure> {
        for header in DATABASE_HEADERS {
            for value in headers.get_all(header) {
                self.add(header, &String::from_utf8_lossy(value.as_bytes()))?;
            }
        }
        let tenants = if config.ignores_tenant_headers { Vec::new() } else { tenants(headers)? };
        for (header, tenant) in tenants.into_iter().filter(|(_, tenant)| !NO_TENANT.contains(&&**tenant)) {
            if tenant.contains('|') {
                let shown = clip(&tenant, 100);
                let text = format!("the header {header} names several tenants, {shown:?}: send one request for each");
                return Err(refused(text));
            }
            self.add(header, &tenant)?;
        }
        Ok(self)
    }

    /// Returns the database without its policy; empty if none is named.
    pub(crate) fn database(&self) -> &str {
        self.database.as_ref().map_or("", |named| &named.name)
    }

    /// Returns the policy; empty if none is named.
    pub(crate) fn policy(&self) -> &str {
        self.policy.as_ref().map_or("", |named| &named.name)
    }

    /// Returns `database` or `database/policy`, or an empty text if the request names neither.
    pub(crate) fn name(&self) -> Result<String, Failure> {
        match (&self.database, &self.policy) {
            (None, Some(Naming { source, .. })) => {
                Err(refused(format!("{source} names a retention policy, but no database is named: add db=NAME")))
            }
            _ => Ok(self.name_or("")),
        }
    }

    /// Like [`Self::name`], but demands a database. `parameter` is the usual one of the path.
    pub(crate) fn required(&self, parameter: &str) -> Result<String, Failure> {
        let missing = || refused(format!("the query names no database: add {parameter}=NAME"));
        self.database.as_ref().map(|_| self.name_or("")).ok_or_else(missing)
    }

    /// Like [`Self::name`], with the database that stands in for a missing one.
    pub(crate) fn name_or(&self, default: &str) -> String {
        match (self.database.as_ref().map_or(default, |named| &named.name), self.policy()) {
            (database, "") => database.to_owned(),
            (database, policy) => format!("{}/{policy}", split_policy(database).0),
        }
    }

    /// Fails if anything is named. For paths whose requests name their databases in another way.
    pub(crate) fn refuse(&self, remedy: &str) -> Result<(), Failure> {
        let Some(Naming { source, .. }) = self.policy.as_ref().or(self.database.as_ref()) else { return Ok(()) };
        Err(refused(format!("{source} is not supported here: leave it out, and {remedy}")))
    }
}

fn agree(known: &mut Option<Naming>, what: &str, source: &'static str, name: &str) -> Result<(), Failure> {
    match known {
        _ if name.is_empty() => {}
        None => *known = Some(Naming { name: name.to_owned(), source }),
        Some(first) if first.name == name => {}
        Some(first) => {
            let (one, other) = (clip(&first.name, 100), clip(name, 100));
            return Err(refused(format!(
                "{} and {source} name different {what}, {one:?} and {other:?}: leave one of them out",
                first.source
            )));
        }
    }
    Ok(())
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
        let mut database = NamedDatabase::default();
        database.add("the path", named.unwrap_or_default())?;
        Ok(database.with_headers(config, &headers)?.name_or(&config.prometheus_database))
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
