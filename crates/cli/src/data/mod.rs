//! `ottla produce` and `ottla consume`: lines in, lines out, through librdkafka like any other client.

pub mod client_errors;
mod consume;
mod lines;
mod printing;
mod produce;
mod secured;
mod stall;
mod token;

use std::path::PathBuf;

use rdkafka::ClientConfig;

use super::admin::{Format, Target};

pub use consume::Consume;
pub use produce::Produce;

/// The cluster, and client settings that override ours.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Client {
    /// Client ports of one or more brokers, as host:port,host:port.
    #[arg(long, env = "OTTLA_BOOTSTRAP_SERVER", default_value = "localhost:9092")]
    bootstrap_server: String,
    /// A client properties file for a secured cluster, as used by Kafka's tools (security.protocol, sasl.mechanism,
    /// sasl.jaas.config).
    #[arg(long, value_name = "FILE", env = "OTTLA_COMMAND_CONFIG")]
    command_config: Option<PathBuf>,
    /// Set a librdkafka property, such as `compression.type=zstd`.
    #[arg(
        short = 'X',
        long = "property",
        visible_aliases = ["consumer-property", "producer-property"],
        value_name = "KEY=VALUE"
    )]
    properties: Vec<String>,
}

impl Client {
    fn config(&self) -> anyhow::Result<ClientConfig> {
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", &self.bootstrap_server)
            .set("client.id", "ottla");
        if let Some(file) = &self.command_config {
            secured::secure(&mut config, file)?;
            let overridden = self.properties.iter().any(|pair| pair.starts_with("sasl."));
            if !overridden {
                self.target().check_login()?;
            }
        }
        for (key, value) in super::admin::pairs(&self.properties)? {
            config.set(key, value);
        }
        Ok(config)
    }

    /// The same connection options, for admin requests.
    fn target(&self) -> Target {
        Target {
            bootstrap_server: self.bootstrap_server.clone(),
            output: Format::Table,
            command_config: self.command_config.clone(),
        }
    }
}
