//! Costs and limits: what shards return, queries that ask for too much, and texts that nobody would write.

use libtest_mimic::Trial;
use meridian_promql::{PromqlTimes, format_promql};
use meridian_types::Code;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use crate::script::{ScriptSeries, ScriptValue};
use crate::store::{LAYOUTS, MetricStore};

const INSTANT: PromqlTimes = PromqlTimes::Instant(Some(120_000));
const LONGEST: PromqlTimes = PromqlTimes::Range { start: 0, end: 11_000, step: 1 };

pub(crate) fn tests() -> Vec<Trial> {
    let tests: [(&str, fn()); 6] = [
        ("shards_aggregate", shards_aggregate),
        ("too_much_is_refused", too_much_is_refused),
        ("much_is_answered", much_is_answered),
        ("short_series_cost_only_their_values", short_series_cost_only_their_values),
        ("long_queries_are_split_into_lines", long_queries_are_split_into_lines),
        ("any_query_has_one_answer", any_query_has_one_answer),
    ];
    tests
        .into_iter()
        .map(|(name, test)| {
            Trial::test(name, move || {
                test();
                Ok(())
            })
        })
        .collect()
}

/// Returns so many series `x` in two jobs, with a sample a minute.
fn store(series: u32) -> MetricStore {
    let all = (0..series).map(|number| {
        let labels = [("__name__", "x".into()), ("job", (number % 2).to_string()), ("le", number.to_string())];
        let values = (0..4).map(|minute| Some(ScriptValue::Float(f64::from(minute * number + number)))).collect();
        ScriptSeries { labels: labels.map(|(name, value)| (name.to_owned(), value)).into(), values }
    });
    let mut store = MetricStore::default();
    store.load(60_000, &all.collect::<Vec<_>>());
    store
}

fn shards_aggregate() {
    let store = store(100);
    for (text, returned) in [
        ("sum by (job) (rate(x[5m]))", 2),
        ("avg without (le) ((x offset 1m))", 2),
        ("topk(1 + 2, x)", 3),
        ("quantile(0.5, predict_linear(x[5m], 4 * 3600))", 1),
        ("max_over_time(count(x)[1h:1m])", 1),
        ("absent(x)", 1),
    ] {
        store.ask(text, INSTANT, LAYOUTS[1]).expect(text);
        assert_eq!(store.returned.take(), returned, "{text}");
    }
}

fn too_much_is_refused() {
    let store = store(2_000);
    let multiply = format!(r#", "a", "{}", "a", "(.*)")"#, "${1}".repeat(1_000));
    for (text, times, limit) in [
        ("(".repeat(200_000), INSTANT, "100 levels"),
        ("-".repeat(200_000), INSTANT, "100 levels"),
        ("abs(".repeat(200_000), INSTANT, "100 levels"),
        ("2^".repeat(200_000), INSTANT, "100 levels"),
        ("1+".repeat(200_000), INSTANT, "10000 operands"),
        ("x+".repeat(2_000) + "x", INSTANT, "1024 scans"),
        (" ".repeat(2 << 20), INSTANT, "1048576"),
        ("x".into(), PromqlTimes::Range { start: 0, end: 11_001, step: 1 }, "11000"),
        ("max_over_time(x[1y:1s])".into(), INSTANT, "1000000:"),
        ("max_over_time(max_over_time(x[1d:1s])[1d:1s])".into(), INSTANT, "100000000:"),
        ("x @ 60 * on (job) group_left max by (job) (x)".into(), LONGEST, "256 MiB"),
        ("x[1m".to_owned() + &"+1".repeat(200_000), INSTANT, "100 levels"),
        ("x[".to_owned() + &"(".repeat(200_000), INSTANT, "100 levels"),
        (format!(r#"{}absent(y{{a="a"}}){}"#, "label_replace(".repeat(9), multiply.repeat(9)), INSTANT, "256 MiB"),
    ] {
        let failure = store.ask(&text, times, LAYOUTS[0]).expect_err(limit);
        assert!(failure.code == Code::OverLimit && failure.message.contains(limit), "{text:.60}: {failure}");
    }
}

fn much_is_answered() {
    let store = store(10);
    for (text, value) in [
        ("1+".repeat(9_000) + "vector(1)", "9001"),
        (format!("{}count(x){}", "abs(".repeat(98), ")".repeat(98)), "10"),
        ("count_over_time(sum(x)[30s:1ms])".into(), "30000"),
    ] {
        assert_eq!(store.ask(&text, INSTANT, LAYOUTS[0]).expect(value)["data"]["result"][0]["value"][1], value);
    }
    // This takes two plans, and the answer has several parts.
    let answer = store.ask("x", LONGEST, LAYOUTS[0]).expect("at the limit");
    let lengths = answer["data"]["result"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|series| series["values"].as_array().map(Vec::len));
    assert_eq!(lengths.collect::<Vec<_>>(), [Some(11_001); 10]);
}

/// With a cell for each step, each operand would take 700 MB.
fn short_series_cost_only_their_values() {
    let pods = (0..4_000).flat_map(|pod: usize| {
        ["cpu_total", "pod_info"].map(|name| {
            let labels = [("__name__", name.into()), ("pod", pod.to_string()), ("node", (pod % 2).to_string())];
            let samples = (1..5).map(|value| Some(ScriptValue::Float(value.into())));
            let values = std::iter::repeat_n(None, pod / 4).chain(samples).collect();
            ScriptSeries { labels: labels.map(|(name, value)| (name.to_owned(), value)).into(), values }
        })
    });
    let mut store = MetricStore::default();
    pods.for_each(|series| store.load(60_000, &[series]));
    let times = PromqlTimes::Range { start: 0, end: 11_000 * 60_000, step: 60_000 };
    let join = "count(rate(cpu_total[5m]) * on (pod) group_left (node) (pod_info > 0) unless cpu_total > 9)";
    let answer = store.ask(join, times, LAYOUTS[0]).expect("it is little data");
    assert_eq!(answer["data"]["result"][0]["values"][500][1], "24");
}

fn long_queries_are_split_into_lines() {
    let name = "n".repeat(90);
    let formatted =
        format_promql(&format!("SUM({name}{{a='b'}}offset 90)BY(b,a)/on()group_left 1e3 # no")).expect("valid");
    assert_eq!(
        formatted,
        format!("  sum by (a, b) (\n    {name}{{a=\"b\"}} offset 1m30s\n  )\n/ on () group_left ()\n  1000")
    );
}

/// Nests templates with extreme numbers, and sometimes cuts the text off.
fn any_query_has_one_answer() {
    const TEMPLATES: &[&str] = &[
        "(V) + N",
        "N < (V)",
        "(V) or x offset D",
        "(V) / on (job) group_right x @ N",
        "-(V)",
        "topk(N, V)",
        "bottomk by (le) (N, V)",
        "quantile by (le) (N, V)",
        "stddev without (job) (V)",
        "count_values('le', V)",
        "histogram_quantile(N, V)",
        "histogram_fraction(N, 1, V)",
        "rate((V)[D:D] offset -D)",
        "predict_linear((V)[3m:] @ end(), N)",
        "year(V)",
        "quantile_over_time(scalar(V), x[D])",
        "clamp(V, N, 5)",
        "round(V, N)",
        "sort(V)",
        "timestamp(V)",
        "absent(V)",
        "(V) unless increase(x[D] @ N offset D)",
        "label_join(V, 'ü', '\\u00e4', 'job')",
    ];
    const NUMBERS: &[&str] = &["0", "1", "0.5", "-1", "100", "9e9", "-9e9", "1e308", "NaN", "Inf", "time()"];
    const DURATIONS: &[&str] = &["30s", "1m", "5m", "100y", "292y"];
    let store = store(4);
    let layers = vec((select(TEMPLATES), select(NUMBERS), select(DURATIONS)), 1..4);
    let all_times = select(&[INSTANT, PromqlTimes::Range { start: -60_000, end: 600_000, step: 110_000 }]);
    let config = ProptestConfig { failure_persistence: None, ..ProptestConfig::default() };
    proptest!(config, |(layers in layers, times in all_times, length in 0..400_usize)| {
        let text = layers.iter().fold("x".to_owned(), |inner, (template, number, duration)| {
            template.replace('N', number).replace('D', duration).replace('V', &inner)
        });
        let text = &text[..text.floor_char_boundary(length)];
        let answers = LAYOUTS.map(|layout| store.ask(text, times, layout));
        prop_assert!(answers.iter().all(|answer| *answer == answers[0]), "{text}: {answers:?}");
    });
}
