//! Tests of frames: rows come back unchanged, no other bytes are accepted as a frame, and splitting loses nothing.

use std::collections::BTreeMap;

use bytes::Bytes;
use meridian_types::{Code, FieldType, KeyError, SeriesKey, SeriesNumber, ShardId, Timestamp, Value, ValueRef, limits};
use proptest::prelude::*;

mod crafted;
mod shared;

use crate::codec::Encoding;
use crate::size::HEADER_BYTES;
use crate::{Frame, FrameBuilder, FrameError, PushError, SeriesRef, SplitError, Table, write};

/// A row in these tests: measurement, host, time, fields sorted by name.
type Row = (String, String, i64, Vec<(String, Value)>);

fn key(host: &str) -> SeriesKey {
    SeriesKey::from_tags(&mut [("host", host)]).expect("a valid key")
}

fn time(nanos: i64) -> Timestamp {
    Timestamp::new(nanos).expect("in range")
}

fn push(builder: &mut FrameBuilder, (measurement, host, nanos, fields): &Row) -> Result<(), PushError> {
    let fields: Vec<_> = fields.iter().map(|(name, value)| (name.as_str(), value.as_ref())).collect();
    builder.push(measurement, &key(host), time(*nanos), &fields)
}

fn build(rows: &[Row]) -> FrameBuilder {
    let mut builder = FrameBuilder::new();
    rows.iter().for_each(|row| push(&mut builder, row).expect("a valid row"));
    builder
}

fn rows_of(frame: &Frame) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in frame.tables() {
        for run in table.runs() {
            let SeriesRef::Key(key) = &run.series else { panic!("series by key") };
            for row in run.rows.clone() {
                let fields = table.fields().iter().filter_map(|f| Some((f.name.to_string(), f.get(row)?.to_value())));
                let host = key.tag("host").to_owned();
                rows.push((table.measurement().to_owned(), host, table.times()[row], fields.collect()));
            }
        }
    }
    rows
}

/// Orders rows as a frame does: by measurement, then by series in the order of their first rows, then as they came.
fn grouped(mut rows: Vec<Row>) -> Vec<Row> {
    let mut first = BTreeMap::new();
    for (at, (measurement, host, ..)) in rows.iter().enumerate() {
        first.entry((measurement.clone(), host.clone())).or_insert(at);
    }
    rows.sort_by_key(|(measurement, host, ..)| (measurement.clone(), first[&(measurement.clone(), host.clone())]));
    rows
}

/// Sorts rows by measurement and host, and otherwise keeps their order.
fn sorted(mut rows: Vec<Row>) -> Vec<Row> {
    rows.sort_by_key(|(measurement, host, ..)| (measurement.clone(), host.clone()));
    rows
}

/// Fields whose types never conflict: the name begins with the type.
fn any_field() -> impl Strategy<Value = (String, Value)> {
    let value = prop_oneof![
        any::<u64>().prop_map(|bits| Value::F64(f64::from_bits(bits))),
        prop_oneof![Just(f64::NAN), Just(-0.0), Just(f64::NEG_INFINITY)].prop_map(Value::F64),
        prop_oneof![any::<i64>(), Just(i64::MIN), Just(i64::MAX)].prop_map(Value::I64),
        any::<u64>().prop_map(Value::U64),
        any::<bool>().prop_map(Value::Bool),
        ".{0,12}".prop_map(Value::Str),
    ];
    (0..3_u8, value).prop_map(|(n, value)| (format!("{}{n}", value.field_type()), value))
}

fn any_row() -> impl Strategy<Value = Row> {
    let nanos = Timestamp::MIN.nanos()..Timestamp::END.nanos();
    let fields = proptest::collection::vec(any_field(), 1..6);
    let fields = fields.prop_map(|fields| BTreeMap::from_iter(fields).into_iter().collect());
    ("[a-c]", "[a-e]", nanos, fields)
}

fn any_rows() -> impl Strategy<Value = Vec<Row>> {
    proptest::collection::vec(any_row(), 1..200)
}

fn owner(measurement: &str, key: &SeriesKey) -> ShardId {
    ShardId(1 + (measurement.len() + usize::from(key.tag("host").as_bytes()[0])) as u32 % 3)
}

proptest! {
    #[test]
    fn what_goes_in_comes_out(rows in any_rows()) {
        let builder = build(&rows);
        let (bound, points) = (builder.bytes(), builder.points());
        let bytes = builder.finish();
        prop_assert!(bytes.len() <= bound, "{} bytes, announced {bound}", bytes.len());
        let frame = Frame::check(bytes).expect("what the builder makes is a frame");
        assert_points_at_most(&frame);
        prop_assert_eq!((frame.rows(), frame.points()), (rows.len(), points));
        prop_assert_eq!(rows_of(&frame), grouped(rows));
    }

    /// Few series and times, so that rows replace each other. The expected count is the number of points minus the
    /// number of distinct ones.
    #[test]
    fn values_that_later_rows_replace_are_counted(
        rows in prop::collection::vec(
            (0..3_i64, 0..6_i64, prop::sample::subsequence(vec!["a", "b", "c"], 1..=3)),
            1..30,
        ),
        sorted: bool,
    ) {
        let mut rows = rows;
        if sorted {
            rows.sort_by_key(|(_, nanos, _)| *nanos);
        }
        let (mut builder, mut table) = (FrameBuilder::new(), BTreeMap::new());
        for (host, nanos, fields) in &rows {
            let row: Vec<_> = fields.iter().map(|field| (*field, ValueRef::I64(1))).collect();
            builder.push("m", &key(&host.to_string()), time(*nanos), &row).expect("a valid row");
            table.extend(fields.iter().map(|field| ((host, nanos, field), ())));
        }
        let replaced = builder.points() - table.len();
        prop_assert_eq!(builder.replaced(), replaced);
        prop_assert_eq!(Frame::check(builder.finish()).expect("a frame").replaced(), replaced);
    }

    /// Each row comes twice, so that neighbours have the same shape. Refused rows come between some of them.
    #[test]
    fn a_shape_changes_nothing_but_the_cost(rows in any_rows()) {
        let rows: Vec<Row> = rows.into_iter().flat_map(|row| [row.clone(), row]).collect();
        let (mut shaped, mut places, mut shapes) = (FrameBuilder::new(), BTreeMap::new(), BTreeMap::new());
        for (n, (measurement, host, nanos, fields)) in rows.iter().enumerate() {
            let new = || shaped.by_key(measurement, key(host)).expect("a name");
            let place = *places.entry((measurement, host)).or_insert_with(new);
            let mut row: Vec<_> = fields.iter().map(|(name, value)| (name.as_str(), value.as_ref())).collect();
            let of_row: Vec<_> = fields.iter().map(|(name, value)| (name, value.field_type())).collect();
            let next = shapes.len() as u64 + 1;
            let shape = *shapes.entry(of_row).or_insert(next);
            shaped.push_shaped(place, time(*nanos), &row, shape).expect("a valid row");
            if n % 3 == 0 {
                row.extend([("new", ValueRef::Bool(true)), row[0]]);
                shaped.push_shaped(place, time(*nanos), &row, 1_000 + n as u64).expect_err("a field twice");
            }
        }
        let plain = build(&rows);
        prop_assert_eq!(shaped.bytes(), plain.bytes());
        prop_assert_eq!(shaped.finish(), plain.finish());
    }

    #[test]
    fn a_cut_keeps_every_row_in_its_order(rows in any_rows(), bytes_max in 500_usize..4_000) {
        let frame = Frame::check(build(&rows).finish()).expect("a frame");
        let parts = frame.split(bytes_max, owner).expect("a row of at most five short fields fits 500 bytes");
        prop_assert!(parts.is_sorted_by_key(|(shard, _)| *shard));
        let mut seen = Vec::new();
        for (shard, bytes) in &parts {
            prop_assert!(bytes.len() <= bytes_max);
            let part = rows_of(&Frame::check(bytes.clone()).expect("a part is a frame"));
            prop_assert!(part.iter().all(|(measurement, host, ..)| owner(measurement, &key(host)) == *shard));
            seen.extend(part);
        }
        prop_assert_eq!(sorted(seen), sorted(rows));
        prop_assert_eq!(parts, frame.split(bytes_max, owner).expect("as before"));
    }

    #[test]
    fn random_bytes_are_refused(body: Vec<u8>) {
        prop_assert!(Frame::check(Bytes::from(body.clone())).is_err());
        prop_assert!(sealed(&body).is_err());
    }

    /// With a valid checksum, damaged bytes give a frame or an error, and each frame can be read and split.
    #[test]
    fn damage_behind_a_good_checksum_never_panics(rows in any_rows(), damage: Vec<(prop::sample::Index, u8)>) {
        let mut body = build(&rows).finish()[HEADER_BYTES..].to_vec();
        damage.iter().for_each(|(at, byte)| *at.get_mut(&mut body) = *byte);
        let _ = Frame::points_at_most(&[&[0; HEADER_BYTES], &*body].concat());
        if let Ok(frame) = sealed(&body) {
            assert_points_at_most(&frame);
            prop_assert_eq!(frame.tables().iter().map(|table| table.rows()).sum::<usize>(), frame.rows());
            let cells =
                |t: &Table| (0..t.rows()).map(|r| t.fields().iter().filter_map(|f| f.get(r)).count()).sum::<usize>();
            prop_assert_eq!(frame.tables().iter().map(cells).sum::<usize>(), frame.points());
            let _ = frame.split(500, |_, _| ShardId(1));
        }
    }
}

fn assert_points_at_most(frame: &Frame) {
    let cells = frame.tables().iter().map(|table| (table.rows() * table.fields().len()) as u64).sum();
    assert_eq!(Frame::points_at_most(frame.bytes()), Some(cells));
}

/// Checks `body` behind a valid header.
fn sealed(body: &[u8]) -> Result<Frame, FrameError> {
    let mut out = write::start();
    out.extend_from_slice(body);
    Frame::check(write::finish(out))
}

fn example() -> Bytes {
    let mut builder = FrameBuilder::new();
    let mut push = |measurement: &str, host: &str, nanos, fields: &[(&str, ValueRef<'_>)]| {
        builder.push(measurement, &key(host), time(nanos), fields).expect("a valid row");
    };
    push("mem", "a", -1, &[("free", ValueRef::U64(u64::MAX))]);
    push("cpu", "b", 3, &[("up", ValueRef::Bool(true)), ("load", ValueRef::F64(-0.0))]);
    push("cpu", "a", 2, &[("note", ValueRef::Str("né")), ("up", ValueRef::Bool(false))]);
    push("cpu", "b", 1, &[("n", ValueRef::I64(-2)), ("note", ValueRef::Str("")), ("up", ValueRef::Bool(true))]);
    builder.finish()
}

#[test]
fn the_example_has_its_golden_bytes() {
    let golden = golden(include_str!("../testdata/frame_v2.hex"), &example());
    assert_eq!(rows_of(&Frame::check(golden).expect("a frame")).len(), 4);
}

/// Returns the bytes of a commented hex dump, which must be `expected`.
fn golden(text: &str, expected: &[u8]) -> Bytes {
    let digits: String = text.lines().flat_map(|line| line.split('#').next()).flat_map(str::split_whitespace).collect();
    let pairs = digits.as_bytes().chunks(2).map(|pair| std::str::from_utf8(pair).expect("ASCII"));
    let golden: Vec<u8> = pairs.map(|pair| u8::from_str_radix(pair, 16).expect("hex")).collect();
    let hex: String = expected.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex, digits);
    golden.into()
}

#[test]
fn every_flipped_byte_and_every_cut_is_refused() {
    let bytes = example();
    for at in 0..bytes.len() {
        assert!(Frame::check(bytes.slice(..at)).is_err(), "cut at {at}");
        for bit in 0..8 {
            let mut flipped = bytes.to_vec();
            flipped[at] ^= 1 << bit;
            assert!(Frame::check(flipped.into()).is_err(), "bit {bit} of byte {at}");
        }
    }
    let longer = [&bytes[..], &[0]].concat();
    assert!(matches!(Frame::check(longer.into()), Err(FrameError::Length { .. })));
    for at in HEADER_BYTES..bytes.len() {
        assert!(sealed(&bytes[HEADER_BYTES..at]).map_or(true, |frame| frame.rows() == 3), "cut within a table at {at}");
    }
}

#[test]
fn refusals_say_what_the_sender_must_do() {
    let code = |bytes: Bytes| Frame::check(bytes).expect_err("refused").code();
    assert_eq!(Frame::check(FrameBuilder::new().finish()).err(), Some(FrameError::Empty));
    assert_eq!(code(Bytes::from_static(b"MFR")), Code::BadRequest);
    assert_eq!(code(Bytes::from_static(b"MFR\x01")), Code::WrongVersion);
    assert_eq!(code(vec![0; limits::FRAME_BYTES_MAX + 1].into()), Code::OverLimit);
}

#[test]
fn series_by_number_stand_behind_those_by_key_and_are_not_split() {
    let mut builder = FrameBuilder::new();
    let check = |host| crate::series_check(&key(host));
    let numbered = builder.by_number("m", SeriesNumber(7), check("a")).expect("a name");
    let keyed = builder.by_key("m", key("b")).expect("a name");
    builder.by_number("m", SeriesNumber(8), check("c")).expect("a name");
    let other = builder.by_number("m", SeriesNumber(u32::MAX), check("d")).expect("a name");
    for (place, n) in [(numbered, 1), (keyed, 2), (other, 3), (numbered, 4)] {
        builder.push_at(place, time(n), &[("n", ValueRef::I64(n))]).expect("a row");
    }
    let (bound, bytes) = (builder.bytes(), builder.finish());
    assert!(bytes.len() <= bound);
    let frame = Frame::check(bytes).expect("a frame");
    assert_points_at_most(&frame);
    let table = &frame.tables()[0];
    let series: Vec<_> = table.runs().iter().map(|run| (run.series.clone(), run.rows.clone())).collect();
    let number = |n| SeriesRef::Number(SeriesNumber(n));
    let without_the_empty = [(SeriesRef::Key(key("b")), 0..1), (number(7), 1..3), (number(u32::MAX), 3..4)];
    assert_eq!((series, table.times()), (without_the_empty.to_vec(), &[2, 1, 4, 3][..]));
    assert_eq!(table.numbers_check(), crate::series_check_after(crate::series_check_after(0, check("a")), check("d")));
    assert_eq!(frame.split(1 << 20, owner), Err(SplitError::Numbered));
}

/// A row of ten small integers of a series by number takes little more than its bits.
#[test]
fn numbered_rows_are_small() {
    let mut builder = FrameBuilder::new();
    let names: Vec<String> = (0..10).map(|n| format!("usage_{n}")).collect();
    for row in 0..1_000_u32 {
        let place = builder.by_number("cpu", SeriesNumber(row * 7), row).expect("a name");
        let value = |i: u32| ValueRef::I64(((row * 31 + i) % 101).into());
        let fields: Vec<_> = names.iter().zip(0..).map(|(name, i)| (&**name, value(i))).collect();
        builder.push_at(place, time(1_700_000_000_000_000_000), &fields).expect("a row");
    }
    let bytes = builder.finish().len();
    assert!(bytes <= 10_000, "{bytes} bytes of 10,000 points");
}

#[test]
fn a_frame_of_one_shard_is_its_own_part() {
    let frame = Frame::check(example()).expect("a frame");
    let parts = frame.split(frame.bytes().len(), |_, _| ShardId(4)).expect("it fits");
    assert_eq!(parts.len(), 1);
    assert_eq!((parts[0].0, parts[0].1.as_ptr()), (ShardId(4), frame.bytes().as_ptr()), "the same bytes, not a copy");
    let parts = frame.split(frame.bytes().len() - 1, |_, _| ShardId(4)).expect("each row fits");
    assert_eq!(parts.len(), 2);
    assert!(matches!(frame.split(60, owner), Err(SplitError::RowTooLarge { bytes_max: 60, .. })));
}

#[test]
fn a_refused_row_changes_nothing() {
    let mut builder = FrameBuilder::new();
    let (one, host) = (ValueRef::F64(1.0), key("a"));
    let mut refuse = |measurement: &str, nanos: Timestamp, fields: &[(&str, ValueRef<'_>)]| {
        let error = builder.push(measurement, &host, nanos, fields).expect_err("refused");
        assert!(matches!((builder.rows(), builder.points()), (0, 0) | (1, 1)), "{error}");
        if builder.is_empty() {
            assert_eq!(builder.bytes(), HEADER_BYTES);
            builder.push("m", &host, time(0), &[("a", one)]).expect("good");
        }
        error
    };
    assert_eq!(refuse("m", time(0), &[("new", one), ("new", one)]), PushError::FieldTwice("new".into()));
    assert_eq!(refuse("m", time(0), &[("a", one), ("a", one)]), PushError::FieldTwice("a".into()));
    assert_eq!(refuse("m", time(0), &[]), PushError::NoField);
    assert_eq!(refuse("", time(0), &[("a", one)]).code(), Code::BadRequest);
    assert_eq!(refuse("m", time(0), &[("b", one), ("\0", one)]).code(), Code::BadRequest);
    assert_eq!(refuse("m", time(0).saturating_add(i64::MAX), &[("a", one)]).code(), Code::TimeOutOfRange);
    let error = refuse("m", time(0), &[("b", one), ("a", ValueRef::U64(1))]);
    assert!(matches!(error, PushError::Type { earlier: FieldType::F64, seen: FieldType::U64, .. }), "{error}");
    let long = "x".repeat(limits::STRING_VALUE_BYTES_MAX + 1);
    assert_eq!(refuse("m", time(0), &[("b", ValueRef::Str(&long))]).code(), Code::OverLimit);
    let names: Vec<_> = (0..limits::FIELDS_MAX).map(|i| format!("f{i}")).collect();
    let many: Vec<_> = names.iter().map(|name| (name.as_str(), one)).collect();
    assert!(matches!(refuse("m", time(0), &many), PushError::TooManyFields { fields: 1_025, .. }));
    let long = &long[1..];
    let large: Vec<_> = names[..16].iter().map(|name| (name.as_str(), ValueRef::Str(long))).collect();
    assert!(matches!(refuse("m", time(0), &large), PushError::RowTooLarge(_)));
    let frame = Frame::check(builder.finish()).expect("a frame");
    assert_eq!((frame.rows(), frame.tables()[0].fields().len()), (1, 1));
}

#[test]
fn a_full_frame_says_so_and_is_a_frame() {
    let text = "x".repeat(limits::STRING_VALUE_BYTES_MAX);
    let mut builder = FrameBuilder::new();
    let error = loop {
        if let Err(error) = builder.push("m", &key("a"), time(0), &[("text", ValueRef::Str(&text))]) {
            break error;
        }
    };
    assert!(matches!(error, PushError::FrameFull { bytes, points: 64 } if bytes > limits::FRAME_BYTES_MAX), "{error}");
    let frame = Frame::check(builder.finish()).expect("what is in it is good");
    assert_eq!(frame.rows(), 63);
    let parts = frame.split(limits::PROPOSAL_BYTES_MAX, owner).expect("each row fits");
    assert_eq!(parts.len(), 5, "15 rows of 64 KiB and their heads fit into 1 MiB");
}

/// Sparse fields cost bits in the frame, and no memory for rows without a value.
#[test]
fn rows_that_share_no_field_round_trip() {
    let row = |i: i64| ("m".to_owned(), "a".to_owned(), i, vec![(format!("f{:04}", i % 1_000), Value::I64(i))]);
    let rows: Vec<_> = (0..3_000).map(row).collect();
    let frame = Frame::check(build(&rows).finish()).expect("a frame");
    assert_eq!(rows_of(&frame), rows);
    assert_eq!(frame.tables()[0].fields()[999].values.points(), 3);
}
