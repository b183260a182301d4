//! The security settings in the `--command-config` file, which uses the client properties of Kafka's tools.

use std::{collections::HashMap, fs, sync::Arc};

use anyhow::{Context, bail};
use properties::client_file::{security_protocol, tls_settings, user_and_password};
use security::SecurityProtocol;
use security::sasl::SaslMechanism;
use transport::{ClientTls, Dialer};

use super::StoredLogin;
use super::login::{LoginCredentials, ScramLogin, basic, bearer};

/// The TLS and login settings of a CLI connection.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientConfig {
    /// `bootstrap.servers`.
    pub(super) bootstrap_servers: Option<String>,
    pub(crate) dialer: Dialer,
    pub(super) login: LoginCredentials,
    pub(super) security: ClientSecurity,
}

/// The security settings that a Kafka client would use with this file.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClientSecurity {
    pub(super) protocol: SecurityProtocol,
    pub(super) mechanism: Option<SaslMechanism>,
}

impl Default for ClientSecurity {
    fn default() -> Self {
        Self {
            protocol: SecurityProtocol::Plaintext,
            mechanism: None,
        }
    }
}

impl ClientConfig {
    /// Keys unrelated to security are ignored, so a file for Kafka's tools works unchanged.
    pub(crate) fn of(properties: &HashMap<String, String>) -> anyhow::Result<Self> {
        let protocol = security_protocol(properties)?;
        let mechanism = properties.get("sasl.mechanism").filter(|_| protocol.has_sasl());
        let mechanism = mechanism.and_then(|name| SaslMechanism::from_name(name.trim()));
        Ok(Self {
            bootstrap_servers: properties.get("bootstrap.servers").cloned(),
            security: ClientSecurity { protocol, mechanism },
            dialer: if protocol.has_tls() {
                Dialer::tls(Arc::new(ClientTls::with_settings(&tls_settings(properties))?))
            } else {
                Dialer::plain()
            },
            login: if protocol.has_sasl() {
                login(properties, protocol)?
            } else {
                LoginCredentials::default()
            },
        })
    }
}

fn login(
    properties: &HashMap<String, String>,
    protocol: SecurityProtocol,
) -> anyhow::Result<LoginCredentials> {
    let name = properties.get("sasl.mechanism").map_or("", |name| name.trim());
    match SaslMechanism::from_name(name) {
        Some(mechanism @ (SaslMechanism::Plain | SaslMechanism::Scram(_))) => {
            let (user, password) = user_and_password(properties)?;
            let SaslMechanism::Scram(mechanism) = mechanism else {
                return basic(&user, &password).map(|value| LoginCredentials::Header(value, Some(user)));
            };
            Ok(LoginCredentials::Scram(Arc::new(ScramLogin {
                mechanism,
                user,
                password,
                has_tls: protocol.has_tls(),
            })))
        }
        Some(SaslMechanism::OAuthBearer) => {
            if let Some(login) = StoredLogin::of(properties) {
                return Ok(LoginCredentials::Stored(login));
            }
            let key = "sasl.oauthbearer.token.endpoint.url";
            let file = properties
                .get(key)
                .and_then(|url| url.trim().strip_prefix("file:"));
            let file = file.with_context(|| {
                format!("{key} must name a file that contains an OAuth token: file:/…, or run `ottla login`")
            })?;
            // file:/path and file:///path are the same.
            let file = file.strip_prefix("//").unwrap_or(file);
            let token = fs::read_to_string(file).with_context(|| format!("cannot read {file}"))?;
            bearer(token.trim()).map(|value| LoginCredentials::Header(value, None))
        }
        None if name.is_empty() => {
            bail!(
                "sasl.mechanism is not set: set it to PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER, or run `ottla login`"
            )
        }
        Some(SaslMechanism::Gssapi) | None => bail!(
            "sasl.mechanism={name} is not one of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER; ottla cannot log \
             in with Kerberos (GSSAPI)"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(lines: &[(&str, &str)]) -> anyhow::Result<ClientConfig> {
        let lines = lines
            .iter()
            .map(|&(key, value)| (key.to_owned(), value.to_owned()));
        ClientConfig::of(&lines.collect())
    }

    const LOGIN: (&str, &str) = (
        "sasl.jaas.config",
        r#"org.apache.kafka.common.security.scram.ScramLoginModule required username="alice" password="Geheim";"#,
    );

    #[test]
    fn only_plain_sends_the_password_and_debug_hides_it() {
        let login = |mechanism| {
            let protocol = ("security.protocol", "SASL_PLAINTEXT");
            let config = of(&[protocol, ("sasl.mechanism", mechanism), LOGIN]);
            config.map(|config| config.login)
        };
        let plain = login("PLAIN").expect("a login");
        assert!(matches!(&plain, LoginCredentials::Header(value, _) if value == "Basic YWxpY2U6R2VoZWlt"));
        assert!(!format!("{plain:?}").contains("YWxp"));
        let scram = login("SCRAM-SHA-256").expect("a login");
        assert!(matches!(&scram, LoginCredentials::Scram(login) if !login.has_tls));
        assert!(!format!("{scram:?}").contains("Geheim"));
        assert!(matches!(
            of(&[("client.id", "me")]).expect("valid").login,
            LoginCredentials::None
        ));
    }

    #[test]
    fn missing_properties_are_reported() {
        let sasl = ("security.protocol", "SASL_PLAINTEXT");
        for (config, word) in [
            (vec![("security.protocol", "TLS")], "SASL_SSL"),
            (
                vec![
                    ("security.protocol", "SSL"),
                    ("ssl.truststore.location", "/absent.jks"),
                ],
                "/absent.jks",
            ),
            (vec![sasl], "sasl.mechanism"),
            (vec![sasl, ("sasl.mechanism", "PLAIN")], "sasl.jaas.config"),
            (vec![sasl, ("sasl.mechanism", "OAUTHBEARER")], "file:"),
        ] {
            let error = of(&config).expect_err("incomplete").to_string();
            assert!(error.contains(word), "{error}");
        }
    }
}
