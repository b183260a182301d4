//! What one run is made of.

use std::time::Duration;

use crate::random::Random;

/// A fault put into the simulation's own adapter, to prove that the invariants notice; the last one is a habit
/// of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// Replicas report as durable what they have only written; power fails.
    AcksUnsynced,
    /// A leader takes every follower's log for a prefix of its own: nobody truncates.
    SkipsTruncation,
    /// A broker whose disk was wiped presents the directory that it had.
    KeepsDirectory,
    /// A leader acknowledges `acks=all` once it has the record itself: the ISR is not asked.
    AcksAlone,
    /// A leader appends what an idempotent producer repeats.
    ForgetsSequences,
    /// A replica is appended to while the controller is asked to note the directory of its copy.
    AppendsWhileAsking,
    /// A read for a follower is not bound to the history that it was judged by, and followers take records of later
    /// epochs than their leader's.
    ReadsAnotherHistory,
    /// A leader goes by the controller's answer about its ISR before the metadata has brought the settings by which
    /// that was decided.
    AdoptsAnswers,
    /// An image that was being applied when the broker gave up its leaderships makes leaders all the same.
    LeadsByOldImages,
    /// Entries of the metadata log have no numbers: what was decided on a refused one has an effect.
    Unnumbered,
    /// A broker deletes every copy that its metadata does not assign to it.
    RemovesUnassignedCopies,
    /// Neither a leader nor a follower's stream looks at where the follower's log starts.
    IgnoresFollowerLogStart,
    /// Idempotent producers have five batches under way before their first one is acknowledged. Nothing is
    /// wrong with that; see `producers` for what comes of it by Kafka's rules.
    EagerProducers,
}

impl Mutation {
    /// All of them.
    pub const ALL: [Self; 13] = [
        Self::AcksUnsynced,
        Self::SkipsTruncation,
        Self::KeepsDirectory,
        Self::AcksAlone,
        Self::ForgetsSequences,
        Self::AppendsWhileAsking,
        Self::ReadsAnotherHistory,
        Self::AdoptsAnswers,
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
            Self::AdoptsAnswers => "adopts-answers",
            Self::LeadsByOldImages => "leads-by-old-images",
            Self::Unnumbered => "unnumbered",
            Self::RemovesUnassignedCopies => "removes-unassigned-copies",
            Self::IgnoresFollowerLogStart => "ignores-follower-log-start",
            Self::EagerProducers => "eager-producers",
        }
    }
}

/// One run: everything else follows from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Where every choice comes from.
    pub seed: u64,
    /// The fault in the adapter; none, to test the product.
    pub mutation: Option<Mutation>,
}

/// Seeds below it are the runs that they were before replicas moved between brokers: the controls are found in them.
const FIRST_THAT_REASSIGNS: u64 = 100;
const FIRST_THAT_BALANCES: u64 = 125;
/// From here on, every odd seed has [`Operations`].
const FIRST_WITH_OPERATIONS: u64 = 150;
/// Added to the duration of faults, so that a disaster and its recovery fit in (ms).
const DISASTER_MS: u64 = 15_000;

/// The run's parameters, drawn anew for each seed: some runs see one kind of fault often and another
/// never, which finds more than the same mixture every time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    pub(crate) brokers: i32,
    pub(crate) topics: u64,
    pub(crate) lag_max: Duration,
    /// How long faults go on (ms).
    pub(crate) trouble: u64,
    /// The longest ordinary delay on the network and of a flush (ms).
    pub(crate) delay: u64,
    pub(crate) flush: u64,
    /// The longest ordinary read for a follower, and the longest way of an image to the replicas (ms).
    pub(crate) read: u64,
    pub(crate) apply: u64,
    /// Between two faults, at most (ms).
    pub(crate) fault_every: u64,
    /// Between two writes, at most (ms).
    pub(crate) write_every: u64,
    /// How many of a hundred ordinary writes are content with `acks=1`.
    pub(crate) acks_one: u64,
    /// Idempotent producers.
    pub(crate) producers: i32,
    /// Weight of each kind of fault.
    pub(crate) weights: [u64; 10],
    /// Log directories of each broker, of which one may fail.
    pub(crate) directories: usize,
    /// Whether partitions get other replicas now and then.
    pub(crate) reassigns: bool,
    /// Whether the balancer runs: then the last broker joins late, and one is lost for good.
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

    /// Whether the operator may give up records. No disk is lost in such a run, so that every loss has one cause.
    pub(crate) fn has_disasters(self) -> bool {
        self.quorum_loss || self.partition_loss
    }
}

impl Plan {
    pub(crate) fn draw(seed: u64, random: &mut Random) -> Self {
        let lag = random.pick(&[1_000, 3_000, 10_000]).unwrap_or(10_000);
        // From a sequence of its own, so that a seed keeps its other choices.
        let mut disks = Random::new(seed.rotate_left(32) ^ 0x5d);
        let brokers = random.between(3, 4) as i32;
        let operations = Operations::draw(seed);
        let mut plan = Self {
            seed,
            brokers,
            topics: random.between(1, 2),
            lag_max: Duration::from_millis(lag),
            trouble: random.between(8_000, 25_000),
            delay: random.pick(&[2, 10, 60]).unwrap_or(2),
            flush: random.pick(&[1, 10, 80]).unwrap_or(1),
            read: disks.pick(&[0, 5, 100]).unwrap_or(0),
            apply: disks.pick(&[0, 20, 800]).unwrap_or(0),
            fault_every: random.pick(&[400, 1_200, 3_000]).unwrap_or(1_200),
            write_every: random.pick(&[40, 100, 250]).unwrap_or(40),
            acks_one: random.pick(&[0, 20, 60]).unwrap_or(0),
            producers: random.between(0, 3) as i32,
            weights: std::array::from_fn(|_| random.pick(&[0, 1, 4]).unwrap_or(1)),
            // From a sequence of its own: a seed with one directory is the run that it was before there were two.
            directories: Random::new(!seed).between(1, 2) as usize,
            reassigns: seed >= FIRST_THAT_REASSIGNS && Random::new(seed.rotate_left(16) ^ 0x2a).chance(50),
            balances: seed >= FIRST_THAT_BALANCES
                && brokers > 3
                && Random::new(seed.rotate_left(8) ^ 0x17).chance(70),
            operations,
        };
        if operations.has_disasters() {
            plan.trouble += DISASTER_MS;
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

    /// Brokers that are there from the beginning.
    pub(crate) fn founders(&self) -> i32 {
        self.brokers - i32::from(self.balances)
    }
}
