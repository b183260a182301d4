//! Tests a leader that receives the controller's AlterPartition response before it learns of the higher
//! `min.insync.replicas` that the controller used. It runs the real controller decisions against the real partition
//! state machine.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use controller::decisions::{self, DecisionContext, ReplicaLimits};
use metadata::configs::{NodeDefaults, min_insync_replicas};
use metadata::{BrokerRegistration, ClusterImage, PartitionRegistration, Topic};
use protocol::grpc::v1::{
    AlterConfig, AlterConfigsRequest, AlterConfigsResource, AlterPartition, AlterPartitionsRequest, ConfigOp,
    ConfigResourceType, IsrMember,
};
use protocol::{
    BrokerEpoch, BrokerId, DirectoryId, IncarnationId, LeaderEpoch, Offset, PartitionEpoch, PartitionIndex,
    TopicId, TopicName, TopicPartition,
};
use replication::{
    AlterIsr, AlteredPartition, EpochLookup, FollowerFetch, LogPosition, LogView, MonotonicTime,
    PartitionAssignment, PartitionEventInputs, PartitionState,
};

const LEADER: BrokerId = BrokerId(1);
const FOLLOWER: BrokerId = BrokerId(2);
const LAG_MAX: Duration = Duration::from_secs(10);

/// An epoch lookup in which every record has the leader's epoch.
struct SoleEpoch;

impl EpochLookup for SoleEpoch {
    fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        Some((epoch, Offset(i64::MAX)))
    }
}

/// Two live brokers, both in sync.
fn cluster(tp: TopicPartition) -> ClusterImage {
    let mut image = ClusterImage::default();
    let name = TopicName::new("events").expect("a valid name");
    let mut directories = Vec::new();
    for id in [LEADER, FOLLOWER] {
        let directory = DirectoryId::random();
        directories.push(directory);
        let broker = BrokerRegistration {
            id,
            epoch: BrokerEpoch(id.get().into()),
            incarnation: IncarnationId::random(),
            endpoints: Vec::new(),
            internal_address: String::from("somewhere:1"),
            rack: None,
            log_dirs: vec![directory],
            fenced: false,
            in_controlled_shutdown: false,
            version: String::new(),
        };
        image.brokers.insert(id, broker.into());
        image.partitions_by_broker.entry(id).or_default().insert(tp);
    }
    let partition = PartitionRegistration {
        replicas: vec![LEADER, FOLLOWER],
        directories,
        isr: vec![LEADER, FOLLOWER],
        elr: Vec::new(),
        leader: Some(LEADER),
        leader_epoch: LeaderEpoch(3),
        partition_epoch: PartitionEpoch(5),
        adding: Vec::new(),
        removing: Vec::new(),
    };
    let topic = Topic {
        id: tp.topic_id,
        name: name.clone(),
        partitions: [(tp.partition, Arc::new(partition))].into_iter().collect(),
    };
    image.topics.insert(tp.topic_id, topic.into());
    image.topic_ids.insert(name, tp.topic_id);
    image
}

/// The leader's replica, with its log and the metadata that it has received.
struct Leader {
    state: PartitionState,
    known: ClusterImage,
    end: i64,
    now: MonotonicTime,
}

impl Leader {
    fn event<T>(&mut self, event: impl FnOnce(&mut PartitionState, &PartitionEventInputs<'_>) -> T) -> T {
        let log = LogView {
            start: Offset(0),
            end: Offset(self.end),
            durable: Offset(self.end),
        };
        let facts = PartitionEventInputs {
            log,
            brokers: &self.known,
            now: self.now,
        };
        event(&mut self.state, &facts)
    }

    fn learn(&mut self, tp: TopicPartition, image: &ClusterImage) {
        self.known = image.clone();
        let registration = image.partition(tp).expect("the partition is there");
        let topic = &image.topics[&tp.topic_id].name;
        let assignment = PartitionAssignment {
            registration,
            my_epoch: BrokerEpoch(1),
            may_lead: true,
            min_isr: min_insync_replicas(image, topic, registration),
        };
        self.event(|state, facts| state.apply_registration(&assignment, facts));
    }

    /// Advances time until the leader proposes to remove the stalled follower from the ISR.
    fn wait_for_proposal(&mut self) -> AlterIsr {
        loop {
            self.now = self.now.after(Duration::from_millis(500));
            assert!(self.now < MonotonicTime(60_000), "the follower lags");
            if let Some(change) = self.event(PartitionState::on_tick).propose_isr {
                return change;
            }
        }
    }
}

fn raise_minimum() -> AlterConfigsRequest {
    AlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: ConfigResourceType::Topic.into(),
            resource_name: String::from("events"),
            configs: vec![AlterConfig {
                key: String::from("min.insync.replicas"),
                value: Some(String::from("2")),
                op: ConfigOp::Set.into(),
            }],
        }],
        ..AlterConfigsRequest::default()
    }
}

fn request(tp: TopicPartition, change: &AlterIsr) -> AlterPartitionsRequest {
    let member = |&(id, epoch): &(BrokerId, BrokerEpoch)| IsrMember {
        broker_id: id.get(),
        broker_epoch: epoch.get(),
    };
    AlterPartitionsRequest {
        deletion: None,
        broker_id: LEADER.get(),
        broker_epoch: 1,
        partitions: vec![AlterPartition {
            topic_id: tp.topic_id.to_vec().into(),
            partition: tp.partition.get(),
            leader_epoch: change.leader_epoch.get(),
            partition_epoch: change.partition_epoch.get(),
            new_isr: change.new_isr.iter().map(member).collect(),
        }],
    }
}

#[test]
fn records_that_an_elr_member_lacks_are_not_acknowledged_under_the_old_min_isr() {
    let tp = TopicPartition::new(TopicId::random(), PartitionIndex(0));
    let before = cluster(tp);
    let log = LogView {
        start: Offset(0),
        end: Offset(0),
        durable: Offset(0),
    };
    let mut leader = Leader {
        state: PartitionState::new(LEADER, LAG_MAX, log, None),
        known: before.clone(),
        end: 0,
        now: MonotonicTime(0),
    };
    leader.learn(tp, &before);
    leader.end = 7;
    let position = LogPosition {
        last_epoch: Some(LeaderEpoch(3)),
        log_end: Offset(7),
        durable: Offset(7),
        log_start: Offset(0),
    };
    let fetch = FollowerFetch {
        leader_epoch: LeaderEpoch(3),
        position,
    };
    leader
        .event(|state, facts| state.on_follower_fetch(FOLLOWER, BrokerEpoch(2), &fetch, &SoleEpoch, facts))
        .expect("it leads");
    assert_eq!(leader.state.high_watermark(), Offset(7));

    // The follower stalls, and `min.insync.replicas` is raised. Only the controller knows of that.
    leader.end = 12;
    let defaults = NodeDefaults::of_broker(BrokerId(101), BTreeMap::new());
    let decide = |image| DecisionContext {
        image,
        defaults: &defaults,
        replica_limits: ReplicaLimits::none(),
        disks: decisions::DiskUsage::unknown(),
        stamp_ms: 0,
    };
    let raised = decisions::alter_configs(decide(&before), &raise_minimum());
    let raised = before.speculate(&raised.records).expect("it fits");
    let change = leader.wait_for_proposal();
    let decided =
        decisions::alter_partitions(decide(&raised), &request(tp, &change)).expect("it is accepted");
    let after = raised.speculate(&decided.records).expect("it fits");
    let partition = after.partition(tp).expect("the partition is there");
    assert_eq!(
        (&partition.isr[..], &partition.elr[..]),
        (&[LEADER][..], &[FOLLOWER][..])
    );

    // The response arrives first. The follower may be elected, so records that it lacks must not be committed.
    let altered = AlteredPartition {
        leader: partition.leader,
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        isr: partition.isr.clone(),
    };
    leader.event(|state, facts| state.on_alter_isr_result(&change, Ok(altered), facts));
    leader.event(PartitionState::on_log_progress);
    assert_eq!(leader.state.high_watermark(), Offset(7));
    // They are not committed when the metadata arrives either, because it also brings the new minimum.
    leader.learn(tp, &after);
    leader.event(PartitionState::on_log_progress);
    assert_eq!(leader.state.high_watermark(), Offset(7));
    assert!(leader.state.is_under_min_isr());
}
