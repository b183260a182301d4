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

use super::branches::Branches;
use super::restore::id_of;
use super::{
    Backups, CONCURRENCY, RestoreError, cluster_directory, find_manifest, metadata_directory, read_newest,
};
use crate::ownership::{adopter_of, cluster_of, last_renewal_ms};
use crate::store::{Bucket, StoreError};

/// The number of objects that are searched for the last write of a cluster that does not renew its ownership.
const MAX_SEARCHED_OBJECTS: usize = 200_000;

/// The next step after a refusal. Two branches can each have records that the other lacks.
const ADVICE: &str = "Restore the backup whose records you need. If both have records that the other lacks, or those are a \
                      drill's, pass --ignore-newer-uploads to do without them";

/// What the store shows of one cluster. The times are the store's.
#[derive(Debug, Default)]
struct StoredCluster {
    backup: ClusterBackup,
    /// Why the backup cannot be read.
    error: String,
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
        let times = written.iter().map(|object| object.modified_ms).chain(renewal_ms);
        Ok(Some(Self {
            backup,
            error,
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
/// The result orders the list, and exempts no uploads from a check.
fn is_drill(clusters: &StoredClusters, branches: &Branches<'_>, name: &str) -> bool {
    let Some(cluster) = clusters.get(name).filter(|cluster| cluster.adopter.is_none()) else {
        return false;
    };
    let restored = cluster
        .tiered_topics()
        .filter(|topic| topic.directories.len() > 1);
    let restored_ms = restored
        .filter_map(|topic| {
            branches
                .activity
                .get(topic.directories[0].as_str())?
                .first_write_ms
        })
        .min()
        .unwrap_or(cluster.last_write_ms);
    let went_on = |source: &StoredCluster| match &source.adopter {
        Some(adopter) => adopter != name,
        None => {
            let mut uploads = source
                .tiered_topics()
                .filter_map(|topic| branches.last_upload(&topic.directories[0]));
            source.last_write_ms > cluster.last_write_ms
                || uploads.any(|upload| upload.earliest_ms > restored_ms)
        }
    };
    let sources: BTreeSet<_> = cluster.sources().filter(|&source| source != name).collect();
    let continuing: BTreeSet<_> = sources
        .into_iter()
        .filter(|&source| clusters.get(source).is_some_and(went_on))
        .collect();
    let forks = cluster
        .sources()
        .filter(|source| continuing.contains(source))
        .count();
    forks > 0 && 2 * forks >= cluster.tiered_topics().count()
}

/// The branches of all clusters but `own`, without their activity.
fn branches_of<'a>(clusters: &'a StoredClusters, own: &str) -> Branches<'a> {
    let mut branches = Branches::default();
    for (name, cluster) in clusters {
        if let Some(adopter) = &cluster.adopter {
            branches.adopters.insert(name, adopter);
        }
        for topic in cluster.tiered_topics().filter(|_| name != own) {
            branches.add(topic);
        }
    }
    branches
}

impl Backups<'_> {
    async fn stored_clusters(self) -> Result<StoredClusters, RestoreError> {
        let (bucket, mut clusters) = (self.bucket()?, StoredClusters::new());
        for source in bucket.list_directories("").await? {
            if source.parse::<LineageId>().is_ok()
                && let Some(cluster) = StoredCluster::read(bucket, &source).await?
            {
                clusters.insert(source, cluster);
            }
        }
        Ok(clusters)
    }

    /// Fails if another branch of one of this cluster's `topics` has uploads that must not be passed over.
    pub(crate) async fn check_other_branches(self, topics: &[TopicBackup]) -> Result<(), RestoreError> {
        let clusters = self.stored_clusters().await?;
        let mut branches = branches_of(&clusters, &cluster_directory(&self.0.controller.image()));
        let mut compared = Vec::new();
        for topic in topics {
            let rivals = branches.rivals(topic);
            if !rivals.is_empty() {
                compared.push(topic);
                compared.extend(rivals);
            }
        }
        let activity = self.read_activity(&compared).await?;
        branches.activity = activity;
        for topic in topics {
            if let Some(other) = branches.passed_over(topic).first() {
                return Err(RestoreError::Invalid(format!(
                    "the cluster with the backup {other} was also restored from the objects of {}, and has uploaded more \
                     records. {ADVICE}",
                    topic.name
                )));
            }
        }
        Ok(())
    }

    /// Lists the clusters that have a backup in the store. The one that wrote last comes first, and drills come last.
    pub async fn list_backups(self) -> Result<Vec<TierBackup>, RestoreError> {
        let (clusters, own) = (
            self.stored_clusters().await?,
            cluster_directory(&self.0.controller.image()),
        );
        let mut branches = branches_of(&clusters, &own);
        // A cluster that took part in no other cluster's restore needs no comparison.
        let mut related = BTreeSet::new();
        for (name, cluster) in clusters.iter().filter(|(name, _)| **name != own) {
            for topic in cluster.tiered_topics() {
                let sources = topic.directories[1..]
                    .iter()
                    .map(|directory| cluster_of(directory));
                related.extend(sources.flat_map(|source| [source, name.as_str()]));
            }
        }
        let mut compared = Vec::new();
        for cluster in related.into_iter().filter_map(|name| clusters.get(name)) {
            compared.extend(&cluster.backup.topics);
        }
        branches.activity = self.read_activity(&compared).await?;
        let describe = |topic: &TopicBackup| TierBackupTopic {
            id: id_of(topic).to_owned(),
            lost: topic.lost,
            name: topic.name.clone(),
            partitions: topic.partitions,
            tiered: !topic.directories.is_empty(),
            deleted: topic.deleted,
            continued_in: branches.passed_over(topic),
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
                is_drill: is_drill(&clusters, &branches, source),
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
                         partition {partition} ends at offset {end} there. {ADVICE}",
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
    use super::super::branches::{Activity, LastUpload};
    use super::*;

    /// A cluster that wrote last at `last_write_ms`. Each topic lists the clusters of its directories.
    fn cluster(last_write_ms: i64, topics: &[&[&str]], adopter: Option<&str>) -> StoredCluster {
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
            last_write_ms,
            adopter: adopter.map(str::to_owned),
            ..StoredCluster::default()
        }
    }

    #[test]
    fn a_drill_is_a_restore_whose_source_went_on_without_it() {
        let drills = |adopter| {
            let clusters = [
                ("old", cluster(50, &[&["old"]], adopter)),
                ("beside", cluster(90, &[&["beside", "old"], &["beside"]], None)),
                ("outlived", cluster(45, &[&["outlived", "old"]], None)),
                ("after", cluster(70, &[&["after", "old"]], None)),
                (
                    "other",
                    cluster(90, &[&["other", "old"], &["other"], &["other"]], None),
                ),
                ("undeleted", cluster(90, &[&["undeleted", "undeleted"]], None)),
            ];
            let clusters: StoredClusters = clusters.map(|(name, cluster)| (name.to_owned(), cluster)).into();
            // The source's last write, at 50, is a renewal after all restores.
            let mut branches = Branches::default();
            branches.activity.entry("old/topic").or_default().last_upload = Some(LastUpload {
                earliest_ms: 20,
                latest_ms: 20,
            });
            for (directory, restored_ms) in [
                ("beside/topic", 10),
                ("other/topic", 10),
                ("outlived/topic", 30),
                ("after/topic", 30),
            ] {
                branches.activity.insert(
                    directory,
                    Activity {
                        first_write_ms: Some(restored_ms),
                        last_upload: None,
                    },
                );
            }
            let drills = clusters
                .keys()
                .filter(|name| is_drill(&clusters, &branches, name));
            drills.cloned().collect::<Vec<_>>()
        };
        assert_eq!(drills(None), ["beside", "outlived"]);
        assert_eq!(drills(Some("after")), ["beside", "outlived"]);
        assert_eq!(drills(Some("beside")), ["after", "outlived"]);
    }
}
