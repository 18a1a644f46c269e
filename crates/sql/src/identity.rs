//! Gives each scan a name that stands for its rows, and each subquery a name that stands for its value.
//!
//! DataFusion compares scans by their names and columns, never by their providers, and computes only one of two equal
//! plans. So scans with different rows need different names. Those with the same rows share one: a rule that copies a
//! subquery must not make it run twice.

mod named_value; // a function that only gives a name

use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::common::{Column, Result, TableReference};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, ScalarUDF, TableScan};
use meridian_query::Plan;
use meridian_types::Map;
use parking_lot::Mutex;

use self::named_value::NamedValue;
use crate::output::COLUMN_MARK;
use crate::pushdown::shard_scan_of;
use crate::scan::ScanColumn;

/// Everything that decides the rows of a scan.
#[derive(PartialEq, Eq, Hash, Debug)]
pub(crate) enum Origin {
    /// A whole table as the shards have it.
    Stored { database: String, table: String },
    /// The uncommitted rows of a table.
    Held { database: String, table: String },
    /// The answer to an encoded plan. There is no plan if the answer is known to be empty.
    Shards { database: String, plan: Option<Vec<u8>>, columns: Vec<ScanColumn>, has_one_row: bool },
    /// A function in `FROM`.
    Series { function: String, arguments: Vec<Expr> },
    /// The filled aggregate below this step.
    Filled(LogicalPlan),
    /// The rows of this sort.
    Sorted(LogicalPlan),
    /// Rows that have been computed already, with a number from [`Identities::next_number`].
    Computed(usize),
}

/// The names that one statement has given.
#[derive(Default, Debug)]
pub(crate) struct Identities(Mutex<GivenNames>);

#[derive(Default, Debug)]
struct GivenNames {
    last_number: usize,
    scans: Map<Origin, usize>,
    /// The function that names each subquery. The first needs none.
    subqueries: Map<Expr, Option<ScalarUDF>>,
    /// The number of different subqueries to which DataFusion gives this name.
    namesakes: Map<String, usize>,
}

impl Identities {
    pub(crate) fn next_number(&self) -> usize {
        let mut given = self.0.lock();
        given.last_number += 1;
        given.last_number
    }

    /// Returns the name for a scan. Its mark keeps it apart from the tables of users.
    pub(crate) fn scan_name(&self, origin: Origin) -> ScanName {
        let kind = match &origin {
            Origin::Stored { table, .. } | Origin::Held { table, .. } => table,
            Origin::Series { function, .. } => function,
            Origin::Shards { .. } => "shards",
            Origin::Filled(_) => "gapfill",
            Origin::Sorted(_) => "sorted",
            Origin::Computed(_) => "subquery",
        };
        let (prefix, unused) = (format!("{kind}{COLUMN_MARK}"), self.next_number());
        let number = *self.0.lock().scans.entry(origin).or_insert(unused);
        ScanName(TableReference::bare(format!("{prefix}{number}")))
    }

    /// Begins another plan, so that the runs of a subquery do not add up in memory. No number is given twice.
    pub(crate) fn forget(&self) {
        let mut given = self.0.lock();
        *given = GivenNames { last_number: given.last_number, ..GivenNames::default() };
    }

    /// Names the scans of the shards after the pushdown has changed their providers. Their old names become aliases.
    pub(crate) fn rename_shard_scans(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let renamed = plan.transform_up_with_subqueries(|plan| {
            let LogicalPlan::TableScan(old) = &plan else { return Ok(Transformed::no(plan)) };
            let Some(scan) = shard_scan_of(old)? else { return Ok(Transformed::no(plan)) };
            let ScanName(name) = self.scan_name(Origin::Shards {
                database: scan.table.database.clone(),
                plan: scan.plan.as_ref().map(Plan::encode),
                columns: scan.columns,
                has_one_row: scan.has_one_row,
            });
            let projected_schema = Arc::new((*old.projected_schema).clone().replace_qualifier(name.clone()));
            let new = LogicalPlan::TableScan(TableScan { table_name: name, projected_schema, ..old.clone() });
            LogicalPlanBuilder::from(new).alias(old.table_name.clone())?.build().map(Transformed::yes)
        });
        renamed.data()
    }

    /// Gives an expression with a subquery a name that no different one has. DataFusion names it after its column
    /// or just `<subquery>`, and finds groups, aggregates and window functions by their names.
    pub(crate) fn name_subquery(&self, mut expression: Expr) -> Result<Expr> {
        if let Expr::ScalarSubquery(own) = &mut expression
            && is_volatile(&own.subquery)?
        {
            // Each such subquery draws its own values, however equal their texts are.
            let ScanName(name) = self.scan_name(Origin::Computed(self.next_number()));
            own.subquery = Arc::new(LogicalPlanBuilder::from(Arc::clone(&own.subquery)).alias(name)?.build()?);
        }
        let given = &mut *self.0.lock();
        let number = given.subqueries.len();
        let own = given.subqueries.entry(expression.clone()).or_insert_with(|| {
            let name = expression.schema_name().to_string();
            let namesakes = given.namesakes.entry(name.clone()).or_default();
            let column = if *namesakes == 0 { name } else { format!("{name}:{namesakes}") };
            *namesakes += 1;
            (number > 0).then(|| NamedValue::new(format!("subquery_{number}"), column).into())
        });
        Ok(match own {
            Some(function) => function.call(vec![expression]),
            None => expression,
        })
    }
}

/// The name of a scan, which only [`Identities`] gives.
#[derive(Debug)]
pub(crate) struct ScanName(TableReference);

impl ScanName {
    pub(crate) fn scan(&self, rows: Arc<dyn TableProvider>) -> Result<LogicalPlanBuilder> {
        #[expect(clippy::disallowed_methods, reason = "this name stands for the rows")]
        LogicalPlanBuilder::scan(self.0.clone(), provider_as_source(rows), None)
    }

    /// Returns the column at this place of a table with [`numbered_columns`](crate::planner::numbered_columns).
    pub(crate) fn column(&self, place: usize) -> Expr {
        Expr::Column(Column::new(Some(self.0.clone()), format!("c{place}")))
    }
}

fn is_volatile(plan: &LogicalPlan) -> Result<bool> {
    let search = plan.apply_with_subqueries(|step| {
        step.apply_expressions(|one| {
            Ok(if one.is_volatile() { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })
    });
    Ok(search? == TreeNodeRecursion::Stop)
}
