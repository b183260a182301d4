//! Non-blocking IPv4 sockets, and polling.

use std::{
    ffi::{c_int, c_uint, c_void},
    net::{Ipv4Addr, SocketAddrV4},
    time::Duration,
};

use libc::{epoll_event, sockaddr_in, socklen_t};

use super::descriptors::{bytes, gather, read_into, write_from};
use crate::os::{
    Errno, Kernel,
    descriptors::{Object, Poller, Source},
    kernel,
    network::SocketId,
    scheduler,
};

replace! {
    fn socket(domain: c_int, kind: c_int, protocol: c_int) -> c_int {
        if domain != libc::AF_INET {
            return Err(libc::EAFNOSUPPORT);
        }
        Ok(running(|kernel| {
            let id = kernel.network.open();
            kernel.add_descriptor(Object::Source(Source::Socket(id)))
        }))
    }

    fn socketpair(domain: c_int, kind: c_int, protocol: c_int, ends: *mut [c_int; 2]) -> c_int {
        *ends = kernel(|kernel| [(); 2].map(|()| kernel.add_descriptor(Object::Silent)));
        Ok(0)
    }

    fn bind(fd: c_int, address: *const sockaddr_in, len: socklen_t) -> c_int {
        with_socket(fd, |kernel, id| {
            kernel.network.socket(id)?.local = Some(resolve(kernel, &*address));
            Ok(0)
        })
    }

    fn listen(fd: c_int, backlog: c_int) -> c_int {
        with_socket(fd, |kernel, id| kernel.network.listen(id).map(|()| 0))
    }

    fn accept4(fd: c_int, address: *mut sockaddr_in, len: *mut socklen_t, flags: c_int) -> c_int {
        with_socket(fd, |kernel, id| {
            let accepted = kernel.network.accept(id)?;
            store_address(kernel.network.socket(accepted)?.peer, address, len)?;
            Ok(kernel.add_descriptor(Object::Source(Source::Socket(accepted))))
        })
    }

    fn connect(fd: c_int, address: *const sockaddr_in, len: socklen_t) -> c_int {
        with_socket(fd, |kernel, id| {
            let ends = (kernel.machine().address, resolve(kernel, &*address));
            kernel.network.connect(id, ends, kernel.now, &mut kernel.rng).map(|()| 0)
        })
    }

    fn shutdown(fd: c_int, how: c_int) -> c_int {
        with_socket(fd, |kernel, id| kernel.network.shut_down(id, kernel.now, &mut kernel.rng).map(|()| 0))
    }

    fn getsockname(fd: c_int, address: *mut sockaddr_in, len: *mut socklen_t) -> c_int {
        with_socket(fd, |kernel, id| store_address(kernel.network.socket(id)?.local, address, len))
    }

    fn getpeername(fd: c_int, address: *mut sockaddr_in, len: *mut socklen_t) -> c_int {
        with_socket(fd, |kernel, id| {
            let socket = kernel.network.socket(id)?;
            store_address(socket.peer.filter(|_| socket.is_connected()), address, len)
        })
    }

    fn setsockopt(fd: c_int, level: c_int, name: c_int, value: *const c_void, len: socklen_t) -> c_int {
        Ok(0)
    }

    fn getsockopt(fd: c_int, level: c_int, name: c_int, value: *mut c_int, len: *mut socklen_t) -> c_int {
        if (level, name) != (libc::SOL_SOCKET, libc::SO_ERROR) {
            return Err(libc::ENOPROTOOPT);
        }
        *value = with_socket(fd, |kernel, id| Ok(kernel.network.socket(id)?.error.take().unwrap_or(0)))?;
        Ok(0)
    }

    fn send(fd: c_int, buffer: *const c_void, len: usize, flags: c_int) -> isize {
        write_from(fd, bytes(buffer.cast_mut(), len).to_vec(), None)
    }

    fn sendmsg(fd: c_int, message: *const libc::msghdr, flags: c_int) -> isize {
        write_from(fd, gather((*message).msg_iov, (*message).msg_iovlen as c_int), None)
    }

    fn recv(fd: c_int, buffer: *mut c_void, len: usize, flags: c_int) -> isize {
        if flags & libc::MSG_PEEK == 0 {
            return read_into(fd, bytes(buffer, len), None);
        }
        with_socket(fd, |kernel, id| Ok(kernel.network.receive(id, bytes(buffer, len), true)? as isize))
    }

    fn eventfd(initial: c_uint, flags: c_int) -> c_int {
        Ok(kernel(|kernel| kernel.add_descriptor(Object::Source(Source::Event(kernel.next_descriptor())))))
    }

    fn epoll_create1(flags: c_int) -> c_int {
        Ok(kernel(|kernel| {
            kernel.descriptors.pollers.push(Poller::default());
            kernel.add_descriptor(Object::Poller(kernel.descriptors.pollers.len() - 1))
        }))
    }

    fn epoll_ctl(poller: c_int, operation: c_int, fd: c_int, event: *mut epoll_event) -> c_int {
        running(|kernel| {
            if let (Object::Poller(poller), Object::Source(source)) = (kernel.object(poller)?, kernel.object(fd)?) {
                kernel.watch(poller, (source, fd), (operation != libc::EPOLL_CTL_DEL).then(|| *event));
            }
            Ok(0)
        })
    }

    fn epoll_wait(fd: c_int, events: *mut epoll_event, capacity: c_int, timeout_ms: c_int) -> c_int {
        let Object::Poller(poller) = running(|kernel| kernel.object(fd))? else { return Err(libc::EINVAL) };
        let events = std::slice::from_raw_parts_mut(events, capacity as usize);
        let timeout = u64::try_from(timeout_ms).ok().map(Duration::from_millis);
        let deadline = kernel(|kernel| {
            kernel.thread().is_worker = true;
            timeout.map(|timeout| kernel.now + timeout)
        });
        loop {
            let count = kernel(|kernel| kernel.take_events(poller, events));
            if count > 0 {
                return Ok(count as c_int);
            }
            // A timeout of zero passes the turn on too. Otherwise a busy runtime would stop the time.
            kernel(|kernel| kernel.descriptors.pollers[poller].waiter = Some(scheduler::current()));
            let was_woken = scheduler::wait(None, deadline);
            kernel(|kernel| kernel.descriptors.pollers[poller].waiter = None);
            if !was_woken {
                return Ok(kernel(|kernel| kernel.take_events(poller, events)) as c_int);
            }
        }
    }
}

/// Uses the kernel for a call that a killed process must not make.
pub(super) fn running<T>(call: impl FnOnce(&mut Kernel) -> T) -> T {
    scheduler::freeze_if_killed();
    kernel(call)
}

fn with_socket<T>(
    fd: c_int,
    call: impl FnOnce(&mut Kernel, SocketId) -> Result<T, Errno>,
) -> Result<T, Errno> {
    running(|kernel| call(kernel, kernel.socket_id(fd)?))
}

/// A machine has one address, for which the loopback and the unspecified address stand.
fn resolve(kernel: &mut Kernel, address: &sockaddr_in) -> SocketAddrV4 {
    let ip = Ipv4Addr::from(u32::from_be(address.sin_addr.s_addr));
    let is_own = ip.is_loopback() || ip.is_unspecified();
    SocketAddrV4::new(
        if is_own { kernel.machine().address } else { ip },
        u16::from_be(address.sin_port),
    )
}

unsafe fn store_address(
    address: Option<SocketAddrV4>,
    place: *mut sockaddr_in,
    len: *mut socklen_t,
) -> Result<c_int, Errno> {
    let address = address.ok_or(libc::ENOTCONN)?;
    if let Some(place) = place.as_mut() {
        place.sin_family = libc::AF_INET as libc::sa_family_t;
        place.sin_port = address.port().to_be();
        place.sin_addr.s_addr = u32::from(*address.ip()).to_be();
        *len = size_of::<sockaddr_in>() as socklen_t;
    }
    Ok(0)
}
