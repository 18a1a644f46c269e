//! Names, commands and paths of each product.
//!
//! Starts nothing itself, and chooses no ports: addresses are handed in.

use std::path::{Path, PathBuf};
use std::process::Command;

/// A database that a benchmark starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(crate) enum Product {
    /// A whole cluster: `meridian dev`.
    #[value(skip)]
    Meridian,
    /// One server of VictoriaMetrics.
    VictoriaMetrics,
    /// One server of InfluxDB 1.x.
    #[value(name = "influxdb")]
    InfluxDb,
    /// One server of Prometheus, which takes only remote write.
    #[value(skip)]
    Prometheus,
}

/// Products that Meridian is compared with.
pub(crate) const PEERS: [Product; 2] = [Product::VictoriaMetrics, Product::InfluxDb];

/// Directory and addresses of a server.
#[derive(Clone, Debug)]
pub(crate) struct Place {
    /// Directory for everything that it writes.
    pub(crate) data: PathBuf,
    /// Address for HTTP.
    pub(crate) http: String,
    /// Address for its other protocol, if it has one that cannot be turned off.
    pub(crate) other: String,
    /// Further flags for Meridian.
    pub(crate) flags: Vec<&'static str>,
}

impl Product {
    /// Returns its name, as its makers write it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Meridian => "Meridian",
            Self::VictoriaMetrics => "VictoriaMetrics",
            Self::InfluxDb => "InfluxDB",
            Self::Prometheus => "Prometheus",
        }
    }

    /// Describes what its acknowledgement guarantees, for the reader of a comparison.
    pub(crate) fn acknowledges(self) -> &'static str {
        match self {
            Self::Meridian => "three copies, acknowledged after fsync on a majority",
            Self::VictoriaMetrics => "one copy, acknowledged from memory",
            Self::InfluxDb => "one copy, acknowledged after fsync of its log",
            Self::Prometheus => "one copy, acknowledged before fsync of its log",
        }
    }

    /// Returns the number of copies that it keeps of each point.
    pub(crate) fn copies(self) -> u64 {
        if self == Self::Meridian { 3 } else { 1 }
    }

    /// Returns the name of its Debian package.
    pub(crate) fn package(self) -> Option<&'static str> {
        match self {
            Self::Meridian => None,
            Self::VictoriaMetrics => Some("victoria-metrics"),
            Self::InfluxDb => Some("influxdb"),
            Self::Prometheus => Some("prometheus"),
        }
    }

    /// Returns the path of its program, if that is in one of `folders`.
    pub(crate) fn find(self, folders: impl Iterator<Item = PathBuf>) -> Option<PathBuf> {
        folders.map(|folder| folder.join(self.program())).find(|path| path.is_file())
    }

    /// Returns the file name of its program.
    pub(crate) fn program(self) -> &'static str {
        match self {
            Self::Meridian => "meridian",
            Self::VictoriaMetrics => "victoria-metrics",
            Self::InfluxDb => "influxd",
            Self::Prometheus => "prometheus",
        }
    }

    /// Returns the command that prints its version.
    pub(crate) fn asks_version(self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.arg(match self {
            Self::Meridian | Self::Prometheus => "--version",
            Self::VictoriaMetrics => "-version",
            Self::InfluxDb => "version",
        });
        command
    }

    /// Returns the command that serves at `place` until it is ended.
    pub(crate) fn serves(self, program: &Path, place: &Place) -> Command {
        let mut command = Command::new(program);
        // Variables that are set for other servers must not reach this one.
        for (name, _) in std::env::vars_os() {
            if ["MERIDIAN_", "INFLUXDB_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
                command.env_remove(name);
            }
        }
        let data = place.data.display();
        match self {
            Self::Meridian => {
                command.arg("dev").arg(format!("--data={data}"));
                command.arg(format!("--http={}", place.http)).arg(format!("--grpc={}", place.other));
                command.args(&place.flags);
            }
            Self::VictoriaMetrics => {
                command.arg(format!("-storageDataPath={data}")).arg(format!("-httpListenAddr={}", place.http));
                // A month, its default, would drop the older rows of a long walk. The longest count covers all points
                // of a run.
                command.args(["-retentionPeriod=100y", "-search.maxQueryDuration=10m"]);
                command.args(["-search.maxUniqueTimeseries=20000000", "-search.latencyOffset=1ms"]);
                // By default it closes a connection after two minutes, and a steady run takes longer.
                command.arg("-http.connTimeout=24h");
            }
            Self::InfluxDb => influx(&mut command, place),
            Self::Prometheus => {
                command.arg(format!("--storage.tsdb.path={data}")).arg(format!("--web.listen-address={}", place.http));
                // Without a configuration it scrapes nothing.
                command.args(["--config.file=/dev/null", "--web.enable-remote-write-receiver"]);
            }
        }
        command
    }

    /// Returns the path that answers with 200 or 204 once the server takes writes.
    pub(crate) fn ready_path(self) -> &'static str {
        match self {
            Self::Meridian => "/ready",
            Self::VictoriaMetrics => "/health",
            Self::InfluxDb => "/ping",
            Self::Prometheus => "/-/ready",
        }
    }

    /// True if a file has points or names of series. `path` is relative to the data directory.
    pub(crate) fn is_data(self, path: &Path) -> bool {
        let ending = path.extension().unwrap_or_default();
        match self {
            Self::Meridian => ending == "block" || ending == "names",
            Self::VictoriaMetrics => ending == "bin" && !path.starts_with("cache"),
            Self::InfluxDb | Self::Prometheus => !self.is_log(path),
        }
    }

    /// True if a file belongs to the log, whose files are removed once their data is in its place. `path` is relative
    /// to the data directory.
    pub(crate) fn is_log(self, path: &Path) -> bool {
        let folder = match self {
            // Space that is set aside for the log holds no data either.
            Self::Meridian if path.ends_with("reserve") => return true,
            Self::Meridian => "log",
            Self::VictoriaMetrics => return false,
            Self::InfluxDb | Self::Prometheus => "wal",
        };
        path.parent().is_some_and(|parents| parents.iter().any(|part| part == folder))
    }
}

fn influx(command: &mut Command, place: &Place) {
    // Uses the defaults, and not the configuration that an installation has in /etc.
    command.args(["run", "-config", "/dev/null"]);
    command.env("INFLUXDB_REPORTING_DISABLED", "true").env("INFLUXDB_HTTP_LOG_ENABLED", "false");
    command.env("INFLUXDB_HTTP_BIND_ADDRESS", &place.http).env("INFLUXDB_BIND_ADDRESS", &place.other);
    for (variable, folder) in [("META_DIR", "meta"), ("DATA_DIR", "data"), ("DATA_WAL_DIR", "wal")] {
        command.env(format!("INFLUXDB_{variable}"), place.data.join(folder));
    }
    // InfluxDB has no call that flushes or merges. It does both by itself for a shard that is not written to, after ten
    // minutes and after four hours. These settings make it do so at once, so that it happens while the benchmark waits
    // for background work.
    command.env("INFLUXDB_DATA_CACHE_SNAPSHOT_WRITE_COLD_DURATION", "1s");
    command.env("INFLUXDB_DATA_COMPACT_FULL_WRITE_COLD_DURATION", "2s");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_is_told_from_the_data() {
        assert!(Product::Meridian.is_log(Path::new("n1/log/00000001.seg")));
        assert!(!Product::Meridian.is_log(Path::new("n1/shards/s2/blocks/1.block")));
        assert!(Product::InfluxDb.is_log(Path::new("wal/bench/autogen/2/_00001.wal")));
        assert!(!Product::InfluxDb.is_log(Path::new("data/bench/autogen/2/1.tsm")));
        assert!(!Product::VictoriaMetrics.is_log(Path::new("data/small/2026_11/log")));
    }

    #[test]
    fn every_address_of_a_server_is_the_one_that_was_handed_in() {
        let (http, other) = ("127.0.0.1:1".into(), "127.0.0.1:2".into());
        let place = Place { data: "/d".into(), http, other, flags: Vec::new() };
        for product in [Product::Meridian, Product::VictoriaMetrics, Product::InfluxDb, Product::Prometheus] {
            let command = format!("{:?}", product.serves(Path::new("/p"), &place));
            assert!(command.contains("127.0.0.1:1"), "{command}");
            let has_one = matches!(product, Product::VictoriaMetrics | Product::Prometheus);
            assert!(has_one || command.contains("127.0.0.1:2"), "{command}");
        }
    }
}
