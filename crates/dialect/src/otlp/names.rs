//! Names of metrics, units and labels by Prometheus' default strategy, `UnderscoreEscapingWithSuffixes`.

use meridian_types::limits;

use super::metric::MetricKind;

/// Returns the name of a metric with the suffixes of its unit and type. Returns `None` if it is too long, or if nothing
/// of the name is left: such metrics would all become one.
pub(super) fn metric_name(name: &str, unit: &str, kind: MetricKind) -> Option<String> {
    if name.len() + unit.len() > limits::NAME_BYTES_MAX {
        return None;
    }
    let mut parts: Vec<&str> = words(name).collect();
    parts.first()?;
    let [mut numerator, denominator] = unit_parts(unit);
    // Prometheus keeps the underscore for a sign at the end of the last unit.
    if denominator.is_empty() && !numerator.is_empty() && spelled_out(unit)[0].ends_with(is_separator) {
        numerator.push('_');
    }
    for suffix in [&numerator, &denominator] {
        if !suffix.is_empty() && !parts.contains(&suffix.as_str()) {
            parts.push(suffix);
        }
    }
    let last = match kind {
        MetricKind::Counter => Some("total"),
        MetricKind::Gauge if unit == "1" => Some("ratio"),
        _ => None,
    };
    parts.retain(|part| Some(*part) != last);
    parts.extend(last);
    let name = parts.join("_");
    Some(if name.starts_with(|c: char| c.is_ascii_digit()) { format!("_{name}") } else { name })
}

/// Returns a unit as metadata has it.
pub(super) fn unit_name(unit: &str) -> String {
    unit_parts(unit).join("_").trim_matches('_').to_owned()
}

/// Returns the label for an attribute, or `None` if only underscores are left of it.
pub(super) fn label_name(attribute: &str) -> Option<String> {
    let name = attribute.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    match name.as_bytes() {
        [b'0'..=b'9', ..] => Some(format!("key_{name}")),
        [b'_', b'_', ..] | [] => name.contains(|c| c != '_').then_some(name),
        [b'_', ..] => Some(format!("key{name}")),
        _ => Some(name),
    }
}

/// Returns `bytes` and `per_second` for `By/s`. Either may be empty.
fn unit_parts(unit: &str) -> [String; 2] {
    let [numerator, denominator] = spelled_out(unit).map(|part| words(part).collect::<Vec<_>>().join("_"));
    [numerator, if denominator.is_empty() { denominator } else { format!("per_{denominator}") }]
}

/// Returns numerator and denominator of a UCUM unit in words. An annotation such as `{request}` is no unit.
fn spelled_out(unit: &str) -> [&str; 2] {
    let parts: [&str; 2] = unit.split_once('/').unwrap_or((unit, "")).into();
    let [numerator, denominator] = parts.map(|part| if part.contains(['{', '}']) { "" } else { part.trim() });
    let numerator = match numerator {
        "1" => "",
        "%" => "percent",
        "ns" => "nanoseconds",
        "us" => "microseconds",
        "ms" => "milliseconds",
        "s" => "seconds",
        "min" => "minutes",
        "h" => "hours",
        "d" => "days",
        "By" => "bytes",
        "KBy" => "kilobytes",
        "KiBy" => "kibibytes",
        "MBy" => "megabytes",
        "MiBy" => "mebibytes",
        "GBy" => "gigabytes",
        "GiBy" => "gibibytes",
        "TBy" => "terabytes",
        "TiBy" => "tibibytes", // as Prometheus spells it
        "A" => "amperes",
        "Cel" => "celsius",
        "g" => "grams",
        "Hz" => "hertz",
        "J" => "joules",
        "m" => "meters",
        "V" => "volts",
        "W" => "watts",
        other => other,
    };
    let denominator = match denominator {
        "s" => "second",
        "m" => "minute",
        "h" => "hour",
        "d" => "day",
        "w" => "week",
        "mo" => "month",
        "y" => "year",
        other => other,
    };
    [numerator, denominator]
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(is_separator).filter(|word| !word.is_empty())
}

fn is_separator(c: char) -> bool {
    !c.is_ascii_alphanumeric() && c != ':'
}

#[cfg(test)]
mod tests {
    use super::MetricKind::{Counter, Gauge, Histogram, UpDownCounter};
    use super::*;

    #[test]
    fn metrics_get_their_unit_and_type_once() {
        for (name, unit, kind, expected, expected_unit) in [
            ("http.server.duration", "ms", Histogram, "http_server_duration_milliseconds", "milliseconds"),
            ("total.bytes..sent", "By", Counter, "bytes_sent_total", "bytes"),
            ("orders", "{order}/s", Gauge, "orders_per_second", "per_second"),
            ("wind", " m / s ", Gauge, "wind_meters_per_second", "meters_per_second"),
            ("ratio.used", "1", Gauge, "used_ratio", ""),
            ("queue", "1", UpDownCounter, "queue", ""),
            ("5xx:größe", "°C/%", Gauge, "_5xx:gr_e_C", "C"),
            ("oven", "[degF]", Gauge, "oven_degF_", "degF"),
        ] {
            assert_eq!(metric_name(name, unit, kind).as_deref(), Some(expected));
            assert_eq!(unit_name(unit), expected_unit);
        }
        assert_eq!(["", "주문", &"a".repeat(65_535)].map(|name| metric_name(name, "s", Counter)), [None, None, None]);
    }

    #[test]
    fn labels_keep_repeated_underscores_and_get_a_valid_start() {
        let names = ["a..b:é", "2nd", ".a", "__a", "", "지역"].map(|name| label_name(name).unwrap_or_default());
        assert_eq!(names, ["a__b__", "key_2nd", "key_a", "__a", "", ""]);
    }
}
