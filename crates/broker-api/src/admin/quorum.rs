//! Controller quorum administration over gRPC.

use protocol::grpc::v1::{
    AddControllerRequest, AddControllerResponse, AddVoterRequest, AdminDescribeQuorumResponse,
    DescribeQuorumReply, QuorumMember, QuorumReplica, RemoveControllerRequest, RemoveControllerResponse,
    RemoveVoterRequest,
};
use protocol::{DirectoryId, ErrorCode};
use tonic::Status;

use super::{refused, timeout};
use broker::service::{CallerScopedBrokerService, ServiceError};

/// The quorum as the active controller sees it.
pub(super) fn describe(quorum: &DescribeQuorumReply) -> AdminDescribeQuorumResponse {
    let members = quorum.voters.iter().chain(&quorum.observers);
    // The newest timestamp is the active controller's own. Use it as "now", so that all ages come from one clock.
    let now_ms = members.map(|member| member.last_seen_ms).max();
    let replicas = |members: &[QuorumMember]| {
        let replicas = members
            .iter()
            .map(|member| replica(member, quorum.log_end_offset, now_ms));
        replicas.collect()
    };
    AdminDescribeQuorumResponse {
        leader_id: quorum.leader_id,
        leader_epoch: quorum.leader_epoch,
        high_watermark: quorum.committed_offset + 1,
        voters: replicas(&quorum.voters),
        observers: replicas(&quorum.observers),
        duplicate_brokers: quorum.duplicate_brokers.clone(),
    }
}

/// Adds the controller at the given address to the quorum.
pub(super) async fn add(
    service: &CallerScopedBrokerService,
    request: AddControllerRequest,
) -> Result<AddControllerResponse, Status> {
    let (timeout_ms, deadline) = timeout(request.timeout_ms);
    let add = AddVoterRequest {
        address: request.address,
        timeout_ms,
        ..AddVoterRequest::default()
    };
    match service.add_voter(None, add, deadline).await {
        Ok(added) => Ok(AddControllerResponse {
            error: added.error,
            node_id: Some(added.node_id),
            directory_id: directory(&added.directory_id),
        }),
        Err(ServiceError::Rejected(code, message)) => Ok(AddControllerResponse {
            error: Some(refused(code, message)),
            ..AddControllerResponse::default()
        }),
        Err(error) => Err(error.into()),
    }
}

/// Removes a controller from the quorum.
pub(super) async fn remove(
    service: &CallerScopedBrokerService,
    request: &RemoveControllerRequest,
) -> Result<RemoveControllerResponse, Status> {
    let named = Some(&request.directory_id).filter(|id| !id.is_empty());
    let directory_id = match named.map(|id| id.parse::<DirectoryId>()) {
        None => Vec::new(),
        Some(Ok(id)) => id.to_vec(),
        Some(Err(error)) => {
            let why = format!("directory id {:?}: {error}", request.directory_id);
            return Ok(RemoveControllerResponse {
                error: Some(refused(ErrorCode::InvalidRequest, why)),
            });
        }
    };
    let (_, deadline) = timeout(None);
    let remove = RemoveVoterRequest {
        node_id: request.node_id,
        directory_id: directory_id.into(),
    };
    let error = match service.remove_voter(None, remove, deadline).await {
        Ok(_) => None,
        Err(ServiceError::Rejected(code, message)) => Some(refused(code, message)),
        Err(error) => return Err(error.into()),
    };
    Ok(RemoveControllerResponse { error })
}

/// Formats a directory id as in `meta.properties`. An unknown id gives an empty string.
fn directory(id: &[u8]) -> String {
    let known = DirectoryId::from_slice(id).filter(|id| !id.is_zero());
    known.map_or_else(String::new, |id| id.to_string())
}

fn replica(member: &QuorumMember, log_end: i64, now_ms: Option<i64>) -> QuorumReplica {
    QuorumReplica {
        node_id: member.node_id,
        directory_id: directory(&member.directory_id),
        address: member.address.clone(),
        log_end_offset: member.log_end_offset,
        lag: (log_end - member.log_end_offset).max(0),
        last_seen_ago_ms: now_ms
            .filter(|_| member.last_seen_ms >= 0)
            .map(|now_ms| now_ms - member.last_seen_ms),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_lag_is_relative_to_the_active_controller() {
        let member = |node_id, log_end_offset, last_seen_ms| QuorumMember {
            last_caught_up_ms: None,
            node_id,
            directory_id: DirectoryId::ZERO.to_vec().into(),
            address: "h:1".to_owned(),
            log_end_offset,
            last_seen_ms,
        };
        let told = describe(&DescribeQuorumReply {
            leader_id: 102,
            log_end_offset: 9,
            voters: vec![member(101, 7, 950), member(102, 9, 1_000), member(103, -1, -1)],
            observers: vec![member(1, 9, -1)],
            ..DescribeQuorumReply::default()
        });
        let seen: Vec<_> = told.voters.iter().map(|voter| voter.last_seen_ago_ms).collect();
        assert_eq!(seen, [Some(50), Some(0), None]);
        let lags: Vec<_> = told.voters.iter().map(|voter| voter.lag).collect();
        assert_eq!(lags, [2, 0, 10]);
        assert_eq!(told.voters[0].directory_id, "", "not known yet");
        assert_eq!(told.observers[0].node_id, 1);
    }
}
