//! A listener's SASL settings (`sasl.*`), as Kafka writes them.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, bail, ensure};
use metadata::configs::node_keys;
use security::{
    Secret,
    acl::Authorizer,
    jaas::LoginModule,
    node::{NodeSaslMechanism, NodeSecuritySettings, listener_settings},
    sasl::{OAuthBearerSettings, ReservedNames, SaslMechanism, SaslSettings, oidc::OidcSettings},
};

use super::{
    kerberos::{KerberosDefaults, kerberos},
    reader::ConfigReader,
};

pub(super) const ALLOWED_URLS_KEY: &str = node_keys::OTTLA_SASL_OAUTHBEARER_ALLOWED_URLS.name;

/// Reads the SASL settings of `reader`'s listener.
pub(super) fn sasl(reader: &ConfigReader<'_>) -> anyhow::Result<SaslSettings> {
    let mechanisms = mechanisms(reader)?;
    let plain_users = if mechanisms.contains(&SaslMechanism::Plain) {
        plain_users(reader)?
    } else {
        None
    };
    let oauth = if mechanisms.contains(&SaslMechanism::OAuthBearer) {
        Some(oauth(&reader.of_mechanism(SaslMechanism::OAuthBearer.name()))?)
    } else {
        None
    };
    let kerberos = mechanisms
        .contains(&SaslMechanism::Gssapi)
        .then(|| kerberos(reader, KerberosDefaults::from_environment()));
    Ok(SaslSettings {
        plain_users,
        oauth,
        kerberos: kerberos.transpose()?,
        max_receive_bytes: reader.number(node_keys::SASL_SERVER_MAX_RECEIVE_SIZE)?,
        max_reauth: max_reauth(reader, &mechanisms)?,
        failure_delay: reader.millis(node_keys::CONNECTION_FAILED_AUTHENTICATION_DELAY_MS)?,
        mechanisms,
    })
}

/// Tells the `listeners` that accept tokens which user names those may not have. That depends on all of the node's listeners.
pub(super) fn reserve_super_user_names<'a>(
    reader: &ConfigReader<'_>,
    authorizer: Option<&Authorizer>,
    nodes: &NodeSecuritySettings,
    listeners: impl Iterator<Item = &'a mut SaslSettings>,
) {
    let allowed = reader.list(node_keys::OTTLA_SASL_OAUTHBEARER_ALLOWED_SUPER_USERS.name);
    let super_users = authorizer
        .into_iter()
        .flat_map(|authorizer| &authorizer.super_users);
    let super_users = super_users.filter(|user| {
        !allowed
            .iter()
            .any(|name| name == user.name() || name == user.as_str())
    });
    let listeners: Vec<_> = listeners.collect();
    let names = ReservedNames::new(super_users, listeners.iter().map(|each| &**each), nodes);
    for oauth in listeners.into_iter().flat_map(|each| &mut each.oauth) {
        oauth.reserved_names.clone_from(&names);
    }
}

/// Reads a listener's SASL settings as they apply to logins by other cluster nodes, which use only password mechanisms.
pub(super) fn node_sasl(reader: &ConfigReader<'_>) -> anyhow::Result<SaslSettings> {
    let enabled = reader.list(node_keys::SASL_ENABLED_MECHANISMS.name);
    let mechanisms = enabled
        .iter()
        .filter_map(|name| NodeSaslMechanism::from_name(name));
    let mechanisms: Vec<SaslMechanism> = mechanisms.map(SaslMechanism::from).collect();
    let users = mechanisms
        .contains(&SaslMechanism::Plain)
        .then(|| plain_users(reader));
    let failure_delay = reader.millis(node_keys::CONNECTION_FAILED_AUTHENTICATION_DELAY_MS)?;
    Ok(listener_settings(
        mechanisms,
        users.transpose()?.flatten(),
        failure_delay,
    ))
}

fn mechanisms(reader: &ConfigReader<'_>) -> anyhow::Result<Vec<SaslMechanism>> {
    let key = node_keys::SASL_ENABLED_MECHANISMS.name;
    let mut mechanisms = Vec::new();
    for name in reader.list_or_default(key)? {
        let mechanism = SaslMechanism::from_name(&name).with_context(|| {
            let all = SaslMechanism::ALL.map(SaslMechanism::name).join(", ");
            format!(
                "{}={name}: unsupported SASL mechanism; expected one of {all}",
                reader.called(key)
            )
        })?;
        if !mechanisms.contains(&mechanism) {
            mechanisms.push(mechanism);
        }
    }
    ensure!(!mechanisms.is_empty(), "{key} is empty: nobody could log in");
    Ok(mechanisms)
}

/// The users configured for PLAIN. As in Kafka, only a key with the mechanism prefix is read.
fn plain_users(reader: &ConfigReader<'_>) -> anyhow::Result<Option<BTreeMap<String, Secret>>> {
    let reader = reader.only_of_mechanism(SaslMechanism::Plain.name());
    let key = node_keys::SASL_JAAS_CONFIG.name;
    let Some(text) = reader.secret(key) else {
        return Ok(None);
    };
    let named = reader.called(key);
    let module = LoginModule::parse(text.expose()).with_context(|| named.clone())?;
    ensure!(
        module.class == "PlainLoginModule",
        "{named}: PLAIN takes org.apache.kafka.common.security.plain.PlainLoginModule, not {}",
        module.class
    );
    Ok(Some(module.users()))
}

/// Reads the listener's `connections.max.reauth.ms`. A listener has a single reauthentication interval, so all its SASL
/// mechanisms must agree on it.
fn max_reauth(reader: &ConfigReader<'_>, mechanisms: &[SaslMechanism]) -> anyhow::Result<Option<Duration>> {
    let key = node_keys::CONNECTIONS_MAX_REAUTH_MS;
    let of = |mechanism: &SaslMechanism| reader.of_mechanism(mechanism.name()).millis(key);
    let times: Vec<Duration> = mechanisms.iter().map(of).collect::<anyhow::Result<_>>()?;
    ensure!(
        times.windows(2).all(|pair| pair[0] == pair[1]),
        "{key} must be the same for all mechanisms of a listener"
    );
    Ok(times.first().copied().filter(|time| !time.is_zero()))
}

/// Fails for an `http:` URL that the operator has not allowed.
fn check_plain_http(reader: &ConfigReader<'_>, key: &str, url: &str) -> anyhow::Result<()> {
    let allowed = reader.list(ALLOWED_URLS_KEY);
    ensure!(
        allowed.iter().any(|allowed| allowed == "*" || allowed == url),
        "{} is an http: URL, so anyone on the network could replace the keys. Use https:, or list the URL in \
         {ALLOWED_URLS_KEY}",
        reader.called(key)
    );
    Ok(())
}

/// Reads `ottla.oidc.*`. An empty issuer turns single sign-on off for one listener.
fn oidc(reader: &ConfigReader<'_>) -> anyhow::Result<Option<OidcSettings>> {
    let (issuer_key, client_key) = (
        node_keys::OTTLA_OIDC_ISSUER.name,
        node_keys::OTTLA_OIDC_CLIENT_ID.name,
    );
    if reader.is_blank(issuer_key) {
        return Ok(None);
    }
    let (issuer, client_id) = match (reader.text(issuer_key), reader.text(client_key)) {
        (Some(issuer), Some(client_id)) => (issuer.trim(), client_id.trim()),
        (None, None) => return Ok(None),
        _ => bail!("single sign-on needs both {issuer_key} and {client_key}"),
    };
    let is_address = |rest: &str| !rest.is_empty() && !rest.contains(['@', '?', '#', ' ']);
    match issuer.split_once("://") {
        Some(("https", rest)) if is_address(rest) => {}
        Some(("http", rest)) if is_address(rest) => check_plain_http(reader, issuer_key, issuer)?,
        _ => bail!(
            "{}: expected an https: URL without a user or a query, such as https://idp.example/realms/main",
            reader.called(issuer_key)
        ),
    }
    let optional = |key| {
        let text = reader.text(key).map(|text| text.trim().to_owned());
        text.filter(|text| !text.is_empty())
    };
    Ok(Some(OidcSettings {
        issuer: issuer.to_owned(),
        client_id: client_id.to_owned(),
        command_line_client_id: optional(node_keys::OTTLA_OIDC_CLI_CLIENT_ID.name),
        audience: optional(node_keys::OTTLA_OIDC_AUDIENCE.name),
        scope: reader.or_default(node_keys::OTTLA_OIDC_SCOPE.name)?,
    }))
}

fn oauth(reader: &ConfigReader<'_>) -> anyhow::Result<OAuthBearerSettings> {
    let oidc = oidc(reader)?;
    let url = node_keys::SASL_OAUTHBEARER_JWKS_ENDPOINT_URL.name;
    let jwks_url = reader.text(url);
    ensure!(
        jwks_url.is_some() || oidc.is_some(),
        "OAUTHBEARER needs {url} or ottla.oidc.issuer: token signatures cannot be verified without the identity \
         provider's keys"
    );
    if let Some(jwks_url) = jwks_url {
        match jwks_url.split(':').next() {
            Some("file" | "https") => {}
            Some("http") => check_plain_http(reader, url, jwks_url)?,
            _ => bail!("{}: expected a file: or https: URL", reader.called(url)),
        }
    }
    let mut issuer = reader
        .text(node_keys::SASL_OAUTHBEARER_EXPECTED_ISSUER.name)
        .cloned();
    let audience = reader.list(node_keys::SASL_OAUTHBEARER_EXPECTED_AUDIENCE.name);
    let mut accepted_clients = Vec::new();
    // Kafka's keys take precedence, so that adding single sign-on rejects no token that a listener has accepted.
    if let Some(oidc) = &oidc {
        if issuer.is_none() && !reader.flag(node_keys::SASL_OAUTHBEARER_ALLOW_UNVERIFIED_ISSUER)? {
            issuer = Some(oidc.issuer.clone());
        }
        if audience.is_empty() && !reader.flag(node_keys::SASL_OAUTHBEARER_ALLOW_UNVERIFIED_AUDIENCE)? {
            accepted_clients.push(oidc.client_id.clone());
            accepted_clients.extend(oidc.command_line_client_id.clone());
        }
        let key = node_keys::OTTLA_OIDC_SERVICE_CLIENT_IDS.name;
        let services = reader.list(key);
        ensure!(
            services.is_empty() || !accepted_clients.is_empty(),
            "{} would have no effect, because sasl.oauthbearer.expected.audience or allow.unverified.audience decides which \
             tokens are accepted: remove one of them for this listener",
            reader.called(key)
        );
        accepted_clients.extend(services);
    }
    for (is_set, expected, unverified) in [
        (
            issuer.is_some(),
            node_keys::SASL_OAUTHBEARER_EXPECTED_ISSUER.name,
            node_keys::SASL_OAUTHBEARER_ALLOW_UNVERIFIED_ISSUER,
        ),
        (
            !audience.is_empty() || !accepted_clients.is_empty(),
            node_keys::SASL_OAUTHBEARER_EXPECTED_AUDIENCE.name,
            node_keys::SASL_OAUTHBEARER_ALLOW_UNVERIFIED_AUDIENCE,
        ),
    ] {
        ensure!(
            is_set || reader.flag(unverified)?,
            "OAUTHBEARER needs {expected}, or {unverified}=true to accept any value"
        );
    }
    Ok(OAuthBearerSettings {
        jwks_url: jwks_url.cloned(),
        oidc,
        accepted_clients,
        jwks_refresh: reader.millis(node_keys::SASL_OAUTHBEARER_JWKS_ENDPOINT_REFRESH_MS)?,
        issuer,
        audience: (!audience.is_empty()).then_some(audience),
        subject_claim: reader.or_default(node_keys::SASL_OAUTHBEARER_SUB_CLAIM_NAME.name)?,
        reserved_names: ReservedNames::default(),
        clock_skew: Duration::from_secs(reader.number(node_keys::SASL_OAUTHBEARER_CLOCK_SKEW_SECONDS)?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::reader::tests::properties;

    fn read(settings: &[(&str, &str)]) -> anyhow::Result<SaslSettings> {
        sasl(&ConfigReader::new(&properties(settings)).of_listener("OUT"))
    }

    #[test]
    fn listener_sasl_settings_are_read() {
        let jaas = "org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"a\";";
        let settings = read(&[
            ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512"),
            ("listener.name.out.plain.sasl.jaas.config", jaas),
            ("connections.max.reauth.ms", "60000"),
        ])
        .expect("valid");
        assert_eq!(settings.mechanisms.len(), 2);
        assert_eq!(settings.plain_users.expect("some")["alice"].expose(), "a");
        assert_eq!(settings.max_reauth, Some(Duration::from_secs(60)));
        let plain = read(&[("sasl.enabled.mechanisms", "PLAIN"), ("sasl.jaas.config", jaas)]);
        assert_eq!(
            plain.expect("valid").plain_users,
            None,
            "the key names no mechanism"
        );
    }

    #[test]
    fn oauthbearer_requires_keys_issuer_and_audience_settings() {
        let (mechanism, keys) = (
            ("sasl.enabled.mechanisms", "OAUTHBEARER"),
            ("sasl.oauthbearer.jwks.endpoint.url", "file:/keys.json"),
        );
        let issuer = ("sasl.oauthbearer.expected.issuer", "https://issuer");
        let anybody = ("sasl.oauthbearer.allow.unverified.audience", "true");
        for (settings, missing) in [
            (vec![mechanism], "jwks.endpoint.url"),
            (vec![mechanism, keys], "expected.issuer"),
            (vec![mechanism, keys, issuer], "expected.audience"),
        ] {
            let error = read(&settings).expect_err("refused").to_string();
            assert!(error.contains(missing), "{error}");
        }
        let http = (keys.0, "http://localhost/keys");
        for (allowed, expected) in [("", false), ("http://localhost/other", false), (http.1, true)] {
            assert_eq!(
                read(&[mechanism, http, issuer, anybody, (ALLOWED_URLS_KEY, allowed)]).is_ok(),
                expected
            );
        }
        let oauth = read(&[mechanism, keys, issuer, anybody])
            .expect("valid")
            .oauth
            .expect("there");
        assert_eq!((oauth.audience, oauth.subject_claim.as_str()), (None, "sub"));
    }

    #[test]
    fn an_issuer_and_a_client_id_are_enough_and_kafkas_keys_take_precedence() {
        let mechanism = ("sasl.enabled.mechanisms", "OAUTHBEARER");
        let issuer = ("listener.name.out.ottla.oidc.issuer", "https://issuer");
        let client = ("ottla.oidc.client.id", "console");
        let oauth = |settings: &[(&str, &str)]| read(settings).expect("valid").oauth.expect("enabled");
        let alone = oauth(&[mechanism, issuer, client]);
        assert_eq!(alone.issuer.as_deref(), Some("https://issuer"));
        assert_eq!(alone.accepted_clients, ["console"]);
        let (cli, services) = (
            ("ottla.oidc.cli.client.id", "cli"),
            ("ottla.oidc.service.client.ids", "a,b"),
        );
        let several = oauth(&[mechanism, issuer, client, cli, services]);
        assert_eq!(several.accepted_clients, ["console", "cli", "a", "b"]);
        for kafkas in [
            ("sasl.oauthbearer.expected.audience", "kafka"),
            ("sasl.oauthbearer.allow.unverified.audience", "true"),
        ] {
            assert!(
                oauth(&[mechanism, issuer, client, cli, kafkas])
                    .accepted_clients
                    .is_empty()
            );
            read(&[mechanism, issuer, client, services, kafkas]).expect_err("the list would be ignored");
        }
        for (settings, says) in [
            (vec![mechanism, issuer], "needs both"),
            (
                vec![mechanism, (issuer.0, "issuer"), client],
                "expected an https:",
            ),
            (
                vec![mechanism, (issuer.0, "http://issuer"), client],
                ALLOWED_URLS_KEY,
            ),
        ] {
            let error = read(&settings).expect_err("refused").to_string();
            assert!(error.contains(says), "{error}");
        }
    }

    #[test]
    fn the_default_gssapi_mechanism_needs_a_login_module() {
        let error = read(&[]).expect_err("GSSAPI").to_string();
        assert!(
            error.contains("GSSAPI") && error.contains("SCRAM-SHA-256"),
            "{error}"
        );
    }
}
