//! Ends the run if a simulated thread makes a system call that is not simulated, because its result would not follow from
//! the seed. A seccomp filter catches every way to the kernel, also in libraries.

use std::ffi::c_void;

use libc::{BPF_ABS, BPF_JEQ, BPF_JMP, BPF_K, BPF_LD, BPF_RET, BPF_W, c_int, c_long, sock_filter};

/// What the C library needs for memory and threads, and the simulator for its log.
const ALLOWED: &[c_long] = &[
    libc::SYS_futex,
    libc::SYS_write,
    libc::SYS_brk,
    libc::SYS_mmap,
    libc::SYS_mremap,
    libc::SYS_munmap,
    libc::SYS_mprotect,
    libc::SYS_madvise,
    libc::SYS_clone,
    libc::SYS_clone3,
    libc::SYS_exit,
    libc::SYS_exit_group,
    libc::SYS_gettid,
    libc::SYS_rseq,
    libc::SYS_set_robust_list,
    libc::SYS_sched_getaffinity,
    libc::SYS_sigaltstack,
    libc::SYS_rt_sigaction,
    libc::SYS_rt_sigprocmask,
    libc::SYS_rt_sigreturn,
    libc::SYS_restart_syscall,
];

/// The start of `siginfo_t` for SIGSYS.
#[repr(C)]
struct SignalInfo {
    header: [c_int; 3],
    address: *const c_void,
    system_call: c_int,
}

/// Applies the filter to the calling thread and to those that it starts.
pub(super) fn install() {
    let instruction = |code: u32, k: u32, jt: usize| sock_filter {
        code: code as u16,
        jt: jt as u8,
        jf: 0,
        k,
    };
    let mut filter = vec![instruction(BPF_LD | BPF_W | BPF_ABS, 0, 0)];
    for (index, &number) in ALLOWED.iter().enumerate() {
        filter.push(instruction(
            BPF_JMP | BPF_JEQ | BPF_K,
            number as u32,
            ALLOWED.len() - index,
        ));
    }
    filter.push(instruction(BPF_RET | BPF_K, libc::SECCOMP_RET_TRAP, 0));
    filter.push(instruction(BPF_RET | BPF_K, libc::SECCOMP_RET_ALLOW, 0));
    let program = libc::sock_fprog {
        len: filter.len() as u16,
        filter: filter.as_mut_ptr(),
    };
    // SAFETY: every pointer refers to an initialized local, and the handler has the signature that SA_SIGINFO requires.
    let result = unsafe {
        // Otherwise malloc reads files in /proc and /sys.
        libc::mallopt(libc::M_ARENA_MAX, 1);
        libc::mallopt(libc::M_TRIM_THRESHOLD, c_int::MAX);
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = (report as extern "C" fn(_, _, _)) as usize;
        action.sa_flags = libc::SA_SIGINFO;
        libc::sigaction(libc::SIGSYS, &raw const action, std::ptr::null_mut());
        libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1_usize, 0_usize, 0_usize, 0_usize);
        libc::prctl(
            libc::PR_SET_SECCOMP,
            libc::SECCOMP_MODE_FILTER as usize,
            &raw const program,
        )
    };
    let error = std::io::Error::last_os_error();
    assert!(
        result == 0,
        "cannot install the seccomp filter, which the simulator needs: {error}"
    );
}

extern "C" fn report(_: c_int, info: &SignalInfo, _: *mut c_void) {
    unsupported(&format!("system call {}", info.system_call));
}

pub(super) fn unsupported(what: &str) -> ! {
    let detail = format!("{what} is not simulated; use another call, or add it to tests/sim/src/os/calls");
    crate::report::fail_with_backtrace("unsimulated-call", detail)
}
