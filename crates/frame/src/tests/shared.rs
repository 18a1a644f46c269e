//! Tests of tables that series of several measurements share.

use super::*;
use crate::{measurement_check, series_check, shared_series_check};

/// Two series of two measurements in a shared table, and one by key in a table of its own.
fn example() -> Bytes {
    let (mut builder, check) = (FrameBuilder::new(), series_check(&key("a")));
    let places = [
        builder.by_key("up", key("a")).expect("a name"),
        builder.by_number_shared(1, "rx", SeriesNumber(7), check),
        builder.by_number_shared(1, "tx", SeriesNumber(9), check),
    ];
    for place in places {
        builder.push_at(place, time(5), &[("value", ValueRef::U64(1))]).expect("a valid row");
    }
    assert_eq!(builder.places(), [places[1], places[2], places[0]]);
    builder.finish()
}

#[test]
fn the_example_has_its_golden_bytes() {
    let frame = Frame::check_shared(golden(include_str!("../../testdata/frame_v3.hex"), &example())).expect("a frame");
    let tables: Vec<_> = frame.tables().iter().map(|table| (table.is_shared(), table.rows())).collect();
    assert_eq!(tables, [(true, 2), (false, 1)]);
    assert_eq!(frame.by_keys(|_| Some(key("a"))), None, "the frame does not have the measurements");
    assert_eq!(frame.split(1_000, owner), Err(SplitError::Numbered));
}

#[test]
fn only_frames_of_their_version_have_shared_tables_and_only_at_the_start() {
    assert_eq!(Frame::check(example()).map(drop), Err(FrameError::Version(3)), "no client may send them");
    let with_version = |frame: Bytes, version| {
        let mut bytes = frame.to_vec();
        bytes[3] = version;
        Frame::check_shared(bytes.into()).map(drop).map_err(|error| error.code())
    };
    assert_eq!(with_version(super::example(), 2), Ok(()));
    assert_eq!(with_version(super::example(), 3), Err(Code::BadRequest));
    assert_eq!(with_version(example(), 2), Err(Code::BadRequest));
    assert_eq!(with_version(example(), 4), Err(Code::WrongVersion));
    let joined = |body: &[&[u8]]| Frame::check_shared(write::finish([&write::start(), &body.concat()[..]].concat()));
    let (shared, named) = (example(), super::example());
    assert!(joined(&[&shared[HEADER_BYTES..], &shared[HEADER_BYTES..]]).is_err(), "a shared table behind another kind");
    let error = joined(&[&[0, 0], &named[HEADER_BYTES + 2 + "cpu".len()..]]).expect_err("keys without a measurement");
    assert!(error.to_string().ends_with("a shared table has a series by key"), "{error}");
}

/// CRCs are linear, so two names that differ in the same way as two keys could cancel each other out.
#[test]
fn checks_differ_by_measurement_and_by_key() {
    let check = |m, h| shared_series_check(measurement_check(&format!("m{m}")), series_check(&key(&format!("h{h}"))));
    let checks: std::collections::BTreeSet<u32> = (0..30).flat_map(|m| (0..30).map(move |h| check(m, h))).collect();
    assert_eq!(checks.len(), 900);
}

proptest! {
    #[test]
    fn damage_behind_a_good_checksum_never_panics(damage: Vec<(prop::sample::Index, u8)>) {
        let mut bytes = example().to_vec();
        for (at, byte) in damage.iter().take(3) {
            let at = HEADER_BYTES + at.index(bytes.len() - HEADER_BYTES);
            bytes[at] = *byte;
        }
        if let Ok(frame) = Frame::check_shared(write::finish(bytes)) {
            let mut runs = frame.tables().iter().filter(|table| table.is_shared()).flat_map(Table::runs);
            prop_assert!(runs.all(|run| run.series.number().is_some()));
        }
    }
}
