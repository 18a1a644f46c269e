//! Computes the hashes that checksum entries ask for, one shard at a time.

use meridian_env::{Class, Halt};
use meridian_raft::{Group, JobError};
use meridian_shard::Shard;

use super::UPKEEP_EVERY;
use crate::replicas::Replicas;

pub(super) async fn run(replicas: &Replicas) -> Halt {
    loop {
        for (shard, group) in replicas.all() {
            if group.machine().try_read().is_some_and(|machine| !machine.is_hash_due()) {
                continue;
            }
            match meridian_env::run(&*replicas.env.work, Class::Checksum, move || hash(&group)).await {
                Ok(()) => {}
                Err(JobError::Halt(halt)) => return halt,
                Err(error) => replicas.report_damage(shard, &error.to_string()),
            }
        }
        replicas.process.ticker.tick_or_rest(UPKEEP_EVERY).await;
    }
}

fn hash(group: &Group<Shard>) -> Result<(), JobError> {
    if !group.machine().read().is_hash_due() {
        return Ok(());
    }
    let Some((index, content)) = group.machine().write().take_to_hash() else { return Ok(()) };
    let hash = content.hash().map_err(meridian_shard::failed)?;
    group.machine().write().hashed(index, hash);
    Ok(())
}
