//! The columns that `CREATE TABLE` has given a table: their order, and which of them is the time, a tag or a field. The
//! catalogue stores them as SQL, in the form that [`Declaration::to_text`] writes.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::sql::sqlparser::ast::{ColumnDef, ColumnOption, CreateTable, Expr, Statement, TableConstraint};
use meridian_types::FieldType;

use crate::calendar::Calendar;
use crate::error::{invalid, unsupported};
use crate::rewrite::folded;
use crate::routines::casts::{float, read};
use crate::routines::kernel::Datum;
use crate::routines::modifiers::{as_jsonb, rounded_time};
use crate::statement::parse;
use crate::table::TableColumn;
use crate::value_type::JSON;

/// See the module.
#[derive(Debug)]
pub(crate) struct Declaration {
    pub(crate) columns: Vec<DeclaredColumn>,
    /// False if no `PRIMARY KEY` has named the tags, so that all columns of text are.
    pub(crate) has_key: bool,
}

#[derive(Debug)]
pub(crate) struct DeclaredColumn {
    pub(crate) name: String,
    role: ColumnRole,
    pub(crate) narrowing: Option<Narrowing>,
    /// True after `NOT NULL`.
    pub(crate) is_required: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ColumnRole {
    Time,
    Tag,
    Field(FieldType),
}

/// A declared type that takes fewer values than the column stores.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Narrowing {
    /// The decimals of a second.
    TimeDigits(i64),
    /// The most characters.
    Length(usize),
    SmallInt,
    Integer,
    Real,
    Json,
    Jsonb,
}

impl Declaration {
    pub(crate) fn read(table: &CreateTable) -> Result<Self> {
        let mut key = Vec::new();
        for constraint in &table.constraints {
            let TableConstraint::PrimaryKey(primary) = constraint else {
                return Err(unsupported(format!("{constraint} is not supported: a table takes only a PRIMARY KEY")));
            };
            let names = primary.columns.iter().map(|column| &column.column.expr);
            key.extend(
                names.map(|name| if let Expr::Identifier(name) = name { folded(name) } else { name.to_string() }),
            );
        }
        let mut columns =
            table.columns.iter().map(|column| DeclaredColumn::read(column, &mut key)).collect::<Result<Vec<_>>>()?;
        if let Some(name) = key.iter().find(|name| columns.iter().all(|column| column.name != **name)) {
            return Err(invalid("42703", format!("column {name:?} of the key does not exist")));
        }
        let mut names = std::collections::BTreeSet::new();
        for DeclaredColumn { name, role, .. } in &mut columns {
            *role = match (*role, key.contains(name)) {
                _ if !names.insert(name.clone()) => {
                    return Err(invalid("42701", format!("there are two columns {name:?}")));
                }
                (ColumnRole::Field(FieldType::Str), is_in_key) if is_in_key || key.is_empty() => ColumnRole::Tag,
                (ColumnRole::Field(_), true) => {
                    return Err(unsupported(format!("{name:?} is a tag, and must be text")));
                }
                (ColumnRole::Time, false) if !key.is_empty() => {
                    return Err(unsupported(format!("the PRIMARY KEY is the time and the tags: add {name:?} to it")));
                }
                (role, _) => role,
            };
        }
        let declaration = Self { columns, has_key: !key.is_empty() };
        match declaration.columns.iter().filter(|column| column.role == ColumnRole::Time).count() {
            1 if declaration.fields().next().is_some() => Ok(declaration),
            1 => Err(unsupported("a table needs a field: add a number, or name the time and the tags in PRIMARY KEY")),
            count => Err(unsupported(format!("a table has one column of the type timestamptz, not {count}"))),
        }
    }

    pub(crate) fn of_text(text: &str) -> Result<Self> {
        match parse(&format!("CREATE TABLE t ({text})"))? {
            Statement::CreateTable(table) => Self::read(&table),
            _ => unreachable!("it begins with CREATE TABLE"),
        }
    }

    pub(crate) fn to_text(&self) -> String {
        let quoted = |column: &DeclaredColumn| format!("\"{}\"", column.name.replace('"', "\"\""));
        let columns = self.columns.iter().map(|column| {
            let type_name = match column.role {
                ColumnRole::Time => "timestamptz",
                ColumnRole::Tag | ColumnRole::Field(FieldType::Str) => "text",
                ColumnRole::Field(FieldType::F64) => "float8",
                ColumnRole::Field(FieldType::I64) => "bigint",
                ColumnRole::Field(FieldType::U64) => "bigint unsigned",
                ColumnRole::Field(FieldType::Bool) => "boolean",
            };
            let type_name = column.narrowing.map_or_else(|| type_name.to_owned(), Narrowing::type_name);
            format!("{} {type_name}{}", quoted(column), if column.is_required { " NOT NULL" } else { "" })
        });
        let key = self.columns.iter().filter(|column| !matches!(column.role, ColumnRole::Field(_))).map(quoted);
        let key = self.has_key.then(|| format!("PRIMARY KEY ({})", Vec::from_iter(key).join(", ")));
        Vec::from_iter(columns.chain(key)).join(", ")
    }

    pub(crate) fn tags(&self) -> impl Iterator<Item = &str> {
        self.columns.iter().filter(|column| column.role == ColumnRole::Tag).map(|column| &*column.name)
    }

    pub(crate) fn fields(&self) -> impl Iterator<Item = (String, FieldType)> {
        self.columns.iter().filter_map(|column| match column.role {
            ColumnRole::Field(kind) => Some((column.name.clone(), kind)),
            ColumnRole::Time | ColumnRole::Tag => None,
        })
    }
}

impl DeclaredColumn {
    /// Takes all text for a field. Adds the column to the key if it says so itself.
    fn read(column: &ColumnDef, key: &mut Vec<String>) -> Result<Self> {
        let (name, written) = (folded(&column.name), column.data_type.to_string().to_lowercase());
        let role = match written.split('(').next().unwrap_or_default() {
            _ if written.ends_with(']') => None,
            time if time.starts_with("timestamp") => Some(ColumnRole::Time),
            "text" | "varchar" | "character varying" | "json" | "jsonb" => Some(ColumnRole::Field(FieldType::Str)),
            "smallint" | "int" | "integer" | "bigint" | "int2" | "int4" | "int8" => {
                Some(ColumnRole::Field(FieldType::I64))
            }
            "real" | "float" | "float4" | "float8" | "double" | "double precision" => {
                Some(ColumnRole::Field(FieldType::F64))
            }
            "bigint unsigned" => Some(ColumnRole::Field(FieldType::U64)),
            "bool" | "boolean" => Some(ColumnRole::Field(FieldType::Bool)),
            _ => None,
        };
        let types = "timestamptz, text, float8, bigint, bigint unsigned or boolean";
        let role = role.ok_or_else(|| unsupported(format!("column {name:?} is {written}: a table stores {types}")))?;
        let mut is_required = false;
        for option in &column.options {
            match (&option.option, option.option.to_string().to_lowercase().as_str()) {
                (ColumnOption::NotNull, _) => is_required = true,
                (ColumnOption::PrimaryKey(_), _) => key.push(name.clone()),
                (ColumnOption::Null, _) | (_, "default null") => {}
                (_, "default now()" | "default current_timestamp") if role == ColumnRole::Time => {}
                (other, _) => return Err(unsupported(format!("{other} is not supported for column {name:?}"))),
            }
        }
        Ok(Self { name, role, narrowing: Narrowing::of(&written), is_required })
    }

    pub(crate) fn is(&self, column: TableColumn<'_>) -> bool {
        match (self.role, column) {
            (ColumnRole::Time, TableColumn::Time) => true,
            (ColumnRole::Tag, TableColumn::Tag(name)) | (ColumnRole::Field(_), TableColumn::Field(name, _)) => {
                self.name == name
            }
            _ => false,
        }
    }
}

impl Narrowing {
    /// Takes a type in lower case.
    fn of(written: &str) -> Option<Self> {
        let (name, rest) = written.split_once('(').unwrap_or((written, ""));
        let size = rest.split([')', ' ']).next().and_then(|digits| digits.parse::<u32>().ok());
        Some(match (name, size) {
            ("timestamp" | "timestamptz", Some(digits)) => Self::TimeDigits(digits.into()),
            ("varchar" | "character varying", Some(length)) => Self::Length(length as usize),
            ("smallint" | "int2", _) => Self::SmallInt,
            ("int" | "integer" | "int4", _) => Self::Integer,
            ("real" | "float4", _) | ("float", Some(..25)) => Self::Real,
            ("json", _) => Self::Json,
            ("jsonb", _) => Self::Jsonb,
            _ => return None,
        })
    }

    /// Release 0.5 reads all these names too.
    fn type_name(self) -> String {
        match self {
            Self::TimeDigits(digits) => format!("timestamptz({digits})"),
            Self::Length(length) => format!("varchar({length})"),
            Self::SmallInt => "smallint".to_owned(),
            Self::Integer => "integer".to_owned(),
            Self::Real => "real".to_owned(),
            Self::Json => "json".to_owned(),
            Self::Jsonb => "jsonb".to_owned(),
        }
    }

    /// Returns the value that PostgreSQL would store in such a column.
    pub(crate) fn fit(self, value: Datum, column: &str, calendar: &Calendar) -> Result<Datum> {
        let fits = |whole: i128| {
            if self == Self::SmallInt { i16::try_from(whole).is_ok() } else { i32::try_from(whole).is_ok() }
        };
        Ok(match (self, value) {
            (Self::TimeDigits(digits), Datum::Int(nanos)) => Datum::Int(rounded_time(nanos, digits)),
            (Self::Length(length), Datum::Text(text)) if text.trim_end_matches(' ').chars().count() > length => {
                let text = format!(
                    "a value has {} characters, but column {column:?} is varchar({length})",
                    text.chars().count()
                );
                return Err(invalid("22001", text));
            }
            (Self::Length(length), Datum::Text(text)) => Datum::Text(text.chars().take(length).collect()),
            (Self::SmallInt | Self::Integer, Datum::Int(whole)) if !fits(whole) => {
                let text = format!("{whole} is out of range for column {column:?}, which is {}", self.type_name());
                return Err(invalid("22003", text));
            }
            (Self::Real, Datum::Float(value)) => {
                float(value, &DataType::Float32)?;
                // By way of its text, 0.1 stays 0.1.
                Datum::Float((value as f32).to_string().parse().unwrap_or(value))
            }
            (Self::Json, Datum::Text(text)) => read(&text, &JSON, calendar)?,
            (Self::Jsonb, Datum::Text(text)) => {
                read(&text, &JSON, calendar).and_then(|_| as_jsonb(&text)).map(Datum::Text)?
            }
            (_, other) => other,
        })
    }
}
