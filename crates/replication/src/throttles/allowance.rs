//! What one new replica may copy on top of the default recovery rate: as much as is written to its partition meanwhile.
//! The replica takes that load anyway once it is in sync. Charging for it would keep a busy partition's copy from ending.

use protocol::Offset;
use storage::Log;

/// The allowance with which a copy may pass a throttle that is in debt. It is one read, so that a trickle of writes does
/// not let a whole read pass.
const PASS_BYTES: i64 = 1 << 20;

/// The bytes that were written to a partition during a copy, less those that the copy has used.
///
/// It does not expire, because the copy may need long to make up for a burst of writes.
#[derive(Debug, Default)]
pub(super) struct WriteAllowance {
    /// Negative if more than the allowance was already in transit.
    bytes: i64,
    /// Whether the copy last went ahead only because of this allowance.
    has_passed_throttle: bool,
}

impl WriteAllowance {
    pub(super) fn on_written(&mut self, bytes: u64) {
        self.bytes = self.bytes.saturating_add_unsigned(bytes);
    }

    /// Whether the copy may go ahead.
    pub(super) fn admits(&mut self, is_throttle_in_debt: bool) -> bool {
        let admits = !is_throttle_in_debt || self.bytes >= PASS_BYTES;
        if admits {
            self.has_passed_throttle = is_throttle_in_debt;
        }
        admits
    }

    /// Accounts for copied bytes, and returns how many of them the throttle is charged for. A copy that has passed the
    /// throttle overdraws its allowance, because it would never wait for a debt of the throttle.
    pub(super) fn on_copied(&mut self, bytes: u64) -> u64 {
        let covered = if self.has_passed_throttle {
            bytes
        } else {
            bytes.min(self.bytes.max(0).unsigned_abs())
        };
        self.bytes = self.bytes.saturating_sub_unsigned(covered);
        bytes - covered
    }
}

/// How far a partition had been written when a copy last looked.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WritePosition {
    /// The leader's active segment and its size. Retention and compaction change only earlier segments.
    Leader { segment: Offset, bytes: u64 },
    /// The leader's high watermark, which is all that a follower knows about new records.
    Follower { high_watermark: Offset },
}

impl WritePosition {
    pub(crate) fn of_leader(log: &Log) -> Self {
        let segment = log.active_base_offset();
        Self::Leader {
            segment,
            bytes: log.bytes_between(segment, Offset(i64::MAX)),
        }
    }

    /// Returns the bytes that were written since `earlier`. A follower assumes that the new records are as large as the
    /// last ones in its own `log`. If they are smaller, the leader's throttle still holds the copy back.
    pub(crate) fn bytes_since(self, earlier: Self, log: &Log) -> u64 {
        match (earlier, self) {
            (
                Self::Leader { segment, bytes },
                Self::Leader {
                    segment: active,
                    bytes: active_bytes,
                },
            ) => (log.bytes_between(segment, active) + active_bytes).saturating_sub(bytes),
            (Self::Follower { high_watermark: then }, Self::Follower { high_watermark: now }) => {
                let records = (now.get() - then.get()).max(0);
                let end = log.log_end_offset();
                let known = records.min(end.get() - log.log_start_offset().get());
                let bytes = log.bytes_between(Offset(end.get() - known), end);
                (bytes as f64 * records as f64 / known.max(1) as f64) as u64
            }
            _ => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use storage::IoThrottler;

    use super::*;

    const MB: u64 = 1_000_000;

    /// Runs copies with an endless backlog for a minute under a shared limit of 50 MB/s. Each turn copies `chunk` bytes.
    /// Returns the rate at which each gap shrank, in MB/s.
    fn gains(write_rates: &[u64], chunk: u64) -> Vec<f64> {
        let (throttle, start) = (IoThrottler::new(50e6), Instant::now());
        let mut copies: Vec<_> = write_rates
            .iter()
            .map(|_| (WriteAllowance::default(), 0.0))
            .collect();
        for ms in 0..60_000 {
            let now = start + Duration::from_millis(ms);
            for ((allowance, gained), rate) in copies.iter_mut().zip(write_rates) {
                allowance.on_written(rate / 1000);
                *gained -= (rate / 1000) as f64;
                if allowance.admits(!throttle.owed(now).is_zero()) {
                    throttle.take(allowance.on_copied(chunk), now);
                    *gained += chunk as f64;
                }
            }
        }
        copies.iter().map(|(_, gained)| gained / 60e6).collect()
    }

    #[test]
    fn the_backlog_shrinks_at_the_limit_whatever_is_written() {
        for write_rates in [&[0][..], &[1000; 10], &[10 * MB; 10], &[0, 200 * MB, 0]] {
            for chunk in [MB, 8 * MB] {
                let gains = gains(write_rates, chunk);
                let total: f64 = gains.iter().sum();
                assert!(
                    (49.0..52.0).contains(&total),
                    "{write_rates:?}, {chunk}: {gains:?}"
                );
                assert!(gains.iter().all(|gain| *gain > -0.1), "a gap grows: {gains:?}");
            }
        }
    }
}
