//! Whether a blank controller may bootstrap a quorum. `ottla format --no-initial-controllers` forbids it with a marker
//! file beside the metadata log. Without the marker, a controller whose voter list names only itself would start a
//! separate cluster with the id of the cluster that it should join.

use std::io;
use std::path::Path;

/// The file's name within the directory of the metadata log.
const FILE_NAME: &str = "joins-quorum";

/// Whether a blank controller may bootstrap a quorum or must join one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BootstrapMode {
    /// It may bootstrap a quorum with all of its voters, if none of them has a log yet.
    MayBootstrap,
    /// It must join an existing quorum.
    Joins,
}

impl BootstrapMode {
    /// Reads the mode from a formatted directory. This blocks on file I/O.
    pub(crate) fn load(dir: &Path) -> io::Result<Self> {
        let joins = dir.join(FILE_NAME).try_exists()?;
        Ok(if joins { Self::Joins } else { Self::MayBootstrap })
    }
}

/// Writes the marker that stops the controller in this formatted directory from bootstrapping a quorum.
pub fn join_only(dir: &Path) -> io::Result<()> {
    storage::write_atomically(&dir.join(FILE_NAME), b"version=1\n")
}
