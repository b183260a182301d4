//! Blocking reads that tell an unreadable block from a failed disk.
//!
//! A read that the disk fails is repeated block by block. A block that still fails is damage, like a wrong checksum. The disk
//! itself has failed only if its `meta.properties` cannot be read either. A read that hangs counts like a write that hangs.

use std::{
    fs::File,
    io::{self, Read},
    ops::Range,
    path::Path,
};

use rustix::io::Errno;

use super::direct::{self, BLOCK};
use super::pending_writes;
use crate::format::meta_properties;

/// How often a single block is read before it counts as unreadable.
const ATTEMPTS: usize = 2;
/// The value that unreadable bytes get. Zeroes would pass for a torn write, and this one is invalid as an offset and as text.
const FILLER: u8 = 0xFF;

/// Whether the disk or the file system's own checksums rejected the bytes.
pub(crate) fn is_unreadable(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::IO | Errno::BADMSG | Errno::ILSEQ | Errno::NODATA)
    )
}

/// Runs `read`, which is one attempt to read these bytes of `file`.
#[cfg_attr(not(test), expect(unused_variables, reason = "tests make bytes unreadable"))]
pub(crate) fn attempt<T>(
    file: &File,
    bytes: Range<u64>,
    read: impl FnOnce() -> io::Result<T>,
) -> io::Result<T> {
    #[cfg(test)]
    super::bad_sector::check(file, &bytes)?;
    pending_writes::track(read)
}

/// Fills `buffer`, and returns `false` if the disk rejects that.
fn try_read(file: &File, buffer: &mut [u8], position: u64) -> io::Result<bool> {
    let bytes = position..position + buffer.len() as u64;
    match attempt(file, bytes, || direct::read_exact_at(file, buffer, position)) {
        Err(error) if is_unreadable(&error) => Ok(false),
        read => read.map(|()| true),
    }
}

/// The position after the block that holds `position`.
pub(crate) fn block_end(position: u64) -> u64 {
    (position + 1).next_multiple_of(BLOCK as u64)
}

/// Fills `buffer` up to the first unreadable block, and returns how many bytes that is.
pub(crate) fn prefix(file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    if try_read(file, buffer, position)? {
        return Ok(buffer.len());
    }
    let (mut filled, mut failures) = (0, 0);
    while filled < buffer.len() && failures < ATTEMPTS {
        let at = position + filled as u64;
        let end = buffer.len().min((block_end(at) - position) as usize);
        if try_read(file, &mut buffer[filled..end], at)? {
            (filled, failures) = (end, 0);
        } else {
            failures += 1;
        }
    }
    Ok(filled)
}

/// Fills `buffer`, with invalid bytes in place of unreadable blocks. Returns whether all were readable.
pub(crate) fn with_filler(file: &File, buffer: &mut [u8], position: u64) -> io::Result<bool> {
    let mut filled = prefix(file, buffer, position)?;
    let is_complete = filled == buffer.len();
    while filled < buffer.len() {
        let end = buffer
            .len()
            .min((block_end(position + filled as u64) - position) as usize);
        buffer[filled..end].fill(FILLER);
        filled = end + prefix(file, &mut buffer[end..], position + end as u64)?;
    }
    Ok(is_complete)
}

/// Whether none of these bytes is unreadable.
pub(crate) fn is_readable(file: &File, bytes: Range<u64>) -> io::Result<bool> {
    const CHUNK: usize = 256 << 10;
    let mut chunk = vec![0; CHUNK];
    for position in bytes.clone().step_by(CHUNK) {
        chunk.truncate((bytes.end - position) as usize);
        if prefix(file, &mut chunk, position)? < chunk.len() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Fails if the log directory that holds `path` cannot read its `meta.properties` from the disk. Call it before acting on an
/// unreadable block, so that a disk on which every read fails goes offline with its files unchanged.
pub(crate) fn check_disk(path: &Path) -> io::Result<()> {
    // A file is in a log directory, or in a partition's directory.
    let mut identities = path
        .ancestors()
        .take(3)
        .map(|dir| dir.join(meta_properties::FILE_NAME));
    let Some(identity) =
        identities.find(|file| file.try_exists().unwrap_or_else(|error| is_unreadable(&error)))
    else {
        return Ok(());
    };
    match prefix(&direct::open_file(&identity)?, &mut [0], 0)? {
        0 => Err(Errno::IO.into()),
        _ => Ok(()),
    }
}

/// The contents of a file.
#[derive(Debug)]
pub struct FileContents {
    /// The file's bytes, with invalid ones in place of unreadable blocks.
    pub bytes: Vec<u8>,
    /// Whether every block was readable.
    pub is_complete: bool,
}

impl FileContents {
    /// Reads up to `max_bytes` of `file`, which was opened at `path`. Unreadable blocks are an error only if the disk has failed.
    pub fn read(file: &File, path: &Path, max_bytes: u64) -> io::Result<Self> {
        let mut bytes = vec![0; file.metadata()?.len().min(max_bytes) as usize];
        let is_complete = try_read(file, &mut bytes, 0)? || {
            check_disk(path)?;
            with_filler(file, &mut bytes, 0)?
        };
        if !is_complete {
            tracing::error!(file = %path.display(), "the disk cannot read a part of this file, so the file counts as damaged");
        }
        Ok(Self { bytes, is_complete })
    }
}

/// Reads a file whose reader detects damage; `None` if there is none. Its unreadable blocks are returned as invalid bytes.
pub fn read_verifiable(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let file = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    // Some of these files are written in place, so their length may change during the read.
    let mut bytes = Vec::new();
    match attempt(&file, 0..u64::MAX, || (&file).read_to_end(&mut bytes)) {
        Err(error) if is_unreadable(&error) => Ok(Some(FileContents::read(&file, path, u64::MAX)?.bytes)),
        read => read.map(|_| Some(bytes)),
    }
}
