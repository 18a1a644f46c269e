//! Tests of frames that have a valid checksum and malformed content.

use super::*;

/// A table "m" of one series and one row. Tests replace parts of it.
struct Crafted {
    keys: u32,
    numbers: u32,
    series: Vec<u8>,
    runs: Vec<u8>,
    times: Vec<u8>,
    fields: Vec<Vec<u8>>,
    rows: u32,
}

fn words(words: &[u32]) -> Vec<u8> {
    words.iter().flat_map(|word| word.to_le_bytes()).collect()
}

/// A column of one block of plain bytes.
fn plain(bytes: &[u8]) -> Vec<u8> {
    block(Encoding::Plain as u8, bytes)
}

fn block(encoding: u8, bytes: &[u8]) -> Vec<u8> {
    let head = [words(&[3 + bytes.len() as u32]), vec![encoding], (bytes.len() as u16).to_le_bytes().to_vec()];
    [&head.concat(), bytes].concat()
}

/// A column that repeats `value`, in a few bytes for each 1,024 times.
fn same(value: u64, count: u32) -> Vec<u8> {
    let one = [&[Encoding::Constant as u8, 8, 0][..], &value.to_le_bytes()].concat();
    let blocks = one.repeat(count.div_ceil(1_024) as usize);
    [words(&[blocks.len() as u32]), blocks].concat()
}

fn field(name: &[u8], field_type: u8, presence: &[u8], column: &[u8]) -> Vec<u8> {
    [&[name.len() as u8, 0], name, &[field_type], presence, column].concat()
}

impl Default for Crafted {
    fn default() -> Self {
        Self {
            keys: 1,
            numbers: 0,
            series: words(&[0]),
            runs: plain(&1_u64.to_le_bytes()),
            times: plain(&[0; 8]),
            fields: vec![field(b"f", 1, &[0], &plain(&[0; 8]))],
            rows: 1,
        }
    }
}

impl Crafted {
    fn table(&self, measurement: &[u8]) -> Vec<u8> {
        let fields = (self.fields.len() as u16).to_le_bytes();
        let head = [&[measurement.len() as u8, 0], measurement, &words(&[self.rows]), &fields].concat();
        let counts = words(&[self.keys, self.numbers]);
        [head, counts, self.series.clone(), self.runs.clone(), self.times.clone(), self.fields.concat()].concat()
    }

    fn error(&self) -> FrameError {
        sealed(&self.table(b"m")).expect_err("refused")
    }

    fn malformed(&self, why: &str) {
        let error = self.error();
        assert!(error.to_string().contains(why), "{error} instead of {why}");
        assert_eq!(error.code(), Code::BadRequest);
    }
}

#[test]
fn crafted_tables_are_refused() {
    let crafted = Crafted::default();
    assert_eq!(sealed(&crafted.table(b"m")).map(|frame| frame.points()), Ok(1), "as it stands it is good");
    for (first, second) in [(b"m", b"m"), (b"n", b"m")] {
        let error = sealed(&[crafted.table(first), crafted.table(second)].concat()).expect_err("refused");
        assert!(error.to_string().contains("sorted by measurement"), "{error}");
    }
    for name in [&b""[..], b"\0", b"\xff"] {
        assert!(sealed(&crafted.table(name)).is_err(), "{name:?}");
    }
    let of = |lengths: &[u64]| plain(&lengths.iter().flat_map(|n| n.to_le_bytes()).collect::<Vec<_>>());
    Crafted { rows: 0, ..Crafted::default() }.malformed("more series than rows");
    Crafted { rows: 2, ..Crafted::default() }.malformed("add up");
    Crafted { runs: of(&[0]), ..Crafted::default() }.malformed("add up");
    Crafted { runs: of(&[u64::MAX]), ..Crafted::default() }.malformed("add up");
    Crafted { runs: of(&[1, 1]), ..Crafted::default() }.malformed("left over");
    Crafted { runs: of(&[]), ..Crafted::default() }.malformed("truncated");
    Crafted { keys: 0, series: Vec::new(), runs: words(&[0]), ..Crafted::default() }.malformed("add up");
    Crafted { keys: u32::MAX, ..Crafted::default() }.malformed("more series than rows");
    Crafted { numbers: 1, ..Crafted::default() }.malformed("more series than rows");
    Crafted { times: plain(&[0; 7]), ..Crafted::default() }.malformed("truncated");
    Crafted { times: plain(&[0; 16]), ..Crafted::default() }.malformed("left over");
    Crafted { times: [words(&[12]), plain(&[0; 8])[4..].to_vec(), vec![0]].concat(), ..Crafted::default() }
        .malformed("more bytes than values");
    Crafted { fields: Vec::new(), ..Crafted::default() }.malformed("a row has no value");
    let large = [of(&[1 << 32]), words(&[0])].concat();
    Crafted { keys: 0, numbers: 1, series: large, ..Crafted::default() }.malformed("over 32 bits");
}

#[test]
fn fields_of_the_table_before_excuse_no_wrong_order() {
    let table = |measurement: &[u8], names: &[&str]| {
        let fields = names.iter().map(|name| field(name.as_bytes(), 1, &[0], &plain(&[0; 8]))).collect();
        Crafted { fields, ..Crafted::default() }.table(measurement)
    };
    let second = |names: &[&str]| sealed(&[table(b"m", &["b", "d"]), table(b"n", names)].concat());
    for names in [&["b", "d"][..], &["b"], &["b", "c", "d"], &["b", "d", "e"], &["a", "d"], &["bb", "d"]] {
        let frame = second(names).expect("they are sorted");
        assert!(frame.tables()[1].fields().iter().map(|field| &field.name).eq(names), "{names:?}");
    }
    for names in [&["b", "b"][..], &["e", "d"], &["b", "d", "c"], &["d", "d"]] {
        assert!(second(names).expect_err("refused").to_string().contains("sorted by name"), "{names:?}");
    }
}

#[test]
fn crafted_fields_are_refused() {
    let malformed = |bytes: Vec<u8>, why: &str| Crafted { fields: vec![bytes], ..Crafted::default() }.malformed(why);
    malformed(field(b"", 1, &[0], &plain(&[0; 8])), "a name is empty");
    malformed(field(b"f", 0, &[0], &plain(&[0; 8])), "no known type");
    malformed(field(b"f", 6, &[0], &plain(&[0; 8])), "no known type");
    malformed(field(b"f", 1, &[2], &plain(&[0; 8])), "which rows have a value");
    malformed(field(b"f", 1, &[1, 0], &plain(&[])), "a field has no value");
    malformed(field(b"f", 1, &[1, 3], &plain(&[0; 16])), "beyond the last row");
    malformed(field(b"f", 1, &[0], &plain(&[0; 7])), "truncated");
    malformed(field(b"f", 1, &[0], &plain(&[0; 16])), "left over");
    malformed(field(b"f", 4, &[0], &plain(&[2])), "truth values");
    let text = |length: u64, text: &[u8]| {
        let blocks = [&plain(&length.to_le_bytes())[4..], text].concat();
        field(b"f", 5, &[0], &[&words(&[blocks.len() as u32])[..], &blocks].concat())
    };
    malformed(field(b"f", 5, &[0], &plain(&[0; 3])), "truncated");
    malformed(text(1, b""), "do not fill");
    malformed(text(0, b"x"), "do not fill");
    malformed(text(1, b"\xff"), "not UTF-8");
    let (one, two) = (field(b"a", 1, &[0], &plain(&[0; 8])), field(b"b", 1, &[0], &plain(&[0; 8])));
    for fields in [vec![one.clone(), one.clone()], vec![two, one]] {
        Crafted { fields, ..Crafted::default() }.malformed("sorted by name");
    }
    let unknown = Crafted { fields: vec![field(b"f", 1, &[0], &block(99, &[0; 8]))], ..Crafted::default() }.error();
    assert_eq!((unknown.code(), unknown.to_string().contains("encoding 99")), (Code::WrongVersion, true), "{unknown}");
}

/// Two texts whose lengths cut a character in half: valid UTF-8 together, but not each alone.
#[test]
fn a_text_cut_within_a_character_is_refused() {
    let blocks = [&same(1, 2)[4..], "é".as_bytes()].concat();
    let fields = vec![field(b"f", 5, &[0], &[&words(&[blocks.len() as u32])[..], &blocks].concat())];
    Crafted { runs: same(2, 1), times: same(0, 2), rows: 2, fields, ..Crafted::default() }.malformed("do not fill");
}

#[test]
fn what_is_over_a_limit_is_refused_before_it_is_held() {
    let over = |crafted: Crafted| assert_eq!(crafted.error().code(), Code::OverLimit);
    over(Crafted { rows: u32::MAX, ..Crafted::default() });
    let many = (0..=limits::FIELDS_MAX).map(|i| field(format!("{i:04}").as_bytes(), 1, &[0], &plain(&[0; 8])));
    over(Crafted { fields: many.collect(), ..Crafted::default() });
    let max = limits::STRING_VALUE_BYTES_MAX;
    let blocks = [&same(max as u64 + 1, 1)[4..], &vec![b'x'; max + 1]].concat();
    let long = [words(&[blocks.len() as u32]), blocks].concat();
    over(Crafted { fields: vec![field(b"f", 5, &[0], &long)], ..Crafted::default() });
    let late = Crafted { times: plain(&Timestamp::END.nanos().to_le_bytes()), ..Crafted::default() }.error();
    assert_eq!(late.code(), Code::TimeOutOfRange);

    // 400,000 rows and a field that none of them has. Each such field costs a bitmap, and the first one is refused.
    let rows = 400_000_u32;
    let absent = [vec![1], vec![0; rows.div_ceil(8) as usize]].concat();
    let fields = vec![field(b"f", 1, &absent, &words(&[0]))];
    let (runs, times) = (same(rows.into(), 1), same(0, rows));
    Crafted { runs, times, rows, fields, ..Crafted::default() }.malformed("a field has no value");

    // Ten fields with a value in each of 200,000 rows are two million points, in a few bytes for each thousand.
    let rows = 200_000_u32;
    let fields = (b'a'..=b'j').map(|name| field(&[name], 1, &[0], &same(0, rows))).collect();
    let (runs, times) = (same(rows.into(), 1), same(0, rows));
    over(Crafted { runs, times, rows, fields, ..Crafted::default() });

    // The limit on rows holds for all tables together.
    let half = |measurement| {
        let rows = limits::REQUEST_POINTS_MAX as u32 / 2 + 1;
        let fields = vec![field(b"f", 1, &[0], &same(0, rows))];
        let (runs, times) = (same(rows.into(), 1), same(0, rows));
        Crafted { runs, times, rows, fields, ..Crafted::default() }.table(measurement)
    };
    assert_eq!(sealed(&half(b"a")).map(|frame| frame.rows()), Ok(limits::REQUEST_POINTS_MAX / 2 + 1));
    assert_eq!(sealed(&[half(b"a"), half(b"b")].concat()).expect_err("too many").code(), Code::OverLimit);
}

#[test]
fn a_bad_series_key_is_refused_as_a_key() {
    let bytes = b"\x01\0b\x01\x001\x01\0a\x01\x001";
    let series = [&words(&[bytes.len() as u32])[..], bytes].concat();
    let error = Crafted { series, ..Crafted::default() }.error();
    assert!(matches!(error, FrameError::Series { error: KeyError::Malformed(6), .. }), "{error}");
}
