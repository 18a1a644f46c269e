//! Clients without a certificate. Each gets a token, writes and opens a feed with it, and loses it. All other clients
//! show an admin certificate.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use meridian_client::{BearerToken, ChangeReader, Writer, WriterSettings, connect_any};
use meridian_env::sim::SimTls;
use meridian_env::{Env, Instant, TlsPurpose, deadline, hash_secret};
use meridian_proto::v1;
use meridian_trial::ClientOutcome;
use meridian_trial::call::call;
use meridian_types::{CertificateRole, Code, Failure, Timestamp};

use crate::checks::{Checked, violation};
use crate::scenarios::pods::{DATABASE, PodRow};
use crate::scenarios::resize::ResizeClients;
use crate::scenarios::testbed::{PATIENCE, Testbed, must_succeed};

const TOKEN_WRITE: &str = "write with a new token";
const REFUSAL: &str = "revoked token refused";
pub(super) const REQUIRED: [&str; 2] = [TOKEN_WRITE, REFUSAL];
/// Time within which a revoked token must stop, in a cluster without faults.
const REVOCATION_MAX: Duration = Duration::from_secs(10);

pub(super) struct TokenHolders<'a> {
    bed: &'a Testbed,
    clients: &'a ResizeClients<'a>,
    /// Has TLS, and no certificate.
    env: Env,
    /// Streams that were opened with tokens which are revoked by now.
    revoked: RefCell<Vec<(Writer, ChangeReader)>>,
}

impl<'a> TokenHolders<'a> {
    /// Turns authentication on.
    pub(super) async fn enforce(clients: &'a ResizeClients<'a>) -> Checked<Self> {
        let bed = clients.bed;
        let tls = SimTls::new(Arc::clone(&bed.env.clock), None, Timestamp::END);
        let env = bed.operator.env().with_tls(Arc::new(tls), TlsPurpose::Client(CertificateRole::Router));
        let holders = Self { bed, clients, env, revoked: RefCell::default() };
        holders.create("root", v1::Roles { admin: true, ..Default::default() }).await?;
        let enable = v1::SetAuthenticationRequest { enabled: true, ..Default::default() };
        bed.retry("auth enable", async || {
            call(&bed.env, clients.cluster.admin().set_authentication(enable.clone())).await
        })
        .await?;
        Ok(holders)
    }

    /// A new token must work at once, whatever faults there are.
    pub(super) async fn use_and_revoke(&self, number: u64) -> Checked {
        let Self { bed, clients, .. } = *self;
        let name = format!("agent-{number}");
        let databases = vec![DATABASE.to_owned()];
        self.create(&name, v1::Roles { read: databases.clone(), write: databases, ..Default::default() }).await?;
        let token = must_succeed("a token", BearerToken::new(&name))?;
        let order = bed.pick(&[[0, 1], [1, 0]]);
        let channel = connect_any(&self.env, order.map(|router| format!("{}:7171", clients.cluster.routers[router])));
        let mut writer =
            Writer::open_with_token(&self.env, channel.clone(), token.clone(), DATABASE, WriterSettings::default());
        let request = v1::ChangesRequest { database: DATABASE.into(), ..Default::default() };
        let mut reader = ChangeReader::open_with_token(&self.env, channel, token, request).with_patience(PATIENCE);
        must_succeed("a feed with a new token", reader.next().await)?;
        let rows = clients.draw_rows(&[clients.now()]);
        clients.model.borrow_mut().begin_write(&rows);
        must_succeed("a write with a new token", write(&mut writer, &rows).await)?;
        rows.iter().for_each(|row| clients.model.borrow_mut().end_write(*row, ClientOutcome::Acked));
        bed.count(TOKEN_WRITE);

        let request = v1::RevokeTokenRequest { name };
        let revoking = bed.retry("token revoke", async || {
            let revoked = call(&bed.env, clients.cluster.admin().revoke_token(request.clone())).await;
            revoked.map(drop).or_else(|failure| if failure.code == Code::NoToken { Ok(()) } else { Err(failure) })
        });
        revoking.await?;
        self.revoked.borrow_mut().push((writer, reader));
        Ok(())
    }

    /// Checks that all streams of revoked tokens end. The model does not learn of their rows, so none may show later.
    pub(super) async fn check_refusals(&self, healthy_since: Instant) -> Checked {
        let Self { bed, clients, .. } = *self;
        for (mut writer, mut reader) in self.revoked.take() {
            bed.env.clock.sleep_until(healthy_since + REVOCATION_MAX).await;
            let written = write(&mut writer, &clients.draw_rows(&[clients.now()])).await;
            let read = deadline(&*bed.env.clock, bed.env.clock.now() + PATIENCE, read_to_end(&mut reader)).await;
            for outcome in [written, read.unwrap_or(Ok(()))] {
                if !outcome.as_ref().is_err_and(|failure| failure.code == Code::Unauthenticated) {
                    return Err(violation(format!("a stream of a revoked token has {outcome:?}")));
                }
            }
            bed.count(REFUSAL);
        }
        Ok(())
    }

    /// Creates a token whose secret is its name.
    async fn create(&self, name: &str, roles: v1::Roles) -> Checked {
        let hash = hash_secret(name.as_bytes()).0.to_vec().into();
        let request = v1::CreateTokenRequest { name: name.into(), hash, roles: Some(roles), lifetime: 0 };
        let (env, cluster) = (&self.bed.env, self.clients.cluster);
        self.bed.retry("token create", async || call(env, cluster.admin().create_token(request.clone())).await).await?;
        Ok(())
    }
}

async fn write(writer: &mut Writer, rows: &[PodRow]) -> Result<(), Failure> {
    for row in rows {
        row.push(writer).await?;
    }
    let report = writer.flush().await?;
    report.refused.into_iter().chain(report.unknown).next().map_or(Ok(()), |rows| Err(rows.failure))
}

async fn read_to_end(reader: &mut ChangeReader) -> Result<(), Failure> {
    while reader.next().await?.is_some() {}
    Ok(())
}
