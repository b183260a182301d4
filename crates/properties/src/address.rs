//! Parses network addresses.

use anyhow::{Context, bail};
use transport::HostPort;

/// Reads `host:port` or `[v6]:port`; the host may be empty.
pub fn parse_address(text: &str) -> anyhow::Result<HostPort> {
    let Some((host, port)) = text.rsplit_once(':') else {
        bail!("{text:?} has no port: expected host:port");
    };
    let port = port
        .parse()
        .with_context(|| format!("{port:?} is not a port: expected 0 to 65535"))?;
    let host = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'))
        .unwrap_or(host);
    Ok(HostPort::new(host, port))
}
