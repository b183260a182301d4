//! Linux's own system calls.

use std::{
    fs::File,
    io::{self, IoSliceMut},
    num::NonZeroU64,
    os::fd::{AsRawFd, BorrowedFd},
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

use rustix::fs::{Advice, FallocateFlags, OFlags, fadvise, fallocate, fcntl_getfl, fcntl_setfl};
use rustix::io::{ReadWriteFlags, preadv2};
use rustix::process::{Rlimit, getpriority_process, nice, setpriority_process};

/// Fills `buffer` from `position` on if the data is in the page cache. Fails with `WouldBlock` if that would
/// wait for the disk, and with another error if the file system does not support non-blocking reads.
pub(crate) fn read_if_cached(file: &File, position: u64, buffer: &mut [u8]) -> io::Result<()> {
    let read = preadv2(
        file,
        &mut [IoSliceMut::new(buffer)],
        position,
        ReadWriteFlags::NOWAIT,
    )?;
    if read < buffer.len() {
        return Err(io::ErrorKind::WouldBlock.into());
    }
    Ok(())
}

/// The bytes that the calling thread has ever requested from a device, including the kernel's read-ahead for it. It stays 0
/// on a kernel without I/O accounting.
#[expect(unsafe_code, reason = "no dependency wraps getrusage")]
pub(crate) fn bytes_read_by_thread() -> u64 {
    // SAFETY: `rusage` consists of integers, and the call writes only to it.
    let blocks = unsafe {
        let mut usage: libc::rusage = std::mem::zeroed();
        libc::getrusage(libc::RUSAGE_THREAD, &raw mut usage);
        usage.ru_inblock
    };
    blocks as u64 * 512
}

/// Advises the kernel to drop a range's clean pages from the page cache. Without `len`, the range ends with the file.
pub(crate) fn evict(file: &File, start: u64, len: Option<NonZeroU64>) {
    let _ = fadvise(file, start, len, Advice::DontNeed);
}

/// Advises the kernel not to read ahead.
pub(crate) fn advise_random_reads(file: &File) {
    let _ = fadvise(file, 0, None, Advice::Random);
}

/// Sends up to `len` bytes without copying them, and advances `position`. Call it only after [`read_if_cached`] has succeeded.
pub(crate) fn send_file(
    socket: BorrowedFd<'_>,
    file: &File,
    position: &mut u64,
    len: usize,
) -> io::Result<usize> {
    Ok(rustix::fs::sendfile(socket, file, Some(position), len)?)
}

/// Reserves disk space without changing the file's length.
pub(crate) fn preallocate(file: &File, from: u64, len: u64) -> io::Result<()> {
    Ok(fallocate(file, FallocateFlags::KEEP_SIZE, from, len)?)
}

/// Tries to allocate a new file's blocks together. The caller must still write all `size` bytes.
pub(crate) fn allocate(file: &File, size: u64) {
    let _ = fallocate(file, FallocateFlags::empty(), 0, size);
}

/// Opens a file for reads that bypass the page cache.
pub(crate) fn open_direct(path: &Path) -> io::Result<File> {
    let flags = OFlags::DIRECT.bits() as i32;
    File::options().read(true).custom_flags(flags).open(path)
}

/// Turns direct I/O on or off, if the file system allows it.
pub(crate) fn set_direct_io(file: &File, is_direct: bool) {
    if let Ok(mut flags) = fcntl_getfl(file) {
        flags.set(OFlags::DIRECT, is_direct);
        let _ = fcntl_setfl(file, flags);
    }
}

/// Submits the file's dirty pages to the disk. This makes nothing durable. It must not wait for the pages, because Linux
/// would then report a failed write here instead of to the next sync.
#[expect(unsafe_code, reason = "no dependency wraps sync_file_range")]
pub(crate) fn start_writeback(file: &File) {
    // SAFETY: the call takes no pointers, and the descriptor is open while `file` is borrowed.
    unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
}

pub(crate) fn sync_file_system(dir: &File) -> io::Result<()> {
    Ok(rustix::fs::syncfs(dir)?)
}

/// The file system's magic number in `statfs(2)`.
pub(crate) fn file_system_type(dir: &File) -> Option<u32> {
    // It has 32 bits, in a field whose width and sign differ by platform.
    rustix::fs::fstatfs(dir).ok().map(|found| found.f_type as u32)
}

/// The value to which the soft limit on open files can be raised.
pub(crate) fn highest_open_files_limit(limit: Rlimit) -> Option<u64> {
    limit.maximum
}

/// Lowers the calling thread's priority by `increment`. If that fails, the thread keeps its priority.
pub(crate) fn add_thread_niceness(increment: i32) {
    let _ = nice(increment);
}

/// Lowers the calling thread's priority to `niceness`, unless it is lower already. If that fails, the thread keeps its priority.
pub fn raise_thread_niceness_to(niceness: i32) {
    if getpriority_process(None).is_ok_and(|current| current < niceness) {
        let _ = setpriority_process(None, niceness);
    }
}

/// A text that changes with every boot. It keeps the kernel's line end, because tiered storage has stored hashes of it.
pub fn raw_boot_id() -> Option<String> {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()
}
