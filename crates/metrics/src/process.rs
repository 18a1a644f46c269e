//! Metrics of the process itself: its version, its certificates and its resource usage. The names of the usage are
//! those of Prometheus' own clients.

use std::fmt;

use meridian_env::{Env, TlsEndpoint, Usage};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

/// The figures of a process at one scrape.
#[derive(Clone, Copy, Default, Debug)]
pub struct ProcessFigures {
    /// `None` where the system does not report it.
    pub usage: Option<Usage>,
    /// Seconds since 1970; `None` without TLS.
    pub certificate_expiry_seconds: Option<i64>,
    /// Time for which the certificate with that expiry was issued.
    pub certificate_lifetime_seconds: Option<u64>,
}

impl ProcessFigures {
    /// Reads the figures of this process.
    pub fn of(env: &Env) -> Self {
        let expiry = env.net.tls().and_then(TlsEndpoint::expiry);
        let lifetime = env.net.tls().and_then(TlsEndpoint::lifetime);
        Self {
            usage: (env.usage)(),
            certificate_expiry_seconds: expiry.map(|at| at.nanos() / 1_000_000_000),
            certificate_lifetime_seconds: lifetime.map(|span| span.as_secs()),
        }
    }
}

impl Collector for ProcessFigures {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let version = [("version", env!("CARGO_PKG_VERSION"))];
        let help = "1, with the version of this program";
        let mut build = encoder.encode_descriptor("meridian_build_info", help, None, MetricType::Gauge)?;
        build.encode_family(&version)?.encode_gauge(&1_u64)?;
        let name = "meridian_certificate_expiry_timestamp_seconds";
        let help = "First expiry of this process's certificates and their CA";
        let mut expiry = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        self.certificate_expiry_seconds.map_or(Ok(()), |seconds| expiry.encode_gauge(&seconds))?;
        let name = "meridian_certificate_lifetime_seconds";
        let help = "Time for which the certificate that expires first was issued";
        let mut lifetime = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        self.certificate_lifetime_seconds.map_or(Ok(()), |seconds| lifetime.encode_gauge(&seconds))?;
        let Some(usage) = self.usage else { return Ok(()) };
        let help = "Processor time that this process has taken";
        encoder
            .encode_descriptor("process_cpu_seconds", help, None, MetricType::Counter)?
            .encode_counter::<NoLabelSet, _, u64>(&usage.cpu.as_secs_f64(), None)?;
        let mut gauge = |name: &str, help: &str, value: u64| {
            encoder.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&value)
        };
        gauge("process_resident_memory_bytes", "Memory that this process has in use", usage.resident_bytes)?;
        gauge("process_open_fds", "Open files, sockets among them", usage.open_files)?;
        gauge("process_max_fds", "How many files may be open", usage.open_files_max)
    }
}
