//! Lists, restores and purges deleted topics. ACLs apply to the name that the topic had.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use metadata::ClusterImage;
use metadata::configs::undelete_period_ms;
use metadata::undelete::{RestorableTopic, name_readers};
use protocol::grpc::v1::alter_deleted_topic_request::Change;
use protocol::grpc::v1::{
    AlterDeletedTopicRequest, CheckDeletedReplicasRequest, CheckDeletedReplicasResponse, DeletedReplica,
    DeletedTopicSummary, ListDeletedTopicsResponse, PurgeChange, UndeleteChange, UndeleteTopicRequest,
    UndeleteTopicResponse,
};
use protocol::{ApiKey, ErrorCode, LeaderEpoch, TopicId};
use security::acl::Operation;
use storage::StrayReason;
use tokio::time::Instant;

use crate::audit::AuditedOperation;
use crate::service::connected_clients::connected_readers;
use crate::service::status_with_code;
use crate::service::{
    AuthorizationGrant, CallerScopedBrokerService, ServiceError, ServiceResult, denied, fan_out,
};

/// How long a broker may take to open its replicas of one topic.
const CHECK_TIMEOUT: Duration = Duration::from_secs(50);
/// The most replicas that a broker opens at a time.
const CONCURRENT_CHECKS: usize = 16;
/// How long the controller waits for all brokers to apply a change.
const APPLY_TIMEOUT_MS: u32 = 20_000;
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(30);

fn find(image: &ClusterImage, id: TopicId) -> ServiceResult<&Arc<RestorableTopic>> {
    image.undelete.topics.get(&id).ok_or_else(|| {
        ServiceError::Rejected(
            ErrorCode::UnknownTopicId,
            format!("no deleted topic has the id {id}; it may have been restored or purged"),
        )
    })
}

impl CallerScopedBrokerService {
    /// The image with everything that the controller has committed, so that a deletion at another broker is visible.
    async fn committed_image(&self) -> ServiceResult<Arc<ClusterImage>> {
        let image = self
            .broker(AuthorizationGrant::FREE)
            .controller
            .current_image()
            .await;
        image.map_err(|error| ServiceError::Rejected(ErrorCode::RequestTimedOut, error.to_string()))
    }

    /// Authorizes an operation as CreateTopics and DeleteTopics do: on the cluster, or else on the name.
    fn authorize_deleted(
        &self,
        deleted: &RestorableTopic,
        operation: Operation,
    ) -> ServiceResult<AuthorizationGrant> {
        let view = self.view();
        let grant = if view.may_with_cluster(operation) {
            self.authorize_cluster(operation)
        } else {
            view.authorize_unnamed_topic(deleted.topic.name.as_str(), operation)
        };
        grant.map_err(denied)
    }

    /// Fails if a restoration would give the topic new readers, unless a caller who may change ACLs accepts them.
    fn check_readers(
        &self,
        grant: AuthorizationGrant,
        image: &ClusterImage,
        deleted: &RestorableTopic,
        accepts_new_readers: bool,
    ) -> ServiceResult<()> {
        let Some(authorizer) = self.node(grant).authorizer() else {
            return Ok(());
        };
        let readers = deleted.new_readers(image, authorizer.without_acl);
        if readers.is_empty() {
            return Ok(());
        }
        let name = deleted.topic.name.as_str();
        // Only such a caller learns who the readers are.
        self.authorize_cluster(Operation::Alter).map_err(|code| {
            let why = format!(
                "the ACLs on {name} may allow readers that they did not allow when the topic was deleted; ask an \
                 administrator with Alter on the cluster to restore it"
            );
            status_with_code(tonic::Code::PermissionDenied, code, why)
        })?;
        if accepts_new_readers {
            self.audit_change(AuditedOperation::AcceptNewReadersOfDeletedTopic, [name]);
            return Ok(());
        }
        let (problem, remedy) = if deleted.has_known_readers() {
            (
                "allow readers that they did not allow when it was deleted",
                "Put the earlier ACLs back, or deny these readers",
            )
        } else {
            (
                "at its deletion are unknown, and the current ones allow these readers",
                "Review them",
            )
        };
        Err(ServiceError::FailedPrecondition(format!(
            "the ACLs on {name} {problem}: {}. {remedy}. To let them read its records, run `ottla topics undelete` with \
             --accept-new-readers",
            name_readers(&readers)
        )))
    }

    /// Fails while a consumer reads the topic that is to be replaced. It would keep its position, and so skip records of the
    /// restored topic and overwrite the offsets that return with it.
    async fn check_no_consumers(&self, grant: AuthorizationGrant, name: &str) -> ServiceResult<()> {
        let readers = connected_readers(self.broker(grant), name).await;
        if let Some(reason) = readers.unavailable.first() {
            return Err(ServiceError::FailedPrecondition(format!(
                "cannot tell whether consumers still read the current topic {name} ({reason}). Try again when every \
                 broker answers"
            )));
        }
        let Some(first) = readers.clients.first() else {
            return Ok(());
        };
        Err(ServiceError::FailedPrecondition(format!(
            "consumers of the current topic {name} are connected, such as {:?} on {}. They would keep their positions in the \
             restored topic, so stop them and try again. `ottla clients --topic {name}` lists them, and `ottla clients \
             disconnect --topic {name}` clears those that no longer read it",
            first.client_id, first.host
        )))
    }

    /// The restorable topics that the caller may describe or delete. `among` limits them to some ids.
    pub fn deleted_topics(&self, among: Option<&[TopicId]>) -> ListDeletedTopicsResponse {
        let (image, view) = (self.image(), self.view());
        let sees_all = view.may_with_cluster(Operation::Delete);
        let wanted: Vec<_> = match among {
            Some(ids) => ids
                .iter()
                .filter_map(|id| image.undelete.topics.get(id))
                .collect(),
            None => image.undelete.topics.values().collect(),
        };
        let visible = wanted.into_iter().filter(|deleted| {
            sees_all || view.may_with_topic(deleted.topic.name.as_str(), Operation::Describe)
        });
        let mut topics: Vec<_> = visible
            .map(|deleted| DeletedTopicSummary {
                name: deleted.topic.name.to_string(),
                topic_id: deleted.topic.id.to_string(),
                partitions: deleted.topic.partitions.len() as i32,
                deleted_ms: deleted.deleted_ms,
                name_in_use: image.topic_ids.contains_key(&deleted.topic.name),
            })
            .collect();
        topics.sort_by_key(|topic| Reverse(topic.deleted_ms.unwrap_or(i64::MAX)));
        let defaults = &self.broker(AuthorizationGrant::FREE).config.node_defaults;
        ListDeletedTopicsResponse {
            topics,
            undelete_period_ms: undelete_period_ms(&image, defaults),
        }
    }

    /// Restores a topic for those who could read it when it was deleted. It needs Delete as well as Create, because
    /// many producers may create topics, and they must not undo a deliberate deletion.
    pub async fn undelete_topic(
        &self,
        id: TopicId,
        request: &UndeleteTopicRequest,
    ) -> ServiceResult<UndeleteTopicResponse> {
        self.enforce_mutation_quota(ApiKey::CreateTopics)?;
        let image = self.committed_image().await?;
        let deleted = find(&image, id)?;
        self.authorize_deleted(deleted, Operation::Create)?;
        let grant = self.authorize_deleted(deleted, Operation::Delete)?;
        let name = &deleted.topic.name;
        self.audit_change(AuditedOperation::UndeleteTopic, [name.as_str()]);
        let brokers = image.live_brokers().map(|broker| broker.id);
        let checks = fan_out(brokers, None, |broker| async move {
            let request = CheckDeletedReplicasRequest {
                topic_id: id.to_string(),
            };
            let mut peer = self.peer(broker, CHECK_TIMEOUT).await?;
            Ok(peer.check_deleted_replicas(request).await?.into_inner())
        });
        let mut reports = Vec::new();
        for (broker, report) in checks.await {
            match report {
                Ok(report) => reports.push(report),
                Err(error) => {
                    tracing::warn!(%broker, topic = %id, %error, "cannot check the replicas of a deleted topic");
                }
            }
        }
        if let Some(holder) = image.topic(name.as_str()).filter(|_| request.replace) {
            self.check_kept_table(&image, holder).await?;
            self.check_no_consumers(grant, name.as_str()).await?;
        }
        // The ACLs may have changed while the replicas were checked.
        let image = self.committed_image().await?;
        self.check_readers(grant, &image, find(&image, id)?, request.accept_new_readers)?;
        let replaced = self
            .image()
            .topic_ids
            .get(name)
            .copied()
            .filter(|_| request.replace);
        let change = UndeleteChange {
            reports,
            replaced_topic_id: replaced.map_or_default(TopicId::to_vec).into(),
            accept_data_loss: request.accept_data_loss,
            limit_partitions: !self.view().may_with_cluster(Operation::Alter),
        };
        let incomplete_partitions = self.alter_deleted(grant, id, Change::Undelete(change)).await?;
        self.charge_changes(deleted.topic.partitions.len());
        Ok(UndeleteTopicResponse {
            incomplete_partitions,
        })
    }

    /// Makes a topic's deletion permanent. It succeeds if the topic is purged already.
    pub async fn purge_deleted_topic(&self, id: TopicId) -> ServiceResult<()> {
        let image = self.committed_image().await?;
        if image.is_topic_deleted(id) {
            return Ok(());
        }
        let deleted = find(&image, id)?;
        let grant = self.authorize_deleted(deleted, Operation::Delete)?;
        self.audit_change(AuditedOperation::PurgeDeletedTopic, [deleted.topic.name.as_str()]);
        self.alter_deleted(grant, id, Change::Purge(PurgeChange {}))
            .await
            .map(drop)
    }

    async fn alter_deleted(
        &self,
        grant: AuthorizationGrant,
        id: TopicId,
        change: Change,
    ) -> ServiceResult<Vec<i32>> {
        let request = AlterDeletedTopicRequest {
            topic_id: id.to_vec().into(),
            change: Some(change),
            timeout_ms: APPLY_TIMEOUT_MS,
        };
        let controller = &self.broker(grant).controller;
        let reply = controller
            .alter_deleted_topic(request, Instant::now() + CONTROLLER_TIMEOUT)
            .await?;
        Ok(reply.incomplete_partitions)
    }

    /// Opens this broker's replicas of a deleted topic, and reports what they contain.
    pub async fn check_deleted_replicas(&self, id: TopicId) -> ServiceResult<CheckDeletedReplicasResponse> {
        let grant = self.authorize_cluster(Operation::ClusterAction).map_err(denied)?;
        let (image, logs) = (self.committed_image().await?, &self.broker(grant).logs);
        let mut report = CheckDeletedReplicasResponse {
            broker_id: self.broker_id().get(),
            broker_epoch: image
                .brokers
                .get(&self.broker_id())
                .map_or(-1, |me| me.epoch.get()),
            next_leader_epoch: find(&image, id)?.next_leader_epoch().get(),
            ..CheckDeletedReplicasResponse::default()
        };
        let checks = stream::iter(logs.restorable_strays(id)).map(|(index, stray)| {
            let logs = Arc::clone(logs);
            tokio::task::spawn_blocking(move || {
                let checked = logs.check_stray(&stray).inspect_err(|error| {
                    tracing::warn!(dir = %stray.path.display(), %error, "cannot open the replica of a deleted topic");
                });
                Some((index, checked.ok()??, stray))
            })
        });
        let checks: Vec<_> = checks.buffered(CONCURRENT_CHECKS).collect().await;
        let mut open = BTreeSet::new();
        for (index, checked, stray) in checks.into_iter().flatten().flatten() {
            open.extend(checked.open_producers.iter().map(|producer| producer.get()));
            report.replicas.push(DeletedReplica {
                partition: index.get(),
                directory_id: stray.directory.to_vec().into(),
                last_epoch: LeaderEpoch::to_wire(checked.last_epoch),
                log_end_offset: checked.log_end.get(),
                intact: checked.is_intact,
                was_serving: stray.reason == StrayReason::TopicDeleted,
            });
        }
        report.open_producer_ids = open.into_iter().collect();
        Ok(report)
    }
}
