//! Tests of the encoder: every row is in one frame, in that of its shard, and is found again by its number.

use meridian_frame::SeriesRef;
use meridian_types::{Code, SeriesKey};

use super::*;

fn series(host: &str) -> Arc<Series> {
    Arc::new(Series::new("cpu".into(), SeriesKey::from_tags(&mut [("host", host)]).expect("valid")))
}

fn time(nanos: i64) -> Timestamp {
    Timestamp::new(nanos).expect("in range")
}

/// Returns the value of `v` and the shard of each row, by the row's number. Checks that a frame for one shard names all
/// series by number, and any other frame by key.
fn rows(made: &[Made]) -> BTreeMap<u64, (i64, Option<ShardId>)> {
    let mut found = BTreeMap::new();
    for one in made {
        let frame = Frame::check(one.bytes.clone()).expect("whole");
        assert_eq!(frame.rows(), one.rows.len());
        let mut numbers = one.rows.iter();
        for table in frame.tables() {
            let is_keyed = |series: &SeriesRef| series.number().is_none();
            assert!(table.runs().iter().all(|run| is_keyed(&run.series) == one.shard.is_none()));
            for at in 0..table.rows() {
                let Some(ValueRef::I64(value)) = table.fields()[0].get(at) else { panic!("v is an integer") };
                assert!(found.insert(*numbers.next().expect("one a row"), (value, one.shard)).is_none());
            }
        }
    }
    found
}

fn encoder(bytes: usize, rows: usize) -> Encoder {
    Encoder::new(Bounds { bytes, rows })
}

fn all(encoder: &mut Encoder) -> Vec<Made> {
    std::iter::from_fn(|| encoder.close()).collect()
}

#[test]
fn rows_go_by_number_once_it_is_known_and_by_key_before() {
    let hosts = ["a", "b", "c"].map(series);
    hosts[0].learn(ShardId(7), SeriesNumber(0));
    hosts[2].learn(ShardId(3), SeriesNumber(5));
    let mut encoder = encoder(1 << 20, usize::MAX);
    for row in 0..30 {
        let pushed = encoder.push(&hosts[row % 3], time(row as i64), &[("v", ValueRef::I64(row as i64 * 10))]);
        assert!(pushed.expect("good").is_none());
    }
    let made = all(&mut encoder);
    assert_eq!(made.len(), 3);
    for (row, (value, shard)) in rows(&made) {
        let number = hosts[row as usize % 3].number();
        assert_eq!((value, shard), (row as i64 * 10, number.map(|(shard, _)| shard)));
    }
    assert_eq!((encoder.rows(), all(&mut encoder).len()), (30, 0));
}

#[test]
fn a_frame_leaves_before_it_would_be_too_large_or_with_its_last_row() {
    let host = series("a");
    let mut by_bytes = encoder(1_000, usize::MAX);
    let mut made = Vec::new();
    for row in 0..100 {
        made.extend(by_bytes.push(&host, time(row), &[("v", ValueRef::I64(row))]).expect("good"));
    }
    made.extend(all(&mut by_bytes));
    assert!(made.len() > 1 && made.iter().all(|made| made.bytes.len() <= 1_000), "{}", made.len());
    assert_eq!(rows(&made).len(), 100);
    let text = "x".repeat(9_000);
    let large = by_bytes.push(&host, time(0), &[("v", ValueRef::Str(&text))]).expect("good");
    assert!(large.is_none(), "whatever the bound, one row fits");
    assert_eq!(all(&mut by_bytes).len(), 1);

    let mut by_rows = encoder(1 << 20, 7);
    let full = |row| by_rows.push(&host, time(row), &[("v", ValueRef::I64(row))]).expect("good");
    let full: Vec<_> = (0..14).filter_map(full).collect();
    assert_eq!(full.iter().map(|made| made.rows.len()).collect::<Vec<_>>(), [7, 7]);
}

#[test]
fn a_row_is_not_refused_for_its_neighbour() {
    let host = series("a");
    let mut encoder = encoder(1 << 20, usize::MAX);
    assert!(encoder.push(&host, time(0), &[("v", ValueRef::F64(0.5))]).expect("good").is_none());
    let first = encoder.push(&host, time(1), &[("v", ValueRef::I64(1))]).expect("the catalogue decides which is right");
    assert_eq!(first.expect("the other left").rows, [0]);
    assert_eq!(all(&mut encoder)[0].rows, [1]);
    let refused = encoder.push(&host, time(2), &[]).expect_err("no field");
    assert_eq!((refused.code(), encoder.rows()), (Code::BadRequest, 2));
}

#[test]
fn by_keys_all_rows_stay_what_they_were() {
    let hosts = ["a", "b", "c"].map(series);
    (0..).zip(&hosts).for_each(|(n, host)| host.learn(ShardId(1), SeriesNumber(n)));
    let mut encoder = encoder(1 << 20, usize::MAX);
    for row in 0..50 {
        encoder.push(&hosts[row * 7 % 3], time(row as i64), &[("v", ValueRef::I64(row as i64))]).expect("good");
    }
    let made = encoder.close().expect("one shard");
    made.forget();
    assert!(hosts.iter().all(|host| host.number().is_none()));
    for (rows_max, frames) in [(usize::MAX, 1), (4, 13)] {
        let parts: Vec<_> = made.by_keys(rows_max).into_iter().map(|part| part.expect("it fits")).collect();
        assert_eq!(parts.len(), frames);
        let found = rows(&parts);
        assert_eq!(found.len(), 50);
        assert!(found.into_iter().all(|(row, (value, shard))| (value, shard) == (row as i64, None)));
    }
}

#[test]
fn what_fits_by_number_only_is_named() {
    let tag = "x".repeat(4_000);
    let names: Vec<String> = (0..16).map(|n| format!("t{n}")).collect();
    let mut tags: Vec<_> = names.iter().map(|name| (name.as_str(), tag.as_str())).collect();
    let host = Arc::new(Series::new("cpu".into(), SeriesKey::from_tags(&mut tags).expect("valid")));
    host.learn(ShardId(1), SeriesNumber(0));
    let (text, fields) = ("y".repeat(64 << 10), (0..16).map(|n| format!("f{n}")).collect::<Vec<_>>());
    let short = &text[..62_000];
    let row: Vec<_> = fields.iter().map(|field| (field.as_str(), ValueRef::Str(short))).collect();
    let mut encoder = encoder(1 << 20, usize::MAX);
    encoder.push(&host, time(0), &[("v", ValueRef::I64(1))]).expect("small");
    let mut made: Vec<_> = encoder.push(&host, time(1), &row).expect("it fits by number").into_iter().collect();
    made.extend(all(&mut encoder));
    let parts: Vec<_> = made.iter().flat_map(|made| made.by_keys(usize::MAX)).collect();
    let fates = parts.iter().map(|part| part.as_ref().map(|made| made.rows.clone()).map_err(|(row, _)| *row));
    let fates: Vec<_> = fates.collect();
    assert!(fates.len() == 2 && fates.contains(&Ok(vec![0])) && fates.contains(&Err(1)), "{fates:?}");
}

#[test]
fn no_row_overtakes_an_earlier_one_of_its_series() {
    let hosts = ["a", "b", "c", "d"].map(series);
    for rows_max in [usize::MAX, 7] {
        let mut encoder = encoder(600, rows_max);
        let (mut made, mut last) = (Vec::new(), BTreeMap::new());
        for row in 0..2_000_u64 {
            let at = (row * row % 7 % 4) as usize;
            // The series gets a number, moves to another shard, or loses its number.
            match row % 23 {
                0 => hosts[at].learn(ShardId(1 + row as u32 % 3), SeriesNumber(row as u32 % 5)),
                11 => hosts[at].number().into_iter().for_each(|(shard, number)| hosts[at].forget(shard, number)),
                _ => {}
            }
            let value = ValueRef::I64(at as i64);
            made.extend(encoder.push(&hosts[at], time(row as i64), &[("v", value)]).expect("good"));
        }
        made.extend(all(&mut encoder));
        assert!(made.iter().any(|made| made.shard.is_some()) && made.iter().any(|made| made.shard.is_none()));
        for one in &made {
            for (row, (host, _)) in rows(std::slice::from_ref(one)) {
                let before = last.insert(host, row);
                assert!(before < Some(row), "row {row} of {host} behind {before:?}");
            }
        }
    }
}

/// Returns a reply that numbers one series in `shard`. From the time 100 on, shards begin with s3.
fn reply_with_border(shard: u32) -> v1::FrameReply {
    let borders = vec![v1::EpochBorder { time: 100, first_shard: 3 }];
    v1::FrameReply { series_shards: vec![shard], series_numbers: vec![0], borders, ..Default::default() }
}

/// Pushes a row at each time, and returns the frames that this has closed.
fn push_at(encoder: &mut Encoder, series: &Arc<Series>, times: &[i64]) -> Vec<Made> {
    times.iter().filter_map(|at| encoder.push(series, time(*at), &[("v", ValueRef::I64(*at))]).expect("good")).collect()
}

#[test]
fn rows_on_both_sides_of_a_border_go_by_their_own_numbers() {
    let host = series("a");
    let mut encoder = encoder(1 << 20, usize::MAX);
    for (at, shard) in [(99, 1), (100, 4)] {
        push_at(&mut encoder, &host, &[at]);
        let first = encoder.close().expect("it has a row");
        assert_eq!(first.shard, None, "no number of another epoch is tried");
        first.learn(&reply_with_border(shard));
    }
    push_at(&mut encoder, &host, &[101, 7, 102, 8]);
    let frames: Vec<_> = all(&mut encoder).into_iter().map(|made| (made.shard, made.rows)).collect();
    assert_eq!(frames, [(Some(ShardId(1)), vec![3, 5]), (Some(ShardId(4)), vec![2, 4])]);
}

#[test]
fn a_row_does_not_overtake_one_from_before_the_border_was_known() {
    let host = series("a");
    let mut encoder = encoder(1 << 20, usize::MAX);
    push_at(&mut encoder, &host, &[101]);
    let first = encoder.close().expect("it has a row");
    push_at(&mut encoder, &host, &[105]);
    first.by_keys(1)[0].as_ref().expect("it fits").learn(&reply_with_border(4));
    assert_eq!(rows(&push_at(&mut encoder, &host, &[105])), [(1, (105, None))].into());
    assert_eq!(rows(&all(&mut encoder)), [(2, (105, Some(ShardId(4))))].into());
}
