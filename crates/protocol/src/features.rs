//! Feature levels (KIP-584), which let nodes of different versions run in one cluster.
//!
//! A level enables a record type, or a field that an older node would misread. Nothing that a level enables is written
//! until the level is finalized in the metadata log, and a level is finalized only if every registered node supports
//! it. If the log has no level for a feature, `metadata.version` is at 1 and any other feature is at 0.

use crate::grpc::v1::SupportedFeature;

/// The feature that versions the metadata log.
///
/// | Level | What it adds |
/// |---|---|
/// | 1 | commit b4c8e7f |
/// | 2 | numbered entries (`MetadataEntry.sequence`), the quorum's lineage (`ClusterRecord.lineage_id`), an empty `cleanup.policy` |
/// | 3 | records for ACLs, SCRAM credentials and client quotas; partition reassignments |
/// | 4 | recovery of a partition with an empty log on another broker (`PartitionRecord.log_reset_epoch`) |
/// | 5 | brokers' write-ahead journals |
/// | 6 | mirror links, read-only topics, raised leader epochs and the cluster's own range of producer ids |
/// | 7 | tiered storage and the schema registry |
/// | 8 | client metrics subscriptions and delegation tokens |
/// | 9 | the repair of damaged replicas, and the restoration of deleted topics |
/// | 10 | the object store's owner, and restores to a consistent cut |
/// | 11 | topics' delivery delays, and share groups' retry backoff |
/// | 12 | Iceberg tables |
/// | 13 | the retention of a shortened delivery delay; the packed progress of redrives; topics' Protobuf schemas |
/// | 14 | journals on a separate volume; journal groups of up to 2 MiB; compressed journal entries |
/// | 15 | tables with partitions, delete files, the second mapping of types, or the mode `json` |
/// | 16 | ACLs for groups; the audit topic |
/// | 17 | moves that spread replicas over racks or raise an internal topic's replication factor; leader racks; the switchover of clients; group settings on a mirror link; topic policies |
/// | 18 | a table's offsets, holds and erasures; the objects in use at a reboot; the grace period after a change of password |
pub const METADATA_VERSION: &str = "metadata.version";

/// The level of `metadata.version` from which the active controller's log entries have sequence numbers, and the
/// metadata log has a random id (its lineage id).
pub const NUMBERED_ENTRIES: i16 = 2;

/// The level of `metadata.version` that adds ACLs, SCRAM credentials and client quotas.
pub const ACCESS_CONTROL: i16 = 3;

/// The level of `metadata.version` that adds reassignments. Older leaders and controllers disagree on how many replicas
/// must have a record while a partition is being reassigned.
pub const REASSIGNMENT: i16 = 3;

/// The level of `metadata.version` that lets a partition be recovered with an empty log on another broker. An older
/// node's snapshot would omit the record of that recovery, and a returning broker would then delete the only copy of
/// the old log.
pub const LOG_RESET: i16 = 4;

/// The level of `metadata.version` from which brokers use write-ahead journals. After a crash, an older broker would
/// ignore the journal and lose acknowledged records.
pub const WRITE_AHEAD_JOURNAL: i16 = 5;

/// The level of `metadata.version` that adds mirror links. An older node cannot read their records.
pub const MIRROR_LINKS: i16 = 6;

/// The level of `metadata.version` that adds tiered storage. An older node cannot read its records, and would take a
/// partition's local log for all of it.
pub const TIERED_STORAGE: i16 = 7;

/// The level of `metadata.version` from which the schema registry accepts changes, and topics can validate schema ids. An
/// older broker would let clients write to `_schemas`, and would not validate.
pub const SCHEMA_REGISTRY: i16 = 7;

/// The level of `metadata.version` that adds the configuration resource `CLIENT_METRICS` (KIP-714). An older node cannot
/// apply its records.
pub const CLIENT_METRICS: i16 = 8;

/// The level of `metadata.version` that adds delegation tokens (KIP-48). An older node cannot read their records.
pub const DELEGATION_TOKENS: i16 = 8;

/// The level of `metadata.version` from which all nodes understand reports of damaged and incomplete replicas. An older
/// broker would take a damaged range for a gap that compaction left.
pub const REPLICA_REPAIR: i16 = 9;

/// The level of `metadata.version` from which a deleted topic can be restored. An older broker would remove its replicas.
pub const TOPIC_UNDELETE: i16 = 9;

/// The level of `metadata.version` from which the object store records its owner, and backups have consistent cuts. An older
/// broker would delete objects without checking the owner, and would serve the transactions that a restore has aborted.
pub const TIER_OWNERSHIP: i16 = 10;

/// The level of `metadata.version` that adds delivery delays and the retry backoff of share groups. An older broker would
/// deliver the records at once, and its retention could delete them before they are deliverable.
pub const DELAYED_DELIVERY: i16 = 11;

/// The level of `metadata.version` that adds Iceberg tables. An older node cannot read their records.
pub const ICEBERG_TABLES: i16 = 12;

/// The level of `metadata.version` from which a topic keeps its previous delivery delay for retention. An older broker would
/// ignore it, and could not restore a backup that has it.
pub const PREVIOUS_DELIVERY_DELAY: i16 = 13;

/// The level of `metadata.version` from which a redrive's progress may have more than 96 ranges. An older broker cannot read
/// their packed form, and would send those dead letters again.
pub const PACKED_REDRIVE_PROGRESS: i16 = 13;

/// The level of `metadata.version` from which a topic can name the schema of Protobuf records without a schema id. An older
/// broker's searches would miss those records.
pub const TOPIC_SCHEMAS: i16 = 13;

/// The level of `metadata.version` from which a broker's journals may be outside its log directories, and may have groups
/// of up to 2 MiB and compressed entries. After a crash, an older broker would replay none of these, and would lose
/// acknowledged records.
pub const JOURNAL_VOLUME: i16 = 14;

/// The level of `metadata.version` from which a table may have partitions, delete files and the second mapping of types. An
/// older broker would drop the first two from its manifests, and would convert records with the first mapping.
pub const CHANGE_DATA_TABLES: i16 = 15;

/// From this level, ACLs for `Group:NAME` apply to the groups in a token's claim. An older node would ignore a deny.
pub const GROUP_ACLS: i16 = 16;

/// From this level, audit events can go to a topic. An older broker would let clients write to it.
pub const AUDIT_TOPIC: i16 = 16;

/// The level of `metadata.version` from which the controller moves replicas to even out their racks or to raise an internal
/// topic's replication factor, and from which a topic can name the racks that lead. An older controller would undo such moves,
/// and would ignore the setting.
pub const RACK_LAYOUT: i16 = 17;

/// The level of `metadata.version` from which a cluster can turn Kafka clients away, and a mirror link copies group settings.
/// An older broker would keep serving the clients, and an older controller would not know which settings the link wrote.
pub const SITE_SWITCHOVER: i16 = 17;

/// The level of `metadata.version` from which a cluster can have topic policies. An older node cannot apply their records.
pub const TOPIC_POLICIES: i16 = 17;

/// The level of `metadata.version` from which a coordinator's records may be as large as `max.message.bytes` allows. An older
/// broker would load such a group, but could never store a change to it.
pub const LARGE_COORDINATOR_RECORDS: i16 = 17;

/// The level of `metadata.version` from which `max.connections.per.ip.overrides` can be set at runtime. An older broker would
/// ignore it.
pub const CONNECTION_LIMIT_OVERRIDES: i16 = 17;

/// The level of `metadata.version` that adds the state of the safe defaults, which 0.6.0 would misread or drop.
pub const SAFE_DEFAULTS: i16 = 18;

/// The level of `metadata.version` that new clusters start with.
pub const NEWEST_METADATA_VERSION: i16 = SAFE_DEFAULTS;

/// The level of `metadata.version` from which an ACL's host may be a name. An older node cannot apply such a record.
pub const ACL_HOST_NAMES: i16 = 10;

/// The `metadata.version` from which a drain outlasts the broker's registration. An older controller would apply it to a
/// new broker with the same id.
pub const LASTING_DRAINS: i16 = 10;

/// The level of `metadata.version` from which every group coordinator records which offsets a mirror link wrote.
pub const OFFSET_ORIGINS: i16 = 10;

/// The level of `metadata.version` from which every controller stores the state of a mirror partition's copy.
pub const MIRROR_COPY_STATES: i16 = 10;

/// The level of `metadata.version` from which ACLs can restrict an unauthenticated controller listener. Earlier releases
/// ignored them there, so they may not list every broker.
pub const ANONYMOUS_NODE_ACLS: i16 = 10;

/// The feature that maps a group id with a negative hash to a partition of `__consumer_offsets`. Level 1 uses Kafka's
/// mapping, and level 0 that of commit b4c8e7f. New clusters start at 1. A cluster that already has the topic keeps its
/// level, because its committed offsets would otherwise not be found.
pub const COORDINATOR_PLACEMENT: &str = "ottla.coordinator.placement";

/// The feature that selects the transaction protocol (KIP-890). It is the only one that can be downgraded, even while
/// clients are running, because brokers always support both protocols and the level only tells clients which to use.
///
/// | Level | What it adds |
/// |---|---|
/// | 0 | a producer keeps its epoch from one transaction to the next |
/// | 1 | flexible (extensible) records in `__transaction_state` |
/// | 2 | the epoch is bumped at the end of every transaction, and a producer's first batch adds its partition |
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// A feature and the range of levels that a binary supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SupportedFeatureRange {
    /// Its name, as Kafka's tools show it.
    pub name: &'static str,
    /// The lowest level.
    pub min: i16,
    /// The highest level, which new clusters start with.
    pub max: i16,
}

impl SupportedFeatureRange {
    /// Converts to the form that nodes exchange.
    pub fn to_wire(&self) -> SupportedFeature {
        SupportedFeature {
            name: self.name.to_owned(),
            min_level: self.min.into(),
            max_level: self.max.into(),
        }
    }
}

/// The feature that allows controllers to be added and removed at runtime (KIP-853). At level 1 the metadata log
/// defines the voters. At level 0, `controller.quorum.voters` must match it.
pub const KRAFT_VERSION: &str = "kraft.version";

/// The level of `kraft.version` from which the voters may change.
pub const VOTERS_CHANGE: i16 = 1;

/// The feature that enables share groups (KIP-932). An older coordinator would skip their records.
///
/// | Level | What it adds |
/// |---|---|
/// | 1 | share groups |
/// | 2 | dead-letter queues (KIP-1191) |
pub const SHARE_VERSION: &str = "share.version";

/// The level of `share.version` that adds share groups.
pub const SHARE_GROUPS: i16 = 1;

/// The level of `share.version` that adds dead-letter queues.
pub const DEAD_LETTER_QUEUES: i16 = 2;

/// The feature that enables streams groups (KIP-1071). An older coordinator would skip their records.
pub const STREAMS_VERSION: &str = "streams.version";

/// The level of `streams.version` that adds streams groups.
pub const STREAMS_GROUPS: i16 = 1;

/// Kafka's features for behaviour that every version of Ottla has, and that cannot be switched off: KIP-848's consumer
/// groups and eligible leader replicas (KIP-966). Clients see them as supported and finalized at level 1. They are not in
/// the metadata log, and nodes do not exchange them, so they need no upgrade.
pub const ALWAYS_ENABLED: &[SupportedFeatureRange] = &[
    SupportedFeatureRange {
        name: "group.version",
        min: 1,
        max: 1,
    },
    SupportedFeatureRange {
        name: "eligible.leader.replicas.version",
        min: 1,
        max: 1,
    },
];

/// The features and levels that this binary supports, and whose levels are in the metadata log.
pub const SUPPORTED: &[SupportedFeatureRange] = &[
    SupportedFeatureRange {
        name: METADATA_VERSION,
        min: 1,
        max: NEWEST_METADATA_VERSION,
    },
    SupportedFeatureRange {
        name: COORDINATOR_PLACEMENT,
        min: 0,
        max: 1,
    },
    SupportedFeatureRange {
        name: TRANSACTION_VERSION,
        min: 0,
        max: 2,
    },
    SupportedFeatureRange {
        name: KRAFT_VERSION,
        min: 0,
        max: VOTERS_CHANGE,
    },
    SupportedFeatureRange {
        name: SHARE_VERSION,
        min: 0,
        max: DEAD_LETTER_QUEUES,
    },
    SupportedFeatureRange {
        name: STREAMS_VERSION,
        min: 0,
        max: STREAMS_GROUPS,
    },
];
