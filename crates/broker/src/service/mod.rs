//! Client operations, shared by the Kafka protocol, the gRPC APIs and the console.
//!
//! A handler decodes a request, calls a [`Service`] and encodes the response. It has no other access to the broker.
//! Each service belongs to one [`Caller`], and authorizes every operation regardless of the API (see `access`).

mod access;
mod access_policy;
mod acls;
mod at_leaders;
mod byte_rates;
mod caller;
mod catch_up;
mod changes;
mod closest_replica;
mod cluster;
mod configs;
mod coordinators;
mod credentials;
mod diagnosis;
mod every_transaction;
mod fetch;
mod figures;
mod groups;
mod log_directories;
mod markers;
mod missing_right;
mod offset_search;
mod partition_offsets;
mod partitions;
mod peer;
mod produce;
mod quorum;
mod quotas;
mod reach;
mod topic_ref;
mod topics;
mod transaction_offsets;
mod transaction_views;
mod transactions;

pub(crate) use access::{Allowed, Grant, Nodes, Service, View};
pub(crate) use caller::{Caller, ClientConnection, INTERNAL_PORT, Identity, QuotaViolationPolicy};
use changes::not_allowed;
pub(crate) use cluster::NoMetadataYet;
pub(crate) use configs::NotDescribed;
pub(crate) use coordinators::Coordinated;
pub(crate) use credentials::ScramLogin;
pub(crate) use every_transaction::{Confirmation, EveryTransaction};
pub(crate) use fetch::{FetchOptions, FetchPartition, FetchTopic, Read};
pub(crate) use groups::mismatch;
pub(crate) use log_directories::NotRemoved;
pub(crate) use markers::WrittenMarker;
pub(crate) use missing_right::MissingRight;
pub(crate) use offset_search::{FoundOffset, OffsetAt};
pub(crate) use partition_offsets::Leaders;
pub(crate) use produce::{ProduceOptions, Produced, ProducerTransaction, YieldBudget};
pub(crate) use quotas::{OtherParts, QuotaFilter, QuotaPart};
pub(crate) use reach::ForwardingPolicy;
pub(crate) use topic_ref::TopicRef;
