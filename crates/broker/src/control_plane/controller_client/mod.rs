//! The broker's client for the active controller. It locates the controller, follows failovers, and returns only once
//! the result is visible in this broker's metadata.
//!
//! A request is retried only if that is safe: it never left this process, the controller responded that it is not
//! active, or the request is idempotent. Otherwise a missing response is reported to the caller as an unknown outcome.

mod barrier;
mod error;
mod locator;
mod voter_cache;

use std::error::Error as _;
use std::sync::Arc;
use std::time::Duration;

use protocol::grpc::v1::controller_client::ControllerClient as ControllerRpc;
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
    DrainBrokerReply, DrainBrokerRequest, ElectLeadersReply, ElectLeadersRequest, PrepareShutdownReply,
    PrepareShutdownRequest, RecoverPartitionsReply, RecoverPartitionsRequest, RemoveVoterReply,
    RemoveVoterRequest, UnregisterBrokerReply, UnregisterBrokerRequest, UpdateFeaturesReply,
    UpdateFeaturesRequest,
};
use protocol::{Backoff, ErrorCode, Offset};
use tokio::time::{Instant, timeout_at};
use tracing::debug;
use transport::PeerChannel;

pub(crate) use barrier::MetadataReadBarrierTimeout;
pub use error::ControllerError;
pub use locator::{ActiveController, ControllerLocator, LocateControllerError, RejectionByController};
pub use voter_cache::{VoterAddress, VoterCache};

use crate::control_plane::session::MetadataImageStore;

/// The largest message from a controller.
const MAX_MESSAGE_BYTES: usize = 16 << 20;
/// The delay between attempts to call the active controller.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(200));

/// Whether a request may be retried even though the first attempt may have been applied.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RetrySafety {
    /// The request is idempotent.
    Idempotent,
    /// The request is not idempotent.
    Never,
}

/// Whether the caller waits until the result is visible in this broker's metadata.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WaitForLocalMetadataPolicy {
    /// Return as soon as the controller's response arrives, without waiting for this broker's metadata to catch up.
    Response,
    /// Wait until this broker's metadata image has reached the response's committed offset.
    OwnImage,
}

/// A controller response that begins with the common reply header.
trait ControllerResponse {
    fn header(&self) -> Option<&ControllerReplyHeader>;
}

/// The client for the active controller. Clones share the connections.
#[derive(Clone, Debug)]
pub struct ControllerClient {
    locator: ControllerLocator,
    images: MetadataImageStore,
    barrier: Arc<barrier::MetadataReadBarrier>,
}

macro_rules! calls {
    ($($(#[$doc:meta])* $name:ident($request:ty) -> $reply:ty, $repeat:ident, $visibility:ident;)*) => {
        impl ControllerClient {
            $(
                $(#[$doc])*
                pub async fn $name(
                    &self,
                    request: $request,
                    deadline: Instant,
                ) -> Result<$reply, ControllerError> {
                    self.call(
                        request,
                        deadline,
                        RetrySafety::$repeat,
                        WaitForLocalMetadataPolicy::$visibility,
                        async |mut rpc, request| {
                            rpc.$name(request).await.map(tonic::Response::into_inner)
                        },
                    )
                    .await
                }
            )*
        }

        $(impl ControllerResponse for $reply {
            fn header(&self) -> Option<&ControllerReplyHeader> {
                self.header.as_ref()
            }
        })*
    };
}

calls! {
    /// Creates topics. The deadline must be later than the request's `timeout_ms`.
    create_topics(CreateTopicsRequest) -> CreateTopicsReply, Never, OwnImage;
    /// Deletes topics.
    delete_topics(DeleteTopicsRequest) -> DeleteTopicsReply, Never, OwnImage;
    /// Restores or purges a deleted topic, or stores a transaction marker that it has missed.
    alter_deleted_topic(AlterDeletedTopicRequest) -> AlterDeletedTopicReply, Never, OwnImage;
    /// Adds partitions to topics.
    create_partitions(CreatePartitionsRequest) -> CreatePartitionsReply, Never, OwnImage;
    /// Sets and removes configuration keys.
    alter_configs(AlterConfigsRequest) -> AlterConfigsReply, Never, OwnImage;
    /// Elects preferred leaders, or any replica if an unclean election is requested.
    elect_leaders(ElectLeadersRequest) -> ElectLeadersReply, Never, OwnImage;
    /// Restores leaderless partitions by electing the replicas that an operator has chosen. Repeating the request skips
    /// partitions that it already changed.
    recover_partitions(RecoverPartitionsRequest) -> RecoverPartitionsReply, Never, OwnImage;
    /// Starts or cancels reassignments. One that is already running is not started again.
    alter_partition_reassignments(AlterPartitionReassignmentsRequest) -> AlterPartitionReassignmentsReply, Idempotent, OwnImage;
    /// Proposes ISR changes. This is a compare-and-set, so a duplicate has no effect.
    alter_partitions(AlterPartitionsRequest) -> AlterPartitionsReply, Idempotent, Response;
    /// Reports which log directories hold which replicas. Idempotent.
    assign_directories(AssignDirectoriesRequest) -> AssignDirectoriesReply, Idempotent, Response;
    /// Allocates a block of producer ids. A block whose response was lost is never used.
    allocate_producer_ids(AllocateProducerIdsRequest) -> AllocateProducerIdsReply, Idempotent, Response;
    /// Starts or stops draining a broker, which moves all its replicas to other brokers. Idempotent.
    drain_broker(DrainBrokerRequest) -> DrainBrokerReply, Idempotent, OwnImage;
    /// Describes the reassignments that the controller makes automatically to replace lost replicas, drain brokers and
    /// balance load. Read-only.
    describe_balance(DescribeBalanceRequest) -> DescribeBalanceReply, Idempotent, Response;
    /// Removes the registration of a broker that will not return.
    unregister_broker(UnregisterBrokerRequest) -> UnregisterBrokerReply, Never, OwnImage;
    /// Finalizes feature levels. Idempotent.
    update_features(UpdateFeaturesRequest) -> UpdateFeaturesReply, Idempotent, OwnImage;
    /// Adds ACLs. Idempotent.
    create_acls(CreateAclsRequest) -> CreateAclsReply, Idempotent, OwnImage;
    /// Removes ACLs. It is not retried, because a second response would not list the removed ACLs.
    delete_acls(DeleteAclsRequest) -> DeleteAclsReply, Never, OwnImage;
    /// Sets and removes users' credentials.
    alter_scram_credentials(AlterScramCredentialsRequest) -> AlterScramCredentialsReply, Never, OwnImage;
    /// Creates, renews or expires a delegation token.
    alter_delegation_token(AlterDelegationTokenRequest) -> AlterDelegationTokenReply, Never, OwnImage;
    /// Sets and removes quotas. Idempotent.
    alter_client_quotas(AlterClientQuotasRequest) -> AlterClientQuotasReply, Idempotent, OwnImage;
    /// Changes a mirror link and its topics. A change that has been made already has no effect.
    alter_mirror(AlterMirrorRequest) -> AlterMirrorReply, Idempotent, OwnImage;
    /// Commits manifests, and makes the other changes of tiered storage. A change that has been made already has no effect.
    alter_tiering(AlterTieringRequest) -> AlterTieringReply, Idempotent, Response;
    /// Adds a controller to the quorum. Idempotent.
    add_voter(AddVoterRequest) -> AddVoterReply, Idempotent, Response;
    /// Removes a controller from the quorum. It is not retried, because a second attempt would report an unknown voter.
    remove_voter(RemoveVoterRequest) -> RemoveVoterReply, Never, Response;
    /// Describes the quorum. Read-only.
    describe_quorum(DescribeQuorumRequest) -> DescribeQuorumReply, Idempotent, Response;
}

impl ControllerResponse for PrepareShutdownReply {
    fn header(&self) -> Option<&ControllerReplyHeader> {
        self.header.as_ref()
    }
}

impl ControllerClient {
    /// Asks whether the quorum keeps its majority if this node's controller shuts down.
    pub async fn prepare_shutdown(
        &self,
        request: PrepareShutdownRequest,
        deadline: Instant,
    ) -> Result<PrepareShutdownReply, ControllerError> {
        self.call(
            request,
            deadline,
            RetrySafety::Idempotent,
            WaitForLocalMetadataPolicy::Response,
            async |mut rpc, request| {
                rpc.prepare_shutdown(request)
                    .await
                    .map(tonic::Response::into_inner)
            },
        )
        .await
    }

    /// Creates a client for the controllers that `locator` finds. `images` is this broker's metadata.
    pub fn new(locator: ControllerLocator, images: MetadataImageStore) -> Self {
        Self {
            locator,
            images,
            barrier: Arc::default(),
        }
    }

    pub(crate) fn locator(&self) -> &ControllerLocator {
        &self.locator
    }

    /// The lowest producer id that this broker may issue, according to its metadata.
    pub(crate) fn producer_id_range_start(&self) -> protocol::ProducerId {
        self.images.current().producer_id_range_start
    }

    /// Subscribes to this broker's metadata.
    pub(crate) fn subscribe(&self) -> tokio::sync::watch::Receiver<Arc<metadata::ClusterImage>> {
        self.images.subscribe()
    }

    /// Whether the broker has found no controller for about a session timeout. Requests of producers and consumers must
    /// not wait for one then, because they would delay the later requests on their connection.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.images.has_lost_contact() && self.known_active().is_none()
    }

    /// The last known active controller.
    pub fn known_active(&self) -> Option<ActiveController> {
        self.locator.known_active()
    }

    async fn call<Q: Clone, R: ControllerResponse>(
        &self,
        request: Q,
        deadline: Instant,
        repeat: RetrySafety,
        visibility: WaitForLocalMetadataPolicy,
        send: impl AsyncFn(ControllerRpc<PeerChannel>, Q) -> Result<R, tonic::Status>,
    ) -> Result<R, ControllerError> {
        let mut backoff = RETRY_BACKOFF;
        let mut why = String::from("the deadline expired before the controller lookup began");
        while Instant::now() < deadline {
            let active = match timeout_at(deadline, self.locator.find()).await {
                Ok(Ok(active)) => active,
                Ok(Err(error)) => {
                    why = error.to_string();
                    rest(&mut backoff, deadline).await;
                    continue;
                }
                Err(_) => break,
            };
            let channel = match self.locator.channel(&active.address) {
                Ok(channel) => channel,
                Err(error) => {
                    self.locator.forget(&active);
                    why = format!("{}: {error}", active.address);
                    rest(&mut backoff, deadline).await;
                    continue;
                }
            };
            let rpc = ControllerRpc::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
            match timeout_at(deadline, send(rpc, request.clone())).await {
                Err(_) => {
                    return Err(ControllerError::OutcomeUnknown(format!(
                        "the request to controller {} timed out",
                        active.id
                    )));
                }
                Ok(Err(status)) => {
                    self.locator.forget(&active);
                    debug!(controller = %active.id, %status, "a request to the controller failed");
                    if repeat == RetrySafety::Never && !nothing_was_sent(&status) {
                        return Err(ControllerError::OutcomeUnknown(status.message().to_owned()));
                    }
                    status.message().clone_into(&mut why);
                    rest(&mut backoff, deadline).await;
                }
                Ok(Ok(reply)) => match self.validate(&reply, &active)? {
                    RetryDecision::Done(offset) => {
                        if visibility == WaitForLocalMetadataPolicy::OwnImage
                            && self.images.wait_for_offset(offset, deadline).await.is_err()
                        {
                            return Err(ControllerError::NotYetVisible);
                        }
                        return Ok(reply);
                    }
                    RetryDecision::Retry => {
                        why = format!("controller {} is no longer active", active.id);
                        rest(&mut backoff, deadline).await;
                    }
                },
            }
        }
        Err(ControllerError::Unreachable(why))
    }

    /// Interprets a reply's header: success at an offset, a rejection, or a controller that is not active.
    fn validate(
        &self,
        reply: &impl ControllerResponse,
        requested: &ActiveController,
    ) -> Result<RetryDecision, ControllerError> {
        let header = reply.header().ok_or_else(|| {
            ControllerError::Malformed(String::from("the controller's response has no header"))
        })?;
        let error = header.error.clone().unwrap_or_default();
        let code = i16::try_from(error.code)
            .ok()
            .and_then(ErrorCode::from_code)
            .unwrap_or(ErrorCode::UnknownServerError);
        match code {
            ErrorCode::None => Ok(RetryDecision::Done(Offset(header.committed_offset))),
            ErrorCode::NotController => {
                self.locator.forget(requested);
                if let Some(active) = &header.active {
                    self.locator.learn(active);
                }
                Ok(RetryDecision::Retry)
            }
            code => Err(ControllerError::Rejected {
                code,
                message: error.message,
            }),
        }
    }
}

enum RetryDecision {
    Done(Offset),
    Retry,
}

/// Whether the connection attempt failed, so that the controller never saw the request.
fn nothing_was_sent(status: &tonic::Status) -> bool {
    let mut cause = status.source();
    while let Some(error) = cause {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        cause = error.source();
    }
    false
}

async fn rest(backoff: &mut Backoff, deadline: Instant) {
    tokio::time::sleep_until(deadline.min(Instant::now() + backoff.advance())).await;
}
