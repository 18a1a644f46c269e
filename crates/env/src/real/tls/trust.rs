//! Decides whether a server's certificate is trusted: a trusted CA has signed it, or it is itself among the trusted
//! certificates. webpki knows only the first way, and so refuses what `openssl req -x509` makes.

use std::path::Path;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use super::folder;
use crate::TlsError;

/// The certificates by which a client trusts servers.
#[derive(Clone, Debug)]
pub(super) struct ServerTrust {
    cas: RootCertStore,
    /// The same as `cas`, but whole: a CA in the store has only its name and key.
    certificates: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerTrust {
    /// Trusts the certificates of a file, and those of the operating system. Waits for the disk.
    pub(super) fn read(file: Option<&Path>, system_cas: bool, provider: &CryptoProvider) -> Result<Self, TlsError> {
        let mut trust = Self::empty(provider);
        if let Some(path) = file {
            trust.certificates = folder::read_certificates(path)?;
            trust.cas = folder::root_store(path, &trust.certificates)?;
        }
        if system_cas && trust.add(&rustls_native_certs::load_native_certs().certs) == 0 {
            let text = "this system has no CA certificates: install the package ca-certificates, or use --ca-cert FILE";
            return Err(TlsError::Refused(text.into()));
        }
        Ok(trust)
    }

    pub(super) fn empty(provider: &CryptoProvider) -> Self {
        let algorithms = provider.signature_verification_algorithms;
        Self { cas: RootCertStore::empty(), certificates: Vec::new(), algorithms }
    }

    /// Trusts further certificates. Returns how many of them can be used.
    pub(super) fn add(&mut self, certificates: &[CertificateDer<'static>]) -> usize {
        self.certificates.extend_from_slice(certificates);
        self.cas.add_parsable_certificates(certificates.iter().cloned()).0
    }

    /// Verifies the certificate of a server and its intermediates, apart from its names.
    pub(super) fn verify_chain(&self, chain: &[CertificateDer<'_>]) -> Result<(), Error> {
        let (certificate, intermediates) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        self.verify_at(certificate, intermediates, UnixTime::now())
    }

    fn verify_at(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        if self.contains(certificate) {
            folder::check_dates(certificate, now)?;
            return check_server_usage(certificate);
        }
        verify_server_cert_signed_by_trust_anchor(&parsed, &self.cas, intermediates, now, self.algorithms.all)
    }

    fn contains(&self, certificate: &[u8]) -> bool {
        self.certificates.iter().any(|trusted| **trusted == *certificate)
    }
}

/// The handshake's signatures are verified for each certificate, so a server must have the key of the one it shows.
impl ServerCertVerifier for ServerTrust {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify_at(certificate, intermediates, now)?;
        // Unless it is asked to, openssl names the host only in the common name. Among the certificates that a CA
        // signs, that is a role or a person, and must not count as a host.
        if !(self.contains(certificate) && has_only_common_name(certificate, &name.to_str())) {
            verify_server_name(&certificate.try_into()?, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// A certificate that lists no usages is good for all.
fn check_server_usage(certificate: &[u8]) -> Result<(), Error> {
    let parsed = folder::parse(certificate).ok_or(CertificateError::BadEncoding)?;
    match parsed.extended_key_usage().map_err(|_| CertificateError::BadEncoding)? {
        Some(usages) if !usages.value.server_auth => Err(CertificateError::InvalidPurpose.into()),
        _ => Ok(()),
    }
}

/// True if the host is the common name of a certificate that has no alternative names.
fn has_only_common_name(certificate: &[u8], host: &str) -> bool {
    folder::parse(certificate).is_some_and(|parsed| matches!(parsed.subject_alternative_name(), Ok(None)))
        && folder::names(certificate).is_some_and(|(common_name, _)| common_name.eq_ignore_ascii_case(host))
}
