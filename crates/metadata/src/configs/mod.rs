//! The table of configuration keys: names, types, defaults and bounds.
//!
//! Each key is a typed constant in [`node_keys`], [`topic_keys`] or [`group_keys`], and code reads its value through
//! that constant. The tables that are built from them ([`NODE_CONFIGS`], [`TOPIC_CONFIGS`], [`GROUP_CONFIGS`]) serve
//! validation ([`validate`]), DescribeConfigs ([`describe`]) and the generated documentation ([`to_markdown`]).
//!
//! Where a topic's key is set in several places, the nearest wins: the topic itself, then this
//! broker's dynamic value, then the cluster-wide dynamic default, then the node's file, then the
//! built-in default. For the keys that delete or protect data, a [`stored`] value takes the place of the
//! node's file. `min.insync.replicas` alone is the same on every node at every offset, because
//! controllers and leaders must agree on it (KIP-966): it is never set for a single broker, and the
//! value in the controllers' files reaches the others as the cluster-wide default.

mod absent;
pub mod audit_topic;
mod balancer_settings;
mod cleaner_settings;
mod client_metrics;
mod connection_limits;
pub mod cordons;
mod def;
pub mod default_replication;
mod delays;
mod describe;
mod different_defaults;
mod disk_reserve;
mod follower_cache;
pub mod group_keys;
mod group_overrides;
mod group_times;
mod groups_claim;
mod ignored_keys;
mod internal_topics;
mod journal;
mod kafka_form;
#[cfg(test)]
mod kafka_keys;
mod key;
mod leader_racks;
mod listener_keys;
mod markdown;
mod move_rate;
pub mod node_keys;
mod partition_verification;
mod password_grace;
mod paused_topics;
mod pinned_defaults;
pub mod policies;
mod replication_rates;
mod resolve;
mod schema_settings;
mod scrub;
mod share_settings;
mod spelling;
pub mod stored;
mod streams_settings;
mod table_settings;
mod tier_settings;
mod topic_deletion;
pub mod topic_keys;
mod topic_settings;
mod turned_away;
mod validate;
mod visible_settings;

pub use absent::{KNOWN_BUT_ABSENT, PREFIXES, is_known_but_absent};
pub use balancer_settings::{
    BalancerSettings, drained_directories_record, drained_record, is_drained, is_drained_directory,
    is_own_mark,
};
pub use cleaner_settings::CleanerSettings;
pub use client_metrics::{
    CLIENT_METRICS_CONFIGS, ClientMatcher, ClientSelector, DEFAULT_PUSH_INTERVAL_MS, MAX_SUBSCRIPTIONS,
    MetricsSubscription, subscription_names,
};
pub use connection_limits::{
    BrokerConnectionLimits, ListenerConnectionLimits, address_connection_limit, address_connection_rate,
    overrides_without_effect,
};
pub use def::list_items;
pub use def::{BrokerSynonym, ConfigDef, ConfigError, ConfigType, HIDDEN, UpdateMode, ValidValues};
pub use delays::{delivery_delay, is_previous_delay_key, previous_delay_records};
pub use describe::{
    ConfigSynonym, DescribedConfig, describe, describe_listeners, effective_value,
    show_pinned_defaults_as_stored,
};
pub use different_defaults::{DIFFERENT_DEFAULTS, KafkaDefaultDifference};
pub use disk_reserve::disk_reserve;
pub use follower_cache::follower_cache_bytes;
pub use group_keys::GROUP_CONFIGS;
pub use group_overrides::check_group_overrides;
pub use group_times::SessionAndHeartbeatOverrides;
pub use groups_claim::{GROUPS_CLAIM_KEY, check_groups_claim};
pub use ignored_keys::IGNORED_CONFIGS;
pub use internal_topics::may_delete_internal_topics;
pub use journal::journal_bytes;
pub use kafka_form::{kafka_type, to_kafka_form};
pub use key::{GroupKey, Key, NoDefault, NodeKey, TopicKey};
pub use leader_racks::{LEADER_RACKS_KEY, are_leader_racks_usable};
pub use listener_keys::{key_of_variable, listener_prefix};
pub use markdown::to_markdown;
pub use move_rate::move_bytes_per_second;
pub use node_keys::{NODE_CONFIGS, node_default};
pub use partition_verification::verifies_partitions;
pub use password_grace::{check_password_change_grace, password_change_grace};
pub use paused_topics::{PAUSED_TOPICS_KEY, PausedTopics};
pub use pinned_defaults::{PINNED_DEFAULTS_KEY, PinnedDefault, PinnedDefaults, is_bookkeeping_key};
pub use replication_rates::{ReplicationThrottleRates, ThrottleSide, is_throttled};
pub use resolve::{ConfigSource, NodeDefaults, node_setting};
pub use schema_settings::{
    PROTOBUF_SCHEMA_KEYS, SCHEMA_REGISTRY_KEY, SCHEMA_VALIDATION_KEYS, SCHEMAS_TOPIC, SubjectNameStrategy,
    is_registry_topic, protobuf_schemas,
};
pub use scrub::ScrubSettings;
pub use share_settings::{
    DEAD_LETTER_COPY_KEY, DEAD_LETTER_TOPIC_KEY, ShareBrokerSettings, ShareGroupSettings, ShareOffsetReset,
    accepts_dead_letters,
};
pub use streams_settings::{StreamsBrokerSettings, StreamsGroupSettings};
pub(crate) use table_settings::keeps_table;
pub use table_settings::{TableMode, TableSettings, is_table_key, stored_topic_key, table_protobuf_name};
pub use tier_settings::{
    BrokerTierSettings, RetentionLimits, TIERING_KEY, TopicCompaction, TopicTierSettings, UploadPolicy,
    followers_skip_tiered_records, is_tiering_key, remote_fetch_wait_ms, tier_url,
};
pub use topic_deletion::{is_protected_from_deletion, undelete_period_ms};
pub use topic_keys::TOPIC_CONFIGS;
pub use topic_settings::{
    CleanupPolicy, TopicCompression, TopicSettings, flush_messages, min_insync_replicas,
    unclean_leader_election,
};
pub use turned_away::{TURNED_AWAY_KEY, TurnedAway, admit_clients_record, release_clients_record};
pub use validate::{ConfigScope, config_kind, stored_value, validate};
pub use visible_settings::{SettingDifference, SettingValue, VisibleSettings, is_same_setting};
