//! The client's settings, from a Kafka `client.properties` file.

use std::{collections::HashMap, path::Path, sync::Arc, time::Duration};

use anyhow::{Context, bail, ensure};
use properties::address::parse_address;
use properties::client_file::{
    self, read_client_properties, security_protocol, tls_settings, user_and_password,
};
use security::jaas::LoginModule;
use security::sasl::SaslMechanism;
use transport::{ClientTls, HostPort};

use super::sasl::{PasswordLogin, SaslLogin, TokenSource};

/// The addresses, timeouts and credentials of a [`KafkaClient`](super::KafkaClient).
#[derive(Clone, Debug)]
pub struct ClientSettings {
    /// `bootstrap.servers`.
    pub bootstrap_servers: Vec<HostPort>,
    /// `client.id`, to which the source's quotas apply.
    pub client_id: String,
    /// `request.timeout.ms`: how long a request may go without a byte sent or received. A fetch may wait its `max_wait` in addition.
    pub request_timeout: Duration,
    /// `socket.connection.setup.timeout.ms`, for DNS, TCP, TLS and SASL together.
    pub connect_timeout: Duration,
    /// `default.api.timeout.ms`: how long a read is retried after retriable errors.
    pub retry_timeout: Duration,
    /// The size of the largest response that is accepted.
    pub max_response_bytes: usize,
    pub(super) tls: Option<Arc<ClientTls>>,
    pub(super) login: Option<SaslLogin>,
}

/// Why client properties cannot be used. The message contains no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SettingsError(String);

impl From<anyhow::Error> for SettingsError {
    fn from(error: anyhow::Error) -> Self {
        Self(format!("{error:#}"))
    }
}

impl ClientSettings {
    /// The name with which the client logs in over SASL.
    pub fn user(&self) -> Option<&str> {
        match self.login.as_ref()? {
            SaslLogin::Password(login) => Some(&login.user),
            SaslLogin::Bearer(_) => None,
        }
    }

    /// Logs in with OAUTHBEARER and the tokens of `source`.
    pub fn set_token_source(&mut self, source: Arc<dyn TokenSource>) {
        self.login = Some(SaslLogin::Bearer(source));
    }

    /// Reads a properties file and the stores that it names, with blocking I/O. `bootstrap_servers` overrides the file's
    /// `bootstrap.servers`. Unrelated keys are ignored, so a file for Kafka's tools works unchanged.
    pub fn read(file: &Path, bootstrap_servers: Option<&str>) -> Result<Self, SettingsError> {
        let settings = Self::parse(&read_client_properties(file)?, bootstrap_servers);
        Ok(settings.with_context(|| format!("{} is not a valid client configuration", file.display()))?)
    }

    /// Like [`ClientSettings::read`], for properties that have been read already.
    pub fn from_properties(
        properties: &HashMap<String, String>,
        bootstrap_servers: Option<&str>,
    ) -> Result<Self, SettingsError> {
        Ok(Self::parse(properties, bootstrap_servers)?)
    }

    fn parse(properties: &HashMap<String, String>, bootstrap_servers: Option<&str>) -> anyhow::Result<Self> {
        let value = |key: &str| {
            properties
                .get(key)
                .map(String::as_str)
                .filter(|value| !value.is_empty())
        };
        let timeout = |key: &str, default_seconds| match value(key).map(|text| (text, text.parse::<u32>())) {
            None => Ok(Duration::from_secs(default_seconds)),
            Some((_, Ok(millis @ 1..))) => Ok(Duration::from_millis(millis.into())),
            Some((text, _)) => bail!("{key}={text} is not a positive number of milliseconds"),
        };
        let configured = value("bootstrap.servers");
        ensure!(
            bootstrap_servers.or(configured).is_some(),
            "bootstrap.servers is not set: set it to host:port of one or more brokers"
        );
        let protocol = security_protocol(properties)?;
        let tls = protocol
            .has_tls()
            .then(|| ClientTls::with_settings(&tls_settings(properties)));
        Ok(Self {
            bootstrap_servers: addresses(&client_file::bootstrap_servers(bootstrap_servers, configured))
                .context("bootstrap.servers")?,
            client_id: value("client.id").unwrap_or("ottla-mirror").to_owned(),
            request_timeout: timeout("request.timeout.ms", 30)?,
            connect_timeout: timeout("socket.connection.setup.timeout.ms", 10)?,
            retry_timeout: timeout("default.api.timeout.ms", 30)?,
            max_response_bytes: 128 << 20,
            tls: tls.transpose()?.map(Arc::new),
            login: protocol.has_sasl().then(|| login(properties)).transpose()?,
        })
    }
}

fn addresses(list: &str) -> anyhow::Result<Vec<HostPort>> {
    let mut addresses = Vec::new();
    for entry in list.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
        let address = parse_address(entry)?;
        ensure!(
            !address.host.is_empty(),
            "{entry:?} has no host: expected host:port"
        );
        addresses.push(address);
    }
    ensure!(
        !addresses.is_empty(),
        "{list:?} names no broker: expected host:port"
    );
    Ok(addresses)
}

fn login(properties: &HashMap<String, String>) -> anyhow::Result<SaslLogin> {
    // GSSAPI is Kafka's default.
    let name = properties
        .get("sasl.mechanism")
        .map_or("GSSAPI", |name| name.trim());
    let scram = match SaslMechanism::from_name(name) {
        Some(SaslMechanism::Plain) => None,
        Some(SaslMechanism::Scram(mechanism)) => Some(mechanism),
        _ => bail!(
            "sasl.mechanism={name} is not supported here: use PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or a client certificate"
        ),
    };
    let (user, password) = user_and_password(properties)?;
    let module = properties
        .get("sasl.jaas.config")
        .and_then(|text| LoginModule::parse(text).ok());
    let is_token = module.is_some_and(|module| {
        module
            .options
            .get("tokenauth")
            .is_some_and(|value| value.expose().eq_ignore_ascii_case("true"))
    });
    Ok(SaslLogin::Password(PasswordLogin {
        scram,
        user,
        password,
        is_token,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokenauth_selects_a_delegation_token() {
        for (option, expected) in [
            ("", false),
            ("tokenauth=\"true\"", true),
            ("tokenauth=false", false),
        ] {
            let module = format!("ScramLoginModule required username=id password=hmac {option};");
            let properties = [
                ("sasl.mechanism", "SCRAM-SHA-256"),
                ("sasl.jaas.config", module.as_str()),
            ];
            let properties = properties.map(|(key, value)| (key.to_owned(), value.to_owned()));
            let login = login(&properties.into()).unwrap();
            assert!(matches!(login, SaslLogin::Password(login) if login.is_token == expected));
        }
    }
}
