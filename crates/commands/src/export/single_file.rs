//! `export --file`: the format and the compression that the name of the file asks for.

use std::io::{self, Write};
use std::path::Path;

use flate2::write::GzEncoder;
use meridian_proto::v1;
use meridian_tabular::{TableWriteError, TableWriter, without_packing};

use super::format::ExportFormat;
use crate::failure::CliError;

/// Returns the format that the extension names. One that is `given` must not contradict it.
pub(super) fn format_of(name: &str, given: Option<ExportFormat>) -> Result<ExportFormat, CliError> {
    let extension = without_packing(Path::new(name)).extension().unwrap_or_default().to_string_lossy().to_lowercase();
    let named = match &*extension {
        "csv" => Some(ExportFormat::Csv),
        "parquet" | "pq" => Some(ExportFormat::Parquet),
        "lp" | "line" => Some(ExportFormat::Lp),
        "xlsx" | "xls" | "ods" | "json" | "jsonl" | "ndjson" | "tsv" | "zip" | "bz2" | "xz" => {
            let help = "use .csv, .parquet or .lp, also with .gz or .zst; spreadsheets open --format excel-csv";
            return Err(CliError::usage(format!("export cannot write .{extension} files"), help));
        }
        _ => None,
    };
    match (named, given) {
        (Some(named), Some(given)) if named.extension() != given.extension() => Err(CliError::usage(
            format!("--format does not match the file name {name}"),
            "leave out --format, or change the name",
        )),
        (_, Some(format)) | (Some(format), None) => Ok(format),
        (None, None) => Err(CliError::usage(
            format!("cannot infer a format from the name {name}"),
            "end it with .csv, .parquet or .lp, or add --format",
        )),
    }
}

/// True if a name looks like that of a file of rows.
pub(super) fn has_data_extension(name: &str) -> bool {
    let extension = Path::new(name).extension().unwrap_or_default().to_string_lossy();
    !name.ends_with('/')
        && (2..=7).contains(&extension.len())
        && extension.chars().all(|letter| letter.is_ascii_alphabetic())
}

/// Compresses the output of `writer` if the name of the file asks for that.
pub(super) fn packed_for(name: &str, writer: Box<dyn TableWriter>) -> Result<Box<dyn TableWriter>, TableWriteError> {
    let encoder = match Path::new(name).extension().unwrap_or_default().to_ascii_lowercase().to_str() {
        Some("gz") => Encoder::Gzip(GzEncoder::new(Vec::new(), flate2::Compression::default())),
        Some("zst" | "zstd") => Encoder::Zstd(zstd::Encoder::new(Vec::new(), 0).map_err(failed)?),
        _ => return Ok(writer),
    };
    Ok(Box::new(PackedWriter { writer, encoder }))
}

struct PackedWriter {
    writer: Box<dyn TableWriter>,
    encoder: Encoder,
}

enum Encoder {
    Gzip(GzEncoder<Vec<u8>>),
    Zstd(zstd::Encoder<'static, Vec<u8>>),
}

impl TableWriter for PackedWriter {
    fn write(&mut self, rows: &v1::ResultRows) -> Result<Vec<u8>, TableWriteError> {
        let bytes = self.writer.write(rows)?;
        let packed = match &mut self.encoder {
            Encoder::Gzip(encoder) => encoder.write_all(&bytes).map(|()| std::mem::take(encoder.get_mut())),
            Encoder::Zstd(encoder) => encoder.write_all(&bytes).map(|()| std::mem::take(encoder.get_mut())),
        };
        packed.map_err(failed)
    }

    fn finish(self: Box<Self>) -> Result<Vec<u8>, TableWriteError> {
        let bytes = self.writer.finish()?;
        let packed = match self.encoder {
            Encoder::Gzip(mut encoder) => encoder.write_all(&bytes).and_then(|()| encoder.finish()),
            Encoder::Zstd(mut encoder) => encoder.write_all(&bytes).and_then(|()| encoder.finish()),
        };
        packed.map_err(failed)
    }
}

fn failed(error: io::Error) -> TableWriteError {
    TableWriteError::Internal(format!("cannot compress the file: {error}"))
}
