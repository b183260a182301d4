//! Every version of the share group APIs: a member joins, acquires and accepts records, and the offsets are administered.

use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest,
    ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupDescribeRequest, ShareGroupHeartbeatRequest,
};
use protocol::ErrorCode;

use super::ground::{Topic, produce, topic, wait_for};
use super::groups::{coordinator, group_id};
use harness::{Client, DevNode, batch, records_of, text, topic_name};

const MEMBER: &str = "member";
const ACCEPT: i8 = 1;

/// A share group and a topic of the same name. The topic has two records, and the group starts at the first.
struct Queue {
    client: Client,
    topic: Topic,
}

impl Queue {
    fn new(node: &DevNode, name: &str) -> Self {
        let (mut client, topic) = (coordinator(node, name), topic(node, name));
        produce(&mut client, &topic, batch(&[b"a", b"b"]));
        let mut queue = Self { client, topic };
        wait_for("the start offset", || queue.reset(0) == 0);
        queue
    }

    fn reset(&mut self, offset: i64) -> i16 {
        let partition = AlterShareGroupOffsetsRequestPartition::default().with_start_offset(offset);
        let topic = AlterShareGroupOffsetsRequestTopic::default()
            .with_topic_name(topic_name(&self.topic.name))
            .with_partitions(vec![partition]);
        let request = AlterShareGroupOffsetsRequest::default()
            .with_group_id(group_id(&self.topic.name))
            .with_topics(vec![topic]);
        let response = self.client.call(0, &request);
        match response.error_code {
            0 => response.responses[0].partitions[0].error_code,
            code => code,
        }
    }

    /// The start offset and lag of each partition.
    fn offsets(&mut self, version: i16) -> Vec<(i64, i64)> {
        let groups = vec![
            DescribeShareGroupOffsetsRequestGroup::default()
                .with_group_id(text(&self.topic.name).into())
                .with_topics(None),
        ];
        let group = self
            .client
            .call(
                version,
                &DescribeShareGroupOffsetsRequest::default().with_groups(groups),
            )
            .groups
            .remove(0);
        assert_eq!(group.error_code, 0);
        let partitions = group.topics.iter().flat_map(|topic| &topic.partitions);
        partitions
            .map(|partition| (partition.start_offset, partition.lag))
            .collect()
    }

    fn join(&mut self, version: i16) {
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(group_id(&self.topic.name))
            .with_member_id(text(MEMBER))
            .with_subscribed_topic_names(Some(vec![topic_name(&self.topic.name)]));
        let response = self.client.call(version, &request);
        assert_eq!(response.error_code, 0, "{response:?}");
        let assigned = &response.assignment.unwrap().topic_partitions[0];
        assert_eq!(
            (assigned.topic_id, &assigned.partitions[..]),
            (self.topic.id, &[0][..])
        );
    }

    /// Opens a share session, and acquires both records.
    fn acquire(&mut self, version: i16) {
        let request = ShareFetchRequest::default()
            .with_group_id(Some(text(&self.topic.name).into()))
            .with_member_id(Some(text(MEMBER)))
            .with_max_wait_ms(30_000)
            .with_min_bytes(1)
            .with_max_records(10)
            .with_batch_size(10)
            .with_topics(vec![
                FetchTopic::default()
                    .with_topic_id(self.topic.id)
                    .with_partitions(vec![FetchPartition::default()]),
            ]);
        let response = self.client.call(version, &request);
        assert_eq!(response.error_code, 0, "{response:?}");
        let partition = &response.responses[0].partitions[0];
        let acquired = partition.acquired_records.iter();
        let acquired: Vec<_> = acquired
            .map(|range| (range.first_offset, range.last_offset, range.delivery_count))
            .collect();
        assert_eq!((partition.error_code, acquired), (0, vec![(0, 1, 1)]));
        assert_eq!(
            records_of(partition.records.as_ref().unwrap()).len(),
            1,
            "one batch"
        );
    }
}

pub(crate) fn heartbeat(node: &DevNode, version: i16) {
    Queue::new(node, "share-heartbeat").join(version);
}

pub(crate) fn describe(node: &DevNode, version: i16) {
    let mut queue = Queue::new(node, "share-describe");
    queue.join(1);
    let request = ShareGroupDescribeRequest::default().with_group_ids(vec![group_id(&queue.topic.name)]);
    let group = queue.client.call(version, &request).groups.remove(0);
    assert_eq!((group.error_code, group.group_state.as_str()), (0, "Stable"));
    assert_eq!(group.members[0].member_id.as_str(), MEMBER);
}

pub(crate) fn fetch(node: &DevNode, version: i16) {
    Queue::new(node, &format!("share-fetch-{version}")).acquire(version);
}

pub(crate) fn acknowledge(node: &DevNode, version: i16) {
    let mut queue = Queue::new(node, &format!("share-acknowledge-{version}"));
    queue.acquire(2);
    let request = ShareAcknowledgeRequest::default()
        .with_group_id(Some(text(&queue.topic.name).into()))
        .with_member_id(Some(text(MEMBER)))
        .with_share_session_epoch(1)
        .with_topics(vec![
            AcknowledgeTopic::default()
                .with_topic_id(queue.topic.id)
                .with_partitions(vec![
                    AcknowledgePartition::default()
                        .with_partition_index(0)
                        .with_acknowledgement_batches(vec![
                            AcknowledgementBatch::default()
                                .with_first_offset(0)
                                .with_last_offset(0)
                                .with_acknowledge_types(vec![ACCEPT]),
                        ]),
                ]),
        ]);
    let response = queue.client.call(version, &request);
    assert_eq!(
        (
            response.error_code,
            response.responses[0].partitions[0].error_code
        ),
        (0, 0)
    );
    assert_eq!(queue.offsets(1), [(1, 1)]);
    let repeated = queue.client.call(version, &request);
    assert_eq!(repeated.error_code, ErrorCode::InvalidShareSessionEpoch.code());
}

pub(crate) fn describe_offsets(node: &DevNode, version: i16) {
    let mut queue = Queue::new(node, &format!("share-offsets-{version}"));
    let lag = if version >= 1 { 2 } else { -1 };
    assert_eq!(queue.offsets(version), [(0, lag)]);
}

pub(crate) fn alter_offsets(node: &DevNode, _: i16) {
    let mut queue = Queue::new(node, "share-alter");
    assert_eq!(queue.reset(2), 0);
    assert_eq!(queue.offsets(1), [(2, 0)]);
    queue.join(1);
    assert_eq!(queue.reset(0), ErrorCode::NonEmptyGroup.code());
}

pub(crate) fn delete_offsets(node: &DevNode, version: i16) {
    let mut queue = Queue::new(node, "share-delete");
    let topic = DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(&queue.topic.name));
    let request = DeleteShareGroupOffsetsRequest::default()
        .with_group_id(group_id(&queue.topic.name))
        .with_topics(vec![topic]);
    let response = queue.client.call(version, &request);
    assert_eq!((response.error_code, response.responses[0].error_code), (0, 0));
    assert_eq!(queue.offsets(1), []);
}
