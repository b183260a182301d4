//! The server side of the `Relay` gRPC service, through which other brokers forward requests to this broker as
//! partition leader or coordinator.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::BoxStream;
use protocol::grpc::v1::relay_server::{Relay, RelayServer};
use protocol::grpc::v1::{
    InternalHello, RelayAppendReply, RelayAppendRequest, RelayChangeSchemasReply, RelayChangeSchemasRequest,
    RelayCommitReply, RelayCommitRequest, RelayCommittedReply, RelayCommittedRequest, RelayFetchOffsetsReply,
    RelayFetchOffsetsRequest, RelayImportReply, RelayImportRequest, RelayInspectMirrorReply,
    RelayInspectMirrorRequest, RelayInspectShareWindowsReply, RelayInspectShareWindowsRequest,
    RelayJoinTransactionReply, RelayJoinTransactionRequest, RelayReadReply, RelayReadRequest,
    RelaySyncShareWindowsReply, RelaySyncShareWindowsRequest, RelayTieredEndReply, RelayTieredEndRequest,
    RelayWriteMarkersReply, RelayWriteMarkersRequest,
};
use protocol::grpc::v1::{
    RedriveGivenUpResponse, RelayConfirmLeaderReply, RelayConfirmLeaderRequest, RelayCutReply,
    RelayCutRequest, RelayLockRedriveReply, RelayLockRedriveRequest, RelayRedriveShareRecordsRequest,
    RelaySkipShareRecordRequest, RelayTieredFollowerReply, RelayTieredFollowerRequest, RelayWatchReply,
    RelayWatchRequest, SkipRecordResponse,
};
use protocol::{BrokerId, LeaderEpoch, Offset, TopicId};
use tokio::time::Instant;
use tonic::{Request, Response, Status, Streaming};

use broker::clients::caller::Caller;
use broker::context::BrokerContext;
use broker::control_plane::identity::NodeIdentity;
use broker::partitions::append::AppendError;
use broker::partitions::read::FetchLimits;
use broker::relay::wire::topic_partition;
use broker::relay::{PartitionReadRequest, local, share, transactions, watch, wire};
use broker::service::CallerScopedBrokerService;
use broker::service::schemas::RawSchemaRequest;

/// The maximum request size. It holds one batch from a client request, whose limit is lower.
const REQUEST_BYTES: usize = 8 << 20;
/// The maximum timeout that a calling broker can request.
const MAX_TIMEOUT: Duration = Duration::from_secs(300);

/// The `Relay` gRPC service, through which other brokers forward requests to this broker as partition leader or
/// coordinator.
#[derive(Debug)]
pub(crate) struct InterBrokerForwardingService {
    identity: Arc<NodeIdentity>,
    broker: Arc<BrokerContext>,
}

impl InterBrokerForwardingService {
    pub(crate) fn server(identity: Arc<NodeIdentity>, broker: Arc<BrokerContext>) -> RelayServer<Self> {
        RelayServer::new(Self { identity, broker }).max_decoding_message_size(REQUEST_BYTES)
    }

    /// Validates the handshake in a forwarded request and returns the calling broker's id.
    fn check_hello(&self, hello: Option<&InternalHello>) -> Result<BrokerId, Status> {
        let hello = hello.ok_or_else(|| {
            Status::invalid_argument(
                "the inter-node request has no node handshake (hello) that identifies its sender",
            )
        })?;
        self.identity.check(hello)?;
        Ok(BrokerId(hello.node_id))
    }

    /// Returns the [`CallerScopedBrokerService`] that runs the operations of a request which another broker forwards on
    /// behalf of a client.
    fn service<T>(
        &self,
        request: &Request<T>,
        hello: Option<&InternalHello>,
    ) -> Result<CallerScopedBrokerService, Status> {
        let caller = Caller::broker(self.check_hello(hello)?, request);
        Ok(CallerScopedBrokerService::new(Arc::clone(&self.broker), caller))
    }

    fn replica(&self, topic_id: &[u8], partition: i32) -> Result<Arc<replication::Partition>, Status> {
        let tp = topic_partition(topic_id, partition)?;
        let replica = self.broker.replicas.partition(tp);
        replica.map_err(|code| Status::unavailable(code.to_string()))
    }
}

fn after(ms: u32) -> Instant {
    Instant::now() + Duration::from_millis(ms.into()).min(MAX_TIMEOUT)
}

type WatchStream = BoxStream<'static, Result<RelayWatchReply, Status>>;
type WriteMarkersStream = BoxStream<'static, Result<RelayWriteMarkersReply, Status>>;

protocol::grpc::implement_service! {
    impl Relay for InterBrokerForwardingService {
        type WatchStream = WatchStream;
        type WriteMarkersStream = WriteMarkersStream;

        fn append(RelayAppendRequest) -> RelayAppendReply;
        fn read(RelayReadRequest) -> RelayReadReply;
        fn watch(Streaming<RelayWatchRequest>) -> WatchStream;
        fn commit(RelayCommitRequest) -> RelayCommitReply;
        fn sync_share_windows(RelaySyncShareWindowsRequest) -> RelaySyncShareWindowsReply;
        fn inspect_share_windows(RelayInspectShareWindowsRequest) -> RelayInspectShareWindowsReply;
        fn skip_share_record(RelaySkipShareRecordRequest) -> SkipRecordResponse;
        fn redrive_share_records(RelayRedriveShareRecordsRequest) -> RedriveGivenUpResponse;
        fn lock_redrive(RelayLockRedriveRequest) -> RelayLockRedriveReply;
        fn change_schemas(RelayChangeSchemasRequest) -> RelayChangeSchemasReply;
        fn committed(RelayCommittedRequest) -> RelayCommittedReply;
        fn fetch_offsets(RelayFetchOffsetsRequest) -> RelayFetchOffsetsReply;
        fn join_transaction(RelayJoinTransactionRequest) -> RelayJoinTransactionReply;
        fn inspect_mirror(RelayInspectMirrorRequest) -> RelayInspectMirrorReply;
        fn import_mirror_state(RelayImportRequest) -> RelayImportReply;
        fn confirm_leader(RelayConfirmLeaderRequest) -> RelayConfirmLeaderReply;
        fn take_cut(RelayCutRequest) -> RelayCutReply;
        fn describe_tiered_end(RelayTieredEndRequest) -> RelayTieredEndReply;
        fn use_tiered_follower(RelayTieredFollowerRequest) -> RelayTieredFollowerReply;
        fn write_markers(RelayWriteMarkersRequest) -> WriteMarkersStream;
    }
}

#[expect(clippy::unused_async, reason = "every gRPC method returns a future")]
impl InterBrokerForwardingService {
    async fn append(
        &self,
        request: Request<RelayAppendRequest>,
    ) -> Result<Response<RelayAppendReply>, Status> {
        let request = request.into_inner();
        self.check_hello(request.hello.as_ref())?;
        let acks = wire::acks(request.acks());
        let tp = topic_partition(&request.topic_id, request.partition)?;
        let deadline = after(request.timeout_ms);
        let outcome = if request.audit_events {
            local::append_audit_events(&self.broker, tp, request.batch, deadline).await
        } else {
            local::append(&self.broker, tp, request.batch, acks, deadline).await
        };
        Ok(Response::new(match outcome {
            Ok(appended) => RelayAppendReply {
                base_offset: appended.base_offset.get(),
                log_append_time_ms: appended.log_append_time,
                ..RelayAppendReply::default()
            },
            Err(rejection) => refused(rejection),
        }))
    }

    async fn read(&self, request: Request<RelayReadRequest>) -> Result<Response<RelayReadReply>, Status> {
        let request = request.into_inner();
        self.check_hello(request.hello.as_ref())?;
        let limits = FetchLimits {
            isolation: wire::isolation(request.isolation()),
            min_bytes: 1,
            max_bytes: request.max_bytes as usize,
            wait_until: Some(after(request.wait_ms)),
        };
        let reads = request
            .partitions
            .iter()
            .map(|read| {
                Ok(PartitionReadRequest {
                    tp: topic_partition(&read.topic_id, read.partition)?,
                    from: Offset(read.from),
                    last_epoch: LeaderEpoch::from_wire(read.last_epoch),
                })
            })
            .collect::<Result<Vec<_>, Status>>()?;
        let found = local::read(&self.broker, &reads, limits).await;
        let partitions = found.into_iter().map(wire::records_to_wire).collect();
        Ok(Response::new(RelayReadReply { partitions }))
    }

    async fn watch(
        &self,
        request: Request<Streaming<RelayWatchRequest>>,
    ) -> Result<Response<WatchStream>, Status> {
        let mut requests = request.into_inner();
        let first = requests.message().await?.unwrap_or_default();
        self.check_hello(first.hello.as_ref())?;
        let replies = watch::serve(&self.broker, &first.partitions, requests)?;
        Ok(Response::new(Box::pin(replies)))
    }

    async fn commit(
        &self,
        request: Request<RelayCommitRequest>,
    ) -> Result<Response<RelayCommitReply>, Status> {
        let service = self.service(&request, request.get_ref().hello.as_ref())?;
        let commit = request.into_inner().request.unwrap_or_default();
        Ok(Response::new(match service.commit_here(&commit).await {
            Ok(response) => RelayCommitReply {
                error: None,
                response: Some(response),
            },
            Err(error) => RelayCommitReply {
                error: Some(error),
                response: None,
            },
        }))
    }

    async fn sync_share_windows(
        &self,
        request: Request<RelaySyncShareWindowsRequest>,
    ) -> Result<Response<RelaySyncShareWindowsReply>, Status> {
        let request = request.into_inner();
        self.check_hello(request.hello.as_ref())?;
        let results = share::sync_locally(&self.broker, request.group_id, request.operations).await;
        Ok(Response::new(RelaySyncShareWindowsReply { results }))
    }

    async fn inspect_share_windows(
        &self,
        request: Request<RelayInspectShareWindowsRequest>,
    ) -> Result<Response<RelayInspectShareWindowsReply>, Status> {
        let request = request.into_inner();
        self.check_hello(request.hello.as_ref())?;
        let windows = self.broker.share.inspect(&request.group_id);
        Ok(Response::new(RelayInspectShareWindowsReply { windows }))
    }

    async fn skip_share_record(
        &self,
        request: Request<RelaySkipShareRecordRequest>,
    ) -> Result<Response<SkipRecordResponse>, Status> {
        let relayed = request.into_inner();
        self.check_hello(relayed.hello.as_ref())?;
        let request = relayed.request.unwrap_or_default();
        Ok(Response::new(share::skip_locally(&self.broker, &request).await))
    }

    async fn redrive_share_records(
        &self,
        request: Request<RelayRedriveShareRecordsRequest>,
    ) -> Result<Response<RedriveGivenUpResponse>, Status> {
        let relayed = request.into_inner();
        self.check_hello(relayed.hello.as_ref())?;
        let request = relayed.request.unwrap_or_default();
        Ok(Response::new(
            share::redrive_locally(&self.broker, &request).await,
        ))
    }

    async fn lock_redrive(
        &self,
        request: Request<RelayLockRedriveRequest>,
    ) -> Result<Response<RelayLockRedriveReply>, Status> {
        self.check_hello(request.get_ref().hello.as_ref())?;
        let is_granted = self
            .broker
            .redrive_leases
            .apply(request.get_ref(), Instant::now());
        Ok(Response::new(RelayLockRedriveReply { is_granted }))
    }

    async fn change_schemas(
        &self,
        request: Request<RelayChangeSchemasRequest>,
    ) -> Result<Response<RelayChangeSchemasReply>, Status> {
        let service = self.service(&request, request.get_ref().hello.as_ref())?;
        let RelayChangeSchemasRequest {
            method,
            target,
            body,
            timeout_ms,
            ..
        } = request.into_inner();
        let changed =
            service.change_schemas_here(RawSchemaRequest { method, target, body }, after(timeout_ms));
        Ok(Response::new(match changed.await {
            Ok(body) => RelayChangeSchemasReply {
                body: body.into(),
                ..RelayChangeSchemasReply::default()
            },
            Err(error) => RelayChangeSchemasReply {
                error_code: error.error_code,
                error_message: error.message,
                ..RelayChangeSchemasReply::default()
            },
        }))
    }

    async fn committed(
        &self,
        request: Request<RelayCommittedRequest>,
    ) -> Result<Response<RelayCommittedReply>, Status> {
        let service = self.service(&request, request.get_ref().hello.as_ref())?;
        let requested = request.into_inner().request.unwrap_or_default();
        Ok(Response::new(match service.committed_here(&requested).await {
            Ok(response) => RelayCommittedReply {
                error: None,
                response: Some(response),
            },
            Err(error) => RelayCommittedReply {
                error: Some(error),
                response: None,
            },
        }))
    }

    async fn fetch_offsets(
        &self,
        request: Request<RelayFetchOffsetsRequest>,
    ) -> Result<Response<RelayFetchOffsetsReply>, Status> {
        let service = self.service(&request, request.get_ref().hello.as_ref())?;
        let reply = service.fetch_offsets_for_peer(request.into_inner()).await?;
        Ok(Response::new(reply))
    }

    async fn join_transaction(
        &self,
        request: Request<RelayJoinTransactionRequest>,
    ) -> Result<Response<RelayJoinTransactionReply>, Status> {
        let request = request.into_inner();
        self.check_hello(request.hello.as_ref())?;
        Ok(Response::new(transactions::join(&self.broker, &request).await?))
    }

    async fn inspect_mirror(
        &self,
        request: Request<RelayInspectMirrorRequest>,
    ) -> Result<Response<RelayInspectMirrorReply>, Status> {
        let request = request.into_inner();
        self.check_hello(request.hello.as_ref())?;
        let topics = request
            .producer_topic_ids
            .iter()
            .filter_map(|id| TopicId::from_slice(id));
        Ok(Response::new(
            self.broker.mirrors.inspect(&request.link, &topics.collect()),
        ))
    }

    async fn import_mirror_state(
        &self,
        request: Request<RelayImportRequest>,
    ) -> Result<Response<RelayImportReply>, Status> {
        let request = request.into_inner();
        self.check_hello(request.hello.as_ref())?;
        Ok(Response::new(self.broker.mirrors.import_here(request).await))
    }

    async fn take_cut(&self, request: Request<RelayCutRequest>) -> Result<Response<RelayCutReply>, Status> {
        self.check_hello(request.get_ref().hello.as_ref())?;
        let reply = broker::service::backup::run_phase(&self.broker, request.get_ref()).await;
        reply
            .map(Response::new)
            .map_err(|error| Status::unavailable(format!("{error:#}")))
    }

    async fn confirm_leader(
        &self,
        request: Request<RelayConfirmLeaderRequest>,
    ) -> Result<Response<RelayConfirmLeaderReply>, Status> {
        let request = request.into_inner();
        self.check_hello(request.hello.as_ref())?;
        let follows = request.partitions.iter().map(|led| {
            let replica = self.replica(&led.topic_id, led.partition);
            replica.is_ok_and(|replica| replica.follows_in(LeaderEpoch(led.leader_epoch)))
        });
        Ok(Response::new(RelayConfirmLeaderReply {
            follows: follows.collect(),
            has_controller: self.broker.images.has_controller(),
        }))
    }

    async fn describe_tiered_end(
        &self,
        request: Request<RelayTieredEndRequest>,
    ) -> Result<Response<RelayTieredEndReply>, Status> {
        let request = request.into_inner();
        self.check_hello(request.hello.as_ref())?;
        let replica = self.replica(&request.topic_id, request.partition)?;
        let end = replica.tiered_end(LeaderEpoch(request.leader_epoch)).await;
        let end = end.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(RelayTieredEndReply {
            offset: end.offset.get(),
            producer_snapshot: end.producers.snapshot_bytes().into(),
        }))
    }

    async fn use_tiered_follower(
        &self,
        request: Request<RelayTieredFollowerRequest>,
    ) -> Result<Response<RelayTieredFollowerReply>, Status> {
        let request = request.into_inner();
        self.check_hello(request.hello.as_ref())?;
        let replica = self.replica(&request.topic_id, request.partition)?;
        let reply = replica.serve_tiered_leader(request).await;
        reply.map(Response::new).map_err(Status::unavailable)
    }

    async fn write_markers(
        &self,
        request: Request<RelayWriteMarkersRequest>,
    ) -> Result<Response<WriteMarkersStream>, Status> {
        let request = request.into_inner();
        self.check_hello(request.hello.as_ref())?;
        let deadline = after(request.timeout_ms);
        let markers = transactions::write_markers(&self.broker, &request.markers, deadline)?;
        Ok(Response::new(markers))
    }
}

fn refused(rejection: AppendError) -> RelayAppendReply {
    RelayAppendReply {
        error: Some(wire::kafka_error(rejection.error, rejection.message)),
        faults: rejection.faults.into_iter().map(wire::fault_to_wire).collect(),
        ..RelayAppendReply::default()
    }
}
