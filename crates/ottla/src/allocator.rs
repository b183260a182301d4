//! Makes glibc's allocator return freed memory to the system. By itself it returns only the end of a heap, so one live
//! object keeps everything below it resident.

#![expect(unsafe_code, reason = "no dependency wraps mallopt and malloc_trim")]

use std::thread;
use std::time::{Duration, Instant};

/// The size from which an allocation has its own mapping. Usual requests and responses are smaller, and reuse memory.
const MAPPED_BYTES: libc::c_int = 4 << 20;
/// The shortest and the longest pause between two trims.
const PAUSE: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(120));
/// A trim locks one arena after the other, so the next pause is this many times as long as the trim took.
const PAUSE_FACTOR: u32 = 1000;

/// Sets the allocator's thresholds, and starts the thread that trims its heaps.
pub(crate) fn return_freed_memory() {
    let variables = ["MALLOC_MMAP_THRESHOLD_", "MALLOC_TRIM_THRESHOLD_"];
    let is_tuned = variables.iter().any(|name| std::env::var_os(name).is_some())
        || std::env::var("GLIBC_TUNABLES").is_ok_and(|tunables| tunables.contains("glibc.malloc."));
    if !is_tuned {
        // After one large allocation, glibc would keep up to 64 MiB at the end of each thread's arena, which no trim frees.
        // SAFETY: the calls take no pointers, and each sets one number under the allocator's lock.
        unsafe {
            libc::mallopt(libc::M_MMAP_THRESHOLD, MAPPED_BYTES);
            libc::mallopt(libc::M_TRIM_THRESHOLD, 2 * MAPPED_BYTES);
        }
    }
    if let Err(error) = thread::Builder::new()
        .name("ottla-trim".to_owned())
        .spawn(keep_trimming)
    {
        tracing::warn!(%error, "cannot start the thread that returns freed memory to the system");
    }
}

fn keep_trimming() {
    let mut took = Duration::ZERO;
    loop {
        thread::sleep((took * PAUSE_FACTOR).clamp(PAUSE.0, PAUSE.1));
        let began = Instant::now();
        // SAFETY: the call takes no pointers, is thread-safe, and changes only free memory.
        unsafe { libc::malloc_trim(0) };
        took = began.elapsed();
    }
}
