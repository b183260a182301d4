//! Caches the last reported voter set in each log directory, so that a restarted broker finds the quorum even if the
//! controllers in its configuration were replaced.
//!
//! ```text
//! quorum-voters   version=1
//!                 101@host:port         one line for each
//! ```
//!
//! The file is only a hint about which nodes to contact. If it is lost or damaged, the quorum reports the voters again.

use std::path::PathBuf;

use parking_lot::Mutex;
use protocol::BrokerId;
use protocol::grpc::v1::QuorumVoter;
use tracing::warn;

const FILE: &str = "quorum-voters";
const VERSION: &str = "version=1";

/// A voter and its address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterAddress {
    /// Its `node.id`.
    pub id: BrokerId,
    /// The `host:port` of the controller's listener.
    pub address: String,
}

impl VoterAddress {
    /// Converts the voters that the controller quorum reported, skipping any without a valid address.
    pub(crate) fn of(reported: &[QuorumVoter]) -> Vec<Self> {
        let reported = reported.iter().map(|voter| Self {
            id: BrokerId(voter.node_id),
            address: voter.address.clone(),
        });
        reported
            .filter(|voter| voter.address.contains(':') && !voter.address.contains(['\n', '@']))
            .collect()
    }
}

/// The last known voters of the controller quorum, cached in a `quorum-voters` file in each log directory.
#[derive(Debug, Default)]
pub struct VoterCache {
    files: Vec<PathBuf>,
    cached: Mutex<Vec<VoterAddress>>,
    /// Serializes file writes.
    writing: Mutex<()>,
}

impl VoterCache {
    /// Loads the voters from the first directory that has a valid file. Blocking.
    pub fn read(directories: &[PathBuf]) -> Self {
        let files: Vec<PathBuf> = directories.iter().map(|directory| directory.join(FILE)).collect();
        let cached = files
            .iter()
            .find_map(|file| match storage::read_if_present(file) {
                Ok(text) => parse(&text?),
                Err(error) => {
                    warn!(file = %file.display(), %error, "failed to read the file that caches the addresses of the quorum's voters");
                    None
                }
            });
        Self {
            files,
            cached: Mutex::new(cached.unwrap_or_default()),
            writing: Mutex::default(),
        }
    }

    /// The voters that the controller quorum reported last.
    pub fn latest(&self) -> Vec<VoterAddress> {
        self.cached.lock().clone()
    }

    /// Replaces the voters in memory. Returns whether they changed and need to be written.
    pub fn replace_voters(&self, voters: Vec<VoterAddress>) -> bool {
        let mut cached = self.cached.lock();
        let are_others = *cached != voters;
        *cached = voters;
        are_others
    }

    /// Writes the last reported voters to every directory. Blocking.
    pub fn write(&self) {
        let _turn = self.writing.lock();
        let voters = self.latest().into_iter();
        let voters = voters.map(|VoterAddress { id, address }| format!("{id}@{address}\n"));
        let text = format!("{VERSION}\n{}", voters.collect::<String>());
        for file in &self.files {
            if let Err(error) = storage::write_atomically(file, text.as_bytes()) {
                warn!(file = %file.display(), %error, "failed to write the file that caches the addresses of the quorum's voters");
            }
        }
    }
}

/// Parses the file. Returns `None` if it is corrupt or has another version.
fn parse(text: &[u8]) -> Option<Vec<VoterAddress>> {
    let mut lines = str::from_utf8(text).ok()?.lines();
    lines.next().filter(|version| *version == VERSION)?;
    let voters = lines.map(|line| {
        let (id, address) = line.split_once('@')?;
        Some(VoterAddress {
            id: BrokerId(id.parse().ok()?),
            address: address.to_owned(),
        })
    });
    voters
        .collect::<Option<Vec<_>>>()
        .filter(|voters| !voters.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_reported_voters_survive_a_restart() {
        let dirs = [(); 2].map(|()| tempfile::tempdir().expect("temp dir"));
        let paths = dirs.each_ref().map(|dir| dir.path().to_owned());
        let notes = VoterCache::read(&paths);
        assert_eq!(notes.latest(), []);
        let reported = |node_id, address: &str| QuorumVoter {
            node_id,
            address: address.to_owned(),
            ..QuorumVoter::default()
        };
        let voters = VoterAddress::of(&[reported(101, "[::1]:1"), reported(102, ""), reported(103, "h:3")]);
        assert_eq!(voters.len(), 2, "one is nowhere to be found");
        assert!(notes.replace_voters(voters.clone()) && !notes.replace_voters(voters.clone()));
        notes.write();
        assert_eq!(VoterCache::read(&paths).latest(), voters);

        std::fs::write(paths[0].join(FILE), "version=2\nwhat").expect("written");
        assert_eq!(
            VoterCache::read(&paths).latest(),
            voters,
            "the other directory knows"
        );
        assert_eq!(VoterCache::read(&paths[..1]).latest(), []);
    }
}
