//! Pure selection and validation of the batches that a read returns from a buffer.
//!
//! It applies the rules of a [verified scan](crate::verify), but only detects damage. A scan then locates it. A skipped
//! batch is also verified if a gap follows it, because its last offset may be corrupt.

use std::ops::Range;

use protocol::{
    Offset,
    batch::{BatchError, BatchHeader, verify_crc},
};

use super::ReadRequest;
use crate::error::CorruptionKind;
use crate::format::epochs::EpochCache;
use crate::verify::check_epoch;

/// What is known about the first batch of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FirstBatch {
    /// It is the first one at or after this offset.
    Follows(Offset),
    /// The offset index, which may be wrong, gives this as its last offset.
    EndsAt(Offset),
}

/// The offsets and limits against which the batches in a read buffer are selected and validated.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchSelectionLimits<'a> {
    pub(super) request: &'a ReadRequest,
    /// The read's upper limit. Only batches that end before this offset are returned.
    pub(super) upper: Offset,
    /// The next segment's base offset, or the log end offset.
    pub(super) end: Offset,
    /// The offset up to which gaps are explained.
    pub(super) gaps_below: Offset,
    pub(super) epochs: &'a EpochCache,
    /// The number of segment bytes from the buffer's start to the segment's end.
    pub(super) left: u64,
    pub(super) first: FirstBatch,
}

/// The result of choosing which batches of a read buffer to return to the reader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum BatchSelection {
    /// Return this range of the buffer, which holds whole, valid batches.
    Batches {
        range: Range<usize>,
        first: Offset,
        next: Offset,
        /// Whether the last batch follows a gap. Its base offset is then wrong if the next batch begins below `next`.
        ends_after_gap: bool,
        /// Whether one of the batches belongs to a transaction.
        has_transactions: bool,
    },
    /// The read has no batch to return.
    Nothing,
    /// Read again, `skip` bytes further on and at least `needed` bytes.
    Further {
        skip: usize,
        needed: usize,
        first: FirstBatch,
    },
    /// The buffer did not start at a valid batch. Read again from the segment's start.
    Lost,
    /// The batch at `at` is corrupt.
    Damaged { at: usize, damage: CorruptionKind },
}

/// The batches of a read buffer that have been chosen so far to be returned to the reader.
#[derive(Clone, Copy)]
struct SelectedBatches {
    begin: usize,
    first: Offset,
    next: Offset,
    ends_after_gap: bool,
    has_transactions: bool,
}

impl BatchSelectionLimits<'_> {
    /// Selects the batches to return. Batches before any damage are returned, and the next read reports the damage.
    pub(super) fn select(&self, buffer: &[u8]) -> BatchSelection {
        let mut taken = None;
        let mut at = 0;
        let stopped = self.walk(buffer, &mut taken, &mut at);
        match (taken, stopped) {
            (
                Some(SelectedBatches {
                    begin,
                    first,
                    next,
                    ends_after_gap,
                    has_transactions,
                }),
                _,
            ) => BatchSelection::Batches {
                range: begin..at,
                first,
                next,
                ends_after_gap,
                has_transactions,
            },
            (None, BatchSelection::Damaged { at: 0, .. }) if matches!(self.first, FirstBatch::EndsAt(_)) => {
                BatchSelection::Lost
            }
            (None, stopped) => stopped,
        }
    }

    /// Selects batches until the buffer ends, the request's limit is reached or a batch is corrupt, and returns which
    /// happened.
    fn walk(&self, buffer: &[u8], taken: &mut Option<SelectedBatches>, at: &mut usize) -> BatchSelection {
        let mut passed: Option<Range<usize>> = None;
        let mut expected = self.first;
        while *at < buffer.len() {
            let damaged = |at, damage: CorruptionKind| BatchSelection::Damaged { at, damage };
            let header = match BatchHeader::parse(&buffer[*at..]) {
                Ok(header) => header,
                Err(BatchError::Truncated { needed, .. }) if (*at + needed) as u64 <= self.left => {
                    return self.cut_off(buffer, *at, needed, passed, expected);
                }
                Err(error) => return damaged(*at, error.into()),
            };
            let follows_gap = match self.check(&header, expected) {
                Ok(follows_gap) => follows_gap,
                Err(damage) => return damaged(*at, damage),
            };
            expected = FirstBatch::Follows(header.next_offset());
            let range = *at..*at + header.size;
            if header.last_offset() < self.request.from {
                *at = range.end;
                passed = Some(range);
                continue;
            }
            if header.last_offset() >= self.upper || !self.fits(&range, *taken) {
                return BatchSelection::Nothing;
            }
            if let Err(error) = verify_crc(&buffer[range.clone()]) {
                return damaged(*at, error.into());
            }
            // If a skipped batch's header is corrupt, it may have held the requested offset.
            let before = passed.take().filter(|_| header.base_offset > self.request.from);
            if let Some(stopped) = passed_damage(buffer, before) {
                return stopped;
            }
            *taken = Some(SelectedBatches {
                begin: taken.map_or(*at, |taken| taken.begin),
                first: taken.map_or(header.base_offset, |taken| taken.first),
                next: header.next_offset(),
                ends_after_gap: follows_gap,
                has_transactions: header.is_transactional()
                    || taken.is_some_and(|taken| taken.has_transactions),
            });
            *at = range.end;
        }
        passed_damage(buffer, passed).unwrap_or(BatchSelection::Further {
            skip: *at,
            needed: 0,
            first: expected,
        })
    }

    /// Checks the fields that the checksum does not cover, and returns whether the batch follows a gap.
    pub(super) fn check(&self, header: &BatchHeader, expected: FirstBatch) -> Result<bool, CorruptionKind> {
        let (found, offset) = (header.base_offset, header.last_offset());
        let (expected, may_follow_gap) = match expected {
            FirstBatch::Follows(expected) => (expected, found <= self.gaps_below),
            FirstBatch::EndsAt(last) => (Offset(last.0 - i64::from(header.last_offset_delta)), false),
        };
        if found < expected || (found > expected && !may_follow_gap) {
            return Err(CorruptionKind::WrongOffset { expected, found });
        }
        if offset >= self.end {
            return Err(CorruptionKind::BeyondEnd {
                end: self.end,
                offset,
            });
        }
        check_epoch(self.epochs, header)?;
        Ok(found > expected)
    }

    fn fits(&self, range: &Range<usize>, taken: Option<SelectedBatches>) -> bool {
        match taken {
            Some(taken) => range.end - taken.begin <= self.request.max_bytes,
            None => range.len() <= self.request.max_bytes || self.request.min_one_batch,
        }
    }

    /// Decides how to continue when the buffer ends in the middle of a batch that is complete in the segment.
    fn cut_off(
        &self,
        buffer: &[u8],
        at: usize,
        needed: usize,
        passed: Option<Range<usize>>,
        first: FirstBatch,
    ) -> BatchSelection {
        if let Ok(header) = BatchHeader::parse_header(&buffer[at..]) {
            if let Err(damage) = self.check(&header, first) {
                return BatchSelection::Damaged { at, damage };
            }
            let wanted = header.last_offset() >= self.request.from;
            if wanted && (header.last_offset() >= self.upper || !self.fits(&(at..at + needed), None)) {
                return BatchSelection::Nothing;
            }
        }
        passed_damage(buffer, passed).unwrap_or(BatchSelection::Further {
            skip: at,
            needed,
            first,
        })
    }
}

/// Checks whether the last batch that the read skipped, because it ends before the requested offset, is corrupt.
fn passed_damage(buffer: &[u8], passed: Option<Range<usize>>) -> Option<BatchSelection> {
    let range = passed?;
    let error = verify_crc(&buffer[range.clone()]).err()?;
    Some(BatchSelection::Damaged {
        at: range.start,
        damage: error.into(),
    })
}

#[cfg(test)]
mod tests {
    use protocol::{LeaderEpoch, batch::BatchBuilder};

    use super::*;

    fn batch(base: i64, records: usize) -> Vec<u8> {
        let builder = BatchBuilder {
            base_offset: Offset(base),
            leader_epoch: LeaderEpoch(1),
            ..BatchBuilder::default()
        };
        builder.build_records(&vec![(None, Some(&b"value"[..])); records])
    }

    fn select(buffer: &[u8], from: i64, upper: i64, max_bytes: usize) -> BatchSelection {
        let request = ReadRequest {
            from: Offset(from),
            upper: Offset(upper),
            max_bytes,
            min_one_batch: false,
        };
        let window = BatchSelectionLimits {
            request: &request,
            upper: Offset(upper),
            end: Offset(6),
            gaps_below: Offset::ZERO,
            epochs: &EpochCache::default(),
            left: buffer.len() as u64,
            first: FirstBatch::Follows(BatchHeader::parse_header(buffer).unwrap().base_offset),
        };
        window.select(buffer)
    }

    #[test]
    fn whole_batches_are_selected_within_the_limits() {
        let buffer = [batch(0, 2), batch(2, 2), batch(4, 2)].concat();
        let one = buffer.len() / 3;
        let batches = |range, first, next| BatchSelection::Batches {
            range,
            first: Offset(first),
            next: Offset(next),
            ends_after_gap: false,
            has_transactions: false,
        };
        assert_eq!(select(&buffer, 0, 6, 9999), batches(0..3 * one, 0, 6));
        assert_eq!(select(&buffer, 3, 6, 9999), batches(one..3 * one, 2, 6));
        assert_eq!(select(&buffer, 3, 5, 9999), batches(one..2 * one, 2, 4));
        assert_eq!(select(&buffer, 0, 6, 2 * one), batches(0..2 * one, 0, 4));
        assert_eq!(select(&buffer, 0, 6, one - 1), BatchSelection::Nothing);
        assert_eq!(
            select(&buffer[..one], 2, 6, 9999),
            BatchSelection::Further {
                skip: one,
                needed: 0,
                first: FirstBatch::Follows(Offset(2))
            }
        );
    }

    #[test]
    fn a_header_with_wrong_offsets_is_corrupt() {
        // A last offset that became smaller would skip what the reader wants.
        let mut buffer = [batch(0, 2), batch(2, 2)].concat();
        buffer[26] = 0;
        assert!(matches!(
            select(&buffer, 1, 6, 9999),
            BatchSelection::Damaged { .. }
        ));
        // A last offset that became larger would make the reader wait forever.
        let mut buffer = batch(4, 2);
        buffer[25] = 1;
        assert!(matches!(
            select(&buffer, 4, 6, 9999),
            BatchSelection::Damaged { at: 0, .. }
        ));
        // A base offset, which no checksum covers, that became larger.
        let mut buffer = [batch(0, 2), batch(2, 2), batch(4, 2)].concat();
        let one = buffer.len() / 3;
        buffer[one + 7] = 4;
        assert!(matches!(select(&buffer, 2, 6, 9999), BatchSelection::Damaged { at, .. } if at == one));
        assert!(matches!(
            select(&buffer, 0, 6, 9999),
            BatchSelection::Batches { next: Offset(2), .. }
        ));
    }
}
