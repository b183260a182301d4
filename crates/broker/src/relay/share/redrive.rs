//! Returns a share group's given-up records to it, at their partition's leader.

use std::sync::Arc;
use std::time::Duration;

use protocol::grpc::v1::{RedriveGivenUpRequest, RedriveGivenUpResponse, RelayRedriveShareRecordsRequest};
use protocol::{BrokerId, ErrorCode};
use tokio::time::timeout;

use super::open_current;
use crate::context::BrokerContext;
use crate::relay::kafka_error;

const TIMEOUT: Duration = Duration::from_secs(10);

fn failed(code: ErrorCode, why: String) -> RedriveGivenUpResponse {
    RedriveGivenUpResponse {
        error: Some(kafka_error(code, why)),
        ..RedriveGivenUpResponse::default()
    }
}

/// The window stores the available records and the shorter list in one write, so a repeated request returns none twice.
fn unconfirmed(why: &str) -> RedriveGivenUpResponse {
    failed(ErrorCode::RequestTimedOut, format!("{why}; repeat the redrive"))
}

/// Runs an authorized request on `leader`.
pub(crate) async fn redrive_at(
    broker: &Arc<BrokerContext>,
    leader: BrokerId,
    request: &RedriveGivenUpRequest,
) -> RedriveGivenUpResponse {
    if leader == broker.config.node_id {
        return redrive_locally(broker, request).await;
    }
    let relayed = RelayRedriveShareRecordsRequest {
        hello: Some(broker.peers.hello(leader)),
        request: Some(request.clone()),
    };
    let call = async { broker.peers.client(leader)?.redrive_share_records(relayed).await };
    match timeout(2 * TIMEOUT, call).await {
        Ok(Ok(response)) => response.into_inner(),
        _ => unconfirmed(&format!("broker {leader} did not respond")),
    }
}

/// Runs an authorized request in a partition that this broker leads, and waits until the coordinator has stored the result.
pub async fn redrive_locally(
    broker: &Arc<BrokerContext>,
    request: &RedriveGivenUpRequest,
) -> RedriveGivenUpResponse {
    let redrive = async {
        let partition = open_current(broker, &request.group_id, &request.topic, request.partition).await?;
        let (response, version) = partition.redrive(request)?;
        partition.until_committed(version).await.map(|()| response)
    };
    match timeout(TIMEOUT, redrive).await {
        Ok(Ok(response)) => response,
        Ok(Err(code)) => failed(
            code,
            "the partition's leader or the group has changed; repeat the redrive".to_owned(),
        ),
        Err(_) => unconfirmed("the group's coordinator did not respond"),
    }
}
