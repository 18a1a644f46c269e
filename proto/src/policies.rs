//! Conversions of retention policies between wire messages and domain types.

use meridian_types::{DatabasePolicies, Duration, Policies, Policy, PolicyAction, PolicyChange};

use crate::{ConvertError, v1};

const ACTIONS: [(PolicyAction, v1::PolicyAction); 7] = [
    (PolicyAction::CreateDatabase, v1::PolicyAction::CreateDatabase),
    (PolicyAction::Create, v1::PolicyAction::Create),
    (PolicyAction::CreateMissing, v1::PolicyAction::CreateMissing),
    (PolicyAction::Alter, v1::PolicyAction::Alter),
    (PolicyAction::Drop, v1::PolicyAction::Drop),
    (PolicyAction::NameDefault, v1::PolicyAction::NameDefault),
    (PolicyAction::Detach, v1::PolicyAction::Detach),
];

/// Returns the policies of all databases as messages.
pub fn policies_to_wire(policies: &Policies) -> Vec<v1::DatabasePolicies> {
    let all = policies.0.clone().into_iter().map(|(database, DatabasePolicies { default, all })| {
        let policies = all.into_iter().map(|Policy { name, stored_as }| v1::Policy { name, stored_as }).collect();
        v1::DatabasePolicies { database, default_policy: default, policies }
    });
    all.collect()
}

/// Reads the policies that come with a list of databases. Clusters before 0.3 send none, and there the names decide.
pub fn policies_from_wire(policies: Vec<v1::DatabasePolicies>, databases: &[v1::Database]) -> Policies {
    if policies.is_empty() {
        return Policies::of_names(databases.iter().map(|database| database.name.as_str()));
    }
    let all = policies.into_iter().map(|v1::DatabasePolicies { database, default_policy, policies }| {
        let all = policies.into_iter().map(|v1::Policy { name, stored_as }| Policy { name, stored_as }).collect();
        (database, DatabasePolicies { default: default_policy, all })
    });
    Policies(all.collect())
}

impl From<PolicyChange> for v1::ChangePolicyRequest {
    fn from(change: PolicyChange) -> Self {
        let PolicyChange { database, policy, action, retention, is_default } = change;
        let action = ACTIONS.into_iter().find(|(known, _)| *known == action).map_or(0, |(_, wire)| wire.into());
        Self { database, policy, action, retention: retention.map(Duration::nanos), is_default }
    }
}

impl TryFrom<v1::ChangePolicyRequest> for PolicyChange {
    type Error = ConvertError;

    fn try_from(request: v1::ChangePolicyRequest) -> Result<Self, ConvertError> {
        let known = ACTIONS.into_iter().find(|(_, wire)| *wire == request.action());
        let (action, _) = known.ok_or(ConvertError::Unknown("action", request.action.into()))?;
        let v1::ChangePolicyRequest { database, policy, retention, is_default, .. } = request;
        let has_settings = matches!(action, PolicyAction::CreateDatabase | PolicyAction::Create | PolicyAction::Alter);
        if !has_settings && (retention.is_some() || is_default) {
            return Err(ConvertError::Uneven("this action and `retention` or `is_default`"));
        }
        let retention =
            retention.map(|nanos| Duration::from_nanos(nanos).ok_or(ConvertError::Unknown("retention", nanos)));
        Ok(Self { database, policy, action, retention: retention.transpose()?, is_default })
    }
}
