//! The quorum recovery that a broker has accepted and not followed yet, in a file of each log directory.
//!
//! ```text
//! accepted-recovery   version=1
//!                     start.offsets=…   of the recovery, then of those that it replaces, separated by commas
//! ```
//!
//! It works like a vote in Raft. A broker gives it to one recovery, and to another only if that one knows the first. From then
//! on the broker rejects the quorums that the recovery replaces.

use std::io;
use std::path::PathBuf;

use metadata::ClusterImage;
use parking_lot::Mutex;
use protocol::Offset;

const FILE: &str = "accepted-recovery";
const PREFIX: &str = "version=1\nstart.offsets=";

/// The files of all log directories.
#[derive(Debug, Default)]
pub(super) struct AcceptedRecovery {
    files: Vec<PathBuf>,
    vote: Mutex<Option<Vote>>,
    /// Held during a write, so that readers of `vote` never wait for a disk.
    writing: Mutex<()>,
}

#[derive(Debug)]
struct Vote {
    recovery: Offset,
    replaces: Vec<Offset>,
}

impl Vote {
    fn parse(text: &str) -> Option<Self> {
        let offsets = text.strip_prefix(PREFIX)?.trim_end().split(',');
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

impl AcceptedRecovery {
    /// Reads the first file that is intact. Blocking.
    pub(super) fn read(directories: &[PathBuf]) -> Self {
        let files: Vec<PathBuf> = directories.iter().map(|directory| directory.join(FILE)).collect();
        let vote = files
            .iter()
            .find_map(|file| Vote::parse(&std::fs::read_to_string(file).ok()?));
        Self {
            files,
            vote: Mutex::new(vote),
            writing: Mutex::default(),
        }
    }

    /// The start offset of the accepted recovery.
    pub(super) fn get(&self) -> Option<Offset> {
        self.vote.lock().as_ref().map(|vote| vote.recovery)
    }

    /// The files, if there is an accepted recovery.
    pub(super) fn files(&self) -> &[PathBuf] {
        self.get().map_or(&[], |_| &self.files)
    }

    /// Whether the image comes from a quorum that the accepted recovery replaces.
    pub(super) fn replaces(&self, image: &ClusterImage) -> bool {
        self.vote.lock().as_ref().is_some_and(|vote| vote.replaces(image))
    }

    /// Accepts `recovery` durably, unless one was accepted that it does not replace. Blocking.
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
        let written = self
            .files
            .iter()
            .map(|file| storage::write_atomically(file, text.as_bytes()));
        written.reduce(Result::or).unwrap_or(Ok(()))?;
        *self.vote.lock() = Some(Vote { recovery, replaces });
        Ok(true)
    }

    /// Removes the vote once the broker has durably applied `image` of a recovered quorum, which binds it from then on. Blocking.
    pub(super) fn clear_if_followed(&self, image: &ClusterImage) {
        let _writing = self.writing.lock();
        if self.get().is_some() && !self.replaces(image) {
            for file in &self.files {
                if let Err(error) = storage::remove_durably(file) {
                    tracing::warn!(file = %file.display(), %error, "the file could not be removed");
                }
            }
            *self.vote.lock() = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use metadata::Recovery;
    use protocol::LeaderEpoch;

    use super::*;

    const FIRST: Offset = Offset(100);
    const SECOND: Offset = Offset(200);

    fn recovered(start: Offset) -> ClusterImage {
        let mut image = ClusterImage::default();
        image.recoveries.push(Recovery {
            base: Offset(1),
            base_epoch: LeaderEpoch(1),
            start,
            time_ms: 0,
        });
        image
    }

    #[test]
    fn competing_and_replaced_quorums_are_rejected_after_a_restart_too() {
        let dir = tempfile::tempdir().unwrap();
        let restarted = || AcceptedRecovery::read(&[dir.path().to_owned()]);
        assert!(restarted().accept(FIRST, vec![]).unwrap());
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
