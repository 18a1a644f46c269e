//! The operator of a secured cluster. Lets a certificate expire and renews it, then revokes tokens while each node in
//! turn is cut off from the others. Routers still reach that node, so the one that they watch keeps answering.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use meridian_client::{BearerToken, Writer, WriterSettings, connect};
use meridian_env::sim::SimTls;
use meridian_env::{Env, TlsPurpose, hash_secret};
use meridian_proto::v1::admin_client::AdminClient;
use meridian_proto::v1::data_client::DataClient;
use meridian_proto::{failure_of, v1};
use meridian_types::{CertificateRole, Code, Failure, SeriesKey, Timestamp, ValueRef};

use super::{EXPIRY, NODES, ROUTERS, after_start};
use crate::checks::{Checked, violation};
use crate::cluster::HostFault;
use crate::scenarios::testbed::{Testbed, must_succeed};

const DATABASE: &str = "secured";
const ROOT: &str = "root";
/// Time within which a revoked token must stop, and within which new certificates are taken into use.
const PROMISE: Duration = Duration::from_secs(10);

/// One run.
pub(super) struct SecuredRun<'a> {
    bed: &'a Testbed,
    /// For routers, without a certificate.
    client: Env,
    /// For nodes, with an admin certificate.
    admin: Env,
    expiring: &'static str,
    /// Rows that were sent, each with a time of its own, and those that were acknowledged.
    sent: Cell<i64>,
    stored: Cell<u64>,
}

impl<'a> SecuredRun<'a> {
    pub(super) fn new(bed: &'a Testbed, expiring: &'static str) -> Self {
        let env = bed.operator.env();
        let [client, admin] = [(None, CertificateRole::Router), (Some(CertificateRole::Admin), CertificateRole::Node)]
            .map(|(own, server)| {
                let tls = SimTls::new(Arc::clone(&env.clock), own, Timestamp::END);
                env.with_tls(Arc::new(tls), TlsPurpose::Client(server))
            });
        Self { bed, client, admin, expiring, sent: Cell::new(0), stored: Cell::new(0) }
    }

    pub(super) async fn play(self) -> Checked {
        self.renew(ROUTERS[1]).await;
        self.initialize().await?;
        self.expire_and_renew().await?;
        for node in NODES {
            self.revoke_without(node).await?;
        }
        self.refuse_first_request().await?;
        self.count().await
    }

    async fn renew(&self, host: &'static str) {
        self.bed.act(move |machines| machines.certificate(host).replace(Timestamp::END)).await;
    }

    async fn initialize(&self) -> Checked {
        let cluster = Some(v1::InitClusterRequest { nodes: 3, shards: 2, replication: 3, if_absent: true });
        let init = v1::InitWithTokenRequest { cluster, admin_token_hash: hash(ROOT).into() };
        let node = AdminClient::new(connect(&self.admin, "n1:7172"));
        self.bed.retry("init", async || node.clone().init_with_token(init.clone()).await.map_err(sent)).await?;
        let create = v1::CreateDatabaseRequest { name: DATABASE.into(), if_absent: true, ..Default::default() };
        let router = AdminClient::with_interceptor(connect(&self.client, "r1:7171"), token(ROOT));
        self.bed
            .retry("db create", async || router.clone().create_database(create.clone()).await.map_err(sent))
            .await?;
        Ok(())
    }

    /// The second router's certificate was renewed in time. That of a node is not, and the others go on without it.
    async fn expire_and_renew(&self) -> Checked {
        let mut writers = ROUTERS.map(|router| self.writer(router, ROOT));
        while self.client.clock.wall() < after_start(EXPIRY + 2 * PROMISE) {
            for writer in &mut writers {
                must_succeed("a write around the expiry", self.write(writer).await)?;
            }
            self.client.clock.sleep(Duration::from_secs(1)).await;
        }
        let down = self.bed.retry("cluster status", async || self.unreachable_nodes().await).await?;
        if down != [self.expiring] {
            return Err(violation(format!(
                "the certificate of {} has expired, and {down:?} are unreachable",
                self.expiring
            )));
        }
        self.renew(self.expiring).await;
        self.client.clock.sleep(2 * PROMISE).await;
        match self.bed.retry("cluster status", async || self.unreachable_nodes().await).await? {
            down if down.is_empty() => Ok(()),
            down => Err(violation(format!("all certificates are valid, and {down:?} are unreachable"))),
        }
    }

    /// Returns the regions of the nodes that do not answer, which are the names of their hosts.
    async fn unreachable_nodes(&self) -> Result<Vec<String>, Failure> {
        let mut router = AdminClient::with_interceptor(connect(&self.client, "r2:7171"), token(ROOT));
        let nodes = router.cluster_status(v1::ClusterStatusRequest {}).await.map_err(sent)?.into_inner().nodes;
        Ok(nodes.into_iter().filter(|state| !state.reachable).filter_map(|state| Some(state.node?.region)).collect())
    }

    /// Creates a token and revokes it at the first router. The second one is told of neither by its client.
    async fn revoke_without(&self, isolated: &str) -> Checked {
        let name = format!("agent-{isolated}");
        let roles = Some(v1::Roles { write: vec![DATABASE.into()], ..Default::default() });
        let create = v1::CreateTokenRequest { name: name.clone(), hash: hash(&name).into(), roles, lifetime: 0 };
        let router = AdminClient::with_interceptor(connect(&self.client, "r1:7171"), token(ROOT));
        self.bed
            .retry("token create", async || router.clone().create_token(create.clone()).await.map_err(sent))
            .await?;
        let mut open = self.writer("r2", &name);
        must_succeed("the first write with a new token", self.write(&mut open).await)?;

        let isolation = HostFault::Pause(isolated.into(), NODES.map(String::from).into());
        isolation.set(self.bed, true).await;
        self.client.clock.sleep(Duration::from_millis(self.client.rng.below(5_000))).await;
        let revoke = async || match router.clone().revoke_token(v1::RevokeTokenRequest { name: name.clone() }).await {
            Err(status) if sent(status.clone()).code != Code::NoToken => Err(sent(status)),
            _ => Ok(()),
        };
        self.bed.retry("token revoke", revoke).await?;
        self.client.clock.sleep(PROMISE).await;
        for (stream, writer) in [("a new", &mut self.writer("r2", &name)), ("an open", &mut open)] {
            match self.write(writer).await {
                Err(failure) if failure.code == Code::Unauthenticated => {}
                other => {
                    return Err(violation(format!(
                        "{stream} stream of a revoked token has {other:?} without {isolated}"
                    )));
                }
            }
        }
        must_succeed("a valid token", self.write(&mut self.writer("r2", ROOT)).await)?;
        isolation.set(self.bed, false).await;
        self.client.clock.sleep(Duration::from_secs(5)).await;
        Ok(())
    }

    /// Restarts a router, whose first request then has a token that nobody knows.
    async fn refuse_first_request(&self) -> Checked {
        HostFault::PowerLoss(vec![ROUTERS[0].into()]).last_ms(self.bed, 10..100).await;
        let refusal = self.bed.retry("a write with an unknown token", async || {
            match self.write(&mut self.writer(ROUTERS[0], "unknown")).await {
                Err(failure) if failure.code == Code::Unauthenticated => Ok(()),
                Err(failure) => Err(failure),
                Ok(()) => Err(Failure::new(Code::Internal, "it was stored")),
            }
        });
        refusal.await
    }

    /// Checks that the acknowledged rows are stored, and none of those that were refused.
    async fn count(&self) -> Checked {
        let request = v1::CountRequest {
            database: DATABASE.into(),
            measurement: "m".into(),
            range: Some(meridian_types::TimeRange::ALL.into()),
            ..Default::default()
        };
        let router = DataClient::with_interceptor(connect(&self.client, "r1:7171"), token(ROOT));
        let counted =
            self.bed.retry("count", async || router.clone().count(request.clone()).await.map_err(sent)).await?;
        match (counted.into_inner().rows, self.stored.get()) {
            (rows, stored) if rows == stored => Ok(()),
            (rows, stored) => Err(violation(format!("{stored} rows were acknowledged, and {rows} are stored"))),
        }
    }

    fn writer(&self, router: &str, secret: &str) -> Writer {
        let channel = connect(&self.client, &format!("{router}:7171"));
        Writer::open_with_token(&self.client, channel, token(secret), DATABASE, WriterSettings::default())
    }

    async fn write(&self, writer: &mut Writer) -> Result<(), Failure> {
        let number = self.sent.replace(self.sent.get() + 1);
        let key = SeriesKey::from_tags(&mut [("host", &*(number % 8).to_string())]).expect("a name and a value");
        writer.push("m", &key, after_start(Duration::ZERO).saturating_add(number), &[("v", ValueRef::I64(1))]).await?;
        let report = writer.flush().await?;
        report.refused.into_iter().chain(report.unknown).next().map_or(Ok(()), |rows| Err(rows.failure))?;
        self.stored.set(self.stored.get() + 1);
        Ok(())
    }
}

fn token(secret: &str) -> BearerToken {
    BearerToken::new(secret).expect("one word")
}

fn hash(secret: &str) -> Vec<u8> {
    hash_secret(secret.as_bytes()).0.to_vec()
}

fn sent(status: tonic::Status) -> Failure {
    failure_of(&status, true)
}
