//! Builds and writes the backup of the metadata. It forgets a tiered topic only once that topic's objects are gone.

use std::collections::{HashMap, HashSet};

use metadata::configs::{
    NodeDefaults, RetentionLimits, SCHEMAS_TOPIC, TopicTierSettings, UploadPolicy, VisibleSettings,
    audit_topic, node_keys, topic_keys,
};
use metadata::state_kinds::{Carried, StateKind};
use metadata::tiering::TierPointer;
use metadata::{ClusterImage, ConfigResource, Topic, access, records};
use protocol::Offset;
use protocol::grpc::v1::{
    ClientQuotaRecord, ClusterBackup, ConfigRecord, ConfigResourceType, ScramCredentialRecord, TopicBackup,
};

use super::{
    cluster_directory, has_objects, is_backed_up, metadata_directory, read_first, version_of, versions,
    write_version,
};
use crate::context::{RemoteStore, TaskError, TierContext};
use crate::format;
use crate::store::{ListedObject, StoreError};

/// The newest version in the store when this broker last looked.
#[derive(Debug, Default)]
pub(super) struct StoredBackup {
    object: Option<ListedObject>,
    /// The newest intact version.
    backup: ClusterBackup,
    is_damaged: bool,
}

/// Writes the backup if it differs from the one in the store.
pub(crate) async fn back_up_metadata(tier: &TierContext) -> Result<(), TaskError> {
    let image = tier.controller.image();
    let Some(store) = &tier.store else { return Ok(()) };
    let mut stored = store.backups.stored.lock().await;
    if !is_backed_up(&image)
        && stored
            .backup
            .topics
            .iter()
            .all(|topic| topic.directories.is_empty())
    {
        return Ok(());
    }
    let (bucket, directory) = (
        &*tier.verified_store(&image)?.bucket,
        metadata_directory(&cluster_directory(&image)),
    );
    let versions = versions(bucket, &directory).await?;
    if versions.first() != stored.object.as_ref() {
        let mut skipped = Vec::new();
        match read_first(bucket, &versions, &mut skipped).await {
            Ok(Some(backup)) => stored.backup = backup,
            Err(error) if !error.concerns_object() => return Err(error.into()),
            _ => {}
        }
        (stored.object, stored.is_damaged) = (versions.first().cloned(), !skipped.is_empty());
    }
    if !stored.is_damaged
        && stored.object.is_some()
        && successor(store, &image, &tier.node, &stored.backup).await? == stored.backup
    {
        return Ok(());
    }
    // A broker with old metadata must not hide a later backup.
    let image = tier.current_image().await?;
    let mut backup = successor(store, &image, &tier.node, &stored.backup).await?;
    (backup.written_ms, backup.metadata_offset) =
        (tier.clock.cluster_ms(), image.offset.map_or(0, Offset::get));
    backup.generation = image
        .tiering
        .state
        .owner
        .as_ref()
        .map_or(0, |owner| owner.generation);
    let version = versions
        .first()
        .map_or(0, version_of)
        .saturating_add(1)
        .max(backup.metadata_offset as u64);
    write_version(tier, &directory, version, format::encode(&backup), true).await
}

/// Builds the backup of `image`, with the time of `previous` and with those of its topics that can still be restored.
async fn successor(
    store: &RemoteStore,
    image: &ClusterImage,
    node: &NodeDefaults,
    previous: &ClusterBackup,
) -> Result<ClusterBackup, StoreError> {
    let mut backup = cluster_backup(image, node);
    (backup.written_ms, backup.metadata_offset) = (previous.written_ms, previous.metadata_offset);
    backup.generation = previous.generation;
    let mut seen: HashSet<String> = backup
        .topics
        .iter()
        .flat_map(|topic| topic.directories.clone())
        .collect();
    let mut partitions = HashMap::new();
    for topic in &previous.topics {
        let Some(own) = topic.directories.first() else {
            continue;
        };
        partitions.insert(own, topic.partitions);
        let is_purged = image.tiering.purges.contains_key(own);
        if seen.insert(own.clone()) && (is_purged || has_objects(&*store.bucket, own).await?) {
            let deleted = is_purged || topic.deleted;
            backup.topics.push(TopicBackup {
                deleted,
                lost: !deleted,
                ..topic.clone()
            });
        }
    }
    // A quorum recovery can also lose added partitions, and the creation of `_schemas`.
    for topic in &mut backup.topics {
        let known = topic.directories.first().and_then(|own| partitions.get(own));
        topic.partitions = topic.partitions.max(known.copied().unwrap_or(0));
    }
    let is_deleted = previous.schemas_id.parse::<protocol::TopicId>().is_ok_and(|id| {
        image.recoveries.is_empty() || image.is_topic_deleted(id) || image.undelete.topics.contains_key(&id)
    });
    if backup.schemas_id.is_empty() && !previous.schemas_id.is_empty() && !is_deleted {
        backup.schemas_id.clone_from(&previous.schemas_id);
        let topic = previous
            .topics
            .iter()
            .find(|topic| topic.name == SCHEMAS_TOPIC && topic.directories.is_empty());
        backup.topics.extend(topic.map(|topic| TopicBackup {
            lost: true,
            ..topic.clone()
        }));
    }
    let known = store.backups.schemas_key.lock().clone();
    backup.schemas_key = super::schemas::newest_key(&backup.schemas_id, [&previous.schemas_key, &known]);
    Ok(backup)
}

fn topic_backup(image: &ClusterImage, node: &NodeDefaults, topic: &Topic) -> TopicBackup {
    let overrides = image.configs.get(&ConfigResource::Topic(topic.name.clone()));
    let mut backup = TopicBackup {
        name: topic.name.to_string(),
        topic_id: topic.id.to_string(),
        partitions: topic.partitions.len() as i32,
        replication_factor: topic
            .partitions
            .values()
            .next()
            .map_or(1, |first| first.replication_factor()) as i32,
        configs: overrides.cloned().unwrap_or_default().into_iter().collect(),
        is_audit_topic: audit_topic::is_named(image, topic.name.as_str()),
        has_default_replication_factor: image.follows_default_factor(topic),
        ..TopicBackup::default()
    };
    // A restored `_schemas` may lack the newest ids, so the registry stays read-only until the operator adopts it.
    backup.configs.remove(metadata::configs::SCHEMA_REGISTRY_KEY);
    if let Some(tiered) = image.tiering.topics.get(&topic.id) {
        backup.directories = tiered.directories().map(str::to_owned).collect();
        backup.rollbacks = tiered
            .pointers
            .values()
            .flat_map(TierPointer::rollbacks)
            .cloned()
            .collect();
        // The defaults of the cluster that restores the topic must not delete its records.
        let TopicTierSettings {
            local,
            uploads,
            total,
            compaction,
            ..
        } = TopicTierSettings::resolve(image, &topic.name, node);
        let deletes = total != RetentionLimits::default();
        let policy = match (compaction.is_some(), deletes) {
            (true, true) => "compact,delete",
            (true, false) => "compact",
            (false, _) => "delete",
        };
        let mut pinned = vec![
            (topic_keys::RETENTION_MS.name, total.ms.unwrap_or(-1).to_string()),
            (
                topic_keys::RETENTION_BYTES.name,
                total.bytes.map_or(-1, |bytes| bytes as i64).to_string(),
            ),
            (topic_keys::CLEANUP_POLICY.name, policy.to_owned()),
        ];
        if let Some(compaction) = compaction {
            pinned.push((
                topic_keys::MIN_COMPACTION_LAG_MS.name,
                compaction.min_lag_ms.to_string(),
            ));
            pinned.push((
                topic_keys::DELETE_RETENTION_MS.name,
                compaction.delete_retention_ms.to_string(),
            ));
        }
        for (key, value) in pinned {
            backup.configs.entry(key.to_owned()).or_insert(value);
        }
        // A changed default may conflict with the topic's own keys, and a restore would reject that. The resolution
        // keeps the most records.
        let is_disabled = uploads == UploadPolicy::Disabled;
        let ms_exceeds = total
            .ms
            .is_some_and(|total| local.ms.is_none_or(|local| local > total));
        let bytes_exceed = total
            .bytes
            .is_some_and(|total| local.bytes.is_none_or(|local| local > total));
        let lags_conflict =
            compaction.is_some_and(|lags| lags.max_lag_ms.is_some_and(|max| max < lags.min_lag_ms));
        for (key, value, conflicts) in [
            (
                topic_keys::LOCAL_RETENTION_MS.name,
                "-2",
                ms_exceeds || is_disabled,
            ),
            (
                topic_keys::LOCAL_RETENTION_BYTES.name,
                "-2",
                bytes_exceed || is_disabled,
            ),
            (
                topic_keys::MAX_COMPACTION_LAG_MS.name,
                "9223372036854775807",
                lags_conflict,
            ),
            (
                topic_keys::REMOTE_LOG_COPY_DISABLE.name,
                "false",
                is_disabled && compaction.is_some(),
            ),
        ] {
            backup
                .configs
                .extend(conflicts.then(|| (key.to_owned(), value.to_owned())));
        }
        let is_inherited = |key: &&String| overrides.is_none_or(|own| !own.contains_key(*key));
        backup.pinned_keys = backup.configs.keys().filter(is_inherited).cloned().collect();
        backup.pinned_keys.sort_unstable();
    }
    backup
}

/// The configuration that a restore brings back apart from the topics'.
fn settings(image: &ClusterImage) -> Vec<ConfigRecord> {
    let mut settings = Vec::new();
    for (resource, values) in &image.configs {
        let kind = StateKind::of_settings(resource);
        if kind != StateKind::TopicSettings && kind.treatment().backup == Carried::Yes {
            let (resource_type, name) = records::resource_to_record(resource);
            settings.extend(values.iter().map(|(key, value)| ConfigRecord {
                resource_type: resource_type.into(),
                resource_name: name.clone(),
                key: key.clone(),
                value: Some(value.clone()),
            }));
        }
    }
    settings
}

fn visible_settings(image: &ClusterImage, node: &NodeDefaults) -> Vec<ConfigRecord> {
    let settings = VisibleSettings::of(image, node).0.into_iter();
    let records = settings.map(|(key, setting)| ConfigRecord {
        resource_type: ConfigResourceType::Broker.into(),
        resource_name: String::new(),
        key: key.to_owned(),
        value: setting.value,
    });
    records.collect()
}

pub(crate) fn cluster_backup(image: &ClusterImage, node: &NodeDefaults) -> ClusterBackup {
    let topics = image.topic_ids.values().filter_map(|id| image.topics.get(id));
    // The audit topic is the only internal topic that can be tiered.
    let topics =
        topics.filter(|topic| !image.is_internal(topic) || image.tiering.topics.contains_key(&topic.id));
    let quotas = image.client_quotas.iter().flat_map(|(entity, values)| {
        values.iter().map(|(key, &value)| ClientQuotaRecord {
            entity: Some(access::entity_to_wire(entity)),
            key: key.as_str().to_owned(),
            value: Some(value),
        })
    });
    let has_users = node
        .value(node_keys::OTTLA_TIER_BACKUP_USERS.name)
        .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    let users = image.scram_credentials.iter().filter(|_| has_users);
    let users = users.map(|((user, mechanism), credential)| ScramCredentialRecord {
        user: user.clone(),
        mechanism: mechanism.code().into(),
        credential: Some(access::credential_to_wire(credential)),
    });
    let mut omitted = StateKind::present_in(image);
    omitted.retain(|&kind| kind.treatment().backup == Carried::No || kind == StateKind::Users && !has_users);
    ClusterBackup {
        cluster_id: image.cluster_id.as_ref().map_or_default(ToString::to_string),
        written_ms: 0,
        metadata_offset: 0,
        generation: 0,
        schemas_key: String::new(),
        next_producer_id: image.next_producer_id.get(),
        topics: topics.map(|topic| topic_backup(image, node, topic)).collect(),
        acls: image.acls.iter().map(|acl| access::acl_to_wire(&acl)).collect(),
        groups_claim: image
            .groups_claim()
            .filter(|_| image.acls.iter().any(|acl| acl.principal.is_group()))
            .map(str::to_owned),
        quotas: quotas.collect(),
        settings: settings(image),
        visible_settings: visible_settings(image, node),
        users: users.collect(),
        schemas_id: image
            .topic(SCHEMAS_TOPIC)
            .map_or_default(|topic| topic.id.to_string()),
        omitted: omitted
            .iter()
            .map(|kind| kind.treatment().name.to_owned())
            .collect(),
    }
}
