//! TLS and tokens for programs that use this client.

use std::path::PathBuf;

use meridian_env::real::{self, TlsFiles};
use meridian_env::{Class, Env, Secret, TlsPurpose, run};
use meridian_types::{CertificateRole, Code, Failure};
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::{Request, Status};

/// The CAs that a client trusts, and the certificate that it shows.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct TlsSettings {
    /// PEM file with CAs.
    pub ca_cert: Option<PathBuf>,
    /// Folder with `ca.crt`, `tls.crt` and `tls.key`, as `meridian cert create` writes it.
    pub certs: Option<PathBuf>,
    /// True to trust the CAs of the operating system as well. Without any file, they are trusted anyway.
    pub system_cas: bool,
    /// True if the servers are storage nodes, as for [`crate::Cluster`], and not routers.
    pub to_nodes: bool,
}

/// Returns an environment whose connections have TLS: pass it to [`crate::connect`]. The files of `certs` are read
/// again every 10 seconds, by a task of the current runtime.
pub async fn with_tls(env: &Env, settings: TlsSettings) -> Result<Env, Failure> {
    let TlsSettings { ca_cert, certs, system_cas, to_nodes } = settings;
    let system_cas = system_cas || ca_cert.is_none() && certs.is_none();
    let files = TlsFiles { certs, ca_cert, system_cas, ..TlsFiles::default() };
    let tls = run(&*env.work, Class::Scan, move || real::tls(files)).await;
    let tls = tls.map_err(|error| Failure::new(Code::Tls, error.to_string()))?;
    Ok(env.with_tls(tls, TlsPurpose::Client(if to_nodes { CertificateRole::Node } else { CertificateRole::Router })))
}

/// Adds a token to each call, as in `DataClient::with_interceptor(channel, token)`. The default adds none.
#[derive(Clone, Default, Debug)]
pub struct BearerToken(Option<AsciiMetadataValue>);

impl BearerToken {
    /// Takes the secret of a token. Blanks and line ends around it are left out.
    pub fn new(secret: &str) -> Result<Self, Failure> {
        let secret = Secret::parse(secret).map_err(|error| Failure::new(Code::BadRequest, error.to_string()))?;
        let mut value: AsciiMetadataValue =
            format!("Bearer {}", secret.expose()).parse().expect("a secret is visible ASCII");
        // This keeps it out of `Debug`.
        value.set_sensitive(true);
        Ok(Self(Some(value)))
    }
}

impl Interceptor for BearerToken {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(value) = &self.0 {
            request.metadata_mut().insert("authorization", value.clone());
        }
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_sent_and_never_printed() {
        let mut token = BearerToken::new("hunter2\n").expect("one word");
        assert!(!format!("{token:?}").contains("hunter2"));
        let request = token.call(Request::new(())).expect("it refuses nothing");
        assert_eq!(request.metadata().get("authorization").expect("added"), "Bearer hunter2");
    }
}
