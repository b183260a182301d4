//! `ottla quorum recover`, which lets a cluster that has lost most or all of its controllers continue with one.
//!
//! 1. The command collects the metadata of every node that it can find (`survey`), and picks the newest
//!    ([`selection`]).
//! 2. It writes a new log with this controller as the only voter. The recovery is then *pending*.
//! 3. At startup, the controller asks the brokers to accept the recovery ([`activation`]), and holds no election until
//!    they have. A broker accepts only one recovery, and only if it includes all of that broker's metadata.
//! 4. Controllers of older quorums learn of the recovery from any node, and stop permanently (`supersession`).

pub mod activation;
mod activator;
mod peers;
pub mod selection;
mod service;
mod supersession;
mod survey;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use metadata::{ClusterImage, MetadataLogPosition, with_epochs_of};
use protocol::features::METADATA_FLOOR;
use protocol::hello::LocalNodeIdentity;
use protocol::{BrokerId, ClusterId, DirectoryId, IncarnationId};
use storage::format::meta_properties;
use storage::format::meta_properties::{MetaProperties, MetaPropertiesError};
use transport::Dialer;

use self::activation::PendingQuorumRecovery;
pub(crate) use self::activator::QuorumRecoveryActivator;
use self::peers::RecoveryPeerClient;
use self::selection::{ControllerMetadataImage, MetadataSelectionError, SelectedMetadata, select_base};
pub(crate) use self::service::MetadataImageExportService;
pub(crate) use self::supersession::QuorumReplacementWatcher;
pub use self::survey::{
    BrokerAppliedMetadata, BrokerMetadataQueryResult, KnownNodes, MetadataFoundOnNodes, RunningController,
};
use crate::event_loop::is_fresh;
use crate::raft::{MetadataLogRecoveryError, OfflineMetadataLog, RecoveredLogState};
use crate::removal;

/// The configuration of the controller that becomes the only voter of the recovered quorum.
#[derive(Clone, Debug)]
pub struct SurvivingControllerConfig {
    /// The controller's `node.id`.
    pub node_id: BrokerId,
    /// The directory of its metadata log. It may be empty or missing.
    pub log_dir: PathBuf,
    /// The `host:port` at which other nodes reach it.
    pub address: String,
    /// `controller.quorum.voters`.
    pub voters: Vec<(BrokerId, String)>,
    /// Connects to other nodes.
    pub dialer: Dialer,
}

/// The stopped controller on which `ottla quorum recover` rebuilds the quorum. Its metadata log may be missing.
pub struct SurvivingController {
    config: SurvivingControllerConfig,
    properties: Option<MetaProperties>,
    log: Option<OfflineMetadataLog>,
}

impl std::fmt::Debug for SurvivingController {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SurvivingController")
            .field("config", &self.config)
            .finish_non_exhaustive()
    }
}

/// Why the quorum cannot be recovered on this controller.
#[derive(Debug, thiserror::Error)]
pub enum QuorumRecoveryError {
    /// The directory belongs to another node, or its identity cannot be read or written.
    #[error(transparent)]
    Identity(#[from] MetaPropertiesError),
    /// The controller's metadata log cannot be opened or replaced.
    #[error(transparent)]
    Log(#[from] MetadataLogRecoveryError),
    /// No node's metadata can be chosen as the base of the recovery.
    #[error(transparent)]
    Selection(#[from] MetadataSelectionError),
    /// The recovery is rejected because these controllers of the old quorum are running and may still elect a leader.
    #[error(
        "the quorum may still work: {}. If most controllers are lost for good, stop the remaining ones and run the command again",
        .0.iter().map(|(id, address)| format!("controller {id} responds at {address}")).collect::<Vec<_>>().join(", ")
    )]
    QuorumRuns(Vec<(BrokerId, String)>),
    /// The newest metadata belongs to a different cluster from the one that the directory is formatted for.
    #[error(
        "the newest metadata belongs to cluster {found}, and {} is formatted for cluster {formatted}. Move that directory away \
         and run the command again",
        .log_dir.display()
    )]
    OtherCluster {
        /// The controller's directory.
        log_dir: PathBuf,
        /// The cluster id in the newest metadata.
        found: ClusterId,
        /// The cluster id that the directory is formatted with.
        formatted: ClusterId,
    },
    /// Neither the metadata nor the directory names a cluster.
    #[error(
        "the metadata has no cluster id. Run `ottla format --cluster-id ID` for this controller, then run the command again"
    )]
    NoClusterId,
    /// Brokers would wait for the migration before they accept the recovery, and the migration for the recovery.
    #[error(
        "the newest metadata is at metadata.version {0}, and this release needs {METADATA_FLOOR}. Start the brokers with the release \
         that they ran last, recover the quorum with that release, and then upgrade"
    )]
    BelowFloor(i16),
}

/// A planned quorum recovery that waits for the operator's confirmation.
#[derive(Clone, Debug)]
pub struct QuorumRecoveryPlan {
    /// The metadata from which the recovered quorum starts.
    pub base: SelectedMetadata,
    /// Brokers that have applied entries which are not in `base`. They will reject the new quorum.
    pub excluded: BTreeSet<BrokerId>,
    cluster_id: ClusterId,
}

impl SurvivingController {
    /// Opens the directory of a stopped controller.
    pub async fn open(config: SurvivingControllerConfig) -> Result<Self, QuorumRecoveryError> {
        let properties = meta_properties::load(&config.log_dir)?;
        if let Some(properties) = &properties {
            properties.verify(&config.log_dir, None, config.node_id)?;
        }
        let log = OfflineMetadataLog::open(&config.log_dir).await?;
        Ok(Self {
            config,
            properties,
            log,
        })
    }

    /// Whether the controller has a metadata log, which is locked as long as this value lives.
    pub fn has_log(&self) -> bool {
        self.log.is_some()
    }

    fn cluster_id(&self) -> Option<&ClusterId> {
        self.properties.as_ref()?.cluster_id.as_ref()
    }

    /// Queries every node that is named in `known`, the configuration, this controller's log or any node's metadata.
    pub async fn survey(&self, mut known: KnownNodes) -> MetadataFoundOnNodes {
        let own = self.config.node_id;
        if let Some(log) = &self.log {
            known.add_log(own, log);
        }
        known.controllers.extend(self.config.voters.iter().cloned());
        let local = LocalNodeIdentity {
            cluster_id: self.cluster_id(),
            node_id: own,
            directory_id: self
                .properties
                .as_ref()
                .map_or(DirectoryId::ZERO, |found| found.directory_id),
            incarnation: IncarnationId::random(),
        };
        let peers = RecoveryPeerClient::new(self.config.dialer.clone(), local.hello(None));
        MetadataFoundOnNodes::take(&peers, own, known).await
    }

    /// Plans the recovery by choosing the metadata from which the new quorum starts. `from_broker` selects which
    /// history to keep if brokers have followed different quorums.
    pub fn plan(
        &self,
        survey: &MetadataFoundOnNodes,
        from_broker: Option<BrokerId>,
    ) -> Result<QuorumRecoveryPlan, QuorumRecoveryError> {
        let brokers = survey.broker_images();
        let newest = selection::newest_broker(&brokers, from_broker)?;
        let running = survey.usable_quorum(self.config.node_id, newest.map(|(_, image)| &**image));
        if !running.is_empty() {
            return Err(QuorumRecoveryError::QuorumRuns(running));
        }
        let controllers: Vec<ControllerMetadataImage> = survey.controller_metadata();
        let base = select_base(&brokers, &controllers, from_broker)?;
        let cluster_id = match (base.image.cluster_id.as_ref(), self.cluster_id()) {
            (Some(found), Some(formatted)) if found != formatted => {
                return Err(QuorumRecoveryError::OtherCluster {
                    log_dir: self.config.log_dir.clone(),
                    found: found.clone(),
                    formatted: formatted.clone(),
                });
            }
            (found, formatted) => found
                .or(formatted)
                .ok_or(QuorumRecoveryError::NoClusterId)?
                .clone(),
        };
        if base.image.metadata_version() < METADATA_FLOOR && !is_fresh(&base.image) {
            return Err(QuorumRecoveryError::BelowFloor(base.image.metadata_version()));
        }
        let is_excluded = |applied: &BrokerAppliedMetadata| {
            applied.position.is_some_and(|at| !at.is_in_log_of(&base.image))
                || applied
                    .image
                    .as_ref()
                    .is_some_and(|image| !base.image.continues(image))
        };
        let excluded = survey.responded().filter(|(_, applied)| is_excluded(applied));
        Ok(QuorumRecoveryPlan {
            excluded: excluded.map(|(id, _)| id).collect(),
            base,
            cluster_id,
        })
    }

    /// Makes this controller the only voter of a new log. Returns where its earlier log is kept, if it had one.
    pub async fn recover(
        self,
        survey: &MetadataFoundOnNodes,
        plan: QuorumRecoveryPlan,
    ) -> Result<Option<PathBuf>, QuorumRecoveryError> {
        let SurvivingControllerConfig {
            node_id,
            log_dir,
            address,
            ..
        } = self.config;
        let directory_id = format(&log_dir, self.properties, node_id, plan.cluster_id)?;
        let images: Vec<Arc<ClusterImage>> = survey.images().cloned().collect();
        let applied = survey.responded().filter_map(|(_, applied)| applied.position);
        let abandoned = images.iter().filter(|image| !plan.base.image.continues(image));
        let base = abandoned.fold((*plan.base.image).clone(), |base, image| {
            with_epochs_of(base, image)
        });
        let new = RecoveredLogState {
            node_id,
            directory_id,
            address,
            positions: applied
                .chain(images.iter().filter_map(|image| MetadataLogPosition::of(image)))
                .collect(),
            earlier: images
                .iter()
                .flat_map(|image| image.recoveries.iter().copied())
                .collect(),
            pending: PendingQuorumRecovery::new(survey, node_id, &plan.base.image, plan.excluded),
            base: Arc::new(base),
        };
        let kept = new.write(&log_dir, self.log).await?;
        removal::remember(&log_dir, None).map_err(MetadataLogRecoveryError::from)?;
        Ok(kept)
    }
}

/// Formats the directory unless it already has a cluster id. Returns the directory's id.
fn format(
    log_dir: &Path,
    found: Option<MetaProperties>,
    node_id: BrokerId,
    cluster_id: ClusterId,
) -> Result<DirectoryId, QuorumRecoveryError> {
    if let Some(found) = found.as_ref().filter(|found| found.cluster_id.is_some()) {
        return Ok(found.directory_id);
    }
    storage::create_dir_durably(log_dir).map_err(MetadataLogRecoveryError::from)?;
    // If the command is interrupted after this, the empty controller must not bootstrap a new quorum.
    crate::join_only(log_dir).map_err(MetadataLogRecoveryError::from)?;
    let directory_id = found.map_or_else(DirectoryId::random, |found| found.directory_id);
    meta_properties::format(log_dir, Some(&cluster_id), node_id, directory_id)?;
    Ok(directory_id)
}
