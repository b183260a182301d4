//! A folder as the store.
//!
//! The library syncs an object once, at its end. If the folder shares a file system with a log directory, producers then wait until
//! the disk has written the whole object. There, an object of one part is synced in steps. Other folders are left to the library,
//! because a mounted bucket may upload the whole file at each sync.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use object_store::Error;
use object_store::local::LocalFileSystem;
use storage::{IncrementallySyncedFile, create_dir_durably};

use super::client::OpenStore;
use super::progress::Progress;

/// A read reports its progress after this many bytes.
const READ_STEP_BYTES: usize = 256 << 10;

pub(super) struct Folder {
    pub(super) root: PathBuf,
    /// The device ids of the broker's log directories.
    pub(super) log_devices: Vec<u64>,
}

impl Folder {
    /// Creates the folder if it is missing. Blocks on the disk.
    pub(super) fn open(&self) -> Result<OpenStore, String> {
        create_dir_durably(&self.root).map_err(|error| format!("cannot create the folder: {error}"))?;
        let files = LocalFileSystem::new_with_prefix(&self.root).map_err(|error| error.to_string())?;
        let files = Arc::new(files.with_fsync(true).with_automatic_cleanup(true));
        let is_shared = fs::metadata(&self.root).is_ok_and(|root| self.log_devices.contains(&root.dev()));
        Ok(OpenStore {
            beside_logs: is_shared.then(|| Arc::clone(&files)),
            objects: files,
        })
    }

    /// The keys below `directory` that have a file from [`create_temporary`]. The library names its own alike.
    pub(super) async fn list_unfinished(&self, directory: String) -> Result<Vec<String>, Error> {
        let root = self.root.clone();
        run_blocking(move || {
            let (mut directories, mut keys) = (vec![directory], Vec::new());
            while let Some(directory) = directories.pop() {
                let entries = match fs::read_dir(root.join(&directory)) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                    entries => entries?,
                };
                for entry in entries {
                    let entry = entry?;
                    let name = format!("{directory}/{}", entry.file_name().to_string_lossy());
                    if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                        directories.push(name);
                    } else if let Some((key, number)) = name.rsplit_once('#')
                        && number.parse::<u64>().is_ok()
                    {
                        keys.push(key.to_owned());
                    }
                }
            }
            Ok(keys)
        })
        .await
    }

    /// Tries to remove the temporary files of objects. Those that remain are listed again.
    pub(super) async fn delete_unfinished(&self, keys: Vec<String>) -> Result<(), Error> {
        let root = self.root.clone();
        run_blocking(move || {
            for key in keys.iter().flat_map(object_store::path::Path::parse) {
                let mut number = 1_u64;
                while fs::remove_file(root.join(format!("{key}#{number}"))).is_ok() {
                    number += 1;
                }
            }
            Ok(())
        })
        .await
    }

    /// Makes the names of the directories in a written object's key durable. A write syncs only the directories that it creates,
    /// but a failed or concurrent write may have created them without syncing them.
    pub(super) async fn sync_directories(&self, key: &str) -> Result<(), Error> {
        let parents = parents_of_directories(&self.root, key);
        run_blocking(move || {
            parents.iter().try_for_each(|parent| match File::open(parent) {
                // The object has already been deleted, with its emptied directories.
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                opened => opened?.sync_all(),
            })
        })
        .await
    }
}

/// The directories that hold the names of the directories in `key`.
fn parents_of_directories(root: &Path, key: &str) -> Vec<PathBuf> {
    let parents = Path::new(key.trim_start_matches('/')).ancestors().skip(2);
    parents
        .map(|parent| root.join(parent).components().collect())
        .collect()
}

/// Reads a range that lies inside a file.
pub(super) async fn read_in_steps(mut file: File, range: Range<u64>) -> Result<Bytes, Error> {
    let progress = Progress::current();
    run_blocking(move || {
        let mut bytes = vec![0; range.end.saturating_sub(range.start) as usize];
        file.seek(SeekFrom::Start(range.start))?;
        for step in bytes.chunks_mut(READ_STEP_BYTES) {
            file.read_exact(step)?;
            progress.advance();
        }
        Ok(bytes.into())
    })
    .await
}

/// Writes a file atomically and durably, and syncs it in steps.
pub(super) async fn write_in_steps(path: PathBuf, bytes: Bytes) -> Result<(), Error> {
    run_blocking(move || replace(&path, &bytes)).await
}

async fn run_blocking<T: Send + 'static>(
    operation: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Error> {
    let result = tokio::task::spawn_blocking(operation).await?;
    result.map_err(|error| Error::Generic {
        store: "LocalFileSystem",
        source: error.into(),
    })
}

fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let directory = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    let (file, temporary) = create_temporary(directory, path)?;
    let mut file = IncrementallySyncedFile::new(file);
    let synced = file.write_all(bytes).and_then(|()| file.sync_all());
    if let Err(error) = synced.and_then(|()| fs::rename(&temporary, path)) {
        let _ = fs::remove_file(&temporary);
        return Err(error);
    }
    File::open(directory)?.sync_all()
}

/// Creates the file `<path>#<number>`, which the library's listings leave out. Other brokers may be writing the same object.
fn create_temporary(directory: &Path, path: &Path) -> io::Result<(File, PathBuf)> {
    let mut number = 1_u64;
    loop {
        let mut temporary = path.as_os_str().to_owned();
        temporary.push(format!("#{number}"));
        match File::create_new(&temporary) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => number += 1,
            // A deletion also removes the directories that it has emptied, so this can happen again.
            Err(error) if error.kind() == io::ErrorKind::NotFound => create_dir_durably(directory)?,
            created => return Ok((created?, temporary.into())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_directory_of_a_key_is_synced_in_its_parent() {
        let parents = |key| parents_of_directories(Path::new("/store"), key);
        let expected = ["/store/cluster/topic", "/store/cluster", "/store"].map(PathBuf::from);
        assert_eq!(parents("cluster/topic/0/1.segment"), expected);
        assert!(parents("object").is_empty());
    }
}
