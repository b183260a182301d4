//! Replays a log directory's journal into the segments at startup, before any log is opened.
//!
//! Every entry is written even if its segment seems to have the bytes, because after a failed sync the page cache can
//! hold data that the disk lacks. The journal is removed only after the segments are synced, so a crash during the replay
//! only repeats it.
//!
//! A torn last group was never acknowledged, and is ignored. A missing file, or a missing group before the last one, is
//! damage. It is not known whose entries it held, so every log with a token of that journal is marked as having lost records.
//! Tokens are removed before their journal is, so the same applies to a token whose journal is not in the directory, also if
//! only a `journal-owner` file names it.
//!
//! Tokens can be lost too. If a file is missing, or a token is gone without having been released, the logs that have
//! no token are marked.
//!
//! A journal that could not be replayed completely is kept, and every startup tries it again.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    path::{Path, PathBuf},
};

use protocol::Offset;

use super::format::{self, EntryHeader, JournalFileId, JournalId, JournalToken};
use super::segment_replay::{ReplayRules, replay_segment};
use super::sequence::SequenceFile;
use super::unsynced_marker::{self, TokenStates};
use super::{file, owner};
use crate::error::StorageError;
use crate::fs::{disk, syncfs};
use crate::log::{loss, raise_recovery_point};
use crate::manager::in_parallel;

/// The number of logs that are replayed concurrently. A replay mostly waits for fdatasync.
const THREADS: usize = 16;
/// The number of logs from which one `syncfs` replaces an fdatasync of each.
const SYNCFS_FROM_LOGS: usize = 128;

/// The result of a replay.
#[derive(Debug, Default)]
pub(crate) struct ReplayReport {
    /// The bytes that were written to segments.
    pub(crate) bytes: u64,
    /// The offset below which each replayed log is now synced, by the log's directory.
    pub(crate) synced_below: HashMap<PathBuf, Offset>,
    /// The files of the journals that could not be replayed completely.
    pub(crate) kept: Vec<PathBuf>,
    /// The directories of the logs whose entries did not fit, and which the next startup tries again.
    pub(crate) waiting: BTreeSet<PathBuf>,
}

/// An entry and the place of its batches in the journal.
#[derive(Clone, Copy, Debug)]
pub(super) struct JournalEntryWithPosition {
    pub(super) header: EntryHeader,
    sequence: u64,
    /// An index into the journal's files.
    pub(super) file: u32,
    pub(super) at: u32,
    pub(super) len: u32,
}

/// The entries of a journal that are not known to be synced in their segments.
#[derive(Debug, Default)]
struct JournalContents {
    /// The entries of each log, in the order in which they were written.
    entries: BTreeMap<JournalToken, Vec<JournalEntryWithPosition>>,
    /// The number of groups that are missing before the last one.
    missing_groups: u64,
}

/// A log with a token.
struct Member {
    log: PathBuf,
    token: JournalToken,
    /// Whether the token's own file exists.
    has_file: bool,
    /// Whether the log's `journal-owner` file names the token.
    is_owner: bool,
    /// Whether the log had given up the token, which came back with a copy of older files.
    is_stale: bool,
}

/// What is known about a log directory before the replay.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReplayInputs<'a> {
    /// The directories of all logs that are not deleted, including strays and future logs.
    pub(crate) logs: &'a [PathBuf],
    /// The directories of deleted logs that are not removed yet.
    pub(crate) deleted_logs: &'a [PathBuf],
    /// Whether the last process's unsynced writes to files have survived.
    pub(crate) has_page_cache: bool,
    /// Whether all logs were closed cleanly.
    pub(crate) is_clean: bool,
    /// Whether a partition's directory is missing. It may come back with a token.
    pub(crate) lacks_logs: bool,
}

/// Replays the journals in the log directory `dir`, and removes those that are no longer needed.
pub(crate) fn replay(dir: &Path, inputs: ReplayInputs<'_>) -> Result<ReplayReport, StorageError> {
    let files = file::list(dir)?;
    let mut report = ReplayReport::default();
    if files.is_empty() && inputs.is_clean {
        return Ok(report);
    }
    // A clean shutdown removes every token, except those of logs that were missing when their journal was kept.
    let is_kept = |journal| is_kept(dir, journal);
    let mut journals: BTreeMap<JournalId, Vec<Member>> =
        files.iter().map(|file| (file.journal(), Vec::new())).collect();
    for log in inputs.logs {
        let members = match memberships(log, |journal| inputs.is_clean && !is_kept(journal)) {
            // Nothing can be replayed, and only this log will fail to open.
            Err(_) if files.is_empty() => continue,
            listed => listed?,
        };
        for member in members {
            journals.entry(member.token.journal()).or_default().push(member);
        }
    }
    for journal in file::list_marked(dir, format::UNSYNCED_SUFFIX)? {
        journals.entry(journal).or_default();
    }
    // If copies have brought several journals together, it is unknown which is the newest.
    let is_new = |journal: JournalId| dir.join(journal.list_file_name()).exists() && !is_kept(journal);
    let new: Vec<_> = journals
        .keys()
        .copied()
        .filter(|&journal| is_new(journal))
        .collect();
    for (&journal, members) in &journals {
        let own: Vec<_> = files
            .iter()
            .copied()
            .filter(|file| file.journal() == journal)
            .collect();
        let is_needed = |member: &Member| member.has_file || !member.is_stale && !is_kept(journal);
        if !own.is_empty() || is_unsynced(dir, journal, inputs) || members.iter().any(is_needed) {
            let is_last_run = !inputs.is_clean && new == [journal];
            replay_one(dir, (journal, &own), members, (is_last_run, inputs), &mut report)?;
        }
    }
    Ok(report)
}

/// Durably records that the journal's losses are reported, and that its files are needed if they are put back.
fn keep(dir: &Path, journal: JournalId) -> Result<(), StorageError> {
    disk::create(&dir.join(journal.kept_file_name()))?;
    unsynced_marker::remove(dir, journal)?;
    disk::sync_dir(dir)
}

/// Whether segments may lack the journal's records, and no startup has checked that yet.
fn is_unsynced(dir: &Path, journal: JournalId, inputs: ReplayInputs<'_>) -> bool {
    !inputs.is_clean && !is_kept(dir, journal) && unsynced_marker::exists(dir, journal)
}

/// Whether a token that may have had entries is gone, although its log was neither synced nor deleted.
fn has_lost_token(
    states: &TokenStates,
    contents: &JournalContents,
    members: &[Member],
    deleted_logs: &[PathBuf],
) -> bool {
    let found: BTreeSet<_> = members.iter().map(|member| member.token).collect();
    let is_deleted = |token: JournalToken| {
        let name = token.file_name();
        deleted_logs.iter().any(|log| log.join(&name).exists())
    };
    let with_entries = contents.entries.keys().copied();
    // A missing group may have held entries of any log.
    let with_missing_entries = states.in_use().filter(|_| contents.missing_groups > 0);
    with_entries
        .chain(with_missing_entries)
        .any(|token| !found.contains(&token) && !states.is_released(token) && !is_deleted(token))
}

/// Whether an earlier startup could not replay the journal completely.
fn is_kept(dir: &Path, journal: JournalId) -> bool {
    dir.join(journal.kept_file_name()).exists()
}

/// Removes the `journal-owner` files and markers that outlived their tokens and their journal, so that no later startup
/// reports them as a loss. Call it only after a clean shutdown, or after a run of a version that replays without removing them.
pub(crate) fn remove_leftovers(dir: &Path, logs: impl Iterator<Item = PathBuf>) -> Result<(), StorageError> {
    let journals: BTreeSet<_> = file::list(dir)?.iter().map(|file| file.journal()).collect();
    for journal in file::list_marked(dir, format::UNSYNCED_SUFFIX)? {
        if !journals.contains(&journal) && !is_kept(dir, journal) {
            file::remove_all(dir, journal)?;
        }
    }
    let is_obsolete = |log: &PathBuf| {
        owner::load(log).is_some_and(|owner::JournalOwner { token, .. }| {
            !journals.contains(&token.journal())
                && !is_kept(dir, token.journal())
                && !log.join(token.file_name()).exists()
        })
    };
    let obsolete: Vec<_> = logs.filter(is_obsolete).collect();
    for_all_then_sync(dir, &obsolete, |log, sync| {
        owner::remove(log)?;
        if sync { disk::sync_dir(log) } else { Ok(()) }
    })
    .map(drop)
}

fn memberships(log: &Path, is_closed: impl Fn(JournalId) -> bool) -> Result<Vec<Member>, StorageError> {
    let (files, owner) = (tokens_in(log)?, owner::load(log));
    let tokens: BTreeSet<_> = files
        .iter()
        .copied()
        .chain(owner.map(|owner| owner.token))
        .collect();
    let members = tokens.iter().map(|&token| {
        let (has_file, owner) = (files.contains(&token), owner.filter(|owner| owner.token == token));
        let is_replaced = tokens
            .iter()
            .any(|&other| other.journal() == token.journal() && other > token);
        Member {
            log: log.to_owned(),
            token,
            has_file,
            is_owner: owner.is_some(),
            is_stale: is_replaced
                || owner.is_some_and(|owner| owner.is_other_topic)
                || log.join(token.journal().void_file_name()).exists()
                || has_file && is_closed(token.journal()),
        }
    });
    Ok(members.collect())
}

/// Replays the files of one journal into the logs that have its tokens, and removes the tokens.
fn replay_one(
    dir: &Path,
    (journal, files): (JournalId, &[JournalFileId]),
    members: &[Member],
    (is_last_run, inputs): (bool, ReplayInputs<'_>),
    report: &mut ReplayReport,
) -> Result<(), StorageError> {
    let paths: Vec<_> = files.iter().map(|id| dir.join(id.file_name())).collect();
    let is_unsynced = is_unsynced(dir, journal, inputs);
    let last_synced = SequenceFile::new(dir, journal).read();
    let mut contents = scan(files, &paths, last_synced)?;
    if is_unsynced && inputs.has_page_cache && last_synced.is_none() {
        // Only the sequence file proves that the journal has not lost its end.
        contents.missing_groups = contents.missing_groups.max(1);
    }
    let lacks_files = files.is_empty() || file::lacks_listed_file(dir, journal)?;
    let is_damaged = lacks_files || contents.missing_groups > 0;
    let current = || members.iter().filter(|member| !member.is_stale);
    // An earlier startup has reported the loss of a log that only waits for its journal to be put back.
    let has_vanished = files.is_empty() && !is_kept(dir, journal);
    let is_unreported = |member: &Member| member.has_file || is_last_run || has_vanished || is_unsynced;
    // Whatever removed a file of the journal may have removed tokens too.
    let states = (is_unsynced && inputs.has_page_cache).then(|| TokenStates::read(dir, journal));
    let lacks_tokens = is_unsynced && lacks_files
        || states.is_some_and(|states| has_lost_token(&states, &contents, members, inputs.deleted_logs));
    if lacks_tokens {
        note_loss_without_token(dir, inputs.logs, current().map(|member| &member.log).collect())?;
    }
    if is_damaged && current().any(is_unreported) {
        tracing::error!(
            dir = %dir.display(), lacks_files, missing_groups = contents.missing_groups, logs = members.len(),
            "the journal is damaged or missing; every log that used it is reported as having lost records"
        );
        current()
            .filter(|member| is_unreported(member))
            .try_for_each(|member| loss::note(&member.log))?;
    }
    let work: Vec<_> = current()
        .filter_map(|member| Some((member, &contents.entries.get(&member.token)?[..])))
        .collect();
    // The entries after a damaged group are still replayed. Recovery finds the hole that the group leaves in a segment, and
    // treats it as a damaged range.
    let has_all_files = is_last_run && !lacks_files;
    let max_hole = if has_all_files {
        contents
            .missing_groups
            .saturating_mul(format::MAX_GROUP_BYTES as u64)
    } else {
        0
    };
    let rules = ReplayRules {
        is_last_run,
        max_hole,
    };
    let fitted = write_and_sync(dir, &paths, &work, rules).or_else(|error| {
        // The error may come from an earlier write-back that has not been reported yet.
        tracing::warn!(dir = %dir.display(), %error, "cannot replay the journal; retrying");
        write_and_sync(dir, &paths, &work, rules)
    })?;
    // The logs whose entries may still fit, once a missing segment is put back.
    let mut waiting = BTreeSet::new();
    for (&(member, entries), &fits) in work.iter().zip(&fitted) {
        if !fits && (is_last_run || !member.has_file) {
            waiting.insert((&member.log, member.token));
            report.waiting.insert(member.log.clone());
        }
        if fits {
            report.bytes += entries.iter().map(|entry| u64::from(entry.len)).sum::<u64>();
            if let Some(last) = entries.last().filter(|_| has_all_files) {
                report.synced_below.insert(member.log.clone(), last.header.end);
                if is_damaged {
                    // Recovery truncates at a hole above the recovery point, and no later startup replays these entries.
                    raise_recovery_point(&member.log, last.header.end)?;
                }
            }
        } else if is_unreported(member) {
            loss::note(&member.log)?;
        }
    }
    // In the last run, an entry without a token belongs to a log that was synced or deleted.
    let has_unclaimed = work.len() < contents.entries.len() && (!is_last_run || inputs.lacks_logs);
    let is_kept =
        is_damaged && !members.is_empty() || lacks_tokens || has_unclaimed || fitted.contains(&false);
    if is_kept {
        keep(dir, journal)?;
    } else {
        // After a crash during the next step, the tokens that it has removed must not count as lost.
        unsynced_marker::remove(dir, journal)?;
    }
    for_all_then_sync(dir, members, |member, sync| {
        let needs_owner = lacks_files && !member.is_stale || waiting.contains(&(&member.log, member.token));
        if member.is_owner && !needs_owner {
            owner::remove(&member.log)?;
        } else if needs_owner && !member.is_owner {
            owner::store(&member.log, member.token)?;
        }
        disk::remove(&member.log.join(member.token.file_name()))?;
        if sync { disk::sync_dir(&member.log) } else { Ok(()) }
    })?;
    if !is_kept {
        file::remove_all(dir, journal)?;
        tracing::info!(dir = %dir.display(), bytes = report.bytes, "replayed the journal");
    } else if !paths.is_empty() {
        tracing::warn!(
            files = ?paths,
            "keeping a journal that could not be replayed completely; read it with `ottla dump-log`, and remove the \
             files if no records are missing"
        );
        report.kept.extend(paths);
    }
    Ok(())
}

/// Marks the `logs` that are not among those `with_token` as having lost records.
fn note_loss_without_token(
    dir: &Path,
    logs: &[PathBuf],
    with_token: BTreeSet<&PathBuf>,
) -> Result<(), StorageError> {
    let suspects: Vec<_> = logs.iter().filter(|log| !with_token.contains(log)).collect();
    if !suspects.is_empty() {
        tracing::error!(
            dir = %dir.display(), logs = suspects.len(),
            "files of the journal are missing, and may include tokens; every log without a token is reported as having \
             lost records"
        );
    }
    suspects.into_iter().try_for_each(|log| loss::note(log))
}

/// Applies `change` to every item. Its second argument says whether it must sync its change, or one `syncfs` follows.
fn for_all_then_sync<T: Sync, R: Send>(
    dir: &Path,
    items: &[T],
    change: impl Fn(&T, bool) -> Result<R, StorageError> + Sync,
) -> Result<Vec<R>, StorageError> {
    if items.len() < THREADS {
        return items.iter().map(|item| change(item, true)).collect();
    }
    let directory = disk::open(dir)?;
    let syncs_together = items.len() >= SYNCFS_FROM_LOGS && syncfs::is_dependable(&directory);
    let results = in_parallel(THREADS, items, |item| change(item, !syncs_together))
        .into_iter()
        .collect::<Result<_, _>>()?;
    if syncs_together {
        disk::sync_file_system(&directory, dir)?;
    }
    Ok(results)
}

/// The tokens in a log's directory.
pub(crate) fn tokens_in(log: &Path) -> Result<Vec<JournalToken>, StorageError> {
    let names = disk::list(log)?.into_iter().map(|entry| entry.file_name());
    Ok(names
        .filter_map(|name| JournalToken::from_file_name(name.to_str()?))
        .collect())
}

fn scan(
    ids: &[JournalFileId],
    paths: &[PathBuf],
    last_synced: Option<u64>,
) -> Result<JournalContents, StorageError> {
    let mut contents = JournalContents::default();
    let (mut sequences, mut replay_from) = (Vec::new(), 1);
    let mut last_begun = last_synced.map_or(0, |synced| synced.saturating_add(1));
    for (index, (&id, path)) in ids.iter().zip(paths).enumerate() {
        let bytes = file::read(path)?;
        last_begun = format::last_begun(id, &bytes).unwrap_or(0).max(last_begun);
        for group in format::groups(id, &bytes) {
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
    // A group is begun only after the one before it is synced.
    contents.missing_groups = span.max(last_begun.saturating_sub(replay_from)) - sequences.len() as u64;
    Ok(contents)
}

/// Returns for each log whether all of its entries fit it.
fn write_and_sync(
    dir: &Path,
    paths: &[PathBuf],
    work: &[(&Member, &[JournalEntryWithPosition])],
    rules: ReplayRules,
) -> Result<Vec<bool>, StorageError> {
    let open = |path: &PathBuf| Ok((disk::open(path)?, path.clone()));
    let journal: Vec<_> = paths.iter().map(open).collect::<Result<_, StorageError>>()?;
    for_all_then_sync(dir, work, |&(member, entries), sync| {
        let mut fits = true;
        for entries in entries.chunk_by(|a, b| a.header.segment == b.header.segment) {
            fits &= replay_segment(&journal, &member.log, entries, rules, sync)?;
        }
        Ok(fits)
    })
}
