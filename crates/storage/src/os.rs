//! The calls that only Linux has, and their portable form. See docs/macos.md.
//!
//! File and directory syncs are not here. On macOS, `fsync` leaves the data in the drive's cache, but `File::sync_data` and
//! `File::sync_all` use `F_FULLFSYNC`. So always sync through those two, and never through rustix.

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
#[cfg(any(test, not(target_os = "linux"), feature = "portable"))]
#[cfg_attr(
    test,
    allow(dead_code, unreachable_pub, reason = "unit tests compile both forms")
)]
mod portable;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
use linux as selected;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
use portable as selected;

pub(crate) use selected::{
    add_thread_niceness, advise_random_reads, allocate, bytes_read_by_thread, evict, file_system_type,
    highest_open_files_limit, open_direct, preallocate, read_if_cached, send_file, set_direct_io,
    start_writeback, sync_file_system,
};
pub use selected::{raise_thread_niceness_to, raw_boot_id};

/// Whether this build uses Linux's calls.
pub const USES_LINUX_CALLS: bool = cfg!(all(target_os = "linux", not(feature = "portable")));
