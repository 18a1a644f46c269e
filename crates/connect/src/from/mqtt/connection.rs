//! Address and credentials of an MQTT broker.

use std::time::Duration;

use meridian_types::{Code, Failure};
use rumqttc::{AsyncClient, ConnectReturnCode, ConnectionError, EventLoop, MqttOptions};

use crate::broker_tls::BrokerTls;
use crate::cluster::is_address;
use crate::section::{Password, Section};

/// Largest packet of MQTT. With a lower limit, a large message would end the connection each time that it is sent.
const PACKET_BYTES_MAX: usize = 268_435_455;
const KEEP_ALIVE: Duration = Duration::from_secs(30);
/// Room for an acknowledgement of each possible packet id, and for the requests beside them.
const REQUESTS_MAX: usize = 1 << 17;
const CONNECT_SECONDS_MAX: u64 = 15;

#[derive(Debug)]
pub(super) struct MqttConnection {
    /// Host and port.
    pub(super) address: (String, u16),
    #[cfg_attr(not(feature = "tls"), expect(dead_code, reason = "without TLS, a file that asks for it is refused"))]
    tls: Option<BrokerTls>,
    login: Option<(String, Password)>,
}

impl MqttConnection {
    /// Reads the keys `url`, `username`, `password_file`, `password_env`, and those of TLS.
    pub(super) fn read(section: &mut Section<'_>) -> Self {
        section.require("url");
        let url = section.parsed("url", parse_url);
        let is_encrypted = url.as_ref().map(|url| url.0);
        let tls = BrokerTls::read(section, (is_encrypted == Some(true)).then_some("url"));
        if tls.is_some() && is_encrypted == Some(false) {
            section.refuse("url", "other keys ask for TLS: write mqtts://");
        }
        let (username, password) = (section.optional("username"), section.secret("password"));
        if section.has_secret("password") {
            section.require("username");
        }
        let login = username.map(|username| (username, password.unwrap_or_default()));
        Self { address: url.map(|url| url.1).unwrap_or_default(), tls, login }
    }

    /// Returns the options of a client without a persistent session.
    pub(super) fn options(&self, client_id: &str) -> Result<MqttOptions, Failure> {
        let mut options = MqttOptions::new(client_id, &self.address.0, self.address.1);
        options.set_keep_alive(KEEP_ALIVE).set_max_packet_size(PACKET_BYTES_MAX, PACKET_BYTES_MAX);
        if let Some((username, password)) = &self.login {
            options.set_credentials(username, password.expose());
        }
        #[cfg(feature = "tls")]
        if let Some(tls) = &self.tls {
            options
                .set_transport(rumqttc::Transport::Tls(rumqttc::TlsConfiguration::NativeConnector(tls.connector()?)));
        }
        Ok(options)
    }
}

/// Makes a client for one connection. Requests that are left when it breaks never reach the next one, where their
/// packet ids could mean other messages.
pub(super) fn client(options: &MqttOptions) -> (AsyncClient, EventLoop) {
    let (client, mut events) = AsyncClient::new(options.clone(), REQUESTS_MAX);
    events.network_options.set_tcp_nodelay(true);
    events.network_options.set_connection_timeout(CONNECT_SECONDS_MAX);
    (client, events)
}

/// Returns the failure for an error by which a broker refuses the client.
pub(super) fn denial(options: &MqttOptions, error: &ConnectionError) -> Option<Failure> {
    let ConnectionError::ConnectionRefused(code) = error else { return None };
    let ((host, port), id) = (options.broker_address(), options.client_id());
    let why =
        format!("{host}:{port} refuses the connection of {id:?} ({code:?}): check username, password and client_id");
    (*code != ConnectReturnCode::ServiceUnavailable).then(|| Failure::new(Code::Forbidden, why))
}

/// Returns true if the URL asks for TLS, and its host and port.
fn parse_url(url: &str) -> Result<(bool, (String, u16)), String> {
    if url.contains('@') {
        return Err("a URL holds no credentials: use username, and password_file or password_env".to_owned());
    }
    let bad = || format!("{url:?} is not mqtt://HOST[:PORT] or mqtts://HOST[:PORT]");
    let (scheme, rest) = url.split_once("://").ok_or_else(bad)?;
    let (is_encrypted, default_port) = match &*scheme.to_ascii_lowercase() {
        "mqtt" | "tcp" => (false, 1883),
        "mqtts" | "ssl" | "tls" => (true, 8883),
        "ws" | "wss" => return Err("MQTT over WebSocket is not supported: use the broker's port for TCP".to_owned()),
        _ => return Err(bad()),
    };
    let rest = rest.strip_suffix('/').unwrap_or(rest);
    let address = [rest.to_owned(), format!("{rest}:{default_port}")].into_iter().find(|address| is_address(address));
    let (host, port) = address.as_ref().and_then(|address| address.rsplit_once(':')).ok_or_else(bad)?;
    Ok((is_encrypted, (host.to_owned(), port.parse().map_err(|_| bad())?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_have_a_scheme_and_may_have_a_port() {
        assert_eq!(parse_url("mqtt://broker"), Ok((false, ("broker".into(), 1883))));
        assert_eq!(parse_url("MQTTS://broker/"), Ok((true, ("broker".into(), 8883))));
        assert_eq!(parse_url("tcp://[::1]:1884"), Ok((false, ("[::1]".into(), 1884))));
        for bad in ["broker:1883", "ws://broker", "mqtt://", "mqtt://broker:0", "mqtt://broker:x", "mqtt://broker/a"] {
            assert!(parse_url(bad).is_err(), "{bad}");
        }
        assert!(!parse_url("mqtt://me:hunter2@broker").expect_err("a password").contains("hunter2"));
    }
}
