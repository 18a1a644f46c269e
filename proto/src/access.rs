//! Conversions of tokens and of the limits of databases between wire messages and domain types.

use meridian_types::{Authentication, ClusterRoles, DatabaseLimits, Roles, Timestamp, Token, TokenHash};

use crate::{ConvertError, v1};

/// Reads the hash of a secret.
pub fn token_hash(bytes: &[u8]) -> Result<TokenHash, ConvertError> {
    bytes.try_into().map(TokenHash).map_err(|_| ConvertError::Missing("a token's hash of 32 bytes"))
}

/// Returns a token as listings show it: without its hash.
pub fn token_to_wire(token: &Token) -> v1::Token {
    v1::Token {
        name: token.name.clone(),
        hash: <_>::default(),
        roles: Some(token.roles.clone().into()),
        created: token.created.nanos(),
        expires: token.expires.map(Timestamp::nanos),
    }
}

/// Returns the limits of a database as a message.
pub fn limits_to_wire(database: &str, limits: DatabaseLimits) -> v1::DatabaseLimits {
    let DatabaseLimits { series, points_per_second, queries } = limits;
    v1::DatabaseLimits { database: database.to_owned(), series, points_per_second, queries }
}

/// Reads the limits of a database, and its name.
pub fn limits_from_wire(limits: v1::DatabaseLimits) -> (String, DatabaseLimits) {
    let v1::DatabaseLimits { database, series, points_per_second, queries } = limits;
    (database, DatabaseLimits { series, points_per_second, queries })
}

impl From<Roles> for v1::Roles {
    fn from(roles: Roles) -> Self {
        let [read, write, delete] = [roles.read, roles.write, roles.delete].map(Vec::from_iter);
        let ClusterRoles { backup, monitor } = roles.cluster;
        Self { admin: roles.is_admin, read, write, delete, backup, monitor }
    }
}

impl From<v1::Roles> for Roles {
    fn from(roles: v1::Roles) -> Self {
        let [read, write, delete] = [roles.read, roles.write, roles.delete].map(<_>::from_iter);
        let cluster = ClusterRoles { backup: roles.backup, monitor: roles.monitor };
        Self { is_admin: roles.admin, read, write, delete, cluster }
    }
}

impl TryFrom<v1::Token> for Token {
    type Error = ConvertError;

    fn try_from(token: v1::Token) -> Result<Self, ConvertError> {
        Ok(Self {
            name: token.name,
            roles: token.roles.unwrap_or_default().into(),
            created: Timestamp::new(token.created)?,
            expires: token.expires.map(Timestamp::new).transpose()?,
        })
    }
}

impl From<&Authentication> for v1::Authentication {
    fn from(authentication: &Authentication) -> Self {
        let tokens = authentication.tokens.iter();
        let tokens = tokens.map(|(hash, token)| v1::Token { hash: hash.0.to_vec().into(), ..token_to_wire(token) });
        Self { enabled: authentication.is_enabled, tokens: tokens.collect() }
    }
}

impl TryFrom<v1::Authentication> for Authentication {
    type Error = ConvertError;

    fn try_from(authentication: v1::Authentication) -> Result<Self, ConvertError> {
        let tokens = authentication.tokens.into_iter().map(|token| Ok((token_hash(&token.hash)?, token.try_into()?)));
        Ok(Self { is_enabled: authentication.enabled, tokens: tokens.collect::<Result<_, ConvertError>>()? })
    }
}
