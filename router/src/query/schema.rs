//! Schema of a database: its measurements, their fields with types, and their tags. Metrics are listed as they
//! are stored, and each can be asked for by its name.

use meridian_language::fields_with_metric;
use meridian_proto::v1;
use meridian_types::{Access, Failure};

use super::QueryService;
use crate::auth::RequestContext;

impl QueryService {
    /// Returns the schema of a database or of one measurement, with everything that was acknowledged before this call.
    pub(crate) async fn schema(
        &self,
        context: &RequestContext,
        request: v1::SchemaRequest,
    ) -> Result<v1::SchemaReply, Failure> {
        let (map, database) = self.auth.newest_database(context, &request.database, &[Access::Read]).await?;
        let mut slots = Vec::new();
        self.slots.admit_query(&map, &database.name, &mut slots)?;
        let named = request.measurement.as_deref();
        let mut tags = context.cluster.tags_by_measurement(context, database.id, named).await?;
        // Looking up the tags has fetched the newest map.
        let map = self.cluster.map();
        if let Some(name) = named
            && let Some(mut all_tags) = self.tags.metric_tags(context, &database, name).await?
        {
            all_tags.extend(tags.remove(name).unwrap_or_default());
            let fields = fields_with_metric(map.fields(database.id, name).cloned()).iter().map(column).collect();
            let metric = v1::MeasurementSchema { name: name.to_owned(), fields, tags: all_tags.into_iter().collect() };
            return Ok(v1::SchemaReply { measurements: vec![metric], ..Default::default() });
        }
        let measurements = map.measurements(database.id).filter(|(name, _)| named.is_none_or(|named| named == *name));
        let measurements: Vec<_> = measurements
            .map(|(name, fields)| v1::MeasurementSchema {
                name: name.clone(),
                fields: fields.iter().map(column).collect(),
                tags: tags.remove(name).unwrap_or_default().into_iter().collect(),
            })
            .collect();
        if let Some(named) = named.filter(|_| measurements.is_empty()) {
            return Err(crate::lookup::no_measurement(&map, &database, named));
        }
        Ok(v1::SchemaReply { measurements, ..Default::default() })
    }
}

fn column((name, field_type): (&String, &meridian_types::FieldType)) -> v1::Column {
    v1::Column { name: name.clone(), r#type: v1::FieldType::from(*field_type).into() }
}
