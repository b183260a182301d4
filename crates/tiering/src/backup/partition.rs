//! Finds what the store has of one partition in a backup, and what a restore of it would lack.

use protocol::grpc::v1::{ManifestSummary, RemoteSegment, TierCut, TierOpenTransaction, TopicBackup};
use protocol::{Offset, PartitionIndex};

use super::cut::Coverage;
use super::manifests::{FoundManifest, is_isolated, unreadable};
use super::{find_manifest, has_objects};
use crate::format::partition_directory;
use crate::integrity::read_footer;
use crate::rollback::first_offset;
use crate::safeguard::Safeguard;
use crate::store::{Bucket, StoreError};

/// One partition of a backup.
#[derive(Debug, Default)]
pub(super) struct StoredPartition {
    /// The newest intact manifest, with the rollbacks of a restore.
    pub(super) summary: Option<ManifestSummary>,
    /// The segments that exist.
    pub(super) segments: Vec<RemoteSegment>,
    /// Whether this restore aborts transactions.
    pub(super) rolls_back: bool,
    /// The problem that compaction has passed the cut.
    pub(super) overtaken: Option<String>,
    pub(super) problems: Vec<String>,
}

/// A topic in a backup, and how it is restored.
#[derive(Clone, Copy)]
pub(super) struct TopicSource<'a> {
    pub(super) bucket: &'a dyn Bucket,
    pub(super) topic: &'a TopicBackup,
    pub(super) coverage: Coverage<'a>,
    pub(super) cut: Option<&'a TierCut>,
    /// Whether transactions that ended after the cut are kept.
    pub(super) is_latest: bool,
}

impl TopicSource<'_> {
    /// Searches the topic's directories, newest first. A restored partition has no manifest in its own until it has a leader.
    async fn newest_manifest(
        self,
        partition: i32,
        problems: &mut Vec<String>,
    ) -> Result<Option<FoundManifest>, StoreError> {
        for directory in &self.topic.directories {
            let directory = partition_directory(directory, PartitionIndex(partition));
            match find_manifest(self.bucket, &directory).await {
                Ok(Some(found)) => return Ok(Some(found)),
                Ok(None) => {
                    if has_objects(self.bucket, &directory).await? {
                        problems.push(format!(
                            "{directory} has segments and no manifest. Unless its first upload was interrupted, the manifest \
                             is lost, or the bucket was copied while it changed. If so, copy the directory again"
                        ));
                    }
                }
                Err(error) if is_isolated(&error) => problems.push(error.to_string()),
                Err(error) => return Err(error),
            }
        }
        let Some(own) = self.topic.directories.first().filter(|_| !problems.is_empty()) else {
            return Ok(None);
        };
        let rebuilt =
            FoundManifest::rebuilt(self.bucket, &partition_directory(own, PartitionIndex(partition))).await?;
        if let Some(FoundManifest {
            manifest, summary, ..
        }) = &rebuilt
        {
            problems.push(format!(
                "a restore takes offsets {} to {} from the segments alone, which may include recently deleted records",
                summary.log_start_offset,
                summary.end_offset - 1
            ));
            for pair in manifest.0.segments.windows(2) {
                let (from, until) = (pair[0].end_offset, pair[1].base_offset);
                problems.extend(
                    (from < until).then(|| format!("offsets {from} to {} are lost or compacted", until - 1)),
                );
            }
        }
        Ok(rebuilt)
    }

    /// The transactions whose markers come after the segment.
    async fn open_at_end(self, last: &RemoteSegment) -> Result<Vec<TierOpenTransaction>, StoreError> {
        let outcomes = read_footer(self.bucket, last)
            .await?
            .outcomes(Offset(last.end_offset));
        let producers = outcomes.map_err(|why| StoreError::damaged(&last.key, why))?.open;
        let open = producers.open_transactions().map(|open| TierOpenTransaction {
            producer_id: open.producer_id.get(),
            first_offset: open.first_offset.get(),
        });
        Ok(open.collect())
    }

    pub(super) async fn inspect(self, partition: i32) -> Result<StoredPartition, StoreError> {
        let mut problems = Vec::new();
        let found = self.newest_manifest(partition, &mut problems).await?;
        if partition + 1 == self.topic.partitions
            && let Some(own) = self.topic.directories.first()
        {
            for directory in self.bucket.list_directories(own).await? {
                let index = directory
                    .rsplit('/')
                    .next()
                    .and_then(|name| name.parse::<i32>().ok());
                if index > Some(partition) && has_objects(self.bucket, &directory).await? {
                    problems.push(format!(
                        "{directory} has records of a partition that the backup does not name, because it was added later"
                    ));
                }
            }
        }
        let reached = found.as_ref().map_or(0, |found| {
            found.summary.end_offset.max(found.summary.log_start_offset)
        });
        if let Some(known) = self.coverage.partition(partition) {
            if reached < known.tiered_end {
                problems.push(format!(
                    "offsets {reached} to {} were uploaded, and no manifest lists them",
                    known.tiered_end - 1
                ));
            } else if reached < known.markers_end && !self.is_latest {
                problems.push(format!(
                    "offsets {reached} to {} are not in the store, so transactions that wrote to them are incomplete",
                    known.markers_end - 1
                ));
            }
        }
        let has_transactions = found
            .as_ref()
            .is_some_and(|found| found.manifest.0.transactional_end > found.summary.log_start_offset)
            || partition == 0
                && self
                    .cut
                    .zip(self.topic.directories.first())
                    .is_some_and(|(cut, own)| cut.uncovered_transactions.contains(own));
        if has_transactions && matches!(self.coverage, Coverage::Unknown) && !self.is_latest {
            problems.push(
                "no cut covers the topic, so its transactions may be incomplete, and their offsets may be ahead. A cut needs \
                 a topic that is no mirror, and uploads that are neither delayed nor disabled; \
                 `ottla tier restore --latest` does without"
                    .to_owned(),
            );
        }
        let Some(found) = found else {
            return Ok(StoredPartition {
                problems,
                ..StoredPartition::default()
            });
        };
        problems.extend(found.problems.iter().map(ToString::to_string));
        let segments = found.existing_segments(self.bucket, &mut problems).await?;
        let (manifest, mut summary) = (found.manifest.0, found.summary);
        let end = summary.end_offset;
        summary.rollbacks = self
            .topic
            .rollbacks
            .iter()
            .filter(|earlier| earlier.partition == partition)
            .cloned()
            .collect();
        for earlier in &mut summary.rollbacks {
            // If the store has lost records, new ones get their offsets.
            earlier.end_offset = earlier.end_offset.min(end);
        }
        let coverage = if self.is_latest || !Safeguard::ConsistentCut.is_on() {
            Coverage::Unknown
        } else {
            self.coverage
        };
        let mut rollback = coverage.rollback(partition, &summary.rollbacks, end);
        if manifest.transactional_end <= rollback.cut_offset {
            rollback.cut_offset = end;
        }
        if let Some(last) = segments.last().filter(|last| last.end_offset == end) {
            match self.open_at_end(last).await {
                Err(error) if is_isolated(&error) => problems.push(unreadable(last.base_offset, end, &error)),
                open => rollback.open.extend(open?),
            }
        }
        rollback
            .open
            .retain(|open| open.first_offset < rollback.cut_offset);
        rollback.open.sort_unstable_by_key(|open| open.first_offset);
        rollback.open.dedup();
        let first = first_offset(&rollback);
        let overtaken = (first < manifest.compacted_offset).then(|| {
            format!(
                "the transactions from offset {first} on are aborted, and compaction has removed the values that they \
                 replaced; `ottla tier restore --latest` keeps them"
            )
        });
        summary.rollbacks.push(rollback);
        Ok(StoredPartition {
            summary: Some(summary),
            segments,
            rolls_back: first < end,
            overtaken,
            problems,
        })
    }
}
