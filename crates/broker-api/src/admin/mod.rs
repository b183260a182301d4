//! The public administration service (`proto/ottla/v1/admin.proto`), on the client port of every broker.
//!
//! Reads are served from this broker's metadata image. Changes are forwarded to the active controller, and return once
//! this broker has applied the result.

mod acls;
mod convert;
mod describe;
mod features;
mod health;
mod log_directories;
mod mirrors;
mod quorum;
mod quotas;
mod reassignments;
mod users;

use std::{collections::HashSet, sync::Arc, time::Duration};

use metadata::{ClusterImage, ConfigResource};
use protocol::grpc::v1::{
    ClaimTierStoreRequest, ClaimTierStoreResponse, RestoreClusterStateRequest, RestoreClusterStateResponse,
    VerifyTierBackupRequest, VerifyTierBackupResponse,
};
use protocol::{
    BrokerId, ErrorCode, PartitionIndex, TopicId, TopicName, TopicPartition,
    grpc::v1::{
        AbortTransactionRequest, AbortTransactionResponse, AddAclsRequest, AddAclsResponse,
        AddControllerRequest, AddControllerResponse, AddPartitionsRequest, AddPartitionsResponse,
        AdminAlterConfigsRequest, AdminAlterConfigsResponse, AdminAlterReassignmentsRequest,
        AdminAlterReassignmentsResponse, AdminConfigScope, AdminCreateTopicsRequest,
        AdminCreateTopicsResponse, AdminDeleteGroupsRequest, AdminDeleteGroupsResponse,
        AdminDeleteTopicsRequest, AdminDeleteTopicsResponse, AdminDescribeBalanceRequest,
        AdminDescribeBalanceResponse, AdminDescribeQuorumRequest, AdminDescribeQuorumResponse,
        AdminDrainBrokerRequest, AdminDrainBrokerResponse, AdminElectLeadersRequest,
        AdminElectLeadersResponse, AdminElection, AdminListOffsetsRequest, AdminListOffsetsResponse,
        AdminRecoverPartitionsRequest, AdminRecoverPartitionsResponse, AdminUnregisterBrokerRequest,
        AdminUnregisterBrokerResponse, AdminUpdateFeaturesRequest, AdminUpdateFeaturesResponse,
        AdoptTieredObjectsRequest, AdoptTieredObjectsResponse, AlterConfig, AlterConfigsRequest,
        AlterConfigsResource, AlterMirrorLinkRequest, AlterMirrorLinkResponse, AlterQuotasRequest,
        AlterQuotasResponse, CheckDeletedReplicasRequest, CheckDeletedReplicasResponse, ConfigDescription,
        ConfigOp, ConfigResourceType, CreateMirrorLinkRequest, CreateMirrorLinkResponse,
        CreatePartitionsRequest, CreateTopicsRequest, DeleteMirrorLinkRequest, DeleteMirrorLinkResponse,
        DeleteTopicsRequest, DemoteTopicsRequest, DemoteTopicsResponse, DescribeActivityRequest,
        DescribeActivityResponse, DescribeBrokerRequest, DescribeBrokerResponse, DescribeClusterRequest,
        DescribeClusterResponse, DescribeConfigsRequest, DescribeConfigsResponse, DescribeFeaturesRequest,
        DescribeFeaturesResponse, DescribeGroupLagRequest, DescribeGroupLagResponse, DescribeGroupRequest,
        DescribeGroupResponse, DescribeHealthRequest, DescribeHealthResponse, DescribeListenerRequest,
        DescribeListenerResponse, DescribeMirrorLinksRequest, DescribeMirrorLinksResponse,
        DescribeTieringRequest, DescribeTieringResponse, DescribeTopicsRequest, DescribeTopicsResponse,
        DescribeTransactionRequest, DescribeTransactionResponse, DiagnoseBrokerRequest,
        DiagnoseBrokerResponse, DrainBrokerRequest, ElectLeadersRequest, EmptyTopicRequest,
        EmptyTopicResponse, ExplainAccessRequest, ExplainAccessResponse, FindHangingTransactionsRequest,
        FindHangingTransactionsResponse, KafkaError, ListAclsRequest, ListAclsResponse, ListBrokersRequest,
        ListBrokersResponse, ListDeletedTopicsRequest, ListDeletedTopicsResponse, ListGroupsRequest,
        ListGroupsResponse, ListQuotasRequest, ListQuotasResponse, ListReassignmentsRequest,
        ListReassignmentsResponse, ListTierBackupsRequest, ListTierBackupsResponse, ListTopicsRequest,
        ListTopicsResponse, ListTransactionsRequest, ListTransactionsResponse, ListUsersRequest,
        ListUsersResponse, NewPartitions, PartitionRef, PromoteMirrorRequest, PromoteMirrorResponse,
        PurgeDeletedTopicRequest, PurgeDeletedTopicResponse, RecoverPartitionsRequest, RemoveAclsRequest,
        RemoveAclsResponse, RemoveAsideReplicaRequest, RemoveAsideReplicaResponse, RemoveControllerRequest,
        RemoveControllerResponse, RemoveUserRequest, RemoveUserResponse, ResetGroupOffsetsRequest,
        ResetGroupOffsetsResponse, RestoreAccessRulesRequest, RestoreAccessRulesResponse,
        RestoreGroupOffsetsRequest, RestoreGroupOffsetsResponse, RestoreTopicRequest, RestoreTopicResponse,
        ResyncMirrorRequest, ResyncMirrorResponse, SetPasswordRequest, SetPasswordResponse,
        SetTopicsReadOnlyRequest, SetTopicsReadOnlyResponse, ShutdownBrokerRequest, ShutdownBrokerResponse,
        SkipDamagedRecordsRequest, SkipDamagedRecordsResponse, TopicRef, UndeleteTopicRequest,
        UndeleteTopicResponse, UnregisterBrokerRequest, VerifyReplicaRequest, VerifyReplicaResponse,
        admin_server::Admin,
    },
};
use security::acl::Operation;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use broker::clients::caller::Caller;
use broker::context::BrokerContext;
use broker::control_plane::controller_client::ControllerError;
use broker::peers::admin;
use broker::relay::kafka_error;
use broker::service::grpc_status::{denied, status};
use broker::service::{
    CallerScopedBrokerService, DescribeConfigsError, ForwardingPolicy, MetadataFreshnessCheckMethod,
};

/// The timeout for an admin operation that changes metadata, if the caller gives none.
const DEFAULT_TIMEOUT_MS: u32 = 30_000;
/// The maximum timeout that a caller can request.
const LONGEST_TIMEOUT_MS: u32 = 300_000;
/// The time that this broker waits beyond the timeout that it sends to the controller, so that the controller's own
/// timeout error arrives first.
const MARGIN: Duration = Duration::from_millis(500);
/// The timeout for a query to the controller or another broker.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// The gRPC `Admin` service of one client listener.
#[derive(Clone, Debug)]
pub struct AdminService {
    broker: Arc<BrokerContext>,
    listener: Arc<str>,
}

impl AdminService {
    /// Creates the service for the named listener.
    pub fn new(broker: Arc<BrokerContext>, listener: &str) -> Self {
        let listener = Arc::from(listener);
        Self { broker, listener }
    }

    /// Returns the [`CallerScopedBrokerService`] that runs operations with the permissions of the request's sender.
    fn service<T>(&self, request: &Request<T>) -> CallerScopedBrokerService {
        let caller = Caller::over_grpc(request, &self.listener);
        CallerScopedBrokerService::new(Arc::clone(&self.broker), caller).notifying(request)
    }

    /// Whether this request may be forwarded to other brokers. A request that came from another broker is not forwarded
    /// again.
    fn reach<T>(&self, request: &Request<T>) -> ForwardingPolicy {
        if self.is_forwarded(request) {
            ForwardingPolicy::LocalOnly
        } else {
            ForwardingPolicy::Cluster
        }
    }

    /// Whether another broker forwarded the request on behalf of a client.
    fn is_forwarded<T>(&self, request: &Request<T>) -> bool {
        admin::is_forwarded(request, &self.broker.images.current())
    }
}

/// The complete metadata image, not filtered by ACLs, if the caller may describe the cluster.
fn whole(service: &CallerScopedBrokerService) -> Result<Arc<ClusterImage>, Status> {
    let grant = service.authorize_cluster(Operation::Describe).map_err(denied)?;
    Ok(Arc::clone(service.view().whole(grant)))
}

/// Returns the timeout to send to the controller, and the local deadline.
fn timeout(requested: Option<u32>) -> (u32, Instant) {
    let timeout_ms = requested.unwrap_or(DEFAULT_TIMEOUT_MS).min(LONGEST_TIMEOUT_MS);
    (
        timeout_ms,
        Instant::now() + Duration::from_millis(timeout_ms.into()) + MARGIN,
    )
}

fn topic_id(text: &str) -> Result<TopicId, Status> {
    text.parse()
        .map_err(|_| Status::invalid_argument(format!("{text:?} is not a topic id")))
}

fn refused(code: ErrorCode, message: impl Into<String>) -> KafkaError {
    kafka_error(code, message)
}

#[tonic::async_trait]
impl Admin for AdminService {
    async fn describe_health(
        &self,
        request: Request<DescribeHealthRequest>,
    ) -> Result<Response<DescribeHealthResponse>, Status> {
        let service = self.service(&request);
        service.known_view()?;
        health::describe(&service).await.map(Response::new)
    }

    async fn describe_listener(
        &self,
        request: Request<DescribeListenerRequest>,
    ) -> Result<Response<DescribeListenerResponse>, Status> {
        self.service(&request).describe_listener().map(Response::new)
    }

    async fn diagnose_broker(
        &self,
        request: Request<DiagnoseBrokerRequest>,
    ) -> Result<Response<DiagnoseBrokerResponse>, Status> {
        let (service, reach) = (self.service(&request), self.reach(&request));
        let grant = service.authorize_cluster(Operation::Describe).map_err(denied)?;
        let id = BrokerId(request.get_ref().broker_id);
        let mut diagnosis = if log_directories::targets_this_broker(&service, id, reach)? {
            service.diagnose(grant).await?
        } else {
            let mut peer = service.peer(id, QUERY_TIMEOUT).await?;
            peer.diagnose_broker(request.into_inner()).await?.into_inner()
        };
        service.hide_share_windows(&mut diagnosis.stalled_share_windows);
        Ok(Response::new(diagnosis))
    }

    async fn describe_client_metrics(
        &self,
        request: Request<protocol::grpc::v1::DescribeClientMetricsRequest>,
    ) -> Result<Response<protocol::grpc::v1::DescribeClientMetricsResponse>, Status> {
        let (service, reach) = (self.service(&request), self.reach(&request));
        Ok(Response::new(
            service
                .describe_client_metrics(request.into_inner(), reach)
                .await?,
        ))
    }

    async fn describe_cluster(
        &self,
        request: Request<DescribeClusterRequest>,
    ) -> Result<Response<DescribeClusterResponse>, Status> {
        let service = self.service(&request);
        let quorum = service
            .describe_quorum(Instant::now() + QUERY_TIMEOUT)
            .await
            .map_err(|error| status(&error))?;
        let image = whole(&service)?;
        Ok(Response::new(describe::cluster(&image, quorum)))
    }

    async fn admin_create_topics(
        &self,
        request: Request<AdminCreateTopicsRequest>,
    ) -> Result<Response<AdminCreateTopicsResponse>, Status> {
        let service = self.service(&request);
        let request = request.into_inner();
        let (timeout_ms, deadline) = timeout(request.timeout_ms);
        let create = CreateTopicsRequest {
            topics: request.topics.into_iter().map(convert::new_topic).collect(),
            validate_only: request.validate_only,
            timeout_ms,
            auto_create: false,
        };
        let reply = service
            .create_topics(create, deadline)
            .await
            .map_err(|error| status(&error))?;
        let topics = reply.topics.into_iter().map(convert::created_topic).collect();
        Ok(Response::new(AdminCreateTopicsResponse { topics }))
    }

    async fn empty_topic(
        &self,
        request: Request<EmptyTopicRequest>,
    ) -> Result<Response<EmptyTopicResponse>, Status> {
        let (service, reach) = (self.service(&request), self.reach(&request));
        service.known_view()?;
        let emptied = service.empty_topic(request.into_inner().topic, reach).await;
        emptied.map(Response::new).map_err(|code| match code {
            ErrorCode::TopicAuthorizationFailed => denied(code),
            _ => Status::not_found(format!("{code}: the topic does not exist")),
        })
    }

    async fn describe_activity(
        &self,
        request: Request<DescribeActivityRequest>,
    ) -> Result<Response<DescribeActivityResponse>, Status> {
        let (service, reach) = (self.service(&request), self.reach(&request));
        service.known_view()?;
        let activity = service.describe_activity(request.into_inner().topic, reach).await;
        activity.map(Response::new).map_err(denied)
    }

    async fn list_topics(
        &self,
        request: Request<ListTopicsRequest>,
    ) -> Result<Response<ListTopicsResponse>, Status> {
        let service = self.service(&request);
        let reach = self.reach(&request);
        let request = request.into_inner();
        let mut listed = describe::topics(&service.known_view()?, request.include_internal);
        if request.include_figures {
            let figures = service.figures(reach).await;
            describe::add_stats(&mut listed, &figures, reach);
        }
        Ok(Response::new(listed))
    }

    async fn describe_topics(
        &self,
        request: Request<DescribeTopicsRequest>,
    ) -> Result<Response<DescribeTopicsResponse>, Status> {
        let service = self.service(&request);
        service.known_view()?;
        let names = request.into_inner().names;
        let named = names.iter().map(|name| (name.as_str(), 0));
        let unconfirmed = service.confirm_partitions(named.collect()).await;
        let view = service.view();
        let topics = if names.is_empty() {
            view.topics().map(|topic| describe::topic(&view, topic)).collect()
        } else {
            // Deduplicate the names, because a name of a few bytes can produce a megabyte of description.
            let mut seen = HashSet::new();
            names
                .into_iter()
                .filter(|name| seen.insert(name.clone()))
                .map(|name| {
                    let mut topic = describe::named_topic(&view, name);
                    unconfirmed.make_retriable(&topic.name, 0, &mut topic.error);
                    topic
                })
                .collect()
        };
        Ok(Response::new(DescribeTopicsResponse { topics }))
    }

    async fn admin_delete_topics(
        &self,
        request: Request<AdminDeleteTopicsRequest>,
    ) -> Result<Response<AdminDeleteTopicsResponse>, Status> {
        let service = self.service(&request);
        let request = request.into_inner();
        let (timeout_ms, deadline) = timeout(request.timeout_ms);
        let topics = request
            .names
            .into_iter()
            .map(|name| TopicRef {
                name,
                ..TopicRef::default()
            })
            .collect();
        let reply = service
            .delete_topics(DeleteTopicsRequest { topics, timeout_ms }, deadline)
            .await
            .map_err(|error| status(&error))?;
        let topics: Vec<_> = reply.topics.into_iter().map(convert::deleted_topic).collect();
        let ids: HashSet<&String> = topics.iter().map(|topic| &topic.topic_id).collect();
        let deleted = service.deleted_topics();
        let restorable = deleted.topics.into_iter().map(|topic| topic.topic_id);
        Ok(Response::new(AdminDeleteTopicsResponse {
            restorable_topic_ids: restorable.filter(|id| ids.contains(id)).collect(),
            undelete_period_ms: deleted.undelete_period_ms,
            topics,
        }))
    }

    async fn list_deleted_topics(
        &self,
        request: Request<ListDeletedTopicsRequest>,
    ) -> Result<Response<ListDeletedTopicsResponse>, Status> {
        let service = self.service(&request);
        service.known_view()?;
        Ok(Response::new(service.deleted_topics()))
    }

    async fn undelete_topic(
        &self,
        request: Request<UndeleteTopicRequest>,
    ) -> Result<Response<UndeleteTopicResponse>, Status> {
        let (service, id) = (self.service(&request), topic_id(&request.get_ref().topic_id)?);
        let restored = service.undelete_topic(id, request.get_ref()).await;
        let incomplete_partitions = restored.map_err(|error| status(&error))?;
        Ok(Response::new(UndeleteTopicResponse {
            incomplete_partitions,
        }))
    }

    async fn purge_deleted_topic(
        &self,
        request: Request<PurgeDeletedTopicRequest>,
    ) -> Result<Response<PurgeDeletedTopicResponse>, Status> {
        let (service, id) = (self.service(&request), topic_id(&request.get_ref().topic_id)?);
        service
            .purge_deleted_topic(id)
            .await
            .map_err(|error| status(&error))?;
        Ok(Response::new(PurgeDeletedTopicResponse {}))
    }

    async fn check_deleted_replicas(
        &self,
        request: Request<CheckDeletedReplicasRequest>,
    ) -> Result<Response<CheckDeletedReplicasResponse>, Status> {
        let (service, id) = (self.service(&request), topic_id(&request.get_ref().topic_id)?);
        let report = service.check_deleted_replicas(id).await;
        report.map(Response::new).map_err(|error| status(&error))
    }

    async fn verify_replica(
        &self,
        request: Request<VerifyReplicaRequest>,
    ) -> Result<Response<VerifyReplicaResponse>, Status> {
        let (service, forwarding) = (self.service(&request), self.reach(&request));
        let request = request.into_inner();
        let tp = TopicPartition::new(topic_id(&request.topic_id)?, PartitionIndex(request.partition));
        service
            .verify_replica(tp, request, forwarding)
            .await
            .map(Response::new)
    }

    async fn skip_damaged_records(
        &self,
        request: Request<SkipDamagedRecordsRequest>,
    ) -> Result<Response<SkipDamagedRecordsResponse>, Status> {
        let (service, forwarding) = (self.service(&request), self.reach(&request));
        let request = request.into_inner();
        let tp = TopicPartition::new(topic_id(&request.topic_id)?, PartitionIndex(request.partition));
        service
            .skip_damaged_records(tp, request, forwarding)
            .await
            .map(Response::new)
    }

    async fn add_partitions(
        &self,
        request: Request<AddPartitionsRequest>,
    ) -> Result<Response<AddPartitionsResponse>, Status> {
        let service = self.service(&request);
        let request = request.into_inner();
        let (timeout_ms, deadline) = timeout(request.timeout_ms);
        let topics = vec![NewPartitions {
            name: request.topic,
            count: request.total_count,
            assignments: Vec::new(),
        }];
        let create = CreatePartitionsRequest {
            topics,
            validate_only: request.validate_only,
            timeout_ms,
        };
        let reply = service
            .create_partitions(create, deadline)
            .await
            .map_err(|error| status(&error))?;
        let error = reply.topics.into_iter().next().and_then(|topic| topic.error);
        Ok(Response::new(AddPartitionsResponse { error }))
    }

    async fn describe_configs(
        &self,
        request: Request<DescribeConfigsRequest>,
    ) -> Result<Response<DescribeConfigsResponse>, Status> {
        let service = self.service(&request);
        let request = request.into_inner();
        service.known_view()?;
        let (_, _, resource) = match config_resource(request.scope, &request.name) {
            Ok(resource) => resource,
            Err(error) => {
                return Ok(Response::new(DescribeConfigsResponse {
                    error: Some(error),
                    configs: Vec::new(),
                }));
            }
        };
        if let ConfigResource::Topic(topic) = &resource {
            service
                .confirm_partitions(vec![(topic.as_str(), 0)])
                .await
                .check_all()
                .map_err(|timeout| crate::records::status::of(&timeout.into()))?;
        }
        let described = match service.describe_configs(&resource) {
            Ok(described) => described,
            Err(error @ DescribeConfigsError::Refused(code)) => {
                return Ok(Response::new(DescribeConfigsResponse {
                    error: Some(refused(code, error.to_string())),
                    configs: Vec::new(),
                }));
            }
            Err(error @ DescribeConfigsError::NoSuchTopic(_)) => {
                let error = refused(ErrorCode::UnknownTopicOrPartition, error.to_string());
                return Ok(Response::new(DescribeConfigsResponse {
                    error: Some(error),
                    configs: Vec::new(),
                }));
            }
            Err(DescribeConfigsError::OtherBroker { owner, .. }) => {
                return service
                    .peer(owner, QUERY_TIMEOUT)
                    .await?
                    .describe_configs(request)
                    .await;
            }
        };
        let configs = described
            .into_iter()
            .map(|config| ConfigDescription {
                name: config.name.into_owned(),
                value: config.value.unwrap_or_default(),
                source: convert::config_source(config.source).to_owned(),
                read_only: config.read_only,
                documentation: config.doc.to_owned(),
            })
            .collect();
        Ok(Response::new(DescribeConfigsResponse { error: None, configs }))
    }

    async fn admin_alter_configs(
        &self,
        request: Request<AdminAlterConfigsRequest>,
    ) -> Result<Response<AdminAlterConfigsResponse>, Status> {
        let service = self.service(&request);
        let request = request.into_inner();
        let (kind, name, _) = match config_resource(request.scope, &request.name) {
            Ok(resource) => resource,
            Err(error) => return Ok(Response::new(AdminAlterConfigsResponse { error: Some(error) })),
        };
        let set = request.set.into_iter().map(|(key, value)| AlterConfig {
            key,
            op: ConfigOp::Set as i32,
            value: Some(value),
        });
        let delete = request.delete.into_iter().map(|key| AlterConfig {
            key,
            op: ConfigOp::Delete as i32,
            value: None,
        });
        let resource = AlterConfigsResource {
            resource_type: kind as i32,
            resource_name: name,
            configs: set.chain(delete).collect(),
        };
        let alter = AlterConfigsRequest {
            resources: vec![resource],
            validate_only: request.validate_only,
            replace_all: false,
        };
        let (_, deadline) = timeout(None);
        let reply = service
            .alter_configs(alter, deadline)
            .await
            .map_err(|error| status(&error))?;
        let error = reply
            .resources
            .into_iter()
            .next()
            .and_then(|resource| resource.error);
        Ok(Response::new(AdminAlterConfigsResponse { error }))
    }

    async fn admin_elect_leaders(
        &self,
        request: Request<AdminElectLeadersRequest>,
    ) -> Result<Response<AdminElectLeadersResponse>, Status> {
        let service = self.service(&request);
        let request = request.into_inner();
        service.known_view()?;
        let partitions: Vec<i32> = if request.topic.is_empty() {
            Vec::new()
        } else if request.partitions.is_empty() {
            service
                .confirm_partitions(vec![(&request.topic, 0)])
                .await
                .check_all()
                .map_err(|timeout| crate::records::status::of(&timeout.into()))?;
            let view = service.view();
            let topic = view.topic_named(&request.topic, Operation::Describe);
            let topic = topic.map_err(|error| match error {
                ErrorCode::TopicAuthorizationFailed => denied(error),
                _ => Status::not_found(format!("topic {} does not exist", request.topic)),
            })?;
            topic.partitions.keys().map(|partition| partition.get()).collect()
        } else {
            request.partitions
        };
        let partitions = partitions
            .into_iter()
            .map(|partition| PartitionRef {
                name: request.topic.clone(),
                partition,
                ..PartitionRef::default()
            })
            .collect();
        let (_, deadline) = timeout(None);
        let elect = ElectLeadersRequest {
            unclean: request.unclean,
            partitions,
        };
        let reply = service
            .elect_leaders(elect, deadline)
            .await
            .map_err(|error| status(&error))?;
        let elections = reply.partitions.into_iter().map(|result| {
            let partition = result.partition.unwrap_or_default();
            AdminElection {
                topic: partition.name,
                partition: partition.partition,
                error: result.error,
            }
        });
        Ok(Response::new(AdminElectLeadersResponse {
            elections: elections.collect(),
        }))
    }

    async fn admin_recover_partitions(
        &self,
        request: Request<AdminRecoverPartitionsRequest>,
    ) -> Result<Response<AdminRecoverPartitionsResponse>, Status> {
        let service = self.service(&request);
        let AdminRecoverPartitionsRequest { partitions } = request.into_inner();
        let (_, deadline) = timeout(None);
        let reply = service
            .recover_partitions(RecoverPartitionsRequest { partitions }, deadline)
            .await
            .map_err(|error| status(&error))?;
        Ok(Response::new(AdminRecoverPartitionsResponse {
            results: reply.results,
        }))
    }

    async fn admin_alter_reassignments(
        &self,
        request: Request<AdminAlterReassignmentsRequest>,
    ) -> Result<Response<AdminAlterReassignmentsResponse>, Status> {
        let service = self.service(&request);
        let request = request.into_inner();
        reassignments::check(&request)?;
        let (_, deadline) = timeout(None);
        let reply = service
            .alter_reassignments(reassignments::to_controller(request), deadline)
            .await
            .map_err(|error| status(&error))?;
        Ok(Response::new(AdminAlterReassignmentsResponse {
            results: reply.results,
        }))
    }

    async fn list_reassignments(
        &self,
        request: Request<ListReassignmentsRequest>,
    ) -> Result<Response<ListReassignmentsResponse>, Status> {
        let service = self.service(&request);
        service.known_view()?;
        let image = whole(&service)?;
        let listed = reassignments::list(&service, &image, request.into_inner()).await;
        Ok(Response::new(listed))
    }

    async fn admin_drain_broker(
        &self,
        request: Request<AdminDrainBrokerRequest>,
    ) -> Result<Response<AdminDrainBrokerResponse>, Status> {
        let service = self.service(&request);
        let AdminDrainBrokerRequest { broker_id, resume } = request.into_inner();
        let (_, deadline) = timeout(None);
        let drain = DrainBrokerRequest { broker_id, resume };
        let error = match service.drain_broker(drain, deadline).await {
            Ok(_) => None,
            Err(ControllerError::Rejected { code, message }) => Some(refused(code, message)),
            Err(error) => return Err(status(&error)),
        };
        Ok(Response::new(AdminDrainBrokerResponse { error }))
    }

    async fn admin_describe_balance(
        &self,
        request: Request<AdminDescribeBalanceRequest>,
    ) -> Result<Response<AdminDescribeBalanceResponse>, Status> {
        let service = self.service(&request);
        let deadline = Instant::now() + QUERY_TIMEOUT;
        let reply = service
            .describe_balance(deadline)
            .await
            .map_err(|error| status(&error))?;
        Ok(Response::new(AdminDescribeBalanceResponse {
            balance: reply.balance,
        }))
    }

    async fn list_brokers(
        &self,
        request: Request<ListBrokersRequest>,
    ) -> Result<Response<ListBrokersResponse>, Status> {
        let service = self.service(&request);
        service.known_view()?;
        let brokers = describe::brokers(&*whole(&service)?);
        Ok(Response::new(ListBrokersResponse { brokers }))
    }

    async fn shutdown_broker(
        &self,
        request: Request<ShutdownBrokerRequest>,
    ) -> Result<Response<ShutdownBrokerResponse>, Status> {
        let service = self.service(&request);
        let id = BrokerId(request.into_inner().broker_id);
        service.shut_down_broker(id).await?;
        Ok(Response::new(ShutdownBrokerResponse {}))
    }

    async fn admin_unregister_broker(
        &self,
        request: Request<AdminUnregisterBrokerRequest>,
    ) -> Result<Response<AdminUnregisterBrokerResponse>, Status> {
        let service = self.service(&request);
        let unregister = UnregisterBrokerRequest {
            broker_id: request.into_inner().broker_id,
        };
        let (_, deadline) = timeout(None);
        let error = match service.unregister_broker(unregister, deadline).await {
            Ok(_) => None,
            Err(ControllerError::Rejected { code, message }) => Some(refused(code, message)),
            Err(error) => return Err(status(&error)),
        };
        Ok(Response::new(AdminUnregisterBrokerResponse { error }))
    }

    async fn describe_broker(
        &self,
        request: Request<DescribeBrokerRequest>,
    ) -> Result<Response<DescribeBrokerResponse>, Status> {
        let service = self.service(&request);
        let reach = self.reach(&request);
        let described = log_directories::describe_broker(&service, request.into_inner(), reach).await?;
        Ok(Response::new(described))
    }

    async fn remove_aside_replica(
        &self,
        request: Request<RemoveAsideReplicaRequest>,
    ) -> Result<Response<RemoveAsideReplicaResponse>, Status> {
        let service = self.service(&request);
        let reach = self.reach(&request);
        let removed = log_directories::remove_stray(&service, request.into_inner(), reach).await?;
        Ok(Response::new(removed))
    }

    async fn describe_features(
        &self,
        request: Request<DescribeFeaturesRequest>,
    ) -> Result<Response<DescribeFeaturesResponse>, Status> {
        let service = self.service(&request);
        service.known_view()?;
        Ok(Response::new(features::describe(&*whole(&service)?)))
    }

    async fn admin_describe_quorum(
        &self,
        request: Request<AdminDescribeQuorumRequest>,
    ) -> Result<Response<AdminDescribeQuorumResponse>, Status> {
        let quorum = self
            .service(&request)
            .describe_quorum(Instant::now() + QUERY_TIMEOUT)
            .await
            .map_err(|error| status(&error))?;
        Ok(Response::new(quorum::describe(&quorum)))
    }

    async fn add_controller(
        &self,
        request: Request<AddControllerRequest>,
    ) -> Result<Response<AddControllerResponse>, Status> {
        let service = self.service(&request);
        let added = quorum::add(&service, request.into_inner()).await;
        Ok(Response::new(added?))
    }

    async fn remove_controller(
        &self,
        request: Request<RemoveControllerRequest>,
    ) -> Result<Response<RemoveControllerResponse>, Status> {
        let service = self.service(&request);
        let removed = quorum::remove(&service, &request.into_inner()).await;
        Ok(Response::new(removed?))
    }

    async fn admin_update_features(
        &self,
        request: Request<AdminUpdateFeaturesRequest>,
    ) -> Result<Response<AdminUpdateFeaturesResponse>, Status> {
        let service = self.service(&request);
        features::update(&service, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn create_mirror_link(
        &self,
        request: Request<CreateMirrorLinkRequest>,
    ) -> Result<Response<CreateMirrorLinkResponse>, Status> {
        let service = self.service(&request);
        mirrors::create(&service, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn describe_tiering(
        &self,
        request: Request<DescribeTieringRequest>,
    ) -> Result<Response<DescribeTieringResponse>, Status> {
        let (service, reach) = (self.service(&request), self.reach(&request));
        let grant = service.authorize_cluster(Operation::Describe).map_err(denied)?;
        service.known_view()?;
        Ok(Response::new(
            service.describe_tiering(grant, request.into_inner(), reach).await,
        ))
    }

    async fn list_tier_backups(
        &self,
        request: Request<ListTierBackupsRequest>,
    ) -> Result<Response<ListTierBackupsResponse>, Status> {
        let backups = self.service(&request).list_tier_backups().await?;
        Ok(Response::new(ListTierBackupsResponse { backups }))
    }

    async fn restore_topic(
        &self,
        request: Request<RestoreTopicRequest>,
    ) -> Result<Response<RestoreTopicResponse>, Status> {
        Ok(Response::new(
            self.service(&request).restore_topic(request.get_ref()).await?,
        ))
    }

    async fn restore_access_rules(
        &self,
        request: Request<RestoreAccessRulesRequest>,
    ) -> Result<Response<RestoreAccessRulesResponse>, Status> {
        Ok(Response::new(
            self.service(&request)
                .restore_access_rules(request.get_ref())
                .await?,
        ))
    }

    async fn restore_group_offsets(
        &self,
        request: Request<RestoreGroupOffsetsRequest>,
    ) -> Result<Response<RestoreGroupOffsetsResponse>, Status> {
        Ok(Response::new(
            self.service(&request)
                .restore_group_offsets(request.get_ref())
                .await?,
        ))
    }

    async fn restore_cluster_state(
        &self,
        request: Request<RestoreClusterStateRequest>,
    ) -> Result<Response<RestoreClusterStateResponse>, Status> {
        Ok(Response::new(
            self.service(&request)
                .restore_cluster_state(request.get_ref())
                .await?,
        ))
    }

    async fn verify_tier_backup(
        &self,
        request: Request<VerifyTierBackupRequest>,
    ) -> Result<Response<VerifyTierBackupResponse>, Status> {
        Ok(Response::new(
            self.service(&request)
                .verify_tier_backup(request.get_ref())
                .await?,
        ))
    }

    async fn claim_tier_store(
        &self,
        request: Request<ClaimTierStoreRequest>,
    ) -> Result<Response<ClaimTierStoreResponse>, Status> {
        self.service(&request)
            .claim_tier_store(request.get_ref().mode())
            .await?;
        Ok(Response::new(ClaimTierStoreResponse {}))
    }

    async fn adopt_tiered_objects(
        &self,
        request: Request<AdoptTieredObjectsRequest>,
    ) -> Result<Response<AdoptTieredObjectsResponse>, Status> {
        let wanted = request.get_ref();
        let stopped_restores = self
            .service(&request)
            .adopt_tiered_objects(&wanted.topic, wanted.abandon_other_restores)
            .await?;
        Ok(Response::new(AdoptTieredObjectsResponse { stopped_restores }))
    }

    async fn describe_mirror_links(
        &self,
        request: Request<DescribeMirrorLinksRequest>,
    ) -> Result<Response<DescribeMirrorLinksResponse>, Status> {
        let service = self.service(&request);
        mirrors::describe(&service, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn alter_mirror_link(
        &self,
        request: Request<AlterMirrorLinkRequest>,
    ) -> Result<Response<AlterMirrorLinkResponse>, Status> {
        let service = self.service(&request);
        mirrors::alter(&service, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn delete_mirror_link(
        &self,
        request: Request<DeleteMirrorLinkRequest>,
    ) -> Result<Response<DeleteMirrorLinkResponse>, Status> {
        let service = self.service(&request);
        mirrors::delete(&service, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn resync_mirror(
        &self,
        request: Request<ResyncMirrorRequest>,
    ) -> Result<Response<ResyncMirrorResponse>, Status> {
        let service = self.service(&request);
        mirrors::resync(&service, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn promote_mirror(
        &self,
        request: Request<PromoteMirrorRequest>,
    ) -> Result<Response<PromoteMirrorResponse>, Status> {
        let service = self.service(&request);
        mirrors::promote(&service, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn demote_topics(
        &self,
        request: Request<DemoteTopicsRequest>,
    ) -> Result<Response<DemoteTopicsResponse>, Status> {
        let service = self.service(&request);
        mirrors::demote(&service, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn set_topics_read_only(
        &self,
        request: Request<SetTopicsReadOnlyRequest>,
    ) -> Result<Response<SetTopicsReadOnlyResponse>, Status> {
        let service = self.service(&request);
        mirrors::set_read_only(&service, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn list_groups(
        &self,
        request: Request<ListGroupsRequest>,
    ) -> Result<Response<ListGroupsResponse>, Status> {
        let service = self.service(&request);
        service.known_view()?;
        let reach = self.reach(&request);
        let groups = service.list_groups(request.into_inner(), reach).await?;
        Ok(Response::new(groups))
    }

    async fn describe_group(
        &self,
        request: Request<DescribeGroupRequest>,
    ) -> Result<Response<DescribeGroupResponse>, Status> {
        let service = self.service(&request);
        service.known_view()?;
        let reach = self.reach(&request);
        let group = service.describe_group(request.into_inner(), reach).await;
        Ok(Response::new(group))
    }

    async fn describe_group_lag(
        &self,
        request: Request<DescribeGroupLagRequest>,
    ) -> Result<Response<DescribeGroupLagResponse>, Status> {
        let service = self.service(&request);
        service.known_view()?;
        let reach = self.reach(&request);
        let lag = service.describe_group_lag(request.into_inner(), reach).await;
        Ok(Response::new(lag))
    }

    async fn admin_delete_groups(
        &self,
        request: Request<AdminDeleteGroupsRequest>,
    ) -> Result<Response<AdminDeleteGroupsResponse>, Status> {
        let service = self.service(&request);
        service.known_view()?;
        let reach = self.reach(&request);
        let deleted = service.delete_groups(request.into_inner(), reach).await;
        Ok(Response::new(deleted))
    }

    async fn reset_group_offsets(
        &self,
        request: Request<ResetGroupOffsetsRequest>,
    ) -> Result<Response<ResetGroupOffsetsResponse>, Status> {
        let service = self.service(&request);
        service.known_view()?;
        let reach = self.reach(&request);
        let reset = service.reset_group_offsets(request.into_inner(), reach).await;
        Ok(Response::new(reset))
    }

    async fn admin_list_offsets(
        &self,
        request: Request<AdminListOffsetsRequest>,
    ) -> Result<Response<AdminListOffsetsResponse>, Status> {
        let service = self.service(&request);
        service.known_view()?;
        let reach = self.reach(&request);
        let queries = request.into_inner().queries;
        // A forwarding broker has already confirmed the partition, and retries if this broker does not know it yet.
        let named = queries.iter().filter(|_| reach == ForwardingPolicy::Cluster);
        let named = named.map(|query| (query.topic.as_str(), query.partition));
        let unconfirmed = service.confirm_partitions(named.collect()).await;
        let mut answers = service.find_offsets(queries, reach).await;
        for response in &mut answers {
            unconfirmed.make_retriable(&response.topic, response.partition, &mut response.error);
        }
        Ok(Response::new(AdminListOffsetsResponse { answers }))
    }

    async fn list_transactions(
        &self,
        request: Request<ListTransactionsRequest>,
    ) -> Result<Response<ListTransactionsResponse>, Status> {
        let service = self.service(&request);
        service.known_view()?;
        let reach = self.reach(&request);
        let confirmation = MetadataFreshnessCheckMethod::of_request(reach, request.metadata());
        let listed = service
            .list_every_transaction(request.into_inner(), reach, confirmation)
            .await?;
        Ok(Response::new(listed))
    }

    async fn describe_transaction(
        &self,
        request: Request<DescribeTransactionRequest>,
    ) -> Result<Response<DescribeTransactionResponse>, Status> {
        let service = self.service(&request);
        service.known_view()?;
        let reach = self.reach(&request);
        let id = request.into_inner().transactional_id;
        Ok(Response::new(service.find_transaction(&id, reach).await))
    }

    async fn find_hanging_transactions(
        &self,
        request: Request<FindHangingTransactionsRequest>,
    ) -> Result<Response<FindHangingTransactionsResponse>, Status> {
        let service = self.service(&request);
        service.known_view()?;
        let reach = self.reach(&request);
        let found = service
            .find_hanging_transactions(request.into_inner(), reach)
            .await?;
        Ok(Response::new(found))
    }

    async fn abort_transaction(
        &self,
        request: Request<AbortTransactionRequest>,
    ) -> Result<Response<AbortTransactionResponse>, Status> {
        let service = self.service(&request);
        service.known_view()?;
        let reach = self.reach(&request);
        let aborted = service.abort_transaction(request.into_inner(), reach).await;
        Ok(Response::new(aborted))
    }

    async fn list_acls(
        &self,
        request: Request<ListAclsRequest>,
    ) -> Result<Response<ListAclsResponse>, Status> {
        let service = self.service(&request);
        service.known_view()?;
        acls::list(&service, request.into_inner()).map(Response::new)
    }

    async fn add_acls(&self, request: Request<AddAclsRequest>) -> Result<Response<AddAclsResponse>, Status> {
        let service = self.service(&request);
        acls::add(&service, request.into_inner()).await.map(Response::new)
    }

    async fn remove_acls(
        &self,
        request: Request<RemoveAclsRequest>,
    ) -> Result<Response<RemoveAclsResponse>, Status> {
        let service = self.service(&request);
        acls::remove(&service, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn explain_access(
        &self,
        request: Request<ExplainAccessRequest>,
    ) -> Result<Response<ExplainAccessResponse>, Status> {
        let service = self.service(&request);
        service.known_view()?;
        acls::explain(&service, &request.into_inner()).map(Response::new)
    }

    async fn list_users(
        &self,
        request: Request<ListUsersRequest>,
    ) -> Result<Response<ListUsersResponse>, Status> {
        let service = self.service(&request);
        service.known_view()?;
        users::list(&service).map(Response::new)
    }

    async fn set_password(
        &self,
        request: Request<SetPasswordRequest>,
    ) -> Result<Response<SetPasswordResponse>, Status> {
        let service = self.service(&request);
        users::set_password(&service, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn remove_user(
        &self,
        request: Request<RemoveUserRequest>,
    ) -> Result<Response<RemoveUserResponse>, Status> {
        let service = self.service(&request);
        users::remove(&service, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn list_quotas(
        &self,
        request: Request<ListQuotasRequest>,
    ) -> Result<Response<ListQuotasResponse>, Status> {
        let service = self.service(&request);
        service.known_view()?;
        quotas::list(&service, request.into_inner()).map(Response::new)
    }

    async fn alter_quotas(
        &self,
        request: Request<AlterQuotasRequest>,
    ) -> Result<Response<AlterQuotasResponse>, Status> {
        let service = self.service(&request);
        quotas::alter(&service, request.into_inner())
            .await
            .map(Response::new)
    }
}

/// Parses a resource type (`scope`) and a name into a configuration resource. An error is meant for the response body,
/// not for a gRPC status.
fn config_resource(
    scope: i32,
    name: &str,
) -> Result<(ConfigResourceType, String, ConfigResource), KafkaError> {
    let invalid = |message: String| refused(ErrorCode::InvalidRequest, message);
    match AdminConfigScope::try_from(scope) {
        Ok(AdminConfigScope::Topic) => TopicName::new(name)
            .map(|topic| {
                (
                    ConfigResourceType::Topic,
                    name.to_owned(),
                    ConfigResource::Topic(topic),
                )
            })
            .map_err(|error| refused(ErrorCode::InvalidTopicException, error.to_string())),
        Ok(AdminConfigScope::Broker) => name
            .parse()
            .map(|id| {
                (
                    ConfigResourceType::Broker,
                    name.to_owned(),
                    ConfigResource::Broker(BrokerId(id)),
                )
            })
            .map_err(|_| invalid(format!("{name:?} is not a broker id"))),
        Ok(AdminConfigScope::Cluster) if name.is_empty() => Ok((
            ConfigResourceType::Broker,
            String::new(),
            ConfigResource::ClusterDefault,
        )),
        Ok(AdminConfigScope::Cluster) => Err(invalid(format!(
            "the cluster-wide default takes no resource name, but {name:?} was given"
        ))),
        Ok(AdminConfigScope::Group) if name.is_empty() => Err(invalid("the group id is empty".to_owned())),
        Ok(AdminConfigScope::Group) => Ok((
            ConfigResourceType::Group,
            name.to_owned(),
            ConfigResource::Group(name.to_owned()),
        )),
        Ok(AdminConfigScope::Unspecified) | Err(_) => Err(invalid(format!(
            "configuration scope {scope} is unknown: 1 topic, 2 broker, 3 cluster, 4 group"
        ))),
    }
}
