//! Checks a `.log` file against the files around it, which show what its checksums cannot.

use std::{io::Write, path::Path};

use protocol::Offset;

use super::DumpError;
use crate::error::StorageError;
use crate::format::checkpoint::{RECOVERY_POINTS, read_offsets};
use crate::format::{FileKind, LOG_SUMMARY_FILE, OWN_CHECKPOINT_FILE, clean_shutdown};
use crate::journal::{format::groups, kept, location, replay};
use crate::manager::is_in_use;
use crate::verify::{UNBOUNDED, offline};

/// Prints the wrong offsets and epochs and the missing batches of the segment at `path`, and returns their number.
pub(super) fn check(path: &Path, base: Offset, out: &mut dyn Write) -> Result<u64, DumpError> {
    let path = &std::path::absolute(path).map_err(StorageError::io("resolve", path))?;
    let dir = path.parent().unwrap_or(path);
    let mut expected = offline::expectations(dir, base)?;
    let next = FileKind::Log.list(dir)?.into_iter().find(|&next| next > base);
    // Kafka's compaction leaves gaps between segments, and so does copying a few of them.
    let is_complete = [LOG_SUMMARY_FILE, OWN_CHECKPOINT_FILE]
        .iter()
        .any(|name| dir.join(name).exists())
        || path.with_extension("summary").exists();
    let recovery_point = recovery_point(dir);
    let is_closed = dir.with_file_name(clean_shutdown::MARKER).exists();
    expected.end = next
        .or_else(|| recovery_point.filter(|_| is_closed))
        .filter(|_| is_complete);
    expected.synced_below = recovery_point.unwrap_or(Offset::ZERO);
    let (found, end) = offline::verify_segment(path, expected)?;
    let mut problems: Vec<_> = found
        .iter()
        .map(|damage| {
            format!(
                "Damage at position {}, from offset {}: {}",
                damage.bytes.start, damage.offsets.start, damage.cause
            )
        })
        .collect();
    if let Some(next) = next.filter(|&next| next < end && end < UNBOUNDED) {
        problems.push(format!(
            "The last batch ends at offset {end}, but the next segment begins at {next}"
        ));
    }
    if let Some(log_dir) = dir.parent()
        && next.is_none()
        && !replay::tokens_in(dir)?.is_empty()
        && !is_in_use(log_dir)
    {
        let unavailable = location::unavailable(log_dir)?.into_iter();
        problems.extend(
            unavailable
                .map(|journal| format!("Later records may be only in the journal, but {}", journal.reason)),
        );
    }
    if let Some(end) = journaled_end(dir, base)? {
        if dir.parent().is_some_and(is_in_use) {
            writeln!(
                out,
                "The running broker has not written all records below offset {end} to this file yet. They are in the .journal files"
            )?;
        } else {
            problems.push(format!(
                "Records up to offset {end} are only in the journal. Start the broker to replay it, or dump the .journal files"
            ));
        }
    }
    problems
        .iter()
        .try_for_each(|problem| writeln!(out, "{problem}"))?;
    Ok(problems.len() as u64)
}

fn recovery_point(dir: &Path) -> Option<Offset> {
    let name = dir.file_name()?.to_str()?;
    let mut points = read_offsets(&dir.with_file_name(RECOVERY_POINTS))
        .ok()??
        .into_iter();
    points.find_map(|((topic, partition), point)| (format!("{topic}-{partition}") == name).then_some(point))
}

/// The end offset of the journal's batches for this segment that the segment does not have.
fn journaled_end(dir: &Path, base: Offset) -> Result<Option<Offset>, StorageError> {
    let tokens = replay::tokens_in(dir)?;
    let Some(log_dir) = dir.parent().filter(|_| !tokens.is_empty()) else {
        return Ok(None);
    };
    let mut end = None;
    for file in location::list_files(log_dir)? {
        let bytes = crate::journal::file::read(&file.path)?.bytes;
        let entries = groups(file.id, &bytes).flat_map(|group| group.entries);
        for entry in
            entries.filter(|entry| entry.header.segment == base && tokens.contains(&entry.header.token))
        {
            if !kept::is_stored(dir, &entry) {
                end = end.max(Some(entry.header.end));
            }
        }
    }
    Ok(end)
}
