//! Gives each column of a file its role. Flags win over what the file declares, and that wins over the names that the
//! database has. All other columns are fields.

mod sample; // the first cells of a column
mod split_time; // times in several columns
pub(crate) mod time_column;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use meridian_types::FieldType;

pub(crate) use self::sample::{ColumnSample, SAMPLE_ROWS};
pub(crate) use self::time_column::TimeLayout;
use crate::reader::excerpt;
use crate::{FlagChoice, ImportOptions, TableReadError, TableSchema};

/// The use of all columns of a file.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct ColumnMapping {
    /// The measurement of all rows, or `None` if a column holds it.
    pub measurement: Option<String>,
    /// The columns, in the order of the file.
    pub columns: Vec<MappedColumn>,
    /// The sheet that is read, if the workbook has others.
    pub sheet: Option<String>,
    /// Assumptions that the user should see.
    pub notes: Vec<String>,
    /// Indexes of the columns whose cells together spell the time.
    pub time_columns: Vec<usize>,
    /// Other columns that could spell the time, and may tell apart rows which these do not.
    pub time_choices: Vec<FlagChoice>,
    /// True if the first rows have dates without a time of day.
    pub has_only_dates: bool,
    /// True if a column beside such dates has times of day, or is a tag that seems to number the periods of a day.
    pub omits_time_of_day: bool,
    pub(crate) time_layout: TimeLayout,
}

/// The use of one column.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct MappedColumn {
    /// The name in the file.
    pub label: String,
    /// The name of the tag or the field.
    pub name: String,
    /// The part of a row that the column holds.
    pub role: ColumnRole,
}

/// The part of a row that a column holds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ColumnRole {
    /// The time, or a part of it.
    Time,
    /// The measurement.
    Measurement,
    /// A tag.
    Tag,
    /// A field. It has no type if it has no values, or if the type depends on the row.
    Field(Option<FieldType>),
    /// The name of a field, as `_field` of Flux.
    FieldName,
    /// The value of that field, as `_value` of Flux.
    FieldValue(Option<FieldType>),
    /// Tags in the form `a=1,b=2`.
    TagSet,
    /// Nothing.
    Ignored,
}

/// A column as the file describes it.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct SourceColumn {
    pub(crate) label: String,
    /// True if the type or the first values of the column are dates.
    pub(crate) looks_like_time: bool,
    pub(crate) declared: Option<ColumnRole>,
    pub(crate) sample: ColumnSample,
}

impl ColumnMapping {
    /// Maps the only table of a file. An exported file has a `schema`.
    pub(crate) fn assign(
        sources: &[SourceColumn],
        schema: Option<&TableSchema>,
        options: &ImportOptions,
    ) -> Result<Self, TableReadError> {
        check_flags(&labels(sources), options)?;
        Self::assign_table(sources, schema, options)
    }

    /// Maps one of several tables, which need not have each column that a flag names.
    pub(crate) fn assign_table(
        sources: &[SourceColumn],
        schema: Option<&TableSchema>,
        options: &ImportOptions,
    ) -> Result<Self, TableReadError> {
        let labels = labels(sources);
        let exported = schema.map(exported_roles).unwrap_or_default();
        let (mut names, mut roles): (Vec<&str>, Vec<Option<ColumnRole>>) =
            sources.iter().map(|source| exported.get(&source.label).copied().unwrap_or(source.own_role())).unzip();
        let mut flagged = BTreeMap::new();
        let flags = flagged_columns(&labels, options);
        for (flag, name, role) in flags.iter().map(|(flag, name, role)| (*flag, &**name, *role)) {
            for at in find_columns(&labels, name) {
                if let Some((other, _)) = flagged.insert(at, (flag, role)).filter(|other| other.1 != role) {
                    let message = format!("column {} is named by {other} and by {flag}", excerpt(labels[at]));
                    return Err(TableReadError::refused(message, "give each column one role"));
                }
                names[at] = if name == labels[at] { names[at] } else { split_prefix(name).0 };
                roles[at] = match (roles[at], role) {
                    (Some(ColumnRole::FieldValue(_)), ColumnRole::Field(given)) => Some(ColumnRole::FieldValue(given)),
                    _ => Some(role),
                };
            }
        }
        let mut mapping = Self::default();
        mapping.choose_measurement(&labels, &mut roles, schema, options)?;
        let stored = mapping.measurement.as_ref().and_then(|measurement| options.stored_table(measurement));
        let stored = stored.map(|table| stored_roles(table, &names)).unwrap_or_default();
        let known = Vec::from_iter(names.iter().map(|name| {
            let known = stored.get(*name).or_else(|| stored.get(&name.to_lowercase()));
            known.copied().filter(|known| known.0 == *name || !names.contains(&known.0))
        }));
        for (measurement, name) in &options.inferred_tags {
            let is_own = mapping.measurement.as_ref().is_none_or(|own| own == measurement);
            let is_named = |at: &usize| known[*at].map_or(names[*at], |known| known.0) == name;
            let is_open =
                |at: &usize| matches!(roles[*at], None | Some(ColumnRole::Field(_))) && !flagged.contains_key(at);
            if let Some(at) = (0..labels.len()).filter(is_named).find(is_open).filter(|_| is_own) {
                (names[at], roles[at]) = (name, Some(ColumnRole::Tag));
                let label = excerpt(labels[at]);
                mapping.notes.push(format!(
                    "column {label} is a tag, because it distinguishes rows with the same time; --tags changes that"
                ));
            }
        }
        let is_tag = |at: usize| roles[at].or(known[at].map(|known| known.1)) == Some(ColumnRole::Tag);
        let tags = Vec::from_iter((0..labels.len()).filter(|at| is_tag(*at)));
        time_column::find(sources, &roles, &tags, &options.time, &mut mapping)?;
        for (at, label) in labels.iter().enumerate() {
            let (name, role) = match roles[at] {
                _ if mapping.time_columns.contains(&at) => (names[at], ColumnRole::Time),
                None | Some(ColumnRole::Time) => known[at].unwrap_or((names[at], ColumnRole::Field(None))),
                Some(role) => (names[at], role),
            };
            mapping.columns.push(MappedColumn { label: (*label).to_owned(), name: name.to_owned(), role });
        }
        mapping.check_roles()?;
        Ok(mapping)
    }

    fn choose_measurement(
        &mut self,
        labels: &[&str],
        roles: &mut [Option<ColumnRole>],
        schema: Option<&TableSchema>,
        options: &ImportOptions,
    ) -> Result<(), TableReadError> {
        let column = roles.iter().position(|role| *role == Some(ColumnRole::Measurement));
        if let Some(at) = column {
            if options.measurement.is_none() {
                return Ok(());
            }
            roles[at] = Some(ColumnRole::Ignored);
            self.notes.push(format!("--measurement replaces column {}", excerpt(labels[at])));
        }
        let named = options.measurement.as_ref().or(schema.map(|schema| &schema.measurement));
        let Some(measurement) = named.or(options.default_measurement.as_ref()) else {
            return Err(TableReadError::refused("the input names no measurement", "name one with --measurement"));
        };
        self.measurement = Some(measurement.clone());
        Ok(())
    }

    fn check_roles(&self) -> Result<(), TableReadError> {
        let mut seen = BTreeSet::new();
        for column in &self.columns {
            let key = match column.role {
                ColumnRole::Time | ColumnRole::Ignored => continue,
                ColumnRole::Tag => (ColumnRole::Tag, &*column.name),
                ColumnRole::Field(_) => (ColumnRole::Field(None), &*column.name),
                ColumnRole::FieldValue(_) => (ColumnRole::FieldValue(None), ""),
                role => (role, ""),
            };
            if !seen.insert(key) {
                let message = format!("two columns hold the {} {}", key.0, excerpt(&column.name));
                return Err(TableReadError::refused(message, "rename one, or leave them out with --ignore"));
            }
        }
        if seen.iter().any(|key| matches!(key.0, ColumnRole::Field(_) | ColumnRole::FieldValue(_))) {
            return Ok(());
        }
        let remedy = "a row needs a value beside its time and its tags: check --tags and --ignore";
        Err(TableReadError::refused("no column is left for a field", remedy))
    }
}

impl SourceColumn {
    /// Returns the name and the role that the column has without flags.
    fn own_role(&self) -> (&str, Option<ColumnRole>) {
        match self.declared {
            Some(role) => (&self.label, Some(role)),
            None if self.label.eq_ignore_ascii_case("_measurement") => (&self.label, Some(ColumnRole::Measurement)),
            None => split_prefix(&self.label),
        }
    }
}

impl fmt::Display for ColumnRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Time => f.write_str("time"),
            Self::Measurement => f.write_str("measurement"),
            Self::Tag => f.write_str("tag"),
            Self::Field(None) => f.write_str("field"),
            Self::Field(Some(field_type)) => write!(f, "{field_type} field"),
            Self::FieldName => f.write_str("field name"),
            Self::FieldValue(None) => f.write_str("field value"),
            Self::FieldValue(Some(field_type)) => write!(f, "{field_type} field value"),
            Self::TagSet => f.write_str("tags"),
            Self::Ignored => f.write_str("ignored"),
        }
    }
}

/// Refuses a flag that names none of the columns.
pub(crate) fn check_flags(labels: &[&str], options: &ImportOptions) -> Result<(), TableReadError> {
    let unknown =
        flagged_columns(labels, options).into_iter().find(|(_, name, _)| find_columns(labels, name).is_empty());
    unknown.map_or(Ok(()), |(flag, name, _)| Err(unknown_column(flag, &name, labels)))
}

fn unknown_column(flag: &str, name: &str, labels: &[&str]) -> TableReadError {
    let message = format!("{flag} names {}, but there is no such column", excerpt(name));
    TableReadError::refused(message, format!("the columns are {}", list(labels)))
}

fn flagged_columns(labels: &[&str], options: &ImportOptions) -> Vec<(&'static str, String, ColumnRole)> {
    let listed = |flag, names, role| rejoin(labels, names).into_iter().map(move |name| (flag, name, role));
    let times = listed("--time-column", &options.time.columns, ColumnRole::Time);
    let tags = listed("--tags", &options.tags, ColumnRole::Tag);
    let fields = options.types.iter().map(|(name, given)| ("--types", name.clone(), ColumnRole::Field(Some(*given))));
    times.chain(tags).chain(fields).chain(listed("--ignore", &options.ignore, ColumnRole::Ignored)).collect()
}

/// Joins the items of a list that are pieces of one label with commas, such as `Temp, °C`.
fn rejoin(labels: &[&str], mut items: &[String]) -> Vec<String> {
    const PIECES_MAX: usize = 8;
    let mut names = Vec::new();
    while !items.is_empty() {
        let is_label = |count: &usize| !find_columns(labels, &items[..*count].join(",")).is_empty();
        let (pieces, rest) = items.split_at((1..=items.len().min(PIECES_MAX)).find(is_label).unwrap_or(1));
        names.push(pieces.join(","));
        items = rest;
    }
    names
}

/// Returns the columns with this label, or else those with this name in any letter case.
fn find_columns(labels: &[&str], name: &str) -> Vec<usize> {
    let exact = Vec::from_iter((0..labels.len()).filter(|at| labels[*at] == name));
    if !exact.is_empty() {
        return exact;
    }
    let folded = name.to_lowercase();
    (0..labels.len()).filter(|at| split_prefix(labels[*at]).0.to_lowercase() == folded).collect()
}

/// Takes off the prefix by which `query` and `export` tell a tag from a field of the same name.
fn split_prefix(label: &str) -> (&str, Option<ColumnRole>) {
    match label.split_once(':') {
        Some(("tag", name)) => (name, Some(ColumnRole::Tag)),
        Some(("field", name)) => (name, Some(ColumnRole::Field(None))),
        _ => (label, None),
    }
}

fn exported_roles(schema: &TableSchema) -> BTreeMap<String, (&str, Option<ColumnRole>)> {
    let time = std::iter::once((crate::TIME_LABEL, Some(ColumnRole::Time)));
    let tags = schema.tags.iter().map(|name| (&**name, Some(ColumnRole::Tag)));
    let fields = schema.fields.iter().map(|field| (&*field.0, Some(ColumnRole::Field(Some(field.1)))));
    schema.labels().into_iter().zip(time.chain(tags).chain(fields)).collect()
}

/// Returns the stored tags and fields: by exact name if a column has that, and else by their name in lower case.
fn stored_roles<'a>(table: &'a TableSchema, names: &[&str]) -> BTreeMap<String, (&'a str, ColumnRole)> {
    let tags = table.tags.iter().map(|name| (&**name, ColumnRole::Tag));
    let fields = table.fields.iter().map(|field| (&*field.0, ColumnRole::Field(None)));
    let (exact, others): (Vec<_>, Vec<_>) = tags.chain(fields).partition(|stored| names.contains(&stored.0));
    let folded = others.into_iter().map(|stored| (stored.0.to_lowercase(), stored));
    folded.chain(exact.into_iter().map(|stored| (stored.0.to_owned(), stored))).collect()
}

fn labels(sources: &[SourceColumn]) -> Vec<&str> {
    sources.iter().map(|source| &*source.label).collect()
}

/// Lists the first labels for a message.
pub(crate) fn list(labels: &[&str]) -> String {
    const SHOWN_MAX: usize = 20;
    let shown = Vec::from_iter(labels.iter().take(SHOWN_MAX).map(|label| excerpt(label))).join(", ");
    if labels.len() > SHOWN_MAX { format!("{shown} and {} more", labels.len() - SHOWN_MAX) } else { shown }
}
