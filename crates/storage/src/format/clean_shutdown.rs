//! Three small checksummed files, specific to Ottla, that record how a log directory was last used.
//!
//! - `clean-shutdown` is written last by a process that closed every log, and removed first by the next. It contains
//!   that run's broker epoch (KIP-966). Its temporary file exists from the start of a shutdown until the next
//!   registration, so a directory without either is not the one that a broker has shut down.
//! - `last-broker-epoch` is written at registration and kept. A directory with an older epoch than the controller's is
//!   an old copy. The file also contains its own creation time, which a copy of it does not have.
//! - `last-boot` contains the kernel's boot id, and is written once the controller knows of any earlier data loss.
//!   After an unclean shutdown, the same id means that the page cache survived and there is no loss to report.

use std::{fs, io, path::Path, time::UNIX_EPOCH};

use protocol::BrokerEpoch;

use crate::format::properties;
use crate::format::properties::store_checked;
use crate::fs::durable_file::{remove_durably, sync_dir, temp_path};
use crate::fs::read::read_verifiable;

pub(crate) const MARKER: &str = "clean-shutdown";
pub(super) const LAST_BOOT: &str = "last-boot";
const LAST_EPOCH: &str = "last-broker-epoch";
/// A key in `last-broker-epoch` that earlier versions ignore, and drop when they register.
const CHECKED_COPIES: &str = "checked.copies";
/// Another such key.
const CREATED: &str = "created.ns";

/// The contents of the clean-shutdown marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CleanShutdown {
    /// The epoch under which the broker was registered, if it was.
    pub broker_epoch: Option<BrokerEpoch>,
}

/// The kernel's boot id. It is empty if unavailable, and every startup is then safely treated as a reboot.
pub fn boot_id() -> String {
    crate::os::raw_boot_id().map_or_default(|id| id.trim().to_owned())
}

/// Whether the boot ids `a` and `b` are known and equal, which means that the machine has not rebooted in between.
pub fn same_boot(a: &str, b: &str) -> bool {
    !a.is_empty() && a == b
}

/// Marks `dir` as cleanly closed.
pub fn write_marker(dir: &Path, marker: &CleanShutdown) -> io::Result<()> {
    let epoch = marker.broker_epoch.map_or(-1, BrokerEpoch::get);
    store_checked(&dir.join(MARKER), &[("broker.epoch", epoch.to_string())])
}

/// Records that the last registered process has begun to shut down.
pub fn note_shutdown(dir: &Path) -> io::Result<()> {
    fs::File::create(temp_path(&dir.join(MARKER)))?;
    sync_dir(dir)
}

/// Whether [`note_shutdown`] applies to the last registration.
pub fn has_begun_shutdown(dir: &Path) -> bool {
    temp_path(&dir.join(MARKER)).exists()
}

/// Undoes [`note_shutdown`] at a new registration.
pub fn forget_shutdown(dir: &Path) -> io::Result<()> {
    remove_durably(&temp_path(&dir.join(MARKER)))
}

/// Reads the clean-shutdown marker of `dir` and removes it durably, before anything is written to the directory. A
/// marker that is damaged or has an unknown version counts as an unclean shutdown.
pub fn take_marker(dir: &Path) -> io::Result<Option<CleanShutdown>> {
    let path = dir.join(MARKER);
    let marker = read_verifiable(&path)?.and_then(|bytes| {
        let epoch: i64 = load(&bytes, "broker.epoch")?.parse().ok()?;
        Some(CleanShutdown {
            broker_epoch: (epoch >= 0).then_some(BrokerEpoch(epoch)),
        })
    });
    remove_durably(&path)?;
    Ok(marker)
}

/// Removes the file that records the kernel's boot id from `dir`, so that the next startup assumes a reboot.
pub fn forget_last_boot(dir: &Path) -> io::Result<()> {
    remove_durably(&dir.join(LAST_BOOT))
}

/// Records the kernel's `boot_id` in `dir`, so that the next startup can tell whether the machine has rebooted and lost
/// its page cache.
pub fn write_last_boot(dir: &Path, boot_id: &str) -> io::Result<()> {
    store_checked(&dir.join(LAST_BOOT), &[("boot.id", boot_id.to_owned())])
}

/// The boot id recorded in `dir`, or `None` if it is missing or unreadable.
pub fn read_last_boot(dir: &Path) -> io::Result<Option<String>> {
    Ok(read_verifiable(&dir.join(LAST_BOOT))?.and_then(|bytes| load(&bytes, "boot.id")))
}

/// Records the broker epoch in `dir`.
pub fn write_last_epoch(dir: &Path, epoch: BrokerEpoch) -> io::Result<()> {
    let path = dir.join(LAST_EPOCH);
    let pairs = [
        ("broker.epoch", epoch.to_string()),
        (CHECKED_COPIES, true.to_string()),
    ];
    // The temporary file keeps its creation time when it is written and renamed.
    let temp = temp_path(&path);
    let created = fs::File::create(&temp).ok().and_then(|_| creation_time(&temp));
    let mut with_time = pairs.to_vec();
    with_time.extend(created.map(|time| (CREATED, time)));
    match store_checked(&path, &with_time) {
        Err(error) if error.kind() == io::ErrorKind::StorageFull && path.exists() => {
            // Most file systems need no space to overwrite the file's only sector.
            let text = properties::render_checked(&pairs);
            let mut file = fs::OpenOptions::new().write(true).open(&path)?;
            io::Write::write_all(&mut file, &text)?;
            file.set_len(text.len() as u64)?;
            file.sync_all()
        }
        stored => stored,
    }
}

/// Whether the files in `dir` were copied since the last registration. A snapshot of the whole file system is not
/// recognised, and neither is a copy on a file system without creation times. A damaged file may hide a copy, so it counts as one.
pub(crate) fn is_copy(dir: &Path) -> io::Result<bool> {
    if has_last_epoch_file(dir) && read_last_epoch(dir)?.is_none() {
        return Ok(true);
    }
    let path = dir.join(LAST_EPOCH);
    let stored = read_verifiable(&path)?.and_then(|bytes| load(&bytes, CREATED));
    Ok(stored
        .zip(creation_time(&path))
        .is_some_and(|(stored, found)| stored != found))
}

/// Whether `dir` has a `last-broker-epoch` file, even a damaged one.
pub fn has_last_epoch_file(dir: &Path) -> bool {
    dir.join(LAST_EPOCH).exists()
}

fn creation_time(path: &Path) -> Option<String> {
    let created = fs::metadata(path).and_then(|file| file.created()).ok()?;
    Some(created.duration_since(UNIX_EPOCH).ok()?.as_nanos().to_string())
}

/// Whether the version that last registered with `dir` keeps checksummed copies of the checkpoint files.
pub(crate) fn keeps_checked_copies(dir: &Path) -> io::Result<bool> {
    Ok(read_verifiable(&dir.join(LAST_EPOCH))?.is_some_and(|bytes| load(&bytes, CHECKED_COPIES).is_some()))
}

/// The broker epoch recorded in `dir`, or `None` if it is missing or unreadable.
pub fn read_last_epoch(dir: &Path) -> io::Result<Option<BrokerEpoch>> {
    let epoch = read_verifiable(&dir.join(LAST_EPOCH))?
        .and_then(|bytes| load(&bytes, "broker.epoch")?.parse().ok())
        .filter(|&epoch: &i64| epoch >= 0);
    Ok(epoch.map(BrokerEpoch))
}

fn load(bytes: &[u8], key: &str) -> Option<String> {
    properties::parse_checked(bytes)?
        .get(key)
        .map(|&value| value.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marker(epoch: i64) -> CleanShutdown {
        CleanShutdown {
            broker_epoch: Some(BrokerEpoch(epoch)),
        }
    }

    #[test]
    fn the_marker_is_consumed_when_read() {
        let dir = tempfile::tempdir().expect("temp dir");
        let dir = dir.path();
        assert_eq!(take_marker(dir).expect("take"), None);
        write_marker(dir, &marker(42)).expect("write");
        assert_eq!(take_marker(dir).expect("take"), Some(marker(42)));
        assert_eq!(take_marker(dir).expect("take"), None);
        let bare = CleanShutdown { broker_epoch: None };
        write_marker(dir, &bare).expect("write");
        assert_eq!(take_marker(dir).expect("take"), Some(bare));
    }

    #[test]
    fn a_damaged_marker_is_ignored_and_removed() {
        let dir = tempfile::tempdir().expect("temp dir");
        let dir = dir.path();
        let path = dir.join(MARKER);
        write_marker(dir, &marker(42)).expect("write");
        let whole = fs::read(&path).expect("read");
        for at in 0..whole.len() {
            let mut damaged = whole.clone();
            damaged[at] ^= 1;
            fs::write(&path, &damaged).expect("write");
            assert_eq!(take_marker(dir).expect("take"), None, "byte {at}");
            fs::write(&path, &whole[..at]).expect("write");
            assert_eq!(take_marker(dir).expect("take"), None, "cut at {at}");
            assert!(!path.exists());
        }
    }

    #[test]
    fn the_last_epoch_is_remembered() {
        let dir = tempfile::tempdir().expect("temp dir");
        assert_eq!(read_last_epoch(dir.path()).expect("read"), None);
        write_last_epoch(dir.path(), BrokerEpoch(4)).expect("write");
        write_last_epoch(dir.path(), BrokerEpoch(9)).expect("write");
        assert_eq!(read_last_epoch(dir.path()).expect("read"), Some(BrokerEpoch(9)));
        fs::write(dir.path().join(LAST_EPOCH), "version=1\nbroker.epoch=10\n").expect("write");
        assert!(is_copy(dir.path()).expect("read"));
        assert_eq!(read_last_epoch(dir.path()).expect("read"), None);
    }

    #[test]
    fn the_boot_id_is_stored_and_an_unknown_one_never_matches() {
        let dir = tempfile::tempdir().expect("temp dir");
        assert_eq!(read_last_boot(dir.path()).expect("read"), None);
        write_last_boot(dir.path(), "b1").expect("write");
        write_last_boot(dir.path(), "b2").expect("write");
        assert_eq!(read_last_boot(dir.path()).expect("read").as_deref(), Some("b2"));
        assert!(same_boot("b2", "b2") && !same_boot("b1", "b2") && !same_boot("", ""));
    }
}
