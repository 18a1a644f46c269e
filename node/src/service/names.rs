//! Names of the series that a plan reads: their tags, the values of one tag, or the series themselves.

use futures::StreamExt;
use futures::future::join;
use futures::stream::BoxStream;
use meridian_engine::NamesOf;
use meridian_env::{Class, run};
use meridian_proto::v1;
use meridian_query::Plan;
use meridian_raft::Group;
use meridian_types::{Code, DatabaseId, Failure};
use tonic::Status;

use super::deadline_in;
use super::proposal::FailureWithLeader;
use super::scan::{groups_of, refused};
use crate::node::Node;

/// Limit on the bytes of the names in one part, unless one name alone is larger.
const PART_BYTES_MAX: usize = 1 << 20;

/// Answers from everything that was acknowledged before the call.
pub(super) async fn serve(
    node: &Node,
    request: v1::NamesRequest,
) -> Result<BoxStream<'static, Result<v1::NamesReply, Status>>, FailureWithLeader> {
    let plain = |failure: Failure| (failure, None);
    let one = [v1::ShardRef { shard: request.shard, incarnation: request.incarnation }];
    let groups = groups_of(node, if request.shards.is_empty() { &one } else { &request.shards }).map_err(plain)?;
    let (_, reads) =
        Group::prepare_read(&groups, deadline_in(&node.env, request.deadline_ms)).await.map_err(refused)?;
    let job = move || {
        let plan = Plan::decode(&request.plan).map_err(|error| Failure::new(error.code(), error.to_string()))?;
        let of = match request.of() {
            v1::NamesOf::Tags => NamesOf::Tags,
            v1::NamesOf::Values => NamesOf::Values(&request.tag),
            v1::NamesOf::Series => NamesOf::Series,
            v1::NamesOf::Unspecified => return Err(Failure::new(Code::BadRequest, "the names asked for have no kind")),
        };
        let (mut names, database) = (Vec::new(), DatabaseId(request.database));
        for group in groups {
            let machine = group.machine().read();
            if machine.engine().is_dropped(database) {
                return Err(Failure::new(Code::NoDatabase, "the database was dropped"));
            }
            names.extend(machine.engine().names(database, &plan, of));
        }
        Ok(parts(names))
    };
    let (parts, confirmed) = join(run(&*node.env.work, Class::Scan, job), reads.confirm()).await;
    confirmed.map_err(refused)?;
    let parts = parts.map_err(plain)?;
    Ok(futures::stream::iter(parts.into_iter().map(Ok)).boxed())
}

/// Splits names into messages. There is always a last one.
fn parts(names: Vec<String>) -> Vec<v1::NamesReply> {
    let (mut parts, mut part, mut bytes) = (Vec::new(), v1::NamesReply::default(), 0);
    for name in names {
        if bytes + name.len() > PART_BYTES_MAX && !part.names.is_empty() {
            parts.push(std::mem::take(&mut part));
            bytes = 0;
        }
        bytes += name.len() + 8;
        part.names.push(name);
    }
    part.end = true;
    parts.push(part);
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_split_by_their_bytes() {
        let sizes =
            |names: Vec<String>| parts(names).iter().map(|part| (part.names.len(), part.end)).collect::<Vec<_>>();
        assert_eq!(sizes(Vec::new()), [(0, true)]);
        let long = || "x".repeat(PART_BYTES_MAX / 2);
        assert_eq!(sizes(vec![long(), long(), long()]), [(1, false), (1, false), (1, true)]);
    }
}
