//! The topics' leaders and ISRs, as the brokers report them.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use anyhow::{Context, bail};
use chaos_checker::Partition;
use rdkafka::{
    ClientConfig,
    consumer::{BaseConsumer, Consumer as _},
};

use crate::producer::Target;

const LOOK: Duration = Duration::from_millis(200);
/// The timeout of one metadata request. The client skips brokers that do not respond.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// A client that only fetches metadata.
pub(crate) struct TopicView {
    consumer: BaseConsumer,
    topics: Vec<String>,
}

/// One partition as a broker describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PartitionState {
    pub(crate) partition: Partition,
    /// `None` if the partition has no leader.
    pub(crate) leader: Option<u32>,
    pub(crate) replicas: BTreeSet<i32>,
    pub(crate) in_sync: BTreeSet<i32>,
}

impl TopicView {
    /// Creates a view of these topics. There must be at least one, and all must be in the same cluster.
    pub(crate) fn new(targets: &[&Target]) -> anyhow::Result<Self> {
        let consumer = ClientConfig::new()
            .set("bootstrap.servers", &targets[0].bootstrap)
            .set("reconnect.backoff.max.ms", "500")
            .create()
            .context("cannot make a client")?;
        Ok(Self {
            consumer,
            topics: targets.iter().map(|target| target.topic.clone()).collect(),
        })
    }

    pub(crate) fn first_topic(&self) -> &str {
        &self.topics[0]
    }

    /// All partitions of all topics.
    pub(crate) fn partitions(&self) -> anyhow::Result<Vec<PartitionState>> {
        let mut states = Vec::new();
        for topic in &self.topics {
            states.append(&mut self.partitions_of(topic)?);
        }
        Ok(states)
    }

    fn partitions_of(&self, topic: &str) -> anyhow::Result<Vec<PartitionState>> {
        let metadata = self.consumer.fetch_metadata(Some(topic), REQUEST_TIMEOUT)?;
        let described = metadata
            .topics()
            .first()
            .with_context(|| format!("the cluster answered without {topic}"))?;
        Ok(described
            .partitions()
            .iter()
            .map(|partition| PartitionState {
                partition: partition.id(),
                leader: u32::try_from(partition.leader()).ok(),
                replicas: partition.replicas().iter().copied().collect(),
                in_sync: partition.isr().iter().copied().collect(),
            })
            .collect())
    }

    /// The leader of a partition of the first topic. `None` if there is no leader or no broker responds.
    pub(crate) fn leader(&self, partition: Partition) -> Option<u32> {
        let states = self.partitions_of(self.first_topic()).ok()?;
        states
            .iter()
            .find(|state| state.partition == partition)
            .and_then(|state| state.leader)
    }

    /// Waits until every partition has a leader and at least `replicas` in-sync replicas.
    pub(crate) fn wait_in_sync(&self, replicas: u32, timeout: Duration) -> anyhow::Result<()> {
        let is_whole =
            |state: &PartitionState| state.leader.is_some() && state.in_sync.len() >= replicas as usize;
        self.wait_for_all(is_whole, timeout)
            .context("not every replica is in sync")
    }

    /// Waits until no partition has a replica on this broker.
    pub(crate) fn wait_emptied(&self, broker: u32, timeout: Duration) -> anyhow::Result<()> {
        self.wait_for_all(|state| !state.replicas.contains(&(broker as i32)), timeout)
            .with_context(|| format!("broker {broker} still has replicas"))
    }

    fn wait_for_all(&self, holds: impl Fn(&PartitionState) -> bool, timeout: Duration) -> anyhow::Result<()> {
        let deadline = Instant::now() + timeout;
        // A broker that has just returned may report stale metadata, so the condition must hold twice in a row.
        let mut twice = false;
        loop {
            let states = self.partitions();
            let healed = states
                .as_ref()
                .is_ok_and(|states| !states.is_empty() && states.iter().all(&holds));
            if healed && twice {
                return Ok(());
            }
            twice = healed;
            if Instant::now() > deadline {
                bail!("after {} s: {states:?}", timeout.as_secs());
            }
            std::thread::sleep(LOOK);
        }
    }
}
