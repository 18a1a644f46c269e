//! Casts to types that DataFusion lacks, or reads otherwise than PostgreSQL.

use datafusion::common::{Result, TableReference};
use datafusion::sql::sqlparser::ast::{
    self, ArrayElemTypeDef, CastKind, CharacterLength, DataType, ExactNumberInfo, Expr, Statement, TimezoneInfo, Value,
};

use super::names::name_of;
use super::{last_name, listed_items, template, text, text_of};
use crate::catalog::Catalog;
use crate::error::{invalid, unsupported};
use crate::postgres_types::{ELEMENT_TYPES, PostgresType};
use crate::resolve::WITH_MODIFIERS;
use crate::system_tables::SYSTEM_TABLE_ID;
use crate::table::place_of;
use crate::walk::{WalkStep, try_walk};

/// DataFusion names an expression without its casts, so `avg(v)` and `avg(v::int)` would be one column. This puts each
/// cast into calls that do nothing, as many as tell it from the casts to other types.
pub(crate) fn tell_casts_apart(statement: &mut Statement) -> Result<()> {
    let mut types: Vec<DataType> = Vec::new();
    try_walk(statement, |step| {
        let WalkStep::AfterExpression(expression) = step else { return Ok(()) };
        let Expr::Cast { expr, data_type, .. } = expression else { return Ok(()) };
        let calls = if matches!(**expr, Expr::Value(_)) { 0 } else { place_of(&mut types, data_type.clone()) + 1 };
        let sql = format!("{}$1{}", "coalesce(".repeat(calls), ")".repeat(calls));
        *expression = template(&sql, std::slice::from_ref(expression))?;
        Ok(())
    })
}

/// Returns a cast that needs no further rewrite.
pub(super) fn cast(mut value: Expr, mut data_type: DataType, catalog: &Catalog) -> Result<Expr> {
    let replacement = rewrite(&mut value, &mut data_type, catalog)?;
    Ok(replacement.unwrap_or_else(|| Expr::Cast {
        kind: CastKind::Cast,
        expr: Box::new(value),
        data_type,
        format: None,
    }))
}

/// Returns what replaces a cast, if anything does. May also change its type in place.
pub(super) fn rewrite(value: &mut Expr, data_type: &mut DataType, catalog: &Catalog) -> Result<Option<Expr>> {
    if let Some((plain, size, scale)) = split_modifiers(data_type).filter(|_| catalog.is_postgres) {
        let value = cast(value.clone(), plain, catalog)?;
        return template(&format!("{WITH_MODIFIERS}($1, {size}, {scale})"), &[value]).map(Some);
    }
    let name = match data_type {
        DataType::Regclass => "regclass".to_owned(),
        DataType::Custom(name, _) => last_name(name),
        DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) => {
            let written = (**item).clone();
            rewrite(&mut Expr::value(Value::Null), item, catalog)?;
            let Some(items) = listed_items(value).filter(|items| !items.is_empty()) else { return Ok(None) };
            let elem = items.into_iter().map(|one| cast(one, written.clone(), catalog)).collect::<Result<_>>()?;
            return Ok(Some(Expr::Array(ast::Array { elem, named: true })));
        }
        DataType::Float(ExactNumberInfo::None | ExactNumberInfo::Precision(25..)) => "float8".to_owned(),
        DataType::Interval { fields, precision } if fields.is_some() || precision.is_some() => {
            return Err(unsupported(format!("a cast to {data_type} is not supported: use date_trunc")));
        }
        DataType::Time(_, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone) => {
            return Err(unsupported("time with time zone is not supported: use timestamptz"));
        }
        DataType::Character(_) => "text".to_owned(),
        // Only nanoseconds can be compared with the column `time` in the shards.
        DataType::Timestamp(precision @ Some(6), _) => {
            *precision = None;
            return Ok(None);
        }
        _ => return Ok(None),
    };
    let number = |id: i64| Ok(Some(Expr::value(Value::Number(id.to_string(), false))));
    *data_type = match (&*name, text_of(value).filter(|text| text.parse::<u32>().is_err())) {
        ("regclass", Some(table)) => {
            let missing = || invalid("42P01", format!("table {table:?} does not exist"));
            return number(table_id(table, catalog)?.ok_or_else(missing)?);
        }
        ("regtype", Some(name)) => {
            let is_named = |element: &&'static _| PostgresType { element, is_array: false }.display_name() == name;
            let found = ELEMENT_TYPES.iter().find(|element| element.name == name || is_named(element));
            return number(found.ok_or_else(|| invalid("42704", format!("type {name:?} does not exist")))?.id.into());
        }
        ("regtype", None) if name_of(value) == "pg_typeof" => DataType::Text,
        ("regtype", None) => return template("format_type($1, NULL)", std::slice::from_ref(value)).map(Some),
        ("oid" | "regclass" | "regnamespace" | "regrole" | "int8", _) => DataType::BigInt(None),
        ("text" | "name" | "char" | "bpchar" | "varchar" | "regproc" | "unknown", _) => DataType::Text,
        ("int2", _) => DataType::SmallInt(None),
        ("int4", _) => DataType::Int(None),
        ("float8", _) => DataType::DoublePrecision,
        ("bool", _) => DataType::Boolean,
        ("timestamptz", _) => DataType::Timestamp(None, TimezoneInfo::Tz),
        _ => return Ok(None),
    };
    Ok(None)
}

/// Splits a type such as `numeric(5, 2)[]` into the type without modifiers, its length or precision, and its scale.
fn split_modifiers(data_type: &DataType) -> Option<(DataType, u64, i64)> {
    Some(match data_type {
        DataType::Array(ArrayElemTypeDef::SquareBracket(item, length)) => {
            let (item, size, scale) = split_modifiers(item)?;
            (DataType::Array(ArrayElemTypeDef::SquareBracket(Box::new(item), *length)), size, scale)
        }
        DataType::Numeric(digits) | DataType::Decimal(digits) | DataType::Dec(digits) => match *digits {
            ExactNumberInfo::None => return None,
            ExactNumberInfo::Precision(all) => (DataType::Numeric(ExactNumberInfo::None), all, 0),
            ExactNumberInfo::PrecisionAndScale(all, scale) => (DataType::Numeric(ExactNumberInfo::None), all, scale),
        },
        DataType::Varchar(Some(CharacterLength::IntegerLength { length, .. }))
        | DataType::CharacterVarying(Some(CharacterLength::IntegerLength { length, .. }))
        | DataType::CharVarying(Some(CharacterLength::IntegerLength { length, .. }))
        | DataType::Character(Some(CharacterLength::IntegerLength { length, .. }))
        | DataType::Char(Some(CharacterLength::IntegerLength { length, .. })) => (DataType::Text, *length, 0),
        DataType::Character(None) | DataType::Char(None) => (DataType::Text, 1, 0),
        DataType::Custom(name, modifiers) => match (&*last_name(name), &modifiers[..]) {
            ("char", []) => (DataType::Text, 1, 0),
            ("varchar" | "bpchar", [length]) => (DataType::Text, length.parse().ok()?, 0),
            _ => return None,
        },
        // `rewrite` keeps the nanoseconds of `timestamp(6)`.
        DataType::Timestamp(Some(digits), zone) if *digits != 6 => (DataType::Timestamp(None, *zone), *digits, 0),
        _ => return None,
    })
}

/// A column of the type `regproc` has the name of a function, so it is compared with that of `pg_proc`, or with `-`.
pub(super) fn compare_functions(left: &mut Expr, right: &mut Expr) -> Result<()> {
    let is_function = |one: &Expr| ["typreceive", "typsend", "typinput"].contains(&&*name_of(one));
    let other = match (is_function(left), is_function(right)) {
        (true, _) => right,
        (_, true) => left,
        _ => return Ok(()),
    };
    match other {
        Expr::CompoundIdentifier(parts) if parts.last().is_some_and(|last| last.value == "oid") => {
            parts.splice(parts.len() - 1.., ["proname".into()]);
        }
        _ if other.to_string() == "0" => *other = text("-"),
        _ => {}
    }
    Ok(())
}

/// Returns the id of a table, by a name as SQL writes it.
pub(super) fn table_id(name: &str, catalog: &Catalog) -> Result<Option<i64>> {
    let name = TableReference::parse_str(name);
    if name.schema().map_or(name.table().starts_with("pg_"), |schema| schema == "pg_catalog") {
        return Ok(Some(SYSTEM_TABLE_ID));
    }
    let schemas = name.schema().map_or_else(|| catalog.visible_schemas(), |schema| Ok(vec![(0, schema.to_owned())]))?;
    let tables = catalog.list(false)?;
    let found = |(_, schema): &(i64, String)| {
        tables.iter().find(|one| one.schema == *schema && one.table.entry.name == name.table())
    };
    Ok(schemas.iter().find_map(found).map(|table| table.id))
}
