//! Tests a broker whose applied image lags while no controller is reachable.

use std::sync::Arc;

use kafka_protocol::messages::TopicName as WireTopicName;
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use kafka_protocol::protocol::StrBytes;
use metadata::{PartitionRegistration, records};
use protocol::{BrokerId, DirectoryId, IncarnationId, LeaderEpoch, Offset, PartitionEpoch, TopicPartition};
use uuid::Uuid;

use super::*;
use crate::control_plane::controller_client::ControllerLocator;
use crate::control_plane::identity::NodeIdentity;

const ME: BrokerId = BrokerId(1);

/// An image at `offset` with topics of one partition, by name and id.
pub(in crate::service) fn image(offset: i64, topics: &[(&str, u128)]) -> Arc<ClusterImage> {
    let partition = PartitionRegistration {
        replicas: vec![ME],
        directories: vec![DirectoryId::ZERO],
        isr: vec![ME],
        elr: Vec::new(),
        leader: Some(ME),
        leader_epoch: LeaderEpoch(1),
        partition_epoch: PartitionEpoch(1),
        adding: Vec::new(),
        removing: Vec::new(),
    };
    let records = topics.iter().flat_map(|&(name, id)| {
        let id = TopicId(Uuid::from_u128(id));
        [
            records::topic_record(id, &name.parse().expect("a topic's name")),
            records::partition_record(TopicPartition::new(id, PartitionIndex(0)), &partition),
        ]
    });
    let records: Vec<_> = records.collect();
    let mut image = ClusterImage::default().speculate(&records).expect("fits");
    image.offset = Some(Offset(offset));
    Arc::new(image)
}

/// The broker has received, but not applied, an image in which `re-created` has a new id and `new` exists.
fn lagging() -> MetadataImageStore {
    let images = MetadataImageStore::new();
    images.publish(image(1, &[("live", 7), ("re-created", 8)]));
    images.receive(&image(2, &[("live", 7), ("re-created", 9), ("new", 10)]));
    images
}

/// Fetches from a coordinator that has offset 5 for `topic` until image 2 is applied.
async fn fetched_offset(images: &MetadataImageStore, topic: &'static str) -> Result<i64, ErrorCode> {
    let fetch = || async {
        let offset = if images.current().offset < Some(Offset(2)) {
            5
        } else {
            -1
        };
        let partition = OffsetFetchResponsePartitions::default().with_committed_offset(offset);
        let topic = OffsetFetchResponseTopics::default()
            .with_name(WireTopicName(StrBytes::from_static_str(topic)))
            .with_partitions(vec![partition]);
        GroupReply::FetchOffsets(OffsetFetchResponseGroup::default().with_topics(vec![topic]))
    };
    match fetch_after_deletions(images, fetch).await? {
        GroupReply::FetchOffsets(fetched) => Ok(fetched.topics[0].partitions[0].committed_offset),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn offsets_of_a_re_created_topic_are_fetched_after_its_deletion_is_applied() {
    let images = lagging();
    assert_eq!(fetched_offset(&images, "live").await, Ok(5));
    assert_eq!(fetched_offset(&images, "new").await, Ok(5));
    assert_eq!(
        fetched_offset(&images, "re-created").await,
        Err(ErrorCode::CoordinatorLoadInProgress)
    );
    let mut fetching = Box::pin(fetched_offset(&images, "re-created"));
    assert!(futures::poll!(&mut fetching).is_pending());
    images.publish(images.received());
    assert_eq!(fetching.await, Ok(-1));
}

#[tokio::test(start_paused = true)]
async fn without_a_controller_only_doubtful_partitions_fail_and_none_is_reported_absent() {
    let images = lagging();
    let me = NodeIdentity::new(ME, DirectoryId::random(), IncarnationId::random(), None);
    let controller = ControllerClient::new(ControllerLocator::new(Arc::new(me), Vec::new()), images.clone());
    let confirm = async |mut partitions| {
        retain_unconfirmed(&images, &mut partitions);
        PartitionsMissingFromStaleMetadata::after_catching_up(&controller, partitions).await
    };
    assert_eq!(confirm(vec![("live", 0)]).await.check_all(), Ok(()));

    let doubtful = [("live", 1), ("re-created", 0), ("new", 0), ("absent", 0)];
    let unconfirmed = confirm([&[("live", 0)], &doubtful[..]].concat()).await;
    assert_eq!(unconfirmed.check("live", 0), Ok(()));
    assert_eq!(unconfirmed.check_all(), Err(MetadataReadBarrierTimeout));
    for (topic, partition) in doubtful {
        let checked = unconfirmed.check(topic, partition);
        assert_eq!(checked, Err(ErrorCode::CoordinatorLoadInProgress), "{topic}");
        let mut error = Some(kafka_error(ErrorCode::UnknownTopicOrPartition, ""));
        unconfirmed.make_retriable(topic, partition, &mut error);
        assert_eq!(error, Some(MetadataReadBarrierTimeout.into()), "{topic}");
    }
}
