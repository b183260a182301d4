//! Keeps a node's data from the machine's other users. The group keeps its rights, for backup agents and Kubernetes' `fsGroup`.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// The modes of new files and directories that hold records, before the umask applies.
pub(super) const FILE_MODE: u32 = 0o660;
pub(super) const DIRECTORY_MODE: u32 = 0o770;

const OTHERS: u32 = 0o007;
const STICKY: u32 = 0o1000;

/// Takes all rights on one of the node's directories from other users. If the directory has another owner, as a mounted volume
/// often has, its entries are closed instead. A directory that is meant to be shared, such as `/tmp`, is left alone.
pub fn close_to_others(dir: &Path) {
    let is_shared = fs::metadata(dir).is_ok_and(|found| found.permissions().mode() & STICKY != 0);
    if is_shared || close(dir).is_ok() {
        return;
    }
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        // An entry of another owner, such as `lost+found`, has none of the node's data.
        let _ = close(&entry.path());
    }
}

fn close(path: &Path) -> io::Result<()> {
    let mode = fs::metadata(path)?.permissions().mode();
    if mode & OTHERS == 0 {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_others_lose_their_rights_and_a_shared_directory_stays_open() {
        for (before, after) in [(0o755, 0o750), (0o2775, 0o2770), (0o700, 0o700), (0o1777, 0o1777)] {
            let dir = tempfile::tempdir().expect("created");
            fs::set_permissions(&dir, Permissions::from_mode(before)).expect("set");
            close_to_others(dir.path());
            let mode = fs::metadata(&dir).expect("exists").permissions().mode();
            assert_eq!(mode & 0o7777, after, "{before:o}");
        }
    }
}
