//! Tests that functions of series are computed over all shards, and shown as rows.

use meridian_env::Rng;
use meridian_trial::DATABASE;
use meridian_types::Timestamp;

use crate::commands::run;

const MINUTE: i64 = 60_000_000_000;
const HOSTS: i64 = 20;

/// Runs a query of the last ten minutes, and returns the rows in csv without their header.
fn rows(server: &str, now: Timestamp, args: &[&str]) -> Vec<String> {
    let (start, end) = (now.saturating_add(-10 * MINUTE).to_string(), now.to_string());
    let common = ["query", "requests", "--db", DATABASE, "--start", &start, "--end", &end, "--format", "csv"];
    let args: Vec<String> = common.iter().chain(args).map(|arg| (*arg).to_owned()).collect();
    let output = run(server, &args, b"");
    assert!(output.status.success(), "{args:?}: {output:?}");
    let text = String::from_utf8(output.stdout).expect("text");
    text.lines().skip(1).map(str::to_owned).collect()
}

/// Each host counts as many requests a second as its number says, and half of them start again now and then.
pub(crate) fn rates_are_summed_over_shards(rng: &Rng, server: &str, now: Timestamp) {
    let now = now.saturating_add(-now.nanos().rem_euclid(MINUTE));
    let mut lines = String::new();
    for host in 0..HOSTS {
        let begun = if host % 2 == 0 { i64::MAX } else { 60 + 10 * rng.below(60).cast_signed() };
        for second in (0..=1_200).step_by(10) {
            let total = host * if second < begun { second } else { second - begun };
            let time = now.nanos() - 20 * MINUTE + second * 1_000_000_000;
            lines += &format!("requests,host=h{host:02},zone=z{} total={total}i,text=\"a\" {time}\n", host % 2);
        }
    }
    let write = ["write", "--db", DATABASE].map(str::to_owned);
    let output = run(server, &write, lines.as_bytes());
    assert!(output.status.success(), "{output:?}");

    let rate = ["--every", "1m", "--fields", "total", "--function", "rate", "--period", "5m"];
    let with = |more: &[&'static str]| rows(server, now, &[&rate, more].concat());
    let are = |rows: &[String], tags: &str, expected: f64| {
        let value = |row: &String| row.split_once(tags).and_then(|(_, value)| value.parse().ok());
        let is_near = |value: f64| (value - expected).abs() < 1e-9;
        assert!(rows.iter().all(|row| value(row).is_some_and(is_near)), "{expected}: {rows:?}");
    };
    let alone = with(&["--where", "host=h06"]);
    assert_eq!(alone.len(), 10, "{alone:?}");
    are(&alone, "Z,h06,z0,", 6.0);
    // Hosts of even numbers never start again: 0 + 2 + … + 18.
    let grouped = with(&["--agg", "sum", "--group-by", "zone"]);
    assert_eq!(grouped.len(), 20, "{grouped:?}");
    are(&grouped[..10], "Z,z0,", 90.0);
    let counted = with(&["--agg", "count", "--limit", "3", "--desc"]);
    assert_eq!(counted.len(), 3, "{counted:?}");
    are(&counted, "Z,", 20.0);

    let top = with(&["--where", "zone=z0", "--top", "1"]);
    assert_eq!(top.len(), 10, "{top:?}");
    are(&top, "Z,h18,z0,", 18.0);
    let middle = with(&["--where", "zone=z0", "--quantile", "0.5", "--limit", "2"]);
    are(&middle, "Z,", 9.0);
    let equal = with(&["--where", "host=h06", "--count-values", "--limit", "1"]);
    assert!(equal[0].contains("Z,6") && equal[0].ends_with(",1.0"), "{equal:?}");

    let refused = |args: &[&str], cause: &str| {
        let args: Vec<String> =
            ["query", "requests", "--db", DATABASE].iter().chain(args).map(|arg| (*arg).to_owned()).collect();
        let output = run(server, &args, b"");
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(!output.status.success() && said.contains(cause), "{args:?}: {said}");
    };
    let minutes = ["--function", "rate", "--every", "1m", "--start", "-1h"];
    refused(&minutes[..2], "--every");
    refused(&minutes, "field \"text\" has text");
    refused(&[&minutes[..4], &["--start", "-365d"]].concat(), "steps are over the limit of 11000");
}
