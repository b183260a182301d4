//! Whether the controller's heartbeat responses prove that this broker has not been fenced.

use tokio::time::Instant;

use crate::control_plane::session::SessionTimings;

/// The period after a heartbeat response during which the controller cannot have fenced the broker for missed
/// heartbeats.
#[derive(Clone, Copy, Debug)]
pub(super) struct ControllerLease {
    from: Instant,
    pub(super) until: Instant,
    /// When the next response is overdue.
    pub(super) overdue_at: Instant,
}

impl ControllerLease {
    /// The lease after a heartbeat response that was read at `now`.
    ///
    /// The lease is the period in which this broker can assume that it is not fenced. It ends before the session
    /// timeout, because the controller measures that from the heartbeat request. If the previous lease has expired, the
    /// new one starts one heartbeat later, because a process that was paused first reads old responses from its socket.
    pub(super) fn renewed(last: Option<Self>, now: Instant, timings: SessionTimings) -> Self {
        let margin = timings.heartbeat.min(timings.timeout / 4);
        let from = match last {
            Some(last) if now < last.until => last.from,
            Some(_) => now + margin,
            None => now,
        };
        Self {
            from,
            overdue_at: now + timings.overdue(),
            until: now + timings.timeout.saturating_sub(margin),
        }
    }

    pub(super) fn covers(self, now: Instant) -> bool {
        (self.from..self.until).contains(&now)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_response_read_after_a_pause_does_not_renew_the_lease_at_once() {
        let timings = SessionTimings {
            heartbeat: Duration::from_millis(500),
            timeout: Duration::from_secs(3),
        };
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let first = ControllerLease::renewed(None, at(0), timings);
        let second = ControllerLease::renewed(Some(first), at(500), timings);
        assert!(second.covers(at(500)) && second.covers(at(2_999)));
        assert!(!second.covers(at(3_000)));

        let woken = ControllerLease::renewed(Some(second), at(9_000), timings);
        let buffered = ControllerLease::renewed(Some(woken), at(9_001), timings);
        assert!(!buffered.covers(at(9_002)));
        assert!(buffered.covers(at(9_500)));
    }
}
