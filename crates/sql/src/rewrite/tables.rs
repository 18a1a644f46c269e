//! Functions in `FROM`, and the names and the order of its tables.

use datafusion::common::Result;
use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, Ident, Join, JoinConstraint, JoinOperator, Select, SelectItem,
    SelectItemQualifiedWildcardKind, SetExpr, TableAlias, TableAliasColumnDef, TableFactor,
};

use super::{last_name, rewritten, template};
use crate::error::unsupported;
use crate::planner::Planner;
use crate::walk::has_expression;

/// Turns `a, LATERAL (…) b JOIN c` into one chain of joins. Otherwise `b` is joined before it has the rows of `a`.
pub(super) fn chain_laterals(select: &mut Select) {
    let is_lateral = |table: &TableFactor| matches!(table, TableFactor::Derived { lateral: true, .. });
    // These joins give the same rows, whichever side the earlier tables are on.
    let is_movable = |join: &Join| match &join.join_operator {
        JoinOperator::Join(on) | JoinOperator::Inner(on) | JoinOperator::Left(on) | JoinOperator::LeftOuter(on) => {
            matches!(on, JoinConstraint::On(_))
        }
        other => matches!(other, JoinOperator::CrossJoin(_)),
    };
    let [first, later @ ..] = &mut select.from[..] else { return };
    let mut joined = later.iter().filter(|table| !table.joins.is_empty());
    if joined.any(|table| is_lateral(&table.relation) || table.joins.iter().any(|join| is_lateral(&join.relation)))
        && later.iter().flat_map(|table| &table.joins).all(is_movable)
    {
        for table in later {
            let join_operator = JoinOperator::CrossJoin(JoinConstraint::None);
            first.joins.push(Join { relation: table.relation.clone(), global: false, join_operator });
            first.joins.append(&mut table.joins);
        }
        select.from.truncate(1);
    }
}

/// Turns `room.*` into `public.room.*` if the table is named so. DataFusion takes only the whole name there.
pub(super) fn qualify_wildcards(select: &mut Select) {
    let tables =
        select.from.iter().flat_map(|from| from.joins.iter().map(|join| &join.relation).chain([&from.relation]));
    for table in tables {
        let TableFactor::Table { name, alias: None, args: None, .. } = table else { continue };
        for item in &mut select.projection {
            if let SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(short), _) = item
                && short.0.len() == 1
                && last_name(short) == last_name(name)
            {
                short.clone_from(name);
            }
        }
    }
}

pub(super) fn rewrite(table: &mut TableFactor, planner: &Planner) -> Result<()> {
    match table {
        TableFactor::Table { sample: Some(_), .. } | TableFactor::Derived { sample: Some(_), .. } => {
            return Err(unsupported("TABLESAMPLE is not supported: use WHERE random() < 0.01"));
        }
        TableFactor::Table { args: Some(_), with_ordinality: true, .. } => {
            return Err(unsupported("WITH ORDINALITY is not supported: use row_number()"));
        }
        TableFactor::Function { name, args, alias, with_ordinality, .. } => {
            // A function may use the tables before it, with or without `LATERAL`.
            let SetExpr::Select(mut select) = *super::own_query(&format!("SELECT 1 FROM {name}()"))?.body else {
                return Ok(());
            };
            if let TableFactor::Table { args: Some(own), alias: own_alias, with_ordinality: own_flag, .. } =
                &mut select.from[0].relation
            {
                (own.args, *own_alias, *own_flag) = (std::mem::take(args), alias.take(), *with_ordinality);
            }
            *table = select.from.remove(0).relation;
            return rewrite(table, planner);
        }
        TableFactor::UNNEST { alias, array_exprs, .. } if array_exprs.len() == 1 => {
            if planner.catalog.is_postgres && alias.is_none() {
                *alias = Some(TableAlias { explicit: true, name: Ident::new("unnest"), columns: vec![], at: None });
            }
            alias.iter_mut().for_each(name_column);
        }
        TableFactor::Table { name, args: Some(arguments), alias, .. } => {
            name.0.drain(..name.0.len().saturating_sub(1));
            let function = last_name(name);
            let mut values: Vec<&mut Expr> = (arguments.args.iter_mut())
                .filter_map(|one| match one {
                    FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some(value),
                    _ => None,
                })
                .collect();
            if planner.catalog.is_postgres && alias.is_none() {
                *alias = Some(TableAlias { explicit: true, name: Ident::new(&function), columns: vec![], at: None });
            }
            alias.iter_mut().for_each(name_column);
            let is_series = planner.functions.tables.iter().any(|known| known.name() == function);
            let varies =
                |one: &Expr| matches!(one, Expr::Identifier(_) | Expr::CompoundIdentifier(_) | Expr::Subquery(_));
            if is_series && !values.iter_mut().any(|value| has_expression(*value, varies)) {
                return Ok(());
            }
            let places: Vec<String> = (1..=values.len()).map(|place| format!("${place}")).collect();
            let values: Vec<Expr> = values.into_iter().map(|value| value.clone()).collect();
            let mut call = template(&format!("{name}({})", places.join(", ")), &values)?;
            let call = rewritten(&mut call, planner)?.unwrap_or(call);
            // Outside of PostgreSQL's protocol, a series among the columns is an array.
            let call = if is_series && !planner.catalog.is_postgres { template("unnest($1)", &[call])? } else { call };
            *table = one_row(call, alias.take())?;
        }
        _ => {}
    }
    Ok(())
}

/// As in PostgreSQL, the one column of a function has the name of its table.
fn name_column(alias: &mut TableAlias) {
    if alias.columns.is_empty() {
        alias.columns.push(TableAliasColumnDef { name: alias.name.clone(), data_type: None });
    }
}

/// Returns the table that has the result of an ordinary function.
fn one_row(call: Expr, alias: Option<TableAlias>) -> Result<TableFactor> {
    let Expr::Subquery(mut subquery) = template("(SELECT 1)", &[])? else { unreachable!("it is a subquery") };
    if let SetExpr::Select(select) = &mut *subquery.body {
        select.projection = vec![SelectItem::UnnamedExpr(call)];
    }
    Ok(TableFactor::Derived { lateral: true, subquery, alias, sample: None })
}
