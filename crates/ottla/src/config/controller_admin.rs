//! The settings with which a controller serves admin clients (KIP-919).

use std::sync::Arc;

use broker::config::{ListenerConfig, SecurityProtocol};
use broker::serving_node::ControllerAdminConfig;
use metadata::configs::{NodeDefaults, node_keys};
use transport::ListenerStores;

use super::node::delegation_token_key;
use super::reader::ConfigReader;
use super::sasl::{reserve_super_user_names, sasl};
use super::{ControllerSettings, NodeConfig};

/// The largest request that the active controller accepts.
const MAX_REQUEST_BYTES: usize = 16 << 20;

impl NodeConfig {
    pub(crate) fn controller_admin(
        &self,
        controller: &ControllerSettings,
        stores: Arc<ListenerStores>,
    ) -> anyhow::Result<ControllerAdminConfig> {
        let (reader, own) = (
            ConfigReader::new(&self.properties),
            &self.node_security.controllers,
        );
        // Nodes need only passwords, so the listener may lack the settings of other mechanisms that are enabled node-wide.
        let mut sasl = own.sasl.as_ref().map(|of_nodes| {
            sasl(&reader.of_listener(&own.name)).unwrap_or_else(|error| {
                tracing::info!(
                    "admin clients of listener {} can log in only with passwords: {error:#}",
                    own.name
                );
                of_nodes.clone()
            })
        });
        let for_clients = self.broker.iter().flat_map(|broker| &broker.listeners);
        let mut for_clients: Vec<_> = for_clients.filter_map(|listener| listener.sasl.clone()).collect();
        let listeners = for_clients.iter_mut().chain(&mut sasl);
        reserve_super_user_names(
            &reader,
            self.authorizer.as_deref(),
            &self.node_security,
            listeners,
        );
        let security_protocol = match (&own.tls, &sasl) {
            (None, None) => SecurityProtocol::Plaintext,
            (Some(_), None) => SecurityProtocol::Ssl,
            (None, Some(_)) => SecurityProtocol::SaslPlaintext,
            (Some(_), Some(_)) => SecurityProtocol::SaslSsl,
        };
        Ok(ControllerAdminConfig {
            node_id: self.node_id,
            listener: ListenerConfig {
                name: own.name.clone(),
                bind: controller.listen.clone(),
                security_protocol,
                tls: own.tls.clone(),
                sasl,
            },
            stores,
            authorizer: self.authorizer.clone(),
            delegation_token_key: delegation_token_key(&reader),
            node_defaults: NodeDefaults::of_broker(self.node_id, self.properties.values.clone())
                .hiding(self.properties.sensitive_keys()),
            idle: reader.millis_or_never(node_keys::CONNECTIONS_MAX_IDLE_MS)?,
            socket_request_max_bytes: MAX_REQUEST_BYTES
                .min(reader.number(node_keys::SOCKET_REQUEST_MAX_BYTES)?),
        })
    }
}
