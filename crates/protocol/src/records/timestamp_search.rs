//! Finds a record by its timestamp within a batch from the log, for ListOffsets.

use std::{io::BufRead, ops::ControlFlow};

use super::decompress::{DecompressionLimits, open};
use super::iterator::{MalformedRecordReason, RecordIterator, RecordIteratorError, RequiredOffsetDeltaOrder};
use crate::{
    Offset,
    batch::{self, BatchError, BatchHeader, Compression, TimestampType},
};

/// Why a batch of the log could not be searched.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimestampSearchError {
    /// The header cannot be read.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// A record cannot be read.
    #[error("record {index} of the batch: {what}")]
    Malformed {
        /// The record's index in the batch.
        index: i32,
        /// The way in which the records are malformed.
        what: MalformedRecordReason,
    },
    /// The batch's decompressed size exceeds the largest size that a broker ever accepts.
    #[error("the batch decompresses to more than {limit} bytes")]
    OpensTooLarge {
        /// The limit in bytes.
        limit: u64,
    },
}

/// Finds the first record at or after offset `from` whose timestamp is at least `timestamp` (ms since 1970). `batch` is
/// one whole batch from the log. Returns the record's timestamp and offset, or `None` if there is no such record.
///
/// Passing the batch's max timestamp finds the first record with that timestamp, as a ListOffsets request for the max
/// timestamp requires.
pub fn first_at_or_after(
    batch: &[u8],
    timestamp: i64,
    from: Offset,
) -> Result<Option<(i64, Offset)>, TimestampSearchError> {
    let header = BatchHeader::parse(batch)?;
    if header.max_timestamp < timestamp || header.last_offset() < from {
        return Ok(None);
    }
    visit(batch, &header, |at, offset| {
        if at >= timestamp && offset >= from {
            ControlFlow::Break((at, offset))
        } else {
            ControlFlow::Continue(())
        }
    })
}

/// The largest timestamp (ms since 1970) among the records at or after offset `from`, or `None` if there are none.
/// `batch` is as for [`first_at_or_after`].
pub fn largest_timestamp(batch: &[u8], from: Offset) -> Result<Option<i64>, TimestampSearchError> {
    let header = BatchHeader::parse(batch)?;
    let mut largest = None;
    visit::<()>(batch, &header, |at, offset| {
        if offset >= from {
            largest = largest.max(Some(at));
        }
        ControlFlow::Continue(())
    })?;
    Ok(largest)
}

/// Calls `each` with the timestamp and the offset of every record, until it breaks.
fn visit<T>(
    batch: &[u8],
    header: &BatchHeader,
    each: impl FnMut(i64, Offset) -> ControlFlow<T>,
) -> Result<Option<T>, TimestampSearchError> {
    let records = &batch[batch::HEADER_LEN..header.size];
    match header.compression()? {
        Compression::None => visit_opened(records, header, each),
        codec => {
            let opened = open(codec, records, DecompressionLimits::STORED)
                .map_err(|error| of_walk(error.into(), 0))?;
            visit_opened(opened, header, each)
        }
    }
}

fn visit_opened<T>(
    records: impl BufRead,
    header: &BatchHeader,
    mut each: impl FnMut(i64, Offset) -> ControlFlow<T>,
) -> Result<Option<T>, TimestampSearchError> {
    let mut walk = RecordIterator::new(records, header, RequiredOffsetDeltaOrder::Ascending);
    loop {
        match walk.next_record() {
            Ok(Some(record)) => {
                let offset = Offset(header.base_offset.0 + i64::from(record.offset_delta));
                let at = match header.timestamp_type() {
                    TimestampType::CreateTime => record.timestamp,
                    TimestampType::LogAppendTime => header.max_timestamp,
                };
                if let ControlFlow::Break(found) = each(at, offset) {
                    return Ok(Some(found));
                }
            }
            Ok(None) => return Ok(None),
            Err(error) => return Err(of_walk(error, walk.index())),
        }
    }
}

fn of_walk(error: RecordIteratorError, index: i32) -> TimestampSearchError {
    match error {
        RecordIteratorError::Malformed(what) => TimestampSearchError::Malformed { index, what },
        RecordIteratorError::TooMuchOutput { limit } | RecordIteratorError::RecordTooLarge { limit } => {
            TimestampSearchError::OpensTooLarge { limit }
        }
    }
}
