//! Reads an offset range from its partition's leader, and scans it on a thread that may block.

use std::sync::Arc;
use std::time::Duration;

use protocol::grpc::v1::offset_query::At;
use protocol::grpc::v1::{EarliestOffset, OffsetQuery};
use protocol::{ErrorCode, Offset, TopicId, TopicName, TopicPartition};
use replication::FetchIsolation;
use security::acl::Operation;
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::super::{deadline, fetch, leaders, status};
use super::RecordSearchLimits;
use super::merge::PartitionMatches;
use super::ranges::OffsetRange;
use super::scan::{RangeMatches, SearchCriteria, SearchScanCounters};
use broker::service::{CallerScopedBrokerService, TopicRef};

/// The delay before reading again from a new leader whose high watermark is still behind.
const PAUSE: Duration = Duration::from_millis(100);
const MAX_EMPTY_READS: u32 = 100;

/// Scans one topic for one search.
pub(super) struct TopicScanner {
    pub(super) service: CallerScopedBrokerService,
    pub(super) limits: RecordSearchLimits,
    pub(super) topic: TopicId,
    pub(super) name: TopicName,
    pub(super) wanted: Arc<SearchCriteria>,
}

impl TopicScanner {
    /// Scans the part of `left` that `gathered` names.
    pub(super) async fn scan(
        &self,
        left: OffsetRange,
        mut gathered: RangeMatches,
    ) -> Result<(PartitionMatches, SearchScanCounters), Status> {
        let (name, tp) = (&self.name, TopicPartition::new(self.topic, left.partition));
        let (mut reached, mut empty_reads) = (i64::MIN, 0);
        while let Some(next) = gathered.next(reached) {
            // ACLs can change and the topic can be deleted while a search runs.
            let view = self.service.known_view()?;
            let topic = view.topic(&TopicRef::Id(self.topic), Operation::Read).map_err(|error| {
                let why = format!("topic {name} is no longer readable: it was deleted, or the caller lost READ permission");
                status::refused(error, why)
            })?;
            let unreadable = |error| {
                let why = format!(
                    "partition {} of {name} cannot be read at offset {next}",
                    tp.partition
                );
                status::refused(error, why)
            };
            let (max_bytes, includes_uncommitted) =
                (gathered.read_size(next), self.wanted.includes_uncommitted);
            let read = leaders::read_with_outcomes(
                &self.service,
                topic.grant,
                tp,
                Offset(next),
                max_bytes,
                includes_uncommitted,
            );
            let (read, isolation) = match read.await {
                Ok(read) => read,
                Err(ErrorCode::OffsetOutOfRange) => match self.first_offset(tp).await? {
                    // Retention has deleted these offsets in the meantime.
                    first if first > next => {
                        gathered.skip_deleted(next, first);
                        reached = first;
                        continue;
                    }
                    _ => return Err(unreadable(ErrorCode::OffsetOutOfRange)),
                },
                Err(error) => return Err(unreadable(error)),
            };
            if read.records.is_empty() {
                empty_reads += 1;
                if empty_reads == MAX_EMPTY_READS {
                    return Err(unreadable(ErrorCode::OffsetNotAvailable));
                }
                sleep(PAUSE).await;
                continue;
            }
            gathered.knows_outcomes = isolation == FetchIsolation::ReadCommitted;
            let wanted = Arc::clone(&self.wanted);
            let permit = Arc::clone(&self.limits.scan_permits).acquire_owned().await;
            let scan = tokio::task::spawn_blocking(move || {
                let reached = gathered.scan_batches(next, read, &wanted);
                drop(permit);
                (gathered, reached)
            });
            let scanned = scan.await.map_err(|panic| Status::internal(panic.to_string()))?;
            gathered = scanned.0;
            let at = scanned.1.map_err(|error| {
                let why = format!(
                    "partition {} of {name} after offset {next}: {error}",
                    tp.partition
                );
                status::refused(error.code(), why)
            })?;
            reached = at.max(next + 1);
        }
        let cost = gathered.cost;
        let (part, records) = gathered.into_found();
        Ok((PartitionMatches { left, part, records }, cost))
    }

    async fn first_offset(&self, tp: TopicPartition) -> Result<i64, Status> {
        let query = OffsetQuery {
            topic: self.name.to_string(),
            partition: tp.partition.get(),
            at: Some(At::Earliest(EarliestOffset {})),
            ..OffsetQuery::default()
        };
        let responses = fetch::find(&self.service, vec![query], Instant::now() + deadline::DEFAULT).await?;
        Ok(responses
            .first()
            .and_then(|response| response.offset)
            .unwrap_or_default())
    }
}
