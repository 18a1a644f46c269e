//! Applies changes of the settings that hold for running processes in place of their own.

use meridian_types::{SettingKey, SettingOverride, SettingScope, Timestamp};
use serde::{Deserialize, Serialize};

use crate::catalogue::Catalogue;
use crate::reply::{Refused, Reply};
use crate::sections::Section;

/// A change of the overrides. Each is idempotent. The order of variants is stored: only append.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum OverrideChange {
    /// Adds an override. A temporary one leaves a lasting one of the same scope, which holds again after it.
    Set(SettingOverride),
    /// Removes the overrides of a setting in one scope, or in all.
    Reset(SettingKey, Option<SettingScope>),
}

impl Catalogue {
    /// Returns the overrides of settings. Those that have ended stay until the next change.
    pub fn overrides(&self) -> &[SettingOverride] {
        &self.overrides
    }

    pub(crate) fn change_overrides(&mut self, change: &OverrideChange, now: Timestamp) -> Result<Reply, Refused> {
        match change {
            OverrideChange::Set(new) => {
                if let SettingScope::Node(node) = new.scope
                    && !self.nodes.contains_key(&node)
                {
                    return Err(Refused::UnknownNode(node));
                }
                let outlasts = |old: &SettingOverride| old.until.is_none() && new.until.is_some();
                self.overrides.retain(|old| (old.key, old.scope) != (new.key, new.scope) || outlasts(old));
                self.overrides.push(new.clone());
            }
            OverrideChange::Reset(key, scope) => {
                self.overrides.retain(|old| old.key != *key || scope.is_some_and(|scope| scope != old.scope));
            }
        }
        self.overrides.retain(|one| one.holds_at(now));
        self.overrides.sort_by_key(|one| (one.key, one.scope, one.until));
        self.change([Section::Overrides]);
        Ok(Reply::Done)
    }
}
