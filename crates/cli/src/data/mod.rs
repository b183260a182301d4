//! `ottla produce` and `ottla consume`: lines in, lines out, through librdkafka like any other client.

mod console_format;
mod consume;
mod consume_errors;
mod csv_input;
mod decoding;
mod destination;
mod encoding;
mod end_position;
mod filtering;
mod hints;
mod input_lines;
mod json_record;
mod lines;
mod printing;
mod probe;
mod produce;
mod record_headers;
mod record_template;
mod schema_codec;
mod secured;
mod share;
mod stall;
mod start_position;
mod token;
mod unreachable;

use std::path::PathBuf;

use anyhow::Context;
use properties::client_file::bootstrap_servers;
use rdkafka::ClientConfig;
use security::acl::{Operation, ResourceType};

use super::admin::{self, ConnectionArgs, OutputFormat, StoredLogin};

pub(crate) use console_format::ConsoleFormat;
pub use consume::ConsumeArgs;
pub(crate) use csv_input::CsvOptions;
pub(crate) use encoding::SchemaOptions;
pub(crate) use lines::{LineFormat, RecordEncoding};
pub(crate) use produce::InputFormat;
pub use produce::ProduceArgs;
pub(crate) use start_position::StartPosition;

/// The options for connecting to the cluster, and Kafka client properties that override the command's defaults.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct KafkaClientArgs {
    /// Client ports of one or more brokers, as host:port,host:port.
    /// [default: bootstrap.servers of --command-config, or else localhost:9092]
    #[arg(long, short = 'b', env = "OTTLA_BOOTSTRAP_SERVER")]
    pub(crate) bootstrap_server: Option<String>,
    /// A client properties file for a secured cluster, as used by Kafka's tools (security.protocol, sasl.mechanism,
    /// sasl.jaas.config).
    #[arg(long, value_name = "FILE", env = "OTTLA_COMMAND_CONFIG")]
    pub(crate) command_config: Option<PathBuf>,
    /// Set a librdkafka property, such as `compression.type=zstd`.
    #[arg(
        short = 'X',
        long = "property",
        visible_aliases = ["consumer-property", "producer-property"],
        value_name = "KEY=VALUE"
    )]
    pub(crate) properties: Vec<String>,
}

/// The bootstrap servers that librdkafka uses, under either name of the property.
fn configured_servers(config: &ClientConfig) -> &str {
    let servers = config.get("metadata.broker.list");
    servers
        .or_else(|| config.get("bootstrap.servers"))
        .unwrap_or_default()
}

/// The settings with which a gRPC client connects as librdkafka does with `config`, if there are such settings.
fn admin_config(config: &ClientConfig) -> Option<admin::ClientConfig> {
    // The map itself hides the passwords.
    let keys = config.config_map().into_keys();
    let mut properties = keys
        .filter_map(|key| Some((key.to_owned(), config.get(key)?.to_owned())))
        .collect();
    properties::librdkafka::add_java_keys(&mut properties);
    admin::ClientConfig::of(&properties).ok()
}

impl KafkaClientArgs {
    /// The error for a denied operation, which names the user and the ACL.
    fn denial(&self, operation: Operation, resource_type: ResourceType, name: &str) -> anyhow::Error {
        let (target, config) = (self.target(), self.grpc_config());
        anyhow::Error::msg(admin::denial(&target, config, operation, resource_type, name))
    }

    /// The settings for a gRPC request by the same user.
    fn grpc_config(&self) -> Option<admin::ClientConfig> {
        let config = self.config().ok().and_then(|config| admin_config(&config));
        config.or_else(|| self.target().client_config().ok())
    }

    fn config(&self) -> anyhow::Result<ClientConfig> {
        // This disables OpenSSL's exit handler, which would free memory that the clients of other threads still use.
        openssl_sys::init();
        let mut config = ClientConfig::new();
        // With these overrides, a stored token could go to another cluster, or be sent without TLS.
        let changes_connection = ["sasl.", "security.", "bootstrap.", "metadata.broker."]
            .iter()
            .any(|prefix| {
                self.properties
                    .iter()
                    .any(|pair| pair.trim_start().starts_with(prefix))
            });
        let properties = if changes_connection {
            self.target().file_properties()?
        } else {
            self.target().client_properties()?
        };
        let configured = properties.get("bootstrap.servers").map(String::as_str);
        config
            .set(
                "bootstrap.servers",
                bootstrap_servers(self.bootstrap_server.as_deref(), configured),
            )
            .set("client.id", "ottla");
        if self.command_config.is_some() || StoredLogin::of(&properties).is_some() {
            let mut translated = secured::translate(&properties);
            if let Some(file) = &self.command_config {
                translated = translated
                    .with_context(|| format!("{} is not a valid client configuration", file.display()));
            }
            for (key, value) in translated? {
                config.set(key, value);
            }
            let overridden = self.properties.iter().any(|pair| pair.starts_with("sasl."));
            if !overridden {
                self.target().check_login()?;
            }
        }
        for (key, value) in admin::pairs(&self.properties)? {
            config.set(key, value);
        }
        // librdkafka would choose Kerberos, and advise the user to recompile it.
        let protocol = config.get("security.protocol").unwrap_or_default();
        let has_mechanism = config.get("sasl.mechanism").is_some() || config.get("sasl.mechanisms").is_some();
        anyhow::ensure!(
            has_mechanism || !protocol.to_ascii_uppercase().starts_with("SASL_"),
            "security.protocol={protocol} needs a login: set sasl.mechanism, or run `ottla login`"
        );
        // If only `-X` enables TLS, the system's certificates are the last resort, because they replace OpenSSL's own.
        let protocol = if config.get("ssl.ca.pem").is_some() || secured::openssl_has_certificates() {
            properties.get("security.protocol").map_or("", String::as_str)
        } else {
            protocol
        };
        // `-X ssl.ca.location` replaces the system's certificates, and `-X ssl.ca.pem` adds to them.
        if config.get("ssl.ca.location").is_none()
            && let Some(mut certificates) = secured::system_certificates(protocol, &properties)
        {
            certificates.push_str(config.get("ssl.ca.pem").unwrap_or_default());
            config.set("ssl.ca.pem", certificates);
        }
        Ok(config)
    }

    /// Converts these connection options to those for gRPC admin requests to the same cluster.
    fn target(&self) -> ConnectionArgs {
        let overridden = self
            .properties
            .iter()
            .rev()
            .filter_map(|pair| pair.split_once('='))
            .find_map(|(key, servers)| {
                ["bootstrap.servers", "metadata.broker.list"]
                    .contains(&key.trim())
                    .then(|| servers.to_owned())
            });
        ConnectionArgs {
            bootstrap_server: overridden.or_else(|| self.bootstrap_server.clone()),
            output: OutputFormat::Table,
            command_config: self.command_config.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trusted(file: &str, overrides: &[&str]) -> Option<String> {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = dir.path().join("client.properties");
        std::fs::write(&path, file).expect("written");
        let arguments = KafkaClientArgs {
            bootstrap_server: None,
            command_config: Some(path),
            properties: overrides.iter().map(|&pair| pair.to_owned()).collect(),
        };
        let config = arguments.config().expect("valid");
        config.get("ssl.ca.pem").map(str::to_owned)
    }

    #[test]
    #[expect(
        unsafe_code,
        reason = "only an exit handler can observe OpenSSL after main has returned"
    )]
    fn openssl_stays_usable_while_the_process_exits() {
        const IS_CHILD: &str = "OTTLA_TEST_OPENSSL_EXIT";
        unsafe extern "C" {
            safe fn atexit(handler: extern "C" fn()) -> std::ffi::c_int;
        }
        fn initialize_openssl() -> bool {
            // SAFETY: the settings may be null. After OpenSSL's cleanup, the call only returns 0.
            unsafe { openssl_sys::OPENSSL_init_ssl(0, std::ptr::null()) == 1 }
        }
        extern "C" fn report() {
            println!("usable at exit: {}", initialize_openssl());
        }

        if std::env::var_os(IS_CHILD).is_some() {
            // Handlers run in reverse order, so this one would follow OpenSSL's.
            assert_eq!(atexit(report), 0);
            trusted("", &[]);
            assert!(initialize_openssl());
            return;
        }
        let child = std::process::Command::new(std::env::current_exe().expect("the test's path"))
            .arg("openssl_stays_usable_while_the_process_exits")
            .env(IS_CHILD, "1")
            .output()
            .expect("the child starts");
        let output = String::from_utf8_lossy(&child.stdout);
        assert!(output.contains("usable at exit: true"), "{output}");
    }

    #[test]
    fn tls_from_the_command_line_trusts_the_system_unless_there_are_other_certificates() {
        let tls = "security.protocol=SSL";
        let system = trusted(tls, &[]).filter(|_| !secured::openssl_has_certificates());
        assert_eq!(trusted("", &[tls]), system);
        assert_eq!(trusted("", &[tls, "ssl.ca.pem=own"]).as_deref(), Some("own"));
        assert_eq!(trusted("", &[]), None);
    }
}
