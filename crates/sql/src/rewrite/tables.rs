//! Functions in `FROM`.

use datafusion::common::Result;
use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, Ident, SelectItem, SetExpr, TableAlias, TableAliasColumnDef, TableFactor,
};

use super::{last_name, rewritten, template, text, text_of};
use crate::error::unsupported;
use crate::functions::interval::interval_in_words;
use crate::planner::Planner;

pub(super) fn rewrite(table: &mut TableFactor, planner: &Planner<'_>) -> Result<()> {
    match table {
        TableFactor::Table { sample: Some(_), .. } | TableFactor::Derived { sample: Some(_), .. } => {
            return Err(unsupported("TABLESAMPLE is not supported: use WHERE random() < 0.01"));
        }
        TableFactor::Table { args: Some(_), with_ordinality: true, .. } => {
            return Err(unsupported("WITH ORDINALITY is not supported: use row_number()"));
        }
        TableFactor::UNNEST { alias: Some(alias), array_exprs, .. } if array_exprs.len() == 1 => name_column(alias),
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
            if planner.functions.tables.iter().any(|known| known.name() == function) {
                return type_series(&mut values);
            }
            let places: Vec<String> = (1..=values.len()).map(|place| format!("${place}")).collect();
            let values: Vec<Expr> = values.into_iter().map(|value| value.clone()).collect();
            let mut call = template(&format!("{name}({})", places.join(", ")), &values)?;
            let call = rewritten(&mut call, planner)?.unwrap_or(call);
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

/// Gives the texts among the arguments of a series of times their types.
fn type_series(arguments: &mut [&mut Expr]) -> Result<()> {
    let is_number = |text: &str| text.trim().parse::<i64>().is_ok();
    for (place, argument) in arguments.iter_mut().enumerate() {
        **argument = match (text_of(argument), place) {
            (None, _) => continue,
            (Some(value), _) if is_number(value) => template("CAST($1 AS BIGINT)", &[text(value)])?,
            (Some(value), 2) => template("CAST($1 AS INTERVAL)", &[text(&interval_in_words(value))])?,
            (Some(value), _) => template("CAST($1 AS TIMESTAMP WITH TIME ZONE)", &[text(value)])?,
        };
    }
    Ok(())
}

/// Returns the table that has the result of an ordinary function.
fn one_row(call: Expr, alias: Option<TableAlias>) -> Result<TableFactor> {
    let Expr::Subquery(mut subquery) = template("(SELECT 1)", &[])? else { unreachable!("it is a subquery") };
    if let SetExpr::Select(select) = &mut *subquery.body {
        select.projection = vec![SelectItem::UnnamedExpr(call)];
    }
    Ok(TableFactor::Derived { lateral: false, subquery, alias, sample: None })
}
