//! Threads, futexes and sleeps.

use std::{
    ffi::{CStr, c_char, c_int, c_long, c_void},
    sync::{
        LazyLock,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use libc::{pthread_attr_t, pthread_t, timespec};

use super::{duration, system};
use crate::os::{
    CURRENT, DRIVER, Errno, guard, kernel,
    scheduler::{self, ThreadId},
};

type ThreadMain = unsafe extern "C" fn(*mut c_void) -> *mut c_void;

struct Start {
    id: ThreadId,
    turn: &'static AtomicU32,
    main: ThreadMain,
    argument: *mut c_void,
}

replace! {
    fn pthread_create(
        handle: *mut pthread_t, attributes: *const pthread_attr_t, main: ThreadMain, argument: *mut c_void
    ) -> c_int {
        scheduler::freeze_if_killed();
        let (id, turn) = kernel(|kernel| {
            let process = kernel.thread().process;
            kernel.scheduler.add(process)
        });
        let argument = Box::into_raw(Box::new(Start { id, turn, main, argument })).cast();
        let error = crate::os::outside(|| pthread_create(handle, attributes, start, argument));
        assert_eq!(error, 0, "cannot start a thread; raise the limit on processes (ulimit -u)");
        kernel(|kernel| kernel.scheduler.set_handle(id, *handle));
        Ok(0)
    }

    fn pthread_join(handle: pthread_t, result: *mut *mut c_void) -> c_int {
        while let Some(end) = kernel(|kernel| kernel.scheduler.end_of(handle)) {
            scheduler::wait(Some(end), None);
        }
        Ok(crate::os::outside(|| pthread_join(handle, result)))
    }

    fn pthread_setname_np(handle: pthread_t, name: *const c_char) -> c_int {
        // All nodes share sled's pool of threads, so it must outlive the node that started it.
        if CStr::from_ptr(name).to_bytes().starts_with(b"sled-io") {
            kernel(|kernel| kernel.thread().process = DRIVER);
        }
        Ok(0)
    }

    fn sched_yield() -> c_int {
        scheduler::sleep(Duration::from_micros(2));
        Ok(0)
    }

    fn nanosleep(time: *const timespec, remaining: *mut timespec) -> c_int {
        scheduler::sleep(duration(&*time));
        Ok(0)
    }

    fn clock_nanosleep(clock: c_int, flags: c_int, time: *const timespec, remaining: *mut timespec) -> c_int {
        let start = if flags == libc::TIMER_ABSTIME { system::read_clock(clock) } else { Duration::ZERO };
        scheduler::sleep(duration(&*time).saturating_sub(start));
        Ok(0)
    }

    fn syscall(number: c_long, a: usize, b: usize, c: usize, d: usize, e: usize, f: usize) -> c_long {
        match number {
            libc::SYS_futex => futex(a as *mut u32, b as c_int, c as u32, (d as *const timespec).as_ref()),
            libc::SYS_getrandom => Ok(libc::getrandom(a as *mut c_void, b, 0) as c_long),
            libc::SYS_gettid => Ok(scheduler::current() as c_long + 1),
            libc::SYS_copy_file_range => Err(libc::ENOSYS),
            _ => guard::unsupported(&format!("system call {number}")),
        }
    }
}

unsafe extern "C" fn start(start: *mut c_void) -> *mut c_void {
    /// The destructor of this key runs after those of Rust's thread-local values, which may still take locks.
    static END: LazyLock<libc::pthread_key_t> = LazyLock::new(|| {
        extern "C" fn end(_: *mut c_void) {
            scheduler::end_thread();
        }
        let mut key = 0;
        // SAFETY: `key` is a valid place for the result.
        unsafe { libc::pthread_key_create(&raw mut key, Some(end)) };
        key
    });
    let start = Box::from_raw(start.cast::<Start>());
    scheduler::wait_for_turn(start.turn);
    CURRENT.set(Some(start.id));
    libc::pthread_setspecific(*END, std::ptr::dangling());
    disable_fair_unlocking();
    (start.main)(start.argument)
}

/// sled's version of parking_lot sometimes hands a lock to a waiter, at times that depend on the lock's address. Its table of timers is
/// created, or replaced by a larger one, when a thread first parks. A table from the far future never times out.
unsafe fn disable_fair_unlocking() {
    use parking_lot_core_of_sled::{DEFAULT_PARK_TOKEN, park};
    system::in_far_future(|| {
        park(0, || false, || (), |_, _| (), DEFAULT_PARK_TOKEN, None);
    });
}

unsafe fn futex(
    word: *mut u32,
    operation: c_int,
    value: u32,
    timeout: Option<&timespec>,
) -> Result<c_long, Errno> {
    let timeout = match operation & !libc::FUTEX_PRIVATE_FLAG {
        libc::FUTEX_WAKE => {
            let woken = kernel(|kernel| kernel.wake_futex(word.addr(), value as usize));
            if woken > 0 {
                scheduler::maybe_preempt();
            }
            return Ok(woken as c_long);
        }
        libc::FUTEX_WAIT => timeout.map(duration),
        libc::FUTEX_WAIT_BITSET => {
            timeout.map(|end| duration(end).saturating_sub(system::read_clock(libc::CLOCK_MONOTONIC)))
        }
        other => guard::unsupported(&format!("futex operation {other}")),
    };
    if AtomicU32::from_ptr(word).load(Ordering::SeqCst) != value {
        return Err(libc::EAGAIN);
    }
    let deadline = timeout.map(|timeout| kernel(|kernel| kernel.now.saturating_add(timeout)));
    if scheduler::wait(Some(word.addr()), deadline) {
        Ok(0)
    } else {
        Err(libc::ETIMEDOUT)
    }
}
