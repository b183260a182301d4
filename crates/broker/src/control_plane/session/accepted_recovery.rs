//! The quorum recovery that a broker has accepted and not followed yet, in a file of each log directory.
//!
//! ```text
//! accepted-recovery   version=1
//!                     start.offsets=…   of the recovery, then of those that it replaces, separated by commas
//! ```
//!
//! Accepting a recovery works like a vote in Raft. A broker accepts one recovery, and accepts another only if that one
//! replaces the first. From then on the broker rejects the quorums that the recovery replaces.
//!
//! The file is blank while there is no vote. It is overwritten in place, so that a broker with a full disk can accept too.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use metadata::ClusterImage;
use parking_lot::Mutex;
use protocol::Offset;
use storage::format::meta_properties;

const FILE: &str = "accepted-recovery";
const PREFIX: &str = "version=1\nstart.offsets=";
const FILE_BYTES: usize = 4096;

/// The rebuilt controller quorum (`ottla quorum recover`) that this broker has agreed to follow, if any. The agreement
/// is persisted in a file in every log directory.
#[derive(Debug, Default)]
pub(super) struct AcceptedQuorumRecovery {
    files: Vec<PathBuf>,
    vote: Mutex<Option<AcceptedQuorumRecoveryFileContents>>,
    /// Serializes writes to the files. It is a separate lock, so that readers of the in-memory state never wait for a
    /// disk.
    writing: Mutex<()>,
}

#[derive(Debug)]
struct AcceptedQuorumRecoveryFileContents {
    recovery: Offset,
    replaces: Vec<Offset>,
}

impl AcceptedQuorumRecoveryFileContents {
    fn parse(text: &str) -> Option<Self> {
        let offsets = text.strip_prefix(PREFIX)?.lines().next()?.split(',');
        let mut offsets = offsets.map(|offset| offset.parse().ok().map(Offset));
        Some(Self {
            recovery: offsets.next()??,
            replaces: offsets.collect::<Option<_>>()?,
        })
    }

    fn replaces(&self, image: &ClusterImage) -> bool {
        let latest = image.recoveries.last();
        latest.is_none_or(|latest| self.replaces.contains(&latest.start))
    }
}

impl AcceptedQuorumRecovery {
    /// Loads the accepted quorum recovery from the first log directory whose file is intact. Blocking.
    pub(super) fn read(directories: &[PathBuf]) -> Self {
        let files: Vec<PathBuf> = directories.iter().map(|directory| directory.join(FILE)).collect();
        let vote = files
            .iter()
            .find_map(|file| AcceptedQuorumRecoveryFileContents::parse(&std::fs::read_to_string(file).ok()?));
        Self {
            files,
            vote: Mutex::new(vote),
            writing: Mutex::default(),
        }
    }

    /// The metadata log offset at which the rebuilt controller quorum starts, if this broker has agreed to follow one.
    pub(super) fn get(&self) -> Option<Offset> {
        self.vote.lock().as_ref().map(|vote| vote.recovery)
    }

    /// The paths of the files that record the accepted quorum recovery. Empty if none was accepted.
    pub(super) fn files(&self) -> &[PathBuf] {
        self.get().map_or(&[], |_| &self.files)
    }

    /// Whether the metadata image comes from an old controller quorum, which the rebuilt quorum that this broker agreed
    /// to follow replaces.
    pub(super) fn replaces(&self, image: &ClusterImage) -> bool {
        self.vote.lock().as_ref().is_some_and(|vote| vote.replaces(image))
    }

    /// Durably agrees to follow the rebuilt controller quorum whose metadata log starts at offset `recovery`. If the
    /// broker has already agreed to another one, that one must be listed in `replaces`. Blocking.
    pub(super) fn accept(&self, recovery: Offset, replaces: Vec<Offset>) -> io::Result<bool> {
        let _writing = self.writing.lock();
        match self.get() {
            Some(accepted) if accepted == recovery => return Ok(true),
            Some(accepted) if !replaces.contains(&accepted) => return Ok(false),
            _ => {}
        }
        let offsets: Vec<String> = [recovery]
            .iter()
            .chain(&replaces)
            .map(Offset::to_string)
            .collect();
        let text = format!("{PREFIX}{}\n", offsets.join(","));
        // One directory is enough: a failed disk must not block the recovery.
        let written = self.files.iter().map(|file| overwrite(file, &text));
        written.reduce(Result::or).unwrap_or(Ok(()))?;
        *self.vote.lock() = Some(AcceptedQuorumRecoveryFileContents { recovery, replaces });
        Ok(true)
    }

    /// Creates any missing `accepted-recovery` files in advance, so that a recovery can be accepted even on a full
    /// disk. Blocking.
    pub(super) fn reserve_space(&self) {
        let _writing = self.writing.lock();
        // A file in a directory that was emptied or unmounted would keep the broker from starting.
        let is_missing =
            |file: &&PathBuf| !file.exists() && file.with_file_name(meta_properties::FILE_NAME).exists();
        for file in self.files.iter().filter(is_missing) {
            if let Err(error) = overwrite(file, "") {
                tracing::debug!(file = %file.display(), %error, "failed to preallocate the file in which this broker \
                    would record its acceptance of `ottla quorum recover`; retrying");
            }
        }
    }

    /// Clears the stored agreement to follow a rebuilt controller quorum, once the broker has durably applied a
    /// metadata `image` from that quorum. From then on, the stored metadata makes the broker reject the old quorum.
    /// Blocking.
    pub(super) fn clear_if_followed(&self, image: &ClusterImage) {
        let _writing = self.writing.lock();
        if self.get().is_some() && !self.replaces(image) {
            for file in &self.files {
                if let Err(error) = overwrite(file, "") {
                    tracing::warn!(file = %file.display(), %error, "failed to clear the marker file which records that this \
                     broker has accepted `ottla quorum recover`");
                }
            }
            *self.vote.lock() = None;
        }
    }
}

fn overwrite(path: &Path, text: &str) -> io::Result<()> {
    let padded = format!("{text:\n<FILE_BYTES$}");
    match OpenOptions::new().write(true).open(path) {
        Ok(mut file) => file.write_all(padded.as_bytes()).and_then(|()| file.sync_data()),
        Err(_) => storage::write_atomically(path, padded.as_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use metadata::QuorumRecoveryHistoryEntry;
    use protocol::LeaderEpoch;

    use super::*;

    const FIRST: Offset = Offset(100);
    const SECOND: Offset = Offset(200);

    fn recovered(start: Offset) -> ClusterImage {
        let mut image = ClusterImage::default();
        image.recoveries.push(QuorumRecoveryHistoryEntry {
            base: Offset(1),
            base_epoch: LeaderEpoch(1),
            start,
            time_ms: 0,
        });
        image
    }

    #[test]
    fn competing_and_replaced_quorums_stay_rejected_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let restarted = || AcceptedQuorumRecovery::read(&[dir.path().to_owned()]);
        restarted().reserve_space();
        assert_eq!(dir.path().read_dir().unwrap().count(), 0, "not formatted");
        std::fs::write(dir.path().join(meta_properties::FILE_NAME), "").unwrap();
        restarted().reserve_space();
        let inode = || std::os::unix::fs::MetadataExt::ino(&dir.path().join(FILE).metadata().unwrap());
        let reserved = inode();
        assert!(restarted().accept(FIRST, vec![]).unwrap());
        assert_eq!(inode(), reserved, "a full disk has no room for another file");
        assert!(!restarted().accept(SECOND, vec![]).unwrap());
        assert!(restarted().accept(FIRST, vec![]).unwrap());
        assert!(restarted().accept(SECOND, vec![FIRST]).unwrap());
        assert!(!restarted().accept(FIRST, vec![]).unwrap());

        assert!(
            restarted().replaces(&ClusterImage::default()),
            "the original quorum"
        );
        assert!(restarted().replaces(&recovered(FIRST)));
        restarted().clear_if_followed(&recovered(FIRST));
        assert_eq!(restarted().get(), Some(SECOND));
        restarted().clear_if_followed(&recovered(SECOND));
        assert_eq!(restarted().get(), None);
    }
}
