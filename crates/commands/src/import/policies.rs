//! Creates the databases and retention policies that an import needs. Never changes one that exists.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use meridian_proto::v1;
use meridian_types::{
    Code, DATABASE_NAMES, Duration, Failure, POLICY_AUTOGEN, Policies, PolicyAction, PolicyChange,
    database_name_is_valid,
};

use crate::db;
use crate::failure::CliError;
use crate::server::{Server, until_settled};
use crate::terminal::output;

/// A retention policy as the source of an import has it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PolicySpec {
    pub(crate) database: String,
    /// Empty for the default policy of the database, whatever its name.
    pub(crate) name: String,
    /// Zero is for ever.
    pub(crate) retention_nanos: i64,
    /// True if the policy becomes the default of a database that is created.
    pub(crate) is_default: bool,
}

/// Creates the policies that are missing, with their databases, and says so. Checks all names first.
pub(crate) async fn create_missing(server: &Server, specs: &[PolicySpec]) -> Result<(), CliError> {
    for change in missing(server, specs).await? {
        let mut admin = server.admin().await?;
        let request = v1::ChangePolicyRequest::from(change.clone());
        let by = server.deadline();
        until_settled(&server.env, by, async || server.change(admin.change_policy(request.clone()), by).await).await?;
        output::say(&format!("created {}", describe(&change)));
    }
    Ok(())
}

/// Returns the changes that create the missing policies. Warns of existing ones that have another retention.
pub(super) async fn missing(server: &Server, specs: &[PolicySpec]) -> Result<Vec<PolicyChange>, CliError> {
    if specs.is_empty() {
        return Ok(Vec::new());
    }
    let (databases, existing) = db::policies(server).await?;
    let changes = changes(&existing, specs)?;
    for spec in specs {
        let Ok(name) = existing.resolve(&spec.database, &spec.name) else { continue };
        if let Some(stored) = databases.iter().find(|one| one.name == name && one.retention != spec.retention_nanos) {
            let kept = kept_for(stored.retention);
            output::say(&format!("warning: {name:?} exists and keeps rows {kept}: `meridian db alter` changes that"));
        }
    }
    Ok(changes)
}

/// Names the database or policy that a change creates.
pub(super) fn describe(change: &PolicyChange) -> String {
    let PolicyChange { database, policy, .. } = change;
    let kept = kept_for(change.retention.unwrap_or_default().nanos());
    match change.action {
        PolicyAction::CreateDatabase => {
            format!("database {database:?} with the default retention policy {policy:?}, which keeps rows {kept}")
        }
        _ => format!("retention policy {policy:?} of {database:?}, which keeps rows {kept}"),
    }
}

fn changes(existing: &Policies, specs: &[PolicySpec]) -> Result<Vec<PolicyChange>, CliError> {
    let mut specs: Vec<&PolicySpec> = specs.iter().collect();
    specs.sort_by_key(|spec| (!spec.is_default, !spec.name.is_empty()));
    let mut new_databases = BTreeSet::new();
    let mut changes = Vec::new();
    for PolicySpec { database, name, retention_nanos, .. } in specs {
        let action = match existing.0.get(database) {
            Some(known) if name.is_empty() || known.get(name).is_some() => continue,
            None if name.is_empty() && (existing.find(database).is_ok() || new_databases.contains(database)) => {
                continue;
            }
            None if new_databases.insert(database) => {
                check_database_name(existing, database)?;
                PolicyAction::CreateDatabase
            }
            _ => PolicyAction::Create,
        };
        let policy = if name.is_empty() { POLICY_AUTOGEN } else { name };
        let first = PolicyChange::new(PolicyAction::CreateDatabase, database, policy);
        // In an empty catalogue, only the name of the policy can be at fault.
        first.steps(&Policies::default(), &|_| None).map_err(Failure::from)?;
        changes.push(PolicyChange { action, retention: Duration::from_nanos(*retention_nanos), ..first });
    }
    // The database `a.b` must exist before the policy `b` of `a`, which would take its name.
    changes.sort_by_key(|change| {
        (change.action != PolicyAction::CreateDatabase, Reverse(change.database.matches('.').count()))
    });
    Ok(changes)
}

fn check_database_name(existing: &Policies, name: &str) -> Result<(), CliError> {
    let message = match existing.locate(name, "") {
        _ if !database_name_is_valid(name) => format!("invalid database name {name:?}: {DATABASE_NAMES}"),
        Ok((owner, _)) => format!("the database {name:?} would be merged with a retention policy of {owner:?}"),
        Err(_) => return Ok(()),
    };
    let help = "export that database alone, and import the file under another name with --db NAME";
    Err(CliError::with_help(Failure::new(Code::BadRequest, message), help))
}

/// Words a retention: `for ever`, `for 30d`.
pub(super) fn kept_for(nanos: i64) -> String {
    Duration::from_nanos(nanos).filter(|_| nanos > 0).map_or_else(|| "forever".into(), |span| format!("for {span}"))
}
