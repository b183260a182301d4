//! The form for other systems. `linux.rs` has the contracts. Advice is dropped, and the other calls fail as they do on a Linux
//! file system that lacks them, so their callers use plain reads, writes and syncs.

use std::{fs::File, io, num::NonZeroU64, os::fd::BorrowedFd, path::Path};

use rustix::process::Rlimit;

/// macOS reports no hard limit on open files, but its `setrlimit` may reject a soft limit above this.
const OPEN_MAX: u64 = 10_240;

pub(crate) fn read_if_cached(_file: &File, _position: u64, _buffer: &mut [u8]) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn bytes_read_by_thread() -> u64 {
    0
}

pub(crate) fn evict(_file: &File, _start: u64, _len: Option<NonZeroU64>) {}

pub(crate) fn advise_random_reads(_file: &File) {}

pub(crate) fn send_file(
    _socket: BorrowedFd<'_>,
    _file: &File,
    _position: &mut u64,
    _len: usize,
) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}

/// On macOS, rustix's `fallocate` also sets the file's length, which would append zeroes to a segment.
pub(crate) fn preallocate(_file: &File, _from: u64, _len: u64) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn allocate(_file: &File, _size: u64) {}

pub(crate) fn open_direct(_path: &Path) -> io::Result<File> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn set_direct_io(_file: &File, _is_direct: bool) {}

pub(crate) fn start_writeback(_file: &File) {}

/// `sync(2)` is no substitute, because it reports no errors and need not wait.
pub(crate) fn sync_file_system(_dir: &File) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn file_system_type(_dir: &File) -> Option<u32> {
    None
}

pub(crate) fn highest_open_files_limit(limit: Rlimit) -> Option<u64> {
    let highest = limit.maximum.unwrap_or(OPEN_MAX).min(OPEN_MAX);
    limit.current.map(|current| current.max(highest))
}

pub(crate) fn add_thread_niceness(_increment: i32) {}

/// Keeps the thread's priority, because outside Linux a nice value applies to the whole process.
pub fn raise_thread_niceness_to(_niceness: i32) {}

/// A text that changes with every boot.
#[cfg(target_os = "macos")]
#[expect(unsafe_code, reason = "no dependency wraps sysctlbyname")]
pub fn raw_boot_id() -> Option<String> {
    let mut id = [0_u8; 64];
    let (name, mut len) = (c"kern.bootsessionuuid", id.len());
    // SAFETY: the name ends with a zero, `id` has room for `len` bytes, and no new value is passed.
    let status = unsafe {
        libc::sysctlbyname(
            name.as_ptr(),
            id.as_mut_ptr().cast(),
            &raw mut len,
            std::ptr::null_mut(),
            0,
        )
    };
    let id = std::ffi::CStr::from_bytes_until_nul(&id).ok()?;
    (status == 0 && !id.is_empty()).then(|| id.to_string_lossy().into_owned())
}

/// A text that changes with every boot. A Mac has one, so the tests of this form on Linux need one too.
#[cfg(not(target_os = "macos"))]
pub fn raw_boot_id() -> Option<String> {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_open_files_limit_is_raised_to_what_macos_accepts_and_never_lowered() {
        let highest = |current, maximum| highest_open_files_limit(Rlimit { current, maximum });
        assert_eq!(highest(Some(256), None), Some(OPEN_MAX));
        assert_eq!(highest(Some(256), Some(1_000)), Some(1_000));
        assert_eq!(highest(Some(50_000), None), Some(50_000));
        assert_eq!(highest(None, None), None);
    }

    #[test]
    fn the_boot_id_is_known_and_stable() {
        assert_eq!(raw_boot_id(), Some(raw_boot_id().expect("known")));
    }
}
