//! Feature levels (KIP-584): what a cluster has agreed on, so that nodes of different versions can share it.
//!
//! A level says what may be written where every node reads it: a record kind, or a field that an older node
//! would misread. Nothing of a level is written before the level is finalized in the metadata log, and none is
//! finalized that a registered node does not know. A cluster whose log names no level has level 1 of each.

use crate::grpc::v1::SupportedFeature;

/// The feature that guards the metadata log.
///
/// | Level | What it adds |
/// |---|---|
/// | 1 | commit b4c8e7f |
/// | 2 | numbered entries (`MetadataEntry.sequence`), the quorum's lineage (`ClusterRecord.lineage_id`), an empty `cleanup.policy` |
/// | 3 | records of ACLs, SCRAM credentials and client quotas; partitions whose replicas are being exchanged |
pub const METADATA_VERSION: &str = "metadata.version";

/// The level of `metadata.version` from which a claim's entries are numbered and the log has a lineage.
pub const NUMBERED_ENTRIES: i16 = 2;

/// The level of `metadata.version` from which there are ACLs, users' credentials and client quotas.
pub const ACCESS_CONTROL: i16 = 3;

/// The level of `metadata.version` from which replicas may be exchanged: older leaders and controllers differ in how
/// many of them must have a record of such a partition.
pub const REASSIGNMENT: i16 = 3;

/// The level of `metadata.version` that new clusters start with.
pub const NEWEST_METADATA_VERSION: i16 = ACCESS_CONTROL;

/// Which partition of `__consumer_offsets` keeps a group whose name has a negative hash: at level 1 Kafka's, at level 0
/// that of commit b4c8e7f. Clusters are born with 1; one that has the topic stays at its level, or the offsets that it
/// has committed would not be found.
pub const COORDINATOR_PLACEMENT: &str = "ottla.coordinator.placement";

/// How clients and coordinators handle transactions (KIP-890). The only level that may go down again, while clients
/// work: both protocols are always spoken, and the level only says which one clients should choose.
///
/// | Level | What it adds |
/// |---|---|
/// | 0 | a producer keeps its epoch from one transaction to the next |
/// | 1 | records of `__transaction_state` that can grow |
/// | 2 | each end of a transaction raises the epoch, and a producer's first batch adds its partition |
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// A feature with the levels that a binary knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Supported {
    /// Its name, as Kafka's tools show it.
    pub name: &'static str,
    /// The lowest level.
    pub min: i16,
    /// The highest level, which new clusters start with.
    pub max: i16,
}

impl Supported {
    /// Converts to the form that nodes exchange.
    pub fn to_wire(&self) -> SupportedFeature {
        SupportedFeature {
            name: self.name.to_owned(),
            min_level: self.min.into(),
            max_level: self.max.into(),
        }
    }
}

/// Whether controllers are added and removed while the cluster runs (KIP-853): at level 1 the metadata log says who votes,
/// at level 0 `controller.quorum.voters` has to say the same.
pub const KRAFT_VERSION: &str = "kraft.version";

/// The level of `kraft.version` from which the voters may change.
pub const VOTERS_CHANGE: i16 = 1;

/// The features and levels that this binary supports.
pub const SUPPORTED: &[Supported] = &[
    Supported {
        name: METADATA_VERSION,
        min: 1,
        max: NEWEST_METADATA_VERSION,
    },
    Supported {
        name: COORDINATOR_PLACEMENT,
        min: 0,
        max: 1,
    },
    Supported {
        name: TRANSACTION_VERSION,
        min: 0,
        max: 2,
    },
    Supported {
        name: KRAFT_VERSION,
        min: 0,
        max: VOTERS_CHANGE,
    },
];
