//! Changes retention policies. A cluster that still writes the formats of 0.2 has only databases, so there each step is
//! done with a database named `database.policy`, or the whole change is refused.

use meridian_env::Context;
use meridian_proto::v1;
use meridian_types::{
    ClusterVersion, Failure, POLICY_AUTOGEN, PolicyAction, PolicyChange, PolicyStep, policy_database,
};

use super::CatalogueService;
use crate::auth::RequestContext;
use crate::lookup::needs_upgrade;

/// A call that clusters before 0.3 know.
enum DatabaseCall {
    Create(v1::CreateDatabaseRequest),
    Alter(v1::AlterDatabaseRequest),
    Drop(String),
}

impl CatalogueService {
    /// Makes a change for a caller that is authorized, and returns once this router knows of it.
    pub(crate) async fn change_policy(&self, context: &RequestContext, change: PolicyChange) -> Result<(), Failure> {
        let (action, object) = described(&change);
        self.auth.audited(&context.caller, action, &object, self.apply_policy_change(context, change)).await
    }

    async fn apply_policy_change(&self, context: &Context, change: PolicyChange) -> Result<(), Failure> {
        let map = self.cluster.refresh(context).await?;
        if map.cluster_version() >= ClusterVersion::V0_3 {
            return self.cluster.change_policy(context, change.into()).await;
        }
        let steps = change.steps(map.policies(), &|name| Some(map.databases.get(name)?.retention))?;
        let mut calls = Vec::new();
        let like = map.databases.get(&change.database);
        for step in steps {
            calls.push(match step {
                PolicyStep::Add(policy, retention) => {
                    let name = match like.is_none() && calls.is_empty() {
                        true => (policy == POLICY_AUTOGEN).then(|| change.database.clone()),
                        false => policy_database(&change.database, &policy),
                    };
                    DatabaseCall::Create(v1::CreateDatabaseRequest {
                        name: name.ok_or_else(|| needs_upgrade("naming the default retention policy"))?,
                        retention: retention.nanos(),
                        if_absent: true,
                        placement: like.map(|like| like.placement.clone()).unwrap_or_default(),
                        ..Default::default()
                    })
                }
                PolicyStep::SetRetention(name, retention) => {
                    let retention = Some(retention.nanos());
                    DatabaseCall::Alter(v1::AlterDatabaseRequest { name, retention, ..Default::default() })
                }
                PolicyStep::Drop(name) if name != change.database => DatabaseCall::Drop(name),
                PolicyStep::Detach(_) => return Err(needs_upgrade("detaching a retention policy")),
                _ => return Err(needs_upgrade("a change of the DEFAULT retention policy")),
            });
        }
        for call in calls {
            match call {
                DatabaseCall::Create(request) => _ = self.cluster.create_database(context, request).await?,
                DatabaseCall::Alter(request) => _ = self.cluster.alter_database(context, request).await?,
                DatabaseCall::Drop(name) => self.cluster.drop_database(context, &name).await?,
            }
        }
        Ok(())
    }
}

/// Returns the action and the object of a change, for the audit log.
pub(crate) fn described(change: &PolicyChange) -> (&'static str, String) {
    let action = match change.action {
        PolicyAction::CreateDatabase | PolicyAction::CreateMissing => "create database",
        PolicyAction::Create => "create policy",
        PolicyAction::Alter | PolicyAction::NameDefault => "alter policy",
        PolicyAction::Drop => "drop policy",
        PolicyAction::Detach => "detach policy",
    };
    let slash = if change.policy.is_empty() { "" } else { "/" };
    let retention = change.retention.map(|retention| format!(", retention {retention}")).unwrap_or_default();
    let default = if change.is_default { ", default" } else { "" };
    (action, format!("{}{slash}{}{retention}{default}", change.database, change.policy))
}
