//! DescribeLogDirs (key 35), versions 1–5: describes this broker's log directories and their logs, and from version 4
//! their file system sizes. An offline directory has an error instead of logs. Null topics mean all logs; otherwise
//! only the named partitions are listed.

use std::collections::{BTreeMap, HashSet};

use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{ApiKey, DescribeLogDirsRequest, DescribeLogDirsResponse};
use kafka_protocol::protocol::StrBytes;
use protocol::ErrorCode;
use replication::{LogDirectory, ReplicaLogDescription};

use crate::RequestContext;
use crate::api::KafkaApi;
use crate::dispatch::run;

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::DescribeLogDirs, 1, 5, |request, body| {
    run(request, body, handle)
});

/// The requested topic names and partitions, or `None` for all.
type RequestedPartitions = Option<HashSet<(String, i32)>>;

async fn handle(request: RequestContext, message: DescribeLogDirsRequest) -> DescribeLogDirsResponse {
    let wanted: RequestedPartitions = message.topics.map(|topics| {
        let named = topics.into_iter().flat_map(|topic| {
            let name = topic.topic.to_string();
            topic
                .partitions
                .into_iter()
                .map(move |partition| (name.clone(), partition))
        });
        named.collect()
    });
    let mut response = DescribeLogDirsResponse::default();
    match request.service.log_directories().await {
        Ok(directories) => {
            let results = directories.into_iter().map(|directory| {
                let is_cordoned = request.service.is_cordoned(&directory.path);
                describe(directory, &wanted).with_is_cordoned(is_cordoned)
            });
            response.results = results.collect();
        }
        // Versions before 3 have no such field, so their response is just empty, as in Kafka.
        Err(error) => response.error_code = error.code(),
    }
    response
}

fn describe(directory: LogDirectory, wanted: &RequestedPartitions) -> DescribeLogDirsResult {
    let result = DescribeLogDirsResult::default().with_log_dir(directory.path.display().to_string().into());
    let space = match directory.space {
        Ok(space) => space,
        Err(reason) => {
            tracing::debug!(dir = %directory.path.display(), reason, "DescribeLogDirs cannot inspect the log directory, and reports it as offline");
            return result.with_error_code(ErrorCode::KafkaStorageError.code());
        }
    };
    result
        .with_topics(topics(directory.logs, wanted))
        .with_total_bytes(wire_bytes(space.total_bytes))
        .with_usable_bytes(wire_bytes(space.usable_bytes))
}

fn topics(logs: Vec<ReplicaLogDescription>, wanted: &RequestedPartitions) -> Vec<DescribeLogDirsTopic> {
    let mut by_topic: BTreeMap<String, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for log in logs {
        let (topic, partition) = (log.topic.to_string(), log.partition.partition.get());
        let key = (topic, partition);
        if wanted.as_ref().is_some_and(|wanted| !wanted.contains(&key)) {
            continue;
        }
        by_topic.entry(key.0).or_default().push(
            DescribeLogDirsPartition::default()
                .with_partition_index(partition)
                .with_partition_size(wire_bytes(log.size_bytes))
                .with_offset_lag(log.offset_lag)
                .with_is_future_key(log.is_future),
        );
    }
    let topic = |(name, mut partitions): (String, Vec<DescribeLogDirsPartition>)| {
        partitions.sort_by_key(|partition| partition.partition_index);
        DescribeLogDirsTopic::default()
            .with_name(StrBytes::from_string(name).into())
            .with_partitions(partitions)
    };
    by_topic.into_iter().map(topic).collect()
}

fn wire_bytes(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}
