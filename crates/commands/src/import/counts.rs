//! Counts the values that the cluster has, for the comparison at the end of a copy.

use meridian_proto::v1;
use meridian_proto::v1::data_client::DataClient;
use meridian_types::{Code, Failure};

use crate::server::{RouterChannel, Server};

/// Runs a query for counts, and returns the name and the sum of each column.
pub(super) async fn sum_columns(
    server: &Server,
    data: &mut DataClient<RouterChannel>,
    select: v1::Select,
) -> Result<Vec<(String, u64)>, Failure> {
    let mut replies = server.ask(data.query(server.timed(select))).await?.into_inner();
    let mut sums = Vec::new();
    while let Some(reply) = server.ask(replies.message()).await? {
        sums.extend(reply.header.unwrap_or_default().columns.into_iter().map(|column| (column.name, 0)));
        for ((_, sum), column) in sums.iter_mut().zip(reply.rows.unwrap_or_default().columns) {
            *sum += column.u64.iter().sum::<u64>();
        }
        if reply.end.is_some() {
            return Ok(sums);
        }
    }
    Err(Failure::new(Code::Unreachable, "the response to a count was truncated"))
}
