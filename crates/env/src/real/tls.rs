//! TLS by rustls, with certificates from files.

mod errors; // causes in the words of operators
mod folder; // reads and checks a folder of certificates
mod https; // dials servers outside the cluster
mod issue; // makes CAs and certificates
mod trust; // verifies the certificates of servers

use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use meridian_types::{CertificateRole, Timestamp};
use parking_lot::Mutex;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::{CipherSuite, ClientConfig, ServerConfig};
use tokio::io::ReadBuf;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use self::errors::{explain, explain_io};
use self::folder::{CertificateFolder, FolderUse, Validity};
use self::trust::ServerTrust;
use crate::read_filter::{ReadAhead, ReadFilter};
use crate::{Handshake, Io, PeerCertificate, Port, Tls, TlsError};

pub use self::https::HttpsDialer;
pub use self::issue::{CertificateAuthority, KeyedCertificate, certificate_host};

/// Protocols that a port offers in the handshake, which fails for a client that asks only for others.
const GRPC_PROTOCOLS: &[&str] = &["h2"];
/// `h2` is for Flight. It comes last, so that clients which also speak HTTP/1.1 go on using that.
const HTTP_PROTOCOLS: &[&str] = &["http/1.1", "http/1.0", "h2"];
const POSTGRES_PROTOCOLS: &[&str] = &["postgresql"];

/// Files from which a process takes its certificates and CAs.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct TlsFiles {
    /// Folder with `ca.crt`, `tls.crt` and `tls.key`: the process's own certificate, and the CAs of its cluster.
    pub certs: Option<PathBuf>,
    /// Role that the certificate in `certs` must have.
    pub role: Option<CertificateRole>,
    /// Addresses, as `host:port`, whose hosts that certificate must name.
    pub addresses: Vec<String>,
    /// Folder with the `tls.crt` and `tls.key` that a router shows its clients.
    pub public_certs: Option<PathBuf>,
    /// File with further CAs for servers.
    pub ca_cert: Option<PathBuf>,
    /// True if the CAs of the operating system count for servers, too.
    pub system_cas: bool,
}

/// Reads and checks the files. Waits for the disk.
pub fn tls(files: TlsFiles) -> Result<Arc<dyn Tls>, TlsError> {
    let provider = provider();
    let cluster_use = FolderUse::Cluster { role: files.role, addresses: files.addresses };
    let own = files.certs.map(|dir| CertificateFolder::open(dir, cluster_use, &provider)).transpose()?;
    let public =
        files.public_certs.map(|dir| CertificateFolder::open(dir, FolderUse::Public, &provider)).transpose()?;
    let other_cas = ServerTrust::read(files.ca_cert.as_deref(), files.system_cas, &provider)?;
    let folders = Folders { own, public, other_cas };
    let configs = Mutex::new(Arc::new(folders.configs(&provider)?));
    Ok(Arc::new(RustlsFiles { provider, folders: Mutex::new(folders), configs }))
}

fn provider() -> Arc<CryptoProvider> {
    #[expect(deprecated, reason = "ring has no post-quantum key exchange, but builds with a C compiler alone")]
    let mut provider = ring::default_provider();
    // AES-128 takes a fifth less time than AES-256, which rustls prefers.
    provider.cipher_suites.sort_by_key(|suite| suite.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
    Arc::new(provider)
}

#[derive(Debug)]
struct RustlsFiles {
    provider: Arc<CryptoProvider>,
    folders: Mutex<Folders>,
    configs: Mutex<Arc<RustlsConfigs>>,
}

#[derive(Debug)]
struct Folders {
    own: Option<CertificateFolder>,
    public: Option<CertificateFolder>,
    other_cas: ServerTrust,
}

/// All that follows from one state of the files.
#[derive(Debug)]
struct RustlsConfigs {
    client: Arc<ClientConfig>,
    servers: Arc<ServerTrust>,
    /// `None` for a process without a certificate.
    server: Option<ServerConfigs>,
    /// That of the certificate which expires first.
    validity: Option<Validity>,
}

#[derive(Debug)]
struct ServerConfigs {
    callers: Arc<dyn ClientCertVerifier>,
    node: Arc<ServerConfig>,
    router_grpc: Arc<ServerConfig>,
    router_http: Arc<ServerConfig>,
    router_postgres: Arc<ServerConfig>,
}

impl Folders {
    fn configs(&self, provider: &Arc<CryptoProvider>) -> Result<RustlsConfigs, TlsError> {
        let mut servers = self.other_cas.clone();
        if let Some(own) = &self.own {
            servers.add(&own.content.ca_certificates);
        }
        let servers = Arc::new(servers);
        let client = ClientConfig::builder_with_provider(Arc::clone(provider)).with_safe_default_protocol_versions();
        let client = client.map_err(|error| explain(&error))?.dangerous();
        let client = client.with_custom_certificate_verifier(Arc::<ServerTrust>::clone(&servers));
        let mut client = match &self.own {
            Some(own) => {
                client.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&own.content.key))))
            }
            None => client.with_no_client_auth(),
        };
        client.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        client.resumption = rustls::client::Resumption::disabled();
        Ok(RustlsConfigs {
            client: Arc::new(client),
            servers,
            server: self.own.as_ref().map(|own| self.server_configs(own, provider)).transpose()?,
            validity: self.own.iter().chain(&self.public).map(|folder| folder.content.validity).min(),
        })
    }

    fn server_configs(
        &self,
        own: &CertificateFolder,
        provider: &Arc<CryptoProvider>,
    ) -> Result<ServerConfigs, TlsError> {
        let callers = folder::caller_verifier(&own.content.cas, provider)?;
        let public = self.public.as_ref().unwrap_or(own);
        Ok(ServerConfigs {
            node: server_config(own, Arc::clone(&callers), GRPC_PROTOCOLS, provider)?,
            router_grpc: server_config(public, Arc::clone(&callers), GRPC_PROTOCOLS, provider)?,
            // A browser would ask its user for a certificate.
            router_http: server_config(public, WebPkiClientVerifier::no_client_auth(), HTTP_PROTOCOLS, provider)?,
            router_postgres: server_config(
                public,
                WebPkiClientVerifier::no_client_auth(),
                POSTGRES_PROTOCOLS,
                provider,
            )?,
            callers,
        })
    }
}

fn server_config(
    shown: &CertificateFolder,
    callers: Arc<dyn ClientCertVerifier>,
    protocols: &[&str],
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<ServerConfig>, TlsError> {
    let builder = ServerConfig::builder_with_provider(Arc::clone(provider)).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| explain(&error))?.with_client_cert_verifier(callers);
    let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&shown.content.key))));
    config.alpn_protocols = protocols.iter().map(|&protocol| protocol.into()).collect();
    // A resumed session would skip the check of certificates.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

impl RustlsFiles {
    fn configs(&self) -> Arc<RustlsConfigs> {
        Arc::clone(&self.configs.lock())
    }
}

impl Tls for RustlsFiles {
    fn dial(&self, io: Box<dyn Io>, to: &str) -> BoxFuture<'static, io::Result<Handshake>> {
        let connector = TlsConnector::from(Arc::clone(&self.configs().client));
        let name = server_name(to);
        Box::pin(async move {
            let stream = connector.connect(name?, ReadAhead::bulk().apply(io)).await.map_err(explain_io)?;
            let certificate = stream.get_ref().1.peer_certificates().map(|chain| described(chain, true));
            Ok(Handshake { io: ExplainedErrors.apply(Box::new(stream)), certificate })
        })
    }

    fn accept(&self, io: Box<dyn Io>, port: Port) -> BoxFuture<'static, io::Result<Handshake>> {
        let config = self.configs().server.as_ref().map(|server| match port {
            Port::RouterHttp | Port::NodeHttp => Arc::clone(&server.router_http),
            Port::RouterGrpc => Arc::clone(&server.router_grpc),
            Port::RouterPostgres => Arc::clone(&server.router_postgres),
            Port::NodeData | Port::NodeRaft => Arc::clone(&server.node),
        });
        Box::pin(async move {
            let acceptor =
                TlsAcceptor::from(config.ok_or_else(|| io::Error::other("this process has no certificate"))?);
            let stream = acceptor.accept(ReadAhead::bulk().apply(io)).await.map_err(explain_io)?;
            let certificate = stream.get_ref().1.peer_certificates().map(|chain| described(chain, false));
            Ok(Handshake { io: ExplainedErrors.apply(Box::new(stream)), certificate })
        })
    }

    fn verify(&self, certificate: &PeerCertificate) -> Result<(), TlsError> {
        let configs = self.configs();
        let chain: Vec<CertificateDer<'_>> = certificate.chain.iter().map(|der| der.as_slice().into()).collect();
        let verified = match configs.server.as_ref().filter(|_| !certificate.is_server) {
            Some(server) => folder::verify_caller(&chain, &*server.callers),
            None => configs.servers.verify_chain(&chain),
        };
        verified.map_err(|error| explain(&error))
    }

    fn reload(&self) {
        let mut folders = self.folders.lock();
        let Folders { own, public, .. } = &mut *folders;
        if own.iter_mut().chain(public).map(|folder| usize::from(folder.reload(&self.provider))).sum::<usize>() == 0 {
            return;
        }
        match folders.configs(&self.provider) {
            Ok(configs) => *self.configs.lock() = Arc::new(configs),
            Err(why) => tracing::error!(%why, "the new certificates cannot be used"),
        }
    }

    fn expiry(&self) -> Option<Timestamp> {
        self.configs().validity.map(|validity| validity.expiry)
    }

    fn lifetime(&self) -> Option<Duration> {
        self.configs().validity.map(|validity| validity.lifetime)
    }
}

/// Returns the name that a certificate must have for the address `host:port`.
fn server_name(address: &str) -> Result<ServerName<'static>, TlsError> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    ServerName::try_from(host.to_owned())
        .map_err(|_| TlsError::Refused(format!("no certificate can name {host:?}: use a host name or an IP address")))
}

fn described(chain: &[CertificateDer<'_>], is_server: bool) -> PeerCertificate {
    let (common_name, serial) = chain.first().and_then(|der| folder::names(der)).unwrap_or_default();
    PeerCertificate {
        role: CertificateRole::named(&common_name),
        name: format!("{common_name} {serial}"),
        chain: chain.iter().map(|der| der.to_vec()).collect(),
        is_server,
    }
}

/// Gives the errors of an open connection their causes.
#[derive(Debug)]
struct ExplainedErrors;

impl ReadFilter for ExplainedErrors {
    fn poll_read(&mut self, io: Pin<&mut dyn Io>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match io.poll_read(cx, buf) {
            // Many clients close without a notice. HTTP has lengths of its own, so it notices a message that is cut.
            Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
            read => read.map_err(explain_io),
        }
    }
}
