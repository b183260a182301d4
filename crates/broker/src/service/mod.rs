//! Client operations, shared by the Kafka protocol, the gRPC APIs and the console.
//!
//! A handler decodes a request, calls a [`CallerScopedBrokerService`] and encodes the response. It has no other access to the broker.
//! Each service belongs to one [`Caller`], and authorizes every operation regardless of the API (see `access`).

mod access;
mod authorization;
mod cluster;
mod forwarding;
mod groups;
mod records;
pub(crate) mod schemas;
mod share_consumption;
mod telemetry;
mod topics;
mod transaction_admin;
mod transactions;

pub(crate) use access::{
    AuthorizationGrant, AuthorizedMetadataView, AuthorizedTopic, CallerScopedBrokerService, ClusterNodesView,
};
pub(crate) use authorization::credentials::ScramCredentialInfo;
pub(crate) use authorization::delegation_tokens::TokenWithHmac;
pub(crate) use authorization::missing_permission::MissingPermission;
pub(crate) use authorization::quotas::{QuotaFilter, QuotaFilterComponent, QuotaFilterStrictness};
pub(crate) use cluster::NoMetadataYet;
use cluster::changes::not_allowed;
pub(crate) use cluster::coordinators::CoordinatorType;
pub(crate) use cluster::log_directories::RemoveStrayLogError;
pub(crate) use cluster::restore::RestoreOperationError;
pub(crate) use forwarding::ForwardingPolicy;
pub(crate) use groups::mismatch;
pub(crate) use records::fetch::FetchOptions;
pub(crate) use records::offset_search::{FoundOffset, OffsetSpec};
pub(crate) use records::partition_offsets::LeaderOffsetLookup;
pub(crate) use records::produce::{
    CooperativeYieldBudget, PartitionRecordsToProduce, ProduceOptions, ProducerTransaction,
};
pub(crate) use share_consumption::{ShareFetchParams, SharePartitionResult, ShareRequest, ShareResponse};
pub(crate) use topics::configs::DescribeConfigsError;
pub(crate) use topics::topic_ids::TopicNames;
pub(crate) use topics::topic_ref::TopicRef;
pub(crate) use transaction_admin::{MetadataFreshnessCheckMethod, TransactionAdmin};
pub(crate) use transactions::hanging_monitor;
pub(crate) use transactions::markers::WriteTxnMarkersRequestEntry;
