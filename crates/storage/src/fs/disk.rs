//! All operations that modify a log's files. They add context to errors, and tests can pause or fail any of them.

#[cfg(test)]
pub(crate) mod power_loss;

use std::{
    fs::{DirBuilder, DirEntry, File, OpenOptions},
    io::{self, IoSlice, Write},
    ops::Range,
    os::unix::fs::FileExt,
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::Path,
};

use super::pending_writes::track;
use super::permissions::{DIRECTORY_MODE, FILE_MODE};
use crate::error::StorageError;
use crate::fs::{durable_file, read};

/// Slices that one `pwritev` takes (Linux' IOV_MAX).
const SLICES_MAX: usize = 1024;
/// The chunk size in bytes for rewriting a file in place after a failed sync.
const REWRITTEN_AT_ONCE: u64 = 1 << 20;

/// Lists a directory sorted by name, so that processing order and crash states are reproducible on every file system.
pub(crate) fn list(dir: &Path) -> Result<Vec<DirEntry>, StorageError> {
    let listed = std::fs::read_dir(dir).and_then(Iterator::collect);
    let mut entries: Vec<DirEntry> = listed.map_err(StorageError::io("list", dir))?;
    entries.sort_unstable_by_key(DirEntry::file_name);
    Ok(entries)
}

/// Creates an empty file for reading and writing; a leftover of the same name is replaced.
pub(crate) fn create(path: &Path) -> Result<File, StorageError> {
    let created = step("create", path).and_then(|()| {
        let mut options = OpenOptions::new();
        options
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .mode(FILE_MODE);
        track(|| options.open(path))
    });
    created.map_err(StorageError::io("create", path))
}

/// Opens a file for reading.
pub(crate) fn open(path: &Path) -> Result<File, StorageError> {
    step("open", path)
        .and_then(|()| File::open(path))
        .map_err(StorageError::io("open", path))
}

/// Opens a file for reading and writing.
pub(crate) fn open_for_write(path: &Path) -> Result<File, StorageError> {
    step("open", path)
        .and_then(|()| track(|| OpenOptions::new().read(true).write(true).open(path)))
        .map_err(StorageError::io("open", path))
}

/// Writes all of the slices at `position`, in as few system calls as possible.
pub(crate) fn write_at(
    file: &File,
    path: &Path,
    mut slices: &mut [IoSlice<'_>],
    mut position: u64,
) -> Result<(), StorageError> {
    let error = StorageError::io("write", path);
    if let Err(refused) = step("write", path) {
        // Half of it may be written by then, as on a disk that fills up.
        if let Some(first) = slices.first() {
            let _ = rustix::io::pwrite(file, &first[..first.len() / 2], position);
        }
        return Err(error(refused));
    }
    while !slices.is_empty() {
        let some = slices.len().min(SLICES_MAX);
        match track(|| rustix::io::pwritev(file, &slices[..some], position)) {
            Ok(0) => return Err(error(io::ErrorKind::WriteZero.into())),
            Ok(written) => {
                position += written as u64;
                IoSlice::advance_slices(&mut slices, written);
            }
            Err(rustix::io::Errno::INTR) => {}
            Err(errno) => return Err(error(errno.into())),
        }
    }
    Ok(())
}

/// Writes bytes that the file may already have, which also repairs a failed write-back as [`write_again`] does.
pub(crate) fn overwrite(file: &File, path: &Path, bytes: &[u8], position: u64) -> Result<(), StorageError> {
    #[cfg(test)]
    faults::note_range(position..position + bytes.len() as u64);
    step("overwrite", path)
        .and_then(|()| track(|| file.write_all_at(bytes, position)))
        .map_err(StorageError::io("write", path))
}

/// Rewrites the bytes in `range` unchanged, so that their pages become dirty and the next sync writes them. Otherwise a
/// sync skips pages whose write-back failed earlier, because Linux marks them clean. A crash during the rewrite is
/// harmless. Unreadable blocks are left as they are, because they are not in the page cache.
pub(crate) fn write_again(file: &File, path: &Path, range: Range<u64>) -> Result<(), StorageError> {
    #[cfg(test)]
    let range = faults::note_range(range);
    step("rewrite", path).map_err(StorageError::io("rewrite", path))?;
    let mut chunk = vec![0; REWRITTEN_AT_ONCE.min(range.end.saturating_sub(range.start)) as usize];
    let mut at = range.start;
    while at < range.end {
        chunk.truncate((range.end - at) as usize);
        let len = read::prefix(file, &mut chunk, at).map_err(StorageError::io("read", path))?;
        file.write_all_at(&chunk[..len], at)
            .map_err(StorageError::io("rewrite", path))?;
        at += len as u64;
        if len < chunk.len() {
            at = read::block_end(at);
        }
    }
    Ok(())
}

/// Truncates the file to `len` bytes and releases any preallocated space after that.
pub(crate) fn set_len(file: &File, path: &Path, len: u64) -> Result<(), StorageError> {
    step("truncate", path)
        .and_then(|()| track(|| file.set_len(len)))
        .map_err(StorageError::io("truncate", path))
}

/// fdatasync.
pub(crate) fn sync_data(file: &File, path: &Path) -> Result<(), StorageError> {
    step("sync", path)
        .and_then(|()| track(|| file.sync_data()))
        .map_err(StorageError::io("sync", path))
}

/// Makes creations, renames and removals in an open directory durable.
pub(crate) fn sync_open_dir(dir: &File, path: &Path) -> Result<(), StorageError> {
    step("sync", path)
        .and_then(|()| track(|| dir.sync_all()))
        .map_err(StorageError::io("sync", path))
}

/// Makes creations, renames and removals in a directory durable.
pub(crate) fn sync_dir(path: &Path) -> Result<(), StorageError> {
    sync_open_dir(&open(path)?, path)
}

/// Syncs the whole file system that contains `dir`, if [`syncfs` is reliable](crate::fs::syncfs) on it.
pub(crate) fn sync_file_system(dir: &File, path: &Path) -> Result<(), StorageError> {
    step("syncfs", path)
        .and_then(|()| crate::os::sync_file_system(dir))
        // Before Linux 5.17, `syncfs` does not report a failed commit of the file system's journal.
        .and_then(|()| dir.sync_all())
        .map_err(StorageError::io("sync the file system of", path))
}

/// Runs fdatasync on a file by path. A missing file is not an error, because retention or truncation may have removed
/// it.
pub(crate) fn sync_if_present(path: &Path) -> Result<(), StorageError> {
    match open(path).and_then(|file| sync_data(&file, path)) {
        Err(error) if error.is_not_found() => Ok(()),
        synced => synced,
    }
}

/// Submits a file's dirty pages to the disk, if it exists. This makes nothing durable, and the next sync reports any error.
pub(crate) fn start_writeback(path: &Path) {
    if let Ok(file) = open(path) {
        track(|| crate::os::start_writeback(&file));
    }
}

/// Removes a file if it exists.
pub(crate) fn remove(path: &Path) -> Result<(), StorageError> {
    let removed = step("remove", path).and_then(|()| track(|| std::fs::remove_file(path)));
    match removed.map_err(StorageError::io("remove", path)) {
        Err(error) if error.is_not_found() => Ok(()),
        removed => removed,
    }
}

/// Renames a file; returns whether it was there.
pub(crate) fn rename(from: &Path, to: &Path) -> Result<bool, StorageError> {
    let renamed = step("rename", from).and_then(|()| track(|| std::fs::rename(from, to)));
    match renamed.map_err(StorageError::io("rename", from)) {
        Err(error) if error.is_not_found() => Ok(false),
        renamed => renamed.map(|()| true),
    }
}

/// Gives a directory another name.
pub(crate) fn rename_dir(from: &Path, to: &Path) -> Result<(), StorageError> {
    step("rename", from)
        .and_then(|()| track(|| std::fs::rename(from, to)))
        .map_err(StorageError::io("rename", from))
}

/// Creates a directory that is not there.
pub(crate) fn create_dir(path: &Path) -> Result<(), StorageError> {
    step("create", path)
        .and_then(|()| track(|| DirBuilder::new().mode(DIRECTORY_MODE).create(path)))
        .map_err(StorageError::io("create", path))
}

/// Replaces a file atomically with respect to a process crash. The result is not yet durable.
pub(crate) fn replace(path: &Path, bytes: &[u8]) -> Result<(), StorageError> {
    let temp = durable_file::temp_path(path);
    let written = step("write", path)
        .and_then(|()| track(|| File::create(&temp)))
        .and_then(|mut file| file.write_all(bytes))
        .and_then(|()| std::fs::rename(&temp, path));
    written.map_err(|error| {
        // Remove the temporary file so that it does not waste space on a full disk. A failure is ignored.
        let _ = std::fs::remove_file(&temp);
        StorageError::io("write", path)(error)
    })
}

/// Applies [`write_again`] to a whole file, if it exists.
pub(crate) fn write_again_if_present(path: &Path) -> Result<(), StorageError> {
    let file = match open_for_write(path) {
        Err(error) if error.is_not_found() => return Ok(()),
        opened => opened?,
    };
    let len = file.metadata().map_err(StorageError::io("stat", path))?.len();
    write_again(&file, path, 0..len)
}

/// Replaces a small file, if it exists, with a copy of itself, so that the next sync writes all of it. Until then a
/// power loss may lose both the original and the copy, so use it only for files that can be rebuilt.
pub(crate) fn copy_again(path: &Path) -> Result<(), StorageError> {
    match read::read_verifiable(path).map_err(StorageError::io("read", path))? {
        Some(bytes) => replace(path, &bytes),
        None => Ok(()),
    }
}

/// Replaces a small file durably.
pub(crate) fn replace_durably(path: &Path, bytes: &[u8]) -> Result<(), StorageError> {
    step("replace", path)
        .and_then(|()| durable_file::write_atomically(path, bytes))
        .map_err(StorageError::io("write", path))
}

#[cfg(not(test))]
#[expect(clippy::unnecessary_wraps, reason = "tests make steps fail")]
fn step(_operation: &'static str, _path: &Path) -> io::Result<()> {
    Ok(())
}

#[cfg(test)]
use faults::step;

/// Fault injection for disk operations in tests.
#[cfg(test)]
pub(crate) mod faults {
    use std::{
        cell::{Cell, RefCell},
        io,
        ops::Range,
        path::Path,
    };

    type Hook = Box<dyn FnMut(&'static str, &Path) -> io::Result<()>>;
    type SyncObserver = Box<dyn Fn(&Path)>;

    thread_local! {
        static HOOK: RefCell<Option<Hook>> = const { RefCell::new(None) };
        static REWRITTEN: RefCell<Range<u64>> = const { RefCell::new(0..0) };
        static FORGETFUL: Cell<bool> = const { Cell::new(false) };
        static SYNC_OBSERVER: RefCell<Option<SyncObserver>> = const { RefCell::new(None) };
    }

    /// Reports a sync by [`durable_file`](crate::fs::durable_file), whose steps do not pass through the hook.
    pub(crate) fn note_sync(path: &Path) {
        SYNC_OBSERVER.with_borrow(|observer| observer.iter().for_each(|observer| observer(path)));
    }

    /// Runs `body`, calling `observer` for each [`note_sync`] on this thread.
    pub(crate) fn observing_syncs<T>(observer: impl Fn(&Path) + 'static, body: impl FnOnce() -> T) -> T {
        SYNC_OBSERVER.set(Some(Box::new(observer)));
        let result = body();
        SYNC_OBSERVER.set(None);
        result
    }

    /// Records the byte range of the next "rewrite" operation, for tests that simulate power loss.
    pub(crate) fn note_range(range: Range<u64>) -> Range<u64> {
        let range = if FORGETFUL.get() { 0..0 } else { range };
        REWRITTEN.set(range.clone());
        range
    }

    /// Runs `body` with the rewriting of unsynced file contents disabled.
    pub(crate) fn without_rewriting<T>(body: impl FnOnce() -> T) -> T {
        FORGETFUL.set(true);
        let result = body();
        FORGETFUL.set(false);
        result
    }

    /// Returns the byte range of the last "rewrite" operation.
    pub(crate) fn rewritten() -> Range<u64> {
        REWRITTEN.with_borrow(Clone::clone)
    }

    pub(crate) fn step(operation: &'static str, path: &Path) -> io::Result<()> {
        HOOK.with_borrow_mut(|hook| hook.as_mut().map_or(Ok(()), |hook| hook(operation, path)))
    }

    /// Runs `body`, calling `hook` before each disk operation on this thread. If the hook returns an error, the
    /// operation fails with it.
    pub(crate) fn with<T>(
        hook: impl FnMut(&'static str, &Path) -> io::Result<()> + 'static,
        body: impl FnOnce() -> T,
    ) -> T {
        HOOK.with_borrow_mut(|slot| *slot = Some(Box::new(hook)));
        let result = body();
        HOOK.with_borrow_mut(|slot| *slot = None);
        result
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::OwnedFd;

    use super::*;

    /// An injected fault would fail before the system call.
    #[test]
    fn a_sync_that_the_kernel_rejects_is_an_error() {
        let (_reader, writer) = io::pipe().expect("a pipe");
        let pipe = File::from(OwnedFd::from(writer));
        assert!(sync_data(&pipe, Path::new("pipe")).is_err());
    }
}
