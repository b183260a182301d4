//! Starts the write-back of a file before its sync.

#![expect(unsafe_code, reason = "no dependency wraps sync_file_range")]

use std::{fs::File, os::fd::AsRawFd};

/// Submits the file's dirty pages to the disk. This makes nothing durable. It must not wait for the pages, because Linux
/// would then report a failed write here instead of to the next sync.
pub(crate) fn start(file: &File) {
    // SAFETY: the call takes no pointers, and the descriptor is open while `file` is borrowed.
    super::pending_writes::track(|| unsafe {
        libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE)
    });
}
