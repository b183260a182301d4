//! Raft over the metadata log. Every type of the consensus library stays in this module.
//!
//! - [`codec`]: an entry is one record batch of one record; index = offset, term = leader epoch.
//! - [`log_store`], [`log_writer`], [`quorum_state`]: the durable state, and the single thread that writes it.
//! - [`state_machine`], [`snapshot`]: the cluster image and its snapshot files.
//! - [`network`], [`service`], [`wire`]: the RPCs between controllers.
//! - [`election_timeout`], [`election_timer`]: when an election starts.
//! - [`voters`], [`bootstrap`], [`voter_discovery`]: the voter set, and how a new quorum is bootstrapped.
//! - [`voter_change`], [`joining`]: adding and removing controllers while the quorum runs.
//! - [`recovery`]: continuing with one controller after a majority is permanently lost.
//! - [`migration`]: the checks before a log from below the floor starts.
//! - [`opening`], [`node`], [`proposal`], [`quorum_view`]: startup and shutdown, proposals, and the quorum's status.

mod bootstrap;
mod bootstrap_servers;
mod codec;
mod committed_log;
mod election_timeout;
mod election_timer;
mod exhaustion;
mod joining;
mod log_store;
mod log_writer;
mod migration;
mod moved_voters;
mod network;
mod node;
mod opening;
mod proposal;
mod quorum_state;
mod quorum_view;
mod recovery;
mod runtime;
mod service;
mod snapshot;
mod start_error;
mod startup_users;
mod state_machine;
#[cfg(test)]
mod storage_suite;
mod types;
pub mod voter_change;
mod voter_discovery;
mod voter_leases;
mod voters;
mod wire;

pub(crate) use committed_log::CommittedLog;
pub(crate) use joining::QuorumChangeError;
pub use node::RaftSettings;
pub(crate) use node::{LogPosition, RaftNode, RaftRole};
pub(crate) use proposal::{Proposal, ProposalError};
pub(crate) use quorum_view::{QuorumView, ReplicaView};
pub use recovery::MetadataLogRecoveryError;
pub(crate) use recovery::{OfflineMetadataLog, RecoveredLogState};
pub use start_error::RaftStartError;
pub use startup_users::StartupScramCredentials;
pub(crate) use types::Voter;
pub(crate) use voter_change::VoterChangeError;
pub(crate) use voter_discovery::VoterDiscovery;
