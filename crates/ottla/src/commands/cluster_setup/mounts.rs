//! Tells a disk that is not mounted from a new, empty one. Both leave a node's directory empty.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::ensure;

/// Whether `path` is on another file system than its parent. That includes a link to another disk.
fn is_mount_point(path: &Path) -> bool {
    let device = |path: &Path| path.metadata().ok().map(|found| found.dev());
    let devices = device(path).zip(path.parent().and_then(device));
    devices.is_some_and(|(own, parent)| own != parent)
}

/// The mount point of the disk that has `dir`, unless that is the root file system.
pub(super) fn mount_point_of(dir: &Path) -> Option<PathBuf> {
    dir.ancestors()
        .find(|path| is_mount_point(path))
        .map(Path::to_path_buf)
}

/// Fails if `dir` is below one of the `earlier` mount points, and nothing is mounted there now.
pub(super) fn check_mounted(dir: &Path, earlier: &BTreeSet<PathBuf>) -> anyhow::Result<()> {
    for mount_point in earlier.iter().filter(|path| dir.starts_with(path)) {
        ensure!(
            is_mount_point(mount_point),
            "{} is empty, and the disk that was at {} is not mounted. Nothing was changed. Mount that disk or its \
             replacement. If the data no longer has a disk of its own, pass --forget-disks",
            dir.display(),
            mount_point.display()
        );
    }
    Ok(())
}
