//! Serves brokers' requests to the active controller. The event loop turns each request into metadata records, and the
//! response is sent once they are committed.

mod majority;
mod voters;

use std::sync::Arc;
use std::time::Duration;

use metadata::ClusterImage;
use protocol::grpc::v1::controller_server::Controller;
use protocol::grpc::v1::{
    AddVoterReply, AddVoterRequest, AllocateProducerIdsReply, AllocateProducerIdsRequest,
    AlterClientQuotasReply, AlterClientQuotasRequest, AlterConfigsReply, AlterConfigsRequest,
    AlterDelegationTokenReply, AlterDelegationTokenRequest, AlterDeletedTopicReply, AlterDeletedTopicRequest,
    AlterMirrorReply, AlterMirrorRequest, AlterPartitionReassignmentsReply,
    AlterPartitionReassignmentsRequest, AlterPartitionsReply, AlterPartitionsRequest,
    AlterScramCredentialsReply, AlterScramCredentialsRequest, AlterTieringReply, AlterTieringRequest,
    AssignDirectoriesReply, AssignDirectoriesRequest, ControllerReplyHeader, CreateAclsReply,
    CreateAclsRequest, CreatePartitionsReply, CreatePartitionsRequest, CreateTopicsReply,
    CreateTopicsRequest, DeleteAclsReply, DeleteAclsRequest, DeleteTopicsReply, DeleteTopicsRequest,
    DescribeBalanceReply, DescribeBalanceRequest, DescribeQuorumReply, DescribeQuorumRequest,
    DrainBrokerReply, DrainBrokerRequest, ElectLeadersReply, ElectLeadersRequest, KafkaError,
    PrepareShutdownReply, PrepareShutdownRequest, QuorumMember, RecoverPartitionsReply,
    RecoverPartitionsRequest, RemoveVoterReply, RemoveVoterRequest, UnregisterBrokerReply,
    UnregisterBrokerRequest, UpdateFeaturesReply, UpdateFeaturesRequest,
};
use protocol::{BrokerId, DirectoryId, ErrorCode, Offset, TopicId, wall_ms};
use tokio::sync::{Mutex, mpsc, watch};
use tokio::time::{Instant, timeout};
use tonic::{Request, Response, Status};

use crate::balance_description;
use crate::decisions::{self, BalancerStatus, ControllerResult, DecisionContext, VotersInControlledShutdown};
use crate::event_loop::{
    ActiveController, ActiveControllerView, AppliedOffsetsByBroker, CallError, CallResult, ControllerEvent,
    EventLoopStateReceivers, OperationWithReplyChannel,
};
use crate::feature_survey;
use crate::identity::NodeIdentity;
use crate::raft::RaftNode;

/// How long a request waits for its commit. After that, its outcome is reported as unknown.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum time that a response waits for every live broker to apply the result.
const VISIBLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The same for a change to a mirror link, in milliseconds. Its callers do not depend on the wait.
const MIRROR_VISIBLE_MS: u32 = 1_000;

/// Serves `ottla.v1.Controller`.
#[derive(Clone)]
pub(crate) struct ControllerService {
    identity: Arc<NodeIdentity>,
    node: RaftNode,
    events: mpsc::Sender<ControllerEvent>,
    active: watch::Receiver<ActiveControllerView>,
    applied: watch::Receiver<AppliedOffsetsByBroker>,
    balance: watch::Receiver<BalancerStatus>,
    images: watch::Receiver<Arc<ClusterImage>>,
    /// The voters that are shutting down. The lock is held while a voter's shutdown or removal is decided, so that two
    /// concurrent requests cannot each assume that the other's voter stays up.
    stopping: Arc<Mutex<VotersInControlledShutdown>>,
    /// The instant from which the times in `stopping` are measured.
    started: Instant,
}

/// The metadata records and the response that the controller computed for a request, or the error that rejects the
/// whole request.
type ControllerResultOrError<R> = Result<ControllerResult<R>, KafkaError>;

impl ControllerService {
    pub(crate) fn new(
        identity: Arc<NodeIdentity>,
        node: RaftNode,
        events: mpsc::Sender<ControllerEvent>,
        watches: &EventLoopStateReceivers,
    ) -> Self {
        Self {
            identity,
            images: node.images(),
            node,
            events,
            active: watches.active.clone(),
            applied: watches.applied.clone(),
            balance: watches.balance.clone(),
            stopping: Arc::default(),
            started: Instant::now(),
        }
    }

    /// Runs `decision`, which computes a request's metadata records and response, in the event loop, and waits for the
    /// records to commit. On failure, the response header carries the error.
    async fn decide<R: Send + 'static>(
        &self,
        decision: impl FnOnce(DecisionContext<'_>) -> ControllerResultOrError<R> + Send + 'static,
    ) -> Result<(ControllerReplyHeader, Option<R>), Status> {
        let (call, result) =
            OperationWithReplyChannel::new(|view: DecisionContext<'_>| match decision(view) {
                Ok(outcome) => ControllerResult {
                    records: outcome.records,
                    reply: Ok(outcome.reply),
                },
                Err(error) => ControllerResult::unchanged(Err(error)),
            });
        let responded = async {
            if self.events.send(ControllerEvent::Operation(call)).await.is_err() {
                return Err(CallError::Stopping);
            }
            result.await.unwrap_or(Err(CallError::Stopping))
        };
        let result: CallResult<Result<R, KafkaError>> = timeout(COMMIT_TIMEOUT, responded)
            .await
            .unwrap_or(Err(CallError::OutcomeUnknown));
        match result {
            Ok((Ok(reply), offset)) => Ok((header(decisions::success(), offset), Some(reply))),
            Ok((Err(error), offset)) => Ok((header(error, offset), None)),
            Err(error @ CallError::NotController) => Ok((self.not_active(&error), None)),
            // A stopping loop responds to every request that it has taken, so this one was not decided.
            Err(error @ CallError::Stopping) => Ok((self.not_active(&error), None)),
            Err(error @ CallError::OutcomeUnknown) => Err(Status::unknown(error.to_string())),
            Err(error @ CallError::Contradiction(_)) => {
                let error = kafka_error(ErrorCode::UnknownServerError, error.to_string());
                Ok((header(error, Offset(-1)), None))
            }
        }
    }

    /// Like [`Self::decide`], but also waits until every live broker has applied the request's metadata records.
    async fn decide_and_await_brokers<R: Default + Send + 'static>(
        &self,
        timeout_ms: u32,
        decision: impl FnOnce(DecisionContext<'_>) -> ControllerResultOrError<R> + Send + 'static,
    ) -> Result<(ControllerReplyHeader, R), Status> {
        let (header, reply) = self.decide(decision).await?;
        if reply.is_some() {
            self.visible(&header, timeout_ms).await;
        }
        Ok((header, reply.unwrap_or_default()))
    }

    fn not_active(&self, error: &CallError) -> ControllerReplyHeader {
        let view = self.active.borrow();
        ControllerReplyHeader {
            error: Some(kafka_error(ErrorCode::NotController, error.to_string())),
            active: view
                .active
                .as_ref()
                .filter(|_| !view.is_self)
                .map(ActiveController::to_wire),
            committed_offset: -1,
        }
    }

    /// Waits until every live broker has applied the header's committed offset. A lagging broker delays the response
    /// only until the request's timeout; the result is committed either way.
    async fn visible(&self, header: &ControllerReplyHeader, timeout_ms: u32) {
        let mut applied = self.applied.clone();
        let offset = Offset(header.committed_offset);
        let limit = Duration::from_millis(timeout_ms.into()).min(VISIBLE_TIMEOUT);
        // An error means that the loop has stopped or the timeout has expired.
        let _ = timeout(
            limit,
            applied.wait_for(|applied| applied.is_applied_by_all(offset)),
        )
        .await;
    }
}

fn header(error: KafkaError, offset: Offset) -> ControllerReplyHeader {
    ControllerReplyHeader {
        error: Some(error),
        active: None,
        committed_offset: offset.get(),
    }
}

fn kafka_error(code: ErrorCode, message: String) -> KafkaError {
    KafkaError {
        code: code.code().into(),
        message,
    }
}

protocol::grpc::implement_service! {
    impl Controller for ControllerService {
        fn create_topics(CreateTopicsRequest) -> CreateTopicsReply;
        fn delete_topics(DeleteTopicsRequest) -> DeleteTopicsReply;
        fn alter_deleted_topic(AlterDeletedTopicRequest) -> AlterDeletedTopicReply;
        fn create_partitions(CreatePartitionsRequest) -> CreatePartitionsReply;
        fn alter_configs(AlterConfigsRequest) -> AlterConfigsReply;
        fn elect_leaders(ElectLeadersRequest) -> ElectLeadersReply;
        fn recover_partitions(RecoverPartitionsRequest) -> RecoverPartitionsReply;
        fn alter_partition_reassignments(AlterPartitionReassignmentsRequest) -> AlterPartitionReassignmentsReply;
        fn drain_broker(DrainBrokerRequest) -> DrainBrokerReply;
        fn describe_balance(DescribeBalanceRequest) -> DescribeBalanceReply;
        fn alter_partitions(AlterPartitionsRequest) -> AlterPartitionsReply;
        fn assign_directories(AssignDirectoriesRequest) -> AssignDirectoriesReply;
        fn allocate_producer_ids(AllocateProducerIdsRequest) -> AllocateProducerIdsReply;
        fn unregister_broker(UnregisterBrokerRequest) -> UnregisterBrokerReply;
        fn update_features(UpdateFeaturesRequest) -> UpdateFeaturesReply;
        fn create_acls(CreateAclsRequest) -> CreateAclsReply;
        fn delete_acls(DeleteAclsRequest) -> DeleteAclsReply;
        fn alter_scram_credentials(AlterScramCredentialsRequest) -> AlterScramCredentialsReply;
        fn alter_delegation_token(AlterDelegationTokenRequest) -> AlterDelegationTokenReply;
        fn alter_client_quotas(AlterClientQuotasRequest) -> AlterClientQuotasReply;
        fn alter_mirror(AlterMirrorRequest) -> AlterMirrorReply;
        fn alter_tiering(AlterTieringRequest) -> AlterTieringReply;
        fn add_voter(AddVoterRequest) -> AddVoterReply;
        fn remove_voter(RemoveVoterRequest) -> RemoveVoterReply;
        fn prepare_shutdown(PrepareShutdownRequest) -> PrepareShutdownReply;
        fn describe_quorum(DescribeQuorumRequest) -> DescribeQuorumReply;
    }
}

#[expect(clippy::unused_async, reason = "every gRPC method returns a future")]
impl ControllerService {
    async fn create_topics(
        &self,
        request: Request<CreateTopicsRequest>,
    ) -> Result<Response<CreateTopicsReply>, Status> {
        let request = request.into_inner();
        let (timeout_ms, visible) = (request.timeout_ms, !request.validate_only);
        let seed = rand::random();
        let (header, topics) = self
            .decide(move |view| {
                Ok(decisions::create_topics(
                    view,
                    &request,
                    seed,
                    &mut TopicId::random,
                ))
            })
            .await?;
        if visible && topics.is_some() {
            self.visible(&header, timeout_ms).await;
        }
        Ok(Response::new(CreateTopicsReply {
            header: Some(header),
            topics: topics.unwrap_or_default(),
        }))
    }

    async fn delete_topics(
        &self,
        request: Request<DeleteTopicsRequest>,
    ) -> Result<Response<DeleteTopicsReply>, Status> {
        let request = request.into_inner();
        let timeout_ms = request.timeout_ms;
        let (header, topics) = self
            .decide(move |view| Ok(decisions::delete_topics(view, &request)))
            .await?;
        if topics.is_some() {
            self.visible(&header, timeout_ms).await;
        }
        Ok(Response::new(DeleteTopicsReply {
            header: Some(header),
            topics: topics.unwrap_or_default(),
        }))
    }

    async fn alter_deleted_topic(
        &self,
        request: Request<AlterDeletedTopicRequest>,
    ) -> Result<Response<AlterDeletedTopicReply>, Status> {
        let request = request.into_inner();
        let timeout_ms = request.timeout_ms;
        let (header, incomplete) = self
            .decide(move |view| decisions::alter_deleted_topic(view, &request))
            .await?;
        if incomplete.is_some() {
            self.visible(&header, timeout_ms).await;
        }
        Ok(Response::new(AlterDeletedTopicReply {
            header: Some(header),
            incomplete_partitions: incomplete.unwrap_or_default(),
        }))
    }

    async fn create_partitions(
        &self,
        request: Request<CreatePartitionsRequest>,
    ) -> Result<Response<CreatePartitionsReply>, Status> {
        let request = request.into_inner();
        let (timeout_ms, visible) = (request.timeout_ms, !request.validate_only);
        let seed = rand::random();
        let (header, topics) = self
            .decide(move |view| Ok(decisions::create_partitions(view, &request, seed)))
            .await?;
        if visible && topics.is_some() {
            self.visible(&header, timeout_ms).await;
        }
        Ok(Response::new(CreatePartitionsReply {
            header: Some(header),
            topics: topics.unwrap_or_default(),
        }))
    }

    async fn alter_configs(
        &self,
        request: Request<AlterConfigsRequest>,
    ) -> Result<Response<AlterConfigsReply>, Status> {
        let request = request.into_inner();
        let (header, resources) = self
            .decide(move |view| Ok(decisions::alter_configs(view, &request)))
            .await?;
        Ok(Response::new(AlterConfigsReply {
            header: Some(header),
            resources: resources.unwrap_or_default(),
        }))
    }

    async fn elect_leaders(
        &self,
        request: Request<ElectLeadersRequest>,
    ) -> Result<Response<ElectLeadersReply>, Status> {
        let request = request.into_inner();
        let (header, partitions) = self
            .decide(move |view| Ok(decisions::elect_leaders(view, &request)))
            .await?;
        Ok(Response::new(ElectLeadersReply {
            header: Some(header),
            partitions: partitions.unwrap_or_default(),
        }))
    }

    async fn recover_partitions(
        &self,
        request: Request<RecoverPartitionsRequest>,
    ) -> Result<Response<RecoverPartitionsReply>, Status> {
        let request = request.into_inner();
        let (header, results) = self
            .decide(move |view| Ok(decisions::recover_partitions(view, &request)))
            .await?;
        Ok(Response::new(RecoverPartitionsReply {
            header: Some(header),
            results: results.unwrap_or_default(),
        }))
    }

    async fn alter_partition_reassignments(
        &self,
        request: Request<AlterPartitionReassignmentsRequest>,
    ) -> Result<Response<AlterPartitionReassignmentsReply>, Status> {
        let request = request.into_inner();
        let seed = rand::random();
        let (header, results) = self
            .decide(move |view| Ok(decisions::alter_reassignments(view, &request, seed)))
            .await?;
        Ok(Response::new(AlterPartitionReassignmentsReply {
            header: Some(header),
            results: results.unwrap_or_default(),
        }))
    }

    async fn drain_broker(
        &self,
        request: Request<DrainBrokerRequest>,
    ) -> Result<Response<DrainBrokerReply>, Status> {
        let DrainBrokerRequest { broker_id, resume } = request.into_inner();
        let broker = BrokerId(broker_id);
        let (header, _) = self
            .decide(move |view| {
                if resume {
                    return Ok(decisions::resume(view, broker));
                }
                decisions::drain(view, broker).map_err(|error| decisions::kafka_error(&error))
            })
            .await?;
        Ok(Response::new(DrainBrokerReply { header: Some(header) }))
    }

    async fn describe_balance(
        &self,
        _request: Request<DescribeBalanceRequest>,
    ) -> Result<Response<DescribeBalanceReply>, Status> {
        // Computed now rather than in the last round, so that it covers a reassignment that was just accepted.
        let (header, stalled) = self
            .decide(|view| {
                Ok(ControllerResult::unchanged(decisions::stalled_reassignments(
                    view,
                )))
            })
            .await?;
        let balance = stalled.map(|stalled| {
            let mut balance = self.balance.borrow().clone();
            balance.add_stalled(stalled);
            let image = self.images.borrow().clone();
            balance_description::describe(&balance, &image)
        });
        Ok(Response::new(DescribeBalanceReply {
            header: Some(header),
            balance,
        }))
    }

    async fn alter_partitions(
        &self,
        request: Request<AlterPartitionsRequest>,
    ) -> Result<Response<AlterPartitionsReply>, Status> {
        let request = request.into_inner();
        let (header, partitions) = self
            .decide(move |view| {
                decisions::alter_partitions(view, &request).map_err(|error| decisions::kafka_error(&error))
            })
            .await?;
        Ok(Response::new(AlterPartitionsReply {
            header: Some(header),
            partitions: partitions.unwrap_or_default(),
        }))
    }

    async fn assign_directories(
        &self,
        request: Request<AssignDirectoriesRequest>,
    ) -> Result<Response<AssignDirectoriesReply>, Status> {
        let request = request.into_inner();
        let (header, results) = self
            .decide(move |view| {
                decisions::assign_directories(view, &request).map_err(|error| decisions::kafka_error(&error))
            })
            .await?;
        Ok(Response::new(AssignDirectoriesReply {
            header: Some(header),
            results: results.unwrap_or_default(),
        }))
    }

    async fn allocate_producer_ids(
        &self,
        request: Request<AllocateProducerIdsRequest>,
    ) -> Result<Response<AllocateProducerIdsReply>, Status> {
        let request = request.into_inner();
        let (header, block) = self
            .decide(move |view| {
                decisions::allocate_producer_ids(view, &request, rand::random())
                    .map_err(|error| decisions::kafka_error(&error))
            })
            .await?;
        Ok(Response::new(AllocateProducerIdsReply {
            header: Some(header),
            first: block.map_or(-1, |block| block.first.get()),
            count: block.map_or(0, |block| block.count),
        }))
    }

    async fn unregister_broker(
        &self,
        request: Request<UnregisterBrokerRequest>,
    ) -> Result<Response<UnregisterBrokerReply>, Status> {
        let broker = BrokerId(request.into_inner().broker_id);
        let (header, _) = self
            .decide(move |view| {
                decisions::unregister(view, broker).map_err(|error| decisions::kafka_error(&error))
            })
            .await?;
        Ok(Response::new(UnregisterBrokerReply { header: Some(header) }))
    }

    async fn update_features(
        &self,
        request: Request<UpdateFeaturesRequest>,
    ) -> Result<Response<UpdateFeaturesReply>, Status> {
        let request = request.into_inner();
        if !self.active.borrow().is_self {
            return Ok(Response::new(UpdateFeaturesReply {
                header: Some(self.not_active(&CallError::NotController)),
                ..UpdateFeaturesReply::default()
            }));
        }
        let (timeout_ms, visible) = (request.timeout_ms, !request.validate_only);
        let image = self.images.borrow().clone();
        let survey = feature_survey::query_all_brokers(&self.identity, &image, &self.node.quorum()).await;
        let (header, features) = self
            .decide(move |view| Ok(decisions::update_features(view, &request, &survey)))
            .await?;
        if visible && features.is_some() {
            self.visible(&header, timeout_ms).await;
        }
        Ok(Response::new(UpdateFeaturesReply {
            header: Some(header),
            features: features.unwrap_or_default(),
        }))
    }

    async fn create_acls(
        &self,
        request: Request<CreateAclsRequest>,
    ) -> Result<Response<CreateAclsReply>, Status> {
        let request = request.into_inner();
        let timeout_ms = request.timeout_ms;
        let decision = move |view: DecisionContext<'_>| Ok(decisions::create_acls(view, &request));
        let (header, results) = self.decide_and_await_brokers(timeout_ms, decision).await?;
        Ok(Response::new(CreateAclsReply {
            header: Some(header),
            results,
        }))
    }

    async fn delete_acls(
        &self,
        request: Request<DeleteAclsRequest>,
    ) -> Result<Response<DeleteAclsReply>, Status> {
        let request = request.into_inner();
        let timeout_ms = request.timeout_ms;
        let decision = move |view: DecisionContext<'_>| Ok(decisions::delete_acls(view, &request));
        let (header, results) = self.decide_and_await_brokers(timeout_ms, decision).await?;
        Ok(Response::new(DeleteAclsReply {
            header: Some(header),
            results,
        }))
    }

    async fn alter_scram_credentials(
        &self,
        request: Request<AlterScramCredentialsRequest>,
    ) -> Result<Response<AlterScramCredentialsReply>, Status> {
        let request = request.into_inner();
        let timeout_ms = request.timeout_ms;
        let decision =
            move |view: DecisionContext<'_>| Ok(decisions::alter_scram_credentials(view, &request));
        let (header, users) = self.decide_and_await_brokers(timeout_ms, decision).await?;
        Ok(Response::new(AlterScramCredentialsReply {
            header: Some(header),
            users,
        }))
    }

    async fn alter_delegation_token(
        &self,
        request: Request<AlterDelegationTokenRequest>,
    ) -> Result<Response<AlterDelegationTokenReply>, Status> {
        let request = request.into_inner();
        let (timeout_ms, now_ms) = (request.timeout_ms, wall_ms());
        let decision =
            move |view: DecisionContext<'_>| decisions::alter_delegation_token(view, &request, now_ms);
        let (header, token) = self.decide_and_await_brokers(timeout_ms, decision).await?;
        Ok(Response::new(AlterDelegationTokenReply {
            header: Some(header),
            token: Some(token),
        }))
    }

    async fn alter_client_quotas(
        &self,
        request: Request<AlterClientQuotasRequest>,
    ) -> Result<Response<AlterClientQuotasReply>, Status> {
        let request = request.into_inner();
        let timeout_ms = request.timeout_ms;
        let decision = move |view: DecisionContext<'_>| Ok(decisions::alter_client_quotas(view, &request));
        let (header, results) = self.decide_and_await_brokers(timeout_ms, decision).await?;
        Ok(Response::new(AlterClientQuotasReply {
            header: Some(header),
            results,
        }))
    }

    async fn alter_mirror(
        &self,
        request: Request<AlterMirrorRequest>,
    ) -> Result<Response<AlterMirrorReply>, Status> {
        let request = request.into_inner();
        let inputs = decisions::MirrorDecisionInputs {
            now_ms: wall_ms(),
            seed: rand::random(),
            fresh_id: TopicId::random,
        };
        let decision = move |view: DecisionContext<'_>| decisions::alter_mirror(view, &request, inputs);
        let (header, results) = self.decide_and_await_brokers(MIRROR_VISIBLE_MS, decision).await?;
        Ok(Response::new(AlterMirrorReply {
            header: Some(header),
            results,
        }))
    }

    async fn alter_tiering(
        &self,
        request: Request<AlterTieringRequest>,
    ) -> Result<Response<AlterTieringReply>, Status> {
        let (request, seed) = (request.into_inner(), rand::random());
        let (header, results) = self
            .decide(move |view| decisions::alter_tiering(view, &request, seed, TopicId::random))
            .await?;
        Ok(Response::new(AlterTieringReply {
            header: Some(header),
            results: results.unwrap_or_default(),
        }))
    }

    async fn add_voter(&self, request: Request<AddVoterRequest>) -> Result<Response<AddVoterReply>, Status> {
        Ok(Response::new(self.add_to_quorum(request.into_inner()).await))
    }

    async fn remove_voter(
        &self,
        request: Request<RemoveVoterRequest>,
    ) -> Result<Response<RemoveVoterReply>, Status> {
        Ok(Response::new(self.remove_from_quorum(request.get_ref()).await))
    }

    async fn prepare_shutdown(
        &self,
        request: Request<PrepareShutdownRequest>,
    ) -> Result<Response<PrepareShutdownReply>, Status> {
        let header = self.allow_shutdown(BrokerId(request.get_ref().node_id)).await;
        Ok(Response::new(PrepareShutdownReply { header: Some(header) }))
    }

    async fn describe_quorum(
        &self,
        _request: Request<DescribeQuorumRequest>,
    ) -> Result<Response<DescribeQuorumReply>, Status> {
        if !self.active.borrow().is_self {
            return Ok(Response::new(DescribeQuorumReply {
                header: Some(self.not_active(&CallError::NotController)),
                ..DescribeQuorumReply::default()
            }));
        }
        let quorum = self.node.quorum();
        let now_ms = wall_ms();
        let (voters, others): (Vec<_>, Vec<_>) = quorum.members.into_iter().partition(|member| member.voter);
        let applied = self.applied.borrow().clone();
        let member = |member: crate::raft::ReplicaView| QuorumMember {
            last_caught_up_ms: applied.commit_times.last_complete_ms(member.log_end),
            node_id: member.node_id.get(),
            directory_id: member.directory_id.to_vec().into(),
            address: member.address,
            log_end_offset: member.log_end.get(),
            last_seen_ms: member.last_seen.map_or(-1, |ago| {
                now_ms - i64::try_from(ago.as_millis()).unwrap_or(now_ms)
            }),
        };
        let image = self.images.borrow().clone();
        let brokers = image.brokers.values().map(|broker| QuorumMember {
            node_id: broker.id.get(),
            directory_id: broker
                .log_dirs
                .first()
                .copied()
                .unwrap_or(DirectoryId::ZERO)
                .to_vec()
                .into(),
            address: broker.internal_address.clone(),
            log_end_offset: applied
                .brokers
                .get(&broker.id)
                .map_or(-1, |applied| applied.next().get()),
            last_seen_ms: applied
                .last_seen_ms
                .get(&broker.id)
                .map_or(-1, |&seen| seen.min(now_ms)),
            last_caught_up_ms: applied
                .brokers
                .get(&broker.id)
                .and_then(|offset| applied.commit_times.last_complete_ms(offset.next())),
        });
        Ok(Response::new(DescribeQuorumReply {
            header: Some(header(decisions::success(), quorum.committed)),
            leader_id: quorum.leader.map_or(-1, BrokerId::get),
            leader_epoch: quorum.epoch.get(),
            log_end_offset: quorum.log_end.get(),
            committed_offset: quorum.committed.get(),
            voters: voters.into_iter().map(member).collect(),
            observers: others.into_iter().map(member).chain(brokers).collect(),
            duplicate_brokers: applied.duplicates,
        }))
    }
}
