//! The consumer settings for joining a group.

use rdkafka::{
    ClientConfig,
    topic_partition_list::{TopicPartitionList, TopicPartitionListElem},
};

use crate::client;

/// The group's rebalance protocol.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum Protocol {
    /// One of the members computes the assignment (JoinGroup, SyncGroup).
    Classic,
    /// The broker computes the assignment (KIP-848).
    Consumer,
}

/// A member's group protocol and timeouts.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Membership {
    #[arg(long, value_enum, default_value = "classic")]
    protocol: Protocol,
    /// The session timeout; by default, the client's. It applies only to the classic protocol, because under KIP-848
    /// the brokers set it.
    #[arg(long)]
    session_timeout_ms: Option<u32>,
    /// The heartbeat interval; by default, the client's. It applies only to the classic protocol.
    #[arg(long)]
    heartbeat_interval_ms: Option<u32>,
}

impl Membership {
    /// Configures a member that commits manually, and starts at the latest offset if there is no committed one.
    pub(crate) fn config(&self, bootstrap: &str, group: &str) -> ClientConfig {
        let mut config = client::config(bootstrap);
        config
            .set("group.id", group)
            .set("enable.auto.commit", "false")
            .set("enable.auto.offset.store", "false")
            .set("auto.offset.reset", "latest");
        if matches!(self.protocol, Protocol::Consumer) {
            config.set("group.protocol", "consumer");
        }
        if let Some(timeout) = self.session_timeout_ms {
            config.set("session.timeout.ms", timeout.to_string());
        }
        if let Some(interval) = self.heartbeat_interval_ms {
            config.set("heartbeat.interval.ms", interval.to_string());
        }
        config
    }
}

/// The partitions of a list.
pub(crate) fn partitions(list: &TopicPartitionList) -> Vec<i32> {
    list.elements()
        .iter()
        .map(TopicPartitionListElem::partition)
        .collect()
}
