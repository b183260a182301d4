//! Feature levels (KIP-584), which let nodes of two consecutive releases run in one cluster.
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
/// | 18 | a table's offsets, holds and erasures; the objects in use at a reboot; the grace period after a change of password; bundles of a table's copies |
pub const METADATA_VERSION: &str = "metadata.version";

/// The lowest `metadata.version` at which this binary runs a cluster: the highest level of the previous release. See
/// [`crate::floor`].
pub const METADATA_FLOOR: i16 = 17;

/// The level of `metadata.version` that adds the state of the safe defaults, which 0.6.0 would misread or drop.
pub const SAFE_DEFAULTS: i16 = 18;

/// The level of `metadata.version` that new clusters start with.
pub const NEWEST_METADATA_VERSION: i16 = SAFE_DEFAULTS;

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
    /// The lowest level whose data this binary reads.
    pub min: i16,
    /// The level to which the active controller raises a cluster that is below it.
    pub floor: i16,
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
/// defines the voters.
pub const KRAFT_VERSION: &str = "kraft.version";

/// The feature that enables share groups (KIP-932).
///
/// | Level | What it adds |
/// |---|---|
/// | 1 | share groups |
/// | 2 | dead-letter queues (KIP-1191) |
pub const SHARE_VERSION: &str = "share.version";

/// The feature that enables streams groups (KIP-1071).
pub const STREAMS_VERSION: &str = "streams.version";

/// Kafka's features for behaviour that every version of Ottla has, and that cannot be switched off: KIP-848's consumer
/// groups and eligible leader replicas (KIP-966). Clients see them as supported and finalized at level 1. They are not in
/// the metadata log, and nodes do not exchange them, so they need no upgrade.
pub const ALWAYS_ENABLED: &[SupportedFeatureRange] = &[
    SupportedFeatureRange {
        name: "group.version",
        min: 1,
        floor: 1,
        max: 1,
    },
    SupportedFeatureRange {
        name: "eligible.leader.replicas.version",
        min: 1,
        floor: 1,
        max: 1,
    },
];

/// The features and levels that this binary supports, and whose levels are in the metadata log.
pub const SUPPORTED: &[SupportedFeatureRange] = &[
    SupportedFeatureRange {
        name: METADATA_VERSION,
        min: 1,
        floor: METADATA_FLOOR,
        max: NEWEST_METADATA_VERSION,
    },
    SupportedFeatureRange {
        name: COORDINATOR_PLACEMENT,
        min: 0,
        // Groups would lose their offsets.
        floor: 0,
        max: 1,
    },
    SupportedFeatureRange {
        name: TRANSACTION_VERSION,
        min: 0,
        // An operator may have chosen level 0, which the log stores as no level.
        floor: 0,
        max: 2,
    },
    SupportedFeatureRange {
        name: KRAFT_VERSION,
        min: 0,
        floor: 1,
        max: 1,
    },
    SupportedFeatureRange {
        name: SHARE_VERSION,
        min: 0,
        floor: 2,
        max: 2,
    },
    SupportedFeatureRange {
        name: STREAMS_VERSION,
        min: 0,
        floor: 1,
        max: 1,
    },
];
