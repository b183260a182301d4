//! The `quorum-state` file next to the metadata log, which holds Raft's durable state: the vote, the last purged entry,
//! a hint of the last committed entry, and each voter's directory.
//!
//! It has two lines: JSON with a format version, and the CRC-32C of the first line. To replace it atomically, a spare
//! file is written and synced, the two files are exchanged, and the directory is synced. Both files and the directory
//! stay open, so that a process that is out of file descriptors can still vote.
//!
//! Start scripts and advice for Kafka remove this file, so every vote is also written to a backup in the same format. Both
//! are durable before the controller acts on a vote, so either one is enough after a crash.
//!
//! An older release drops the voters' directories when it writes the file. They are then learned again, and any disk
//! replacement in the meantime goes undetected.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::thread;

use protocol::{BrokerId, DirectoryId};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use storage::format::framing::Framing;

use super::start_error::DAMAGE_ADVICE;
use super::types::{LogId, Vote};

/// The file's name, as in KRaft.
const FILE_NAME: &str = "quorum-state";
const BACKUP_NAME: &str = "backup-quorum-state";
/// The newest format version of the quorum state file.
const FORMAT_VERSION: u32 = 2;
/// The format version of a state without `raft_id`, which commit b4c8e7f can read. That release must not read a state
/// with a `raft_id`, because it would vote as a different member.
const WITHOUT_RAFT_ID: u32 = 1;

/// The `metadata.version` from which no release that ignores the backup can be a member. Below it, a rollback may have left the
/// backup with an older vote.
pub(super) const ALWAYS_BACKED_UP: i16 = 10;

/// Why the quorum state could not be read or written.
#[derive(Debug, thiserror::Error)]
pub(crate) enum QuorumStateError {
    /// The file cannot be read or written.
    #[error("{path}: {source}", path = path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The file is damaged. A controller that has lost its vote could vote twice, so it must not start.
    #[error(
        "{path} is damaged: {what}; a controller must not start without its stored vote. {DAMAGE_ADVICE}",
        path = path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// A description of the damage.
        what: String,
    },
    /// Written by a newer version.
    #[error("{path} has format version {found}; this binary reads up to {FORMAT_VERSION}", path = path.display())]
    FormatVersion {
        /// The file.
        path: PathBuf,
        /// The file's version.
        found: u32,
    },
}

/// The contents of the quorum state file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct QuorumState {
    /// This controller's Raft id; `None` means that its `node.id` is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) raft_id: Option<u64>,
    /// The last Raft vote that this controller granted, with its term.
    pub(crate) vote: Option<Vote>,
    /// The last entry that was removed from the front of the log.
    pub(crate) purged: Option<LogId>,
    /// An entry known to be committed, up to which a restart may apply the log. It may lag the real commit index.
    pub(crate) committed: Option<LogId>,
    /// The voters' directory ids, as far as they are known.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) voters: Vec<StoredVoterDirectoryId>,
}

/// A voter and the directory id that is stored for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredVoterDirectoryId {
    pub(crate) node_id: BrokerId,
    pub(crate) directory_id: DirectoryId,
}

#[derive(Serialize, Deserialize)]
struct VersionedQuorumState {
    format_version: u32,
    #[serde(flatten)]
    state: QuorumState,
}

#[derive(Deserialize)]
struct FormatVersionHeader {
    format_version: u32,
}

impl QuorumState {
    /// Reads the state kept in `directory`; a state that was never written is empty. The backup replaces a file that is
    /// missing or has an older vote.
    pub(crate) fn load(directory: &Path) -> Result<Self, QuorumStateError> {
        let state = Self::read(directory.join(FILE_NAME))?;
        match (state, Self::read(directory.join(BACKUP_NAME))) {
            (state, Ok(Some(backup))) if state.as_ref().is_none_or(|state| state.vote < backup.vote) => {
                tracing::info!(directory = %directory.display(), "restoring {FILE_NAME} from {BACKUP_NAME}");
                Ok(backup)
            }
            (Some(state), _) => Ok(state),
            (None, backup) => backup.map(Option::unwrap_or_default),
        }
    }

    /// Like [`Self::load`], but returns the backup and the error if the file is damaged. The caller must then check for
    /// [`ALWAYS_BACKED_UP`].
    pub(super) fn load_or_backup(
        directory: &Path,
    ) -> Result<(Self, Option<QuorumStateError>), QuorumStateError> {
        match Self::load(directory) {
            Err(damage @ QuorumStateError::Damaged { .. }) => match Self::read(directory.join(BACKUP_NAME)) {
                Ok(Some(backup)) => Ok((backup, Some(damage))),
                _ => Err(damage),
            },
            loaded => Ok((loaded?, None)),
        }
    }

    /// The part of the state that the backup holds. The commit hint changes often, and a start does not need it.
    fn without_hint(&self) -> Self {
        Self {
            committed: None,
            ..self.clone()
        }
    }

    fn read(path: PathBuf) -> Result<Option<Self>, QuorumStateError> {
        let bytes = match storage::read_verifiable(&path) {
            Ok(Some(bytes)) => bytes,
            Ok(None) => return Ok(None),
            Err(source) => return Err(QuorumStateError::Io { path, source }),
        };
        let damaged = |what: String| QuorumStateError::Damaged {
            path: path.clone(),
            what,
        };
        let file = format!("{}\n", String::from_utf8_lossy(&bytes).trim_end());
        let json = Framing::OneLine
            .decode_text(file.as_bytes())
            .ok_or_else(|| damaged("the checksum is missing or does not match".to_owned()))?;
        let FormatVersionHeader { format_version } =
            serde_json::from_str(json).map_err(|error| damaged(error.to_string()))?;
        if format_version > FORMAT_VERSION {
            return Err(QuorumStateError::FormatVersion {
                path,
                found: format_version,
            });
        }
        let versioned: VersionedQuorumState =
            serde_json::from_str(json).map_err(|error| damaged(error.to_string()))?;
        Ok(Some(versioned.state))
    }

    fn to_bytes(&self) -> io::Result<Vec<u8>> {
        let versioned = VersionedQuorumState {
            format_version: if self.raft_id.is_some() {
                FORMAT_VERSION
            } else {
                WITHOUT_RAFT_ID
            },
            state: self.clone(),
        };
        Ok(Framing::OneLine.encode(serde_json::to_vec(&versioned)?))
    }
}

/// The writer of the quorum state file and its backup.
#[derive(Debug)]
pub(crate) struct QuorumStateFile {
    directory: File,
    main: StateWriter,
    backup: StateWriter,
    /// What the backup holds. `None` after a failed write.
    backed_up: Option<QuorumState>,
}

impl QuorumStateFile {
    /// A write fails if one of these files is missing.
    pub(crate) const NAMES: &[&str] = &[FILE_NAME, BACKUP_NAME];

    /// Opens the files in `directory`, and makes both hold `state`.
    pub(crate) fn open(directory: &Path, state: &QuorumState) -> Result<Self, QuorumStateError> {
        let backed_up = state.without_hint();
        // An earlier process may have ended between an exchange and its sync.
        let synced = File::open(directory).and_then(|file| file.sync_all().map(|()| file));
        Ok(Self {
            directory: synced.map_err(|source| QuorumStateError::Io {
                path: directory.to_owned(),
                source,
            })?,
            main: StateWriter::open(directory, FILE_NAME, state)?,
            backup: StateWriter::open(directory, BACKUP_NAME, &backed_up)?,
            backed_up: Some(backed_up),
        })
    }

    /// Replaces the state; durable when it returns.
    pub(crate) fn store(&mut self, state: &QuorumState) -> Result<(), QuorumStateError> {
        let needed = state.without_hint();
        let stored = if self.backed_up.take().as_ref() == Some(&needed) {
            self.main.store(state)
        } else {
            self.store_both(state, &needed)
        };
        // Also after an error: an exchange must be durable before the next attempt overwrites the spare file.
        self.directory.sync_all().map_err(|source| QuorumStateError::Io {
            path: self.main.path.clone(),
            source,
        })?;
        stored?;
        self.backed_up = Some(needed);
        Ok(())
    }

    /// Syncs the two files concurrently, because an election waits for them.
    fn store_both(&mut self, state: &QuorumState, backup: &QuorumState) -> Result<(), QuorumStateError> {
        let (main, concurrent) = thread::scope(|scope| {
            let helper = thread::Builder::new().name("ottla-raft-vote".to_owned());
            let helper = helper.spawn_scoped(scope, || self.backup.store(backup));
            let main = self.main.store(state);
            (
                main,
                helper.map(|helper| helper.join().expect("a write returns errors and does not panic")),
            )
        });
        concurrent.unwrap_or_else(|_no_thread| self.backup.store(backup))?;
        main
    }
}

/// The writer of one file. It keeps the files that it needs open between writes.
#[derive(Debug)]
struct StateWriter {
    path: PathBuf,
    spare_path: PathBuf,
    /// The open state file and spare file. It is `None` if the file system cannot exchange two files atomically, in
    /// which case each write opens its own file.
    held: Option<OpenQuorumStateFiles>,
}

#[derive(Debug)]
struct OpenQuorumStateFiles {
    current: File,
    spare: File,
}

impl StateWriter {
    fn open(directory: &Path, name: &str, state: &QuorumState) -> Result<Self, QuorumStateError> {
        // Opening the log removes the spare file, like any other temporary file that a crash left behind.
        let (path, spare_path) = (directory.join(name), directory.join(format!("{name}.tmp")));
        let failed = |source| QuorumStateError::Io {
            path: path.clone(),
            source,
        };
        if QuorumState::read(path.clone()).ok().flatten().as_ref() != Some(state) {
            let bytes = state.to_bytes().map_err(failed)?;
            storage::write_atomically(&path, &bytes).map_err(failed)?;
        }
        let open = |path: &Path| {
            let mut options = OpenOptions::new();
            options.write(true).create(true).truncate(false).open(path)
        };
        let held = OpenQuorumStateFiles {
            current: open(&path).map_err(failed)?,
            spare: open(&spare_path).map_err(failed)?,
        };
        Ok(Self {
            path,
            spare_path,
            held: Some(held),
        })
    }

    /// Replaces the file. The caller syncs the directory.
    fn store(&mut self, state: &QuorumState) -> Result<(), QuorumStateError> {
        let stored = state.to_bytes().and_then(|bytes| self.replace(&bytes));
        stored.map_err(|source| QuorumStateError::Io {
            path: self.path.clone(),
            source,
        })
    }

    fn replace(&mut self, bytes: &[u8]) -> io::Result<()> {
        if let Some(held) = &mut self.held {
            held.spare.set_len(0)?;
            held.spare.write_all_at(bytes, 0)?;
            held.spare.sync_all()?;
            match renameat_with(CWD, &self.spare_path, CWD, &self.path, RenameFlags::EXCHANGE) {
                Ok(()) => {
                    std::mem::swap(&mut held.current, &mut held.spare);
                    return Ok(());
                }
                Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => self.held = None,
                // Only the spare file was removed.
                Err(Errno::NOENT) if self.path.exists() => self.held = None,
                Err(error) => return Err(error.into()),
            }
        }
        storage::write_atomically(&self.path, bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::super::types::log_id;
    use super::*;

    fn some_state() -> QuorumState {
        QuorumState {
            raft_id: Some(u64::MAX - 7),
            vote: Some(Vote::new_committed(3, u64::MAX - 7)),
            purged: Some(log_id(2, 7)),
            committed: None,
            voters: vec![StoredVoterDirectoryId {
                node_id: BrokerId(101),
                directory_id: DirectoryId::ZERO,
            }],
        }
    }

    fn store(directory: &Path, state: &QuorumState) {
        let mut file = QuorumStateFile::open(directory, &QuorumState::default()).expect("opened");
        file.store(state).expect("stored");
    }

    #[test]
    fn state_round_trips_and_a_missing_file_is_empty() {
        let dir = tempfile::tempdir().expect("temp dir");
        assert_eq!(
            QuorumState::load(dir.path()).expect("empty"),
            QuorumState::default()
        );
        store(dir.path(), &some_state());
        assert_eq!(QuorumState::load(dir.path()).expect("loaded"), some_state());
    }

    #[test]
    fn a_write_survives_the_removal_of_the_spare_files() {
        let dir = tempfile::tempdir().expect("temp dir");
        let mut file = QuorumStateFile::open(dir.path(), &QuorumState::default()).expect("opened");
        for name in QuorumStateFile::NAMES {
            std::fs::remove_file(dir.path().join(format!("{name}.tmp"))).expect("removed");
        }
        file.store(&some_state()).expect("stored");
        assert_eq!(QuorumState::load(dir.path()).expect("loaded"), some_state());
    }

    #[test]
    fn each_write_replaces_the_whole_state() {
        let dir = tempfile::tempdir().expect("temp dir");
        let mut file = QuorumStateFile::open(dir.path(), &QuorumState::default()).expect("opened");
        assert_eq!(
            QuorumState::load(dir.path()).expect("loaded"),
            QuorumState::default()
        );
        for state in [some_state(), QuorumState::default(), some_state()] {
            file.store(&state).expect("stored");
            assert_eq!(QuorumState::load(dir.path()).expect("loaded"), state);
        }
        // Simulate a file system that cannot exchange files.
        file.main.held = None;
        file.backup.held = None;
        for state in [QuorumState::default(), some_state()] {
            file.store(&state).expect("stored");
            assert_eq!(QuorumState::load(dir.path()).expect("loaded"), state);
        }
    }

    #[test]
    fn a_state_without_directories_is_read() {
        let dir = tempfile::tempdir().expect("temp dir");
        let json = r#"{"format_version":1,"vote":null,"purged":null,"committed":null}"#;
        let text = Framing::OneLine.encode(json);
        std::fs::write(dir.path().join(FILE_NAME), text).expect("write");
        assert_eq!(
            QuorumState::load(dir.path()).expect("loaded"),
            QuorumState::default()
        );
    }

    #[test]
    fn state_without_a_raft_id_is_readable_by_the_first_release() {
        let text = String::from_utf8(QuorumState::default().to_bytes().expect("bytes")).expect("text");
        assert!(
            text.contains("\"format_version\":1") && !text.contains("raft_id"),
            "{text}"
        );
        let text = String::from_utf8(some_state().to_bytes().expect("bytes")).expect("text");
        assert!(text.contains("\"format_version\":2"), "{text}");
    }

    #[test]
    fn any_flipped_byte_is_detected() {
        let dir = tempfile::tempdir().expect("temp dir");
        store(dir.path(), &some_state());
        let path = dir.path().join(FILE_NAME);
        let good = std::fs::read(&path).expect("read");
        for at in 0..good.len() - 1 {
            let mut bad = good.clone();
            bad[at] ^= 0x01;
            std::fs::write(&path, &bad).expect("write");
            assert!(QuorumState::load(dir.path()).is_err(), "byte {at}");
        }
    }

    #[test]
    fn a_newer_format_version_is_rejected() {
        let dir = tempfile::tempdir().expect("temp dir");
        let json = r#"{"format_version":9}"#;
        let text = Framing::OneLine.encode(json);
        std::fs::write(dir.path().join(FILE_NAME), text).expect("write");
        assert!(matches!(
            QuorumState::load(dir.path()),
            Err(QuorumStateError::FormatVersion { found: 9, .. })
        ));
    }

    #[test]
    fn a_vote_outlasts_a_removed_or_older_file() {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = dir.path().join(FILE_NAME);
        store(dir.path(), &some_state());
        let older = std::fs::read(&path).expect("read");
        let voted = QuorumState {
            vote: Some(Vote::new(4, 102)),
            ..some_state()
        };
        store(dir.path(), &voted);
        std::fs::remove_file(&path).expect("removed");
        assert_eq!(QuorumState::load(dir.path()).expect("loaded"), voted);
        std::fs::write(&path, older).expect("written");
        assert_eq!(QuorumState::load(dir.path()).expect("loaded"), voted);
    }
}
