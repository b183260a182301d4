//! Name lookups. Each machine has one name and one IPv4 address.

use std::{
    ffi::{CStr, c_char, c_int},
    net::Ipv4Addr,
};

use libc::{addrinfo, sockaddr_in};

use super::{files::forbid_worker, sockets::running};
use crate::os::{Kernel, is_simulated, kernel, scheduler};

/// A result and the address to which it points, in one allocation.
#[repr(C)]
struct Found {
    info: addrinfo,
    address: sockaddr_in,
}

replace! {
    // The standard library passes no service, and sets the port itself.
    fn getaddrinfo(name: *const c_char, service: *const c_char, hints: *const addrinfo, result: *mut *mut addrinfo) -> c_int {
        let Some(ip) = look_up(&CStr::from_ptr(name).to_string_lossy()) else { return Ok(libc::EAI_NONAME) };
        let found = Box::into_raw(Box::new(std::mem::zeroed::<Found>()));
        (*found).address.sin_family = libc::AF_INET as libc::sa_family_t;
        (*found).address.sin_addr.s_addr = u32::from(ip).to_be();
        (*found).info.ai_family = libc::AF_INET;
        (*found).info.ai_socktype = libc::SOCK_STREAM;
        (*found).info.ai_addrlen = size_of::<sockaddr_in>() as libc::socklen_t;
        (*found).info.ai_addr = (&raw mut (*found).address).cast();
        *result = found.cast();
        Ok(0)
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn freeaddrinfo(list: *mut addrinfo) {
    if is_simulated() {
        drop(Box::from_raw(list.cast::<Found>()));
    } else {
        real!(freeaddrinfo(list: *mut addrinfo) -> ());
    }
}

fn look_up(name: &str) -> Option<Ipv4Addr> {
    if name == "localhost" {
        return Some(Ipv4Addr::LOCALHOST);
    }
    let time = running(|kernel| kernel.lookup_time);
    forbid_worker(format_args!("the lookup of {name}"));
    scheduler::sleep(time);
    kernel(|kernel| {
        let machine = (0..kernel.machines.len()).find(|&machine| Kernel::host_name(machine) == name)?;
        Some(kernel.address(machine))
    })
}
