//! ListPartitionReassignments (key 46), version 0: lists ongoing reassignments and their replicas.

use std::collections::BTreeMap;

use kafka_protocol::{
    messages::{
        ApiKey, ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
        list_partition_reassignments_response::{OngoingPartitionReassignment, OngoingTopicReassignment},
    },
    protocol::StrBytes,
};
use metadata::{ClusterImage, PartitionRegistration};
use protocol::{PartitionIndex, TopicPartition};
use security::acl::Operation;

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, cluster_view};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::ListPartitionReassignments, 0, 0, |request, body| {
    run(request, body, handle)
});

async fn handle(
    request: RequestContext,
    message: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let grant = match request.service.authorize_cluster(Operation::Describe) {
        Ok(grant) => grant,
        Err(rejected) => {
            return ListPartitionReassignmentsResponse::default().with_error_code(rejected.code());
        }
    };
    let view = request.service.view();
    let image = view.whole(grant);
    let mut topics: BTreeMap<String, Vec<OngoingPartitionReassignment>> = BTreeMap::new();
    for tp in wanted(image, &message) {
        if let Some(topic) = image.topics.get(&tp.topic_id)
            && let Some(partition) = image.partition(tp)
        {
            let ongoing = ongoing(tp.partition, partition);
            topics.entry(topic.name.to_string()).or_default().push(ongoing);
        }
    }
    let topics = topics.into_iter().map(|(name, partitions)| {
        OngoingTopicReassignment::default()
            .with_name(StrBytes::from_string(name).into())
            .with_partitions(partitions)
    });
    ListPartitionReassignmentsResponse::default().with_topics(topics.collect())
}

/// The requested partitions that are being reassigned, without duplicates. Null topics mean all. As in Kafka, unknown
/// partitions are omitted.
fn wanted(image: &ClusterImage, message: &ListPartitionReassignmentsRequest) -> Vec<TopicPartition> {
    let Some(topics) = &message.topics else {
        return image.reassigned.iter().copied().collect();
    };
    let mut named: Vec<_> = topics
        .iter()
        .filter_map(|topic| Some((image.topic(topic.name.as_str())?.id, &topic.partition_indexes)))
        .flat_map(|(id, indexes)| {
            indexes
                .iter()
                .map(move |&index| TopicPartition::new(id, PartitionIndex(index)))
        })
        .filter(|tp| image.reassigned.contains(tp))
        .collect();
    named.sort_unstable();
    named.dedup();
    named
}

fn ongoing(index: PartitionIndex, partition: &PartitionRegistration) -> OngoingPartitionReassignment {
    OngoingPartitionReassignment::default()
        .with_partition_index(index.get())
        .with_replicas(cluster_view::wire_ids(&partition.replicas))
        .with_adding_replicas(cluster_view::wire_ids(&partition.adding))
        .with_removing_replicas(cluster_view::wire_ids(&partition.removing))
}
