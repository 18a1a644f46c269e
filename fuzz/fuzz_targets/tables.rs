//! Fuzzes the readers of CSV, annotated CSV and JSON Lines. The first byte picks the options and a start of the text.
#![no_main]

use std::io::Cursor;

use meridian_tabular::{FileFormat, ImportOptions, RowReader as _, TextReader};

const STARTS: [(FileFormat, &str); 8] = [
    (FileFormat::Csv, ""),
    (FileFormat::Csv, "v;time\n1;"),
    (FileFormat::Csv, "time,v\n2026-03-04,"),
    (FileFormat::Csv, "#datatype field,double:.,boolean:y:,dateTime:"),
    (FileFormat::Csv, ",result,table,_time,_field,_value\n,,0,1,"),
    (FileFormat::Csv, "name,tags,time,v\nm,a="),
    (FileFormat::JsonLines, ""),
    (FileFormat::JsonLines, "{\"time\":1772618400,\"v\":"),
];

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let Some((choice, rest)) = bytes.split_first() else { return };
    let (format, start) = STARTS[usize::from(choice % 8)];
    let text = [start.as_bytes(), rest].concat();
    let mut options = ImportOptions { default_measurement: Some("m".into()), ..ImportOptions::default() };
    options.time.zone = (choice & 8 != 0).then(|| "Europe/Berlin".into());
    options.time.unit_nanos = (choice & 16 != 0).then_some(1_000_000_000);
    options.text.encoding = (choice & 32 != 0).then(|| "shift_jis".into());
    let Ok(mut reader) = TextReader::open(format, &mut || Ok(Box::new(Cursor::new(text.clone()))), &options) else {
        return;
    };
    let mut last = 0;
    while let Some((line, row)) = reader.next_row().expect("the first pass finds every fault of the file") {
        assert!(last < line && line <= text.len() as u64);
        assert!(row.iter().all(|row| row.time.is_some() && !row.fields.is_empty()));
        last = line;
    }
});
