//! Plans the changes that make a link's topics match the source's.

use std::collections::{BTreeMap, BTreeSet};

use kafka_client::{BrokerError, ClusterMetadata, ConfigEntry, ConfigSource, TopicMetadata};
use metadata::configs::{
    ConfigScope, NodeDefaults, PINNED_DEFAULTS_KEY, PinnedDefaults, SCHEMA_REGISTRY_KEY,
    SCHEMA_VALIDATION_KEYS, TIERING_KEY, TopicSettings, is_previous_delay_key, is_same_setting, is_table_key,
    is_tiering_key, topic_keys, validate,
};
use metadata::{ClusterImage, ConfigResource, records};
use protocol::TopicName;
use protocol::grpc::v1::{ConfigEntry as ConfigChange, MirrorDifferenceKind, SyncTopicChange};

use super::differences::Differences;
use super::{GroupedMessages, LinkSelection, NamePattern};

/// The keys that decide which records a topic accepts and keeps. They are set here even if the source has them only as defaults,
/// because this cluster's defaults may differ.
const PINNED_KEYS: [&str; 10] = [
    topic_keys::CLEANUP_POLICY.name,
    topic_keys::DELETE_RETENTION_MS.name,
    topic_keys::MAX_COMPACTION_LAG_MS.name,
    topic_keys::MAX_MESSAGE_BYTES.name,
    topic_keys::MESSAGE_TIMESTAMP_AFTER_MAX_MS.name,
    topic_keys::MESSAGE_TIMESTAMP_BEFORE_MAX_MS.name,
    topic_keys::MESSAGE_TIMESTAMP_TYPE.name,
    topic_keys::MIN_COMPACTION_LAG_MS.name,
    topic_keys::RETENTION_BYTES.name,
    topic_keys::RETENTION_MS.name,
];
const KIND: MirrorDifferenceKind = MirrorDifferenceKind::Topic;
/// The key that limits timestamps in both directions before Kafka 3.6.
const TIMESTAMP_DIFFERENCE_KEY: &str = "message.timestamp.difference.max.ms";
/// A century in milliseconds. It replaces a negative `delete.retention.ms`, with which Redpanda keeps all tombstones.
const KEEP_TOMBSTONES_MS: &str = "3155760000000";
/// The keys about durability. They are copied when the topic is created, and then belong to this cluster's operator.
const INITIAL_KEYS: [&str; 4] = [
    topic_keys::FLUSH_MESSAGES.name,
    topic_keys::FLUSH_MS.name,
    topic_keys::MIN_INSYNC_REPLICAS.name,
    topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE.name,
];

/// Whether each cluster's operator decides about this topic key, so that a mirror may lack the source's value.
pub fn is_set_per_cluster(key: &str) -> bool {
    is_table_key(key)
        || is_tiering_key(key)
        || INITIAL_KEYS.contains(&key)
        || SCHEMA_VALIDATION_KEYS.contains(&key)
        || [SCHEMA_REGISTRY_KEY, topic_keys::OTTLA_LEADER_RACKS.name].contains(&key)
}

/// How a topic of the source relates to this cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicRelation {
    /// The link is to create the topic.
    New,
    /// The link copies the topic, and has this many partitions of it.
    Mirrored(usize),
    /// The topic is not the link's concern: it is not selected, or it is promoted or being failed over.
    Ignored,
    /// The link selects the topic but cannot copy it, for this reason.
    Conflict(&'static str),
}

/// Why a mirror topic stops if its name has another id at the source.
pub const RECREATED: &str = "the topic was deleted and created again at the source; the old records are kept here. \
     Delete the topic here to copy the new one, or keep it with `ottla mirror failover`";
/// Why a mirror topic stops if the source no longer lists it.
pub const MISSING: &str = "the source no longer has the topic, or the link's user may not describe it; its records are \
     kept here. If the source has it, allow that user to read it. Otherwise delete the topic here, or keep it with \
     `ottla mirror failover`";

/// Classifies one of the source's topics.
pub fn relation(
    image: &ClusterImage,
    link: &str,
    selection: &LinkSelection,
    name: &TopicName,
    source: &TopicMetadata,
) -> TopicRelation {
    let local = image.topic(name.as_str());
    let mirror = local.and_then(|topic| image.mirrors.topics.get(&topic.id));
    match (local, mirror.filter(|mirror| mirror.link == link)) {
        (Some(_), Some(mirror)) if !mirror.follows_source() => TopicRelation::Ignored,
        (Some(_), Some(mirror)) if mirror.source_topic_id != source.id => TopicRelation::Conflict(RECREATED),
        (Some(topic), Some(_)) => TopicRelation::Mirrored(topic.partitions.len()),
        _ if source.is_internal || !selection.has_topic(name.as_str()) => TopicRelation::Ignored,
        _ if was_deleted(image, link, name) => TopicRelation::Ignored,
        (Some(_), None) => TopicRelation::Conflict(
            "this cluster has another topic with that name; delete it, or exclude it with `ottla mirror create --replace \
             --exclude-topics`",
        ),
        (None, _) => TopicRelation::New,
    }
}

fn was_deleted(image: &ClusterImage, link: &str, name: &TopicName) -> bool {
    image
        .mirrors
        .links
        .get(link)
        .is_some_and(|link| link.deleted_topics.contains(name.as_str()))
}

/// Whether the link has promoted a topic of this name, so that it no longer needs access to it.
fn has_moved(image: &ClusterImage, link: &str, name: &TopicName) -> bool {
    let mirror = image
        .topic(name.as_str())
        .and_then(|topic| image.mirrors.topics.get(&topic.id));
    mirror.is_some_and(|mirror| mirror.is_promoted()) || was_deleted(image, link, name)
}

fn undescribed(error: &BrokerError) -> String {
    if error.is_authorization_failure() {
        "the link's user may not describe it at the source; allow Read and DescribeConfigs there, or exclude it with `ottla \
         mirror create --replace --exclude-topics`".to_owned()
    } else {
        format!("the source does not describe it: {error}")
    }
}

/// Names the promoted topics in which the link can no longer look for late writes at the source.
pub fn unwatched_topics(image: &ClusterImage, link: &str, source: &ClusterMetadata) -> Vec<String> {
    let mut warnings = GroupedMessages::default();
    let promoted = image
        .mirrors
        .topics_of(link)
        .filter(|(_, mirror)| mirror.is_promoted());
    for topic in promoted.filter_map(|(id, _)| image.topics.get(&id)) {
        if let Some(Err(error)) = source.topics.get(&topic.name) {
            warnings.add(
                format_args!("topic {}", topic.name),
                &format!(
                    "writes at the source would go unnoticed, because it does not describe the topic: {error}"
                ),
            );
        }
    }
    for name in source.topics.keys().filter(|name| was_deleted(image, link, name)) {
        warnings.add(
            format_args!("topic {name}"),
            "left out, because it was promoted and then deleted here; delete it at the source, or copy it with another link",
        );
    }
    warnings.into_lines()
}

/// Names the source's topics that are left out although the patterns match them.
pub fn skipped_topics(selection: &LinkSelection, source: &ClusterMetadata) -> Vec<String> {
    let mut warnings = GroupedMessages::default();
    for name in source
        .topics
        .keys()
        .filter(|name| selection.skips_topic(name.as_str()))
    {
        warnings.add(format_args!("topic {name}"), "left out, because the name begins with __; to select it, pass a --topics pattern that contains __");
    }
    for name in source
        .topics
        .keys()
        .filter(|name| selection.is_sources_own(name.as_str()))
    {
        warnings.add(
            format_args!("topic {name}"),
            "left out, because the source had it for itself as the standby; another link can copy it",
        );
    }
    warnings.into_lines()
}

/// The topics whose configuration must be read to sync the link, and the problems of those that cannot be copied. Unless
/// `all` is set, the topics are only those that are new or have new partitions.
pub fn topics_to_sync(
    image: &ClusterImage,
    link: &str,
    selection: &LinkSelection,
    source: &ClusterMetadata,
    all: bool,
) -> (Vec<TopicName>, Vec<String>) {
    let (mut names, mut problems) = (Vec::new(), GroupedMessages::default());
    for (name, topic) in &source.topics {
        match topic
            .as_ref()
            .map(|topic| (topic, relation(image, link, selection, name, topic)))
        {
            Ok((_, TopicRelation::New)) => names.push(name.clone()),
            Ok((topic, TopicRelation::Mirrored(partitions)))
                if all || partitions < topic.partitions.len() =>
            {
                names.push(name.clone());
            }
            // The partitions' leaders report a recreated topic.
            Ok((_, TopicRelation::Conflict(why))) if why != RECREATED => {
                problems.add(format_args!("topic {name}"), why);
            }
            Err(error) if selection.has_topic(name.as_str()) && !has_moved(image, link, name) => {
                problems.add(format_args!("topic {name}"), &undescribed(error));
            }
            _ => {}
        }
    }
    (names, problems.into_lines())
}

/// Describes the source's topics that the link selects and `pattern` matches, but that have no mirror here. They would
/// be left behind when the source is shut down.
pub fn uncopied_topics(
    image: &ClusterImage,
    link: &str,
    selection: &LinkSelection,
    pattern: &NamePattern,
    source: &ClusterMetadata,
) -> Vec<String> {
    let (is_complete, mut problems) = (image.mirrors.is_complete(link), GroupedMessages::default());
    for (name, topic) in source
        .topics
        .iter()
        .filter(|(name, _)| pattern.matches(name.as_str()))
    {
        let mirror = image
            .topic(name.as_str())
            .and_then(|local| image.mirrors.topics.get(&local.id));
        let why = match topic.as_ref().map(|topic| (topic.id, relation(image, link, selection, name, topic))) {
            // Another link has copied it.
            Ok((id, _)) if mirror.is_some_and(|mirror| mirror.source_topic_id == id) => continue,
            Ok((_, TopicRelation::New | TopicRelation::Conflict(_))) if is_complete => {
                "it was not copied, and a link whose topics are all promoted copies no others; create another link for it"
                    .to_owned()
            }
            Ok((_, TopicRelation::New)) => "it is not copied yet".to_owned(),
            Ok((_, TopicRelation::Conflict(why))) => why.to_owned(),
            Err(error) if selection.has_topic(name.as_str()) && !has_moved(image, link, name) => undescribed(error),
            _ => continue,
        };
        problems.add(format_args!("topic {name}"), &why);
    }
    problems.into_lines()
}

/// Plans topic changes, and collects the settings that cannot be copied.
#[derive(Debug)]
pub struct TopicPlanner<'a> {
    image: &'a ClusterImage,
    own_retention: bool,
    defaults: Option<&'a NodeDefaults>,
    skipped: Differences,
}

impl<'a> TopicPlanner<'a> {
    /// Starts a plan. With `own_retention`, the `retention.*` keys are set only when a topic is created.
    pub fn new(image: &'a ClusterImage, own_retention: bool) -> Self {
        Self {
            image,
            own_retention,
            defaults: None,
            skipped: Differences::default(),
        }
    }

    /// Sets this cluster's defaults. A demoted topic then gets no override for a value that it inherits already, so it
    /// has its old configuration after a second reversal.
    #[must_use]
    pub fn with_defaults(mut self, defaults: &'a NodeDefaults) -> Self {
        self.defaults = Some(defaults);
        self
    }

    fn inherits(&self, name: &TopicName, key: &str, value: Option<&str>) -> bool {
        let (image, resource) = (self.image, ConfigResource::Topic(name.clone()));
        let mirror = image
            .topic(name.as_str())
            .and_then(|topic| image.mirrors.topics.get(&topic.id));
        let Some(defaults) = self
            .defaults
            .filter(|_| mirror.is_some_and(|mirror| mirror.demoted))
        else {
            return false;
        };
        let settings = |image: &ClusterImage| TopicSettings::resolve(image, name, defaults);
        PINNED_KEYS.contains(&key)
            && image.config(&resource, key).is_none()
            && image
                .speculate(&[records::config_record(&resource, key, value)])
                .is_ok_and(|pinned| settings(&pinned) == settings(image))
    }

    /// Names a mirror that has fewer replicas than its source.
    pub fn compare_replicas(&mut self, name: &TopicName, source: &TopicMetadata) {
        let partitions = self
            .image
            .topic(name.as_str())
            .into_iter()
            .flat_map(|topic| topic.partitions.values());
        let here = partitions.map(|partition| partition.target().len()).max();
        let (here, there) = (
            here.unwrap_or(self.image.brokers.len()),
            replication_factor(source),
        );
        if here < there {
            let message = format!("the replication factor is {there} at the source, and {here} here");
            self.skipped.add(KIND, name.as_str(), None, &message);
        }
    }

    /// The change that creates or updates a topic, or `None` if it matches the source.
    pub fn plan(
        &mut self,
        name: &TopicName,
        source: &TopicMetadata,
        configs: &[ConfigEntry],
    ) -> Option<SyncTopicChange> {
        let local = self.image.topic(name.as_str());
        let resource = ConfigResource::Topic(name.clone());
        let wanted = self.wanted_configs(name, configs, local.is_none());
        let mut changed = wanted.clone();
        changed.retain(|key, value| {
            self.image.config(&resource, key) != *value && !self.inherits(name, key, *value)
        });
        let pinned = self.pinned_defaults(&resource, configs, &wanted, &changed);
        if self.image.config(&resource, PINNED_DEFAULTS_KEY) != pinned.as_deref() {
            changed.insert(PINNED_DEFAULTS_KEY, pinned.as_deref());
        }
        let configs: Vec<_> = changed
            .into_iter()
            .map(|(key, value)| ConfigChange {
                key: key.to_owned(),
                value: value.map(str::to_owned),
            })
            .collect();
        if configs.is_empty() && local.is_some_and(|local| local.partitions.len() >= source.partitions.len())
        {
            return None;
        }
        Some(SyncTopicChange {
            name: name.to_string(),
            source_topic_id: source.id.to_vec().into(),
            partitions: source.partitions.len() as i32,
            source_replication_factor: replication_factor(source) as i32,
            source_leader_epoch: highest_leader_epoch(source),
            configs,
            start_offsets: Vec::new(),
        })
    }

    /// Lists the pinned defaults that the topic has here after the `changed` keys: the source's own pinned defaults, and the keys
    /// that are set here although they are only defaults at the source.
    fn pinned_defaults(
        &self,
        topic: &ConfigResource,
        source: &[ConfigEntry],
        wanted: &BTreeMap<&str, Option<&str>>,
        changed: &BTreeMap<&str, Option<&str>>,
    ) -> Option<String> {
        let (here, there) = (PinnedDefaults::of(self.image, topic), pinned_at_source(source));
        let local_limits = [
            topic_keys::LOCAL_RETENTION_BYTES.name,
            topic_keys::LOCAL_RETENTION_MS.name,
        ];
        let listed = here.0.keys().chain(there.0.keys()).map(String::as_str);
        let keys: BTreeSet<_> = listed.chain(PINNED_KEYS).chain(local_limits).collect();
        let mut pinned = PinnedDefaults::default();
        for key in keys {
            let changed = changed.get(key).copied();
            let Some(value) = changed.unwrap_or_else(|| self.image.config(topic, key)) else {
                continue;
            };
            let (is_synced, is_own) = (wanted.contains_key(key), own_value(source, key).is_some());
            match (here.0.get(key).filter(|_| !is_synced), there.0.get(key)) {
                // A key that is copied only when the topic is created belongs to this cluster's operator.
                (Some(kept), _) => pinned.insert(key, &kept.value, kept.is_overridden),
                (None, Some(default)) if is_own && is_synced => pinned.insert(key, &default.value, true),
                (None, _) if !is_own && (is_synced || ConfigEntry::value_of(source, key) == Some(value)) => {
                    pinned.insert(key, value, false);
                }
                (None, _) => {}
            }
        }
        pinned.encode()
    }

    /// Names a key that stays as it is here, if the source's topic sets another value. `remedy` is the next step.
    fn note_kept(&mut self, name: &TopicName, source: &[ConfigEntry], key: &str, remedy: &str) {
        let here = self.image.config(&ConfigResource::Topic(name.clone()), key);
        if let Some(value) = own_value(source, key).filter(|&value| !is_same_setting(here, Some(value))) {
            let message = format!("{key}={value} is not copied; {remedy}");
            self.skipped
                .add(KIND, name.as_str(), Some((key, Some(value))), &message);
        }
    }

    /// The value that each synced key should have here. A key that the source does not list is left alone.
    fn wanted_configs<'c>(
        &mut self,
        name: &TopicName,
        configs: &'c [ConfigEntry],
        is_new: bool,
    ) -> BTreeMap<&'c str, Option<&'c str>> {
        let mut wanted = BTreeMap::new();
        let is_tiered = self
            .image
            .topic_ids
            .get(name)
            .is_some_and(|id| self.image.tiering.topics.contains_key(id));
        let becomes_tiered = is_new
            && self.image.tiering.store.is_some()
            && configs.iter().any(|entry| {
                entry.name == TIERING_KEY
                    && entry
                        .value
                        .as_deref()
                        .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
            });
        for entry in configs {
            let key = entry.name.as_str();
            let is_initial =
                INITIAL_KEYS.contains(&key) || (self.own_retention && key.starts_with("retention."));
            // Each cluster has its own racks.
            if key == topic_keys::OTTLA_LEADER_RACKS.name {
                let here = self.image.config(&ConfigResource::Topic(name.clone()), key);
                if own_value(configs, key).is_some() && here.is_none() {
                    let message =
                        format!("{key} is not copied; set it to this cluster's racks if you need it");
                    self.skipped.add(KIND, name.as_str(), None, &message);
                }
                continue;
            }
            // The throttled replicas are the source's brokers.
            if key.ends_with(".throttled.replicas") || key == PINNED_DEFAULTS_KEY {
                continue;
            }
            if is_initial && !is_new {
                if INITIAL_KEYS.contains(&key) {
                    self.note_kept(
                        name,
                        configs,
                        key,
                        "set it here if this cluster should have it too",
                    );
                }
                continue;
            }
            // Each cluster's operator turns these on. A standby that lacks them must not turn them off in the old primary.
            if (key == SCHEMA_REGISTRY_KEY || SCHEMA_VALIDATION_KEYS.contains(&key))
                && self
                    .image
                    .config(&ConfigResource::Topic(name.clone()), key)
                    .is_some()
            {
                self.note_kept(name, configs, key, "this cluster keeps its own value");
                continue;
            }
            // Once the mirror exists, this cluster's controller sets these when the link copies a shorter delay.
            if is_previous_delay_key(key) {
                if is_new && entry.value.as_deref() != Some("0") {
                    wanted.insert(key, entry.value.as_deref());
                }
                continue;
            }
            // Each cluster's operator decides whether it writes a table.
            if key == TIMESTAMP_DIFFERENCE_KEY || is_table_key(key) {
                let has_table = own_value(configs, topic_keys::OTTLA_ICEBERG_MODE.name)
                    .is_some_and(|mode| mode != "disabled");
                if has_table && is_table_key(key) {
                    self.note_kept(
                        name,
                        configs,
                        key,
                        "each cluster has its own table, so set it here if you need one",
                    );
                }
                continue;
            }
            // Each cluster has its own store, so its operator decides about a tiered mirror's uploads and local copies.
            if is_tiered && is_tiering_key(key)
                || becomes_tiered && key == topic_keys::REMOTE_LOG_COPY_DISABLE.name
            {
                continue;
            }
            let limits_disk =
                becomes_tiered && key.starts_with("local.retention.") && entry.value.as_deref() != Some("-2");
            if entry.source != ConfigSource::Topic && !PINNED_KEYS.contains(&key) && !limits_disk {
                wanted.insert(key, None);
                continue;
            }
            let Some(value) = entry.value.as_deref() else {
                continue;
            };
            let value = if key == topic_keys::DELETE_RETENTION_MS.name && value.starts_with('-') {
                KEEP_TOMBSTONES_MS
            } else if key == topic_keys::RETENTION_BYTES.name && value.starts_with('-') {
                // Kafka reads every negative size as unlimited.
                "-1"
            } else {
                value
            };
            let skipped = match validate(ConfigScope::Topic, key, value) {
                Err(error) => error.to_string(),
                Ok(())
                    if key == TIERING_KEY && !becomes_tiered && value.trim().eq_ignore_ascii_case("true") =>
                {
                    format!(
                        "the mirror keeps all records on its disks; give this cluster an object store, and set {TIERING_KEY}=true"
                    )
                }
                // This cluster's registry may lack the source's schemas, and its operator decides when it takes over.
                Ok(()) if key == SCHEMA_REGISTRY_KEY && value.trim().eq_ignore_ascii_case("true") => {
                    "run `ottla schemas adopt` after the promotion, to let this cluster's registry write"
                        .to_owned()
                }
                Ok(())
                    if SCHEMA_VALIDATION_KEYS.contains(&key) && value.trim().eq_ignore_ascii_case("true") =>
                {
                    format!("set {key}=true once this cluster's registry has the schemas")
                }
                // Operators use it to stop writes at the source before a promotion.
                Ok(()) if key == topic_keys::MAX_MESSAGE_BYTES.name && value.trim() == "0" => {
                    "max.message.bytes=0 would reject every write".to_owned()
                }
                Ok(()) => {
                    wanted.insert(key, Some(value));
                    continue;
                }
            };
            // No operator should follow a source that blocks its writes.
            let wanted = (key != topic_keys::MAX_MESSAGE_BYTES.name).then_some((key, Some(value)));
            let message = format!("a setting is not copied: {skipped}");
            self.skipped.add(KIND, name.as_str(), wanted, &message);
        }
        // From Kafka 3.6 to 3.9, the old key applies in each direction whose own key is unlimited.
        let difference = ConfigEntry::value_of(configs, TIMESTAMP_DIFFERENCE_KEY);
        for key in [
            topic_keys::MESSAGE_TIMESTAMP_AFTER_MAX_MS.name,
            topic_keys::MESSAGE_TIMESTAMP_BEFORE_MAX_MS.name,
        ] {
            let is_unlimited =
                ConfigEntry::value_of(configs, key).is_none_or(|value| value.parse::<i64>() == Ok(i64::MAX));
            if is_unlimited
                && difference.is_some_and(|value| validate(ConfigScope::Topic, key, value).is_ok())
            {
                wanted.insert(key, difference);
            }
        }
        for (local_key, total_key) in [
            (topic_keys::LOCAL_RETENTION_MS.name, topic_keys::RETENTION_MS.name),
            (
                topic_keys::LOCAL_RETENTION_BYTES.name,
                topic_keys::RETENTION_BYTES.name,
            ),
        ] {
            // A local retention above the source's new total would make the controller reject all of the topic's changes.
            let resource = ConfigResource::Topic(name.clone());
            let limits = [
                self.image.config(&resource, local_key),
                wanted.get(total_key).copied().flatten(),
            ];
            if let [Some(local), Some(total @ 0..)] = limits.map(|limit| limit?.trim().parse::<i64>().ok())
                && is_tiered
                && (local == -1 || local > total)
            {
                wanted.insert(local_key, Some("-2"));
            }
        }
        wanted
    }

    /// The settings that were not copied.
    pub fn into_differences(self) -> Differences {
        self.skipped
    }
}

fn pinned_at_source(configs: &[ConfigEntry]) -> PinnedDefaults {
    PinnedDefaults::parse(ConfigEntry::value_of(configs, PINNED_DEFAULTS_KEY))
}

/// The value that the owner of the source's topic has set. An Ottla source shows a link its pinned defaults with the same source.
fn own_value<'c>(configs: &'c [ConfigEntry], key: &str) -> Option<&'c str> {
    let entry = configs
        .iter()
        .find(|entry| entry.name == key && entry.source == ConfigSource::Topic)?;
    let pinned = pinned_at_source(configs);
    entry
        .value
        .as_deref()
        .filter(|value| !pinned.contains(key, value))
}

/// A partition has more replicas while it is being reassigned, if the source has not told which ones will go.
fn replication_factor(topic: &TopicMetadata) -> usize {
    let replicas = topic.partitions.iter().map(|partition| partition.replicas.len());
    replicas.min().unwrap_or(1)
}

/// The highest leader epoch of a source topic's partitions, or 0 if none is known.
pub fn highest_leader_epoch(topic: &TopicMetadata) -> i32 {
    let epochs = topic
        .partitions
        .iter()
        .filter_map(|partition| partition.leader_epoch);
    epochs.max().map_or(0, protocol::LeaderEpoch::get)
}
