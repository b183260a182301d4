//! Writing large files without delaying the fsyncs of logs on the same disk.

use std::{
    fs::File,
    io::{self, Write},
};

/// The bytes between syncs, which a disk writes in a few milliseconds.
pub(crate) const SYNC_STEP: usize = 1 << 20;

/// A file that is synced as it grows, so that another file's fsync never queues behind all of it. The caller must sync
/// the final part.
#[derive(Debug)]
pub struct IncrementallySyncedFile {
    file: File,
    unsynced: usize,
}

impl IncrementallySyncedFile {
    /// Writes to `file`.
    pub fn new(file: File) -> Self {
        Self { file, unsynced: 0 }
    }

    /// Makes the whole file durable.
    pub fn sync_all(&self) -> io::Result<()> {
        self.file.sync_all()
    }
}

impl Write for IncrementallySyncedFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsynced == SYNC_STEP {
            self.file.sync_data()?;
            self.unsynced = 0;
        }
        let written = self
            .file
            .write(&bytes[..bytes.len().min(SYNC_STEP - self.unsynced)])?;
        self.unsynced += written;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_write_arrives_whole_with_only_its_end_unsynced() {
        let place = tempfile::NamedTempFile::new().expect("a file");
        let mut file = IncrementallySyncedFile::new(place.reopen().expect("open"));
        let bytes: Vec<u8> = (0..2 * SYNC_STEP + 7).map(|at| (at % 251) as u8).collect();
        file.write_all(&bytes).expect("written");
        assert_eq!(file.unsynced, 7);
        assert!(std::fs::read(place.path()).expect("read") == bytes);
    }
}
