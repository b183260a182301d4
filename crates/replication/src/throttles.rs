//! A broker's rate limits for replicating to and from replicas that are not in sync yet.

mod allowance;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use metadata::ClusterImage;
use metadata::configs::{ReplicationThrottleRates, ThrottleSide, node_keys};
use parking_lot::Mutex;
use protocol::{BrokerId, LeaderEpoch, TopicPartition};
use storage::{IoThrottler, Log};

use crate::metric_names;
use allowance::WriteAllowance;
pub(crate) use allowance::WritePosition;

/// The shortest throttle delay. It costs no throughput, because the throttle makes up for a short pause.
const WAIT_MIN: Duration = Duration::from_millis(20);
/// The longest throttle delay. Longer waits are capped, so that a change of the rate limit takes effect.
pub(crate) const WAIT_MAX: Duration = Duration::from_millis(500);

/// The bytes that are charged when an administrator sets a rate. Reads are charged afterwards, so a partition that fits
/// in one read would otherwise move even at a rate that is meant to hold the reassignment.
const ADVANCE_BYTES: u64 = 1024;

/// How long a copy counts as having waited for a throttle. It is several times [`WAIT_MAX`].
const WAITED_WITHIN: Duration = Duration::from_secs(3);

/// A limit that an operator has set, and that counts every copied byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OperatorLimit {
    /// The configuration key.
    pub key: &'static str,
    /// Its value.
    pub bytes_per_second: u64,
}

/// The kind of throttle that applies to a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ThrottleKind {
    /// An administrator has listed the replica as throttled (KIP-73).
    Listed,
    /// A reassignment is adding the replica, and no administrator has listed it as throttled.
    Recovery,
}

/// The replication of one partition to one out-of-sync replica, as its leader or that replica sees it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ThrottledCopy {
    pub(crate) partition: TopicPartition,
    pub(crate) to: BrokerId,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) side: ThrottleSide,
    pub(crate) kind: ThrottleKind,
}

/// A new replica's allowance in one leader epoch, and the position up to which it includes the partition's writes.
#[derive(Debug)]
struct CopyAccount {
    leader_epoch: LeaderEpoch,
    counted_to: WritePosition,
    allowance: WriteAllowance,
}

/// A broker's replication throttles. Sending and receiving each have their own rate, which all partitions share.
#[derive(Debug, Default)]
pub(crate) struct ReplicationThrottles {
    listed: SendReceiveThrottles,
    recovery: SendReceiveThrottles,
    /// The accounts of the new replicas, or `None` if an operator has set the recovery rate, which then counts every byte.
    accounts: Mutex<Option<BTreeMap<(TopicPartition, BrokerId), CopyAccount>>>,
    /// When each copy last had to wait.
    waited_at: Mutex<BTreeMap<(TopicPartition, BrokerId), Instant>>,
}

#[derive(Debug)]
struct SendReceiveThrottles {
    sent: IoThrottler,
    received: IoThrottler,
}

impl Default for SendReceiveThrottles {
    fn default() -> Self {
        Self {
            sent: IoThrottler::new(f64::INFINITY),
            received: IoThrottler::new(f64::INFINITY),
        }
    }
}

impl ReplicationThrottles {
    /// Sets new rate limits, and forgets the copies that have ended in `image`.
    pub(crate) fn set(&self, rates: ReplicationThrottleRates, image: &ClusterImage) {
        for (throttle, rate) in [
            (&self.listed.sent, rates.leader),
            (&self.listed.received, rates.follower),
        ] {
            let rate = bytes_per_second(rate);
            if throttle.rate().total_cmp(&rate).is_ne() {
                throttle.set_rate(rate);
                throttle.take(ADVANCE_BYTES, Instant::now());
            }
        }
        self.recovery.sent.set_rate(bytes_per_second(rates.recovery));
        self.recovery.received.set_rate(bytes_per_second(rates.recovery));
        self.waited_at.lock().retain(|_, at| at.elapsed() < WAITED_WITHIN);
        let mut accounts = self.accounts.lock();
        let mut open = accounts.take().unwrap_or_default();
        open.retain(|&(partition, to), _| is_being_copied(image, partition, to));
        *accounts = rates.is_recovery_default.then_some(open);
    }

    fn at(&self, end: ThrottleSide, rate: ThrottleKind) -> &IoThrottler {
        let ends = match rate {
            ThrottleKind::Listed => &self.listed,
            ThrottleKind::Recovery => &self.recovery,
        };
        match end {
            ThrottleSide::Leader => &ends.sent,
            ThrottleSide::Follower => &ends.received,
        }
    }

    /// Adds the partition's writes up to `position` to the copy's allowance. `log` is this broker's replica.
    pub(crate) fn count_writes(&self, copy: ThrottledCopy, position: WritePosition, log: &Log) {
        let mut accounts = self.accounts.lock();
        let Some(accounts) = accounts.as_mut().filter(|_| copy.kind == ThrottleKind::Recovery) else {
            return;
        };
        let opened = || CopyAccount {
            leader_epoch: copy.leader_epoch,
            counted_to: position,
            allowance: WriteAllowance::default(),
        };
        let account = accounts.entry((copy.partition, copy.to)).or_insert_with(opened);
        if account.leader_epoch != copy.leader_epoch {
            *account = opened();
        }
        let written = position.bytes_since(account.counted_to, log);
        account.allowance.on_written(written);
        account.counted_to = position;
    }

    /// Calls `apply` if the copy has an allowance on top of its throttle.
    fn with_allowance<T>(
        &self,
        copy: ThrottledCopy,
        apply: impl FnOnce(&mut WriteAllowance) -> T,
    ) -> Option<T> {
        let mut accounts = self.accounts.lock();
        let account = accounts.as_mut()?.get_mut(&(copy.partition, copy.to))?;
        (copy.kind == ThrottleKind::Recovery).then(|| apply(&mut account.allowance))
    }

    /// Returns how long the copy must pause. Zero means that it may continue.
    pub(crate) fn wait(&self, copy: ThrottledCopy) -> Duration {
        let owed = self.at(copy.side, copy.kind).owed(Instant::now());
        let is_admitted = self.with_allowance(copy, |allowance| allowance.admits(!owed.is_zero()));
        if is_admitted.unwrap_or_else(|| owed.is_zero()) {
            Duration::ZERO
        } else {
            self.waited_at
                .lock()
                .insert((copy.partition, copy.to), Instant::now());
            owed.clamp(WAIT_MIN, WAIT_MAX)
        }
    }

    /// Whether the copy has recently had to wait.
    pub(crate) fn has_waited(&self, copy: ThrottledCopy) -> bool {
        let waited_at = self.waited_at.lock().get(&(copy.partition, copy.to)).copied();
        waited_at.is_some_and(|at| at.elapsed() < WAITED_WITHIN)
    }

    /// Returns the copy's limit, unless it is the default recovery rate.
    pub(crate) fn operator_limit(&self, copy: ThrottledCopy) -> Option<OperatorLimit> {
        let key = match (copy.kind, copy.side) {
            (ThrottleKind::Recovery, _) if self.accounts.lock().is_some() => return None,
            (ThrottleKind::Recovery, _) => node_keys::OTTLA_REPLICA_RECOVERY_MAX_BYTES_PER_SECOND,
            (ThrottleKind::Listed, ThrottleSide::Leader) => node_keys::LEADER_REPLICATION_THROTTLED_RATE,
            (ThrottleKind::Listed, ThrottleSide::Follower) => node_keys::FOLLOWER_REPLICATION_THROTTLED_RATE,
        };
        Some(OperatorLimit {
            key: key.name,
            bytes_per_second: self.at(copy.side, copy.kind).rate() as u64,
        })
    }

    /// Counts replicated bytes against a throttle.
    pub(crate) fn copied(&self, copy: ThrottledCopy, bytes: u64) {
        let charged = self.with_allowance(copy, |allowance| allowance.on_copied(bytes));
        self.at(copy.side, copy.kind)
            .take(charged.unwrap_or(bytes), Instant::now());
        let name = match copy.side {
            ThrottleSide::Leader => metric_names::THROTTLED_BYTES_OUT,
            ThrottleSide::Follower => metric_names::THROTTLED_BYTES_IN,
        };
        metrics::counter!(name).increment(bytes);
    }
}

/// Whether a reassignment is adding the replica on broker `to`, and it is not in sync yet.
fn is_being_copied(image: &ClusterImage, partition: TopicPartition, to: BrokerId) -> bool {
    let registration = image.partition(partition);
    registration.is_some_and(|known| known.adding.contains(&to) && !known.isr.contains(&to))
}

/// Converts a configured rate for [`IoThrottler`]. A rate of zero pauses the work until the rate changes, except for one
/// chunk per hour.
pub(crate) fn bytes_per_second(rate: u64) -> f64 {
    if rate == 0 { f64::MIN_POSITIVE } else { rate as f64 }
}

#[cfg(test)]
mod tests {
    use protocol::batch::BatchBuilder;
    use protocol::{Offset, PartitionIndex, TopicId, TopicName};
    use storage::{LogConfig, LogManager, LogManagerConfig};

    use super::*;

    const RECORD_BYTES: u64 = 600_000;

    fn append_record(log: &Log) {
        let batch = BatchBuilder {
            leader_epoch: LeaderEpoch(0),
            base_offset: log.log_end_offset(),
            ..BatchBuilder::default()
        };
        let value = vec![0; RECORD_BYTES as usize];
        let records = batch.build_records(&[(None, Some(value.as_slice()))]);
        log.append_as_follower(records.into()).expect("appended");
    }

    /// Returns how many records a copy may take from a throttle that is deep in debt, while four are written.
    fn records_admitted(side: ThrottleSide, kind: ThrottleKind, is_recovery_default: bool) -> usize {
        let directory = tempfile::TempDir::new().expect("a temporary directory");
        let config = LogManagerConfig::new(vec![directory.path().join("logs")], BrokerId(1));
        let (logs, _) = LogManager::open(config, "boot").expect("the directory opens");
        let copy = ThrottledCopy {
            partition: TopicPartition::new(TopicId::random(), PartitionIndex(0)),
            to: BrokerId(2),
            leader_epoch: LeaderEpoch(0),
            side,
            kind,
        };
        let topic = TopicName::new("events").expect("a valid name");
        let log = logs.create(copy.partition, &topic, None, LogConfig::default());
        let log = log.expect("a log");
        append_record(&log);

        let throttles = ReplicationThrottles::default();
        let rates = ReplicationThrottleRates {
            leader: 1,
            follower: 1,
            recovery: 1,
            is_recovery_default,
        };
        throttles.set(rates, &ClusterImage::default());
        throttles.copied(copy, RECORD_BYTES);
        for written in 0..=4 {
            let position = match side {
                ThrottleSide::Leader => {
                    append_record(&log);
                    WritePosition::of_leader(&log)
                }
                ThrottleSide::Follower => WritePosition::Follower {
                    high_watermark: Offset(1000 + written),
                },
            };
            throttles.count_writes(copy, position, &log);
        }
        let admitted = (0..10).take_while(|_| throttles.wait(copy).is_zero());
        admitted.map(|_| throttles.copied(copy, 2 * RECORD_BYTES)).count() * 2
    }

    #[test]
    fn only_the_default_rate_lets_new_records_pass() {
        for side in [ThrottleSide::Leader, ThrottleSide::Follower] {
            assert_eq!(
                records_admitted(side, ThrottleKind::Recovery, true),
                4,
                "{side:?}"
            );
            assert_eq!(
                records_admitted(side, ThrottleKind::Recovery, false),
                0,
                "{side:?}"
            );
            assert_eq!(records_admitted(side, ThrottleKind::Listed, true), 0, "{side:?}");
        }
    }

    #[test]
    fn a_tiny_rate_holds_the_first_read_until_it_is_raised() {
        let throttles = ReplicationThrottles::default();
        for (rate, expected) in [(1, WAIT_MAX), (1 << 20, Duration::ZERO)] {
            let rates = ReplicationThrottleRates {
                leader: rate,
                follower: rate,
                recovery: rate,
                is_recovery_default: false,
            };
            throttles.set(rates, &ClusterImage::default());
            for side in [ThrottleSide::Leader, ThrottleSide::Follower] {
                let copy = ThrottledCopy {
                    partition: TopicPartition::new(TopicId::random(), PartitionIndex(0)),
                    to: BrokerId(2),
                    leader_epoch: LeaderEpoch(0),
                    side,
                    kind: ThrottleKind::Listed,
                };
                assert_eq!(throttles.wait(copy), expected);
            }
        }
    }
}
