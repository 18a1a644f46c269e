//! Retention policies: the names by which clients find stored databases. Each policy is stored as a database of its
//! own. The default policy is stored under the name of its database, and each other one as `database.policy`.
//!
//! The catalogue, routers and query languages all resolve names here, so that a name means the same on every path.

mod change; // checks of statements about policies

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{Code, Failure, database_name_is_valid, policy_database};

pub use change::{PolicyAction, PolicyChange, PolicyStep};

/// Name of the first policy of a database, unless its creator names another.
pub const POLICY_AUTOGEN: &str = "autogen";

/// Limit on the bytes of a policy's name.
const POLICY_NAME_BYTES_MAX: usize = 255;

/// The retention policies of all databases, by the name of the database. Stored in the catalogue.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Policies(pub BTreeMap<String, DatabasePolicies>);

/// The retention policies of one database.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DatabasePolicies {
    /// Name of the default policy. It stays when that policy is dropped, as in InfluxDB.
    pub default: String,
    /// The policies, oldest first.
    pub all: Vec<Policy>,
}

/// A retention policy.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Policy {
    /// Name of the policy.
    pub name: String,
    /// Name of the database that stores its rows.
    pub stored_as: String,
}

impl DatabasePolicies {
    /// Returns the policies of a new database: only `autogen`.
    pub fn autogen(database: &str) -> Self {
        let policy = Policy { name: POLICY_AUTOGEN.to_owned(), stored_as: database.to_owned() };
        Self { default: policy.name.clone(), all: vec![policy] }
    }

    /// Returns the policy of exactly this name.
    pub fn get(&self, policy: &str) -> Option<&Policy> {
        self.all.iter().find(|known| known.name == policy)
    }

    /// True if a client leaves the choice to the database. Grafana does so with the word `default`.
    pub fn is_unnamed(&self, policy: &str) -> bool {
        matches!(policy, "" | "default") && self.get(policy).is_none()
    }

    /// Returns the name of the policy that a client means.
    fn meant<'a>(&'a self, policy: &'a str) -> &'a str {
        if self.is_unnamed(policy) { &self.default } else { policy }
    }
}

impl Policies {
    /// Derives the policies of a cluster before version 0.3, which stores only databases. There `plant.week` is both a
    /// database and the policy `week` of `plant`.
    pub fn of_names<'a>(names: impl Iterator<Item = &'a str>) -> Self {
        let mut all: BTreeMap<_, _> = names.map(|name| (name.to_owned(), DatabasePolicies::autogen(name))).collect();
        for name in all.keys().cloned().collect::<Vec<_>>() {
            for (database, policy) in splits(&name) {
                if let Some(owner) = all.get_mut(database).filter(|_| policy_database(database, policy).is_some()) {
                    owner.all.push(Policy { name: policy.to_owned(), stored_as: name.clone() });
                }
            }
        }
        Self(all)
    }

    /// Leaves each stored database only to the owner with the shortest name, so that no policy is ambiguous.
    #[must_use]
    pub fn with_single_owners(mut self) -> Self {
        let mut owned = BTreeSet::new();
        self.0.retain(|_, policies| {
            policies.all.retain(|policy| owned.insert(policy.stored_as.clone()));
            !policies.all.is_empty()
        });
        self
    }

    /// Returns the policies that are also databases of their own, each with the name of the database that it is a
    /// policy of. There are none from cluster version 0.3 on.
    pub fn ambiguous(&self) -> impl Iterator<Item = (&str, &Policy)> {
        let all = self.0.iter().flat_map(|(name, policies)| policies.all.iter().map(move |policy| (&**name, policy)));
        all.filter(|(database, policy)| self.is_ambiguous(database, policy))
    }

    /// True if a policy of this database is also a database of its own.
    pub fn is_ambiguous(&self, database: &str, policy: &Policy) -> bool {
        policy.stored_as != database && self.0.contains_key(&policy.stored_as)
    }

    /// Returns the stored database that a client means by `database`, `database/policy` or `database.policy`.
    pub fn find(&self, name: &str) -> Result<&str, PolicyError> {
        let (database, policy) = split_policy(name);
        self.resolve(database, policy)
    }

    /// Returns the stored database of a policy. An empty `policy` is the default one.
    pub fn resolve(&self, database: &str, policy: &str) -> Result<&str, PolicyError> {
        self.locate(database, policy).map(|(_, policy)| &*policy.stored_as)
    }

    /// Returns the policy that a client means, and the name of its database.
    pub fn locate(&self, database: &str, policy: &str) -> Result<(&str, &Policy), PolicyError> {
        if let Some((name, policies)) = self.0.get_key_value(database) {
            let policy = policies.meant(policy);
            return Ok((name, policies.get(policy).ok_or_else(|| PolicyError::no_policy(database, policy))?));
        }
        let dotted = policy_database(database, policy).unwrap_or_else(|| database.to_owned());
        if self.0.contains_key(&dotted) {
            return self.locate(&dotted, "");
        }
        let found = splits(&dotted).filter_map(|(database, policy)| {
            let (name, policies) = self.0.get_key_value(database)?;
            let found = policies.get(policy)?;
            // `plant.autogen` is free for a database, unless a policy is stored under this name.
            (found.stored_as == dotted || policy != POLICY_AUTOGEN).then_some((&**name, found))
        });
        found
            .min_by_key(|(_, policy)| policy.stored_as != dotted)
            .ok_or_else(|| PolicyError::NoDatabase(clipped(database)))
    }

    /// Returns the database whose roles and limits hold for a policy. If there is no such policy, that is `database`.
    pub fn owner<'a>(&'a self, database: &'a str, policy: &str) -> &'a str {
        self.locate(database, policy).map_or(database, |(owner, _)| owner)
    }

    /// Like [`Policies::owner`], for `database`, `database/policy` or `database.policy`.
    pub fn owner_of<'a>(&'a self, name: &'a str) -> &'a str {
        let (database, policy) = split_policy(name);
        self.owner(database, policy)
    }

    /// Returns the name under which a policy that is not the default one can be stored.
    pub fn storage_name(&self, database: &str, policy: &str) -> String {
        let dotted = format!("{database}.{policy}");
        let is_taken = self.0.contains_key(&dotted)
            || splits(&dotted).any(|(other, policy)| {
                other != database && self.0.get(other).is_some_and(|policies| policies.get(policy).is_some())
            });
        // No database has a slash in its name.
        if is_taken || !database_name_is_valid(&dotted) { format!("{database}/{policy}") } else { dotted }
    }
}

/// Splits `database/policy`. Without a slash, the policy is empty.
pub fn split_policy(name: &str) -> (&str, &str) {
    name.split_once('/').unwrap_or((name, ""))
}

/// Returns each way to split a name at a dot.
fn splits(name: &str) -> impl Iterator<Item = (&str, &str)> {
    name.match_indices('.').map(|(at, _)| (&name[..at], &name[at + 1..]))
}

fn clipped(name: &str) -> String {
    name[..name.floor_char_boundary(POLICY_NAME_BYTES_MAX)].to_owned()
}

/// Reason why a policy is not found or not changed. Clients of InfluxDB look for the first words.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum PolicyError {
    /// The database does not exist.
    #[error("database not found: {0}")]
    NoDatabase(String),
    /// The database has no such policy.
    #[error("retention policy not found: {policy}: see SHOW RETENTION POLICIES ON {database:?}")]
    NoPolicy {
        /// Name of the database.
        database: String,
        /// Name of the policy.
        policy: String,
    },
    /// A policy of this name has other settings.
    #[error("retention policy already exists: {0}: change it with ALTER RETENTION POLICY")]
    Exists(String),
    /// The database has another default policy.
    #[error(
        "retention policy conflicts with an existing policy: database {0:?} has another default policy or duration: \
         change it with CREATE or ALTER RETENTION POLICY"
    )]
    Conflict(String),
    /// The name is not valid.
    #[error(
        "invalid name {0:?}: a retention policy has 1 to {POLICY_NAME_BYTES_MAX} bytes without slashes and control \
         characters, and not only dots"
    )]
    BadName(String),
    /// The name of a database is that of a policy.
    #[error("{0:?} is a retention policy of {1:?}, and has no policies of its own: name the database {1:?}")]
    Nested(String, String),
    /// The policy has no name that a database could have.
    #[error("{0:?} cannot be detached: name a policy that `meridian db list` shows as DATABASE.POLICY")]
    NotDetachable(String),
}

impl PolicyError {
    fn no_policy(database: &str, policy: &str) -> Self {
        Self::NoPolicy { database: database.to_owned(), policy: clipped(policy) }
    }

    /// Returns the stable code of this error.
    pub fn code(&self) -> Code {
        match self {
            Self::NoDatabase(_) | Self::NoPolicy { .. } => Code::NoDatabase,
            Self::Exists(_) | Self::Conflict(_) => Code::DatabaseExists,
            Self::BadName(_) | Self::Nested(..) | Self::NotDetachable(_) => Code::BadRequest,
        }
    }
}

impl From<PolicyError> for Failure {
    fn from(error: PolicyError) -> Self {
        Self::new(error.code(), error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn databases_of_earlier_releases_answer_to_all_their_names() {
        let policies = Policies::of_names(["plant", "plant.week", "plant.autogen", "lab.year"].into_iter());
        for (stored, names) in [
            ("plant", &["plant", "plant/", "plant/autogen", "plant/default"][..]),
            ("plant.week", &["plant.week", "plant/week", "plant.week/autogen"]),
            ("plant.autogen", &["plant.autogen"]),
            ("lab.year", &["lab.year", "lab/year"]),
        ] {
            names.iter().for_each(|name| assert_eq!(policies.find(name), Ok(stored), "{name}"));
        }
        assert_eq!(policies.find("plant/Week"), Err(PolicyError::no_policy("plant", "Week")));
        assert_eq!(policies.find("lab"), Err(PolicyError::NoDatabase("lab".into())));
        assert_eq!(policies.ambiguous().map(|(_, policy)| &*policy.stored_as).collect::<Vec<_>>(), ["plant.week"]);
    }

    #[test]
    fn nested_names_resolve_alike_before_and_after_the_upgrade() {
        let before = Policies::of_names(["a", "a.b", "a.b.c"].into_iter());
        let after = before.clone().with_single_owners();
        assert_eq!(after.0.keys().collect::<Vec<_>>(), ["a"]);
        for name in ["a.b.c", "a/b.c", "a.b/c"] {
            assert_eq!([before.find(name), after.find(name)], [Ok("a.b.c"), Ok("a.b.c")]);
        }
    }

    #[test]
    fn a_policy_never_takes_the_name_of_a_database() {
        let policies = Policies::of_names(["a", "a.autogen"].into_iter());
        let names = ["week", "autogen", "1 year?"].map(|policy| policies.storage_name("a", policy));
        assert_eq!(names, ["a.week", "a/autogen", "a/1 year?"]);
    }
}
