//! Ensures that a security setting is either applied or rejected, never silently ignored.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;
use broker::config::SecurityProtocol;
use metadata::configs::{listener_prefix, node_default, node_keys};
use security::sasl::SaslMechanism;

use super::draft::UnvalidatedNodeConfig;

const LISTENER_PREFIX: &str = "listener.name.";
const PROTOCOL_MAP: &str = node_keys::LISTENER_SECURITY_PROTOCOL_MAP.name;

/// The keys that name a Java authentication plugin class, each with the built-in Kafka classes whose behavior Ottla
/// implements.
const PLUGINS: [(&str, &[&str]); 4] = [
    ("principal.builder.class", &["DefaultKafkaPrincipalBuilder"]),
    (
        "sasl.server.callback.handler.class",
        &[
            "PlainServerCallbackHandler",
            "ScramServerCallbackHandler",
            "OAuthBearerValidatorCallbackHandler",
        ],
    ),
    (
        "sasl.oauthbearer.jwt.validator.class",
        &["DefaultJwtValidator", "BrokerJwtValidator"],
    ),
    ("ssl.engine.factory.class", &["DefaultSslEngineFactory"]),
];

type ConfigValuesByKey = BTreeMap<String, String>;

/// Rejects a configured Java authentication plugin, which Ottla cannot load. Ignoring it would authenticate clients by
/// different rules than the operator intended.
pub(super) fn reject_plugins(values: &ConfigValuesByKey) -> anyhow::Result<()> {
    for (key, class) in values {
        let class = class.trim();
        if let Some((_, built_in)) = PLUGINS.iter().find(|(plugin, _)| key.ends_with(plugin)) {
            let name = class
                .strip_prefix("org.apache.kafka.")
                .and_then(|rest| rest.rsplit('.').next());
            ensure!(
                class.is_empty() || name.is_some_and(|name| built_in.contains(&name)),
                "{key}={class}: Ottla cannot load Java plugins. Remove the key, and use the built-in logins and \
                 ssl.principal.mapping.rules (docs/tls.md)"
            );
        }
    }
    Ok(())
}

/// Reports a policy plugin, without which clients could make changes that Kafka denies. It is no error, because an
/// existing cluster may always have run without the policy.
pub(super) fn report_policies(draft: &mut UnvalidatedNodeConfig) {
    for key in ["alter.config.policy.class.name", "create.topic.policy.class.name"] {
        let Some(class) = draft.get(key) else { continue };
        let problem = format!(
            "{key}={class}: Ottla cannot load Java plugins, so the policy is not enforced. Remove the key, and \
             write its rules as topic policies for `ottla apply` (docs/teams.md)"
        );
        draft.bootstrap_blockers.push(problem);
    }
}

/// Returns the listener names, in upper case, from a list such as `A://host:1,B://host:2` or `A:SSL,B:SSL`.
fn names_in(values: &ConfigValuesByKey, key: &str) -> BTreeSet<String> {
    let list = values
        .get(key)
        .map(String::as_str)
        .or_else(|| node_default(key))
        .unwrap_or_default();
    let names = list
        .split(',')
        .filter_map(|item| item.split(':').next())
        .map(str::trim);
    names
        .filter(|name| !name.is_empty())
        .map(str::to_ascii_uppercase)
        .collect()
}

/// Returns the canonical spelling of a per-listener key, if it differs from the given spelling. Environment variable
/// names cannot distinguish `.`, `-` and `_`, so `LISTENER_NAME_OUT_PLAIN_…` may mean listener `OUT_PLAIN`, or
/// mechanism PLAIN of listener `OUT`.
fn respelled(key: &str, listeners: &BTreeSet<String>) -> Option<String> {
    let loose = |text: &str| text.replace(['.', '-'], "_").to_ascii_lowercase();
    // The longest name first, for listeners such as `SASL` and `SASL_SSL`.
    let prefixes = listeners.iter().map(|name| listener_prefix(name));
    let prefix = prefixes
        .filter(|prefix| loose(key).starts_with(&loose(prefix)))
        .max_by_key(String::len)?;
    let rest = key.get(prefix.len()..)?;
    let mechanisms =
        SaslMechanism::ALL.map(|mechanism| format!("{}.", mechanism.name().to_ascii_lowercase()));
    let mechanism = mechanisms
        .into_iter()
        .find(|mechanism| loose(rest).starts_with(&loose(mechanism)));
    let prefix = prefix + &mechanism.unwrap_or_default();
    // Otherwise the key is for another listener whose name merely begins like this one's.
    key.get(..prefix.len())?
        .ends_with('.')
        .then(|| format!("{prefix}{}", &key[prefix.len()..]))
}

/// Normalizes the spelling of each listener's keys. Returns the per-listener keys that match no configured listener.
pub(super) fn match_listener_keys(
    values: &mut ConfigValuesByKey,
    overrides: &ConfigValuesByKey,
) -> Vec<String> {
    let lists = [
        node_keys::LISTENERS.name,
        node_keys::CONTROLLER_LISTENER_NAMES.name,
        node_keys::INTER_BROKER_LISTENER_NAME.name,
        PROTOCOL_MAP,
    ];
    let mut listeners: BTreeSet<String> = lists.iter().flat_map(|key| names_in(values, key)).collect();
    listeners.insert("INTERNAL".to_owned());
    let keys: Vec<String> = values
        .keys()
        .filter(|key| key.starts_with(LISTENER_PREFIX))
        .cloned()
        .collect();
    let mut unmatched = Vec::new();
    for key in keys {
        match respelled(&key, &listeners) {
            Some(read_as) if read_as != key => {
                let value = values.remove(&key).filter(|_| !overrides.contains_key(&read_as));
                values.extend(value.map(|value| (read_as, value)));
            }
            Some(_) => {}
            None => unmatched.push(key),
        }
    }
    unmatched
}

/// Rejects a listener that would default to PLAINTEXT because it is missing from `listener.security.protocol.map`, on a
/// node that is meant to be secured.
pub(super) fn reject_unmapped_listeners(values: &ConfigValuesByKey) -> anyhow::Result<()> {
    let (mapped, listeners) = (
        names_in(values, PROTOCOL_MAP),
        names_in(values, node_keys::LISTENERS.name),
    );
    let mut internal = names_in(values, node_keys::CONTROLLER_LISTENER_NAMES.name);
    internal.extend(names_in(values, node_keys::INTER_BROKER_LISTENER_NAME.name));
    internal.insert("INTERNAL".to_owned());
    // A protected entry for a client listener that does not exist is probably the missing one, misspelt.
    let entries = values
        .get(PROTOCOL_MAP)
        .into_iter()
        .flat_map(|map| map.split(','));
    let has_spare_entry = entries
        .filter_map(|entry| entry.split_once(':'))
        .any(|(name, protocol)| {
            let name = name.trim().to_ascii_uppercase();
            let is_spare = !listeners.contains(&name)
                && !internal.contains(&name)
                && SecurityProtocol::from_name(&name).is_none();
            is_spare && !protocol.trim().eq_ignore_ascii_case("PLAINTEXT")
        });
    let has_shared_keys = values
        .keys()
        .any(|key| key.starts_with("ssl.") || key.starts_with("sasl."));
    let protects_nodes = values
        .get(node_keys::SECURITY_INTER_BROKER_PROTOCOL.name)
        .is_some_and(|protocol| protocol.trim() != "PLAINTEXT");
    for name in listeners
        .difference(&mapped)
        .filter(|name| SecurityProtocol::from_name(name).is_none())
    {
        let prefix = listener_prefix(name);
        let mut own = values.keys().filter_map(|key| key.strip_prefix(&prefix));
        let has_own_keys = own.any(|key| key.contains("ssl.") || key.contains("sasl."));
        let is_suspect = if internal.contains(name) {
            has_own_keys && !protects_nodes
        } else {
            has_own_keys || has_spare_entry || has_shared_keys
        };
        ensure!(
            !is_suspect,
            "listener {name} is missing from {PROTOCOL_MAP}, and would be unprotected. Add {name}:SSL, {name}:SASL_SSL, \
             {name}:SASL_PLAINTEXT or {name}:PLAINTEXT"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(pairs: &[(&str, &str)]) -> ConfigValuesByKey {
        pairs
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect()
    }

    #[test]
    fn only_built_in_plugin_classes_are_accepted() {
        let handler = "listener.name.out.oauthbearer.sasl.server.callback.handler.class";
        let kafkas = "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler";
        assert!(reject_plugins(&values(&[(handler, kafkas), ("principal.builder.class", "")])).is_ok());
        for key in [handler, "principal.builder.class"] {
            let error = reject_plugins(&values(&[(key, "com.example.Ldap")])).unwrap_err();
            assert!(error.to_string().contains(key), "{error}");
        }
    }

    #[test]
    fn listener_keys_match_any_environment_variable_spelling() {
        let mut values = values(&[
            ("listeners", "OUT://:1,my-app://:2,IN_PLAIN://:3"),
            ("listener.name.out_plain.connections.max.reauth.ms", "1"),
            ("listener.name.my_app.ssl.client.auth", "2"),
            ("listener.name.in.plain.sasl.jaas.config", "3"),
            ("listener.name.OUT.ssl.client.auth", "4"),
            ("listener.name.out_2.ssl.client.auth", "5"),
        ]);
        let unmatched = match_listener_keys(&mut values, &ConfigValuesByKey::new());
        assert_eq!(unmatched, ["listener.name.out_2.ssl.client.auth"]);
        assert_eq!(values["listener.name.out.plain.connections.max.reauth.ms"], "1");
        assert_eq!(values["listener.name.my-app.ssl.client.auth"], "2");
        assert_eq!(values["listener.name.in_plain.sasl.jaas.config"], "3");
        assert_eq!(values["listener.name.out.ssl.client.auth"], "4");
    }

    #[test]
    fn a_typo_in_the_protocol_map_does_not_leave_a_listener_unsecured() {
        let check =
            |more| reject_unmapped_listeners(&values(&[("listeners", "EXTERNAL://:1,INTERNAL://:2"), more]));
        assert!(check((PROTOCOL_MAP, "EXTERNAL:SSL")).is_ok());
        assert!(check((PROTOCOL_MAP, "INTERNAL:SSL,CONTROLLER:SSL,SSL:SSL")).is_ok());
        assert!(check((PROTOCOL_MAP, "EXTERN:SSL")).is_err());
        assert!(check(("sasl.enabled.mechanisms", "PLAIN")).is_err());
        assert!(check(("ssl.keystore.location", "broker.pem")).is_err());
        assert!(check(("listener.name.external.ssl.client.auth", "required")).is_err());
        assert!(check(("listener.name.internal.ssl.keystore.location", "node.pem")).is_err());
    }

    #[test]
    fn a_policy_plugin_stops_only_a_new_cluster() {
        let values = [("create.topic.policy.class.name", "com.example.Policy".to_owned())];
        let layers = crate::config::ConfigLayers::default().with_values(values);
        let properties = layers.resolve().expect("a new node starts");
        assert!(properties.notices.concat().contains("com.example.Policy"));
        assert!(properties.bootstrap_blockers[0].contains("not enforced"));
    }
}
