//! Estimates how long a partition's records have waited for their upload.

use std::collections::VecDeque;
use std::time::Duration;

use protocol::Offset;
use tokio::time::Instant;

/// Samples of a leader's high watermark. They get further apart as the lag grows, so their number grows only with its
/// logarithm. The lag counts from the leader's election at the earliest.
#[derive(Debug, Default)]
pub(super) struct UploadLag {
    /// Each sample is an offset, and the time since which the records from that offset on have been arriving.
    samples: VecDeque<(Offset, Instant)>,
}

impl UploadLag {
    /// Notes that the records in `uploaded..committed` await their upload.
    pub(super) fn observe(&mut self, uploaded: Offset, committed: Offset, now: Instant) {
        if committed <= uploaded {
            self.samples.clear();
            return;
        }
        while self.samples.get(1).is_some_and(|&(offset, _)| offset <= uploaded) {
            self.samples.pop_front();
        }
        let spacing = self.age(now) / 8;
        match self.samples.back_mut() {
            None => self.samples.extend([(uploaded, now), (committed, now)]),
            // No record has arrived at the last sample's offset yet.
            Some((offset, since)) if *offset == committed => *since = now,
            Some(&mut (_, since)) if now - since >= spacing => self.samples.push_back((committed, now)),
            Some(_) => {}
        }
    }

    /// The age of the oldest record that awaits its upload, overestimated by at most an eighth of the largest recent lag.
    pub(super) fn age(&self, now: Instant) -> Duration {
        self.samples
            .front()
            .map_or(Duration::ZERO, |&(_, since)| now.saturating_duration_since(since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_follows_the_oldest_waiting_record_with_few_samples() {
        let (mut lag, began) = (UploadLag::default(), Instant::now());
        let at = |second: i64| began + Duration::from_secs(second as u64);
        for second in 1..=1000 {
            lag.observe(Offset((second - 10).max(0)), Offset(second), at(second));
        }
        assert!((9..=12).contains(&lag.age(at(1000)).as_secs()), "{lag:?}");
        for second in 1001..=100_000 {
            lag.observe(Offset(990), Offset(second), at(second));
        }
        assert!(lag.age(at(100_000)).as_secs() >= 99_009 && lag.samples.len() < 100);
        lag.observe(Offset(100_000), Offset(100_000), at(100_001));
        assert_eq!(lag.age(at(100_001)), Duration::ZERO);
    }
}
