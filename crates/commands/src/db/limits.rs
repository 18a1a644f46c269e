//! The limits of a database, as `meridian db` sets and shows them.

use meridian_proto::v1;

use crate::failure::CliError;
use crate::server::{Server, about_database};
use crate::terminal::output;

/// Limits to change. They hold for all retention policies of the database together.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, clap::Args)]
pub(super) struct LimitArgs {
    /// Approximate maximum number of series in the cluster; 0 is unlimited
    #[arg(long, value_name = "N", conflicts_with_all = ["policy_name", "detach"])]
    max_series: Option<u64>,
    /// Maximum points per second on each router; 0 is unlimited
    #[arg(long, value_name = "N", conflicts_with_all = ["policy_name", "detach"])]
    max_points_per_second: Option<u64>,
    /// Maximum concurrent queries on each router; 0 is unlimited
    #[arg(long, value_name = "N", conflicts_with_all = ["policy_name", "detach"])]
    max_queries: Option<u64>,
}

impl LimitArgs {
    /// True if no limit is named.
    pub(super) fn is_empty(self) -> bool {
        self == Self::default()
    }

    /// Sets the limits that are named, and says all that the database then has.
    pub(super) async fn set(self, database: &str, server: &Server) -> Result<(), CliError> {
        let request = v1::SetLimitsRequest {
            database: database.to_owned(),
            series: self.max_series,
            points_per_second: self.max_points_per_second,
            queries: self.max_queries,
        };
        let reply = server.change(server.admin().await?.set_limits(request), server.deadline()).await;
        let reply = reply.map_err(|failure| about_database(failure, database))?.into_inner();
        output::say(&describe(&reply.limits.unwrap_or_default()));
        Ok(())
    }
}

/// Describes the limits of a database in one line.
pub(super) fn describe(limits: &v1::DatabaseLimits) -> String {
    let queries =
        if limits.queries == 1 { "concurrent query on each router" } else { "concurrent queries on each router" };
    let all = [
        (limits.series, "series"),
        (limits.points_per_second, "points per second on each router"),
        (limits.queries, queries),
    ];
    let set = all.into_iter().filter(|(limit, _)| *limit > 0);
    let set: Vec<String> = set.map(|(limit, what)| format!("{} {what}", output::grouped(limit))).collect();
    format!("limits of {:?}: {}", limits.database, if set.is_empty() { "none".into() } else { set.join(", ") })
}
