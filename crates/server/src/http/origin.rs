//! Host names and origins in requests from browsers.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use url::Url;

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
    Url::parse(origin).is_ok_and(|page| {
        Url::parse(&format!("{}://{host}", page.scheme())).is_ok_and(|own| own.origin() == page.origin())
    })
}

/// The host name in a `Host` header, as a browser writes it. Returns `None` if the header is malformed.
pub fn host_name(host: &str) -> Option<String> {
    Some(Url::parse(&format!("http://{host}")).ok()?.host_str()?.to_owned())
}
