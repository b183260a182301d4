//! Verifies the files of a log that is not open, for tools. Nothing is written.

use std::path::Path;

use protocol::Offset;

use super::{
    SegmentDamage, SegmentExpectations, UNBOUNDED, VerifyingScanner, compacted::CompactedLayoutChecker,
};
use crate::damaged_ranges::{DamageRegistry, DamagedRange};
use crate::error::{CorruptionKind, StorageError};
use crate::format::{FileKind, log_summary::StoredEpochs};
use crate::fs::disk;

/// The damaged ranges that a broker has stored in the partition directory `dir`, including the skipped ones.
pub fn stored_damaged_ranges(dir: &Path) -> Result<Vec<DamagedRange>, StorageError> {
    let registry = DamageRegistry::default();
    registry.load(dir)?;
    Ok(registry.ranges(Offset::ZERO..UNBOUNDED))
}

/// Reads a cleanly closed log that should have the offsets `start..end`, and returns the first damage.
pub fn verify_closed_log(
    dir: &Path,
    start: Offset,
    end: Offset,
) -> Result<Option<DamagedRange>, StorageError> {
    let range = |start, end, cause: CorruptionKind| DamagedRange {
        start,
        end,
        cause: cause.to_string(),
        skipped: false,
    };
    let bases = FileKind::Log.list(dir)?;
    let first = bases.first().map_or(end, |&first| first);
    if start < first {
        return Ok(Some(range(
            start,
            first,
            CorruptionKind::Missing { start, end: first },
        )));
    }
    // The epochs are exported too, so they must match the batches even if their checksum does not.
    let epochs = StoredEpochs::load(dir)?.epochs.unwrap_or_default();
    let of_log = expectations(dir, first)?;
    for (&base, &end) in bases.iter().zip(bases.iter().skip(1).chain([&end])) {
        let expected = SegmentExpectations {
            base,
            end: Some(end),
            epochs: epochs.clone(),
            ..of_log.clone()
        };
        let (found, _) = verify_segment(&FileKind::Log.path(dir, base), expected)?;
        if let Some(damage) = found.into_iter().find(|damage| damage.offsets.end > start) {
            return Ok(Some(range(
                damage.offsets.start,
                damage.offsets.end,
                damage.cause,
            )));
        }
    }
    Ok(None)
}

/// What the other files in `dir` say about the segment at `base`, apart from its end.
pub(crate) fn expectations(dir: &Path, base: Offset) -> Result<SegmentExpectations, StorageError> {
    let (stored, registry) = (StoredEpochs::load(dir)?, DamageRegistry::default());
    registry.load(dir)?;
    Ok(SegmentExpectations {
        gaps_below: stored.gaps_below().unwrap_or(UNBOUNDED),
        damaged: registry.unreadable(),
        epochs: stored.verified(),
        ..SegmentExpectations::ordered(base)
    })
}

/// The damage in a segment file, and the offset at which the file ends.
pub(crate) fn verify_segment(
    path: &Path,
    expected: SegmentExpectations,
) -> Result<(Vec<SegmentDamage>, Offset), StorageError> {
    let file = disk::open(path)?;
    let size = file.metadata().map_err(StorageError::io("stat", path))?.len();
    let mut scanner = VerifyingScanner::new(&file, size, expected);
    let found = scanner
        .all_damage(compacted_layout(path))
        .map_err(StorageError::io("read", path))?;
    Ok((found, scanner.next_offset()))
}

/// Loads the `.compacted` file of the segment at `path`. One that cannot be read checks nothing.
pub(crate) fn compacted_layout(path: &Path) -> CompactedLayoutChecker {
    let file = std::fs::read(path.with_extension(crate::format::COMPACTED_EXTENSION));
    CompactedLayoutChecker::new(&file.unwrap_or_default())
}
