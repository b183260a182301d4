//! The file `moved-voters`, with the addresses of voters that respond elsewhere than the metadata log says.
//!
//! It has the format of `initial-controllers`. The addresses are only hints, because every call validates the node that
//! responds, so a damaged file is ignored.

use std::path::{Path, PathBuf};

use protocol::BrokerId;

use super::voters::VoterRegistry;
use crate::initial_controllers;

const FILE_NAME: &str = "moved-voters";

/// The file and its contents.
pub(super) struct MovedVotersFile {
    path: PathBuf,
    stored: Vec<(BrokerId, String)>,
}

impl MovedVotersFile {
    /// Reads the file, and gives its addresses to `voters`.
    pub(super) async fn load(log_dir: &Path, voters: &VoterRegistry) -> Self {
        let path = log_dir.join(FILE_NAME);
        let file = path.clone();
        let read =
            tokio::task::spawn_blocking(move || initial_controllers::parse(&std::fs::read(file).ok()?));
        let stored = read.await.ok().flatten().unwrap_or_default();
        for (voter, address) in &stored {
            voters.recall(*voter, address);
        }
        Self { path, stored }
    }

    /// Writes the addresses if they have changed. The next call repeats a failed write.
    pub(super) async fn update(&mut self, voters: &VoterRegistry) {
        let (path, moved) = (self.path.clone(), voters.moved());
        if moved == self.stored {
            return;
        }
        let written =
            tokio::task::spawn_blocking(move || initial_controllers::write(&path, &moved).map(|()| moved));
        match written.await.unwrap_or_else(|error| Err(error.into())) {
            Ok(moved) => self.stored = moved,
            Err(error) => {
                tracing::warn!(%error, "cannot store the new addresses of other controllers; retrying");
            }
        }
    }
}
