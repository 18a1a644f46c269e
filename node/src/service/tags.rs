//! Tags of the series in a measurement. With them, a caller can distinguish a misspelt tag, which no series has, from a
//! tag that only some series lack.

use meridian_engine::Tags;
use meridian_env::{Class, Context, run};
use meridian_proto::v1;
use meridian_raft::Group;
use meridian_types::{Code, DatabaseId, Failure};

use super::deadline_in;
use super::proposal::FailureWithLeader;
use super::scan::refused;
use crate::node::Node;
use crate::shard::Shard;

/// Longest list of tag names for people to read, in bytes.
const SOME_BYTES_MAX: usize = 1 << 10;

/// Answers from everything that was acknowledged before the call.
pub(super) async fn serve(node: &Node, request: v1::TagsRequest) -> Result<v1::TagsReply, FailureWithLeader> {
    let shard = (request.shard, request.incarnation);
    let (group, _) = confirmed_group(node, shard, request.deadline_ms, &request.traceparent).await?;
    let job = move || {
        let (machine, database) = (group.machine().read(), DatabaseId(request.database));
        if machine.engine().is_dropped(database) {
            return Err((Failure::new(Code::NoDatabase, "the database was dropped"), None));
        }
        if request.by_measurement {
            let tags = machine.engine().tags_by_measurement(database);
            let named = tags.filter(|(name, _)| request.measurement.as_deref().is_none_or(|named| named == *name));
            let by_measurement = named.map(|(name, tags)| v1::MeasurementTags {
                measurement: name.to_owned(),
                tags: tags.names().map(str::to_owned).collect(),
            });
            return Ok(v1::TagsReply { by_measurement: by_measurement.collect(), ..Default::default() });
        }
        Ok(reply(&machine.engine().tags(database, request.measurement.as_deref()), request.names))
    };
    run(&*node.env.work, Class::Scan, job).await
}

/// Returns the shard's group, once a majority has confirmed that this node leads it, and it has applied every write
/// acknowledged before.
pub(super) async fn confirmed_group(
    node: &Node,
    (shard, incarnation): (u32, u32),
    deadline_ms: u32,
    traceparent: &str,
) -> Result<(Group<Shard>, Context), FailureWithLeader> {
    let group = node.shard(shard, incarnation).map_err(|failure| (failure, None))?;
    let context = node.context(deadline_in(&node.env, deadline_ms), traceparent);
    group.read_index(context.deadline).await.map_err(|error| refused((group.spec(), error)))?;
    Ok((group, context))
}

fn reply(tags: &Tags<'_>, mut names: Vec<String>) -> v1::TagsReply {
    names.retain(|name| tags.has(name));
    let (mut some, mut room, mut has_more) = (Vec::new(), SOME_BYTES_MAX, false);
    for name in tags.names() {
        match room.checked_sub(name.len()) {
            Some(left) => room = left,
            None => {
                has_more = true;
                break;
            }
        }
        some.push(name.to_owned());
    }
    v1::TagsReply { has_series: !tags.are_of_nothing(), known: names, some, has_more, by_measurement: Vec::new() }
}
