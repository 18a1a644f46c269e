//! The connection to a Meridian cluster, as source or as target.

use meridian_client::{BearerToken, TlsSettings, connect_any, with_tls};
use meridian_env::Env;
use meridian_types::Failure;
use tonic::transport::Channel;

use crate::section::Section;

/// Routers and credentials. Parts that are not given come from the command line.
#[derive(Clone, Default, Debug)]
pub(crate) struct ClusterSettings {
    /// gRPC addresses of routers.
    pub(crate) servers: Vec<String>,
    pub(crate) tls: Option<TlsSettings>,
    pub(crate) token: Option<BearerToken>,
}

impl ClusterSettings {
    /// Reads the keys `server`, `tls`, `ca_cert`, `certs`, `token_file` and `token_env`.
    pub(crate) fn read(section: &mut Section<'_>) -> Self {
        let servers = section.parsed("server", addresses).unwrap_or_default();
        let switch = section.optional::<bool>("tls");
        let (ca_cert, certs) = (section.path("ca_cert"), section.path("certs"));
        let tls = TlsSettings { ca_cert, certs, system_cas: switch == Some(true), to_nodes: false };
        if switch == Some(false) && tls != TlsSettings::default() {
            section.refuse("tls", "it is false, but ca_cert or certs asks for TLS");
        }
        let token = section.secret("token").and_then(|secret| {
            let key = if section.has("token_file") { "token_file" } else { "token_env" };
            BearerToken::new(secret.expose()).map_err(|failure| section.refuse(key, failure)).ok()
        });
        Self { servers, tls: (switch.is_some() || tls != TlsSettings::default()).then_some(tls), token }
    }

    /// Fills the parts that are not given from `defaults`.
    pub(crate) fn or(self, defaults: &Self) -> Self {
        Self {
            servers: if self.servers.is_empty() { defaults.servers.clone() } else { self.servers },
            tls: self.tls.or_else(|| defaults.tls.clone()),
            token: self.token.or_else(|| defaults.token.clone()),
        }
    }

    /// Makes a channel, which connects when it is used and again after each failure, and the token for its calls.
    pub(crate) async fn open(&self, env: &Env) -> Result<(Channel, BearerToken), Failure> {
        let env = match self.tls.clone().filter(|tls| *tls != TlsSettings::default()) {
            Some(tls) => with_tls(env, tls).await?,
            None => env.clone(),
        };
        Ok((connect_any(&env, &self.servers), self.token.clone().unwrap_or_default()))
    }
}

/// Parses addresses with commas between them.
pub(crate) fn addresses(list: &str) -> Result<Vec<String>, String> {
    let addresses: Vec<String> = list.split(',').map(|address| address.trim().to_owned()).collect();
    match addresses.iter().all(|address| is_address(address)) {
        true => Ok(addresses),
        false => Err(format!("{list:?} is not HOST:PORT: leave out http://, and name a router's gRPC port, as 7171")),
    }
}

/// True for `HOST:PORT`.
pub(crate) fn is_address(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| {
        let is_bracketed = host.starts_with('[') && host.ends_with(']');
        let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c) || is_bracketed && "[:]".contains(c);
        !host.is_empty() && host.chars().all(is_legal) && port.parse::<u16>().is_ok_and(|port| port > 0)
    })
}
