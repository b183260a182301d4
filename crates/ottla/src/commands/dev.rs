//! `ottla dev`: a whole cluster in one process, for a laptop.

use std::{path::PathBuf, process::ExitCode};

use anyhow::Context;
use metadata::configs::node_keys;
use protocol::{ClusterId, DirectoryId};
use storage::format::meta_properties;

use super::format::{directories, reject_kafka_directories};
use crate::{
    config::{ConfigLayers, NodeConfig},
    logging, roles,
};
use cli::printable::eprint_line;

/// Run a whole cluster in one process, without any configuration.
#[derive(Debug, clap::Args)]
pub(crate) struct DevArgs {
    /// The data directory. It is formatted on the first start.
    #[arg(long, default_value = "ottla-dev", value_name = "DIR")]
    data: PathBuf,
    /// The client port. The inter-broker listener uses this port plus 10,000, and the controller this port plus 10,100.
    #[arg(long, default_value_t = 9092)]
    port: u16,
    /// Set a configuration key.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    settings: Vec<String>,
}

impl DevArgs {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let above = |distance: u16| {
            self.port.checked_add(distance).with_context(|| {
                format!(
                    "port {} is too high: the inter-node port, which is {distance} higher, would exceed 65535",
                    self.port
                )
            })
        };
        let (port, internal, controller) = (self.port, above(10_000)?, above(10_100)?);
        let listeners = format!(
            "PLAINTEXT://127.0.0.1:{port},INTERNAL://127.0.0.1:{internal},CONTROLLER://127.0.0.1:{controller}"
        );
        let properties = ConfigLayers::default()
            .with_values([
                (node_keys::PROCESS_ROLES.name, "broker,controller".to_owned()),
                (node_keys::NODE_ID.name, "1".to_owned()),
                (
                    node_keys::CONTROLLER_QUORUM_VOTERS.name,
                    format!("1@127.0.0.1:{controller}"),
                ),
                (node_keys::LISTENERS.name, listeners),
                (node_keys::INTER_BROKER_LISTENER_NAME.name, "INTERNAL".to_owned()),
                (node_keys::CONTROLLER_LISTENER_NAMES.name, "CONTROLLER".to_owned()),
                (
                    node_keys::LOG_DIRS.name,
                    self.data.join("logs").display().to_string(),
                ),
                (
                    node_keys::METADATA_LOG_DIR.name,
                    self.data.join("metadata").display().to_string(),
                ),
                (
                    node_keys::OTTLA_TIER_URL.name,
                    std::path::absolute(self.data.join("tier"))?.display().to_string(),
                ),
                (node_keys::DEFAULT_REPLICATION_FACTOR.name, "1".to_owned()),
                (node_keys::OFFSETS_TOPIC_REPLICATION_FACTOR.name, "1".to_owned()),
                // As in Kafka's sample configuration, a new group does not wait for more members.
                (node_keys::GROUP_INITIAL_REBALANCE_DELAY_MS.name, "0".to_owned()),
            ])
            .with_environment(std::env::vars())
            .with_settings(&self.settings)?
            .resolve()?;
        let node = NodeConfig::from_properties(properties)?;
        reject_kafka_directories(&node)?;
        format(&node)?;
        logging::init();
        eprint_line!(
            "ottla dev: data in {}, bootstrap.servers=localhost:{port}",
            self.data.display()
        );
        roles::run(node)
    }
}

/// Formats the directories that are not formatted yet, all with the same cluster id.
fn format(node: &NodeConfig) -> anyhow::Result<()> {
    let dirs = directories(node);
    let mut cluster_id = None;
    for dir in &dirs {
        std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
        if let Some(found) = meta_properties::load(dir)? {
            cluster_id = cluster_id.or(found.cluster_id);
        }
    }
    let cluster_id = match cluster_id {
        Some(id) => id,
        None => ClusterId::new(DirectoryId::random().to_string())?,
    };
    for dir in &dirs {
        match meta_properties::load(dir)? {
            Some(found) => found.verify(dir, Some(&cluster_id), node.node_id)?,
            None => {
                meta_properties::format(dir, Some(&cluster_id), node.node_id, DirectoryId::random())?;
            }
        }
    }
    Ok(())
}
