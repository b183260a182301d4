//! The kinds of state that a cluster has, and what each way of moving a cluster does with them.
//!
//! Nothing here has a wildcard. A new field of the image or a new configuration resource does not compile until it has a kind,
//! and a new kind does not compile until it has a decision for the backup, the mirror link, the import and the export. Each of
//! those commands tells the operator which kinds it leaves behind.

use protocol::{CONSUMER_OFFSETS, TRANSACTION_STATE};

use crate::configs::{SCHEMAS_TOPIC, stored::is_stored_key};
use crate::{ClusterImage, ConfigResource};

macro_rules! state_kinds {
    ($($(#[$doc:meta])* $kind:ident: $name:literal, [$backup:ident, $link:ident, $import:ident, $export:ident];)*) => {
        /// A kind of state that users create.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum StateKind {
            $($(#[$doc])* $kind,)*
        }

        impl StateKind {
            /// Every kind.
            pub const ALL: &[Self] = &[$(Self::$kind),*];

            /// What each way of moving a cluster does with this kind.
            pub fn treatment(self) -> StateTreatment {
                match self {
                    $(Self::$kind => StateTreatment {
                        name: $name,
                        backup: Carried::$backup,
                        mirror_link: Carried::$link,
                        import: Carried::$import,
                        export: Carried::$export,
                    },)*
                }
            }
        }
    };
}

// The columns are the backup, the mirror link, the import and the export.
state_kinds! {
    /// Topics with their records. A backup has the records of tiered topics only.
    Topics: "topics", [Yes, Yes, Yes, Yes];
    /// Topics' configuration.
    TopicSettings: "topic settings", [Yes, Yes, Yes, No];
    /// Deleted topics that can still be restored.
    DeletedTopics: "deleted topics", [OnRequest, No, No, No];
    /// The schema registry.
    Schemas: "schemas", [Yes, Yes, Yes, Yes];
    /// Consumer groups' committed offsets.
    GroupOffsets: "group offsets", [Yes, Yes, Yes, Yes];
    /// Share groups' start offsets.
    ShareOffsets: "share groups' offsets", [Yes, Yes, Yes, No];
    /// Groups' configuration. A link copies it from `metadata.version` 17.
    GroupSettings: "group settings", [Yes, Yes, Yes, No];
    /// Transactional ids with their producer epochs.
    TransactionalIds: "transactional ids", [No, Yes, Yes, Yes];
    /// The range of producer ids that have been issued.
    ProducerIds: "issued producer ids", [Yes, Yes, Yes, No];
    /// ACLs.
    Acls: "ACLs", [Yes, Yes, Yes, No];
    /// Client quotas.
    Quotas: "quotas", [Yes, Yes, Yes, No];
    /// SCRAM credentials.
    Users: "SCRAM users", [OnRequest, OnRequest, Yes, No];
    /// Delegation tokens.
    DelegationTokens: "delegation tokens", [No, No, Yes, No];
    /// Client metrics subscriptions.
    ClientMetrics: "client metrics subscriptions", [Yes, No, Yes, No];
    /// Topic policies. A link names those that differ.
    TopicPolicies: "topic policies", [Yes, No, No, No];
    /// Dynamic configuration of brokers. A link and a restore name the [`crate::configs::VisibleSettings`] that differ.
    BrokerSettings: "dynamic broker settings", [No, No, Yes, No];
    /// Mirror links.
    MirrorLinks: "mirror links", [No, No, No, No];
}

/// Whether a kind of state reaches the other cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Carried {
    /// By default.
    Yes,
    /// With an option or a separate command.
    OnRequest,
    /// The operator must create it again.
    No,
}

/// The decisions for one kind of state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateTreatment {
    /// The kind's name in messages.
    pub name: &'static str,
    /// `ottla tier restore`.
    pub backup: Carried,
    /// `ottla mirror`.
    pub mirror_link: Carried,
    /// The import of Kafka's directories.
    pub import: Carried,
    /// The export to Kafka's directories.
    pub export: Carried,
}

impl StateKind {
    /// The names of those `kinds` that a `way` of moving a cluster never carries.
    pub fn left_behind(kinds: &[Self], way: fn(&StateTreatment) -> Carried) -> Vec<&'static str> {
        let treatments = kinds.iter().map(|kind| kind.treatment());
        treatments
            .filter(|treatment| way(treatment) == Carried::No)
            .map(|treatment| treatment.name)
            .collect()
    }

    /// The kind of a resource's configuration.
    pub fn of_settings(resource: &ConfigResource) -> Self {
        match resource {
            ConfigResource::Topic(_) => Self::TopicSettings,
            ConfigResource::Broker(_) | ConfigResource::ClusterDefault => Self::BrokerSettings,
            ConfigResource::Group(_) => Self::GroupSettings,
            ConfigResource::ClientMetrics(_) => Self::ClientMetrics,
            ConfigResource::TopicPolicy(_) => Self::TopicPolicies,
        }
    }

    /// The kinds that the cluster may have, in order.
    pub fn present_in(image: &ClusterImage) -> Vec<Self> {
        let ClusterImage {
            topics,
            configs,
            acls,
            scram_credentials,
            delegation_tokens,
            client_quotas,
            mirrors,
            undelete,
            next_producer_id,
            // The rest describes this cluster's nodes, replicas and metadata log, or belongs to one of the fields above.
            offset: _,
            epoch: _,
            claim: _,
            claim_sequence: _,
            claim_history: _,
            cluster_id: _,
            lineage: _,
            rest_proxy_by_default: _,
            recoveries: _,
            deleted_topics: _,
            brokers: _,
            topic_ids: _,
            partitions_by_broker: _,
            reassigned: _,
            assignment_origins: _,
            log_resets: _,
            elections: _,
            replica_counts: _,
            leader_counts: _,
            producer_id_range_start: _,
            shared_producer_ids_end: _,
            tiering: _,
            features: _,
            pending: _,
        } = image;
        let has_topic = |name: &str| image.topic(name).is_some();
        let present = [
            (Self::Topics, !topics.is_empty()),
            (Self::DeletedTopics, !undelete.topics.is_empty()),
            (Self::Schemas, has_topic(SCHEMAS_TOPIC)),
            (Self::GroupOffsets, has_topic(CONSUMER_OFFSETS)),
            (Self::ShareOffsets, has_topic(CONSUMER_OFFSETS)),
            (Self::TransactionalIds, has_topic(TRANSACTION_STATE)),
            (Self::ProducerIds, next_producer_id.get() > 0),
            (Self::Acls, acls.iter().next().is_some()),
            (Self::Quotas, client_quotas.iter().next().is_some()),
            (Self::Users, !scram_credentials.is_empty()),
            (Self::DelegationTokens, !delegation_tokens.is_empty()),
            (Self::MirrorLinks, !mirrors.links.is_empty()),
        ];
        let present = present
            .into_iter()
            .filter_map(|(kind, exists)| exists.then_some(kind));
        // Another cluster stores the settings from its own nodes' files.
        let configured = configs
            .iter()
            .filter(|(_, values)| !values.keys().all(|key| is_stored_key(key)));
        let settings = configured.map(|(resource, _)| Self::of_settings(resource));
        let mut kinds: Vec<_> = present.chain(settings).collect();
        kinds.sort_unstable();
        kinds.dedup();
        kinds
    }
}
