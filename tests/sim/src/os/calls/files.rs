//! Calls on open files, and the delays and faults of every disk operation.

use std::{
    ffi::{c_int, c_uint},
    rc::Rc,
    time::Duration,
};

use rand::RngExt;

use super::{duration, sockets::running};
use crate::os::{
    DRIVER, DiskId, DiskOperation, Errno, Inode, Kernel, descriptors::OpenFile, kernel, machine::ROOT_DISK,
    scheduler,
};

/// A disk counts as slow while an operation waits longer than this in its queue.
const LONG_WAIT: Duration = Duration::from_millis(50);

replace! {
    fn fsync(fd: c_int) -> c_int {
        sync(fd)
    }

    fn fdatasync(fd: c_int) -> c_int {
        sync(fd)
    }

    fn syncfs(fd: c_int) -> c_int {
        let file = describe(fd)?;
        let dirty = kernel(|kernel| kernel.disk(file.disk).take_all_dirty());
        transfer((file.disk, file.inode), DiskOperation::Sync, Some(dirty))?;
        kernel(|kernel| kernel.disk(file.disk).sync_all());
        Ok(0)
    }

    // It starts the write-back of the whole file, and promises nothing about a power loss.
    fn sync_file_range(fd: c_int, at: i64, len: i64, flags: c_uint) -> c_int {
        let file = describe(fd)?;
        kernel(|kernel| {
            let dirty = kernel.disk(file.disk).take_dirty(file.inode);
            kernel.submit_to_disk(file.disk, dirty);
        });
        Ok(0)
    }

    fn posix_fadvise64(fd: c_int, at: i64, len: i64, advice: c_int) -> c_int {
        Ok(0)
    }

    fn fchmod(fd: c_int, mode: c_uint) -> c_int {
        Ok(0)
    }

    fn ftruncate64(fd: c_int, len: i64) -> c_int {
        let file = describe(fd)?;
        operate((file.disk, file.inode), DiskOperation::Truncate)?;
        kernel(|kernel| kernel.disk(file.disk).truncate(file.inode, len as usize))?;
        Ok(0)
    }

    fn fallocate64(fd: c_int, mode: c_int, at: i64, len: i64) -> c_int {
        let (file, end) = (describe(fd)?, (at + len) as usize);
        if mode & !libc::FALLOC_FL_KEEP_SIZE != 0 {
            return Err(libc::EOPNOTSUPP);
        }
        operate((file.disk, file.inode), DiskOperation::Write)?;
        kernel(|kernel| {
            let disk = kernel.disk(file.disk);
            let growth = end.saturating_sub(disk.contents(file.inode)?.allocated());
            disk.require_space(growth)?;
            let contents = disk.contents(file.inode)?;
            if mode == 0 && contents.len() < end {
                contents.set_len(end);
            }
            contents.reserved = contents.reserved.max(end);
            Ok(0)
        })
    }

    fn lseek64(fd: c_int, offset: i64, whence: c_int) -> i64 {
        let file = describe(fd)?;
        kernel(|kernel| {
            let base = match whence {
                libc::SEEK_SET => 0,
                libc::SEEK_CUR => file.position,
                libc::SEEK_END => kernel.disk(file.disk).contents(file.inode)?.len(),
                _ => return Err(libc::EINVAL),
            };
            let position = base.checked_add_signed(offset as isize).ok_or(libc::EINVAL)?;
            kernel.open_file(fd)?.borrow_mut().position = position;
            Ok(position as i64)
        })
    }

    fn futimens(fd: c_int, times: *const [libc::timespec; 2]) -> c_int {
        let file = describe(fd)?;
        kernel(|kernel| {
            let modified = match (*times)[1].tv_nsec {
                libc::UTIME_OMIT => return Ok(0),
                libc::UTIME_NOW => file_time(kernel),
                _ => duration(&(*times)[1]),
            };
            kernel.disk(file.disk).file(file.inode)?.modified = modified;
            Ok(0)
        })
    }

    // Every lock is exclusive, and no call waits for one.
    fn flock(fd: c_int, operation: c_int) -> c_int {
        running(|kernel| {
            let file = kernel.open_file(fd)?;
            let key = (file.borrow().disk, file.borrow().inode);
            let holder = kernel.descriptors.locks.entry(key).or_default();
            if holder.upgrade().is_some_and(|holder| !Rc::ptr_eq(&holder, &file)) {
                return if operation == libc::LOCK_UN { Ok(0) } else { Err(libc::EWOULDBLOCK) };
            }
            *holder = if operation == libc::LOCK_UN { std::rc::Weak::new() } else { Rc::downgrade(&file) };
            Ok(0)
        })
    }
}

pub(super) fn describe(fd: c_int) -> Result<OpenFile, Errno> {
    running(|kernel| Ok(*kernel.open_file(fd)?.borrow()))
}

pub(super) fn file_time(kernel: &mut Kernel) -> Duration {
    let machine = kernel.process().machine;
    kernel.wall_clock(machine)
}

/// Whether the calling thread still runs tokio's tasks. After `block_in_place`, a worker can become a blocking thread.
fn runs_tasks() -> bool {
    // A worker defers the wake-up of a task that yields, so it keeps a clone of the waker.
    struct Unused;
    impl futures::task::ArcWake for Unused {
        fn wake_by_ref(_: &std::sync::Arc<Self>) {}
    }
    let unused = std::sync::Arc::new(Unused);
    let waker = futures::task::waker_ref(&unused);
    let _ = std::pin::pin!(tokio::task::yield_now()).poll(&mut std::task::Context::from_waker(&waker));
    std::sync::Arc::strong_count(&unused) > 1
}

/// Fails the run if a thread that serves requests is about to wait for `what`.
pub(super) fn forbid_worker(what: std::fmt::Arguments<'_>) {
    if kernel(Kernel::is_serving_worker) && runs_tasks() {
        crate::report::fail_with_backtrace(
            "worker-blocks",
            format_args!("a worker thread of tokio waits for {what}"),
        );
    }
}

/// Comes before the effect of a disk operation on a file or in a directory. It takes the operation's time, and may fail it or
/// end the process.
pub(super) fn operate(target: (DiskId, Inode), operation: DiskOperation) -> Result<(), Errno> {
    transfer(target, operation, None)
}

/// Like [`operate`]. With `bytes`, it is a request to the device. That waits until its bytes and everything that was queued
/// before are transferred, and then takes the device's latency.
fn transfer(
    (disk, inode): (DiskId, Inode),
    operation: DiskOperation,
    bytes: Option<usize>,
) -> Result<(), Errno> {
    if disk == ROOT_DISK || running(|kernel| kernel.thread().process == DRIVER) {
        return Ok(());
    }
    forbid_worker(format_args!("the disk: {operation:?}"));
    scheduler::sleep(kernel(|kernel| {
        let queued = bytes.map_or(Duration::ZERO, |bytes| kernel.submit_to_disk(disk, bytes));
        let disk = &mut kernel.disks[disk];
        let longest = match operation {
            DiskOperation::Sync => disk.sync_time + disk.faults.delay,
            _ if bytes.is_some() => disk.sync_time / 2 + disk.faults.delay / 10,
            _ => Duration::from_micros(20) + disk.faults.delay / 10,
        };
        let mut stall = disk.faults.stall(operation);
        let lasting = kernel.sync_delay + disk.faults.sync_delay;
        if operation == DiskOperation::Sync && !lasting.is_zero() {
            stall += lasting.mul_f64(kernel.rng.random_range(0.95..1.0));
        }
        let time = queued + longest.mul_f64(kernel.rng.random_range(0.1..1.0)) + stall;
        if !(disk.faults.delay + stall).is_zero() || queued > LONG_WAIT {
            disk.faults.slow_until = disk.faults.slow_until.max(kernel.now + time);
        }
        time
    }));
    while let Some(left) = kernel(|kernel| kernel.disks[disk].faults.hung_until.checked_sub(kernel.now)) {
        scheduler::sleep(left.min(Duration::from_millis(500)));
    }
    if let Some(outage) = kernel(|kernel| kernel.disk(disk).faults.spring_trap(operation)) {
        tracing::warn!(?outage, "outage before a disk operation: {operation:?}");
        kernel(|kernel| kernel.cause(&outage));
        scheduler::freeze_if_killed();
    }
    let fails = kernel(|kernel| {
        let disk = &mut kernel.disks[disk];
        disk.faults
            .failing
            .take_if(|failing| *failing == operation)
            .is_some()
            || (disk.faults.error_rate > 0.0 && kernel.rng.random_bool(disk.faults.error_rate))
    });
    if fails {
        kernel(|kernel| kernel.disk(disk).note_failure(inode));
        tracing::warn!("a disk operation fails: {operation:?}");
        return Err(libc::EIO);
    }
    Ok(())
}

fn sync(fd: c_int) -> Result<c_int, Errno> {
    let file = describe(fd)?;
    let (names, bytes, dirty) = kernel(|kernel| {
        let disk = kernel.disk(file.disk);
        (
            disk.version(),
            disk.contents(file.inode).map(|contents| contents.version()),
            disk.take_dirty(file.inode),
        )
    });
    let result = transfer((file.disk, file.inode), DiskOperation::Sync, Some(dirty));
    kernel(|kernel| {
        let disk = kernel.disk(file.disk);
        disk.synced_files.insert(file.inode);
        match bytes {
            Ok(version) => disk.contents(file.inode)?.sync(version, result.is_err()),
            Err(_) if result.is_ok() => disk.sync_directory(file.inode, names),
            Err(_) => {}
        }
        result.map(|()| 0)
    })
}

pub(super) fn read(fd: c_int, buffer: &mut [u8], at: Option<usize>) -> Result<isize, Errno> {
    let file = describe(fd)?;
    let loaded = kernel(|kernel| {
        let (start, is_driver) = (at.unwrap_or(file.position), kernel.thread().process == DRIVER);
        let disk = kernel.disk(file.disk);
        let is_uncached = file.flags & libc::O_DIRECT != 0 || disk.is_remote;
        let contents = disk.contents(file.inode).ok().filter(|_| !is_driver)?;
        let len = buffer.len().min(contents.len().saturating_sub(start));
        let bytes = if is_uncached {
            len
        } else {
            contents.load(start, len)
        };
        kernel.thread().read_bytes += bytes;
        (bytes > 0).then_some(bytes)
    });
    transfer((file.disk, file.inode), DiskOperation::Read, loaded)?;
    read_cached(fd, buffer, at)
}

pub(super) fn is_cached(fd: c_int, at: usize, len: usize) -> Result<bool, Errno> {
    let file = describe(fd)?;
    kernel(|kernel| Ok(kernel.disk(file.disk).contents(file.inode)?.is_cached(at, len)))
}

pub(super) fn read_cached(fd: c_int, buffer: &mut [u8], at: Option<usize>) -> Result<isize, Errno> {
    running(|kernel| {
        let file = kernel.open_file(fd)?;
        let mut file = file.borrow_mut();
        let (start, is_driver) = (at.unwrap_or(file.position), kernel.thread().process == DRIVER);
        let contents = kernel.disk(file.disk).contents(file.inode)?;
        // As on Linux, a read returns the bytes before a bad sector, and the next one fails.
        let len = match contents.readable(start).filter(|_| !is_driver) {
            Some(0) => return Err(libc::EIO),
            readable => buffer.len().min(readable.unwrap_or(usize::MAX)),
        };
        let count = contents.read(start, &mut buffer[..len]);
        if at.is_none() {
            file.position += count;
        }
        Ok(count as isize)
    })
}

/// A write that fails may store a part of its bytes, unless it overwrites bytes of only one sector. Linux copies to the page
/// cache a page at a time, and reports an error only between pages.
pub(super) fn write(fd: c_int, mut bytes: Vec<u8>, at: Option<usize>) -> Result<isize, Errno> {
    let file = describe(fd)?;
    let is_direct = file.flags & libc::O_DIRECT != 0;
    let queued = is_direct.then_some(bytes.len());
    let result = transfer((file.disk, file.inode), DiskOperation::Write, queued);
    kernel(|kernel| {
        let (file, now) = (kernel.open_file(fd)?, file_time(kernel));
        let mut file = file.borrow_mut();
        if file.flags & libc::O_ACCMODE == libc::O_RDONLY {
            return Err(libc::EBADF);
        }
        let disk = &mut kernel.disks[file.disk];
        let contents = disk.contents(file.inode)?;
        let appends = file.flags & libc::O_APPEND != 0;
        let start = if appends {
            contents.len()
        } else {
            at.unwrap_or(file.position)
        };
        let room = contents.allocated().saturating_sub(start);
        let is_atomic = contents.overwrites_one_sector(start, bytes.len());
        match disk.require_space(bytes.len().saturating_sub(room)) {
            Err(error) if room == 0 => return Err(error),
            Err(_) => bytes.truncate(room),
            Ok(()) if result.is_err() => {
                let stored = kernel.rng.random_range(0..=bytes.len());
                if stored < bytes.len() {
                    bytes.truncate(if is_atomic { 0 } else { stored });
                }
            }
            Ok(()) => {}
        }
        let count = bytes.len();
        if count > 0 {
            let contents = disk.contents(file.inode)?;
            contents.write(start, bytes);
            contents.dirty += if is_direct { 0 } else { count };
            disk.file(file.inode)?.modified = now;
        }
        if at.is_none() {
            file.position = start + count;
        }
        result.map(|()| count as isize)
    })
}
