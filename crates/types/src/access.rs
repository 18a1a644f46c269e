//! Tokens, their roles, and the roles of certificates. Knows a secret only by its hash, and decides nothing about a
//! request: the router does.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::limits::TOKEN_DATABASES_MAX;
use crate::{DATABASE_NAMES, IDENTIFIERS, Timestamp, database_name_is_valid, identifier_is_valid};

/// Stands for every database in a role, also for those that are created later.
pub const ALL_DATABASES: &str = "*";
/// Name of the token with which a cluster starts.
const FIRST_ADMIN: &str = "admin";

/// Kind of access to a database.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Access {
    /// Queries rows and lists names.
    Read,
    /// Stores rows.
    Write,
    /// Deletes rows.
    Delete,
}

impl Access {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Read, Self::Write, Self::Delete];

    /// Returns the name of the role, which is also that of its flag.
    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Delete => "delete",
        }
    }
}

/// The roles of a token. Each set has names of databases, or [`ALL_DATABASES`]. Stored in the catalogue.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Roles {
    /// True if the token may do everything.
    pub is_admin: bool,
    /// Databases that it may query.
    pub read: BTreeSet<String>,
    /// Databases that it may write to.
    pub write: BTreeSet<String>,
    /// Databases that it may delete rows from.
    pub delete: BTreeSet<String>,
    /// The roles on the cluster as a whole. They are stored apart, because the others have the format of 0.3.
    #[serde(skip)]
    pub cluster: ClusterRoles,
}

/// The roles of a token that concern no single database. Stored.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct ClusterRoles {
    /// True if the token may create backups, and so read all rows.
    pub backup: bool,
    /// True if the token may see the status of the cluster.
    pub monitor: bool,
}

/// A change of some roles. `None` leaves one as it is. Stored.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct RolesChange {
    /// True also removes the roles that this change does not name.
    pub is_admin: Option<bool>,
    /// The databases of the roles to read, write and delete, in this order.
    pub databases: [Option<BTreeSet<String>>; 3],
    /// As in [`ClusterRoles`].
    pub backup: Option<bool>,
    /// As in [`ClusterRoles`].
    pub monitor: Option<bool>,
}

impl ClusterRoles {
    /// Neither role.
    pub const NONE: Self = Self { backup: false, monitor: false };

    /// Returns the names of those that are given, which are also those of their flags.
    fn names(self) -> impl Iterator<Item = &'static str> {
        [(self.backup, "backup"), (self.monitor, "monitor")].into_iter().filter_map(|(has, name)| has.then_some(name))
    }
}

impl Roles {
    /// The roles of an admin.
    pub const ADMIN: Self = Self {
        is_admin: true,
        read: BTreeSet::new(),
        write: BTreeSet::new(),
        delete: BTreeSet::new(),
        cluster: ClusterRoles::NONE,
    };

    /// Returns the roles after a change. They may be invalid.
    #[must_use]
    pub fn changed(&self, change: &RolesChange) -> Self {
        let before = if change.is_admin == Some(true) { Self::ADMIN } else { self.clone() };
        let [read, write, delete] = change.databases.clone();
        Self {
            is_admin: change.is_admin.unwrap_or(before.is_admin),
            read: read.unwrap_or(before.read),
            write: write.unwrap_or(before.write),
            delete: delete.unwrap_or(before.delete),
            cluster: ClusterRoles {
                backup: change.backup.unwrap_or(before.cluster.backup),
                monitor: change.monitor.unwrap_or(before.cluster.monitor),
            },
        }
    }

    /// Returns the databases of one role.
    pub fn databases(&self, access: Access) -> &BTreeSet<String> {
        match access {
            Access::Read => &self.read,
            Access::Write => &self.write,
            Access::Delete => &self.delete,
        }
    }

    /// True if the roles allow this access to the database.
    pub fn allow(&self, access: Access, database: &str) -> bool {
        let databases = self.databases(access);
        self.is_admin || databases.contains(database) || databases.contains(ALL_DATABASES)
    }

    /// True if there is any role on the database, so that listings show it.
    pub fn cover(&self, database: &str) -> bool {
        Access::ALL.into_iter().any(|access| self.allow(access, database))
    }

    fn check(&self) -> Result<(), String> {
        let names: Vec<&String> = Access::ALL.into_iter().flat_map(|access| self.databases(access)).collect();
        if let Some(name) = names.iter().find(|name| **name != ALL_DATABASES && !database_name_is_valid(name)) {
            let name = &name[..name.floor_char_boundary(80)];
            return Err(format!("invalid database name {name:?}: use {ALL_DATABASES}, or {DATABASE_NAMES}"));
        }
        match (self.is_admin, names.len() + self.cluster.names().count()) {
            (false, 0) => {
                Err("the token has no role: give --read, --write, --delete, --backup, --monitor or --admin".into())
            }
            (true, 1..) => Err("an admin token may do everything: leave out its other roles".into()),
            _ if names.len() > TOKEN_DATABASES_MAX => {
                let count = names.len();
                Err(format!("the roles name {count} databases, over the limit of {TOKEN_DATABASES_MAX}: use *"))
            }
            _ => Ok(()),
        }
    }
}

impl fmt::Display for Roles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_admin {
            return f.write_str("admin");
        }
        let given = Access::ALL.into_iter().filter(|access| !self.databases(*access).is_empty());
        let roles: Vec<String> = given
            .map(|access| format!("{} {}", access.name(), Vec::from_iter(self.databases(access).clone()).join(",")))
            .chain(self.cluster.names().map(str::to_owned))
            .collect();
        f.write_str(&roles.join("; "))
    }
}

/// SHA-256 of a token's secret. It is never printed, because an adopted secret may be short enough to be guessed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TokenHash(pub [u8; 32]);

impl fmt::Debug for TokenHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenHash(…)")
    }
}

/// A token, without its secret. Stored in the catalogue.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Token {
    /// Name in listings and in the audit log, unique in the cluster.
    pub name: String,
    /// Roles of the token.
    pub roles: Roles,
    /// Time of its creation.
    pub created: Timestamp,
    /// Time from which it is refused; `None` is never.
    pub expires: Option<Timestamp>,
}

impl Token {
    /// Makes the admin token with which a cluster starts.
    pub fn first_admin(created: Timestamp) -> Self {
        Self { name: FIRST_ADMIN.into(), roles: Roles::ADMIN, created, expires: None }
    }

    /// True if the token has not expired at this time.
    pub fn is_valid_at(&self, now: Timestamp) -> bool {
        self.expires.is_none_or(|expires| now < expires)
    }

    /// Checks the name and the roles. The error says how to correct them.
    pub fn check(&self) -> Result<(), String> {
        if !identifier_is_valid(&self.name) {
            let name = &self.name[..self.name.floor_char_boundary(80)];
            return Err(format!("invalid token name {name:?}: use {IDENTIFIERS}"));
        }
        self.roles.check()
    }
}

/// All tokens of a cluster, and the switch that enforces them. Stored in the catalogue.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Authentication {
    /// True if routers refuse requests without a valid token.
    pub is_enabled: bool,
    /// The tokens, by the hashes of their secrets.
    pub tokens: BTreeMap<TokenHash, Token>,
}

/// Role of a certificate, which is its common name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CertificateRole {
    /// A storage node.
    Node,
    /// A router.
    Router,
    /// An operator.
    Admin,
}

impl CertificateRole {
    /// Returns the common name of certificates with this role.
    pub fn name(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Router => "router",
            Self::Admin => "admin",
        }
    }

    /// Returns the role that a common name stands for.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Node, Self::Router, Self::Admin].into_iter().find(|role| role.name() == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn roles(read: &[&str], write: &[&str]) -> Roles {
        let set = |names: &[&str]| names.iter().map(ToString::to_string).collect();
        Roles { read: set(read), write: set(write), ..Roles::default() }
    }

    #[test]
    fn a_role_allows_one_kind_of_access_to_its_databases() {
        let roles = roles(&["a", "b"], &["*"]);
        assert_eq!(Access::ALL.map(|access| roles.allow(access, "a")), [true, true, false]);
        assert_eq!(Access::ALL.map(|access| roles.allow(access, "A")), [false, true, false]);
        assert_eq!(roles.to_string(), "read a,b; write *");
        let admin = Token::first_admin(Timestamp::default());
        assert!(admin.check().is_ok() && admin.roles.allow(Access::Delete, "any"));
    }

    #[test]
    fn roles_that_could_never_apply_are_refused() {
        assert_eq!(roles(&["a", "*"], &[]).check(), Ok(()));
        for bad in [roles(&[], &[]), roles(&["a/week"], &[]), roles(&[], &["a*"]), roles(&[""], &[])] {
            assert!(bad.check().is_err(), "{bad}");
        }
        assert!(Roles { is_admin: true, ..roles(&["a"], &[]) }.check().is_err());
    }
}
