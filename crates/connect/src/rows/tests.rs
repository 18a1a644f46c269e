//! Tests the way from messages to rows.

use super::*;
use crate::section::read_file;

/// 2026-01-01T00:00:00Z
const NOW: i64 = 1_767_225_600_000_000_000;

/// Returns the rows of a message from the topic of `oslo`, and then its rejected parts with their reasons.
fn made(file: &str, payload: &str) -> Vec<String> {
    let maker = read_file(file, "".as_ref(), |file| {
        RowMaker::read(file, MessageOptions::default(), vec!["city".into()], vec![("site".into(), "a".into())])
    });
    let now = Timestamp::new(NOW).expect("in range");
    let (bytes, tags) = (payload.len(), Ok(vec![("city".into(), "oslo".into())]));
    let message =
        Message { topic: "t".into(), offset: None, time: now, payload: payload.to_owned().into(), bytes, tags };
    let batch = maker.expect("no mistake").make(&[message], now);
    let rejections =
        batch.rejections.iter().map(|one| format!("{} <- {}", one.reason, &payload[one.part.span.clone()]));
    batch.rows.iter().map(Row::to_json).chain(rejections).collect()
}

fn row(fields: &str) -> String {
    let tags = r#"{"city":"oslo","site":"a"}"#;
    format!(r#"{{"measurement":"m","tags":{tags},"fields":{{{fields}}},"time":"2026-01-01T00:00:00Z"}}"#)
}

#[test]
fn elements_are_checked_and_completed_one_by_one() {
    let file = r#"
        json = { measurement = "m", time = "t", time_unit = "ms", fields = { v = "float", q = "integer" } }
        check.range = "r.v <= 100.0 and r.city == \"oslo\""
        [set]
        z = "r.v * 2.0"
        a = "r.z / float(v: r.q)"
    "#;
    let found = made(file, r#"[{"v":25,"q":2}, {"v":101}, {"q":1}, {"v":1}, {"v":1,"q":0}, {"v":1,"t":1767225600}]"#);
    let expected = [
        &row(r#""a":25.0,"q":2,"v":25.0,"z":50.0"#),
        &row(r#""v":1.0,"z":2.0"#),
        r#"check "range" failed <- {"v":101}"#,
        r#"check "range" failed: the row has no "v" <- {"q":1}"#,
        r#"set "a" gives inf <- {"v":1,"q":0}"#,
        r#"the time would be 1970-01-21T10:53:45.6Z, and seems to be in seconds: set time_unit = "s" <- {"v":1,"t":1767225600}"#,
    ];
    assert_eq!(found, expected);
}

#[test]
fn lines_are_rejected_one_by_one() {
    let found = made("set.v = 'r.v + 1'", "# note\nm v=1i\r\n\nm v=\nm,site=b v=1i\nm,site=a s=\"a\nb\"\nm v=0.5");
    assert_eq!(found[..2], [row(r#""v":2"#), row(r#""s":"a\nb""#)]);
    assert!(found[2].starts_with("line 4: ") && found[2].ends_with("<- m v=\n"), "{}", found[2]);
    assert_eq!(found[3], "the row has the tag \"site\" = \"b\", but the pipeline sets it to \"a\" <- m,site=b v=1i\n");
    assert!(found[4].contains("float + int is not possible") && found[4].ends_with("<- m v=0.5"), "{}", found[4]);
    assert_eq!(found.len(), 5);
}

#[test]
fn usual_slips_are_named() {
    assert_eq!(made("", " \n"), ["the message is empty <-  \n"]);
    assert!(made("", r#"{"v": 1}"#)[0].contains("add the table [json]"));
    assert!(made("", "m v=1 1767225600")[0].contains("set precision = \"s\""));
}
