//! The security settings of listeners, and the authorizer.

use anyhow::{Context, bail, ensure};
use broker::config::{ListenerConfig, SecurityProtocol};
use security::{
    Principal,
    acl::{Authorizer, WithoutAcl},
    tls::{ClientAuth, NodeTlsSettings, TlsStep},
};

use super::{listeners::Listener, listeners::ProtocolMap, reader::Reader, sasl::sasl, tls};

/// The Java class name of the Kafka authorizer whose rules Ottla implements.
const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// One client port, with the keys that its protocol needs.
pub(super) fn client_listener(
    reader: &Reader<'_>,
    listener: Listener,
    protocols: &ProtocolMap,
) -> anyhow::Result<ListenerConfig> {
    let Listener { name, address } = listener;
    let protocol = protocols.of_clients(&name);
    let reader = reader.of_listener(&name);
    let tls = if protocol.has_tls() {
        // SASL clients are asked for a certificate only if the listener's own setting requires it.
        let asks = if protocol.has_sasl() {
            reader.own()
        } else {
            reader.of_listener(&name)
        };
        let client_auth = tls::client_auth(&asks)?;
        let mut tls = tls::tls(&reader, client_auth).with_context(|| format!("listener {name}"))?;
        if protocol.has_sasl() {
            // A SASL client's principal comes from its login, not from its certificate.
            "DEFAULT".clone_into(&mut tls.principal_rules);
        }
        Some(tls)
    } else {
        None
    };
    let sasl = if protocol.has_sasl() {
        Some(sasl(&reader).with_context(|| format!("listener {name}"))?)
    } else {
        None
    };
    Ok(ListenerConfig {
        name,
        bind: address,
        security_protocol: protocol,
        tls,
        sasl,
    })
}

/// The certificates with which nodes authenticate each other, if this node's internal `listeners` use TLS.
///
/// A process with both roles has one certificate, so its listeners must agree.
pub(super) fn node_tls(
    reader: &Reader<'_>,
    listeners: &[String],
    protocols: &ProtocolMap,
    node_id: protocol::BrokerId,
    hosts: Vec<String>,
) -> anyhow::Result<Option<NodeTlsSettings>> {
    let step = "ottla.internal.tls";
    let otherwise = reader.or_default("security.inter.broker.protocol")?;
    let otherwise = SecurityProtocol::from_name(otherwise.trim()).unwrap_or(SecurityProtocol::Plaintext);
    let mut found = None;
    for name in listeners {
        let protocol = protocols.of(name, otherwise);
        // Kafka applies this key to the brokers' listener only. Here both internal listeners have the same protocol.
        ensure!(
            protocol != SecurityProtocol::Plaintext || otherwise == SecurityProtocol::Plaintext,
            "security.inter.broker.protocol={} would have no effect, because listener.security.protocol.map makes the \
             internal listener {name} PLAINTEXT. Map {name} to SSL, or remove the key",
            otherwise.name()
        );
        let of_one = match protocol {
            SecurityProtocol::Plaintext => None,
            SecurityProtocol::Ssl => {
                let reader = reader.of_listener(name);
                Some(tls::tls(&reader, ClientAuth::Required).with_context(|| format!("listener {name}"))?)
            }
            SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => bail!(
                "listener {name}: nodes authenticate each other with certificates, not passwords: its protocol can be PLAINTEXT \
                 or SSL, not {}",
                protocol.name()
            ),
        };
        ensure!(
            found.as_ref().is_none_or(|found| *found == of_one),
            "the internal listeners {} of this node must have the same protocol, and the same keys",
            listeners.join(" and ")
        );
        found = Some(of_one);
    }
    let Some(tls) = found.flatten() else {
        ensure!(
            reader.text(step).is_none(),
            "{step} controls the internal listener's migration to TLS: map {} to SSL in listener.security.protocol.map",
            listeners.join(" and ")
        );
        return Ok(None);
    };
    Ok(Some(NodeTlsSettings {
        tls,
        node_id: node_id.get(),
        hosts,
        step: match reader.or_default(step)?.trim() {
            "accept" => TlsStep::Accept,
            "dial" => TlsStep::Dial,
            _ => TlsStep::Require,
        },
    }))
}

/// The authorizer's settings, or `None` if authorization is disabled.
pub(super) fn authorizer(reader: &Reader<'_>) -> anyhow::Result<Option<Authorizer>> {
    let key = "authorizer.class.name";
    let Some(class) = reader.text(key).map(|class| class.trim()) else {
        return Ok(None);
    };
    ensure!(
        class == STANDARD_AUTHORIZER,
        "{key}={class}: only {STANDARD_AUTHORIZER} can be used"
    );
    let names = reader.text("super.users").map_or("", String::as_str);
    let super_users = names
        .split(';')
        .map(str::trim)
        .filter(|name| !name.is_empty())
        .map(|name| Principal::parse(name).context("super.users"));
    let everyone = reader.flag("allow.everyone.if.no.acl.found")?;
    Ok(Some(Authorizer {
        super_users: super_users.collect::<anyhow::Result<_>>()?,
        without_acl: if everyone {
            WithoutAcl::Allow
        } else {
            WithoutAcl::Refuse
        },
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::reader::tests::properties;

    #[test]
    fn the_standard_authorizer_is_told_who_may_do_everything() {
        let read = |settings: &[(&str, &str)]| authorizer(&Reader::new(&properties(settings)));
        let class = ("authorizer.class.name", STANDARD_AUTHORIZER);
        assert_eq!(read(&[("super.users", "User:a")]).expect("valid"), None);
        let told = [class, ("super.users", "User:CN=a,O=b;User:c; ")];
        let told = read(&told).expect("valid").expect("an authorizer");
        let users: Vec<_> = told.super_users.iter().map(Principal::as_str).collect();
        assert_eq!(users, ["User:CN=a,O=b", "User:c"]);
        assert_eq!(told.without_acl, WithoutAcl::Refuse);
        let open = read(&[class, ("allow.everyone.if.no.acl.found", "true")]);
        assert_eq!(
            open.expect("valid").expect("there").without_acl,
            WithoutAcl::Allow
        );
        read(&[class, ("super.users", "alice")]).expect_err("no kind");
    }
}
