//! Collects the metadata of every node that `ottla quorum recover` can find. Each metadata image that is read may name
//! further brokers.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use metadata::{ClusterImage, MetadataLogPosition};
use protocol::grpc::v1::{ProbeReply, QuorumStanding};
use protocol::{BrokerId, Offset};

use super::peers::{CONCURRENT_CALLS, RecoveryPeerClient};
use super::selection::ControllerMetadataImage;
use crate::raft::{MetadataLogRecoveryError, OfflineMetadataLog};

const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// The nodes and metadata that are known before a quorum recovery starts to query the cluster's nodes.
#[derive(Clone, Debug, Default)]
pub struct KnownNodes {
    /// The brokers' inter-broker addresses, with their ids if those are known.
    pub brokers: BTreeSet<(Option<BrokerId>, String)>,
    /// Metadata that was read from the disks of stopped brokers.
    pub stored: Vec<(BrokerId, Arc<ClusterImage>)>,
    pub(super) controllers: BTreeSet<(BrokerId, String)>,
    logs: Vec<ControllerMetadataImage>,
}

impl KnownNodes {
    /// Reads the metadata log of another stopped controller. Returns whether the directory has one.
    pub async fn read_log(
        &mut self,
        controller: BrokerId,
        log_dir: &Path,
    ) -> Result<bool, MetadataLogRecoveryError> {
        let Some(log) = OfflineMetadataLog::open(log_dir).await? else {
            return Ok(false);
        };
        self.add_log(controller, &log);
        log.close().await?;
        Ok(true)
    }

    pub(super) fn add_log(&mut self, id: BrokerId, log: &OfflineMetadataLog) {
        self.controllers.extend(log.members());
        self.logs.push(log.metadata(id));
    }
}

/// The metadata that a broker has applied.
#[derive(Clone, Debug, Default)]
pub struct BrokerAppliedMetadata {
    /// The position of the broker's last applied entry.
    pub position: Option<MetadataLogPosition>,
    /// The broker's metadata image. It is missing or older than `position` if the broker could not store it.
    pub image: Option<Arc<ClusterImage>>,
    /// The start offset of a quorum recovery that the broker has accepted, but whose metadata it has not applied yet.
    pub accepted_recovery: Option<Offset>,
    /// True if the broker responded; false if its disk was read instead.
    pub is_running: bool,
}

/// The result of asking one broker for its metadata.
#[derive(Clone, Debug)]
pub struct BrokerMetadataQueryResult {
    /// The broker's inter-broker address; empty if none is known.
    pub address: String,
    /// The broker's metadata, or why it did not respond.
    pub metadata: Result<BrokerAppliedMetadata, String>,
}

/// A controller that responds and has a metadata log.
#[derive(Clone, Debug)]
pub struct RunningController {
    /// The address of the controller's listener.
    pub address: String,
    /// Its committed metadata; `None` if it could not be read.
    pub image: Option<Arc<ClusterImage>>,
    status: QuorumStanding,
    leads: bool,
}

/// The metadata found on the cluster's nodes.
#[derive(Clone, Debug, Default)]
pub struct MetadataFoundOnNodes {
    /// The metadata, or the error, from every broker that the configuration, the operator or any node's metadata names.
    pub brokers: BTreeMap<BrokerId, BrokerMetadataQueryResult>,
    /// Addresses without a known broker id that did not respond, each with the error.
    pub silent_addresses: Vec<(String, String)>,
    /// The logs of stopped controllers, including this one's.
    pub logs: Vec<ControllerMetadataImage>,
    /// The other controllers that are running.
    pub running: BTreeMap<BrokerId, RunningController>,
    /// Every other controller that the configuration or any node's metadata names.
    pub controllers: BTreeSet<(BrokerId, String)>,
}

impl MetadataFoundOnNodes {
    pub(super) async fn take(peers: &RecoveryPeerClient, own: BrokerId, known: KnownNodes) -> Self {
        let mut survey = Self {
            logs: known.logs,
            controllers: known.controllers,
            ..Self::default()
        };
        for (id, image) in known.stored {
            let metadata = BrokerAppliedMetadata {
                position: MetadataLogPosition::of(&image),
                image: Some(image),
                ..BrokerAppliedMetadata::default()
            };
            survey.report(id, String::new(), Ok(metadata));
        }
        let (mut asked_brokers, mut asked_controllers) = (BTreeSet::new(), BTreeSet::new());
        loop {
            let registered = survey.images().flat_map(|image| image.brokers.values());
            let named = registered.map(|broker| (Some(broker.id), broker.internal_address.clone()));
            let brokers: Vec<_> = named
                .chain(known.brokers.iter().cloned())
                .filter(|(id, _)| id.is_none_or(|id| !survey.is_running(id)))
                .filter(|broker| asked_brokers.insert(broker.clone()))
                .collect();
            if !brokers.is_empty() {
                survey.query_brokers(&peers.brokers(), brokers).await;
                continue;
            }
            // Query the controllers after the brokers, so that a working quorum's metadata is at least as new as
            // theirs.
            survey.controllers.retain(|(id, _)| *id != own);
            let controllers: Vec<_> = survey
                .controllers
                .difference(&asked_controllers)
                .cloned()
                .collect();
            if controllers.is_empty() {
                return survey;
            }
            asked_controllers.extend(controllers.iter().cloned());
            survey.query_controllers(peers, controllers).await;
        }
    }

    async fn query_brokers(&mut self, peers: &RecoveryPeerClient, brokers: Vec<(Option<BrokerId>, String)>) {
        let probes = stream::iter(brokers).map(async |(id, address)| {
            let reply = peers.probe(id, &address, PROBE_TIMEOUT).await;
            (id, address, reply.map_err(|status| status.message().to_owned()))
        });
        let replies: Vec<_> = probes.buffer_unordered(CONCURRENT_CALLS).collect().await;
        for (expected, address, reply) in replies {
            let reply = reply.and_then(|reply| match reply.quorum {
                Some(_) => Err("the address belongs to a controller".to_owned()),
                None => Ok(reply),
            });
            let named = reply.as_ref().ok().and_then(|reply| reply.hello.as_ref());
            let named = named.map(|hello| BrokerId(hello.node_id));
            match (expected.or(named), reply) {
                (Some(id), Ok(reply)) => {
                    let followed = reply.active_controller.clone();
                    self.controllers
                        .extend(followed.map(|active| (BrokerId(active.node_id), active.address)));
                    let metadata = self.read_broker(peers, id, &address, reply).await;
                    self.report(id, address, metadata);
                }
                (Some(id), Err(why)) => self.report(id, address, Err(why)),
                (None, reply) => self
                    .silent_addresses
                    .push((address, reply.err().unwrap_or_default())),
            }
        }
    }

    async fn read_broker(
        &self,
        peers: &RecoveryPeerClient,
        id: BrokerId,
        address: &str,
        reply: ProbeReply,
    ) -> Result<BrokerAppliedMetadata, String> {
        let status = reply.metadata.as_ref();
        if status.is_some_and(|status| status.starting) {
            return Err("the broker has not opened its log directories yet; its log says why".to_owned());
        }
        let position = status.and_then(MetadataLogPosition::from_status);
        // Most brokers are at the same entry, and an image can be large.
        let known = self.responded().filter_map(|(_, applied)| applied.image.as_ref());
        let same = { known }.find(|image| position.is_some() && MetadataLogPosition::of(image) == position);
        let image = match same {
            Some(image) => Some(Arc::clone(image)),
            None => match peers.read_image(id, address).await {
                Ok(image) => Some(image),
                Err(error) if error.code() != tonic::Code::NotFound => {
                    return Err(error.message().to_owned());
                }
                Err(_) => None,
            },
        };
        let stored = image.as_deref().and_then(MetadataLogPosition::of);
        Ok(BrokerAppliedMetadata {
            position: position.into_iter().chain(stored).max_by_key(|at| at.offset),
            image,
            accepted_recovery: status.and_then(|status| status.accepted_recovery).map(Offset),
            is_running: true,
        })
    }

    /// Records a broker's result. A response from the running broker takes precedence, then the newest metadata from
    /// its disks, then an error.
    fn report(&mut self, id: BrokerId, address: String, metadata: Result<BrokerAppliedMetadata, String>) {
        let rank = |metadata: &Result<BrokerAppliedMetadata, String>| {
            let applied = metadata.as_ref().ok();
            applied.map(|applied| (applied.is_running, applied.position.map(|at| at.offset)))
        };
        match self.brokers.get_mut(&id) {
            Some(known) if rank(&known.metadata) >= rank(&metadata) => {
                if known.address.is_empty() {
                    known.address = address;
                }
            }
            _ => drop(
                self.brokers
                    .insert(id, BrokerMetadataQueryResult { address, metadata }),
            ),
        }
    }

    async fn query_controllers(&mut self, peers: &RecoveryPeerClient, controllers: Vec<(BrokerId, String)>) {
        let requested = stream::iter(controllers).map(async |(id, address)| {
            let reply = peers.probe(Some(id), &address, PROBE_TIMEOUT).await.ok()?;
            let running = RunningController {
                status: reply.quorum.filter(|status| status.has_log)?,
                // Trust only a controller's report about itself. A follower keeps reporting a leader that is gone.
                leads: reply
                    .active_controller
                    .is_some_and(|active| active.node_id == id.get()),
                image: peers.read_image(id, &address).await.ok(),
                address,
            };
            Some((id, running))
        });
        let responses: Vec<_> = requested.buffer_unordered(CONCURRENT_CALLS).collect().await;
        for (id, running) in responses.into_iter().flatten() {
            let voters = running.status.voters.iter();
            self.controllers
                .extend(voters.map(|voter| (BrokerId(voter.node_id), voter.address.clone())));
            self.running.insert(id, running);
        }
    }

    fn is_running(&self, broker: BrokerId) -> bool {
        let report = self.brokers.get(&broker);
        report.is_some_and(|report| report.metadata.as_ref().is_ok_and(|applied| applied.is_running))
    }

    /// The brokers that responded, or whose disks were read.
    pub fn responded(&self) -> impl Iterator<Item = (BrokerId, &BrokerAppliedMetadata)> {
        let brokers = self.brokers.iter();
        brokers.filter_map(|(id, report)| Some((*id, report.metadata.as_ref().ok()?)))
    }

    /// Every metadata image that was read from a broker or a controller.
    pub(super) fn images(&self) -> impl Iterator<Item = &Arc<ClusterImage>> {
        let brokers = self.responded().filter_map(|(_, applied)| applied.image.as_ref());
        let running = self.running.values().filter_map(|running| running.image.as_ref());
        brokers
            .chain(running)
            .chain(self.logs.iter().map(|log| &log.image))
    }

    pub(super) fn broker_images(&self) -> BTreeMap<BrokerId, Arc<ClusterImage>> {
        let images = self
            .responded()
            .filter_map(|(id, applied)| Some((id, applied.image.clone()?)));
        images.collect()
    }

    /// The metadata of the stopped and the running controllers.
    pub fn controller_metadata(&self) -> Vec<ControllerMetadataImage> {
        let running = self.running.iter().filter_map(|(id, running)| {
            Some(ControllerMetadataImage {
                id: *id,
                image: running.image.clone()?,
            })
        });
        running.chain(self.logs.iter().cloned()).collect()
    }

    /// Returns the running controllers if their quorum can still elect a leader and the brokers would follow it.
    /// `applied` is the brokers' newest metadata. A quorum that the brokers reject does not block a recovery, because
    /// on combined nodes it must run for the brokers to respond.
    pub(super) fn usable_quorum(
        &self,
        own: BrokerId,
        applied: Option<&ClusterImage>,
    ) -> Vec<(BrokerId, String)> {
        let has_log =
            |id| self.running.contains_key(&id) || (id == own && self.logs.iter().any(|log| log.id == own));
        let is_usable = |running: &RunningController| {
            let voters = &running.status.voters;
            let left = voters.iter().filter(|voter| has_log(BrokerId(voter.node_id)));
            let can_elect = running.leads || left.count() > voters.len() / 2;
            let is_followed = running
                .image
                .as_deref()
                .zip(applied)
                .is_none_or(|(image, applied)| image.continues(applied));
            !running.status.removed && can_elect && is_followed
        };
        if !self.running.values().any(is_usable) {
            return Vec::new();
        }
        let running = self.running.iter();
        running
            .map(|(id, running)| (*id, running.address.clone()))
            .collect()
    }
}
