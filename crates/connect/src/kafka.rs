//! The connection to Kafka, as consumers and producers share it.

use rdkafka::ClientConfig;

use crate::broker_tls::BrokerTls;
use crate::section::{Password, Section};

const MECHANISMS: [(&str, &str); 3] =
    [("PLAIN", "PLAIN"), ("SCRAM-SHA-256", "SCRAM-SHA-256"), ("SCRAM-SHA-512", "SCRAM-SHA-512")];

/// Addresses and credentials of a Kafka cluster.
#[derive(Clone, Default, Debug)]
pub(crate) struct KafkaConnection {
    pub(crate) brokers: Vec<String>,
    tls: Option<BrokerTls>,
    sasl: Option<SaslLogin>,
}

#[derive(Clone, Debug)]
struct SaslLogin {
    mechanism: &'static str,
    username: String,
    password: Password,
}

impl KafkaConnection {
    /// Reads the keys `brokers`, `username`, `password_file`, `password_env`, `mechanism`, and those of TLS.
    pub(crate) fn read(section: &mut Section<'_>) -> Self {
        let brokers = section.required_list("brokers");
        for broker in brokers.iter().filter(|broker| !crate::cluster::is_address(broker)) {
            section.refuse("brokers", format!("{broker:?} is not HOST:PORT, such as \"kafka:9092\""));
        }
        let tls = BrokerTls::read(section, None);
        let (username, password) = (section.optional("username"), section.secret("password"));
        let mechanism = section.choice("mechanism", &MECHANISMS).unwrap_or("PLAIN");
        if mechanism != "PLAIN" {
            section.require_tls_build("mechanism");
        }
        if section.has("mechanism") || section.has_secret("password") {
            section.require("username");
        }
        if username.is_some() && !section.has_secret("password") {
            section.refuse("username", "it needs password_file or password_env");
        }
        let sasl = username.zip(password).map(|(username, password)| SaslLogin { mechanism, username, password });
        Self { brokers, tls, sasl }
    }

    /// Returns librdkafka's settings for these brokers.
    pub(crate) fn config(&self) -> ClientConfig {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", self.brokers.join(",")).set("client.id", "meridian-connect");
        config.set("socket.keepalive.enable", "true").set("socket.nagle.disable", "true");
        let protocol = match (&self.sasl, &self.tls) {
            (None, None) => "plaintext",
            (None, Some(_)) => "ssl",
            (Some(_), None) => "sasl_plaintext",
            (Some(_), Some(_)) => "sasl_ssl",
        };
        config.set("security.protocol", protocol);
        if let Some(SaslLogin { mechanism, username, password }) = &self.sasl {
            config.set("sasl.mechanism", *mechanism).set("sasl.username", username);
            config.set("sasl.password", password.expose());
        }
        let BrokerTls { ca_cert, identity } = self.tls.clone().unwrap_or_default();
        if let Some(file) = ca_cert {
            config.set("ssl.ca.location", file.to_string_lossy());
        }
        if let Some((certificate, key)) = identity {
            config.set("ssl.certificate.location", certificate.to_string_lossy());
            config.set("ssl.key.location", key.to_string_lossy());
        }
        config
    }
}

/// Returns the name if Kafka allows it for a topic.
pub(crate) fn topic_name(name: &str) -> Result<String, String> {
    let is_legal = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    match is_legal && name.len() <= 249 && !matches!(name, "." | "..") {
        true => Ok(name.to_owned()),
        false => Err(format!("invalid Kafka topic {name:?}: use up to 249 letters, digits, '.', '_' and '-'")),
    }
}
