//! Functions that stand for a constant of the session, or for another expression.

use datafusion::common::Result;
use datafusion::sql::sqlparser::ast::{
    self, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, Select, SelectItem, TableFactor,
    Value, WindowType,
};
use meridian_sql_wire::{SqlToken, tokens};

use super::casts::table_id;
use super::{aggregates, empty, is_null, last_name, template, text, text_of, time_calls, unnamed};
use crate::catalog::{Catalog, IDS_PER_SCHEMA};
use crate::error::{invalid, unsupported};
use crate::resolve::WITH_MODIFIERS;
use crate::system_tables::OWNER;

/// Names of functions, and the expression that each stands for.
pub(crate) const MACROS: &[(&[&str], &str)] = &[
    (&["transaction_timestamp", "statement_timestamp", "clock_timestamp"], "now()"),
    (&["localtimestamp"], "CAST(now() AS timestamp)"),
    (&["localtime"], "CAST(now() AS time)"),
    (&["date"], "CAST($1 AS date)"),
    (&["ceiling"], "ceil($1)"),
    (&["log10"], "log($1)"),
    (&["mod"], "(($1) % ($2))"),
    (&["array_upper"], "nullif(CAST(array_length($1, $2) AS INTEGER), 0)"),
    (&["array_lower"], "CASE WHEN array_length($1, $2) > 0 THEN 1 END"),
    (&["pg_backend_pid", "txid_current"], "0"),
    (&["pg_is_in_recovery", "pg_is_other_temp_schema", "pg_relation_is_publishable"], "false"),
    (&["pg_my_temp_schema"], "0"),
    (&["pg_type_is_visible", "pg_function_is_visible", "pg_collation_is_visible", "pg_has_role"], "true"),
    // A session sees only what its token may read.
    (&["has_table_privilege", "has_schema_privilege", "has_database_privilege"], "true"),
    (&["has_column_privilege", "has_any_column_privilege"], "true"),
    (&["pg_encoding_to_char", "getdatabaseencoding", "pg_client_encoding"], "'UTF8'"),
    (&["obj_description", "col_description", "shobj_description", "pg_advisory_unlock_all"], "CAST(NULL AS TEXT)"),
    (&["pg_get_expr", "pg_get_viewdef", "pg_get_indexdef", "pg_get_constraintdef"], "CAST(NULL AS TEXT)"),
    (
        &["pg_get_partkeydef", "pg_get_serial_sequence", "pg_size_pretty", "pg_tablespace_location"],
        "CAST(NULL AS TEXT)",
    ),
    (&["pg_get_function_result", "pg_get_function_arguments"], "CAST(NULL AS TEXT)"),
    (&["pg_table_size", "pg_relation_size", "pg_total_relation_size", "pg_indexes_size"], "CAST(NULL AS BIGINT)"),
    (&["pg_database_size", "to_regtype", "pg_stat_get_numscans"], "CAST(NULL AS BIGINT)"),
];

/// The columns of `forecast`.
const FORECAST_COLUMNS: [&str; 4] = ["time", "value", "lower", "upper"];

/// Returns what replaces a call, if anything does. May also change it in place.
pub(super) fn rewrite(call: &mut Function, catalog: &Catalog) -> Result<Option<Expr>> {
    let name = last_name(&call.name);
    if call.name.0.len() == 2 && call.name.0[0].to_string().eq_ignore_ascii_case("pg_catalog") {
        call.name.0.remove(0);
    }
    if let FunctionArguments::Subquery(query) = &call.args {
        return (name == "array").then(|| template("coalesce($1, ARRAY[])", &[array_of(query)?])).transpose();
    }
    if let Some(collected) = aggregates::rewrite(&name, call, catalog.is_postgres)? {
        return Ok(Some(collected));
    }
    if let Some((_, known)) = [("variance", "var_samp"), ("every", "bool_and")].iter().find(|(own, _)| *own == name) {
        call.name = vec![Ident::new(*known)].into();
    }
    let order = match &call.over {
        Some(WindowType::WindowSpec(window)) => window.order_by.first().map(|key| key.expr.clone()),
        _ => None,
    };
    let mut none = Vec::new();
    let arguments = if let FunctionArguments::List(list) = &mut call.args { &mut list.args } else { &mut none };
    let argument = |value| FunctionArg::Unnamed(FunctionArgExpr::Expr(value));
    match (&*name, &mut arguments[..]) {
        ("first" | "last", [_]) => arguments.push(argument(Expr::Identifier(Ident::new("time")))),
        ("anomaly_score", [_]) => arguments.extend(order.map(argument)),
        ("array_length", _) if catalog.is_postgres => {
            return template("nullif(CAST($1 AS INTEGER), 0)", &[Expr::Function(call.clone())]).map(Some);
        }
        ("array_dims" | "array_ndims", [_]) if catalog.is_postgres => {
            let result = if name == "array_dims" { "'[1:' || CAST(array_length($1) AS text) || ']'" } else { "1" };
            let sql = format!("CASE WHEN array_length($1) > 0 THEN {result} END");
            return template(&sql, &unnamed(arguments)).map(Some);
        }
        ("array_remove", [_, _]) if catalog.is_postgres => {
            let values = unnamed(arguments);
            // DataFusion's result is NULL if the element is. The last form doubles with each call that is nested in it.
            let sql = match &values[1] {
                element if is_null(element) => "array_compact($1)",
                Expr::Value(element) if !matches!(element.value, ast::Value::Placeholder(_)) => {
                    "array_remove_all($1, $2)"
                }
                _ => "CASE WHEN ($2) IS NULL THEN array_compact($1) ELSE array_remove_all($1, $2) END",
            };
            return template(sql, &values).map(Some);
        }
        ("array_replace", [_, _, _]) if catalog.is_postgres => call.name = vec![Ident::new("array_replace_all")].into(),
        ("regexp_like", [_, FunctionArg::Unnamed(FunctionArgExpr::Expr(pattern))]) if catalog.is_postgres => {
            super::translate_pattern(pattern)?;
        }
        ("current_timestamp" | "localtimestamp" | "localtime", [_]) => {
            let now = MACROS.iter().find(|(names, _)| names.contains(&&*name)).map_or("now()", |(_, now)| *now);
            return template(&format!("{WITH_MODIFIERS}({now}, $1, 0)"), &unnamed(arguments)).map(Some);
        }
        // The resolver takes each constant text for one whose type is still open.
        (
            "pg_typeof",
            [FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Cast { data_type: ast::DataType::Text, .. }))],
        ) => {
            return Ok(Some(text("text")));
        }
        // DataFusion's are unsigned, and would reach clients as `numeric`.
        ("ntile" | "cardinality" | "array_position", _) if catalog.is_postgres => {
            return template("CAST($1 AS INTEGER)", &[Expr::Function(call.clone())]).map(Some);
        }
        ("array_positions", _) if catalog.is_postgres => {
            return template("CAST($1 AS INTEGER[])", &[Expr::Function(call.clone())]).map(Some);
        }
        ("row_number" | "rank" | "dense_rank" | "ntile" | "array_length" | "cardinality" | "array_position", _) => {
            return template("CAST($1 AS BIGINT)", &[Expr::Function(call.clone())]).map(Some);
        }
        // In PostgreSQL it returns rows, also among the columns.
        ("generate_series", _) if catalog.is_postgres => {
            return template("unnest($1)", &[Expr::Function(call.clone())]).map(Some);
        }
        _ => {
            if let Some(replaced) = time_calls::rewrite(&name, arguments)? {
                return Ok(Some(replaced));
            }
            let is_replaced = name.starts_with("pg_") || name.starts_with("current_") || OF_SESSION.contains(&&*name);
            let found = MACROS.iter().find(|(names, _)| names.contains(&&*name));
            let values = if is_replaced || found.is_some() { unnamed(arguments) } else { Vec::new() };
            return match found {
                Some((_, expression)) => template(expression, &values).map(Some),
                None => constant(&name, &values, catalog),
            };
        }
    }
    Ok(None)
}

/// The names in [`constant`] that begin with neither `pg_` nor `current_`.
pub(crate) const OF_SESSION: [&str; 6] =
    ["version", "session_user", "user", "to_regclass", "parse_ident", "set_config"];

/// Returns the value of a function that the session or the catalogue decides.
pub(super) fn constant(name: &str, arguments: &[Expr], catalog: &Catalog) -> Result<Option<Expr>> {
    let (session, null) = (&catalog.session, || template("CAST(NULL AS TEXT)", &[]));
    let list = |items: Vec<String>| {
        Expr::Array(ast::Array { elem: items.iter().map(|item| text(item)).collect(), named: true })
    };
    let first =
        || arguments.first().and_then(text_of).ok_or_else(|| unsupported(format!("{name} takes a constant text")));
    Ok(Some(match name {
        "current_setting" | "to_regclass" | "set_config" if arguments.iter().take(2).any(is_null) => null()?,
        "set_config" if let (true, [_, value, is_local]) = (catalog.is_postgres, arguments) => {
            let value = text_of(value).ok_or_else(|| unsupported("set_config takes a constant text"))?;
            let is_local =
                ["true", "'t'", "'true'"].iter().any(|word| is_local.to_string().to_lowercase().contains(word));
            catalog.settings.borrow_mut().push((first()?.to_owned(), value.to_owned(), is_local));
            text(value)
        }
        "version" => text(concat!("PostgreSQL 15.0 (Meridian ", env!("CARGO_PKG_VERSION"), ")")),
        "current_database" | "current_catalog" => text(&session.database),
        "current_user" | "session_user" | "user" | "current_role" => {
            text(session.settings.get("session_authorization").map_or(OWNER, String::as_str))
        }
        "pg_get_userbyid" => text(OWNER),
        "current_schema" => {
            text(catalog.visible_schemas()?.first().map_or(catalog.default_schema(), |schema| &schema.1))
        }
        "current_schemas" => {
            let implicit = arguments.first().filter(|flag| flag.to_string() == "true").map(|_| "pg_catalog".to_owned());
            list(implicit.into_iter().chain(catalog.visible_schemas()?.into_iter().map(|schema| schema.1)).collect())
        }
        "current_setting" => match (&*first()?.to_lowercase(), arguments.len()) {
            (setting, _) if session.settings.contains_key(setting) => text(&session.settings[setting]),
            ("timezone", _) => text(&session.zone),
            (_, 2) => null()?,
            (setting, _) => return Err(invalid("42704", format!("unrecognized configuration parameter {setting:?}"))),
        },
        "pg_table_is_visible" => {
            let numbers =
                catalog.visible_schemas()?.iter().fold("0".to_owned(), |all, schema| format!("{all}, {}", schema.0));
            template(&format!("(($1) / {IDS_PER_SCHEMA} IN ({numbers}))"), arguments)?
        }
        "to_regclass" => {
            Expr::value(table_id(first()?, catalog)?.map_or(Value::Null, |id| Value::Number(id.to_string(), false)))
        }
        "parse_ident" => {
            let parts = tokens(first()?).filter_map(|(_, token)| match token {
                SqlToken::Word(word) => Some(word.to_lowercase()),
                SqlToken::Name(name) => Some(name.into_owned()),
                SqlToken::Text(_) | SqlToken::Sign(_) => None,
            });
            list(parts.collect())
        }
        _ => return Ok(None),
    }))
}

/// Returns the rows of a query as an array, which may be NULL if there are none.
pub(super) fn array_of(query: &ast::Query) -> Result<Expr> {
    if empty::is_empty(query) {
        return template("CAST(ARRAY[] AS TEXT[])", &[]);
    }
    let mut array = template("(SELECT array_agg(item) FROM (SELECT 1) AS items (item))", &[])?;
    if let Expr::Subquery(outer) = &mut array
        && let ast::SetExpr::Select(select) = &mut *outer.body
        && let TableFactor::Derived { subquery, .. } = &mut select.from[0].relation
    {
        **subquery = query.clone();
    }
    Ok(array)
}

pub(super) fn is_unnested_forecast(expression: &Expr) -> bool {
    let Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = expression else { return false };
    let [FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Function(inner)))] = &list.args[..] else { return false };
    last_name(name) == "unnest" && last_name(&inner.name) == "forecast"
}

/// Gives `unnest(forecast(…))` a column for each part of its rows, unless it has a name.
pub(super) fn expand_forecasts(select: &mut Select) -> Result<()> {
    for item in std::mem::take(&mut select.projection) {
        match item {
            SelectItem::UnnamedExpr(rows) if is_unnested_forecast(&rows) => {
                for column in FORECAST_COLUMNS {
                    let expr = template(&format!("get_field($1, '{column}')"), std::slice::from_ref(&rows))?;
                    select.projection.push(SelectItem::ExprWithAlias { expr, alias: Ident::new(column) });
                }
            }
            other => select.projection.push(other),
        }
    }
    Ok(())
}
