//! The calls that accept any descriptor: reads, writes, duplication and closing.

use std::ffi::{c_int, c_ulong, c_void};

use libc::iovec;
use protocol::checksum::crc32c;
use rand::RngExt;

use super::{files, sockets::running};
use crate::os::{
    Errno,
    descriptors::{Object, Source},
    kernel, scheduler,
};

replace! {
    fn read(fd: c_int, buffer: *mut c_void, len: usize) -> isize {
        read_into(fd, bytes(buffer, len), None)
    }

    fn pread64(fd: c_int, buffer: *mut c_void, len: usize, at: i64) -> isize {
        read_into(fd, bytes(buffer, len), Some(at as usize))
    }

    fn readv(fd: c_int, slices: *const iovec, count: c_int) -> isize {
        read_into(fd, first_slice(slices, count), None)
    }

    fn preadv64v2(fd: c_int, slices: *const iovec, count: c_int, at: i64, flags: c_int) -> isize {
        if flags & libc::RWF_NOWAIT == 0 {
            return read_into(fd, first_slice(slices, count), Some(at as usize));
        }
        // The seed also lets reads of cached pages fail, which then cost no transfer.
        if kernel(|kernel| kernel.rng.random_bool(0.2)) || !files::is_cached(fd, at as usize, first_slice(slices, count).len())? {
            return Err(libc::EAGAIN);
        }
        // A bad sector is never cached.
        files::read_cached(fd, first_slice(slices, count), Some(at as usize))
            .map_err(|error| if error == libc::EIO { libc::EAGAIN } else { error })
    }

    fn write(fd: c_int, buffer: *const c_void, len: usize) -> isize {
        write_from(fd, bytes(buffer.cast_mut(), len).to_vec(), None)
    }

    fn pwrite64(fd: c_int, buffer: *const c_void, len: usize, at: i64) -> isize {
        write_from(fd, bytes(buffer.cast_mut(), len).to_vec(), Some(at as usize))
    }

    fn writev(fd: c_int, slices: *const iovec, count: c_int) -> isize {
        write_from(fd, gather(slices, count), None)
    }

    fn pwritev64(fd: c_int, slices: *const iovec, count: c_int, at: i64) -> isize {
        write_from(fd, gather(slices, count), Some(at as usize))
    }

    fn sendfile64(to: c_int, from: c_int, at: *mut i64, len: usize) -> isize {
        // The standard library copies between files with reads and writes after this error.
        let at = at.as_mut().ok_or(libc::EINVAL)?;
        let mut buffer = vec![0; len.min(1 << 16)];
        let count = files::read_cached(from, &mut buffer, Some(*at as usize))?;
        buffer.truncate(count as usize);
        write_from(to, buffer, None).inspect(|&sent| *at += sent as i64)
    }

    fn copy_file_range(from: c_int, start: *mut i64, to: c_int, at: *mut i64, len: usize, flags: u32) -> isize {
        Err(libc::ENOSYS)
    }

    fn close(fd: c_int) -> c_int {
        kernel(|kernel| kernel.close(fd));
        Ok(0)
    }

    fn fcntl(fd: c_int, command: c_int, argument: usize) -> c_int {
        // Debug builds check with this that a descriptor is open, also after its process was killed.
        if command == libc::F_GETFD {
            return Ok(0);
        }
        match (command, running(|kernel| kernel.object(fd))?) {
            (libc::F_DUPFD_CLOEXEC, object) => Ok(kernel(|kernel| kernel.add_descriptor(object))),
            (libc::F_GETFL, Object::File(file)) => Ok(file.borrow().flags),
            (libc::F_SETFL, Object::File(file)) => {
                file.borrow_mut().flags = argument as c_int;
                Ok(0)
            }
            (libc::F_GETFL, _) => Ok(libc::O_NONBLOCK),
            (libc::F_SETFL | libc::F_SETFD, _) => Ok(0),
            _ => crate::os::guard::unsupported(&format!("fcntl command {command}")),
        }
    }

    fn ioctl(fd: c_int, request: c_ulong, argument: usize) -> c_int {
        if request == libc::FIONBIO { Ok(0) } else { Err(libc::ENOTTY) }
    }

    fn isatty(fd: c_int) -> c_int {
        Ok(0)
    }
}

pub(super) unsafe fn bytes<'a>(start: *mut c_void, len: usize) -> &'a mut [u8] {
    if len == 0 {
        return &mut [];
    }
    std::slice::from_raw_parts_mut(start.cast(), len)
}

/// A vectored read may be short, so it fills only one slice.
unsafe fn first_slice<'a>(slices: *const iovec, count: c_int) -> &'a mut [u8] {
    let slices = std::slice::from_raw_parts(slices, count as usize);
    let first = slices.iter().find(|slice| slice.iov_len > 0);
    first.map_or(&mut [], |slice| bytes(slice.iov_base, slice.iov_len))
}

pub(super) unsafe fn gather(slices: *const iovec, count: c_int) -> Vec<u8> {
    let mut all = Vec::new();
    for slice in std::slice::from_raw_parts(slices, count as usize) {
        all.extend_from_slice(bytes(slice.iov_base, slice.iov_len));
    }
    all
}

pub(super) fn read_into(fd: c_int, buffer: &mut [u8], at: Option<usize>) -> Result<isize, Errno> {
    match running(|kernel| kernel.object(fd))? {
        Object::File(_) => files::read(fd, buffer, at),
        Object::Source(Source::Socket(id)) => {
            Ok(kernel(|kernel| kernel.network.receive(id, buffer, false))? as isize)
        }
        Object::Silent if fd == libc::STDIN_FILENO => Ok(0),
        _ => Err(libc::EAGAIN),
    }
}

pub(super) fn write_from(fd: c_int, bytes: Vec<u8>, at: Option<usize>) -> Result<isize, Errno> {
    let mut count = bytes.len();
    if fd == libc::STDOUT_FILENO || fd == libc::STDERR_FILENO {
        // The caller holds a lock that all processes share, so it must keep its turn.
        kernel(|kernel| kernel.process().output.extend(bytes));
        return Ok(count as isize);
    }
    running(|kernel| kernel.record(crc32c(&bytes)));
    match kernel(|kernel| kernel.object(fd))? {
        Object::File(_) => return files::write(fd, bytes, at),
        Object::Source(Source::Socket(id)) => {
            count = kernel(|kernel| kernel.network.send(id, bytes, kernel.now, &mut kernel.rng))?;
        }
        Object::Source(event) => kernel(|kernel| kernel.notify(event)),
        Object::Poller(_) | Object::Silent => return Err(libc::EINVAL),
    }
    scheduler::maybe_preempt();
    Ok(count as isize)
}
