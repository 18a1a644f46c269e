//! The keys of `[to.postgres]`, and the connection that they describe. No message quotes the URL.

use std::time::Duration;

use meridian_env::{Env, deadline};
use tokio_postgres::config::SslMode;
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres::{Client, Config, NoTls, Socket};

use super::error::{PostgresError, describe};
use super::names::IDENTIFIER_BYTES_MAX;
use crate::broker_tls::BrokerTls;
use crate::section::Section;

/// Longest wait for one host.
const CONNECT_MAX: Duration = Duration::from_secs(10);
/// Time after which a server that answers no packet is given up. A statement may take any time.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The server and the schema of a copy.
#[derive(Debug)]
pub(crate) struct PostgresTargetSettings {
    config: Box<Config>,
    #[cfg_attr(not(feature = "tls"), expect(dead_code, reason = "a build without TLS refuses its keys"))]
    tls: Option<BrokerTls>,
    pub(super) schema: String,
}

impl PostgresTargetSettings {
    pub(crate) fn read(section: &mut Section<'_>) -> Self {
        section.require("url");
        let mut config = section.parsed("url", config).unwrap_or_default();
        if let Some(password) = section.secret("password") {
            config.password(password.expose());
        }
        let tls = BrokerTls::read(section, (config.get_ssl_mode() == SslMode::Require).then_some("url"));
        if tls.is_some() && config.get_ssl_mode() == SslMode::Disable {
            section.refuse("url", "it has sslmode=disable, but other keys ask for TLS");
        }
        config.ssl_mode(if tls.is_some() { SslMode::Require } else { SslMode::Disable });
        let schema = section.parsed("schema", |name| match name.len() {
            ..=IDENTIFIER_BYTES_MAX => Ok(name.to_owned()),
            bytes => Err(format!("it has {bytes} bytes, over PostgreSQL's limit of {IDENTIFIER_BYTES_MAX}")),
        });
        Self { config: Box::new(config), tls, schema: schema.unwrap_or_else(|| "public".to_owned()) }
    }

    /// Opens a connection, which closes with the client.
    pub(super) async fn connect(&self, env: &Env) -> Result<Client, PostgresError> {
        #[cfg(feature = "tls")]
        if let Some(tls) = &self.tls {
            let connector = tls.connector().map_err(PostgresError::Refused)?;
            return self.connect_with(env, postgres_native_tls::MakeTlsConnector::new(connector)).await;
        }
        self.connect_with(env, NoTls).await
    }

    async fn connect_with<T>(&self, env: &Env, tls: T) -> Result<Client, PostgresError>
    where
        T: MakeTlsConnect<Socket, Stream: Send + 'static>,
    {
        // The library's own timeout ends before the login.
        let each = self.config.get_connect_timeout().copied().unwrap_or(CONNECT_MAX).min(Duration::from_hours(1));
        let wait = each * (self.config.get_hosts().len() as u32 + 1);
        let connected = deadline(&*env.clock, env.clock.now() + wait, self.config.connect(tls)).await;
        let silent = |_| PostgresError::Outage(format!("PostgreSQL did not answer within {wait:?}"));
        let (client, connection) = connected.map_err(silent)??;
        env.spawn(connection);
        Ok(client)
    }
}

/// Parses a URL, or libpq's `host=… dbname=…`.
fn config(url: &str) -> Result<Config, String> {
    if ["prefer", "allow", "verify-ca"].iter().any(|mode| url.contains(&format!("sslmode={mode}"))) {
        return Err("sslmode must be disable, require or verify-full; the last two both check the server".to_owned());
    }
    let parsed = url.replace("sslmode=verify-full", "sslmode=require").parse::<Config>();
    let example = "write it as postgres://USER@HOST:5432/DATABASE";
    let mut config = parsed.map_err(|error| format!("{}: {example}", describe(&error)))?;
    if config.get_password().is_some() {
        return Err("a pipeline file must not contain secrets: use password_file or password_env".to_owned());
    }
    if config.get_hosts().is_empty() && config.get_hostaddrs().is_empty() {
        return Err(format!("it names no host: {example}"));
    }
    if config.get_application_name().is_none() {
        config.application_name("meridian-connect");
    }
    if config.get_connect_timeout().is_none() {
        config.connect_timeout(CONNECT_MAX);
    }
    if config.get_tcp_user_timeout().is_none() {
        config.tcp_user_timeout(SILENCE_MAX);
    }
    if config.get_keepalives_idle() == Config::new().get_keepalives_idle() {
        config.keepalives_idle(SILENCE_MAX / 2);
    }
    if config.get_keepalives_interval().is_none() {
        config.keepalives_interval(SILENCE_MAX / 6);
    }
    Ok(config)
}
