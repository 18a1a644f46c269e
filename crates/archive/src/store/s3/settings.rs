//! Configures the S3 client from a URL and the `AWS_*` variables. Sends no request. An error never shows the value of
//! a variable that may hold a secret.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use http::Uri;
use meridian_env::real::HttpsDialer;
use meridian_env::{Class, Env, ProxySettings, is_base_url};
use meridian_types::{Code, Failure};
use object_store::aws::AmazonS3Builder;
use object_store::path::Path;
use object_store::{BackoffConfig, RetryConfig};

use super::checksums::S3Clients;
use super::connector::EnvConnector;

const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";
const IDENTITY_FILE: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
const ROLE: &str = "AWS_ROLE_ARN";
const STS_ENDPOINT: &str = "AWS_ENDPOINT_URL_STS";
const CHECKSUMS: &str = "AWS_REQUEST_CHECKSUM_CALCULATION";

/// Variables that `object_store` interprets.
const PASSED_ON: [&str; 12] = [
    KEY_ID,
    SECRET_KEY,
    "AWS_SESSION_TOKEN",
    IDENTITY_FILE,
    ROLE,
    "AWS_ROLE_SESSION_NAME",
    STS_ENDPOINT,
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    "AWS_SERVER_SIDE_ENCRYPTION",
    "AWS_SSE_KMS_KEY_ID",
];

const PAUSE_MIN: Duration = Duration::from_millis(250);
/// Time for which a request is retried.
const RETRY_MAX: Duration = Duration::from_mins(2);
const RETRY: RetryConfig = RetryConfig {
    backoff: BackoffConfig { init_backoff: PAUSE_MIN, max_backoff: Duration::from_secs(5), base: 3.0 },
    // So many that the time always runs out first.
    max_retries: (RETRY_MAX.as_millis() / PAUSE_MIN.as_millis()) as usize,
    retry_timeout: RETRY_MAX,
};

/// Returns the bucket of `bucket/prefix`.
pub(super) fn bucket(location: &str) -> Result<&str, Failure> {
    location.split('/').next().filter(|bucket| is_name(bucket)).ok_or_else(|| {
        bad_setting("the URL must be s3://bucket/prefix; keys and the address of the store go into AWS_* variables")
    })
}

pub(super) fn prefix(text: &str) -> Result<Path, Failure> {
    Path::parse(text).ok().filter(|_| !text.contains(['?', '#'])).ok_or_else(|| {
        bad_setting("the prefix in s3://bucket/prefix must not have `?`, `#`, or a segment that is empty, `.` or `..`")
    })
}

pub(super) async fn clients(
    env: &Env,
    bucket: &str,
    variables: &BTreeMap<String, String>,
) -> Result<S3Clients, Failure> {
    let proxies = ProxySettings::of(variables);
    let variables = AwsVariables(variables);
    variables.check_credentials()?;
    // A prune checks its marker before each delete, and not every store has bulk deletes.
    let mut builder = AmazonS3Builder::new().with_bucket_name(bucket).with_retry(RETRY).with_disable_bulk_delete(true);
    for name in PASSED_ON {
        let Some(value) = variables.get(name) else { continue };
        if value.trim() != value || value.contains(char::is_control) {
            return Err(bad_setting(format!("{name} has a line break, or a space at one end: remove it")));
        }
        builder = builder.with_config(name.to_ascii_lowercase().parse().map_err(bad_setting)?, value);
    }
    let endpoint = variables.endpoint()?;
    let is_virtual_hosted = variables.flag("AWS_VIRTUAL_HOSTED_STYLE_REQUEST")? == Some(true);
    builder = builder.with_virtual_hosted_style_request(is_virtual_hosted);
    if let Some(endpoint) = endpoint {
        let url = if is_virtual_hosted { bucket_url(endpoint, bucket)? } else { endpoint.to_owned() };
        builder = builder.with_endpoint(url);
    }
    let needs_tls = endpoint.is_none_or(|url| url.starts_with("https:")) || variables.get(KEY_ID).is_none();
    let https = if needs_tls { Some(https(env, variables.get("AWS_CA_BUNDLE")).await?) } else { None };
    let connector = EnvConnector { env: env.clone(), https, proxies };
    let builder = builder.with_region(variables.region()?).with_http_connector(connector);
    S3Clients::build(builder, variables.sends_checksums()?).map_err(bad_setting)
}

/// Returns the URL of a bucket in virtual-hosted style. `object_store` takes it for the endpoint, and adds no bucket.
fn bucket_url(endpoint: &str, bucket: &str) -> Result<String, Failure> {
    let endpoint = endpoint.trim_end_matches('/');
    let url: Uri = endpoint.parse().map_err(bad_setting)?;
    let host = url.host().unwrap_or_default();
    let has_bucket =
        format!("{host}.").starts_with(&format!("{bucket}.")) || url.path().ends_with(&format!("/{bucket}"));
    Ok(match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        _ if has_bucket => endpoint.to_owned(),
        // An address has no subdomains. Amazon's own clients use the path then, too.
        Ok(_) => format!("{endpoint}/{bucket}"),
        Err(_) => endpoint.replacen("://", &format!("://{bucket}."), 1),
    })
}

struct AwsVariables<'a>(&'a BTreeMap<String, String>);

impl AwsVariables<'_> {
    /// Without any other source, `object_store` would ask the cloud's metadata service unbidden.
    fn check_credentials(&self) -> Result<(), Failure> {
        let message = match (self.get(KEY_ID), self.get(SECRET_KEY)) {
            (Some(_), Some(_)) => return Ok(()),
            (Some(_), None) => format!("{KEY_ID} is set, but {SECRET_KEY} is not"),
            (None, Some(_)) => format!("{SECRET_KEY} is set, but {KEY_ID} is not"),
            _ if self.get(STS_ENDPOINT).is_some_and(|url| !url.starts_with("https://")) => {
                return Err(bad_setting(format!("{STS_ENDPOINT} must begin with https://")));
            }
            _ if self.get(IDENTITY_FILE).and(self.get(ROLE)).is_some() => return Ok(()),
            _ if self.flag("AWS_EC2_METADATA_DISABLED")? == Some(false) => return Ok(()),
            _ => format!(
                "there are no keys for S3: set {KEY_ID} and {SECRET_KEY}, or AWS_EC2_METADATA_DISABLED=false to use \
                 the role of this machine or container; profiles are not read"
            ),
        };
        Err(Failure::new(Code::ArchiveDenied, message))
    }

    fn endpoint(&self) -> Result<Option<&str>, Failure> {
        for name in ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"] {
            let Some(url) = self.get(name) else { continue };
            if !is_base_url(url) {
                return Err(bad_setting(format!("{name} must look like https://host or http://host:port")));
            }
            if url.starts_with("http:") && self.flag("AWS_ALLOW_HTTP")? == Some(false) {
                return Err(bad_setting(format!("{name} has no TLS, which AWS_ALLOW_HTTP forbids: use https://")));
            }
            return Ok(Some(url));
        }
        Ok(None)
    }

    fn region(&self) -> Result<&str, Failure> {
        match self.get("AWS_REGION").or(self.get("AWS_DEFAULT_REGION")).unwrap_or("us-east-1") {
            region if is_name(region) => Ok(region),
            other => Err(bad_setting(format!("{other:?} is no region: set AWS_REGION to one such as eu-central-1"))),
        }
    }

    /// The variable and its values are those of Amazon's own clients.
    fn sends_checksums(&self) -> Result<bool, Failure> {
        match self.get(CHECKSUMS).map(str::to_ascii_lowercase).as_deref() {
            None | Some("when_supported") => Ok(true),
            Some("when_required") => Ok(false),
            Some(other) => {
                Err(bad_setting(format!("{CHECKSUMS} is {other:?}: set it to when_supported or when_required")))
            }
        }
    }

    fn flag(&self, name: &str) -> Result<Option<bool>, Failure> {
        match self.get(name).map(str::to_ascii_lowercase).as_deref() {
            None => Ok(None),
            Some("true" | "1" | "on" | "yes" | "y") => Ok(Some(true)),
            Some("false" | "0" | "off" | "no" | "n") => Ok(Some(false)),
            Some(other) => Err(bad_setting(format!("{name} is {other:?}: set it to true or false"))),
        }
    }

    /// An empty variable counts as unset.
    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }
}

async fn https(env: &Env, ca_bundle: Option<&str>) -> Result<HttpsDialer, Failure> {
    let file = ca_bundle.map(PathBuf::from);
    meridian_env::run(&*env.work, Class::Scan, move || HttpsDialer::new(file.as_deref())).await.map_err(|error| {
        let message = match ca_bundle {
            Some(_) => format!("AWS_CA_BUNDLE: {error}"),
            None => "this system has no CA certificates: install ca-certificates, or set AWS_CA_BUNDLE".to_owned(),
        };
        Failure::new(Code::ArchiveFailed, message)
    })
}

/// True if the text can name a bucket or a region.
fn is_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
}

fn bad_setting(message: impl ToString) -> Failure {
    Failure::new(Code::BadRequest, message.to_string())
}
