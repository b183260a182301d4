//! Client operations, shared by the Kafka protocol, the gRPC APIs and the console.
//!
//! A handler decodes a request, calls a [`Service`] and encodes the response. It has no other access to the broker.
//! Each service belongs to one [`Caller`], and authorizes every operation regardless of the API (see `access`).

mod access;
mod authorization;
mod cluster;
mod forwarding;
mod groups;
mod records;
mod topics;
mod transaction_admin;
mod transactions;

pub(crate) use access::{Allowed, Grant, Nodes, Service, View};
pub(crate) use authorization::credentials::ScramLogin;
pub(crate) use authorization::missing_right::MissingRight;
pub(crate) use authorization::quotas::{OtherParts, QuotaFilter, QuotaPart};
pub(crate) use cluster::NoMetadataYet;
use cluster::changes::not_allowed;
pub(crate) use cluster::coordinators::Coordinated;
pub(crate) use cluster::log_directories::NotRemoved;
pub(crate) use forwarding::ForwardingPolicy;
pub(crate) use groups::mismatch;
pub(crate) use records::fetch::{FetchOptions, FetchPartition, FetchTopic, Read};
pub(crate) use records::offset_search::{FoundOffset, OffsetAt};
pub(crate) use records::partition_offsets::Leaders;
pub(crate) use records::produce::{ProduceOptions, Produced, ProducerTransaction, YieldBudget};
pub(crate) use topics::configs::NotDescribed;
pub(crate) use topics::topic_ref::TopicRef;
pub(crate) use transaction_admin::{Confirmation, EveryTransaction};
pub(crate) use transactions::hanging_monitor;
pub(crate) use transactions::markers::WrittenMarker;
