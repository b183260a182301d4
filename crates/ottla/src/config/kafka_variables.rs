//! The environment variables of the apache/kafka, confluentinc/cp-kafka and bitnami/kafka images.

use std::collections::BTreeMap;

use anyhow::Context;
use metadata::configs::node_keys;

use super::{
    bitnami::{self, BitnamiVariables},
    container_files::ContainerFileSystem,
    properties::IgnoredConfigEntry,
};

/// The variables that name the cluster, in order of precedence.
const CLUSTER_ID_VARIABLES: [&str; 3] = ["CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID", "KAFKA_CLUSTER_ID"];
const INITIAL_CONTROLLERS_VARIABLE: &str = "KAFKA_INITIAL_CONTROLLERS";

/// Where the Apache and Confluent images look for the files that [`SECRET_FILES`] name.
const SECRETS_DIR: &str = "/etc/kafka/secrets";

/// Variables that name a file in [`SECRETS_DIR`]. For a key store or trust store, the configuration key is set to the
/// file's path. For a password, it is set to the file's content.
const SECRET_FILES: [(&str, &str); 5] = [
    (
        "KAFKA_SSL_KEYSTORE_FILENAME",
        node_keys::SSL_KEYSTORE_LOCATION.name,
    ),
    (
        "KAFKA_SSL_TRUSTSTORE_FILENAME",
        node_keys::SSL_TRUSTSTORE_LOCATION.name,
    ),
    (
        "KAFKA_SSL_KEYSTORE_CREDENTIALS",
        node_keys::SSL_KEYSTORE_PASSWORD.name,
    ),
    ("KAFKA_SSL_KEY_CREDENTIALS", node_keys::SSL_KEY_PASSWORD.name),
    (
        "KAFKA_SSL_TRUSTSTORE_CREDENTIALS",
        node_keys::SSL_TRUSTSTORE_PASSWORD.name,
    ),
];

/// Keys for which an empty value has a different meaning from an unset one. For all other keys, an empty variable
/// counts as unset.
const MAY_BE_EMPTY: [&str; 2] = [
    node_keys::SSL_ENDPOINT_IDENTIFICATION_ALGORITHM.name,
    node_keys::LOG_CLEANUP_POLICY.name,
];

/// The environment, by variable name.
pub(super) type EnvironmentVariables = BTreeMap<String, String>;

/// The configuration keys that a container's environment variables set.
#[derive(Clone, Debug, Default)]
pub(super) struct KafkaVariables {
    /// Each key's value, and the variable that set it.
    pub(super) keys: BTreeMap<String, (String, String)>,
    pub(super) ignored: Vec<IgnoredConfigEntry>,
    pub(super) cluster_id: Option<String>,
    /// The initial voters of a new controller quorum, in the format of `ottla format --initial-controllers`.
    pub(super) initial_controllers: Option<String>,
    /// The Bitnami-specific variables, if the environment was written for Bitnami's Kafka image.
    pub(super) bitnami: Option<BitnamiVariables>,
    pub(super) files: ContainerFileSystem,
}

impl KafkaVariables {
    pub(super) fn read(variables: &EnvironmentVariables, files: ContainerFileSystem) -> anyhow::Result<Self> {
        let get = |name: &str| Some(variables.get(name)?.trim().to_owned()).filter(|value| !value.is_empty());
        let mut read = Self {
            cluster_id: CLUSTER_ID_VARIABLES.into_iter().find_map(get),
            initial_controllers: get(INITIAL_CONTROLLERS_VARIABLE),
            bitnami: BitnamiVariables::detect(variables, &files)?,
            files,
            ..Self::default()
        };
        // If a key has both forms, the plain one wins, as in all three images.
        for (variable, value) in variables {
            if let Some(name) = variable.strip_prefix("KAFKA_CFG_") {
                read.add(variable, name, value);
            }
        }
        for (variable, value) in variables {
            if let Some(name) = variable.strip_prefix("KAFKA_")
                && !name.starts_with("CFG_")
                && !read.is_container_variable(variable, value)
            {
                read.add(variable, bitnami::current_name(name), value);
            }
        }
        for (variable, key) in SECRET_FILES {
            let Some(name) = get(variable) else { continue };
            let path = format!("{SECRETS_DIR}/{name}");
            let value = if key.ends_with(".location") {
                path
            } else if read.files.exists(&path) {
                read.files.read(&path).context(variable)?
            } else {
                // The images read these files only if a listener needs them. A store that does then fails to open.
                read.ignored.push(IgnoredConfigEntry::new(
                    variable,
                    format!("it names no file in {SECRETS_DIR}"),
                ));
                continue;
            };
            let is_overridden =
                key.ends_with(".location") && !read.files.exists(&value) && read.keys.contains_key(key);
            if !is_overridden {
                read.keys.insert(key.to_owned(), (value, variable.to_owned()));
            }
        }
        Ok(read)
    }

    /// Whether a variable configures the image or the JVM, or was injected by Kubernetes or a Docker link.
    fn is_container_variable(&self, variable: &str, value: &str) -> bool {
        const PREFIXES: [&str; 7] = ["JMX", "JVM_", "HEAP_", "GC_", "LOG4J", "TOOLS_", "ENV_"];
        const NAMES: [&str; 6] = ["CONF_FILE", "VERSION", "HOME", "DEBUG", "DATA_DIRS", "NAME"];
        let name = &variable["KAFKA_".len()..];
        let is_injected = ["tcp://", "udp://", "sctp://"]
            .iter()
            .any(|scheme| value.starts_with(scheme))
            || variable.ends_with("_SERVICE_HOST")
            || variable.contains("_SERVICE_PORT")
            || (variable.split("_PORT_").skip(1))
                .any(|rest| rest.starts_with(|first: char| first.is_ascii_digit()));
        is_injected
            || variable.ends_with("_OPTS")
            || PREFIXES.iter().any(|prefix| name.starts_with(prefix))
            || NAMES.contains(&name)
            || CLUSTER_ID_VARIABLES.contains(&variable)
            || variable == INITIAL_CONTROLLERS_VARIABLE
            || SECRET_FILES.iter().any(|(known, _)| *known == variable)
            || (self.bitnami.is_some() && bitnami::is_own_variable(variable))
    }

    fn add(&mut self, variable: &str, name: &str, value: &str) {
        let key = key_of(name);
        if !value.trim().is_empty() || MAY_BE_EMPTY.iter().any(|known| key.ends_with(known)) {
            self.keys.insert(key, (unescape(value), variable.to_owned()));
        }
    }
}

/// The key for a variable's name without its prefix: `_` is `.`, `__` is `_`, and `___` is `-`.
fn key_of(name: &str) -> String {
    let dotted = name.to_ascii_lowercase().replace('_', ".");
    dotted.replace("...", "-").replace("..", "_")
}

/// Interprets the escape sequences of a properties file in a variable's value. Kafka's container images copy values
/// into such a file, so users continue JAAS entries with `\` and write PEM text with `\n`.
fn unescape(value: &str) -> String {
    let mut text = String::with_capacity(value.len());
    let mut rest = value;
    while let Some((before, after)) = rest.split_once('\\') {
        text.push_str(before);
        let mut chars = after.chars();
        let escaped = chars.next();
        rest = chars.as_str();
        let code = rest.get(..4).and_then(|hex| u32::from_str_radix(hex, 16).ok());
        match (escaped, code.and_then(char::from_u32)) {
            (None | Some('\n' | '\r'), _) => rest = rest.trim_start(),
            (Some('n'), _) => text.push('\n'),
            (Some('r'), _) => text.push('\r'),
            (Some('t'), _) => text.push('\t'),
            (Some('f'), _) => text.push('\x0c'),
            (Some('u'), Some(character)) => {
                text.push(character);
                rest = &rest[4..];
            }
            (Some(other), _) => text.push(other),
        }
    }
    text + rest
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn read(pairs: &[(&str, &str)]) -> anyhow::Result<KafkaVariables> {
        let variables = pairs
            .iter()
            .map(|&(name, value)| (name.to_owned(), value.to_owned()));
        KafkaVariables::read(&variables.collect(), ContainerFileSystem::default())
    }

    #[test]
    fn names_and_values_are_unescaped() {
        assert_eq!(
            key_of("LISTENER_NAME_SASL__SSL_SCRAM___SHA___256_SASL_JAAS_CONFIG"),
            "listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config"
        );
        assert_eq!(
            unescape("Module required \\\n   user=\"a\";"),
            "Module required user=\"a\";"
        );
        assert_eq!(unescape(r"a\nb\\c\u00e9\ d\"), "a\nb\\c\u{e9} d");
    }

    #[test]
    fn variables_of_the_jvm_and_of_kubernetes_are_skipped_silently() {
        let read = read(&[
            ("KAFKA_HEAP_OPTS", "-Xmx1g"),
            ("KAFKA_OPTS", "-Da=b"),
            ("KAFKA_JMX_PORT", "9101"),
            ("KAFKA_LOG4J_LOGGERS", "kafka=WARN"),
            ("KAFKA_TOOLS_LOG4J_LOGLEVEL", "ERROR"),
            ("KAFKA_PORT", "tcp://10.0.0.1:9092"),
            ("KAFKA_PORT_9092_TCP_ADDR", "10.0.0.1"),
            ("KAFKA_UI_SERVICE_HOST", "10.0.0.2"),
            ("KAFKA_SERVICE_PORT_CLIENT", "9092"),
            ("KAFKA_ADVERTISED_LISTENERS", ""),
        ])
        .expect("valid");
        assert!(read.keys.is_empty() && read.ignored.is_empty(), "{read:?}");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn doubling_backslashes_protects_any_value(value in "[\\\\un0-9aé\n ]{0,12}") {
            prop_assert!(unescape(&value).len() <= value.len());
            prop_assert_eq!(unescape(&value.replace('\\', "\\\\")), value);
        }
    }
}
