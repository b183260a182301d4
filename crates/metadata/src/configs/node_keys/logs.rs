//! The node keys for record batches, segments, retention and compaction.

use crate::configs::UpdateMode::{PerBroker, ReadOnly};
use crate::configs::ValidValues::{AnyOf, AtLeast, Between, DefaultOr, OneOf, Ratio};
use crate::configs::key::{NEVER, NoDefault, NodeKey, config_keys};

config_keys! {
    NodeKey, ReadOnly;

    /// Default of the topic key `compression.gzip.level`.
    COMPRESSION_GZIP_LEVEL: i32 =
        int("compression.gzip.level").default("-1").valid(DefaultOr(1, 9)).update(PerBroker);

    /// Default of the topic key `compression.lz4.level`.
    COMPRESSION_LZ4_LEVEL: i32 =
        int("compression.lz4.level").default("9").valid(Between(1, 17)).update(PerBroker);

    /// Default of the topic key `compression.type`.
    COMPRESSION_TYPE: String = string("compression.type")
        .default("producer")
        .valid(OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]))
        .update(PerBroker);

    /// Default of the topic key `compression.zstd.level`.
    COMPRESSION_ZSTD_LEVEL: i32 =
        int("compression.zstd.level").default("3").valid(Between(-131_072, 22)).update(PerBroker);

    /// How long a cleaner thread sleeps when no log needs compaction.
    LOG_CLEANER_BACKOFF_MS: u64 =
        long("log.cleaner.backoff.ms").default("15000").valid(AtLeast(0)).update(PerBroker);

    /// The total memory for the offset maps of all cleaner threads. Each key takes 24 bytes, and each thread needs more
    /// than 1 MiB. The memory is allocated only while a log is being compacted, and only as much as that log's records
    /// need. Unless this is set, a node with less than 5 GiB of memory uses less than the default.
    LOG_CLEANER_DEDUPE_BUFFER_SIZE: u64 = long("log.cleaner.dedupe.buffer.size")
        .default("134217728")
        .valid(AtLeast((1 << 20) + 1))
        .update(PerBroker);

    /// Default of the topic key `delete.retention.ms`.
    LOG_CLEANER_DELETE_RETENTION_MS: i64 =
        long("log.cleaner.delete.retention.ms").default("86400000").valid(AtLeast(0)).update(PerBroker);

    /// Whether this broker compacts logs whose `cleanup.policy` contains `compact`.
    LOG_CLEANER_ENABLE: bool = boolean("log.cleaner.enable").default("true");

    /// The maximum load factor of the log cleaner's offset map. A fuller map holds more keys but is slower.
    LOG_CLEANER_IO_BUFFER_LOAD_FACTOR: f64 =
        double("log.cleaner.io.buffer.load.factor").default("0.9").valid(Ratio).update(PerBroker);

    /// The total size of the I/O buffers of all cleaner threads, in bytes.
    LOG_CLEANER_IO_BUFFER_SIZE: u64 =
        int("log.cleaner.io.buffer.size").default("524288").valid(AtLeast(0)).update(PerBroker);

    /// The maximum bytes per second that all cleaner threads together read and write.
    LOG_CLEANER_IO_MAX_BYTES_PER_SECOND: f64 =
        double("log.cleaner.io.max.bytes.per.second").default("1.7976931348623157E308").update(PerBroker);

    /// Default of the topic key `max.compaction.lag.ms`.
    LOG_CLEANER_MAX_COMPACTION_LAG_MS: i64 =
        long("log.cleaner.max.compaction.lag.ms").default(NEVER).valid(AtLeast(1)).update(PerBroker);

    /// Default of the topic key `min.cleanable.dirty.ratio`.
    LOG_CLEANER_MIN_CLEANABLE_RATIO: f64 =
        double("log.cleaner.min.cleanable.ratio").default("0.5").valid(Ratio).update(PerBroker);

    /// Default of the topic key `min.compaction.lag.ms`.
    LOG_CLEANER_MIN_COMPACTION_LAG_MS: i64 =
        long("log.cleaner.min.compaction.lag.ms").default("0").valid(AtLeast(0)).update(PerBroker);

    /// The number of threads that compact logs. Each compacts one log at a time.
    LOG_CLEANER_THREADS: usize = int("log.cleaner.threads").default("1").valid(AtLeast(0)).update(PerBroker);

    /// Default of the topic key `cleanup.policy`.
    LOG_CLEANUP_POLICY: String =
        list("log.cleanup.policy").default("delete").valid(AnyOf(&["compact", "delete"])).update(PerBroker);

    /// Default of the topic key `flush.messages` (Kafka's default: 9223372036854775807).
    LOG_FLUSH_INTERVAL_MESSAGES: i64 =
        long("log.flush.interval.messages").default("1").valid(AtLeast(1)).update(PerBroker);

    /// Default of the topic key `flush.ms`. If it is not set, logs are not flushed on a timer.
    LOG_FLUSH_INTERVAL_MS: NoDefault = long("log.flush.interval.ms").valid(AtLeast(0)).update(PerBroker);

    /// Default of the topic key `index.interval.bytes`.
    LOG_INDEX_INTERVAL_BYTES: i32 =
        int("log.index.interval.bytes").default("4096").valid(AtLeast(0)).update(PerBroker);

    /// Default of the topic key `segment.index.bytes`.
    LOG_INDEX_SIZE_MAX_BYTES: i32 =
        int("log.index.size.max.bytes").default("10485760").valid(AtLeast(4)).update(PerBroker);

    /// Default of the topic key `message.timestamp.after.max.ms`.
    LOG_MESSAGE_TIMESTAMP_AFTER_MAX_MS: i64 =
        long("log.message.timestamp.after.max.ms").default("3600000").valid(AtLeast(0)).update(PerBroker);

    /// Default of the topic key `message.timestamp.before.max.ms`.
    LOG_MESSAGE_TIMESTAMP_BEFORE_MAX_MS: i64 =
        long("log.message.timestamp.before.max.ms").default(NEVER).valid(AtLeast(0)).update(PerBroker);

    /// Default of the topic key `message.timestamp.type`.
    LOG_MESSAGE_TIMESTAMP_TYPE: String = string("log.message.timestamp.type")
        .default("CreateTime")
        .valid(OneOf(&["CreateTime", "LogAppendTime"]))
        .update(PerBroker);

    /// Default of the topic key `preallocate`.
    LOG_PREALLOCATE: bool = boolean("log.preallocate").default("false").update(PerBroker);

    /// Default of the topic key `retention.bytes`.
    LOG_RETENTION_BYTES: i64 = long("log.retention.bytes").default("-1").valid(AtLeast(-1)).update(PerBroker);

    /// How often a broker checks for segments that exceed `retention.ms` or `retention.bytes`.
    LOG_RETENTION_CHECK_INTERVAL_MS: u64 =
        long("log.retention.check.interval.ms").default("300000").valid(AtLeast(1));

    /// Default of the topic key `retention.ms`, in hours. Used if neither `log.retention.ms` nor
    /// `log.retention.minutes` is set.
    LOG_RETENTION_HOURS: i32 = int("log.retention.hours").default("168").valid(AtLeast(-1)).update(PerBroker);

    /// Default of the topic key `retention.ms`, in minutes. Used if `log.retention.ms` is not set.
    LOG_RETENTION_MINUTES: NoDefault = int("log.retention.minutes").valid(AtLeast(-1)).update(PerBroker);

    /// Default of the topic key `retention.ms`.
    LOG_RETENTION_MS: NoDefault = long("log.retention.ms").valid(AtLeast(-1)).update(PerBroker);

    /// Default of the topic key `segment.ms`, in hours. Used if `log.roll.ms` is not set.
    LOG_ROLL_HOURS: i32 = int("log.roll.hours").default("168").valid(AtLeast(1)).update(PerBroker);

    /// Default of the topic key `segment.jitter.ms`, in hours. Used if `log.roll.jitter.ms` is not set.
    LOG_ROLL_JITTER_HOURS: i32 =
        int("log.roll.jitter.hours").default("0").valid(AtLeast(0)).update(PerBroker);

    /// Default of the topic key `segment.jitter.ms`.
    LOG_ROLL_JITTER_MS: NoDefault = long("log.roll.jitter.ms").valid(AtLeast(0)).update(PerBroker);

    /// Default of the topic key `segment.ms`.
    LOG_ROLL_MS: NoDefault = long("log.roll.ms").valid(AtLeast(1)).update(PerBroker);

    /// Default of the topic key `segment.bytes`.
    LOG_SEGMENT_BYTES: i32 =
        int("log.segment.bytes").default("1073741824").valid(AtLeast(1_048_576)).update(PerBroker);

    /// Default of the topic key `file.delete.delay.ms`.
    LOG_SEGMENT_DELETE_DELAY_MS: i64 =
        long("log.segment.delete.delay.ms").default("60000").valid(AtLeast(0)).update(PerBroker);

    /// Default of the topic key `max.decompressed.message.bytes`.
    MAX_DECOMPRESSED_MESSAGE_BYTES: i32 = int("max.decompressed.message.bytes")
        .default("2147483639")
        .valid(Between(1, 2_147_483_639))
        .update(PerBroker);

    /// Default of the topic key `max.message.bytes`.
    MESSAGE_MAX_BYTES: i32 = int("message.max.bytes").default("1048588").valid(AtLeast(0)).update(PerBroker);

    /// How the broker validates produced batches. `full` validates every record, as Kafka does. `header` validates only
    /// the batch header and the checksum.
    OTTLA_BATCH_VALIDATION: String =
        string("ottla.batch.validation").default("full").valid(OneOf(&["full", "header"]));
}
