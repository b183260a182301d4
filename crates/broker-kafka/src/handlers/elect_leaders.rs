//! ElectLeaders (key 43), versions 0–2: elects preferred leaders, or unclean ones (type 1, from version 1). Forwarded
//! to the active controller. Null partitions mean all partitions. As in Kafka, the response then omits those that
//! needed no election.

use std::collections::BTreeMap;

use kafka_protocol::{
    messages::{
        ApiKey, ElectLeadersRequest, ElectLeadersResponse,
        elect_leaders_response::{PartitionResult, ReplicaElectionResult},
    },
    protocol::StrBytes,
};
use protocol::{
    ErrorCode,
    grpc::v1::{self, PartitionRef},
};

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, admin};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::ElectLeaders, 0, 2, |request, body| {
    run(request, body, handle)
});

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

async fn handle(request: RequestContext, message: ElectLeadersRequest) -> ElectLeadersResponse {
    let election = if request.version >= 1 {
        message.election_type
    } else {
        PREFERRED
    };
    if !matches!(election, PREFERRED | UNCLEAN) {
        return top_level_error_response(&request, ErrorCode::InvalidRequest);
    }
    let (_, deadline) = admin::deadline(message.timeout_ms);
    let all = message.topic_partitions.is_none();
    let partitions: Vec<PartitionRef> = message
        .topic_partitions
        .unwrap_or_default()
        .into_iter()
        .flat_map(|topic| {
            let name = topic.topic.to_string();
            topic.partitions.into_iter().map(move |partition| PartitionRef {
                name: name.clone(),
                partition,
                ..PartitionRef::default()
            })
        })
        .collect();
    if partitions.is_empty() && !all {
        return ElectLeadersResponse::default();
    }
    let elect = v1::ElectLeadersRequest {
        unclean: election == UNCLEAN,
        partitions: partitions.clone(),
    };
    let mut results: BTreeMap<String, Vec<PartitionResult>> = BTreeMap::new();
    let mut add = |partition: PartitionRef, (code, text): (i16, Option<StrBytes>)| {
        if all && code == ErrorCode::ElectionNotNeeded.code() {
            return;
        }
        results.entry(partition.name).or_default().push(
            PartitionResult::default()
                .with_partition_id(partition.partition)
                .with_error_code(code)
                .with_error_message(text),
        );
    };
    let mut response = ElectLeadersResponse::default();
    match request.service.elect_leaders(elect, deadline).await {
        Ok(reply) => {
            for result in reply.partitions {
                add(result.partition.unwrap_or_default(), admin::outcome(result.error));
            }
        }
        Err(error) => {
            response = top_level_error_response(&request, error.code());
            for partition in partitions {
                add(partition, admin::failure(&error));
            }
        }
    }
    let results = results.into_iter().map(|(topic, partitions)| {
        ReplicaElectionResult::default()
            .with_topic(StrBytes::from_string(topic).into())
            .with_partition_result(partitions)
    });
    response.with_replica_election_results(results.collect())
}

/// Builds a response that reports `error` for the whole request. Version 0 has no top-level error field.
fn top_level_error_response(request: &RequestContext, error: ErrorCode) -> ElectLeadersResponse {
    let response = ElectLeadersResponse::default();
    if request.version >= 1 {
        response.with_error_code(error.code())
    } else {
        response
    }
}
