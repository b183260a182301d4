//! Compares the rate of a broker's link to the store with that of its producers.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use crate::store::LinkTotals;

/// The rates are averages over at least the first and at most the second of these times.
const PERIOD: (Duration, Duration) = (Duration::from_secs(45), Duration::from_secs(120));
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// A link that keeps up carries what the producers write, so the two rates must differ by more than their errors.
const MARGIN: f64 = 1.1;

#[derive(Debug, Default)]
pub(crate) struct UploadRates {
    produced_bytes: u64,
    /// The two totals at recent times, oldest first.
    samples: VecDeque<(Instant, u64, LinkTotals)>,
}

impl UploadRates {
    /// Adds the bytes that were written to tiered partitions since the last call.
    pub(super) fn observe(&mut self, produced_bytes: u64, link: LinkTotals, now: Instant) {
        self.produced_bytes += produced_bytes;
        if self
            .samples
            .back()
            .is_none_or(|last| now - last.0 >= SAMPLE_INTERVAL)
        {
            self.samples.retain(|sample| now - sample.0 <= PERIOD.1);
            self.samples.push_back((now, self.produced_bytes, link));
        }
    }

    /// The bytes per second of the link and of the producers, if the link is slower. The link's rate covers only the time in
    /// which it was in use. If it was mostly idle, something else limits the uploads, and a few transfers do not show its capacity.
    pub(super) fn shortfall(&self) -> Option<(f64, f64)> {
        let (first, last) = (self.samples.front()?, self.samples.back()?);
        let (period, link_time) = (last.0 - first.0, last.2.time.checked_sub(first.2.time)?);
        let link = (last.2.bytes - first.2.bytes) as f64 / link_time.as_secs_f64();
        let producers = (last.1 - first.1) as f64 / period.as_secs_f64();
        (period >= PERIOD.0 && link_time >= period / 2 && producers > MARGIN * link)
            .then_some((link, producers))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The result after the given phases. Each has its seconds, and the produced bytes, carried bytes and busy milliseconds of each.
    fn shortfall(phases: &[(u64, u64, u64, u64)]) -> Option<(f64, f64)> {
        let (mut rates, mut link, mut now) = (UploadRates::default(), LinkTotals::default(), Instant::now());
        for &(seconds, produced, carried, busy_ms) in phases {
            for _ in 0..seconds {
                link.bytes += carried;
                link.time += Duration::from_millis(busy_ms);
                now += Duration::from_secs(1);
                rates.observe(produced, link, now);
            }
        }
        rates.shortfall()
    }

    #[test]
    fn only_a_link_that_stays_slower_than_the_producers_is_reported() {
        let slow = (300, 2000, 1000, 1000);
        assert_eq!(shortfall(&[slow]), Some((1000.0, 2000.0)));
        for (why, phases) in [
            ("too brief", &[(30, 2000, 1000, 1000)][..]),
            ("keeps up", &[(300, 1020, 1000, 1000)]),
            ("limited by a setting", &[(300, 2000, 1000, 100)]),
            (
                "limited to less than one connection carries",
                &[(300, 20_000, 1000, 100)],
            ),
            ("an outage", &[(300, 2000, 0, 0)]),
            ("catches up", &[slow, (130, 500, 1000, 1000)]),
        ] {
            assert_eq!(shortfall(phases), None, "{why}");
        }
    }
}
