//! Tests of a broker's responses for groups that it does not coordinate, or has not loaded yet.

use std::sync::Arc;
use std::time::Duration;

use coordinator::runtime::ShardRegistry;
use kafka_protocol::messages::{GroupId, HeartbeatRequest, ListGroupsRequest, SyncGroupRequest};
use kafka_protocol::protocol::StrBytes;
use metadata::{BrokerRegistration, ClusterImage, PartitionRegistration, records};
use protocol::{
    BrokerEpoch, BrokerId, CONSUMER_OFFSETS, DirectoryId, ErrorCode, IncarnationId, LeaderEpoch,
    PartitionEpoch, PartitionIndex, TopicId, TopicPartition,
};
use tokio::time::Instant;
use uuid::Uuid;

use super::GroupCoordinator;
use super::known_partitions::has_all_partitions;
use super::leadership::{LeadershipCheck, StaleCoordinatorResponseSeverity};
use crate::config::GroupSettings;
use crate::control_plane::controller_client::{ControllerClient, ControllerLocator};
use crate::control_plane::identity::NodeIdentity;
use crate::control_plane::session::{MetadataImageStore, SessionTimings};
use coordinator::group::{AuthorizedTopicsFilter, GroupKind, GroupReply, GroupRequest, RequestingClientInfo};

const ME: BrokerId = BrokerId(1);
const OTHER: BrokerId = BrokerId(2);

/// An image of two live brokers. It has the offsets topic if `leaders` is not empty.
fn image(leaders: &[BrokerId]) -> Arc<ClusterImage> {
    let topic = TopicId(Uuid::from_u128(7));
    let name = CONSUMER_OFFSETS.parse().expect("a topic's name");
    let created = (!leaders.is_empty()).then(|| records::topic_record(topic, &name));
    let partitions = leaders.iter().zip(0..).map(|(&leader, index)| {
        let partition = PartitionRegistration {
            replicas: vec![ME, OTHER],
            directories: vec![DirectoryId::ZERO; 2],
            isr: vec![ME, OTHER],
            elr: Vec::new(),
            leader: Some(leader),
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(1),
            adding: Vec::new(),
            removing: Vec::new(),
        };
        records::partition_record(TopicPartition::new(topic, PartitionIndex(index)), &partition)
    });
    let records: Vec<_> = created.into_iter().chain(partitions).collect();
    let mut image = ClusterImage::default().speculate(&records).expect("fits");
    for id in [ME, OTHER] {
        let broker = BrokerRegistration {
            id,
            epoch: BrokerEpoch(1),
            incarnation: IncarnationId(Uuid::from_u128(1)),
            endpoints: Vec::new(),
            internal_address: "localhost:1".to_owned(),
            rack: None,
            log_dirs: Vec::new(),
            fenced: false,
            in_controlled_shutdown: false,
            version: String::new(),
        };
        image.brokers.insert(id, Arc::new(broker));
    }
    Arc::new(image)
}

/// The group coordinator of a broker that has loaded no partitions and reaches no controller. `leaders` are the leaders
/// of the offsets topic's partitions. If it is empty, the topic does not exist.
pub(crate) fn without_controllers(leaders: &[BrokerId]) -> GroupCoordinator {
    let images = MetadataImageStore::new();
    images.publish(image(leaders));
    let me = NodeIdentity::new(ME, DirectoryId::random(), IncarnationId::random(), None);
    let locator = ControllerLocator::new(Arc::new(me), Vec::new());
    let settings = GroupSettings {
        topic_replication_factor: 1,
        ..GroupSettings::default()
    };
    let controller = ControllerClient::new(locator, images.clone());
    GroupCoordinator::over(
        ShardRegistry::none(ME),
        images,
        controller,
        None,
        &settings,
        Instant::now(),
    )
}

fn caller() -> RequestingClientInfo {
    RequestingClientInfo {
        client_id: StrBytes::new(),
        client_host: StrBytes::new(),
        api_version: 4,
        topics: AuthorizedTopicsFilter::All,
    }
}

async fn list(groups: &GroupCoordinator) -> Vec<ErrorCode> {
    let requested = GroupRequest::List(ListGroupsRequest::default());
    let replies = groups.call_all(&caller(), &requested).await;
    let rejection = |reply| match reply {
        GroupReply::List(Err(error)) => error,
        other => panic!("{other:?}"),
    };
    replies.into_iter().map(rejection).collect()
}

#[tokio::test]
async fn list_groups_reports_partitions_that_are_still_loading() {
    let loading = ErrorCode::CoordinatorLoadInProgress;
    let groups = without_controllers(&[]);
    assert_eq!(list(&groups).await, []);
    let groups = without_controllers(&[ME, OTHER, ME]);
    // The metadata makes this broker the leader of two partitions, but it has not started loading them.
    assert_eq!(list(&groups).await, [loading]);
    assert_eq!(list(&without_controllers(&[OTHER, OTHER, OTHER])).await, []);
}

#[tokio::test]
async fn many_groups_are_described_in_order_with_the_errors_of_their_own_shards() {
    let groups = without_controllers(&[ME, OTHER, ME]);
    let ids: Vec<_> = (0..500)
        .map(|number| GroupId(StrBytes::from_string(format!("group-{number}"))))
        .collect();
    let mut alone = Vec::new();
    for id in &ids {
        alone.push(groups.call(caller(), GroupRequest::Describe(id.clone())).await);
    }
    let together = groups.describe_each(&caller(), GroupKind::Classic, ids).await;
    assert_eq!(together.collect::<Vec<_>>(), alone);
}

/// The error codes that a group member gets for each of three requests.
async fn told(groups: &GroupCoordinator) -> [i16; 3] {
    let ask = async |request: GroupRequest| match groups.call(caller(), request).await {
        GroupReply::Heartbeat(reply) => reply.error_code,
        GroupReply::Sync(reply) => reply.error_code,
        GroupReply::Describe(reply) => reply.error_code,
        other => panic!("{other:?}"),
    };
    [
        ask(GroupRequest::Describe(StrBytes::from_static_str("g").into())).await,
        ask(GroupRequest::Sync(SyncGroupRequest::default())).await,
        ask(GroupRequest::Heartbeat(HeartbeatRequest::default())).await,
    ]
}

#[tokio::test]
async fn requests_get_api_specific_errors_while_groups_are_loading() {
    let codes = |codes: [ErrorCode; 3]| codes.map(ErrorCode::code);
    let loading = codes([
        ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::RebalanceInProgress,
        ErrorCode::None,
    ]);
    let groups = without_controllers(&[ME]);
    assert_eq!(told(&groups).await, loading);
    let elsewhere = without_controllers(&[OTHER]);
    assert_eq!(told(&elsewhere).await, codes([ErrorCode::NotCoordinator; 3]));
}

#[test]
fn partitions_are_accepted_only_with_the_leaders_topic_id() {
    let image = image(&[ME]);
    let knows = |topic: &str, partition, ids: &[u128]| {
        let partitions = [(topic.parse().expect("a topic's name"), PartitionIndex(partition))];
        let ids = ids.iter().map(|&id| TopicId(Uuid::from_u128(id)));
        has_all_partitions(&image, &partitions.into_iter().collect(), &ids.collect())
    };
    assert!(knows(CONSUMER_OFFSETS, 0, &[7]));
    assert!(!knows("new", 0, &[]), "a new topic");
    assert!(!knows(CONSUMER_OFFSETS, 1, &[7]), "a new partition");
    assert!(!knows(CONSUMER_OFFSETS, 0, &[8]), "a re-created topic");
}

#[tokio::test(start_paused = true)]
async fn a_possibly_deposed_coordinator_returns_retriable_errors() {
    let (images, asked_in) = (MetadataImageStore::new(), image(&[ME]));
    images.publish(Arc::clone(&asked_in));
    let me = NodeIdentity::new(ME, DirectoryId::random(), IncarnationId::random(), None);
    let check = LeadershipCheck {
        topic: CONSUMER_OFFSETS,
        followers: None,
        controller: ControllerClient::new(ControllerLocator::new(Arc::new(me), Vec::new()), images.clone()),
        images: images.clone(),
    };
    let confirm = async |kind| check.confirm(&asked_in, "group", kind).await;
    let timings = SessionTimings {
        heartbeat: Duration::from_secs(1),
        timeout: Duration::from_secs(60),
    };
    let unconfirmed = Err(ErrorCode::CoordinatorNotAvailable);

    images.record_contact(timings);
    assert_eq!(confirm(StaleCoordinatorResponseSeverity::Ordinary).await, Ok(()));
    assert_eq!(
        confirm(StaleCoordinatorResponseSeverity::FinalError).await,
        unconfirmed,
        "no controller confirms it"
    );

    images.receive(&image(&[OTHER]));
    let deposed = confirm(StaleCoordinatorResponseSeverity::Ordinary).await;
    assert_eq!(
        deposed,
        Err(ErrorCode::NotCoordinator),
        "before the image is applied"
    );

    images.receive(&asked_in);
    tokio::time::advance(timings.timeout).await;
    assert_eq!(
        confirm(StaleCoordinatorResponseSeverity::Ordinary).await,
        unconfirmed,
        "after a pause"
    );
}
