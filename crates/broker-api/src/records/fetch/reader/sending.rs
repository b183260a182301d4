//! Decodes a partition's polled records and sends them to the client, one message at a time. The partition's next
//! offset advances with each message that the client accepts.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use protocol::batch::BatchIterator;
use protocol::grpc::v1::{FetchResponse, RecordOutcome};
use protocol::{ErrorCode, LeaderEpoch, Offset, PartitionIndex};
use replication::{FetchIsolation, FetchedRecords};
use tokio::time::timeout;
use tonic::Status;

use super::super::decode::{self, BatchDecodeError, PartiallyReadBatch, RecordChunk};
use super::super::status;
use super::{FetchStreamReader, PartitionCursor};
use broker::partitions::aborted::AbortedTransactionFilter;

/// Bytes of records that go into one message, unless a single record is larger.
const MESSAGE_BYTES: usize = 1 << 20;
/// How long to wait for the client to accept a message before the buffered records are dropped.
const TIMEOUT: Duration = Duration::from_secs(5);

impl FetchStreamReader {
    /// Sends a partition's fetched records. Returns false if the client did not accept all of them.
    pub(super) async fn send(
        &self,
        partition: PartitionIndex,
        cursor: &mut PartitionCursor,
        found: FetchedRecords,
    ) -> Result<bool, Status> {
        if let Some(end) = found.diverging_epoch {
            let why = format!(
                "an unclean leader election truncated partition {partition} at offset {}; records already sent \
                 from that offset on are lost",
                end.end_offset
            );
            return Err(status::refused(ErrorCode::FencedLeaderEpoch, why));
        }
        let end = match self.reading.isolation {
            FetchIsolation::ReadUncommitted => found.high_watermark,
            FetchIsolation::ReadCommitted => found.last_stable_offset,
        };
        if self.reading.stop_at_end && cursor.end.is_none() {
            cursor.end = end;
        }
        if let Some(selection) = self
            .reading
            .selection
            .as_ref()
            .filter(|_| !found.records.is_empty())
        {
            selection.refresh().await;
        }
        let (mut message, mut bytes) = (FetchResponse::default(), 0);
        let mut last_sent = (cursor.next, cursor.epoch);
        let (mut fault, first, mut records) = (None, cursor.next, 0);
        let mut aborted = AbortedTransactionFilter::new(found.aborted);
        'batches: for batch in BatchIterator::new(found.records) {
            let (header, batch) = match batch {
                Ok(batch) => batch,
                Err(error) => {
                    fault = Some(error.into());
                    break;
                }
            };
            if cursor.end.is_some_and(|end| header.base_offset >= end) {
                break;
            }
            if aborted.hides(&header) {
                cursor.next = header.next_offset().max(cursor.next);
                cursor.epoch = Some(header.leader_epoch);
                continue;
            }
            let mut open = None;
            loop {
                let room = MESSAGE_BYTES.saturating_sub(bytes);
                let is_first_in_message = message.records.is_empty();
                let decoded = self
                    .decode(partition, &batch, open, cursor.next, room, is_first_in_message)
                    .await;
                let (opened, mut part) = match decoded {
                    Ok(decoded) => decoded,
                    Err(error) => {
                        fault = Some(error);
                        break 'batches;
                    }
                };
                cursor.next = part.next;
                if part.ends_batch || !part.records.is_empty() {
                    cursor.epoch = Some(part.epoch);
                }
                if header.is_transactional() && self.reading.isolation == FetchIsolation::ReadUncommitted {
                    for record in &mut part.records {
                        record.set_outcome(RecordOutcome::Unknown);
                    }
                }
                records += part.records.len();
                message.records.extend(part.records);
                bytes += part.bytes;
                if part.ends_batch {
                    break;
                }
                open = Some(opened);
                let whole = std::mem::take(&mut message);
                if !self.send_to_client(partition, cursor, end, whole).await? {
                    (cursor.next, cursor.epoch) = last_sent;
                    return Ok(false);
                }
                (bytes, last_sent) = (0, (cursor.next, cursor.epoch));
            }
        }
        if let (Some(rows), Some(end), None) = (self.reading.newest_records, cursor.end.or(end), &fault) {
            message.skipped_offsets =
                offsets_to_skip(rows, records, first.get()..cursor.next.get(), end.get());
            if message.skipped_offsets > 0 {
                (cursor.next, cursor.epoch) =
                    (Offset(cursor.next.get() + message.skipped_offsets as i64), None);
            }
        }
        // Report the new offset even if compaction left no records.
        if cursor.next > last_sent.0 && !self.send_to_client(partition, cursor, end, message).await? {
            (cursor.next, cursor.epoch) = last_sent;
            return Ok(false);
        }
        match fault {
            Some(error) => Err(undecodable(partition, cursor.next, &error)),
            None => Ok(true),
        }
    }

    /// Decodes the records of a batch that fit in the next response message. `open` is the decoding state left by the
    /// previous message, if the batch spans several.
    async fn decode(
        &self,
        partition: PartitionIndex,
        batch: &Bytes,
        open: Option<PartiallyReadBatch>,
        from: Offset,
        room: usize,
        is_first_in_message: bool,
    ) -> Result<(PartiallyReadBatch, RecordChunk), BatchDecodeError> {
        let (selection, cut_to) = (self.reading.selection.clone(), self.reading.cut_to);
        let is_small = selection.is_none() && decode::is_brief(batch);
        let ahead = &self.reading.ahead;
        let uses_schemas = selection.as_ref().is_some_and(|selection| selection.decodes());
        let threads = if uses_schemas {
            &ahead.schema_decoding
        } else {
            &ahead.decoding
        };
        let batch = batch.clone();
        let work = move || {
            let mut open = match open {
                Some(open) => open,
                None => PartiallyReadBatch::new(&batch, from, cut_to)?.selecting(selection, partition),
            };
            let part = open.part(room, is_first_in_message)?;
            Ok((open, part))
        };
        if is_small {
            return work();
        }
        threads.beside(work).await
    }

    /// Sends a message once the client has room for it. Returns false on timeout.
    async fn send_to_client(
        &self,
        partition: PartitionIndex,
        cursor: &PartitionCursor,
        end: Option<Offset>,
        message: FetchResponse,
    ) -> Result<bool, Status> {
        let message = FetchResponse {
            partition: partition.get(),
            next_offset: cursor.next.get(),
            leader_epoch: LeaderEpoch::to_wire(cursor.epoch),
            high_watermark: end.map_or(-1, Offset::get),
            filter_hints: self
                .reading
                .selection
                .as_ref()
                .map_or_else(Vec::new, |selection| selection.hints().to_vec()),
            ..message
        };
        match timeout(TIMEOUT, self.out.reserve()).await {
            Ok(Ok(room)) => {
                room.send(Ok(message));
                Ok(true)
            }
            Ok(Err(_)) => Err(Status::cancelled("the client disconnected")),
            Err(_) => Ok(false),
        }
    }
}

/// The offsets that a live display with this many `rows` does without, after a read of some offsets has returned `records`.
/// The rarer the matches are, the more offsets remain, so a burst does not hide a rare one.
fn offsets_to_skip(rows: u32, records: usize, read: Range<i64>, end: i64) -> u64 {
    let wanted = read
        .end
        .abs_diff(read.start)
        .saturating_mul(2 * u64::from(rows.max(1)));
    match wanted.checked_div(records as u64) {
        Some(kept) => u64::try_from(end - read.end).unwrap_or(0).saturating_sub(kept),
        None => 0,
    }
}

fn undecodable(partition: PartitionIndex, offset: Offset, error: &BatchDecodeError) -> Status {
    let why = format!("partition {partition} at offset {offset}: {error}");
    status::refused(error.code(), why)
}
