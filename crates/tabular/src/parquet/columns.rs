//! The columns of a file, and the meaning of their values. Folders named `key=value` are columns too, as in Hive.

use std::path::Path;

use meridian_types::FieldType;
use parquet::basic::{ConvertedType, LogicalType, TimeUnit, Type as PhysicalType};
use parquet::data_type::ByteArray;
use parquet::schema::types::{ColumnDescriptor, SchemaDescriptor};
use percent_encoding::percent_decode_str;

/// Value in the name of a folder that stands for null.
const NULL_PARTITION: &str = "__HIVE_DEFAULT_PARTITION__";
/// Most digits of a decimal that fits 128 bits.
const DECIMAL_DIGITS_MAX: i32 = 38;

/// A top-level column.
#[derive(Clone, Debug)]
pub(super) struct InputColumn {
    pub(super) label: String,
    pub(super) kind: ColumnKind,
    pub(super) origin: ColumnOrigin,
}

/// Place of the values of a column.
#[derive(Clone, Debug)]
pub(super) enum ColumnOrigin {
    /// The column chunk with this index in each row group.
    Leaf(usize),
    /// The name of a folder, with one value for all rows.
    Folder(Option<ByteArray>),
}

/// Logical type of a column.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ColumnKind {
    Null,
    Boolean,
    Signed,
    Unsigned,
    Float,
    /// A float of 16 bits.
    HalfFloat,
    Decimal {
        scale: u8,
    },
    Text,
    Binary,
    Uuid,
    Timestamp {
        unit_nanos: i64,
        is_utc: bool,
    },
    Date,
    TimeOfDay {
        unit_nanos: i64,
    },
    Unsupported(&'static str),
}

impl InputColumn {
    /// Returns the columns that a file stores. A nested one appears once.
    pub(super) fn of_file(schema: &SchemaDescriptor) -> Vec<Self> {
        let mut leaves = Vec::from_iter(0..schema.num_columns());
        leaves.dedup_by_key(|leaf| schema.get_column_root_idx(*leaf));
        Vec::from_iter(leaves.into_iter().map(|leaf| Self {
            label: schema.get_column_root(leaf).name().to_owned(),
            kind: ColumnKind::of(&schema.column(leaf)),
            origin: ColumnOrigin::Leaf(leaf),
        }))
    }

    /// Returns the columns of the folders around a file, from the innermost up to the first ordinary one.
    pub(super) fn of_folders(path: &Path) -> impl Iterator<Item = Self> {
        path.iter().rev().skip(1).map_while(|folder| {
            let (key, value) = folder.to_str()?.split_once('=').filter(|(key, _)| !key.is_empty())?;
            let value = (value != NULL_PARTITION).then(|| Vec::from_iter(percent_decode_str(value)).into());
            let label = percent_decode_str(key).decode_utf8().unwrap_or(key.into()).into_owned();
            Some(Self { label, kind: ColumnKind::Text, origin: ColumnOrigin::Folder(value) })
        })
    }

    /// True for the numbers that pandas stores with a filtered table, whose index has no name.
    pub(super) fn is_row_number(&self) -> bool {
        self.kind == ColumnKind::Signed && self.label.starts_with("__index_level_")
    }
}

impl ColumnKind {
    /// Returns the type of a field that neither the user nor the database has given one.
    pub(super) fn field_type(self) -> FieldType {
        match self {
            Self::Boolean => FieldType::Bool,
            Self::Signed | Self::Decimal { scale: 0 } => FieldType::I64,
            Self::Unsigned => FieldType::U64,
            Self::Float | Self::HalfFloat | Self::Decimal { .. } => FieldType::F64,
            _ => FieldType::Str,
        }
    }

    fn of(column: &ColumnDescriptor) -> Self {
        if column.path().parts().len() > 1 || column.max_rep_level() > 0 {
            return Self::Unsupported("lists, maps or structs");
        }
        match column.logical_type_ref() {
            Some(LogicalType::Timestamp(time)) => {
                Self::Timestamp { unit_nanos: nanos_of(&time.unit), is_utc: time.is_adjusted_to_u_t_c }
            }
            Some(LogicalType::Time(time)) => Self::TimeOfDay { unit_nanos: nanos_of(&time.unit) },
            Some(LogicalType::Uuid) => Self::Uuid,
            Some(LogicalType::Unknown) => Self::Null,
            Some(LogicalType::Float16) => Self::HalfFloat,
            _ => Self::of_converted(column),
        }
    }

    /// Old files have only converted types. For newer ones the library derives them from the logical types.
    fn of_converted(column: &ColumnDescriptor) -> Self {
        match column.converted_type() {
            ConvertedType::UTF8 | ConvertedType::ENUM | ConvertedType::JSON => Self::Text,
            ConvertedType::UINT_8 | ConvertedType::UINT_16 | ConvertedType::UINT_32 | ConvertedType::UINT_64 => {
                Self::Unsigned
            }
            ConvertedType::DECIMAL if column.type_precision() > DECIMAL_DIGITS_MAX => {
                Self::Unsupported("decimals of more than 38 digits")
            }
            ConvertedType::DECIMAL => Self::Decimal { scale: column.type_scale() as u8 },
            ConvertedType::DATE => Self::Date,
            ConvertedType::TIME_MILLIS => Self::TimeOfDay { unit_nanos: 1_000_000 },
            ConvertedType::TIME_MICROS => Self::TimeOfDay { unit_nanos: 1_000 },
            ConvertedType::TIMESTAMP_MILLIS => Self::Timestamp { unit_nanos: 1_000_000, is_utc: true },
            ConvertedType::TIMESTAMP_MICROS => Self::Timestamp { unit_nanos: 1_000, is_utc: true },
            ConvertedType::INTERVAL => Self::Unsupported("intervals"),
            _ => match column.physical_type() {
                PhysicalType::BOOLEAN => Self::Boolean,
                PhysicalType::INT32 | PhysicalType::INT64 => Self::Signed,
                PhysicalType::INT96 => Self::Timestamp { unit_nanos: 1, is_utc: true },
                PhysicalType::FLOAT | PhysicalType::DOUBLE => Self::Float,
                PhysicalType::BYTE_ARRAY | PhysicalType::FIXED_LEN_BYTE_ARRAY => Self::Binary,
            },
        }
    }
}

fn nanos_of(unit: &TimeUnit) -> i64 {
    match unit {
        TimeUnit::MILLIS => 1_000_000,
        TimeUnit::MICROS => 1_000,
        TimeUnit::NANOS => 1,
    }
}
