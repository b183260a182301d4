//! Members of a consumer group, which commit offsets and read them back.
//!
//! Each commit has a new offset, which identifies it. As in Kafka, a member may commit for any partition.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use kafka_client::wire;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, HeartbeatRequest, JoinGroupRequest, OffsetCommitRequest,
    OffsetFetchRequest, SyncGroupRequest,
};
use protocol::ErrorCode;
use rand::RngExt;

use super::client::{Client, Coordinator, check};
use super::workload::MAIN;
use crate::{
    durability,
    environment::{scaled, scaled_ms},
    report::fail,
};

pub(super) const GROUP: &str = "group";
const SESSION_TIMEOUT_MS: u64 = 6_000;
const REBALANCE_TIMEOUT_MS: u64 = 3_000;

#[derive(Clone, Copy, Debug)]
pub(super) enum Protocol {
    Classic,
    /// KIP-848.
    Consumer,
}

#[derive(Clone, Debug)]
pub(super) struct Member {
    id: String,
    /// The generation, or the member epoch.
    epoch: i32,
}

impl Member {
    /// The identity of a consumer that has not joined.
    pub(super) const NONE: Self = Self {
        id: String::new(),
        epoch: -1,
    };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// The commit may take effect at any time.
    Unknown,
    Rejected,
    /// It was acknowledged before the commit with this offset was sent.
    AcknowledgedBefore(usize),
}

/// What the members have committed and were assigned.
#[derive(Clone, Debug, Default)]
pub(super) struct GroupHistory {
    /// Each commit's partition and outcome, by offset.
    commits: Vec<(i32, Outcome)>,
    /// The highest acknowledged offset of each partition.
    acknowledged: BTreeMap<i32, usize>,
    /// The member that was assigned each partition in each member epoch.
    owners: BTreeMap<(i32, i32), String>,
}

impl GroupHistory {
    /// Checks a fetched offset. `acknowledged` is the partition's highest acknowledged offset before the fetch.
    fn check(&self, partition: i32, found: i64, acknowledged: Option<usize>, broker: i32) {
        let check = match self.commits.get(found as usize) {
            None if found == -1 && acknowledged.is_none() => return,
            None if found == -1 => "commit-lost",
            Some(&(of, outcome)) if of == partition => match outcome {
                Outcome::AcknowledgedBefore(next) if acknowledged >= Some(next) => "commit-lost",
                Outcome::Rejected => "rejected-commit-stored",
                _ => return,
            },
            _ => "phantom-commit",
        };
        fail(
            check,
            format!(
                "broker {broker} returns offset {found} for partition {partition}, after {acknowledged:?} was acknowledged"
            ),
        );
    }
}

/// The first topic of a workload, or the topic of a probe.
fn main_topic(client: &Client) -> &str {
    client.shared.partition(0).topic
}

/// Commits an offset of the main topic, without retrying.
pub(super) async fn commit(
    client: &mut Client,
    broker: i32,
    group: &str,
    member: &Member,
    partition: i32,
    offset: i64,
) -> Result<(), ErrorCode> {
    let value = durability::unused_value();
    let partition = OffsetCommitRequestPartition::default()
        .with_partition_index(partition)
        .with_committed_metadata(Some(wire(&durability::mark(value))))
        .with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(wire(main_topic(client)))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(wire(group))
        .with_member_id(wire(&member.id))
        .with_generation_id_or_member_epoch(member.epoch)
        .with_topics(vec![topic]);
    check(client.call(broker, 9, &request).await?.topics[0].partitions[0].error_code)?;
    durability::expect_durable(value, false);
    Ok(())
}

/// Fetches the stable offsets of the main topic's partitions, without retrying.
pub(super) async fn fetch_offsets(
    client: &mut Client,
    broker: i32,
    group: &str,
) -> Result<BTreeMap<i32, i64>, ErrorCode> {
    let partitions = (0..client.shared.of_topic(main_topic(client)).len() as i32).collect();
    let topic = OffsetFetchRequestTopic::default()
        .with_name(wire(main_topic(client)))
        .with_partition_indexes(partitions);
    let request = OffsetFetchRequest::default()
        .with_group_id(wire(group))
        .with_topics(Some(vec![topic]))
        .with_require_stable(true);
    let response = client.call(broker, 7, &request).await?;
    check(response.error_code)?;
    let partitions = response.topics[0].partitions.iter();
    partitions
        .map(|found| check(found.error_code).map(|()| (found.partition_index, found.committed_offset)))
        .collect()
}

/// Commits a new offset for a random partition, and records the outcome.
async fn commit_next(client: &mut Client, broker: i32, member: &Member) -> Result<(), ErrorCode> {
    let partitions = client.shared.of_topic(main_topic(client)).len() as i32;
    let partition = client.rng.random_range(0..partitions);
    let offset = client.ledger().group.commits.len();
    client.ledger().group.commits.push((partition, Outcome::Unknown));
    let result = commit(client, broker, GROUP, member, partition, offset as i64).await;
    tracing::debug!(
        "{}: {member:?} commits offset {offset} for partition {partition} at broker {broker}: {result:?}",
        client.name
    );
    let mut ledger = client.ledger();
    let history = &mut ledger.group;
    match result {
        Ok(()) => {
            history.commits[offset].1 = Outcome::AcknowledgedBefore(history.commits.len());
            let highest = history.acknowledged.entry(partition).or_default();
            *highest = offset.max(*highest);
            ledger.count("offsets committed", 1);
        }
        Err(ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration | ErrorCode::StaleMemberEpoch) => {
            history.commits[offset].1 = Outcome::Rejected;
        }
        Err(_) => {}
    }
    result
}

/// Commits, and then checks all offsets. A coordinator that has been replaced may still serve reads, but the commit proves that
/// this one has everything that was acknowledged before.
pub(super) async fn commit_and_check(
    client: &mut Client,
    broker: i32,
    member: &Member,
) -> Result<(), ErrorCode> {
    let acknowledged = client.ledger().group.acknowledged.clone();
    commit_next(client, broker, member).await?;
    check_offsets(client, broker, acknowledged).await
}

/// Checks that a broker returns no offset older than those that have been acknowledged by now.
pub(super) async fn check_current(client: &mut Client, broker: i32) -> Result<(), ErrorCode> {
    let acknowledged = client.ledger().group.acknowledged.clone();
    check_offsets(client, broker, acknowledged).await
}

async fn check_offsets(
    client: &mut Client,
    broker: i32,
    acknowledged: BTreeMap<i32, usize>,
) -> Result<(), ErrorCode> {
    for (partition, found) in fetch_offsets(client, broker, GROUP).await? {
        client
            .ledger()
            .group
            .check(partition, found, acknowledged.get(&partition).copied(), broker);
    }
    Ok(())
}

struct Membership {
    member: Member,
    /// The partitions that a KIP-848 member owns.
    owned: Vec<TopicPartitions>,
    /// An earlier identity, which must be fenced once the member has joined again.
    fenced: Option<Member>,
}

impl Membership {
    /// Sends a heartbeat of the classic protocol, or joins. Sometimes it starts a rebalance by joining as a new member.
    async fn renew_classic(
        &mut self,
        client: &mut Client,
        broker: i32,
        restart: bool,
    ) -> Result<(), ErrorCode> {
        if self.member.epoch >= 0 {
            let request = HeartbeatRequest::default()
                .with_group_id(wire(GROUP))
                .with_member_id(wire(&self.member.id))
                .with_generation_id(self.member.epoch);
            match check(client.call(broker, 4, &request).await?.error_code) {
                Ok(()) if !restart => return Ok(()),
                Err(error) if error.is_retriable() => return Err(error),
                _ => self.fenced = Some(self.member.clone()),
            }
            self.member.epoch = -1;
            if restart {
                self.member.id.clear();
            }
        }
        // Version 0 of a subscription: one topic, and no user data.
        let mut subscription = vec![0, 0, 0, 0, 0, 1, 0, MAIN.len() as u8];
        subscription.put_slice(MAIN.as_bytes());
        subscription.put_i32(-1);
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(wire("range"))
            .with_metadata(subscription.into());
        let request = JoinGroupRequest::default()
            .with_group_id(wire(GROUP))
            .with_member_id(wire(&self.member.id))
            .with_session_timeout_ms(scaled_ms(SESSION_TIMEOUT_MS))
            .with_rebalance_timeout_ms(scaled_ms(REBALANCE_TIMEOUT_MS))
            .with_protocol_type(wire("consumer"))
            .with_protocols(vec![protocol]);
        let joined = client.call(broker, 7, &request).await?;
        match check(joined.error_code) {
            Err(ErrorCode::UnknownMemberId) => self.member.id.clear(),
            Err(ErrorCode::MemberIdRequired) => self.member.id = joined.member_id.to_string(),
            _ => {}
        }
        check(joined.error_code)?;
        // The coordinator does not interpret an assignment, so each only names its member and generation.
        let assignment =
            |member: &str| Bytes::from(format!("{member} in generation {}", joined.generation_id));
        let assignments = joined.members.iter().map(|member| {
            SyncGroupRequestAssignment::default()
                .with_member_id(member.member_id.clone())
                .with_assignment(assignment(&member.member_id))
        });
        let request = SyncGroupRequest::default()
            .with_group_id(wire(GROUP))
            .with_member_id(joined.member_id.clone())
            .with_generation_id(joined.generation_id)
            .with_assignments(assignments.collect());
        let synced = client.call(broker, 4, &request).await?;
        check(synced.error_code)?;
        let expected = assignment(&joined.member_id);
        if synced.assignment != expected {
            fail(
                "wrong-assignment",
                format!("broker {broker} sent {:?} to {expected:?}", synced.assignment),
            );
        }
        self.member.epoch = joined.generation_id;
        // Only a later generation fences the old identity.
        self.fenced.take_if(|old| old.epoch >= joined.generation_id);
        Ok(())
    }

    /// Sends a KIP-848 heartbeat, which may join. Sometimes it leaves first.
    async fn renew_consumer(
        &mut self,
        client: &mut Client,
        broker: i32,
        restart: bool,
    ) -> Result<(), ErrorCode> {
        let heartbeat = |member: &Member| {
            ConsumerGroupHeartbeatRequest::default()
                .with_group_id(wire(GROUP))
                .with_member_id(wire(&member.id))
        };
        if restart && self.member.epoch > 0 {
            let old = std::mem::replace(&mut self.member, Member::NONE);
            check(
                client
                    .call(broker, 1, &heartbeat(&old).with_member_epoch(-1))
                    .await?
                    .error_code,
            )?;
            self.fenced = Some(old);
        }
        if self.member.epoch < 0 {
            self.member = Member {
                id: format!("{}-{}", client.name, client.rng.random::<u32>()),
                epoch: 0,
            };
            self.owned.clear();
        }
        let request = heartbeat(&self.member)
            .with_member_epoch(self.member.epoch)
            .with_rebalance_timeout_ms(scaled_ms(REBALANCE_TIMEOUT_MS))
            .with_subscribed_topic_names(Some(vec![wire(MAIN)]))
            .with_topic_partitions(Some(self.owned.clone()));
        let response = client.call(broker, 1, &request).await?;
        check(response.error_code).inspect_err(|error| {
            if !error.is_retriable() {
                self.member = Member::NONE;
            }
        })?;
        self.member.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            self.owned = topics
                .map(|topic| {
                    TopicPartitions::default()
                        .with_topic_id(topic.topic_id)
                        .with_partitions(topic.partitions)
                })
                .collect();
            for &partition in self.owned.iter().flat_map(|topic| &topic.partitions) {
                let other = client
                    .ledger()
                    .group
                    .owners
                    .insert((self.member.epoch, partition), self.member.id.clone());
                if let Some(other) = other.filter(|other| *other != self.member.id) {
                    fail(
                        "wrong-assignment",
                        format!(
                            "{:?} got {MAIN}-{partition}, which {other} has in that epoch",
                            self.member
                        ),
                    );
                }
            }
        }
        Ok(())
    }
}

/// Stays in the group and commits. After the faults, it returns once a commit has been acknowledged.
pub(super) async fn run(mut client: Client, protocol: Protocol) {
    // A join takes up to the rebalance timeout.
    client.request_timeout += scaled(Duration::from_millis(REBALANCE_TIMEOUT_MS));
    let mut membership = Membership {
        member: Member::NONE,
        owned: Vec::new(),
        fenced: None,
    };
    loop {
        client.pause(1500).await;
        let is_last = client.is_stopping();
        let broker = client.coordinator(&Coordinator::Group(GROUP.to_owned())).await;
        let restart = !is_last && client.rng.random_ratio(1, 20);
        let result = async {
            match protocol {
                Protocol::Classic => membership.renew_classic(&mut client, broker, restart).await?,
                Protocol::Consumer => membership.renew_consumer(&mut client, broker, restart).await?,
            }
            if let Some(old) = membership.fenced.take() {
                if commit_next(&mut client, broker, &old).await.is_ok() {
                    fail(
                        "not-fenced",
                        format!(
                            "broker {broker} accepted a commit of {old:?}, which is now {:?}",
                            membership.member
                        ),
                    );
                }
                client.ledger().count("members fenced", 1);
            }
            commit_and_check(&mut client, broker, &membership.member).await
        }
        .await;
        match result {
            Ok(()) if is_last => return,
            Ok(()) => {}
            Err(error) => client.failed(format!("{:?} at broker {broker}: {error}", membership.member)),
        }
    }
}
