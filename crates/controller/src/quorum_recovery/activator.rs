//! Stores a pending recovery in the new log's directory, and asks the brokers to accept it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::{StreamExt, stream};
use metadata::{ClusterImage, MetadataPosition};
use parking_lot::Mutex;
use protocol::BrokerId;
use serde::{Deserialize, Serialize};
use tonic::Code;

use super::activation::{ActivationBlocked, NodeState, PendingRecovery};
use super::peers::{CONCURRENT_CALLS, RecoveryPeerClient};
use crate::identity::NodeIdentity;

const FILE_NAME: &str = "pending-recovery";
const FORMAT_VERSION: u32 = 1;
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Serialize, Deserialize)]
struct PendingRecoveryFile {
    version: u32,
    recovery: PendingRecovery,
}

/// The pending recovery of a running controller.
#[derive(Debug)]
pub(crate) struct RecoveryActivator {
    file: PathBuf,
    peers: RecoveryPeerClient,
    /// `None` once the recovery is active, or if there was none.
    pending: Mutex<Option<PendingRecovery>>,
}

impl RecoveryActivator {
    /// Marks the log in `directory` as pending. Blocking.
    pub(crate) fn store(directory: &Path, recovery: PendingRecovery) -> io::Result<()> {
        let version = FORMAT_VERSION;
        let json = serde_json::to_vec_pretty(&PendingRecoveryFile { version, recovery })?;
        storage::write_atomically(&directory.join(FILE_NAME), &json)
    }

    /// Whether the log in `directory` is marked as pending. Blocking.
    pub(crate) fn is_stored_in(directory: &Path) -> bool {
        directory.join(FILE_NAME).exists()
    }

    /// Reads the pending recovery of the log in `directory`. The file is ignored unless `is_unused`, which means that
    /// nothing was written since the recovery, because an older version may have started the log without reading it.
    /// Blocking.
    pub(crate) fn load(directory: &Path, identity: &NodeIdentity, is_unused: bool) -> io::Result<Self> {
        let file = directory.join(FILE_NAME);
        let parse = |json: Vec<u8>| match serde_json::from_slice(&json) {
            Ok(PendingRecoveryFile {
                version: FORMAT_VERSION,
                recovery,
            }) => Ok(recovery),
            _ => Err(io::Error::other(format!(
                "{} is damaged or from a newer version; run `ottla quorum recover` again",
                file.display()
            ))),
        };
        let pending = storage::read_if_present(&file)?
            .filter(|_| is_unused)
            .map(parse)
            .transpose()?;
        Ok(Self {
            file,
            peers: RecoveryPeerClient::new(identity.dialer.clone(), identity.hello(None)),
            pending: Mutex::new(pending),
        })
    }

    /// Whether the brokers have yet to accept the recovery.
    pub(crate) fn is_pending(&self) -> bool {
        self.pending.lock().is_some()
    }

    /// Updates a broker's address from its probe. The address may have changed since the command ran.
    pub(crate) fn update_address(&self, broker: BrokerId, address: &str) {
        let mut pending = self.pending.lock();
        let known = pending
            .as_mut()
            .and_then(|pending| pending.brokers.get_mut(&broker));
        if let Some(known) = known.filter(|_| !address.is_empty()) {
            address.clone_into(known);
        }
    }

    /// Makes one attempt to activate the recovery. Success is durable.
    pub(crate) async fn try_activate(
        &self,
        image: &ClusterImage,
    ) -> io::Result<Result<(), ActivationBlocked>> {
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
        pending: &PendingRecovery,
        image: &ClusterImage,
    ) -> Result<(), ActivationBlocked> {
        let to_brokers = self.peers.brokers();
        let (brokers, controllers) = tokio::join!(
            Self::probe_all(&to_brokers, pending.brokers.clone().into_iter().collect()),
            Self::probe_all(&self.peers, pending.controllers.iter().cloned().collect()),
        );
        let brokers: BTreeMap<BrokerId, NodeState> = brokers.into_iter().collect();
        let start = image.offset.unwrap_or_default();
        let mut accepted = BTreeSet::new();
        let mut failure = None;
        // Ask sequentially, so that the first broker rejects one of two concurrent recoveries before they split the
        // other brokers.
        for broker in pending.brokers_to_ask(image, &brokers, &controllers)? {
            let replaces = pending.replaces.iter().copied();
            match to_brokers
                .accept_recovery(broker, &pending.brokers[&broker], start, replaces)
                .await
            {
                Ok(false) => return Err(ActivationBlocked::OtherRecovery(broker)),
                // An older version does not implement the call. It counts as accepting, because its metadata was
                // already checked.
                Err(status) if status.code() != Code::Unimplemented => {
                    failure = Some(ActivationBlocked::AcceptFailed(
                        broker,
                        status.message().to_owned(),
                    ));
                }
                _ => drop(accepted.insert(broker)),
            }
        }
        pending
            .check_accepted(&accepted)
            .map_err(|waiting| failure.unwrap_or(waiting))
    }

    async fn probe_all(
        peers: &RecoveryPeerClient,
        nodes: Vec<(BrokerId, String)>,
    ) -> Vec<(BrokerId, NodeState)> {
        let probes = stream::iter(nodes)
            .map(|(id, address)| async move { (id, Self::probe(peers, id, &address).await) });
        probes.buffer_unordered(CONCURRENT_CALLS).collect().await
    }

    async fn probe(peers: &RecoveryPeerClient, node: BrokerId, address: &str) -> NodeState {
        let reply = match peers.probe(Some(node), address, PROBE_TIMEOUT).await {
            Ok(reply) => reply,
            Err(status)
                if status.code() != Code::FailedPrecondition
                    && RecoveryPeerClient::is_listening(address).await =>
            {
                return NodeState::Unresponsive;
            }
            Err(_) => return NodeState::Down,
        };
        let is_controller = reply.quorum.is_some();
        let (position, recovery) = match reply.metadata {
            Some(status) if status.starting => return NodeState::Unresponsive,
            Some(status) if is_controller => (None, status.recovery.map(|recovery| recovery.start_offset)),
            Some(status) => (MetadataPosition::from_status(&status), status.accepted_recovery),
            None if is_controller => (None, None),
            // An older broker reports its position only with its whole image.
            None => {
                let image = peers.read_image(node, address).await.ok();
                (image.as_deref().and_then(MetadataPosition::of), None)
            }
        };
        NodeState::Up { position, recovery }
    }
}
