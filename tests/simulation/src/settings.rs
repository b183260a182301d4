//! The parameters of a run.

use std::time::Duration;

use crate::random::Random;

/// A bug injected into the simulation's own adapter, to prove that the invariants detect it. The last variant is a
/// client behaviour instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// Replicas report unflushed records as durable, so a power loss drops them.
    AcksUnsynced,
    /// A leader treats every follower's log as a prefix of its own, so no follower truncates.
    SkipsTruncation,
    /// A broker whose disk was wiped presents its old directory id.
    KeepsDirectory,
    /// A leader acknowledges `acks=all` once it has flushed the record, without waiting for the ISR.
    AcksAlone,
    /// A leader appends the duplicates that an idempotent producer resends.
    ForgetsSequences,
    /// A replica accepts appends while the controller is asked to record the directory of its copy.
    AppendsWhileAsking,
    /// A read for a follower is not discarded after a concurrent truncation, and followers accept records from later
    /// epochs than their leader's.
    ReadsAnotherHistory,
    /// A leader applies the ISR from the controller's response before the metadata has delivered the settings behind
    /// that decision.
    AdoptsResponses,
    /// An image that was being applied when the broker resigned can still make it a leader.
    LeadsByOldImages,
    /// Metadata entries have no sequence numbers, so an entry that depends on a rejected one takes effect.
    Unnumbered,
    /// A broker deletes every copy that its metadata does not assign to it.
    RemovesUnassignedCopies,
    /// Neither a leader nor a follower's stream looks at where the follower's log starts.
    IgnoresFollowerLogStart,
    /// Idempotent producers have five batches in flight before their first is acknowledged. This is legal; `producers`
    /// describes its consequences under Kafka's rules.
    EagerProducers,
}

impl Mutation {
    /// All mutations.
    pub const ALL: [Self; 13] = [
        Self::AcksUnsynced,
        Self::SkipsTruncation,
        Self::KeepsDirectory,
        Self::AcksAlone,
        Self::ForgetsSequences,
        Self::AppendsWhileAsking,
        Self::ReadsAnotherHistory,
        Self::AdoptsResponses,
        Self::LeadsByOldImages,
        Self::Unnumbered,
        Self::RemovesUnassignedCopies,
        Self::IgnoresFollowerLogStart,
        Self::EagerProducers,
    ];

    /// The name on the command line.
    pub const fn name(self) -> &'static str {
        match self {
            Self::AcksUnsynced => "acks-unsynced",
            Self::SkipsTruncation => "skips-truncation",
            Self::KeepsDirectory => "keeps-directory",
            Self::AcksAlone => "acks-alone",
            Self::ForgetsSequences => "forgets-sequences",
            Self::AppendsWhileAsking => "appends-while-asking",
            Self::ReadsAnotherHistory => "reads-another-history",
            Self::AdoptsResponses => "adopts-answers",
            Self::LeadsByOldImages => "leads-by-old-images",
            Self::Unnumbered => "unnumbered",
            Self::RemovesUnassignedCopies => "removes-unassigned-copies",
            Self::IgnoresFollowerLogStart => "ignores-follower-log-start",
            Self::EagerProducers => "eager-producers",
        }
    }
}

/// The settings that fully determine a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The seed for every random choice.
    pub seed: u64,
    /// The bug to inject, or `None` to test the product.
    pub mutation: Option<Mutation>,
}

/// Seeds below this have no reassignments and keep their earlier runs, in which the tests detect the mutations.
const FIRST_THAT_REASSIGNS: u64 = 100;
const FIRST_THAT_BALANCES: u64 = 125;
/// From here on, every odd seed has [`Operations`].
const FIRST_WITH_OPERATIONS: u64 = 150;
/// Added to the duration of faults, so that a disaster and its recovery fit in (ms).
const DISASTER_MS: u64 = 15_000;

/// The run's parameters, drawn for each seed. Some runs see one kind of fault often and another never, which finds more
/// bugs than a fixed mixture.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    pub(crate) brokers: i32,
    pub(crate) topics: u64,
    pub(crate) lag_max: Duration,
    /// The duration of the fault phase (ms).
    pub(crate) problem: u64,
    /// The maximum normal network delay and flush time (ms).
    pub(crate) delay: u64,
    pub(crate) flush: u64,
    /// The maximum normal time to read for a follower, and to apply an image (ms).
    pub(crate) read: u64,
    pub(crate) apply: u64,
    /// The maximum interval between faults (ms).
    pub(crate) fault_every: u64,
    /// The maximum interval between writes (ms).
    pub(crate) write_every: u64,
    /// The percentage of non-idempotent writes that use `acks=1`.
    pub(crate) acks_one: u64,
    /// The number of idempotent producers.
    pub(crate) producers: i32,
    /// Weight of each kind of fault.
    pub(crate) weights: [u64; 10],
    /// The number of log directories per broker. If there are two, one may fail.
    pub(crate) directories: usize,
    /// Whether partitions are reassigned periodically.
    pub(crate) reassigns: bool,
    /// Whether the balancer runs. If so, the last broker joins late, and one broker is lost permanently.
    pub(crate) balances: bool,
    pub(crate) operations: Operations,
}

/// Operator commands and other rare events in a run.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Operations {
    /// Retention deletes records, sometimes all of them.
    pub(crate) retention: bool,
    /// One broker at a time stops receiving metadata, and keeps its session.
    pub(crate) lagging_metadata: bool,
    /// Fenced brokers are unregistered. Most of them come back.
    pub(crate) unregistering: bool,
    /// Controllers are added and removed.
    pub(crate) voter_changes: bool,
    /// The controllers are lost, and the operator runs `ottla quorum recover`.
    pub(crate) quorum_loss: bool,
    /// The in-sync replicas are down, and the operator runs `ottla partitions recover`.
    pub(crate) partition_loss: bool,
}

impl Operations {
    fn draw(seed: u64) -> Self {
        if seed < FIRST_WITH_OPERATIONS || seed.is_multiple_of(2) {
            return Self::default();
        }
        let mut random = Random::new(seed.rotate_left(24) ^ 0x0b);
        let partition_loss = random.chance(40);
        Self {
            retention: random.chance(50) || partition_loss,
            lagging_metadata: random.chance(60),
            unregistering: random.chance(50),
            voter_changes: random.chance(50),
            quorum_loss: random.chance(50),
            partition_loss,
        }
    }

    /// Whether the operator may accept a loss of records. No disk is lost in such a run, so that every loss has one
    /// cause.
    pub(crate) fn has_disasters(self) -> bool {
        self.quorum_loss || self.partition_loss
    }
}

impl Plan {
    pub(crate) fn draw(seed: u64, random: &mut Random) -> Self {
        let lag = random.pick(&[1_000, 3_000, 10_000]).unwrap_or(10_000);
        // Uses a separate generator, so that a seed's other choices stay the same.
        let mut disks = Random::new(seed.rotate_left(32) ^ 0x5d);
        let brokers = random.between(3, 4) as i32;
        let operations = Operations::draw(seed);
        let mut plan = Self {
            seed,
            brokers,
            topics: random.between(1, 2),
            lag_max: Duration::from_millis(lag),
            problem: random.between(8_000, 25_000),
            delay: random.pick(&[2, 10, 60]).unwrap_or(2),
            flush: random.pick(&[1, 10, 80]).unwrap_or(1),
            read: disks.pick(&[0, 5, 100]).unwrap_or(0),
            apply: disks.pick(&[0, 20, 800]).unwrap_or(0),
            fault_every: random.pick(&[400, 1_200, 3_000]).unwrap_or(1_200),
            write_every: random.pick(&[40, 100, 250]).unwrap_or(40),
            acks_one: random.pick(&[0, 20, 60]).unwrap_or(0),
            producers: random.between(0, 3) as i32,
            weights: std::array::from_fn(|_| random.pick(&[0, 1, 4]).unwrap_or(1)),
            // Uses a separate generator, so that seeds with one directory keep their earlier runs.
            directories: Random::new(!seed).between(1, 2) as usize,
            reassigns: seed >= FIRST_THAT_REASSIGNS && Random::new(seed.rotate_left(16) ^ 0x2a).chance(50),
            balances: seed >= FIRST_THAT_BALANCES
                && brokers > 3
                && Random::new(seed.rotate_left(8) ^ 0x17).chance(70),
            operations,
        };
        if operations.has_disasters() {
            plan.problem += DISASTER_MS;
            plan.directories = 1;
            // Records have to be committed between the steps of a disaster.
            plan.fault_every *= 4;
        }
        if operations.has_disasters() || operations.retention {
            // A leader that has lost a producer's records cannot check its sequences, in Kafka as here.
            plan.producers = 0;
        }
        plan
    }

    /// The number of brokers that run from the beginning.
    pub(crate) fn founders(&self) -> i32 {
        self.brokers - i32::from(self.balances)
    }
}
