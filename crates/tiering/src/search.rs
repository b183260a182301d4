//! Searches remote records by timestamp. Pages, segments and blocks all carry their largest timestamp, so a search
//! downloads one of each, and one more where the log starts inside them.

use metadata::tiering::TierPointer;
use protocol::Offset;
use protocol::batch::{BatchHeader, TimestampType};
use protocol::grpc::v1::RemoteSegment;
use protocol::records::{first_at_or_after, largest_timestamp};
use storage::TimestampedOffset;

use crate::reader::RemoteReader;
use crate::store::StoreError;

/// The timestamp and offset of the batch's first record at or after both `timestamp` and `from`. As in a local log, a
/// batch that cannot be decompressed counts as one record.
fn first_in_batch(header: &BatchHeader, batch: &[u8], timestamp: i64, from: Offset) -> Option<(i64, Offset)> {
    if header.max_timestamp < timestamp || header.record_count == 0 {
        return None;
    }
    let whole = Some((header.max_timestamp, header.base_offset.max(from)));
    match header.timestamp_type() {
        TimestampType::LogAppendTime => whole,
        TimestampType::CreateTime => first_at_or_after(batch, timestamp, from).unwrap_or(whole),
    }
}

impl RemoteReader {
    /// Finds the first record with a timestamp of at least `timestamp`, unless it is at or after `until`.
    pub(crate) async fn find_timestamp(
        &self,
        pointer: &TierPointer,
        timestamp: i64,
        until: Offset,
    ) -> Result<Option<TimestampedOffset>, StoreError> {
        let Some(summary) = &pointer.manifest else {
            return Ok(None);
        };
        let (manifest, from) = (self.readable_manifest(summary).await?, pointer.log_start);
        for page in &manifest.0.pages {
            if page.max_timestamp >= timestamp
                && page.end_offset > from.get()
                && page.base_offset < until.get()
            {
                let page = self.page(page).await?;
                if let Some(found) = self
                    .find_in_segments(&page.0.segments, timestamp, from, until)
                    .await?
                {
                    return Ok(Some(found));
                }
            }
        }
        self.find_in_segments(&manifest.0.segments, timestamp, from, until)
            .await
    }

    async fn find_in_segments(
        &self,
        segments: &[RemoteSegment],
        timestamp: i64,
        from: Offset,
        until: Offset,
    ) -> Result<Option<TimestampedOffset>, StoreError> {
        for segment in segments {
            if segment.max_timestamp < timestamp
                || segment.end_offset <= from.get()
                || segment.base_offset >= until.get()
            {
                continue;
            }
            let footer = self.segment_index(segment).await?;
            for listed in &footer.0.blocks[footer.block_with(from)..] {
                if listed.max_timestamp < timestamp {
                    continue;
                }
                let block = self.block(segment, listed).await?;
                let found = block.batches_from(from).find_map(|(header, batch)| {
                    let (timestamp, offset) = first_in_batch(&header, batch, timestamp, from)?;
                    Some(TimestampedOffset {
                        timestamp,
                        offset,
                        leader_epoch: header.leader_epoch,
                    })
                });
                self.release(segment, listed);
                if found.is_some() {
                    return Ok(found.filter(|found| found.offset < until));
                }
            }
        }
        Ok(None)
    }

    /// Finds the largest timestamp of the records at or after the log start offset.
    pub(crate) async fn find_largest_timestamp(
        &self,
        pointer: &TierPointer,
    ) -> Result<Option<i64>, StoreError> {
        let Some(summary) = &pointer.manifest else {
            return Ok(None);
        };
        let (manifest, from) = (self.readable_manifest(summary).await?, pointer.log_start);
        let mut largest = self.largest_in_segments(&manifest.0.segments, from).await?;
        for page in &manifest.0.pages {
            if page.base_offset > from.get() {
                largest = largest.max(page.max_timestamp);
            } else if page.end_offset > from.get() {
                let page = self.page(page).await?;
                largest = largest.max(self.largest_in_segments(&page.0.segments, from).await?);
            }
        }
        Ok(Some(largest).filter(|&largest| largest >= 0))
    }

    async fn largest_in_segments(&self, segments: &[RemoteSegment], from: Offset) -> Result<i64, StoreError> {
        let mut largest = -1;
        for segment in segments.iter().filter(|segment| segment.end_offset > from.get()) {
            // A segment that begins at the log start offset may begin inside a batch.
            if segment.base_offset > from.get() {
                largest = largest.max(segment.max_timestamp);
                continue;
            }
            let footer = self.segment_index(segment).await?;
            let Some((first, later)) = footer.0.blocks[footer.block_with(from)..].split_first() else {
                continue;
            };
            let block = self.block(segment, first).await?;
            let of_batches = block
                .batches_from(from)
                .filter(|(header, _)| header.record_count > 0)
                .map(|(header, batch)| {
                    if header.base_offset >= from {
                        header.max_timestamp
                    } else {
                        largest_timestamp(batch, from)
                            .map_or(header.max_timestamp, |largest| largest.unwrap_or(-1))
                    }
                });
            largest = of_batches
                .chain(later.iter().map(|block| block.max_timestamp))
                .fold(largest, i64::max);
            self.release(segment, first);
        }
        Ok(largest)
    }
}
