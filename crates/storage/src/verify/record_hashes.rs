//! Hashes single records, so that replicas can be compared where each has compacted differently.

use protocol::Offset;
use protocol::batch::{BatchHeader, BatchIterator, HEADER_LEN, TimestampType};
use protocol::checksum::crc32c;
use protocol::records::{self, DecompressionLimits, RecordIterator, RecordView, RequiredOffsetDeltaOrder};

use crate::{Log, ReadRequest, StorageError};

const READ_BYTES: usize = 1 << 20;

impl Log {
    /// Adds the offsets and hashes of the first readable records in `from..upper` to `found`, until it has at most
    /// `max_records`. Returns the offset at which to continue.
    pub fn hash_records(
        &self,
        from: Offset,
        upper: Offset,
        max_records: usize,
        found: &mut Vec<(Offset, u64)>,
    ) -> Result<Offset, StorageError> {
        let request = ReadRequest::new(from..upper, READ_BYTES);
        let read = match self.read(request) {
            Ok(read) if read.bytes.is_empty() => return Ok(upper),
            Err(
                StorageError::Damaged { end: next, .. }
                | StorageError::OffsetOutOfRange { log_start: next, .. },
            ) if next > from => return Ok(next),
            read => read?,
        };
        for (header, batch) in BatchIterator::new(read.bytes).map_while(Result::ok) {
            // The checksum is right, so records that cannot be parsed were produced like that.
            let Ok(codec) = header.compression() else { continue };
            let Ok(input) = records::open(codec, batch.slice(HEADER_LEN..), DecompressionLimits::STORED)
            else {
                continue;
            };
            let mut records = RecordIterator::keeping(input, &header, RequiredOffsetDeltaOrder::Ascending);
            while let Ok(Some(view)) = records.next_record() {
                let offset = Offset(header.base_offset.0 + i64::from(view.offset_delta));
                if found.len() >= max_records {
                    return Ok(offset);
                }
                if offset >= from {
                    found.push((offset, hash(&header, &view, records.record())));
                }
            }
        }
        Ok(read.next_offset)
    }
}

/// Covers neither the offset nor anything that compaction rewrites. Brokers of all releases must agree on it.
fn hash(header: &BatchHeader, view: &RecordView, record: &[u8]) -> u64 {
    let timestamp = if header.timestamp_type() == TimestampType::LogAppendTime {
        header.max_timestamp
    } else {
        view.timestamp
    };
    let [key, value] =
        [view.key, view.value].map(|part| part.map_or(-1, |part| i64::from(crc32c(part.of(record)))));
    let origin = [timestamp, header.producer_id.map_or(-1, |id| id.0)];
    let [high, low] = [key, value].map(|part| {
        u64::from(crc32c(
            [part, origin[0], origin[1]].map(i64::to_be_bytes).as_flattened(),
        ))
    });
    (high << 32) | low
}
