//! Every key of a node's file that Ottla honours. Names, types and defaults are Kafka's 4.x, except for
//! what the documentation of a key says; keys of Ottla's own begin with `ottla.`. One table, as long as there are
//! keys.

use super::def::{ConfigDef, ConfigKind, UpdateMode, Valid};

/// A key that is read once, when the node starts.
const fn fixed(
    name: &'static str,
    kind: ConfigKind,
    default: Option<&'static str>,
    valid: Valid,
    doc: &'static str,
) -> ConfigDef {
    ConfigDef {
        name,
        kind,
        default,
        update: UpdateMode::ReadOnly,
        synonyms: &[],
        valid,
        doc,
    }
}

/// The default of a topic's key, which can be changed while the cluster runs.
const fn topic_default(
    name: &'static str,
    kind: ConfigKind,
    default: Option<&'static str>,
    valid: Valid,
    doc: &'static str,
) -> ConfigDef {
    ConfigDef {
        name,
        kind,
        default,
        update: UpdateMode::PerBroker,
        synonyms: &[],
        valid,
        doc,
    }
}

/// A key that is no topic's and can be changed while the node runs.
pub(super) const fn live(
    name: &'static str,
    kind: ConfigKind,
    default: &'static str,
    valid: Valid,
    doc: &'static str,
) -> ConfigDef {
    topic_default(name, kind, Some(default), valid, doc)
}

/// A key that Kafka changes while the node runs, and Ottla reads when it starts.
const fn taken(
    name: &'static str,
    kind: ConfigKind,
    default: &'static str,
    valid: Valid,
    doc: &'static str,
) -> ConfigDef {
    ConfigDef {
        update: UpdateMode::Taken,
        ..live(name, kind, default, valid, doc)
    }
}

/// As [`topic_default`], for what all nodes must agree on.
const fn agreed(
    name: &'static str,
    kind: ConfigKind,
    default: Option<&'static str>,
    valid: Valid,
    doc: &'static str,
) -> ConfigDef {
    ConfigDef {
        update: UpdateMode::ClusterWide,
        ..topic_default(name, kind, default, valid, doc)
    }
}

/// `Long.MAX_VALUE`: Kafka's way of writing "never".
const NEVER: &str = "9223372036854775807";

/// Node keys, in the order of their names.
pub static NODE_CONFIGS: &[ConfigDef] = &[
    fixed(
        "add.partitions.to.txn.retry.backoff.max.ms",
        ConfigKind::Int,
        Some("100"),
        Valid::AtLeast(0),
        "For how long a partition's leader asks a transaction's coordinator again, before the producer has to send \
         again: the markers of its last transaction are still being written, or the coordinator is being replaced.",
    ),
    fixed(
        "add.partitions.to.txn.retry.backoff.ms",
        ConfigKind::Int,
        Some("20"),
        Valid::AtLeast(1),
        "How long it waits in between.",
    ),
    fixed(
        "advertised.listeners",
        ConfigKind::List,
        None,
        Valid::Any,
        "What clients are told to connect to, as `NAME://host:port`. Default: `listeners`, with the machine's \
         host name where a listener binds every interface, or `localhost` and a warning if that name does not \
         resolve to the machine.",
    ),
    fixed(
        "allow.everyone.if.no.acl.found",
        ConfigKind::Boolean,
        Some("false"),
        Valid::Any,
        "With an authorizer: whether everybody may do what no ACL is about.",
    ),
    fixed(
        "authorizer.class.name",
        ConfigKind::String,
        Some(""),
        Valid::Any,
        "`org.apache.kafka.metadata.authorizer.StandardAuthorizer` has ACLs decide what clients may do. Without it \
         everybody may do everything.",
    ),
    fixed(
        "auto.create.topics.enable",
        ConfigKind::Boolean,
        Some("true"),
        Valid::Any,
        "Whether a topic that a client asks for is created where it does not exist.",
    ),
    fixed(
        "auto.leader.rebalance.enable",
        ConfigKind::Boolean,
        Some("true"),
        Valid::Any,
        "Whether the controller hands leadership back to preferred leaders. Read by controllers.",
    ),
    fixed(
        "broker.heartbeat.interval.ms",
        ConfigKind::Int,
        Some("500"),
        Valid::AtLeast(1),
        "How often a broker tells the controller that it is alive (Kafka: 2000).",
    ),
    fixed(
        "broker.rack",
        ConfigKind::String,
        None,
        Valid::Any,
        "Where the broker stands: replicas of a partition are spread over racks.",
    ),
    fixed(
        "broker.session.timeout.ms",
        ConfigKind::Int,
        Some("3000"),
        Valid::AtLeast(100),
        "How long a broker may be silent before it is fenced (Kafka: 9000). A broker whose process died is \
         fenced at once.",
    ),
    topic_default(
        "compression.gzip.level",
        ConfigKind::Int,
        Some("-1"),
        Valid::DefaultOr(1, 9),
        "Default of the topic key `compression.gzip.level`.",
    ),
    topic_default(
        "compression.lz4.level",
        ConfigKind::Int,
        Some("9"),
        Valid::Between(1, 17),
        "Default of the topic key `compression.lz4.level`.",
    ),
    topic_default(
        "compression.type",
        ConfigKind::String,
        Some("producer"),
        Valid::OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]),
        "Default of the topic key `compression.type`.",
    ),
    topic_default(
        "compression.zstd.level",
        ConfigKind::Int,
        Some("3"),
        Valid::Between(-131_072, 22),
        "Default of the topic key `compression.zstd.level`.",
    ),
    fixed(
        "config.providers",
        ConfigKind::List,
        Some(""),
        Valid::Any,
        "The names of the [config providers](security.md#secrets-from-files-and-the-environment) that placeholders in this \
         node's configuration may use. Each needs `config.providers.NAME.class`.",
    ),
    fixed(
        "connection.failed.authentication.delay.ms",
        ConfigKind::Int,
        Some("100"),
        Valid::AtLeast(0),
        "How late a refused login is answered.",
    ),
    fixed(
        "connections.max.idle.ms",
        ConfigKind::Long,
        Some("600000"),
        Valid::AtLeast(-1),
        "After how long without a request a connection is closed; -1: never.",
    ),
    fixed(
        "connections.max.reauth.ms",
        ConfigKind::Long,
        Some("0"),
        Valid::AtLeast(0),
        "After how long a client has to log in again on the same connection; 0: never.",
    ),
    fixed(
        "controller.listener.names",
        ConfigKind::List,
        Some("CONTROLLER"),
        Valid::Any,
        "Which of `listeners` is a controller's internal port.",
    ),
    fixed(
        "controller.quorum.auto.join.enable",
        ConfigKind::Boolean,
        Some("false"),
        Valid::Any,
        "Whether a controller that is in no quorum has itself added to the one that it finds. It takes the place of the one \
         that has its `node.id` on another disk.",
    ),
    fixed(
        "controller.quorum.bootstrap.servers",
        ConfigKind::List,
        Some(""),
        Valid::Any,
        "Internal ports of some controllers, as `host:port`: they say who the others are. For nodes that join a cluster.",
    ),
    fixed(
        "controller.quorum.voters",
        ConfigKind::List,
        None,
        Valid::NonEmpty,
        "Every controller, as `id@host:port` of its internal port. Required, but for nodes that join a cluster and have \
         `controller.quorum.bootstrap.servers`.",
    ),
    fixed(
        "default.replication.factor",
        ConfigKind::Int,
        Some("1"),
        Valid::Between(1, 32_767),
        "The replication factor of topics that are created without one. Read by controllers.",
    ),
    fixed(
        "delete.topic.enable",
        ConfigKind::Boolean,
        Some("true"),
        Valid::Any,
        "Whether topics can be deleted. Read by controllers.",
    ),
    live(
        "follower.replication.throttled.rate",
        ConfigKind::Long,
        NEVER,
        Valid::AtLeast(0),
        "The most bytes that a broker receives in a second for replicas that are not in sync and that \
         `follower.replication.throttled.replicas` of their topics lists; 0 all but stops them.",
    ),
    fixed(
        "group.consumer.assignors",
        ConfigKind::List,
        Some("uniform,range"),
        Valid::OneOf(&["uniform", "range"]),
        "The assignors that groups of the KIP-848 protocol may ask for. The first is for groups that ask for none.",
    ),
    fixed(
        "group.consumer.heartbeat.interval.ms",
        ConfigKind::Int,
        Some("5000"),
        Valid::AtLeast(1),
        "How often members of the KIP-848 protocol are to send heartbeats. Default of the group key \
         `consumer.heartbeat.interval.ms`.",
    ),
    fixed(
        "group.consumer.max.heartbeat.interval.ms",
        ConfigKind::Int,
        Some("15000"),
        Valid::AtLeast(1),
        "The longest heartbeat interval that may be set. Read by controllers too.",
    ),
    fixed(
        "group.consumer.max.session.timeout.ms",
        ConfigKind::Int,
        Some("60000"),
        Valid::AtLeast(1),
        "The longest session timeout that may be set for the KIP-848 protocol. Read by controllers too.",
    ),
    fixed(
        "group.consumer.max.size",
        ConfigKind::Int,
        Some("2147483647"),
        Valid::AtLeast(1),
        "How many members a group of the KIP-848 protocol may have.",
    ),
    fixed(
        "group.consumer.migration.policy",
        ConfigKind::String,
        Some("bidirectional"),
        Valid::OneOfAnyCase(&["disabled", "upgrade", "downgrade", "bidirectional"]),
        "Whether a group with members may go from the classic protocol to that of KIP-848 (`upgrade`), back \
         (`downgrade`), both or neither.",
    ),
    fixed(
        "group.consumer.min.heartbeat.interval.ms",
        ConfigKind::Int,
        Some("5000"),
        Valid::AtLeast(1),
        "The shortest heartbeat interval that may be set. Read by controllers too.",
    ),
    fixed(
        "group.consumer.min.session.timeout.ms",
        ConfigKind::Int,
        Some("45000"),
        Valid::AtLeast(1),
        "The shortest session timeout that may be set for the KIP-848 protocol. Read by controllers too.",
    ),
    fixed(
        "group.consumer.session.timeout.ms",
        ConfigKind::Int,
        Some("45000"),
        Valid::AtLeast(1),
        "How long members of the KIP-848 protocol may be silent. Default of the group key \
         `consumer.session.timeout.ms`.",
    ),
    fixed(
        "group.initial.rebalance.delay.ms",
        ConfigKind::Int,
        Some("3000"),
        Valid::AtLeast(0),
        "How long the first rebalance of an empty group of the classic protocol waits for more members.",
    ),
    fixed(
        "group.max.session.timeout.ms",
        ConfigKind::Int,
        Some("1800000"),
        Valid::AtLeast(1),
        "The longest session timeout that a member of the classic protocol may ask for.",
    ),
    fixed(
        "group.max.size",
        ConfigKind::Int,
        Some("2147483647"),
        Valid::AtLeast(1),
        "How many members a group of the classic protocol may have.",
    ),
    fixed(
        "group.min.session.timeout.ms",
        ConfigKind::Int,
        Some("6000"),
        Valid::AtLeast(1),
        "The shortest session timeout that a member of the classic protocol may ask for.",
    ),
    fixed(
        "inter.broker.listener.name",
        ConfigKind::String,
        None,
        Valid::Any,
        "Which of `listeners` is a broker's internal port. Default: the one named INTERNAL, else the first \
         client port + 10000 on the loopback interface.",
    ),
    fixed(
        "leader.imbalance.check.interval.seconds",
        ConfigKind::Long,
        Some("300"),
        Valid::AtLeast(1),
        "How often leadership is handed back to preferred leaders. Read by controllers.",
    ),
    live(
        "leader.replication.throttled.rate",
        ConfigKind::Long,
        NEVER,
        Valid::AtLeast(0),
        "The most bytes that a broker sends in a second to replicas that are not in sync, of partitions that \
         `leader.replication.throttled.replicas` of their topics lists; 0 all but stops them.",
    ),
    fixed(
        "listener.security.protocol.map",
        ConfigKind::List,
        None,
        Valid::Any,
        "How each listener protects its connections, as `NAME:PROTOCOL`. PLAINTEXT is the only protocol that \
         `listeners` may have so far.",
    ),
    fixed(
        "listeners",
        ConfigKind::List,
        Some("PLAINTEXT://:9092"),
        Valid::NonEmpty,
        "Where the node listens, as `NAME://host:port`; an empty host is every interface.",
    ),
    live(
        "log.cleaner.backoff.ms",
        ConfigKind::Long,
        "15000",
        Valid::AtLeast(0),
        "How long a log cleaner waits where no log is due for compaction.",
    ),
    live(
        "log.cleaner.dedupe.buffer.size",
        ConfigKind::Long,
        "134217728",
        Valid::AtLeast((1 << 20) + 1),
        "Memory for the maps of keys that compaction makes, over all cleaner threads: 24 bytes for each key, \
         and more than 1 MiB for each thread. \
         It is taken for as long as a log is compacted, and no more of it than the log has records.",
    ),
    topic_default(
        "log.cleaner.delete.retention.ms",
        ConfigKind::Long,
        Some("86400000"),
        Valid::AtLeast(0),
        "Default of the topic key `delete.retention.ms`.",
    ),
    fixed(
        "log.cleaner.enable",
        ConfigKind::Boolean,
        Some("true"),
        Valid::Any,
        "Whether this broker compacts logs whose `cleanup.policy` contains `compact`.",
    ),
    live(
        "log.cleaner.io.buffer.load.factor",
        ConfigKind::Double,
        "0.9",
        Valid::Ratio,
        "How full a map of keys may get: fuller maps hold more keys and are slower.",
    ),
    live(
        "log.cleaner.io.buffer.size",
        ConfigKind::Int,
        "524288",
        Valid::AtLeast(0),
        "Bytes that compaction reads and writes at once, over all cleaner threads.",
    ),
    live(
        "log.cleaner.io.max.bytes.per.second",
        ConfigKind::Double,
        "1.7976931348623157E308",
        Valid::Any,
        "The most bytes that compaction reads and writes in a second, over all cleaner threads.",
    ),
    topic_default(
        "log.cleaner.max.compaction.lag.ms",
        ConfigKind::Long,
        Some(NEVER),
        Valid::AtLeast(1),
        "Default of the topic key `max.compaction.lag.ms`.",
    ),
    topic_default(
        "log.cleaner.min.cleanable.ratio",
        ConfigKind::Double,
        Some("0.5"),
        Valid::Ratio,
        "Default of the topic key `min.cleanable.dirty.ratio`.",
    ),
    topic_default(
        "log.cleaner.min.compaction.lag.ms",
        ConfigKind::Long,
        Some("0"),
        Valid::AtLeast(0),
        "Default of the topic key `min.compaction.lag.ms`.",
    ),
    live(
        "log.cleaner.threads",
        ConfigKind::Int,
        "1",
        Valid::AtLeast(0),
        "Threads that compact logs; one log at a time each.",
    ),
    topic_default(
        "log.cleanup.policy",
        ConfigKind::List,
        Some("delete"),
        Valid::AnyOf(&["compact", "delete"]),
        "Default of the topic key `cleanup.policy`.",
    ),
    fixed(
        "log.dir",
        ConfigKind::String,
        None,
        Valid::NonEmpty,
        "The node's data directory, where `log.dirs` is not set.",
    ),
    fixed(
        "log.dirs",
        ConfigKind::List,
        None,
        Valid::NonEmpty,
        "The node's data directories, one for each disk. A new replica goes where the fewest are; a directory that fails takes only its replicas offline. Required, unless `log.dir` is set.",
    ),
    topic_default(
        "log.flush.interval.messages",
        ConfigKind::Long,
        Some("1"),
        Valid::AtLeast(1),
        "Default of the topic key `flush.messages` (Kafka: 9223372036854775807).",
    ),
    topic_default(
        "log.flush.interval.ms",
        ConfigKind::Long,
        None,
        Valid::AtLeast(0),
        "Default of the topic key `flush.ms`. Where it is not set: never.",
    ),
    topic_default(
        "log.index.interval.bytes",
        ConfigKind::Int,
        Some("4096"),
        Valid::AtLeast(0),
        "Default of the topic key `index.interval.bytes`.",
    ),
    topic_default(
        "log.index.size.max.bytes",
        ConfigKind::Int,
        Some("10485760"),
        Valid::AtLeast(4),
        "Default of the topic key `segment.index.bytes`.",
    ),
    topic_default(
        "log.message.timestamp.after.max.ms",
        ConfigKind::Long,
        Some("3600000"),
        Valid::AtLeast(0),
        "Default of the topic key `message.timestamp.after.max.ms`.",
    ),
    topic_default(
        "log.message.timestamp.before.max.ms",
        ConfigKind::Long,
        Some(NEVER),
        Valid::AtLeast(0),
        "Default of the topic key `message.timestamp.before.max.ms`.",
    ),
    topic_default(
        "log.message.timestamp.type",
        ConfigKind::String,
        Some("CreateTime"),
        Valid::OneOf(&["CreateTime", "LogAppendTime"]),
        "Default of the topic key `message.timestamp.type`.",
    ),
    topic_default(
        "log.preallocate",
        ConfigKind::Boolean,
        Some("false"),
        Valid::Any,
        "Default of the topic key `preallocate`.",
    ),
    topic_default(
        "log.retention.bytes",
        ConfigKind::Long,
        Some("-1"),
        Valid::AtLeast(-1),
        "Default of the topic key `retention.bytes`.",
    ),
    fixed(
        "log.retention.check.interval.ms",
        ConfigKind::Long,
        Some("300000"),
        Valid::AtLeast(1),
        "How often a broker looks for segments that `retention.ms` or `retention.bytes` no longer keep.",
    ),
    topic_default(
        "log.retention.hours",
        ConfigKind::Int,
        Some("168"),
        Valid::AtLeast(-1),
        "Default of the topic key `retention.ms`, in hours, where neither milliseconds nor minutes are set.",
    ),
    topic_default(
        "log.retention.minutes",
        ConfigKind::Int,
        None,
        Valid::AtLeast(-1),
        "Default of the topic key `retention.ms`, in minutes, where milliseconds are not set.",
    ),
    topic_default(
        "log.retention.ms",
        ConfigKind::Long,
        None,
        Valid::AtLeast(-1),
        "Default of the topic key `retention.ms`.",
    ),
    topic_default(
        "log.roll.hours",
        ConfigKind::Int,
        Some("168"),
        Valid::AtLeast(1),
        "Default of the topic key `segment.ms`, in hours, where milliseconds are not set.",
    ),
    topic_default(
        "log.roll.ms",
        ConfigKind::Long,
        None,
        Valid::AtLeast(1),
        "Default of the topic key `segment.ms`.",
    ),
    topic_default(
        "log.segment.bytes",
        ConfigKind::Int,
        Some("1073741824"),
        Valid::AtLeast(1_048_576),
        "Default of the topic key `segment.bytes`.",
    ),
    topic_default(
        "log.segment.delete.delay.ms",
        ConfigKind::Long,
        Some("60000"),
        Valid::AtLeast(0),
        "Default of the topic key `file.delete.delay.ms`.",
    ),
    live(
        "max.connection.creation.rate",
        ConfigKind::Int,
        "2147483647",
        Valid::AtLeast(0),
        "How many new client connections a broker takes a second; further ones wait to be accepted.",
    ),
    live(
        "max.connections",
        ConfigKind::Int,
        "2147483647",
        Valid::AtLeast(0),
        "How many client connections a broker takes at a time.",
    ),
    live(
        "max.connections.per.ip",
        ConfigKind::Int,
        "2147483647",
        Valid::AtLeast(0),
        "How many client connections a broker takes at a time from one address.",
    ),
    topic_default(
        "max.decompressed.message.bytes",
        ConfigKind::Int,
        Some("2147483639"),
        Valid::Between(1, 2_147_483_639),
        "Default of the topic key `max.decompressed.message.bytes`.",
    ),
    fixed(
        "max.request.partition.size.limit",
        ConfigKind::Int,
        Some("2000"),
        Valid::AtLeast(1),
        "How many partitions one answer to DescribeTopicPartitions describes at most.",
    ),
    topic_default(
        "message.max.bytes",
        ConfigKind::Int,
        Some("1048588"),
        Valid::AtLeast(0),
        "Default of the topic key `max.message.bytes`.",
    ),
    fixed(
        "metadata.log.dir",
        ConfigKind::String,
        None,
        Valid::NonEmpty,
        "A controller's directory for the metadata log. Default: the first data directory.",
    ),
    agreed(
        "min.insync.replicas",
        ConfigKind::Int,
        None,
        Valid::AtLeast(1),
        "Default of the topic key `min.insync.replicas`. All nodes agree on it: it is read from the controllers' \
         files (the first active controller that has it records it as the cluster-wide default), not from brokers'. \
         Where it is not set: 2 where the replication factor is 3 or more, else 1.",
    ),
    fixed(
        "node.id",
        ConfigKind::Int,
        None,
        Valid::AtLeast(0),
        "The node's number, unique over brokers and controllers. Required.",
    ),
    taken(
        "num.io.threads",
        ConfigKind::Int,
        "8",
        Valid::AtLeast(1),
        "How many threads read and append.",
    ),
    fixed(
        "num.partitions",
        ConfigKind::Int,
        Some("1"),
        Valid::AtLeast(1),
        "How many partitions topics get that are created without a number. Read by controllers.",
    ),
    taken(
        "num.recovery.threads.per.data.dir",
        ConfigKind::Int,
        "2",
        Valid::AtLeast(1),
        "How many logs of a data directory are recovered at a time after an unclean stop.",
    ),
    fixed(
        "offset.metadata.max.bytes",
        ConfigKind::Int,
        Some("4096"),
        Valid::AtLeast(0),
        "The longest text that may be committed with an offset.",
    ),
    fixed(
        "offsets.commit.timeout.ms",
        ConfigKind::Int,
        Some("5000"),
        Valid::AtLeast(1),
        "How long a commit, or what else a group's coordinator writes, waits for the in-sync replicas.",
    ),
    fixed(
        "offsets.retention.check.interval.ms",
        ConfigKind::Long,
        Some("600000"),
        Valid::AtLeast(1),
        "How often committed offsets are looked through for those that have expired.",
    ),
    fixed(
        "offsets.retention.minutes",
        ConfigKind::Int,
        Some("10080"),
        Valid::AtLeast(1),
        "How long offsets that nobody reads on from are kept: of a classic group since it has no members any more, of one of the KIP-848 protocol, and of consumers that are in no group, since each was committed.",
    ),
    fixed(
        "offsets.topic.num.partitions",
        ConfigKind::Int,
        Some("50"),
        Valid::AtLeast(1),
        "How many partitions `__consumer_offsets` is created with; it must not change afterwards.",
    ),
    fixed(
        "offsets.topic.replication.factor",
        ConfigKind::Int,
        Some("3"),
        Valid::AtLeast(1),
        "How many copies each partition of `__consumer_offsets` is created with: fewer where there are fewer brokers.",
    ),
    fixed(
        "offsets.topic.segment.bytes",
        ConfigKind::Int,
        Some("104857600"),
        Valid::AtLeast(1_048_576),
        "The segment size that `__consumer_offsets` is created with.",
    ),
    agreed(
        "ottla.balance.enable",
        ConfigKind::Boolean,
        Some("true"),
        Valid::Any,
        "Whether replicas and leaderships move by themselves from brokers that have many to those that have few. Read \
         by the active controller.",
    ),
    fixed(
        "ottla.batch.validation",
        ConfigKind::String,
        Some("full"),
        Valid::OneOf(&["full", "header"]),
        "How clients' batches are checked: `full` opens each record as Kafka does, `header` checks header and \
         checksum alone.",
    ),
    fixed(
        "ottla.client.memory.bytes",
        ConfigKind::Long,
        Some("-1"),
        Valid::DefaultOr(16 << 20, i64::MAX),
        "How much memory may be taken by clients' requests that are on their way in or being answered, and by answers that \
         clients have not read yet; less than 64 KiB is not counted. The less is free, the smaller answers become; without \
         any, large requests and answers wait. -1: 512 MiB, or a quarter of what the process may use if that is less.",
    ),
    fixed(
        "ottla.console.access",
        ConfigKind::String,
        Some("full"),
        Valid::OneOf(&["off", "read", "full"]),
        "What browsers may do at the console that client listeners serve. `full`: what the ACLs allow each user; where \
         there are none, everything from the broker's own machine, and looking from elsewhere. `read`: looking alone, \
         records included. `off`: there is no console.",
    ),
    fixed(
        "ottla.console.hosts",
        ConfigKind::List,
        Some(""),
        Valid::Any,
        "Names and addresses, without ports, by which browsers may reach the console, beside `localhost` and those of \
         `listeners` and `advertised.listeners`: that of a proxy in front of it, say.",
    ),
    fixed(
        "ottla.controlled.shutdown.min.isr.wait.ms",
        ConfigKind::Int,
        Some("0"),
        Valid::AtLeast(0),
        "How long a broker that is asked to stop goes on serving while a partition would be below `min.insync.replicas` \
         without it. Its leaderships move after that. 0: it does not wait.",
    ),
    fixed(
        "ottla.controlled.shutdown.timeout.ms",
        ConfigKind::Int,
        Some("30000"),
        Valid::AtLeast(0),
        "How long a broker that is asked to stop waits for its leaderships to move.",
    ),
    live(
        "ottla.disk.reserve.bytes",
        ConfigKind::Long,
        "-1",
        Valid::DefaultOr(0, i64::MAX),
        "How much of the disk under each log directory is kept free. Where less is left, clients' records are refused or \
         go to other brokers; reads, deletions and groups go on. Service resumes when half as much again is free. -1: \
         2 GiB, or 5 % of a disk that is smaller than 40 GiB.",
    ),
    fixed(
        "ottla.dynamic.connection.limits.enable",
        ConfigKind::Boolean,
        Some("true"),
        Valid::Any,
        "Whether this broker applies connection limits and `connection_creation_rate` quotas that were set at runtime. \
         Start a broker with `false` if they keep the administrator out.",
    ),
    fixed(
        "ottla.flush.threads",
        ConfigKind::Int,
        Some("8"),
        Valid::AtLeast(1),
        "How many logs are flushed to disk at a time.",
    ),
    live(
        "ottla.follower.page.cache.bytes",
        ConfigKind::Long,
        "33554432",
        Valid::DefaultOr(0, i64::MAX),
        "How much of the end of each segment a follower leaves in the page cache when it flushes; the rest of the memory is \
         for what leaders serve. Consumers that are further behind read the disk, at a follower or after a failover. Compacted \
         topics keep everything. -1: the kernel decides.",
    ),
    fixed(
        "ottla.internal.tls",
        ConfigKind::String,
        Some("require"),
        Valid::OneOf(&["accept", "dial", "require"]),
        "How far the cluster is on its way to TLS between its nodes, where `listener.security.protocol.map` has SSL for \
         the internal listener. `accept`: the node takes both kinds of connections and makes plain ones. `dial`: it \
         makes connections with TLS. `require`: it serves nodes that show a certificate, and no others.",
    ),
    agreed(
        "ottla.internal.topic.deletion.enable",
        ConfigKind::Boolean,
        Some("false"),
        Valid::Any,
        "Whether `__consumer_offsets` and `__transaction_state` may be deleted, which loses all committed offsets or \
         all transaction state. Read by the active controller.",
    ),
    fixed(
        "ottla.metrics.names.public",
        ConfigKind::Boolean,
        Some("false"),
        Valid::Any,
        "Whether every caller of `/metrics` gets the series that name topics and groups. If it is `false` and there is an \
         authorizer, those series need Describe on the cluster.",
    ),
    agreed(
        "ottla.replica.recovery.delay.ms",
        ConfigKind::Long,
        Some("900000"),
        Valid::AtLeast(-1),
        "How long a broker may be away before its replicas are built on others. -1: they wait for it. Read by the active \
         controller.",
    ),
    live(
        "ottla.replica.recovery.max.bytes.per.second",
        ConfigKind::Long,
        "52428800",
        Valid::AtLeast(0),
        "The most bytes that a broker sends in a second to replicas that are new on their brokers, and the most that it \
         receives for its own new ones, where no topic lists them as throttled; 0 all but stops them.",
    ),
    fixed(
        "process.roles",
        ConfigKind::List,
        None,
        Valid::OneOf(&["broker", "controller"]),
        "What the node is: broker, controller or both. Required.",
    ),
    live(
        "replica.alter.log.dirs.io.max.bytes.per.second",
        ConfigKind::Long,
        NEVER,
        Valid::AtLeast(0),
        "The most bytes that a broker copies in a second between its log directories, over all replicas that \
         move; 0 all but stops them. What is left when a replica comes to rest at the end of its move, 1 MiB and \
         what has been written meanwhile, is not held back.",
    ),
    fixed(
        "replica.lag.time.max.ms",
        ConfigKind::Long,
        Some("30000"),
        Valid::AtLeast(1),
        "How long a follower may lag before it leaves the in-sync set.",
    ),
    fixed(
        "replica.selector.class",
        ConfigKind::String,
        None,
        Valid::Any,
        "`org.apache.kafka.common.replica.RackAwareReplicaSelector` has consumers that say where they are \
         (`client.rack`) read from an in-sync replica in their own `broker.rack`. Without it they read from leaders.",
    ),
    fixed(
        "sasl.enabled.mechanisms",
        ConfigKind::List,
        Some("GSSAPI"),
        Valid::Any,
        "How clients of a SASL listener may log in: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER. Kafka's default, \
         GSSAPI, is not among them, so this has to be set.",
    ),
    fixed(
        "sasl.jaas.config",
        ConfigKind::Password,
        None,
        Valid::Any,
        "With PLAIN, as `listener.name.NAME.plain.sasl.jaas.config`: the users with their passwords, as \
         `org.apache.kafka.common.security.plain.PlainLoginModule required user_NAME=\"PASSWORD\";`. Where it is not \
         set, PLAIN takes the cluster's SCRAM users.",
    ),
    fixed(
        "sasl.oauthbearer.allow.unverified.audience",
        ConfigKind::Boolean,
        Some("false"),
        Valid::Any,
        "Whether tokens are taken without a look at whom they are for.",
    ),
    fixed(
        "sasl.oauthbearer.allow.unverified.issuer",
        ConfigKind::Boolean,
        Some("false"),
        Valid::Any,
        "Whether tokens are taken without a look at who issued them.",
    ),
    fixed(
        "sasl.oauthbearer.clock.skew.seconds",
        ConfigKind::Int,
        Some("30"),
        Valid::AtLeast(0),
        "By how much the clocks of the cluster and of the identity provider may differ.",
    ),
    fixed(
        "sasl.oauthbearer.expected.audience",
        ConfigKind::List,
        Some(""),
        Valid::Any,
        "Whom tokens must be for: one of these.",
    ),
    fixed(
        "sasl.oauthbearer.expected.issuer",
        ConfigKind::String,
        None,
        Valid::Any,
        "Who must have issued tokens.",
    ),
    fixed(
        "sasl.oauthbearer.jwks.endpoint.refresh.ms",
        ConfigKind::Long,
        Some("3600000"),
        Valid::AtLeast(1),
        "How often the identity provider's keys are read again.",
    ),
    fixed(
        "sasl.oauthbearer.jwks.endpoint.url",
        ConfigKind::String,
        None,
        Valid::Any,
        "Where the identity provider's keys are, as a `file:` or `https:` URL. Required for OAUTHBEARER.",
    ),
    fixed(
        "sasl.oauthbearer.sub.claim.name",
        ConfigKind::String,
        Some("sub"),
        Valid::Any,
        "Which claim of a token names the user.",
    ),
    fixed(
        "sasl.server.max.receive.size",
        ConfigKind::Int,
        Some("524288"),
        Valid::AtLeast(1),
        "The largest message of a client that has not logged in yet.",
    ),
    fixed(
        "security.inter.broker.protocol",
        ConfigKind::String,
        Some("PLAINTEXT"),
        Valid::OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]),
        "How the internal listener is protected where `listener.security.protocol.map` does not say: PLAINTEXT or SSL.",
    ),
    fixed(
        "socket.request.max.bytes",
        ConfigKind::Int,
        Some("104857600"),
        Valid::AtLeast(1),
        "The largest request a broker takes.",
    ),
    fixed(
        "ssl.allow.dn.changes",
        ConfigKind::Boolean,
        Some("false"),
        Valid::Any,
        "Whether a renewed certificate may have another distinguished name.",
    ),
    fixed(
        "ssl.allow.san.changes",
        ConfigKind::Boolean,
        Some("false"),
        Valid::Any,
        "Whether a renewed certificate may lack alternative names of the one before.",
    ),
    fixed(
        "ssl.cipher.suites",
        ConfigKind::List,
        Some(""),
        Valid::Any,
        "Which cipher suites may be agreed on, by Java's names or OpenSSL's of TLS 1.3. Default: all that are good.",
    ),
    fixed(
        "ssl.client.auth",
        ConfigKind::String,
        Some("none"),
        Valid::OneOf(&["required", "requested", "none"]),
        "Whether clients have to show a certificate. On SASL_SSL listeners it counts only as \
         `listener.name.NAME.ssl.client.auth`.",
    ),
    fixed(
        "ssl.enabled.protocols",
        ConfigKind::List,
        Some("TLSv1.2,TLSv1.3"),
        Valid::NonEmpty,
        "Which versions of TLS may be agreed on; there are no others.",
    ),
    fixed(
        "ssl.key.password",
        ConfigKind::Password,
        None,
        Valid::Any,
        "The password of an encrypted key. Keys must not be encrypted: the file's permissions protect them.",
    ),
    fixed(
        "ssl.keystore.certificate.chain",
        ConfigKind::Password,
        None,
        Valid::Any,
        "With `ssl.keystore.key`: the certificate and those that lead to its CA, as PEM.",
    ),
    fixed(
        "ssl.keystore.key",
        ConfigKind::Password,
        None,
        Valid::Any,
        "The private key as PEM (PKCS #8), in place of a file.",
    ),
    fixed(
        "ssl.keystore.location",
        ConfigKind::String,
        None,
        Valid::Any,
        "A PEM file with private key and certificate chain. It is read again when it changes.",
    ),
    fixed(
        "ssl.keystore.password",
        ConfigKind::Password,
        None,
        Valid::Any,
        "A key store's password. PEM files have none.",
    ),
    fixed(
        "ssl.keystore.type",
        ConfigKind::String,
        Some("JKS"),
        Valid::Any,
        "What the key store is. Only PEM can be used, and has to be set.",
    ),
    fixed(
        "ssl.principal.mapping.rules",
        ConfigKind::String,
        Some("DEFAULT"),
        Valid::Any,
        "How a certificate's distinguished name becomes a user's name: `RULE:pattern/replacement/[LU]`, the first that fits \
         counts. `DEFAULT` takes the whole name.",
    ),
    fixed(
        "ssl.truststore.certificates",
        ConfigKind::Password,
        None,
        Valid::Any,
        "The CA's certificates as PEM, in place of a file.",
    ),
    fixed(
        "ssl.truststore.location",
        ConfigKind::String,
        None,
        Valid::Any,
        "A PEM file with the certificates of the CAs that clients' certificates must come from. It is read again when it changes.",
    ),
    fixed(
        "ssl.truststore.password",
        ConfigKind::Password,
        None,
        Valid::Any,
        "A trust store's password. PEM files have none.",
    ),
    fixed(
        "ssl.truststore.type",
        ConfigKind::String,
        Some("JKS"),
        Valid::Any,
        "What the trust store is. Only PEM can be used, and has to be set.",
    ),
    fixed(
        "super.users",
        ConfigKind::String,
        Some(""),
        Valid::Any,
        "Who may do everything whatever ACLs say, as `User:alice;User:bob`.",
    ),
    fixed(
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        ConfigKind::Int,
        Some("10000"),
        Valid::AtLeast(1),
        "How often a coordinator looks for transactions whose time is up, to abort them.",
    ),
    fixed(
        "transaction.max.timeout.ms",
        ConfigKind::Int,
        Some("900000"),
        Valid::AtLeast(1),
        "The longest `transaction.timeout.ms` that a producer may have: consumers that read what is committed may have \
         to wait for so long where it dies.",
    ),
    live(
        "transaction.partition.verification.enable",
        ConfigKind::Boolean,
        "true",
        Valid::Any,
        "Whether a partition's leader asks the coordinator, before it takes the first batch of a transaction, whether the \
         partition belongs to it. Without that, a batch that comes late may begin a transaction that nobody ends. \
         Producers that write with version 12 of Produce and later are always asked about.",
    ),
    fixed(
        "transaction.remove.expired.transaction.cleanup.interval.ms",
        ConfigKind::Int,
        Some("3600000"),
        Valid::AtLeast(1),
        "How often a coordinator looks for transactional ids that have expired.",
    ),
    fixed(
        "transaction.state.log.min.isr",
        ConfigKind::Int,
        Some("2"),
        Valid::AtLeast(1),
        "`min.insync.replicas` that `__transaction_state` is created with.",
    ),
    fixed(
        "transaction.state.log.num.partitions",
        ConfigKind::Int,
        Some("50"),
        Valid::AtLeast(1),
        "How many partitions `__transaction_state` is created with; it must not change afterwards.",
    ),
    fixed(
        "transaction.state.log.replication.factor",
        ConfigKind::Int,
        Some("3"),
        Valid::AtLeast(1),
        "How many copies each partition of `__transaction_state` is created with: fewer where there are fewer brokers.",
    ),
    fixed(
        "transaction.state.log.segment.bytes",
        ConfigKind::Int,
        Some("104857600"),
        Valid::AtLeast(1_048_576),
        "The segment size that `__transaction_state` is created with.",
    ),
    fixed(
        "transaction.two.phase.commit.enable",
        ConfigKind::Boolean,
        Some("false"),
        Valid::Only(&["false"], "Ottla has no two-phase commit"),
        "Kafka's, for transactions that wait for another system (KIP-939).",
    ),
    fixed(
        "transactional.id.expiration.ms",
        ConfigKind::Int,
        Some("604800000"),
        Valid::AtLeast(1),
        "How long a transactional id is remembered that nobody uses. Its producer has to ask for a new identity \
         afterwards.",
    ),
    agreed(
        "unclean.leader.election.enable",
        ConfigKind::Boolean,
        Some("false"),
        Valid::Any,
        "Default of the topic key `unclean.leader.election.enable`. Read by controllers.",
    ),
];

/// The definition of a node's key.
pub(crate) fn node_def(key: &str) -> Option<&'static ConfigDef> {
    NODE_CONFIGS.iter().find(|def| def.name == key)
}

/// The built-in default of a node's key, where it has one.
pub fn node_default(key: &str) -> Option<&'static str> {
    node_def(key)?.default
}
