//! Reads the credentials of a request, and whether a browser has sent it for a foreign site. Pure.

use std::borrow::Cow;
use std::sync::Arc;

use axum::http::{HeaderMap, Uri, header};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use meridian_env::{Identity, hash_secret};
use meridian_types::{CertificateRole, Code, Failure, TokenHash};

use crate::clip::clip;
use crate::consistency::RequestConsistency;
use crate::idempotency::IdempotencyKey;

const COOKIE_PREFIX: &str = "meridian-token=";
/// Begins the subprotocol in which a browser sends its token, since a page cannot set the headers of a WebSocket.
const SUBPROTOCOL_PREFIX: &str = "token.";

/// The sender of a request.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub(crate) peer: Identity,
    /// Hash of the secret that the request has, valid or not.
    pub(crate) token: Option<TokenHash>,
    pub(crate) has_admin_certificate: bool,
    /// Bound and session of its HTTP headers, once the guard has checked them.
    pub(crate) consistency: Option<Arc<RequestConsistency>>,
    pub(crate) key: IdempotencyKey,
    /// Origin of the foreign site for which a browser has sent the request, unless that site is allowed.
    foreign_site: Option<String>,
    /// True if the request is the handshake of a WebSocket.
    pub(super) opens_socket: bool,
    /// True for the router's own jobs.
    pub(crate) is_internal: bool,
}

impl Caller {
    /// Reads the headers and the query string of a request by HTTP or gRPC.
    pub(crate) fn new(peer: Identity, headers: &HeaderMap, uri: &Uri, allowed_origins: &[String]) -> Self {
        Self {
            token: secret(headers, uri).filter(|secret| !secret.is_empty()).map(|secret| hash_secret(&secret)),
            is_internal: false,
            has_admin_certificate: peer.role() == Some(CertificateRole::Admin),
            foreign_site: foreign_site(headers, allowed_origins).map(|origin| clip(origin, 200).to_owned()),
            opens_socket: headers.contains_key(header::SEC_WEBSOCKET_KEY),
            consistency: None,
            key: IdempotencyKey::of(headers),
            peer,
        }
    }

    /// Returns the caller of the router's own jobs. It may do everything: an admin has defined each job, and that
    /// outlives the admin's token.
    pub(crate) fn internal() -> Self {
        Self { has_admin_certificate: true, is_internal: true, ..Self::with_secret(Identity::plain("self"), "") }
    }

    /// Returns the caller of a protocol without headers. The secret may be empty.
    pub(crate) fn with_secret(peer: Identity, secret: &str) -> Self {
        let token = (!secret.is_empty()).then(|| hash_secret(secret.as_bytes()));
        Self {
            peer,
            token,
            has_admin_certificate: false,
            consistency: None,
            key: IdempotencyKey::default(),
            foreign_site: None,
            opens_socket: false,
            is_internal: false,
        }
    }

    /// Returns the caller of a task, which has the rights of this token for as long as that is valid.
    pub(crate) fn of_task(owner: Option<TokenHash>) -> Self {
        Self { token: owner, has_admin_certificate: owner.is_none(), ..Self::internal() }
    }

    /// Refuses a change that any page could have made a browser send.
    pub(super) fn check_site(&self) -> Result<(), Failure> {
        let Some(origin) = &self.foreign_site else { return Ok(()) };
        let text = if self.opens_socket {
            format!("a browser has opened this WebSocket for another site, {origin:?}: add it to --allowed-origins")
        } else {
            format!(
                "a browser has sent this change from another site, {origin:?}: send an Authorization header, or add \
                 the site to --allowed-origins"
            )
        };
        Err(Failure::new(Code::Forbidden, text))
    }
}

/// Returns the secret of a request. A cookie counts only if it has no other.
pub(crate) fn secret<'a>(headers: &'a HeaderMap, uri: &Uri) -> Option<Cow<'a, [u8]>> {
    explicit_secret(headers, uri).or_else(|| {
        let mut cookies =
            headers.get_all(header::COOKIE).iter().flat_map(|line| line.to_str().unwrap_or("").split(';'));
        let value = cookies.find_map(|cookie| cookie.trim().strip_prefix(COOKIE_PREFIX))?;
        URL_SAFE_NO_PAD.decode(value).ok().map(Cow::Owned)
    })
}

/// Returns the value of `Set-Cookie` that makes a client send this secret.
pub(crate) fn token_cookie(secret: &[u8]) -> String {
    format!("{COOKIE_PREFIX}{}; Path=/; HttpOnly; SameSite=Strict", URL_SAFE_NO_PAD.encode(secret))
}

/// `Basic` comes last, because proxies and some clients add one of their own.
fn explicit_secret<'a>(headers: &'a HeaderMap, uri: &Uri) -> Option<Cow<'a, [u8]>> {
    let (scheme, value) = text(headers, header::AUTHORIZATION.as_str()).trim().split_once(' ').unwrap_or_default();
    if scheme.eq_ignore_ascii_case("token") || scheme.eq_ignore_ascii_case("bearer") {
        // Clients of InfluxDB 1.8 send `USER:SECRET`.
        return value.trim().rsplit(':').next().map(|secret| secret.as_bytes().into());
    }
    if let Some(secret) = uri.query().and_then(password) {
        return Some(secret.into_bytes().into());
    }
    let offered = headers.get_all(header::SEC_WEBSOCKET_PROTOCOL).iter().filter_map(|line| line.to_str().ok());
    let mut offered = offered.flat_map(|line| line.split(','));
    if let Some(encoded) = offered.find_map(|name| name.trim().strip_prefix(SUBPROTOCOL_PREFIX)) {
        return password(&format!("p={encoded}")).map(|secret| secret.into_bytes().into());
    }
    let value = scheme.eq_ignore_ascii_case("basic").then(|| value.trim().trim_end_matches('='))?;
    let pair = STANDARD_NO_PAD.decode(value).ok()?;
    pair.rsplit(|byte| *byte == b':').next().map(|secret| secret.to_vec().into())
}

/// Returns the parameter `p`. No secret has a blank, so one stands for a `+` that was not escaped.
fn password(query: &str) -> Option<String> {
    let pair = query.split('&').find(|pair| pair.len() > 2 && pair.starts_with("p="))?;
    let [(_, secret)]: [(String, String); 1] = serde_urlencoded::from_str::<Vec<_>>(pair).ok()?.try_into().ok()?;
    Some(secret.replace(' ', "+"))
}

fn foreign_site<'a>(headers: &'a HeaderMap, allowed_origins: &[String]) -> Option<&'a str> {
    let origin = text(headers, "origin");
    let is_foreign = match text(headers, "sec-fetch-site") {
        "cross-site" => true,
        // The browser knows better than `Host`, which a proxy may have changed.
        "same-origin" | "none" => false,
        _ => {
            headers.contains_key("origin")
                && !["host", "x-forwarded-host"].iter().any(|name| is_of(origin, text(headers, name)))
        }
    };
    let is_allowed = allowed_origins.iter().any(|allowed| allowed == "*" || allowed.eq_ignore_ascii_case(origin));
    // A page can set this header only with the server's consent, which is never given. But no consent is asked for a
    // WebSocket, whose URL may name a user and a password.
    let is_program = headers.contains_key(header::AUTHORIZATION) && !headers.contains_key(header::SEC_WEBSOCKET_KEY);
    (is_foreign && !is_allowed && !is_program).then_some(origin)
}

/// True if the origin has this host and port.
fn is_of(origin: &str, host: &str) -> bool {
    origin.split_once("://").is_some_and(|(_, own)| own.eq_ignore_ascii_case(host))
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// Parses `*`, or an origin into the form in which browsers send it.
pub fn parse_origin(text: &str) -> Result<String, String> {
    let origin = text.trim().trim_end_matches('/').to_ascii_lowercase();
    let (scheme, host) = origin.split_once("://").unwrap_or_default();
    let is_host = !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._:[]".contains(c));
    match (scheme, host.rsplit_once(':')) {
        _ if origin == "*" => Ok(origin),
        _ if scheme.is_empty() || !is_host => {
            Err(format!("invalid origin {text:?}: use one such as https://grafana.example.org:3000, or *"))
        }
        ("http", Some((host, "80"))) | ("https", Some((host, "443"))) => Ok(format!("{scheme}://{host}")),
        _ => Ok(origin),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn caller(query: &str, headers: &[(&str, &str)]) -> Caller {
        let headers = headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
        let allowed = [parse_origin("HTTPS://Friend.example:443/").unwrap()];
        Caller::new(Identity::plain("a:1"), &headers, &format!("/query?{query}").parse().unwrap(), &allowed)
    }

    #[test]
    fn a_secret_comes_in_every_way_that_clients_send_it() {
        let expected = Some(hash_secret(b"s+3=="));
        for value in ["Token s+3==", "bearer  s+3== ", "Token me:s+3==", "Basic bWU6cyszPT0=", "BASIC OnMrMz09"] {
            assert_eq!(caller("p=", &[("authorization", value)]).token, expected, "{value}");
        }
        for query in ["u=me&p=s%2B3%3D%3D", "p=s+3==&rp=x"] {
            assert_eq!(caller(query, &[("authorization", "Basic cm9vdDpyb290")]).token, expected, "{query}");
        }
        for value in ["meridian, token.s%2B3%3D%3D", "token.s+3%3D%3D,meridian"] {
            assert_eq!(caller("", &[("sec-websocket-protocol", value)]).token, expected, "{value}");
        }
        for value in ["", "Token", "Token ", "Token me:", "Basic !", "Digest s+3=="] {
            assert_eq!(caller("rp=x", &[("authorization", value)]).token, None, "{value}");
        }
    }

    #[test]
    fn only_a_foreign_site_without_a_header_is_refused() {
        let (own, evil) = (("host", "db:8086"), ("origin", "https://evil.example"));
        let cross = ("sec-fetch-site", "cross-site");
        let refused: [&[_]; 6] = [
            &[own, evil, ("authorization", "Basic YTpi"), ("sec-websocket-key", "any")],
            &[cross],
            &[own, evil],
            &[own, ("origin", "null")],
            &[own, ("origin", "http://db:3000"), ("sec-fetch-site", "same-site")],
            &[("origin", "https://friend.example.evil"), cross],
        ];
        let allowed: [&[_]; 6] = [
            &[own],
            &[own, ("origin", "http://DB:8086")],
            &[own, evil, ("sec-fetch-site", "same-origin")],
            &[own, evil, ("x-forwarded-host", "evil.example")],
            &[evil, cross, ("authorization", "Token any")],
            &[("origin", "https://friend.example"), cross],
        ];
        refused.iter().for_each(|headers| assert!(caller("p=x", headers).check_site().is_err(), "{headers:?}"));
        allowed.iter().for_each(|headers| assert!(caller("", headers).check_site().is_ok(), "{headers:?}"));
        ["", "example.org", "https://", "https://a/b", "https://*.a"]
            .iter()
            .for_each(|bad| assert!(parse_origin(bad).is_err()));
    }

    proptest! {
        #[test]
        fn any_headers_are_read(value in "(Token |Basic |)[ -~]{0,20}", query in "[p=&%+0-9a-f]{0,12}") {
            drop(caller(&query, &[("authorization", &value), ("origin", &value)]).check_site());
            drop(parse_origin(&value));
        }
    }
}
