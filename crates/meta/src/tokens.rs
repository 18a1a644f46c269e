//! Applies changes of tokens, and of the switch that enforces them. Keeps one rule: no command leaves a cluster without
//! a valid admin token that had one.

use std::collections::BTreeMap;

use meridian_types::limits::TOKENS_MAX;
use meridian_types::{Authentication, ClusterRoles, RestoreId, RolesChange, Timestamp, Token, TokenHash};
use serde::{Deserialize, Serialize};

use crate::catalogue::Catalogue;
use crate::reply::{Refused, Reply};
use crate::sections::Section;

/// A change of a token. Each is idempotent. The order of variants and fields is stored: only append, never reorder.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TokenChange {
    /// Adds a token that has roles on the cluster.
    Create(TokenHash, Token, ClusterRoles),
    /// Changes a token. Its secret stays.
    Alter {
        /// Name of the token.
        name: String,
        /// The roles that change.
        roles: RolesChange,
        /// The new expiry, if that changes.
        expires: Option<Option<Timestamp>>,
        /// Time of the request.
        now: Timestamp,
    },
}

/// The section of the catalogue with the roles on the cluster. In memory, the tokens have them.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct StoredClusterRoles {
    of_tokens: BTreeMap<TokenHash, ClusterRoles>,
    staged: BTreeMap<RestoreId, BTreeMap<TokenHash, ClusterRoles>>,
}

impl Catalogue {
    /// Returns the tokens, and whether they are enforced.
    pub fn authentication(&self) -> &Authentication {
        &self.authentication
    }

    pub(crate) fn change_tokens(&mut self, change: &TokenChange) -> Result<Reply, Refused> {
        match change {
            TokenChange::Create(hash, token, cluster) => {
                let mut token = token.clone();
                token.roles.cluster = *cluster;
                self.create_token(*hash, &token)
            }
            TokenChange::Alter { name, roles, expires, now } => self.alter_token(name, roles, *expires, *now),
        }
    }

    fn alter_token(
        &mut self,
        name: &str,
        roles: &RolesChange,
        expires: Option<Option<Timestamp>>,
        now: Timestamp,
    ) -> Result<Reply, Refused> {
        let hash = self.hash_of(name).ok_or_else(|| Refused::NoToken(name.to_owned()))?;
        let known = &self.authentication.tokens[&hash];
        let token =
            Token { roles: known.roles.changed(roles), expires: expires.unwrap_or(known.expires), ..known.clone() };
        token.check().map_err(Refused::Token)?;
        let ends_sooner = token.expires.is_some_and(|new| known.expires.is_none_or(|old| new < old));
        if self.admins(now).eq([hash]) && (!token.roles.is_admin || ends_sooner) {
            return Err(Refused::LastAdmin(name.to_owned()));
        }
        self.authentication.tokens.insert(hash, token);
        self.note_tokens_changed();
        Ok(Reply::Done)
    }

    pub(crate) fn create_token(&mut self, hash: TokenHash, token: &Token) -> Result<Reply, Refused> {
        token.check().map_err(Refused::Token)?;
        let tokens = &self.authentication.tokens;
        match tokens.get(&hash) {
            // A repeated request is stamped anew, so its times differ.
            Some(known) if known.name == token.name && is_alike(known, token) => return Ok(Reply::Done),
            Some(known) if known.name != token.name => return Err(Refused::SecretInUse(known.name.clone())),
            _ if self.hash_of(&token.name).is_some() => return Err(Refused::TokenExists(token.name.clone())),
            _ if tokens.len() >= TOKENS_MAX => return Err(Refused::TokenCount),
            _ => {}
        }
        self.authentication.tokens.insert(hash, token.clone());
        self.note_tokens_changed();
        Ok(Reply::Done)
    }

    pub(crate) fn revoke_token(&mut self, name: &str, now: Timestamp) -> Result<Reply, Refused> {
        let hash = self.hash_of(name).ok_or_else(|| Refused::NoToken(name.to_owned()))?;
        if self.admins(now).eq([hash]) {
            return Err(Refused::LastAdmin(name.to_owned()));
        }
        self.authentication.tokens.remove(&hash);
        self.note_tokens_changed();
        Ok(Reply::Done)
    }

    pub(crate) fn set_authentication(
        &mut self,
        is_enabled: bool,
        admin: Option<TokenHash>,
        now: Timestamp,
    ) -> Result<Reply, Refused> {
        match admin {
            Some(hash) => self.set_first_admin(hash, now)?,
            None if is_enabled && self.admins(now).next().is_none() => return Err(Refused::NoAdmin),
            None => {}
        }
        if std::mem::replace(&mut self.authentication.is_enabled, is_enabled) != is_enabled {
            self.note_tokens_changed();
        }
        Ok(Reply::Done)
    }

    /// Gives this secret to the token `admin`, unless it is that of a valid admin token already.
    fn set_first_admin(&mut self, hash: TokenHash, now: Timestamp) -> Result<(), Refused> {
        if self.admins(now).any(|admin| admin == hash) {
            return Ok(());
        }
        let token = Token::first_admin(now);
        let tokens = &mut self.authentication.tokens;
        if let Some(other) = tokens.get(&hash).filter(|other| other.name != token.name) {
            return Err(Refused::SecretInUse(other.name.clone()));
        }
        tokens.retain(|_, known| known.name != token.name);
        tokens.insert(hash, token);
        self.note_tokens_changed();
        Ok(())
    }

    fn note_tokens_changed(&mut self) {
        self.change([Section::Authentication, Section::ClusterRoles]);
    }

    /// Returns the section of the roles on the cluster; `None` if it is empty.
    pub(crate) fn stored_cluster_roles(&self) -> Option<StoredClusterRoles> {
        let all = self.authentication.tokens.iter().map(|(hash, token)| (*hash, token.roles.cluster));
        let of_tokens: BTreeMap<_, _> = all.filter(|(_, roles)| *roles != ClusterRoles::NONE).collect();
        let is_empty = of_tokens.is_empty() && self.staged_roles.is_empty();
        (!is_empty).then(|| StoredClusterRoles { of_tokens, staged: self.staged_roles.clone() })
    }

    /// Gives the tokens of a catalogue that is being read their roles on the cluster.
    pub(crate) fn load_cluster_roles(&mut self, stored: StoredClusterRoles) {
        for (hash, roles) in stored.of_tokens {
            self.authentication.tokens.entry(hash).and_modify(|token| token.roles.cluster = roles);
        }
        self.staged_roles = stored.staged;
    }

    pub(crate) fn stage_cluster_roles(&mut self, restore: RestoreId, hash: TokenHash, roles: ClusterRoles) {
        self.staged_roles.entry(restore).or_default().insert(hash, roles);
        self.changed.insert(Section::ClusterRoles);
    }

    /// Removes the roles that a restore has staged, and returns them.
    pub(crate) fn take_staged_cluster_roles(&mut self, restore: RestoreId) -> BTreeMap<TokenHash, ClusterRoles> {
        let staged = self.staged_roles.remove(&restore);
        self.changed.extend(staged.is_some().then_some(Section::ClusterRoles));
        staged.unwrap_or_default()
    }

    fn hash_of(&self, name: &str) -> Option<TokenHash> {
        self.authentication.tokens.iter().find(|(_, token)| token.name == name).map(|(hash, _)| *hash)
    }

    /// Returns the admin tokens that are valid at this time.
    fn admins(&self, now: Timestamp) -> impl Iterator<Item = TokenHash> {
        let tokens = self.authentication.tokens.iter();
        tokens.filter(move |(_, token)| token.roles.is_admin && token.is_valid_at(now)).map(|(hash, _)| *hash)
    }
}

/// True if both tokens have the same roles and the same lifetime.
fn is_alike(one: &Token, other: &Token) -> bool {
    let [first, second] = [one, other].map(|token| Some(token.expires?.nanos().wrapping_sub(token.created.nanos())));
    one.roles == other.roles && first == second
}
