//! A share consumer of partition 0 that sends single requests.

use crate::{Client, Cluster, text, topic_name, wait_until};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use kafka_protocol::messages::share_fetch_response::PartitionData;
use kafka_protocol::messages::{
    MetadataRequest, ShareFetchRequest, ShareFetchResponse, ShareGroupHeartbeatRequest,
};
use protocol::ErrorCode;

use crate::kafka_requests::{TOPIC, Target, call, leader};

/// The share group of all members.
pub const GROUP: &str = "workers";
/// The acknowledgement type of a processed record.
pub const ACCEPT: i8 = 1;
/// The acknowledgement type of a record that must not be delivered again.
pub const REJECT: i8 = 3;

/// First offsets, last offsets and delivery counts.
pub type Ranges = Vec<(i64, i64, i16)>;

/// Sends a ShareGroupHeartbeat, which must succeed.
pub fn heartbeat(cluster: &Cluster, member: &str, epoch: i32) {
    let request = ShareGroupHeartbeatRequest::default()
        .with_group_id(text(GROUP).into())
        .with_member_id(text(member))
        .with_member_epoch(epoch)
        .with_subscribed_topic_names(Some(vec![topic_name(TOPIC)]));
    let response = call(cluster, Target::Group(GROUP), 1, &request, |response| {
        response.error_code
    });
    assert_eq!(response.error_code, 0);
}

/// Changes the group's configuration. Each setting is `key=value`.
pub fn configure_group(cluster: &Cluster, settings: &[&str]) {
    cluster.run(&format!(
        "configs alter --group {GROUP} --set {}",
        settings.join(" --set ")
    ));
}

/// A member with a connection to the partition's leader.
#[derive(Debug)]
pub struct Member {
    /// The connection.
    pub client: Client,
    /// The next request.
    pub request: ShareFetchRequest,
}

impl Member {
    /// Joins the group, and connects to the leader.
    pub fn join(cluster: &Cluster, id: &str) -> Self {
        heartbeat(cluster, id, 0);
        let topic = MetadataRequestTopic::default().with_name(Some(topic_name(TOPIC)));
        let metadata = MetadataRequest::default().with_topics(Some(vec![topic]));
        let topics = call(cluster, Target::Leader(0), 12, &metadata, |response| {
            response.topics[0].error_code
        })
        .topics;
        Self {
            client: Client::connect(cluster.address(leader(cluster, 0))),
            request: ShareFetchRequest::default()
                .with_group_id(Some(text(GROUP).into()))
                .with_member_id(Some(text(id)))
                .with_max_wait_ms(100)
                .with_share_acquire_mode(1)
                .with_topics(vec![
                    FetchTopic::default()
                        .with_topic_id(topics[0].topic_id)
                        .with_partitions(vec![FetchPartition::default()]),
                ]),
        }
    }

    /// Sends the next ShareFetch request.
    pub fn send(&mut self, max_records: i32, acknowledgements: &[(i64, i64, i8)]) -> ShareFetchResponse {
        let batches = acknowledgements.iter().map(|&(first_offset, last_offset, kind)| {
            AcknowledgementBatch::default()
                .with_first_offset(first_offset)
                .with_last_offset(last_offset)
                .with_acknowledge_types(vec![kind])
        });
        self.request.max_records = max_records;
        self.request.topics[0].partitions[0].acknowledgement_batches = batches.collect();
        let response = self.client.call(2, &self.request);
        self.request.share_session_epoch += 1;
        response
    }

    fn partition(&mut self, max_records: i32, acknowledgements: &[(i64, i64, i8)]) -> PartitionData {
        let mut response = self.send(max_records, acknowledgements);
        assert_eq!(response.error_code, 0, "{response:?}");
        let topic = response.responses.pop().unwrap_or_default();
        topic.partitions.into_iter().next().unwrap_or_default()
    }

    /// Fetches once.
    pub fn poll(&mut self, max_records: i32) -> Ranges {
        let acquired = self.partition(max_records, &[]).acquired_records.into_iter();
        acquired
            .map(|range| (range.first_offset, range.last_offset, range.delivery_count))
            .collect()
    }

    /// Fetches until there are records.
    pub fn fetch(&mut self, max_records: i32) -> Ranges {
        let mut ranges = Ranges::new();
        wait_until("records are delivered", || {
            ranges = self.poll(max_records);
            !ranges.is_empty()
        });
        ranges
    }

    /// Each acknowledgement is a first offset, a last offset and a type.
    pub fn acknowledge(&mut self, acknowledgements: &[(i64, i64, i8)]) -> ErrorCode {
        ErrorCode::from_code(self.partition(0, acknowledgements).acknowledge_error_code).unwrap()
    }
}
