//! Simulated TLS: each side sends its role and its expiry, which takes the round trip of a handshake. Nothing is
//! encrypted, because rustls draws from the operating system and would not replay.

use std::io;
use std::sync::Arc;

use futures::future::BoxFuture;
use meridian_types::{CertificateRole, Timestamp};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::gate::TLS_HANDSHAKE;
use crate::{Clock, Handshake, Io, PeerCertificate, Port, Tls, TlsError};

const ROLES: [Option<CertificateRole>; 4] =
    [None, Some(CertificateRole::Node), Some(CertificateRole::Router), Some(CertificateRole::Admin)];

/// The certificate of a simulated process. Clones share it.
#[derive(Clone, Debug)]
pub struct SimTls {
    clock: Arc<dyn Clock>,
    /// `None` for a client without a certificate.
    role: Option<CertificateRole>,
    /// Expiry of the certificate in use, and of the one that the next reload finds.
    expiry: Arc<Mutex<[Timestamp; 2]>>,
}

impl SimTls {
    /// Makes a certificate for the host of this clock.
    pub fn new(clock: Arc<dyn Clock>, role: Option<CertificateRole>, expiry: Timestamp) -> Self {
        Self { clock, role, expiry: Arc::new(Mutex::new([expiry; 2])) }
    }

    /// Replaces the certificate in the host's files.
    pub fn replace(&self, expiry: Timestamp) {
        self.expiry.lock()[1] = expiry;
    }

    async fn send_hello(&self, io: &mut Box<dyn Io>) -> io::Result<()> {
        let role = ROLES.iter().position(|role| *role == self.role).unwrap_or_default() as u8;
        let expiry = self.expiry.lock()[0].nanos().to_le_bytes();
        io.write_all(&[&[TLS_HANDSHAKE, role][..], &expiry].concat()).await
    }

    async fn read_hello(&self, io: &mut Box<dyn Io>, is_server: bool) -> io::Result<Option<PeerCertificate>> {
        if io.read_u8().await? != TLS_HANDSHAKE {
            return Err(TlsError::NotSpoken.into());
        }
        let role = ROLES.get(usize::from(io.read_u8().await?)).copied().flatten();
        let chain = vec![io.read_i64_le().await?.to_le_bytes().to_vec()];
        let certificate = role.map(|known| PeerCertificate { role, name: known.name().into(), chain, is_server });
        certificate.iter().try_for_each(|certificate| self.verify(certificate))?;
        Ok(certificate)
    }
}

impl Tls for SimTls {
    fn dial(&self, mut io: Box<dyn Io>, _: &str) -> BoxFuture<'static, io::Result<Handshake>> {
        let tls = self.clone();
        Box::pin(async move {
            tls.send_hello(&mut io).await?;
            Ok(Handshake { certificate: tls.read_hello(&mut io, true).await?, io })
        })
    }

    fn accept(&self, mut io: Box<dyn Io>, _: Port) -> BoxFuture<'static, io::Result<Handshake>> {
        let tls = self.clone();
        Box::pin(async move {
            let certificate = tls.read_hello(&mut io, false).await?;
            tls.send_hello(&mut io).await?;
            Ok(Handshake { certificate, io })
        })
    }

    fn verify(&self, certificate: &PeerCertificate) -> Result<(), TlsError> {
        match certificate.chain.concat().try_into().map(i64::from_le_bytes) {
            Ok(expiry) if self.clock.wall().nanos() < expiry => Ok(()),
            _ => Err(TlsError::Refused("the certificate has expired".into())),
        }
    }

    fn reload(&self) {
        let mut expiry = self.expiry.lock();
        expiry[0] = expiry[1];
    }

    fn expiry(&self) -> Option<Timestamp> {
        Some(self.expiry.lock()[0])
    }
}
