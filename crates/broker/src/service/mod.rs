//! Client operations, shared by the Kafka protocol, the gRPC APIs and the console.
//!
//! A handler decodes a request, calls a [`CallerScopedBrokerService`] and encodes the response. It has no other access to the broker.
//! Each service belongs to one `Caller`, and authorizes every operation regardless of the API (see `access`).

mod access;
mod audit;
mod authorization;
pub mod backup;
mod cluster;
mod connected_clients;
mod dead_letter_counts;
mod error;
mod fan_out;
mod forwarding;
mod groups;
mod records;
pub mod schemas;
mod share_consumption;
pub mod tables;
mod telemetry;
mod topics;
mod transaction_admin;
mod transactions;

pub use access::{
    AuthorizationGrant, AuthorizedMetadataView, AuthorizedTopic, CallerScopedBrokerService, ClusterNodesView,
};
pub use audit::{ChangedNames, PendingAudit};
pub use authorization::connectors::ConnectorPermissions;
pub use authorization::credentials::ScramCredentialInfo;
pub use authorization::delegation_tokens::TokenWithHmac;
pub use authorization::missing_permission::MissingPermission;
pub use authorization::quotas::{QuotaFilter, QuotaFilterComponent, QuotaFilterStrictness};
pub use cluster::coordinators::CoordinatorType;
pub use connected_clients::throttled_consumers;
pub use dead_letter_counts::count_dead_letters;
use error::ServiceResult;
pub use error::{ServiceError, code_of_status, denied, status_with_code};
pub use fan_out::fan_out;
pub use forwarding::ForwardingPolicy;
pub use groups::{RedriveLock, mismatch};
pub use records::fetch::FetchOptions;
pub use records::offset_search::{FoundOffset, OffsetSpec};
pub use records::partition_offsets::LeaderOffsetLookup;
pub use records::produce::{
    CooperativeYieldBudget, PartitionRecordsToProduce, ProduceOptions, ProducerTransaction,
};
pub use records::session::{ReadSession, SessionRead};
pub use share_consumption::{ShareFetchParams, SharePartitionResult, ShareRequest, ShareResponse};
pub use topics::topic_ids::TopicNames;
pub use topics::topic_ref::TopicRef;
pub use transaction_admin::{MetadataFreshnessCheckMethod, TransactionAdmin};
pub use transactions::hanging_monitor;
pub use transactions::markers::WriteTxnMarkersRequestEntry;
