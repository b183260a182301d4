//! What the simulator needs from the real machine.

use std::io;

/// Keeps the calling thread, and those that it starts, on the current core or on the allowed core with this index. A turn
/// passes several times faster within a core, and if the woken thread does not preempt its waker.
pub(crate) fn use_one_core(index: Option<usize>) {
    // SAFETY: the pointers refer to initialized locals. A failure only makes the run slower.
    unsafe {
        let mut cores: libc::cpu_set_t = std::mem::zeroed();
        libc::sched_getaffinity(0, size_of_val(&cores), &raw mut cores);
        let mut allowed = (0..libc::CPU_SETSIZE as usize).filter(|&core| libc::CPU_ISSET(core, &cores));
        let core = index.and_then(|index| allowed.nth(index));
        libc::CPU_ZERO(&mut cores);
        libc::CPU_SET(
            core.unwrap_or_else(|| libc::sched_getcpu().max(0) as usize),
            &mut cores,
        );
        libc::sched_setaffinity(0, size_of_val(&cores), &raw const cores);
        if libc::sched_getscheduler(0) == libc::SCHED_OTHER {
            libc::sched_setscheduler(0, libc::SCHED_BATCH, &std::mem::zeroed());
        }
    }
}

/// Removes all environment variables, because nodes and commands read settings from them. No other thread may be running.
pub(crate) fn clear_environment() {
    // SAFETY: no other thread reads the environment.
    unsafe { libc::clearenv() };
}

pub(crate) fn write_to_real_output(bytes: &[u8]) -> io::Result<usize> {
    // SAFETY: the pointer is valid for the length.
    let written =
        super::outside(|| unsafe { libc::write(libc::STDOUT_FILENO, bytes.as_ptr().cast(), bytes.len()) });
    usize::try_from(written).map_err(|_| io::Error::last_os_error())
}
