//! Measures the memory that the replicas and the whole process use.

use std::convert::Infallible;

use futures::future::join_all;
use meridian_engine::Stats;
use meridian_proto::v1;

use super::{POLL_EVERY, stats};
use crate::process::Process;
use crate::replicas::Replicas;

/// Measures for as long as the node lives.
pub(crate) async fn track(replicas: &Replicas) -> Infallible {
    loop {
        replicas.change_buffers.expire(replicas.env.clock.now());
        let groups = replicas.all();
        let log_bytes = groups.iter().map(|(_, group)| group.log_bytes()).sum();
        let all: Stats =
            join_all(groups.iter().map(|(_, group)| stats(&replicas.process, group))).await.into_iter().sum();
        replicas.process.pressure.set_row_bytes(all.row_bytes);
        replicas.process.disk.set_unflushed_bytes(all.row_bytes.min(log_bytes));
        let used_bytes =
            (replicas.env.resident_bytes)().unwrap_or(all.bytes + replicas.process.scan_memory.held() as u64);
        let shortage = replicas.process.pressure.observe(used_bytes);
        replicas.meta.group.set_memory_shortage(shortage);
        let series_bytes = all.bytes.saturating_sub(all.row_bytes);
        replicas.process.metrics.storage.set_memory(
            series_bytes,
            replicas.process.pressure.limit_bytes,
            shortage.is_some(),
        );
        replicas.process.load.record(replicas.env.clock.wall(), || load_sample(&replicas.process, used_bytes));
        replicas.process.ticker.tick_or_rest(POLL_EVERY).await;
    }
}

fn load_sample(process: &Process, memory_bytes: u64) -> v1::LoadSample {
    let disk = process.disk.report().map(|v1::DiskSpace { free_bytes, total_bytes, .. }| v1::DiskUsage {
        used_bytes: total_bytes.saturating_sub(free_bytes),
        total_bytes,
    });
    v1::LoadSample { memory_bytes, memory_limit_bytes: process.pressure.limit_bytes, disk, ..<_>::default() }
}
