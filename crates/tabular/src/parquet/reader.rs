//! Reads a Parquet file as rows. The number of a row, from 1, stands for its line.
//!
//! A column that no field can hold refuses the file before its first row. A value that does not fit is a bad cell.

use std::collections::BTreeMap;
use std::fmt;
use std::iter::zip;
use std::path::Path;
use std::sync::Arc;

use meridian_types::FieldType;
use parquet::basic::Compression;

use super::cell::ParquetCell;
use super::columns::{ColumnKind, ColumnOrigin, InputColumn};
use super::metadata::ExportMetadata;
use super::scan::RowScan;
use super::source::ParquetFile;
use super::times::{TimeScan, holds_times, sample_of};
use crate::mapping::time_column::is_time_name;
use crate::mapping::{ColumnSample, SourceColumn};
use crate::value::NullWords;
use crate::{
    BadCell, ColumnMapping, ColumnRole, FlagChoice, ImportOptions, MappedColumn, ReadAt, RowReader, RowVerdict,
    TableReadError, TableRow,
};

/// Reader of one Parquet file.
///
/// The `parquet` crate can panic on damage that the checks here miss. A program that reads foreign files sets a panic
/// hook that names the file.
pub struct ParquetReader {
    mapping: ColumnMapping,
    rows: u64,
    times: TimeScan,
    values: RowScan,
    /// One for each column of `values`. Sorted by name, as the tags of a row are.
    targets: Vec<ColumnTarget>,
    null: NullWords,
    /// True if each row must have a value, because the file is an export of which nothing is left out.
    is_dense: bool,
}

impl ParquetReader {
    /// Reads the footer and maps the columns. `path` is not opened: its `key=value` folders are columns.
    pub fn open(file: Arc<dyn ReadAt>, path: &Path, options: &ImportOptions) -> Result<Self, TableReadError> {
        if let Some(flag) = options.text.flags().next() {
            let message = format!("{flag} does not apply to Parquet");
            return Err(TableReadError::refused(message, format!("leave out {flag}")));
        }
        let file = Arc::new(ParquetFile::open(file)?);
        check_codecs(&file)?;
        let footer = file.footer.file_metadata();
        let export = ExportMetadata::decode(footer.key_value_metadata().map_or(&[], Vec::as_slice))?;
        let mut columns = InputColumn::of_file(footer.schema_descr());
        for folder in InputColumn::of_folders(path) {
            // The `date` of an export is no column of its measurement.
            let is_data = export.as_ref().is_none_or(|export| export.columns.contains(&folder.label));
            if is_data && !columns.iter().any(|column| column.label.eq_ignore_ascii_case(&folder.label)) {
                columns.push(folder);
            }
        }
        let mut mapping = map_columns(&file, &columns, export.as_ref(), options)?;
        check_supported(&columns, &mapping)?;
        let mut used = Vec::new();
        for (column, mapped) in columns.iter().zip(&mut mapping.columns) {
            let may_round = options.types.iter().any(|(name, _)| name.to_lowercase() == mapped.label.to_lowercase());
            if mapped.role == ColumnRole::Field(None) && column.kind != ColumnKind::Null {
                let stored = mapping.measurement.as_ref().and_then(|name| options.stored_type(name, &mapped.name));
                mapped.role = ColumnRole::Field(stored.or(Some(column.kind.field_type())));
            }
            if matches!(mapped.role, ColumnRole::Measurement | ColumnRole::Tag | ColumnRole::Field(Some(_))) {
                used.push((ColumnTarget { mapped: mapped.clone(), may_round }, column.clone()));
            }
        }
        used.sort_by(|a, b| a.0.mapped.name.cmp(&b.0.mapped.name));
        let (targets, value_columns) = used.into_iter().unzip();
        let times = TimeScan::open(&file, &columns, options, &mut mapping)?;
        let is_dense =
            export.is_some() && options.ignore.is_empty() && options.tags.is_empty() && options.null.is_empty();
        let rows = footer.num_rows().cast_unsigned();
        Ok(Self {
            mapping,
            rows,
            times,
            values: RowScan::new(&file, value_columns),
            targets,
            is_dense,
            null: NullWords::new(&options.null),
        })
    }

    /// Returns the number of rows in the file.
    pub fn rows(&self) -> u64 {
        self.rows
    }

    fn fill(&self, row: &mut TableRow) -> Result<(), String> {
        self.mapping.measurement.as_deref().unwrap_or_default().clone_into(&mut row.row.measurement);
        for (target, cell) in self.targets.iter().zip(self.values.cells()) {
            let Some(cell) = cell else { continue };
            let is_field = matches!(target.mapped.role, ColumnRole::Field(_));
            if is_field && !self.null.is_empty() && cell.text().is_ok_and(|text| self.null.contains(&text)) {
                continue;
            }
            match target.put(cell, row).map_err(|reason| format!("column {:?}: {reason}", target.mapped.label)) {
                Err(reason) if is_field => {
                    row.bad_cells.push(BadCell { text: cell.text().unwrap_or_default().into_owned(), reason });
                }
                put => put?,
            }
        }
        Ok(())
    }
}

impl RowReader for ParquetReader {
    fn mapping(&self) -> &ColumnMapping {
        &self.mapping
    }

    fn rewind(&mut self) -> Result<(), TableReadError> {
        self.times.rewind();
        self.values.rewind();
        Ok(())
    }

    fn read_row(&mut self, row: &mut TableRow) -> Result<Option<RowVerdict>, TableReadError> {
        loop {
            self.times.advance()?;
            let Some(number) = self.values.advance()? else { return Ok(None) };
            row.begin(number);
            let Some(time) = self.times.time(number).transpose() else { continue };
            return Ok(Some(match time.and_then(|time| self.fill(row).map(|()| time)) {
                Ok(time) => match row.finish(time) {
                    RowVerdict::Empty if self.is_dense => RowVerdict::Bad("no field has a value".to_owned()),
                    verdict => verdict,
                },
                Err(reason) => RowVerdict::Bad(reason),
            }));
        }
    }
}

impl fmt::Debug for ParquetReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ParquetReader").field("mapping", &self.mapping).finish_non_exhaustive()
    }
}

/// The part of a row that a column fills.
struct ColumnTarget {
    mapped: MappedColumn,
    /// True if the user has chosen the type, and so accepts a float's precision.
    may_round: bool,
}

impl ColumnTarget {
    fn put(&self, cell: &ParquetCell, row: &mut TableRow) -> Result<(), String> {
        let MappedColumn { label, name, role, .. } = &self.mapped;
        match *role {
            ColumnRole::Field(Some(FieldType::F64)) if !self.may_round && cell.loses_digits_as_float() => {
                let remedy = format!("--types {label}=float rounds it, and {label}=string keeps it");
                return Err(format!("{} has more digits than a float; {remedy}", cell.text()?));
            }
            ColumnRole::Field(Some(field_type)) => {
                if let Some(value) = cell.value(field_type)? {
                    row.push_field(name, value);
                }
            }
            ColumnRole::Measurement => row.row.measurement = cell.text()?.into_owned(),
            _ => {
                let value = cell.text()?;
                if !value.is_empty() {
                    row.push_tag(name, &value);
                }
            }
        }
        Ok(())
    }
}

fn check_codecs(file: &ParquetFile) -> Result<(), TableReadError> {
    for chunk in file.footer.row_groups().iter().flat_map(|group| group.columns()) {
        let codec = match chunk.compression() {
            Compression::BROTLI(_) => "brotli",
            Compression::LZO => "lzo",
            _ => continue,
        };
        let message = format!("column {:?} is compressed with {codec}", chunk.column_path().string());
        return Err(TableReadError::refused(message, "write the file with snappy, zstd, lz4 or gzip"));
    }
    Ok(())
}

fn map_columns(
    file: &Arc<ParquetFile>,
    columns: &[InputColumn],
    export: Option<&ExportMetadata>,
    options: &ImportOptions,
) -> Result<ColumnMapping, TableReadError> {
    let exported = BTreeMap::from_iter(export.iter().flat_map(|export| zip(&export.columns, export.table.labels())));
    let mut sources = Vec::new();
    let mut file_has_time = false;
    for column in columns {
        let looks_like_time = holds_times(file, column)?;
        let may_be_time = looks_like_time || is_time_name(&column.label);
        let declared = match column.origin {
            ColumnOrigin::Leaf(_) => {
                file_has_time |= may_be_time;
                column.is_row_number().then_some(ColumnRole::Ignored)
            }
            // Folders come last. One such as `date=2026-01-31` is coarser than a time in the file.
            ColumnOrigin::Folder(_) => (may_be_time && file_has_time).then_some(ColumnRole::Field(None)),
        };
        let label = exported.get(&column.label).unwrap_or(&column.label).clone();
        let sample = if export.is_some() { ColumnSample::default() } else { sample_of(file, column) };
        sources.push(SourceColumn { label, looks_like_time, declared, sample });
    }
    ColumnMapping::assign(&sources, export.map(|export| &export.table), options)
}

/// Refuses all columns at once that no field can hold.
fn check_supported(columns: &[InputColumn], mapping: &ColumnMapping) -> Result<(), TableReadError> {
    let (mut faults, mut labels) = (Vec::new(), Vec::new());
    let mut remedy = "convert them to columns of numbers or text".to_owned();
    for (InputColumn { label, kind, .. }, mapped) in columns.iter().zip(&mapping.columns) {
        let content = match (*kind, mapped.role) {
            (_, ColumnRole::Ignored) => continue,
            (ColumnKind::Unsupported(content), _) => content,
            (ColumnKind::Binary, ColumnRole::Field(None)) => {
                remedy = format!("read binary values as UTF-8, as with --types {label}=string");
                "binary values"
            }
            _ => continue,
        };
        faults.push(format!("column {label:?} has {content}"));
        labels.push(label.clone());
    }
    if faults.is_empty() {
        return Ok(());
    }
    let message = format!("{}, which cannot be imported", faults.join(", and "));
    let remedy = format!("leave them out with --ignore {}, or {remedy}", labels.join(","));
    // Old writers store text as binary, and rows may need it to stay apart.
    let is_binary =
        |label: &String| columns.iter().any(|column| column.label == *label && column.kind == ColumnKind::Binary);
    let tags = labels.iter().all(is_binary).then(|| FlagChoice::Tags(labels.clone()));
    Err(TableReadError::ambiguous(message, remedy, [FlagChoice::Ignore(labels)].into_iter().chain(tags)))
}
