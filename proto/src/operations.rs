//! Conversions of the overrides of settings and of changes of tokens between wire messages and domain types.

use meridian_types::{RolesChange, SettingKey, SettingOverride, SettingScope, Timestamp};

use crate::v1;

/// Returns overrides as a message.
pub fn overrides_to_wire<'a>(overrides: impl IntoIterator<Item = &'a SettingOverride>) -> v1::SettingOverrides {
    let to_wire = |one: &SettingOverride| v1::SettingOverride {
        key: one.key.name().to_owned(),
        scope: one.scope.to_string(),
        value: one.value.clone(),
        until: one.until.map(Timestamp::nanos),
    };
    v1::SettingOverrides { overrides: overrides.into_iter().map(to_wire).collect() }
}

/// Reads overrides. Skips those of settings that only a later release has.
pub fn overrides_from_wire(list: v1::SettingOverrides) -> Vec<SettingOverride> {
    let from_wire = |one: v1::SettingOverride| {
        let (key, scope) = (SettingKey::named(&one.key).ok()?, SettingScope::named(&one.scope).ok()?);
        Some(SettingOverride { key, scope, value: one.value, until: one.until.map(Timestamp::new).transpose().ok()? })
    };
    list.overrides.into_iter().filter_map(from_wire).collect()
}

impl From<&v1::AlterTokenRequest> for RolesChange {
    fn from(request: &v1::AlterTokenRequest) -> Self {
        let lists = [&request.read, &request.write, &request.delete];
        Self {
            is_admin: request.admin,
            databases: lists.map(|list| Some(list.as_ref()?.names.iter().cloned().collect())),
            backup: request.backup,
            monitor: request.monitor,
        }
    }
}
