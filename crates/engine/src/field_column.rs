//! The column in which the values of a field are stored.

use meridian_types::{FieldType, Value};

/// The column of a field. A field that changed from integers to floats has two: this one, and that of its older values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FieldColumn {
    /// Columns of a measurement are numbered from 0 in order of first appearance.
    pub(crate) number: u16,
    pub(crate) field_type: FieldType,
    /// Number and type of the column with the older values, if this is a float field that had integers once. Every
    /// value of this column is later in the log.
    pub(crate) integers: Option<(u16, FieldType)>,
}

/// Stands for no column at all.
const NO_COLUMN: u16 = u16::MAX;

impl FieldColumn {
    pub(crate) fn new(number: u16, field_type: FieldType) -> Self {
        Self { number, field_type, integers: None }
    }

    /// Returns numbers and types of all columns that have values of the field.
    pub(crate) fn columns(self) -> impl Iterator<Item = (u16, FieldType)> {
        [(self.number, self.field_type)].into_iter().chain(self.integers).filter(|(number, _)| *number != NO_COLUMN)
    }

    /// True if values of this type are stored here. With `mixes_numbers`, a column of floats takes integers too,
    /// because those that were sent before their field became one of floats may arrive afterwards.
    pub(crate) fn takes(self, given: FieldType, mixes_numbers: bool) -> bool {
        self.field_type == given || mixes_numbers && self.field_type == FieldType::F64 && given.is_whole()
    }

    /// Returns the column as a query of this type must read it, or `None` if the types do not fit. Integers can be read
    /// as floats.
    pub(crate) fn read_as(self, field_type: FieldType) -> Option<Self> {
        match (self.field_type, field_type) {
            (stored, wanted) if stored == wanted => Some(self),
            (stored, FieldType::F64) if stored.is_whole() => {
                Some(Self { number: NO_COLUMN, field_type: FieldType::F64, integers: Some((self.number, stored)) })
            }
            _ => None,
        }
    }

    /// Converts a cell of this column to its value. Returns `None` for text.
    pub(crate) fn value(self, cell: u64) -> Option<Value> {
        match self.field_type {
            FieldType::F64 => Some(Value::F64(f64::from_bits(cell))),
            FieldType::I64 => Some(Value::I64(cell.cast_signed())),
            FieldType::U64 => Some(Value::U64(cell)),
            FieldType::Bool => Some(Value::Bool(cell != 0)),
            FieldType::Str => None,
        }
    }
}

/// Converts an integer cell to the nearest float.
pub(crate) fn as_float(field_type: FieldType, cell: u64) -> f64 {
    if field_type == FieldType::I64 { cell.cast_signed() as f64 } else { cell as f64 }
}
