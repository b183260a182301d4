//! Whether a controller with an empty metadata log may bootstrap a quorum. `ottla format --no-initial-controllers`
//! forbids it with a marker file beside the metadata log. Without the marker, a controller whose voter list names only
//! itself would start a separate cluster with the id of the cluster that it should join.

use std::io;
use std::path::Path;

/// The name of the marker file, in the metadata log's directory, that makes a controller join an existing quorum
/// instead of bootstrapping one.
const FILE_NAME: &str = "joins-quorum";

/// Whether a controller with an empty metadata log may bootstrap a new quorum or must join an existing one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BootstrapMode {
    /// The controller may bootstrap a quorum together with all of its voters, if none of them has a metadata log yet.
    MayBootstrap,
    /// The controller must join an existing quorum.
    Joins,
}

impl BootstrapMode {
    /// Reads the mode from a formatted directory. This blocks on file I/O.
    pub(crate) fn load(dir: &Path) -> io::Result<Self> {
        let joins = dir.join(FILE_NAME).try_exists()?;
        Ok(if joins { Self::Joins } else { Self::MayBootstrap })
    }
}

/// Whether the controller of this directory would have to start a new cluster: it has no metadata in `metadata_log`, and is not
/// marked to join a quorum. It changes nothing, so the controller may be running.
pub fn needs_bootstrap(dir: &Path, metadata_log: &Path) -> io::Result<bool> {
    if metadata_log.try_exists()? {
        for entry in metadata_log.read_dir()? {
            let entry = entry?;
            let holds_metadata = entry
                .path()
                .extension()
                .is_some_and(|extension| extension == "log" || extension == "checkpoint");
            if holds_metadata && entry.metadata()?.len() > 0 {
                return Ok(false);
            }
        }
    }
    Ok(BootstrapMode::load(dir)? == BootstrapMode::MayBootstrap)
}

/// Writes the marker that stops the controller in this formatted directory from bootstrapping a quorum.
pub fn join_only(dir: &Path) -> io::Result<()> {
    storage::write_atomically(&dir.join(FILE_NAME), b"version=1\n")
}

/// Who formats a controller's empty directory. A node that formats itself cannot tell a new cluster from a lost volume, so
/// it needs more evidence before it bootstraps a quorum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StorageFormattingTrigger {
    /// An operator runs `ottla format`.
    #[default]
    Manual,
    /// The node formats its own empty directory. Before it bootstraps a quorum, every bootstrap server must report that
    /// it has no metadata log, and a sole voter first waits in case an existing quorum contacts it.
    Automatic,
    /// Like `Automatic`, but the controller listens only on loopback, so no quorum on another machine can contact it.
    /// It waits before bootstrapping only if it has bootstrap servers.
    AutomaticOnLoopback,
}

/// The checks that a controller with no vote and no metadata log makes before it bootstraps a quorum, in addition to
/// probing the configured voters.
#[derive(Clone, Debug, Default)]
pub(crate) struct BootstrapChecks {
    /// The addresses to probe, from `controller.quorum.bootstrap.servers`.
    pub(crate) servers: Vec<String>,
    pub(crate) formatting: StorageFormattingTrigger,
    /// Problems in the configuration that forbid bootstrapping.
    pub(crate) blockers: Vec<String>,
}

impl BootstrapChecks {
    /// Whether there is nothing to check, so that a sole voter may bootstrap immediately.
    pub(crate) fn is_empty(&self) -> bool {
        self.servers.is_empty() && self.formatting != StorageFormattingTrigger::Automatic
    }
}
