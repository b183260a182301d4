//! A whole cluster in one thread and virtual time: the product's own decisions, image, partition and
//! stream state machines, over a network that loses and delays, disks that lose what was not synced,
//! directories that fail while replicas move between them and between brokers, reads and images that wait for slow disks, settings that
//! change, and processes that die, stand still and come back. Brokers join, are drained and are lost for good. One seed is one run.
//! Some seeds add retention, lagging metadata, unregistered brokers, voter changes and both recovery commands.
//!
//! Real: `controller::decisions` with its session tracker and its balancer, `metadata::ClusterImage::apply`,
//! `replication::PartitionState`, `replication::streams::stream_state`, `replication::replica_removal`,
//! `controller::voter_change`, and the pure parts of `controller::quorum_recovery`. Modelled: Raft (a list with what
//! Raft promises), logs (records in memory with durable ends, epochs and generations), the thin shells.
//!
//! # What must hold
//! One file each in `invariants`, by the name that the literature (TLA+ models of Kafka's replication, KIP-101
//! to KIP-966) gives it.
//!
//! | Invariant | Looked at |
//! |---|---|
//! | LogMatching | after every event |
//! | HighWatermarkMonotone | after every event |
//! | Idempotence | after every event |
//! | IsrHoldsWholeLog | after every event |
//! | LeaderCandidateCompleteness | after every event |
//! | LeaderCompleteness | after every event |
//! | LeaderHasLease | after every event |
//! | MetadataLogMatching | after every event |
//! | MinIsrRecoveryQuorum | after every event |
//! | NothingRefusedHasEffect | after every event |
//! | ReplicationQuorumSuperset | after every event |
//! | RemovalLosesNothing | when a broker removes a copy |
//! | ControllerCompleteness | when a controller is elected (`voters`) |
//! | RecoveryKeepsMetadata | when the quorum is recovered (`quorum_recovery`) |
//! | OneLeaderPerEpoch | when a replica begins to lead (`checker`) |
//! | LeaderEpochsIncrease | when a record is appended (`checker`) |
//! | InconsistentOffsets | when a record is acknowledged (`checker`) |
//! | ConsistentRead | at every read, at leaders and followers, deposed ones too |
//! | EventuallyWriteIsAcceptedOrRejected, EventuallyWhole | within two minutes after faults end |
//! | AcknowledgedRecordLost, AcksOneTail | in the healed cluster |
//!
//! What is deleted for its age has a world of its own, in which weeks pass: [`clocks`]. So have [`transactions`].

mod balancing;
mod broker;
mod checker;
mod clients;
// The broker's file in it has tests of its own, which run there.
#[cfg(not(test))]
pub mod clocks;
mod context;
mod controller;
mod counts;
mod disk;
mod faults;
mod hangs;
mod invariants;
mod message;
mod moving;
mod network;
mod partition_recovery;
mod producers;
mod producing;
mod quorum;
mod quorum_recovery;
mod random;
mod reassigning;
mod retention;
mod serving;
mod settings;
mod strays;
#[cfg(not(test))]
pub mod transactions;
mod voters;
mod world;

pub use checker::Violation;
pub use counts::Counts;
pub use settings::{Mutation, Settings};

use world::World;

/// What a run came to. Equal for equal settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// Stands for everything that happened, in order.
    pub trace: u64,
    /// What happened in it, in numbers.
    pub counts: Counts,
    /// The invariant that broke, if one did.
    pub violation: Option<Violation>,
}

/// Runs one seed: faults for a while, then healing.
pub fn run(settings: Settings) -> Report {
    let mut world = World::new(settings);
    world.run_until(world.context.plan.trouble);
    if world.context.checker.broken.is_none() {
        if let Some((invariant, what)) = world.heal() {
            world.context.checker.fail(invariant, what);
        }
        invariants::lost(&world.brokers, &world.truth, &mut world.context.checker);
        invariants::tails(&world.brokers, &world.truth, &mut world.context.checker);
    }
    let checker = &world.context.checker;
    Report {
        trace: world.trace,
        counts: checker.counts,
        violation: checker.broken.clone().map(|(invariant, what)| Violation {
            invariant,
            at: world.context.now,
            what,
        }),
    }
}

/// The command that repeats a run.
pub fn command(settings: Settings) -> String {
    let mutation = settings
        .mutation
        .map_or(String::new(), |m| format!(" --mutation {}", m.name()));
    format!(
        "cargo run -p simulation -- --seeds 1 --from {}{mutation}",
        settings.seed
    )
}
