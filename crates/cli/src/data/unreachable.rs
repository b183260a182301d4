//! Names the bootstrap servers that cannot be reached. librdkafka retries them silently for minutes.

use std::{thread, time::Duration};

use futures::future::join_all;
use tokio::time::Instant;
use transport::{ConnectFailure, Dialer};

use crate::admin::block_on;
use crate::printable::eprint_line;

/// How long the client has to reach a broker before the addresses are checked.
const GRACE_PERIOD: Duration = Duration::from_secs(1);
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);

/// Prints one warning if none of `servers` can be reached, unless `has_contact` shows that a broker has responded. The
/// client goes on retrying, because the cluster may be starting.
pub(super) fn watch(servers: &str, has_contact: impl Fn() -> bool + Send + 'static) {
    let addresses: Vec<String> = servers.split(',').filter_map(address).collect();
    thread::spawn(move || {
        thread::sleep(GRACE_PERIOD);
        if has_contact() || addresses.is_empty() {
            return;
        }
        let checks = block_on(join_all(addresses.iter().map(|address| failure(address))));
        let failures = checks
            .ok()
            .and_then(|checks| checks.into_iter().collect::<Option<Vec<_>>>());
        if let Some(failures) = failures.filter(|_| !has_contact()) {
            eprint_line!(
                "ottla: cannot reach {}; retrying. Check --bootstrap-server, and that the cluster is running",
                failures.join(", ")
            );
        }
    });
}

/// Converts an entry of `bootstrap.servers` to `host:port`. librdkafka accepts a scheme, and has defaults for both parts.
fn address(entry: &str) -> Option<String> {
    let entry = entry
        .trim()
        .rsplit("://")
        .next()
        .filter(|entry| !entry.is_empty())?;
    let host = if entry.starts_with(':') { "localhost" } else { "" };
    let has_port = entry.contains(':') && !entry.ends_with(']');
    Some(format!("{host}{entry}{}", if has_port { "" } else { ":9092" }))
}

/// The address and the reason why it cannot be reached, or `None` if something responds there.
async fn failure(address: &str) -> Option<String> {
    match Dialer::plain()
        .check(address, Instant::now() + CHECK_TIMEOUT)
        .await
    {
        Err(
            reason @ (ConnectFailure::Unresolved
            | ConnectFailure::Refused
            | ConnectFailure::TimedOut
            | ConnectFailure::Other(_)),
        ) => Some(format!("{address} ({reason})")),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_completed_as_in_librdkafka() {
        let addresses: Vec<_> = "SSL://a:1, b,[::1],:2,".split(',').filter_map(address).collect();
        assert_eq!(addresses, ["a:1", "b:9092", "[::1]:9092", "localhost:2"]);
    }
}
