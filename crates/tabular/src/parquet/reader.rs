//! Reads a Parquet file as rows. The number of a row, from 1, stands for its line.
//!
//! A column that no field can hold refuses the file before its first row. A value that does not fit refuses its row.

use std::collections::BTreeMap;
use std::fmt;
use std::iter::zip;
use std::path::Path;
use std::sync::Arc;

use meridian_proto::v1;
use meridian_types::FieldType;
use parquet::basic::Compression;
use parquet::errors::ParquetError;
use parquet::file::metadata::ParquetStatisticsPolicy;
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::file::serialized_reader::ReadOptionsBuilder;

use super::cell::ParquetCell;
use super::columns::{ColumnKind, ColumnOrigin, InputColumn};
use super::metadata::ExportMetadata;
use super::scan::RowScan;
use super::source::{FileCursor, ReadAt};
use super::times::{TimeScan, holds_times};
use crate::mapping::SourceColumn;
use crate::mapping::time_column::is_time_name;
use crate::{ColumnMapping, ColumnRole, ImportOptions, MappedColumn, NumberedRow, RowReader, TableReadError};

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
}

impl ParquetReader {
    /// Reads the footer and maps the columns. `path` is not opened: its `key=value` folders are columns.
    pub fn open(file: Arc<dyn ReadAt>, path: &Path, options: &ImportOptions) -> Result<Self, TableReadError> {
        if let Some(flag) = options.text.flags().next() {
            let message = format!("{flag} does not apply to Parquet");
            return Err(TableReadError::refused(message, format!("leave out {flag}")));
        }
        let file = read_footer(file)?;
        let footer = file.metadata().file_metadata();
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
        let mut used = Vec::new();
        for (column, mapped) in columns.iter().zip(&mut mapping.columns) {
            check_supported(column, mapped.role)?;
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
        let time_columns = mapping.time_columns.iter().map(|at| columns[*at].clone()).collect();
        let times = TimeScan::open(&file, time_columns, &options.time, &mut mapping.notes)?;
        let rows = footer.num_rows().cast_unsigned();
        Ok(Self { mapping, rows, times, values: RowScan::new(&file, value_columns), targets })
    }

    /// Returns the number of rows in the file.
    pub fn rows(&self) -> u64 {
        self.rows
    }

    fn current_row(&self) -> Result<v1::Row, String> {
        let measurement = self.mapping.measurement.clone().unwrap_or_default();
        let mut row = v1::Row { measurement, time: Some(self.times.time()?), ..v1::Row::default() };
        for (target, cell) in self.targets.iter().zip(self.values.cells()) {
            if let Some(cell) = cell {
                target.put(cell, &mut row).map_err(|reason| format!("column {:?}: {reason}", target.mapped.label))?;
            }
        }
        if row.fields.is_empty() {
            return Err("no field has a value".to_owned());
        }
        Ok(row)
    }
}

impl RowReader for ParquetReader {
    fn mapping(&self) -> &ColumnMapping {
        &self.mapping
    }

    fn next_row(&mut self) -> Result<Option<NumberedRow>, TableReadError> {
        self.times.rows.advance()?;
        Ok(self.values.advance()?.map(|number| (number, self.current_row())))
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
    fn put(&self, cell: &ParquetCell, row: &mut v1::Row) -> Result<(), String> {
        let MappedColumn { label, name, role, .. } = &self.mapped;
        match *role {
            ColumnRole::Field(Some(FieldType::F64)) if !self.may_round && cell.loses_digits_as_float() => {
                let remedy = format!("--types {label}=float rounds it, and {label}=string keeps it");
                return Err(format!("{} has more digits than a float; {remedy}", cell.text()?));
            }
            ColumnRole::Field(Some(field_type)) => {
                if let value @ Some(_) = cell.value(field_type)? {
                    row.fields.push(v1::Field { name: name.clone(), value });
                }
            }
            ColumnRole::Measurement => row.measurement = cell.text()?.into_owned(),
            _ => {
                let value = cell.text()?.into_owned();
                if !value.is_empty() {
                    row.tags.push(v1::Tag { key: name.clone(), value });
                }
            }
        }
        Ok(())
    }
}

fn read_footer(file: Arc<dyn ReadAt>) -> Result<Arc<dyn FileReader>, TableReadError> {
    let options = ReadOptionsBuilder::new()
        .with_column_stats_policy(ParquetStatisticsPolicy::SkipAll)
        .with_size_stats_policy(ParquetStatisticsPolicy::SkipAll);
    let file = SerializedFileReader::new_with_options(FileCursor::new(file), options.build())?;
    let groups = file.metadata().row_groups();
    let rows: i128 = groups.iter().map(|group| i128::from(group.num_rows())).sum();
    let promised = file.metadata().file_metadata().num_rows();
    if rows < promised.into() {
        return Err(ParquetError::General(format!("its row groups have {rows} of {promised} rows")).into());
    }
    for chunk in groups.iter().flat_map(|group| group.columns()) {
        let codec = match chunk.compression() {
            Compression::UNCOMPRESSED | Compression::SNAPPY | Compression::ZSTD(_) | Compression::GZIP(_) => continue,
            Compression::BROTLI(_) => "brotli",
            Compression::LZ4 | Compression::LZ4_RAW => "lz4",
            Compression::LZO => "lzo",
        };
        let message = format!("column {:?} is compressed with {codec}", chunk.column_path().string());
        return Err(TableReadError::refused(message, "write the file with snappy, zstd or gzip"));
    }
    Ok(Arc::new(file))
}

fn map_columns(
    file: &Arc<dyn FileReader>,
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
        sources.push(SourceColumn { label, looks_like_time, declared });
    }
    ColumnMapping::assign(&sources, export.map(|export| &export.table), options)
}

fn check_supported(column: &InputColumn, role: ColumnRole) -> Result<(), TableReadError> {
    let label = &column.label;
    let (content, remedy) = match (column.kind, role) {
        (_, ColumnRole::Ignored) => return Ok(()),
        (ColumnKind::Unsupported(content), _) => (content, "convert it to columns of numbers or text".to_owned()),
        (ColumnKind::Binary, ColumnRole::Field(None)) => {
            ("binary values", format!("read it as UTF-8 with --types {label}=string"))
        }
        _ => return Ok(()),
    };
    let message = format!("column {label:?} has {content}, which cannot be imported");
    Err(TableReadError::refused(message, format!("leave it out with --ignore {label}, or {remedy}")))
}
