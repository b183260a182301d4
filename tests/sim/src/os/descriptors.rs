//! File descriptors, and `epoll` in the edge-triggered form that tokio uses.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    ffi::c_int,
    rc::{Rc, Weak},
};

use super::{DiskId, Errno, Inode, Kernel, ProcessId, network::SocketId, scheduler::ThreadId};

/// Simulated descriptors start here, and are never reused. Lower ones are real.
const FIRST: c_int = 1 << 20;

#[derive(Default)]
pub(super) struct Descriptors {
    open: BTreeMap<c_int, (ProcessId, Object)>,
    count: c_int,
    pub(super) pollers: Vec<Poller>,
    /// The descriptors of each source, with the poller that watches them and the event that it reports.
    sources: BTreeMap<Source, BTreeMap<c_int, Option<(usize, libc::epoll_event)>>>,
    /// The holders of file locks. A lock ends when its holder is closed.
    pub(super) locks: BTreeMap<(DiskId, Inode), Weak<RefCell<OpenFile>>>,
}

#[derive(Clone)]
pub(super) enum Object {
    File(Rc<RefCell<OpenFile>>),
    Source(Source),
    Poller(usize),
    /// Never has data: the standard streams, and the pipe on which tokio expects signals.
    Silent,
}

/// Something that a poller can watch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    Socket(SocketId),
    /// An `eventfd`.
    Event(c_int),
}

#[derive(Clone, Copy)]
pub(super) struct OpenFile {
    pub(super) disk: DiskId,
    pub(super) inode: Inode,
    pub(super) position: usize,
    pub(super) flags: c_int,
}

#[derive(Default)]
pub(super) struct Poller {
    pub(super) waiter: Option<ThreadId>,
    changed: BTreeSet<(Source, c_int)>,
}

impl Kernel {
    pub(super) fn next_descriptor(&self) -> c_int {
        FIRST + self.descriptors.count
    }

    pub(super) fn add_descriptor(&mut self, object: Object) -> c_int {
        let (fd, process) = (self.next_descriptor(), self.thread().process);
        self.descriptors.count += 1;
        if let Object::Source(source) = object {
            self.descriptors
                .sources
                .entry(source)
                .or_default()
                .insert(fd, None);
        }
        self.descriptors.open.insert(fd, (process, object));
        fd
    }

    pub(super) fn object(&self, fd: c_int) -> Result<Object, Errno> {
        match self.descriptors.open.get(&fd) {
            Some((_, object)) => Ok(object.clone()),
            None if (0..=2).contains(&fd) => Ok(Object::Silent),
            None => Err(libc::EBADF),
        }
    }

    pub(super) fn open_file(&self, fd: c_int) -> Result<Rc<RefCell<OpenFile>>, Errno> {
        match self.object(fd)? {
            Object::File(file) => Ok(file),
            _ => Err(libc::EINVAL),
        }
    }

    pub(super) fn socket_id(&self, fd: c_int) -> Result<SocketId, Errno> {
        match self.object(fd)? {
            Object::Source(Source::Socket(id)) => Ok(id),
            _ => Err(libc::ENOTSOCK),
        }
    }

    pub(super) fn close(&mut self, fd: c_int) {
        if let Some((_, Object::Source(source))) = self.descriptors.open.remove(&fd)
            && let Some(descriptors) = self.descriptors.sources.get_mut(&source)
            && descriptors.remove(&fd).is_some()
            && descriptors.is_empty()
        {
            self.descriptors.sources.remove(&source);
            if let Source::Socket(id) = source {
                self.network.close(id, self.now, &mut self.rng);
            }
        }
    }

    pub(super) fn close_all(&mut self, process: ProcessId) {
        let own = self
            .descriptors
            .open
            .iter()
            .filter(|(_, (owner, _))| *owner == process);
        for fd in own.map(|(&fd, _)| fd).collect::<Vec<_>>() {
            self.close(fd);
        }
    }

    /// Whether the calling thread is a tokio worker of a process that listens. A node's last cleanup may block.
    pub(super) fn is_serving_worker(&mut self) -> bool {
        let address = self.machine().address;
        self.thread().is_worker && self.network.is_serving(address)
    }

    /// Makes a poller watch a source, or stops that if `event` is `None`.
    pub(super) fn watch(
        &mut self,
        poller: usize,
        (source, fd): (Source, c_int),
        event: Option<libc::epoll_event>,
    ) {
        self.descriptors
            .sources
            .entry(source)
            .or_default()
            .insert(fd, event.map(|event| (poller, event)));
        if matches!(source, Source::Socket(_)) {
            self.notify(source);
        }
    }

    pub(super) fn notify(&mut self, source: Source) {
        let mut waiters = Vec::new();
        for (&fd, watcher) in self.descriptors.sources.get(&source).into_iter().flatten() {
            if let Some((poller, _)) = *watcher {
                let poller = &mut self.descriptors.pollers[poller];
                poller.changed.insert((source, fd));
                waiters.extend(poller.waiter.take());
            }
        }
        for waiter in waiters {
            self.wake(waiter);
        }
    }

    pub(super) fn notify_socket_changes(&mut self) {
        while let Some(socket) = self.network.changed.pop() {
            self.notify(Source::Socket(socket));
        }
    }

    /// Fills `events` with those of the sources that have changed, and returns their number.
    pub(super) fn take_events(&mut self, poller: usize, events: &mut [libc::epoll_event]) -> usize {
        self.notify_socket_changes();
        let mut count = 0;
        while count < events.len()
            && let Some((source, fd)) = self.descriptors.pollers[poller].changed.pop_first()
        {
            let descriptors = self.descriptors.sources.get(&source);
            let Some((_, mut event)) = descriptors.and_then(|descriptors| *descriptors.get(&fd)?) else {
                continue;
            };
            let readiness = match source {
                Source::Socket(id) => self.network.readiness(id),
                Source::Event(_) => libc::EPOLLIN,
            };
            event.events = readiness as u32 & (event.events | (libc::EPOLLHUP | libc::EPOLLERR) as u32);
            if event.events != 0 {
                events[count] = event;
                count += 1;
            }
        }
        count
    }
}
