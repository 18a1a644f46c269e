//! Finds schemas and tables by their names. A schema is a retention policy, and the default one is also `public` and
//! `iox`. Asks the router once for each.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::common::{Result, TableReference};
use meridian_sql_wire::{
    AnswerFormat, FromWorker, SchemaEntry, SqlError, SqlRequest, SqlSession, TableEntry, ToWorker,
};
use meridian_types::Code;

use crate::error::{external, hint, invalid};
use crate::identity::Identities;
use crate::link::{RouterLink, unexpected};
use crate::table::StoredTable;
use crate::{system_tables, view};

/// The id of a table begins with the number of its schema.
pub(crate) const IDS_PER_SCHEMA: i64 = 1 << 22;

/// The catalogue as one request sees it.
#[derive(Debug)]
pub(crate) struct Catalog {
    pub(crate) link: RouterLink,
    pub(crate) session: SqlSession,
    /// True if the client speaks PostgreSQL's protocol, and so expects its names.
    pub(crate) is_postgres: bool,
    /// The calls of `set_config`: a name, a value, and true if it is local.
    pub(crate) settings: RefCell<Vec<(String, String, bool)>>,
    has_row_field: bool,
    /// The default one comes first.
    schemas: OnceCell<Vec<SchemaEntry>>,
    /// By policy, name, and whether they have their tags.
    tables: RefCell<BTreeMap<TablesKey, Arc<[TableEntry]>>>,
}

type TablesKey = (String, Option<String>, bool);

/// A table, as the lists of all tables show it.
#[derive(Debug)]
pub(crate) struct ListedTable {
    pub(crate) id: i64,
    pub(crate) schema: String,
    pub(crate) table: StoredTable,
}

impl Catalog {
    pub(crate) fn new(link: RouterLink, request: &SqlRequest, has_row_field: bool) -> Self {
        let (session, is_postgres) = (request.session.clone(), matches!(request.format, AnswerFormat::Postgres(_)));
        let (settings, schemas, tables) = <_>::default();
        Self { link, session, is_postgres, settings, has_row_field, schemas, tables }
    }

    pub(crate) fn provider(&self, name: &TableReference, identities: &Identities) -> Result<Arc<dyn TableProvider>> {
        match system_tables::find(self, name)? {
            Some(system) => Ok(system),
            None => view::of(self.table(name)?, identities),
        }
    }

    pub(crate) fn table(&self, name: &TableReference) -> Result<StoredTable> {
        let missing = |why: &str| {
            external(SqlError::new(
                Code::NoMeasurement,
                "42P01",
                format!("table {:?} does not exist{why}", name.to_string()),
            ))
        };
        if self.session.database.is_empty() {
            return Err(missing(": the request names no database"));
        }
        if name.catalog().is_some_and(|database| database != self.session.database && database != "public") {
            return Err(missing(": a statement can read only the database of its session"));
        }
        if matches!(name.schema(), Some("pg_catalog" | "information_schema")) {
            return Err(missing(" among the system tables that Meridian has"));
        }
        let sought = self.sought_schemas(name)?;
        for (_, schema) in &sought {
            if let Some(entry) = self.entries(schema, Some(name.table()), true)?.first() {
                return self.stored(schema, entry);
            }
        }
        let Some((_, schema)) = sought.first() else { return Err(missing(": there is no such schema")) };
        Err(missing(&hint(name.table(), self.entries(schema, None, false)?.iter().map(|entry| &*entry.name))))
    }

    /// Returns the retention policy in which a table is created, and true if it has one of that name.
    pub(crate) fn place_for(&self, name: &TableReference) -> Result<(String, bool)> {
        let is_here = name.catalog().is_none_or(|database| database == self.session.database);
        let Some(&(_, schema)) = self.sought_schemas(name)?.first().filter(|_| is_here) else {
            return Err(invalid("3F000", format!("there is no schema for {name}: a schema is a retention policy")));
        };
        Ok((schema.database.clone(), !self.entries(schema, Some(name.table()), true)?.is_empty()))
    }

    fn sought_schemas(&self, name: &TableReference) -> Result<Vec<(i64, &SchemaEntry)>> {
        name.schema().map_or_else(|| self.search_path(), |schema| self.schema(schema).map(Vec::from_iter))
    }

    /// Returns the tables of all schemas. Ids depend on little but the names, so that the next statement finds them.
    pub(crate) fn list(&self, has_tags: bool) -> Result<Vec<ListedTable>> {
        let mut listed = Vec::new();
        for (number, schema) in (1..).zip(self.schemas()?) {
            let mut taken = std::collections::BTreeSet::new();
            for entry in &*self.entries(schema, None, has_tags)? {
                let hash =
                    entry.name.bytes().fold(0, |hash, byte| (hash * 8_191 + i64::from(byte)) % (IDS_PER_SCHEMA - 3));
                let free =
                    (hash..).map(|id| 1 + id % (IDS_PER_SCHEMA - 1)).find(|id| taken.insert(*id)).unwrap_or(hash);
                let (schema, table) = (self.name_of(schema), self.stored(schema, entry)?);
                listed.push(ListedTable { id: number * IDS_PER_SCHEMA + free, schema, table });
            }
        }
        Ok(listed)
    }

    /// Returns the number and the name of each schema.
    pub(crate) fn schema_names(&self) -> Result<Vec<(i64, String)>> {
        Ok((1..).zip(self.schemas()?).map(|(number, schema)| (number, self.name_of(schema))).collect())
    }

    /// Returns the numbers and names of the schemas in which a name without one is sought.
    pub(crate) fn visible_schemas(&self) -> Result<Vec<(i64, String)>> {
        Ok(self.search_path()?.into_iter().map(|(number, schema)| (number, self.name_of(schema))).collect())
    }

    pub(crate) fn databases(&self) -> Result<Vec<String>> {
        let (ToWorker::Databases(names), _) = self.link.ask(&FromWorker::Databases, &[])? else {
            return Err(unexpected());
        };
        Ok(names)
    }

    /// Returns the name under which the default policy is listed.
    pub(crate) fn default_schema(&self) -> &'static str {
        if self.is_postgres { "public" } else { "iox" }
    }

    fn name_of(&self, schema: &SchemaEntry) -> String {
        if schema.is_default { self.default_schema() } else { &schema.policy }.to_owned()
    }

    fn search_path(&self) -> Result<Vec<(i64, &SchemaEntry)>> {
        let default = ["public".to_owned()];
        let path = if self.session.search_path.is_empty() { &default[..] } else { &self.session.search_path };
        path.iter().filter_map(|name| self.schema(name).transpose()).collect()
    }

    fn schema(&self, name: &str) -> Result<Option<(i64, &SchemaEntry)>> {
        let all = || self.schemas().map(|schemas| (1..).zip(schemas));
        let default = all()?.next().filter(|_| matches!(name, "public" | "iox"));
        Ok(default.or(all()?.find(|(_, schema)| schema.policy == name)))
    }

    fn schemas(&self) -> Result<&[SchemaEntry]> {
        if self.schemas.get().is_none() && !self.session.database.is_empty() {
            let (ToWorker::Schemas(mut all), _) = self.link.ask(&FromWorker::Schemas, &[])? else {
                return Err(unexpected());
            };
            all.sort_by_key(|schema| !schema.is_default);
            self.schemas.get_or_init(|| all);
        }
        Ok(self.schemas.get().map_or(&[], Vec::as_slice))
    }

    fn entries(&self, schema: &SchemaEntry, name: Option<&str>, has_tags: bool) -> Result<Arc<[TableEntry]>> {
        let key = (schema.database.clone(), name.map(str::to_owned), has_tags);
        if let Some(known) = self.tables.borrow().get(&key) {
            return Ok(Arc::clone(known));
        }
        let question = FromWorker::Tables { database: key.0.clone(), name: key.1.clone(), has_tags };
        let (ToWorker::Tables(entries), _) = self.link.ask(&question, &[])? else { return Err(unexpected()) };
        Ok(Arc::clone(self.tables.borrow_mut().entry(key).or_insert(entries.into())))
    }

    fn stored(&self, schema: &SchemaEntry, entry: &TableEntry) -> Result<StoredTable> {
        StoredTable::new(self.link.clone(), &schema.database, entry.clone(), &self.session.zone, self.has_row_field)
    }
}
