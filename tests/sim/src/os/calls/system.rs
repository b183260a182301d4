//! Clocks, randomness, and what a process can ask about itself and its machine.

use std::{
    cell::Cell,
    ffi::{c_char, c_int, c_long, c_uint, c_void},
    time::Duration,
};

use libc::{pid_t, rlimit, timespec};
use rand::Rng;

use crate::os::kernel;

/// The monotonic clock's value at the start of a run. Programs subtract durations from it.
const UPTIME: Duration = Duration::from_secs(1_000_000);

thread_local! {
    static IS_IN_FAR_FUTURE: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work` with a monotonic clock that no run reaches.
pub(super) fn in_far_future(work: impl FnOnce()) {
    IS_IN_FAR_FUTURE.set(true);
    work();
    IS_IN_FAR_FUTURE.set(false);
}

/// Reading a clock takes no time, so that a more detailed log does not change a run.
pub(super) fn read_clock(clock: c_int) -> Duration {
    kernel(|kernel| match clock {
        libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE => {
            let machine = kernel.process().machine;
            kernel.wall_clock(machine)
        }
        _ if IS_IN_FAR_FUTURE.get() => UPTIME * 1_000,
        _ => UPTIME + kernel.now,
    })
}

replace! {
    fn clock_gettime(clock: c_int, time: *mut timespec) -> c_int {
        let now = read_clock(clock);
        (*time).tv_sec = now.as_secs() as i64;
        (*time).tv_nsec = now.subsec_nanos().into();
        Ok(0)
    }

    fn getrandom(buffer: *mut c_void, len: usize, flags: c_uint) -> isize {
        if len > 0 {
            kernel(|kernel| kernel.rng.fill_bytes(std::slice::from_raw_parts_mut(buffer.cast(), len)));
        }
        Ok(len as isize)
    }

    fn getpid() -> pid_t {
        Ok(kernel(|kernel| kernel.thread().process) as pid_t + 1_000)
    }

    fn sched_getaffinity(process: pid_t, size: usize, cores: *mut libc::cpu_set_t) -> c_int {
        libc::CPU_ZERO(&mut *cores);
        for core in 0..kernel(|kernel| kernel.machine().cores) {
            libc::CPU_SET(core, &mut *cores);
        }
        Ok(0)
    }

    fn getrlimit64(resource: c_uint, limit: *mut rlimit) -> c_int {
        let files = kernel(|kernel| kernel.machine().open_file_limit);
        let value = if resource == libc::RLIMIT_NOFILE { files } else { libc::RLIM_INFINITY };
        *limit = rlimit { rlim_cur: value, rlim_max: value };
        Ok(0)
    }

    fn getrlimit(resource: c_uint, limit: *mut rlimit) -> c_int {
        Ok(getrlimit64(resource, limit))
    }

    fn getrusage(who: c_int, usage: *mut libc::rusage) -> c_int {
        *usage = std::mem::zeroed();
        (*usage).ru_inblock = kernel(|kernel| kernel.thread().read_bytes / 512) as c_long;
        Ok(0)
    }

    fn sysconf(name: c_int) -> c_long {
        match name {
            libc::_SC_PHYS_PAGES => Ok(1 << 21),
            _ => Ok(crate::os::outside(|| sysconf(name))),
        }
    }

    fn uname(names: *mut libc::utsname) -> c_int {
        *names = std::mem::zeroed();
        for (field, text) in [(&mut (*names).release, "6.1.0"), (&mut (*names).nodename, "simulated")] {
            for (place, byte) in field.iter_mut().zip(text.bytes()) {
                *place = byte as c_char;
            }
        }
        Ok(0)
    }

    // The seed schedules the threads, whatever their priority.
    fn nice(increment: c_int) -> c_int {
        Ok(0)
    }

    fn getpriority(kind: c_uint, id: c_uint) -> c_int {
        Ok(0)
    }

    fn setpriority(kind: c_uint, id: c_uint, priority: c_int) -> c_int {
        Ok(0)
    }
}
