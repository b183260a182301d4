//! The functions of the C library that the simulator replaces. The linker prefers these definitions to the library's.
//!
//! Their callers keep the C library's contract, so every pointer is valid for the length that comes with it.
#![expect(
    unsafe_op_in_unsafe_fn,
    reason = "the C library's contract is the only safety condition"
)]

/// Defines functions of the C library. The body returns the result or an `errno`. A thread outside the simulation gets
/// the library's function. On Linux, a variadic function can be defined with its arguments spelled out.
macro_rules! replace {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty $body:block)*) => {$(
        #[unsafe(no_mangle)]
        #[allow(unused_variables, reason = "the real function needs every argument")]
        unsafe extern "C" fn $name($($argument: $type),*) -> $result {
            #[allow(clippy::unnecessary_wraps, reason = "other functions can fail")]
            unsafe fn simulated($($argument: $type),*) -> Result<$result, $crate::os::Errno> $body

            if $crate::os::is_simulated() {
                return simulated($($argument),*).unwrap_or_else($crate::os::calls::failure);
            }
            real!($name($($argument: $type),*) -> $result)
        }
    )*};
}

/// Calls the C library's own function.
macro_rules! real {
    ($name:ident($($argument:ident: $type:ty),*) -> $result:ty) => {{
        use std::{ffi::c_void, sync::atomic::{AtomicPtr, Ordering::Relaxed}};
        type Function = unsafe extern "C" fn($($type),*) -> $result;
        static ADDRESS: AtomicPtr<c_void> = AtomicPtr::new(std::ptr::null_mut());
        if ADDRESS.load(Relaxed).is_null() {
            let name = concat!(stringify!($name), "\0");
            ADDRESS.store(libc::dlsym(libc::RTLD_NEXT, name.as_ptr().cast()), Relaxed);
        }
        std::mem::transmute::<*mut c_void, Function>(ADDRESS.load(Relaxed))($($argument),*)
    }};
}

mod descriptors;
mod directories;
mod files;
mod names;
mod sockets;
mod system;
mod threads;

use std::time::Duration;

use super::Errno;

/// A result type of the C library, with the value that stands for a failure.
trait CallResult {
    const FAILURE: Self;
}

impl CallResult for i32 {
    const FAILURE: Self = -1;
}

impl CallResult for i64 {
    const FAILURE: Self = -1;
}

impl CallResult for isize {
    const FAILURE: Self = -1;
}

impl<T> CallResult for *mut T {
    const FAILURE: Self = std::ptr::null_mut();
}

fn failure<T: CallResult>(error: Errno) -> T {
    // SAFETY: the location is the calling thread's `errno`.
    unsafe { *libc::__errno_location() = error };
    T::FAILURE
}

fn duration(time: &libc::timespec) -> Duration {
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
