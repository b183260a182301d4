//! The table of Kafka APIs that this broker serves. It is the single source for ApiVersions, request dispatch, metric
//! labels and `docs/protocol-support.md`.

use std::{sync::OnceLock, time::Duration};

use bytes::Bytes;
use protocol::{ApiKey, ErrorCode};

use super::RequestContext;
use super::dispatch::{FatalRequestError, RequestDispatchFuture};
use super::handlers;
use broker::metric_names;

/// One Kafka API, with its versions and handler.
#[derive(Clone, Copy, Debug)]
pub struct KafkaApi {
    /// The API key.
    pub key: ApiKey,
    /// The lowest version that ApiVersions advertises.
    pub advertised_from: i16,
    /// The lowest version that is served. A lower one closes the connection.
    pub served_from: i16,
    /// The highest version of the API that is advertised and served.
    pub to: i16,
    /// Decodes a request body whose lengths and counts have been validated, and starts its handler.
    pub(crate) begin: RequestHandlerFn,
}

/// A function that decodes a request body and starts its handler.
pub(crate) type RequestHandlerFn =
    fn(RequestContext, Bytes) -> Result<RequestDispatchFuture, FatalRequestError>;

impl KafkaApi {
    /// Creates a table entry for an API that advertises and serves the versions `from` to `to`.
    pub(crate) const fn new(key: ApiKey, from: i16, to: i16, begin: RequestHandlerFn) -> Self {
        Self {
            key,
            advertised_from: from,
            served_from: from,
            to,
            begin,
        }
    }

    /// Its name in Kafka's protocol guide, which is also the `request` label of its metrics.
    pub fn name(&self) -> &'static str {
        static BY_KEY: [OnceLock<String>; 128] = [const { OnceLock::new() }; 128];
        BY_KEY[self.key as usize].get_or_init(|| format!("{:?}", self.key))
    }

    /// Counts a finished request and its duration in the metrics.
    pub(crate) fn record_request(&self, took: Duration) {
        // Looking up a labelled metric costs more than updating it.
        static BY_KEY: [OnceLock<(metrics::Counter, metrics::Histogram)>; 128] =
            [const { OnceLock::new() }; 128];
        let (count, seconds) = BY_KEY[self.key as usize].get_or_init(|| {
            (
                metrics::counter!(metric_names::REQUESTS, "request" => self.name()),
                metrics::histogram!(metric_names::REQUEST_SECONDS, "request" => self.name()),
            )
        });
        count.increment(1);
        seconds.record(took);
    }

    /// Counts a per-partition error in the metrics. Does nothing for `NONE`.
    pub(crate) fn count_error(&self, error: ErrorCode) {
        if !error.is_none() {
            metrics::counter!(metric_names::REQUEST_ERRORS, "request" => self.name(), "error" => error.name())
                .increment(1);
        }
    }

    /// Whether controllers serve the API too (KIP-919). Its handler must then use no replica and no coordinator.
    pub const fn is_on_controllers(&self) -> bool {
        matches!(
            self.key,
            ApiKey::AddRaftVoter
                | ApiKey::AlterClientQuotas
                | ApiKey::AlterConfigs
                | ApiKey::AlterPartitionReassignments
                | ApiKey::AlterUserScramCredentials
                | ApiKey::ApiVersions
                | ApiKey::CreateAcls
                | ApiKey::CreateDelegationToken
                | ApiKey::CreatePartitions
                | ApiKey::CreateTopics
                | ApiKey::DeleteAcls
                | ApiKey::DeleteTopics
                | ApiKey::DescribeAcls
                | ApiKey::DescribeCluster
                | ApiKey::DescribeConfigs
                | ApiKey::DescribeDelegationToken
                | ApiKey::DescribeQuorum
                | ApiKey::DescribeUserScramCredentials
                | ApiKey::ElectLeaders
                | ApiKey::ExpireDelegationToken
                | ApiKey::IncrementalAlterConfigs
                | ApiKey::ListPartitionReassignments
                | ApiKey::RemoveRaftVoter
                | ApiKey::RenewDelegationToken
                | ApiKey::SaslAuthenticate
                | ApiKey::SaslHandshake
                | ApiKey::UnregisterBroker
                | ApiKey::UnregisterController
                | ApiKey::UpdateFeatures
        )
    }

    /// Whether `version` is served.
    pub const fn serves(&self, version: i16) -> bool {
        self.served_from <= version && version <= self.to
    }
}

/// Every API that is served, by ascending key.
pub const APIS: &[KafkaApi] = &[
    handlers::produce::API,
    handlers::fetch::API,
    handlers::list_offsets::API,
    handlers::metadata::API,
    handlers::offset_commit::API,
    handlers::offset_fetch::API,
    handlers::find_coordinator::API,
    handlers::join_group::API,
    handlers::heartbeat::API,
    handlers::leave_group::API,
    handlers::sync_group::API,
    handlers::describe_groups::API,
    handlers::list_groups::API,
    handlers::sasl_handshake::API,
    handlers::api_versions::API,
    handlers::create_topics::API,
    handlers::delete_topics::API,
    handlers::delete_records::API,
    handlers::init_producer_id::API,
    handlers::offset_for_leader_epoch::API,
    handlers::add_partitions_to_txn::API,
    handlers::add_offsets_to_txn::API,
    handlers::end_txn::API,
    handlers::write_txn_markers::API,
    handlers::txn_offset_commit::API,
    handlers::acls::DESCRIBE,
    handlers::acls::CREATE,
    handlers::acls::DELETE,
    handlers::describe_configs::API,
    handlers::alter_configs::API,
    handlers::alter_replica_log_dirs::API,
    handlers::describe_log_dirs::API,
    handlers::sasl_authenticate::API,
    handlers::create_partitions::API,
    handlers::delegation_tokens::CREATE,
    handlers::delegation_tokens::RENEW,
    handlers::delegation_tokens::EXPIRE,
    handlers::delegation_tokens::DESCRIBE,
    handlers::delete_groups::API,
    handlers::elect_leaders::API,
    handlers::incremental_alter_configs::API,
    handlers::alter_partition_reassignments::API,
    handlers::list_partition_reassignments::API,
    handlers::offset_delete::API,
    handlers::describe_client_quotas::API,
    handlers::alter_client_quotas::API,
    handlers::describe_user_scram_credentials::API,
    handlers::alter_user_scram_credentials::API,
    handlers::describe_quorum::API,
    handlers::update_features::API,
    handlers::describe_cluster::API,
    handlers::describe_producers::API,
    handlers::unregister_broker::API,
    handlers::describe_transactions::API,
    handlers::list_transactions::API,
    handlers::consumer_group_heartbeat::API,
    handlers::consumer_group_describe::API,
    handlers::telemetry::GET_SUBSCRIPTIONS,
    handlers::telemetry::PUSH,
    handlers::list_config_resources::API,
    handlers::describe_topic_partitions::API,
    handlers::share_group_heartbeat::API,
    handlers::share_group_describe::API,
    handlers::share_fetch::API,
    handlers::share_acknowledge::API,
    handlers::add_raft_voter::API,
    handlers::remove_raft_voter::API,
    handlers::streams_group_heartbeat::API,
    handlers::streams_group_describe::API,
    handlers::describe_share_group_offsets::API,
    handlers::alter_share_group_offsets::API,
    handlers::delete_share_group_offsets::API,
    handlers::streams_group_topology_description_update::API,
    handlers::unregister_controller::API,
];

/// The API with this key, if it is served.
pub fn find(key: i16) -> Option<&'static KafkaApi> {
    APIS.iter().find(|api| api.key as i16 == key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn api_keys_ascend_and_version_ranges_are_not_empty() {
        for pair in APIS.windows(2) {
            assert!((pair[0].key as i16) < pair[1].key as i16);
        }
        for api in APIS {
            assert!(
                api.advertised_from <= api.served_from && api.served_from <= api.to,
                "{api:?}"
            );
        }
    }
}
