//! The reserve for connections that exceed the client limits of a port that also serves nodes.
//!
//! A node cannot be recognised until its first request. Such connections therefore wait here briefly instead of being
//! refused. A full reserve evicts the oldest connection of the address that has most, so clients cannot keep nodes out.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The maximum number of connections above the client connection limits that may wait to be identified as coming from a
/// cluster node. They use file descriptors that are not available to clients.
const CAPACITY: usize = 48;
/// How long a connection above the client limits may wait to be identified as a cluster node's.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The connections above the client limits that wait to be identified as cluster nodes, oldest first. A cancelled token
/// marks a connection that no longer waits.
#[derive(Clone, Debug, Default)]
pub(super) struct OverLimitConnections(Arc<Mutex<Vec<(IpAddr, CancellationToken)>>>);

impl OverLimitConnections {
    /// Lets a connection above the listener's limit wait in one of a few spare slots, in case it comes from a cluster
    /// node. The slot is freed when the returned guard is dropped. The connection must be closed when the returned
    /// future completes.
    pub(super) fn enter(&self, address: IpAddr) -> (DropGuard, impl Future<Output = ()> + use<>) {
        let mut waiting = self.0.lock();
        waiting.retain(|(_, evicted)| !evicted.is_cancelled());
        if waiting.len() >= CAPACITY {
            let count = |at: &usize| {
                waiting
                    .iter()
                    .filter(|(other, _)| *other == waiting[*at].0)
                    .count()
            };
            // `max_by_key` returns the last maximum.
            if let Some(oldest) = (0..waiting.len()).rev().max_by_key(count) {
                waiting.remove(oldest).1.cancel();
            }
        }
        let evicted = CancellationToken::new();
        waiting.push((address, evicted.clone()));
        let guard = evicted.clone().drop_guard();
        (guard, async move {
            evicted.run_until_cancelled(tokio::time::sleep(TIMEOUT)).await;
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_flood_evicts_its_own_oldest_connections() {
        let overflow = OverLimitConnections::default();
        let (_node, node_evicted) = overflow.enter([10, 0, 0, 1].into());
        let flood: Vec<_> = (0..2 * CAPACITY)
            .map(|_| overflow.enter([10, 0, 0, 2].into()))
            .collect();
        assert_eq!(overflow.0.lock().len(), CAPACITY);
        assert_eq!(node_evicted.now_or_never(), None);
        for (at, (_guard, evicted)) in flood.into_iter().enumerate() {
            assert_eq!(evicted.now_or_never().is_some(), at <= CAPACITY, "{at}");
        }
    }
}
