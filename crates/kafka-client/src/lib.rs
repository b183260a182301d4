//! A Kafka client for Kafka 3.0 or later, and for Ottla. Mirror links use only its reads. Its writes serve the command line.
//!
//! librdkafka does not expose record batches, so this client is built directly on `kafka-protocol`. It has three layers:
//!
//! - A connection performs the TLS handshake, version negotiation and SASL, and has one request in flight. Every response
//!   passes [`decode_response`], which bounds the memory for decoding it.
//! - [`KafkaClient`] pools connections by broker, and checks the cluster id on each new one.
//! - Its typed reads find leaders and coordinators, split large requests, and retry for
//!   [`ClientSettings::retry_timeout`]. Only [`KafkaClient::fetch`] leaves routing and retries to the caller.
//!
//! A read of many keys returns a result for each key, so that one denied topic does not hide the others. All calls are
//! cancel-safe: a call that is dropped closes its connection.

// The tests of `mirror` include `mock.rs` too, so it refers to this crate by name.
#[cfg(test)]
extern crate self as kafka_client;

mod access;
mod client_metrics;
mod cluster;
mod configs;
mod connection;
mod delete_records;
mod error;
mod fetch;
mod groups;
#[cfg(test)]
mod mock;
mod offsets;
mod pool;
mod produce;
mod redirect;
mod response;
mod routing;
mod sasl;
mod schemas;
mod settings;
mod share;
#[cfg(test)]
mod tests;
mod tokens;
mod transactions;

pub use access::{AclListing, QuotaEntry, ScramUser};
pub use cluster::{ClusterMetadata, LogDirUsage, NamedPartition, PartitionMetadata, TopicMetadata};
pub use configs::{ConfigEntry, ConfigSource, ConfiguredResource, Overrides};
pub use error::{BrokerError, ClientError};
pub use fetch::{EpochEndOffset, FetchLimits, FetchPosition, FetchedPartition, FetchedRecords};
pub use groups::{CommittedOffset, GroupDescription, GroupListing, GroupMember, GroupType};
pub use offsets::OffsetSpec;
pub use pool::KafkaClient;
pub use redirect::ListenerTag;
pub use response::{MAX_RESPONSE_ELEMENTS, MalformedResponse, decode_response};
pub use routing::{ResultsByKey, RetryBackoff};
pub use sasl::TokenSource;
pub use settings::{ClientSettings, SettingsError};
pub use share::{AcquiredBatches, LedPartitions, ShareConsumer};
pub use transactions::{ActiveProducer, TransactionDescription, TransactionListing};

use kafka_protocol::protocol::StrBytes;

/// Converts text to the string type of `kafka-protocol`, or to one of its newtypes.
pub fn wire<T: From<StrBytes>>(text: &str) -> T {
    StrBytes::from_string(text.to_owned()).into()
}
