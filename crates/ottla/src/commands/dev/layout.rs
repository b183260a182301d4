//! The ports, directories and settings of the nodes of `ottla dev`.
//!
//! One broker shares its node with the controller. Otherwise this process is only the controller, so that a test can
//! kill any broker.

use std::{
    collections::BTreeMap,
    fs::File,
    net::Ipv4Addr,
    path::{Path, PathBuf},
};

use anyhow::{Context, ensure};
use metadata::configs::node_keys;
use tokio::net::TcpSocket;

use crate::config::{ConfigLayers, NodeConfig};

/// The node id of a controller that is not a broker.
const CONTROLLER_ID: u16 = 101;

type Values = Vec<(&'static str, String)>;

/// The nodes of one cluster. On Linux, free ports stay reserved until this is dropped.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) data: PathBuf,
    /// The values of `--set`.
    pub(super) settings: Vec<String>,
    /// Whether the `OTTLA_` variables apply. They may name the directories and ports of another cluster.
    pub(super) uses_environment: bool,
    /// Each broker's client port and inter-broker port.
    ports: Vec<(u16, u16)>,
    controller_port: u16,
    _reservations: Vec<TcpSocket>,
}

impl Layout {
    pub(super) fn new(
        data: &Path,
        first_port: u16,
        brokers: u16,
        settings: &[String],
        uses_environment: bool,
    ) -> anyhow::Result<Self> {
        let (other, fits) = if brokers == 1 {
            ("controller", "several brokers")
        } else {
            ("metadata", "one broker")
        };
        ensure!(
            !data.join(other).join("meta.properties").exists(),
            "{} has the data of a cluster with {fits}: change --brokers, or name another directory with --data",
            data.display()
        );
        let mut reservations = Vec::new();
        let mut port = |distance: u16| -> anyhow::Result<u16> {
            if first_port != 0 {
                return first_port.checked_add(distance).with_context(|| {
                    format!("port {first_port} is too high: the inter-node port, which is {distance} higher, would exceed 65535")
                });
            }
            // A bound socket that does not listen keeps other programs off the port, also while its broker is down.
            let socket = TcpSocket::new_v4()?;
            socket.set_reuseaddr(true)?;
            socket
                .bind((Ipv4Addr::LOCALHOST, 0).into())
                .context("cannot find a free port")?;
            let port = socket.local_addr()?.port();
            reservations.push(socket);
            Ok(port)
        };
        let ports = (0..brokers).map(|nth| Ok((port(nth)?, port(10_000 + nth)?)));
        let ports = ports.collect::<anyhow::Result<_>>()?;
        let controller_port = port(10_100)?;
        if !crate::os::CAN_RESERVE_PORTS {
            // They were held until here so that the ports differ from each other.
            reservations.clear();
        }
        Ok(Self {
            data: data.to_owned(),
            settings: settings.to_vec(),
            uses_environment,
            ports,
            controller_port,
            _reservations: reservations,
        })
    }

    /// The node that runs in this process.
    pub(super) fn own_node(&self) -> anyhow::Result<NodeConfig> {
        let controller = format!("CONTROLLER://127.0.0.1:{}", self.controller_port);
        let mut values = if self.is_combined() {
            let mut values = self.node(
                "broker,controller",
                1,
                format!("{},{controller}", self.listeners(1)),
                "logs",
            )?;
            values.push((node_keys::METADATA_LOG_DIR.name, self.path("metadata")));
            values
        } else {
            self.node("controller", CONTROLLER_ID, controller, "controller")?
        };
        values.retain(|(key, _)| self.is_combined() || *key != node_keys::INTER_BROKER_LISTENER_NAME.name);
        let mut node = self.resolve(values)?;
        node.shares_volume_with_brokers = true;
        Ok(node)
    }

    /// The ids of the brokers that run in processes of their own.
    pub(super) fn separate_brokers(&self) -> impl Iterator<Item = u16> {
        (1..=self.ports.len() as u16).filter(|_| !self.is_combined())
    }

    /// Writes a broker's properties file. Returns its path and the configuration with which the broker will start.
    pub(super) fn write_broker(&self, id: u16) -> anyhow::Result<(PathBuf, NodeConfig)> {
        let name = format!("broker-{id}");
        let values = self.node("broker", id, self.listeners(id), &name)?;
        let path = self.data.join(format!("{name}.properties"));
        let write = || -> anyhow::Result<()> {
            let mut writer = java_properties::PropertiesWriter::new(File::create(&path)?);
            for (key, value) in values.iter().cloned().collect::<BTreeMap<_, _>>() {
                writer.write(key, &value)?;
            }
            Ok(writer.finish()?)
        };
        write().with_context(|| format!("cannot write {}", path.display()))?;
        Ok((path, self.resolve(values)?))
    }

    fn is_combined(&self) -> bool {
        self.ports.len() == 1
    }

    fn listeners(&self, id: u16) -> String {
        let (client, internal) = self.ports[usize::from(id) - 1];
        format!("PLAINTEXT://127.0.0.1:{client},INTERNAL://127.0.0.1:{internal}")
    }

    fn path(&self, name: &str) -> String {
        self.data.join(name).display().to_string()
    }

    fn node(&self, roles: &str, id: u16, listeners: String, log_dir: &str) -> anyhow::Result<Values> {
        let voter = if self.is_combined() { 1 } else { CONTROLLER_ID };
        let replicas = self.ports.len().min(3).to_string();
        Ok(vec![
            (node_keys::PROCESS_ROLES.name, roles.to_owned()),
            (node_keys::NODE_ID.name, id.to_string()),
            (
                node_keys::CONTROLLER_QUORUM_VOTERS.name,
                format!("{voter}@127.0.0.1:{}", self.controller_port),
            ),
            (node_keys::LISTENERS.name, listeners),
            (node_keys::INTER_BROKER_LISTENER_NAME.name, "INTERNAL".to_owned()),
            (node_keys::CONTROLLER_LISTENER_NAMES.name, "CONTROLLER".to_owned()),
            (node_keys::LOG_DIRS.name, self.path(log_dir)),
            (
                node_keys::OTTLA_TIER_URL.name,
                std::path::absolute(self.data.join("tier"))?.display().to_string(),
            ),
            (node_keys::OFFSETS_TOPIC_REPLICATION_FACTOR.name, replicas),
            // As in Kafka's sample configuration, a new group does not wait for more members.
            (node_keys::GROUP_INITIAL_REBALANCE_DELAY_MS.name, "0".to_owned()),
        ])
    }

    fn resolve(&self, values: Values) -> anyhow::Result<NodeConfig> {
        let layers = ConfigLayers::default()
            .with_values(values)
            .with_environment(std::env::vars().filter(|_| self.uses_environment));
        NodeConfig::from_properties(layers.with_settings(&self.settings)?.resolve()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_controller_knows_that_the_brokers_share_its_volume() {
        let data = tempfile::tempdir().expect("temp dir");
        let layout = Layout::new(data.path(), 0, 3, &[], false).expect("free ports");
        let controller = layout.own_node().expect("valid");
        assert!(controller.broker.is_none());
        assert!(controller.shares_volume_with_brokers);
    }

    #[test]
    fn a_node_can_listen_on_the_free_port_that_was_chosen_for_it() {
        let data = tempfile::tempdir().expect("temp dir");
        let layout = Layout::new(data.path(), 0, 3, &[], false).expect("free ports");
        let socket = TcpSocket::new_v4().expect("a socket");
        // Without the option, Linux rejects a second socket as macOS does.
        socket.set_reuseaddr(crate::os::CAN_RESERVE_PORTS).expect("set");
        let bound = socket.bind((Ipv4Addr::LOCALHOST, layout.controller_port).into());
        assert!(bound.is_ok(), "{bound:?}");
    }
}
