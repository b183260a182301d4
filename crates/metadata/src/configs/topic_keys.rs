//! The topic keys that Ottla supports. Names, types and defaults are those of Kafka 4.x, unless a key's description
//! says otherwise.

use crate::configs::UpdateMode::ClusterWide;
use crate::configs::ValidValues::{AtLeast, Between, OneOf, Replicas, TableMode};
use crate::configs::key::{NEVER, NoDefault, TopicKey, config_keys};
use crate::configs::schema_settings::{DEFAULT_STRATEGY, STRATEGIES};
use crate::configs::{BrokerSynonym, node_keys};

config_keys! {
    TopicKey, ClusterWide;

    /// How old data is removed. `delete` deletes segments by age and size, and `compact` keeps the latest record of
    /// each key. Both can be combined. An empty list keeps all data.
    CLEANUP_POLICY: String = inherited("cleanup.policy", node_keys::LOG_CLEANUP_POLICY);

    /// The compression level that the broker uses if `compression.type` is gzip. -1 selects gzip's default level.
    COMPRESSION_GZIP_LEVEL: i64 = inherited("compression.gzip.level", node_keys::COMPRESSION_GZIP_LEVEL);

    /// The compression level that the broker uses if `compression.type` is lz4. As in Kafka, the default of 9 selects
    /// LZ4's fast compressor, and any other level selects its high compressor.
    COMPRESSION_LZ4_LEVEL: i64 = inherited("compression.lz4.level", node_keys::COMPRESSION_LZ4_LEVEL);

    /// The compression codec of batches in the log. `producer` keeps the producer's codec. With any other value, the
    /// broker recompresses batches.
    COMPRESSION_TYPE: String = inherited("compression.type", node_keys::COMPRESSION_TYPE);

    /// The compression level that the broker uses if `compression.type` is zstd.
    COMPRESSION_ZSTD_LEVEL: i64 = inherited("compression.zstd.level", node_keys::COMPRESSION_ZSTD_LEVEL);

    /// Whether the broker rejects a record whose key does not name a schema of the expected subject. Null keys are
    /// accepted.
    CONFLUENT_KEY_SCHEMA_VALIDATION: bool = boolean("confluent.key.schema.validation").default("false");

    /// The subject that `confluent.key.schema.validation` expects: the topic's name and `-key`, the name of the key's
    /// type, or both names.
    CONFLUENT_KEY_SUBJECT_NAME_STRATEGY: String =
        string("confluent.key.subject.name.strategy").default(DEFAULT_STRATEGY).valid(OneOf(STRATEGIES));

    /// Whether the broker rejects a record whose value does not name a schema of the expected subject. Tombstones are
    /// accepted.
    CONFLUENT_VALUE_SCHEMA_VALIDATION: bool = boolean("confluent.value.schema.validation").default("false");

    /// The subject that `confluent.value.schema.validation` expects: the topic's name and `-value`, the name of the
    /// value's type, or both names.
    CONFLUENT_VALUE_SUBJECT_NAME_STRATEGY: String =
        string("confluent.value.subject.name.strategy").default(DEFAULT_STRATEGY).valid(OneOf(STRATEGIES));

    /// How long tombstones of compacted topics are kept.
    DELETE_RETENTION_MS: i64 = inherited("delete.retention.ms", node_keys::LOG_CLEANER_DELETE_RETENTION_MS);

    /// Whether share groups may use this topic as their dead-letter topic.
    ERRORS_DEADLETTERQUEUE_GROUP_ENABLE: bool =
        boolean("errors.deadletterqueue.group.enable").default("false");

    /// How long the files of a deleted segment remain on disk before they are removed.
    FILE_DELETE_DELAY_MS: i64 = inherited("file.delete.delay.ms", node_keys::LOG_SEGMENT_DELETE_DELAY_MS);

    /// The number of records after which the log is flushed to disk. With Ottla's default of 1, a record counts as
    /// replicated only after fdatasync returns. Kafka's default, 9223372036854775807, leaves flushing to the operating
    /// system.
    FLUSH_MESSAGES: i64 = inherited("flush.messages", node_keys::LOG_FLUSH_INTERVAL_MESSAGES);

    /// The maximum time that a record may remain unflushed if `flush.messages` is greater than 1.
    FLUSH_MS: i64 = inherited("flush.ms", node_keys::LOG_FLUSH_INTERVAL_MS).default(NEVER);

    /// The followers that are limited to `follower.replication.throttled.rate` while they are out of sync, as a list of
    /// `partition:broker`, or `*` for all.
    FOLLOWER_REPLICATION_THROTTLED_REPLICAS: String =
        list("follower.replication.throttled.replicas").default("").valid(Replicas);

    /// The number of log bytes between two index entries.
    INDEX_INTERVAL_BYTES: i64 = inherited("index.interval.bytes", node_keys::LOG_INDEX_INTERVAL_BYTES);

    /// The leaders that are limited to `leader.replication.throttled.rate` when they send to out-of-sync replicas, as a
    /// list of `partition:broker`, or `*` for all.
    LEADER_REPLICATION_THROTTLED_REPLICAS: String =
        list("leader.replication.throttled.replicas").default("").valid(Replicas);

    /// The size to which a tiered partition's local log may grow before its oldest uploaded segments are deleted. -2
    /// means `retention.bytes`, and -1 means no limit.
    LOCAL_RETENTION_BYTES: i64 = inherited("local.retention.bytes", node_keys::LOG_LOCAL_RETENTION_BYTES);

    /// How long a tiered topic keeps the local copy of an uploaded segment after its largest timestamp. -2 means
    /// `retention.ms`, and -1 means no limit.
    LOCAL_RETENTION_MS: i64 = inherited("local.retention.ms", node_keys::LOG_LOCAL_RETENTION_MS);

    /// The maximum time that a record remains ineligible for compaction.
    MAX_COMPACTION_LAG_MS: i64 =
        inherited("max.compaction.lag.ms", node_keys::LOG_CLEANER_MAX_COMPACTION_LAG_MS);

    /// The maximum size of one record of a compressed batch, after decompression. Whatever its value, no batch may
    /// decompress to more than 256 MiB.
    MAX_DECOMPRESSED_MESSAGE_BYTES: i64 =
        inherited("max.decompressed.message.bytes", node_keys::MAX_DECOMPRESSED_MESSAGE_BYTES);

    /// The maximum size of a record batch, after compression.
    MAX_MESSAGE_BYTES: i64 = inherited("max.message.bytes", node_keys::MESSAGE_MAX_BYTES);

    /// How far a record's timestamp may be ahead of the broker's clock. Applies if `message.timestamp.type` is
    /// `CreateTime`.
    MESSAGE_TIMESTAMP_AFTER_MAX_MS: i64 =
        inherited("message.timestamp.after.max.ms", node_keys::LOG_MESSAGE_TIMESTAMP_AFTER_MAX_MS);

    /// How far a record's timestamp may be behind the broker's clock. Applies if `message.timestamp.type` is
    /// `CreateTime`.
    MESSAGE_TIMESTAMP_BEFORE_MAX_MS: i64 =
        inherited("message.timestamp.before.max.ms", node_keys::LOG_MESSAGE_TIMESTAMP_BEFORE_MAX_MS);

    /// Whether a record's timestamp is set by the producer (`CreateTime`) or by the broker on append (`LogAppendTime`).
    MESSAGE_TIMESTAMP_TYPE: String =
        inherited("message.timestamp.type", node_keys::LOG_MESSAGE_TIMESTAMP_TYPE);

    /// The fraction of a compacted log that must be dirty before the log is compacted again.
    MIN_CLEANABLE_DIRTY_RATIO: f64 =
        inherited("min.cleanable.dirty.ratio", node_keys::LOG_CLEANER_MIN_CLEANABLE_RATIO);

    /// The minimum time that a record remains uncompacted.
    MIN_COMPACTION_LAG_MS: i64 =
        inherited("min.compaction.lag.ms", node_keys::LOG_CLEANER_MIN_COMPACTION_LAG_MS);

    /// The number of in-sync replicas that an `acks=all` write requires, capped at the replication factor. Defaults to
    /// 2 for a replication factor of 3 or more, and otherwise to 1 (Kafka's default: always 1).
    MIN_INSYNC_REPLICAS: NoDefault = inherited("min.insync.replicas", node_keys::MIN_INSYNC_REPLICAS);

    /// Whether requests to delete the topic are rejected. Retention and DeleteRecords still apply.
    OTTLA_DELETION_PROTECTION: bool = boolean("ottla.deletion.protection").default("false");

    /// How long after its append a record becomes visible to consumers, up to a year. A delay implies
    /// `message.timestamp.type=LogAppendTime`. Retention and compaction count from the end of the delay.
    OTTLA_DELIVERY_DELAY_MS: i64 = long("ottla.delivery.delay.ms").default("0").valid(Between(0, 31_536_000_000));

    /// The controller sets this to the earlier value when `ottla.delivery.delay.ms` is lowered, and retention and compaction
    /// keep adding it for the existing records. Later records expire after those. Delete it to end that. It is not listed as
    /// an override.
    OTTLA_DELIVERY_PREVIOUS_DELAY_MS: i64 =
        long("ottla.delivery.previous.delay.ms").default("0").valid(Between(0, 31_536_000_000));

    /// The time until which records were appended under `ottla.delivery.previous.delay.ms`, in milliseconds since 1970.
    OTTLA_DELIVERY_PREVIOUS_UNTIL: i64 = long("ottla.delivery.previous.until").default("0").valid(AtLeast(0));

    /// Whether the files of the topic's Iceberg table are deleted when the topic is purged.
    OTTLA_ICEBERG_DELETE: bool = boolean("ottla.iceberg.delete").default("true");

    /// The version of the mapping from fields to columns that a new or rebuilt Iceberg table gets. Set it to 1 to keep
    /// the columns of a table with that mapping through a rebuild.
    OTTLA_ICEBERG_MAPPING: i64 = int("ottla.iceberg.mapping").default("2").valid(Between(1, 2));

    /// Whether the topic's records are also written to an Iceberg table in `ottla.tier.url`. `key_value` keeps the values
    /// as bytes. `value_schema_id_prefix` converts each value to columns with the schema that it names, and
    /// `value_schema_latest` with the latest schema of the topic's subject; append `:protobuf_name=NAME` to select a message.
    /// `json` reads JSON without a registry. `disabled` keeps an existing table.
    OTTLA_ICEBERG_MODE: String = string("ottla.iceberg.mode").default("disabled").valid(TableMode);

    /// How long a file of the topic's Iceberg table is kept after the timestamp of its newest row. Records that are
    /// already older get no row. -1 means no limit.
    OTTLA_ICEBERG_RETENTION_MS: i64 = long("ottla.iceberg.retention.ms").default("-1").valid(AtLeast(-1));

    /// Which records a new or rebuilt Iceberg table keeps: `all`, or the `latest` of each key, like a fully compacted topic.
    /// The table also needs `ottla.iceberg.mode`.
    OTTLA_ICEBERG_ROWS: String = string("ottla.iceberg.rows").default("all").valid(OneOf(&["all", "latest"]));

    /// How long a snapshot of the topic's Iceberg table is kept after the next one has replaced it. At most 6,000 are kept.
    /// Unless this is set, a table with the latest rows, a shorter retention or a target lag below 30 seconds keeps fewer.
    OTTLA_ICEBERG_SNAPSHOT_LIFETIME_MS: i64 =
        long("ottla.iceberg.snapshot.lifetime.ms").default("93600000").valid(AtLeast(0));

    /// The interval between the commits to the topic's Iceberg table. It is shorter if 512 MiB of records are waiting, or
    /// if the topic's retention would otherwise delete them.
    OTTLA_ICEBERG_TARGET_LAG_MS: i64 =
        long("ottla.iceberg.target.lag.ms").default("60000").valid(Between(10, 31_536_000_000));

    /// The racks whose replicas should lead, best first. A replica in another rack leads only if none of those is in sync.
    /// An empty list means no preference.
    OTTLA_LEADER_RACKS: String = inherited("ottla.leader.racks", node_keys::OTTLA_LEADER_RACKS);

    /// The defaults that a topic policy, a mirror link or a restore has given the topic, as `KEY=VALUE;KEY=VALUE`. A key that
    /// the topic's owner has set begins with `overridden.`. A deleted key returns to its value in this list, until `ottla
    /// configs alter --unpin` releases it.
    OTTLA_PINNED_DEFAULTS: String = string("ottla.pinned.defaults").default("");

    /// Like `ottla.protobuf.value.schema`, for keys.
    OTTLA_PROTOBUF_KEY_SCHEMA: String = string("ottla.protobuf.key.schema").default("");

    /// The schema of Protobuf values that have no schema id, as `SUBJECT` or `SUBJECT#MESSAGE`. The console, filters and
    /// the command line use the subject's latest version, and by default its first message.
    OTTLA_PROTOBUF_VALUE_SCHEMA: String = string("ottla.protobuf.value.schema").default("");

    /// Whether Ottla's schema registry is the only writer of this topic, which must be `_schemas`. Otherwise the
    /// registry only reads the topic, and clients may write to it.
    OTTLA_SCHEMA_REGISTRY: bool = boolean("ottla.schema.registry").default("false");

    /// Whether disk space is reserved for a whole segment when it is created.
    PREALLOCATE: bool = inherited("preallocate", node_keys::LOG_PREALLOCATE);

    /// A segment is uploaded once this many bytes follow it, even before `remote.copy.lag.ms` has passed. -1 means
    /// `local.retention.bytes`.
    REMOTE_COPY_LAG_BYTES: i64 = inherited("remote.copy.lag.bytes", node_keys::LOG_REMOTE_COPY_LAG_BYTES);

    /// How long after its largest timestamp a segment is uploaded. 0 means at once, and -1 means `local.retention.ms`.
    REMOTE_COPY_LAG_MS: i64 = inherited("remote.copy.lag.ms", node_keys::LOG_REMOTE_COPY_LAG_MS);

    /// Stops a tiered topic's uploads and keeps its remote records readable. The local retention must equal the total
    /// retention.
    REMOTE_LOG_COPY_DISABLE: bool = boolean("remote.log.copy.disable").default("false");

    /// Must be `true` to turn `remote.storage.enable` off, which deletes the topic's remote records.
    REMOTE_LOG_DELETE_ON_DISABLE: bool = boolean("remote.log.delete.on.disable").default("false");

    /// Whether the topic's records are uploaded to the object store that `ottla.tier.url` names.
    REMOTE_STORAGE_ENABLE: bool = boolean("remote.storage.enable").default("false");

    /// The size to which a partition may grow before its oldest segments are deleted. -1 means no limit.
    RETENTION_BYTES: i64 = inherited("retention.bytes", node_keys::LOG_RETENTION_BYTES);

    /// How long a segment is retained after its largest timestamp. -1 means no limit.
    RETENTION_MS: i64 = inherited("retention.ms", node_keys::LOG_RETENTION_MS)
        .default("604800000")
        .synonyms(&[
            BrokerSynonym::of(node_keys::LOG_RETENTION_MS.name),
            BrokerSynonym::scaled(node_keys::LOG_RETENTION_MINUTES.name, 60_000),
            BrokerSynonym::scaled(node_keys::LOG_RETENTION_HOURS.name, 3_600_000),
        ]);

    /// The size at which the log rolls to a new segment.
    SEGMENT_BYTES: i64 = inherited("segment.bytes", node_keys::LOG_SEGMENT_BYTES);

    /// The maximum size of an index file. The log rolls to a new segment when the index is full.
    SEGMENT_INDEX_BYTES: i64 = inherited("segment.index.bytes", node_keys::LOG_INDEX_SIZE_MAX_BYTES);

    /// The maximum jitter that is subtracted from `segment.ms`, so that partitions do not all roll at once.
    SEGMENT_JITTER_MS: i64 = inherited("segment.jitter.ms", node_keys::LOG_ROLL_JITTER_MS)
        .default("0")
        .synonyms(&[
            BrokerSynonym::of(node_keys::LOG_ROLL_JITTER_MS.name),
            BrokerSynonym::scaled(node_keys::LOG_ROLL_JITTER_HOURS.name, 3_600_000),
        ]);

    /// The age at which the log rolls to a new segment, so that retention can delete the old one.
    SEGMENT_MS: i64 = inherited("segment.ms", node_keys::LOG_ROLL_MS)
        .default("604800000")
        .synonyms(&[
            BrokerSynonym::of(node_keys::LOG_ROLL_MS.name),
            BrokerSynonym::scaled(node_keys::LOG_ROLL_HOURS.name, 3_600_000),
        ]);

    /// Whether a replica that may lack acknowledged records can be elected leader when no other replica is available.
    /// This can lose data.
    UNCLEAN_LEADER_ELECTION_ENABLE: bool =
        inherited("unclean.leader.election.enable", node_keys::UNCLEAN_LEADER_ELECTION_ENABLE);
}

/// The definitions of all topic configuration keys, sorted by name.
pub static TOPIC_CONFIGS: &[super::ConfigDef] = DEFS;
