//! Stores a pending quorum recovery in the new metadata log's directory, and asks the brokers to accept it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::{StreamExt, stream};
use metadata::{ClusterImage, MetadataLogPosition};
use parking_lot::Mutex;
use protocol::BrokerId;
use serde::{Deserialize, Serialize};
use tonic::Code;

use super::activation::{PendingQuorumRecovery, ProbedNodeState, RecoveryActivationBlocked};
use super::peers::{CONCURRENT_CALLS, RecoveryPeerClient};
use crate::identity::NodeIdentity;

const FILE_NAME: &str = "pending-recovery";
const FORMAT_VERSION: u32 = 1;
const PROBE_TIMEOUT: Duration = transport::ROUND_TRIP_TIMEOUT;

#[derive(Serialize, Deserialize)]
struct PendingQuorumRecoveryFile {
    version: u32,
    recovery: PendingQuorumRecovery,
}

/// Activates a running controller's pending quorum recovery once the brokers have accepted it.
#[derive(Debug)]
pub(crate) struct QuorumRecoveryActivator {
    file: PathBuf,
    peers: RecoveryPeerClient,
    /// The quorum recovery that the brokers have yet to accept; `None` once it is active, or if there was none.
    pending: Mutex<Option<PendingQuorumRecovery>>,
}

impl QuorumRecoveryActivator {
    /// Stores the pending quorum recovery next to the metadata log in `directory`. Blocking.
    pub(crate) fn store(directory: &Path, recovery: PendingQuorumRecovery) -> io::Result<()> {
        let version = FORMAT_VERSION;
        let json = serde_json::to_vec_pretty(&PendingQuorumRecoveryFile { version, recovery })?;
        storage::write_atomically(&directory.join(FILE_NAME), &json)
    }

    /// Whether a pending quorum recovery is stored for the metadata log in `directory`. Blocking.
    pub(crate) fn is_stored_in(directory: &Path) -> bool {
        directory.join(FILE_NAME).exists()
    }

    /// Loads the pending quorum recovery of the metadata log in `directory`. `is_unused` means that nothing has been
    /// written to the log since the recovery. If it is false, the file is ignored, because an older version may have
    /// started the log without reading the file. Blocking.
    pub(crate) fn load(directory: &Path, identity: &NodeIdentity, is_unused: bool) -> io::Result<Self> {
        let file = directory.join(FILE_NAME);
        let parse = |json: Vec<u8>| match serde_json::from_slice(&json) {
            Ok(PendingQuorumRecoveryFile {
                version: FORMAT_VERSION,
                recovery,
            }) => Ok(recovery),
            _ => Err(io::Error::other(format!(
                "{} is damaged or from a newer version; run `ottla quorum recover` again",
                file.display()
            ))),
        };
        let pending = storage::read_verifiable(&file)?
            .filter(|_| is_unused)
            .map(parse)
            .transpose()?;
        Ok(Self {
            file,
            peers: RecoveryPeerClient::new(identity.dialer.clone(), identity.hello(None)),
            pending: Mutex::new(pending),
        })
    }

    /// Whether the brokers have yet to accept the quorum that `ottla quorum recover` created.
    pub(crate) fn is_pending(&self) -> bool {
        self.pending.lock().is_some()
    }

    /// Updates a broker's address from a probe that the broker sent. The address may have changed since `ottla quorum
    /// recover` ran.
    pub(crate) fn update_address(&self, broker: BrokerId, address: &str) {
        let mut pending = self.pending.lock();
        let known = pending
            .as_mut()
            .and_then(|pending| pending.brokers.get_mut(&broker));
        if let Some(known) = known.filter(|_| !address.is_empty()) {
            address.clone_into(known);
        }
    }

    /// Makes one attempt to activate the quorum recovery. A successful activation is stored durably.
    pub(crate) async fn try_activate(
        &self,
        image: &ClusterImage,
    ) -> io::Result<Result<(), RecoveryActivationBlocked>> {
        let Some(pending) = self.pending.lock().clone() else {
            return Ok(Ok(()));
        };
        if let Err(blocked) = self.collect_acceptances(&pending, image).await {
            return Ok(Err(blocked));
        }
        let file = self.file.clone();
        tokio::task::spawn_blocking(move || storage::remove_durably(&file)).await??;
        *self.pending.lock() = None;
        Ok(Ok(()))
    }

    async fn collect_acceptances(
        &self,
        pending: &PendingQuorumRecovery,
        image: &ClusterImage,
    ) -> Result<(), RecoveryActivationBlocked> {
        let to_brokers = self.peers.brokers();
        let (brokers, controllers) = tokio::join!(
            Self::probe_all(&to_brokers, pending.brokers.clone().into_iter().collect()),
            Self::probe_all(&self.peers, pending.controllers.iter().cloned().collect()),
        );
        let brokers: BTreeMap<BrokerId, ProbedNodeState> = brokers.into_iter().collect();
        let start = image.offset.unwrap_or_default();
        let mut accepted = BTreeSet::new();
        let mut failure = None;
        // Ask sequentially, so that the first broker rejects one of two concurrent recoveries before they split the
        // other brokers.
        for broker in pending.brokers_to_query(image, &brokers, &controllers)? {
            let replaces = pending.replaces.iter().copied();
            match to_brokers
                .accept_recovery(broker, &pending.brokers[&broker], start, replaces)
                .await
            {
                Ok(false) => return Err(RecoveryActivationBlocked::OtherRecovery(broker)),
                Err(status) => {
                    failure = Some(RecoveryActivationBlocked::AcceptFailed(
                        broker,
                        status.message().to_owned(),
                    ));
                }
                Ok(true) => drop(accepted.insert(broker)),
            }
        }
        pending
            .check_accepted(&accepted)
            .map_err(|waiting| failure.unwrap_or(waiting))
    }

    async fn probe_all(
        peers: &RecoveryPeerClient,
        nodes: Vec<(BrokerId, String)>,
    ) -> Vec<(BrokerId, ProbedNodeState)> {
        let probes = stream::iter(nodes)
            .map(|(id, address)| async move { (id, Self::probe(peers, id, &address).await) });
        probes.buffer_unordered(CONCURRENT_CALLS).collect().await
    }

    async fn probe(peers: &RecoveryPeerClient, node: BrokerId, address: &str) -> ProbedNodeState {
        let reply = match peers.probe(Some(node), address, PROBE_TIMEOUT).await {
            Ok(reply) => reply,
            Err(status) if status.code() != Code::FailedPrecondition && peers.is_listening(address).await => {
                return ProbedNodeState::Unresponsive;
            }
            Err(_) => return ProbedNodeState::Down,
        };
        let is_controller = reply.quorum.is_some();
        let (position, recovery) = match reply.metadata {
            Some(status) if status.starting => return ProbedNodeState::Unresponsive,
            Some(status) if is_controller => (None, status.recovery.map(|recovery| recovery.start_offset)),
            Some(status) => (
                MetadataLogPosition::from_status(&status),
                status.accepted_recovery,
            ),
            None => (None, None),
        };
        ProbedNodeState::Up { position, recovery }
    }
}
