//! Skips one record of a share group at its partition's leader.

use std::sync::Arc;
use std::time::Duration;

use protocol::grpc::v1::{RelaySkipShareRecordRequest, SkipRecordRequest, SkipRecordResponse};
use protocol::{BrokerId, ErrorCode, Offset};
use replication::PartitionReadError;
use tokio::time::timeout;

use super::open_current;
use crate::context::BrokerContext;
use crate::partitions::first_record::first_record;
use crate::relay::kafka_error;
use crate::share::ShareError;

const TIMEOUT: Duration = Duration::from_secs(10);

fn failed(code: ErrorCode, why: impl Into<String>) -> SkipRecordResponse {
    SkipRecordResponse {
        error: Some(kafka_error(code, why)),
        ..SkipRecordResponse::default()
    }
}

fn unconfirmed(why: &str) -> SkipRecordResponse {
    let why =
        format!("{why}: the record may have been skipped; check `ottla groups in-flight` before you retry");
    failed(ErrorCode::RequestTimedOut, why)
}

/// Runs an authorized request on `leader`.
pub(crate) async fn skip_at(
    broker: &Arc<BrokerContext>,
    leader: BrokerId,
    request: &SkipRecordRequest,
) -> SkipRecordResponse {
    if leader == broker.config.node_id {
        return skip_locally(broker, request).await;
    }
    let relayed = RelaySkipShareRecordRequest {
        hello: Some(broker.peers.hello(leader)),
        request: Some(request.clone()),
    };
    let call = async { broker.peers.client(leader)?.skip_share_record(relayed).await };
    match timeout(2 * TIMEOUT, call).await {
        Ok(Ok(response)) => response.into_inner(),
        _ => unconfirmed(&format!("broker {leader} did not respond")),
    }
}

/// Runs an authorized request in a partition that this broker leads, and waits until the coordinator has stored the result.
pub async fn skip_locally(broker: &Arc<BrokerContext>, request: &SkipRecordRequest) -> SkipRecordResponse {
    match timeout(TIMEOUT, skip(broker, request)).await {
        Ok(Ok(response)) => response,
        Ok(Err(error)) => failed(error.code, error.message.unwrap_or_default()),
        Err(_) => unconfirmed("the group's coordinator did not respond"),
    }
}

async fn skip(
    broker: &Arc<BrokerContext>,
    request: &SkipRecordRequest,
) -> Result<SkipRecordResponse, ShareError> {
    let partition = open_current(broker, &request.group_id, &request.topic, request.partition).await?;
    let from = request.offset.map_or_else(|| partition.first_skippable(), Ok)?;
    let end = partition.replica.offsets().high_watermark.get();
    let found = first_record(&partition.replica, Offset(from)).await;
    let offset = found.map_err(PartitionReadError::code)?.0.get();
    if offset >= end || request.offset.is_some_and(|named| named != offset) {
        return Err(ShareError::invalid_request(format!(
            "there is no record to skip at offset {from}; the partition's end offset is {end}"
        )));
    }
    let version = partition.skip(offset, request.execute)?;
    if partition.until_committed(version).await.is_err() {
        return Ok(unconfirmed("the partition's leader has changed"));
    }
    Ok(SkipRecordResponse {
        offset,
        dead_letter: partition.group.settings.current().rules.has_dead_letters,
        ..SkipRecordResponse::default()
    })
}
