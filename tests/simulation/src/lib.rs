//! A deterministic simulation of a whole cluster, in one thread and virtual time. Each seed defines one run.
//!
//! The network loses and delays messages, disks lose unflushed data, and slow disks delay reads and images. Directories
//! fail while replicas move between them and between brokers. Settings change, and processes crash, pause and return.
//! Brokers join, are drained and are lost permanently. Some seeds add retention, lagging metadata, unregistered
//! brokers, voter changes and both recovery commands.
//!
//! Real: `controller::decisions` with its session tracker and its balancer, `metadata::ClusterImage::apply`,
//! `replication::PartitionState`, `replication::streams::stream_state`, `replication::replica_removal`,
//! `controller::voter_change`, and the pure parts of `controller::quorum_recovery`. Modelled: Raft (a list with Raft's
//! guarantees), logs (records in memory with durable offsets, epochs and generations), and the shells.
//!
//! # Invariants
//! Most have a file in `invariants`. The names follow the literature (TLA+ models of Kafka's replication, KIP-101 to
//! KIP-966).
//!
//! | Invariant | Checked |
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
//! | OneLeaderPerEpoch | when a replica becomes leader (`checker`) |
//! | LeaderEpochsIncrease | when a record is appended (`checker`) |
//! | InconsistentOffsets | when a record is acknowledged (`checker`) |
//! | ConsistentRead | at every read from a leader or follower, including deposed ones |
//! | EventuallyWriteIsAcceptedOrRejected, EventuallyWhole | within two minutes after faults end |
//! | AcknowledgedRecordLost, AcksOneTail | in the healed cluster |
//!
//! There are two separate simulations: [`clocks`] for time-based retention, in which weeks pass, and [`transactions`].

mod balancing;
mod broker;
mod checker;
mod clients;
// It includes a broker source file whose unit tests run in the broker crate.
#[cfg(not(test))]
pub mod clocks;
mod comparing;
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

/// The result of a run. Equal settings give equal reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// A hash of all events, in order.
    pub trace: u64,
    /// The run's statistics.
    pub counts: Counts,
    /// The violated invariant, if any.
    pub violation: Option<Violation>,
}

/// Runs one seed: a period of faults, followed by healing.
pub fn run(settings: Settings) -> Report {
    let mut world = World::new(settings);
    world.run_until(world.context.plan.problem);
    if world.context.checker.broken.is_none() {
        if let Some((invariant, what)) = world.heal() {
            world.context.checker.fail(invariant, what);
        }
        invariants::lost(&world.brokers, &world.actual, &mut world.context.checker);
        invariants::tails(&world.brokers, &world.actual, &mut world.context.checker);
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

/// The command that reproduces a run.
pub fn command(settings: Settings) -> String {
    let mutation = settings
        .mutation
        .map_or(String::new(), |m| format!(" --mutation {}", m.name()));
    format!(
        "cargo run -p simulation -- --seeds 1 --from {}{mutation}",
        settings.seed
    )
}
