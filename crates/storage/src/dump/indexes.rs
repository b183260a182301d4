//! Dumps index files. The entries of `.index` and `.timeindex` are verified against the log; those of `.txnindex` are
//! not.

use std::{collections::BTreeMap, fs, io::Write, path::Path};

use protocol::Offset;

use super::{DumpError, DumpOptions, DumpSummary};
use crate::{
    error::StorageError,
    format::{OffsetIndexEntry, TimeIndexEntry, TransactionIndexEntry},
    scan::{BatchScanner, ScanError},
};

/// The position and max timestamp of each batch in a segment, by last offset.
struct BatchPositions(BTreeMap<i64, (u64, i64)>);

impl BatchPositions {
    /// Reads the batch positions from the segment's `.log` file, up to the first corrupt batch.
    fn beside(index: &Path, base: Offset) -> Result<Self, DumpError> {
        let path = super::log_beside(index, base);
        if !path.try_exists().map_err(StorageError::io("find", &path))? {
            return Err(DumpError::NoLogBeside {
                index: index.to_owned(),
                log: path,
            });
        }
        let (file, size) = super::open(&path)?;
        let mut scanner = BatchScanner::new(&file, 0, size);
        let mut batches = BTreeMap::new();
        loop {
            match scanner.next_header() {
                Ok(Some((header, position))) => {
                    batches.insert(header.last_offset().0, (position, header.max_timestamp));
                }
                Ok(None) | Err(ScanError::Damage(_)) => return Ok(Self(batches)),
                Err(ScanError::Io(error)) => return Err(StorageError::io("read", &path)(error).into()),
            }
        }
    }

    fn has(&self, offset: i64, fits: impl Fn(u64, i64) -> bool) -> bool {
        self.0
            .get(&offset)
            .is_some_and(|&(position, time)| fits(position, time))
    }
}

pub(super) fn dump_offsets(
    path: &Path,
    base: Offset,
    options: &DumpOptions,
    out: &mut dyn Write,
) -> Result<DumpSummary, DumpError> {
    let bytes = read(path)?;
    let batches = BatchPositions::beside(path, base)?;
    let summary = dump(path, &bytes, options, out, OffsetIndexEntry::LEN, |bytes| {
        let entry = OffsetIndexEntry::from_bytes(bytes)?;
        let offset = base.0.saturating_add(i64::from(entry.relative));
        let fits = batches.has(offset, |position, _| position == u64::from(entry.position));
        Some((format!("offset: {offset} position: {}", entry.position), fits))
    })?;
    if bytes.is_empty() {
        // Kafka's tool prints this only for offset indexes.
        writeln!(out, "{} is empty.", path.display())?;
    }
    Ok(summary)
}

pub(super) fn dump_times(
    path: &Path,
    base: Offset,
    options: &DumpOptions,
    out: &mut dyn Write,
) -> Result<DumpSummary, DumpError> {
    let bytes = read(path)?;
    let batches = BatchPositions::beside(path, base)?;
    dump(path, &bytes, options, out, TimeIndexEntry::LEN, |bytes| {
        let entry = TimeIndexEntry::from_bytes(bytes)?;
        let offset = base.0.saturating_add(i64::from(entry.relative));
        let fits = batches.has(offset, |_, timestamp| timestamp == entry.timestamp);
        Some((format!("timestamp: {} offset: {offset}", entry.timestamp), fits))
    })
}

/// Dumps aborted transactions. An entry is valid if its last offset is above its first.
pub(super) fn dump_aborted(
    path: &Path,
    options: &DumpOptions,
    out: &mut dyn Write,
) -> Result<DumpSummary, DumpError> {
    let bytes = read(path)?;
    dump(path, &bytes, options, out, TransactionIndexEntry::LEN, |bytes| {
        let entry = TransactionIndexEntry::from_bytes(bytes)?;
        let TransactionIndexEntry {
            producer_id,
            first_offset,
            last_offset,
            last_stable_offset,
        } = entry;
        let line = format!(
            "version: 0 producerId: {producer_id} firstOffset: {first_offset} lastOffset: {last_offset} \
             lastStableOffset: {last_stable_offset}"
        );
        Some((line, first_offset < last_offset))
    })
}

fn read(path: &Path) -> Result<Vec<u8>, StorageError> {
    fs::read(path).map_err(StorageError::io("read", path))
}

/// Prints entries of `len` bytes. `describe` returns an entry's line and whether the entry is valid.
fn dump(
    path: &Path,
    bytes: &[u8],
    options: &DumpOptions,
    out: &mut dyn Write,
    len: usize,
    describe: impl Fn(&[u8]) -> Option<(String, bool)>,
) -> Result<DumpSummary, DumpError> {
    super::print_title(path, out)?;
    let mut summary = DumpSummary::default();
    for entry in bytes.chunks(len) {
        match describe(entry) {
            Some((line, fits)) => {
                summary.entries += 1;
                summary.invalid += u64::from(!fits);
                if !fits {
                    writeln!(out, "{line} (the log has no batch at this position)")?;
                } else if !options.verify_only {
                    writeln!(out, "{line}")?;
                }
            }
            None => {
                summary.invalid_bytes = entry.len() as u64;
                writeln!(
                    out,
                    "Found {} invalid bytes at the end of {}",
                    entry.len(),
                    path.display()
                )?;
            }
        }
    }
    Ok(summary)
}
