//! A database with the measurement `m`, its tag `host` and its float field `v`.

use std::ops::Range;
use std::sync::Arc;

use meridian_client::{Cluster, Proposal, Session};
use meridian_env::Env;
use meridian_frame::FrameBuilder;
use meridian_proto::v1;
use meridian_query::{Merge, Plan, Row, StepBatch, StepMerge, StepPlan, StepSeries};
use meridian_types::{DatabaseId, Failure, FieldType, SeriesKey, ShardId, TimeRange, Timestamp, ValueRef};

use crate::context;
use crate::nodes::{Running, until};

pub(crate) struct TestTable {
    env: Env,
    pub(crate) cluster: Cluster,
    database: DatabaseId,
    pub(crate) shards: Vec<ShardId>,
}

impl TestTable {
    /// Creates the database, once the cluster of this node is formed.
    pub(crate) async fn create(env: &Env, node: &Running, name: &str) -> Self {
        until(env, &node.at.data, |status| status.formation.as_ref().is_some_and(|formation| formation.formed)).await;
        let cluster = Cluster::connect(env, vec![node.at.data.clone()]);
        let request = v1::CreateDatabaseRequest { name: name.into(), ..Default::default() };
        let database = DatabaseId(cluster.create_database(&context(env), request).await.expect("created").id);
        let field = ("m".to_owned(), "v".to_owned(), FieldType::F64);
        cluster.register_fields(&context(env), database, vec![field]).await.expect("registered");
        let shards = cluster.map().databases[name].shards_in(TimeRange::ALL);
        Self { env: env.clone(), cluster, database, shards }
    }

    /// Writes one frame to the shard at this position, with a row for each host and time.
    pub(crate) async fn write(&self, shard: usize, hosts: Range<i64>, times: Range<i64>) -> Result<(), Failure> {
        let mut frame = FrameBuilder::new();
        for host in hosts {
            let key = SeriesKey::from_tags(&mut [("host", &format!("h{host}"))]).expect("a key");
            for time in times.clone() {
                let value = ValueRef::F64(((host * 31 + time) % 997) as f64 / 10.0);
                frame.push("m", &key, Timestamp::new(time).expect("in range"), &[("v", value)]).expect("a row");
            }
        }
        let session = Session::begin(&self.env);
        let pending = session.request();
        let proposal = Proposal {
            shard: self.shards[shard],
            database: self.database,
            request: pending.id,
            pending_from: pending.pending_from(),
            frame: frame.finish(),
        };
        self.cluster.propose(&context(&self.env), proposal).await.map(drop)
    }

    /// Reads the first shard.
    pub(crate) async fn read(&self, plan: &Plan) -> Vec<Row> {
        let scans =
            self.cluster.scan(&context(&self.env), &self.shards[..1], self.database, &plan.encode().into()).await;
        let mut scan = scans.expect("the shard answers").remove(0);
        let mut merge = Merge::new(plan.clone(), 1);
        let mut rows = Vec::new();
        while let Some(batch) = scan.next().await.expect("a batch") {
            merge.push(0, batch);
            rows.extend(merge.take().expect("in order"));
        }
        rows
    }

    /// Runs a plan with steps on the first shard.
    pub(crate) async fn read_steps(&self, plan: &Arc<StepPlan>) -> Vec<StepSeries> {
        let scans =
            self.cluster.scan(&context(&self.env), &self.shards[..1], self.database, &plan.encode().into()).await;
        let mut scan = scans.expect("the shard answers").remove(0);
        let mut merge = StepMerge::new(Arc::clone(plan), 1);
        while let Some(batch) = scan.next().await.expect("a batch") {
            merge.push(0, StepBatch::decode(plan, &batch).expect("a valid batch"));
        }
        merge.finish_input(0);
        let mut series = Vec::new();
        while !merge.done() {
            series.extend(merge.take().expect("in order"));
        }
        series
    }
}
