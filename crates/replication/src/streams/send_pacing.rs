//! Decides when a leader waits with small appends, so that they share one replication message.

use std::time::Duration;

use tokio::time::Instant;

/// The size of batches from which a message is worth its system calls and wake-ups. Nothing waits after such a message.
const SMALL_BYTES: usize = 64 << 10;
/// The longest wait for an acknowledgement. It bounds the added latency on a slow link or with a slow follower.
const WAIT_MAX: Duration = Duration::from_millis(5);

/// Nagle's algorithm for a replication stream: after a small message, new appends wait for the follower's next
/// acknowledgement. The follower is syncing meanwhile and could not make them durable sooner than in its next group
/// commit. An append to an idle stream is sent at once.
#[derive(Debug, Default)]
pub(super) struct SendPacing {
    waits_until: Option<Instant>,
}

impl SendPacing {
    /// The time until which changed partitions are not served, unless an acknowledgement arrives first.
    pub(super) fn waits_until(&self) -> Option<Instant> {
        self.waits_until
    }

    /// Handles a sent message that carries `batch_bytes` of batches. A message without batches is not acknowledged.
    pub(super) fn on_sent(&mut self, batch_bytes: usize, now: Instant) {
        if batch_bytes > 0 {
            self.waits_until = (batch_bytes < SMALL_BYTES).then(|| now + WAIT_MAX);
        }
    }

    pub(super) fn on_acknowledgement(&mut self) {
        self.waits_until = None;
    }

    pub(super) fn on_time(&mut self, now: Instant) {
        self.waits_until.take_if(|until| *until <= now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_small_message_with_batches_starts_a_wait() {
        let (mut pacing, now) = (SendPacing::default(), Instant::now());
        for (bytes, waits) in [(0, false), (1, true), (0, true), (SMALL_BYTES, false)] {
            pacing.on_sent(bytes, now);
            assert_eq!(pacing.waits_until().is_some(), waits, "{bytes} bytes");
        }
    }

    #[test]
    fn a_wait_ends_with_an_acknowledgement_or_the_timeout() {
        let (mut pacing, now) = (SendPacing::default(), Instant::now());
        pacing.on_sent(1, now);
        pacing.on_time(now + WAIT_MAX / 2);
        assert_eq!(pacing.waits_until(), Some(now + WAIT_MAX));
        pacing.on_time(now + WAIT_MAX);
        assert_eq!(pacing.waits_until(), None);
        pacing.on_sent(1, now);
        pacing.on_acknowledgement();
        assert_eq!(pacing.waits_until(), None);
    }
}
