//! Makes CAs, and the certificates of nodes, routers and admins. All keys are ECDSA P-256, which every client knows.

use std::path::Path;
use std::time::Duration;

use meridian_types::{CertificateRole, Timestamp};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};
use rustls::pki_types::{PrivateKeyDer, ServerName};

use super::errors::{KEY_KINDS, from_seconds};
use super::folder::{in_file, parse, read_certificates, read_pem};
use crate::TlsError;

/// A certificate is valid from this long before it is made, for clocks that are behind.
const BACKDATED_NANOS: i64 = 3_600 * 1_000_000_000;

/// A new certificate and its private key, both in PEM.
pub struct KeyedCertificate {
    /// The certificate.
    pub certificate: String,
    /// The key.
    pub key: String,
}

impl std::fmt::Debug for KeyedCertificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyedCertificate").field("certificate", &self.certificate).finish_non_exhaustive()
    }
}

/// A CA with its key.
#[derive(Debug)]
pub struct CertificateAuthority {
    issuer: Issuer<'static, KeyPair>,
    /// Time at which the CA's own certificate expires.
    pub expiry: Timestamp,
}

impl CertificateAuthority {
    /// Makes the certificate of a new CA.
    pub fn create(now: Timestamp, expiry: Timestamp) -> Result<KeyedCertificate, TlsError> {
        let key = KeyPair::generate().map_err(failed)?;
        // During a rotation, programs tell two CAs apart by their names.
        let tag: String = key.public_key_raw().iter().rev().take(4).map(|byte| format!("{byte:02x}")).collect();
        let mut params = params(&format!("Meridian CA {tag}"), Vec::new(), now, expiry)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ok(KeyedCertificate { certificate: params.self_signed(&key).map_err(failed)?.pem(), key: key.serialize_pem() })
    }

    /// Reads a CA from its files. The first may have other CAs too. Waits for the disk.
    pub fn open(certificate_path: &Path, key_path: &Path) -> Result<Self, TlsError> {
        let certificates = read_certificates(certificate_path)?;
        let key: PrivateKeyDer<'static> = read_pem(key_path, "private key without a passphrase")?.swap_remove(0);
        let key = KeyPair::try_from(&key).map_err(|_| {
            let convert = "convert it with `openssl pkcs8 -topk8 -nocrypt`";
            in_file(
                key_path,
                format!("the key is corrupt, of another kind than {KEY_KINDS}, or not in PKCS #8: {convert}"),
            )
        })?;
        let mut all = certificates.iter().filter_map(|der| Some((der, parse(der)?)));
        let own = all.find(|(_, ca)| ca.is_ca() && *ca.public_key().subject_public_key.data == *key.public_key_raw());
        let (der, ca) = own.ok_or_else(|| {
            in_file(key_path, format!("the key does not match any CA in {}", certificate_path.display()))
        })?;
        let expiry = from_seconds(ca.validity().not_after.timestamp());
        Ok(Self { issuer: Issuer::from_ca_cert_der(der, key).map_err(failed)?, expiry })
    }

    /// Makes a certificate. Its hosts must have passed [`certificate_host`].
    pub fn issue(
        &self,
        role: CertificateRole,
        hosts: Vec<String>,
        now: Timestamp,
        expiry: Timestamp,
    ) -> Result<KeyedCertificate, TlsError> {
        let key = KeyPair::generate().map_err(failed)?;
        let mut params = params(role.name(), hosts, now, expiry)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            if role == CertificateRole::Admin { vec![ClientAuth] } else { vec![ServerAuth, ClientAuth] };
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(&key, &self.issuer).map_err(failed)?.pem();
        Ok(KeyedCertificate { certificate, key: key.serialize_pem() })
    }
}

fn params(name: &str, hosts: Vec<String>, now: Timestamp, expiry: Timestamp) -> Result<CertificateParams, TlsError> {
    let mut params = CertificateParams::new(hosts).map_err(failed)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    [params.not_before, params.not_after] = [now.saturating_add(-BACKDATED_NANOS), expiry]
        .map(|time| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_nanos(time.nanos().max(0).unsigned_abs()));
    Ok(params)
}

/// Parses a host that a certificate can name: an IP address, a host name, or a wildcard such as `*.example.org`.
pub fn certificate_host(text: &str) -> Result<String, String> {
    let host = text.trim().trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase();
    match (host.strip_prefix("*."), ServerName::try_from(host.trim_start_matches("*."))) {
        (None, Ok(_)) => Ok(host),
        (Some(domain), Ok(ServerName::DnsName(_))) if domain.contains('.') && !domain.contains('*') => Ok(host),
        (Some(_), _) => Err("a wildcard needs two names or more after its star, as in *.example.org".into()),
        (None, Err(_)) => Err("use a host name in ASCII or an IP address, without a port".into()),
    }
}

fn failed(error: rcgen::Error) -> TlsError {
    TlsError::Refused(format!("the certificate cannot be made: {error}"))
}
