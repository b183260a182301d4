//! Reads the start and end offsets of partitions.

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{self, ListOffsetsRequest, ListOffsetsResponse};
use protocol::{ErrorCode, Offset};

use super::cluster::{by_topic, topic_name};
use super::routing::PARTITIONS_PER_REQUEST;
use super::{BrokerError, ClientError, KafkaClient, MalformedResponse, NamedPartition, ResultsByKey};

/// Which offset of a partition to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The log start offset.
    Earliest,
    /// The high watermark.
    Latest,
    /// The last stable offset, below which no transaction is open.
    LastStable,
    /// The log end offset, which includes records that are not committed yet.
    LogEnd,
}

impl KafkaClient {
    /// Reads one offset of each partition from its leader.
    pub async fn list_offsets(
        &self,
        partitions: &[NamedPartition],
        which: OffsetSpec,
    ) -> Result<ResultsByKey<NamedPartition, Offset>, ClientError> {
        let locate = |partitions| self.leaders(partitions);
        self.read_routed(
            partitions,
            PARTITIONS_PER_REQUEST,
            locate,
            |chunk| request(chunk, which),
            parse,
        )
        .await
    }
}

fn request(partitions: &[NamedPartition], which: OffsetSpec) -> ListOffsetsRequest {
    let timestamp = if which == OffsetSpec::Earliest { -2 } else { -1 };
    // Kafka calls −2 the debugging replica id.
    let replica_id = if which == OffsetSpec::LogEnd { -2 } else { -1 };
    let partition = |index| {
        ListOffsetsPartition::default()
            .with_partition_index(index)
            .with_timestamp(timestamp)
    };
    let topics = by_topic(partitions).map(|(name, indexes)| {
        ListOffsetsTopic::default()
            .with_name(name)
            .with_partitions(indexes.map(partition).collect())
    });
    ListOffsetsRequest::default()
        .with_replica_id(messages::BrokerId(replica_id))
        .with_isolation_level(i8::from(which == OffsetSpec::LastStable))
        .with_topics(topics.collect())
}

fn parse(response: ListOffsetsResponse) -> Result<ResultsByKey<NamedPartition, Offset>, MalformedResponse> {
    let mut results = ResultsByKey::new();
    for topic in response.topics {
        let name = topic_name(&topic.name)?;
        for partition in topic.partitions {
            let offset =
                BrokerError::check(partition.error_code, None).and_then(|()| match partition.offset {
                    offset @ 0.. => Ok(Offset(offset)),
                    _ => Err(BrokerError::new(
                        ErrorCode::OffsetNotAvailable,
                        "the leader returned no offset",
                    )),
                });
            results.insert(NamedPartition::new(&name, partition.partition_index), offset);
        }
    }
    Ok(results)
}
