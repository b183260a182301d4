//! Which host names and addresses are this machine's.

use std::collections::BTreeSet;
use std::net::{IpAddr, TcpListener, ToSocketAddrs};

/// The machine's host name if it resolves to this machine, otherwise `localhost`. Clients could not connect to a name
/// that does not resolve or that belongs to another machine.
pub(super) fn own_host() -> String {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    if resolves_to_this_machine(&name) {
        name
    } else {
        "localhost".to_owned()
    }
}

/// Whether the name resolves to an address of this machine. Only such an address can be bound.
pub(crate) fn resolves_to_this_machine(name: &str) -> bool {
    !name.is_empty()
        && (name, 0)
            .to_socket_addrs()
            .is_ok_and(|mut addresses| addresses.any(|address| TcpListener::bind(address).is_ok()))
}

/// Whether a listener that is bound to the host `bound` is certain not to be at the host `listed`. A loopback address says
/// nothing about the others, because a proxy or the machine's own name may lead to it.
pub(super) fn is_other_host(listed: &str, bound: &str) -> bool {
    if listed == bound || bound.is_empty() {
        return false;
    }
    let [listed, bound] = [listed, bound].map(|host| {
        let addresses = (host, 0).to_socket_addrs().into_iter().flatten();
        addresses.map(|address| address.ip()).collect::<BTreeSet<_>>()
    });
    let is_loopback = |addresses: &BTreeSet<IpAddr>| addresses.first().map(IpAddr::is_loopback);
    !bound.is_empty()
        && !bound.iter().any(IpAddr::is_unspecified)
        && is_loopback(&listed) == is_loopback(&bound)
        && listed.is_disjoint(&bound)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_that_resolve_to_this_machine_are_advertised() {
        assert!(resolves_to_this_machine("localhost"));
        // An address from the range that is reserved for documentation.
        assert!(!resolves_to_this_machine("192.0.2.1"));
        assert!(!resolves_to_this_machine(""));
        assert!(resolves_to_this_machine(&own_host()));
    }
}
