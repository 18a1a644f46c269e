//! A measurement as a table: `time`, then its tags, then its fields. The pushdown narrows what its scan returns.

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::Result;
use datafusion::logical_expr::{Expr, TableType};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{LexOrdering, PhysicalSortExpr};
use datafusion::physical_plan::ExecutionPlan;
use meridian_query::{CONDITIONS_MAX, MATCHERS_MAX, Plan, PlanBuilder, Predicate, ROW_FIELD};
use meridian_sql_wire::TableEntry;
use meridian_types::metrics::VALUE_FIELD;
use meridian_types::{FieldType, TimeRange, Timestamp};

use crate::declaration::Declaration;
use crate::link::RouterLink;
use crate::scan::{ScanColumn, ShardScan, build};

/// A measurement or a metric.
#[derive(Debug)]
pub(crate) struct StoredTable {
    pub(crate) link: RouterLink,
    /// The retention policy of the table, as `database/policy`.
    pub(crate) database: String,
    pub(crate) entry: TableEntry,
    pub(crate) schema: SchemaRef,
    /// The names and places of its columns in the order in which users see them.
    pub(crate) visible: Vec<(String, usize)>,
    pub(crate) declaration: Option<Declaration>,
    /// The time zone of the session, which the column `time` has.
    pub(crate) zone: String,
    /// False in a cluster that does not know [`ROW_FIELD`] yet.
    pub(crate) has_row_field: bool,
}

/// The meaning of a column.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum TableColumn<'a> {
    Time,
    Tag(&'a str),
    Field(&'a str, FieldType),
}

/// The conditions that the shards test.
#[derive(Clone, Debug)]
pub(crate) struct ShardFilter {
    /// Half-open, and perhaps empty.
    pub(crate) times: (i64, i64),
    pub(crate) predicates: Vec<Predicate>,
}

/// The rows that the shards return first, and how many.
#[derive(Clone, Default, Debug)]
pub(crate) struct RowOrder {
    /// Set if the query sorts by time.
    pub(crate) sort: Option<SortOptions>,
    pub(crate) limit: Option<usize>,
    /// The tags by which rows are sorted before their time counts.
    pub(crate) groups: Vec<String>,
    /// The rows that are enough of each group.
    pub(crate) group_limit: Option<u64>,
}

/// The raw rows of a table that a query needs.
#[derive(Clone, Debug)]
pub(crate) struct ShardTable {
    pub(crate) stored: Arc<StoredTable>,
    pub(crate) filter: ShardFilter,
    pub(crate) order: RowOrder,
}

impl StoredTable {
    pub(crate) fn new(
        link: RouterLink,
        database: &str,
        mut entry: TableEntry,
        zone: &str,
        has_row_field: bool,
    ) -> Result<Self> {
        let declaration = entry.declaration.as_deref().map(Declaration::of_text).transpose()?;
        // The shards know only the tags that some series has.
        entry.tags.extend(declaration.iter().flat_map(Declaration::tags).map(str::to_owned));
        entry.tags.sort();
        entry.tags.dedup();
        let is_field = |name: &String| entry.fields.binary_search_by(|field| field.0.cmp(name)).is_ok();
        let label = |name: &String, clashes: bool, kind: &str| match clashes || name == "time" || name.contains("::") {
            true => format!("{name}::{kind}"),
            false => name.clone(),
        };
        let time = Field::new("time", DataType::Timestamp(TimeUnit::Nanosecond, Some(zone.into())), false);
        let tags = entry.tags.iter().map(|tag| Field::new(label(tag, is_field(tag), "tag"), DataType::Utf8, true));
        let fields = entry.fields.iter().map(|(name, kind)| {
            Field::new(label(name, entry.tags.binary_search(name).is_ok(), "field"), arrow_type(*kind), true)
        });
        let schema = Arc::new(Schema::new([time].into_iter().chain(tags).chain(fields).collect::<Vec<_>>()));
        let (database, zone) = (database.to_owned(), zone.to_owned());
        let mut table = Self { link, database, entry, schema, visible: Vec::new(), declaration, zone, has_row_field };
        table.visible = table.visible_columns();
        Ok(table)
    }

    /// The declared columns come first. A write may have added others.
    fn visible_columns(&self) -> Vec<(String, usize)> {
        let declared = self.declaration.as_ref().map_or(&[][..], |declaration| &declaration.columns);
        let columns = self.schema.fields().iter().enumerate().map(|(index, field)| {
            match declared.iter().position(|one| one.is(self.column(index))) {
                Some(place) => (place, declared[place].name.clone(), index),
                None if declared.iter().any(|one| one.name == *field.name()) => {
                    let kind = if let TableColumn::Tag(_) = self.column(index) { "tag" } else { "field" };
                    (declared.len(), format!("{}::{kind}", field.name()), index)
                }
                None => (declared.len(), field.name().clone(), index),
            }
        });
        let mut columns = Vec::from_iter(columns);
        columns.sort_by_key(|(place, _, index)| (*place, *index));
        columns.into_iter().map(|(_, name, index)| (name, index)).collect()
    }

    pub(crate) fn column(&self, index: usize) -> TableColumn<'_> {
        let TableEntry { tags, fields, .. } = &self.entry;
        match index.checked_sub(1) {
            None => TableColumn::Time,
            Some(tag) if tag < tags.len() => TableColumn::Tag(&tags[tag]),
            Some(field) => TableColumn::Field(&fields[field - tags.len()].0, fields[field - tags.len()].1),
        }
    }

    /// Returns the meaning of an expression that is just a column.
    pub(crate) fn column_of(&self, expression: &Expr) -> Option<TableColumn<'_>> {
        let Expr::Column(column) = expression else { return None };
        self.schema.index_of(&column.name).ok().map(|index| self.column(index))
    }

    /// Adds fields by which the shards see every row, also one that has none of those in the list.
    pub(crate) fn complete_fields(&self, fields: &mut Vec<(String, FieldType)>) {
        let all = &self.entry.fields;
        let needed: Vec<(String, FieldType)> = match all.len() {
            count if count > 1 && self.has_row_field && fields.len() < count => {
                // Only its value tells a sample from a stale marker.
                let value = all.iter().filter(|field| self.entry.is_metric && field.0 == VALUE_FIELD);
                value.cloned().chain([row_field()]).collect()
            }
            _ if fields.contains(&row_field()) && !self.entry.is_metric => Vec::new(),
            _ => all.clone(),
        };
        for field in needed {
            place_of(fields, field);
        }
    }
}

pub(crate) fn row_field() -> (String, FieldType) {
    (ROW_FIELD.to_owned(), FieldType::Bool)
}

/// Returns the place of an item in a list, to which it is added unless it is there.
pub(crate) fn place_of<T: PartialEq>(list: &mut Vec<T>, item: T) -> usize {
    list.iter().position(|known| *known == item).unwrap_or_else(|| {
        list.push(item);
        list.len() - 1
    })
}

pub(crate) fn arrow_type(field_type: FieldType) -> DataType {
    match field_type {
        FieldType::F64 => DataType::Float64,
        FieldType::I64 => DataType::Int64,
        FieldType::U64 => DataType::UInt64,
        FieldType::Bool => DataType::Boolean,
        FieldType::Str => DataType::Utf8,
    }
}

impl ShardFilter {
    pub(crate) const ALL_TIME: (i64, i64) = (i64::MIN, i64::MAX);

    /// Returns `None` if no row can be in the range.
    pub(crate) fn range(&self) -> Option<TimeRange> {
        let [start, end] = [self.times.0, self.times.1].map(|nanos| Timestamp::default().saturating_add(nanos));
        TimeRange::new(start, end).ok()
    }
}

impl ShardTable {
    pub(crate) fn new(stored: StoredTable) -> Self {
        let filter = ShardFilter { times: ShardFilter::ALL_TIME, predicates: Vec::new() };
        Self { stored: Arc::new(stored), filter, order: RowOrder::default() }
    }

    /// Begins a plan with the table's conditions. Returns `None` if no row can fulfil them.
    pub(crate) fn plan(&self) -> Option<PlanBuilder> {
        let (mut matchers, mut conditions, mut others) = (Vec::new(), Vec::new(), Vec::new());
        for predicate in self.filter.predicates.iter().cloned() {
            match predicate {
                Predicate::Tag(matcher) if matchers.len() < MATCHERS_MAX => matchers.push(matcher),
                Predicate::Field(condition, kind) if conditions.len() < CONDITIONS_MAX => {
                    conditions.push((condition, kind))
                }
                other => others.push(other),
            }
        }
        let plan =
            Plan::builder(&self.stored.entry.name, self.filter.range()?).include_metric(self.stored.entry.is_metric);
        Some(
            plan.matchers(matchers)
                .conditions(conditions)
                .predicate((!others.is_empty()).then_some(Predicate::All(others))),
        )
    }

    /// Returns the scan for some columns.
    pub(crate) fn raw_scan(&self, projection: Option<&[usize]>, limit: Option<usize>) -> Result<ShardScan> {
        let stored = &self.stored;
        let indexes = projection.map_or_else(|| (0..stored.schema.fields().len()).collect(), <[usize]>::to_vec);
        let mut fields = Vec::new();
        let columns = indexes.iter().map(|index| match stored.column(*index) {
            TableColumn::Time => ScanColumn::Time,
            TableColumn::Tag(tag) => ScanColumn::Tag(tag.to_owned()),
            TableColumn::Field(name, kind) => ScanColumn::Value(place_of(&mut fields, (name.to_owned(), kind))),
        });
        let columns = columns.collect();
        stored.complete_fields(&mut fields);
        let RowOrder { sort, groups, group_limit, .. } = self.order.clone();
        let limit = limit.into_iter().chain(self.order.limit).min().map(|rows| rows as u64);
        let plan = self.plan().map(|plan| {
            let plan = plan.fields(fields).descending(sort.is_some_and(|sort| sort.descending));
            plan.group_by(groups).group_limit(group_limit).limit(limit)
        });
        let (plan, schema) = (plan.map(build).transpose()?, Arc::new(stored.schema.project(&indexes)?));
        Ok(ShardScan { table: Arc::clone(stored), plan, columns, schema, has_one_row: false })
    }
}

#[async_trait]
impl TableProvider for ShardTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.stored.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    async fn scan(
        &self,
        _: &dyn Session,
        projection: Option<&[usize]>,
        _: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let scan = self.raw_scan(projection, limit)?;
        // The router merges rows by group, and then by time. To it, a missing tag is the empty text, which comes first.
        let tag_order = SortOptions { descending: false, nulls_first: true };
        let time_order = self.order.sort.unwrap_or(SortOptions { descending: false, nulls_first: false });
        let tags = self.order.groups.iter().map(|tag| (ScanColumn::Tag(tag.clone()), tag_order));
        let order = LexOrdering::new(tags.chain([(ScanColumn::Time, time_order)]).map_while(|(key, sort)| {
            let place = scan.columns.iter().position(|column| *column == key)?;
            Some(PhysicalSortExpr::new(Arc::new(Column::new(scan.schema.field(place).name(), place)), sort))
        }));
        scan.into_plan(None, order)
    }
}
