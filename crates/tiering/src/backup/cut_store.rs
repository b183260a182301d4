//! Writes, prunes and selects the cuts in the store. It keeps the newest complete cut and those after it, because no restore goes
//! back further.

use std::collections::{BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hasher};
use std::slice::from_ref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use metadata::ClusterImage;
use metadata::configs::BrokerTierSettings;
use parking_lot::Mutex;
use prost::Message;
use protocol::grpc::v1::{ClusterBackup, TierCut, TierCutTopic};
use protocol::{PartitionIndex, TopicPartition};
use tokio::time::Instant;

use super::complete_cuts::CutProgress;
use super::cut::{Coverage, assemble_cut, awaited_uploads};
use super::{
    BackupState, Backups, CONCURRENCY, RestoreError, back_up_metadata, cluster_directory, find_manifest,
    read_first, version_key, version_of, versions,
};
use crate::context::{RemoteStore, TaskError};
use crate::format::{self, partition_directory};
use crate::ownership::delete_owned;
use crate::rollback::first_offset;
use crate::store::{Bucket, ListedObject, StoreError};

/// The number of cuts beyond which a new one replaces the one before it.
pub(super) const MAX_CUTS: usize = 64;
/// How often the search for a cut restarts.
const MAX_LISTINGS: u32 = 5;
/// The number of renewal intervals by which a cut may be late.
const LATE_INTERVALS: u32 = 10;

/// A cut with its version.
type NumberedCut = (u64, Arc<TierCut>);

#[derive(Debug, Default)]
pub(super) struct CutState {
    written: tokio::sync::Mutex<WrittenCuts>,
    /// The last metadata without tiered topics, and when it was current. It is the cut before the first one.
    untiered: Mutex<Option<(Arc<ClusterImage>, Instant)>>,
    /// Since when the oldest cut has been neither current nor replaced, and why.
    stalled: Mutex<Option<(Instant, String)>>,
    limiting: tokio::sync::Mutex<LimitingCut>,
    /// The size of the cuts that are kept only because the store's owner is in doubt.
    obsolete_bytes: AtomicU64,
    /// The source and the cut of the last restore. A source that is running may delete that cut meanwhile.
    selected: Mutex<Option<(String, NumberedCut)>>,
}

#[derive(Debug, Default)]
struct WrittenCuts {
    /// The version and the content hash of the last cut that this broker wrote.
    last: Option<(u64, u64)>,
    /// The stored cuts that this process has written. No other copy of the cluster needs them.
    own: BTreeSet<u64>,
    /// The version of the newest complete cut, or 0.
    complete: u64,
    progress: CutProgress,
}

/// The earliest cut that a restore of this cluster may use.
#[derive(Debug, Default)]
struct LimitingCut {
    cut: Option<NumberedCut>,
    /// When the cuts were last listed.
    listed: Option<Instant>,
    progress: CutProgress,
}

pub(super) fn cuts_directory(cluster: &str) -> String {
    format!("{cluster}/backup/cuts")
}

/// Reads one cut. One that is missing or damaged is added to `problems`.
async fn read_cut<M: Message + Default>(
    bucket: &dyn Bucket,
    object: &ListedObject,
    problems: &mut Vec<String>,
) -> Result<Option<M>, StoreError> {
    match read_first(bucket, from_ref(object), problems).await {
        Err(error) if error.concerns_object() => Ok(None),
        read => read,
    }
}

/// The fields of a [`TierCut`] that describe topics. Only a restore needs the groups, which can be far larger.
#[derive(Message)]
struct CutTopics {
    #[prost(message, repeated, tag = "2")]
    topics: Vec<TierCutTopic>,
    #[prost(string, repeated, tag = "3")]
    other_topics: Vec<String>,
}

/// Like [`read_cut`], but decodes only the topics.
pub(super) async fn read_cut_topics(
    bucket: &dyn Bucket,
    object: &ListedObject,
) -> Result<Option<TierCut>, StoreError> {
    let read = read_cut(bucket, object, &mut Vec::new()).await?;
    Ok(read.map(|CutTopics { topics, other_topics }| TierCut {
        topics,
        other_topics,
        ..TierCut::default()
    }))
}

/// A cut that is ready to be written.
struct EncodedCut {
    without_groups: TierCut,
    bytes: Bytes,
    /// A hash of everything except the time.
    content: u64,
}

impl EncodedCut {
    async fn new(mut cut: TierCut, taken_ms: i64) -> Result<Self, RestoreError> {
        let has_groups = cut.groups.iter().any(|partition| !partition.groups.is_empty());
        let encode = move || {
            let mut hasher = DefaultHasher::new();
            cut.taken_ms = 0;
            hasher.write(&cut.encode_to_vec());
            cut.taken_ms = taken_ms;
            let bytes = format::encode(&cut);
            cut.groups.clear();
            Self {
                without_groups: cut,
                bytes,
                content: hasher.finish(),
            }
        };
        if !has_groups {
            return Ok(encode());
        }
        let encoded = tokio::task::spawn_blocking(encode).await;
        encoded.map_err(|error| RestoreError::Invalid(error.to_string()))
    }
}

impl BackupState {
    /// Follows the broker's current metadata.
    pub(crate) fn observe(&self, image: &Arc<ClusterImage>, settings: BrokerTierSettings) {
        let mut untiered = self.cuts.untiered.lock();
        if image.tiering.topics.is_empty() {
            *untiered = Some((Arc::clone(image), Instant::now()));
        }
        untiered.take_if(|(_, at)| at.elapsed() > settings.renewal_interval() * LATE_INTERVALS);
    }

    pub(crate) fn obsolete_cut_bytes(&self) -> u64 {
        self.cuts.obsolete_bytes.load(Ordering::Relaxed)
    }

    /// Why a restore would lose more transactions than those of the upload interval.
    pub(crate) fn staleness(&self, settings: BrokerTierSettings) -> Option<String> {
        let (since, why) = self.cuts.stalled.lock().clone()?;
        (since.elapsed() > settings.upload_interval + settings.renewal_interval() * LATE_INTERVALS).then(|| {
            format!(
                "no cut has been completed for {} s, so a restore would abort all transactions since then: {why}. `ottla tier \
                 status` shows the uploads",
                since.elapsed().as_secs()
            )
        })
    }
}

/// The offset from which a restore may abort the partition's transactions, if there is one.
pub(crate) async fn compaction_limit(
    store: &RemoteStore,
    image: &ClusterImage,
    tp: TopicPartition,
    max_age: Duration,
) -> Result<Option<i64>, StoreError> {
    let mut limiting = store.backups.cuts.limiting.lock().await;
    if limiting.listed.is_none_or(|listed| listed.elapsed() >= max_age) {
        let bucket = &*store.bucket;
        let mut listed = versions(bucket, &cuts_directory(&cluster_directory(image))).await?;
        // Earlier cuts stay in the store while deletions are stopped. Without a complete one, a restore uses the oldest.
        if let Some(complete) = limiting.progress.newest_complete(bucket, image, &listed).await? {
            listed.retain(|object| version_of(object) >= complete);
        }
        let mut cut = limiting.cut.clone();
        cut.take_if(|(version, _)| listed.last().map(version_of) != Some(*version));
        while cut.is_none()
            && let Some(object) = listed.pop()
        {
            let read = read_cut_topics(bucket, &object).await?;
            cut = read.map(|read| (version_of(&object), Arc::new(read)));
        }
        (limiting.cut, limiting.listed) = (cut, Some(Instant::now()));
    }
    let (Some((_, cut)), Some(topic)) = (&limiting.cut, image.tiering.topics.get(&tp.topic_id)) else {
        // The first cut is still to come.
        return Ok(image.tiering.state.owner.is_some().then_some(0));
    };
    let pointer = topic.pointer(tp.partition);
    let rollback =
        Coverage::of(cut, &topic.directory).rollback(tp.partition.get(), pointer.rollbacks(), i64::MAX);
    Ok(Some(first_offset(&rollback)))
}

/// The offset up to which the store has a partition's records. A partition that has lost its manifests holds back no other.
async fn stored_end(bucket: &dyn Bucket, directory: String) -> Result<(String, i64), StoreError> {
    let end = match find_manifest(bucket, &directory).await {
        Ok(found) => found.map_or(0, |found| {
            found.summary.end_offset.max(found.summary.log_start_offset)
        }),
        Err(error) if super::manifests::is_isolated(&error) => i64::MAX,
        Err(error) => return Err(error),
    };
    Ok((directory, end))
}

impl Backups<'_> {
    /// Notes why no cut could be written, or with `None`, that this broker takes none.
    pub fn note_cut_failure(self, why: Option<String>) {
        if let Some(store) = &self.0.store {
            let mut stalled = store.backups.cuts.stalled.lock();
            let since = stalled.take().map_or_else(Instant::now, |(since, _)| since);
            *stalled = why.map(|why| (since, why));
        }
    }

    /// Writes a cut, unless it equals the last one, and deletes the cuts that no restore would use.
    pub async fn write_cut(self, mut cut: TierCut) -> Result<(), RestoreError> {
        let (image, now_ms) = (self.0.controller.image(), self.0.clock.cluster_ms());
        let (store, directory) = (
            self.0.verified_store(&image)?,
            cuts_directory(&cluster_directory(&image)),
        );
        let (bucket, state) = (&*store.bucket, &store.backups.cuts);
        let mut written = state.written.lock().await;
        let mut listed = versions(bucket, &directory).await?;
        let mut stored: BTreeSet<u64> = listed.iter().map(version_of).collect();
        written.own.retain(|version| stored.contains(version));
        let mut new = Vec::new();
        let untiered = state.untiered.lock().clone().filter(|_| stored.is_empty());
        if let Some((image, at)) = untiered {
            let empty = assemble_cut(&image, &BTreeSet::new(), Vec::new()).map_err(RestoreError::Invalid)?;
            new.push(EncodedCut::new(empty, now_ms - at.elapsed().as_millis() as i64).await?);
        }
        let last = written
            .last
            .as_ref()
            .filter(|(version, _)| stored.last() == Some(version));
        cut.schemas_key.clone_from(&store.backups.schemas_key.lock());
        let cut = EncodedCut::new(cut, now_ms).await?;
        let is_unchanged = last.is_some_and(|(_, last)| *last == cut.content);
        // An idle cluster would otherwise keep a damaged cut as its only one.
        let is_stored = match listed.first() {
            Some(newest) if is_unchanged => read_cut_topics(bucket, newest).await?.is_some(),
            _ => false,
        };
        if !is_stored {
            new.push(cut);
            // A transaction is whole only if all of its topics and partitions are restored.
            back_up_metadata(self.0).await?;
        }
        for EncodedCut {
            without_groups: cut,
            bytes,
            content,
        } in new
        {
            let version = stored
                .last()
                .map_or(1, |last| last.saturating_add(1))
                .max(cut.taken_ms.max(0) as u64);
            let key = version_key(&directory, version);
            let object = ListedObject {
                key,
                bytes: bytes.len() as u64,
                modified_ms: now_ms,
            };
            written.own.insert(version);
            bucket.put(&object.key, bytes).await?;
            stored.insert(version);
            listed.insert(0, object);
            written.progress.insert(version, &cut);
            written.last = Some((version, content));
        }
        let obsolete = self.obsolete_cuts(&mut written, listed).await?;
        let keys = |objects: &[ListedObject]| objects.iter().map(|object| object.key.clone()).collect();
        let kept = match delete_owned(self.0, keys(&obsolete)).await {
            Err(TaskError::OwnershipInDoubt) => {
                // Otherwise the directory would grow with every renewal until the claim.
                let is_own = |object: &ListedObject| written.own.contains(&version_of(object));
                let (own, others): (Vec<_>, Vec<_>) = obsolete.into_iter().partition(is_own);
                if !own.is_empty() {
                    bucket.delete(keys(&own)).await?;
                }
                others.iter().map(|object| object.bytes).sum()
            }
            deleted => deleted.map(|()| 0)?,
        };
        state.obsolete_bytes.store(kept, Ordering::Relaxed);
        Ok(())
    }

    /// Returns those of the `listed` cuts, newest first, that can go.
    async fn obsolete_cuts(
        self,
        written: &mut WrittenCuts,
        mut listed: Vec<ListedObject>,
    ) -> Result<Vec<ListedObject>, RestoreError> {
        let (image, progress) = (self.0.controller.image(), &mut written.progress);
        let complete = progress.newest_complete(self.bucket()?, &image, &listed).await?;
        let complete = complete.unwrap_or(0);
        if complete > std::mem::replace(&mut written.complete, complete) {
            self.note_cut_failure(None);
        }
        self.note_cut_failure(progress.first_awaited(complete).and_then(|upload| {
            let mut topics = image.tiering.topics.iter();
            let (id, _) = topics.find(|(_, topic)| topic.directory == upload.directory)?;
            Some(format!(
                "partition {} of topic {} is not uploaded up to offset {}",
                upload.partition,
                image.topics.get(id)?.name,
                upload.end
            ))
        }));
        let mut obsolete = listed.split_off(listed.partition_point(|object| version_of(object) >= complete));
        if listed.len() > MAX_CUTS {
            obsolete.push(listed.swap_remove(1));
        }
        Ok(obsolete)
    }

    pub(super) async fn has_cut(self, source: &str, version: u64) -> Result<bool, RestoreError> {
        let listed = versions(self.bucket()?, &cuts_directory(source)).await?;
        Ok(listed.iter().any(|object| version_of(object) == version))
    }

    /// Returns the cut `version` of `source`. For 0, it is the newest cut whose markers are all in the store, or else the oldest.
    pub(super) async fn select_cut(
        self,
        (source, backup): (&str, &ClusterBackup),
        version: u64,
        problems: &mut Vec<String>,
    ) -> Result<Option<NumberedCut>, RestoreError> {
        let (bucket, state) = (self.bucket()?, &self.0.configured_store()?.backups.cuts);
        let known = state.selected.lock().clone();
        if let Some((_, cut)) = known.filter(|(known, cut)| known == source && cut.0 == version) {
            return Ok(Some(cut));
        }
        let mut listed = versions(bucket, &cuts_directory(source)).await?;
        listed.retain(|object| version == 0 || version_of(object) == version);
        let current: BTreeSet<String> = backup
            .topics
            .iter()
            .filter(|topic| !topic.deleted)
            .filter_map(|topic| topic.directories.first().cloned())
            .collect();
        let (mut ends, mut selected) = (HashMap::<String, i64>::new(), None);
        let mut listings = 1;
        while !listed.is_empty() {
            let (object, mut unreadable) = (listed.remove(0), Vec::new());
            let Some(cut) = read_cut::<TierCut>(bucket, &object, &mut unreadable).await? else {
                let again = versions(bucket, &cuts_directory(source)).await?;
                if version == 0 && listings < MAX_LISTINGS && !again.contains(&object) {
                    // The source is running, and has completed a newer cut.
                    (listed, listings) = (again, listings + 1);
                    ends.clear();
                } else {
                    problems.extend(unreadable);
                }
                continue;
            };
            let awaited: Vec<(String, i64)> = awaited_uploads(&cut)
                .into_iter()
                .filter(|upload| current.contains(&upload.directory))
                .map(|upload| {
                    (
                        partition_directory(&upload.directory, PartitionIndex(upload.partition)),
                        upload.end,
                    )
                })
                .collect();
            selected = Some((version_of(&object), Arc::new(cut)));
            for chunk in awaited.chunks(CONCURRENCY) {
                let searches: Vec<_> = chunk
                    .iter()
                    .filter(|(directory, _)| !ends.contains_key(directory))
                    .map(|(directory, _)| stored_end(bucket, directory.clone()))
                    .collect();
                ends.extend(try_join_all(searches).await?);
            }
            if awaited.iter().all(|(directory, end)| ends[directory] >= *end) {
                break;
            }
        }
        if version != 0 && selected.is_none() {
            return Err(RestoreError::Invalid(format!(
                "the backup no longer has the cut {version}, because its cluster is running; repeat the command"
            )));
        }
        *state.selected.lock() = selected.clone().map(|cut| (source.to_owned(), cut));
        Ok(selected)
    }
}
