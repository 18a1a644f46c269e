//! Tests births, aliases and types, and the decoder with any bytes. `tests/pipelines` has the messages of a real node.

use proptest::prelude::*;

use super::payload::{Template, Unread};
use super::*;

const NBIRTH: &str = "spBv1.0/g/NBIRTH/n";
const NDATA: &str = "spBv1.0/g/NDATA/n";
const DBIRTH: &str = "spBv1.0/g/DBIRTH/n/d";
const DDATA: &str = "spBv1.0/g/DDATA/n/d";

fn born(name: &str, alias: u64, datatype: u32, value: MetricValue) -> Metric {
    Metric { name: Some(name.to_owned()), datatype: Some(datatype), ..aliased(alias, value) }
}

fn aliased(alias: u64, value: MetricValue) -> Metric {
    Metric { alias: Some(alias), value: Some(value), ..Metric::default() }
}

fn template(metrics: Vec<Metric>, is_definition: bool) -> MetricValue {
    MetricValue::Template(Template { metrics, is_definition: Some(is_definition) })
}

fn message(metrics: Vec<Metric>) -> Vec<u8> {
    Payload { timestamp: Some(1_000), metrics, uuid: None }.encode_to_vec()
}

/// Shows the fields of each row with its second, then the fault and the request for a birth.
fn show(decoder: &mut SparkplugDecoder, topic: &str, metrics: Vec<Metric>) -> String {
    let SparkplugReading { rows, fault, rebirth_topic } = decoder.decode(topic, &message(metrics));
    let rows = rows.iter().map(|row| format!("{:?}@{}", row.fields, row.time.map_or(0, |t| t.nanos() / 1_000_000_000)));
    rows.chain(fault).chain(rebirth_topic).collect::<Vec<_>>().join("; ")
}

#[test]
fn an_alias_means_what_the_last_birth_has_said() {
    let decoder = &mut SparkplugDecoder::new(Vec::new());
    let data = || vec![aliased(1, MetricValue::Int(0xff))];
    let unknown = "the metric with the alias 1: no birth that gives its name is known; spBv1.0/g/NCMD/n";
    assert_eq!(show(decoder, DDATA, data()), unknown);
    show(decoder, NBIRTH, vec![born("own", 1, 5, MetricValue::Int(0))]);
    show(decoder, DBIRTH, vec![born("signed", 1, 1, MetricValue::Int(0))]);
    assert_eq!(show(decoder, NDATA, data()), r#"[("own", I64(255))]@1"#);
    assert_eq!(show(decoder, DDATA, data()), r#"[("signed", I64(-1))]@1"#);

    // The birth of a node ends those of its devices, and so does one that is damaged or too large.
    show(decoder, NBIRTH, vec![born("renamed", 1, 5, MetricValue::Int(0))]);
    assert_eq!(show(decoder, NDATA, data()), r#"[("renamed", I64(255))]@1"#);
    assert_eq!(show(decoder, DDATA, data()), unknown);
    let endings: [fn(&mut SparkplugDecoder); 3] = [
        |decoder| drop(decoder.decode(NBIRTH, &[0xff])),
        |decoder| decoder.pass_over(NBIRTH),
        SparkplugDecoder::forget_births,
    ];
    for end in endings {
        show(decoder, NBIRTH, vec![born("own", 1, 5, MetricValue::Int(0))]);
        end(decoder);
        assert_eq!((&*show(decoder, NDATA, data()), decoder.births_bytes), (unknown, 0));
    }

    show(decoder, NBIRTH, vec![born("a", 1, 5, MetricValue::Int(0)), born("b", 1, 5, MetricValue::Int(0))]);
    assert!(show(decoder, NDATA, data()).ends_with("its birth has given this alias to two metrics"));
}

#[test]
fn without_a_birth_only_what_is_certain_is_stored() {
    let named = |name: &str, value| Metric { name: Some(name.to_owned()), value: Some(value), ..Metric::default() };
    let metrics = vec![named("f", MetricValue::Float(0.5)), named("i", MetricValue::Int(1))];
    assert_eq!(
        show(&mut SparkplugDecoder::default(), NDATA, metrics),
        r#"[("f", F64(0.5))]@1; metric "i": no birth is known that tells if its integer has a sign; spBv1.0/g/NCMD/n"#
    );
}

#[test]
fn templates_are_flattened_and_each_time_has_its_row() {
    let decoder = &mut SparkplugDecoder::new(vec!["Debug/".to_owned()]);
    let member = || vec![born("rpm", 2, 2, MetricValue::Int(0xffff_fffe))];
    let birth = vec![
        Metric {
            alias: None,
            ..born("Motor", 0, 19, template(vec![Metric { alias: None, ..member().remove(0) }], true))
        },
        born("pump", 1, 19, template(member(), false)),
        Metric { timestamp: Some(5_000), ..born("total", 3, 8, MetricValue::Long(u64::MAX)) },
        Metric { is_transient: Some(true), ..born("passing", 4, 10, MetricValue::Double(1.0)) },
        born("none", 5, 10, MetricValue::Double(f64::NAN)),
        born("table", 6, 16, MetricValue::DataSet(Unread {})),
        born("Debug/table", 7, 16, MetricValue::DataSet(Unread {})),
        born("Node Control/Rebirth", 8, 11, MetricValue::Boolean(false)),
    ];
    let expected = "[(\"pump/rpm\", I64(-2))]@1; [(\"total\", U64(18446744073709551615))]@5; metric \"table\": \
                    no field can hold a DataSet: add the metric to ignore";
    assert_eq!(show(decoder, NBIRTH, birth), expected);
    let data =
        vec![aliased(1, template(vec![aliased(2, MetricValue::Int(7))], false)), aliased(2, MetricValue::Int(8))];
    assert_eq!(show(decoder, NDATA, data), r#"[("pump/rpm", I64(7))]@1; [("pump/rpm", I64(8))]@1"#);
}

#[test]
fn other_messages_have_no_rows() {
    let mut decoder = SparkplugDecoder::default();
    for topic in ["spBv1.0/g/NDEATH/n", "spBv1.0/g/DCMD/n/d", "spBv1.0/STATE/host"] {
        assert_eq!(decoder.decode(topic, b"{\"online\": true}"), SparkplugReading::default());
    }
    let compressed = Payload { uuid: Some(COMPRESSED.to_owned()), ..Payload::default() }.encode_to_vec();
    for (topic, cause) in [("spBv1.0/g/NDATA/n/d", "the topic is not"), (NDATA, "compressed")] {
        assert!(decoder.decode(topic, &compressed).fault.is_some_and(|fault| fault.starts_with(cause)));
    }
}

proptest! {
    #[test]
    fn any_bytes_give_valid_rows_or_a_refusal(edits: Vec<(prop::sample::Index, u8)>, noise: Vec<u8>) {
        let inner = template(vec![born("b", 2, 12, MetricValue::Text("text".into()))], false);
        let intact = message(vec![born("a", 1, 19, inner), born("c", 3, 10, MetricValue::Double(1e308))]);
        let damaged = edits.iter().take(20).map(|(at, byte)| {
            let mut message = intact.clone();
            *at.get_mut(&mut message) = *byte;
            message
        });
        let mut decoder = SparkplugDecoder::default();
        for (message, topic) in damaged.chain([noise]).zip([NBIRTH, NDATA, DBIRTH, DDATA].into_iter().cycle()) {
            for (name, value) in decoder.decode(topic, &message).rows.into_iter().flat_map(|row| row.fields) {
                prop_assert!(name_is_valid(&name) && !matches!(value, Value::F64(value) if !value.is_finite()));
            }
        }
        decoder.pass_over(NBIRTH);
        prop_assert_eq!(decoder.births_bytes, 0);
    }
}
