//! Describes the parameters of `/query`, and the JSON that `crates/influxql` streams as its answer.

#![expect(dead_code, reason = "these types only describe")]

use std::collections::BTreeMap;

use serde_json::Value;
use utoipa::{IntoParams, ToSchema};

#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
pub(in crate::http) struct InfluxqlParameters {
    /// Statements, separated by `;`.
    #[param(example = "SELECT * FROM sensors GROUP BY city LIMIT 10")]
    q: String,
    /// The database of names without one.
    #[param(example = "demo")]
    db: Option<String>,
    /// The retention policy of names without one.
    #[param(example = "autogen")]
    rp: Option<String>,
    /// The same as `db`, in the words of InfluxDB 2.
    #[param(example = "demo")]
    bucket: Option<String>,
    /// Gives times as numbers of `ns`, `u`, `ms`, `s`, `m` or `h`, in place of RFC 3339.
    #[param(example = "ms")]
    epoch: Option<String>,
    /// With `rfc3339`, `epoch` has no effect on JSON.
    #[param(default = "epoch")]
    time_format: Option<String>,
    /// Values of names such as `$city`, as a JSON object.
    #[param(example = "{\"city\": \"oslo\"}")]
    params: Option<String>,
    /// Answers with one document for each chunk of rows.
    chunked: Option<bool>,
    /// Rows in a chunk.
    #[param(default = 10000)]
    chunk_size: Option<usize>,
    /// Indents JSON of up to 1 MiB.
    pretty: Option<bool>,
    /// Only false is served.
    #[param(rename = "async", default = false)]
    is_async: Option<bool>,
    /// Answers with the plan as plain text, in place of the rows.
    explain: Option<bool>,
    /// Refuses statements that change something.
    read_only: Option<bool>,
}

/// The results of the statements, or one chunk of them.
#[derive(ToSchema)]
pub(in crate::http) struct InfluxqlAnswer {
    results: Vec<InfluxqlResult>,
}

#[derive(ToSchema)]
struct InfluxqlResult {
    /// Position of the statement, from 0.
    statement_id: usize,
    #[schema(required = false)]
    series: Vec<InfluxqlSeries>,
    #[schema(required = false)]
    messages: Vec<InfluxqlMessage>,
    /// The reason why the statement has failed. Those behind it do not run.
    #[schema(required = false)]
    error: String,
    /// True if the next chunk continues this result.
    #[schema(required = false)]
    partial: bool,
}

#[derive(ToSchema)]
struct InfluxqlSeries {
    /// The measurement.
    #[schema(required = false)]
    name: String,
    /// The tags of `GROUP BY`.
    #[schema(required = false)]
    tags: BTreeMap<String, String>,
    columns: Vec<String>,
    /// Rows, with a number, string, boolean or null for each column.
    #[schema(required = false)]
    values: Vec<Vec<Value>>,
    /// True if the next chunk continues this series.
    #[schema(required = false)]
    partial: bool,
}

#[derive(ToSchema)]
struct InfluxqlMessage {
    #[schema(example = "warning")]
    level: String,
    text: String,
}
