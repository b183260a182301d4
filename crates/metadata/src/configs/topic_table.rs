//! The topic keys that Ottla supports. Names, types and defaults are those of Kafka 4.x, unless a key's description
//! says otherwise.

use super::def::{BrokerSynonym, ConfigDef, ConfigType, UpdateMode, ValidValues};
use super::schema_settings::{DEFAULT_STRATEGY, STRATEGIES};

/// Defines a topic configuration key.
const fn topic(
    name: &'static str,
    kind: ConfigType,
    default: &'static str,
    valid: ValidValues,
    synonyms: &'static [BrokerSynonym],
    doc: &'static str,
) -> ConfigDef {
    ConfigDef {
        name,
        kind,
        default: Some(default),
        update: UpdateMode::ClusterWide,
        synonyms,
        valid,
        doc,
    }
}

/// `Long.MAX_VALUE`: Kafka's way of writing "never".
const NEVER: &str = "9223372036854775807";

/// The definitions of all topic configuration keys, sorted by name.
pub static TOPIC_CONFIGS: &[ConfigDef] = &[
    topic(
        "cleanup.policy",
        ConfigType::List,
        "delete",
        ValidValues::AnyOf(&["compact", "delete"]),
        &[BrokerSynonym::of("log.cleanup.policy")],
        "How old data is removed. `delete` deletes segments by age and size, and `compact` keeps the latest record \
         of each key. Both can be combined. An empty list keeps all data.",
    ),
    topic(
        "compression.gzip.level",
        ConfigType::Int,
        "-1",
        ValidValues::DefaultOr(1, 9),
        &[BrokerSynonym::of("compression.gzip.level")],
        "The compression level that the broker uses if `compression.type` is gzip. -1 selects gzip's default level.",
    ),
    topic(
        "compression.lz4.level",
        ConfigType::Int,
        "9",
        ValidValues::Between(1, 17),
        &[BrokerSynonym::of("compression.lz4.level")],
        "The compression level that the broker uses if `compression.type` is lz4. As in Kafka, the default of 9 \
         selects LZ4's fast compressor, and any other level selects its high compressor.",
    ),
    topic(
        "compression.type",
        ConfigType::String,
        "producer",
        ValidValues::OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]),
        &[BrokerSynonym::of("compression.type")],
        "The compression codec of batches in the log. `producer` keeps the producer's codec. With any other value, \
         the broker recompresses batches.",
    ),
    topic(
        "compression.zstd.level",
        ConfigType::Int,
        "3",
        ValidValues::Between(-131_072, 22),
        &[BrokerSynonym::of("compression.zstd.level")],
        "The compression level that the broker uses if `compression.type` is zstd.",
    ),
    topic(
        "confluent.key.schema.validation",
        ConfigType::Boolean,
        "false",
        ValidValues::Any,
        &[],
        "Whether the broker rejects a record whose key does not name a schema of the expected subject. Null keys are \
         accepted.",
    ),
    topic(
        "confluent.key.subject.name.strategy",
        ConfigType::String,
        DEFAULT_STRATEGY,
        ValidValues::OneOf(STRATEGIES),
        &[],
        "The subject that `confluent.key.schema.validation` expects: the topic's name and `-key`, the name of the \
         key's type, or both names.",
    ),
    topic(
        "confluent.value.schema.validation",
        ConfigType::Boolean,
        "false",
        ValidValues::Any,
        &[],
        "Whether the broker rejects a record whose value does not name a schema of the expected subject. Tombstones \
         are accepted.",
    ),
    topic(
        "confluent.value.subject.name.strategy",
        ConfigType::String,
        DEFAULT_STRATEGY,
        ValidValues::OneOf(STRATEGIES),
        &[],
        "The subject that `confluent.value.schema.validation` expects: the topic's name and `-value`, the name of the \
         value's type, or both names.",
    ),
    topic(
        "delete.retention.ms",
        ConfigType::Long,
        "86400000",
        ValidValues::AtLeast(0),
        &[BrokerSynonym::of("log.cleaner.delete.retention.ms")],
        "How long tombstones of compacted topics are kept.",
    ),
    topic(
        "errors.deadletterqueue.group.enable",
        ConfigType::Boolean,
        "false",
        ValidValues::Any,
        &[],
        "Whether share groups may use this topic as their dead-letter topic.",
    ),
    topic(
        "file.delete.delay.ms",
        ConfigType::Long,
        "60000",
        ValidValues::AtLeast(0),
        &[BrokerSynonym::of("log.segment.delete.delay.ms")],
        "How long the files of a deleted segment remain on disk before they are removed.",
    ),
    topic(
        "flush.messages",
        ConfigType::Long,
        "1",
        ValidValues::AtLeast(1),
        &[BrokerSynonym::of("log.flush.interval.messages")],
        "The number of records after which the log is flushed to disk. With Ottla's default of 1, a record counts as \
         replicated only after fdatasync returns. Kafka's default, 9223372036854775807, leaves flushing to the \
         operating system.",
    ),
    topic(
        "flush.ms",
        ConfigType::Long,
        NEVER,
        ValidValues::AtLeast(0),
        &[BrokerSynonym::of("log.flush.interval.ms")],
        "The maximum time that a record may remain unflushed if `flush.messages` is greater than 1.",
    ),
    topic(
        "follower.replication.throttled.replicas",
        ConfigType::List,
        "",
        ValidValues::Replicas,
        &[],
        "The followers that are limited to `follower.replication.throttled.rate` while they are out of sync, as a \
         list of `partition:broker`, or `*` for all.",
    ),
    topic(
        "index.interval.bytes",
        ConfigType::Int,
        "4096",
        ValidValues::AtLeast(0),
        &[BrokerSynonym::of("log.index.interval.bytes")],
        "The number of log bytes between two index entries.",
    ),
    topic(
        "leader.replication.throttled.replicas",
        ConfigType::List,
        "",
        ValidValues::Replicas,
        &[],
        "The leaders that are limited to `leader.replication.throttled.rate` when they send to out-of-sync replicas, \
         as a list of `partition:broker`, or `*` for all.",
    ),
    topic(
        "local.retention.bytes",
        ConfigType::Long,
        "-2",
        ValidValues::AtLeast(-2),
        &[BrokerSynonym::of("log.local.retention.bytes")],
        "The size to which a tiered partition's local log may grow before its oldest uploaded segments are deleted. \
         -2 means `retention.bytes`, and -1 means no limit.",
    ),
    topic(
        "local.retention.ms",
        ConfigType::Long,
        "-2",
        ValidValues::AtLeast(-2),
        &[BrokerSynonym::of("log.local.retention.ms")],
        "How long a tiered topic keeps the local copy of an uploaded segment after its largest timestamp. -2 means \
         `retention.ms`, and -1 means no limit.",
    ),
    topic(
        "max.compaction.lag.ms",
        ConfigType::Long,
        NEVER,
        ValidValues::AtLeast(1),
        &[BrokerSynonym::of("log.cleaner.max.compaction.lag.ms")],
        "The maximum time that a record remains ineligible for compaction.",
    ),
    topic(
        "max.decompressed.message.bytes",
        ConfigType::Int,
        "2147483639",
        ValidValues::Between(1, 2_147_483_639),
        &[BrokerSynonym::of("max.decompressed.message.bytes")],
        "The maximum size of one record of a compressed batch, after decompression. Whatever its value, no batch may \
         decompress to more than 256 MiB.",
    ),
    topic(
        "max.message.bytes",
        ConfigType::Int,
        "1048588",
        ValidValues::AtLeast(0),
        &[BrokerSynonym::of("message.max.bytes")],
        "The maximum size of a record batch, after compression.",
    ),
    topic(
        "message.timestamp.after.max.ms",
        ConfigType::Long,
        "3600000",
        ValidValues::AtLeast(0),
        &[BrokerSynonym::of("log.message.timestamp.after.max.ms")],
        "How far a record's timestamp may be ahead of the broker's clock. Applies if `message.timestamp.type` is \
         `CreateTime`.",
    ),
    topic(
        "message.timestamp.before.max.ms",
        ConfigType::Long,
        NEVER,
        ValidValues::AtLeast(0),
        &[BrokerSynonym::of("log.message.timestamp.before.max.ms")],
        "How far a record's timestamp may be behind the broker's clock. Applies if `message.timestamp.type` is \
         `CreateTime`.",
    ),
    topic(
        "message.timestamp.type",
        ConfigType::String,
        "CreateTime",
        ValidValues::OneOf(&["CreateTime", "LogAppendTime"]),
        &[BrokerSynonym::of("log.message.timestamp.type")],
        "Whether a record's timestamp is set by the producer (`CreateTime`) or by the broker on append \
         (`LogAppendTime`).",
    ),
    topic(
        "min.cleanable.dirty.ratio",
        ConfigType::Double,
        "0.5",
        ValidValues::Ratio,
        &[BrokerSynonym::of("log.cleaner.min.cleanable.ratio")],
        "The fraction of a compacted log that must be dirty before the log is compacted again.",
    ),
    topic(
        "min.compaction.lag.ms",
        ConfigType::Long,
        "0",
        ValidValues::AtLeast(0),
        &[BrokerSynonym::of("log.cleaner.min.compaction.lag.ms")],
        "The minimum time that a record remains uncompacted.",
    ),
    ConfigDef {
        name: "min.insync.replicas",
        kind: ConfigType::Int,
        default: None,
        update: UpdateMode::ClusterWide,
        synonyms: &[BrokerSynonym::of("min.insync.replicas")],
        valid: ValidValues::AtLeast(1),
        doc: "The number of in-sync replicas that an `acks=all` write requires, capped at the replication factor. \
              Defaults to 2 for a replication factor of 3 or more, and otherwise to 1 (Kafka's default: always 1).",
    },
    topic(
        "ottla.deletion.protection",
        ConfigType::Boolean,
        "false",
        ValidValues::Any,
        &[],
        "Whether requests to delete the topic are rejected. Retention and DeleteRecords still apply.",
    ),
    topic(
        "ottla.schema.registry",
        ConfigType::Boolean,
        "false",
        ValidValues::Any,
        &[],
        "Whether Ottla's schema registry is the only writer of this topic, which must be `_schemas`. Otherwise the \
         registry only reads the topic, and clients may write to it.",
    ),
    topic(
        "preallocate",
        ConfigType::Boolean,
        "false",
        ValidValues::Any,
        &[BrokerSynonym::of("log.preallocate")],
        "Whether disk space is reserved for a whole segment when it is created.",
    ),
    topic(
        "remote.copy.lag.bytes",
        ConfigType::Long,
        "-1",
        ValidValues::AtLeast(-1),
        &[BrokerSynonym::of("log.remote.copy.lag.bytes")],
        "A segment is uploaded once this many bytes follow it, even before `remote.copy.lag.ms` has passed. -1 means \
         `local.retention.bytes`.",
    ),
    topic(
        "remote.copy.lag.ms",
        ConfigType::Long,
        "0",
        ValidValues::AtLeast(-1),
        &[BrokerSynonym::of("log.remote.copy.lag.ms")],
        "How long after its largest timestamp a segment is uploaded. 0 means at once, and -1 means \
         `local.retention.ms`.",
    ),
    topic(
        "remote.log.copy.disable",
        ConfigType::Boolean,
        "false",
        ValidValues::Any,
        &[],
        "Stops a tiered topic's uploads and keeps its remote records readable. The local retention must equal the \
         total retention.",
    ),
    topic(
        "remote.log.delete.on.disable",
        ConfigType::Boolean,
        "false",
        ValidValues::Any,
        &[],
        "Must be `true` to turn `remote.storage.enable` off, which deletes the topic's remote records.",
    ),
    topic(
        "remote.storage.enable",
        ConfigType::Boolean,
        "false",
        ValidValues::Any,
        &[],
        "Whether the topic's records are uploaded to the object store that `ottla.tier.url` names.",
    ),
    topic(
        "retention.bytes",
        ConfigType::Long,
        "-1",
        ValidValues::AtLeast(-1),
        &[BrokerSynonym::of("log.retention.bytes")],
        "The size to which a partition may grow before its oldest segments are deleted. -1 means no limit.",
    ),
    topic(
        "retention.ms",
        ConfigType::Long,
        "604800000",
        ValidValues::AtLeast(-1),
        &[
            BrokerSynonym::of("log.retention.ms"),
            BrokerSynonym::scaled("log.retention.minutes", 60_000),
            BrokerSynonym::scaled("log.retention.hours", 3_600_000),
        ],
        "How long a segment is retained after its largest timestamp. -1 means no limit.",
    ),
    topic(
        "segment.bytes",
        ConfigType::Int,
        "1073741824",
        ValidValues::AtLeast(1_048_576),
        &[BrokerSynonym::of("log.segment.bytes")],
        "The size at which the log rolls to a new segment.",
    ),
    topic(
        "segment.index.bytes",
        ConfigType::Int,
        "10485760",
        ValidValues::AtLeast(4),
        &[BrokerSynonym::of("log.index.size.max.bytes")],
        "The maximum size of an index file. The log rolls to a new segment when the index is full.",
    ),
    topic(
        "segment.jitter.ms",
        ConfigType::Long,
        "0",
        ValidValues::AtLeast(0),
        &[
            BrokerSynonym::of("log.roll.jitter.ms"),
            BrokerSynonym::scaled("log.roll.jitter.hours", 3_600_000),
        ],
        "The maximum jitter that is subtracted from `segment.ms`, so that partitions do not all roll at once.",
    ),
    topic(
        "segment.ms",
        ConfigType::Long,
        "604800000",
        ValidValues::AtLeast(1),
        &[
            BrokerSynonym::of("log.roll.ms"),
            BrokerSynonym::scaled("log.roll.hours", 3_600_000),
        ],
        "The age at which the log rolls to a new segment, so that retention can delete the old one.",
    ),
    topic(
        "unclean.leader.election.enable",
        ConfigType::Boolean,
        "false",
        ValidValues::Any,
        &[BrokerSynonym::of("unclean.leader.election.enable")],
        "Whether a replica that may lack acknowledged records can be elected leader when no other replica is \
         available. This can lose data.",
    ),
];

/// The definition of a topic's key.
pub(crate) fn topic_def(key: &str) -> Option<&'static ConfigDef> {
    TOPIC_CONFIGS.iter().find(|def| def.name == key)
}
