//! The security settings in the `--command-config` file, which uses the client properties of Kafka's tools.

use std::{collections::HashMap, fs, path::Path, sync::Arc};

use anyhow::{Context, bail};
use security::SecurityProtocol;
use security::{
    Secret,
    jaas::LoginModule,
    sasl::Mechanism,
    tls::{KeyStore, TrustStore},
};
use transport::{ClientTls, Dialer};

use super::login::{ALLOW_CLEARTEXT, Fallback, Login, ScramLogin, authorization, basic};

/// What a connection needs besides an address.
#[derive(Clone, Debug, Default)]
pub(super) struct ClientConfig {
    pub(super) dialer: Dialer,
    pub(super) login: Login,
    pub(super) security: ClientSecurity,
}

/// The security settings that a Kafka client would use with this file.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClientSecurity {
    pub(super) protocol: SecurityProtocol,
    pub(super) mechanism: Option<Mechanism>,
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
    /// Reads a properties file. Keys unrelated to security are ignored, so a file for Kafka's tools works unchanged.
    pub(super) fn read(file: &Path) -> anyhow::Result<Self> {
        let properties = crate::client_file::read_client_properties(file)?;
        Self::of(&properties).with_context(|| format!("{} does not fit", file.display()))
    }

    fn of(properties: &HashMap<String, String>) -> anyhow::Result<Self> {
        let protocol = properties
            .get("security.protocol")
            .map_or("PLAINTEXT", |name| name.trim());
        let Some(protocol) = SecurityProtocol::from_name(protocol) else {
            bail!("security.protocol={protocol} is none of PLAINTEXT, SSL, SASL_PLAINTEXT and SASL_SSL");
        };
        let mechanism = properties.get("sasl.mechanism").filter(|_| protocol.has_sasl());
        let mechanism = mechanism.and_then(|name| Mechanism::from_name(name.trim()));
        Ok(Self {
            security: ClientSecurity { protocol, mechanism },
            dialer: if protocol.has_tls() {
                tls(properties)?
            } else {
                Dialer::plain()
            },
            login: if protocol.has_sasl() {
                login(properties, protocol)?
            } else {
                Login::default()
            },
        })
    }
}

fn tls(properties: &HashMap<String, String>) -> anyhow::Result<Dialer> {
    let secret = |key: &str| properties.get(key).map(|text| Secret::new(text.as_str()));
    let file = |key: &str| properties.get(key).map(Into::into);
    let trust = file("ssl.truststore.location").map(TrustStore::File);
    let trust = trust.or_else(|| secret("ssl.truststore.certificates").map(TrustStore::Inline));
    let trust = trust.context(
        "no trusted CA is configured: set ssl.truststore.location to a PEM file with the CA's certificate",
    )?;
    let keys = match (
        secret("ssl.keystore.key"),
        secret("ssl.keystore.certificate.chain"),
    ) {
        (Some(key), Some(chain)) => Some(KeyStore::Inline { key, chain }),
        _ => file("ssl.keystore.location").map(KeyStore::File),
    };
    Ok(Dialer::tls(Arc::new(ClientTls::new(keys, trust)?)))
}

fn fallback(properties: &HashMap<String, String>, protocol: SecurityProtocol) -> anyhow::Result<Fallback> {
    let allowed = properties
        .get(ALLOW_CLEARTEXT)
        .map(|text| text.trim().to_ascii_lowercase());
    Ok(match allowed.as_deref() {
        None | Some("true" | "false") if protocol.has_tls() => Fallback::Always,
        None | Some("false") => Fallback::Never,
        Some("true") => Fallback::ToOldBrokers,
        Some(other) => bail!("{ALLOW_CLEARTEXT}={other} is neither true nor false"),
    })
}

fn login(properties: &HashMap<String, String>, protocol: SecurityProtocol) -> anyhow::Result<Login> {
    let name = properties.get("sasl.mechanism").map_or("", |name| name.trim());
    match Mechanism::from_name(name) {
        Some(mechanism @ (Mechanism::Plain | Mechanism::Scram(_))) => {
            let text = properties
                .get("sasl.jaas.config")
                .context("sasl.jaas.config is not set")?;
            let module = LoginModule::parse(text).context("sasl.jaas.config")?;
            let option = |key: &str| {
                let value = module.options.get(key).map(Secret::expose);
                value.with_context(|| format!("sasl.jaas.config has no {key}"))
            };
            let (user, password) = (option("username")?, Secret::new(option("password")?));
            let Mechanism::Scram(mechanism) = mechanism else {
                return basic(user, &password).map(Login::Header);
            };
            Ok(Login::Scram(Arc::new(ScramLogin {
                mechanism,
                user: user.to_owned(),
                password,
                fallback: fallback(properties, protocol)?,
            })))
        }
        Some(Mechanism::OAuthBearer) => {
            let key = "sasl.oauthbearer.token.endpoint.url";
            let file = properties
                .get(key)
                .and_then(|url| url.trim().strip_prefix("file:"));
            let file = file.with_context(|| format!("{key} must name a file with a token: file:/…"))?;
            // file:/path and file:///path are the same.
            let file = file.strip_prefix("//").unwrap_or(file);
            let token = fs::read_to_string(file).with_context(|| format!("cannot read {file}"))?;
            authorization(&format!("Bearer {}", token.trim())).map(Login::Header)
        }
        None => bail!(
            "sasl.mechanism={name} is none of {}",
            Mechanism::ALL.map(Mechanism::name).join(", ")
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
    fn only_plain_sends_its_password_and_debug_shows_none() {
        let login = |mechanism, allowed| {
            let protocol = ("security.protocol", "SASL_PLAINTEXT");
            let config = of(&[
                protocol,
                ("sasl.mechanism", mechanism),
                (ALLOW_CLEARTEXT, allowed),
                LOGIN,
            ]);
            config.map(|config| config.login)
        };
        let plain = login("PLAIN", "false").expect("a login");
        assert!(matches!(&plain, Login::Header(value) if value == "Basic YWxpY2U6R2VoZWlt"));
        assert!(!format!("{plain:?}").contains("YWxp"));
        for (allowed, expected) in [("false", Fallback::Never), ("true", Fallback::ToOldBrokers)] {
            let scram = login("SCRAM-SHA-256", allowed).expect("a login");
            assert!(matches!(&scram, Login::Scram(login) if login.fallback == expected));
            assert!(!format!("{scram:?}").contains("Geheim"));
        }
        login("SCRAM-SHA-256", "yes").expect_err("not a boolean");
        assert!(matches!(
            of(&[("client.id", "me")]).expect("valid").login,
            Login::None
        ));
    }

    #[test]
    fn what_is_missing_is_named() {
        let sasl = ("security.protocol", "SASL_PLAINTEXT");
        for (config, word) in [
            (vec![("security.protocol", "TLS")], "SASL_SSL"),
            (vec![("security.protocol", "SSL")], "ssl.truststore.location"),
            (vec![sasl], "sasl.mechanism"),
            (vec![sasl, ("sasl.mechanism", "PLAIN")], "sasl.jaas.config"),
            (vec![sasl, ("sasl.mechanism", "OAUTHBEARER")], "file:"),
        ] {
            let error = of(&config).expect_err("incomplete").to_string();
            assert!(error.contains(word), "{error}");
        }
    }
}
