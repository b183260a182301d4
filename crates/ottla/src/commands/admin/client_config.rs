//! The way into a secured cluster: `--command-config` names a file with the properties of Kafka's own tools.

use std::{collections::HashMap, fs, path::Path, sync::Arc};

use anyhow::{Context, bail, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use broker::config::SecurityProtocol;
use security::{
    Secret,
    jaas::LoginModule,
    sasl::Mechanism,
    tls::{KeyStore, TrustStore},
};
use tonic::{
    Request, Status,
    metadata::{Ascii, MetadataValue},
    service::Interceptor,
};
use transport::{ClientTls, Dialer};

/// What a connection needs besides an address.
#[derive(Clone, Debug, Default)]
pub(super) struct ClientConfig {
    pub(super) dialer: Dialer,
    pub(super) login: Login,
    pub(super) security: ClientSecurity,
}

/// What a Kafka client with the same file would ask of a listener.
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

/// Says in each request who asks.
#[derive(Clone, Debug, Default)]
pub(super) struct Login(Option<MetadataValue<Ascii>>);

impl Interceptor for Login {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(authorization) = &self.0 {
            request
                .metadata_mut()
                .insert("authorization", authorization.clone());
        }
        Ok(request)
    }
}

impl Login {
    fn new(scheme: &str, proof: &str) -> anyhow::Result<Self> {
        let value = format!("{scheme} {proof}").parse::<MetadataValue<Ascii>>();
        let mut value = value.ok().context("the login cannot stand in a header")?;
        value.set_sensitive(true);
        Ok(Self(Some(value)))
    }
}

impl ClientConfig {
    /// Reads a properties file. What says nothing about the connection's security is passed over: the file may be one
    /// for Kafka's tools.
    pub(super) fn read(file: &Path) -> anyhow::Result<Self> {
        let properties = crate::config::read_client_properties(file)?;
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
                login(properties)?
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
    let trust = trust
        .context("whom to trust? Set ssl.truststore.location to a PEM file with the CA's certificate")?;
    let keys = match (
        secret("ssl.keystore.key"),
        secret("ssl.keystore.certificate.chain"),
    ) {
        (Some(key), Some(chain)) => Some(KeyStore::Inline { key, chain }),
        _ => file("ssl.keystore.location").map(KeyStore::File),
    };
    Ok(Dialer::tls(Arc::new(ClientTls::new(keys, trust)?)))
}

fn login(properties: &HashMap<String, String>) -> anyhow::Result<Login> {
    let name = properties.get("sasl.mechanism").map_or("", |name| name.trim());
    match Mechanism::from_name(name) {
        // gRPC has one way for passwords, whichever mechanism Kafka's clients use for them.
        Some(Mechanism::Plain | Mechanism::Scram(_)) => {
            let text = properties
                .get("sasl.jaas.config")
                .context("sasl.jaas.config is not set")?;
            let module = LoginModule::parse(text).context("sasl.jaas.config")?;
            let option = |key: &str| {
                let value = module.options.get(key).map(Secret::expose);
                value.with_context(|| format!("sasl.jaas.config has no {key}"))
            };
            let (user, password) = (option("username")?, option("password")?);
            ensure!(
                !user.contains(':'),
                "the user's name has a colon, which no header can carry"
            );
            Login::new("Basic", &STANDARD.encode(format!("{user}:{password}")))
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
            Login::new("Bearer", token.trim())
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
    fn a_login_goes_into_every_request_and_no_debug() {
        let config = [
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", "SCRAM-SHA-256"),
            LOGIN,
        ];
        let mut login = of(&config).expect("a login").login;
        let request = login.call(Request::new(())).expect("passed on");
        let expected = format!("Basic {}", STANDARD.encode("alice:Geheim"));
        let found = request
            .metadata()
            .get("authorization")
            .and_then(|value| value.to_str().ok());
        assert_eq!(found, Some(expected.as_str()));
        assert!(!format!("{login:?}").contains(&STANDARD.encode("alice:Geheim")));

        let open = of(&[("client.id", "me")])
            .expect("nothing to do")
            .login
            .call(Request::new(()));
        assert!(open.expect("passed on").metadata().is_empty());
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
