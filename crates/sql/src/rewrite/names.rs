//! Names the columns of each `SELECT`. For its clients they get PostgreSQL's names, and otherwise DataFusion's, as in
//! InfluxDB 3. DataFusion wants each name once, so a repeated one gets a mark and a number, which no client sees.

use std::collections::BTreeSet;

use datafusion::sql::sqlparser::ast::{
    ArrayElemTypeDef, DataType, ExactNumberInfo, Expr, Ident, Select, SelectItem, SetExpr, Statement, TimezoneInfo,
};

use super::{folded, last_name};
use crate::output::COLUMN_MARK;
use crate::walk::{WalkStep, walk};

const UNNAMED: &str = "?column?";

pub(crate) fn name_columns(statement: &mut Statement, is_postgres: bool) {
    walk(statement, |step| {
        if let WalkStep::BeforeSelect(select) = step {
            name_items(select, is_postgres);
        }
    });
}

fn name_items(select: &mut Select, is_postgres: bool) {
    let is_wildcard = |item: &SelectItem| matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..));
    let has_wildcard = select.projection.iter().any(is_wildcard);
    // A name that the query gives stays, so that `ORDER BY` finds it.
    let given: BTreeSet<String> = select
        .projection
        .iter()
        .filter_map(|item| match item {
            SelectItem::ExprWithAlias { alias, .. } => Some(folded(alias)),
            _ => None,
        })
        .collect();
    let columns: BTreeSet<String> = select
        .projection
        .iter()
        .filter_map(|item| match item {
            SelectItem::UnnamedExpr(column) if is_column(column) => Some(name_of(column)),
            _ => None,
        })
        .collect();
    let (mut aliases, mut expressions) = (BTreeSet::new(), BTreeSet::new());
    for (place, item) in select.projection.iter_mut().enumerate() {
        let marked = |name: &str| Ident::with_quote('"', format!("{name}{COLUMN_MARK}{place}"));
        match item {
            SelectItem::ExprWithAlias { alias, .. } if !aliases.insert(folded(alias)) => {
                *alias = marked(&folded(alias))
            }
            SelectItem::UnnamedExpr(expr) if !super::calls::is_unnested_forecast(expr) => {
                let (name, is_first) = (name_of(expr), expressions.insert(expr.to_string().to_lowercase()));
                let is_taken = given.contains(&name) || has_wildcard;
                let alias = match expr {
                    _ if is_column(expr) && is_first && !is_taken => continue,
                    _ if is_column(expr) => marked(&name),
                    // DataFusion names a cast as what it casts.
                    _ if !is_postgres && is_first && !matches!(expr, Expr::Cast { .. }) => {
                        // A subquery may have this name for DataFusion too.
                        aliases.insert(name);
                        continue;
                    }
                    _ if is_taken || name == UNNAMED || columns.contains(&name) || !aliases.insert(name.clone()) => {
                        marked(&name)
                    }
                    _ => Ident::with_quote('"', name),
                };
                *item = SelectItem::ExprWithAlias { expr: std::mem::replace(expr, super::text("")), alias };
            }
            _ => {}
        }
    }
}

fn is_column(expression: &Expr) -> bool {
    match expression {
        Expr::Identifier(name) => name.quote_style.is_some() || !name.value.eq_ignore_ascii_case("current_schema"),
        Expr::CompoundIdentifier(_) => true,
        Expr::Nested(inner) => is_column(inner),
        _ => false,
    }
}

/// Returns the name that PostgreSQL gives the column of an expression.
pub(super) fn name_of(expression: &Expr) -> String {
    let name = match expression {
        Expr::Identifier(name) => return folded(name),
        Expr::CompoundIdentifier(parts) => return parts.last().map(folded).unwrap_or_default(),
        Expr::Function(call) => return last_name(&call.name),
        Expr::Nested(inner) | Expr::Collate { expr: inner, .. } | Expr::CompoundFieldAccess { root: inner, .. } => {
            return name_of(inner);
        }
        Expr::Cast { expr, data_type, .. } => {
            return if has_own_name(expr) { name_of(expr) } else { type_name(data_type) };
        }
        Expr::TypedString(typed) => return type_name(&typed.data_type),
        Expr::Subquery(query) => match &*query.body {
            SetExpr::Select(select) => {
                return select.projection.first().and_then(item_name).unwrap_or_else(|| UNNAMED.to_owned());
            }
            _ => UNNAMED,
        },
        Expr::Case { else_result: Some(last), .. } if has_own_name(last) => return name_of(last),
        Expr::Case { .. } => "case",
        Expr::Exists { .. } => "exists",
        Expr::Array(_) => "array",
        Expr::Interval(_) => "interval",
        Expr::Extract { .. } => "extract",
        Expr::AtTimeZone { .. } => "timezone",
        Expr::Floor { .. } => "floor",
        Expr::Ceil { .. } => "ceil",
        Expr::Substring { shorthand: true, .. } => "substr",
        Expr::Substring { .. } => "substring",
        Expr::Trim { .. } => "btrim",
        Expr::Overlay { .. } => "overlay",
        Expr::Position { .. } => "position",
        _ => UNNAMED,
    };
    name.to_owned()
}

/// False if the name is only that of a type or a keyword, which gives way to a cast around it.
fn has_own_name(expression: &Expr) -> bool {
    match expression {
        Expr::Nested(inner) | Expr::Cast { expr: inner, .. } => has_own_name(inner),
        Expr::Case { else_result, .. } => else_result.as_deref().is_some_and(has_own_name),
        Expr::TypedString(_) | Expr::Interval(_) => false,
        other => name_of(other) != UNNAMED,
    }
}

/// Returns the name of a type in `pg_type`.
fn type_name(data_type: &DataType) -> String {
    let written = data_type.to_string().to_lowercase();
    let name = match data_type {
        DataType::Array(ArrayElemTypeDef::SquareBracket(item, _) | ArrayElemTypeDef::Qualified(item, _)) => {
            return type_name(item);
        }
        DataType::Custom(name, _) => return last_name(name),
        DataType::SmallInt(_) => "int2",
        DataType::Int(_) | DataType::Integer(_) => "int4",
        DataType::BigInt(_) => "int8",
        DataType::Real | DataType::Float(ExactNumberInfo::Precision(..25)) => "float4",
        DataType::Float(_) | DataType::DoublePrecision => "float8",
        DataType::Decimal(_) | DataType::Dec(_) => "numeric",
        DataType::Boolean => "bool",
        DataType::Char(_) | DataType::Character(_) => "bpchar",
        DataType::CharVarying(_) | DataType::CharacterVarying(_) => "varchar",
        DataType::Timestamp(_, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone) => "timestamptz",
        _ => written.split([' ', '(']).next().unwrap_or_default(),
    };
    name.to_owned()
}

/// Returns `None` for a wildcard.
pub(super) fn item_name(item: &SelectItem) -> Option<String> {
    match item {
        SelectItem::UnnamedExpr(expression) => Some(name_of(expression)),
        SelectItem::ExprWithAlias { alias, .. } => Some(folded(alias)),
        _ => None,
    }
}
