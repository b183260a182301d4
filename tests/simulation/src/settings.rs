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
    /// Idempotent producers have five batches under way before their first one is acknowledged. Nothing is
    /// wrong with that; see `producers` for what comes of it by Kafka's rules.
    EagerProducers,
}

impl Mutation {
    /// All of them.
    pub const ALL: [Self; 11] = [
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

/// The run's parameters, drawn anew for each seed: some runs see one kind of fault often and another
/// never, which finds more than the same mixture every time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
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
}

impl Plan {
    pub(crate) fn draw(seed: u64, random: &mut Random) -> Self {
        let lag = random.pick(&[1_000, 3_000, 10_000]).unwrap_or(10_000);
        // From a sequence of its own, so that a seed keeps its other choices.
        let mut disks = Random::new(seed.rotate_left(32) ^ 0x5d);
        let brokers = random.between(3, 4) as i32;
        Self {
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
        }
    }

    /// Brokers that are there from the beginning.
    pub(crate) fn founders(&self) -> i32 {
        self.brokers - i32::from(self.balances)
    }
}
