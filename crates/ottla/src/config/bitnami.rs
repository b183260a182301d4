//! The variables with which Bitnami's image sets up users and TLS. They only supply keys that are not set otherwise.

use std::collections::BTreeMap;

use anyhow::{Context, bail, ensure};
use metadata::configs::{list_items, listener_prefix, node_keys};
use properties::jaas_file::{JaasSource, jvm_options};
use security::{Secret, node::BITNAMI_DEFAULT_PASSWORD as DEFAULT_PASSWORD};

use super::{
    container_files::ContainerFileSystem, draft::UnvalidatedNodeConfig,
    kafka_variables::EnvironmentVariables, properties::InitialUser,
};

/// Environment variables that identify a configuration written for Bitnami's Kafka image. Other `KAFKA_CFG_*` variables
/// and `ALLOW_PLAINTEXT_LISTENER` do not count, because they are often copied into configurations for other images.
const IDENTIFYING_VARIABLES: [&str; 9] = [
    "KAFKA_CFG_PROCESS_ROLES",
    "KAFKA_CFG_NODE_ID",
    "KAFKA_CFG_ZOOKEEPER_CONNECT",
    "KAFKA_CFG_LISTENERS",
    "KAFKA_CFG_ADVERTISED_LISTENERS",
    "KAFKA_ENABLE_KRAFT",
    "KAFKA_CLIENT_USERS",
    "KAFKA_CERTIFICATE_PASSWORD",
    "KAFKA_TLS_TYPE",
];

/// The Bitnami variables that do not map to a Kafka configuration key, without their `KAFKA_` prefix. Each may also be
/// given as a file, with the suffix `_FILE`.
const OWN_VARIABLES: [&str; 17] = [
    "BROKER_PASSWORD",
    "BROKER_USER",
    "CERTIFICATE_PASSWORD",
    "CLIENT_LISTENER",
    "CLIENT_LISTENER_NAME",
    "CLIENT_PASSWORDS",
    "CLIENT_SASL_MECHANISM",
    "CLIENT_USERS",
    "CONTROLLER_PASSWORD",
    "CONTROLLER_PREVIOUS_PASSWORD",
    "CONTROLLER_USER",
    "ENABLE_KRAFT",
    "INTER_BROKER_PASSWORD",
    "INTER_BROKER_PREVIOUS_PASSWORD",
    "INTER_BROKER_USER",
    // The directory of log4j's files.
    "LOG_DIR",
    "SKIP_KRAFT_STORAGE_INIT",
];

/// The configuration directories of Bitnami's image, in order of precedence. The image copies the mounted directory
/// over its own, so the mounted one comes first.
const CONFIG_DIRS: [&str; 2] = ["/bitnami/kafka/config", "/opt/bitnami/kafka/config"];
const SOURCE: &str = "Bitnami's variables";

pub(super) fn is_own_variable(variable: &str) -> bool {
    let name = variable.strip_prefix("KAFKA_").unwrap_or(variable);
    name.starts_with("TLS_") || OWN_VARIABLES.contains(&name.strip_suffix("_FILE").unwrap_or(name))
}

/// Maps one of Bitnami's legacy variable names to its current name, both without the `KAFKA_` prefix. Other names are
/// returned unchanged.
pub(super) fn current_name(name: &str) -> &str {
    match name {
        "LOGS_DIRS" => "LOG_DIRS",
        "ZOOKEEPER_CONNECT_TIMEOUT_MS" => "ZOOKEEPER_CONNECTION_TIMEOUT_MS",
        name => name,
    }
}

/// Drops the JVM option for the JAAS file that Bitnami's image generates from the user variables, unless that file is mounted.
/// Without `KAFKA_CLIENT_USERS` the missing file stays an error, so that a forgotten mount does not enable the default user.
pub(super) fn without_generated_jaas_file(
    variables: &EnvironmentVariables,
    files: &ContainerFileSystem,
) -> EnvironmentVariables {
    let path = format!("{}/kafka_jaas.conf", CONFIG_DIRS[1]);
    let mut variables = variables.clone();
    if variables
        .get("KAFKA_CLIENT_USERS")
        .is_some_and(|users| !users.is_empty())
        && !files.exists(&path)
        && let Some(options) = variables.get_mut("KAFKA_OPTS")
    {
        let generated = format!("-Djava.security.auth.login.config={path}");
        let others: Vec<_> = options.split(' ').filter(|option| *option != generated).collect();
        *options = others.join(" ");
    }
    variables
}

/// The values of Bitnami's own variables, by name without `KAFKA_`.
#[derive(Clone, Debug)]
pub(super) struct BitnamiVariables {
    variables: BTreeMap<String, Secret>,
    /// Whether a JVM option names a JAAS file, which then defines the users.
    has_jaas_option: bool,
}

/// A user name and password.
type UsernameAndPassword<'a> = (&'a str, &'a str);

impl BitnamiVariables {
    /// Reads Bitnami's variables, if the environment was written for Bitnami's Kafka image.
    pub(super) fn detect(
        variables: &EnvironmentVariables,
        files: &ContainerFileSystem,
    ) -> anyhow::Result<Option<Self>> {
        if !IDENTIFYING_VARIABLES
            .iter()
            .any(|name| variables.contains_key(*name))
        {
            return Ok(None);
        }
        let mut own = BTreeMap::new();
        for (variable, value) in variables {
            let Some(name) = variable.strip_prefix("KAFKA_") else {
                continue;
            };
            if !is_own_variable(variable) || value.is_empty() {
                continue;
            }
            match name
                .strip_suffix("_FILE")
                .filter(|_| name != "TLS_TRUSTSTORE_FILE")
            {
                Some(name) => {
                    let text = files.read(value).with_context(|| variable.clone())?;
                    own.insert(name.to_owned(), Secret::new(text.trim_end_matches(['\r', '\n'])))
                }
                None => own.insert(name.to_owned(), Secret::new(value.clone())),
            };
        }
        let options = jvm_options(|name| variables.get(name).cloned());
        Ok(Some(Self {
            variables: own,
            has_jaas_option: JaasSource::find(None, &options).is_some(),
        }))
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(Secret::expose)
    }

    /// Whether `KAFKA_ENABLE_KRAFT` is on. In Bitnami's images for Kafka 3.4, it gave a node both the broker and the
    /// controller role. `None` if unset.
    pub(super) fn enables_kraft(&self) -> Option<bool> {
        let value = self.get("ENABLE_KRAFT")?;
        Some(
            ["yes", "true", "1"]
                .iter()
                .any(|yes| value.eq_ignore_ascii_case(yes)),
        )
    }

    /// Adds the key store, trust store and client authentication for the TLS listeners.
    pub(super) fn add_tls(
        &self,
        draft: &mut UnvalidatedNodeConfig,
        files: &ContainerFileSystem,
    ) -> anyhow::Result<()> {
        let listeners = draft.listeners_with(|protocol| protocol.ends_with("SSL"));
        if listeners.is_empty() {
            return Ok(());
        }
        draft.set_default(
            node_keys::SSL_CLIENT_AUTH.name,
            self.get("TLS_CLIENT_AUTH").unwrap_or("required"),
            SOURCE,
        );
        for name in listeners {
            if let Some(client_auth) = self.get(&format!("TLS_{name}_CLIENT_AUTH")) {
                draft.set_default(
                    &format!("{}ssl.client.auth", listener_prefix(&name)),
                    client_auth,
                    SOURCE,
                );
            }
        }
        let find = |name: &str| {
            let mut paths = CONFIG_DIRS.iter().map(|dir| format!("{dir}/certs/{name}"));
            paths.find(|path| files.exists(path))
        };
        for (key, path) in &mut draft.values {
            if key.ends_with("store.location")
                && let Some(mounted) = path
                    .strip_prefix("/opt/bitnami/kafka/config/certs/")
                    .and_then(find)
            {
                *path = mounted;
            }
        }
        let kind = self.get("TLS_TYPE").unwrap_or("JKS").to_ascii_uppercase();
        let is_pem = match kind.as_str() {
            "PEM" => true,
            "JKS" => false,
            _ => bail!("KAFKA_TLS_TYPE={kind}: expected JKS or PEM"),
        };
        if let Some(password) = self.get("CERTIFICATE_PASSWORD") {
            draft.set_default(node_keys::SSL_KEY_PASSWORD.name, password, SOURCE);
            if !is_pem {
                draft.set_default(node_keys::SSL_KEYSTORE_PASSWORD.name, password, SOURCE);
                draft.set_default(node_keys::SSL_TRUSTSTORE_PASSWORD.name, password, SOURCE);
            }
        }
        let trust_store = self.get("TLS_TRUSTSTORE_FILE").map(str::to_owned);
        let trust_store =
            trust_store.or_else(|| find(&format!("kafka.truststore.{}", kind.to_ascii_lowercase())));
        if let Some(path) = trust_store.filter(|_| !draft.has(node_keys::SSL_TRUSTSTORE_CERTIFICATES.name)) {
            draft.set_default(node_keys::SSL_TRUSTSTORE_TYPE.name, &kind, SOURCE);
            draft.set_default(node_keys::SSL_TRUSTSTORE_LOCATION.name, &path, SOURCE);
        }
        let names_keys = |key: &String| {
            key.ends_with(node_keys::SSL_KEYSTORE_LOCATION.name)
                || key.ends_with(node_keys::SSL_KEYSTORE_KEY.name)
        };
        if draft.values.keys().any(names_keys) {
            return Ok(());
        }
        let required = |name: &str| {
            find(name).with_context(|| {
                format!(
                    "a TLS listener needs {name}: mount it in {}/certs",
                    CONFIG_DIRS[1]
                )
            })
        };
        draft.set_default(node_keys::SSL_KEYSTORE_TYPE.name, &kind, SOURCE);
        if is_pem {
            for (key, name) in [
                (node_keys::SSL_KEYSTORE_KEY.name, "kafka.keystore.key"),
                (
                    node_keys::SSL_KEYSTORE_CERTIFICATE_CHAIN.name,
                    "kafka.keystore.pem",
                ),
            ] {
                draft.set_default(key, &files.read(&required(name)?)?, SOURCE);
            }
        } else {
            draft.set_default(
                node_keys::SSL_KEYSTORE_LOCATION.name,
                &required("kafka.keystore.jks")?,
                SOURCE,
            );
        }
        Ok(())
    }

    /// Adds the JAAS entries for the SASL listeners. Returns the SCRAM users of a new cluster.
    pub(super) fn add_users(
        &self,
        draft: &mut UnvalidatedNodeConfig,
        files: &ContainerFileSystem,
    ) -> anyhow::Result<Vec<InitialUser>> {
        let listeners = draft.listeners_with(|protocol| protocol.starts_with("SASL_"));
        // A dedicated controller creates the users of the brokers' listeners.
        if listeners.is_empty() && self.get("CLIENT_USERS").is_none() {
            return Ok(Vec::new());
        }
        draft.set_default(
            node_keys::SASL_ENABLED_MECHANISMS.name,
            "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            SOURCE,
        );
        let mut jaas_files = CONFIG_DIRS.iter().map(|dir| format!("{dir}/kafka_jaas.conf"));
        let jaas_file = jaas_files.find(|path| files.exists(path));
        if let Some(path) = &jaas_file {
            draft.set_default(node_keys::OTTLA_SASL_JAAS_FILE.name, path, SOURCE);
        }
        let has_jaas_file = self.has_jaas_option || draft.has(node_keys::OTTLA_SASL_JAAS_FILE.name);
        let mut clients = self.clients()?;
        let inter_broker = self.login("INTER_BROKER", "user");
        let controller = self.login("CONTROLLER", "controller_user");
        let mut scram = BTreeMap::new();
        let mut in_use = Vec::new();
        // The default user is not created if the operator defines the users in another way.
        let has_own_users = has_jaas_file
            || draft
                .values
                .keys()
                .any(|key| key.ends_with(node_keys::SASL_JAAS_CONFIG.name));
        let has_client_passwords = self
            .get("CLIENT_PASSWORDS")
            .or_else(|| self.get("BROKER_PASSWORD"))
            .is_some();
        let has_password = |role: &str| self.get(&format!("{role}_PASSWORD")).is_some();
        let allows_defaults = !(has_own_users
            || has_client_passwords
            || has_password("INTER_BROKER")
            || has_password("CONTROLLER"));
        if !allows_defaults && !has_client_passwords {
            clients.clear();
            if !has_own_users {
                draft.notices.push("no client user is created, because other passwords are configured: set KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS".to_owned());
            }
        }
        if !has_own_users || self.get("CLIENT_USERS").is_some() {
            for mechanism in mechanisms(draft, "") {
                scram.extend(
                    clients
                        .iter()
                        .map(|&(user, password)| ((mechanism.clone(), user), password)),
                );
            }
        }
        for name in listeners {
            let prefix = listener_prefix(&name);
            let is_controller = draft.controller_listener_names().contains(&name);
            let own = if is_controller {
                Some((controller, node_keys::SASL_MECHANISM_CONTROLLER_PROTOCOL.name))
            } else {
                (draft.inter_broker_listener() == name)
                    .then_some((inter_broker, node_keys::SASL_MECHANISM_INTER_BROKER_PROTOCOL.name))
            };
            let mut own_mechanism = String::new();
            if let Some((_, key)) = own {
                draft.set_default(key, "PLAIN", SOURCE);
                own_mechanism = draft.get(key).unwrap_or_default().to_ascii_uppercase();
            }
            if is_controller {
                draft.set_default(
                    &format!("{prefix}sasl.enabled.mechanisms"),
                    &own_mechanism,
                    SOURCE,
                );
            }
            let own = own.map(|(login, _)| login);
            // Nodes accept each other's login without its being a user, so clients cannot use the default password.
            let role = if is_controller {
                "CONTROLLER"
            } else {
                "INTER_BROKER"
            };
            let own_user = own.filter(|_| allows_defaults || has_password(role));
            let previous_password = self.get(&format!("{role}_PREVIOUS_PASSWORD"));
            // A node that no other can reach generates a login instead.
            let own = if is_alone(draft) { own_user } else { own };
            for mechanism in mechanisms(draft, &prefix) {
                let key = format!("{prefix}{}.sasl.jaas.config", mechanism.to_ascii_lowercase());
                if has_jaas_file || draft.has(&key) {
                    continue;
                }
                let mut users = if is_controller {
                    Vec::new()
                } else {
                    clients.clone()
                };
                users.retain(|(user, _)| own_user.is_none_or(|(own, _)| own != *user));
                users.extend(own_user);
                if let Some(entry) = jaas_entry(&mechanism, own, previous_password, &users) {
                    draft.set_default(&key, &entry, SOURCE);
                    in_use.extend(users.into_iter().chain(own));
                    if is_controller && mechanism == own_mechanism && own.is_some() && own_user.is_none() {
                        draft.bootstrap_blockers.push(format!(
                            "listener {name} accepts Bitnami's well-known default password, although other \
                             passwords are configured. Set KAFKA_CONTROLLER_PASSWORD on every node (docs/traffic-between-nodes.md, \
                             \"Bitnami's default controller password\")"
                        ));
                    }
                }
                if let Some((user, password)) = own_user.filter(|_| mechanism == own_mechanism) {
                    scram.insert((mechanism, user), password);
                }
            }
        }
        // A dedicated controller has no inter-broker listener, but must create that user too.
        if let Some(mechanism) = draft.get(node_keys::SASL_MECHANISM_INTER_BROKER_PROTOCOL.name)
            && self.get("INTER_BROKER_USER").is_some()
            && (allows_defaults || has_password("INTER_BROKER"))
        {
            scram.insert((mechanism.to_ascii_uppercase(), inter_broker.0), inter_broker.1);
        }
        scram.retain(|(mechanism, _), _| mechanism.starts_with("SCRAM-"));
        let mut passwords = in_use.iter().map(|(_, password)| password).chain(scram.values());
        if passwords.any(|password| *password == DEFAULT_PASSWORD) {
            draft.notices.push(
                "a SASL user has Bitnami's well-known default password; set KAFKA_CLIENT_PASSWORDS, \
                 KAFKA_INTER_BROKER_PASSWORD and KAFKA_CONTROLLER_PASSWORD"
                    .to_owned(),
            );
        }
        let users = scram
            .into_iter()
            .map(|((mechanism, name), password)| InitialUser {
                mechanism,
                name: name.to_owned(),
                password: Secret::new(password),
            });
        Ok(users.collect())
    }

    fn login(&self, role: &str, default_user: &'static str) -> UsernameAndPassword<'_> {
        (
            self.get(&format!("{role}_USER")).unwrap_or(default_user),
            self.get(&format!("{role}_PASSWORD")).unwrap_or(DEFAULT_PASSWORD),
        )
    }

    fn clients(&self) -> anyhow::Result<Vec<UsernameAndPassword<'_>>> {
        let list = |name, older, default| -> Vec<&str> {
            let text = self.get(name).or_else(|| self.get(older)).unwrap_or(default);
            text.split([',', ';', ' '])
                .filter(|item| !item.is_empty())
                .collect()
        };
        let users = list("CLIENT_USERS", "BROKER_USER", "user");
        let passwords = list("CLIENT_PASSWORDS", "BROKER_PASSWORD", DEFAULT_PASSWORD);
        ensure!(
            users.len() == passwords.len(),
            "KAFKA_CLIENT_USERS has {} entries and KAFKA_CLIENT_PASSWORDS has {}; give each user one password",
            users.len(),
            passwords.len()
        );
        Ok(users.into_iter().zip(passwords).collect())
    }
}

/// Whether the node is a broker and the only controller, at a loopback address.
fn is_alone(draft: &UnvalidatedNodeConfig) -> bool {
    let is_local = |voter: &str| voter.contains("@localhost:") || voter.contains("@127.0.0.1:");
    draft.list(node_keys::PROCESS_ROLES.name).len() == 2
        && matches!(draft.list(node_keys::CONTROLLER_QUORUM_VOTERS.name)[..], [voter] if is_local(voter))
}

/// The SASL mechanisms that are enabled on the listener with this configuration key prefix.
fn mechanisms(draft: &UnvalidatedNodeConfig, prefix: &str) -> Vec<String> {
    let key = node_keys::SASL_ENABLED_MECHANISMS.name;
    let list = draft.get(&format!("{prefix}{key}")).or_else(|| draft.get(key));
    let list = list_items(list.unwrap_or_default());
    list.into_iter().map(str::to_ascii_uppercase).collect()
}

/// Builds the `sasl.jaas.config` value with which a node logs in as the user `own` and, for PLAIN, accepts `users`.
fn jaas_entry(
    mechanism: &str,
    own: Option<UsernameAndPassword<'_>>,
    previous_password: Option<&str>,
    users: &[UsernameAndPassword<'_>],
) -> Option<String> {
    let (module, users) = match mechanism {
        "PLAIN" => ("plain.PlainLoginModule", users),
        scram if scram.starts_with("SCRAM-") => ("scram.ScramLoginModule", &[][..]),
        _ => return None,
    };
    let previous = own
        .and(previous_password)
        .map(|password| ("previous_password".to_owned(), password));
    let own = own
        .into_iter()
        .flat_map(|(user, password)| [("username".to_owned(), user), ("password".to_owned(), password)])
        .chain(previous);
    let users = users
        .iter()
        .map(|&(user, password)| (format!("user_{user}"), password));
    let mut entry = format!("org.apache.kafka.common.security.{module} required");
    for (option, value) in own.chain(users) {
        let value = value.replace('\\', "\\\\").replace('"', "\\\"");
        entry = format!("{entry} {option}=\"{value}\"");
    }
    Some(entry + ";")
}
