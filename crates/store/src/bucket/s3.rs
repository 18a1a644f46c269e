//! Configures the S3 client from the `AWS_*` variables. Sends no request.

use std::net::IpAddr;

use http::Uri;
use meridian_env::is_base_url;
use meridian_types::{Code, Failure};
use object_store::aws::AmazonS3Builder;

use super::checksums::BucketClients;
use super::settings::{BucketSettings, Variables, bad_setting, is_name};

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

pub(super) async fn clients(settings: BucketSettings<'_>) -> Result<BucketClients, Failure> {
    let BucketSettings { bucket, variables, .. } = settings;
    variables.check_credentials()?;
    // A prune checks its marker before each delete, and not every store has bulk deletes.
    let mut builder =
        AmazonS3Builder::new().with_bucket_name(bucket).with_retry(settings.retry()).with_disable_bulk_delete(true);
    for name in PASSED_ON {
        let Some(value) = variables.secret(name)? else { continue };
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
    let connector = settings.connector(needs_tls, "AWS_CA_BUNDLE").await?;
    let builder = builder.with_region(variables.region()?).with_http_connector(connector);
    BucketClients::of_s3(builder, variables.sends_checksums()?).map_err(bad_setting)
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

impl Variables<'_> {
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
            other => Err(bad_setting(format!("invalid region {other:?}: set AWS_REGION to one such as eu-central-1"))),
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
}
