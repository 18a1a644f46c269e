//! Applies changes of tokens, and of the switch that enforces them. Keeps one rule: no command leaves a cluster without
//! a valid admin token that had one.

use meridian_types::limits::TOKENS_MAX;
use meridian_types::{Authentication, Timestamp, Token, TokenHash};

use crate::catalogue::Catalogue;
use crate::reply::{Refused, Reply};
use crate::sections::Section;

impl Catalogue {
    /// Returns the tokens, and whether they are enforced.
    pub fn authentication(&self) -> &Authentication {
        &self.authentication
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
        self.change([Section::Authentication]);
        Ok(Reply::Done)
    }

    pub(crate) fn revoke_token(&mut self, name: &str, now: Timestamp) -> Result<Reply, Refused> {
        let hash = self.hash_of(name).ok_or_else(|| Refused::NoToken(name.to_owned()))?;
        if self.admins(now).eq([hash]) {
            return Err(Refused::LastAdmin(name.to_owned()));
        }
        self.authentication.tokens.remove(&hash);
        self.change([Section::Authentication]);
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
            self.change([Section::Authentication]);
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
        self.change([Section::Authentication]);
        Ok(())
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
