//! The network of a trial against a cluster with TLS. A client of the product dials either routers or nodes, and a
//! trial dials both.

use std::io;
use std::sync::Arc;

use futures::future::BoxFuture;
use meridian_env::{Conn, Env, Listener, Net, Tls, TlsEndpoint, TlsPurpose};
use meridian_types::CertificateRole;

/// Returns an environment that shows routers and nodes the same certificate. An address is that of a node if it ends
/// with one of `node_endings`. Needs a runtime.
pub fn with_certificate(env: &Env, tls: Arc<dyn Tls>, node_endings: Vec<String>) -> Env {
    let [routers, nodes] = [CertificateRole::Router, CertificateRole::Node]
        .map(|role| env.with_tls(Arc::clone(&tls), TlsPurpose::Client(role)).net);
    Env { net: Arc::new(AdminNet { routers, nodes, node_endings }), ..env.clone() }
}

#[derive(Debug)]
struct AdminNet {
    routers: Arc<dyn Net>,
    nodes: Arc<dyn Net>,
    node_endings: Vec<String>,
}

impl Net for AdminNet {
    fn listen(&self, at: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
        self.routers.listen(at)
    }

    fn connect(&self, to: &str) -> BoxFuture<'static, io::Result<Conn>> {
        let is_node = self.node_endings.iter().any(|ending| to.ends_with(ending));
        if is_node { &self.nodes } else { &self.routers }.connect(to)
    }

    fn connect_plain(&self, to: &str) -> BoxFuture<'static, io::Result<Conn>> {
        self.routers.connect_plain(to)
    }

    fn tls(&self) -> Option<&TlsEndpoint> {
        self.routers.tls()
    }

    fn resolve(&self, to: &str) -> BoxFuture<'static, io::Result<()>> {
        self.routers.resolve(to)
    }
}
