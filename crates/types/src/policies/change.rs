//! Checks a change of retention policies by the rules of InfluxDB 1, and turns it into steps. Changes nothing.

use serde::{Deserialize, Serialize};

use super::{DatabasePolicies, POLICY_AUTOGEN, POLICY_NAME_BYTES_MAX, Policies, PolicyError, clipped};
use crate::Duration;

/// A change of the retention policies of one database. Stored in the catalogue's log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PolicyChange {
    /// Name of the database.
    pub database: String,
    /// Name of the policy.
    pub policy: String,
    /// The kind of change.
    pub action: PolicyAction,
    /// Time for which the policy keeps points; zero is for ever. `None` leaves it as it is, or is zero for a new one.
    pub retention: Option<Duration>,
    /// Makes the policy the default one.
    pub is_default: bool,
}

/// Kind of a [`PolicyChange`]. The order is stored: only append.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PolicyAction {
    /// Creates the database with this default policy, unless it exists just so. The name may be empty.
    CreateDatabase,
    /// Creates the policy, unless it exists just so.
    Create,
    /// Creates the database and the policy as far as they are missing, for a write. The name may be empty.
    CreateMissing,
    /// Changes the policy.
    Alter,
    /// Drops the policy with its rows, if it exists.
    Drop,
    /// Gives this name to the default policy.
    NameDefault,
    /// Makes the policy a database of its own.
    Detach,
}

/// A part of a checked [`PolicyChange`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PolicyStep {
    /// Adds a policy with its retention. The first policy of a new database is its default.
    Add(String, Duration),
    /// Sets the retention of a stored database.
    SetRetention(String, Duration),
    /// Makes a policy the default one.
    SetDefault(String),
    /// Drops a stored database.
    Drop(String),
    /// Gives a name to the default policy.
    NameDefault(String),
    /// Makes a stored database independent.
    Detach(String),
}

impl PolicyChange {
    /// Makes a change without settings.
    pub fn new(action: PolicyAction, database: &str, policy: &str) -> Self {
        Self { database: database.to_owned(), policy: policy.to_owned(), action, retention: None, is_default: false }
    }

    /// Returns the steps that make the change; none if all is as asked. `retention_of` takes a stored database.
    pub fn steps(
        &self,
        policies: &Policies,
        retention_of: &dyn Fn(&str) -> Option<Duration>,
    ) -> Result<Vec<PolicyStep>, PolicyError> {
        match (policies.0.get(&self.database), policies.locate(&self.database, "")) {
            (Some(known), _) => self.steps_in(known, retention_of),
            // To a client that takes `plant.week` for a database, that has the one policy `autogen`.
            (None, Ok((owner, policy))) => {
                let steps = self.steps_in(&DatabasePolicies::autogen(&policy.stored_as), retention_of)?;
                match steps.iter().all(|step| matches!(step, PolicyStep::SetRetention(..))) {
                    true => Ok(steps),
                    false => Err(PolicyError::Nested(self.database.clone(), owner.to_owned())),
                }
            }
            (None, Err(missing)) => match (self.action, &*self.policy) {
                (PolicyAction::CreateDatabase, _) => Ok(vec![self.add(self.name_or_autogen())?]),
                (PolicyAction::CreateMissing, "" | "default" | POLICY_AUTOGEN) => Ok(vec![self.add(POLICY_AUTOGEN)?]),
                (PolicyAction::CreateMissing, policy) => Ok(vec![self.add(POLICY_AUTOGEN)?, self.add(policy)?]),
                (PolicyAction::Drop, _) => Ok(Vec::new()),
                _ => Err(missing),
            },
        }
    }

    fn steps_in(
        &self,
        known: &DatabasePolicies,
        retention_of: &dyn Fn(&str) -> Option<Duration>,
    ) -> Result<Vec<PolicyStep>, PolicyError> {
        use PolicyAction::{Alter, Create, CreateDatabase, CreateMissing, Detach, Drop, NameDefault};
        let name = match self.action {
            CreateDatabase if known.all.is_empty() => self.name_or_autogen(),
            CreateDatabase | CreateMissing | Alter => known.meant(&self.policy),
            Create | Drop | NameDefault | Detach => &self.policy,
        };
        let stored = known.get(name).map(|policy| policy.stored_as.clone());
        let new_retention = self.retention.filter(|asked| stored.as_deref().and_then(retention_of) != Some(*asked));
        let moves_default = (self.is_default || self.action == CreateDatabase) && known.default != name;
        let step = match (self.action, stored) {
            (CreateDatabase, _) if self.policy.is_empty() && self.retention.is_none() => return Ok(Vec::new()),
            (CreateDatabase, None) if known.all.is_empty() => Some(self.add(name)?),
            (Create | CreateMissing, None) => Some(self.add(name)?),
            (Create, Some(_)) if new_retention.is_some() => return Err(PolicyError::Exists(name.to_owned())),
            (Create | CreateDatabase, Some(_)) if new_retention.is_none() && !moves_default => None,
            (Create | CreateDatabase, _) => return Err(PolicyError::Conflict(self.database.clone())),
            (Alter, Some(stored)) => new_retention.map(|retention| PolicyStep::SetRetention(stored, retention)),
            (Alter | Detach, None) => return Err(PolicyError::no_policy(&self.database, name)),
            (Drop, stored) => return Ok(stored.map(PolicyStep::Drop).into_iter().collect()),
            (NameDefault, Some(_)) if known.default != name => return Err(PolicyError::Exists(name.to_owned())),
            (NameDefault | CreateMissing, Some(_)) => None,
            (NameDefault, None) => return Ok(vec![PolicyStep::NameDefault(checked_name(name)?)]),
            (Detach, Some(stored)) if known.default == name || stored.contains('/') => {
                return Err(PolicyError::NotDetachable(stored));
            }
            (Detach, Some(stored)) => return Ok(vec![PolicyStep::Detach(stored)]),
        };
        Ok(step.into_iter().chain(moves_default.then(|| PolicyStep::SetDefault(name.to_owned()))).collect())
    }

    fn name_or_autogen(&self) -> &str {
        if self.policy.is_empty() { POLICY_AUTOGEN } else { &self.policy }
    }

    fn add(&self, policy: &str) -> Result<PolicyStep, PolicyError> {
        Ok(PolicyStep::Add(checked_name(policy)?, self.retention.unwrap_or_default()))
    }
}

fn checked_name(name: &str) -> Result<String, PolicyError> {
    let is_valid = name.len() <= POLICY_NAME_BYTES_MAX
        && name.contains(|c| c != '.')
        && !name.contains(|c: char| c.is_ascii_control() || matches!(c, '/' | '\\'));
    if is_valid { Ok(name.to_owned()) } else { Err(PolicyError::BadName(clipped(name))) }
}
