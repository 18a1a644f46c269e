//! A schema of Avro as a table of types, in which a reference to a name is an index.

use std::collections::BTreeMap;

use apache_avro::Schema;
use apache_avro::schema::{DecimalSchema, InnerDecimalSchema, UuidSchema};
use serde_json::json;

use super::names;
use crate::debezium::Shape;

const MILLIS: i64 = 1_000_000;
const MICROS: i64 = 1_000;
const DAYS: i64 = 86_400_000_000_000;

/// The schema with which a message was written.
#[derive(Debug)]
pub struct AvroSchema {
    pub(super) types: Vec<AvroType>,
    pub(super) root: usize,
    /// The types of Kafka Connect that the schema is annotated with.
    pub(crate) shape: Shape,
}

#[derive(Debug)]
pub(super) enum AvroType {
    Null,
    Boolean,
    /// `int` and `long` have the same encoding.
    Long,
    Float,
    Double,
    String,
    /// `bytes`, or `fixed` with its size.
    Bytes(Option<usize>, BytesMeaning),
    Time {
        unit_nanos: i64,
        is_local: bool,
    },
    Enum(Vec<String>),
    Record(Vec<(String, usize)>),
    Array(usize),
    Map(usize),
    Union(Vec<usize>),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum BytesMeaning {
    Opaque,
    Uuid,
    /// With its scale.
    Decimal(i64),
    /// A decimal whose value has its scale.
    BigDecimal,
}

impl AvroSchema {
    /// Parses a schema. `references` define the names that it uses, each after those that it uses itself.
    pub fn parse(text: &str, references: &[String]) -> Result<Self, String> {
        // As the fields of one record, each schema sees the names of those before it.
        let mut fields = Vec::new();
        let (mut shape, mut records) = (Shape::default(), BTreeMap::new());
        for (number, text) in references.iter().map(String::as_str).chain([text]).enumerate() {
            let mut schema = serde_json::from_str(text).map_err(|error| format!("it is not JSON: {error}"))?;
            shape = Shape::of_avro(&schema, "", &mut records);
            names::relax(&mut schema);
            fields.push(json!({ "name": format!("schema_{number}"), "type": schema }));
        }
        let all = json!({ "type": "record", "name": "meridian_connect_schemas", "fields": fields });
        let all = Schema::parse(all).map_err(|error| error.to_string())?;
        let mut table = TypeTable::default();
        let all = table.add(&all)?;
        match &table.types[all] {
            AvroType::Record(fields) if !fields.is_empty() => {
                Ok(Self { root: fields[fields.len() - 1].1, types: table.types, shape })
            }
            _ => Err("it defines no type".to_owned()),
        }
    }
}

#[derive(Default)]
struct TypeTable {
    types: Vec<AvroType>,
    /// Indexes by full names.
    names: BTreeMap<String, usize>,
}

impl TypeTable {
    /// Adds a type and all types in it. Returns its index.
    fn add(&mut self, schema: &Schema) -> Result<usize, String> {
        let index = self.types.len();
        if let Schema::Ref { name } = schema {
            return self.names.get(&name.fullname(None)).copied().ok_or_else(|| format!("{name} is not defined"));
        }
        if let Some(name) = schema.name() {
            self.names.insert(name.fullname(None), index);
        }
        // A record may refer to itself, so it has its index before its fields are added.
        self.types.push(AvroType::Null);
        self.types[index] = self.convert(schema)?;
        Ok(index)
    }

    fn convert(&mut self, schema: &Schema) -> Result<AvroType, String> {
        let time = |unit_nanos, is_local| AvroType::Time { unit_nanos, is_local };
        Ok(match schema {
            Schema::Null => AvroType::Null,
            Schema::Boolean => AvroType::Boolean,
            Schema::Int | Schema::Long | Schema::TimeMillis | Schema::TimeMicros => AvroType::Long,
            Schema::Float => AvroType::Float,
            Schema::Double => AvroType::Double,
            Schema::String | Schema::Uuid(UuidSchema::String) => AvroType::String,
            Schema::Bytes => AvroType::Bytes(None, BytesMeaning::Opaque),
            Schema::Fixed(fixed) | Schema::Duration(fixed) => AvroType::Bytes(Some(fixed.size), BytesMeaning::Opaque),
            Schema::Uuid(UuidSchema::Bytes) => AvroType::Bytes(None, BytesMeaning::Uuid),
            Schema::Uuid(UuidSchema::Fixed(fixed)) => AvroType::Bytes(Some(fixed.size), BytesMeaning::Uuid),
            Schema::Decimal(DecimalSchema { scale, inner, .. }) => {
                let size = if let InnerDecimalSchema::Fixed(fixed) = inner { Some(fixed.size) } else { None };
                AvroType::Bytes(size, BytesMeaning::Decimal(i64::try_from(*scale).unwrap_or(i64::MAX)))
            }
            Schema::BigDecimal => AvroType::Bytes(None, BytesMeaning::BigDecimal),
            Schema::Date => time(DAYS, true),
            Schema::TimestampMillis => time(MILLIS, false),
            Schema::TimestampMicros => time(MICROS, false),
            Schema::TimestampNanos => time(1, false),
            Schema::LocalTimestampMillis => time(MILLIS, true),
            Schema::LocalTimestampMicros => time(MICROS, true),
            Schema::LocalTimestampNanos => time(1, true),
            Schema::Enum(symbols) => AvroType::Enum(symbols.symbols.iter().map(|name| names::original(name)).collect()),
            Schema::Array(array) => AvroType::Array(self.add(&array.items)?),
            Schema::Map(map) => AvroType::Map(self.add(&map.types)?),
            Schema::Union(union) => {
                AvroType::Union(union.variants().iter().map(|branch| self.add(branch)).collect::<Result<_, _>>()?)
            }
            Schema::Record(record) => {
                let fields =
                    record.fields.iter().map(|field| Ok((names::original(&field.name), self.add(&field.schema)?)));
                AvroType::Record(fields.collect::<Result<_, String>>()?)
            }
            Schema::Ref { name } => return Err(format!("{name} is not defined")),
        })
    }
}
