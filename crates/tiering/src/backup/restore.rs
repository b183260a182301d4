//! Reads backups, and prepares the changes that restore them. Nothing here writes to the store.

use std::collections::HashMap;
use std::sync::Arc;

use futures::future::try_join_all;
use metadata::configs::{SCHEMAS_TOPIC, is_tiering_key};
use metadata::tiering::{READ_ONLY_STORE, TieredTopic, is_inside};
use protocol::grpc::v1::tier_state_change::Kind;
use protocol::grpc::v1::tiering_change::Change;
use protocol::grpc::v1::{
    ClusterBackup, GroupBackup, GroupOffsetsBackup, ManifestSummary, NewTopic, RegisterTierStore,
    RestoreGroupOffsetsRequest, RestoreTieredTopic, RestoreTopicRequest, RestoreTopicResponse, TierCut,
    TopicBackup,
};
use protocol::{LeaderEpoch, LineageId, PartitionIndex};

use super::cut::{Coverage, restored_groups};
use super::partition::TopicSource;
use super::settings::{omitted_settings, restored_settings};
use super::{
    Backups, CONCURRENCY, RestoreError, cluster_directory, groups_directory, metadata_directory, read_first,
    read_newest, versions,
};
use crate::store::StoreError;

/// The maximum number of warnings about one topic.
const MAX_WARNINGS: usize = 20;
/// The maximum number of partitions of a restored topic, which is that of one request to create topics.
const MAX_PARTITIONS: i32 = 10_000;

/// The change that restores one topic, and the response once it is made.
#[derive(Clone, Debug)]
pub struct TopicRestore {
    /// The change. Without directories, the topic is not tiered and is created empty.
    pub change: RestoreTieredTopic,
    /// The response.
    pub response: RestoreTopicResponse,
    /// The backup that has the topic.
    pub backup: Arc<ClusterBackup>,
    /// Whether the topic was deleted, so that the backup may no longer have its ACLs.
    pub is_deleted: bool,
}

/// Whether `directory` has the form `LINEAGE/TOPIC`. A purge deletes everything that it recognises below it.
fn is_topic_directory(directory: &str) -> bool {
    let parts = directory
        .split_once('/')
        .and_then(|(cluster, topic)| Some((cluster, topic.split_once('.')?)));
    parts.is_some_and(|(cluster, (topic, generation))| {
        cluster.parse::<LineageId>().is_ok()
            && topic.parse::<LineageId>().is_ok()
            && generation.parse::<u64>().is_ok()
    })
}

/// The last part of a tiered topic's directory.
pub(super) fn id_of(topic: &TopicBackup) -> &str {
    topic
        .directories
        .first()
        .and_then(|own| own.rsplit('/').next())
        .unwrap_or_default()
}

/// A cut says nothing about a topic that its cluster no longer had.
pub(super) fn coverage<'a>(cut: Option<&'a TierCut>, topic: &TopicBackup) -> Coverage<'a> {
    match (cut, topic.directories.first()) {
        (Some(cut), Some(own)) if !topic.deleted && !topic.lost => Coverage::of(cut, own),
        _ => Coverage::Unknown,
    }
}

pub(super) fn check_topic(topic: &TopicBackup) -> Result<(), RestoreError> {
    let name = &topic.name;
    if !topic
        .directories
        .iter()
        .all(|directory| is_topic_directory(directory))
    {
        return Err(RestoreError::Invalid(format!(
            "the backup of topic {name:?} names an invalid directory"
        )));
    }
    if !(1..=MAX_PARTITIONS).contains(&topic.partitions) {
        return Err(RestoreError::Invalid(format!(
            "topic {name:?} has {} partitions, and a restore supports {MAX_PARTITIONS}",
            topic.partitions
        )));
    }
    Ok(())
}

/// Shortens a list of problems, and says how many are left out.
pub(super) fn limit_problems(problems: &mut Vec<String>) {
    if problems.len() > MAX_WARNINGS {
        let more = problems.split_off(MAX_WARNINGS - 1).len();
        problems.push(format!("{more} more problems"));
    }
}

/// Finds the requested topic. It never guesses between deleted topics, because the one that is not restored is purged.
fn select_topic<'a>(
    backup: &'a ClusterBackup,
    request: &RestoreTopicRequest,
) -> Result<&'a TopicBackup, RestoreError> {
    let name = &request.topic;
    let fits = |topic: &&TopicBackup| {
        topic.name == *name
            && (topic.deleted || !request.deleted)
            && (request.id.is_empty() || id_of(topic) == request.id)
    };
    let fitting: Vec<_> = backup.topics.iter().filter(fits).collect();
    match fitting[..] {
        [] => Err(RestoreError::Invalid(format!(
            "the backup has no topic {name:?}; `ottla tier backups --topics` lists them"
        ))),
        // The current topic comes first.
        [first, ..] if fitting.len() == 1 || !first.deleted && !first.lost => Ok(first),
        _ => Err(RestoreError::Invalid(format!(
            "the backup has {} topics named {name:?}: pass one of their ids to --id; `ottla tier verify` shows their sizes",
            fitting.len()
        ))),
    }
}

impl Backups<'_> {
    /// Reads the newest backup of the cluster whose directory is `source`.
    pub async fn cluster_backup(self, source: &str) -> Result<Arc<ClusterBackup>, RestoreError> {
        let unknown = || {
            RestoreError::Invalid(format!(
                "the store has no backup {source:.64}; `ottla tier backups` lists them"
            ))
        };
        let (bucket, source) = (
            self.bucket()?,
            source.parse::<LineageId>().map_err(|_| unknown())?,
        );
        let versions = versions(bucket, &metadata_directory(&source.to_string())).await?;
        let newest = versions.first().ok_or_else(unknown)?;
        let last_read = &self.0.configured_store()?.backups.last_read;
        let known = last_read.lock().clone();
        if let Some((_, backup)) = known.filter(|(read, _)| read == newest) {
            return Ok(backup);
        }
        let backup: Arc<ClusterBackup> = Arc::new(
            read_first(bucket, &versions, &mut Vec::new())
                .await?
                .ok_or_else(unknown)?,
        );
        *last_read.lock() = Some((newest.clone(), Arc::clone(&backup)));
        Ok(backup)
    }

    /// Reads the newest intact backup of each partition of `__consumer_offsets`, and adds the damaged ones to `problems`.
    pub(super) async fn latest_groups(
        self,
        source: &str,
        problems: &mut Vec<String>,
    ) -> Result<Vec<GroupOffsetsBackup>, RestoreError> {
        let (bucket, mut groups) = (self.bucket()?, Vec::new());
        for directory in bucket.list_directories(&groups_directory(source)).await? {
            let versions = versions(bucket, &directory).await?;
            match read_first::<GroupOffsetsBackup>(bucket, &versions, problems).await {
                Err(error) if error.concerns_object() => {}
                read => groups.extend(read?),
            }
        }
        Ok(groups)
    }

    /// Reads this cluster's backup of a partition of `__consumer_offsets`. It is empty if there is none, or if it was discarded.
    /// It fails while the backup may be another copy's.
    pub async fn own_groups(self, partition: PartitionIndex) -> Result<GroupOffsetsBackup, RestoreError> {
        let image = self.0.controller.image();
        let state = &image.tiering.state;
        let store = self.own_store(&image)?;
        let directory = format!("{}/{partition}", groups_directory(&cluster_directory(&image)));
        let stored = match read_newest::<GroupOffsetsBackup>(&*store.bucket, &directory).await {
            Err(error) if error.concerns_object() => None,
            read => read?,
        };
        Ok(stored
            .filter(|stored| stored.generation > state.discarded_generation)
            .unwrap_or_default())
    }

    /// The groups that a restore of this cluster would bring back.
    pub async fn own_restorable_groups(self) -> Result<Vec<GroupBackup>, RestoreError> {
        let request = RestoreGroupOffsetsRequest {
            source: cluster_directory(&self.0.controller.image()),
            ..RestoreGroupOffsetsRequest::default()
        };
        self.groups(&request, &mut Vec::new()).await
    }

    /// Reads the groups that a restore brings back, and adds the damaged objects to `problems`.
    pub async fn groups(
        self,
        request: &RestoreGroupOffsetsRequest,
        problems: &mut Vec<String>,
    ) -> Result<Vec<GroupBackup>, RestoreError> {
        let source = request.source.as_str();
        let backup = self.cluster_backup(source).await?;
        let latest = self.latest_groups(source, problems).await?;
        let cut = self.select_cut((source, &backup), request.cut, problems).await?;
        let cut = cut.as_ref().filter(|_| !request.latest).map(|(_, cut)| &**cut);
        // The current topic of each name comes first.
        let topics: HashMap<_, _> = backup
            .topics
            .iter()
            .rev()
            .map(|topic| (topic.name.as_str(), coverage(cut, topic)))
            .collect();
        let at_cut = cut.map_or_default(|cut| &cut.groups[..]);
        Ok(restored_groups(at_cut, &latest, |name| {
            topics.get(name).copied().unwrap_or(Coverage::Unknown)
        }))
    }

    /// Checks that every broker can read what this one finds. A new cluster whose credentials allow no writing cannot show that
    /// with a marker. It may restore anyway, and keeps new records on its disks.
    pub async fn check_restorable(self) -> Result<(), RestoreError> {
        let image = self.0.controller.image();
        match image.tiering.store.as_deref() {
            Some(READ_ONLY_STORE) => Ok(()),
            None => {
                let change = RegisterTierStore {
                    id: READ_ONLY_STORE.to_owned(),
                    previous_id: String::new(),
                };
                Ok(self.0.controller.alter(Change::RegisterStore(change)).await?)
            }
            Some(_) => Ok(self.0.identified_store(&image).map(drop)?),
        }
    }

    /// Whether a restore into this cluster has finished `step`.
    pub fn is_finished(self, step: &str) -> bool {
        self.0.controller.image().tiering.restore_steps.contains(step)
    }

    /// Records that a step of a restore is finished.
    pub async fn finish(self, step: String) -> Result<(), RestoreError> {
        if !self.is_finished(&step) {
            self.0.alter_state(Kind::RestoreStep(step)).await?;
        }
        Ok(())
    }

    /// The offset up to which a restored partition is known to have its source's records.
    async fn inherited_end(
        self,
        topic: &TieredTopic,
        partition: PartitionIndex,
        source: &ManifestSummary,
    ) -> Result<i64, StoreError> {
        let pointer = topic.pointer(partition);
        if let Some(restored) = pointer.rollbacks().last() {
            return Ok(restored.end_offset);
        }
        let (Some(summary), Some(store)) = (&pointer.manifest, &self.0.store) else {
            return Ok(0);
        };
        let manifest = store.reader.manifest(summary).await?;
        // This also holds after compaction has replaced the inherited segments.
        let of_epoch = manifest.end_of_epoch(LeaderEpoch(source.end_epoch));
        let of_epoch = of_epoch.map_or((summary.end_epoch, summary.end_offset), |end| {
            (end.epoch.get(), end.end_offset.get())
        });
        if of_epoch == (source.end_epoch, source.end_offset) {
            return Ok(source.end_offset);
        }
        let segments = store
            .reader
            .segments_after(&manifest, pointer.log_start, usize::MAX)
            .await?;
        let last = segments
            .iter()
            .rfind(|segment| !is_inside(&segment.key, &topic.directory));
        Ok(last.map_or_else(|| pointer.log_start.get(), |last| last.end_offset))
    }

    /// Finds each partition's newest manifest, and builds the change that restores the topic.
    pub async fn prepare_restore(self, request: &RestoreTopicRequest) -> Result<TopicRestore, RestoreError> {
        let (bucket, backup) = (self.bucket()?, self.cluster_backup(&request.source).await?);
        let mut topic = select_topic(&backup, request)?.clone();
        check_topic(&topic)?;
        let new_name = if request.new_name.is_empty() {
            &request.topic
        } else {
            &request.new_name
        };
        // The schemas are written to the brokers' disks instead, so that the registry does not depend on the store.
        if topic.name == SCHEMAS_TOPIC
            && new_name == SCHEMAS_TOPIC
            && !topic.deleted
            && self.schemas(&request.source, &mut Vec::new()).await?.is_some()
        {
            topic.directories.clear();
            topic.configs.retain(|key, _| !is_tiering_key(key));
        }
        let (mut manifests, mut response) = (HashMap::new(), RestoreTopicResponse::default());
        let cut = self
            .select_cut((&request.source, &backup), request.cut, &mut Vec::new())
            .await?;
        let source = TopicSource {
            bucket,
            topic: &topic,
            cut: cut.as_ref().map(|(_, cut)| &**cut),
            coverage: coverage(cut.as_ref().map(|(_, cut)| &**cut), &topic),
            is_latest: request.latest || topic.deleted,
        };
        let image = self.0.controller.image();
        let existing = image
            .topic_ids
            .get(new_name.as_str())
            .and_then(|id| image.tiering.topics.get(id));
        let indexes: Vec<i32> = (0..topic.partitions).collect();
        for chunk in indexes.chunks(CONCURRENCY) {
            let searches: Vec<_> = chunk.iter().map(|&index| source.inspect(index)).collect();
            for (index, mut stored) in (chunk[0]..).zip(try_join_all(searches).await?) {
                let mut end = 0;
                if let Some(mut summary) = stored.summary {
                    end = summary.end_offset.max(summary.log_start_offset);
                    // The source may have grown since the first restore.
                    if let Some(existing) = existing {
                        let restored = self
                            .inherited_end(existing, PartitionIndex(index), &summary)
                            .await?;
                        if has_records_after(&summary, restored) {
                            stored.problems.push(format!(
                                "an earlier restore ended at offset {restored}, and the store now has {end}; delete the \
                                 topic and restore with --again"
                            ));
                        }
                        let start = existing.pointer(PartitionIndex(index)).log_start;
                        end = end.min(restored.max(start.get()));
                    }
                    summary.store_replacements = image.tiering.state.replacements;
                    response.remote_bytes = response.remote_bytes.saturating_add(summary.segment_bytes);
                    manifests.insert(index, summary);
                }
                response.end_offsets.push(end);
                response.rolled_back_partitions += u32::from(stored.rolls_back);
                stored.problems.extend(stored.overtaken);
                limit_problems(&mut stored.problems);
                response.warnings.extend(
                    stored
                        .problems
                        .iter()
                        .map(|problem| format!("partition {index}: {problem}")),
                );
            }
        }
        limit_problems(&mut response.warnings);
        // A repeated restore changes nothing.
        if !request.ignore_newer_uploads && existing.is_none() {
            self.check_no_newer_uploads(&topic, &manifests, 0).await?;
        }
        response.omitted = omitted_settings(&image, &topic);
        let new_topic = NewTopic {
            name: new_name.clone(),
            partitions: topic.partitions,
            replication_factor: match request.replication_factor {
                0 if topic.has_default_replication_factor => -1,
                0 => topic.replication_factor,
                factor => factor,
            },
            assignments: Vec::new(),
            configs: restored_settings(&image, &topic),
        };
        let change = RestoreTieredTopic {
            topic: Some(new_topic),
            directories: topic.directories.clone(),
            manifests,
            next_producer_id: backup.next_producer_id,
            is_audit_topic: topic.is_audit_topic,
        };
        Ok(TopicRestore {
            change,
            response,
            backup,
            is_deleted: topic.deleted,
        })
    }
}

/// Whether the source has records at or after `offset`. DeleteRecords can move its log start offset past its last upload.
fn has_records_after(source: &ManifestSummary, offset: i64) -> bool {
    offset.max(source.log_start_offset) < source.end_offset
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_is_complete_if_the_source_has_deleted_everything_after_it() {
        let source = |log_start_offset, end_offset| ManifestSummary {
            log_start_offset,
            end_offset,
            ..ManifestSummary::default()
        };
        assert!(!has_records_after(&source(0, 68), 68));
        assert!(!has_records_after(&source(184, 68), 68));
        assert!(has_records_after(&source(0, 69), 68));
        assert!(has_records_after(&source(184, 185), 68));
    }
}
