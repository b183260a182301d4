//! Dumps a journal file: one line per group, entry and batch, and optionally one per record.

use std::{collections::HashMap, io::Write, path::Path};

use protocol::batch::{BatchHeader, HEADER_LEN, verify_crc};

use super::batches::{print_header, print_records};
use super::{DumpError, DumpOptions, DumpSummary};
use crate::fs::disk;
use crate::journal::format::{self, Entry, GroupHeader, JournalFileId, JournalToken};
use crate::journal::{file, kept, replay, volume};

/// Prints the groups that the file's own markers and groups do not show to be checkpointed. Other bytes are not reported,
/// because a reused file is full of fragments. A gap between two sequence numbers counts as invalid.
pub(super) fn dump(
    path: &Path,
    id: JournalFileId,
    options: &DumpOptions,
    out: &mut dyn Write,
) -> Result<DumpSummary, DumpError> {
    let crate::FileContents { bytes, is_complete } = file::read(path)?;
    if !is_complete {
        return Err(crate::StorageError::io("read", path)(rustix::io::Errno::IO.into()).into());
    }
    super::print_title(path, out)?;
    let recorded = format::groups(id, &bytes).map(|group| group.header.replay_from);
    let replay_from = recorded.max().unwrap_or(1).max(1);
    writeln!(out, "Checkpointed below sequence: {replay_from}")?;
    let logs = logs_of(path, id);
    let (mut summary, mut previous) = (DumpSummary::default(), None);
    for group in format::groups(id, &bytes).filter(|group| group.header.sequence >= replay_from) {
        let (GroupHeader { sequence, .. }, position) = (group.header, group.position);
        if options.max_bytes.is_some_and(|limit| position as u64 >= limit) {
            break;
        }
        if let Some(previous) = previous.replace(sequence)
            && previous.checked_add(1) != Some(sequence)
        {
            summary.invalid += 1;
            writeln!(
                out,
                "Groups are missing or damaged between sequence {previous} and {sequence}"
            )?;
        }
        writeln!(
            out,
            "group sequence: {sequence} position: {position} entries: {}",
            group.entries.len()
        )?;
        for entry in &group.entries {
            let header = entry.header;
            write!(
                out,
                "entry log: {} token: {} segment: {} position: {} size: {} endOffset: {}",
                logs.get(&header.token).map_or("none", String::as_str),
                header.token,
                header.segment,
                header.position,
                entry.batches.len(),
                header.end
            )?;
            match entry.compressed_len {
                Some(len) => writeln!(out, " compressedSize: {len}")?,
                None => writeln!(out)?,
            }
            print_batches(entry, options, &mut summary, out)?;
        }
    }
    Ok(summary)
}

fn print_batches(
    entry: &Entry<'_>,
    options: &DumpOptions,
    summary: &mut DumpSummary,
    out: &mut dyn Write,
) -> Result<(), DumpError> {
    let mut at = 0;
    while at < entry.batches.len() {
        let rest = &entry.batches[at..];
        let header = match BatchHeader::parse(rest) {
            Ok(header) => header,
            Err(error) => {
                summary.invalid_bytes += rest.len() as u64;
                writeln!(
                    out,
                    "Found {} invalid bytes at the end of the entry: {error}",
                    rest.len()
                )?;
                break;
            }
        };
        let batch = &rest[..header.size];
        let valid = verify_crc(batch).is_ok();
        summary.entries += 1;
        summary.invalid += u64::from(!valid);
        print_header(&header, u64::from(entry.header.position) + at as u64, valid, out)?;
        if valid && (options.deep || options.print_data) {
            print_records(&header, &batch[HEADER_LEN..], options, out)?;
        }
        at += header.size;
    }
    Ok(())
}

/// The names of the partition directories of a journal file, by their tokens. Unreadable ones are left out.
fn logs_of(path: &Path, id: JournalFileId) -> HashMap<JournalToken, String> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let dir = &volume::log_directory_of(parent.unwrap_or_else(|| Path::new(".")));
    let kept = kept::logs(dir, id.journal()).into_iter();
    let mut logs: HashMap<_, _> = kept
        .filter_map(|(token, log)| Some((token, log.split_once(' ')?.0.to_owned())))
        .collect();
    for entry in disk::list(dir).unwrap_or_default() {
        for token in replay::tokens_in(&entry.path()).unwrap_or_default() {
            logs.insert(token, entry.file_name().to_string_lossy().into_owned());
        }
    }
    logs
}
