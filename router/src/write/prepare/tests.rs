//! Rows to frames, under a map that is made the way routers get theirs.

use meridian_dialect::line_protocol::Precision;
use meridian_proto::v1;
use meridian_types::{SLOTS, TimeRange};

use bytes::Bytes;
use meridian_env::Rng;
use meridian_frame::{Frame, SeriesRef};
use meridian_types::{Code, SeriesNumber};

use super::*;

mod borders;
mod samples;
mod shared_tables;

/// Prepares the rows with an empty cache.
fn prepare(rules: &Rules, source: &Source) -> Result<Prepared, Failure> {
    super::prepare(rules, &empty_cache(), source)
}

fn empty_cache() -> SeriesCache {
    SeriesCache::for_memory(&Rng::from_seed(7), 4 << 30, meridian_types::MemoryBudget::new(1 << 30))
}

/// A map with one database, two shards of every other slot each, and the given fields of `cpu`.
fn rules(fields: &[(&str, FieldType)]) -> Rules {
    rules_of(7, &fields.iter().map(|(field, field_type)| ("cpu", *field, *field_type)).collect::<Vec<_>>())
}

/// The same with fields of any measurements, as this version of the map.
fn rules_of(version: u64, fields: &[(&str, &str, FieldType)]) -> Rules {
    let entry = |(measurement, field, field_type): &(&str, &str, FieldType)| v1::FieldEntry {
        database: 1,
        measurement: (*measurement).into(),
        field: (*field).into(),
        r#type: v1::FieldType::from(*field_type).into(),
    };
    let database = v1::Database { id: 1, name: "d".into(), ..v1::Database::default() };
    let slots = (0..SLOTS as u32).map(|slot| 1 + slot % 2).collect();
    let epoch = v1::Epoch { id: 1, range: Some(TimeRange::ALL.into()), slots, ..v1::Epoch::default() };
    let update = v1::CatalogueUpdate {
        version,
        cluster_version: ClusterVersion::NEWEST.number(),
        databases: Some(v1::DatabaseList { databases: vec![database.clone()], ..Default::default() }),
        epochs: Some(v1::EpochList { epochs: vec![epoch] }),
        fields: Some(v1::FieldList { replace: true, fields: fields.iter().map(entry).collect() }),
        ..v1::CatalogueUpdate::default()
    };
    let map = Map::default().updated(update).expect("a valid update");
    Rules {
        database: Arc::clone(&map.databases[&database.name]),
        map: Arc::new(map),
        default_time: Some(time(5_000)),
        earliest: Timestamp::MIN,
        latest: time(10_000),
        now: time(5_000),
        one_frame: false,
        by_number: true,
        registered: false,
        assumes_fields: false,
        refused_series: None,
    }
}

fn time(nanos: i64) -> Timestamp {
    Timestamp::new(nanos).expect("in range")
}

fn lines(text: &str) -> Source {
    Source::Lines { body: Bytes::copy_from_slice(text.as_bytes()), precision: None }
}

/// `measurement{tags} field=value.. @time` of every row of every frame, by shard and in the frames' order.
fn rows(prepared: &Prepared) -> Vec<String> {
    let mut out = Vec::new();
    for frame in prepared.frames.values().flatten() {
        let frame = Frame::check(frame.bytes.clone()).expect("a valid frame");
        for table in frame.tables() {
            for run in table.runs() {
                let SeriesRef::Key(key) = &run.series else { panic!("nobody has told a number") };
                for row in run.rows.clone() {
                    let fields = table.fields().iter().filter_map(|f| Some(format!("{}={:?}", f.name, f.get(row)?)));
                    let fields = fields.collect::<Vec<_>>().join(" ");
                    out.push(format!("{}{key:?} {fields} @{}", table.measurement(), table.times()[row]));
                }
            }
        }
    }
    out.sort();
    out
}

fn refused(prepared: &Prepared) -> Vec<String> {
    prepared.refused.first().iter().map(|r| format!("{} {} {}", r.number, r.code, r.reason)).collect()
}

/// Prepares texts together. Returns all rows, and for each text its points and refused lines unless it must go alone.
fn together(rules: &Rules, texts: &[&str]) -> (Vec<String>, Vec<Option<(u64, u64)>>) {
    let requests: Vec<_> = texts.iter().map(|text| (rules.clone(), lines(text))).collect();
    let (frames, all) = prepare_together(&requests, &empty_cache());
    let counts = |one: Prepared| (one.points.iter().map(|(_, points)| points).sum(), one.refused.total());
    (rows(&Prepared { frames, ..Prepared::default() }), all.into_iter().map(|one| one.map(counts)).collect())
}

#[test]
fn requests_that_share_frames_keep_their_own_fields_and_refusals() {
    let rules = rules(&[("v", FieldType::F64), ("w", FieldType::F64)]);
    let texts =
        ["cpu v=1 1\ncpu v=2 2\ncpu v=3 3", "cpu w=4 4\ncpu w=5 5\nbad", "cpu w=6,v=7 6\ncpu,host=a w=8,v=9 7", ""];
    let alone = prepare(&rules, &lines(&texts.join("\n"))).expect("no failure of the whole");
    assert_eq!(together(&rules, &texts), (rows(&alone), vec![Some((3, 0)), Some((2, 1)), Some((4, 0)), Some((0, 0))]));
}

#[test]
fn a_request_that_must_go_alone_leaves_no_row_in_shared_frames() {
    let rules = rules(&[("v", FieldType::F64), ("n", FieldType::I64)]);
    let (rows, counts) = together(&rules, &["cpu v=1 1\ncpu new=1 1", "cpu v=2 2", "cpu v=3 3\ncpu n=0.5 3"]);
    assert_eq!((rows.len(), counts), (1, vec![None, Some((1, 0)), None]));
    assert_eq!(together(&rules, &["cpu v=1 1", "cpu v=2 1"]), (Vec::new(), vec![None, None]), "who replaced whom?");
}

#[test]
fn values_that_later_lines_replace_are_counted() {
    let rules = rules(&[("v", FieldType::F64), ("w", FieldType::F64)]);
    let replaced = |text| prepare(&rules, &lines(text)).expect("no failure of the whole").replaced;
    assert_eq!(replaced("cpu v=1\ncpu v=2\ncpu v=3"), 2, "lines without a time share one");
    assert_eq!(replaced("cpu v=1 1\ncpu v=2 2\ncpu,host=a v=3 2\ncpu w=4 2"), 0);
    assert_eq!(replaced("cpu v=1,w=1 5\ncpu v=2 4\ncpu v=3,w=2 5"), 2);
}

#[test]
fn the_last_line_counts_however_its_tags_are_ordered() {
    let text = "cpu,a=1,b=2 v=1 5\ncpu,b=2,a=1 v=2 5\ncpu,a=1,b=2 v=3 5";
    let prepared = prepare(&rules(&[("v", FieldType::F64)]), &lines(text)).expect("no failure of the whole");
    let frames: Vec<_> = prepared.frames.values().flatten().collect();
    let frame = Frame::check(frames[0].bytes.clone()).expect("a valid frame");
    let values: Vec<_> =
        (0..3).filter_map(|row| frame.tables()[0].fields()[0].get(row)).map(ValueRef::to_value).collect();
    assert_eq!((values, prepared.replaced), ([1.0, 2.0, 3.0].map(meridian_types::Value::F64).to_vec(), 2));
}

#[test]
fn a_row_without_a_time_gets_that_of_its_arrival_in_the_unit_of_the_request() {
    let arrival = time(1_700_000_000_123_456_789);
    let rules = Rules { now: arrival, latest: arrival, default_time: Some(arrival), ..rules(&[("v", FieldType::F64)]) };
    let given = |precision| {
        let body = Bytes::from_static(b"cpu v=1");
        rows(&prepare(&rules, &Source::Lines { body, precision: Some(precision) }).expect("one good row")).concat()
    };
    assert!(given(Precision::Nanos).contains("1700000000123456789"), "{}", given(Precision::Nanos));
    assert!(given(Precision::Millis).contains("1700000000123000000"), "{}", given(Precision::Millis));
    assert!(given(Precision::Seconds).contains("1700000000000000000"), "{}", given(Precision::Seconds));
}

#[test]
fn times_of_today_in_another_unit_are_refused_by_line_unless_a_precision_is_given() {
    let now = time(1_767_225_600_000_000_000);
    let rules = Rules { now, latest: now, default_time: Some(now), ..rules(&[("v", FieldType::F64)]) };
    let text = "cpu v=1 1700000000\ncpu v=1 1700000000123\ncpu v=1 5\ncpu v=1\ncpu v=1 1700000000000000000";
    let prepared = prepare(&rules, &lines(text)).expect("no failure of the whole");
    assert_eq!(
        refused(&prepared),
        [
            "1 E0005 1970-01-01T00:00:01.7Z: this looks like seconds: send precision=s",
            "2 E0005 1970-01-01T00:28:20.000000123Z: this looks like milliseconds: send precision=ms",
        ]
    );
    assert_eq!(rows(&prepared).len(), 3);
    for precision in [Precision::Nanos, Precision::Micros, Precision::Millis] {
        let body = Bytes::from_static(b"cpu v=1 1700000000\ncpu v=1 1500000000000");
        let prepared = prepare(&rules, &Source::Lines { body, precision: Some(precision) }).expect("good rows");
        assert_eq!((refused(&prepared).len(), rows(&prepared).len()), (0, 2), "{precision}");
    }
    let row = v1::Row {
        measurement: "cpu".into(),
        time: Some(1_700_000_000),
        fields: vec![v1::Field { name: "v".into(), value: Some(v1::field::Value::F64(1.0)) }],
        ..v1::Row::default()
    };
    let source = Source::Rows { rows: Arc::new(vec![row]), bytes: 100 };
    assert_eq!(prepare(&rules, &source).expect("no failure of the whole").refused.total(), 0, "rows carry nanoseconds");
}

#[test]
fn good_lines_become_rows_and_bad_ones_are_named() {
    let rules = rules(&[("v", FieldType::F64), ("n", FieldType::I64)]);
    let text = "cpu,host=a v=1 100\ncpu,host=b n=2i\nnonsense\ncpu,host=a v=t 200\ncpu v=3 10001\ncpu,host=a v=4 10000";
    let prepared = prepare(&rules, &lines(text)).expect("no failure of the whole");
    assert_eq!(
        rows(&prepared),
        [
            "cpu{\"host\": \"a\"} v=F64(1.0) @100",
            "cpu{\"host\": \"a\"} v=F64(4.0) @10000",
            "cpu{\"host\": \"b\"} n=I64(2) @5000",
        ]
    );
    assert_eq!(
        refused(&prepared),
        [
            "3 E0001 the line has no field: write name=value after the measurement and its tags, with a space between",
            "4 E0004 field type conflict: input field \"v\" on measurement \"cpu\" is type boolean, already \
             exists as type float: send float, or use another name",
            "5 E0005 timestamp 1970-01-01T00:00:00.000010001Z is after 1970-01-01T00:00:00.00001Z, the last that the \
             database's `future` setting allows now: check the precision and the clock, or raise it with \
             `meridian db alter --future`",
        ]
    );
    assert_eq!((prepared.rows, prepared.refused.total()), (6, 3));
}

#[test]
fn what_is_older_than_the_retention_is_refused_by_line_and_by_row() {
    let mut rules = rules(&[("v", FieldType::F64)]);
    let week = meridian_types::parse_duration("7d").expect("a span");
    rules.database = Arc::new(Database { retention: week, ..(*rules.database).clone() });
    rules.earliest = time(100);
    let prepared = prepare(&rules, &lines("cpu v=1 100\ncpu v=2 99\ncpu v=3\ncpu v=4 -1")).expect("no failure");
    assert_eq!(rows(&prepared), ["cpu{} v=F64(1.0) @100", "cpu{} v=F64(3.0) @5000"]);
    let remedy = "is older than the retention of 1w of database \"d\": check the precision, or write it to a database \
                  that keeps points for longer";
    assert_eq!(
        refused(&prepared),
        [
            format!("2 E0005 timestamp 1970-01-01T00:00:00.000000099Z {remedy}"),
            format!("4 E0005 timestamp 1969-12-31T23:59:59.999999999Z {remedy}"),
        ]
    );
    let field = v1::Field { name: "v".into(), value: Some(v1::field::Value::F64(1.0)) };
    let row = |time| v1::Row { measurement: "cpu".into(), time: Some(time), fields: vec![field.clone()], tags: vec![] };
    let prepared = prepare(&rules, &Source::Rows { rows: vec![row(100), row(99)].into(), bytes: 100 });
    let prepared = prepared.expect("no failure of the whole");
    assert_eq!(rows(&prepared), ["cpu{} v=F64(1.0) @100"]);
    assert_eq!(refused(&prepared), [format!("1 E0005 timestamp 1970-01-01T00:00:00.000000099Z {remedy}")]);
}

#[test]
fn new_fields_are_asked_for_once_each_and_with_one_type() {
    let mut rules = rules(&[("v", FieldType::F64)]);
    let text = "cpu v=1,a=1i 1\ncpu a=2i,b=true 2\ncpu a=3 3\nmem b=\"x\" 4\ncpu v=t,c=1 5";
    let prepared = prepare(&rules, &lines(text)).expect("no failure of the whole");
    let new_fields: Vec<_> = prepared.new_fields.iter().map(|(m, f, t)| format!("{m} {f} {t}")).collect();
    assert_eq!(new_fields, ["cpu a float", "cpu b boolean", "mem b string"], "a refused line names no field");
    assert!(prepared.frames.is_empty());
    // What the catalogue did not take is refused when the rows are looked at again.
    rules.registered = true;
    let again = prepare(&rules, &lines(text)).expect("no failure of the whole");
    assert!(again.new_fields.is_empty() && again.frames.is_empty());
    assert_eq!(
        refused(&again)[0],
        "1 E0003 measurement \"cpu\" has no room for field \"a\": 1024 fields are the limit"
    );
}

#[test]
fn rows_of_grpc_are_checked_as_lines_are() {
    let mut rules = rules(&[("v", FieldType::F64)]);
    let tag = |key: &str, value: &str| v1::Tag { key: key.into(), value: value.into() };
    let field = |name: &str, v: f64| v1::Field { name: name.into(), value: Some(v1::field::Value::F64(v)) };
    let row = |tags: Vec<v1::Tag>, time, fields| v1::Row { measurement: "cpu".into(), tags, time, fields };
    let list = vec![
        row(vec![tag("b", "2"), tag("a", "1")], Some(1), vec![field("v", f64::NAN)]),
        row(vec![tag("a", "")], Some(1), vec![field("v", 1.0)]),
        row(vec![], Some(i64::MAX), vec![field("v", 1.0)]),
        row(vec![], Some(1), vec![]),
        row(vec![], Some(1), vec![field("v", 1.0), field("v", 2.0)]),
        row(vec![], Some(1), vec![v1::Field { name: "v".into(), value: None }]),
        row(vec![], Some(1), vec![field("", 1.0)]),
        row(vec![], None, vec![field("v", 7.0)]),
    ];
    let source = Source::Rows { rows: list.into(), bytes: 100 };
    let prepared = prepare(&rules, &source).expect("no failure of the whole");
    assert_eq!(rows(&prepared), ["cpu{\"a\": \"1\", \"b\": \"2\"} v=F64(NaN) @1", "cpu{} v=F64(7.0) @5000"]);
    let numbers: Vec<_> = prepared.refused.first().iter().map(|r| (r.number, r.code)).collect();
    let bad = Code::BadRequest;
    assert_eq!(numbers, [(1, bad), (2, Code::TimeOutOfRange), (3, bad), (4, bad), (5, bad), (6, bad)]);
    rules.default_time = None;
    let named = prepare(&rules, &source).expect("no failure of the whole");
    assert_eq!(named.refused.first().last().map(|r| r.number), Some(7), "a request with an id gives its times");
}

#[test]
fn frames_fit_proposals_and_repetitions_are_the_same() {
    let rules = rules(&[("v", FieldType::F64), ("s", FieldType::Str)]);
    let text: String =
        (0..60_000).map(|i| format!("cpu,host=h{} v={i},s=\"{i:0>40}\" {}\n", i % 50, i % 9_999)).collect();
    let prepared = prepare(&rules, &lines(&text)).expect("no failure of the whole");
    assert_eq!(prepared.frames.len(), 2, "both shards");
    for frames in prepared.frames.values() {
        assert!(frames.len() > 1 && frames.iter().all(|frame| frame.bytes.len() <= limits::PROPOSAL_BYTES_MAX));
    }
    assert_eq!(rows(&prepared).len(), 60_000);
    let again = prepare(&rules, &lines(&text)).expect("no failure of the whole");
    let bytes = |prepared: &Prepared| -> Vec<Bytes> {
        prepared.frames.values().flatten().map(|frame| frame.bytes.clone()).collect()
    };
    assert_eq!(bytes(&again), bytes(&prepared));
    let one_frame = Rules { one_frame: true, ..rules };
    let failure = prepare(&one_frame, &lines(&text)).expect_err("a request id names one frame a shard");
    assert_eq!(failure.code, Code::OverLimit);
}

/// A row with very many new fields can make a frame jump over the limit at once.
#[test]
fn a_frame_that_jumps_over_the_limit_is_cut() {
    let names: Vec<_> = (0..1_000).map(|i| format!("f{i}")).collect();
    let mut fields: Vec<_> = names.iter().map(|name| (&**name, FieldType::F64)).collect();
    fields.push(("v", FieldType::F64));
    let few: String = (0..30_000).map(|i| format!("cpu v=1 {}\n", i % 9_999)).collect();
    let many = names.iter().map(|name| format!("{name}=1")).collect::<Vec<_>>().join(",");
    let prepared = prepare(&rules(&fields), &lines(&format!("{few}cpu {many} 7\n"))).expect("no failure of the whole");
    let frames: Vec<_> = prepared.frames.values().flatten().map(|frame| frame.bytes.len()).collect();
    assert!(frames.len() > 1 && frames.iter().all(|len| *len <= limits::PROPOSAL_BYTES_MAX), "{frames:?}");
    assert_eq!(rows(&prepared).len(), 30_001);
}

#[test]
fn integers_are_taken_for_floats_and_floats_for_integers_are_not() {
    let rules = rules(&[("v", FieldType::F64), ("n", FieldType::I64), ("s", FieldType::Str)]);
    let text = "cpu v=1,n=1i 1\ncpu v=2i,n=2i 2\ncpu v=3i,n=3i 3\ncpu v=4,n=4i 4\ncpu v=5u 5";
    let prepared = prepare(&rules, &lines(text)).expect("no failure of the whole");
    let found = rows(&prepared).concat();
    for (value, time) in [(1, 1), (2, 2), (3, 3), (4, 4)] {
        assert!(found.contains(&format!("n=I64({value}) v=F64({value}.0) @{time}")), "{found}");
    }
    assert!(found.contains("v=F64(5.0) @5") && !prepared.may_be_outdated, "{found}");
    let prepared = prepare(&rules, &lines("cpu n=1.5 1\ncpu s=1.5 1\ncpu v=1 1")).expect("no failure of the whole");
    assert_eq!(
        refused(&prepared),
        [
            "1 E0004 field type conflict: input field \"n\" on measurement \"cpu\" is type float, already \
             exists as type integer: send integer, use another name, \
             or convert it to a float field: meridian db alter d --float \"cpu\" \"n\"",
            "2 E0004 field type conflict: input field \"s\" on measurement \"cpu\" is type float, already \
             exists as type string: send string, or use another name",
        ]
    );
    assert!(prepared.may_be_outdated, "another router may have heard that it is one of floats");
    let prepared = prepare(&rules, &lines("cpu a=1i,b=1 1\ncpu a=1.5,b=1i 2")).expect("no failure of the whole");
    let new_fields: Vec<_> = prepared.new_fields.iter().map(|(_, field, field_type)| (field, field_type)).collect();
    assert_eq!(new_fields, [("a", FieldType::F64), ("b", FieldType::F64)], "of a request that has both");
}

#[test]
fn too_many_points_fail_the_whole_request() {
    let text = "cpu v=1,n=1i 1\n".repeat(limits::REQUEST_POINTS_MAX / 2 + 1);
    let rules = rules(&[("v", FieldType::F64), ("n", FieldType::I64)]);
    assert_eq!(prepare(&rules, &lines(&text)).map(|_| ()).map_err(|f| f.code), Err(Code::OverLimit));
}

#[test]
fn a_swarm_of_long_new_names_fails_the_whole_request() {
    let measurement = "m".repeat(60 << 10);
    let line = |line: usize| {
        let fields = (0..400).map(|n| format!("f{line}_{n}=1")).collect::<Vec<_>>().join(",");
        format!("{measurement} {fields} 1\n")
    };
    let text: String = (0..200).map(line).collect();
    let failure = prepare(&rules(&[]), &lines(&text)).expect_err("24 GB of names, were each held");
    assert_eq!(failure.code, Code::OverLimit);
    assert!(failure.message.len() < 400 && failure.message.contains("new fields"), "{failure}");
}

#[test]
fn a_database_that_is_not_made_yet_tells_good_rows_from_bad() {
    let mut rules = rules(&[("v", FieldType::F64)]);
    rules.database = Arc::new(crate::write::target::not_created("d", &Map::default()));
    for bad in ["", "# comment", "nonsense", "cpu v=1 10001", "cpu v=1 1,"] {
        let prepared = prepare(&rules, &lines(bad)).expect("no failure of the whole");
        assert!(prepared.new_fields.is_empty() && prepared.frames.is_empty(), "{bad:?}");
    }
    let prepared = prepare(&rules, &lines("nonsense\ncpu v=1 1")).expect("no failure of the whole");
    assert_eq!(prepared.new_fields.iter().collect::<Vec<_>>(), [("cpu", "v", FieldType::F64)]);
}

#[test]
fn nothing_is_nothing() {
    let prepared = prepare(&rules(&[]), &lines("\n# comment\n\n")).expect("no failure of the whole");
    assert!(prepared.frames.is_empty() && prepared.rows == 0 && prepared.refused.total() == 0);
}

/// The series of all frames, by shard and in the frames' order.
fn series(prepared: &Prepared) -> Vec<SeriesRef> {
    let frame = |frame: &EncodedFrame| Frame::check(frame.bytes.clone()).expect("a valid frame");
    let runs = |frame: Frame| -> Vec<SeriesRef> {
        frame.tables().iter().flat_map(|table| table.runs().iter().map(|run| run.series.clone())).collect()
    };
    prepared.frames.values().flatten().map(frame).flat_map(runs).collect()
}

#[test]
fn a_series_goes_by_the_number_that_its_shard_has_told() {
    let mut rules = rules(&[("v", FieldType::F64)]);
    let text: String = (0..40).map(|i| format!("cpu,host=h{} v={i} {i}\n", i % 10)).collect();
    let cache = empty_cache();
    let first = super::prepare(&rules, &cache, &lines(&text)).expect("no failure of the whole");
    let by_key = rows(&first);
    let mut told = 100;
    for (shard, frames) in &first.frames {
        for frame in frames {
            assert!(frame.by_keys(*shard).is_none(), "it has no number that could be wrong");
            let decoded = Frame::check(frame.bytes.clone()).expect("a valid frame");
            let runs: usize = decoded.tables().iter().map(|table| table.runs().len()).sum();
            let numbers: Vec<_> = (told..).take(runs).map(SeriesNumber).collect();
            told += runs as u32;
            frame.learn(*shard, &numbers);
        }
    }
    let more = format!("{text}cpu,host=new v=1 7\n");
    let mut second = super::prepare(&rules, &cache, &lines(&more)).expect("no failure of the whole");
    let mut numbers: Vec<_> = series(&second).iter().filter_map(SeriesRef::number).collect();
    numbers.sort_unstable();
    assert_eq!(numbers, (100..110).map(SeriesNumber).collect::<Vec<_>>());
    assert_eq!(series(&second).len(), 11, "and the new one by key");

    for (shard, frames) in &mut second.frames {
        let keyed = frames.iter().flat_map(|frame| frame.by_keys(*shard).expect("it has numbers"));
        *frames = keyed.collect();
    }
    let same: Vec<_> = rows(&second).into_iter().filter(|row| !row.contains("new")).collect();
    assert_eq!(same, by_key, "a shard that knows no number gets the same rows by key");
    let third = super::prepare(&rules, &cache, &lines(&text)).expect("no failure of the whole");
    assert_eq!(rows(&third), by_key, "wrong numbers are forgotten");

    rules.by_number = false;
    third.frames.iter().for_each(|(shard, all)| all.iter().for_each(|m| m.learn(*shard, &[SeriesNumber(1); 10])));
    assert_eq!(rows(&super::prepare(&rules, &cache, &lines(&text)).expect("no failure of the whole")), by_key);
}
