//! Relates the backups in a store to each other.
//!
//! A restore forks a topic's history, and both clusters may go on uploading. Continuing with the wrong branch loses the other's
//! records, so the list marks drills, and restores and adoptions check for uploads that they would pass over.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use futures::future::try_join_all;
use metadata::tiering::is_inside;
use protocol::grpc::v1::{ClusterBackup, ManifestSummary, TierBackup, TierBackupTopic, TopicBackup};
use protocol::{LineageId, Offset};

use super::restore::id_of;
use super::{
    Backups, CONCURRENCY, RestoreError, cluster_directory, find_manifest, metadata_directory, read_newest,
};
use crate::format::{ObjectKind, ObjectName};
use crate::ownership::{adopter_of, cluster_of, last_renewal_ms};
use crate::store::{Bucket, StoreError};

/// The number of objects that are searched for the last write of a cluster that does not renew its ownership.
const MAX_SEARCHED_OBJECTS: usize = 200_000;

/// What the store shows of one cluster. The times are the store's.
#[derive(Debug, Default)]
struct StoredCluster {
    backup: ClusterBackup,
    /// Why the backup cannot be read.
    error: String,
    first_write_ms: i64,
    last_write_ms: i64,
    adopter: Option<String>,
}

/// The clusters in a store, by directory.
type StoredClusters = BTreeMap<String, StoredCluster>;

impl StoredCluster {
    async fn read(bucket: &dyn Bucket, cluster: &str) -> Result<Option<Self>, StoreError> {
        let (backup, error) = match read_newest::<ClusterBackup>(bucket, &metadata_directory(cluster)).await {
            Ok(Some(backup)) => (backup, String::new()),
            Ok(None) => return Ok(None),
            Err(error) if error.concerns_object() => (ClusterBackup::default(), error.to_string()),
            Err(error) => return Err(error),
        };
        let renewal_ms = last_renewal_ms(bucket, cluster).await?;
        let mut written = bucket
            .list(&format!("{cluster}/backup"), MAX_SEARCHED_OBJECTS)
            .await?;
        if renewal_ms.is_none() {
            written.extend(bucket.list(cluster, MAX_SEARCHED_OBJECTS).await?);
            // An adopter writes there.
            written.retain(|object| !is_inside(&object.key, &format!("{cluster}/owner")));
        }
        let markers = bucket
            .list(&format!("{cluster}/store"), MAX_SEARCHED_OBJECTS)
            .await?;
        let times = written.iter().map(|object| object.modified_ms).chain(renewal_ms);
        Ok(Some(Self {
            backup,
            error,
            first_write_ms: markers.iter().map(|marker| marker.modified_ms).min().unwrap_or(0),
            last_write_ms: times.max().unwrap_or(0),
            adopter: adopter_of(bucket, cluster).await?,
        }))
    }

    fn tiered_topics(&self) -> impl Iterator<Item = &TopicBackup> {
        let topics = self.backup.topics.iter();
        topics.filter(|topic| !topic.deleted && !topic.directories.is_empty())
    }

    /// For each restored topic, the cluster that it was restored from.
    fn sources(&self) -> impl Iterator<Item = &str> {
        self.tiered_topics()
            .filter_map(|topic| Some(cluster_of(topic.directories.get(1)?)))
    }
}

/// Whether a cluster was restored from one that went on without it. Restoring a few topics does not make a cluster a drill.
fn is_drill(clusters: &StoredClusters, name: &str) -> bool {
    let Some(cluster) = clusters.get(name).filter(|cluster| cluster.adopter.is_none()) else {
        return false;
    };
    let sources = cluster.sources().filter(|&source| source != name);
    let forks = sources
        .filter_map(|source| clusters.get(source))
        .filter(|source| match &source.adopter {
            Some(adopter) => adopter != name,
            None => source.last_write_ms > cluster.first_write_ms,
        })
        .count();
    forks > 0 && 2 * forks >= cluster.tiered_topics().count()
}

/// Whether the topic has a segment in its own directory. A restored partition writes manifests even if it gets no records.
async fn has_uploaded(bucket: &dyn Bucket, topic: &TopicBackup) -> Result<bool, StoreError> {
    let limit = 100 + 10 * usize::try_from(topic.partitions).unwrap_or(0);
    let listed = bucket.list(&topic.directories[0], limit).await?;
    Ok(listed
        .iter()
        .any(|object| ObjectName::parse(&object.key).is_some_and(|name| name.kind == ObjectKind::Segment)))
}

impl Backups<'_> {
    /// Lists the clusters that have a backup in the store. The one that wrote last comes first, and drills come last.
    pub async fn list_backups(self) -> Result<Vec<TierBackup>, RestoreError> {
        let (bucket, own) = (self.bucket()?, cluster_directory(&self.0.controller.image()));
        let mut clusters = StoredClusters::new();
        for source in bucket.list_directories("").await? {
            if source.parse::<LineageId>().is_ok()
                && let Some(cluster) = StoredCluster::read(bucket, &source).await?
            {
                clusters.insert(source, cluster);
            }
        }
        let mut continued_in: HashMap<&str, Vec<String>> = HashMap::new();
        for (name, cluster) in &clusters {
            if *name == own || is_drill(&clusters, name) {
                continue;
            }
            let restored: Vec<_> = cluster
                .tiered_topics()
                .filter(|topic| topic.directories.len() > 1)
                .collect();
            for chunk in restored.chunks(CONCURRENCY) {
                let searches: Vec<_> = chunk.iter().map(|topic| has_uploaded(bucket, topic)).collect();
                let uploading = chunk
                    .iter()
                    .zip(try_join_all(searches).await?)
                    .filter(|(_, has)| *has);
                for directory in uploading.flat_map(|(topic, _)| &topic.directories[1..]) {
                    continued_in.entry(directory).or_default().push(name.clone());
                }
            }
        }
        let describe = |topic: &TopicBackup| TierBackupTopic {
            id: id_of(topic).to_owned(),
            lost: topic.lost,
            name: topic.name.clone(),
            partitions: topic.partitions,
            tiered: !topic.directories.is_empty(),
            deleted: topic.deleted,
            continued_in: topic
                .directories
                .first()
                .and_then(|own| continued_in.get(own.as_str()).cloned())
                .unwrap_or_default(),
        };
        let mut backups = Vec::new();
        for (source, cluster) in &clusters {
            let sources: BTreeSet<_> = cluster.sources().filter(|other| other != source).collect();
            backups.push(TierBackup {
                is_this_cluster: *source == own,
                source: source.clone(),
                cluster_id: cluster.backup.cluster_id.clone(),
                written_ms: cluster.backup.written_ms,
                topics: cluster.backup.topics.iter().map(describe).collect(),
                error: cluster.error.clone(),
                last_write_ms: cluster.last_write_ms,
                restored_from: sources.into_iter().map(str::to_owned).collect(),
                is_drill: is_drill(&clusters, source),
            });
        }
        backups.sort_by_key(|backup| (backup.is_drill, Reverse(backup.last_write_ms)));
        Ok(backups)
    }

    /// Fails if a directory that `topic` has inherited has records that its `manifests` lack.
    ///
    /// An adoption has settled that for a directory, if the adopter is among the topic's clusters from `first_adopter` on.
    pub(crate) async fn check_no_newer_uploads(
        self,
        topic: &TopicBackup,
        manifests: &HashMap<i32, ManifestSummary>,
        first_adopter: usize,
    ) -> Result<(), RestoreError> {
        let bucket = self.bucket()?;
        for (depth, directory) in topic.directories.iter().enumerate().skip(1) {
            let (cluster, adopters) = (cluster_of(directory), &topic.directories[first_adopter..depth]);
            let adopter = adopter_of(bucket, cluster).await?;
            if adopters
                .iter()
                .any(|later| Some(cluster_of(later)) == adopter.as_deref())
            {
                continue;
            }
            for chunk in bucket.list_directories(directory).await?.chunks(CONCURRENCY) {
                let searches: Vec<_> = chunk
                    .iter()
                    .map(|partition| self.newer_upload(topic, manifests, depth, partition))
                    .collect();
                if let Some((partition, end)) = try_join_all(searches).await?.into_iter().flatten().next() {
                    return Err(RestoreError::Invalid(format!(
                        "{} was restored from the backup {cluster}, whose cluster has uploaded more records since then: \
                         partition {partition} ends at offset {end} there. Restore that backup instead, or pass \
                         --ignore-newer-uploads to do without those records",
                        topic.name
                    )));
                }
            }
        }
        Ok(())
    }

    /// The index and the end offset of the partition in `directory`, if the topic lacks its last record. The directory is below
    /// the topic's inherited directory number `depth`.
    async fn newer_upload(
        self,
        topic: &TopicBackup,
        manifests: &HashMap<i32, ManifestSummary>,
        depth: usize,
        directory: &str,
    ) -> Result<Option<(i32, i64)>, RestoreError> {
        let Some(partition) = directory.rsplit('/').next().and_then(|name| name.parse().ok()) else {
            return Ok(None);
        };
        let theirs = match find_manifest(self.bucket()?, directory).await {
            Err(error) if error.concerns_object() => None,
            found => found?.map(|found| found.summary),
        };
        let Some(theirs) = theirs.filter(|theirs| theirs.log_start_offset < theirs.end_offset) else {
            return Ok(None);
        };
        let (end, lacking) = (theirs.end_offset, Some((partition, theirs.end_offset)));
        let Some(own) = manifests.get(&partition) else {
            return Ok(lacking);
        };
        // Each restore has left a rollback, unless its records have expired or its metadata.version was too low.
        let rollbacks = topic
            .rollbacks
            .iter()
            .filter(|rollback| rollback.partition == partition);
        let restored_end = rollbacks.rev().nth(depth - 1).map(|rollback| rollback.end_offset);
        if own.key == theirs.key || restored_end >= Some(end) {
            return Ok(None);
        }
        if own.end_offset < end {
            return Ok(lacking);
        }
        let reader = &self.0.configured_store()?.reader;
        let manifest = reader.manifest(own).await?;
        if restored_end.is_none() && end <= own.log_start_offset.max(manifest.0.compacted_offset) {
            return Ok(None);
        }
        let segments = reader.segments_after(&manifest, Offset(end - 1), 1).await?;
        let is_inherited = |key| {
            topic.directories[depth..]
                .iter()
                .any(|older| is_inside(key, older))
        };
        Ok(lacking.filter(|_| !segments.first().is_some_and(|segment| is_inherited(&segment.key))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A cluster that wrote during `times`. Each topic lists the clusters of its directories.
    fn cluster(times: std::ops::Range<i64>, topics: &[&[&str]], adopter: Option<&str>) -> StoredCluster {
        let topics = topics.iter().map(|clusters| TopicBackup {
            directories: clusters
                .iter()
                .map(|cluster| format!("{cluster}/topic"))
                .collect(),
            ..TopicBackup::default()
        });
        StoredCluster {
            backup: ClusterBackup {
                topics: topics.collect(),
                ..ClusterBackup::default()
            },
            first_write_ms: times.start,
            last_write_ms: times.end,
            adopter: adopter.map(str::to_owned),
            ..StoredCluster::default()
        }
    }

    #[test]
    fn a_drill_is_a_restore_whose_source_went_on_without_it() {
        let drills = |adopter| {
            let clusters = [
                ("old", cluster(0..50, &[&["old"]], adopter)),
                (
                    "beside",
                    cluster(10..90, &[&["beside", "old"], &["beside"]], None),
                ),
                ("after", cluster(60..70, &[&["after", "old"]], None)),
                (
                    "other",
                    cluster(0..90, &[&["other", "old"], &["other"], &["other"]], None),
                ),
                ("undeleted", cluster(0..90, &[&["undeleted", "undeleted"]], None)),
            ];
            let clusters: StoredClusters = clusters.map(|(name, cluster)| (name.to_owned(), cluster)).into();
            let drills = clusters.keys().filter(|name| is_drill(&clusters, name));
            drills.cloned().collect::<Vec<_>>()
        };
        assert_eq!(drills(None), ["beside"]);
        assert_eq!(drills(Some("after")), ["beside"]);
        assert_eq!(drills(Some("beside")), ["after"]);
    }
}
