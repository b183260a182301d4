//! The security settings of listeners, and the authorizer.

use anyhow::{Context, ensure};
use broker::config::{ListenerConfig, SecurityProtocol};
use metadata::configs::node_keys;
use security::{
    Principal,
    acl::{Authorizer, NoAclPolicy},
    tls::TlsSettings,
};

use super::{listeners::Listener, reader::ConfigReader, sasl::sasl, tls};

/// The Java class name of the Kafka authorizer whose rules Ottla implements.
const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
/// The class names of Kafka's ZooKeeper-mode authorizers, which apply the same rules as the standard authorizer.
const OLDER_AUTHORIZERS: [&str; 2] = [
    "kafka.security.authorizer.AclAuthorizer",
    "kafka.security.auth.SimpleAclAuthorizer",
];

/// Reads the configuration of one client listener, including the keys that its security protocol needs.
pub(super) fn client_listener(
    reader: &ConfigReader<'_>,
    listener: Listener,
    protocol: SecurityProtocol,
) -> anyhow::Result<ListenerConfig> {
    let Listener { name, address } = listener;
    let reader = reader.of_listener(&name);
    let tls = listener_tls(&reader, protocol).with_context(|| format!("listener {name}"))?;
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

/// The TLS settings of `reader`'s listener, if its protocol has TLS.
pub(super) fn listener_tls(
    reader: &ConfigReader<'_>,
    protocol: SecurityProtocol,
) -> anyhow::Result<Option<TlsSettings>> {
    if !protocol.has_tls() {
        return Ok(None);
    }
    if !protocol.has_sasl() {
        return tls::tls(reader, tls::client_auth(reader)?).map(Some);
    }
    // SASL clients are asked for a certificate only if the listener's own setting requires it.
    let mut tls = tls::tls(reader, tls::client_auth(&reader.own())?)?;
    // A SASL client's principal comes from its login, not from its certificate.
    "DEFAULT".clone_into(&mut tls.principal_rules);
    Ok(Some(tls))
}

/// The authorizer's settings, or `None` if authorization is disabled.
pub(super) fn authorizer(reader: &ConfigReader<'_>) -> anyhow::Result<Option<Authorizer>> {
    let key = node_keys::AUTHORIZER_CLASS_NAME.name;
    let Some(class) = reader.text(key).map(|class| class.trim()) else {
        return Ok(None);
    };
    ensure!(
        class == STANDARD_AUTHORIZER || OLDER_AUTHORIZERS.contains(&class),
        "{key}={class}: only {STANDARD_AUTHORIZER} can be used"
    );
    let names = reader
        .text(node_keys::SUPER_USERS.name)
        .map_or("", String::as_str);
    let super_users = names
        .split(';')
        .map(str::trim)
        .filter(|name| !name.is_empty())
        .map(|name| Principal::parse(name).context(node_keys::SUPER_USERS.name));
    let everyone = reader.flag(node_keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND)?;
    Ok(Some(Authorizer {
        super_users: super_users.collect::<anyhow::Result<_>>()?,
        without_acl: if everyone {
            NoAclPolicy::Allow
        } else {
            NoAclPolicy::Reject
        },
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::reader::tests::properties;

    #[test]
    fn authorizer_class_and_super_users_are_parsed() {
        let read = |settings: &[(&str, &str)]| authorizer(&ConfigReader::new(&properties(settings)));
        let class = ("authorizer.class.name", STANDARD_AUTHORIZER);
        assert_eq!(read(&[("super.users", "User:a")]).expect("valid"), None);
        let told = [class, ("super.users", "User:CN=a,O=b;User:c; ")];
        let told = read(&told).expect("valid").expect("an authorizer");
        let users: Vec<_> = told.super_users.iter().map(Principal::as_str).collect();
        assert_eq!(users, ["User:CN=a,O=b", "User:c"]);
        assert_eq!(told.without_acl, NoAclPolicy::Reject);
        let open = read(&[class, ("allow.everyone.if.no.acl.found", "true")]);
        assert_eq!(
            open.expect("valid").expect("there").without_acl,
            NoAclPolicy::Allow
        );
        read(&[class, ("super.users", "alice")]).expect_err("no kind");
        for older in OLDER_AUTHORIZERS {
            assert!(read(&[(class.0, older)]).expect("valid").is_some(), "{older}");
        }
        read(&[(class.0, "com.example.AclAuthorizer")]).expect_err("other rules");
    }
}
