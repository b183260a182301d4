//! Verified scans of a segment, which yield its intact batches and the damage between them.
//!
//! A checksum covers neither a batch's base offset nor its leader epoch, and it cannot show that a batch is missing. So
//! these rules are checked too:
//!
//! - A batch begins where the previous one ends, unless the log is known to have gaps there.
//! - A batch after a gap ends before the next one begins. Otherwise the gap comes from a wrong base offset.
//! - A segment's last batch ends at the next segment's base offset. Compaction keeps that batch.
//! - A batch has the epoch that the leader epoch cache gives for its offsets.

pub(crate) mod compacted;
pub(crate) mod offline;
mod record_hashes;
mod search;

use std::{fs::File, io, ops::Range, path::PathBuf, sync::Arc};

use protocol::{
    LeaderEpoch, Offset,
    batch::{BatchHeader, EndMarker},
};

pub(crate) use self::search::{is_one_batch, read_span};
use crate::error::CorruptionKind;
use crate::format::{MAX_RELATIVE, epochs::EpochCache};
use crate::fs::read;
use crate::scan::{BatchScanner, ScanError};

/// The number of ranges in a segment from which further damage extends the last one.
const RANGES_MAX: usize = 1024;
/// An offset above all others.
pub(crate) const UNBOUNDED: Offset = Offset(i64::MAX);

/// What is known about a segment from other sources than its batches.
#[derive(Clone, Debug)]
pub(crate) struct SegmentExpectations {
    pub(crate) base: Offset,
    /// The next segment's base offset or the log end offset, if it is known.
    pub(crate) end: Option<Offset>,
    /// The offset up to which gaps between batches are explained.
    pub(crate) gaps_below: Offset,
    /// The stored damaged ranges. No gap in them is explained.
    pub(crate) damaged: Vec<Range<Offset>>,
    /// The verified leader epochs, or none.
    pub(crate) epochs: EpochCache,
    /// The recovery point during a recovery. A batch ends there, and `epochs` may be incomplete above it.
    pub(crate) synced_below: Offset,
    /// The log's directory, if a failed disk must end the scan.
    pub(crate) dir: Option<Arc<PathBuf>>,
}

impl SegmentExpectations {
    /// Expects only that the batches are valid and in order.
    pub(crate) fn ordered(base: Offset) -> Self {
        Self {
            base,
            end: None,
            gaps_below: UNBOUNDED,
            damaged: Vec::new(),
            epochs: EpochCache::default(),
            synced_below: UNBOUNDED,
            dir: None,
        }
    }

    fn explains_gap(&self, gap: Range<Offset>) -> bool {
        gap.end <= self.gaps_below && !self.damaged.iter().any(|range| overlap(range, &gap))
    }
}

/// Whether two ranges share an offset.
pub(crate) fn overlap(a: &Range<Offset>, b: &Range<Offset>) -> bool {
    a.start.max(b.start) < a.end.min(b.end)
}

/// Checks a batch's leader epoch against the cache. The cache has no epochs below the log start offset.
pub(crate) fn check_epoch(epochs: &EpochCache, header: &BatchHeader) -> Result<(), CorruptionKind> {
    let found = header.leader_epoch;
    match epochs.epoch_at(header.last_offset()) {
        Some(expected) if expected != found => Err(CorruptionKind::WrongEpoch { expected, found }),
        _ => Ok(()),
    }
}

/// The part of a segment between two intact batches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SegmentDamage {
    /// The unreadable offsets. They end at [`UNBOUNDED`] if no batch follows and the segment's end is unknown.
    pub(crate) offsets: Range<Offset>,
    /// The invalid bytes. There are none if the batches are missing.
    pub(crate) bytes: Range<u64>,
    pub(crate) cause: CorruptionKind,
}

/// The next thing that a [`VerifyingScanner`] found.
#[derive(Debug)]
pub(crate) enum ScanItem {
    /// An intact batch and its position.
    Batch(BatchHeader, u64),
    Damage(SegmentDamage),
}

/// A cursor over a segment that continues after damage.
#[derive(Debug)]
pub(crate) struct VerifyingScanner<'a> {
    file: &'a File,
    size: u64,
    scanner: BatchScanner<'a>,
    expected: SegmentExpectations,
    next: Offset,
    latest_epoch: Option<LeaderEpoch>,
    budget: search::ChecksumBudget,
}

impl<'a> VerifyingScanner<'a> {
    /// Creates a scanner for the first `size` bytes of `file`.
    pub(crate) fn new(file: &'a File, size: u64, expected: SegmentExpectations) -> Self {
        Self {
            file,
            size,
            scanner: BatchScanner::new(file, 0, size),
            next: expected.base,
            expected,
            latest_epoch: None,
            budget: search::ChecksumBudget::new(size),
        }
    }

    /// Sets the read size.
    pub(crate) fn reading(mut self, bytes: u64) -> Self {
        self.scanner = self.scanner.reading(bytes);
        self
    }

    /// Sets the leader epoch of the batch before the segment.
    pub(crate) fn after_epoch(mut self, epoch: Option<LeaderEpoch>) -> Self {
        self.latest_epoch = epoch;
        self
    }

    /// Continues at `position`, where a batch that ends before `next` ends.
    pub(crate) fn seek(&mut self, next: Offset, position: u64) {
        self.scanner.seek(position);
        self.next = next;
    }

    /// Continues at an offset index entry, if it matches the batch that it points to.
    pub(crate) fn seek_indexed(&mut self, (last, position): (Offset, u64)) -> io::Result<()> {
        if let Some(header) = self.scanner.header_at(position)?
            && header.last_offset() == last
        {
            self.seek(header.base_offset, position);
        }
        Ok(())
    }

    pub(crate) fn position(&self) -> u64 {
        self.scanner.position()
    }

    /// The offset after the last item.
    pub(crate) fn next_offset(&self) -> Offset {
        self.next
    }

    /// The bytes of the batch that was returned last.
    pub(crate) fn batch(&self) -> &[u8] {
        self.scanner.last_batch()
    }

    /// The transaction marker in the batch that was returned last, if it has one.
    pub(crate) fn marker(&self, header: &BatchHeader) -> Option<EndMarker> {
        header
            .producer_id
            .and_then(|_| EndMarker::of(header, self.batch()))
    }

    pub(crate) fn next_item(&mut self) -> io::Result<Option<ScanItem>> {
        self.next_item_unless(|_| false)
    }

    /// Like [`Self::next_item`], but reads only the header of a batch for which `is_unwanted` is true.
    pub(crate) fn next_item_unless(
        &mut self,
        is_unwanted: impl Fn(&BatchHeader) -> bool,
    ) -> io::Result<Option<ScanItem>> {
        if self.next >= self.expected.end.unwrap_or(UNBOUNDED) {
            return Ok(None);
        }
        let position = self.position();
        let header = match self.scanner.next_verified_unless(is_unwanted) {
            Ok(Some((header, _))) => header,
            Ok(None) => return Ok(self.expected.end.map(|end| self.missing(end, position))),
            Err(ScanError::Damage(error)) => return self.invalid(position, position + 1, error),
            Err(ScanError::Io(error)) => return Err(error),
        };
        let after = self.position();
        if let Err(cause) = self.check(&header) {
            return self.invalid(position, after, cause);
        }
        let (expected, found) = (self.next, header.base_offset);
        if found > expected {
            let cause = CorruptionKind::WrongOffset { expected, found };
            let following = self.following(&header, after)?.map(|next| next.base_offset);
            if let Some(following) = following.filter(|&next| expected < next && next < header.next_offset())
            {
                // Either base offset may be the wrong one, unless this batch fits exactly before the next. Where gaps
                // are allowed, it may fit by chance. A next batch that has moved down then has a gap after it.
                let fits = following.0 - expected.0 == header.next_offset().0 - found.0
                    && (!self.expected.explains_gap(expected..found) || self.has_no_gap_after(after)?);
                return self.invalid(position, after + u64::from(!fits), cause);
            }
            let synced = self.expected.synced_below;
            if expected < synced && synced < header.next_offset() && following.is_none() {
                return self.invalid(position, after, cause);
            }
            if !self.expected.explains_gap(expected..found) {
                let is_confirmed = following.is_some() || self.expected.end.is_some() || found < synced;
                return if is_confirmed {
                    Ok(Some(self.missing(found, position)))
                } else {
                    self.invalid(position, after, cause)
                };
            }
        }
        if let Some(expected) = self.contradicting_epoch(&header, after)? {
            let found = header.leader_epoch;
            return self.invalid(position, after, CorruptionKind::WrongEpoch { expected, found });
        }
        self.next = header.next_offset();
        self.latest_epoch = Some(header.leader_epoch);
        Ok(Some(ScanItem::Batch(header, position)))
    }

    /// Scans the whole segment and returns its damage in order.
    pub(crate) fn all_damage(
        &mut self,
        mut layout: compacted::CompactedLayoutChecker,
    ) -> io::Result<Vec<SegmentDamage>> {
        let mut found: Vec<SegmentDamage> = Vec::new();
        while let Some(item) = self.next_item()? {
            let is_full = found.len() == RANGES_MAX;
            match (item, found.last_mut()) {
                (ScanItem::Batch(header, position), _) => layout.add(&header, position),
                (ScanItem::Damage(damage), Some(last))
                    if is_full || last.offsets.end == damage.offsets.start =>
                {
                    (last.offsets.end, last.bytes.end) = (damage.offsets.end, damage.bytes.end);
                }
                (ScanItem::Damage(damage), _) => found.push(damage),
            }
        }
        let misplaced = layout.damage((self.expected.base, self.next), self.size);
        found.retain(|damage| {
            !misplaced
                .iter()
                .any(|other| overlap(&other.offsets, &damage.offsets))
        });
        found.extend(misplaced);
        found.sort_by_key(|damage| damage.offsets.start);
        Ok(found)
    }

    /// Checks that the batch may come next, apart from a gap before it.
    fn check(&self, header: &BatchHeader) -> Result<(), CorruptionKind> {
        let (base, offset) = (self.expected.base, header.last_offset());
        if header.base_offset < self.next {
            let (expected, found) = (self.next, header.base_offset);
            return Err(CorruptionKind::OffsetWentBack { expected, found });
        }
        if let Some(end) = self.expected.end.filter(|&end| offset >= end) {
            return Err(CorruptionKind::BeyondEnd { end, offset });
        }
        if offset
            .distance_from(base)
            .is_none_or(|distance| distance > MAX_RELATIVE)
        {
            return Err(CorruptionKind::TooFar { base, offset });
        }
        if offset < self.expected.synced_below && self.expected.epochs.epoch_at(offset).is_some() {
            return check_epoch(&self.expected.epochs, header);
        }
        let found = header.leader_epoch;
        match self.latest_epoch {
            Some(latest) if found < latest => Err(CorruptionKind::EpochWentBack { latest, found }),
            _ => Ok(()),
        }
    }

    /// The header at `after`, where this batch ends, unless it is known to be damaged.
    fn following(&self, header: &BatchHeader, after: u64) -> io::Result<Option<BatchHeader>> {
        let is_damaged = self
            .expected
            .damaged
            .iter()
            .any(|range| range.start == header.next_offset());
        Ok(self.scanner.header_at(after)?.filter(|_| !is_damaged))
    }

    /// Whether the batch at `position` is known to end where the next batch, or the end of the segment, is.
    fn has_no_gap_after(&self, position: u64) -> io::Result<bool> {
        let Some(header) = self.scanner.header_at(position)? else {
            return Ok(false);
        };
        let next = self.scanner.header_at(position + header.size as u64)?;
        let end = next.map(|next| next.base_offset).or(self.expected.end);
        Ok(header.next_offset() == end.unwrap_or(self.expected.synced_below))
    }

    /// The next batch's epoch, if it shows that this batch's is too high. Every later batch would otherwise look damaged.
    fn contradicting_epoch(&self, header: &BatchHeader, after: u64) -> io::Result<Option<LeaderEpoch>> {
        let epoch = Some(header.leader_epoch);
        if epoch == self.latest_epoch || epoch == self.expected.epochs.epoch_at(header.last_offset()) {
            return Ok(None);
        }
        let following = self.following(header, after)?.map(|next| next.leader_epoch);
        Ok(following.filter(|_| self.latest_epoch <= following && following < epoch))
    }

    fn missing(&mut self, end: Offset, position: u64) -> ScanItem {
        let cause = CorruptionKind::Missing {
            start: self.next,
            end,
        };
        self.pass(end, position..position, cause)
    }

    /// Passes the invalid bytes at `position`, up to the first intact batch at or after `search_from`.
    fn invalid(
        &mut self,
        position: u64,
        search_from: u64,
        cause: CorruptionKind,
    ) -> io::Result<Option<ScanItem>> {
        if let (CorruptionKind::Unreadable, Some(dir)) = (&cause, &self.expected.dir) {
            read::check_disk(dir)?;
        }
        let mut budget = self.budget;
        let is_plausible =
            |header: &BatchHeader| header.base_offset > self.next && self.check(header).is_ok();
        let found = search::next_batch(
            self.file,
            position,
            search_from..self.size,
            is_plausible,
            &mut budget,
        )?;
        self.budget = budget;
        let (end, resume) = found.unwrap_or_else(|| (self.expected.end.unwrap_or(UNBOUNDED), self.size));
        Ok(Some(self.pass(end, position..resume, cause)))
    }

    fn pass(&mut self, end: Offset, bytes: Range<u64>, cause: CorruptionKind) -> ScanItem {
        let offsets = self.next..end;
        self.seek(end, bytes.end);
        ScanItem::Damage(SegmentDamage {
            offsets,
            bytes,
            cause,
        })
    }
}
