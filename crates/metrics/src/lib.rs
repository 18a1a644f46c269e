//! Renders the metrics of a process for a scrape: as OpenMetrics for clients that ask for it, otherwise in Prometheus'
//! own text format.
//!
//! Pure. This crate counts nothing: the owner of the registry does. It adds the metrics that every process has about
//! itself.

mod process;

use prometheus_client::encoding::text::{encode_eof, encode_registry};
use prometheus_client::registry::Registry;

pub use process::ProcessFigures;

/// Content type of OpenMetrics' text.
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
/// Content type of Prometheus' text.
const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Response to a scrape.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Page {
    /// The HTTP header `content-type`.
    pub content_type: &'static str,
    /// Body of the response.
    pub text: String,
}

/// Renders all registered metrics, and those of the process itself. `accept` is the HTTP header of the scrape,
/// which chooses the format.
pub fn page(registry: Option<&Registry>, process: ProcessFigures, accept: Option<&str>) -> Page {
    let (mut text, mut own) = (String::new(), Registry::default());
    own.register_collector(Box::new(process));
    let registries = registry.into_iter().chain([&own]);
    let encoded = registries.map(|registry| encode_registry(&mut text, registry)).collect::<Result<Vec<()>, _>>();
    encoded.and_then(|_| encode_eof(&mut text)).expect("a String takes everything");
    if accept.is_some_and(|accept| accept.contains("application/openmetrics-text")) {
        Page { content_type: OPEN_METRICS, text }
    } else {
        Page { content_type: PROMETHEUS, text: prometheus(&text) }
    }
}

/// Converts OpenMetrics to Prometheus' text format. There, a counter is described under the name of its samples, and
/// lines about units and the end are missing. Source: the OpenMetrics specification 1.0, and Prometheus' "exposition
/// formats", text format 0.0.4.
fn prometheus(open_metrics: &str) -> String {
    let mut text = String::with_capacity(open_metrics.len());
    // A description comes before the type, which decides its name.
    let mut described: Option<(&str, &str)> = None;
    for line in open_metrics.lines() {
        if let Some(rest) = line.strip_prefix("# HELP ") {
            described = rest.split_once(' ');
        } else if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' ')) {
            let suffix = if kind == "counter" { "_total" } else { "" };
            if let Some((_, help)) = described.take().filter(|(described, _)| *described == name) {
                text.push_str(&format!("# HELP {name}{suffix} {help}\n"));
            }
            text.push_str(&format!("# TYPE {name}{suffix} {kind}\n"));
        } else if !line.starts_with('#') {
            text.push_str(line);
            text.push('\n');
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use meridian_env::Usage;
    use prometheus_client::metrics::counter::Counter;
    use prometheus_client::metrics::gauge::Gauge;
    use prometheus_client::metrics::histogram::Histogram;
    use prometheus_client::registry::Unit;

    use super::*;

    fn registry() -> Registry {
        let mut registry = Registry::default();
        registry.register("done", "What was done", Counter::<u64>::default());
        registry.register("under_way", "What is under way", Gauge::<i64>::default());
        registry.register_with_unit("took", "How long it took", Unit::Seconds, Histogram::new([0.5]));
        registry
    }

    #[test]
    fn prometheus_text_describes_counters_by_the_name_of_their_samples() {
        let page = page(Some(&registry()), ProcessFigures::default(), Some("*/*"));
        assert_eq!(page.content_type, PROMETHEUS);
        let expected = "\
# HELP done_total What was done.
# TYPE done_total counter
done_total 0
# HELP under_way What is under way.
# TYPE under_way gauge
under_way 0
# HELP took_seconds How long it took.
# TYPE took_seconds histogram
took_seconds_sum 0.0
took_seconds_count 0
took_seconds_bucket{le=\"0.5\"} 0
took_seconds_bucket{le=\"+Inf\"} 0
# HELP meridian_build_info 1, with the version of this program
# TYPE meridian_build_info gauge
meridian_build_info{version=\"VERSION\"} 1
# HELP meridian_certificate_expiry_timestamp_seconds First expiry of this process's certificates and their CA
# TYPE meridian_certificate_expiry_timestamp_seconds gauge
# HELP meridian_certificate_lifetime_seconds Time for which the certificate that expires first was issued
# TYPE meridian_certificate_lifetime_seconds gauge
";
        let expected = expected.replace("VERSION", env!("CARGO_PKG_VERSION"));
        assert_eq!(page.text, expected);
    }

    #[test]
    fn open_metrics_is_for_those_who_ask_for_it() {
        let asked = "application/openmetrics-text;version=1.0.0,text/plain;q=0.5";
        let page = page(Some(&registry()), ProcessFigures::default(), Some(asked));
        assert_eq!(page.content_type, OPEN_METRICS);
        assert!(
            page.text.contains("# TYPE done counter\ndone_total 0\n") && page.text.ends_with("# EOF\n"),
            "{page:?}"
        );
        assert!(super::page(None, ProcessFigures::default(), Some(asked)).text.ends_with("# EOF\n"));
    }

    #[test]
    fn a_process_tells_what_it_takes() {
        let cpu = std::time::Duration::from_millis(1_500);
        let usage = Usage { cpu, resident_bytes: 3 << 20, open_files: 17, open_files_max: 1_024 };
        let (certificate_expiry_seconds, certificate_lifetime_seconds) = (Some(7), Some(5));
        let figures = ProcessFigures { usage: Some(usage), certificate_expiry_seconds, certificate_lifetime_seconds };
        let text = super::page(None, figures, None).text;
        for line in [
            "# TYPE process_cpu_seconds_total counter",
            "process_cpu_seconds_total 1.5",
            "process_resident_memory_bytes 3145728",
            "process_open_fds 17",
            "process_max_fds 1024",
            "meridian_certificate_expiry_timestamp_seconds 7",
            "meridian_certificate_lifetime_seconds 5",
        ] {
            assert!(text.lines().any(|l| l == line), "{line} in\n{text}");
        }
    }
}
