//! Finds the metrics that a statement may cover, before it is planned.

use meridian_language::{MetricLookup, Result, has_metrics};

use crate::policies::{PolicyScope, stored_databases};
use crate::select::Context;
use crate::syntax::{Names, ShowKind, Statement};

/// Returns the lookup for a statement. It is empty for databases without metrics.
pub(super) fn lookup(context: &Context, statement: &Statement) -> Result<MetricLookup> {
    let mut lookup = MetricLookup::default();
    let (sources, database, scope) = match statement {
        Statement::Select(select) | Statement::Into { select, .. } | Statement::Find { select, .. } => {
            (select.measurements(), None, PolicyScope::Select)
        }
        Statement::Show(show) if is_of_measurements(&show.what) => {
            (show.sources.iter().collect(), show.database.as_ref(), PolicyScope::Show)
        }
        Statement::Delete { sources, .. } => (sources.iter().collect(), None, PolicyScope::Delete),
        _ => return Ok(lookup),
    };
    // Beside another source, a metric without rows would still add its column to `*`.
    let needs_only_rows = scope == PolicyScope::Select && sources.len() == 1;
    let catalogue = &*context.catalogue;
    let policies = catalogue.policies();
    for source in sources.iter().map(Some).chain(sources.is_empty().then_some(None)) {
        let database = source.and_then(|source| source.database.as_ref()).or(database).unwrap_or(&context.database);
        let mut all = policies.0.get(&**database).into_iter().flat_map(|known| &known.all);
        if !all.any(|policy| has_metrics(catalogue, &policy.stored_as)) && !has_metrics(catalogue, database) {
            continue;
        }
        context.budget.check()?;
        let stored = stored_databases(context, database, source.and_then(|source| source.policy.as_deref()), scope)?;
        for stored in stored.iter().filter(|stored| has_metrics(catalogue, stored)) {
            match source.map(|source| &source.name) {
                Some(Names::One(name)) if needs_only_rows => lookup.seek_rows(catalogue, stored, name),
                Some(Names::One(name)) => lookup.seek(stored, Some(name)),
                Some(Names::Matching(_)) | None => lookup.seek(stored, None),
            }
        }
    }
    Ok(lookup)
}

fn is_of_measurements(what: &ShowKind) -> bool {
    !matches!(
        what,
        ShowKind::Databases
            | ShowKind::RetentionPolicies
            | ShowKind::Queries
            | ShowKind::ContinuousQueries
            | ShowKind::Nothing(_)
    )
}
