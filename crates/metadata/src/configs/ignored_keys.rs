//! Kafka's dynamic broker keys that have no effect in Ottla: thread and buffer sizes that Ottla chooses itself, and
//! tuning for features that it lacks. They are accepted and displayed so that Kafka's tools and operators work. A value
//! that would enable a missing feature is rejected.

use super::def::{ConfigDef, ConfigKind, UpdateMode, Valid};

const fn ignored(name: &'static str, kind: ConfigKind, default: &'static str, valid: Valid) -> ConfigDef {
    ConfigDef {
        name,
        kind,
        default: Some(default),
        update: UpdateMode::Ignored,
        synonyms: &[],
        valid,
        doc: "Accepted for compatibility with Kafka. It has no effect in Ottla.",
    }
}

/// The ignored keys, sorted by name.
pub static IGNORED_CONFIGS: &[ConfigDef] = &[
    ignored("background.threads", ConfigKind::Int, "10", Valid::AtLeast(1)),
    ignored(
        "cordoned.log.dirs",
        ConfigKind::List,
        "",
        Valid::Only(&[""], "Ottla cannot cordon log directories"),
    ),
    ignored(
        "follower.fetch.last.tiered.offset.enable",
        ConfigKind::Boolean,
        "false",
        Valid::Only(&["false"], "Ottla has no tiered storage"),
    ),
    ignored(
        "group.coordinator.cached.buffer.max.bytes",
        ConfigKind::Int,
        "1048588",
        Valid::AtLeast(524_288),
    ),
    ignored(
        "log.local.retention.bytes",
        ConfigKind::Long,
        "-2",
        Valid::AtLeast(-2),
    ),
    ignored(
        "log.local.retention.ms",
        ConfigKind::Long,
        "-2",
        Valid::AtLeast(-2),
    ),
    ignored(
        "log.remote.copy.lag.bytes",
        ConfigKind::Long,
        "-1",
        Valid::AtLeast(-1),
    ),
    ignored(
        "log.remote.copy.lag.ms",
        ConfigKind::Long,
        "0",
        Valid::AtLeast(-1),
    ),
    ignored(
        "log.roll.jitter.hours",
        ConfigKind::Int,
        "0",
        Valid::Only(&["0"], "Ottla closes segments at their age exactly"),
    ),
    ignored(
        "log.roll.jitter.ms",
        ConfigKind::Long,
        "0",
        Valid::Only(&["0"], "Ottla closes segments at their age exactly"),
    ),
    ignored(
        "max.connections.per.ip.overrides",
        ConfigKind::String,
        "",
        Valid::Only(
            &[""],
            "Ottla has one limit for all addresses, max.connections.per.ip",
        ),
    ),
    ignored(
        "metric.reporters",
        ConfigKind::List,
        "org.apache.kafka.common.metrics.JmxReporter",
        Valid::Only(
            &["", "org.apache.kafka.common.metrics.JmxReporter"],
            "Ottla has no plugins; metrics are served at /metrics",
        ),
    ),
    ignored("num.network.threads", ConfigKind::Int, "3", Valid::AtLeast(1)),
    ignored("num.replica.fetchers", ConfigKind::Int, "1", Valid::AtLeast(1)),
    ignored(
        "producer.id.expiration.ms",
        ConfigKind::Int,
        "86400000",
        Valid::Only(&["86400000"], "Ottla forgets idle producers after a day"),
    ),
    ignored(
        "remote.fetch.max.wait.ms",
        ConfigKind::Int,
        "500",
        Valid::AtLeast(1),
    ),
    ignored(
        "remote.list.offsets.request.timeout.ms",
        ConfigKind::Long,
        "30000",
        Valid::AtLeast(1),
    ),
    ignored(
        "remote.log.index.file.cache.total.size.bytes",
        ConfigKind::Long,
        "1073741824",
        Valid::AtLeast(1),
    ),
    ignored(
        "remote.log.manager.copier.thread.pool.size",
        ConfigKind::Int,
        "10",
        Valid::AtLeast(1),
    ),
    ignored(
        "remote.log.manager.copy.max.bytes.per.second",
        ConfigKind::Long,
        "9223372036854775807",
        Valid::AtLeast(1),
    ),
    ignored(
        "remote.log.manager.expiration.thread.pool.size",
        ConfigKind::Int,
        "10",
        Valid::AtLeast(1),
    ),
    ignored(
        "remote.log.manager.fetch.max.bytes.per.second",
        ConfigKind::Long,
        "9223372036854775807",
        Valid::AtLeast(1),
    ),
    ignored(
        "remote.log.manager.follower.thread.pool.size",
        ConfigKind::Int,
        "2",
        Valid::AtLeast(1),
    ),
    ignored(
        "remote.log.reader.threads",
        ConfigKind::Int,
        "10",
        Valid::AtLeast(1),
    ),
    ignored(
        "sasl.kerberos.kinit.cmd",
        ConfigKind::String,
        "/usr/bin/kinit",
        Valid::Any,
    ),
    ignored(
        "sasl.kerberos.min.time.before.relogin",
        ConfigKind::Long,
        "60000",
        Valid::Any,
    ),
    ignored(
        "sasl.kerberos.principal.to.local.rules",
        ConfigKind::List,
        "DEFAULT",
        Valid::Any,
    ),
    ignored("sasl.kerberos.service.name", ConfigKind::String, "", Valid::Any),
    ignored(
        "sasl.kerberos.ticket.renew.jitter",
        ConfigKind::Double,
        "0.05",
        Valid::Any,
    ),
    ignored(
        "sasl.kerberos.ticket.renew.window.factor",
        ConfigKind::Double,
        "0.8",
        Valid::Any,
    ),
    ignored(
        "sasl.login.refresh.buffer.seconds",
        ConfigKind::Int,
        "300",
        Valid::Any,
    ),
    ignored(
        "sasl.login.refresh.min.period.seconds",
        ConfigKind::Int,
        "60",
        Valid::Any,
    ),
    ignored(
        "sasl.login.refresh.window.factor",
        ConfigKind::Double,
        "0.8",
        Valid::Any,
    ),
    ignored(
        "sasl.login.refresh.window.jitter",
        ConfigKind::Double,
        "0.05",
        Valid::Any,
    ),
    ignored(
        "share.coordinator.cached.buffer.max.bytes",
        ConfigKind::Int,
        "1048588",
        Valid::AtLeast(524_288),
    ),
];

/// The definition of an ignored key.
pub(super) fn ignored_def(key: &str) -> Option<&'static ConfigDef> {
    IGNORED_CONFIGS.iter().find(|def| def.name == key)
}
