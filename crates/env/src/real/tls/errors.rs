//! Turns the errors of rustls into causes with a remedy. Pure.

use std::io;

use meridian_types::Timestamp;
use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError, Error, InvalidMessage};

use crate::TlsError;

const RENEW: &str = "renew it by `meridian cert create`";

/// Replaces an error of rustls by its cause. Errors of the network stay as they are.
pub(super) fn explain_io(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(inner) => explain(inner).into(),
        None => error,
    }
}

pub(super) fn explain(error: &Error) -> TlsError {
    TlsError::Refused(match error {
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => return TlsError::NotSpoken,
        Error::InvalidCertificate(error) => format!("the certificate {}", of_certificate(error)),
        Error::AlertReceived(AlertDescription::CertificateExpired) => {
            format!("the other side refuses our certificate as expired: {RENEW}, or set the clocks")
        }
        Error::AlertReceived(AlertDescription::UnknownCA | AlertDescription::DecryptError) => {
            "the other side does not trust the CA of our certificate: add that CA to its ca.crt or --ca-cert".into()
        }
        Error::AlertReceived(AlertDescription::BadCertificate | AlertDescription::CertificateUnknown) => {
            "the other side refuses our certificate: check its host names and its CA".into()
        }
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
            "is not signed by a trusted CA: add its CA to ca.crt, or name it by --ca-cert".into()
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
        CertificateError::BadEncoding => "is damaged".into(),
        other => format!("is not valid: {other}"),
    }
}

fn time(time: UnixTime) -> Timestamp {
    from_seconds(i64::try_from(time.as_secs()).unwrap_or(i64::MAX))
}

pub(super) fn from_seconds(seconds: i64) -> Timestamp {
    Timestamp::default().saturating_add(seconds.saturating_mul(1_000_000_000))
}
