//! Describes a broker's log directories and removes stray logs by name.
//!
//! Only the broker that owns a directory can inspect it, so other brokers forward the call.

use std::collections::HashSet;

use protocol::grpc::v1::{
    AsideReplica, AssignedTopic, BrokerLogDirectory, DescribeBrokerRequest, DescribeBrokerResponse,
    RemoveAsideReplicaRequest, RemoveAsideReplicaResponse, ReplicaCopyLimit, ReplicaCopyProgress,
    ReplicaCopyReport, ReplicaSize,
};
use protocol::{BrokerId, LeaderEpoch, PartitionIndex, TopicPartition};
use replication::{CopyReport, LogDirectory};
use security::acl::Operation;
use storage::StrayLog;
use tonic::Status;

use super::{QUERY_TIMEOUT, denied, describe};
use broker::service::{CallerScopedBrokerService, ForwardingPolicy};

/// Describes a broker and its log directories.
pub(super) async fn describe_broker(
    service: &CallerScopedBrokerService,
    request: DescribeBrokerRequest,
    forwarding: ForwardingPolicy,
) -> Result<DescribeBrokerResponse, Status> {
    let id = BrokerId(request.broker_id);
    let grant = service.authorize_cluster(Operation::Describe).map_err(denied)?;
    if !targets_this_broker(service, id, forwarding)? {
        let mut peer = service.peer(id, QUERY_TIMEOUT).await?;
        let described = peer.describe_broker(request).await;
        return Ok(described.map_err(|status| of_peer(&status))?.into_inner());
    }
    let directories = service.log_directories().await.map_err(|error| {
        Status::unavailable(format!("broker {id} cannot inspect its log directories: {error}"))
    })?;
    Ok(DescribeBrokerResponse {
        broker: describe::brokers(&*super::whole(service)?)
            .into_iter()
            .find(|broker| broker.broker_id == id.get()),
        log_directories: directories.iter().map(log_directory).collect(),
        integrity: Some(service.integrity().map_err(denied)?),
        sizes: sizes(&directories, &request.sizes_of, |tp| {
            service.copy_reports(grant, tp)
        }),
        aside: service
            .stray_series()
            .map_err(denied)?
            .iter()
            .map(stray_replica_to_wire)
            .collect(),
    })
}

/// The sizes of the named replicas that are on this broker.
fn sizes(
    directories: &[LogDirectory],
    named: &[AssignedTopic],
    copies: impl Fn(TopicPartition) -> Vec<CopyReport>,
) -> Vec<ReplicaSize> {
    let named: HashSet<(&str, i32)> = named
        .iter()
        .flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|&index| (topic.topic.as_str(), index))
        })
        .collect();
    if named.is_empty() {
        return Vec::new();
    }
    let logs = directories
        .iter()
        .flat_map(|directory| directory.logs.iter().map(move |log| (log, directory)));
    let sizes = logs.filter(|(log, _)| {
        !log.is_future && named.contains(&(log.topic.as_str(), log.partition.partition.get()))
    });
    let sizes = sizes.map(|(log, directory)| ReplicaSize {
        topic: log.topic.to_string(),
        partition: log.partition.partition.get(),
        size_bytes: log.size_bytes,
        log_start_offset: Some(log.log_start.get()),
        log_end_offset: Some(log.log_end.get()),
        last_epoch: log.last_epoch.map(LeaderEpoch::get),
        lacks_room: directory.full.is_some(),
        log_directory: directory.path.display().to_string(),
        copies: copies(log.partition).into_iter().map(copy_to_wire).collect(),
    });
    sizes.collect()
}

fn copy_to_wire(report: CopyReport) -> ReplicaCopyReport {
    ReplicaCopyReport {
        to: report.to.get(),
        progress: report.progress.map(|progress| ReplicaCopyProgress {
            backlog_bytes: progress.backlog_bytes,
            gain_bytes_per_second: progress.gain_bytes_per_second,
            write_bytes_per_second: progress.write_bytes_per_second,
            has_stalled: progress.has_stalled,
        }),
        limit: report.limit.map(|limit| ReplicaCopyLimit {
            key: limit.key.to_owned(),
            bytes_per_second: limit.bytes_per_second,
        }),
        has_waited: report.has_waited,
    }
}

/// Deletes a stray log (a partition directory that the metadata no longer assigns here) by name, unless its data may
/// still be needed.
pub(super) async fn remove_stray(
    service: &CallerScopedBrokerService,
    request: RemoveAsideReplicaRequest,
    forwarding: ForwardingPolicy,
) -> Result<RemoveAsideReplicaResponse, Status> {
    let id = BrokerId(request.broker_id);
    service.authorize_cluster(Operation::Alter).map_err(denied)?;
    if !targets_this_broker(service, id, forwarding)? {
        let mut peer = service.peer(id, QUERY_TIMEOUT).await?;
        let removed = peer.remove_aside_replica(request).await;
        return Ok(removed.map_err(|status| of_peer(&status))?.into_inner());
    }
    let removed = Some(stray_replica_to_wire(&service.remove_stray(request.name).await?));
    Ok(RemoveAsideReplicaResponse { removed })
}

/// Whether the request names this broker as its target. Fails if a forwarded request reached the wrong broker.
pub(super) fn targets_this_broker(
    service: &CallerScopedBrokerService,
    id: BrokerId,
    forwarding: ForwardingPolicy,
) -> Result<bool, Status> {
    let me = service.broker_id();
    if id != me && forwarding == ForwardingPolicy::LocalOnly {
        let why = format!(
            "the request was meant for broker {id} but reached broker {me}; check the brokers' advertised addresses"
        );
        return Err(Status::failed_precondition(why));
    }
    Ok(id == me)
}

/// Maps the error of a call that was forwarded to another broker to a status for the client.
fn of_peer(status: &Status) -> Status {
    Status::new(status.code(), status.message())
}

fn log_directory(found: &LogDirectory) -> BrokerLogDirectory {
    let space = found.space.as_ref();
    BrokerLogDirectory {
        path: found.path.display().to_string(),
        offline: space.err().cloned().unwrap_or_default(),
        replicas: u32::try_from(found.logs.len()).unwrap_or(u32::MAX),
        replica_bytes: found.logs.iter().map(|log| log.size_bytes).sum(),
        total_bytes: space.map_or(0, |space| space.total_bytes),
        usable_bytes: space.map_or(0, |space| space.usable_bytes),
        full: found.full.as_ref().map_or_default(ToString::to_string),
    }
}

fn stray_replica_to_wire(log: &StrayLog) -> AsideReplica {
    AsideReplica {
        name: log.name.clone(),
        path: log.path.display().to_string(),
        topic: log.topic.as_ref().map_or_default(ToString::to_string),
        partition: log.partition.map(PartitionIndex::get),
        topic_id: log.topic_id.map_or_default(|id| id.to_string()),
        size_bytes: log.bytes,
        since_ms: log.since_ms,
        reason: log.reason.code().to_owned(),
        explanation: log.reason.to_string(),
    }
}
