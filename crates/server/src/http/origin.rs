//! Host names and origins in requests from browsers.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

/// The host names under which browsers may reach this broker, in addition to loopback names such as `localhost`.
#[derive(Clone, Debug, Default)]
pub struct AllowedHostNames(Arc<BTreeSet<String>>);

impl AllowedHostNames {
    /// Builds the set from host names and addresses without ports.
    pub fn new(names: impl IntoIterator<Item = String>) -> Self {
        let names = names.into_iter().map(|name| bare(&name).to_ascii_lowercase());
        Self(Arc::new(names.filter(|name| !name.is_empty()).collect()))
    }

    /// Whether `host` names this node or the local machine.
    pub fn has(&self, host: &str) -> bool {
        let host = bare(host).to_ascii_lowercase();
        let own = host == "localhost" || host.ends_with(".localhost");
        own || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback()) || self.0.contains(&host)
    }
}

/// Strips the brackets from an IPv6 address and the trailing dot from a name.
fn bare(host: &str) -> &str {
    let host = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'))
        .unwrap_or(host);
    host.strip_suffix('.').unwrap_or(host)
}

/// Whether `origin` has this host and port.
pub fn is_own_origin(origin: &str, host: &str) -> bool {
    let (authority, usual) = if let Some(authority) = origin.strip_prefix("https://") {
        (authority, 443)
    } else if let Some(authority) = origin.strip_prefix("http://") {
        (authority, 80)
    } else {
        return false;
    };
    let of = |authority| {
        split_authority(authority).map(|(name, port)| (name.to_ascii_lowercase(), port.unwrap_or(usual)))
    };
    of(authority).is_some() && of(authority) == of(host)
}

/// Splits an authority into host and optional port. Returns `None` if it is malformed.
pub fn split_authority(authority: &str) -> Option<(&str, Option<u16>)> {
    // Skip the colons inside a bracketed IPv6 address.
    let after_address = authority.rfind(']').map_or(0, |at| at + 1);
    match authority[after_address..].rfind(':') {
        Some(colon) => {
            let (name, port) = authority.split_at(after_address + colon);
            Some((name, Some(port[1..].parse().ok()?)))
        }
        None => Some((authority, None)),
    }
    .filter(|(name, _)| !name.is_empty())
}
