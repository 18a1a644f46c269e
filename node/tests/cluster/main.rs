//! Nodes over TCP on loopback, in one process. They form a cluster, keep acknowledged writes over a restart, and come
//! back only under their own identity.

mod damage;
mod deposed;
mod held_work;
mod joining;
mod lagging;
mod memory;
mod nodes;
mod outages;
mod reads;
mod streams;
mod table;
mod threads;

use std::path::Path;
use std::time::Duration;

use meridian_client::{Cluster, Deletion, Proposal, Session, Written};
use meridian_env::{Context, Env, real};
use meridian_frame::FrameBuilder;
use meridian_node::{InspectError, Part};
use meridian_proto::v1;
use meridian_query::{Plan, Selection};
use meridian_types::{Code, FieldType, NodeId, SeriesKey, TimeRange, Timestamp, ValueRef};

use crate::nodes::{config, start, three};

fn context(env: &Env) -> Context {
    Context::own(env.clock.now() + Duration::from_secs(30))
}

async fn write(env: &Env, cluster: &Cluster) {
    let request = v1::CreateDatabaseRequest { name: "db".into(), if_absent: true, ..Default::default() };
    let database = cluster.create_database(&context(env), request).await.expect("the database is made");
    let known = cluster.map();
    assert_eq!(known.databases["db"].id.0, database.id, "it is known once it is made");
    let database = &known.databases["db"];
    let field = ("m".to_owned(), "v".to_owned(), FieldType::I64);
    let conflicts = cluster.register_fields(&context(env), database.id, vec![field]).await.expect("registered");
    assert!(conflicts.is_empty());
    let session = Session::begin(env);
    for i in 0..20_i64 {
        let key = SeriesKey::from_tags(&mut [("host", &format!("h{}", i % 5))]).expect("a key");
        let time = Timestamp::new(i).expect("in range");
        let mut frame = FrameBuilder::new();
        frame.push("m", &key, time, &[("v", ValueRef::I64(i))]).expect("a row");
        let pending = session.request();
        let proposal = Proposal {
            shard: database.shard_of("m", &key, time).expect("an owner"),
            database: database.id,
            request: pending.id,
            pending_from: pending.pending_from(),
            frame: frame.finish(),
        };
        let first = cluster.propose(&context(env), proposal.clone()).await.expect("stored");
        assert_eq!(first.points, 1);
        let again = cluster.propose(&context(env), proposal).await.expect("answered again");
        let without_numbers = Written { series: Vec::new(), ..first };
        assert_eq!(without_numbers, again, "the same request is applied once and answered alike");
    }
}

/// Every shard applies a delete once, however often it is sent, and refuses another delete with the same request id.
async fn delete(env: &Env, cluster: &Cluster) {
    let map = cluster.map();
    let range = |end| TimeRange::new(Timestamp::MIN, Timestamp::new(end).expect("in range")).expect("not empty");
    let bytes = |end| Selection::builder(range(end)).build().expect("valid").encode().into();
    let session = Session::begin(env);
    let pending = session.request();
    for shard in map.databases["db"].shards_in(TimeRange::ALL) {
        let (request, pending_from) = (pending.id, pending.pending_from());
        let ask = async |selection| {
            let database = map.databases["db"].id;
            cluster.delete(&context(env), Deletion { shard, database, request, pending_from, selection }).await
        };
        let first = ask(bytes(5)).await.expect("deleted");
        assert_eq!(first.shard, shard);
        assert_eq!(ask(bytes(5)).await, Ok(first), "the same request is applied once and answered alike");
        assert_eq!(ask(bytes(6)).await.expect_err("another request").code, Code::RequestIdReused);
        assert_eq!(ask("poison".into()).await.expect_err("no selection").code, Code::WrongVersion);
    }
}

/// Combined answers of all shards: a misspelt tag is not known, and deleted rows are not counted.
async fn ask_of_tags(env: &Env, cluster: &Cluster) {
    let database = cluster.map().databases["db"].id;
    let names = ["host", "hots"].map(str::to_owned).into();
    let tags = cluster.tags(&context(env), database, Some("m"), &names).await.expect("the shards answer");
    assert!(tags.has_series && tags.known.iter().eq(["host"]) && tags.some.iter().eq(["host"]), "{tags:?}");
    let matcher = |op: v1::MatchOp, value: &str| v1::Matcher { tag: "host".into(), op: op.into(), value: value.into() };
    let matchers = [matcher(v1::MatchOp::NotEq, "h1"), matcher(v1::MatchOp::Re, "x.*")];
    let counted = async |matchers, range| {
        cluster.count(&context(env), database, ("m", matchers), range).await.expect("the shards count")
    };
    let of_four = v1::CountReply { rows: 12, series: 4, first: Some(5), last: Some(19), ..Default::default() };
    assert_eq!(counted(&matchers[..1], Some(TimeRange::ALL)).await, of_four);
    assert_eq!(counted(&matchers, None).await, v1::CountReply { unfulfilled: vec![1], ..Default::default() });
}

async fn count(env: &Env, cluster: &Cluster) -> usize {
    let map = cluster.refresh(&context(env)).await.expect("a fresh map");
    let database = map.databases["db"].id;
    let fields = [("v".to_owned(), FieldType::I64)];
    let plan = Plan::builder("m", TimeRange::ALL).fields(fields).build().expect("a plan");
    let mut rows = 0;
    let shards = map.databases["db"].shards_in(TimeRange::ALL);
    let scans = cluster.scan(&context(env), &shards, database, &plan.encode().into()).await;
    for mut scan in scans.expect("the shards answer") {
        let mut merge = meridian_query::Merge::new(plan.clone(), 1);
        while let Some(batch) = scan.next().await.expect("a batch") {
            merge.push(0, batch);
            rows += merge.take().expect("well-formed").len();
        }
    }
    rows
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_acknowledged_is_there_after_a_restart() {
    let env = real::env().expect("the real world");
    let dir = tempfile::tempdir().expect("a directory");
    let nodes = three(&env, dir.path()).await;
    let at: Vec<_> = nodes.iter().map(|node| node.at.clone()).collect();
    let seeds = || at.iter().map(|at| at.data.clone()).collect();
    let cluster = Cluster::connect(&env, seeds());
    write(&env, &cluster).await;
    assert_eq!(count(&env, &cluster).await, 20);
    delete(&env, &cluster).await;
    assert_eq!(count(&env, &cluster).await, 15, "five rows are gone");
    ask_of_tags(&env, &cluster).await;
    drop(cluster);
    for node in nodes {
        node.stop().await;
    }

    let mut nodes = Vec::new();
    for (n, at) in (1..).zip(&at) {
        // The nodes get no `--join`, because they know each other.
        let config = config(&dir.path().join(n.to_string()), at.clone(), &format!("r{n}"), &[]);
        nodes.push(start(&env, config).await);
    }
    let cluster = Cluster::connect(&env, seeds());
    assert_eq!(count(&env, &cluster).await, 15, "and stay gone");
    hand_over(&env, &cluster).await;
    assert_eq!(count(&env, &cluster).await, 15, "under the new leader too");
    drop_and_make_again(&env, &cluster).await;
    refuse_a_huge_name(&env, &cluster).await;
    inspect_one(&env, dir.path(), true);
    for node in nodes {
        node.stop().await;
    }
    inspect_one(&env, dir.path(), false);
}

/// A node's directory cannot be inspected while the node runs. Afterwards the report shows what the node knew.
fn inspect_one(env: &Env, dir: &Path, runs: bool) {
    let found = meridian_node::inspect(env, &dir.join("2"), &dir.join("scratch"), false);
    if runs {
        return assert!(matches!(found, Err(InspectError::InUse { .. })));
    }
    let report = found.expect("it is stopped");
    let Part::Read(catalogue) = &report.catalogue else { panic!("{report:?}") };
    assert_eq!((catalogue.nodes.len(), catalogue.shards.len(), catalogue.databases.len()), (3, 2, 1), "{catalogue:?}");
    assert_eq!((&*catalogue.databases[0].name, catalogue.fields), ("db", 0), "it was made anew");
    let Part::Read(usage) = &report.usage else { panic!("{report:?}") };
    assert!(usage.iter().any(|entry| entry.path == "log" && entry.bytes > 0), "{usage:?}");
}

/// Leadership of a shard moves to the named node, once. A node without a replica is refused.
async fn hand_over(env: &Env, cluster: &Cluster) {
    let map = cluster.map();
    let shard = map.databases["db"].shards_in(TimeRange::ALL)[0];
    let takes_over = async |to: NodeId| {
        let first = cluster.transfer_leader(&context(env), shard, to).await.expect("it takes over");
        let again = cluster.transfer_leader(&context(env), shard, to).await.expect("it leads");
        let status = cluster.node_status(&context(env), to).await.expect("it answers");
        let leads = status.groups.iter().any(|group| group.group == shard.0 && group.role == "leader");
        leads && !again.changed && again.term >= first.term
    };
    for to in map.nodes.keys() {
        // After its start, the preferred node takes the shard back once, at any moment.
        assert!(takes_over(*to).await || takes_over(*to).await, "{to} does not stay the leader");
    }
    let nowhere = cluster.transfer_leader(&context(env), shard, NodeId(9)).await;
    assert_eq!(nowhere.expect_err("it has no replica").code, Code::NoGroup);
}

/// After a drop, the old id of a database gives an error and not an empty answer. Its name is free for a new database.
async fn drop_and_make_again(env: &Env, cluster: &Cluster) {
    let map = cluster.map();
    let (old, shard) = (map.databases["db"].id, map.databases["db"].shards_in(TimeRange::ALL)[0]);
    cluster.drop_database(&context(env), "db").await.expect("dropped on every shard");
    let fields = [("v".to_owned(), FieldType::I64)];
    let plan = Plan::builder("m", TimeRange::ALL).fields(fields).build().expect("a plan");
    let answer = cluster.scan(&context(env), &[shard], old, &plan.encode().into()).await;
    assert_eq!(answer.expect_err("the shard has forgotten it").code, Code::NoDatabase);
    let request = v1::CreateDatabaseRequest { name: "db".into(), ..Default::default() };
    let new = cluster.create_database(&context(env), request).await.expect("the name is free");
    assert_ne!(new.id, old.0, "ids are never reused");
}

/// Every node would keep it in its log, and an entry that is too large for a message could never be replicated.
async fn refuse_a_huge_name(env: &Env, cluster: &Cluster) {
    let request = v1::CreateDatabaseRequest { name: "x".repeat(2 << 20), ..Default::default() };
    let refused = cluster.create_database(&context(env), request).await.expect_err("nobody needs such a name");
    assert_eq!(refused.code, Code::OverLimit, "{}", refused.code);
    assert!(refused.message.len() < 500, "the name is not repeated");
}
