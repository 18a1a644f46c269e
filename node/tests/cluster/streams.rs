//! Scans whose readers stall or leave, and lists of names.

use meridian_client::{Cluster, Proposal, Scan, Session};
use meridian_env::{Env, real};
use meridian_frame::FrameBuilder;
use meridian_proto::v1;
use meridian_query::{MatchOp, Matcher, Merge, Plan, PlanBuilder};
use meridian_types::{Code, Failure, FieldType, SeriesKey, TimeRange, Timestamp, ValueRef};

use crate::context;
use crate::nodes::{Running, anywhere, config, init, start, until, until_metric};

const BUDGET: u64 = 16 << 20;
const HOSTS: i64 = 12;

/// Starts one node with two shards, and writes so many texts of 10 kB for each host.
async fn loaded(env: &Env, dir: &std::path::Path, rows: i64) -> (Running, Cluster) {
    let mut config = config(dir, anywhere(), "r1", &[]);
    config.storage.scan_memory_bytes = BUDGET;
    let node = start(env, config).await;
    init(env, &node.at.data, 1, 2).await.expect("the cluster begins");
    until(env, &node.at.data, |status| status.formation.as_ref().is_some_and(|formation| formation.formed)).await;
    let cluster = Cluster::connect(env, vec![node.at.data.clone()]);
    let request = v1::CreateDatabaseRequest { name: "db".into(), ..Default::default() };
    cluster.create_database(&context(env), request).await.expect("the database is made");
    let map = cluster.map();
    let database = &map.databases["db"];
    let field = ("m".to_owned(), "v".to_owned(), FieldType::Str);
    cluster.register_fields(&context(env), database.id, vec![field]).await.expect("registered");
    let session = Session::begin(env);
    let text = "x".repeat(10_000);
    for host in 0..HOSTS {
        let key = SeriesKey::from_tags(&mut [("host", &format!("h{host:02}"))]).expect("a key");
        let mut frame = FrameBuilder::new();
        for row in 0..rows {
            let time = Timestamp::new(row * HOSTS + host).expect("in range");
            frame.push("m", &key, time, &[("v", ValueRef::Str(&text))]).expect("a row");
        }
        let pending = session.request();
        let proposal = Proposal {
            shard: database.shard_of("m", &key, Timestamp::default()).expect("an owner"),
            database: database.id,
            request: pending.id,
            pending_from: pending.pending_from(),
            frame: frame.finish(),
        };
        cluster.propose(&context(env), proposal).await.expect("stored");
    }
    (node, cluster)
}

fn all_of(measurement: &str) -> PlanBuilder {
    Plan::builder(measurement, TimeRange::ALL).fields([("v".to_owned(), FieldType::Str)])
}

async fn export(env: &Env, cluster: &Cluster) -> Scan {
    let map = cluster.map();
    let database = &map.databases["db"];
    let plan = all_of("m").build().expect("valid").encode().into();
    let scans = cluster.scan(&context(env), &database.shards_in(TimeRange::ALL), database.id, &plan).await;
    let [mut scan] = <[Scan; 1]>::try_from(scans.expect("the shards answer")).expect("one node");
    scan.lift_deadline();
    scan
}

async fn times(mut scan: Scan) -> Vec<i64> {
    let mut merge = Merge::new(all_of("m").build().expect("valid"), 1);
    let mut times = Vec::new();
    while let Some(batch) = scan.next().await.expect("a batch") {
        merge.push(0, batch);
        times.extend(merge.take_batch().expect("in order").times);
    }
    times
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_scans_give_way_and_lose_no_row() {
    let env = real::env().expect("the real world");
    let dir = tempfile::tempdir().expect("a directory");
    let (node, cluster) = loaded(&env, dir.path(), 90).await;
    let mut stalled = Vec::new();
    for _ in 0..8 {
        stalled.push(export(&env, &cluster).await);
    }
    let all = Vec::from_iter(0..90 * HOSTS);
    assert_eq!(times(export(&env, &cluster).await).await, all);
    until_metric(&env, &node, "scan_memory_bytes", |held| 0 < held && held <= BUDGET * 3 / 4).await;
    for scan in stalled.drain(..3) {
        assert_eq!(times(scan).await, all);
    }
    drop(stalled);
    until_metric(&env, &node, "scan_memory_bytes", |held| held == 0).await;
    node.stop().await;
}

fn list(plan: PlanBuilder, of: v1::NamesOf, limit: Option<u64>, same_conditions: bool) -> v1::NameList {
    let plan = plan.build().expect("valid").encode().into();
    v1::NameList { plan, of: of.into(), tag: "host".into(), limit, same_conditions, any: false }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_of_one_call_keep_their_limits_and_conditions() {
    let env = real::env().expect("the real world");
    let dir = tempfile::tempdir().expect("a directory");
    let (node, cluster) = loaded(&env, dir.path(), 1).await;
    let map = cluster.map();
    let database = &map.databases["db"];
    let shards = database.shards_in(TimeRange::ALL);
    let matcher = Matcher::new("host", MatchOp::NotEq, "h00").expect("valid");
    let lists = vec![
        list(all_of("m"), v1::NamesOf::Series, Some(2), false),
        list(all_of("absent").matchers([matcher]), v1::NamesOf::Values, None, false),
        list(all_of("m"), v1::NamesOf::Values, Some(3), true),
        list(all_of("m"), v1::NamesOf::Tags, None, false),
    ];
    let found = cluster.name_lists(&context(&env), &shards, database.id, lists.clone(), &|_| Ok(())).await;
    let found: Vec<_> = found.expect("listed").0.into_iter().map(|names| Vec::from_iter(names).join(" ")).collect();
    assert_eq!(found, [",host=h00 ,host=h01", "", "h01 h02 h03", "host"]);
    let full = Failure::new(Code::OverLimit, "no room");
    let refused = cluster.name_lists(&context(&env), &shards, database.id, lists, &|_| Err(full.clone())).await;
    assert_eq!(refused, Err(full));
    node.stop().await;
}
