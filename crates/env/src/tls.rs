//! TLS behind [`Net`], whatever does the handshakes: checks the role of a server, falls back to plaintext during a
//! migration, reloads certificates, and closes connections whose certificate is no longer accepted.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::task::AtomicWaker;
use meridian_types::{CertificateRole, Timestamp};
use parking_lot::Mutex;
use tokio::io::ReadBuf;
use tokio::sync::watch;

use crate::read_filter::ReadFilter;
use crate::{Class, Clock, Conn, Env, Identity, Instant, Io, Listener, Net, Port, Work};

/// Time between two reloads of the files, and between two checks of the open connections.
const RELOAD_EVERY: Duration = Duration::from_secs(10);
/// Time between two warnings about one address.
const WARN_EVERY: Duration = Duration::from_mins(1);

/// Handshakes with the certificates of one process.
pub trait Tls: Send + Sync + Debug + 'static {
    /// Does the handshake of a caller, and verifies that the server's certificate is one for the host of `to`.
    fn dial(&self, io: Box<dyn Io>, to: &str) -> BoxFuture<'static, io::Result<Handshake>>;

    /// Does the handshake of a server. A caller need not show a certificate.
    fn accept(&self, io: Box<dyn Io>, port: Port) -> BoxFuture<'static, io::Result<Handshake>>;

    /// Verifies the certificate of an open connection once more, by the present time and CAs.
    fn verify(&self, certificate: &PeerCertificate) -> Result<(), TlsError>;

    /// Takes new certificates into use. Logs and ignores invalid ones. Waits for the disk.
    fn reload(&self);

    /// Returns the time at which the first of the process's own certificates expires, or its CA.
    fn expiry(&self) -> Option<Timestamp>;

    /// Returns the time for which the certificate of [`Self::expiry`] was issued, if that is known.
    fn lifetime(&self) -> Option<Duration> {
        None
    }
}

/// Result of a handshake.
#[derive(Debug)]
pub struct Handshake {
    /// The encrypted stream.
    pub io: Box<dyn Io>,
    /// Certificate of the other side.
    pub certificate: Option<PeerCertificate>,
}

/// A verified certificate of the other side of a connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerCertificate {
    /// Role that its common name stands for. `None` for others, such as that of a public host name.
    pub role: Option<CertificateRole>,
    /// Common name and serial number, for the audit log.
    pub name: String,
    /// The certificate and its intermediates, as they were sent.
    pub chain: Vec<Vec<u8>>,
    /// True if this process has dialled.
    pub is_server: bool,
}

/// Reason why there is no TLS connection.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TlsError {
    /// The other side has answered, but not with TLS.
    #[error("it does not speak TLS: start it with --certs, or connect without TLS")]
    NotSpoken,
    /// A file or a certificate is not accepted, by this side or by the other.
    #[error("{0}")]
    Refused(String),
}

impl TlsError {
    /// Returns the cause of an error, if that lies in TLS.
    pub fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }
}

impl From<TlsError> for io::Error {
    fn from(error: TlsError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// The traffic that a server with certificates also allows without TLS.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Plaintext {
    /// Traffic to nodes, accepted and dialled.
    pub cluster: bool,
    /// Requests of clients to routers.
    pub clients: bool,
}

impl Plaintext {
    /// Returns the traffic that the process of `net` allows without TLS: all, if it has no certificates.
    pub fn of(net: &dyn Net) -> Self {
        match net.tls().map(|tls| tls.0.purpose) {
            Some(TlsPurpose::Server(plaintext)) => plaintext,
            Some(TlsPurpose::Client(_)) => Self::default(),
            None => Self { cluster: true, clients: true },
        }
    }
}

/// Kind of process that uses TLS.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TlsPurpose {
    /// A node or a router, which dials nodes.
    Server(Plaintext),
    /// A client of servers with this role.
    Client(CertificateRole),
}

impl Env {
    /// Returns the same environment with TLS on all connections. Reloads in a task, also on request.
    #[must_use]
    pub fn with_tls(&self, tls: Arc<dyn Tls>, purpose: TlsPurpose) -> Self {
        let endpoint = Arc::new(EndpointState {
            plain: Arc::clone(&self.net),
            clock: Arc::clone(&self.clock),
            tls,
            purpose,
            open: Mutex::default(),
            warned: Mutex::default(),
        });
        let (clock, work) = (Arc::clone(&self.clock), Arc::clone(&self.work));
        self.spawn(maintain(Arc::downgrade(&endpoint), clock, work, self.reload_requests.subscribe()));
        Self { net: Arc::new(TlsEndpoint(endpoint)), ..self.clone() }
    }
}

/// The network of a process with TLS. Clones share it.
#[derive(Clone, Debug)]
pub struct TlsEndpoint(Arc<EndpointState>);

#[derive(Debug)]
struct EndpointState {
    plain: Arc<dyn Net>,
    clock: Arc<dyn Clock>,
    tls: Arc<dyn Tls>,
    purpose: TlsPurpose,
    /// Connections whose peer has shown a certificate.
    open: Mutex<Vec<Weak<TrustedPeer>>>,
    /// Time of the last warning about each address.
    warned: Mutex<BTreeMap<Arc<str>, Instant>>,
}

impl Net for TlsEndpoint {
    fn listen(&self, at: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
        self.0.plain.listen(at)
    }

    fn connect(&self, to: &str) -> BoxFuture<'static, io::Result<Conn>> {
        Box::pin(self.clone().dial(to.into()))
    }

    fn connect_plain(&self, to: &str) -> BoxFuture<'static, io::Result<Conn>> {
        self.0.plain.connect(to)
    }

    fn tls(&self) -> Option<&TlsEndpoint> {
        Some(self)
    }

    fn resolve(&self, to: &str) -> BoxFuture<'static, io::Result<()>> {
        self.0.plain.resolve(to)
    }
}

impl TlsEndpoint {
    /// As [`Tls::expiry`].
    pub fn expiry(&self) -> Option<Timestamp> {
        self.0.tls.expiry()
    }

    /// As [`Tls::lifetime`].
    pub fn lifetime(&self) -> Option<Duration> {
        self.0.tls.lifetime()
    }

    pub(crate) async fn accept(&self, conn: Conn, port: Port) -> io::Result<Conn> {
        let (io, peer) = self.secured(self.0.tls.accept(conn.io, port).await?, conn.peer.address);
        Ok(Conn { io, peer, permit: conn.permit })
    }

    /// Falls back only if the server has no TLS. A fallback after a wrong certificate would hide that mistake until
    /// plaintext is turned off.
    async fn dial(self, to: Arc<str>) -> io::Result<Conn> {
        let conn = self.0.plain.connect(&to).await?;
        let error = match self.0.tls.dial(conn.io, &to).await.and_then(|done| self.check_role(done)) {
            Ok(done) => {
                let (io, peer) = self.secured(done, to);
                return Ok(Conn { io, peer, permit: None });
            }
            Err(error) => error,
        };
        match TlsError::of(&error) {
            Some(TlsError::NotSpoken) if Plaintext::of(&self).cluster => self.0.plain.connect(&to).await,
            Some(why) => {
                self.warn(&to, why);
                Err(TlsError::Refused(format!("TLS to {to}: {why}")).into())
            }
            None => Err(io::Error::new(error.kind(), format!("TLS to {to}: {error}"))),
        }
    }

    fn check_role(&self, handshake: Handshake) -> io::Result<Handshake> {
        let wanted = if let TlsPurpose::Client(role) = self.0.purpose { role } else { CertificateRole::Node };
        let found = match handshake.certificate.as_ref().and_then(|certificate| certificate.role) {
            Some(role) if role == wanted => return Ok(handshake),
            // A router may show a public certificate, and so may a proxy before it.
            None if wanted == CertificateRole::Router => return Ok(handshake),
            Some(role) => format!("the role {}", role.name()),
            None => "no role".to_owned(),
        };
        let wanted = wanted.name();
        Err(TlsError::Refused(format!("its certificate has {found}, not {wanted}: name the address of a {wanted}"))
            .into())
    }

    fn secured(&self, handshake: Handshake, address: Arc<str>) -> (Box<dyn Io>, Identity) {
        let certificate = handshake.certificate.map(Arc::new);
        let identity = Identity { address: Arc::clone(&address), is_encrypted: true, certificate: certificate.clone() };
        let Some(certificate) = certificate else { return (handshake.io, identity) };
        let peer = Arc::new(TrustedPeer { address, certificate, refusal: OnceLock::new(), reader: AtomicWaker::new() });
        self.0.open.lock().push(Arc::downgrade(&peer));
        (WhileTrusted { peer, endpoint: self.clone() }.apply(handshake.io), identity)
    }

    /// Logs why a server has no connection to another one. A client reports the error itself.
    fn warn(&self, address: &Arc<str>, why: &TlsError) {
        let now = self.0.clock.now();
        let mut warned = self.0.warned.lock();
        warned.retain(|_, at| now < *at + WARN_EVERY);
        if matches!(self.0.purpose, TlsPurpose::Server(_)) && !warned.contains_key(address) {
            warned.insert(Arc::clone(address), now);
            tracing::warn!(address = &**address, %why, "no TLS connection");
        }
    }
}

/// Reloads the files and checks the open connections, until the endpoint is dropped.
async fn maintain(
    endpoint: Weak<EndpointState>,
    clock: Arc<dyn Clock>,
    work: Arc<dyn Work>,
    mut requests: watch::Receiver<()>,
) {
    loop {
        tokio::select! {
            biased;
            () = clock.sleep(RELOAD_EVERY) => {}
            Ok(()) = requests.changed() => {}
        }
        let Some(endpoint) = endpoint.upgrade() else { return };
        crate::run(&*work, Class::Control, move || {
            endpoint.tls.reload();
            endpoint.open.lock().retain(|peer| peer.strong_count() > 0);
            let open: Vec<_> = endpoint.open.lock().iter().filter_map(Weak::upgrade).collect();
            open.iter().for_each(|peer| peer.verify(&*endpoint.tls));
        })
        .await;
    }
}

/// The other side of an open connection.
#[derive(Debug)]
struct TrustedPeer {
    address: Arc<str>,
    certificate: Arc<PeerCertificate>,
    /// Set once the certificate is no longer accepted.
    refusal: OnceLock<TlsError>,
    reader: AtomicWaker,
}

impl TrustedPeer {
    fn verify(&self, tls: &dyn Tls) {
        if let Err(why) = tls.verify(&self.certificate) {
            tracing::info!(peer = &*self.address, %why, "a connection is closed");
            self.refusal.get_or_init(|| why);
            self.reader.wake();
        }
    }
}

/// Reads from a connection only while the peer's certificate is accepted.
#[derive(Debug)]
struct WhileTrusted {
    peer: Arc<TrustedPeer>,
    endpoint: TlsEndpoint,
}

impl ReadFilter for WhileTrusted {
    fn poll_read(&mut self, io: Pin<&mut dyn Io>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.peer.reader.register(cx.waker());
        if let Some(why) = self.peer.refusal.get() {
            return Poll::Ready(Err(why.clone().into()));
        }
        // In TLS 1.3, a caller learns only after its handshake that the server refuses its certificate.
        io.poll_read(cx, buf).map_err(|error| {
            TlsError::of(&error).inspect(|why| self.endpoint.warn(&self.peer.address, why));
            error
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::Rng;
    use crate::sim::SimHost;

    /// Counts reloads, and has no certificates.
    #[derive(Debug, Default)]
    struct ReloadCounter(AtomicUsize);

    impl Tls for ReloadCounter {
        fn dial(&self, _: Box<dyn Io>, _: &str) -> BoxFuture<'static, io::Result<Handshake>> {
            Box::pin(async { Err(TlsError::NotSpoken.into()) })
        }

        fn accept(&self, io: Box<dyn Io>, _: Port) -> BoxFuture<'static, io::Result<Handshake>> {
            self.dial(io, "")
        }

        fn verify(&self, _: &PeerCertificate) -> Result<(), TlsError> {
            Err(TlsError::NotSpoken)
        }

        fn reload(&self) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }

        fn expiry(&self) -> Option<Timestamp> {
            None
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_reloads_without_waiting_for_the_timer() {
        let (env, tls) = (SimHost::new("n1", &Rng::from_seed(1)).env_inline(), Arc::<ReloadCounter>::default());
        let _secured = env.with_tls(Arc::clone(&tls) as _, TlsPurpose::Server(Plaintext::default()));
        env.reload_requests.send_replace(());
        env.clock.sleep(RELOAD_EVERY / 2).await;
        assert_eq!(tls.0.load(Ordering::Relaxed), 1);
        env.clock.sleep(RELOAD_EVERY).await;
        assert_eq!(tls.0.load(Ordering::Relaxed), 2);
    }
}
