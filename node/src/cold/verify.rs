//! Reads every byte of a shard's objects, and gives up or replaces the bad ones if an operator says so.

use std::path::PathBuf;
use std::sync::Arc;

use meridian_engine::{ColdCommand, ObjectId};
use meridian_env::File;
use meridian_proto::v1;
use meridian_types::{Code, Failure, Incarnation, ShardId};

use super::audit::audit;
use super::leader::LedShard;
use super::store::Digest;
use super::{ColdTier, sweep};

/// Fails if the store does, since that says nothing about its objects.
pub(super) async fn verify(shard: &LedShard, forgets: bool) -> Result<v1::ColdTaskReply, Failure> {
    shard.confirm_leading().await?;
    shard.store.find_marker(shard.marker).await?;
    let objects = shard.look(|machine| Vec::from_iter(machine.engine().cold_objects())).await;
    let bad = Box::pin(audit(&shard.cold, &shard.store, shard.id, |_| true)).await?;
    shard.confirm_leading().await?;
    let unlisted = sweep::unlisted(shard, &shard.look(|machine| machine.engine().garbage()).await).await?;
    if forgets && !bad.is_empty() {
        // The objects may be in the store that the other voters see.
        shard.claim_store(&[]).await?;
        // The command may not hear of it, if the lead changes.
        tracing::warn!(shard = %shard.id, ?bad, "an operator gives up objects of the cold tier");
        shard.propose(&ColdCommand::Forget(bad.iter().map(|(object, _)| object.id).collect())).await?;
        drop(Box::pin(audit(&shard.cold, &shard.store, shard.id, |_| false)).await);
    }
    let catalogue = shard.cold.meta.catalogue();
    let bad = bad.into_iter().map(|(object, problem)| v1::BadObject {
        location: shard.store.locate(shard.id, object.id),
        problem,
        database: catalogue
            .database_by_id(object.database)
            .map_or_else(|| object.database.to_string(), |one| one.name.clone()),
        first: object.span.0,
        last: object.span.1,
        shard: shard.id.0,
        file: Some(v1::SnapshotFile {
            name: object.id.saved_name(),
            bytes: object.bytes,
            hash: object.hash.to_be_bytes().to_vec().into(),
        }),
    });
    let count = objects.len() as u64;
    let bytes = objects.iter().map(|object| object.bytes).sum();
    Ok(v1::ColdTaskReply { objects: count, bytes, bad: bad.collect(), unlisted, ..Default::default() })
}

/// Returns the local file to which a command uploads the next object that it repairs in a shard.
pub(crate) fn repair_path(cold: &ColdTier, shard: ShardId) -> PathBuf {
    cold.scratch.join(format!("repair-{shard}"))
}

/// Puts a file in the place of the object that has its name and digest, unless the shard no longer has that.
pub(super) async fn repair(shard: &LedShard, name: &str, digest: Digest, file: Arc<dyn File>) -> Result<(), Failure> {
    let named = ObjectId::of_saved_name(Incarnation(0), name);
    let named = named.ok_or_else(|| Failure::new(Code::BadRequest, "invalid name of an object"))?;
    let found = shard.look(move |machine| {
        let mut objects = machine.engine().cold_objects();
        objects.find(|one| ObjectId { incarnation: Incarnation(0), ..one.id } == named && Digest::of(one) == digest)
    });
    let Some(object) = found.await else { return Ok(()) };
    shard.check_store().await?;
    shard.store.upload(shard.id, shard.marker, object.id, digest, file).await?;
    tracing::info!(shard = %shard.id, object = %object.id, "an object of the cold tier is repaired");
    shard.store.bad.clear(shard.id, object.id);
    let note = super::keys::corrupt_note(object.id);
    shard.store.delete(shard.id, object.id.incarnation, &note).await
}
