//! Routes each call of the `Admin` service to the module of its subject.

mod access;
mod brokers;
mod cluster;
mod configs;
mod connect;
mod groups;
mod mirroring;
mod partitions;
mod policies;
mod review;
mod tables;
mod tiering;
mod topics;
mod transactions;

use std::ops::Deref;

use protocol::grpc::Call;
use protocol::grpc::v1::{self, admin_server::Admin};
use tonic::metadata::MetadataMap;
use tonic::{Request, Response};

use super::AdminService;
use crate::audit::{AuditRule, NO_EVENT, event};
use broker::service::{CallerScopedBrokerService, ForwardingPolicy, MissingPermission};

/// What a method's function gets beside the request. A function that needs only the service can take that instead.
struct AdminCall<'a> {
    admin: &'a AdminService,
    /// Runs operations with the permissions of the request's sender.
    service: CallerScopedBrokerService,
    forwarding: ForwardingPolicy,
    metadata: MetadataMap,
}

impl Deref for AdminCall<'_> {
    type Target = CallerScopedBrokerService;

    fn deref(&self) -> &Self::Target {
        &self.service
    }
}

/// Implements each method with the function of the same name, because one `impl` block cannot span several files. A route
/// ends with its [`AuditRule`], so no method can be added without deciding whether it is audited.
///
/// It boxes the futures as [`protocol::grpc::implement_service`] does, to save compile time.
macro_rules! route {
    ($($module:ident::$name:ident($request:ident) $(.$wait:tt)? -> $response:ident, $rule:expr;)*) => {
        /// The audit rule of each method, by the name of its request.
        pub(crate) const AUDIT_RULES: &[(&str, AuditRule)] = {
            use broker::audit::AuditedOperation::*;
            &[$((stringify!($request), $rule)),*]
        };

        impl Admin for AdminService {
            $(fn $name<'admin, 'call>(&'admin self, request: Request<v1::$request>) -> Call<'call, v1::$response>
            where
                'admin: 'call,
                Self: 'call,
            {
                fn call(admin: &AdminService, mut request: Request<v1::$request>) -> Call<'_, v1::$response> {
                    Box::pin(async move {
                        let missing = MissingPermission::of(&mut request);
                        let method = stringify!($request).trim_end_matches("Request");
                        let audit = admin.auditor().begin(method, &mut request);
                        let (service, forwarding) = (admin.service(&request), AdminService::forwarding(&request));
                        let (metadata, _extensions, request) = request.into_parts();
                        let call = AdminCall { admin, service, forwarding, metadata };
                        let result = $module::$name(&call, request)$(.$wait)?.map(Response::new);
                        audit.finish(&result);
                        result.map_err(|status| missing.explain_status(status))
                    })
                }
                call(self, request)
            })*
        }
    };
}

route! {
    access::list_acls(ListAclsRequest) -> ListAclsResponse, NO_EVENT;
    access::add_acls(AddAclsRequest).await -> AddAclsResponse,
        event(CreateAcls);
    access::remove_acls(RemoveAclsRequest).await -> RemoveAclsResponse,
        event(DeleteAcls).with_response();
    access::explain_access(ExplainAccessRequest) -> ExplainAccessResponse, NO_EVENT;
    access::describe_permissions(DescribePermissionsRequest) -> DescribePermissionsResponse, NO_EVENT;
    access::list_users(ListUsersRequest) -> ListUsersResponse, NO_EVENT;
    access::set_password(SetPasswordRequest).await -> SetPasswordResponse,
        event(AlterScramCredentials);
    access::remove_user(RemoveUserRequest).await -> RemoveUserResponse,
        event(RemoveUser);
    access::list_quotas(ListQuotasRequest) -> ListQuotasResponse, NO_EVENT;
    access::alter_quotas(AlterQuotasRequest).await -> AlterQuotasResponse,
        event(AlterClientQuotas);

    brokers::describe_listener(DescribeListenerRequest) -> DescribeListenerResponse, NO_EVENT;
    brokers::diagnose_broker(DiagnoseBrokerRequest).await -> DiagnoseBrokerResponse, NO_EVENT;
    brokers::admin_drain_broker(AdminDrainBrokerRequest).await -> AdminDrainBrokerResponse,
        event(DrainBroker);
    brokers::list_brokers(ListBrokersRequest) -> ListBrokersResponse, NO_EVENT;
    brokers::check_restart(CheckRestartRequest).await -> CheckRestartResponse, NO_EVENT;
    brokers::shutdown_broker(ShutdownBrokerRequest).await -> ShutdownBrokerResponse,
        event(ShutDownBroker);
    brokers::admin_unregister_broker(AdminUnregisterBrokerRequest).await -> AdminUnregisterBrokerResponse,
        event(UnregisterBroker);
    brokers::describe_broker(DescribeBrokerRequest).await -> DescribeBrokerResponse, NO_EVENT;
    brokers::remove_aside_replica(RemoveAsideReplicaRequest).await -> RemoveAsideReplicaResponse,
        event(RemoveStrayReplica);

    cluster::describe_health(DescribeHealthRequest).await -> DescribeHealthResponse, NO_EVENT;
    cluster::describe_client_metrics(DescribeClientMetricsRequest).await -> DescribeClientMetricsResponse, NO_EVENT;
    cluster::disconnect_clients(DisconnectClientsRequest).await -> DisconnectClientsResponse,
        event(DisconnectClients);
    cluster::list_clients(ListClientsRequest).await -> ListClientsResponse, NO_EVENT;
    cluster::list_moving_clients(ListMovingClientsRequest) -> ListMovingClientsResponse, NO_EVENT;
    cluster::describe_cluster(DescribeClusterRequest).await -> DescribeClusterResponse, NO_EVENT;
    cluster::describe_features(DescribeFeaturesRequest) -> DescribeFeaturesResponse, NO_EVENT;
    cluster::admin_describe_quorum(AdminDescribeQuorumRequest).await -> AdminDescribeQuorumResponse, NO_EVENT;
    cluster::add_controller(AddControllerRequest).await -> AddControllerResponse,
        event(AddController);
    cluster::remove_controller(RemoveControllerRequest).await -> RemoveControllerResponse,
        event(RemoveController);
    cluster::admin_update_features(AdminUpdateFeaturesRequest).await -> AdminUpdateFeaturesResponse,
        event(UpdateFeatures);

    configs::describe_configs(DescribeConfigsRequest).await -> DescribeConfigsResponse, NO_EVENT;
    configs::describe_cluster_defaults(DescribeClusterDefaultsRequest) -> DescribeConfigsResponse, NO_EVENT;
    review::review_change(ReviewChangeRequest) -> ReviewChangeResponse, NO_EVENT;
    configs::list_configured_groups(ListConfiguredGroupsRequest) -> ListConfiguredGroupsResponse, NO_EVENT;
    configs::admin_alter_configs(AdminAlterConfigsRequest).await -> AdminAlterConfigsResponse,
        event(AlterConfigs);

    connect::list_connect_clusters(ListConnectClustersRequest) -> ListConnectClustersResponse, NO_EVENT;
    connect::list_connectors(ListConnectorsRequest).await -> ListConnectorsResponse, NO_EVENT;
    connect::describe_connector(DescribeConnectorRequest).await -> DescribeConnectorResponse, NO_EVENT;
    connect::alter_connector(AlterConnectorRequest).await -> AlterConnectorResponse,
        event(AlterConnector);

    groups::list_groups(ListGroupsRequest).await -> ListGroupsResponse, NO_EVENT;
    groups::describe_group(DescribeGroupRequest).await -> DescribeGroupResponse, NO_EVENT;
    groups::describe_group_lag(DescribeGroupLagRequest).await -> DescribeGroupLagResponse, NO_EVENT;
    groups::describe_many_groups(DescribeManyGroupsRequest).await -> DescribeManyGroupsResponse, NO_EVENT;
    groups::list_group_lag(ListGroupLagRequest).await -> ListGroupLagResponse, NO_EVENT;
    groups::admin_delete_groups(AdminDeleteGroupsRequest).await -> AdminDeleteGroupsResponse,
        event(DeleteGroup);
    groups::pause_group(PauseGroupRequest).await -> PauseGroupResponse,
        event(PauseGroup).or_if("resume", true, ResumeGroup);
    groups::reset_group_offsets(ResetGroupOffsetsRequest).await -> ResetGroupOffsetsResponse,
        event(ResetOffsets).with_response();
    groups::delete_group_offsets(DeleteGroupOffsetsRequest).await -> DeleteGroupOffsetsResponse,
        event(DeleteOffsetsInTopic);
    groups::skip_record(SkipRecordRequest).await -> SkipRecordResponse,
        event(SkipRecord).with_response();
    groups::redrive_given_up(RedriveGivenUpRequest).await -> RedriveGivenUpResponse,
        event(RedriveGivenUpRecords).with_response();
    groups::admin_list_offsets(AdminListOffsetsRequest).await -> AdminListOffsetsResponse, NO_EVENT;

    mirroring::create_mirror_link(CreateMirrorLinkRequest).await -> CreateMirrorLinkResponse,
        event(CreateMirrorLink);
    mirroring::describe_mirror_links(DescribeMirrorLinksRequest).await -> DescribeMirrorLinksResponse, NO_EVENT;
    mirroring::alter_mirror_link(AlterMirrorLinkRequest).await -> AlterMirrorLinkResponse,
        event(AlterMirrorLink);
    mirroring::delete_mirror_link(DeleteMirrorLinkRequest).await -> DeleteMirrorLinkResponse,
        event(DeleteMirrorLink).with_response();
    mirroring::resync_mirror(ResyncMirrorRequest).await -> ResyncMirrorResponse,
        event(ResyncMirrorLink).with_response();
    mirroring::promote_mirror(PromoteMirrorRequest).await -> PromoteMirrorResponse,
        event(PromoteMirrorLink).with_response().or_if("failover", true, FailOverMirrorLink);
    mirroring::demote_topics(DemoteTopicsRequest).await -> DemoteTopicsResponse,
        event(DemoteTopics);
    mirroring::set_topics_read_only(SetTopicsReadOnlyRequest).await -> SetTopicsReadOnlyResponse,
        event(MakeTopicsReadOnly).or_if("read_only", false, MakeTopicsWritable);

    partitions::verify_replica(VerifyReplicaRequest).await -> VerifyReplicaResponse, NO_EVENT;
    partitions::skip_damaged_records(SkipDamagedRecordsRequest).await -> SkipDamagedRecordsResponse,
        event(SkipDamagedRecords);
    partitions::admin_elect_leaders(AdminElectLeadersRequest).await -> AdminElectLeadersResponse,
        event(ElectLeaders);
    partitions::admin_recover_partitions(AdminRecoverPartitionsRequest).await -> AdminRecoverPartitionsResponse,
        event(RecoverPartitions);
    partitions::admin_alter_reassignments(AdminAlterReassignmentsRequest).await -> AdminAlterReassignmentsResponse,
        event(ReassignPartitions);
    partitions::list_reassignments(ListReassignmentsRequest).await -> ListReassignmentsResponse, NO_EVENT;
    partitions::admin_describe_balance(AdminDescribeBalanceRequest).await -> AdminDescribeBalanceResponse, NO_EVENT;

    policies::list_topic_policies(ListTopicPoliciesRequest).await -> ListTopicPoliciesResponse, NO_EVENT;
    policies::check_topic_policies(CheckTopicPoliciesRequest).await -> CheckTopicPoliciesResponse, NO_EVENT;

    tables::describe_tables(DescribeTablesRequest).await -> DescribeTablesResponse, NO_EVENT;
    tables::delete_table(DeleteTableRequest).await -> DeleteTableResponse,
        event(DeleteTable).or_if("only_lost_files", true, DeleteLostTableFiles);
    tables::count_table_loss(CountTableLossRequest).await -> CountTableLossResponse, NO_EVENT;
    tables::erase_table_rows(EraseTableRowsRequest).await -> EraseTableRowsResponse,
        event(EraseTableRows);

    tiering::describe_tiering(DescribeTieringRequest).await -> DescribeTieringResponse, NO_EVENT;
    tiering::list_tier_backups(ListTierBackupsRequest).await -> ListTierBackupsResponse, NO_EVENT;
    tiering::restore_topic(RestoreTopicRequest).await -> RestoreTopicResponse,
        event(RestoreTopic);
    tiering::restore_access_rules(RestoreAccessRulesRequest).await -> RestoreAccessRulesResponse,
        event(RestoreAccessRules);
    tiering::restore_group_offsets(RestoreGroupOffsetsRequest).await -> RestoreGroupOffsetsResponse,
        event(RestoreGroupOffsets);
    tiering::restore_cluster_state(RestoreClusterStateRequest).await -> RestoreClusterStateResponse,
        event(RestoreClusterState);
    tiering::verify_tier_backup(VerifyTierBackupRequest).await -> VerifyTierBackupResponse, NO_EVENT;
    tiering::upload_tier_backup(UploadTierBackupRequest).await -> UploadTierBackupResponse,
        event(UploadBackup).unless_present("pending");
    tiering::claim_tier_store(ClaimTierStoreRequest).await -> ClaimTierStoreResponse,
        event(ClaimObjectStore);
    tiering::adopt_tiered_objects(AdoptTieredObjectsRequest).await -> AdoptTieredObjectsResponse,
        event(AdoptTieredObjects);

    topics::admin_create_topics(AdminCreateTopicsRequest).await -> AdminCreateTopicsResponse,
        event(CreateTopics);
    topics::empty_topic(EmptyTopicRequest).await -> EmptyTopicResponse,
        event(EmptyTopic);
    topics::describe_activity(DescribeActivityRequest).await -> DescribeActivityResponse, NO_EVENT;
    topics::list_topics(ListTopicsRequest).await -> ListTopicsResponse, NO_EVENT;
    topics::describe_topics(DescribeTopicsRequest).await -> DescribeTopicsResponse, NO_EVENT;
    topics::admin_delete_topics(AdminDeleteTopicsRequest).await -> AdminDeleteTopicsResponse,
        event(DeleteTopics);
    topics::list_deleted_topics(ListDeletedTopicsRequest) -> ListDeletedTopicsResponse, NO_EVENT;
    topics::undelete_topic(UndeleteTopicRequest).await -> UndeleteTopicResponse,
        event(UndeleteTopic);
    topics::purge_deleted_topic(PurgeDeletedTopicRequest).await -> PurgeDeletedTopicResponse,
        event(PurgeDeletedTopic);
    topics::check_deleted_replicas(CheckDeletedReplicasRequest).await -> CheckDeletedReplicasResponse, NO_EVENT;
    topics::add_partitions(AddPartitionsRequest).await -> AddPartitionsResponse,
        event(CreatePartitions);

    transactions::list_transactions(ListTransactionsRequest).await -> ListTransactionsResponse, NO_EVENT;
    transactions::describe_transaction(DescribeTransactionRequest).await -> DescribeTransactionResponse, NO_EVENT;
    transactions::find_hanging_transactions(FindHangingTransactionsRequest).await -> FindHangingTransactionsResponse, NO_EVENT;
    transactions::abort_transaction(AbortTransactionRequest).await -> AbortTransactionResponse,
        event(AbortTransaction);
}
