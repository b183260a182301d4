//! The broker and controller configuration keys that Ottla supports. Names, types and defaults are those of Kafka 4.x,
//! unless a key's description says otherwise. Ottla's own keys begin with `ottla.`.

use super::def::{ConfigDef, ConfigType, UpdateMode, ValidValues};

/// Defines a configuration key that is read only when the node starts.
const fn fixed(
    name: &'static str,
    kind: ConfigType,
    default: Option<&'static str>,
    valid: ValidValues,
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

/// Defines a broker configuration key that provides a topic key's default and can be changed at runtime.
const fn topic_default(
    name: &'static str,
    kind: ConfigType,
    default: Option<&'static str>,
    valid: ValidValues,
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

/// Defines a broker configuration key that can be changed at runtime and is not a topic default.
pub(super) const fn live(
    name: &'static str,
    kind: ConfigType,
    default: &'static str,
    valid: ValidValues,
    doc: &'static str,
) -> ConfigDef {
    topic_default(name, kind, Some(default), valid, doc)
}

/// Defines a configuration key that is dynamic in Kafka, but that Ottla reads only at startup.
const fn taken(
    name: &'static str,
    kind: ConfigType,
    default: &'static str,
    valid: ValidValues,
    doc: &'static str,
) -> ConfigDef {
    ConfigDef {
        update: UpdateMode::Ignored,
        ..live(name, kind, default, valid, doc)
    }
}

/// Like [`topic_default`], for a key that must be the same on all nodes.
const fn agreed(
    name: &'static str,
    kind: ConfigType,
    default: Option<&'static str>,
    valid: ValidValues,
    doc: &'static str,
) -> ConfigDef {
    ConfigDef {
        update: UpdateMode::ClusterWide,
        ..topic_default(name, kind, default, valid, doc)
    }
}

/// `Long.MAX_VALUE`: Kafka's way of writing "never".
const NEVER: &str = "9223372036854775807";

/// The definitions of all broker and controller configuration keys, sorted by name.
pub static NODE_CONFIGS: &[ConfigDef] = &[
    fixed(
        "add.partitions.to.txn.retry.backoff.max.ms",
        ConfigType::Int,
        Some("100"),
        ValidValues::AtLeast(0),
        "How long a partition leader retries a request to the transaction coordinator before the producer must \
         resend. It retries while the previous transaction's markers are being written or the coordinator is moving.",
    ),
    fixed(
        "add.partitions.to.txn.retry.backoff.ms",
        ConfigType::Int,
        Some("20"),
        ValidValues::AtLeast(1),
        "How long a partition leader waits before it retries a request to the transaction coordinator.",
    ),
    fixed(
        "advertised.listeners",
        ConfigType::List,
        None,
        ValidValues::Any,
        "The addresses that clients are told to connect to, as `NAME://host:port`. Defaults to `listeners`. A \
         listener that binds all interfaces advertises the machine's host name, or `localhost` with a warning if \
         that name does not resolve to the machine.",
    ),
    fixed(
        "allow.everyone.if.no.acl.found",
        ConfigType::Boolean,
        Some("false"),
        ValidValues::Any,
        "Whether the authorizer allows everyone to access a resource that has no ACLs.",
    ),
    fixed(
        "authorizer.class.name",
        ConfigType::String,
        Some(""),
        ValidValues::Any,
        "Set to `org.apache.kafka.metadata.authorizer.StandardAuthorizer` to enforce ACLs. Without an authorizer, \
         every client may perform every operation.",
    ),
    fixed(
        "auto.create.topics.enable",
        ConfigType::Boolean,
        Some("true"),
        ValidValues::Any,
        "Whether a topic is created automatically when a client requests it and it does not exist.",
    ),
    fixed(
        "auto.leader.rebalance.enable",
        ConfigType::Boolean,
        Some("true"),
        ValidValues::Any,
        "Whether the controller moves leadership back to preferred leaders. Read by controllers.",
    ),
    fixed(
        "broker.heartbeat.interval.ms",
        ConfigType::Int,
        Some("500"),
        ValidValues::AtLeast(1),
        "How often a broker sends a heartbeat to the controller (Kafka's default: 2000).",
    ),
    fixed(
        "broker.rack",
        ConfigType::String,
        None,
        ValidValues::Any,
        "The broker's rack. The replicas of a partition are spread across racks.",
    ),
    fixed(
        "broker.session.timeout.ms",
        ConfigType::Int,
        Some("3000"),
        ValidValues::AtLeast(100),
        "How long a broker may go without a heartbeat before it is fenced (Kafka's default: 9000). A broker whose \
         process has died is fenced immediately.",
    ),
    topic_default(
        "compression.gzip.level",
        ConfigType::Int,
        Some("-1"),
        ValidValues::DefaultOr(1, 9),
        "Default of the topic key `compression.gzip.level`.",
    ),
    topic_default(
        "compression.lz4.level",
        ConfigType::Int,
        Some("9"),
        ValidValues::Between(1, 17),
        "Default of the topic key `compression.lz4.level`.",
    ),
    topic_default(
        "compression.type",
        ConfigType::String,
        Some("producer"),
        ValidValues::OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]),
        "Default of the topic key `compression.type`.",
    ),
    topic_default(
        "compression.zstd.level",
        ConfigType::Int,
        Some("3"),
        ValidValues::Between(-131_072, 22),
        "Default of the topic key `compression.zstd.level`.",
    ),
    fixed(
        "config.providers",
        ConfigType::List,
        Some(""),
        ValidValues::Any,
        "The names of the [config providers](security.md#secrets-from-files-and-the-environment) that placeholders in this \
         node's configuration may use. Each needs `config.providers.NAME.class`.",
    ),
    fixed(
        "connection.failed.authentication.delay.ms",
        ConfigType::Int,
        Some("100"),
        ValidValues::AtLeast(0),
        "How long the broker delays its response to a failed authentication.",
    ),
    fixed(
        "connections.max.idle.ms",
        ConfigType::Long,
        Some("600000"),
        ValidValues::AtLeast(-1),
        "How long a connection may go without a request before it is closed. -1 disables the timeout.",
    ),
    fixed(
        "connections.max.reauth.ms",
        ConfigType::Long,
        Some("0"),
        ValidValues::AtLeast(0),
        "How long a client may use a connection before it must re-authenticate. 0 means that it never has to.",
    ),
    fixed(
        "controller.listener.names",
        ConfigType::List,
        Some("CONTROLLER"),
        ValidValues::Any,
        "The name of the listener in `listeners` that is the controller's internal port.",
    ),
    fixed(
        "controller.quorum.auto.join.enable",
        ConfigType::Boolean,
        Some("false"),
        ValidValues::Any,
        "Whether a controller that is not in a quorum automatically joins the quorum that it discovers. It replaces \
         a voter that has the same `node.id` on a different disk.",
    ),
    fixed(
        "controller.quorum.bootstrap.servers",
        ConfigType::List,
        Some(""),
        ValidValues::Any,
        "The internal ports of some controllers, as `host:port`. A node uses them to discover the other controllers. \
         Without `controller.quorum.voters`, blank controllers that all list each other here found a quorum.",
    ),
    fixed(
        "controller.quorum.voters",
        ConfigType::List,
        None,
        ValidValues::NonEmpty,
        "The internal ports of all controllers, as `id@host:port`. Required, unless \
         `controller.quorum.bootstrap.servers` is set.",
    ),
    live(
        "cordoned.log.dirs",
        ConfigType::List,
        "",
        ValidValues::Any,
        "The entries of `log.dirs` that get no new replicas, or `*` for all (KIP-1066).",
    ),
    fixed(
        "default.replication.factor",
        ConfigType::Int,
        Some("1"),
        ValidValues::Between(1, 32_767),
        "The replication factor of topics that are created without one. Controllers read it. A broker that sets it \
         uses its own value for the topics that it creates automatically.",
    ),
    fixed(
        "delegation.token.expiry.check.interval.ms",
        ConfigType::Long,
        Some("3600000"),
        ValidValues::AtLeast(1),
        "How often expired delegation tokens are removed from the metadata. Read by controllers.",
    ),
    fixed(
        "delegation.token.expiry.time.ms",
        ConfigType::Long,
        Some("86400000"),
        ValidValues::AtLeast(1),
        "How long a delegation token is valid after its creation or renewal. Read by controllers.",
    ),
    fixed(
        "delegation.token.max.lifetime.ms",
        ConfigType::Long,
        Some("604800000"),
        ValidValues::AtLeast(1),
        "The age beyond which a delegation token cannot be renewed. Read by controllers.",
    ),
    fixed(
        "delegation.token.secret.key",
        ConfigType::Password,
        None,
        ValidValues::Any,
        "The secret from which the passwords of delegation tokens are derived. It must be identical on all brokers. \
         Delegation tokens are disabled if it is unset or empty.",
    ),
    fixed(
        "delete.topic.enable",
        ConfigType::Boolean,
        Some("true"),
        ValidValues::Any,
        "Whether topics can be deleted. Read by controllers.",
    ),
    fixed(
        "errors.deadletterqueue.auto.create.topics.enable",
        ConfigType::Boolean,
        Some("false"),
        ValidValues::Any,
        "Whether a share group's dead-letter topic is created if it does not exist.",
    ),
    fixed(
        "errors.deadletterqueue.topic.name.prefix",
        ConfigType::String,
        Some("dlq."),
        ValidValues::Any,
        "The prefix that the names of dead-letter topics must have. Empty allows any name.",
    ),
    fixed(
        "fetch.max.bytes",
        ConfigType::Int,
        Some("57671680"),
        ValidValues::AtLeast(1024),
        "The maximum size of the records in a Fetch response, up to 64 MiB. The first batch is returned whatever its size.",
    ),
    live(
        "follower.fetch.last.tiered.offset.enable",
        ConfigType::Boolean,
        "true",
        ValidValues::Any,
        "Whether a leader lets a new or far outdated follower of a tiered partition skip the uploaded records, even \
         if the leader still has a local copy (Kafka's default: false).",
    ),
    live(
        "follower.replication.throttled.rate",
        ConfigType::Long,
        NEVER,
        ValidValues::AtLeast(0),
        "The maximum bytes per second that a broker receives for out-of-sync replicas listed in their topic's \
         `follower.replication.throttled.replicas`. 0 almost stops their replication.",
    ),
    fixed(
        "group.consumer.assignors",
        ConfigType::List,
        Some("uniform,range"),
        ValidValues::OneOf(&["uniform", "range"]),
        "The assignors that KIP-848 consumer groups may request. The first is the default.",
    ),
    fixed(
        "group.consumer.heartbeat.interval.ms",
        ConfigType::Int,
        Some("5000"),
        ValidValues::AtLeast(1),
        "The heartbeat interval for members of KIP-848 consumer groups. Default of the group key \
         `consumer.heartbeat.interval.ms`.",
    ),
    fixed(
        "group.consumer.max.heartbeat.interval.ms",
        ConfigType::Int,
        Some("15000"),
        ValidValues::AtLeast(1),
        "The maximum heartbeat interval for KIP-848 consumer groups. Also read by controllers.",
    ),
    fixed(
        "group.consumer.max.session.timeout.ms",
        ConfigType::Int,
        Some("60000"),
        ValidValues::AtLeast(1),
        "The maximum session timeout for KIP-848 consumer groups. Also read by controllers.",
    ),
    fixed(
        "group.consumer.max.size",
        ConfigType::Int,
        Some("2147483647"),
        ValidValues::AtLeast(1),
        "The maximum number of members in a KIP-848 consumer group.",
    ),
    fixed(
        "group.consumer.migration.policy",
        ConfigType::String,
        Some("bidirectional"),
        ValidValues::OneOfAnyCase(&["disabled", "upgrade", "downgrade", "bidirectional"]),
        "Whether a non-empty group may migrate from the classic protocol to the KIP-848 protocol (`upgrade`), back \
         (`downgrade`), in both directions or in neither.",
    ),
    fixed(
        "group.consumer.min.heartbeat.interval.ms",
        ConfigType::Int,
        Some("5000"),
        ValidValues::AtLeast(1),
        "The minimum heartbeat interval for KIP-848 consumer groups. Also read by controllers.",
    ),
    fixed(
        "group.consumer.min.session.timeout.ms",
        ConfigType::Int,
        Some("45000"),
        ValidValues::AtLeast(1),
        "The minimum session timeout for KIP-848 consumer groups. Also read by controllers.",
    ),
    fixed(
        "group.consumer.session.timeout.ms",
        ConfigType::Int,
        Some("45000"),
        ValidValues::AtLeast(1),
        "How long a member of a KIP-848 consumer group may go without a heartbeat before it is removed. Default of \
         the group key `consumer.session.timeout.ms`.",
    ),
    fixed(
        "group.initial.rebalance.delay.ms",
        ConfigType::Int,
        Some("3000"),
        ValidValues::AtLeast(0),
        "How long the first rebalance of an empty classic group waits for more members.",
    ),
    fixed(
        "group.max.session.timeout.ms",
        ConfigType::Int,
        Some("1800000"),
        ValidValues::AtLeast(1),
        "The maximum session timeout that a member of a classic group may request.",
    ),
    fixed(
        "group.max.size",
        ConfigType::Int,
        Some("2147483647"),
        ValidValues::AtLeast(1),
        "The maximum number of members in a classic group.",
    ),
    fixed(
        "group.min.session.timeout.ms",
        ConfigType::Int,
        Some("6000"),
        ValidValues::AtLeast(0),
        "The minimum session timeout that a member of a classic group may request.",
    ),
    fixed(
        "group.share.assignment.interval.ms",
        ConfigType::Int,
        Some("1000"),
        ValidValues::AtLeast(0),
        "The minimum time between two computations of a share group's assignment. Default of the group key \
         `share.assignment.interval.ms`.",
    ),
    fixed(
        "group.share.delivery.count.limit",
        ConfigType::Int,
        Some("5"),
        ValidValues::Between(2, 10),
        "How often a share group delivers a record before it archives or dead-letters the record. Default of the \
         group key `share.delivery.count.limit`.",
    ),
    fixed(
        "group.share.heartbeat.interval.ms",
        ConfigType::Int,
        Some("5000"),
        ValidValues::AtLeast(1),
        "The heartbeat interval for a share group's members. Default of the group key `share.heartbeat.interval.ms`.",
    ),
    fixed(
        "group.share.max.assignment.interval.ms",
        ConfigType::Int,
        Some("15000"),
        ValidValues::AtLeast(0),
        "The maximum for `group.share.assignment.interval.ms` and the group key `share.assignment.interval.ms`. Also \
         read by controllers.",
    ),
    fixed(
        "group.share.max.delivery.count.limit",
        ConfigType::Int,
        Some("10"),
        ValidValues::Between(5, 25),
        "The maximum for `group.share.delivery.count.limit` and the group key `share.delivery.count.limit`. Also read \
         by controllers.",
    ),
    fixed(
        "group.share.max.heartbeat.interval.ms",
        ConfigType::Int,
        Some("15000"),
        ValidValues::AtLeast(1),
        "The maximum for `group.share.heartbeat.interval.ms` and the group key `share.heartbeat.interval.ms`. Also \
         read by controllers.",
    ),
    fixed(
        "group.share.max.partition.max.record.locks",
        ConfigType::Int,
        Some("4000"),
        ValidValues::Between(2000, 10_000),
        "The maximum for `group.share.partition.max.record.locks` and the group key \
         `share.partition.max.record.locks`. Also read by controllers.",
    ),
    fixed(
        "group.share.max.record.lock.duration.ms",
        ConfigType::Int,
        Some("60000"),
        ValidValues::Between(30_000, 3_600_000),
        "The maximum for `group.share.record.lock.duration.ms` and the group key `share.record.lock.duration.ms`. \
         Also read by controllers.",
    ),
    fixed(
        "group.share.max.session.timeout.ms",
        ConfigType::Int,
        Some("60000"),
        ValidValues::AtLeast(1),
        "The maximum for `group.share.session.timeout.ms` and the group key `share.session.timeout.ms`. Also read by \
         controllers.",
    ),
    fixed(
        "group.share.max.share.sessions",
        ConfigType::Int,
        Some("2000"),
        ValidValues::AtLeast(1),
        "The maximum number of share sessions on this broker.",
    ),
    fixed(
        "group.share.max.size",
        ConfigType::Int,
        Some("200"),
        ValidValues::Between(1, 1000),
        "The maximum number of members in a share group.",
    ),
    fixed(
        "group.share.min.assignment.interval.ms",
        ConfigType::Int,
        Some("0"),
        ValidValues::AtLeast(0),
        "The minimum for `group.share.assignment.interval.ms` and the group key `share.assignment.interval.ms`. Also \
         read by controllers.",
    ),
    fixed(
        "group.share.min.delivery.count.limit",
        ConfigType::Int,
        Some("2"),
        ValidValues::Between(2, 5),
        "The minimum for `group.share.delivery.count.limit` and the group key `share.delivery.count.limit`. Also read \
         by controllers.",
    ),
    fixed(
        "group.share.min.heartbeat.interval.ms",
        ConfigType::Int,
        Some("5000"),
        ValidValues::AtLeast(1),
        "The minimum for `group.share.heartbeat.interval.ms` and the group key `share.heartbeat.interval.ms`. Also \
         read by controllers.",
    ),
    fixed(
        "group.share.min.partition.max.record.locks",
        ConfigType::Int,
        Some("100"),
        ValidValues::Between(100, 2000),
        "The minimum for `group.share.partition.max.record.locks` and the group key \
         `share.partition.max.record.locks`. Also read by controllers.",
    ),
    fixed(
        "group.share.min.record.lock.duration.ms",
        ConfigType::Int,
        Some("15000"),
        ValidValues::Between(1000, 30_000),
        "The minimum for `group.share.record.lock.duration.ms` and the group key `share.record.lock.duration.ms`. \
         Also read by controllers.",
    ),
    fixed(
        "group.share.min.session.timeout.ms",
        ConfigType::Int,
        Some("45000"),
        ValidValues::AtLeast(1),
        "The minimum for `group.share.session.timeout.ms` and the group key `share.session.timeout.ms`. Also read by \
         controllers.",
    ),
    fixed(
        "group.share.partition.max.record.locks",
        ConfigType::Int,
        Some("2000"),
        ValidValues::Between(100, 10_000),
        "The maximum number of offsets per partition between a share group's first unfinished record and its last \
         delivered record. Default of the group key `share.partition.max.record.locks`.",
    ),
    fixed(
        "group.share.record.lock.duration.ms",
        ConfigType::Int,
        Some("30000"),
        ValidValues::Between(1000, 3_600_000),
        "How long a share consumer holds a record before the record can be delivered again. Default of the group key \
         `share.record.lock.duration.ms`.",
    ),
    fixed(
        "group.share.session.timeout.ms",
        ConfigType::Int,
        Some("45000"),
        ValidValues::AtLeast(1),
        "How long a share group's member may go without a heartbeat before it is removed. Default of the group key \
         `share.session.timeout.ms`.",
    ),
    fixed(
        "group.streams.acceptable.recovery.lag",
        ConfigType::Long,
        Some("10000"),
        ValidValues::AtLeast(0),
        "The changelog lag up to which a streams group's members consider a task's state caught up. Default of the \
         group key `streams.acceptable.recovery.lag`.",
    ),
    fixed(
        "group.streams.assignment.interval.ms",
        ConfigType::Int,
        Some("1000"),
        ValidValues::AtLeast(0),
        "The minimum time between two computations of a streams group's assignment. Default of the group key \
         `streams.assignment.interval.ms`.",
    ),
    fixed(
        "group.streams.heartbeat.interval.ms",
        ConfigType::Int,
        Some("5000"),
        ValidValues::AtLeast(1),
        "The heartbeat interval for a streams group's members. Default of the group key \
         `streams.heartbeat.interval.ms`.",
    ),
    fixed(
        "group.streams.initial.rebalance.delay.ms",
        ConfigType::Int,
        Some("3000"),
        ValidValues::AtLeast(0),
        "How long an empty streams group waits for more members before its first assignment. Default of the group key \
         `streams.initial.rebalance.delay.ms`.",
    ),
    fixed(
        "group.streams.max.assignment.interval.ms",
        ConfigType::Int,
        Some("15000"),
        ValidValues::AtLeast(0),
        "The maximum for `group.streams.assignment.interval.ms` and the group key `streams.assignment.interval.ms`. \
         Also read by controllers.",
    ),
    fixed(
        "group.streams.max.heartbeat.interval.ms",
        ConfigType::Int,
        Some("15000"),
        ValidValues::AtLeast(1),
        "The maximum for `group.streams.heartbeat.interval.ms` and the group key `streams.heartbeat.interval.ms`. \
         Also read by controllers.",
    ),
    fixed(
        "group.streams.max.session.timeout.ms",
        ConfigType::Int,
        Some("60000"),
        ValidValues::AtLeast(1),
        "The maximum for `group.streams.session.timeout.ms` and the group key `streams.session.timeout.ms`. Also read \
         by controllers.",
    ),
    fixed(
        "group.streams.max.size",
        ConfigType::Int,
        Some("2147483647"),
        ValidValues::AtLeast(1),
        "The maximum number of members in a streams group.",
    ),
    fixed(
        "group.streams.max.standby.replicas",
        ConfigType::Int,
        Some("2"),
        ValidValues::AtLeast(0),
        "The maximum for `group.streams.num.standby.replicas` and the group key `streams.num.standby.replicas`. Also \
         read by controllers.",
    ),
    fixed(
        "group.streams.max.warmup.replicas",
        ConfigType::Int,
        Some("20"),
        ValidValues::AtLeast(0),
        "The maximum for the group key `streams.num.warmup.replicas` and its default. Also read by controllers.",
    ),
    fixed(
        "group.streams.min.assignment.interval.ms",
        ConfigType::Int,
        Some("0"),
        ValidValues::AtLeast(0),
        "The minimum for `group.streams.assignment.interval.ms` and the group key `streams.assignment.interval.ms`. \
         Also read by controllers.",
    ),
    fixed(
        "group.streams.min.heartbeat.interval.ms",
        ConfigType::Int,
        Some("5000"),
        ValidValues::AtLeast(1),
        "The minimum for `group.streams.heartbeat.interval.ms` and the group key `streams.heartbeat.interval.ms`. \
         Also read by controllers.",
    ),
    fixed(
        "group.streams.min.session.timeout.ms",
        ConfigType::Int,
        Some("45000"),
        ValidValues::AtLeast(1),
        "The minimum for `group.streams.session.timeout.ms` and the group key `streams.session.timeout.ms`. Also read \
         by controllers.",
    ),
    fixed(
        "group.streams.min.task.offset.interval.ms",
        ConfigType::Int,
        Some("15000"),
        ValidValues::AtLeast(1),
        "The minimum for `group.streams.task.offset.interval.ms` and the group key `streams.task.offset.interval.ms`. \
         Also read by controllers.",
    ),
    fixed(
        "group.streams.num.standby.replicas",
        ConfigType::Int,
        Some("0"),
        ValidValues::AtLeast(0),
        "The number of standby copies of each stateful task in a streams group. Default of the group key \
         `streams.num.standby.replicas`.",
    ),
    fixed(
        "group.streams.num.warmup.replicas",
        ConfigType::Int,
        Some("2"),
        ValidValues::AtLeast(0),
        "Default of the group key `streams.num.warmup.replicas`.",
    ),
    fixed(
        "group.streams.rack.aware.assignment.tags",
        ConfigType::List,
        Some(""),
        ValidValues::Any,
        "Default of the group key `streams.rack.aware.assignment.tags`.",
    ),
    fixed(
        "group.streams.session.timeout.ms",
        ConfigType::Int,
        Some("45000"),
        ValidValues::AtLeast(1),
        "How long a streams group's member may go without a heartbeat before it is removed. Default of the group key \
         `streams.session.timeout.ms`.",
    ),
    fixed(
        "group.streams.task.offset.interval.ms",
        ConfigType::Int,
        Some("60000"),
        ValidValues::AtLeast(1),
        "How often a streams group's members report their tasks' changelog offsets. Default of the group key \
         `streams.task.offset.interval.ms`.",
    ),
    fixed(
        "inter.broker.listener.name",
        ConfigType::String,
        None,
        ValidValues::Any,
        "The name of the listener in `listeners` that is the broker's internal port. It also serves clients, subject to \
         `ottla.inter.broker.listener.clients`. Defaults to the listener named INTERNAL. If there is none, the broker uses \
         the listener named by `security.inter.broker.protocol`, or the first client port + 10000 on the loopback interface.",
    ),
    fixed(
        "leader.imbalance.check.interval.seconds",
        ConfigType::Long,
        Some("300"),
        ValidValues::AtLeast(1),
        "How often the controller moves leadership back to preferred leaders. Read by controllers.",
    ),
    live(
        "leader.replication.throttled.rate",
        ConfigType::Long,
        NEVER,
        ValidValues::AtLeast(0),
        "The maximum bytes per second that a broker sends to out-of-sync replicas of partitions listed in their \
         topic's `leader.replication.throttled.replicas`. 0 almost stops their replication.",
    ),
    fixed(
        "listener.security.protocol.map",
        ConfigType::List,
        None,
        ValidValues::Any,
        "The security protocol of each listener, as `NAME:PROTOCOL`. The protocols are PLAINTEXT, SSL, \
         SASL_PLAINTEXT and SASL_SSL.",
    ),
    fixed(
        "listeners",
        ConfigType::List,
        Some("PLAINTEXT://:9092"),
        ValidValues::NonEmpty,
        "The addresses that the node listens on, as `NAME://host:port`. An empty host binds all interfaces.",
    ),
    live(
        "log.cleaner.backoff.ms",
        ConfigType::Long,
        "15000",
        ValidValues::AtLeast(0),
        "How long a cleaner thread sleeps when no log needs compaction.",
    ),
    live(
        "log.cleaner.dedupe.buffer.size",
        ConfigType::Long,
        "134217728",
        ValidValues::AtLeast((1 << 20) + 1),
        "The total memory for the offset maps of all cleaner threads. Each key takes 24 bytes, and each thread needs \
         more than 1 MiB. The memory is allocated only while a log is being compacted, and only as much as that \
         log's records need.",
    ),
    topic_default(
        "log.cleaner.delete.retention.ms",
        ConfigType::Long,
        Some("86400000"),
        ValidValues::AtLeast(0),
        "Default of the topic key `delete.retention.ms`.",
    ),
    fixed(
        "log.cleaner.enable",
        ConfigType::Boolean,
        Some("true"),
        ValidValues::Any,
        "Whether this broker compacts logs whose `cleanup.policy` contains `compact`.",
    ),
    live(
        "log.cleaner.io.buffer.load.factor",
        ConfigType::Double,
        "0.9",
        ValidValues::Ratio,
        "The maximum load factor of the log cleaner's offset map. A fuller map holds more keys but is slower.",
    ),
    live(
        "log.cleaner.io.buffer.size",
        ConfigType::Int,
        "524288",
        ValidValues::AtLeast(0),
        "The total size of the I/O buffers of all cleaner threads, in bytes.",
    ),
    live(
        "log.cleaner.io.max.bytes.per.second",
        ConfigType::Double,
        "1.7976931348623157E308",
        ValidValues::Any,
        "The maximum bytes per second that all cleaner threads together read and write.",
    ),
    topic_default(
        "log.cleaner.max.compaction.lag.ms",
        ConfigType::Long,
        Some(NEVER),
        ValidValues::AtLeast(1),
        "Default of the topic key `max.compaction.lag.ms`.",
    ),
    topic_default(
        "log.cleaner.min.cleanable.ratio",
        ConfigType::Double,
        Some("0.5"),
        ValidValues::Ratio,
        "Default of the topic key `min.cleanable.dirty.ratio`.",
    ),
    topic_default(
        "log.cleaner.min.compaction.lag.ms",
        ConfigType::Long,
        Some("0"),
        ValidValues::AtLeast(0),
        "Default of the topic key `min.compaction.lag.ms`.",
    ),
    live(
        "log.cleaner.threads",
        ConfigType::Int,
        "1",
        ValidValues::AtLeast(0),
        "The number of threads that compact logs. Each compacts one log at a time.",
    ),
    topic_default(
        "log.cleanup.policy",
        ConfigType::List,
        Some("delete"),
        ValidValues::AnyOf(&["compact", "delete"]),
        "Default of the topic key `cleanup.policy`.",
    ),
    fixed(
        "log.dir",
        ConfigType::String,
        None,
        ValidValues::NonEmpty,
        "The node's log directory. Used only if `log.dirs` is not set.",
    ),
    fixed(
        "log.dirs",
        ConfigType::List,
        None,
        ValidValues::NonEmpty,
        "The node's log directories, one per disk. A new replica is placed in the directory with the fewest \
         replicas. If a directory fails, only its replicas go offline. Required, unless `log.dir` is set.",
    ),
    topic_default(
        "log.flush.interval.messages",
        ConfigType::Long,
        Some("1"),
        ValidValues::AtLeast(1),
        "Default of the topic key `flush.messages` (Kafka's default: 9223372036854775807).",
    ),
    topic_default(
        "log.flush.interval.ms",
        ConfigType::Long,
        None,
        ValidValues::AtLeast(0),
        "Default of the topic key `flush.ms`. If it is not set, logs are not flushed on a timer.",
    ),
    topic_default(
        "log.index.interval.bytes",
        ConfigType::Int,
        Some("4096"),
        ValidValues::AtLeast(0),
        "Default of the topic key `index.interval.bytes`.",
    ),
    topic_default(
        "log.index.size.max.bytes",
        ConfigType::Int,
        Some("10485760"),
        ValidValues::AtLeast(4),
        "Default of the topic key `segment.index.bytes`.",
    ),
    live(
        "log.local.retention.bytes",
        ConfigType::Long,
        "-2",
        ValidValues::AtLeast(-2),
        "The default of the topic key `local.retention.bytes`.",
    ),
    live(
        "log.local.retention.ms",
        ConfigType::Long,
        "-2",
        ValidValues::AtLeast(-2),
        "The default of the topic key `local.retention.ms`.",
    ),
    topic_default(
        "log.message.timestamp.after.max.ms",
        ConfigType::Long,
        Some("3600000"),
        ValidValues::AtLeast(0),
        "Default of the topic key `message.timestamp.after.max.ms`.",
    ),
    topic_default(
        "log.message.timestamp.before.max.ms",
        ConfigType::Long,
        Some(NEVER),
        ValidValues::AtLeast(0),
        "Default of the topic key `message.timestamp.before.max.ms`.",
    ),
    topic_default(
        "log.message.timestamp.type",
        ConfigType::String,
        Some("CreateTime"),
        ValidValues::OneOf(&["CreateTime", "LogAppendTime"]),
        "Default of the topic key `message.timestamp.type`.",
    ),
    topic_default(
        "log.preallocate",
        ConfigType::Boolean,
        Some("false"),
        ValidValues::Any,
        "Default of the topic key `preallocate`.",
    ),
    live(
        "log.remote.copy.lag.bytes",
        ConfigType::Long,
        "-1",
        ValidValues::AtLeast(-1),
        "The default of the topic key `remote.copy.lag.bytes`.",
    ),
    live(
        "log.remote.copy.lag.ms",
        ConfigType::Long,
        "0",
        ValidValues::AtLeast(-1),
        "The default of the topic key `remote.copy.lag.ms`.",
    ),
    topic_default(
        "log.retention.bytes",
        ConfigType::Long,
        Some("-1"),
        ValidValues::AtLeast(-1),
        "Default of the topic key `retention.bytes`.",
    ),
    fixed(
        "log.retention.check.interval.ms",
        ConfigType::Long,
        Some("300000"),
        ValidValues::AtLeast(1),
        "How often a broker checks for segments that exceed `retention.ms` or `retention.bytes`.",
    ),
    topic_default(
        "log.retention.hours",
        ConfigType::Int,
        Some("168"),
        ValidValues::AtLeast(-1),
        "Default of the topic key `retention.ms`, in hours. Used if neither `log.retention.ms` nor \
         `log.retention.minutes` is set.",
    ),
    topic_default(
        "log.retention.minutes",
        ConfigType::Int,
        None,
        ValidValues::AtLeast(-1),
        "Default of the topic key `retention.ms`, in minutes. Used if `log.retention.ms` is not set.",
    ),
    topic_default(
        "log.retention.ms",
        ConfigType::Long,
        None,
        ValidValues::AtLeast(-1),
        "Default of the topic key `retention.ms`.",
    ),
    topic_default(
        "log.roll.hours",
        ConfigType::Int,
        Some("168"),
        ValidValues::AtLeast(1),
        "Default of the topic key `segment.ms`, in hours. Used if `log.roll.ms` is not set.",
    ),
    topic_default(
        "log.roll.jitter.hours",
        ConfigType::Int,
        Some("0"),
        ValidValues::AtLeast(0),
        "Default of the topic key `segment.jitter.ms`, in hours. Used if `log.roll.jitter.ms` is not set.",
    ),
    topic_default(
        "log.roll.jitter.ms",
        ConfigType::Long,
        None,
        ValidValues::AtLeast(0),
        "Default of the topic key `segment.jitter.ms`.",
    ),
    topic_default(
        "log.roll.ms",
        ConfigType::Long,
        None,
        ValidValues::AtLeast(1),
        "Default of the topic key `segment.ms`.",
    ),
    topic_default(
        "log.segment.bytes",
        ConfigType::Int,
        Some("1073741824"),
        ValidValues::AtLeast(1_048_576),
        "Default of the topic key `segment.bytes`.",
    ),
    topic_default(
        "log.segment.delete.delay.ms",
        ConfigType::Long,
        Some("60000"),
        ValidValues::AtLeast(0),
        "Default of the topic key `file.delete.delay.ms`.",
    ),
    live(
        "max.connection.creation.rate",
        ConfigType::Int,
        "2147483647",
        ValidValues::AtLeast(0),
        "The maximum number of new client connections that a broker accepts per second. Further connections wait to \
         be accepted.",
    ),
    live(
        "max.connections",
        ConfigType::Int,
        "2147483647",
        ValidValues::AtLeast(0),
        "The maximum number of concurrent client connections to a broker.",
    ),
    live(
        "max.connections.per.ip",
        ConfigType::Int,
        "2147483647",
        ValidValues::AtLeast(0),
        "The maximum number of concurrent client connections to a broker from one IP address.",
    ),
    topic_default(
        "max.decompressed.message.bytes",
        ConfigType::Int,
        Some("2147483639"),
        ValidValues::Between(1, 2_147_483_639),
        "Default of the topic key `max.decompressed.message.bytes`.",
    ),
    fixed(
        "max.incremental.fetch.session.cache.slots",
        ConfigType::Int,
        Some("1000"),
        ValidValues::AtLeast(0),
        "The maximum number of fetch sessions on a broker. A consumer without a session sends full fetch requests.",
    ),
    fixed(
        "max.request.partition.size.limit",
        ConfigType::Int,
        Some("2000"),
        ValidValues::AtLeast(1),
        "The maximum number of partitions in one DescribeTopicPartitions response.",
    ),
    topic_default(
        "message.max.bytes",
        ConfigType::Int,
        Some("1048588"),
        ValidValues::AtLeast(0),
        "Default of the topic key `max.message.bytes`.",
    ),
    fixed(
        "metadata.log.dir",
        ConfigType::String,
        None,
        ValidValues::NonEmpty,
        "The directory in which a controller stores the metadata log. Defaults to the first log directory.",
    ),
    agreed(
        "min.insync.replicas",
        ConfigType::Int,
        None,
        ValidValues::AtLeast(1),
        "Default of the topic key `min.insync.replicas`. It is read from the controllers' configuration files, not \
         the brokers': the first active controller that has it set records it as the cluster-wide default. If it is \
         not set, the default is 2 for a replication factor of 3 or more, and otherwise 1.",
    ),
    fixed(
        "node.id",
        ConfigType::Int,
        None,
        ValidValues::AtLeast(0),
        "The node's id, which must be unique across brokers and controllers. Required, unless `broker.id` is set.",
    ),
    taken(
        "num.io.threads",
        ConfigType::Int,
        "8",
        ValidValues::AtLeast(1),
        "The number of threads that read and append to logs.",
    ),
    fixed(
        "num.partitions",
        ConfigType::Int,
        Some("1"),
        ValidValues::AtLeast(1),
        "The partition count of topics that are created without one. Controllers read it. A broker that sets it \
         uses its own value for the topics that it creates automatically.",
    ),
    taken(
        "num.recovery.threads.per.data.dir",
        ConfigType::Int,
        "2",
        ValidValues::AtLeast(1),
        "The number of logs per log directory that are recovered in parallel after an unclean shutdown.",
    ),
    fixed(
        "offset.metadata.max.bytes",
        ConfigType::Int,
        Some("4096"),
        ValidValues::AtLeast(0),
        "The maximum size of the metadata in an offset commit.",
    ),
    fixed(
        "offsets.commit.timeout.ms",
        ConfigType::Int,
        Some("5000"),
        ValidValues::AtLeast(1),
        "How long an offset commit, or any other write by a group coordinator, waits for the in-sync replicas.",
    ),
    fixed(
        "offsets.retention.check.interval.ms",
        ConfigType::Long,
        Some("600000"),
        ValidValues::AtLeast(1),
        "How often a group coordinator checks for expired offsets.",
    ),
    fixed(
        "offsets.retention.minutes",
        ConfigType::Int,
        Some("10080"),
        ValidValues::AtLeast(1),
        "How long unused committed offsets are retained. For a classic group, the time starts when the group becomes \
         empty. For a KIP-848 consumer group and for standalone consumers, it starts when each offset is committed.",
    ),
    fixed(
        "offsets.topic.num.partitions",
        ConfigType::Int,
        Some("50"),
        ValidValues::AtLeast(1),
        "The number of partitions that `__consumer_offsets` is created with. It must not change afterwards.",
    ),
    fixed(
        "offsets.topic.replication.factor",
        ConfigType::Int,
        Some("3"),
        ValidValues::AtLeast(1),
        "The replication factor that `__consumer_offsets` is created with. It is reduced if the cluster has fewer \
         brokers.",
    ),
    fixed(
        "offsets.topic.segment.bytes",
        ConfigType::Int,
        Some("104857600"),
        ValidValues::AtLeast(1_048_576),
        "The segment size that `__consumer_offsets` is created with.",
    ),
    agreed(
        "ottla.balance.enable",
        ConfigType::Boolean,
        Some("true"),
        ValidValues::Any,
        "Whether the balancer automatically moves replicas and leadership from brokers that have many to brokers \
         that have few. Read by the active controller.",
    ),
    fixed(
        "ottla.batch.validation",
        ConfigType::String,
        Some("full"),
        ValidValues::OneOf(&["full", "header"]),
        "How the broker validates produced batches. `full` validates every record, as Kafka does. `header` validates \
         only the batch header and the checksum.",
    ),
    fixed(
        "ottla.client.memory.bytes",
        ConfigType::Long,
        Some("-1"),
        ValidValues::DefaultOr(16 << 20, i64::MAX),
        "The memory limit for client requests that are being received or handled, and for responses that clients \
         have not read yet. Those under 64 KiB are not counted. Fetch responses shrink as this memory runs low, and \
         large requests and responses wait when it is exhausted. -1 means 512 MiB or a quarter of the memory \
         available to the process, whichever is less.",
    ),
    fixed(
        "ottla.console.access",
        ConfigType::String,
        Some("full"),
        ValidValues::OneOf(&["off", "read", "full"]),
        "The access level of the web console on client listeners. `full` allows each user what the ACLs allow; \
         without ACLs, it allows everything from the broker's own machine and read-only access from other machines. \
         `read` allows read-only access, including to records. `off` disables the console.",
    ),
    fixed(
        "ottla.console.hosts",
        ConfigType::List,
        Some(""),
        ValidValues::Any,
        "Additional host names and addresses, without ports, under which browsers may reach the console, such as a \
         proxy's name. `localhost` and the hosts in `listeners` and `advertised.listeners` are always allowed.",
    ),
    fixed(
        "ottla.controlled.shutdown.min.isr.wait.ms",
        ConfigType::Int,
        Some("0"),
        ValidValues::AtLeast(0),
        "How long a broker delays its controlled shutdown while a partition would fall below `min.insync.replicas` \
         without it. The broker keeps serving during this time and hands over leadership afterwards. 0 disables the \
         wait.",
    ),
    fixed(
        "ottla.controlled.shutdown.timeout.ms",
        ConfigType::Int,
        Some("30000"),
        ValidValues::AtLeast(0),
        "How long a broker in controlled shutdown waits for the leadership of its partitions to move.",
    ),
    live(
        "ottla.cordoned.log.dir.ids",
        ConfigType::List,
        "",
        ValidValues::Any,
        "The ids of the directories in `cordoned.log.dirs`. Each broker sets it for the controllers, and undoes other changes.",
    ),
    live(
        "ottla.disk.reserve.bytes",
        ConfigType::Long,
        "-1",
        ValidValues::DefaultOr(0, i64::MAX),
        "The free space to keep on the disk of each log directory. If less is free, produce requests are rejected or \
         leadership moves to other brokers; reads, deletions and consumer groups keep working. Writes resume when \
         1.5 times the reserve is free. -1 means 2 GiB, or 5% of a disk smaller than 40 GiB.",
    ),
    fixed(
        "ottla.dynamic.connection.limits.enable",
        ConfigType::Boolean,
        Some("true"),
        ValidValues::Any,
        "Whether this broker applies connection limits and `connection_creation_rate` quotas that were set at \
         runtime. Start a broker with `false` if they lock the administrator out.",
    ),
    fixed(
        "ottla.flush.threads",
        ConfigType::Int,
        Some("8"),
        ValidValues::AtLeast(1),
        "The number of logs that are flushed to disk in parallel.",
    ),
    live(
        "ottla.follower.page.cache.bytes",
        ConfigType::Long,
        "33554432",
        ValidValues::DefaultOr(0, i64::MAX),
        "How many bytes at the end of each segment a follower keeps in the page cache when it flushes, which leaves \
         the remaining memory to leaders. Consumers that lag further read from disk when they fetch from a follower \
         or after a failover. Compacted topics are not evicted. -1 leaves eviction to the kernel.",
    ),
    fixed(
        "ottla.inter.broker.listener.clients",
        ConfigType::String,
        Some("auto"),
        ValidValues::OneOf(&["auto", "true", "false"]),
        "Whether the inter-broker listener also serves clients and is advertised to them. `true` is Kafka's behaviour. \
         `auto` serves them unless they could gain access that the other listeners deny them. \
         `true` also applies Kafka's certificate rules to unencrypted PEM stores.",
    ),
    fixed(
        "ottla.internal.tls",
        ConfigType::String,
        Some("require"),
        ValidValues::OneOf(&["accept", "dial", "require"]),
        "The node's stage in a migration to TLS between nodes. It applies if `listener.security.protocol.map` maps \
         the internal listener to SSL. `accept`: the node accepts plaintext and TLS, and connects in plaintext. \
         `dial`: it accepts both, and connects with TLS. `require`: it serves only nodes that present a certificate. \
         If the key is set, the node needs a node certificate, and does not fall back to an ordinary one.",
    ),
    agreed(
        "ottla.internal.topic.deletion.enable",
        ConfigType::Boolean,
        Some("false"),
        ValidValues::Any,
        "Whether `__consumer_offsets` and `__transaction_state` may be deleted, which loses all committed offsets or \
         all transaction state. Read by the active controller.",
    ),
    live(
        "ottla.journal.bytes",
        ConfigType::Long,
        "268435456",
        ValidValues::AtLeast(0),
        "The maximum size of each log directory's write-ahead journal, which makes small writes to many partitions \
         durable with one fsync. The journal grows with the load, needs at least 2 MiB, and takes at most 5% of the \
         disk. 0 disables it. It is used from `metadata.version` 5 on.",
    ),
    fixed(
        "ottla.metrics.kafka.names.enable",
        ConfigType::Boolean,
        Some("false"),
        ValidValues::Any,
        "Whether `/metrics` also has the `kafka_*` series that the Prometheus JMX exporter and kafka_exporter produce for \
         Kafka, wherever Ottla has the same quantity.",
    ),
    fixed(
        "ottla.metrics.names.public",
        ConfigType::Boolean,
        Some("false"),
        ValidValues::Any,
        "Whether every caller of `/metrics` gets the series that name topics and groups. If it is `false` and there is an \
         authorizer, those series need Describe on the cluster.",
    ),
    agreed(
        "ottla.replica.recovery.delay.ms",
        ConfigType::Long,
        Some("900000"),
        ValidValues::AtLeast(-1),
        "How long a broker must be down before its replicas are rebuilt on other brokers. -1 disables automatic \
         rebuilding. Read by the active controller.",
    ),
    live(
        "ottla.replica.recovery.max.bytes.per.second",
        ConfigType::Long,
        "52428800",
        ValidValues::AtLeast(0),
        "The maximum bytes per second that a broker sends to new replicas on other brokers, and the maximum that it \
         receives for its own new replicas. It does not apply to replicas that their topic lists as throttled. 0 \
         almost stops their replication.",
    ),
    fixed(
        "ottla.sasl.jaas.file",
        ConfigType::String,
        None,
        ValidValues::Any,
        "The path of a JAAS file with `KafkaServer` sections. By default, the file that \
         `-Djava.security.auth.login.config` names in `KAFKA_OPTS` is read. `sasl.jaas.config` takes precedence.",
    ),
    fixed(
        "ottla.sasl.oauthbearer.allowed.urls",
        ConfigType::List,
        None,
        ValidValues::Any,
        "The `http:` URLs from which OAUTHBEARER keys may be fetched without TLS, or `*` for any. The default is the \
         JVM option `-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls`.",
    ),
    live(
        "ottla.scrub.bytes.per.second",
        ConfigType::Long,
        "4194304",
        ValidValues::AtLeast(0),
        "The rate at which a broker reads its replicas in the background to find damage. 0 disables the scrubber.",
    ),
    live(
        "ottla.scrub.interval.ms",
        ConfigType::Long,
        "30000",
        ValidValues::AtLeast(100),
        "The minimum time between the starts of two passes of the scrubber over a broker's replicas.",
    ),
    fixed(
        "ottla.single.broker",
        ConfigType::Boolean,
        Some("false"),
        ValidValues::Any,
        "Confirms that a ZooKeeper-mode configuration describes the only broker of its cluster, although a setting such \
         as `broker.id=2` suggests others.",
    ),
    fixed(
        "ottla.tier.access.key.id",
        ConfigType::String,
        None,
        ValidValues::NonEmpty,
        "The access key id for an S3 object store, or the storage account's name for Azure.",
    ),
    fixed(
        "ottla.tier.backup.users",
        ConfigType::Boolean,
        Some("false"),
        ValidValues::Any,
        "Whether the backup in the object store includes the SCRAM credentials. Anyone who can read the bucket can \
         then test guessed passwords against them.",
    ),
    fixed(
        "ottla.tier.ca.file",
        ConfigType::String,
        None,
        ValidValues::NonEmpty,
        "A PEM file with certificate authorities that are trusted for the object store, in addition to the system's.",
    ),
    fixed(
        "ottla.tier.cache.bytes",
        ConfigType::Long,
        Some("268435456"),
        ValidValues::AtLeast(16_777_216),
        "The memory for records, indexes and manifests that the broker downloads from the object store.",
    ),
    fixed(
        "ottla.tier.checksums",
        ConfigType::Boolean,
        Some("false"),
        ValidValues::Any,
        "Whether every write to S3 has a SHA-256 checksum header. Otherwise the broker adds it once the bucket \
         demands one, as a bucket with Object Lock does.",
    ),
    fixed(
        "ottla.tier.credentials.file",
        ConfigType::String,
        None,
        ValidValues::NonEmpty,
        "A file with the lines `access.key.id=`, `secret.access.key=` and optionally `session.token=`. For Azure, \
         `sas.token=` may replace the secret. The broker reads the file again when it changes.",
    ),
    live(
        "ottla.tier.delete.delay.ms",
        ConfigType::Long,
        "3600000",
        ValidValues::AtLeast(0),
        "How long expired segments and deleted topics stay in the object store. Objects of failed uploads are removed \
         after 24 times as long.",
    ),
    fixed(
        "ottla.tier.endpoint",
        ConfigType::String,
        None,
        ValidValues::NonEmpty,
        "The URL of the object store's server, if it is not the cloud provider's usual one. An `http://` URL disables \
         TLS.",
    ),
    fixed(
        "ottla.tier.instance.credentials",
        ConfigType::Boolean,
        Some("false"),
        ValidValues::Any,
        "Whether the broker asks the cloud's metadata service for the object store's credentials. It never does \
         unless this is `true`.",
    ),
    fixed(
        "ottla.tier.kms.key.id",
        ConfigType::String,
        None,
        ValidValues::NonEmpty,
        "The KMS key with which S3 encrypts the objects (SSE-KMS).",
    ),
    live(
        "ottla.tier.min.free.disk.percent",
        ConfigType::Int,
        "10",
        ValidValues::Between(0, 100),
        "While less than this percentage of a disk is free above its reserve, the broker deletes local copies of uploaded \
         records before `local.retention.ms` and `local.retention.bytes` are reached. 0 disables this.",
    ),
    fixed(
        "ottla.tier.path.style",
        ConfigType::Boolean,
        Some("true"),
        ValidValues::Any,
        "Whether requests to S3 name the bucket in their path. With `false`, it is a part of the host name, which \
         `ottla.tier.endpoint` must then include.",
    ),
    fixed(
        "ottla.tier.region",
        ConfigType::String,
        Some("us-east-1"),
        ValidValues::NonEmpty,
        "The region of an S3 bucket.",
    ),
    fixed(
        "ottla.tier.secret.access.key",
        ConfigType::Password,
        None,
        ValidValues::NonEmpty,
        "The secret access key for an S3 object store, or the storage account's key for Azure.",
    ),
    fixed(
        "ottla.tier.service.account.file",
        ConfigType::String,
        None,
        ValidValues::NonEmpty,
        "The JSON key file of a service account, for Google Cloud Storage.",
    ),
    live(
        "ottla.tier.upload.interval.ms",
        ConfigType::Long,
        "900000",
        ValidValues::AtLeast(1),
        "How long a tiered partition's records may wait for their segment to be sealed before they are uploaded \
         anyway.",
    ),
    fixed(
        "ottla.tier.url",
        ConfigType::String,
        None,
        ValidValues::Any,
        "The object store for tiered topics: `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX` or a \
         folder. All brokers must name the same store.",
    ),
    agreed(
        "ottla.topic.undelete.ms",
        ConfigType::Long,
        Some("-1"),
        ValidValues::DefaultOr(0, i64::MAX),
        "How long `ottla topics undelete` can restore a deleted topic. A change also applies to topics that are already \
         deleted. 0 makes deletions permanent. -1 means one hour, or 0 in a cluster that was created below \
         `metadata.version` 9. Read by the active controller.",
    ),
    fixed(
        "process.roles",
        ConfigType::List,
        None,
        ValidValues::OneOf(&["broker", "controller"]),
        "The node's roles: `broker`, `controller` or both. Required, except in a ZooKeeper-mode file and in container \
         mode, where the default is a cluster of one node.",
    ),
    fixed(
        "producer.id.expiration.check.interval.ms",
        ConfigType::Int,
        Some("600000"),
        ValidValues::AtLeast(1),
        "The longest interval between two checks for idle producers. Each retention check includes one.",
    ),
    live(
        "producer.id.expiration.ms",
        ConfigType::Int,
        "86400000",
        ValidValues::AtLeast(1),
        "How long a partition remembers an idle producer. Keep it above the producers' `delivery.timeout.ms`, or a late \
         retry may be stored twice.",
    ),
    live(
        "remote.fetch.max.wait.ms",
        ConfigType::Int,
        "500",
        ValidValues::AtLeast(1),
        "How long a fetch that has found no records waits for a download from the object store, if its own \
         `fetch.max.wait.ms` is shorter but not 0.",
    ),
    live(
        "remote.list.offsets.request.timeout.ms",
        ConfigType::Long,
        "30000",
        ValidValues::AtLeast(1),
        "How long a ListOffsets request without a timeout of its own may search by timestamp.",
    ),
    live(
        "remote.log.manager.copy.max.bytes.per.second",
        ConfigType::Long,
        "9223372036854775807",
        ValidValues::AtLeast(1),
        "The maximum rate at which this broker uploads records to the object store.",
    ),
    live(
        "remote.log.manager.fetch.max.bytes.per.second",
        ConfigType::Long,
        "9223372036854775807",
        ValidValues::AtLeast(1),
        "The maximum rate at which this broker downloads records from the object store.",
    ),
    live(
        "remote.log.manager.task.interval.ms",
        ConfigType::Long,
        "30000",
        ValidValues::AtLeast(1),
        "How often the broker applies retention to its tiered partitions, checks its access to the object store, and \
         backs up changed metadata and group offsets.",
    ),
    fixed(
        "remote.log.storage.system.enable",
        ConfigType::Boolean,
        None,
        ValidValues::Any,
        "With `false`, the broker does not use the object store in `ottla.tier.url`. That key alone turns tiered \
         storage on (Kafka's default: false).",
    ),
    live(
        "replica.alter.log.dirs.io.max.bytes.per.second",
        ConfigType::Long,
        NEVER,
        ValidValues::AtLeast(0),
        "The maximum bytes per second that a broker copies between its log directories, across all moving replicas. \
         0 almost stops the moves. The final part of a move (1 MiB plus whatever was written meanwhile) is not \
         throttled.",
    ),
    fixed(
        "replica.lag.time.max.ms",
        ConfigType::Long,
        Some("30000"),
        ValidValues::AtLeast(1),
        "How long a follower may lag before it is removed from the ISR.",
    ),
    fixed(
        "replica.selector.class",
        ConfigType::String,
        None,
        ValidValues::Any,
        "Set to `org.apache.kafka.common.replica.RackAwareReplicaSelector` to let consumers fetch from an in-sync \
         replica whose `broker.rack` matches their `client.rack`. By default, consumers fetch from the leader.",
    ),
    fixed(
        "sasl.enabled.mechanisms",
        ConfigType::List,
        Some("GSSAPI"),
        ValidValues::Any,
        "The mechanisms that a SASL listener offers: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or \
         GSSAPI (Kerberos).",
    ),
    fixed(
        "sasl.jaas.config",
        ConfigType::Password,
        None,
        ValidValues::Any,
        "The users and passwords for SASL/PLAIN. Set it as `listener.name.NAME.plain.sasl.jaas.config`, in the form \
         `org.apache.kafka.common.security.plain.PlainLoginModule required user_NAME=\"PASSWORD\";`. If it is not \
         set, PLAIN authenticates against the cluster's SCRAM users. On the inter-broker and controller listeners, \
         `username` and `password` are the node's own login, for PLAIN or SCRAM. For GSSAPI, \
         `listener.name.NAME.gssapi.sasl.jaas.config` is a `Krb5LoginModule` with `keyTab` and `principal`.",
    ),
    fixed(
        "sasl.kerberos.principal.to.local.rules",
        ConfigType::List,
        Some("DEFAULT"),
        ValidValues::Any,
        "The rules that map a Kerberos principal to a user name. The first match applies. `DEFAULT` maps a principal \
         of the default realm to its first component.",
    ),
    fixed(
        "sasl.kerberos.service.name",
        ConfigType::String,
        None,
        ValidValues::Any,
        "The first component of the broker's Kerberos principal, usually `kafka`. If the login module's `principal` \
         is `*` or not set, the listener accepts tickets for all of the keytab's principals with this service name.",
    ),
    fixed(
        "sasl.mechanism.controller.protocol",
        ConfigType::String,
        Some("GSSAPI"),
        ValidValues::Any,
        "The mechanism with which a node logs in to a controller listener that uses SASL: PLAIN, SCRAM-SHA-256 or \
         SCRAM-SHA-512. The login is the `username` and `password` of that listener's `sasl.jaas.config`.",
    ),
    fixed(
        "sasl.mechanism.inter.broker.protocol",
        ConfigType::String,
        Some("GSSAPI"),
        ValidValues::Any,
        "The mechanism with which a node logs in to an inter-broker listener that uses SASL: PLAIN, SCRAM-SHA-256 or \
         SCRAM-SHA-512. The login is the `username` and `password` of that listener's `sasl.jaas.config`.",
    ),
    fixed(
        "sasl.oauthbearer.allow.unverified.audience",
        ConfigType::Boolean,
        Some("false"),
        ValidValues::Any,
        "Whether OAUTHBEARER tokens may be accepted without verifying their audience.",
    ),
    fixed(
        "sasl.oauthbearer.allow.unverified.issuer",
        ConfigType::Boolean,
        Some("false"),
        ValidValues::Any,
        "Whether OAUTHBEARER tokens may be accepted without verifying their issuer.",
    ),
    fixed(
        "sasl.oauthbearer.clock.skew.seconds",
        ConfigType::Int,
        Some("30"),
        ValidValues::AtLeast(0),
        "The allowed clock skew between the brokers and the OAuth identity provider.",
    ),
    fixed(
        "sasl.oauthbearer.expected.audience",
        ConfigType::List,
        Some(""),
        ValidValues::Any,
        "The accepted audiences. An OAUTHBEARER token must name at least one of them.",
    ),
    fixed(
        "sasl.oauthbearer.expected.issuer",
        ConfigType::String,
        None,
        ValidValues::Any,
        "The issuer that an OAUTHBEARER token must name.",
    ),
    fixed(
        "sasl.oauthbearer.jwks.endpoint.refresh.ms",
        ConfigType::Long,
        Some("3600000"),
        ValidValues::AtLeast(1),
        "How often the broker reloads the identity provider's key set (JWKS).",
    ),
    fixed(
        "sasl.oauthbearer.jwks.endpoint.url",
        ConfigType::String,
        None,
        ValidValues::Any,
        "The `file:` or `https:` URL of the identity provider's key set (JWKS). Required for OAUTHBEARER.",
    ),
    fixed(
        "sasl.oauthbearer.sub.claim.name",
        ConfigType::String,
        Some("sub"),
        ValidValues::Any,
        "The claim of an OAUTHBEARER token that holds the user name.",
    ),
    fixed(
        "sasl.server.max.receive.size",
        ConfigType::Int,
        Some("524288"),
        ValidValues::AtLeast(1),
        "The maximum size of a request from a client that has not authenticated yet.",
    ),
    fixed(
        "security.inter.broker.protocol",
        ConfigType::String,
        Some("PLAINTEXT"),
        ValidValues::OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]),
        "The security protocol of the inter-broker listener, if `listener.security.protocol.map` has no entry for it.",
    ),
    fixed(
        "socket.request.max.bytes",
        ConfigType::Int,
        Some("104857600"),
        ValidValues::AtLeast(1),
        "The maximum size of a request to a broker.",
    ),
    fixed(
        "ssl.allow.dn.changes",
        ConfigType::Boolean,
        Some("false"),
        ValidValues::Any,
        "Whether a renewed certificate may have a different distinguished name.",
    ),
    fixed(
        "ssl.allow.san.changes",
        ConfigType::Boolean,
        Some("false"),
        ValidValues::Any,
        "Whether a renewed certificate may omit subject alternative names that the previous certificate had.",
    ),
    fixed(
        "ssl.cipher.suites",
        ConfigType::List,
        Some(""),
        ValidValues::Any,
        "The enabled cipher suites, by their Java names. By default, all supported suites are enabled. Unsupported \
         suites are skipped with a warning if a supported one remains.",
    ),
    fixed(
        "ssl.client.auth",
        ConfigType::String,
        Some("none"),
        ValidValues::OneOf(&["required", "requested", "none"]),
        "Whether clients must present a certificate. On a SASL_SSL listener, it applies only if set as \
         `listener.name.NAME.ssl.client.auth`.",
    ),
    fixed(
        "ssl.enabled.protocols",
        ConfigType::List,
        Some("TLSv1.2,TLSv1.3"),
        ValidValues::NonEmpty,
        "The enabled TLS versions. Versions before TLSv1.2 are skipped with a warning if TLSv1.2 or TLSv1.3 remains.",
    ),
    fixed(
        "ssl.endpoint.identification.algorithm",
        ConfigType::String,
        Some("https"),
        ValidValues::Any,
        "Whether a node checks that another node's certificate names the host that it connected to. An empty value \
         disables the check.",
    ),
    fixed(
        "ssl.key.password",
        ConfigType::Password,
        None,
        ValidValues::Any,
        "The password of the private key. By default, `ssl.keystore.password` is used.",
    ),
    fixed(
        "ssl.keystore.certificate.chain",
        ConfigType::Password,
        None,
        ValidValues::Any,
        "The certificate chain for `ssl.keystore.key`, in PEM format.",
    ),
    fixed(
        "ssl.keystore.key",
        ConfigType::Password,
        None,
        ValidValues::Any,
        "The private key in PEM format (PKCS #8), as an alternative to `ssl.keystore.location`.",
    ),
    fixed(
        "ssl.keystore.location",
        ConfigType::String,
        None,
        ValidValues::Any,
        "The path of a JKS, PKCS12 or PEM file with the private key and the certificate chain. The file is reloaded \
         when it changes.",
    ),
    fixed(
        "ssl.keystore.password",
        ConfigType::Password,
        None,
        ValidValues::Any,
        "The password of a JKS or PKCS12 key store.",
    ),
    fixed(
        "ssl.keystore.type",
        ConfigType::String,
        Some("JKS"),
        ValidValues::Any,
        "The key store's format: JKS, PKCS12 or PEM. Ottla detects the format from the content, so any of the three \
         opens all of them.",
    ),
    fixed(
        "ssl.principal.mapping.rules",
        ConfigType::String,
        Some("DEFAULT"),
        ValidValues::Any,
        "Rules that map a certificate's distinguished name to a user name, as `RULE:pattern/replacement/[LU]`. The \
         first matching rule applies. `DEFAULT` uses the whole distinguished name.",
    ),
    fixed(
        "ssl.truststore.certificates",
        ConfigType::Password,
        None,
        ValidValues::Any,
        "The trusted CA certificates in PEM format, as an alternative to `ssl.truststore.location`.",
    ),
    fixed(
        "ssl.truststore.location",
        ConfigType::String,
        None,
        ValidValues::Any,
        "The path of a JKS, PKCS12 or PEM file with the certificates that peers are verified against. The file is \
         reloaded when it changes.",
    ),
    fixed(
        "ssl.truststore.password",
        ConfigType::Password,
        None,
        ValidValues::Any,
        "The password of a JKS or PKCS12 trust store. Without it, a JKS store is read without checking its integrity.",
    ),
    fixed(
        "ssl.truststore.type",
        ConfigType::String,
        Some("JKS"),
        ValidValues::Any,
        "The trust store's format: JKS, PKCS12 or PEM. Ottla detects the format from the content, so any of the three \
         opens all of them.",
    ),
    fixed(
        "super.users",
        ConfigType::String,
        Some(""),
        ValidValues::Any,
        "The principals that may perform every operation regardless of ACLs, as `User:alice;User:bob`.",
    ),
    fixed(
        "telemetry.max.bytes",
        ConfigType::Int,
        Some("1048576"),
        ValidValues::AtLeast(1),
        "The maximum size of the metrics in one PushTelemetry request, as sent.",
    ),
    fixed(
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        ConfigType::Int,
        Some("10000"),
        ValidValues::AtLeast(1),
        "How often a transaction coordinator checks for timed-out transactions and aborts them.",
    ),
    fixed(
        "transaction.max.timeout.ms",
        ConfigType::Int,
        Some("900000"),
        ValidValues::AtLeast(1),
        "The maximum `transaction.timeout.ms` that a producer may request. If a producer dies, `read_committed` \
         consumers can be blocked for this long.",
    ),
    live(
        "transaction.partition.verification.enable",
        ConfigType::Boolean,
        "true",
        ValidValues::Any,
        "Whether a partition leader verifies with the coordinator that the partition is part of a transaction before \
         it appends the transaction's first batch. Without verification, a late batch can start a hanging \
         transaction. Produce requests of version 12 and later always involve the coordinator.",
    ),
    fixed(
        "transaction.remove.expired.transaction.cleanup.interval.ms",
        ConfigType::Int,
        Some("3600000"),
        ValidValues::AtLeast(1),
        "How often a transaction coordinator checks for expired transactional ids.",
    ),
    fixed(
        "transaction.state.log.min.isr",
        ConfigType::Int,
        Some("2"),
        ValidValues::AtLeast(1),
        "The `min.insync.replicas` that `__transaction_state` is created with.",
    ),
    fixed(
        "transaction.state.log.num.partitions",
        ConfigType::Int,
        Some("50"),
        ValidValues::AtLeast(1),
        "The number of partitions that `__transaction_state` is created with. It must not change afterwards.",
    ),
    fixed(
        "transaction.state.log.replication.factor",
        ConfigType::Int,
        Some("3"),
        ValidValues::AtLeast(1),
        "The replication factor that `__transaction_state` is created with. It is reduced if the cluster has fewer \
         brokers.",
    ),
    fixed(
        "transaction.state.log.segment.bytes",
        ConfigType::Int,
        Some("104857600"),
        ValidValues::AtLeast(1_048_576),
        "The segment size that `__transaction_state` is created with.",
    ),
    fixed(
        "transaction.two.phase.commit.enable",
        ConfigType::Boolean,
        Some("false"),
        ValidValues::Only(&["false"], "Ottla has no two-phase commit"),
        "Enables two-phase commit (KIP-939) in Kafka. Ottla does not support it.",
    ),
    fixed(
        "transactional.id.expiration.ms",
        ConfigType::Int,
        Some("604800000"),
        ValidValues::AtLeast(1),
        "How long an unused transactional id is retained. After it expires, its producer must request a new producer \
         id.",
    ),
    agreed(
        "unclean.leader.election.enable",
        ConfigType::Boolean,
        Some("false"),
        ValidValues::Any,
        "Default of the topic key `unclean.leader.election.enable`. Read by controllers.",
    ),
];

/// The definition of a broker or controller configuration key.
pub(crate) fn node_def(key: &str) -> Option<&'static ConfigDef> {
    NODE_CONFIGS.iter().find(|def| def.name == key)
}

/// The built-in default of a broker or controller configuration key, if it has one.
pub fn node_default(key: &str) -> Option<&'static str> {
    node_def(key)?.default
}
