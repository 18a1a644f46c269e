//! Turns the errors of rustls into causes with a remedy. Pure.

use std::io;

use meridian_types::Timestamp;
use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError, Error, InvalidMessage};

use crate::TlsError;

const RENEW: &str = "renew it with `meridian cert create`";
/// Keys that ring can use.
pub(super) const KEY_KINDS: &str = "ECDSA P-256 or P-384, Ed25519, or RSA of 2,048 bits or more";

/// Replaces an error of rustls by its cause. Errors of the network stay as they are.
pub(super) fn explain_io(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(inner) => explain(inner).into(),
        None => error,
    }
}

/// As [`explain_io`], for a server outside the cluster. Leaves out the remedies that name our commands and files.
pub(super) fn explain_foreign(error: io::Error) -> io::Error {
    let Some(inner) = error.get_ref().and_then(|inner| inner.downcast_ref()) else { return error };
    let cause = match inner {
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => "it does not speak TLS".into(),
        Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. }) => {
            format!("the certificate expired at {}", time(*not_after))
        }
        Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            "the certificate is not signed by a trusted CA".into()
        }
        Error::InvalidCertificate(
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. },
        ) => "the certificate lacks the key usage serverAuth".into(),
        Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "the server requires a client certificate".into()
        }
        other => return explain(other).into(),
    };
    TlsError::Refused(cause).into()
}

pub(super) fn explain(error: &Error) -> TlsError {
    TlsError::Refused(match error {
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => return TlsError::NotSpoken,
        Error::InvalidCertificate(error) => format!("the certificate {}", of_certificate(error)),
        Error::AlertReceived(AlertDescription::CertificateExpired) => {
            format!("the peer rejects our certificate as expired: {RENEW}, or set the clocks")
        }
        Error::AlertReceived(AlertDescription::UnknownCA | AlertDescription::DecryptError) => {
            "the peer does not trust the CA of our certificate: add that CA to its ca.crt or --ca-cert".into()
        }
        Error::AlertReceived(AlertDescription::BadCertificate | AlertDescription::CertificateUnknown) => {
            "the peer rejects our certificate: check its host names and its CA".into()
        }
        Error::AlertReceived(AlertDescription::HandshakeFailure) => format!(
            "the peer aborted the handshake: it needs TLS 1.2 or 1.3, and a key that is {KEY_KINDS}; or it requires a \
             client certificate"
        ),
        other => other.to_string(),
    })
}

fn of_certificate(error: &CertificateError) -> String {
    match error {
        CertificateError::ExpiredContext { not_after, .. } => format!("expired at {}: {RENEW}", time(*not_after)),
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!("is not valid before {}: set the clocks", time(*not_before))
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "is not signed by a trusted CA: add its CA to ca.crt, or name it with --ca-cert".into()
        }
        CertificateError::NotValidForNameContext { expected, presented } if presented.is_empty() => {
            format!("is not valid for the host {}: create it with that host as a subjectAltName", expected.to_str())
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            // webpki prints each name inside of its kind, as in `DnsName("db-1")`.
            let names = presented.iter().map(|name| name.split(['(', ')']).nth(1).unwrap_or(name).trim_matches('"'));
            let (host, names) = (expected.to_str(), names.collect::<Vec<_>>().join(", "));
            format!(
                "is not valid for the host {host}, only for [{names}]: use one of these, or create it with that host"
            )
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "lacks a key usage: nodes and routers need serverAuth and clientAuth, and admins clientAuth".into()
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => format!(
            "has an unsupported kind of signature: its CA needs a key that is {KEY_KINDS}, and must sign with SHA-256 \
             or SHA-384"
        ),
        CertificateError::BadEncoding => "is corrupt".into(),
        CertificateError::Other(other) => match other.0.downcast_ref() {
            Some(webpki::Error::CaUsedAsEndEntity) => {
                "is that of a CA (CA:TRUE), and is not trusted as a server's: name this very certificate as the \
                 client's CA, or use one that a trusted CA has signed"
                    .into()
            }
            Some(webpki::Error::UnsupportedCertVersion) => {
                "is of X.509 version 1, which names no hosts: create it with a subjectAltName".into()
            }
            _ => format!("is not valid: {other}"),
        },
        other => format!("is not valid: {other}"),
    }
}

fn time(time: UnixTime) -> Timestamp {
    from_seconds(i64::try_from(time.as_secs()).unwrap_or(i64::MAX))
}

pub(super) fn from_seconds(seconds: i64) -> Timestamp {
    Timestamp::default().saturating_add(seconds.saturating_mul(1_000_000_000))
}
