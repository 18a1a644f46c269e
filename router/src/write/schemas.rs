//! Numbers for the schemas of measurements. Measurements with the same number have the same fields of the same types,
//! so rows that fit one of them fit all, and can share a table in a frame.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;

use meridian_types::FieldType;
use parking_lot::Mutex;

/// Fields of all remembered schemas, above which these are forgotten.
const FIELDS_MAX: usize = 256 << 10;

/// Number of a schema in this router. It never stands for another schema, but a forgotten one gets another number.
pub(crate) type Schema = NonZeroU32;

type Fields = Arc<BTreeMap<String, FieldType>>;

/// The schemas that this router has seen, bounded in size.
#[derive(Debug, Default)]
pub(crate) struct Schemas(Mutex<Numbered>);

#[derive(Debug, Default)]
struct Numbered {
    by_fields: BTreeMap<Fields, Schema>,
    fields: usize,
    last: u32,
}

impl Schemas {
    /// Returns the number of the schema with these fields. `None` once all numbers are used.
    fn number(&self, fields: &Fields) -> Option<Schema> {
        let mut numbered = self.0.lock();
        if let Some(known) = numbered.by_fields.get(fields) {
            return Some(*known);
        }
        if numbered.fields + fields.len() > FIELDS_MAX {
            (numbered.by_fields, numbered.fields) = (BTreeMap::new(), 0);
        }
        let schema = Schema::MIN.checked_add(numbered.last)?;
        numbered.last = schema.get();
        numbered.fields += fields.len();
        numbered.by_fields.insert(Arc::clone(fields), schema);
        Some(schema)
    }
}

/// The schemas that one request has looked up, so that it takes the lock of [`Schemas`] once for each.
#[derive(Debug)]
pub(crate) struct RequestSchemas<'a> {
    all: &'a Schemas,
    seen: BTreeMap<&'a Fields, Option<Schema>>,
}

impl<'a> RequestSchemas<'a> {
    pub(crate) fn new(all: &'a Schemas) -> Self {
        Self { all, seen: BTreeMap::new() }
    }

    pub(crate) fn number(&mut self, fields: &'a Fields) -> Option<Schema> {
        *self.seen.entry(fields).or_insert_with(|| self.all.number(fields))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_stands_for_one_schema_even_after_it_is_forgotten() {
        let schemas = Schemas::default();
        let number = |names: std::ops::Range<usize>, field_type| {
            schemas.number(&Arc::new(names.map(|name| (name.to_string(), field_type)).collect())).map(Schema::get)
        };
        assert_eq!([FieldType::F64, FieldType::I64, FieldType::F64].map(|of| number(0..2, of)), [1, 2, 1].map(Some));
        assert_eq!(number(0..FIELDS_MAX, FieldType::F64), Some(3));
        assert_eq!(number(0..2, FieldType::F64), Some(4));
        assert_eq!(schemas.0.lock().by_fields.len(), 1);
    }
}
