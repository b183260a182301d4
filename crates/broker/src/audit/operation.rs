//! The operations of the audit trail. Their names are a public interface, so a released one never changes.

macro_rules! operations {
    ($($variant:ident $name:literal,)*) => {
        /// What a request does, on whichever interface it arrives.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum AuditedOperation {
            $($variant,)*
        }

        impl AuditedOperation {
            /// The `operation` of events and of `change` lines.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

operations! {
    // Topics
    CreateTopics "create topics",
    DeleteTopics "delete topics",
    UndeleteTopic "undelete topic",
    AcceptNewReadersOfDeletedTopic "accept new readers of deleted topic",
    PurgeDeletedTopic "purge deleted topic",
    CreatePartitions "create partitions",
    EmptyTopic "empty topic",
    DeleteRecords "delete records",
    AlterConfigs "alter configs",
    AlterLogLevels "alter log levels",

    // Records
    ProduceRecords "produce records",
    FetchRecords "fetch records",
    SearchRecords "search records",
    ResendRecord "resend record",
    RedriveDeadLetters "redrive dead letters",
    DiscardDeadLetters "discard dead letters",
    RedriveGivenUpRecords "redrive given-up records",

    // Groups and transactions
    CommitOffsets "commit offsets",
    ResetOffsets "reset offsets",
    DeleteOffsets "delete offsets",
    DeleteOffsetsInTopic "delete offsets in topic",
    DeleteGroup "delete group",
    RemoveGroupMembers "remove group members",
    SkipRecord "skip record",
    PauseGroup "pause group",
    ResumeGroup "resume group",
    AlterShareGroupOffsets "alter share group offsets",
    DeleteShareGroupOffsets "delete share group offsets",
    FenceProducer "fence producer",
    AbortTransaction "abort transaction",
    WriteMarker "write a marker",

    // Access
    CreateAcls "create ACLs",
    DisableAcls "disable ACLs",
    DeleteAcls "delete ACLs",
    AlterScramCredentials "alter SCRAM credentials",
    RemoveUser "remove user",
    AlterClientQuotas "alter client quotas",
    DisconnectClients "disconnect clients",
    CreateDelegationToken "create delegation token",
    RenewDelegationToken "renew delegation token",
    ExpireDelegationToken "expire delegation token",

    // Partitions and nodes
    ElectLeaders "elect leaders",
    RecoverPartitions "recover partitions",
    ReassignPartitions "reassign partitions",
    SkipDamagedRecords "skip damaged records",
    MoveReplica "move replica",
    RemoveStrayReplica "remove stray replica",
    DrainBroker "drain broker",
    ShutDownBroker "shut down broker",
    UnregisterBroker "unregister broker",
    AddController "add controller",
    RemoveController "remove controller",
    UnregisterController "unregister controller",
    UpdateFeatures "update features",

    // Mirror links
    CreateMirrorLink "create mirror link",
    AlterMirrorLink "alter mirror link",
    DeleteMirrorLink "delete mirror link",
    ResyncMirrorLink "resync mirror link",
    PromoteMirrorLink "promote mirror link",
    FailOverMirrorLink "fail over mirror link",
    DemoteTopics "demote topics",
    MakeTopicsReadOnly "make topics read-only",
    MakeTopicsWritable "make topics writable",

    // Backups
    RestoreTopic "restore topic",
    RestoreAccessRules "restore access rules",
    RestoreGroupOffsets "restore group offsets",
    RestoreClusterState "restore cluster state",
    RestoreSchemas "restore schemas",
    AdoptTieredObjects "adopt tiered objects",
    UploadBackup "upload backup",
    ClaimObjectStore "claim object store",

    // Schemas, tables and connectors
    RegisterSchema "register schema",
    DeleteSchemaVersion "delete schema version",
    DeleteSchemaSubject "delete schema subject",
    AlterSchemaCompatibility "alter schema compatibility",
    AlterSchemaMode "alter schema mode",
    DeleteTable "DeleteTable",
    DeleteLostTableFiles "DeleteLostTableFiles",
    EraseTableRows "EraseTableRows",
    AlterConnector "alter connector",
}
