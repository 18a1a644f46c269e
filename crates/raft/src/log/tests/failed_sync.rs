//! A failed sync ends the log. The next process must not rely on the bytes that it left in the page cache.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_failed_sync_ends_it_all() {
    let host = host(8);
    let log = open(&host.env_inline()).await;
    let group = log.group(G1.0, G1.1);
    append(&group, vec![entry(0, "good")]).await.expect("appended");
    host.disk().set_faults(Faults { fail_next_sync: true, ..Faults::default() });
    let halt = append(&group, vec![entry(1, "bad")]).await.expect_err("the sync failed");
    assert!(halt.reason.starts_with("writing /n1/log/00000000000000000001.seg at byte 1536: "), "{halt}");
    assert_eq!(log.failed().await, halt);
    assert_eq!(append(&group, vec![entry(2, "never")]).await, Err(halt.clone()));
    assert_eq!(group.save_vote(Bytes::new()).await, Err(halt.clone()));
    assert_eq!(group.read(0, 1, 0).await, Err(halt));
    log.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_failed_sync_of_the_next_segment_is_a_halt_before_that_segment_is_needed() {
    let host = host(38);
    let env = host.env();
    let log = Log::open(&env, &dir(), LogSettings { segment_bytes: 256 << 10, ..small() }).await.expect("opened");
    let group = log.group(G1.0, G1.1);
    rest(&env).await;
    // This much of the current segment lets the preparation of the next one go on to its sync.
    append(&group, vec![entry(0, &"x".repeat(100 << 10))]).await.expect("appended");
    host.disk().set_faults(Faults { fail_next_sync: true, ..Faults::default() });
    rest(&env).await;
    assert!(!host.disk().faults().fail_next_sync, "the sync has failed");

    let halt = append(&group, vec![entry(1, "fits")]).await.expect_err("the log has failed");
    assert!(halt.reason.contains("preparing"), "{halt}");
    assert_eq!(log.failed().await.reason, halt.reason);
}

/// Appends entries until the sync after `syncs` others fails, whichever that is. Starts the log again with the power
/// on, and cuts the power then.
async fn fail_restart_and_crash(seed: u64, syncs: u64) {
    let (host, context) = (host(seed), format!("seed {seed}, after {syncs} syncs"));
    let meter = Meter::new(i64::MAX);
    *meter.failing_sync.lock() = Some((syncs, host.disk().clone()));
    let log = open(&meter.on(host.env())).await;
    let (group, mut acked) = (log.group(G1.0, G1.1), 0);
    while append(&group, vec![entry(acked, &"x".repeat(700))]).await.is_ok() {
        acked += 1;
    }
    host.kill();

    let log = open(&host.env()).await;
    let group = log.group(G1.0, G1.1);
    group.save_vote(Bytes::from_static(b"after the restart")).await.expect("saved");
    let trusted = content(&log).await;
    assert!(trusted[&G1].next >= acked, "{context}");
    host.crash();

    let log = Log::open(&host.env(), &dir(), small()).await.unwrap_or_else(|halt| panic!("{context}: {halt}"));
    assert_eq!(content(&log).await, trusted, "{context}");
}

#[tokio::test(start_paused = true)]
async fn what_a_start_finds_after_a_failed_sync_survives_a_power_cut() {
    for syncs in 0..12 {
        for seed in 0..10 {
            fail_restart_and_crash(seed, syncs).await;
        }
    }
}
