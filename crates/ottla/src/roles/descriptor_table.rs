//! Sizes the kernel's table of this process's file descriptors at the start.
//!
//! Linux doubles the table when it is full. In a process with threads, the thread that opens a file or accepts a
//! connection then waits for an RCU grace period. During a burst of connections, each doubling delays a worker thread
//! and its clients by tens of milliseconds. The table never shrinks.

/// The maximum number of entries to preallocate in the file descriptor table. A table of this size takes 1 MiB of
/// kernel memory.
const LIMIT: u64 = 1 << 17;

/// Grows the kernel's file descriptor table to `limit` entries by briefly opening the highest descriptor. Call it
/// before starting any thread, because growing the table of a multi-threaded process blocks.
pub(super) fn reserve(limit: Option<u64>) {
    let last = limit.unwrap_or(LIMIT).clamp(1, LIMIT) - 1;
    if let Err(error) = rustix::io::fcntl_dupfd_cloexec(std::io::stderr(), last as i32) {
        tracing::debug!(%error, "cannot preallocate the file descriptor table; it will grow on demand");
    }
}
