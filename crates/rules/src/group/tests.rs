//! Stories of rules: the results of their queries, and the samples and notifications that follow.

use proptest::prelude::*;
use serde_json::Value;

use super::*;
use crate::alert::AlertState;
use crate::{AlertSearch, Evaluation, FileDefaults, RuleOutcome, TemplateAnswers, parse_rule_file};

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
    match evaluate_rule(&state.rules[0], &evaluation(state, minute, earlier), hosts) {
        RuleOutcome::Done(next, samples) => {
            state.rules[0] = next;
            (text(&samples), samples)
        }
        RuleOutcome::Failed(reason) => (reason, Vec::new()),
        RuleOutcome::NeedsAnswers => panic!("no template has a query"),
    }
}

fn evaluation(state: &GroupState, minute: i64, earlier: &[InstantSample]) -> Evaluation {
    let (group, time_ms) = (Arc::clone(&state.group), minute * 60_000);
    Evaluation { group, time_ms, earlier_alerts: earlier.into(), external_url: "".into() }
}

fn evaluate_rule(rule: &RuleState, evaluation: &Evaluation, hosts: &str) -> RuleOutcome {
    let result = hosts.chars().map(|host| {
        let labels = [("__name__".into(), "a".into()), ("host".into(), host.into())].into();
        InstantSample { labels, value: (evaluation.time_ms / 60_000) as f64, histogram: None }
    });
    rule.evaluate(evaluation, &Vec::from_iter(result), &mut TemplateAnswers::default())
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
    let sending = Sending { now_ms: minute * 60_000, is_behind, all_groups_run: true };
    let all = state.notifications(sending, |_| None).into_iter().map(|notification| {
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
        (3, "x", "ALERTS firing x 1, ALERTS_FOR_STATE x 60, ALERTS pending x stale", vec![[3, 9]]),
        (4, "xyz", "the rule has 3 results, over the limit of 2 of its group", vec![[3, 10]]),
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
    assert_eq!((sent(&mut state, 20, true), sent(&mut state, 20, false)), (vec![], vec![[3, 26]]));
    let mut other_team = GroupState::new(group(&SLOW.replace("ops", "dev")));
    assert_eq!(evaluate(&mut other_team, 9, "x", &earlier).0, "ALERTS pending x 1, ALERTS_FOR_STATE x 540");
}

#[test]
fn a_router_that_catches_up_renews_the_alerts_that_the_last_one_has_left_firing() {
    let mut first = GroupState::new(group(SLOW));
    let (_, earlier) = evaluate(&mut first, 1, "xy", &[]);
    let (_, latest) = evaluate(&mut first, 10, "x", &[]);
    let only = |samples: Vec<InstantSample>, metric| {
        Vec::from_iter(samples.into_iter().filter(|sample| sample.labels[0].1 == metric && !is_stale(sample.value)))
    };
    let mut state = GroupState::new(group(SLOW));
    evaluate(&mut state, 9, "xy", &only(earlier, RESTORING_QUERY));
    state.adopt_alerts(&only(latest, "ALERTS"), 12 * 60_000);
    assert_eq!((sent(&mut state, 12, true), sent(&mut state, 13, true)), (vec![[3, 18]], vec![[3, 19]]));
}

#[test]
fn an_alert_that_has_expired_fires_again_only_once_its_group_is_up_to_date() {
    let mut state = GroupState::new(group("{alert: A, expr: a}"));
    evaluate(&mut state, 1, "x", &[]);
    assert_eq!(sent(&mut state, 1, false), [[1, 7]]);
    evaluate(&mut state, 2, "x", &[]);
    assert_eq!((sent(&mut state, 30, true), sent(&mut state, 31, false)), (vec![], vec![[1, 37]]));
}

#[test]
fn a_dead_mans_switch_is_sent_only_while_all_groups_run() {
    for (expr, expected) in [("vector(1)", 0), ("a", 1)] {
        let mut state = GroupState::new(group(&format!("{{alert: A, expr: {expr}}}")));
        evaluate(&mut state, 1, "x", &[]);
        let sending = Sending { now_ms: 60_000, is_behind: false, all_groups_run: false };
        assert_eq!(state.notifications(sending, |_| None).len(), expected);
        assert_eq!(sent(&mut state, 2, false), [[1, 6 + 2 * expected as i64]]);
    }
}

proptest! {
    #[test]
    fn a_router_that_takes_over_has_the_alerts_of_one_that_ran_on(
        results in prop::collection::vec("x?y?|", 2..14),
        for_minutes in 0..3,
        keep_minutes in 0..5,
    ) {
        let spans = format!("for: {for_minutes}m, keep_firing_for: {keep_minutes}m");
        let group = group(&["{alert: A, expr: a, annotations: {a: '{{ $value }}'}, ", &spans, "}"].concat());
        let hosts = |minute: i64| usize::try_from(minute).map_or("", |minute| &results[minute]);
        let (mut steady, last) = (GroupState::new(Arc::clone(&group)), results.len() as i64 - 1);
        let mut earlier = (0..last).map(|minute| evaluate(&mut steady, minute, hosts(minute), &[]).1).last().unwrap();
        earlier.retain(|sample| sample.labels[0].1 == RESTORING_QUERY && !is_stale(sample.value));
        evaluate(&mut steady, last, hosts(last), &[]);

        let mut fresh = GroupState::new(group);
        let mut search = AlertSearch::begin(&fresh.rules[0], &evaluation(&fresh, last, &earlier)).unwrap();
        while let Some(evaluation) = search.next_evaluation() {
            let outcome = evaluate_rule(&fresh.rules[0], &evaluation, hosts(evaluation.time_ms / 60_000));
            let RuleOutcome::Done(found, _) = outcome else { panic!("{outcome:?}") };
            search.take(&found);
        }
        fresh.rules[0] = search.end();
        evaluate(&mut fresh, last, hosts(last), &earlier);

        let described = |state: &GroupState| {
            let is_over = |state| matches!(state, AlertState::Resolved { at, .. } if at < last * 60_000);
            let recent = state.rules[0].alerts.iter().filter(|(_, one)| !is_over(one.state));
            Vec::from_iter(recent.map(|(labels, one)| {
                (Arc::clone(labels), one.state, one.active_at, one.kept_since, Arc::clone(&one.annotations))
            }))
        };
        prop_assert_eq!(described(&fresh), described(&steady));
    }
}

#[test]
fn a_recording_ends_the_series_that_it_no_longer_has() {
    let mut state = GroupState::new(group("{record: r, expr: a}"));
    assert_eq!(evaluate(&mut state, 1, "xy", &[]).0, "r x 1, r y 1");
    state.redefine(group("{record: r, expr: a > 0}"));
    assert_eq!(evaluate(&mut state, 2, "y", &[]).0, "r y 2, r x stale");
    state.redefine(group("{record: r, expr: a, labels: {host: all}}"));
    assert_eq!(text(&state.take_orphans()), "r y stale");
    assert!(evaluate(&mut state, 3, "xy", &[]).0.contains("the same labels"));
}

#[test]
fn the_earlier_rule_keeps_a_series_until_it_has_no_result_for_it() {
    let mut first = GroupState::new(group("{record: r, expr: a}"));
    let mut later = GroupState::new(group("{record: r, expr: b}"));
    for (minute, hosts, later_hosts, expected, has_error) in [
        (1, "x", "y", "r y 1", false),
        (2, "x", "xy", "r y 2", true),
        (3, "y", "x", "r x 3", false),
        (4, "xy", "x", "", true),
        (5, "", "", "", false),
    ] {
        evaluate(&mut first, minute, hosts, &[]);
        let (_, mut samples) = evaluate(&mut later, minute, later_hosts, &[]);
        later.keep_earlier_samples(0, &Vec::from_iter(first.recorded_series()), &mut samples);
        assert_eq!((&*text(&samples), later.rules[0].error.is_some()), (expected, has_error), "{minute}");
    }
}
