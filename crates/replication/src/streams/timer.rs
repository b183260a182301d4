//! A reusable timer for a loop whose deadline moves with every message.

use std::pin::Pin;

use tokio::time::{Instant, Sleep, sleep_until};

/// A timer that stays armed while its deadline moves later. It may therefore fire early, and the caller must check the
/// time. A new `Sleep` in each iteration would be added to and removed from the runtime's timer wheel under a lock, and
/// could wake another thread.
#[derive(Debug, Default)]
pub(super) struct DeadlineTimer(Option<Pin<Box<Sleep>>>);

impl DeadlineTimer {
    /// Returns at `deadline` or before it. Cancel-safe.
    pub(super) async fn no_later_than(&mut self, deadline: Option<Instant>) {
        let Some(deadline) = deadline else {
            return std::future::pending().await;
        };
        let sleep = self.0.get_or_insert_with(|| Box::pin(sleep_until(deadline)));
        if deadline < sleep.deadline() {
            sleep.as_mut().reset(deadline);
        }
        sleep.await;
        self.0 = None;
    }
}
