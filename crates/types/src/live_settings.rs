//! The settings that change while processes run, and the overrides of them that the catalogue stores. Values are stored
//! as they were typed. Each process parses them, and decides which override holds for it.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{NodeId, Timestamp, parse_duration};

const LOG_LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
const LOG_FILTER_BYTES_MAX: usize = 1 << 10;
/// With a shorter timeout for requests, the command that corrects it could not succeed.
const TIMEOUT_MIN: Duration = Duration::from_millis(100);
const TIMEOUT_MAX: Duration = Duration::from_hours(24);
/// A lower rate is a slip, such as a missing unit, and would keep replicas from being repaired.
const SNAPSHOT_RATE_MIN: u64 = 4 << 10;

/// A setting that can change while a process runs. The order of variants is stored: only append.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum SettingKey {
    /// The filter of the log.
    Log,
    /// Longest time of a write.
    RequestTimeout,
    /// Longest time of a query.
    QueryTimeout,
    /// Time from which a query is in the query log.
    SlowQueryThreshold,
    /// Share of the requests that are traced.
    TraceRatio,
    /// Speed at which replicas are sent.
    SnapshotBytesPerSecond,
}

/// The processes for which an override holds. Later variants take precedence. Their order is stored.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum SettingScope {
    /// All that have the setting.
    All,
    /// All routers.
    Routers,
    /// All nodes.
    Nodes,
    /// One node.
    Node(NodeId),
}

/// A value that takes the place of the one with which processes were started. Stored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SettingOverride {
    /// The setting.
    pub key: SettingKey,
    /// The processes.
    pub scope: SettingScope,
    /// The value, as it was typed.
    pub value: String,
    /// Time at which the override ends; `None` if it lasts until it is reset.
    pub until: Option<Timestamp>,
}

/// The parsed value of a setting.
#[derive(Clone, PartialEq, Debug)]
pub enum LiveSetting {
    /// Directives to add to the filter with which the process was started.
    Log(String),
    /// A timeout or a threshold.
    Span(Duration),
    /// A number from 0 to 1.
    Ratio(f64),
    /// A number of bytes.
    Size(u64),
}

/// The overrides that hold for one process at one time.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct LiveSettings(Vec<SettingOverride>);

impl SettingKey {
    /// All settings.
    pub const ALL: [Self; 6] = [
        Self::Log,
        Self::RequestTimeout,
        Self::QueryTimeout,
        Self::SlowQueryThreshold,
        Self::TraceRatio,
        Self::SnapshotBytesPerSecond,
    ];

    /// Returns the key that the setting has in a file.
    pub fn name(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::RequestTimeout => "request_timeout",
            Self::QueryTimeout => "query_timeout",
            Self::SlowQueryThreshold => "slow_query_threshold",
            Self::TraceRatio => "trace_ratio",
            Self::SnapshotBytesPerSecond => "snapshot_bytes_per_second",
        }
    }

    /// Finds a setting by its key or its flag.
    pub fn named(name: &str) -> Result<Self, String> {
        let key = name.trim_start_matches('-').replace('-', "_").to_ascii_lowercase();
        Self::ALL.into_iter().find(|known| known.name() == key).ok_or_else(|| {
            let (name, all) = (&name[..name.floor_char_boundary(80)], Self::ALL.map(Self::name).join(", "));
            format!("{name:?} cannot be changed at runtime; these settings can: {all}; the others need a restart")
        })
    }

    /// True if the processes of this scope have the setting.
    pub fn applies_to(self, scope: SettingScope) -> bool {
        match scope {
            SettingScope::All => true,
            SettingScope::Routers => self != Self::SnapshotBytesPerSecond,
            SettingScope::Nodes | SettingScope::Node(_) => matches!(self, Self::Log | Self::SnapshotBytesPerSecond),
        }
    }

    /// Parses a value. The error says how to write it.
    pub fn parse(self, text: &str) -> Result<LiveSetting, String> {
        let span = || {
            let span = parse_duration(text).map_err(|error| error.to_string())?;
            Ok::<_, String>(Duration::from_nanos(span.nanos().unsigned_abs()))
        };
        match self {
            Self::Log => log_directives(text).map(LiveSetting::Log),
            Self::RequestTimeout | Self::QueryTimeout => match span()? {
                span if (TIMEOUT_MIN..=TIMEOUT_MAX).contains(&span) => Ok(LiveSetting::Span(span)),
                _ => Err("use a duration from 100ms to 1d".into()),
            },
            Self::SlowQueryThreshold => span().map(LiveSetting::Span),
            Self::TraceRatio => parse_ratio(text).map(LiveSetting::Ratio),
            Self::SnapshotBytesPerSecond => match parse_size(text)? {
                ..SNAPSHOT_RATE_MIN => Err("use at least 4KiB, with a unit, such as 64MiB".into()),
                bytes => Ok(LiveSetting::Size(bytes)),
            },
        }
    }
}

impl SettingScope {
    /// Parses what [`fmt::Display`] writes.
    pub fn named(text: &str) -> Result<Self, String> {
        let node = || text.strip_prefix('n')?.parse().ok().filter(|id| *id > 0).map(NodeId);
        match &*text.to_ascii_lowercase() {
            "" | "all" => Ok(Self::All),
            "routers" => Ok(Self::Routers),
            "nodes" => Ok(Self::Nodes),
            _ => node().map(Self::Node).ok_or_else(|| "use all, routers, nodes, or a node such as n2".into()),
        }
    }

    fn covers(self, process: Self) -> bool {
        self == Self::All || self == process || self == Self::Nodes && matches!(process, Self::Node(_))
    }
}

impl fmt::Display for SettingScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => f.write_str("all"),
            Self::Routers => f.write_str("routers"),
            Self::Nodes => f.write_str("nodes"),
            Self::Node(node) => node.fmt(f),
        }
    }
}

impl SettingOverride {
    /// True if it has not ended at this time.
    pub fn holds_at(&self, now: Timestamp) -> bool {
        self.until.is_none_or(|until| now < until)
    }
}

impl LiveSettings {
    /// Chooses the overrides for a router or for one node. A temporary one goes before a lasting one, and then that of
    /// the narrower scope.
    pub fn of(all: &[SettingOverride], process: SettingScope, now: Timestamp) -> Self {
        let choose = |key: SettingKey| {
            let own = all.iter().filter(|one| one.key == key && one.scope.covers(process) && one.holds_at(now));
            own.max_by_key(|one| (one.until.is_some(), one.scope)).cloned()
        };
        Self(SettingKey::ALL.into_iter().filter(|key| key.applies_to(process)).filter_map(choose).collect())
    }

    /// Returns one override for each setting that has any.
    pub fn overrides(&self) -> &[SettingOverride] {
        &self.0
    }

    /// True if one of them will end by itself.
    pub fn has_temporary(&self) -> bool {
        self.0.iter().any(|one| one.until.is_some())
    }

    /// Returns the value of a setting, if it is overridden.
    pub fn get(&self, key: SettingKey) -> Option<LiveSetting> {
        key.parse(&self.0.iter().find(|one| one.key == key)?.value).ok()
    }
}

impl fmt::Display for LiveSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = Vec::from_iter(self.0.iter().map(|one| format!("{}={}", one.key.name(), one.value)));
        f.write_str(&if all.is_empty() { "none".to_owned() } else { all.join(" ") })
    }
}

/// Checks a log filter. `debug` and `trace` alone mean Meridian's own lines, since those of its libraries would bury
/// them. A misspelt level is refused: to the log it would be a target that nothing has.
fn log_directives(text: &str) -> Result<String, String> {
    let is_target = |target: &str| {
        !target.is_empty() && target.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | ':'))
    };
    let directive = |directive: &str| {
        let (target, level) = directive.split_once('=').map_or((None, directive), |(one, other)| (Some(one), other));
        let level = LOG_LEVELS.into_iter().find(|known| known.eq_ignore_ascii_case(level))?;
        match (target, level) {
            (None, "debug" | "trace") => Some(format!("meridian={level}")),
            (None, _) => Some(format!("{level},meridian={level}")),
            (Some(target), _) => is_target(target).then(|| format!("{target}={level}")),
        }
    };
    let directives: Option<Vec<String>> = text.split(',').map(str::trim).map(directive).collect();
    directives.filter(|_| text.len() <= LOG_FILTER_BYTES_MAX).map(|all| all.join(",")).ok_or_else(|| {
        format!("use a level ({}), or targets with levels, such as meridian_raft=debug", LOG_LEVELS.join(", "))
    })
}

/// Parses a number from 0 to 1.
pub fn parse_ratio(text: &str) -> Result<f64, String> {
    let ratio = text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
    ratio.ok_or_else(|| "use a number from 0 to 1, such as 0.01".into())
}

/// Parses a number of bytes above zero, alone or with a unit. Units are powers of 1,024.
pub fn parse_size(text: &str) -> Result<u64, String> {
    let digits = text.len() - text.trim_start_matches(|c: char| c.is_ascii_digit()).len();
    let (number, unit) = text.split_at(digits);
    let shift = match unit.trim() {
        "" | "B" => 0,
        "KiB" => 10,
        "MiB" => 20,
        "GiB" => 30,
        "TiB" => 40,
        _ => return Err("use a whole number of bytes, or one with KiB, MiB, GiB or TiB, such as 64MiB".into()),
    };
    let number: u64 = number.parse().map_err(|_| "use a whole number, such as 64MiB".to_owned())?;
    let bytes = number.checked_mul(1 << shift).ok_or("the value is too large")?;
    if bytes == 0 { Err("it must be greater than zero".into()) } else { Ok(bytes) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(nanos: i64) -> Timestamp {
        Timestamp::default().saturating_add(nanos)
    }

    #[test]
    fn a_temporary_override_goes_first_and_then_the_narrower_one() {
        let log = |scope, value: &str, until: Option<i64>| SettingOverride {
            key: SettingKey::Log,
            scope,
            value: value.into(),
            until: until.map(at),
        };
        let second = SettingScope::Node(NodeId(2));
        let all = [
            log(SettingScope::All, "warn", None),
            log(second, "info", None),
            log(SettingScope::Nodes, "debug", Some(9)),
        ];
        let chosen = |process, now| LiveSettings::of(&all, process, at(now)).to_string();
        assert_eq!(chosen(second, 8), "log=debug");
        assert_eq!(chosen(second, 9), "log=info");
        assert_eq!(chosen(SettingScope::Node(NodeId(1)), 9), "log=warn");
        assert_eq!(chosen(SettingScope::Routers, 8), "log=warn");
    }

    #[test]
    fn values_that_are_slips_are_refused() {
        let parse = |key, value| SettingKey::named(key).and_then(|key| key.parse(value));
        assert_eq!(parse("log", "DEBUG, h2=warn"), Ok(LiveSetting::Log("meridian=debug,h2=warn".into())));
        assert_eq!(parse("--slow-query-threshold", "0"), Ok(LiveSetting::Span(Duration::ZERO)));
        for (key, value) in [
            ("log", "degub"),
            ("log", ""),
            ("log", "[span]=debug"),
            ("request_timeout", "1ms"),
            ("query_timeout", "60"),
            ("trace_ratio", "NaN"),
            ("snapshot_bytes_per_second", "64"),
            ("threads", "4"),
        ] {
            assert!(parse(key, value).is_err(), "{key} {value}");
        }
    }
}
