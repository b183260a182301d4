//! The group coordinator's configuration.

use std::{collections::BTreeMap, sync::Arc};

use metadata::configs::{
    PausedTopics, ShareBrokerSettings, ShareGroupSettings, StreamsBrokerSettings, StreamsGroupSettings,
};

use protocol::{CONSUMER_OFFSETS, TopicId};

use super::{assignor::AssignorKind, ids::GroupId, topics::TopicsView};
use crate::runtime::record_limit;

/// The group coordinator's configuration. Field names are Kafka's keys, with underscores for dots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// `group.min.session.timeout.ms`: shorter session timeouts are rejected.
    pub group_min_session_timeout_ms: i32,
    /// `group.max.session.timeout.ms`: longer session timeouts are rejected.
    pub group_max_session_timeout_ms: i32,
    /// `group.initial.rebalance.delay.ms`: how long the first rebalance of an empty group waits for more members. The
    /// wait repeats while members keep joining, up to their rebalance timeout.
    pub group_initial_rebalance_delay_ms: i32,
    /// `group.max.size`: the maximum number of members in a classic group.
    pub group_max_size: usize,
    /// `group.consumer.session.timeout.ms`: the session timeout of KIP-848 members.
    pub consumer_session_timeout_ms: i32,
    /// `group.consumer.heartbeat.interval.ms`: the heartbeat interval of KIP-848 members.
    pub consumer_heartbeat_interval_ms: i32,
    /// `group.consumer.max.size`: the maximum number of members in a KIP-848 group.
    pub consumer_group_max_size: usize,
    /// The epoch that the first member of a KIP-848 group gets. It is 2 since Kafka 4.3.
    pub consumer_first_epoch: i32,
    /// `group.consumer.assignors`: the assignors that members may request. The first is the default.
    pub consumer_assignors: Vec<AssignorKind>,
    /// `group.consumer.migration.policy`.
    pub consumer_migration_policy: MigrationPolicy,
    /// The per-group overrides of the KIP-848 session timeout and heartbeat interval.
    pub consumer_overrides: Arc<BTreeMap<GroupId, ConsumerGroupOverrides>>,
    /// The paused groups.
    pub paused: Arc<BTreeMap<GroupId, Arc<PausedTopics>>>,
    /// The broker's `group.share.*` keys.
    pub share: ShareBrokerSettings,
    /// Each share group's settings.
    pub share_groups: PerGroupSettings<ShareGroupSettings>,
    /// The broker's `group.streams.*` keys.
    pub streams: StreamsBrokerSettings,
    /// Each streams group's settings.
    pub streams_groups: PerGroupSettings<StreamsGroupSettings>,
    /// `offset.metadata.max.bytes`: the maximum length of a committed offset's metadata. Like Kafka, it counts UTF-16
    /// code units.
    pub offset_metadata_max_bytes: usize,
    /// `offsets.retention.minutes`, in milliseconds: how long unused offsets are retained.
    pub offsets_retention_ms: i64,
    /// `offsets.retention.check.interval.ms`: the interval between checks for expired offsets and groups.
    pub offsets_retention_check_interval_ms: u64,
    /// How long a new member may wait for its first rebalance before it must rejoin. The coordinator cannot tell
    /// whether the client of a waiting JoinGroup request is still alive. This is a constant in Kafka.
    pub new_member_join_timeout_ms: u64,
    /// The maximum size of one record, and of all records of one commit, in bytes. It follows `max.message.bytes` of
    /// `__consumer_offsets`.
    pub max_records_bytes: usize,
    /// Whether the clients have been sent to another cluster. Their memberships here last until the session timeout, but they
    /// can no longer commit, so they do not keep a mirror link from copying their offsets.
    pub have_clients_moved: bool,
}

impl Default for GroupConfig {
    /// Kafka's defaults.
    fn default() -> Self {
        let (share, streams) = (ShareBrokerSettings::default(), StreamsBrokerSettings::default());
        Self {
            group_min_session_timeout_ms: 6_000,
            group_max_session_timeout_ms: 1_800_000,
            group_initial_rebalance_delay_ms: 3_000,
            group_max_size: i32::MAX as usize,
            consumer_session_timeout_ms: 45_000,
            consumer_heartbeat_interval_ms: 5_000,
            consumer_group_max_size: i32::MAX as usize,
            consumer_first_epoch: 2,
            consumer_assignors: AssignorKind::ALL.to_vec(),
            consumer_migration_policy: MigrationPolicy::default(),
            consumer_overrides: Arc::default(),
            paused: Arc::default(),
            share_groups: PerGroupSettings::all(share.defaults.clone()),
            share,
            streams_groups: PerGroupSettings::all(streams.defaults.clone()),
            streams,
            offset_metadata_max_bytes: 4_096,
            offsets_retention_ms: 7 * 24 * 60 * 60 * 1_000,
            offsets_retention_check_interval_ms: 600_000,
            new_member_join_timeout_ms: 5 * 60 * 1_000,
            max_records_bytes: record_limit::MIN_BYTES,
            have_clients_moved: false,
        }
    }
}

impl GroupConfig {
    /// Checks that `what`, which takes `bytes`, is within the size limit of the records. The error names the remedy.
    pub(super) fn check_size(&self, what: &str, bytes: usize) -> Result<(), String> {
        if bytes <= self.max_records_bytes {
            return Ok(());
        }
        Err(record_limit::explain(
            what,
            bytes,
            self.max_records_bytes,
            CONSUMER_OFFSETS,
        ))
    }

    /// Whether a group's members must not get the partitions of a topic.
    pub(super) fn is_paused(&self, group: &GroupId, topic: &str) -> bool {
        self.paused.get(group).is_some_and(|pause| pause.contains(topic))
    }

    /// Whether a topic with this id exists and is paused in a group.
    pub(super) fn is_id_paused(&self, group: &GroupId, topic: TopicId, view: &TopicsView) -> bool {
        let pause = self.paused.get(group);
        pause.is_some_and(|pause| {
            view.topic_by_id(topic)
                .is_some_and(|topic| pause.contains(topic.name.as_str()))
        })
    }

    /// Returns this group's session timeout, in milliseconds.
    pub(super) fn consumer_session_timeout_of(&self, group: &GroupId) -> i32 {
        let own = self.consumer_overrides.get(group);
        own.and_then(|own| own.session_timeout_ms)
            .unwrap_or(self.consumer_session_timeout_ms)
    }

    /// Returns this group's heartbeat interval, in milliseconds.
    pub(super) fn consumer_heartbeat_interval_of(&self, group: &GroupId) -> i32 {
        let own = self.consumer_overrides.get(group);
        own.and_then(|own| own.heartbeat_interval_ms)
            .unwrap_or(self.consumer_heartbeat_interval_ms)
    }
}

/// The effective settings of every group of one type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PerGroupSettings<T> {
    /// The settings of a group that has no dynamic configuration.
    pub default: T,
    /// The settings of the other groups.
    pub overrides: Arc<BTreeMap<GroupId, T>>,
}

impl<T> PerGroupSettings<T> {
    /// Gives all groups the same settings.
    pub fn all(default: T) -> Self {
        let overrides = Arc::default();
        Self { default, overrides }
    }

    /// Returns one group's settings.
    pub fn of(&self, group: &GroupId) -> &T {
        self.overrides.get(group).unwrap_or(&self.default)
    }
}

/// The configuration of one KIP-848 group (the `GROUP` resource of the configuration APIs). Unset values fall back to
/// the broker's configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConsumerGroupOverrides {
    /// `consumer.session.timeout.ms`.
    pub session_timeout_ms: Option<i32>,
    /// `consumer.heartbeat.interval.ms`.
    pub heartbeat_interval_ms: Option<i32>,
}

/// The directions in which a live group may change its protocol (`group.consumer.migration.policy`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MigrationPolicy {
    /// A live group may not change its protocol in either direction.
    Disabled,
    /// From the classic protocol to the KIP-848 protocol.
    Upgrade,
    /// From the KIP-848 protocol to the classic protocol.
    Downgrade,
    /// A live group may be upgraded to the KIP-848 protocol and downgraded to the classic protocol.
    #[default]
    Bidirectional,
}

impl MigrationPolicy {
    /// All policies.
    pub const ALL: [Self; 4] = [
        Self::Disabled,
        Self::Upgrade,
        Self::Downgrade,
        Self::Bidirectional,
    ];

    /// Returns the policy with this name, ignoring case.
    pub fn by_name(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|policy| policy.name().eq_ignore_ascii_case(name))
    }

    /// Returns the policy's name in the configuration.
    pub fn name(self) -> &'static str {
        match self {
            Self::Disabled => "disabled",
            Self::Upgrade => "upgrade",
            Self::Downgrade => "downgrade",
            Self::Bidirectional => "bidirectional",
        }
    }

    /// Whether a classic group may be upgraded to the KIP-848 protocol.
    pub fn allows_upgrade(self) -> bool {
        matches!(self, Self::Upgrade | Self::Bidirectional)
    }

    /// Whether a KIP-848 group may be downgraded to the classic protocol.
    pub fn allows_downgrade(self) -> bool {
        matches!(self, Self::Downgrade | Self::Bidirectional)
    }
}
