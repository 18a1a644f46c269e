//! Tests of the responses in both dialects.

use futures::FutureExt;
use http_body_util::BodyExt;
use meridian_dialect::line_protocol::LineError;
use meridian_types::{Duration, FieldType, Timestamp};

use super::*;
use crate::write::{RefusedRows, RowError};

fn text(response: Response) -> String {
    let retry = response.headers().get(header::RETRY_AFTER).map(|v| format!(" {}", v.to_str().expect("digits")));
    let head = format!("{}{}", response.status().as_u16(), retry.unwrap_or_default());
    let body = response.into_body().collect().now_or_never().expect("a body in memory is there at once");
    let body = body.expect("a body in memory").to_bytes();
    format!("{head} {}", String::from_utf8_lossy(&body))
}

fn written(dialect: Dialect, result: &Result<WriteSummary, FailedWrite>) -> String {
    text(write_response(dialect, "metrics", result))
}

fn list(numbers: &[u64]) -> RefusedRows {
    let mut list = RefusedRows::default();
    for number in numbers {
        list.add(*number, &LineError::NoMeasurement.into());
    }
    list
}

fn stored(refused: RefusedRows, rows: u64) -> Result<WriteSummary, FailedWrite> {
    Ok(WriteSummary {
        points: 0,
        replaced: 0,
        witnesses: Vec::new(),
        refused,
        rows,
        series: Vec::new(),
        borders: Vec::new(),
    })
}

fn failed(dialect: Dialect, code: Code) -> String {
    let failure = Failure::new(code, "why \"x\"").retry_after_ms(2_100);
    written(dialect, &Err(failure.into()))
}

#[test]
fn refused_lines_in_both_dialects() {
    let reason = "the line has no measurement before its tags or fields: begin it with a name";
    assert_eq!(written(Dialect::V2, &stored(list(&[]), 5)), "204 ");
    let message = format!("E0002: 2 of 5 lines were rejected and 3 are stored; the first is line 3: {reason}");
    let lines = format!(r#"[{{"line":3,"reason":"{reason}"}},{{"line":4,"reason":"{reason}"}}]"#);
    assert_eq!(
        written(Dialect::V2, &stored(list(&[3, 4]), 5)),
        format!(r#"400 {{"code":"invalid","message":"{message}","lines":{lines}}}"#)
    );
    assert_eq!(
        written(Dialect::V1, &stored(list(&[3, 4]), 5)),
        format!(r#"400 {{"error":"partial write: unable to parse: {message}; line 4: {reason}"}}"#)
    );
    let message = format!("E0002: 1 of 1 lines was rejected and nothing was written; the first is line 1: {reason}");
    assert_eq!(
        written(Dialect::V1, &stored(list(&[1]), 1)),
        format!(r#"400 {{"error":"partial write: unable to parse: {message}"}}"#)
    );
}

#[test]
fn final_failures_of_v1_begin_as_those_of_influxdb_1() {
    let refused = |error: RowError| {
        let mut list = RefusedRows::default();
        list.add(1, &error);
        written(Dialect::V1, &stored(list, 2))
    };
    let (measurement, field) = ("m".to_owned(), "v".to_owned());
    let conflict = refused(RowError::Type { measurement, field, stored: FieldType::F64, seen: FieldType::Str });
    assert!(conflict.starts_with(r#"400 {"error":"partial write: field type conflict: E0002: 1 of 2"#), "{conflict}");
    let (time, retention) = (Timestamp::default(), Duration::from_nanos(1).expect("a span"));
    let old = refused(RowError::Old { time, retention, database: "metrics".into() });
    assert!(old.starts_with(r#"400 {"error":"partial write: points beyond retention policy: E0002: 1 of 2"#), "{old}");
    let no_database = r#"404 {"error":"database not found: \"metrics\": E0008: why \"x\""}"#;
    assert_eq!(failed(Dialect::V1, Code::NoDatabase), no_database);
    assert_eq!(failed(Dialect::V1, Code::OverLimit), r#"413 {"error":"unable to parse: E0003: why \"x\""}"#);
}

#[test]
fn replaced_values_are_told_in_a_header() {
    let header = |replaced| {
        let stored = stored(list(&[]), 3).map(|stored| WriteSummary { replaced, ..stored });
        let response = write_response(Dialect::V2, "metrics", &stored);
        assert_eq!(response.status(), StatusCode::NO_CONTENT);
        response.headers().get("Meridian-Replaced").map(|value| value.to_str().expect("digits").to_owned())
    };
    assert_eq!((header(0), header(2)), (None, Some("2".to_owned())));
}

#[test]
fn a_hundred_lines_are_named_and_all_are_counted() {
    let numbers: Vec<_> = (1..=250).collect();
    let body = written(Dialect::V2, &stored(list(&numbers), 300));
    assert_eq!(body.matches(r#"{"line":"#).count(), 100);
    assert!(body.contains("250 of 300 lines were rejected and 50 are stored"), "{body}");
}

#[test]
fn a_failure_of_the_rest_leaves_no_refused_line_unnamed() {
    let reason = "the line has no measurement before its tags or fields: begin it with a name";
    let failed = |dialect, refused: &[u64]| {
        let failure = Failure::new(Code::NoLeader, "why");
        written(dialect, &Err(FailedWrite { failure, refused: list(refused), rows: 5 }))
    };
    let message = format!("E0014: why; besides, 2 of 5 lines were rejected; the first is line 3: {reason}");
    let lines = format!(r#"[{{"line":3,"reason":"{reason}"}},{{"line":4,"reason":"{reason}"}}]"#);
    assert_eq!(
        failed(Dialect::V2, &[3, 4]),
        format!(r#"503 {{"code":"unavailable","message":"{message}","lines":{lines}}}"#)
    );
    assert_eq!(failed(Dialect::V1, &[3, 4]), format!(r#"503 {{"error":"{message}; line 4: {reason}"}}"#));
    assert_eq!(failed(Dialect::V2, &[]), r#"503 {"code":"unavailable","message":"E0014: why"}"#);
}

#[test]
fn failures_as_influxdb_2_names_them() {
    for (code, want) in [
        (Code::BadRequest, r#"400 {"code":"invalid","message":"E0001: why \"x\""}"#),
        (Code::OverLimit, r#"413 {"code":"request too large","message":"E0003: why \"x\""}"#),
        (Code::NoDatabase, r#"404 {"code":"not found","message":"E0008: why \"x\""}"#),
        (Code::NoLeader, r#"503 {"code":"unavailable","message":"E0014: why \"x\""}"#),
        (Code::Overloaded, r#"429 {"code":"too many requests","message":"E0019: why \"x\""}"#),
        (Code::Unknown, r#"504 {"code":"unavailable","message":"E0020: why \"x\""}"#),
        (Code::Internal, r#"500 {"code":"internal error","message":"E0021: why \"x\""}"#),
    ] {
        assert_eq!(failed(Dialect::V2, code), want);
    }
    let other = Failure::new(Code::Overloaded, "why").retry_after_ms(2_100);
    assert_eq!(
        text(failure_response(&other)),
        r#"429 3 {"code":"too many requests","message":"E0019: why"}"#,
        "of no write"
    );
}

/// Clients discard the lines of a write after some statuses. These are used only for failures that the client can fix,
/// or for lines that will never be stored.
#[test]
fn no_sender_is_told_to_throw_away_what_may_be_stored_later() {
    for code in Code::ALL {
        let is_final = matches!(code.kind(), Kind::Fix | Kind::Exists)
            || matches!(code, Code::NoDatabase | Code::NoMeasurement | Code::NoSuchPath | Code::NoToken)
            || matches!(code, Code::Unauthenticated | Code::Forbidden | Code::Tls | Code::NoBackup)
            || matches!(code, Code::NoRuleFile | Code::NoTask);
        for dialect in [Dialect::V1, Dialect::V2] {
            let status = dialect.status(*code).as_u16();
            let goes_on = matches!(status, 400..500) && (dialect == Dialect::V1 || status != 429);
            assert_eq!(goes_on, is_final, "{code} is {status} in {dialect:?}");
        }
    }
}

/// Clients decide by the status if they retry, so the statuses stay the same in all releases.
#[test]
fn a_failed_write_has_the_status_of_its_code_but_for_these() {
    let mut others = Vec::new();
    for code in Code::ALL {
        for dialect in [Dialect::V1, Dialect::V2] {
            let status = dialect.status(*code).as_u16();
            if status != http_status(*code) {
                others.push(format!("{dialect:?} {code:?} {status}"));
            }
        }
    }
    let both = |code: &str| [format!("V1 {code} 503"), format!("V2 {code} 503")];
    let mut expected = ["NoGroup", "WrongCluster"].map(both).concat();
    expected.push("V1 Overloaded 503".into());
    expected.extend(["WrongVersion", "LostDisk", "Removed", "ArchiveDenied"].map(both).concat());
    expected.push("V1 Restoring 503".into());
    assert_eq!(others, expected);
}
