//! Casts to types that DataFusion lacks, or reads otherwise than PostgreSQL.

use datafusion::common::{Result, TableReference};
use datafusion::sql::sqlparser::ast::{
    self, ArrayElemTypeDef, CastKind, CharacterLength, DataType, ExactNumberInfo, Expr, Statement, TimezoneInfo, Value,
};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::Parser;

use super::names::name_of;
use super::{last_name, listed_items, template, text, text_of};
use crate::catalog::Catalog;
use crate::error::{invalid, syntax, unsupported};
use crate::postgres_types::{ELEMENT_TYPES, PostgresType};
use crate::resolve::{BLANK_PADDED, ONE_BYTE, WITH_MODIFIERS};
use crate::system_tables::SYSTEM_TABLE_ID;
use crate::table::place_of;
use crate::walk::{WalkStep, try_walk};

/// The names in `pg_type` that the parser knows as keywords.
const KEYWORD_TYPES: &str = "bool bytea date float4 float8 int2 int4 int8 interval json jsonb numeric time timestamp \
    timestamptz timetz varchar";

/// A type that is held in a wider one, such as `varchar(3)`.
struct NarrowType {
    /// `None` if the value is fitted as it is.
    holder: Option<DataType>,
    /// The expression that fits `$1` to the type.
    fitting: String,
}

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
    spell_as_keyword(data_type)?;
    if let Some(narrow) = NarrowType::of(data_type, text_of(value).is_some(), catalog.is_postgres) {
        let value = narrow.holder.map_or_else(|| Ok(value.clone()), |holder| cast(value.clone(), holder, catalog))?;
        return template(&narrow.fitting, &[value]).map(Some);
    }
    // `"char"` is held as text, but its integer is its code.
    if matches!(data_type, DataType::Int(_) | DataType::Integer(_) | DataType::Int4(_)) && name_of(value) == ONE_BYTE {
        return template("ascii($1)", std::slice::from_ref(value)).map(Some);
    }
    let name = match data_type {
        DataType::Regclass => "regclass".to_owned(),
        DataType::Custom(name, _) => last_name(name),
        DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) => {
            let written = (**item).clone();
            rewrite(&mut Expr::value(Value::Null), item, catalog)?;
            let is_flat = |items: &Vec<Expr>| items.first().is_some_and(|first| !matches!(first, Expr::Array(_)));
            let Some(items) = listed_items(value).filter(is_flat) else { return Ok(None) };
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
        DataType::Bytea
            if let Some(escaped) = text_of(value).filter(|own| catalog.is_postgres && own.contains('\\')) =>
        {
            let digits =
                escaped.strip_prefix("\\x").ok_or_else(|| unsupported(r"bytea takes no escapes: write \x and hex"))?;
            return template("decode($1, 'hex')", &[text(digits)]).map(Some);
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
        ("oid" | "regclass" | "regnamespace" | "regrole", _) => DataType::BigInt(None),
        ("text" | "name" | "char" | "bpchar" | "regproc" | "unknown", _) => DataType::Text,
        ("float8", _) => DataType::DoublePrecision,
        _ => return Ok(None),
    };
    Ok(None)
}

/// Turns `pg_catalog.timestamptz(0)` or `"numeric"(5)` into the type that it is without its schema and quotes.
fn spell_as_keyword(data_type: &mut DataType) -> Result<()> {
    match data_type {
        DataType::Array(ArrayElemTypeDef::SquareBracket(item, _) | ArrayElemTypeDef::Qualified(item, _)) => {
            spell_as_keyword(item)?;
            *data_type = DataType::Array(ArrayElemTypeDef::SquareBracket(item.clone(), None));
        }
        DataType::Custom(name, modifiers) if KEYWORD_TYPES.split(' ').any(|known| known == last_name(name)) => {
            let modifiers = if modifiers.is_empty() { String::new() } else { format!("({})", modifiers.join(", ")) };
            let parser = Parser::new(&PostgreSqlDialect {}).try_with_sql(&(last_name(name) + &modifiers));
            *data_type = parser.and_then(|mut parser| parser.parse_data_type()).map_err(syntax)?;
        }
        _ => {}
    }
    Ok(())
}

impl NarrowType {
    /// Clients of InfluxDB 3 keep its decimals and units of time, and `char` is any text to them.
    fn of(data_type: &DataType, is_constant: bool, is_postgres: bool) -> Option<Self> {
        let held = |holder, fitting| Some(Self { holder: Some(holder), fitting });
        let limited = |holder, size: u64, scale: i64| held(holder, format!("{WITH_MODIFIERS}($1, {size}, {scale})"));
        let padded = |length: u64| held(DataType::Text, format!("{BLANK_PADDED}($1, {length})"));
        let is_byte = |own: &DataType| matches!(own, DataType::Custom(name, _) if last_name(name) == "char");
        match data_type {
            DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) if is_byte(item) => {
                Some(Self { holder: None, fitting: format!("{ONE_BYTE}($1, 1)") })
            }
            DataType::Array(ArrayElemTypeDef::SquareBracket(item, _)) if **item != DataType::JSONB => {
                let Self { holder, fitting } = Self::of(item, is_constant, is_postgres)?;
                held(DataType::Array(ArrayElemTypeDef::SquareBracket(Box::new(holder?), None)), fitting)
            }
            own if is_byte(own) => Some(Self { holder: None, fitting: format!("{ONE_BYTE}($1, 0)") }),
            DataType::JSONB => held(DataType::JSON, "_jsonb($1)".to_owned()),
            DataType::Varchar(Some(CharacterLength::IntegerLength { length, .. }))
            | DataType::CharacterVarying(Some(CharacterLength::IntegerLength { length, .. }))
            | DataType::CharVarying(Some(CharacterLength::IntegerLength { length, .. })) => {
                limited(DataType::Text, *length, 0)
            }
            DataType::Character(Some(CharacterLength::IntegerLength { length, .. }))
            | DataType::Char(Some(CharacterLength::IntegerLength { length, .. })) => padded(*length),
            DataType::Custom(name, modifiers) if last_name(name) == "bpchar" => {
                padded(modifiers.first().map_or(Some(0), |length| length.parse().ok())?)
            }
            _ if !is_postgres => None,
            DataType::Character(None) | DataType::Char(None) => padded(1),
            DataType::Numeric(digits) | DataType::Decimal(digits) | DataType::Dec(digits) => match *digits {
                ExactNumberInfo::None => None,
                ExactNumberInfo::Precision(all) => limited(DataType::Numeric(ExactNumberInfo::None), all, 0),
                ExactNumberInfo::PrecisionAndScale(all, scale) => {
                    limited(DataType::Numeric(ExactNumberInfo::None), all, scale)
                }
            },
            // A stored time is shown with six digits anyway, and `rewrite` keeps the others for the shards.
            DataType::Timestamp(Some(digits), zone) if *digits != 6 || is_constant => {
                limited(DataType::Timestamp(None, *zone), *digits, 0)
            }
            DataType::Time(Some(digits), zone) => limited(DataType::Time(None, *zone), *digits, 0),
            _ => None,
        }
    }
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
