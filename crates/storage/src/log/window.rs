//! Pure selection and validation of the batches that a read returns from a buffer.
//!
//! Checksums do not cover the base offset, and a sparse index may be wrong. So a batch is accepted only if it follows
//! the previous one and ends before the log end offset. A skipped batch is also verified if a gap follows it, because
//! its last offset may be corrupt.

use std::ops::Range;

use protocol::{
    Offset,
    batch::{BatchError, BatchHeader, verify_crc},
};

use super::ReadRequest;
use crate::error::CorruptionKind;

/// The offsets and limits against which the batches in a read buffer are selected and validated.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchSelectionLimits<'a> {
    pub(super) request: &'a ReadRequest,
    /// The read's upper limit. Only batches that end before this offset are returned.
    pub(super) upper: Offset,
    /// The log end offset. A batch that begins before it and does not end before it is corrupt.
    pub(super) log_end: Offset,
    /// The number of segment bytes from the buffer's start to the segment's end.
    pub(super) left: u64,
    /// Whether the buffer is known to start at a batch boundary, at or before the requested offset.
    pub(super) trusted: bool,
}

/// The result of choosing which batches of a read buffer to return to the reader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum BatchSelection {
    /// Return this range of the buffer, which holds whole, valid batches.
    Batches {
        range: Range<usize>,
        first: Offset,
        next: Offset,
    },
    /// The read has no batch to return.
    Nothing,
    /// Read again, `skip` bytes further on and at least `needed` bytes.
    Further { skip: usize, needed: usize },
    /// The buffer did not start at a valid batch. Read again from the segment's start.
    Lost,
    /// The batch at `at` is corrupt.
    Damaged { at: usize, damage: CorruptionKind },
}

/// The batches of a read buffer that have been chosen so far to be returned to the reader.
#[derive(Clone, Copy)]
struct SelectedBatches {
    begin: usize,
    /// The position of the last selected batch.
    last: usize,
    first: Offset,
    next: Offset,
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
                    begin, first, next, ..
                }),
                _,
            ) => BatchSelection::Batches {
                range: begin..at,
                first,
                next,
            },
            (None, BatchSelection::Damaged { .. }) if !self.trusted => BatchSelection::Lost,
            (None, stopped) => stopped,
        }
    }

    /// Selects batches until the buffer ends, the request's limit is reached or a batch is corrupt, and returns which
    /// happened.
    fn walk(&self, buffer: &[u8], taken: &mut Option<SelectedBatches>, at: &mut usize) -> BatchSelection {
        let mut passed: Option<(Range<usize>, Offset)> = None;
        let mut last_but_one = None;
        while *at < buffer.len() {
            let damaged = |at, damage: CorruptionKind| BatchSelection::Damaged { at, damage };
            let header = match BatchHeader::parse(&buffer[*at..]) {
                Ok(header) => header,
                Err(BatchError::Truncated { needed, .. }) if (*at + needed) as u64 <= self.left => {
                    return self.cut_off(buffer, *at, needed, passed);
                }
                Err(error) => return damaged(*at, error.into()),
            };
            let expected = taken
                .map(|taken| taken.next)
                .or_else(|| passed.as_ref().map(|(_, next)| *next));
            if let Err(damage) = self.check_order(&header, expected) {
                if let (CorruptionKind::OffsetWentBack { .. }, Some(last)) = (&damage, *taken) {
                    // One of the two base offsets is corrupt, so neither batch is returned.
                    *at = last.last;
                    *taken = last_but_one;
                }
                return damaged(*at, damage);
            }
            let range = *at..*at + header.size;
            if header.last_offset() < self.request.from {
                *at = range.end;
                passed = Some((range, header.next_offset()));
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
            last_but_one = *taken;
            *taken = Some(SelectedBatches {
                last: *at,
                begin: taken.map_or(*at, |taken| taken.begin),
                first: taken.map_or(header.base_offset, |taken| taken.first),
                next: header.next_offset(),
            });
            *at = range.end;
        }
        passed_damage(buffer, passed).unwrap_or(BatchSelection::Further { skip: *at, needed: 0 })
    }

    fn check_order(&self, header: &BatchHeader, expected: Option<Offset>) -> Result<(), CorruptionKind> {
        let found = header.base_offset;
        if let Some(expected) = expected
            && found < expected
        {
            return Err(CorruptionKind::OffsetWentBack { expected, found });
        }
        if expected.is_none() && !self.trusted && found > self.request.from {
            // The index should have led to a batch at or before the wanted one.
            return Err(CorruptionKind::OffsetWentBack {
                expected: found,
                found: self.request.from,
            });
        }
        if found < self.log_end && header.last_offset() >= self.log_end {
            return Err(CorruptionKind::BeyondEnd {
                log_end: self.log_end,
                offset: header.last_offset(),
            });
        }
        Ok(())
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
        passed: Option<(Range<usize>, Offset)>,
    ) -> BatchSelection {
        if let Ok(header) = BatchHeader::parse_header(&buffer[at..]) {
            if let Err(damage) = self.check_order(&header, passed.as_ref().map(|(_, next)| *next)) {
                return BatchSelection::Damaged { at, damage };
            }
            let wanted = header.last_offset() >= self.request.from;
            if wanted && (header.last_offset() >= self.upper || !self.fits(&(at..at + needed), None)) {
                return BatchSelection::Nothing;
            }
        }
        passed_damage(buffer, passed).unwrap_or(BatchSelection::Further { skip: at, needed })
    }
}

/// Checks whether the last batch that the read skipped, because it ends before the requested offset, is corrupt.
fn passed_damage(buffer: &[u8], passed: Option<(Range<usize>, Offset)>) -> Option<BatchSelection> {
    let (range, _) = passed?;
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
            log_end: Offset(6),
            left: buffer.len() as u64,
            trusted: true,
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
        };
        assert_eq!(select(&buffer, 0, 6, 9999), batches(0..3 * one, 0, 6));
        assert_eq!(select(&buffer, 3, 6, 9999), batches(one..3 * one, 2, 6));
        assert_eq!(select(&buffer, 3, 5, 9999), batches(one..2 * one, 2, 4));
        assert_eq!(select(&buffer, 0, 6, 2 * one), batches(0..2 * one, 0, 4));
        assert_eq!(select(&buffer, 0, 6, one - 1), BatchSelection::Nothing);
        assert_eq!(
            select(&buffer[..one], 2, 6, 9999),
            BatchSelection::Further { skip: one, needed: 0 }
        );
    }

    #[test]
    fn a_header_with_wrong_offsets_is_corrupt() {
        // A last offset that became smaller would skip what the reader wants.
        let mut buffer = [batch(0, 2), batch(2, 2)].concat();
        buffer[26] = 0;
        assert!(matches!(
            select(&buffer, 1, 6, 9999),
            BatchSelection::Damaged { at: 0, .. }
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
