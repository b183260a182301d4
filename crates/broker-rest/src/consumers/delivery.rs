//! Tracks whether a response with records has left the broker that the client called.
//!
//! That broker can die after the coordinator has moved the instance's positions. The client or its load balancer then retries
//! elsewhere, and would skip the lost records. So before an instance's next request, the coordinator asks that broker about the
//! previous response, and returns the records again unless it confirms.
//!
//! No broker can see a loss further on, such as in a load balancer. A client reports that by repeating its `request_id`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use protocol::BrokerId;
use protocol::grpc::v1::RestConfirmDeliveryRequest;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::RestProxy;

/// The most responses that a broker remembers. Only the last one of each instance is needed.
const REMEMBERED: usize = 100_000;
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(3);

/// Whether each response was sent, by its id.
type DeliveryOutcomes = Arc<Mutex<BTreeMap<u64, watch::Receiver<bool>>>>;

/// This broker's responses about which a coordinator may still ask.
#[derive(Debug)]
pub(crate) struct DeliveryLog {
    next_id: AtomicU64,
    outcomes: DeliveryOutcomes,
}

/// A response that has not been sent yet. Dropping it records a failure.
pub(crate) struct PendingDelivery {
    pub(crate) id: u64,
    is_sent: watch::Sender<bool>,
    outcomes: DeliveryOutcomes,
}

/// Names a response within the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DeliveryId {
    pub(super) broker: BrokerId,
    pub(super) id: u64,
}

impl DeliveryLog {
    pub(crate) fn new() -> Self {
        // A restarted broker must not confirm the responses of its previous process.
        Self {
            next_id: AtomicU64::new(rand::random::<u64>() >> 1),
            outcomes: Arc::default(),
        }
    }

    pub(crate) fn begin(&self) -> PendingDelivery {
        let (id, (is_sent, outcome)) = (
            self.next_id.fetch_add(1, Ordering::Relaxed),
            watch::channel(false),
        );
        let mut outcomes = self.outcomes.lock();
        if outcomes.len() >= REMEMBERED {
            outcomes.pop_first();
        }
        outcomes.insert(id, outcome);
        PendingDelivery {
            id,
            is_sent,
            outcomes: Arc::clone(&self.outcomes),
        }
    }

    /// Waits for the outcome of a response, and forgets it.
    pub(super) async fn take(&self, id: u64) -> bool {
        let Some(mut outcome) = self.outcomes.lock().remove(&id) else {
            return false;
        };
        outcome.wait_for(|is_sent| *is_sent).await.is_ok()
    }
}

impl PendingDelivery {
    pub(crate) fn complete(self) {
        self.is_sent.send_replace(true);
    }
}

impl Drop for PendingDelivery {
    fn drop(&mut self) {
        if !*self.is_sent.borrow() {
            self.outcomes.lock().remove(&self.id);
        }
    }
}

impl DeliveryId {
    pub(super) async fn is_confirmed(self, proxy: &RestProxy) -> bool {
        let asking = async {
            if self.broker == proxy.broker.config.node_id {
                return Some(proxy.deliveries.take(self.id).await);
            }
            let peers = &proxy.broker.peers;
            let request = RestConfirmDeliveryRequest {
                hello: Some(peers.hello(self.broker)),
                delivery_id: self.id,
            };
            let reply = peers
                .rest_client(self.broker)
                .ok()?
                .confirm_delivery(request)
                .await
                .ok()?;
            Some(reply.into_inner().is_delivered)
        };
        timeout(CONFIRMATION_TIMEOUT, asking).await == Ok(Some(true))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_response_that_this_process_has_sent_is_confirmed() {
        let (log, restarted) = (DeliveryLog::new(), DeliveryLog::new());
        let (sent, lost) = (log.begin(), log.begin());
        restarted.begin().complete();
        assert!(!restarted.take(sent.id).await);
        let mut outcomes = Box::pin(futures::future::join(log.take(sent.id), log.take(lost.id)));
        assert!(futures::poll!(&mut outcomes).is_pending());
        sent.complete();
        drop(lost);
        assert_eq!(outcomes.await, (true, false));
        drop(log.begin());
        assert!(log.outcomes.lock().is_empty());
    }
}
