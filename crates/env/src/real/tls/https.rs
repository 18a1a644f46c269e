//! TLS for HTTP/1.1 to servers outside the cluster, such as object stores. Shows no certificate, and checks no role.

use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::ClientConfig;
use tokio_rustls::TlsConnector;

use super::errors::{explain, explain_foreign};
use super::trust::ServerTrust;
use super::{provider, server_name};
use crate::read_filter::{ReadAhead, ReadFilter};
use crate::{Io, TlsError};

/// The client's side of HTTPS handshakes.
#[derive(Clone, Debug)]
pub struct HttpsDialer(Arc<ClientConfig>);

impl HttpsDialer {
    /// Trusts the certificates in `ca_file`, or without one those of the operating system. Waits for the disk.
    pub fn new(ca_file: Option<&Path>) -> Result<Self, TlsError> {
        let provider = provider();
        let servers = Arc::new(ServerTrust::read(ca_file, ca_file.is_none(), &provider)?);
        let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let builder = builder.map_err(|error| explain(&error))?.dangerous();
        let mut config = builder.with_custom_certificate_verifier(servers).with_no_client_auth();
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Self(Arc::new(config)))
    }

    /// Does the handshake with the server at `to`, which is `host:port`. Fails with `InvalidData` if the server does
    /// not speak TLS, or if its certificate is refused.
    pub async fn dial(&self, io: Box<dyn Io>, to: &str) -> io::Result<Box<dyn Io>> {
        let connector = TlsConnector::from(Arc::clone(&self.0));
        let connected = connector.connect(server_name(to)?, ReadAhead::bulk().apply(io)).await;
        Ok(Box::new(connected.map_err(explain_foreign)?))
    }
}
