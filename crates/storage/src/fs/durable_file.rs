//! Atomic, durable replacement of small files.
//!
//! The steps are: write a temporary file, fsync it, rename it and fsync the directory. The file always has either its
//! old or its new contents, and the new contents survive a power loss once [`write_atomically`] has returned.

use std::{
    ffi::OsString,
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

/// Durably replaces the file at `path` with `bytes`. Writes to one path must not run concurrently, because they share
/// the temporary file `<path>.tmp`. A crash may leave that file behind, and the next write replaces it.
pub fn write_atomically(path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace(path, bytes, |temp| File::create(temp))
}

/// Like [`write_atomically`], but the file is only ever readable by its owner.
pub fn write_for_owner(path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace(path, bytes, |temp| {
        // A temporary file left by a crash may have wider permissions.
        remove_durably(temp)?;
        OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(temp)
    })
}

fn replace(path: &Path, bytes: &[u8], create: impl FnOnce(&Path) -> io::Result<File>) -> io::Result<()> {
    let temp = temp_path(path);
    let written = super::pending_writes::track(|| create(&temp))
        .and_then(|file| write_and_sync(file, bytes))
        .and_then(|()| {
            #[cfg(test)]
            super::disk::faults::note_sync(&temp);
            fs::rename(&temp, path)
        });
    if let Err(error) = written {
        // Remove the temporary file so that it does not waste space on a full disk. A failure is ignored.
        let _ = fs::remove_file(&temp);
        return Err(error);
    }
    sync_dir(parent(path))
}

/// Makes the creations, renames and removals in `dir` durable.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    #[cfg(test)]
    super::disk::faults::note_sync(dir);
    super::pending_writes::track(|| File::open(dir)?.sync_all())
}

/// Creates a directory and its missing parents, so that it survives a power loss. Syncing a directory's contents does not
/// make its own name durable.
pub fn create_dir_durably(dir: &Path) -> io::Result<()> {
    let is_missing = |path: &&Path| !path.as_os_str().is_empty() && !path.exists();
    let missing = dir.ancestors().take_while(is_missing).count();
    fs::create_dir_all(dir)?;
    // This is not tracked as a pending write, because a hung object store's folder must not stop the broker.
    let sync_name = |path| File::open(parent(path))?.sync_all();
    if missing == 0 {
        // An interrupted run may have created it. But the parent may be unreadable, or on a read-only file system.
        let _ = sync_name(dir);
    }
    dir.ancestors().take(missing).try_for_each(sync_name)
}

/// Removes the file durably; that it is not there is no error.
pub fn remove_durably(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Ok(()) => sync_dir(parent(path)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Reads the file, `None` when there is none.
pub fn read_if_present(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn write_and_sync(mut file: File, bytes: &[u8]) -> io::Result<()> {
    file.write_all(bytes)?;
    super::pending_writes::track(|| file.sync_all())
}

pub(crate) fn temp_path(path: &Path) -> PathBuf {
    let mut name = OsString::from(path);
    name.push(".tmp");
    PathBuf::from(name)
}

fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_replaced_whole_and_leaves_no_temp_file() {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = dir.path().join("state");
        assert_eq!(read_if_present(&path).expect("absent"), None);
        write_atomically(&path, b"first, and longer").expect("write");
        write_atomically(&path, b"second").expect("write");
        assert_eq!(read_if_present(&path).expect("read"), Some(b"second".to_vec()));
        assert_eq!(fs::read_dir(dir.path()).expect("list").count(), 1);
        remove_durably(&path).expect("remove");
        remove_durably(&path).expect("not there is fine");
    }

    #[test]
    fn a_leftover_temp_file_is_harmless() {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = dir.path().join("state");
        write_atomically(&path, b"old").expect("write");
        fs::write(temp_path(&path), b"half of the ne").expect("crash before the rename");
        assert_eq!(fs::read(&path).expect("read"), b"old");
        write_atomically(&path, b"new").expect("write");
        assert_eq!(fs::read(&path).expect("read"), b"new");
    }

    #[test]
    fn a_failed_write_returns_an_error_and_keeps_the_old_file() {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = dir.path().join("no such directory").join("state");
        assert!(write_atomically(&path, b"x").is_err());
        fs::create_dir(dir.path().join("is a directory")).expect("mkdir");
        assert!(write_atomically(&dir.path().join("is a directory"), b"x").is_err());
        assert_eq!(fs::read_dir(dir.path()).expect("list").count(), 1);
    }
}
