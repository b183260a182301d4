//! Calls that take a path. All machines share one tree of paths, in which each disk is a top-level directory.

use std::{
    cell::RefCell,
    ffi::{CStr, c_char, c_int, c_uint},
    rc::Rc,
    time::Duration,
};

use libc::{AT_FDCWD, dirent64};
use rand::seq::SliceRandom;

use super::{
    files::{describe, file_time, operate},
    sockets::running,
};
use crate::os::{
    Contents, DiskId, DiskOperation, Errno, Inode, Kernel,
    descriptors::{Object, OpenFile},
    disk::{CAPACITY, Entry, ROOT},
    kernel,
    machine::ROOT_DISK,
};

const BLOCK: u64 = 4096;

/// What `opendir` returns.
struct Listing {
    fd: c_int,
    entries: Vec<(String, Inode, u8)>,
    current: dirent64,
}

replace! {
    fn open64(path: *const c_char, flags: c_int, mode: c_uint) -> c_int {
        open_at(AT_FDCWD, path, flags)
    }

    fn openat64(base: c_int, path: *const c_char, flags: c_int, mode: c_uint) -> c_int {
        open_at(base, path, flags)
    }

    fn mkdir(path: *const c_char, mode: c_uint) -> c_int {
        let (disk, entry) = resolve(AT_FDCWD, path)?;
        if kernel(|kernel| kernel.disk(disk).lookup(&entry)).is_ok() {
            return Err(libc::EEXIST);
        }
        create(disk, entry, None).map(|_| 0)
    }

    // Simulated files have no permissions.
    fn chmod(path: *const c_char, mode: c_uint) -> c_int {
        Ok(0)
    }

    fn unlink(path: *const c_char) -> c_int {
        remove(AT_FDCWD, path, false)
    }

    fn rmdir(path: *const c_char) -> c_int {
        remove(AT_FDCWD, path, true)
    }

    fn unlinkat(base: c_int, path: *const c_char, flags: c_int) -> c_int {
        remove(base, path, flags & libc::AT_REMOVEDIR != 0)
    }

    fn rename(from: *const c_char, to: *const c_char) -> c_int {
        let (disk, from, to) = resolve_both(from, to, DiskOperation::Rename)?;
        kernel(|kernel| kernel.disk(disk).rename(from, to)).map(|()| 0)
    }

    fn renameat2(from_base: c_int, from: *const c_char, to_base: c_int, to: *const c_char, flags: c_uint) -> c_int {
        if flags != libc::RENAME_EXCHANGE {
            return Err(libc::EINVAL);
        }
        let (disk, from, to) = resolve_both(from, to, DiskOperation::Rename)?;
        kernel(|kernel| kernel.disk(disk).exchange(from, to)).map(|()| 0)
    }

    fn access(path: *const c_char, mode: c_int) -> c_int {
        find(AT_FDCWD, path).map(|_| 0)
    }

    fn linkat(from_base: c_int, from: *const c_char, to_base: c_int, to: *const c_char, flags: c_int) -> c_int {
        let (disk, from, to) = resolve_both(from, to, DiskOperation::Create)?;
        kernel(|kernel| kernel.disk(disk).link(&from, to)).map(|()| 0)
    }

    // There are no symbolic links.
    fn readlink(path: *const c_char, buffer: *mut c_char, len: usize) -> isize {
        find(AT_FDCWD, path).and(Err(libc::EINVAL))
    }

    fn realpath(path: *const c_char, buffer: *mut c_char) -> *mut c_char {
        find(AT_FDCWD, path)?;
        let text = format!("/{}\0", components(&CStr::from_ptr(path).to_string_lossy()).join("/"));
        Ok(libc::strdup(text.as_ptr().cast()))
    }

    fn getcwd(buffer: *mut c_char, len: usize) -> *mut c_char {
        Ok(libc::strcpy(buffer, c"/".as_ptr()))
    }

    fn statx(base: c_int, path: *const c_char, flags: c_int, mask: c_uint, status: *mut libc::statx) -> c_int {
        // The standard library passes null to learn whether the call exists.
        let status = status.as_mut().ok_or(libc::EFAULT)?;
        let (disk, inode) = find(base, path)?;
        *status = std::mem::zeroed();
        kernel(|kernel| describe_into(kernel, disk, inode, status)).map(|()| 0)
    }

    fn statvfs64(path: *const c_char, status: *mut libc::statvfs64) -> c_int {
        let (disk, _) = find(AT_FDCWD, path)?;
        let free = kernel(|kernel| kernel.disk(disk).free_bytes()) / BLOCK;
        *status = std::mem::zeroed();
        let status = &mut *status;
        (status.f_bsize, status.f_frsize, status.f_fsid) = (BLOCK, BLOCK, disk as u64);
        (status.f_blocks, status.f_bfree, status.f_bavail) = (CAPACITY / BLOCK, free, free);
        Ok(0)
    }

    fn fstatfs64(fd: c_int, status: *mut libc::statfs64) -> c_int {
        *status = std::mem::zeroed();
        (*status).f_type = libc::EXT4_SUPER_MAGIC;
        Ok(0)
    }

    fn opendir(path: *const c_char) -> *mut Listing {
        list(open_at(AT_FDCWD, path, libc::O_DIRECTORY)?)
    }

    fn fdopendir(fd: c_int) -> *mut Listing {
        list(fd)
    }

    fn readdir64(listing: *mut Listing) -> *mut dirent64 {
        let Listing { entries, current, .. } = &mut *listing;
        // An `errno` of zero marks the end.
        let (name, inode, kind) = entries.pop().ok_or(0)?;
        (current.d_ino, current.d_type, current.d_name) = (inode, kind, [0; 256]);
        for (place, byte) in current.d_name.iter_mut().zip(name.bytes()) {
            *place = byte as c_char;
        }
        Ok(current)
    }

    fn dirfd(listing: *mut Listing) -> c_int {
        Ok((*listing).fd)
    }

    fn closedir(listing: *mut Listing) -> c_int {
        Ok(libc::close(Box::from_raw(listing).fd))
    }
}

fn components(path: &str) -> Vec<&str> {
    let mut names = Vec::new();
    for name in path.split('/') {
        match name {
            "" | "." => {}
            ".." => drop(names.pop()),
            name => names.push(name),
        }
    }
    names
}

/// Finds the directory that holds a path. The name is empty if the path is the base itself, or a disk's root.
unsafe fn resolve(base: c_int, path: *const c_char) -> Result<(DiskId, Entry), Errno> {
    let path = CStr::from_ptr(path).to_string_lossy();
    let mut names = components(&path);
    if names.iter().any(|name| name.len() > 255) {
        return Err(libc::ENAMETOOLONG);
    }
    let (disk, mut directory) = if base == AT_FDCWD || path.starts_with('/') {
        let mount = running(|kernel| kernel.mounts.get(*names.first()?).copied());
        names.drain(..usize::from(mount.is_some()));
        (mount.unwrap_or(ROOT_DISK), ROOT)
    } else {
        describe(base).map(|base| (base.disk, base.inode))?
    };
    let last = names.pop().unwrap_or_default();
    for name in names {
        directory = kernel(|kernel| kernel.disk(disk).lookup(&(directory, name.to_owned())))?;
    }
    Ok((disk, (directory, last.to_owned())))
}

unsafe fn resolve_both(
    from: *const c_char,
    to: *const c_char,
    operation: DiskOperation,
) -> Result<(DiskId, Entry, Entry), Errno> {
    operate(find(AT_FDCWD, from)?, operation)?;
    let ((disk, from), (other_disk, to)) = (resolve(AT_FDCWD, from)?, resolve(AT_FDCWD, to)?);
    if disk == other_disk {
        Ok((disk, from, to))
    } else {
        Err(libc::EXDEV)
    }
}

unsafe fn find(base: c_int, path: *const c_char) -> Result<(DiskId, Inode), Errno> {
    if *path == 0 {
        return describe(base)
            .map(|file| (file.disk, file.inode))
            .or(Err(libc::ENOENT));
    }
    let (disk, entry) = resolve(base, path)?;
    Ok((disk, kernel(|kernel| kernel.disk(disk).lookup(&entry))?))
}

fn create(disk: DiskId, entry: Entry, contents: Option<Contents>) -> Result<Inode, Errno> {
    operate((disk, entry.0), DiskOperation::Create)?;
    kernel(|kernel| {
        let now = file_time(kernel);
        kernel.disk(disk).create(entry, contents, now)
    })
}

unsafe fn remove(base: c_int, path: *const c_char, as_directory: bool) -> Result<c_int, Errno> {
    operate(find(base, path)?, DiskOperation::Remove)?;
    let (disk, entry) = resolve(base, path)?;
    kernel(|kernel| kernel.disk(disk).remove(entry, as_directory)).map(|()| 0)
}

unsafe fn open_at(base: c_int, path: *const c_char, flags: c_int) -> Result<c_int, Errno> {
    let has = |flag: c_int| flags & flag == flag;
    if has(libc::O_TMPFILE) || has(libc::O_DSYNC) {
        return Err(libc::EOPNOTSUPP);
    }
    let (disk, entry) = if CStr::from_ptr(path) == c"/proc/sys/kernel/random/boot_id" {
        (ROOT_DISK, kernel(boot_id)?)
    } else if CStr::from_ptr(path) == c"/dev/fd" {
        // Nodes count its entries, and any small directory will do.
        (ROOT_DISK, (ROOT, String::new()))
    } else {
        resolve(base, path)?
    };
    let lookup = || kernel(|kernel| kernel.disk(disk).lookup(&entry));
    let inode = match lookup() {
        Err(libc::ENOENT) if has(libc::O_CREAT) => {
            match create(disk, entry.clone(), Some(Contents::default())) {
                Err(libc::EEXIST) if !has(libc::O_EXCL) => lookup()?,
                created => created?,
            }
        }
        Ok(_) if has(libc::O_CREAT | libc::O_EXCL) => return Err(libc::EEXIST),
        Ok(inode) if has(libc::O_TRUNC) => {
            operate((disk, inode), DiskOperation::Truncate)?;
            kernel(|kernel| {
                kernel
                    .disk(disk)
                    .contents(inode)
                    .map(|contents| contents.set_len(0))
            })?;
            inode
        }
        found => found?,
    };
    kernel(|kernel| match kernel.disk(disk).is_directory(inode) {
        false if has(libc::O_DIRECTORY) => Err(libc::ENOTDIR),
        true if flags & libc::O_ACCMODE != libc::O_RDONLY => Err(libc::EISDIR),
        _ => {
            let file = OpenFile {
                disk,
                inode,
                position: 0,
                flags,
            };
            Ok(kernel.add_descriptor(Object::File(Rc::new(RefCell::new(file)))))
        }
    })
}

/// A file whose contents identify the machine and its current boot.
fn boot_id(kernel: &mut Kernel) -> Result<Entry, Errno> {
    let machine = kernel.machine();
    let id = format!(
        "{:08x}-0000-4000-8000-{:012x}",
        machine.address.to_bits(),
        machine.boots
    );
    let (entry, mut contents) = ((ROOT, id.clone()), Contents::default());
    contents.write(0, id.into_bytes());
    match kernel
        .disk(ROOT_DISK)
        .create(entry.clone(), Some(contents), Duration::ZERO)
    {
        Ok(_) | Err(libc::EEXIST) => Ok(entry),
        Err(error) => Err(error),
    }
}

fn describe_into(
    kernel: &mut Kernel,
    disk: DiskId,
    inode: Inode,
    status: &mut libc::statx,
) -> Result<(), Errno> {
    let file = kernel.disk(disk).file(inode)?;
    let (kind, len, allocated) = match &file.contents {
        Some(contents) => (
            libc::S_IFREG | 0o600,
            contents.len() as u64,
            contents.allocated() as u64,
        ),
        None => (libc::S_IFDIR | 0o700, BLOCK, BLOCK),
    };
    (status.stx_mask, status.stx_mode) = (libc::STATX_ALL, kind as u16);
    (status.stx_dev_minor, status.stx_ino, status.stx_nlink) = (disk as u32, inode, file.links);
    (status.stx_size, status.stx_blocks, status.stx_blksize) = (len, allocated / 512, BLOCK as u32);
    for (place, time) in [
        (&mut status.stx_btime, file.created),
        (&mut status.stx_mtime, file.modified),
    ] {
        (place.tv_sec, place.tv_nsec) = (time.as_secs() as i64, time.subsec_nanos());
    }
    (status.stx_ctime, status.stx_atime) = (status.stx_mtime, status.stx_mtime);
    Ok(())
}

/// Lists a directory in an order that the seed chooses.
unsafe fn list(fd: c_int) -> Result<*mut Listing, Errno> {
    let directory = describe(fd)?;
    let entries = kernel(|kernel| {
        let disk = &kernel.disks[directory.disk];
        let kind = |inode| {
            if disk.is_directory(inode) {
                libc::DT_DIR
            } else {
                libc::DT_REG
            }
        };
        let entries = disk
            .list(directory.inode)
            .map(|(name, inode)| (name.to_owned(), inode, kind(inode)));
        let mut entries: Vec<_> = entries.collect();
        entries.shuffle(&mut kernel.rng);
        entries
    });
    let current = std::mem::zeroed();
    Ok(Box::into_raw(Box::new(Listing { fd, entries, current })))
}
