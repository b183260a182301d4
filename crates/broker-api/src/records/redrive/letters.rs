//! Finds the dead letters in fetched batches, and applies a redrive's filter to them.

use std::collections::{HashMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use protocol::PartitionIndex;
use protocol::batch::BatchIterator;
use protocol::records::RecordView;
use replication::FetchedRecords;

use crate::records::fetch::{BatchDecodeError, open_walk};
use crate::records::resend::{LogRecord, pick};
use crate::records::selection::{RecordSelection, SelectedBatch};

/// What the filter says about a letter.
pub(super) enum FilterResult {
    Matched,
    Unmatched,
    /// The fields that it tests cannot be decoded, for this reason.
    Undecoded(String),
}

pub(super) struct Letter {
    pub(super) stored: LogRecord,
    pub(super) filter_result: FilterResult,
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
    let mut selected = match selection {
        Some(selection) => Some(select(read.records, partition, from..next, selection)?),
        None => None,
    };
    let (mut letters, mut records) = (Vec::new(), records.into_iter().peekable());
    while let Some(stored) = records.next() {
        let span = from..records.peek().map_or(next, |following| following.offset);
        from = stored.offset + 1;
        let filter_result = selected.as_mut().map_or(FilterResult::Matched, |selected| {
            selected.remove(&stored.offset).unwrap_or(FilterResult::Unmatched)
        });
        letters.push(Letter {
            stored,
            filter_result,
            span,
        });
    }
    Ok((letters, next))
}

/// The results by offset, without those of unmatched letters.
fn select(
    batches: Bytes,
    partition: PartitionIndex,
    offsets: Range<i64>,
    selection: &RecordSelection,
) -> Result<HashMap<i64, FilterResult>, BatchDecodeError> {
    let (mut found, mut matches) = (HashMap::new(), VecDeque::new());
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
            found.extend(matches.drain(..).map(|record| {
                let problem = selection.decoding_problem(&record).map(str::to_owned);
                (
                    record.offset,
                    problem.map_or(FilterResult::Matched, FilterResult::Undecoded),
                )
            }));
        }
    }
    Ok(found)
}
