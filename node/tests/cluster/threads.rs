//! Work that runs side by side, and work that must not wait for other work.

use std::sync::Arc;
use std::time::Duration;

use meridian_env::{Class, Env, deadline, real};
use meridian_query::{Across, Aggregate, Grid, MatchOp, Matcher, Plan, SeriesFunction, StepPlan, StepQuery};
use meridian_types::{FieldType, TimeRange};

use crate::held_work::HeldWork;
use crate::nodes::{PATIENCE, Running, anywhere, config, init, start, until, until_metric};
use crate::table::TestTable;

/// One node with three shards, which flushes at once.
struct SingleNode {
    env: Env,
    work: Arc<HeldWork>,
    node: Running,
    table: TestTable,
    _dir: tempfile::TempDir,
}

impl SingleNode {
    async fn start(threads: usize, held: &'static [Class]) -> Self {
        let (env, work) = HeldWork::wrap(real::env_with_threads(threads).expect("the real world"), held);
        let dir = tempfile::tempdir().expect("a directory");
        let mut config = config(dir.path(), anywhere(), "r1", &[]);
        config.storage.flush_after = Duration::ZERO;
        config.storage.scan_memory_bytes = 2 << 20;
        // A node runs one flush at a time if its disk has less room than twice the log. That must not depend on the
        // free space of the machine.
        config.log.bytes_max = 16 << 20;
        let node = start(&env, config).await;
        init(&env, &node.at.data, 1, 3).await.expect("the cluster begins");
        let table = TestTable::create(&env, &node, "db").await;
        Self { env, work, node, table, _dir: dir }
    }

    /// Writes a row to a shard. Waits until it is in a file, or until so many jobs are held back.
    async fn flush_row(&self, shard: usize, time: i64, held: usize) {
        self.table.write(shard, 0..1, time..time + 1).await.expect("stored");
        let id = self.table.shards[shard].0;
        until(&self.env, &self.node.at.data, |status| {
            *self.work.held.borrow() >= held
                || status.groups.iter().any(|state| state.group == id && state.unflushed_bytes == 0)
        })
        .await;
    }

    /// Flushes a shard until its compaction is the job with this number that is held back.
    async fn begin_compaction(&self, shard: usize, held: usize) {
        for time in (0..100).take_while(|_| *self.work.held.borrow() < held) {
            self.flush_row(shard, time, held).await;
        }
        assert_eq!(*self.work.held.borrow(), held);
    }

    async fn stop(self) {
        self.work.classes.send_replace(&[]);
        self.node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shards_flush_side_by_side() {
    let single = SingleNode::start(8, &[Class::EarlyFlush]).await;
    for shard in 0..3 {
        single.table.write(shard, 0..1, 0..1).await.expect("stored");
    }
    let clock = &*single.env.clock;
    let mut held = single.work.held.subscribe();
    assert!(deadline(clock, clock.now() + PATIENCE, held.wait_for(|held| *held == 3)).await.is_ok());
    single.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_flushes_while_queries_and_the_compactions_of_others_are_stuck() {
    let single = SingleNode::start(4, &[Class::Compact, Class::Scan, Class::LongScan]).await;
    for shard in 0..2 {
        single.begin_compaction(shard, shard + 1).await;
        single.table.write(shard, 0..1, 0..1).await.expect("stored");
    }
    for time in 0..3 {
        single.flush_row(2, time, usize::MAX).await;
    }
    assert_eq!(*single.work.held.borrow(), 2, "nothing has asked for a thread of the queries");
    single.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_pattern_waits_for_a_thread_does_not_count_as_silent() {
    let single = SingleNode::start(2, &[Class::Scan]).await;
    single.table.write(0, 0..3, 0..1).await.expect("stored");
    let plan = Plan::builder("m", TimeRange::ALL).fields([("v".to_owned(), FieldType::F64)]);
    let plan = plan.matchers([Matcher::new("host", MatchOp::Re, "h[01]+").expect("valid")]).build().expect("valid");
    let release = async {
        let clock = &*single.env.clock;
        clock.sleep_until(clock.now() + Duration::from_secs(2)).await;
        single.work.classes.send_replace(&[]);
    };
    let (rows, ()) = tokio::join!(single.table.read(&plan), release);
    assert_eq!((rows.len(), *single.work.held.borrow()), (2, 1), "the call is not repeated");
    single.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_split_scan_has_the_same_answer() {
    let whole = SingleNode::start(1, &[]).await;
    let split = SingleNode::start(3, &[]).await;
    for single in [&whole, &split] {
        single.table.write(0, 0..100, 0..2_100).await.expect("stored");
    }
    let all = Plan::builder("m", TimeRange::ALL).fields([("v".to_owned(), FieldType::F64)]);
    let by_host = all.clone().group_by(["host".to_owned()]);
    let plans = [
        all.clone().aggregates(Aggregate::ALL),
        by_host.clone().aggregates(Aggregate::ALL),
        by_host.group_limit(Some(600)).limit(Some(5_000)),
        all.descending(true).limit(Some(80_000)),
    ];
    for (plan, splits) in plans.into_iter().zip(1..) {
        let plan = plan.build().expect("valid");
        let expected = whole.table.read(&plan).await;
        assert!(!expected.is_empty() && split.table.read(&plan).await == expected, "{plan:?}");
        until_metric(&split.env, &split.node, "scans_split_total", |count| count == splits).await;
    }
    for (across, splits) in [None, Some(Across::Sum), Some(Across::Top(3))].into_iter().zip(5..) {
        let plan = rates(across);
        let expected = whole.table.read_steps(&plan).await;
        assert!(!expected.is_empty() && split.table.read_steps(&plan).await == expected, "{across:?}");
        until_metric(&split.env, &split.node, "scans_split_total", |count| count == splits).await;
    }
    until_metric(&whole.env, &whole.node, "scans_split_total", |count| count == 0).await;
    until_metric(&split.env, &split.node, "scan_memory_bytes", |held| held == 0).await;
    whole.stop().await;
    split.stop().await;
}

/// Returns the plan for rates over the first 2,100 nanoseconds.
fn rates(across: Option<Across>) -> Arc<StepPlan> {
    let grid = Grid { first: 100, every: 100, count: 21, reach: 150 };
    let source = Plan::builder("m", grid.range()).fields([("v".to_owned(), FieldType::F64)]);
    let query = StepQuery {
        sources: vec![Arc::new(source.build().expect("valid"))],
        grid,
        function: SeriesFunction::Rate,
        ahead: 0.0,
        across,
        group_by: Vec::new(),
        without: false,
        by_source: false,
        order: Vec::new(),
        epochs: Vec::new(),
    };
    Arc::new(StepPlan::new(query).expect("valid"))
}
