//! Names the stored continuous queries that an upgrade affects. Changes nothing.

use meridian_influxql::ContinuousQuery;
use meridian_types::{ContinuousDefinition, Failure};

use crate::AdminSession;

/// Returns a sentence for each continuous query whose values change with cluster version 0.6, or that is rejected.
pub async fn continuous_notices(session: &AdminSession) -> Result<Vec<String>, Failure> {
    Ok(session.catalogue().await?.continuous_queries().values().filter_map(notice).collect())
}

fn notice(definition: &ContinuousDefinition) -> Option<String> {
    let checked = ContinuousQuery::parse(&definition.statement).and_then(|query| query.check().map(|()| query));
    match checked {
        Ok(query) => query.corrected_in_0_6().map(|reason| {
            format!(
                "the values of the continuous query {definition} will change, because {reason}. Its windows are \
                 computed again, except those whose raw rows are gone"
            )
        }),
        Err(failure) => Some(format!(
            "the continuous query {definition} is rejected, and stores nothing until you drop it and create another. \
             Its rollup stays as it is. The reason: {}",
            failure.message
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_queries_that_change_or_are_rejected_are_named() {
        for (select, expected) in [
            ("sum(v) INTO d.y.t FROM d.a.m GROUP BY time(1h)", ""),
            ("integral(v) INTO d.y.t FROM d.a.m GROUP BY time(1h)", "will change"),
            ("sum(v) INTO d.y.t FROM d.a.m GROUP BY time(1h) fill(0)", "will change"),
            ("sum(v) INTO d.y.t FROM d.a.m WHERE time > '2026-01-01' GROUP BY time(1h)", "will change"),
            ("cumulative_sum(sum(v)) INTO d.y.t FROM d.a.m GROUP BY time(1h)", "is rejected"),
            ("sum(v) INTO d.y.t FROM d.a.m, d.a.n GROUP BY time(1h)", "is rejected"),
        ] {
            let statement = format!("CREATE CONTINUOUS QUERY q ON d BEGIN SELECT {select} END");
            let text = notice(&ContinuousDefinition { database: "d".into(), name: "q".into(), statement });
            assert_eq!(text.is_none(), expected.is_empty(), "{select}");
            assert!(text.is_none_or(|text| text.contains(&format!("\"q\" on \"d\" {expected}"))), "{select}");
        }
    }
}
