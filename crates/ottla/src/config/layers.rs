//! The sources of configuration values and their precedence.
//!
//! The file uses Kafka's keys. The environment variable `OTTLA_NODE_ID` overrides `node.id`, and `--set key=value`
//! overrides both. In container mode, `KAFKA_NODE_ID` lies between the file and `OTTLA_NODE_ID`.
//!
//! A Kafka key that Ottla does not support is a warning, as are most unknown keys (see `unknown_keys`). An unknown
//! `OTTLA_` variable is always a warning, because Kubernetes sets `OTTLA_PORT` and `OTTLA_SERVICE_HOST`
//! in every container next to a service named `ottla`.

use std::{collections::BTreeMap, fs::File, io::Read, path::Path};

use anyhow::{Context, bail, ensure};
use metadata::{
    ClusterImage,
    configs::{
        CleanerSettings, ConfigError, ConfigScope, ConfigType, HIDDEN, NodeDefaults, config_kind,
        is_known_but_absent, key_of_variable, node_keys, overrides_without_effect, stored_value,
    },
};
use properties::providers;
use security::Secret;

use super::{
    AutoFormatSettings, Properties, defaults, draft::UnvalidatedNodeConfig, kafka_values,
    kafka_variables::KafkaVariables, unapplied, unknown_keys,
};

/// The largest properties file.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// Environment variables that are not configuration keys.
const RESERVED: [&str; 7] = [
    "OTTLA_KAFKA_ENV",
    "OTTLA_BOOTSTRAP_SERVER",
    "OTTLA_COMMAND_CONFIG",
    "OTTLA_PROFILE",
    "OTTLA_LOG",
    "OTTLA_BIN",
    "OTTLA_NO_INITIAL_CONTROLLERS",
];

/// The sources of a node's configuration, in the order in which they override each other.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConfigLayers {
    file: BTreeMap<String, String>,
    /// The lines of the file with UTF-8 characters, which are misread as Latin-1.
    utf8_lines: Vec<usize>,
    /// The configuration keys from the environment variables of Kafka's container images, such as `KAFKA_NODE_ID`.
    /// `None` if the node does not read those variables.
    container: Option<KafkaVariables>,
    environment: BTreeMap<String, String>,
    command_line: BTreeMap<String, String>,
    strange_variables: Vec<String>,
    /// `KAFKA_OPTS` and similar variables, which may name a JAAS file.
    jvm_options: Secret,
    /// Whether a controller that formats its directory automatically must join an existing quorum instead of
    /// bootstrapping a new one.
    no_initial_controllers: bool,
}

impl ConfigLayers {
    /// Reads a properties file.
    pub(crate) fn with_file(mut self, path: &Path) -> anyhow::Result<Self> {
        let mut bytes = Vec::new();
        File::open(path)
            .and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes))
            .with_context(|| format!("cannot open the configuration {}", path.display()))?;
        let malformed = || format!("{} is not a properties file", path.display());
        ensure!(
            bytes.len() as u64 <= MAX_FILE_BYTES,
            "{}: the file is larger than 16 MiB",
            malformed()
        );
        let text = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes);
        // The encoding stays Kafka's, because another one would change the paths and passwords of existing nodes.
        let lines = (1..).zip(str::from_utf8(text).unwrap_or_default().lines());
        self.utf8_lines = lines
            .filter(|(_, line)| !line.is_ascii() && !line.trim_start().starts_with(['#', '!']))
            .map(|(number, _)| number)
            .collect();
        self.file = java_properties::read(text)
            .with_context(malformed)?
            .into_iter()
            .collect();
        Ok(self)
    }

    /// Turns on container mode, in which the environment variables of Kafka's container images configure the node.
    pub(super) fn with_container(mut self, variables: KafkaVariables, no_initial_controllers: bool) -> Self {
        self.container = Some(variables);
        self.no_initial_controllers = no_initial_controllers;
        self
    }

    /// Whether the file, an `OTTLA_` variable or an argument sets this key.
    pub(super) fn has(&self, key: &str) -> bool {
        [&self.file, &self.environment, &self.command_line]
            .iter()
            .any(|layer| layer.contains_key(key))
    }

    /// Whether the file sets any of Kafka's or Ottla's keys.
    pub(super) fn has_keys_in_file(&self) -> bool {
        self.file
            .keys()
            .any(|key| config_kind(ConfigScope::Node, key).is_ok() || is_known_but_absent(key))
    }

    /// Adds values with the precedence of the properties file.
    pub(crate) fn with_values<'a>(mut self, values: impl IntoIterator<Item = (&'a str, String)>) -> Self {
        self.file
            .extend(values.into_iter().map(|(key, value)| (key.to_owned(), value)));
        self
    }

    /// Adds the environment variables that begin with `OTTLA_` as a configuration source.
    pub(crate) fn with_environment(mut self, variables: impl Iterator<Item = (String, String)>) -> Self {
        for (variable, value) in variables {
            let Some(name) = variable.strip_prefix("OTTLA_") else {
                continue;
            };
            if RESERVED.contains(&variable.as_str()) {
                continue;
            }
            let ours = key_of_variable(name);
            let is_ours = ours.is_some();
            let key = ours.unwrap_or_else(|| name.to_ascii_lowercase().replace('_', "."));
            if is_ours || is_known_but_absent(&key) || key.starts_with(providers::PREFIX) {
                self.environment.insert(key, value);
            } else {
                self.strange_variables.push(variable);
            }
        }
        self
    }

    /// Adds the JVM options that Kafka's start scripts would use, which may name a JAAS file.
    pub(crate) fn with_jvm_options(mut self, options: String) -> Self {
        self.jvm_options = Secret::new(options);
        self
    }

    /// Adds the `--set key=value` arguments as a configuration source.
    pub(crate) fn with_settings(mut self, settings: &[String]) -> anyhow::Result<Self> {
        for setting in settings {
            let Some((key, value)) = setting.split_once('=') else {
                bail!("--set {setting:?} is not of the form key=value");
            };
            self.command_line.insert(key.trim().to_owned(), value.to_owned());
        }
        Ok(self)
    }

    /// Merges the configuration sources by precedence, resolves placeholders, and validates every key and value.
    pub(crate) fn resolve(self) -> anyhow::Result<Properties> {
        let (properties, errors) = self.evaluate();
        errors.into_iter().next().map_or(Ok(properties), Err)
    }

    /// Like [`ConfigLayers::resolve`], but returns the valid keys and every error.
    pub(crate) fn evaluate(self) -> (Properties, Vec<anyhow::Error>) {
        let mut draft = self.merge();
        let mut properties = Properties::default();
        let mut unknown = unknown_keys::remove(&mut draft);
        for (key, path) in providers::whole_files(&draft.values) {
            properties.provided_files.insert(key, &path);
        }
        match providers::resolve_placeholders(&mut draft.values) {
            Ok(provided) => properties.provided = provided,
            Err(error) => return (properties, vec![error]),
        }
        for value in draft.values.values_mut() {
            *value = value.trim().to_owned();
        }
        let mut errors = Vec::from_iter(self.complete(&mut draft, &mut properties).err());
        errors.extend(unapplied::reject_plugins(&draft.values).err());
        errors.extend(unapplied::reject_unmapped_listeners(&draft.values).err());
        unapplied::report_policies(&mut draft);
        kafka_values::adapt(&mut draft, self.jvm_options.expose());
        for (key, value) in &draft.values {
            match add(&mut properties, key.clone(), value.clone()) {
                Err(ConfigError::UnknownKey { .. }) => unknown.push(unknown_keys::judge(&draft, key)),
                added => errors.extend(added.err().map(Into::into)),
            }
        }
        for verdict in unknown {
            match verdict {
                Ok(ignored) => properties.ignored.push(ignored),
                // A misspelt key may be the cause of the other errors.
                Err(error) => errors.insert(0, error),
            }
        }
        // An operator who sets this expects ACLs to be enforced.
        let default_rule = node_keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND.name;
        if properties.values.contains_key(default_rule)
            && !properties
                .values
                .contains_key(node_keys::AUTHORIZER_CLASS_NAME.name)
        {
            properties
                .without_effect
                .push(format!("{default_rule} (authorizer.class.name is not set)"));
        }
        let node = NodeDefaults::new(properties.values.clone());
        errors.extend(
            CleanerSettings::resolve(&ClusterImage::default(), &node)
                .check()
                .err()
                .map(Into::into),
        );
        for entry in overrides_without_effect(&node) {
            properties.without_effect.push(format!(
                "{}={entry} (in a node's configuration, an entry needs an IP address and can only raise \
                 max.connections.per.ip)",
                node_keys::MAX_CONNECTIONS_PER_IP_OVERRIDES.name
            ));
        }
        properties.without_effect.sort();
        properties.without_effect.dedup();
        properties
            .ignored
            .extend(self.container.into_iter().flat_map(|container| container.ignored));
        properties.strange_variables = self.strange_variables;
        properties.sources = draft.sources;
        properties.notices = draft.notices;
        properties.notices.extend(self.utf8_lines.iter().map(|line| {
            format!("line {line} has UTF-8 characters, but the file is read as Latin-1, as in Kafka: write ö as \\u00f6")
        }));
        for blocker in &draft.bootstrap_blockers {
            properties.notices.push(format!(
                "{blocker}. A controller does not start a new cluster like this"
            ));
        }
        properties.bootstrap_blockers = draft.bootstrap_blockers;
        properties.notices.extend(super::tls::warnings(&properties));
        errors.extend(super::jaas_file::apply(&mut properties, self.jvm_options.expose()).err());
        (properties, errors)
    }

    fn merge(&self) -> UnvalidatedNodeConfig {
        let mut draft = UnvalidatedNodeConfig::default();
        for (key, value) in &self.file {
            draft.set(key, value, "file");
        }
        for (key, (value, variable)) in self.container.iter().flat_map(|container| &container.keys) {
            draft.set(key, value, variable);
        }
        for (key, value) in &self.environment {
            draft.set(
                key,
                value,
                &format!("OTTLA_{}", key.replace(['.', '-'], "_").to_ascii_uppercase()),
            );
        }
        for (key, value) in &self.command_line {
            draft.set(key, value, "--set");
        }
        draft
    }

    /// Adds the configuration keys that are derived from others, and decides whether the node formats its empty
    /// directories automatically.
    fn complete(&self, draft: &mut UnvalidatedNodeConfig, properties: &mut Properties) -> anyhow::Result<()> {
        let container = self.container.as_ref();
        let is_single_node = defaults::complete(draft, container)?;
        // A key that is respelled must not replace one from a higher layer.
        let mut overrides = self.environment.clone();
        overrides.retain(|key, _| draft.sources.get(key) != Some("--set"));
        overrides.extend(self.command_line.clone());
        properties.without_effect = unapplied::match_listener_keys(&mut draft.values, &overrides);
        let mut users = Vec::new();
        if let Some(container) = container
            && let Some(bitnami) = &container.bitnami
        {
            bitnami.add_tls(draft, &container.files)?;
            users = bitnami.add_users(draft, &container.files)?;
        }
        properties.auto_format = (is_single_node || container.is_some()).then(|| AutoFormatSettings {
            cluster_id: container.and_then(|container| container.cluster_id.clone()),
            is_single_node,
            initial_controllers: container.and_then(|container| container.initial_controllers.clone()),
            no_initial_controllers: self.no_initial_controllers,
            users,
        });
        Ok(())
    }
}

/// Validates one configuration key, and adds it to `properties` as a normal value, a secret or an ignored key.
fn add(properties: &mut Properties, key: String, mut value: String) -> Result<(), ConfigError> {
    if is_known_but_absent(&key) {
        properties.without_effect.push(key);
        return Ok(());
    }
    match stored_value(ConfigScope::Node, &key, &value) {
        Ok(stored) => value = stored,
        // What a provider supplies may be a secret.
        Err(ConfigError::InvalidValue { key, why, .. }) if properties.provided.contains(&key) => {
            let value = HIDDEN.to_owned();
            return Err(ConfigError::InvalidValue { key, value, why });
        }
        Err(error) => return Err(error),
    }
    if config_kind(ConfigScope::Node, &key)? == ConfigType::Password && !value.is_empty() {
        let secret = std::mem::replace(&mut value, HIDDEN.to_owned());
        properties.secrets.insert(key.clone(), Secret::new(secret));
    }
    properties.values.insert(key, value);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layers() -> ConfigLayers {
        ConfigLayers::default().with_values([("node.id", "1".to_owned()), ("num.partitions", "2".to_owned())])
    }

    #[test]
    fn the_share_write_timeout_can_only_be_raised() {
        use metadata::configs::{NodeDefaults, ShareBrokerSettings};

        let key = node_keys::SHARE_COORDINATOR_WRITE_TIMEOUT_MS.name;
        for (value, seconds) in [("30000", 30), ("100", 5)] {
            let properties = layers().with_values([(key, value.to_owned())]).resolve().unwrap();
            let settings = ShareBrokerSettings::from_node(&NodeDefaults::new(properties.values)).unwrap();
            assert_eq!(settings.write_timeout.as_secs(), seconds, "{value}");
        }
    }

    #[test]
    fn a_value_that_kafka_rejects_is_an_error_that_names_it() {
        for (key, value) in [
            ("share.coordinator.write.timeout.ms", "0"),
            ("socket.listen.backlog.size", "many"),
            ("controller.quorum.election.timeout.ms", "5s"),
        ] {
            let error = layers()
                .with_values([(key, value.to_owned())])
                .resolve()
                .expect_err(key);
            let message = format!("{error:#}");
            assert!(message.contains(key) && message.contains(value), "{message}");
        }
    }

    #[test]
    fn environment_overrides_file_and_command_line_overrides_both() {
        let variables = [
            ("OTTLA_NODE_ID".to_owned(), "7".to_owned()),
            ("OTTLA_NUM_PARTITIONS".to_owned(), "3".to_owned()),
            ("OTTLA_BOOTSTRAP_SERVER".to_owned(), "elsewhere:9092".to_owned()),
            ("HOME".to_owned(), "/".to_owned()),
        ];
        let properties = layers()
            .with_environment(variables.into_iter())
            .with_settings(&["num.partitions=4".to_owned()])
            .expect("well formed")
            .resolve()
            .expect("valid");
        assert_eq!(properties.values["node.id"], "7");
        assert_eq!(properties.values["num.partitions"], "4");
        assert_eq!(properties.values.len(), 2);
    }

    #[test]
    fn an_unknown_key_is_reported_with_the_nearest_known_one() {
        let properties = layers()
            .with_settings(&["num.partition=4".to_owned()])
            .expect("well formed")
            .resolve()
            .expect("harmless");
        assert!(properties.ignored[0].reason.contains("num.partitions"));
    }

    #[test]
    fn an_unknown_variable_does_not_prevent_startup() {
        let variables = [
            ("OTTLA_PORT", "tcp://10.0.0.1:9092"),
            ("OTTLA_SERVICE_HOST", "10.0.0.1"),
            ("OTTLA_NUM_NETWORK_THREADS", "3"),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let properties = layers()
            .with_environment(variables.into_iter())
            .resolve()
            .expect("valid");
        assert_eq!(properties.strange_variables, ["OTTLA_PORT", "OTTLA_SERVICE_HOST"]);
        assert_eq!(properties.without_effect, ["num.network.threads"]);
        assert_eq!(properties.values.len(), 2);
    }

    #[test]
    fn secrets_are_stored_separately() {
        let key = "listener.name.out.plain.sasl.jaas.config";
        let properties = layers()
            .with_settings(&[format!("{key}=MARKER")])
            .expect("well formed")
            .resolve()
            .expect("valid");
        assert_eq!(properties.secrets[key].expose(), "MARKER");
        assert!(!format!("{properties:?}").contains("MARKER"));
    }

    #[test]
    fn a_placeholder_is_never_used_as_the_password() {
        let key = "listener.name.out.plain.sasl.jaas.config";
        let with_placeholder = || layers().with_values([(key, "${env:CARGO_PKG_NAME}".to_owned())]);
        let error = with_placeholder()
            .resolve()
            .expect_err("no provider is configured");
        assert!(format!("{error:#}").contains("config.providers"), "{error:#}");
        let class = "org.apache.kafka.common.config.provider.EnvVarConfigProvider";
        let variables = [
            ("OTTLA_CONFIG_PROVIDERS", "env"),
            ("OTTLA_CONFIG_PROVIDERS_ENV_CLASS", class),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let properties = with_placeholder()
            .with_environment(variables.into_iter())
            .resolve()
            .expect("valid");
        assert_eq!(properties.secrets[key].expose(), "ottla");
        assert!(
            properties
                .without_effect
                .iter()
                .all(|key| !key.contains("providers"))
        );
        for key in ["config.providers", "config.providers.env.class", key] {
            assert!(
                stored_value(ConfigScope::Broker, key, "env").is_err(),
                "{key} cannot be set at runtime"
            );
        }
    }

    #[test]
    fn a_malformed_setting_is_rejected() {
        assert!(layers().with_settings(&["num.partitions".to_owned()]).is_err());
    }
}
