//! Finds the dead letters in fetched batches, and applies a redrive's filter to them.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use protocol::PartitionIndex;
use protocol::batch::BatchIterator;
use protocol::records::RecordView;
use replication::FetchedRecords;

use crate::records::fetch::{BatchDecodeError, open_walk};
use crate::records::resend::{LogRecord, pick};
use crate::records::selection::{RecordSelection, SelectedBatch};

pub(super) struct Letter {
    pub(super) stored: LogRecord,
    pub(super) is_match: bool,
    /// Its offset, and the adjacent ones that hold no letter, such as transaction markers. They are handled together.
    pub(super) span: Range<i64>,
}

/// Returns the first letters in `offsets`, and the offset at which to continue.
pub(super) fn decode(
    read: FetchedRecords,
    partition: PartitionIndex,
    offsets: Range<i64>,
    selection: Option<&RecordSelection>,
) -> Result<(Vec<Letter>, i64), BatchDecodeError> {
    let mut from = offsets.start;
    let (records, next) = pick(read.records.clone(), read.aborted, offsets)?;
    let matches = match selection {
        Some(selection) => Some(matching_offsets(read.records, partition, from..next, selection)?),
        None => None,
    };
    let (mut letters, mut records) = (Vec::new(), records.into_iter().peekable());
    while let Some(stored) = records.next() {
        let span = from..records.peek().map_or(next, |following| following.offset);
        from = stored.offset + 1;
        let is_match = matches
            .as_ref()
            .is_none_or(|matches| matches.contains(&stored.offset));
        letters.push(Letter {
            stored,
            is_match,
            span,
        });
    }
    Ok((letters, next))
}

fn matching_offsets(
    batches: Bytes,
    partition: PartitionIndex,
    offsets: Range<i64>,
    selection: &RecordSelection,
) -> Result<Vec<i64>, BatchDecodeError> {
    let (mut found, mut matches) = (Vec::new(), VecDeque::new());
    for batch in BatchIterator::new(batches) {
        let (header, batch) = batch?;
        let base = header.base_offset.get();
        if base >= offsets.end {
            break;
        }
        let (_, Some(mut walk)) = open_walk(&batch)? else {
            continue;
        };
        let batch = SelectedBatch {
            partition,
            header: &header,
            cut_to: Some(0),
        };
        let is_wanted =
            |view: &RecordView, _: &[u8]| Ok(offsets.contains(&(base + i64::from(view.offset_delta))));
        let mut has_more = true;
        while has_more {
            has_more = selection.select_next(batch, &mut walk, is_wanted, &mut matches)?;
            found.extend(matches.drain(..).map(|record| record.offset));
        }
    }
    Ok(found)
}
