//! The sources of configuration values and their precedence.
//!
//! The file uses Kafka's keys. The environment variable `OTTLA_NODE_ID` overrides `node.id`, and `--set key=value`
//! overrides both. An unknown key is an error that suggests the closest known key. A Kafka key that Ottla does not
//! support is a warning. So is an unknown variable, because Kubernetes sets `OTTLA_PORT` and `OTTLA_SERVICE_HOST` in
//! every container next to a service named `ottla`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::BufReader,
    path::Path,
};

use anyhow::{Context, bail};
use metadata::{
    ClusterImage,
    configs::{
        CleanerSettings, ConfigError, ConfigKind, HIDDEN, NodeDefaults, Scope, config_kind,
        is_known_but_absent, key_of_variable, validate,
    },
};
use security::Secret;

use super::unapplied;
use cli::providers;

/// Environment variables that are not configuration keys.
const RESERVED: [&str; 5] = [
    "OTTLA_BOOTSTRAP_SERVER",
    "OTTLA_COMMAND_CONFIG",
    "OTTLA_LOG",
    "OTTLA_BIN",
    "OTTLA_NO_INITIAL_CONTROLLERS",
];

/// Validated keys and values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Properties {
    /// The values as written, with secrets redacted.
    pub(crate) values: BTreeMap<String, String>,
    /// Passwords and keys, which are passed only to the code that needs them.
    pub(crate) secrets: BTreeMap<String, Secret>,
    /// Keys of Kafka's that have no effect here.
    pub(crate) without_effect: Vec<String>,
    /// `OTTLA_` environment variables that match no key.
    pub(crate) strange_variables: Vec<String>,
}

/// The three sources, in the order in which they override each other.
#[derive(Clone, Debug, Default)]
pub(crate) struct Layers {
    file: BTreeMap<String, String>,
    environment: BTreeMap<String, String>,
    command_line: BTreeMap<String, String>,
    strange_variables: Vec<String>,
}

impl Layers {
    /// Reads a properties file.
    pub(crate) fn with_file(mut self, path: &Path) -> anyhow::Result<Self> {
        let file =
            File::open(path).with_context(|| format!("cannot open the configuration {}", path.display()))?;
        let values = java_properties::read(BufReader::new(file))
            .with_context(|| format!("{} is not a properties file", path.display()))?;
        self.file = values.into_iter().collect();
        Ok(self)
    }

    /// Takes values that stand as if in a file.
    pub(crate) fn with_values<const N: usize>(mut self, values: [(&str, String); N]) -> Self {
        self.file
            .extend(values.map(|(key, value)| (key.to_owned(), value)));
        self
    }

    /// Takes the variables that begin with `OTTLA_`.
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

    /// Takes `--set key=value` arguments.
    pub(crate) fn with_settings(mut self, settings: &[String]) -> anyhow::Result<Self> {
        for setting in settings {
            let Some((key, value)) = setting.split_once('=') else {
                bail!("--set {setting:?} is not of the form key=value");
            };
            self.command_line.insert(key.trim().to_owned(), value.to_owned());
        }
        Ok(self)
    }

    /// Lays the sources over each other, resolves placeholders, and validates every key and value.
    pub(crate) fn resolve(self) -> anyhow::Result<Properties> {
        let mut values = self.file;
        values.extend(self.environment);
        values.extend(self.command_line.clone());
        let provided = providers::resolve_placeholders(&mut values)?;
        let of_no_listener = unapplied::match_listener_keys(&mut values, &self.command_line);
        unapplied::reject_plugins(&values)?;
        unapplied::reject_unmapped_listeners(&values)?;
        let (absent, mut values): (BTreeMap<_, _>, BTreeMap<_, _>) =
            values.into_iter().partition(|(key, _)| is_known_but_absent(key));
        for (key, value) in &values {
            validate(Scope::Node, key, value).map_err(|error| match error {
                // What a provider supplies may be a secret.
                ConfigError::InvalidValue { key, why, .. } if provided.contains(&key) => {
                    ConfigError::InvalidValue {
                        key,
                        value: HIDDEN.to_owned(),
                        why,
                    }
                }
                error => error,
            })?;
        }
        let mut secrets = BTreeMap::new();
        for (key, value) in &mut values {
            if config_kind(Scope::Node, key)? == ConfigKind::Password && !value.trim().is_empty() {
                let secret = std::mem::replace(value, HIDDEN.to_owned());
                secrets.insert(key.clone(), Secret::new(secret));
            }
        }
        // An operator who sets this expects ACLs to be enforced.
        let default_rule = "allow.everyone.if.no.acl.found";
        let without_authorizer = (values.contains_key(default_rule)
            && !values.contains_key("authorizer.class.name"))
        .then(|| format!("{default_rule} (authorizer.class.name is not set)"));
        let node = NodeDefaults::new(values.clone());
        CleanerSettings::resolve(&ClusterImage::default(), &node).check()?;
        Ok(Properties {
            values,
            secrets,
            without_effect: absent
                .into_keys()
                .chain(of_no_listener)
                .chain(without_authorizer)
                .collect::<BTreeSet<_>>()
                .into_iter()
                .collect(),
            strange_variables: self.strange_variables,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layers() -> Layers {
        Layers::default().with_values([("node.id", "1".to_owned()), ("num.partitions", "2".to_owned())])
    }

    #[test]
    fn environment_beats_file_and_command_line_beats_both() {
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
    fn an_unknown_key_is_refused_with_the_nearest_known_one() {
        let error = layers()
            .with_settings(&["num.partition=4".to_owned()])
            .expect("well formed")
            .resolve()
            .expect_err("unknown key");
        assert!(error.to_string().contains("num.partitions"), "{error}");
    }

    #[test]
    fn a_variable_that_stands_for_no_key_is_no_reason_to_stay_down() {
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
    fn secrets_are_kept_apart() {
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
    fn a_placeholder_is_never_taken_for_the_password() {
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
                validate(Scope::Broker, key, "env").is_err(),
                "{key} cannot be set at runtime"
            );
        }
    }

    #[test]
    fn a_malformed_setting_is_refused() {
        assert!(layers().with_settings(&["num.partitions".to_owned()]).is_err());
    }
}
