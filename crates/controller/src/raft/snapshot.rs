//! Snapshot files of the metadata log.
//!
//! ```text
//! "OTTLSNAP" | format version u32 | frame: Raft's snapshot metadata as JSON | frame: SnapshotHeader
//! | frame: MetadataEntry … | u32::MAX | CRC-32C u32 of everything before
//! ```
//!
//! A frame is a u32 length followed by its bytes, and numbers are big-endian. As in KRaft, a file is named after its
//! exclusive end offset and its epoch. Files are created atomically (write, fsync, rename, fsync the directory).

use std::fmt;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use metadata::{ClusterImage, SnapshotReader, snapshot_entries};
use prost::Message;
use protocol::grpc::v1::{MetadataEntry, SnapshotHeader};
use storage::{FileContents, IncrementallySyncedFile};

use super::types::SnapshotMeta;

const MAGIC: &[u8; 8] = b"OTTLSNAP";
const FORMAT_VERSION: u32 = 1;
const END: u32 = u32::MAX;
/// The maximum length of one length-prefixed frame in a snapshot file, in bytes. It is far above the largest entry that
/// is written.
const MAX_FRAME: u32 = 64 << 20;
const EXTENSION: &str = "checkpoint";
const INCOMING: &str = "incoming-snapshot";
/// Snapshot files that are kept: the current one and the one before it.
const SNAPSHOTS_RETAINED: usize = 2;

/// Why a snapshot file could not be written or read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotFileError {
    /// The file cannot be read or written.
    #[error("snapshot {path}: {source}", path = path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// Written by a newer version.
    #[error("snapshot {path} has format version {found}; this binary reads up to {FORMAT_VERSION}", path = path.display())]
    FormatVersion {
        /// The file.
        path: PathBuf,
        /// The file's version.
        found: u32,
    },
    /// The file is damaged or is not a snapshot.
    #[error("snapshot {path} is damaged: {what}", path = path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// A description of the damage.
        what: String,
    },
}

impl From<SnapshotFileError> for io::Error {
    fn from(error: SnapshotFileError) -> Self {
        Self::other(error)
    }
}

/// An open snapshot file. It stays readable while it is held, even when a newer one replaces it.
#[derive(Clone)]
pub(crate) struct SnapshotFile {
    path: PathBuf,
    file: Arc<File>,
    length: u64,
    /// Whether a read has failed or found damage.
    needs_replacement: Arc<AtomicBool>,
    received: Option<Arc<ReceivedSnapshot>>,
}

/// A snapshot from the leader that has been verified. Its temporary file is removed if Raft does not install it.
struct ReceivedSnapshot {
    image: Arc<ClusterImage>,
    _temporary: IncomingSnapshot,
}

impl fmt::Debug for SnapshotFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SnapshotFile({}, {} bytes)", self.path.display(), self.length)
    }
}

impl SnapshotFile {
    fn open(path: PathBuf) -> Result<Self, SnapshotFileError> {
        let opened = File::open(&path).and_then(|file| Ok((file.metadata()?.len(), file)));
        match opened {
            Ok((length, file)) => Ok(Self {
                path,
                file: Arc::new(file),
                length,
                needs_replacement: Arc::default(),
                received: None,
            }),
            Err(source) => Err(SnapshotFileError::Io { path, source }),
        }
    }

    /// The file's size in bytes.
    pub(crate) fn length(&self) -> u64 {
        self.length
    }

    /// Whether [`Self::read_verified`] has failed for this file.
    pub(super) fn needs_replacement(&self) -> bool {
        self.needs_replacement.load(Ordering::Relaxed)
    }

    /// The whole file, if it matches its checksum. Blocking.
    pub(super) fn read_verified(&self) -> Result<Vec<u8>, SnapshotFileError> {
        let is_intact =
            |(body, crc): (&[u8], &[u8; 4])| protocol::checksum::crc32c(body).to_be_bytes() == *crc;
        let error = match FileContents::read(&self.file, &self.path, self.length) {
            Ok(read) if !read.is_complete => self.damaged("the disk cannot read all of it"),
            Ok(read) if read.bytes.split_last_chunk().is_some_and(is_intact) => return Ok(read.bytes),
            Ok(_) => self.damaged("the checksum does not match"),
            Err(source) => SnapshotFileError::Io {
                path: self.path.clone(),
                source,
            },
        };
        self.needs_replacement.store(true, Ordering::Relaxed);
        Err(error)
    }

    /// The image of a snapshot that must end at `expected`. A received one is not read again. Blocking.
    pub(super) fn image(&self, expected: &SnapshotMeta) -> Result<Arc<ClusterImage>, SnapshotFileError> {
        if let Some(received) = &self.received {
            return Ok(Arc::clone(&received.image));
        }
        match self.load()? {
            (found, image) if found == *expected => Ok(Arc::new(image)),
            (found, _) => Err(self.damaged(format_args!("it ends at {found} instead of {expected}"))),
        }
    }

    /// Checks the whole file and rebuilds the image it holds. Blocking.
    fn load(&self) -> Result<(SnapshotMeta, ClusterImage), SnapshotFileError> {
        let bytes = self.read_verified()?;
        let (version, mut rest) = bytes
            .strip_prefix(MAGIC)
            .and_then(<[u8]>::split_first_chunk)
            .ok_or_else(|| self.damaged("it is not a snapshot"))?;
        let found = u32::from_be_bytes(*version);
        if found > FORMAT_VERSION {
            return Err(SnapshotFileError::FormatVersion {
                path: self.path.clone(),
                found,
            });
        }
        let meta: SnapshotMeta =
            serde_json::from_slice(self.take_frame(&mut rest)?).map_err(|e| self.damaged(e))?;
        let header = SnapshotHeader::decode(self.take_frame(&mut rest)?).map_err(|e| self.damaged(e))?;
        let mut image = SnapshotReader::new(&header).map_err(|e| self.damaged(e))?;
        while !rest.starts_with(&END.to_be_bytes()) {
            let entry = MetadataEntry::decode(self.take_frame(&mut rest)?).map_err(|e| self.damaged(e))?;
            image.entry(&entry).map_err(|e| self.damaged(e))?;
        }
        Ok((meta, image.finish()))
    }

    fn take_frame<'a>(&self, rest: &mut &'a [u8]) -> Result<&'a [u8], SnapshotFileError> {
        let (frame, after) = rest
            .split_first_chunk()
            .and_then(|(length, after)| after.split_at_checked(u32::from_be_bytes(*length) as usize))
            .ok_or_else(|| self.damaged("invalid frame length"))?;
        *rest = after;
        Ok(frame)
    }

    fn damaged(&self, what: impl fmt::Display) -> SnapshotFileError {
        SnapshotFileError::Damaged {
            path: self.path.clone(),
            what: what.to_string(),
        }
    }
}

/// The snapshot files of one metadata directory.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotDirectory {
    directory: PathBuf,
}

impl SnapshotDirectory {
    /// Creates a handle for the snapshot files in `directory`, which is the metadata log's directory.
    pub(crate) fn new(directory: PathBuf) -> Self {
        Self { directory }
    }

    /// Writes the image as a snapshot; durable when it returns. Blocking.
    pub(crate) fn write(
        &self,
        meta: &SnapshotMeta,
        image: &ClusterImage,
    ) -> Result<SnapshotFile, SnapshotFileError> {
        let temp = self.temp_path();
        write_file(&temp, meta, image)
            .map_err(|source| SnapshotFileError::Io {
                path: temp.clone(),
                source,
            })
            .and_then(|()| self.publish(&temp, meta))
            .inspect_err(|_| drop(std::fs::remove_file(&temp)))
    }

    /// Creates a temporary file for a snapshot that is being received from the leader.
    pub(crate) fn incoming(&self) -> Result<IncomingSnapshot, SnapshotFileError> {
        let path = self.temp_path();
        match File::create(&path) {
            Ok(file) => Ok(IncomingSnapshot { path, file }),
            Err(source) => Err(SnapshotFileError::Io { path, source }),
        }
    }

    /// Renames a complete file to its final name, if necessary, and removes older snapshots. Blocking.
    pub(crate) fn install(
        &self,
        snapshot: &SnapshotFile,
        meta: &SnapshotMeta,
    ) -> Result<SnapshotFile, SnapshotFileError> {
        if snapshot.path == self.directory.join(file_name(meta)) {
            return Ok(snapshot.clone());
        }
        if snapshot.path.parent() == Some(self.directory.as_path()) {
            return self.publish(&snapshot.path, meta);
        }
        // A file of another directory (tests move snapshots between stores) is copied.
        let temp = self.temp_path();
        let copied = std::fs::copy(&snapshot.path, &temp).and_then(|_| File::open(&temp)?.sync_all());
        copied.map_err(|source| SnapshotFileError::Io {
            path: temp.clone(),
            source,
        })?;
        self.publish(&temp, meta)
    }

    /// Loads the newest intact snapshot and its image, and removes the leftovers of interrupted transfers. Blocking.
    pub(crate) fn newest(
        &self,
    ) -> Result<Option<(SnapshotFile, SnapshotMeta, ClusterImage)>, SnapshotFileError> {
        for path in self.list(INCOMING)? {
            let _ = std::fs::remove_file(path);
        }
        let mut snapshots = self.snapshots()?;
        while let Some(path) = snapshots.pop() {
            let file = SnapshotFile::open(path)?;
            match file.load() {
                Ok((meta, image)) => return Ok(Some((file, meta, image))),
                Err(error @ SnapshotFileError::Damaged { .. }) => {
                    tracing::error!(%error, "skipping an unusable metadata snapshot");
                }
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    fn publish(&self, temp: &Path, meta: &SnapshotMeta) -> Result<SnapshotFile, SnapshotFileError> {
        let path = self.directory.join(file_name(meta));
        let renamed = match std::fs::rename(temp, &path) {
            // An earlier attempt has renamed it, and has then run out of space or file descriptors.
            Err(error) if error.kind() == io::ErrorKind::NotFound && path.exists() => Ok(()),
            renamed => renamed,
        };
        if let Err(source) = renamed.and_then(|()| storage::sync_dir(&self.directory)) {
            return Err(SnapshotFileError::Io { path, source });
        }
        // A snapshot that has waited for space may be among the old ones already.
        let file = SnapshotFile::open(path)?;
        let snapshots = self.snapshots()?;
        let old = snapshots.len().saturating_sub(SNAPSHOTS_RETAINED);
        for path in &snapshots[..old] {
            let _ = std::fs::remove_file(path);
        }
        Ok(file)
    }

    /// Snapshots, oldest first: the names sort by offset.
    fn snapshots(&self) -> Result<Vec<PathBuf>, SnapshotFileError> {
        let mut paths = self.list("")?;
        paths.retain(|path| path.extension().is_some_and(|e| e == EXTENSION));
        paths.sort();
        Ok(paths)
    }

    fn list(&self, prefix: &str) -> Result<Vec<PathBuf>, SnapshotFileError> {
        let failed = |source| SnapshotFileError::Io {
            path: self.directory.clone(),
            source,
        };
        let mut paths = Vec::new();
        for entry in std::fs::read_dir(&self.directory).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            if entry.file_name().to_string_lossy().starts_with(prefix) {
                paths.push(entry.path());
            }
        }
        Ok(paths)
    }

    fn temp_path(&self) -> PathBuf {
        self.directory
            .join(format!("{INCOMING}-{}.tmp", uuid::Uuid::new_v4().simple()))
    }
}

/// A snapshot that is being received from the leader. Dropping it deletes the file, unless that was installed.
#[derive(Debug)]
pub(crate) struct IncomingSnapshot {
    path: PathBuf,
    file: File,
}

impl IncomingSnapshot {
    /// Appends a chunk. Blocking.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result<(), SnapshotFileError> {
        let result = self.file.write_all(bytes);
        result.map_err(|source| SnapshotFileError::Io {
            path: self.path.clone(),
            source,
        })
    }

    /// Syncs the file, and checks that it is an intact snapshot that ends at `meta`. Raft would stop at any other. Blocking.
    pub(crate) fn finish(self, meta: &SnapshotMeta) -> Result<SnapshotFile, SnapshotFileError> {
        self.file.sync_all().map_err(|source| SnapshotFileError::Io {
            path: self.path.clone(),
            source,
        })?;
        let mut file = SnapshotFile::open(self.path.clone())?;
        file.received = Some(Arc::new(ReceivedSnapshot {
            image: file.image(meta)?,
            _temporary: self,
        }));
        Ok(file)
    }
}

impl Drop for IncomingSnapshot {
    fn drop(&mut self) {
        let path = std::mem::take(&mut self.path);
        let remove = move || drop(std::fs::remove_file(path));
        // Raft drops a snapshot that it no longer needs in its own task, which must not wait for the disk.
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn_blocking(remove)),
            Err(_) => remove(),
        }
    }
}

fn file_name(meta: &SnapshotMeta) -> String {
    let (end, epoch) = meta
        .last_log_id
        .map_or((0, 0), |id| (id.index + 1, id.leader_id.term));
    format!("{end:020}-{epoch:010}.{EXTENSION}")
}

fn write_file(path: &Path, meta: &SnapshotMeta, image: &ClusterImage) -> io::Result<()> {
    let mut output = ChecksummedWriter {
        inner: BufWriter::with_capacity(1 << 20, IncrementallySyncedFile::new(File::create(path)?)),
        crc: 0,
    };
    output.write(MAGIC)?;
    output.write(&FORMAT_VERSION.to_be_bytes())?;
    output.write_frame(&serde_json::to_vec(meta)?)?;
    let (header, entries) = snapshot_entries(image);
    output.write_frame(&header.encode_to_vec())?;
    for entry in entries {
        output.write_frame(&entry.encode_to_vec())?;
    }
    output.write(&END.to_be_bytes())?;
    let crc = output.crc;
    output.write(&crc.to_be_bytes())?;
    output.inner.flush()?;
    output.inner.get_ref().sync_all()
}

/// A writer that computes a running checksum.
struct ChecksummedWriter<T> {
    inner: T,
    crc: u32,
}

impl<W: Write> ChecksummedWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.crc = protocol::checksum::crc32c_append(self.crc, bytes);
        self.inner.write_all(bytes)
    }

    fn write_frame(&mut self, bytes: &[u8]) -> io::Result<()> {
        let length = u32::try_from(bytes.len())
            .ok()
            .filter(|&length| length <= MAX_FRAME)
            .ok_or_else(|| {
                io::Error::new(
                    io::ErrorKind::InvalidInput,
                    "a metadata snapshot's entry is too large",
                )
            })?;
        self.write(&length.to_be_bytes())?;
        self.write(bytes)
    }
}

#[cfg(test)]
mod tests {
    use protocol::{LeaderEpoch, Offset};

    use super::super::types::{StoredMembership, log_id};
    use super::*;

    fn some_snapshot(directory: &Path, index: u64) -> (SnapshotDirectory, SnapshotFile, SnapshotMeta) {
        let snapshots = SnapshotDirectory::new(directory.to_owned());
        let image = ClusterImage::default()
            .apply(Offset(index as i64), LeaderEpoch(3), None)
            .expect("moves the offset");
        let meta = SnapshotMeta {
            last_log_id: Some(log_id(3, index)),
            last_membership: StoredMembership::default(),
        };
        let file = snapshots.write(&meta, &image).expect("written");
        (snapshots, file, meta)
    }

    #[test]
    fn the_newest_two_are_kept_and_the_newest_is_found() {
        let dir = tempfile::tempdir().expect("temp dir");
        for index in [10, 20, 30] {
            some_snapshot(dir.path(), index);
        }
        let snapshots = SnapshotDirectory::new(dir.path().to_owned());
        assert_eq!(snapshots.snapshots().expect("listed").len(), 2);
        let (_, meta, image) = snapshots.newest().expect("readable").expect("one is there");
        assert_eq!(meta.last_log_id, Some(log_id(3, 30)));
        assert_eq!(image.offset, Some(Offset(30)));
    }

    #[test]
    fn any_flipped_byte_is_detected() {
        let dir = tempfile::tempdir().expect("temp dir");
        let (_, file, _) = some_snapshot(dir.path(), 10);
        let good = std::fs::read(&file.path).expect("read");
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 0x01;
            std::fs::write(&file.path, &bad).expect("write");
            let file = SnapshotFile::open(file.path.clone()).expect("opens");
            assert!(
                matches!(file.load(), Err(SnapshotFileError::Damaged { .. })),
                "byte {at}"
            );
        }
    }

    #[test]
    fn a_corrupt_snapshot_falls_back_to_the_previous_one() {
        let dir = tempfile::tempdir().expect("temp dir");
        some_snapshot(dir.path(), 10);
        let (snapshots, file, _) = some_snapshot(dir.path(), 20);
        let bytes = std::fs::read(&file.path).expect("read");
        std::fs::write(&file.path, &bytes[..bytes.len() / 2]).expect("write");
        let (_, meta, _) = snapshots.newest().expect("readable").expect("one is there");
        assert_eq!(meta.last_log_id, Some(log_id(3, 10)));
    }

    #[test]
    fn a_received_snapshot_is_verified_and_its_installation_can_be_repeated() {
        let (source, dir) = (
            tempfile::tempdir().expect("temp dir"),
            tempfile::tempdir().expect("temp dir"),
        );
        let (_, file, meta) = some_snapshot(source.path(), 10);
        let bytes = file.read_verified().expect("intact");
        let snapshots = SnapshotDirectory::new(dir.path().to_owned());
        let receive = |bytes: &[u8]| {
            let mut incoming = snapshots.incoming().expect("created");
            incoming.write(bytes).expect("written");
            incoming.finish(&meta)
        };
        assert!(receive(&bytes[..bytes.len() - 1]).is_err());
        drop(receive(&bytes).expect("intact"));
        assert_eq!(std::fs::read_dir(dir.path()).expect("listed").count(), 0);
        let received = receive(&bytes).expect("intact");
        for _ in 0..2 {
            snapshots.install(&received, &meta).expect("installed");
        }
        drop(received);
        assert!(snapshots.newest().expect("readable").is_some());
    }

    #[test]
    fn an_unfinished_transfer_leaves_no_file() {
        let dir = tempfile::tempdir().expect("temp dir");
        let snapshots = SnapshotDirectory::new(dir.path().to_owned());
        let mut incoming = snapshots.incoming().expect("created");
        incoming.write(b"half").expect("written");
        drop(incoming);
        assert_eq!(std::fs::read_dir(dir.path()).expect("listed").count(), 0);
    }
}
