//! Native histograms as scripts write them, and as they make them of classic ones.

use std::collections::BTreeMap;

use meridian_histogram::{BucketLayout, CUSTOM_SCHEMA, CountKind, NativeHistogram};
use meridian_types::metrics::NAME_TAG;

use crate::script::{LabelMap, ScriptSeries, ScriptValue, number};

/// Reads a histogram such as `{{schema:1 count:3 buckets:[1 2]}}`, without its braces.
pub(crate) fn parse(text: &str) -> NativeHistogram {
    let mut fields = BTreeMap::new();
    let mut rest = text;
    while let Some((name, after)) = rest.split_once(':') {
        let after = after.trim_start();
        let (after, end) = after.strip_prefix('[').map_or((after, ' '), |list| (list, ']'));
        let value;
        (value, rest) = after.split_once(end).unwrap_or((after, ""));
        fields.insert(name.trim(), value);
    }
    let list = |name| fields.get(name).map_or(Vec::new(), |text| text.split_whitespace().map(number).collect());
    let single = |name| list(name).first().copied().unwrap_or(0.0);
    let side = |name, offset| (single(offset) as i64..).zip(list(name)).collect();
    NativeHistogram {
        layout: match single("schema") as i32 {
            CUSTOM_SCHEMA => BucketLayout::Custom(list("custom_values").into()),
            schema => BucketLayout::Exponential { schema, zero_threshold: single("z_bucket_w") },
        },
        kind: if fields.get("counter_reset_hint") == Some(&"gauge") { CountKind::Gauge } else { CountKind::Counter },
        count: single("count"),
        sum: single("sum"),
        zero_count: single("z_bucket"),
        negative: side("n_buckets", "n_offset"),
        positive: side("buckets", "offset"),
    }
}

/// Returns a series with custom buckets for each classic histogram.
pub(crate) fn of_classic(all: &[ScriptSeries]) -> Vec<ScriptSeries> {
    // By labels and step: the cumulative count at each bound, and the sum.
    type Parts = (Vec<(f64, f64)>, f64);
    let mut found: BTreeMap<LabelMap, BTreeMap<usize, Parts>> = BTreeMap::new();
    for ScriptSeries { labels, values } in all {
        let mut labels = labels.clone();
        let bound = labels.remove("le").and_then(|bound| bound.parse::<f64>().ok());
        let name = labels[NAME_TAG].clone();
        let Some(name) = name.strip_suffix(if bound.is_some() { "_bucket" } else { "_sum" }) else { continue };
        labels.insert(NAME_TAG.into(), name.into());
        let steps = found.entry(labels).or_default();
        for (step, value) in values.iter().enumerate() {
            let Some(ScriptValue::Float(value)) = value else { continue };
            let (counts, sum) = steps.entry(step).or_default();
            match bound {
                Some(bound) => counts.push((bound, *value)),
                None => *sum = *value,
            }
        }
    }
    let series = found.into_iter().map(|(labels, steps)| {
        let mut values = vec![None; steps.keys().last().map_or(0, |last| last + 1)];
        for (step, (counts, sum)) in steps.into_iter().filter(|(_, (counts, _))| !counts.is_empty()) {
            values[step] = Some(ScriptValue::Histogram(of_cumulative(counts, sum)));
        }
        ScriptSeries { labels, values }
    });
    series.collect()
}

fn of_cumulative(mut counts: Vec<(f64, f64)>, sum: f64) -> NativeHistogram {
    counts.sort_by(|a, b| a.0.total_cmp(&b.0));
    counts.dedup_by_key(|(bound, _)| *bound);
    let below = [0.0].into_iter().chain(counts.iter().map(|(_, count)| *count));
    NativeHistogram {
        layout: BucketLayout::Custom(
            counts.iter().map(|(bound, _)| *bound).filter(|bound| *bound < f64::INFINITY).collect(),
        ),
        count: counts[counts.len() - 1].1,
        sum,
        positive: (0..).zip(counts.iter().zip(below).map(|((_, count), below)| count - below)).collect(),
        ..Default::default()
    }
}
