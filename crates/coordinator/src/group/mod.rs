//! The group coordinator as a pure state machine for all groups of one `__consumer_offsets` partition.
//!
//! **Owns** the rules of Kafka's two group protocols, committed offsets, and the records that store both. A
//! [`GroupShard`] takes a request and the current time, and returns an [`GroupCoordinatorResult`]: records to append, and responses,
//! each with the [`ResponseSendCondition`] that it waits for.
//!
//! **Never** reads a clock, generates random numbers, waits, locks or does I/O. Such inputs (the time, the UUID for a
//! new member id) arrive with the event.
//!
//! State changes immediately, before its record is committed, through the same function that replays the log. If an
//! append fails, the shard is dropped and reloaded (`docs/internals/design.md`, "Groups").
//!
//! A group uses either the classic protocol or the KIP-848 protocol, and can migrate between them online. Its records
//! determine which protocol it uses. Share groups and streams groups are further types in the same namespace.

mod assignor;
mod classic;
mod committed_offsets;
mod config;
mod consumer;
mod consumer_requests;
mod deleted_topics;
mod effects;
mod embedded;
mod final_errors;
pub mod given_up;
mod handling;
mod hidden_topics;
mod ids;
mod import;
mod offsets;
mod pending_offsets;
mod positions;
mod record_bounds;
pub mod record_loss;
pub mod records;
mod rejections;
mod replies;
mod request;
mod retention;
mod shard;
mod share;
mod steering;
mod streams;
mod subscription;
#[cfg(test)]
mod tests;
mod timers;
mod topics;
mod transactional_commit;
mod unread_resets;
mod views;

pub use assignor::{Assignment, AssignorKind, GroupSpec, MemberSpec};
pub use committed_offsets::{CommittedOffsets, TopicOffsets};
pub use config::{ConsumerGroupOverrides, GroupConfig, MigrationPolicy, PerGroupSettings};
pub use consumer::{PersistedConsumerGroupState, PersistedMemberState};
pub use hidden_topics::hide_topics;
pub use ids::{GenerationId, GroupEpoch, GroupId, InstanceId, MemberId};
pub use records::{CoordinatorRecord, RecordError};
pub use request::{
    AuthorizedTopicsFilter, DeferredGroupResponse, EventTime, GroupCoordinatorResult, GroupReply,
    GroupRequest, RequestCorrelationToken, RequestingClientInfo, ResponseSendCondition,
};
pub use shard::GroupShard;
pub use share::{PersistedShareGroupState, ShareOffset};
pub use steering::{MemberActivity, OffsetReset, SpecialMembers};
pub use streams::{PersistedStreamsGroupState, StreamsHeartbeatReply, StreamsStatusCode};
pub use subscription::{PatternError, TopicPattern};
pub use topics::{TopicView, TopicsView};
pub use views::{
    GROUP_STATES, GroupCounts, GroupKind, GroupLag, GroupLagSnapshot, GroupPositions, GroupShardSnapshot,
    GroupSnapshot, PendingTransactionalOffset,
};

/// The start of the member id of a REST Proxy consumer. Such a member lives in its coordinator's memory, so a new coordinator
/// removes it without waiting for its session to expire.
pub const REST_MEMBER_PREFIX: &str = "ottla-rest:";

/// The start of the ids of the groups in which `ottla topics copy` stores its progress.
pub const COPY_GROUP_PREFIX: &str = "ottla-copy-";
