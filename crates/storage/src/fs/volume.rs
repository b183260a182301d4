//! The volumes of this process's log directories and journals, each with the [model](DiskModel) of what it does.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Instant;

use parking_lot::Mutex;

use super::process_state;
use crate::disk_model::{DiskModel, VolumeLoad, VolumeTotals};

/// The work of one log directory's volumes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DirectoryTotals {
    /// On the log directory's volume.
    pub logs: VolumeTotals,
    /// On the journal's volume, if it has its own.
    pub journal: Option<VolumeTotals>,
    /// How much the writers have waited for them.
    pub writes: crate::WriteLimitStatus,
}

/// How close one log directory's volumes are to their limits.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct DirectoryVolumeLoads {
    /// The log directory's volume.
    pub logs: VolumeLoad,
    /// The journal's volume, if it has its own.
    pub journal: Option<VolumeLoad>,
}

#[derive(Debug)]
pub(crate) struct Volume {
    root: PathBuf,
    /// This lock is taken last, and never held during disk I/O.
    pub(crate) model: Mutex<DiskModel>,
}

impl Volume {
    /// A volume on which no sync is measured.
    pub(crate) fn detached() -> Arc<Self> {
        Self::new(Path::new(""))
    }

    fn new(root: &Path) -> Arc<Self> {
        Arc::new(Self {
            root: root.to_owned(),
            model: Mutex::new(DiskModel::new(Instant::now())),
        })
    }

    /// Counts the syncs of all files below `root` in the result, until it is dropped.
    pub(crate) fn register(root: &Path) -> Arc<Self> {
        let volume = Self::new(root);
        let mut volumes = process_state::current().volumes.lock();
        volumes.retain(|(other, model)| other != root && model.strong_count() > 0);
        volumes.push((root.to_owned(), Arc::downgrade(&volume)));
        volume
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Runs `sync`, which makes `bytes` durable, and records it.
    pub(crate) fn measure_sync<T>(&self, bytes: u64, sync: impl FnOnce() -> T) -> T {
        let running = self.model.lock().begin_sync(bytes, Instant::now());
        let result = sync();
        self.model.lock().end_sync(running, Instant::now());
        result
    }

    pub(crate) fn totals(&self) -> VolumeTotals {
        self.model.lock().totals(Instant::now())
    }

    pub(crate) fn load(&self) -> VolumeLoad {
        self.model.lock().load(Instant::now())
    }
}

/// Runs `sync`, which makes `bytes` durable, and records it for the volume that contains `path`, if there is one.
pub(crate) fn measure_sync<T>(path: &Path, bytes: u64, sync: impl FnOnce() -> T) -> T {
    let volume = {
        let volumes = process_state::current().volumes.lock();
        let mut containing = volumes.iter().filter(|(root, _)| path.starts_with(root));
        containing.find_map(|(_, volume)| Weak::upgrade(volume))
    };
    match volume {
        Some(volume) => volume.measure_sync(bytes, sync),
        None => sync(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_counts_only_for_the_directory_that_contains_its_file() {
        let volumes = ["/counted/1", "/counted/10"].map(|root| Volume::register(Path::new(root)));
        measure_sync(Path::new("/counted/10/orders-0/0.log"), 0, || ());
        measure_sync(Path::new("/elsewhere/0.log"), 0, || ());
        assert_eq!(volumes.map(|volume| volume.totals().syncs), [0, 1]);
    }
}
