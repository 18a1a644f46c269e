//! Fuzzes the readers of CSV, annotated CSV and JSON. The first byte picks the options and a start of the text.
#![no_main]

use std::io::Cursor;

use meridian_tabular::{FileFormat, ImportOptions, RowReader as _, TextReader};

const STARTS: [(FileFormat, &str); 16] = [
    (FileFormat::Csv, ""),
    (FileFormat::Csv, "v;time\n1;"),
    (FileFormat::Csv, "time,v\n2026-03-04,"),
    (FileFormat::Csv, "#datatype field,double:.,boolean:y:,dateTime:"),
    (FileFormat::Csv, ",result,table,_time,_field,_value\n,,0,1,"),
    (FileFormat::Csv, "name,tags,time,v\nm,a="),
    (FileFormat::JsonLines, ""),
    (FileFormat::JsonLines, "{\"time\":1772618400,\"v\":"),
    (FileFormat::JsonLines, "[{\"time\":1772618400,\"v\":"),
    (FileFormat::JsonLines, "{\"rows\":{\"time\":[1772618400],\"v\":["),
    (FileFormat::Csv, "  a    b\ndate  time  v\n2026-03-04  10:00 "),
    (FileFormat::Csv, "year,month,day,hour,tz,v\n2026,"),
    (FileFormat::Csv, "time,s,v\n2025-10-26 01:00,a,1 W\n2025-10-26 02:00,"),
    (FileFormat::Csv, "a,b,c\nd,e,f\nDate,,\n21.04.08"),
    (FileFormat::Csv, "\u{feff}time,\"t\",v\n2026-03-04T10:00:00Z,\""),
    (FileFormat::Csv, "date,from,v\n2026-03-04,10:00,1\n2026-03-04,"),
];

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let Some((choice, rest)) = bytes.split_first() else { return };
    let (format, start) = STARTS[usize::from(choice % 16)];
    let text = [start.as_bytes(), rest].concat();
    let mut options = ImportOptions { default_measurement: Some("m".into()), ..ImportOptions::default() };
    options.time.zone = (choice & 64 != 0).then(|| "Europe/Berlin".into());
    options.time.unit_nanos = (choice & 16 != 0).then_some(1_000_000_000);
    options.time.now = meridian_types::Timestamp::new(1_780_272_000_000_000_000).ok().filter(|_| choice & 128 != 0);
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
