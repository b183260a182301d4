//! Replays a log directory's journal into the segments at startup, before any log is opened.
//!
//! Every entry is written even if its segment seems to have the bytes, because after a failed sync the page cache can
//! hold data that the disk lacks. The journal is removed only after the segments are synced, so a crash during the replay
//! only repeats it.
//!
//! A torn last group was never acknowledged, and is ignored. A missing file, or a missing group before the last one, is
//! damage. It is not known whose entries it held, so every log with a token of that journal is marked as having lost records.
//! Tokens are removed before their journal is, so the same applies to a token whose journal is not in the directory.

use std::{
    collections::{BTreeMap, HashMap},
    fs::File,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use protocol::Offset;

use super::file;
use super::format::{self, EntryHeader, JournalFileId, JournalId, JournalToken};
use crate::error::StorageError;
use crate::format::FileKind;
use crate::fs::{disk, syncfs};
use crate::log::loss;
use crate::manager::in_parallel;

/// The number of logs that are replayed concurrently. A replay mostly waits for fdatasync.
const THREADS: usize = 16;
/// The number of logs from which one `syncfs` replaces an fdatasync of each.
const SYNCFS_FROM_LOGS: usize = 128;
/// The size from which adjacent entries are no longer merged into one write.
const WRITE_BYTES: usize = 1 << 20;

/// The result of a replay.
#[derive(Debug, Default)]
pub(crate) struct ReplayReport {
    /// The bytes that were written to segments.
    pub(crate) bytes: u64,
    /// The offset below which each replayed log is now synced, by the log's directory.
    pub(crate) synced_below: HashMap<PathBuf, Offset>,
}

/// An entry and the place of its batches in the journal.
#[derive(Clone, Copy, Debug)]
struct JournalEntryWithPosition {
    header: EntryHeader,
    sequence: u64,
    /// An index into the journal's files.
    file: u32,
    at: u32,
    len: u32,
}

/// The entries of a journal that are not known to be synced in their segments.
#[derive(Debug, Default)]
struct JournalContents {
    /// The entries of each log, in the order in which they were written.
    entries: BTreeMap<JournalToken, Vec<JournalEntryWithPosition>>,
    /// The number of groups that are missing before the last one.
    missing_groups: u64,
}

/// Replays and removes the journal in the log directory `dir`, if it has one. `logs` are the directories of all logs
/// that are not deleted, including strays and future logs. `is_clean` says that they were all closed cleanly.
pub(crate) fn replay(
    dir: &Path,
    logs: impl Iterator<Item = PathBuf>,
    is_clean: bool,
) -> Result<ReplayReport, StorageError> {
    let names = disk::list(dir)?.into_iter().map(|entry| entry.file_name());
    let files: Vec<_> = names
        .filter_map(|name| JournalFileId::from_file_name(name.to_str()?))
        .collect();
    let mut report = ReplayReport::default();
    if files.is_empty() && is_clean {
        return Ok(report);
    }
    let mut members: BTreeMap<JournalId, Vec<(JournalToken, PathBuf)>> = BTreeMap::new();
    for log in logs {
        let tokens = match tokens_in(&log) {
            // Nothing can be replayed, and only this log will fail to open.
            Err(_) if files.is_empty() => continue,
            listed => listed?,
        };
        for token in tokens {
            members
                .entry(token.journal())
                .or_default()
                .push((token, log.clone()));
        }
    }
    // There are several journals only if files were copied from elsewhere.
    for (&journal, members) in &members {
        let own: Vec<_> = files
            .iter()
            .copied()
            .filter(|file| file.journal() == journal)
            .collect();
        replay_one(dir, (journal, &own), members, &mut report)?;
        for_all_then_sync(dir, members, |(token, log), sync| {
            disk::remove(&log.join(token.file_name()))?;
            if sync { disk::sync_dir(log) } else { Ok(()) }
        })?;
    }
    if !files.is_empty() || !members.is_empty() {
        file::remove_all(dir)?;
        tracing::info!(dir = %dir.display(), bytes = report.bytes, "replayed the journal");
    }
    Ok(report)
}

/// Replays the files of one journal into the logs that have its tokens.
fn replay_one(
    dir: &Path,
    (journal, files): (JournalId, &[JournalFileId]),
    members: &[(JournalToken, PathBuf)],
    report: &mut ReplayReport,
) -> Result<(), StorageError> {
    let paths: Vec<_> = files.iter().map(|id| dir.join(id.file_name())).collect();
    let contents = scan(files, &paths)?;
    let lacks_files = files.is_empty() || file::lacks_listed_file(dir, journal)?;
    let is_damaged = lacks_files || contents.missing_groups > 0;
    if is_damaged {
        tracing::error!(
            dir = %dir.display(), lacks_files, missing_groups = contents.missing_groups, logs = members.len(),
            "the journal is damaged or missing; every log that used it is reported as having lost records"
        );
        members.iter().try_for_each(|(_, log)| loss::note(log))?;
    }
    let work: Vec<_> = members
        .iter()
        .filter_map(|(token, log)| Some((log.as_path(), &contents.entries.get(token)?[..])))
        .collect();
    write_and_sync(dir, &paths, &work).or_else(|error| {
        // The error may come from an earlier write-back that has not been reported yet.
        tracing::warn!(dir = %dir.display(), %error, "cannot replay the journal; retrying");
        write_and_sync(dir, &paths, &work)
    })?;
    for &(log, entries) in &work {
        report.bytes += entries.iter().map(|entry| u64::from(entry.len)).sum::<u64>();
        if let Some(last) = entries.last().filter(|_| !is_damaged) {
            report.synced_below.insert(log.to_owned(), last.header.end);
        }
    }
    Ok(())
}

/// Applies `change` to every item. Its second argument says whether it must sync its change, or one `syncfs` follows.
fn for_all_then_sync<T: Sync>(
    dir: &Path,
    items: &[T],
    change: impl Fn(&T, bool) -> Result<(), StorageError> + Sync,
) -> Result<(), StorageError> {
    if items.len() < THREADS {
        return items.iter().try_for_each(|item| change(item, true));
    }
    let directory = disk::open(dir)?;
    let syncs_together = items.len() >= SYNCFS_FROM_LOGS && syncfs::is_dependable(&directory);
    in_parallel(THREADS, items, |item| change(item, !syncs_together))
        .into_iter()
        .collect::<Result<(), _>>()?;
    if syncs_together {
        disk::sync_file_system(&directory, dir)?;
    }
    Ok(())
}

/// The tokens in a log's directory.
pub(crate) fn tokens_in(log: &Path) -> Result<Vec<JournalToken>, StorageError> {
    let names = disk::list(log)?.into_iter().map(|entry| entry.file_name());
    Ok(names
        .filter_map(|name| JournalToken::from_file_name(name.to_str()?))
        .collect())
}

fn scan(ids: &[JournalFileId], paths: &[PathBuf]) -> Result<JournalContents, StorageError> {
    let mut contents = JournalContents::default();
    let (mut sequences, mut replay_from) = (Vec::new(), 1);
    for (index, (&id, path)) in ids.iter().zip(paths).enumerate() {
        for group in format::groups(id, &file::read(path)?) {
            replay_from = group.header.replay_from.max(replay_from);
            sequences.push(group.header.sequence);
            for entry in group.entries {
                let of_log = contents.entries.entry(entry.header.token).or_default();
                of_log.push(JournalEntryWithPosition {
                    header: entry.header,
                    sequence: group.header.sequence,
                    file: index as u32,
                    at: entry.batches_at as u32,
                    len: entry.batches.len() as u32,
                });
            }
        }
    }
    contents.entries.retain(|_, entries| {
        entries.retain(|entry| entry.sequence >= replay_from);
        entries.sort_by_key(|entry| entry.sequence);
        !entries.is_empty()
    });
    sequences.retain(|&sequence| sequence >= replay_from);
    sequences.sort_unstable();
    sequences.dedup();
    let span = sequences
        .last()
        .map_or(0, |last| (last - replay_from).saturating_add(1));
    contents.missing_groups = span - sequences.len() as u64;
    Ok(contents)
}

fn write_and_sync(
    dir: &Path,
    paths: &[PathBuf],
    work: &[(&Path, &[JournalEntryWithPosition])],
) -> Result<(), StorageError> {
    let open = |path: &PathBuf| Ok((disk::open(path)?, path.clone()));
    let journal: Vec<_> = paths.iter().map(open).collect::<Result<_, StorageError>>()?;
    for_all_then_sync(dir, work, |&(log, entries), sync| {
        entries
            .chunk_by(|a, b| a.header.segment == b.header.segment)
            .try_for_each(|entries| replay_segment(&journal, log, entries, sync))
    })
}

/// Writes `entries`, which all belong to one segment of `log`.
fn replay_segment(
    journal: &[(File, PathBuf)],
    log: &Path,
    entries: &[JournalEntryWithPosition],
    sync: bool,
) -> Result<(), StorageError> {
    let base = entries[0].header.segment;
    let path = FileKind::Log.path(log, base);
    let segment = match disk::open_for_write(&path) {
        Err(error) if error.is_not_found() => return check_deleted_by_retention(log, base),
        opened => opened?,
    };
    let is_adjacent = |a: &JournalEntryWithPosition, b: &JournalEntryWithPosition| {
        u64::from(a.header.position) + u64::from(a.len) == u64::from(b.header.position)
    };
    let mut bytes = Vec::new();
    for run in entries.chunk_by(is_adjacent) {
        let mut position = u64::from(run[0].header.position);
        if position > segment.metadata().map_err(StorageError::io("stat", &path))?.len() {
            // The bytes before an entry are synced or in an earlier entry, so they have been lost.
            loss::note(log)?;
            break;
        }
        for (index, entry) in run.iter().enumerate() {
            let (file, file_path) = &journal[entry.file as usize];
            let start = bytes.len();
            bytes.resize(start + entry.len as usize, 0);
            file.read_exact_at(&mut bytes[start..], entry.at.into())
                .map_err(StorageError::io("read", file_path))?;
            if bytes.len() >= WRITE_BYTES || index + 1 == run.len() {
                disk::overwrite(&segment, &path, &bytes, position)?;
                position += bytes.len() as u64;
                bytes.clear();
            }
        }
    }
    if sync {
        disk::sync_data(&segment, &path)?;
    }
    Ok(())
}

/// Handles entries whose segment is missing. Retention always leaves a later segment. Without one, records were lost.
fn check_deleted_by_retention(log: &Path, base: Offset) -> Result<(), StorageError> {
    let has_later = disk::list(log)?.iter().any(|entry| {
        let parsed = entry.file_name().to_str().and_then(FileKind::parse);
        parsed.is_some_and(|(other, kind)| kind == FileKind::Log && other > base)
    });
    if has_later { Ok(()) } else { loss::note(log) }
}
