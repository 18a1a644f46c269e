//! Chooses the proxy for a URL by the variables that curl and Go read. Opens no connection. No message quotes a
//! variable, which may hold a password.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use http::Uri;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};

use super::{TransportError, port_of};

/// In lower case. Each may also be set in upper case, which counts less, as for curl.
const VARIABLES: [&str; 4] = ["http_proxy", "https_proxy", "all_proxy", "no_proxy"];

/// The variables that name proxies, and the hosts that are reached without one.
#[derive(Clone, Default)]
pub struct ProxySettings(BTreeMap<String, String>);

/// The proxy for one URL.
#[derive(Debug)]
pub(super) struct Proxy {
    /// Name of the variable that has it.
    pub(super) variable: String,
    pub(super) target: Intercept,
}

impl ProxySettings {
    /// Reads the environment of this process.
    pub fn of_process() -> Self {
        let variables = std::env::vars_os()
            .map(|(name, value)| (name.to_string_lossy().into_owned(), value.to_string_lossy().into_owned()));
        Self::of(&variables.collect())
    }

    /// True if a variable of this name is one of the settings.
    pub fn reads(name: &str) -> bool {
        VARIABLES.iter().any(|known| known.eq_ignore_ascii_case(name))
    }

    /// Picks the settings from these variables. An empty one counts as unset.
    pub fn of(variables: &BTreeMap<String, String>) -> Self {
        let set = variables.iter().filter(|(name, value)| Self::reads(name) && !value.trim().is_empty());
        Self(set.map(|(name, value)| (name.clone(), value.trim().to_owned())).collect())
    }

    /// Returns `None` for a direct connection. A variable that cannot be used is an error only where it applies.
    pub(super) fn for_url(&self, url: &Uri) -> Result<Option<Proxy>, TransportError> {
        let of_scheme = if url.scheme_str() == Some("https") { "https_proxy" } else { "http_proxy" };
        let Some((variable, value)) = self.get(of_scheme).or_else(|| self.get("all_proxy")) else { return Ok(None) };
        if is_local(url) || self.excludes(url) {
            return Ok(None);
        }
        // The matcher would take a value that it cannot read for no proxy at all.
        match Matcher::builder().all(value).build_lossy().intercept(url).filter(|target| is_usable(target.uri())) {
            Some(target) => Ok(Some(Proxy { variable: variable.clone(), target })),
            None => Err(TransportError::Proxy(format!(
                "{variable} must look like http://host:port or https://user:password@host:port, with special \
                 characters percent-encoded; SOCKS is not supported: correct it, or add {} to NO_PROXY",
                url.host().unwrap_or_default()
            ))),
        }
    }

    /// The matcher knows domains, addresses and networks. Go also takes ports and `*.` before a domain, and for both
    /// curl and Go, `*` covers addresses too.
    fn excludes(&self, url: &Uri) -> bool {
        let Some((_, list)) = self.get("no_proxy") else { return false };
        let port = format!(":{}", port_of(url));
        list.split([',', ' ']).any(|entry| {
            // The end of an IPv6 address without brackets is not a port.
            let host = entry.strip_suffix(&port).filter(|_| entry.parse::<IpAddr>().is_err()).unwrap_or(entry);
            let host = host.strip_prefix("*.").unwrap_or(host).trim_matches(['[', ']']);
            host == "*" || Matcher::builder().all("any").no(host).build_lossy().intercept(url).is_none()
        })
    }

    fn get(&self, name: &str) -> Option<(&String, &String)> {
        self.0.get_key_value(name).or_else(|| self.0.get_key_value(&name.to_ascii_uppercase()))
    }
}

/// Leaves out the values.
impl fmt::Debug for ProxySettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// True for hosts that mean something else at a proxy: this machine, and the services that hand out its credentials.
fn is_local(url: &Uri) -> bool {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    match host.parse() {
        Ok(IpAddr::V4(address)) => address.is_loopback() || address.is_link_local(),
        // Amazon's services are at fd00:ec2::/32.
        Ok(IpAddr::V6(address)) => address.is_loopback() || address.segments()[..2] == [0xfd00, 0xec2],
        Err(_) => host.eq_ignore_ascii_case("localhost"),
    }
}

/// Also refuses the rest of a password that has an `@`, which would show up in messages as the host.
fn is_usable(proxy: &Uri) -> bool {
    super::is_base_url(&proxy.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the variable and the URL of the proxy, `direct`, or the error.
    fn route(variables: &[(&str, &str)], url: &str) -> String {
        let variables = variables.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
        match ProxySettings::of(&variables).for_url(&url.parse().unwrap()) {
            Ok(Some(proxy)) => format!("{} {}", proxy.variable, proxy.target.uri()),
            Ok(None) => "direct".to_owned(),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn the_scheme_chooses_the_variable_and_lower_case_comes_first() {
        let mut variables = vec![("http_proxy", "plain:1"), ("https_proxy", " ")];
        assert_eq!(route(&variables, "https://store.test"), "direct");
        variables.push(("ALL_PROXY", "http://me:hidden@all:2/"));
        assert_eq!(route(&variables, "https://store.test"), "ALL_PROXY http://all:2/");
        variables.extend([("HTTPS_PROXY", "https://secure"), ("HTTP_PROXY", "other:3")]);
        assert_eq!(route(&variables, "https://store.test"), "HTTPS_PROXY https://secure/");
        assert_eq!(route(&variables, "http://store.test"), "http_proxy http://plain:1/");
    }

    #[test]
    fn local_and_excluded_hosts_are_reached_directly() {
        for (no_proxy, direct, proxied) in [
            ("", "LocalHost:1 127.0.0.2 [::1] 169.254.1.1 [fd00:ec2::1]", "localhost.test [fd00::1]"),
            ("*", "a.test 192.0.2.1 [2001:db8::1]", ""),
            ("a.test, .b.test *.c.test,", "a.test x.A.test b.test x.b.test x.c.test", "xa.test test"),
            ("a.test:80,b.test:9000", "a.test b.test:9000", "a.test:81 b.test"),
            ("192.0.2.0/25,192.0.2.200:81", "192.0.2.127 192.0.2.200:81", "192.0.2.128 192.0.2.200"),
            ("2001:db8::1:80,[2001:db8::2]:81", "[2001:db8::1:80] [2001:db8::2]:81", "[2001:db8::1] [2001:db8::2]"),
        ] {
            for (hosts, expected) in [(direct, "direct"), (proxied, "all_proxy http://proxy:1/")] {
                for host in hosts.split_whitespace() {
                    let found = route(&[("all_proxy", "proxy:1"), ("NO_PROXY", no_proxy)], &format!("http://{host}"));
                    assert_eq!(found, expected, "{host} with {no_proxy}");
                }
            }
        }
    }

    #[test]
    fn an_invalid_proxy_is_refused_by_name_where_it_applies() {
        for value in ["socks5://me:hidden@proxy", "ftp://proxy", "me:a@hidden@proxy", "http://me:hidden/@proxy", "a b"]
        {
            let found = route(&[("ALL_PROXY", value)], "https://store.test");
            assert!(found.starts_with("ALL_PROXY must look like") && !found.contains("hidden"), "{value}: {found}");
            assert_eq!(route(&[("ALL_PROXY", value), ("no_proxy", "test")], "https://store.test"), "direct");
        }
    }
}
