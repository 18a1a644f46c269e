//! Stories of rules: the results of their queries, and the samples and notifications that follow.

use serde_json::Value;

use super::*;
use crate::{Evaluation, FileDefaults, RuleOutcome, TemplateAnswers, parse_rule_file};

const SLOW: &str = "{alert: Slow, expr: a, for: 2m, labels: {team: ops}}";

fn group(rules: &str) -> Arc<RuleGroup> {
    let external_labels = [("cluster".into(), "eu".into())].into();
    let defaults = FileDefaults { interval_ms: 60_000, query_offset_ms: 0, external_labels };
    Arc::new(
        parse_rule_file(&format!("groups: [{{name: g, limit: 2, rules: [{rules}]}}]"), &defaults).unwrap().remove(0),
    )
}

/// Evaluates the first rule at a minute, with a result for each host. Returns its samples as text, and as they are.
fn evaluate(
    state: &mut GroupState,
    minute: i64,
    hosts: &str,
    earlier: &[InstantSample],
) -> (String, Vec<InstantSample>) {
    let result = hosts.chars().map(|host| {
        let labels = [("__name__".into(), "a".into()), ("host".into(), host.into())].into();
        InstantSample { labels, value: 7.0, histogram: None }
    });
    let (group, time_ms) = (Arc::clone(&state.group), minute * 60_000);
    let evaluation = Evaluation { group, time_ms, earlier_alerts: earlier.into(), external_url: "".into() };
    match state.rules[0].evaluate(&evaluation, &Vec::from_iter(result), &mut TemplateAnswers::default()) {
        RuleOutcome::Done(next, samples) => {
            state.rules[0] = next;
            (text(&samples), samples)
        }
        RuleOutcome::Failed(reason) => (reason, Vec::new()),
        RuleOutcome::NeedsAnswers => panic!("no template has a query"),
    }
}

fn text(samples: &[InstantSample]) -> String {
    let lines = samples.iter().map(|sample| {
        let shown = sample.labels.iter().filter(|(name, _)| !["alertname", "team"].contains(&&**name));
        let value = if is_stale(sample.value) { "stale".into() } else { sample.value.to_string() };
        format!("{} {value}", Vec::from_iter(shown.map(|(_, value)| value.as_str())).join(" "))
    });
    Vec::from_iter(lines).join(", ")
}

/// Returns the minutes at which each notification starts and ends.
fn sent(state: &mut GroupState, minute: i64, is_behind: bool) -> Vec<[i64; 2]> {
    let all = state.notifications(minute * 60_000, is_behind, |_| None).into_iter().map(|notification| {
        assert_eq!(notification.labels["cluster"], "eu");
        let alert: Value = serde_json::from_str(&notification.json).unwrap();
        ["startsAt", "endsAt"].map(|key| alert[key].as_str().unwrap()[14..16].parse().unwrap())
    });
    all.collect()
}

#[test]
fn an_alert_waits_fires_and_is_resolved() {
    let mut state = GroupState::new(group(SLOW));
    for (minute, hosts, samples, notifications) in [
        (1, "x", "ALERTS pending x 1, ALERTS_FOR_STATE x 60", vec![]),
        (2, "x", "ALERTS pending x 1, ALERTS_FOR_STATE x 60", vec![]),
        (3, "x", "ALERTS firing x 1, ALERTS_FOR_STATE x 60, ALERTS pending x stale", vec![[3, 7]]),
        (4, "xyz", "the rule has 3 results, over the limit of 2 of its group", vec![[3, 8]]),
        (5, "", "ALERTS firing x stale, ALERTS_FOR_STATE x stale", vec![[3, 5]]),
        (21, "", "", vec![]),
    ] {
        assert_eq!(evaluate(&mut state, minute, hosts, &[]).0, samples);
        assert_eq!(sent(&mut state, minute, false), notifications, "{minute}");
    }
}

#[test]
fn a_takeover_keeps_the_start_of_an_alert_and_is_silent_while_it_catches_up() {
    let (_, earlier) = evaluate(&mut GroupState::new(group(SLOW)), 1, "xy", &[]);
    let earlier = Vec::from_iter(earlier.into_iter().filter(|sample| sample.labels[0].1 == RESTORING_QUERY));
    let mut state = GroupState::new(group(SLOW));
    assert_eq!(evaluate(&mut state, 9, "x", &earlier).0, "ALERTS firing x 1, ALERTS_FOR_STATE x 60");
    assert_eq!((sent(&mut state, 20, true), sent(&mut state, 20, false)), (vec![], vec![[3, 24]]));
    let mut other_team = GroupState::new(group(&SLOW.replace("ops", "dev")));
    assert_eq!(evaluate(&mut other_team, 9, "x", &earlier).0, "ALERTS pending x 1, ALERTS_FOR_STATE x 540");

    let mut keeping = GroupState::new(group(&SLOW.replace("2m", "2m, keep_firing_for: 2m")));
    for (minute, earlier, is_firing) in [(9, &earlier[..1], true), (10, &[], true), (11, &[], false)] {
        assert_eq!(evaluate(&mut keeping, minute, "", earlier).0.contains("firing x 1"), is_firing, "{minute}");
    }
}

#[test]
fn a_recording_ends_the_series_that_it_no_longer_has() {
    let mut state = GroupState::new(group("{record: r, expr: a}"));
    assert_eq!(evaluate(&mut state, 1, "xy", &[]).0, "r x 7, r y 7");
    state.redefine(group("{record: r, expr: a > 0}"));
    assert_eq!(evaluate(&mut state, 2, "y", &[]).0, "r y 7, r x stale");
    state.redefine(group("{record: r, expr: a, labels: {host: all}}"));
    assert_eq!(text(&state.take_orphans()), "r y stale");
    assert!(evaluate(&mut state, 3, "xy", &[]).0.contains("the same labels"));
}
