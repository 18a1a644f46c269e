//! Keeps the restore of one database from changing others by way of continuous queries. A query computes all its
//! windows anew from restored rows, and so would overwrite newer results.

use meridian_client::health::list;
use meridian_influxql::ContinuousQuery;
use meridian_meta::{Catalogue, SavedDatabase};
use meridian_types::{ClusterVersion, Code, ContinuousDefinition, Failure, Timestamp};

use super::expiry;

/// Returns a query of the backup as it is restored with its `database`, or the reason why it is left out.
pub(super) fn restored(
    definition: &ContinuousDefinition,
    database: &SavedDatabase,
    saved: &Catalogue,
    target: &Catalogue,
    now: Timestamp,
) -> Result<ContinuousDefinition, String> {
    let query =
        ContinuousQuery::parse(&definition.statement).map_err(|failure| format!("it cannot be read ({failure})"))?;
    let (written, _) = query.target_policy();
    if written != definition.database {
        return Err(format!("it would overwrite rows of database {written:?}, which is not restored"));
    }
    if target.cluster_version() < ClusterVersion::V0_4 && expiry::outlasts_its_rows(saved, database, now) {
        return Err("before `meridian cluster upgrade` it would compute windows whose rows have expired".into());
    }
    let renamed = (definition.database != database.name).then(|| query.renamed(&definition.database, &database.name));
    Ok(renamed.flatten().unwrap_or_else(|| definition.clone()))
}

/// Refuses if the target has queries that would read the restored database and write into another one.
pub(super) fn check_target(target: &Catalogue, name: &str) -> Result<(), Failure> {
    let queries =
        target.continuous_queries().values().filter_map(|known| ContinuousQuery::parse(&known.statement).ok());
    let readers = queries.filter(|query| query.source_policies().any(|(source, _)| source == name));
    let harmful: Vec<String> = readers
        .filter(|query| query.target_policy().0 != name)
        .map(|query| format!("{} into {:?}", query.definition(), query.target_policy().0))
        .collect();
    if harmful.is_empty() {
        return Ok(());
    }
    let text = format!(
        "continuous queries would overwrite other databases with results from the restored {name:?} ({}): drop them \
         first, or restore under another name with --as",
        list(harmful, "and")
    );
    Err(Failure::new(Code::BadRequest, text))
}
