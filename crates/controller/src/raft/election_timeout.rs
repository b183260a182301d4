//! Decides when a controller starts an election. The timeout grows while elections fail or votes are slow to write,
//! and returns to normal once a leader has lasted. Safety does not depend on it.

use std::time::Duration;

use protocol::Backoff;
use tokio::time::Instant;

use super::node::RaftSettings;

/// The limit of the timeout's growth. A longer configured timeout still applies.
const MAX_GROWTH: Duration = Duration::from_secs(20);

/// A controller's election timeout.
#[derive(Debug)]
pub(super) struct ElectionTimeout {
    settings: RaftSettings,
    term: u64,
    /// The number of terms that have begun since a leader last lasted.
    elections: u32,
    /// Whether this term has a leader.
    has_leader: bool,
    voted_at: Instant,
    vote_write_time: Duration,
    /// The last vote, or the last contact with the leader.
    waiting_since: Instant,
    last_pre_vote: Option<Instant>,
}

impl ElectionTimeout {
    pub(super) fn new(settings: RaftSettings, term: u64, has_leader: bool, now: Instant) -> Self {
        Self {
            settings,
            term,
            elections: 0,
            has_leader,
            voted_at: now,
            vote_write_time: Duration::ZERO,
            waiting_since: now,
            last_pre_vote: None,
        }
    }

    /// A vote, or the term's leader, has been written to disk.
    pub(super) fn on_vote(&mut self, term: u64, has_leader: bool, write_time: Duration, now: Instant) {
        *self = Self {
            elections: self.elections.saturating_add(u32::from(term != self.term)),
            vote_write_time: write_time,
            ..Self::new(self.settings.clone(), term, has_leader, now)
        };
    }

    /// This controller has heard from the leader or, as the leader, from a majority.
    pub(super) fn on_contact(&mut self, at: Instant) {
        self.waiting_since = self.waiting_since.max(at);
        if at >= self.voted_at + self.grown() {
            (self.elections, self.vote_write_time) = (0, Duration::ZERO);
        }
    }

    /// A failed pre-vote disturbs nobody, so it does not lengthen the timeout. A majority that returns after an outage
    /// therefore elects at once.
    pub(super) fn on_pre_vote(&mut self, now: Instant) {
        self.last_pre_vote = Some(now);
    }

    /// When to send the next pre-vote. `jitter` is a random number from 0 to 1.
    pub(super) fn deadline(&self, jitter: f64) -> Instant {
        let between = |min: Duration, max: Duration| min + max.saturating_sub(min).mul_f64(jitter);
        let up_to = |max: Duration| between(max / 2, max);
        let election = up_to(self.settings.election_timeout);
        let normal = if self.has_leader {
            between(self.settings.lease(), self.settings.fetch_timeout)
        } else {
            election
        };
        let due = self.waiting_since + normal.max(up_to(self.grown()));
        self.last_pre_vote.map_or(due, |at| due.max(at + election))
    }

    /// The timeout that recent elections call for. The next step of an election is another voter's write, which
    /// probably takes as long as this one's.
    fn grown(&self) -> Duration {
        let after_failures = match self.elections.saturating_sub(1) {
            0 => Duration::ZERO,
            failures => {
                Backoff::new(self.settings.election_timeout.min(MAX_GROWTH), MAX_GROWTH).delay_after(failures)
            }
        };
        after_failures.max(self.vote_write_time * 3).min(MAX_GROWTH)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(timeout: &ElectionTimeout, now: Instant) -> [u128; 2] {
        [0.0, 1.0].map(|jitter| (timeout.deadline(jitter) - now).as_millis())
    }

    #[test]
    fn the_timeout_doubles_after_each_failure_until_a_leader_lasts() {
        let now = Instant::now();
        let mut timeout = ElectionTimeout::new(RaftSettings::default(), 1, true, now);
        assert_eq!(range(&timeout, now), [750, 1000]);
        for (term, max) in (2..).zip([500, 1000, 2000, 4000, 8000, 16_000, 20_000, 20_000]) {
            timeout.on_vote(term, false, Duration::from_millis(20), now);
            assert_eq!(range(&timeout, now), [max / 2, max]);
        }
        timeout.on_vote(9, true, Duration::ZERO, now);
        timeout.on_contact(now);
        assert_eq!(range(&timeout, now), [10_000, 20_000]);
        timeout.on_contact(now + MAX_GROWTH);
        assert_eq!(range(&timeout, now + MAX_GROWTH), [750, 1000]);
    }

    #[test]
    fn the_first_election_allows_for_slow_disks() {
        let now = Instant::now();
        let mut timeout = ElectionTimeout::new(RaftSettings::default(), 1, true, now);
        timeout.on_vote(2, false, Duration::from_secs(2), now);
        assert_eq!(range(&timeout, now), [3000, 6000]);
    }

    #[test]
    fn pre_votes_repeat_at_the_configured_timeout() {
        let settings = RaftSettings {
            election_timeout: Duration::from_secs(8),
            fetch_timeout: Duration::from_secs(4),
            ..RaftSettings::default()
        };
        let mut now = Instant::now();
        let mut timeout = ElectionTimeout::new(settings, 1, true, now);
        assert_eq!(range(&timeout, now), [3000, 4000]);
        for _ in 0..10 {
            now = timeout.deadline(1.0);
            timeout.on_pre_vote(now);
            assert_eq!(range(&timeout, now), [4000, 8000]);
        }
    }
}
