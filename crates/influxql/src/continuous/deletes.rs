//! Refuses a delete that names no retention policy, and would take a rollup away with its source.

use meridian_types::{Code, ContinuousDefinition, Failure, Policies};

use super::ContinuousQuery;

/// A measurement from which a delete takes rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DeletedMeasurement<'a> {
    /// Name of the stored database.
    pub stored_as: &'a str,
    /// Name of the measurement.
    pub name: &'a str,
}

/// A measurement by the names of a statement.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Place<'a> {
    policy: (&'a str, &'a str),
    name: &'a str,
}

/// Refuses a delete if one of its measurements is a rollup of another, directly or by way of further rollups.
pub fn check_delete(
    definitions: &[ContinuousDefinition],
    policies: &Policies,
    deleted: &[DeletedMeasurement<'_>],
) -> Result<(), Failure> {
    if deleted.len() < 2 || definitions.is_empty() {
        return Ok(());
    }
    let queries = Vec::from_iter(definitions.iter().filter_map(|one| ContinuousQuery::parse(&one.statement).ok()));
    let is_at = |(database, policy): (&str, &str), stored_as: &str| policies.resolve(database, policy) == Ok(stored_as);
    for source in deleted {
        let mut read = queries.iter().flat_map(ContinuousQuery::source_policies);
        let Some(policy) = read.find(|policy| is_at(*policy, source.stored_as)) else { continue };
        let (mut reached, mut next) = (vec![Place { policy, name: source.name }], 0);
        while let Some(from) = reached.get(next).copied() {
            next += 1;
            for query in queries.iter().filter(|query| query.reads(from.policy, Some(from.name))) {
                let rollup = Place { policy: query.target_policy(), name: query.target_of(from.name) };
                if reached.contains(&rollup) {
                    continue;
                }
                if deleted.iter().any(|one| one.name == rollup.name && is_at(rollup.policy, one.stored_as)) {
                    return Err(refusal(reached[0], rollup, query));
                }
                reached.push(rollup);
            }
        }
    }
    Ok(())
}

fn refusal(source: Place<'_>, rollup: Place<'_>, query: &ContinuousQuery) -> Failure {
    let [source, rollup] = [source, rollup].map(|Place { policy: (_, policy), name }| format!("{policy:?}.{name:?}"));
    let text = format!(
        "nothing was deleted, because that would cover both {source} and its rollup {rollup}, which the continuous \
         query {} writes: name the retention policy and the measurement, as in DELETE FROM {source}, and name both to \
         delete from both",
        query.definition
    );
    Failure::new(Code::BadQuery, text)
}
