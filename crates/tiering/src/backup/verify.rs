//! Checks a backup without restoring it.

use std::collections::HashSet;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use metadata::configs::SCHEMAS_TOPIC;
use protocol::grpc::v1::{
    ClusterBackup, RemoteSegment, TierVerifyPosition, VerifyTierBackupRequest, VerifyTierBackupResponse,
};
use tokio::time::Instant;

use super::manifests::{is_isolated, unreadable};
use super::partition::TopicSource;
use super::restore::{check_topic, coverage, id_of, limit_problems};
use super::settings::{TABLE_MODE_KEY, cluster_differences, table_mode};
use super::{Backups, RestoreError, has_objects, metadata_directory, read_first, versions};
use crate::context::RemoteStore;
use crate::housekeeping::NON_TOPIC_DIRECTORIES;
use crate::integrity::{BLOCKS_AT_A_TIME, blocks_with, read_block, read_footer};
use crate::ownership::last_renewal_ms;
use crate::store::StoreError;

/// The time after which a request ends, and tells its caller where to continue.
const REQUEST_TIME: Duration = Duration::from_secs(10);
/// The number of small segments that are read at a time. A larger one is read alone, and a request may end inside it.
const SEGMENTS_AT_A_TIME: usize = 4;
const SMALL_SEGMENT_BYTES: u64 = 8 << 20;

/// Checks a segment from offset `from` on, and returns the offset that it has reached. It reads no further blocks after `deadline`.
async fn check_until(
    store: &RemoteStore,
    segment: &RemoteSegment,
    from: i64,
    deadline: Instant,
) -> Result<i64, StoreError> {
    let footer = read_footer(&*store.bucket, segment).await?;
    for blocks in blocks_with(&footer, from..segment.end_offset).chunks(SEGMENTS_AT_A_TIME * BLOCKS_AT_A_TIME)
    {
        let bytes = blocks.iter().map(|block| block.bytes as usize).sum();
        store.reader.rate.acquire(bytes).await;
        let checks: Vec<_> = blocks
            .iter()
            .map(|block| read_block(&*store.bucket, &segment.key, block))
            .collect();
        try_join_all(checks).await?;
        if segment.batch_bytes > SMALL_SEGMENT_BYTES && Instant::now() >= deadline {
            return Ok(blocks[blocks.len() - 1].end_offset);
        }
    }
    Ok(segment.end_offset)
}

/// Names the topics that had an Iceberg table, which a restore does not start again.
fn omitted_tables(backup: &ClusterBackup) -> Option<String> {
    let tables = backup
        .topics
        .iter()
        .filter(|topic| !topic.deleted)
        .filter_map(|topic| Some(format!("{}: {}", topic.name, table_mode(topic)?)));
    let tables: Vec<_> = tables.collect();
    (!tables.is_empty()).then(|| {
        format!(
            "Iceberg tables (to build new ones after a restore, set {TABLE_MODE_KEY} for {})",
            tables.join(", ")
        )
    })
}

impl Backups<'_> {
    /// Checks a part of a backup. It only reads.
    pub async fn verify(
        self,
        request: &VerifyTierBackupRequest,
    ) -> Result<VerifyTierBackupResponse, RestoreError> {
        let backup = self.cluster_backup(&request.source).await?;
        let mut response = if request.topic_id.is_empty() {
            self.verify_cluster(&request.source, &backup).await?
        } else {
            self.verify_topic(request, &backup).await?
        };
        // Problems that only concern the cut must not displace a loss. `ottla tier upload` relies on that.
        response
            .problems
            .sort_by_key(|problem| problem.contains("`ottla tier restore --latest`"));
        limit_problems(&mut response.problems);
        Ok(response)
    }

    async fn verify_cluster(
        self,
        source: &str,
        backup: &ClusterBackup,
    ) -> Result<VerifyTierBackupResponse, RestoreError> {
        let (bucket, mut problems) = (self.bucket()?, Vec::new());
        let versions = versions(bucket, &metadata_directory(source)).await?;
        read_first::<ClusterBackup>(bucket, &versions, &mut problems).await?;
        let groups = self.latest_groups(source, &mut problems).await?;
        let has_registry = backup
            .topics
            .iter()
            .any(|topic| topic.name == SCHEMAS_TOPIC && topic.directories.is_empty());
        if self.schemas(source, &mut problems).await?.is_none() && has_registry {
            problems.push(format!(
                "the backup lacks the schemas in {SCHEMAS_TOPIC}. Import them with their ids before any new schema is \
                 registered, or records will be decoded with the wrong one"
            ));
        }
        let mut known: HashSet<String> = backup
            .topics
            .iter()
            .flat_map(|topic| topic.directories.clone())
            .collect();
        known.extend(NON_TOPIC_DIRECTORIES.map(|name| format!("{source}/{name}")));
        for directory in bucket.list_directories(source).await? {
            if !known.contains(&directory) && has_objects(bucket, &directory).await? {
                problems.push(format!(
                    "{directory} has records of a topic that the backup does not name"
                ));
            }
        }
        let cut = self.select_cut((source, backup), 0, &mut problems).await?;
        let alive_ms = last_renewal_ms(bucket, source).await?.unwrap_or(0);
        if cut.is_none()
            && groups
                .iter()
                .any(|backup| backup.has_transactions && !backup.groups.is_empty())
        {
            problems.push(
                "it has no cut, so offsets that transactions have committed may be ahead of their output"
                    .to_owned(),
            );
        }
        let (cut, cut_ms) = cut.map_or((0, 0), |(version, cut)| (version, cut.taken_ms));
        Ok(VerifyTierBackupResponse {
            problems,
            cut,
            cut_ms,
            alive_ms,
            omitted: backup
                .omitted
                .iter()
                .cloned()
                .chain(omitted_tables(backup))
                .collect(),
            differences: cluster_differences(&self.0.controller.image(), &self.0.node, backup),
            ..VerifyTierBackupResponse::default()
        })
    }

    async fn verify_topic(
        self,
        request: &VerifyTierBackupRequest,
        backup: &ClusterBackup,
    ) -> Result<VerifyTierBackupResponse, RestoreError> {
        let topic = backup
            .topics
            .iter()
            .find(|topic| id_of(topic) == request.topic_id);
        let topic = topic.ok_or_else(|| {
            RestoreError::Invalid(format!(
                "the backup has no topic with the id {:.64}",
                request.topic_id
            ))
        })?;
        check_topic(topic)?;
        let cut = self
            .select_cut((&request.source, backup), request.cut, &mut Vec::new())
            .await?;
        let source = TopicSource {
            bucket: self.bucket()?,
            topic,
            cut: cut.as_ref().map(|(_, cut)| &**cut),
            coverage: coverage(cut.as_ref().map(|(_, cut)| &**cut), topic),
            is_latest: topic.deleted,
        };
        let (from, deadline) = (request.from.unwrap_or_default(), Instant::now() + REQUEST_TIME);
        let mut response = VerifyTierBackupResponse::default();
        for partition in from.partition.max(0)..topic.partitions {
            let mut stored = source.inspect(partition).await?;
            response.aborts_transactions |= stored.rolls_back;
            // A running cluster compacts up to its newer cuts, which a restore would use.
            if let (Some(problem), Some((version, _))) = (stored.overtaken.take(), &cut)
                && self.has_cut(&request.source, *version).await?
            {
                stored.problems.push(problem);
            }
            let is_continued = partition == from.partition && from.offset > 0;
            let known = if is_continued { stored.problems.len() } else { 0 };
            stored
                .segments
                .retain(|segment| !is_continued || segment.end_offset > from.offset);
            let (start, mut rest) = (if is_continued { from.offset } else { 0 }, &stored.segments[..]);
            while !rest.is_empty() {
                let small = rest.iter().take(SEGMENTS_AT_A_TIME);
                let small = small.take_while(|segment| segment.batch_bytes <= SMALL_SEGMENT_BYTES);
                let (chunk, later) = rest.split_at(small.count().max(1));
                let (mut checks, mut reached) = (Vec::new(), 0);
                rest = later;
                for segment in chunk {
                    // The previous request has counted the segment in which it ended.
                    if segment.base_offset >= start {
                        response.remote_bytes = response.remote_bytes.saturating_add(segment.batch_bytes);
                    }
                    response.uploaded_ms = response.uploaded_ms.max(segment.uploaded_ms);
                    if !request.quick {
                        checks.push(check_until(self.0.configured_store()?, segment, start, deadline));
                    }
                }
                let results = join_all(checks).await;
                for (segment, result) in chunk.iter().zip(results) {
                    match result {
                        Err(error) if is_isolated(&error) => {
                            reached = segment.end_offset;
                            let problem = unreadable(segment.base_offset, segment.end_offset, &error);
                            // The last segment's footer has been read before.
                            if !stored.problems.contains(&problem) {
                                stored.problems.push(problem);
                            }
                        }
                        result => reached = result?,
                    }
                }
                if !request.quick && Instant::now() >= deadline {
                    response.next = Some(TierVerifyPosition {
                        partition,
                        offset: reached,
                    });
                    break;
                }
            }
            response.problems.extend(
                stored.problems[known..]
                    .iter()
                    .map(|problem| format!("partition {partition}: {problem}")),
            );
            if Instant::now() >= deadline {
                response.next.get_or_insert(TierVerifyPosition {
                    partition: partition + 1,
                    offset: 0,
                });
                break;
            }
        }
        Ok(response)
    }
}
