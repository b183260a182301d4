//! Connects a running controller to the Kafka service of its listener (KIP-919).

use std::sync::Arc;

use broker::audit::topic::AuditTopicWriter;
use broker::config::ControllerVoter;
use broker::control_plane::controller_client::ControllerLocator;
use broker::control_plane::identity::NodeIdentity;
use broker::control_plane::session::MetadataImageStore;
use broker::peers::PeerConnections;
use broker::serving_node::{KnownQuorum, ServingNode};
use controller::ControllerHandle;
use protocol::BrokerId;
use server::listener::KafkaService;
use tokio::sync::watch;
use transport::NodeSecurity;

use crate::config::{ControllerSettings, NodeConfig};

/// Creates the service, and keeps its metadata current for as long as the controller runs.
pub(super) fn start(
    node: &NodeConfig,
    settings: &ControllerSettings,
    security: &NodeSecurity,
    handle: &ControllerHandle,
) -> anyhow::Result<(Arc<dyn KafkaService>, (AuditTopicWriter, ServingNode))> {
    let own = handle.identity();
    let identity = |dialer| {
        let cluster_id = Some(own.cluster_id.clone());
        let identity = NodeIdentity::new(own.node_id, own.directory_id, own.incarnation, cluster_id);
        Arc::new(identity.dialing(dialer))
    };
    // This controller knows which one is active.
    let itself = ControllerVoter {
        id: own.node_id,
        address: settings.advertised.clone(),
    };
    let configured = if node.voters.is_empty() {
        std::slice::from_ref(&itself)
    } else {
        &node.voters[..]
    };
    let voters = configured
        .iter()
        .map(|voter| (voter.id, voter.address.to_string()))
        .collect();
    let quorum = watch::Sender::new(KnownQuorum { active: None, voters });
    let (locator, store) = (
        ControllerLocator::new(identity(own.dialer.to_own_controller()), vec![itself]),
        MetadataImageStore::new(),
    );
    let (service, serving) = broker_lifecycle::controller_admin::service(
        node.controller_admin(settings, Arc::clone(&security.stores))?,
        locator,
        store.clone(),
        quorum.subscribe(),
    )?;
    let peers = PeerConnections::new(identity(own.dialer.to_brokers()), store.clone());
    let audit = AuditTopicWriter::start(serving.clone(), peers, std::slice::from_ref(&settings.log_dir));

    let mut images = handle.images();
    images.mark_changed();
    supervision::spawn_essential("metadata for admin clients", async move {
        while images.changed().await.is_ok() {
            let image = images.borrow_and_update().clone();
            store.publish(image);
        }
    });
    let (mut active, mut voters) = (handle.active(), handle.voters());
    supervision::spawn_optional("quorum for admin clients", async move {
        loop {
            quorum.send_modify(|known| {
                known.active = active
                    .borrow_and_update()
                    .active
                    .as_ref()
                    .map(|active| active.node_id);
                let recorded = voters.borrow_and_update();
                if !recorded.is_empty() {
                    known.voters = recorded
                        .iter()
                        .map(|voter| (BrokerId(voter.node_id), voter.address.clone()))
                        .collect();
                }
            });
            tokio::select! {
                Ok(()) = active.changed() => {}
                Ok(()) = voters.changed() => {}
                else => return,
            }
        }
    });
    Ok((service, (audit, serving)))
}
