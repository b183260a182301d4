//! Decides what happens to a key that Ottla does not define. Kafka ignores it. A node warns, and refuses to start only
//! if the key seems meant to keep data or to protect the cluster, and no valid key does that.

use anyhow::{bail, ensure};
use metadata::configs::{
    ConfigScope, ConfigType, IGNORED_CONFIGS, KNOWN_BUT_ABSENT, NODE_CONFIGS, TOPIC_CONFIGS, config_kind,
    is_known_but_absent, node_keys,
};

use super::{IgnoredConfigEntry, draft::UnvalidatedNodeConfig};

/// The prefixes of configuration keys that belong to other vendors and plugins. They resemble Kafka's keys, and must
/// not be reported as misspellings.
const VENDOR_PREFIXES: [&str; 12] = [
    "client.quota.callback.",
    "confluent.",
    "kafka.",
    "log4j.",
    "log4j2.",
    "metric.reporter.",
    "metrics.context.",
    "metrics.jmx.",
    "metrics.reporter.",
    "remote.log.metadata.",
    "remote.log.storage.",
    "strimzi.",
];

/// Keys of clients, images and old Kafka releases that brokers' files often contain. Kafka ignores them too.
const NOT_BROKER_KEYS: [&str; 39] = [
    "acks",
    "advertised.host.name",
    "advertised.port",
    "auto.offset.reset",
    "batch.size",
    "bootstrap.servers",
    "buffer.memory",
    "client.id",
    "cluster.id",
    "controller.message.queue.size",
    "dual.commit.enabled",
    "enable.auto.commit",
    "enable.idempotence",
    "fetch.message.max.bytes",
    "group.id",
    "group.share.enable",
    "host.name",
    "linger.ms",
    "log.cleanup.interval.mins",
    "max.partition.fetch.bytes",
    "max.poll.interval.ms",
    "max.poll.records",
    "max.request.size",
    "metadata.broker.list",
    "offsets.storage",
    "port",
    "quota.consumer.default",
    "quota.producer.default",
    "replica.lag.max.messages",
    "sasl.mechanism",
    "security.protocol",
    "session.timeout.ms",
    "ssl.enabled.mechanisms",
    "ssl.key.credentials",
    "ssl.keystore.credentials",
    "ssl.keystore.filename",
    "ssl.truststore.credentials",
    "ssl.truststore.filename",
    "unstable.metadata.versions.enable",
];

/// Prefixes of keys that protect the cluster, define its quorum or place its data. Ignoring a misspelt one is dangerous.
const CRITICAL_PREFIXES: [&str; 9] = [
    "allow.everyone.",
    "authorizer.",
    "controller.quorum.",
    "listener.",
    node_keys::LOG_DIR.name,
    node_keys::METADATA_LOG_DIR.name,
    node_keys::PROCESS_ROLES.name,
    "security.",
    node_keys::SUPER_USERS.name,
];

/// Prefixes of further keys that keep data or restrict access. A misspelt `KAFKA_` variable for one of them only warns,
/// because running deployments have such variables.
const CRITICAL_IN_FILES: [&str; 17] = [
    "default.replication.",
    "delete.topic.",
    "inter.broker.listener.",
    node_keys::LISTENERS.name,
    node_keys::LOG_CLEANUP_POLICY.name,
    node_keys::LOG_RETENTION_BYTES.name,
    node_keys::LOG_RETENTION_HOURS.name,
    "log.retention.m",
    "min.insync.",
    node_keys::OFFSETS_RETENTION_MINUTES.name,
    node_keys::OTTLA_CONSOLE_ACCESS.name,
    "ottla.inter.",
    "ottla.internal.",
    "ottla.sasl.",
    "ottla.tier.delete.",
    node_keys::OTTLA_TIER_URL.name,
    "connections.max.reauth.",
];

/// The similarity from which a key counts as another wording of a known one, such as `ssl.client.authentication`.
const MIN_SIMILARITY: f64 = 0.91;
/// The keys whose other wordings are recognised. Without them, a node starts unprotected.
const GUARDS: [&str; 2] = [
    node_keys::AUTHORIZER_CLASS_NAME.name,
    node_keys::SSL_CLIENT_AUTH.name,
];
/// The maximum edit distance at which an unknown configuration key counts as a misspelling of a known one.
const MAX_TYPOS: usize = 2;
/// The maximum length of an unknown configuration key that is checked for being a misspelling.
const MAX_KEY_BYTES: usize = 200;

fn known_keys() -> impl Iterator<Item = &'static str> {
    let defined = NODE_CONFIGS.iter().chain(IGNORED_CONFIGS).map(|def| def.name);
    defined.chain(KNOWN_BUT_ABSENT.iter().copied())
}

/// The known configuration key of which `key` is probably a misspelling.
fn misspelling_of(key: &str) -> Option<&'static str> {
    if key.len() > MAX_KEY_BYTES {
        return None;
    }
    let key = key.to_ascii_lowercase().replace(['_', '-'], ".");
    let distances = known_keys().map(|known| (strsim::osa_distance(known, &key), known));
    let nearest = distances.min().filter(|(distance, _)| *distance <= MAX_TYPOS);
    nearest.map(|(_, known)| known)
}

/// Removes the unknown keys from `draft`, before defaults are added. Returns a warning or an error for each.
pub(super) fn remove(draft: &mut UnvalidatedNodeConfig) -> Vec<anyhow::Result<IgnoredConfigEntry>> {
    // These are translated for a single node, and are reported afterwards if they were not.
    let is_unknown = |key: &&String| !is_known(key) && !NOT_BROKER_KEYS.contains(&key.as_str());
    let unknown: Vec<String> = draft.values.keys().filter(is_unknown).cloned().collect();
    let (hidden, shown): (Vec<_>, Vec<_>) = unknown.iter().partition(|key| may_be_secret(draft, key));
    let mut results: Vec<_> = shown.into_iter().map(|key| judge(draft, key)).collect();
    if !hidden.is_empty() {
        results.push(judge_hidden(draft, hidden.len()));
    }
    for key in unknown {
        draft.values.remove(&key);
    }
    results
}

/// Whether `key` is defined, or belongs to a listener. A listener's keys are judged once their spelling is normalized.
fn is_known(key: &str) -> bool {
    config_kind(ConfigScope::Node, key).is_ok()
        || is_known_but_absent(key)
        || key.starts_with("listener.name.")
        || key.starts_with(properties::providers::PREFIX)
}

/// Whether an unknown key may be a password, or a line of a PEM key, whose previous line lacks its backslash.
fn may_be_secret(draft: &UnvalidatedNodeConfig, key: &str) -> bool {
    let is_dotted = key.contains('.');
    let fits = |c: char| c.is_ascii_alphanumeric() || ".-_".contains(c);
    let is_setting = is_dotted && key.chars().all(fits) && draft.has(key);
    draft.sources.get(key) == Some("file") && !is_setting && misspelling_of(key).is_none()
}

fn judge_hidden(draft: &UnvalidatedNodeConfig, count: usize) -> anyhow::Result<IgnoredConfigEntry> {
    let name = format!("text without a known key in {count} of the configuration file's lines");
    let reason = "it is not shown, because it may be part of a secret. If a value such as a PEM key has several \
                  lines, end each but the last with a backslash";
    let has_truncated_secret = draft.values.iter().any(|(key, value)| {
        config_kind(ConfigScope::Node, key) == Ok(ConfigType::Password)
            && (value.is_empty() || (value.contains("-----BEGIN") && !value.contains("-----END")))
    });
    ensure!(!has_truncated_secret, "{name}: {reason}");
    Ok(IgnoredConfigEntry::new(&name, reason))
}

/// The warning for an unknown key, or an error if ignoring it is unsafe.
pub(super) fn judge(draft: &UnvalidatedNodeConfig, key: &str) -> anyhow::Result<IgnoredConfigEntry> {
    let variable = draft
        .sources
        .get(key)
        .filter(|source| source.starts_with("KAFKA_"));
    if let Some(topic_key) = TOPIC_CONFIGS.iter().find(|def| def.name == key) {
        let equivalent = topic_key
            .synonyms
            .first()
            .map(|synonym| format!("; the broker's equivalent is {}", synonym.key));
        let reason = format!("a topic configuration key{}", equivalent.unwrap_or_default());
        let is_set = topic_key.synonyms.iter().any(|synonym| draft.has(synonym.key));
        let value = draft.get(key).unwrap_or_default();
        ensure!(
            variable.is_some() || is_set || !keeps_more_data(key, value, topic_key.default),
            "{key}={value} would not keep records from being deleted, because it is {reason}"
        );
        return Ok(IgnoredConfigEntry::new(key, reason));
    }
    if let Some(reason) = other_software(key) {
        return Ok(IgnoredConfigEntry::new(key, reason));
    }
    let of_listener = key
        .strip_prefix("listener.name.")
        .and_then(|rest| rest.split_once('.'));
    let setting = of_listener.map_or(key, |(_, setting)| setting);
    let is_reworded = |guard: &&str| {
        setting.len() <= MAX_KEY_BYTES && strsim::jaro_winkler(guard, setting) >= MIN_SIMILARITY
    };
    let reworded = || {
        GUARDS
            .into_iter()
            .find(is_reworded)
            .filter(|_| variable.is_none() || of_listener.is_some())
    };
    let name = variable.unwrap_or(key);
    let Some(known) = misspelling_of(setting).or_else(reworded) else {
        if let Some(meant) = unset_retention_key(draft, key).filter(|_| variable.is_none()) {
            bail!("unknown configuration key {key:?} for a node; use {meant}. Ignoring it could cost data");
        }
        return Ok(IgnoredConfigEntry::new(name, "it matches no configuration key"));
    };
    let meant = format!("{}{known}", &key[..key.len() - setting.len()]);
    let is_set =
        draft.has(&meant) || (known == node_keys::LOG_DIR.name && draft.has(node_keys::LOG_DIRS.name));
    ensure!(
        is_set || !is_critical(draft, known, variable.is_some()),
        "unknown configuration key {name:?} for a node; did you mean {meant}? Ignoring it could cost data or protection"
    );
    Ok(IgnoredConfigEntry::new(
        name,
        format!("it matches no configuration key; did you mean {meant}?"),
    ))
}

/// The key to use if `key` gives a retention time in a unit that Kafka does not have, and no valid key gives one.
fn unset_retention_key(draft: &UnvalidatedNodeConfig, key: &str) -> Option<&'static str> {
    let (subject, unit) = key.rsplit_once('.')?;
    let valid: &[&'static str] = match subject {
        "log.retention" | "retention" => &[
            node_keys::LOG_RETENTION_HOURS.name,
            node_keys::LOG_RETENTION_MINUTES.name,
            node_keys::LOG_RETENTION_MS.name,
        ],
        "offsets.retention" => &[node_keys::OFFSETS_RETENTION_MINUTES.name],
        _ => return None,
    };
    let units = [
        "ms", "milli", "sec", "min", "hour", "day", "week", "month", "year", "time",
    ];
    let is_time = units.iter().any(|known| unit.starts_with(known));
    (is_time && !valid.iter().any(|other| draft.has(other))).then_some(valid[0])
}

/// Whether a topic key's value would keep records that its default deletes.
fn keeps_more_data(key: &str, value: &str, default: Option<&str>) -> bool {
    let limit = |text: &str| text.trim().parse::<u64>().unwrap_or(u64::MAX);
    match key {
        "cleanup.policy" => !value.contains("delete"),
        "retention.ms" => Some(limit(value)) > default.map(limit),
        _ => false,
    }
}

fn is_critical(draft: &UnvalidatedNodeConfig, known: &str, is_variable: bool) -> bool {
    let uses = |protocol: &str| {
        let keys = [
            node_keys::LISTENERS.name,
            node_keys::ADVERTISED_LISTENERS.name,
            node_keys::LISTENER_SECURITY_PROTOCOL_MAP.name,
            node_keys::SECURITY_INTER_BROKER_PROTOCOL.name,
        ];
        let mut values = keys.into_iter().filter_map(|key| draft.get(key));
        values.any(|value| value.to_ascii_lowercase().contains(protocol))
    };
    let is_in = |prefixes: &[&str]| prefixes.iter().any(|prefix| known.starts_with(prefix));
    match known.split_once('.') {
        _ if is_known_but_absent(known) => false,
        Some((protocol @ ("ssl" | "sasl"), _)) => GUARDS.contains(&known) || uses(protocol),
        _ => is_in(&CRITICAL_PREFIXES) || (!is_variable && is_in(&CRITICAL_IN_FILES)),
    }
}

/// Says whose key this is, if it is not meant for a broker.
fn other_software(key: &str) -> Option<&'static str> {
    if key == "replication.factor" {
        Some("a client configuration key; the broker's equivalent is default.replication.factor")
    } else if NOT_BROKER_KEYS.contains(&key) {
        Some("a key of clients, of an image's scripts or of an old Kafka release")
    } else {
        let is_vendors = VENDOR_PREFIXES.iter().any(|prefix| key.starts_with(prefix));
        is_vendors.then_some("a key of another vendor or of a plugin")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The verdict on the first of the space-separated `settings`.
    fn verdict(settings: &str, source: &str) -> anyhow::Result<IgnoredConfigEntry> {
        let mut draft = UnvalidatedNodeConfig::default();
        for (key, value) in settings.split(' ').filter_map(|setting| setting.split_once('=')) {
            draft.set(key, value, source);
        }
        judge(&draft, settings.split('=').next().expect("a key"))
    }

    #[test]
    fn harmless_keys_only_warn() {
        for settings in [
            "confluent.license.topic.replication.factor=1",
            "acme.audit.enabled=true",
            "max.request.size=1",
            "num.partition=3",
            "frobnicate=1",
            "file.delete.delay.ms=1",
            "retention.ms=1000",
            "log.retention.days=365 log.retention.ms=-1",
            "retention.ms=-1 log.retention.hours=-1",
            "logs.dir=/logs log.dir=/data",
            "logs.dir=/logs log.dirs=/data",
            "ssl.enabled.mechanisms=PLAIN",
            "sasl.enabled.mechanism=PLAIN",
        ] {
            verdict(settings, "file").expect(settings);
        }
        verdict("log.retention.hour=1", "KAFKA_LOG_RETENTION_HOUR").expect("it has always warned");
    }

    #[test]
    fn keys_that_would_cost_data_or_protection_stop_the_start() {
        for settings in [
            "sls.client.auth=required",
            "SSL.client.auth=required",
            "ssl.client.authentication=required",
            "listener.name.out.ssl.client.atuh=required ssl.client.auth=none",
            "authorizer.class=A",
            "log_dirs=/data",
            "logs.dir=/data",
            "log.retention.hour=9999",
            "log.retention.days=365",
            "offsets.retention.hours=9999",
            "retention.ms=-1",
            "cleanup.policy=compact",
            "sasl.enabled.mechanism=PLAIN listeners=SASL_SSL://:1",
        ] {
            verdict(settings, "file").expect_err(settings);
        }
        let error = verdict("log.dirz=/data", "KAFKA_LOG_DIRZ").expect_err("it places data");
        assert!(error.to_string().contains("KAFKA_LOG_DIRZ"), "{error}");
    }

    #[test]
    fn a_password_on_its_own_line_is_not_shown() {
        let mut draft = UnvalidatedNodeConfig::default();
        draft.set("swordfish", "", "file");
        draft.set("my.swordfish", "", "file");
        let output = format!("{:?}", remove(&mut draft));
        assert!(
            output.contains("in 2 of") && !output.contains("swordfish"),
            "{output}"
        );
    }
}
