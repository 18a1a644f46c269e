//! Refuses a scan of a metric that would meet native histograms. SQL has no type for them, and the shards would leave
//! them out without a word.

use std::sync::Arc;

use datafusion::arrow::datatypes::Schema;
use datafusion::common::Result;
use meridian_query::{MATCHERS_MAX, MatchOp, Matcher, Plan};
use meridian_types::FieldType;
use meridian_types::metrics::{HISTOGRAM_FIELD, MEASUREMENT, NAME_TAG};

use crate::error::unsupported;
use crate::scan::{ShardScan, build};
use crate::table::StoredTable;

/// Looks for one histogram among the series and times of a plan.
pub(crate) fn check_has_none(table: &Arc<StoredTable>, plan: &Plan) -> Result<()> {
    if !plan.includes_metric || !table.entry.may_have_histograms {
        return Ok(());
    }
    let name = &plan.measurement;
    let matchers = Matcher::new(NAME_TAG, MatchOp::Eq, name).into_iter().chain(plan.matchers.iter().cloned());
    let search = Plan::builder(MEASUREMENT, plan.range).fields([(HISTOGRAM_FIELD.to_owned(), FieldType::Str)]);
    let plan = Some(build(search.matchers(matchers.take(MATCHERS_MAX)).limit(Some(1)))?);
    let (table, schema) = (Arc::clone(table), Arc::new(Schema::empty()));
    for batch in (ShardScan { table, plan, columns: Vec::new(), schema, has_one_row: false }).batches() {
        if batch?.num_rows() > 0 {
            return Err(unsupported(format!(
                "the metric {name:?} has native histograms, which SQL cannot read: use PromQL, as in \
                 histogram_count({name})"
            )));
        }
    }
    Ok(())
}
