//! Makes reads fail in tests.

use std::{fs::File, io, ops::Range, os::unix::fs::MetadataExt, path::Path};

use parking_lot::Mutex;

const BLOCK: u64 = super::direct::BLOCK as u64;

/// The inode and the start of each unreadable block.
static UNREADABLE: Mutex<Vec<(u64, u64)>> = Mutex::new(Vec::new());

/// A block that gives EIO until this is dropped, also after it was overwritten.
pub(crate) struct BadSector {
    place: (u64, u64),
    /// Keeps another test's file from getting the inode.
    _file: File,
}

impl BadSector {
    pub(crate) fn at(path: &Path, position: u64) -> Self {
        let file = File::open(path).expect("the file exists");
        let place = (file.metadata().expect("stat").ino(), position / BLOCK * BLOCK);
        UNREADABLE.lock().push(place);
        Self { place, _file: file }
    }
}

impl Drop for BadSector {
    fn drop(&mut self) {
        UNREADABLE.lock().retain(|place| *place != self.place);
    }
}

pub(super) fn check(file: &File, bytes: &Range<u64>) -> io::Result<()> {
    let is_read = |(inode, start): &(u64, u64)| {
        bytes.start.max(*start) < bytes.end.min(start + BLOCK)
            && file.metadata().is_ok_and(|file| file.ino() == *inode)
    };
    if UNREADABLE.lock().iter().any(is_read) {
        return Err(rustix::io::Errno::IO.into());
    }
    Ok(())
}
