//! The data of the scenarios of churn, resizing and changes: series, the queries for them, and the lines that a row
//! adds to each answer. Pure, but for `requests`.

mod model; // the answers that requests allow
mod requests; // the forms that routers take

use std::ops::Range;

pub(crate) use self::model::{AnsweredQuery, PodModel};
pub(crate) use self::requests::ask_influxql;

pub(crate) const DATABASE: &str = "pods";
pub(crate) const MEASUREMENTS: [&str; 2] = ["cpu", "mem"];
pub(crate) const PODS_PER_APP: u64 = 16;

/// A series. Those of one app are born together.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Pod(pub(crate) u64);

impl Pod {
    pub(crate) fn all_of(app: u64) -> impl Iterator<Item = Self> {
        (app * PODS_PER_APP..(app + 1) * PODS_PER_APP).map(Self)
    }

    fn app(self) -> u64 {
        self.0 / PODS_PER_APP
    }

    pub(crate) fn measurement(self) -> &'static str {
        MEASUREMENTS[usize::from(self.0.is_multiple_of(3))]
    }

    /// Returns the sorted tags. Each app has a tag key of its own.
    pub(crate) fn tags(self) -> [(String, String); 3] {
        let app = self.app();
        [("app".into(), app.to_string()), (format!("label{app}"), "on".into()), ("pod".into(), format!("p{}", self.0))]
    }

    /// Returns the series key as in line protocol.
    pub(crate) fn key(self) -> String {
        self.measurement().to_owned() + &self.tags().map(|(key, value)| format!(",{key}={value}")).concat()
    }
}

/// A row, whose value no other one has. Of two rows in one request, the later has the higher value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PodRow {
    pub(crate) pod: Pod,
    pub(crate) time: i64,
    pub(crate) value: i64,
}

/// The rows that a delete or a query covers.
#[derive(Clone, Debug)]
pub(crate) struct RowScope {
    pub(crate) measurement: Option<&'static str>,
    pub(crate) app: Option<u64>,
    pub(crate) times: Range<i64>,
}

impl RowScope {
    pub(crate) const ALL: Self = Self { measurement: None, app: None, times: 0..1 << 62 };

    pub(crate) fn covers(&self, row: PodRow) -> bool {
        self.measurement.is_none_or(|measurement| measurement == row.pod.measurement())
            && self.app.is_none_or(|app| app == row.pod.app())
            && self.times.contains(&row.time)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum QueryKind {
    Rows,
    Series,
    TagValues,
    TagKeys,
}

impl QueryKind {
    pub(crate) const ALL: [Self; 4] = [Self::Rows, Self::Series, Self::TagValues, Self::TagKeys];

    pub(crate) fn influxql(self, scope: &RowScope) -> String {
        let from = scope.measurement.map_or_else(|| MEASUREMENTS.join(", "), str::to_owned);
        let statement = match self {
            Self::Rows => format!("SELECT pod, v FROM {from}"),
            Self::Series => format!("SHOW SERIES FROM {from}"),
            Self::TagValues => format!("SHOW TAG VALUES FROM {from} WITH KEY =~ /./"),
            Self::TagKeys => format!("SHOW TAG KEYS FROM {from}"),
        };
        let mut conditions = Vec::from_iter(scope.app.map(|app| format!("app = '{app}'")));
        // Without a condition, tag keys are listed until their series are forgotten.
        if scope.times != RowScope::ALL.times || self == Self::TagKeys {
            conditions.push(format!("time >= {} AND time < {}", scope.times.start, scope.times.end));
        }
        if conditions.is_empty() { statement } else { format!("{statement} WHERE {}", conditions.join(" AND ")) }
    }

    /// Returns the lines of CSV that an answer has if it covers the row.
    pub(crate) fn lines(self, row: PodRow) -> Vec<String> {
        let PodRow { pod, time, value } = row;
        let measurement = pod.measurement();
        match self {
            Self::Rows => vec![format!("{measurement},,{time},p{},{value}", pod.0)],
            Self::Series => vec![format!(",,\"{}\"", pod.key())],
            Self::TagValues => pod.tags().map(|(key, value)| format!("{measurement},,{key},{value}")).into(),
            Self::TagKeys => pod.tags().map(|(key, _)| format!("{measurement},,{key}")).into(),
        }
    }
}
