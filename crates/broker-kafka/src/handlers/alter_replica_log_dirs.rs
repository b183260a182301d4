//! AlterReplicaLogDirs (key 34), versions 1–2: moves this broker's replicas between its log directories.
//!
//! The response is sent once the moves have started. DescribeLogDirs shows their progress. As in Kafka, for a replica
//! that is not on this broker the directory is remembered and the result is `REPLICA_NOT_AVAILABLE`.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use kafka_protocol::{
    messages::{
        AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, ApiKey, TopicName as WireTopicName,
        alter_replica_log_dirs_response::{AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult},
    },
    protocol::StrBytes,
};
use protocol::{ErrorCode, PartitionIndex, TopicName};
use tokio::time::Instant;

use crate::RequestContext;
use crate::api::KafkaApi;
use crate::dispatch::run;

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::AlterReplicaLogDirs, 1, 2, |request, body| {
    run(request, body, handle)
});

/// The total time to wait for cancelled log directory moves to stop. The request has no timeout field, and clients wait
/// 30 seconds by default (`request.timeout.ms`).
const TIMEOUT: Duration = Duration::from_secs(15);

async fn handle(request: RequestContext, message: AlterReplicaLogDirsRequest) -> AlterReplicaLogDirsResponse {
    // As in Kafka, the last directory wins if a partition is listed more than once.
    let mut requested_changes: BTreeMap<(String, i32), String> = BTreeMap::new();
    for directory in message.dirs {
        for topic in directory.topics {
            for partition in topic.partitions {
                requested_changes.insert((topic.name.to_string(), partition), directory.path.to_string());
            }
        }
    }
    let until = Instant::now() + TIMEOUT;
    let mut results: BTreeMap<String, Vec<AlterReplicaLogDirPartitionResult>> = BTreeMap::new();
    for ((topic, partition), path) in requested_changes {
        let code = match TopicName::new(&topic) {
            Ok(name) => {
                let (partition, path) = (PartitionIndex(partition), Path::new(&path));
                request.service.move_replica(&name, partition, path, until).await
            }
            // An invalid name can never belong to a partition, so no preference is stored.
            Err(_) => ErrorCode::UnknownTopicOrPartition,
        };
        results.entry(topic).or_default().push(
            AlterReplicaLogDirPartitionResult::default()
                .with_partition_index(partition)
                .with_error_code(code.code()),
        );
    }
    let results = results.into_iter().map(|(topic, partitions)| {
        AlterReplicaLogDirTopicResult::default()
            .with_topic_name(WireTopicName(StrBytes::from_string(topic)))
            .with_partitions(partitions)
    });
    AlterReplicaLogDirsResponse::default().with_results(results.collect())
}
