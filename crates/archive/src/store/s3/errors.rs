//! Reasons why a request to S3 fails, with their remedies. Pure. Keeps only the error code of an answer, because its
//! text may repeat the key id and the session token.

use std::error::Error;

use http::StatusCode;
use http::response::Parts;
use meridian_types::Code;

#[derive(Debug, thiserror::Error)]
pub(super) enum S3Error {
    #[error("the connection to {address} failed: {reason}; check the network, AWS_ENDPOINT_URL and AWS_REGION")]
    Network { address: String, reason: String },
    #[error("TLS to {address} failed: {reason}; check AWS_ENDPOINT_URL, or name the store's CA in AWS_CA_BUNDLE")]
    Tls { address: String, reason: String },
    #[error("the bucket does not exist: create it, or correct the URL")]
    NoBucket,
    #[error("the bucket is in another region: set AWS_REGION={0}")]
    OtherRegion(String),
    #[error("the clock of this machine is too far from the store's: set it")]
    ClockSkew,
    #[error("the store refuses the credentials ({0})")]
    Denied(String),
    #[error("the store answers {status} ({code})")]
    Status { status: StatusCode, code: String },
}

impl S3Error {
    /// Interprets an answer that is no success.
    pub(super) fn from_answer(head: &Parts, body: &str) -> Self {
        let code = element(body, "Code").unwrap_or("no error code");
        let region = head.headers.get("x-amz-bucket-region").and_then(|value| value.to_str().ok());
        match (head.status.as_u16(), code, region.or_else(|| element(body, "Region"))) {
            (_, "NoSuchBucket", _) => Self::NoBucket,
            (_, "RequestTimeTooSkewed", _) => Self::ClockSkew,
            (301 | 307, _, Some(region)) | (_, "AuthorizationHeaderMalformed", Some(region)) => {
                Self::OtherRegion(region.into())
            }
            (401 | 403, ..) | (_, "ExpiredToken" | "InvalidToken", _) => Self::Denied(code.into()),
            _ => Self::Status { status: head.status, code: code.into() },
        }
    }

    pub(super) fn network(address: &str, error: &(dyn Error + 'static)) -> Self {
        let reason = causes(error).last().unwrap_or(error).to_string();
        Self::Network { address: address.into(), reason }
    }

    /// Returns the cause of an error, unless that arose within `object_store`.
    pub(super) fn of(error: &object_store::Error) -> Option<&Self> {
        causes(error).find_map(|cause| cause.downcast_ref())
    }

    pub(super) fn code(&self) -> Code {
        match self {
            Self::NoBucket => Code::NoBackup,
            Self::Denied(_) => Code::ArchiveDenied,
            _ => Code::ArchiveFailed,
        }
    }

    pub(super) fn is_missing_key(&self) -> bool {
        matches!(self, Self::Status { status: StatusCode::NOT_FOUND, .. })
    }

    pub(super) fn is_taken_key(&self) -> bool {
        matches!(self, Self::Status { status: StatusCode::PRECONDITION_FAILED | StatusCode::NOT_MODIFIED, .. })
    }

    pub(super) fn is_transient(&self) -> bool {
        match self {
            Self::Network { .. } => true,
            Self::Status { status, code } => {
                matches!(status.as_u16(), 408 | 409 | 429 | 500 | 502..=504) || code == "RequestTimeout"
            }
            _ => false,
        }
    }
}

fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

/// Returns the text of an XML element, if it is one word.
fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let text = xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0;
    ((1..=64).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic())).then_some(text)
}
