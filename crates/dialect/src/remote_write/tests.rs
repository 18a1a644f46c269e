//! Requests of both versions, written field by field.

use std::collections::BTreeMap;

use meridian_types::metrics::{HISTOGRAM_MARKER, STALE_MARKER};
use meridian_types::{Code, Failure, limits};
use proptest::prelude::*;
use prost::encoding;

use super::RemoteWriteVersion::{V1, V2};
use super::*;

fn field(number: u32, bytes: impl AsRef<[u8]>) -> Vec<u8> {
    let mut message = Vec::new();
    put_bytes(number, bytes.as_ref(), &mut message);
    message
}

fn message(number: u32, fields: &[Vec<u8>]) -> Vec<u8> {
    field(number, fields.concat())
}

fn label(name: &str, value: impl AsRef<[u8]>) -> Vec<u8> {
    message(1, &[field(1, name), field(2, value)])
}

fn sample(time_ms: i64, value: f64) -> Vec<u8> {
    let mut sample = Vec::new();
    encoding::double::encode(1, &value, &mut sample);
    encoding::int64::encode(2, &time_ms, &mut sample);
    field(2, sample)
}

fn symbols(texts: &[&str]) -> Vec<u8> {
    texts.iter().flat_map(|text| field(4, text)).collect()
}

fn decoded(version: RemoteWriteVersion, fields: &[Vec<u8>]) -> Result<SampleBatch, DecodeError> {
    decode(version, &fields.concat().into(), &mut |_| Ok(()))
}

/// Returns a histogram of integers at the time 7, with the buckets 1, 2 and 4.
fn histogram(count: u64, sum: f64, deltas: &[i64]) -> Vec<u8> {
    let mut fields = [field(11, [8, 2, 16, 2]), field(11, [8, 2, 16, 1])].concat();
    encoding::uint64::encode(1, &count, &mut fields);
    encoding::double::encode(3, &sum, &mut fields);
    encoding::sint64::encode_packed(12, deltas, &mut fields);
    encoding::int64::encode(15, &7, &mut fields);
    fields
}

/// The value 0 at the time 9.
fn exemplar(labels: Vec<u8>) -> Vec<u8> {
    [labels, vec![24, 9]].concat()
}

#[test]
fn a_histogram_is_stored_or_rejected_by_itself() {
    for (histogram, expected) in [
        (histogram(6, 9.5, &[1, 2, -1]), "h [0 0 0 6 9.5 0 0 0 2 1 2 4 1 1 3 2] @7"),
        (histogram(6, STALE_MARKER, &[1, 2, -1]), "h stale @7"),
        (histogram(7, 9.5, &[1, 2, -1]), "its count is not the sum of its buckets"),
        (histogram(0, 9.5, &[1, -2, 1]), "a count is negative"),
        (histogram(6, 9.5, &[1, 2]), "its spans do not have as many buckets"),
    ] {
        let first = [message(1, &[label("__name__", "h"), sample(1, HISTOGRAM_MARKER), field(4, &histogram)])];
        let second = [
            message(5, &[field(1, [1, 2]), sample(1, f64::NAN), field(3, &histogram)]),
            symbols(&["", "__name__", "h"]),
        ];
        let lines = decoded(V1, &first).unwrap().lines();
        assert!(lines.len() == 2 && lines[0] == "h NaN @1" && lines[1].contains(expected), "{lines:?}");
        assert_eq!(decoded(V2, &second).unwrap().lines(), lines);
    }
}

#[test]
fn version_1_keeps_samples_exemplars_and_metadata() {
    let request = [
        message(1, &[label("z", "a,b=\n\\"), label("e", ""), label("__name__", "온도"), sample(-5, STALE_MARKER)]),
        message(1, &[label("a", "1"), field(2, ""), field(3, ""), label("__name__", "late"), field(99, "")]),
        message(1, &[label("__name__", "traced"), field(3, exemplar(label("id", "\"a"))), field(3, [0xff])]),
        message(3, &[vec![8, 1], field(2, "late"), field(4, "Delay."), field(5, "seconds")]),
    ];
    let batch = decoded(V1, &request).unwrap();
    let traced = r#"# traced {"id":"\"a"} 0 @9"#;
    assert_eq!(
        batch.lines(),
        ["온도,z=a,b=\n\\ stale @-5", "late,a=1 0 @0", traced, "# late counter (seconds) Delay."]
    );
    assert_eq!((batch.rejected, batch.exemplars), (0, 3));
    assert_eq!(decoded(V2, &request).unwrap_err(), DecodeError::OtherVersion(V1.message_name()));
}

#[test]
fn version_2_loses_only_the_series_with_a_bad_reference() {
    let request = [
        message(5, &[field(1, [1, 2, 3, 9]), sample(1, 1.0), sample(2, 1.0)]),
        message(
            5,
            &[field(1, [1, 2, 3, 0]), sample(3, 2.0), field(4, exemplar(field(1, [3, 2]))), field(5, [8, 3, 24, 3])],
        ),
        message(5, &[field(1, [1, 2, 3]), sample(4, 1.0)]),
        message(5, &[vec![8, 1, 8, 3], sample(5, 3.0), field(5, "")]),
        symbols(&["", "__name__", "wait_sum", "x"]),
    ];
    let batch = decoded(V2, &request).unwrap();
    assert_eq!(
        batch.lines()[..4],
        ["wait_sum 2 @3", "x 3 @5", r#"# wait_sum {"x":"wait_sum"} 0 @9"#, "# wait histogram () x"]
    );
    assert_eq!((batch.rejected, batch.rejections().count(), batch.exemplars), (3, 1, 1));
    assert_eq!(decoded(V1, &request).unwrap_err(), DecodeError::OtherVersion(V2.message_name()));
}

#[test]
fn invalid_labels_are_named() {
    let many: Vec<_> = (0..256).map(|number| label(&format!("l{number}"), "v")).collect();
    for (labels, expected) in [
        ([label("a", "1"), label("a", "2")].concat(), "metric \"up\": duplicate label \"a\""),
        (many.concat(), "257 labels, with __name__, are over the limit of 256"),
        ([many[1..].concat(), label("empty", "")].concat(), "up,l1=v,"),
        (label("a", [0xff]), "not UTF-8"),
        (label("a", "\0"), "NUL"),
        (label("", "v"), "empty name"),
    ] {
        let lines = decoded(V1, &[message(1, &[labels, label("__name__", "up"), sample(1, 1.0)])]).unwrap().lines();
        assert!(lines[0].contains(expected), "{lines:?}");
    }
    assert_eq!(labels::series_key(&label("__name__", "")), Err(labels::LabelError::NoMetricName));
}

#[test]
fn a_truncated_series_refuses_the_request() {
    let request = message(1, &[label("__name__", "up"), sample(1, 1.0)]);
    for end in 1..request.len() {
        assert_eq!(decoded(V1, &[request[..end].to_vec()]).unwrap_err(), WireError::Truncated.into());
    }
}

#[test]
fn repeated_symbols_count_against_the_budget_and_the_limit() {
    let table = symbols(&["", "__name__", &"x".repeat(1 << 20)]);
    let body = [table.clone(), message(5, &[field(1, [1, 2]), sample(1, 1.0)]).repeat(100)].concat();
    let mut free = 8_usize << 20;
    let result = decode(V2, &body.into(), &mut |bytes| {
        free = free.checked_sub(bytes).ok_or(Failure::new(Code::Overloaded, "full"))?;
        Ok(())
    });
    assert_eq!(Failure::from(result.unwrap_err()).code, Code::Overloaded);
    for series in [
        message(5, &[field(1, [2; 300])]),
        message(5, &[field(1, [1, 2]), sample(1, 1.0).repeat(300)]),
        message(5, &[field(1, [1, 1]), field(5, [24, 2])]).repeat(300),
    ] {
        assert_eq!(decoded(V2, &[table.clone(), series]).unwrap_err(), DecodeError::TooLarge);
    }
    let samples = field(1, field(2, "").repeat(limits::REQUEST_POINTS_MAX + 1));
    assert_eq!(decoded(V1, &[samples]).unwrap_err(), DecodeError::TooMany("samples"));
}

proptest! {
    #[test]
    fn both_versions_give_the_labels_and_bits_that_were_sent(
        others in prop::collection::btree_map("[a-cé. ]{1,3}", "|[^\0]{1,70}", 0..6),
        sent in prop::collection::vec(any::<(i64, u64)>(), 1..4),
        damage in any::<(prop::sample::Index, u8)>(),
    ) {
        let pairs: Vec<_> = others.iter().map(|(name, value)| (&**name, &**value)).chain([("__name__", "m")]).collect();
        let samples: Vec<u8> = sent.iter().flat_map(|(time, bits)| sample(*time, f64::from_bits(*bits))).collect();
        let encoded: Vec<u8> = pairs.iter().flat_map(|(name, value)| label(name, value)).collect();
        let texts: Vec<&str> = pairs.iter().flat_map(|(name, value)| [*name, value]).collect();
        let references = field(1, (1..=texts.len() as u8).collect::<Vec<_>>());
        let first = message(1, &[encoded.clone(), samples.clone()]);
        let second = [symbols(&[""]), symbols(&texts), message(5, &[references, samples])].concat();
        for (version, mut body) in [(V1, first), (V2, second)] {
            let batch = decoded(version, std::slice::from_ref(&body)).unwrap();
            let series = batch.series().next().unwrap();
            prop_assert_eq!(series.labels, &encoded);
            prop_assert!(series.samples.iter().map(|one| (one.time_ms, one.value.to_bits())).eq(sent.iter().copied()));
            *damage.0.get_mut(&mut body) = damage.1;
            if let Ok(batch) = decoded(version, &[body]) {
                prop_assert!(batch.lines().len() >= batch.sample_count());
            }
        }
        let values = labels::split(&encoded).map(|(label, start)| &label[start..]);
        prop_assert!(values.eq(pairs.iter().map(|(_, value)| value.as_bytes())));
        let expected: BTreeMap<_, _> = pairs.into_iter().filter(|(_, value)| !value.is_empty()).collect();
        prop_assert!(labels::series_key(&encoded).unwrap().tags().eq(expected));
    }
}
