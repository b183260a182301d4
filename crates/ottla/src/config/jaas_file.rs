//! Turns the sections of a JAAS file into `listener.name.LISTENER.MECHANISM.sasl.jaas.config` values.
//!
//! As in Kafka, a key that is set explicitly takes precedence over the file.

use std::collections::BTreeSet;

use anyhow::ensure;
use metadata::configs::{HIDDEN, listener_prefix, node_keys};
use properties::jaas_file::{JAAS_FILE_KEY, JaasSource};
use security::jaas::module_for;

use super::{
    Properties,
    listeners::{ProtocolMap, parse_list},
    reader::ConfigReader,
};

/// Adds the values that the JAAS file supplies. `jvm_options` is the text of `KAFKA_OPTS` and similar variables. The file is
/// read only if a SASL listener lacks a value.
pub(super) fn apply(properties: &mut Properties, jvm_options: &str) -> anyhow::Result<()> {
    let reader = ConfigReader::new(properties);
    let Some(source) = JaasSource::find(reader.text(JAAS_FILE_KEY).map(String::as_str), jvm_options) else {
        return Ok(());
    };
    let unset = unset_logins(&reader)?;
    if unset.is_empty() {
        return Ok(());
    }
    let file = source.read()?;
    let mut found = Vec::new();
    for (listener, mechanism) in unset {
        let section = file.server_section(&listener).unwrap_or_default();
        match module_for(section, &mechanism) {
            Some(module) => {
                let key = format!(
                    "{}{}.sasl.jaas.config",
                    listener_prefix(&listener),
                    mechanism.to_ascii_lowercase()
                );
                found.push((key, module.to_config()));
            }
            // A misspelt section would otherwise show only as failed logins.
            None => ensure!(
                mechanism != "PLAIN" || !section.is_empty() || file.section("KafkaClient").is_some(),
                "{source} has no KafkaServer or {}.KafkaServer section: add one with the PlainLoginModule of listener {listener}",
                listener.to_ascii_lowercase()
            ),
        }
    }
    for (key, value) in found {
        properties.sources.insert(&key, "JAAS file");
        properties.values.insert(key.clone(), HIDDEN.to_owned());
        properties.secrets.insert(key, value);
    }
    Ok(())
}

/// Returns each pair of a SASL listener and a mechanism that it may use for which `sasl.jaas.config` is not set.
fn unset_logins(reader: &ConfigReader<'_>) -> anyhow::Result<BTreeSet<(String, String)>> {
    let protocols = ProtocolMap::parse(
        reader
            .text(node_keys::LISTENER_SECURITY_PROTOCOL_MAP.name)
            .map_or("", String::as_str),
    )?;
    let own = parse_list(
        node_keys::LISTENERS.name,
        &reader.or_default(node_keys::LISTENERS.name)?,
    )?;
    // A broker logs in to the controllers' listener, which is not among its own.
    let controllers = reader.list(node_keys::CONTROLLER_LISTENER_NAMES.name);
    let names = own.into_iter().map(|listener| listener.name).chain(controllers);
    let mut unset = BTreeSet::new();
    for name in names.map(|name| name.to_ascii_uppercase()) {
        if !protocols.of_clients(&name).has_sasl() {
            continue;
        }
        let listener = reader.of_listener(&name);
        let mut mechanisms = listener.list_or_default(node_keys::SASL_ENABLED_MECHANISMS.name)?;
        for key in [
            node_keys::SASL_MECHANISM_INTER_BROKER_PROTOCOL.name,
            node_keys::SASL_MECHANISM_CONTROLLER_PROTOCOL.name,
        ] {
            mechanisms.extend(reader.list(key));
        }
        for mechanism in mechanisms {
            if listener
                .only_of_mechanism(&mechanism)
                .secret(node_keys::SASL_JAAS_CONFIG.name)
                .is_none()
            {
                unset.insert((name.clone(), mechanism.to_ascii_uppercase()));
            }
        }
    }
    Ok(unset)
}

#[cfg(test)]
mod tests {
    use security::jaas::LoginModule;

    use super::*;
    use crate::config::reader::tests::properties;

    const LISTENERS: [(&str, &str); 4] = [
        ("listeners", "A://:1,B://:2,C://:3,OPEN://:4"),
        ("controller.listener.names", "CONTROLLER"),
        (
            "listener.security.protocol.map",
            "A:SASL_SSL,B:SASL_SSL,C:SASL_SSL,CONTROLLER:SASL_SSL,OPEN:PLAINTEXT",
        ),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512"),
    ];

    fn with_file(text: &str, settings: &[(&str, &str)]) -> anyhow::Result<Properties> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, text)?;
        let mut properties = properties(settings);
        let options = format!(
            "-Xmx1g -Djava.security.auth.login.config={}",
            file.path().display()
        );
        apply(&mut properties, &options).map(|()| properties)
    }

    #[test]
    fn a_key_overrides_the_listener_section_which_overrides_the_general_one() {
        let text = r#"KafkaServer { PlainLoginModule required user_all="MARKER"; ScramLoginModule required; };
            b.KafkaServer { PlainLoginModule required user_b="q\"\\"; };"#;
        let explicit = (
            "listener.name.c.plain.sasl.jaas.config",
            "PlainLoginModule required user_c=c;",
        );
        let properties = with_file(text, &[&LISTENERS[..], &[explicit]].concat()).unwrap();
        let login = |prefix: &str| {
            let text = properties
                .secrets
                .get(&format!("listener.name.{prefix}.sasl.jaas.config"))?;
            Some(LoginModule::parse(text.expose()).unwrap())
        };
        for (listener, user, password) in [
            ("a", "all", "MARKER"),
            ("b", "b", "q\"\\"),
            ("c", "c", "c"),
            ("controller", "all", "MARKER"),
        ] {
            let users = login(&format!("{listener}.plain")).unwrap().users();
            assert_eq!((users.len(), users[user].expose()), (1, password));
        }
        assert!(login("a.scram-sha-512").is_some());
        assert_eq!((login("b.scram-sha-512"), login("open.plain")), (None, None));
        assert!(!format!("{properties:?}").contains("MARKER"));
    }

    #[test]
    fn the_file_must_be_valid_only_if_it_is_needed() {
        with_file("broken", &[]).unwrap();
        for (text, expected) in [
            ("\nbroken", "line 2"),
            ("KafkaSrever { PlainLoginModule required; };", "no KafkaServer"),
        ] {
            let error = format!("{:#}", with_file(text, &LISTENERS).unwrap_err());
            assert!(error.contains(expected), "{error}");
        }
    }
}
