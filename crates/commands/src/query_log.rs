//! `meridian query-log`: the slow and failed queries that the routers remember.

use meridian_client::report::QueryRecord;
use meridian_proto::v1;
use meridian_types::{Timestamp, parse_time};

use crate::failure::CliError;
use crate::server::{Server, about_release};
use crate::terminal::{output, table};

/// Characters of a query's text that the table shows.
const TEXT_CHARS_MAX: usize = 120;

/// List the slow and failed queries of all routers
#[derive(Debug, clap::Args)]
#[command(after_help = "\
A query is slow if it takes at least the router's slow_query_threshold, 1s by default. Each router
keeps its last 1,000 slow queries and 1,000 failed ones until it restarts. A token sees the queries
of the databases that it may read.

Examples:
  meridian query-log --slowest 20
  meridian query-log --failed --db metrics --since -12h --json")]
pub struct Args {
    /// List this many of the slowest queries
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000))]
    slowest: Option<u32>,
    /// List this many of the most recent queries [default: 50]
    #[arg(long, conflicts_with = "slowest", value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000))]
    last: Option<u32>,
    /// Only those that failed or were cancelled
    #[arg(long)]
    failed: bool,
    /// Only those of this database
    #[arg(long, value_name = "NAME")]
    db: Option<String>,
    /// Only those that began at or after this time, such as -12h or 2026-12-28T02:00:00Z
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    since: Option<String>,
    /// Only those that began before this time
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    until: Option<String>,
    /// One JSON object per line, with the whole text, the error, the client and the trace
    #[arg(long)]
    json: bool,
}

/// Runs the command.
pub(crate) async fn run(args: Args, server: &Server) -> Result<(), CliError> {
    let time = |flag: &str, text: Option<String>| {
        let parsed = text.map(|text| parse_time(&text, server.env.clock.wall())).transpose();
        parsed.map_err(|error| {
            CliError::usage(format!("{flag}: {error}"), "write a time such as -12h or 2026-12-28T02:00:00Z")
        })
    };
    let filter = v1::QueryFilter {
        limit: args.slowest.or(args.last).unwrap_or(50),
        slowest: args.slowest.is_some(),
        failed_only: args.failed,
        database: args.db.unwrap_or_default(),
        since: time("--since", args.since)?.map(Timestamp::nanos),
        until: time("--until", args.until)?.map(Timestamp::nanos),
        viewer: None,
    };
    let reply = server.ask(server.diagnostics().await?.read_query_log(filter)).await.map_err(about_release)?;
    let v1::QueryLogReply { queries, unanswered } = reply.into_inner();
    unanswered.iter().for_each(|sentence| output::say(&format!("warning: {sentence}")));
    if queries.is_empty() {
        output::say("no such query is logged; routers log those that fail or take at least their slow_query_threshold");
    }
    if args.json {
        return output::print(
            queries.into_iter().map(|query| output::json_line(&QueryRecord::from(query))).collect::<String>(),
        );
    }
    let headings = [
        table::text("time"),
        table::number("took"),
        table::text("outcome"),
        table::text("language"),
        table::text("database"),
        table::text("token"),
        table::number("rows"),
        table::number("read"),
        table::number("memory"),
        table::text("query"),
    ];
    output::print(table::render(&headings, queries.into_iter().map(row)))
}

fn row(query: v1::LoggedQuery) -> Vec<String> {
    let mut text = Vec::from_iter(query.text.split_whitespace()).join(" ");
    if let Some((end, _)) = text.char_indices().nth(TEXT_CHARS_MAX) {
        text.replace_range(end.., "…");
    }
    vec![
        output::whole_seconds(Timestamp::default().saturating_add(query.time)).to_string(),
        format!("{:.3} s", query.duration as f64 / 1e9),
        query.outcome,
        query.language,
        query.databases.join(", "),
        query.token,
        output::grouped(query.rows_read),
        output::size(query.bytes_read),
        output::size(query.peak_memory_bytes),
        text,
    ]
}
