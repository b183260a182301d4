//! Journals that a startup could not replay completely, and their replay by an operator.
//!
//! The startup removes the logs' tokens, so the journal's marker records which log each token belonged to. No later startup
//! replays the journal, because only the operator knows that its records are wanted.

use std::{collections::BTreeMap, io, os::unix::fs::FileExt, path::Path};

use protocol::{Offset, batch::BatchIterator};

use super::{
    file,
    format::{self, Entry, JournalId, JournalToken, KEPT_SUFFIX},
    location,
    replay::{current_tokens, lacks_groups},
};
use crate::{
    StorageError,
    format::{FileKind, MAX_RELATIVE, log_summary::StoredEpochs, partition_metadata, properties},
    fs::disk,
    manager::{OpenError, acquire_lock},
    verify::{ScanItem, SegmentExpectations, UNBOUNDED, VerifyingScanner},
};

/// The log in `dir` as a marker names it. The topic id tells it from a later topic of the same name.
fn identity(dir: &Path) -> Option<String> {
    let topic_id = partition_metadata::load(dir).ok()??;
    Some(format!("{} {topic_id}", dir.file_name()?.to_str()?))
}

/// The logs of a kept journal's tokens. A missing or damaged marker names none.
pub(crate) fn logs(dir: &Path, journal: JournalId) -> BTreeMap<JournalToken, String> {
    let bytes = std::fs::read(dir.join(journal.kept_file_name())).unwrap_or_default();
    let pairs = properties::parse_checked(&bytes).unwrap_or_default().into_iter();
    let log = |(token, log): (&str, &str)| Some((JournalToken::from_file_name(token)?, log.to_owned()));
    pairs.filter_map(log).collect()
}

/// The tokens that are still in the logs of `log_dir`, and those logs. A directory that cannot be read adds none.
fn logs_with_tokens(log_dir: &Path) -> Result<BTreeMap<JournalToken, String>, StorageError> {
    let entries = std::fs::read_dir(log_dir).map_err(StorageError::io("list", log_dir))?;
    let tokens = entries.flatten().flat_map(|entry| {
        let dir = entry.path();
        let tokens = current_tokens(&dir).unwrap_or_default().into_iter();
        tokens.filter_map(move |token| Some((token, identity(&dir)?)))
    });
    Ok(tokens.collect())
}

/// Durably marks a journal as kept, and adds these tokens and their logs' directories to the marker.
pub(super) fn mark<'a>(
    dir: &Path,
    journal: JournalId,
    tokens: impl Iterator<Item = (JournalToken, &'a Path)>,
) -> Result<(), StorageError> {
    let (path, mut known) = (dir.join(journal.kept_file_name()), logs(dir, journal));
    let before = known.len();
    known.extend(tokens.filter_map(|(token, log)| Some((token, identity(log)?))));
    // A marker that could not be read must not be replaced with an empty list.
    if known.len() == before && path.exists() {
        return disk::sync_dir(dir);
    }
    let names: Vec<_> = known.keys().map(|token| token.file_name()).collect();
    let pairs: Vec<_> = names
        .iter()
        .map(String::as_str)
        .zip(known.into_values())
        .collect();
    match disk::replace_durably(&path, &properties::render_checked(&pairs)) {
        // A startup needs only the name, which takes no space.
        Err(error) if error.is_exhaustion() => {
            if !path.exists() {
                disk::create(&path)?;
            }
            disk::sync_dir(dir)
        }
        stored => stored,
    }
}

/// What [`replay_kept_journals`] has done to a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptJournalReplay {
    /// The log end offset before the replay.
    pub start: Offset,
    /// The log end offset after it.
    pub end: Offset,
    /// The number of journaled batches that the log still lacks. It does not reach them, or has other records there.
    pub unplaced_batches: usize,
    /// Why the journals may have more of the log's records than the replay has found.
    pub problems: Vec<String>,
}

/// What the kept journals have for one log.
#[derive(Default)]
struct Findings {
    /// The batches that the segments lack, in the order of their entries' end offsets.
    entries: BTreeMap<(Offset, JournalToken), Vec<u8>>,
    problems: Vec<String>,
}

impl Findings {
    /// Adds a journal's entries for the log with this directory and identity. `logs` are the identities of the known tokens.
    fn read(
        &mut self,
        log_dir: &Path,
        journal: JournalId,
        logs: &BTreeMap<JournalToken, String>,
        (dir, log): (&Path, &str),
    ) -> Result<(), StorageError> {
        let (mut files, mut has_unknown_token) = (location::list_files(log_dir)?, false);
        files.retain(|file| file.id.journal() == journal);
        for found in &files {
            let bytes = file::read(&found.path)?.bytes;
            for entry in format::groups(found.id, &bytes).flat_map(|group| group.entries) {
                let (end, token) = (entry.header.end, entry.header.token);
                has_unknown_token |= !logs.contains_key(&token);
                if logs.get(&token).is_some_and(|known| known == log) && !is_stored(dir, &entry) {
                    self.entries.insert((end, token), entry.batches.into_owned());
                }
            }
        }
        let problem = if files.is_empty() || file::lacks_listed_file(log_dir, journal, &files)? {
            "lacks files. Put them back and repeat the command, or remove this marker if you have removed them on purpose"
        } else if lacks_groups(log_dir, journal, &files)? {
            "is damaged, so it may have lost records of this partition. Compare the partition with your producers' records"
        } else if has_unknown_token && !logs.values().any(|known| known == log) {
            "has records whose partition is unknown. Read them with `ottla dump-log`"
        } else {
            return Ok(());
        };
        self.problems
            .push(format!("The journal of {} {problem}.", journal.kept_file_name()));
        Ok(())
    }
}

/// Appends the batches that continue the log in the partition directory `dir`, from the journals that a startup has kept
/// for it. It changes no existing byte, so it can be repeated. The next startup verifies and indexes the batches. Fails if a
/// broker uses the directory.
pub fn replay_kept_journals(dir: &Path) -> Result<KeptJournalReplay, StorageError> {
    let dir = &dir.canonicalize().map_err(StorageError::io("find", dir))?;
    let reject = |reason: &str| StorageError::io("replay a journal into", dir)(io::Error::other(reason));
    let segments = FileKind::Log.list(dir)?;
    let (Some(log_dir), Some(log), Some(&base)) = (dir.parent(), identity(dir), segments.last()) else {
        return Err(reject(
            "it is not a partition's directory, such as orders-0 in one of log.dirs",
        ));
    };
    // A broker that started during the replay would write to the same positions.
    let _lock = acquire_lock(log_dir).map_err(|error| match error {
        OpenError::InUse(_) => reject("the broker is running; stop it normally"),
        error => reject(&error.to_string()),
    })?;
    // A directory that was absent during the startup still has its token.
    let (journals, tokens) = (file::list_marked(log_dir, KEPT_SUFFIX)?, current_tokens(dir)?);
    if tokens.iter().any(|token| !journals.contains(&token.journal())) {
        return Err(reject(
            "the broker has crashed; stop the partition's producers, start the broker, and stop it normally",
        ));
    }
    if journals.is_empty() {
        return Err(reject(
            "its log directory has no kept journal; `ottla doctor` names the brokers that have one",
        ));
    }
    let mut found = Findings::default();
    let returned = logs_with_tokens(log_dir)?;
    for journal in journals {
        let mut logs = returned.clone();
        logs.retain(|token, _| token.journal() == journal);
        logs.extend(self::logs(log_dir, journal));
        let own_tokens = tokens.iter().filter(|token| token.journal() == journal);
        logs.extend(own_tokens.map(|&token| (token, log.clone())));
        found.read(log_dir, journal, &logs, (dir, &log))?;
    }
    let Findings {
        entries,
        mut problems,
    } = found;
    let path = FileKind::Log.path(dir, base);
    let segment = disk::open_for_write(&path)?;
    let mut size = segment.metadata().map_err(StorageError::io("stat", &path))?.len();
    let epochs = StoredEpochs::load(dir)?.verified();
    let mut epoch = epochs.epoch_at(Offset(base.0 - 1));
    let mut scanner = VerifyingScanner::new(&segment, size, SegmentExpectations::ordered(base));
    let mut is_damaged = false;
    while let Some(item) = scanner.next_item().map_err(StorageError::io("read", &path))? {
        match item {
            ScanItem::Batch(header, _) => epoch = Some(header.leader_epoch),
            ScanItem::Damage(_) => is_damaged = true,
        }
    }
    if is_damaged {
        problems.push("The last segment is damaged, and a replay overwrites nothing. `ottla dump-log` names the offsets.".to_owned());
    }
    let start = scanner.next_offset();
    if start == UNBOUNDED {
        return Err(reject(
            "its last segment has an invalid end; stop its producers, start the broker, and stop it normally",
        ));
    }
    let (mut end, mut unplaced_batches) = (start, 0);
    for (header, batch) in entries
        .into_values()
        .flat_map(|bytes| BatchIterator::new(bytes.into()).map_while(Result::ok))
    {
        if header.base_offset == end
            && Some(header.leader_epoch) >= epoch
            && size + batch.len() as u64 <= MAX_RELATIVE
        {
            disk::overwrite(&segment, &path, &batch, size)?;
            (size, end, epoch) = (
                size + batch.len() as u64,
                header.next_offset(),
                Some(header.leader_epoch),
            );
        } else {
            // The log has had a batch if it has the same leader epoch there. Retention or compaction has removed it since.
            let was_stored = match epochs.epoch_at(header.base_offset) {
                Some(stored) => stored == header.leader_epoch && header.next_offset() <= start,
                None => header.next_offset() <= segments[0],
            };
            unplaced_batches += usize::from(!was_stored);
        }
    }
    disk::sync_data(&segment, &path)?;
    Ok(KeptJournalReplay {
        start,
        end,
        unplaced_batches,
        problems,
    })
}

/// Whether the entry's segment in `dir` has its bytes.
pub(crate) fn is_stored(dir: &Path, entry: &Entry<'_>) -> bool {
    let mut stored = vec![0; entry.batches.len()];
    let segment = disk::open(&FileKind::Log.path(dir, entry.header.segment));
    segment.is_ok_and(|file| {
        file.read_exact_at(&mut stored, entry.header.position.into())
            .is_ok()
    }) && stored == *entry.batches
}
