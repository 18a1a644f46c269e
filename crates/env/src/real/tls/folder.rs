//! A folder with `ca.crt`, `tls.crt` and `tls.key`. It is checked as a peer would check it, so that a mistake is named
//! where it was made. No error quotes a file, which may hold a key.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use meridian_types::{CertificateRole, Timestamp};
use rustls::client::verify_server_name;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, RootCertStore};
use x509_parser::certificate::X509Certificate;

use super::errors::{KEY_KINDS, explain, from_seconds};
use super::trust::ServerTrust;
use crate::TlsError;
use crate::real::read_text;

const CA: &str = "ca.crt";
const CERTIFICATE: &str = "tls.crt";
const KEY: &str = "tls.key";

/// Purpose of a folder's certificate.
#[derive(Debug)]
pub(super) enum FolderUse {
    /// It is shown inside the cluster. It must have the role, and be valid for the hosts of the addresses.
    Cluster { role: Option<CertificateRole>, addresses: Vec<String> },
    /// It is shown to clients, who know its CA. The folder needs no `ca.crt`.
    Public,
}

/// A folder, and its last valid content.
#[derive(Debug)]
pub(super) struct CertificateFolder {
    dir: PathBuf,
    purpose: FolderUse,
    pub(super) content: FolderContent,
    /// The last error of a reload, which is logged only once.
    error: Option<TlsError>,
}

#[derive(Debug)]
pub(super) struct FolderContent {
    pub(super) key: Arc<CertifiedKey>,
    pub(super) cas: RootCertStore,
    pub(super) ca_certificates: Vec<CertificateDer<'static>>,
    /// That of the certificate which expires first in the chain, up to its CA.
    pub(super) validity: Validity,
}

/// The dates of a certificate. Ordered by expiry.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(super) struct Validity {
    pub(super) expiry: Timestamp,
    pub(super) lifetime: Duration,
}

impl Validity {
    fn of(certificate: &X509Certificate<'_>) -> Self {
        let [start, end] =
            [certificate.validity().not_before, certificate.validity().not_after].map(|at| at.timestamp());
        Self { expiry: from_seconds(end), lifetime: Duration::from_secs(end.abs_diff(start)) }
    }
}

impl CertificateFolder {
    pub(super) fn open(dir: PathBuf, purpose: FolderUse, provider: &Arc<CryptoProvider>) -> Result<Self, TlsError> {
        Ok(Self { content: read(&dir, &purpose, provider)?, dir, purpose, error: None })
    }

    /// Reads the folder again. Returns true if it has another valid content.
    pub(super) fn reload(&mut self, provider: &Arc<CryptoProvider>) -> bool {
        let content = match read(&self.dir, &self.purpose, provider) {
            Ok(content) => content,
            Err(why) => {
                if self.error.as_ref() != Some(&why) {
                    tracing::error!(%why, "the certificates are not reloaded, and the previous ones stay in use");
                }
                self.error = Some(why);
                return false;
            }
        };
        let old = std::mem::replace(&mut self.content, content);
        let FolderContent { key, cas, ca_certificates, validity: Validity { expiry, .. } } = &self.content;
        let has_changed = old.key.cert != key.cert || old.ca_certificates != *ca_certificates;
        if self.error.take().is_some() || has_changed {
            tracing::info!(dir = %self.dir.display(), cas = cas.len(), %expiry, "the certificates are reloaded");
        }
        has_changed
    }
}

fn read(dir: &Path, purpose: &FolderUse, provider: &Arc<CryptoProvider>) -> Result<FolderContent, TlsError> {
    let certificate_path = dir.join(CERTIFICATE);
    let chain = read_certificates(&certificate_path)?;
    let ca_certificates = match purpose {
        FolderUse::Cluster { .. } => read_certificates(&dir.join(CA))?,
        FolderUse::Public => Vec::new(),
    };
    let cas = root_store(&dir.join(CA), &ca_certificates)?;
    let checked = match purpose {
        FolderUse::Cluster { role, addresses } => {
            check_member(&chain, (&cas, &ca_certificates), (*role, addresses), provider)
        }
        FolderUse::Public => check_dates(&chain[0], UnixTime::now()).map_err(|error| explain(&error)),
    };
    checked.map_err(|why| in_file(&certificate_path, why))?;
    let validity = chain_validity(&chain, &ca_certificates);
    Ok(FolderContent { key: Arc::new(read_key(&dir.join(KEY), chain, provider)?), cas, ca_certificates, validity })
}

fn check_member(
    chain: &[CertificateDer<'_>],
    (cas, ca_certificates): (&RootCertStore, &[CertificateDer<'static>]),
    (role, addresses): (Option<CertificateRole>, &[String]),
    provider: &Arc<CryptoProvider>,
) -> Result<(), TlsError> {
    let (common_name, _) = names(&chain[0]).unwrap_or_default();
    let found = CertificateRole::named(&common_name);
    if found.is_none() || role.is_some_and(|role| found != Some(role)) {
        let wanted = role.unwrap_or(CertificateRole::Admin).name();
        return Err(TlsError::Refused(format!(
            "the certificate has the role (common name) {common_name:?}, not {wanted}: use one from `meridian cert \
             create {wanted}`"
        )));
    }
    verify_caller(chain, &*caller_verifier(cas, provider)?).map_err(|error| explain(&error))?;
    if role.is_some() {
        let mut servers = ServerTrust::empty(provider);
        servers.add(ca_certificates);
        servers.verify_chain(chain).map_err(|error| explain(&error))?;
    }
    let parsed = ParsedCertificate::try_from(&chain[0]).map_err(|error| explain(&error))?;
    for address in addresses {
        verify_server_name(&parsed, &super::server_name(address)?).map_err(|error| explain(&error))?;
    }
    Ok(())
}

pub(super) fn check_dates(der: &[u8], time: UnixTime) -> Result<(), rustls::Error> {
    let parsed = parse(der).ok_or(CertificateError::BadEncoding)?;
    let [not_before, not_after] = [parsed.validity().not_before, parsed.validity().not_after]
        .map(|at| UnixTime::since_unix_epoch(Duration::from_secs(at.timestamp().max(0).unsigned_abs())));
    let error = match time {
        _ if time < not_before => CertificateError::NotValidYetContext { time, not_before },
        _ if time > not_after => CertificateError::ExpiredContext { time, not_after },
        _ => return Ok(()),
    };
    Err(error.into())
}

/// Returns the check of callers' certificates. A caller may show none.
pub(super) fn caller_verifier(
    cas: &RootCertStore,
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    let builder = WebPkiClientVerifier::builder_with_provider(Arc::new(cas.clone()), Arc::clone(provider));
    builder.allow_unauthenticated().build().map_err(|error| TlsError::Refused(error.to_string()))
}

pub(super) fn verify_caller(
    chain: &[CertificateDer<'_>],
    callers: &dyn ClientCertVerifier,
) -> Result<(), rustls::Error> {
    let (certificate, intermediates) = chain.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;
    callers.verify_client_cert(certificate, intermediates, UnixTime::now()).map(drop)
}

pub(super) fn root_store(path: &Path, certificates: &[CertificateDer<'_>]) -> Result<RootCertStore, TlsError> {
    let mut cas = RootCertStore::empty();
    certificates.iter().try_for_each(|der| cas.add(der.clone())).map_err(|error| in_file(path, explain(&error)))?;
    Ok(cas)
}

fn chain_validity(chain: &[CertificateDer<'_>], cas: &[CertificateDer<'_>]) -> Validity {
    let chain: Vec<_> = chain.iter().filter_map(|der| parse(der)).collect();
    let issuers = cas.iter().filter_map(|der| parse(der));
    let issuers = issuers.filter(|ca| chain.last().is_some_and(|last| last.issuer().as_raw() == ca.subject().as_raw()));
    // A CA may be there twice, because it was renewed.
    let ca = issuers.map(|ca| Validity::of(&ca)).max();
    chain.iter().map(Validity::of).chain(ca).min().unwrap_or_default()
}

/// Returns the common name of a certificate, and its serial number in hexadecimal digits.
pub(super) fn names(der: &[u8]) -> Option<(String, String)> {
    let parsed = parse(der)?;
    let common_name = parsed.subject().iter_common_name().next().and_then(|name| name.as_str().ok());
    Some((common_name.unwrap_or_default().to_owned(), parsed.raw_serial_as_string().replace(':', "")))
}

pub(super) fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    x509_parser::parse_x509_certificate(der).ok().map(|(_, certificate)| certificate)
}

/// Returns the certificates of a file, of which there is at least one.
pub(super) fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let certificates: Vec<CertificateDer<'static>> = read_pem(path, "certificate")?;
    match certificates.iter().position(|der| parse(der).is_none()) {
        Some(at) => Err(in_file(path, format!("certificate {} is truncated or corrupt: copy the file again", at + 1))),
        None => Ok(certificates),
    }
}

fn read_key(
    path: &Path,
    chain: Vec<CertificateDer<'static>>,
    provider: &CryptoProvider,
) -> Result<CertifiedKey, TlsError> {
    let key: PrivateKeyDer<'static> = read_pem(path, "private key without a passphrase")?.swap_remove(0);
    CertifiedKey::from_der(chain, key, provider).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => {
            in_file(path, format!("the key does not match the certificate in {CERTIFICATE}: copy both files together"))
        }
        _ => in_file(path, format!("the key is corrupt, or of another kind than {KEY_KINDS}")),
    })
}

/// Returns the sections of one kind, of which there is at least one.
pub(super) fn read_pem<T: PemObject>(path: &Path, kind: &str) -> Result<Vec<T>, TlsError> {
    let text = read_text(path).map_err(|error| TlsError::Refused(error.to_string()))?;
    // Text that was pasted from YAML is indented.
    let lines: Vec<&str> = text.split(['\r', '\n']).map(str::trim).filter(|line| !line.is_empty()).collect();
    let is_cut =
        lines.last().is_some_and(|last| last.starts_with('-') && !(last.len() > 10 && last.ends_with("-----")));
    let why = match T::pem_slice_iter(lines.join("\n").as_bytes()).collect::<Result<Vec<T>, _>>() {
        Ok(sections) if !sections.is_empty() && !is_cut => return Ok(sections),
        Ok(_) if lines.is_empty() => "the file is empty".to_owned(),
        Ok(_) if !is_cut => format!("the file has no {kind} in PEM"),
        Ok(_) | Err(pem::Error::MissingSectionEnd { .. }) => "the PEM is truncated: copy the file again".to_owned(),
        Err(_) => "the PEM is truncated or corrupt: copy the file again".to_owned(),
    };
    Err(in_file(path, why))
}

pub(super) fn in_file(path: &Path, why: impl std::fmt::Display) -> TlsError {
    TlsError::Refused(format!("{}: {why}", path.display()))
}
