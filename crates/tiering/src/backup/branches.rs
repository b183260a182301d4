//! Decides which branch of a topic's history may be continued.
//!
//! A restore starts a branch: a directory that continues the inherited ones. The decision rests only on the records that each
//! directory has uploaded, and never on whether a cluster looks like a drill.

use std::collections::{BTreeSet, HashMap};

use futures::future::try_join_all;
use metadata::tiering::is_inside;
use protocol::grpc::v1::TopicBackup;
use protocol::{Offset, PartitionIndex};

use super::{Backups, CONCURRENCY, RestoreError, find_manifest};
use crate::format::{ObjectKind, ObjectName, partition_directory};
use crate::ownership::cluster_of;

/// The bounds of the time at which a directory last got new records. Compaction and a copy of the bucket rewrite objects, so the
/// store's time is only an upper bound. The records' timestamp counts for the lower one, because a cluster that returns after a
/// failure uploads old records.
#[derive(Clone, Copy, Debug)]
pub(super) struct LastUpload {
    pub(super) earliest_ms: i64,
    pub(super) latest_ms: i64,
}

/// What the store shows of a topic's directory, or of one partition in it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Activity {
    /// The time of the oldest object. A restored partition writes a manifest at once, so this dates the restore.
    pub(super) first_write_ms: Option<i64>,
    pub(super) last_upload: Option<LastUpload>,
}

impl Activity {
    fn merge(self, other: Self) -> Self {
        let uploads = self.last_upload.into_iter().chain(other.last_upload);
        Self {
            first_write_ms: self.first_write_ms.into_iter().chain(other.first_write_ms).min(),
            last_upload: uploads.reduce(|one, other| LastUpload {
                earliest_ms: one.earliest_ms.max(other.earliest_ms),
                latest_ms: one.latest_ms.max(other.latest_ms),
            }),
        }
    }
}

/// The branches in a store.
#[derive(Debug, Default)]
pub(super) struct Branches<'a> {
    /// The other clusters' current topics, under each of their directories.
    pub(super) topics: HashMap<&'a str, Vec<&'a TopicBackup>>,
    /// The adopter of each cluster that has one.
    pub(super) adopters: HashMap<&'a str, &'a str>,
    pub(super) activity: HashMap<&'a str, Activity>,
}

impl<'a> Branches<'a> {
    pub(super) fn add(&mut self, topic: &'a TopicBackup) {
        for directory in &topic.directories {
            self.topics.entry(directory).or_default().push(topic);
        }
    }

    /// The topics that share a directory with `chosen`, and are neither its sources nor its own cluster's copies of it.
    pub(super) fn rivals(&self, chosen: &TopicBackup) -> Vec<&'a TopicBackup> {
        let sharing = chosen
            .directories
            .iter()
            .filter_map(|directory| self.topics.get(directory.as_str()));
        let mut seen: BTreeSet<_> = chosen.directories.iter().map(String::as_str).collect();
        sharing
            .flatten()
            .copied()
            .filter(|other| {
                chosen.deleted || cluster_of(&other.directories[0]) != cluster_of(&chosen.directories[0])
            })
            .filter(|other| seen.insert(other.directories[0].as_str()))
            .collect()
    }

    pub(super) fn last_upload(&self, directory: &str) -> Option<LastUpload> {
        self.activity.get(directory)?.last_upload
    }

    /// The clusters whose records a continuation of `chosen` must not pass over: those that `chosen` has not certainly
    /// followed with a later upload, and those that have adopted one of its directories.
    pub(super) fn passed_over(&self, chosen: &TopicBackup) -> Vec<String> {
        let uploads = chosen
            .directories
            .iter()
            .filter_map(|directory| self.last_upload(directory));
        let chosen_ms = uploads.map(|upload| upload.earliest_ms).max();
        let is_adopter = |cluster: &str| {
            let mut sources = chosen.directories.iter();
            sources.any(|source| self.adopters.get(cluster_of(source)).copied() == Some(cluster))
        };
        let mut clusters = BTreeSet::new();
        for rival in self.rivals(chosen) {
            let cluster = cluster_of(&rival.directories[0]);
            let mut lacking = rival
                .directories
                .iter()
                .filter(|directory| !chosen.directories.contains(directory))
                .filter_map(|directory| self.last_upload(directory));
            if lacking.any(|upload| chosen_ms <= Some(upload.latest_ms) || is_adopter(cluster)) {
                clusters.insert(cluster.to_owned());
            }
        }
        clusters.into_iter().collect()
    }
}

impl Backups<'_> {
    /// Reads the activity of every directory of `topics`.
    pub(super) async fn read_activity<'a>(
        self,
        topics: &[&'a TopicBackup],
    ) -> Result<HashMap<&'a str, Activity>, RestoreError> {
        let (mut activity, mut partitions) = (HashMap::new(), Vec::new());
        let mut directories = Vec::new();
        for &topic in topics {
            for (depth, directory) in topic.directories.iter().enumerate() {
                if activity.insert(directory.as_str(), Activity::default()).is_none() {
                    directories.push((topic, depth));
                }
            }
        }
        let bucket = self.bucket()?;
        for chunk in directories.chunks(CONCURRENCY) {
            let listings: Vec<_> = chunk
                .iter()
                .map(|&(topic, depth)| bucket.list_directories(&topic.directories[depth]))
                .collect();
            for (&(topic, depth), listed) in chunk.iter().zip(try_join_all(listings).await?) {
                let indexes = listed
                    .iter()
                    .filter_map(|name| name.rsplit('/').next()?.parse::<i32>().ok());
                partitions.extend(indexes.map(|partition| (topic, depth, partition)));
            }
        }
        for chunk in partitions.chunks(CONCURRENCY) {
            let searches: Vec<_> = chunk
                .iter()
                .map(|&(topic, depth, partition)| self.partition_activity(topic, depth, partition))
                .collect();
            for (&(topic, depth, _), found) in chunk.iter().zip(try_join_all(searches).await?) {
                let known = activity.entry(topic.directories[depth].as_str()).or_default();
                *known = known.merge(found);
            }
        }
        Ok(activity)
    }

    /// The activity of a partition in the topic's directory number `depth`.
    async fn partition_activity(
        self,
        topic: &TopicBackup,
        depth: usize,
        partition: i32,
    ) -> Result<Activity, RestoreError> {
        let bucket = self.bucket()?;
        let directory = partition_directory(&topic.directories[depth], PartitionIndex(partition));
        match self
            .activity_in_manifest(topic, depth, partition, &directory)
            .await
        {
            Ok(Some(activity)) => Ok(activity),
            // Without an intact manifest, any segment may have new records.
            Ok(None) => {
                let listed = bucket.list(&directory, usize::MAX).await?;
                let segments = listed.iter().filter(|object| {
                    ObjectName::parse(&object.key).is_some_and(|name| name.kind == ObjectKind::Segment)
                });
                let latest_ms = segments.map(|segment| segment.modified_ms).max();
                Ok(Activity {
                    first_write_ms: listed.iter().map(|object| object.modified_ms).min(),
                    last_upload: latest_ms.map(|latest_ms| LastUpload {
                        earliest_ms: 0,
                        latest_ms,
                    }),
                })
            }
            Err(error) => Err(error),
        }
    }

    /// Like [`Self::partition_activity`]. Returns `None` if the newest manifest or its last page is missing or damaged.
    async fn activity_in_manifest(
        self,
        topic: &TopicBackup,
        depth: usize,
        partition: i32,
        directory: &str,
    ) -> Result<Option<Activity>, RestoreError> {
        let bucket = self.bucket()?;
        let found = match find_manifest(bucket, directory).await {
            Err(error) if error.concerns_object() => None,
            found => found?,
        };
        let Some(found) = found.filter(|found| found.problems.is_empty()) else {
            return Ok(None);
        };
        let mut activity = Activity {
            first_write_ms: found.listed.iter().map(|object| object.modified_ms).min(),
            last_upload: None,
        };
        let end = found.summary.end_offset;
        let rollbacks = topic
            .rollbacks
            .iter()
            .filter(|rollback| rollback.partition == partition);
        let mut restored_end = rollbacks.rev().nth(depth).map(|rollback| rollback.end_offset);
        // A restore below metadata.version 10 leaves no rollback. Compaction then shows in an end that equals the source's.
        if restored_end.is_none()
            && end <= found.manifest.0.compacted_offset
            && let Some(source) = topic.directories.get(depth + 1)
            && let Ok(Some(source)) =
                find_manifest(bucket, &partition_directory(source, PartitionIndex(partition))).await
            && (source.summary.end_offset, source.summary.end_epoch) == (end, found.summary.end_epoch)
        {
            restored_end = Some(end);
        }
        if end <= found.summary.log_start_offset || restored_end >= Some(end) {
            return Ok(Some(activity));
        }
        let reader = &self.0.configured_store()?.reader;
        let segments = match reader.segments_after(&found.manifest, Offset(end - 1), 1).await {
            Err(error) if error.concerns_object() => return Ok(None),
            segments => segments?,
        };
        let Some(last) = segments.first() else {
            return Ok(None);
        };
        if is_inside(&last.key, directory) {
            let listed = found.listed.iter().find(|object| object.key == last.key);
            let latest_ms = listed.map_or(last.uploaded_ms, |object| object.modified_ms);
            activity.last_upload = Some(LastUpload {
                earliest_ms: last.uploaded_ms.min(latest_ms).min(last.max_timestamp),
                latest_ms,
            });
        }
        Ok(Some(activity))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The clusters that a restore of the first of `topics` would pass over. A topic is the clusters of its directories.
    fn passed_over(topics: &[&str], uploads: &[(&str, i64, i64)], adopter: Option<&str>) -> Vec<String> {
        let topics: Vec<_> = topics
            .iter()
            .map(|clusters| TopicBackup {
                directories: clusters.split(' ').map(str::to_owned).collect(),
                ..TopicBackup::default()
            })
            .collect();
        let mut branches = Branches::default();
        for topic in &topics {
            branches.add(topic);
        }
        branches.adopters.extend(adopter.map(|adopter| ("old", adopter)));
        for &(directory, earliest_ms, latest_ms) in uploads {
            branches.activity.entry(directory).or_default().last_upload = Some(LastUpload {
                earliest_ms,
                latest_ms,
            });
        }
        branches.passed_over(&topics[0])
    }

    #[test]
    fn a_branch_is_passed_over_only_by_one_that_uploaded_later() {
        let (before, after) = ([("old", 1, 1), ("new", 2, 2)], [("old", 3, 3), ("new", 2, 2)]);
        assert_eq!(passed_over(&["old", "new old"], &before, None), ["new"]);
        assert!(passed_over(&["old", "new old"], &before[..1], None).is_empty());
        assert!(passed_over(&["old", "new old"], &after, None).is_empty());
        assert!(passed_over(&["next old", "new old"], &after, None).is_empty());
        assert_eq!(passed_over(&["old", "new old"], &after, Some("new")), ["new"]);
        // The object was rewritten, so the order is unknown.
        assert_eq!(
            passed_over(&["old", "new old"], &[("old", 1, 3), ("new", 2, 2)], None),
            ["new"]
        );
    }

    #[test]
    fn every_branch_that_shares_a_directory_counts() {
        let uploads = [("old", 1, 1), ("new", 2, 2), ("unrelated", 9, 9)];
        assert_eq!(
            passed_over(&["drill old", "new old", "unrelated"], &uploads, None),
            ["new"]
        );
        assert_eq!(
            passed_over(&["second drill old", "last new old"], &uploads, None),
            ["last"]
        );
    }
}
