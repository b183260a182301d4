//! Finds what keeps a new replica from gaining on its leader. Copies share limits, disks and links, so one that does not
//! gain may only be waiting for its turn.

use std::collections::BTreeMap;

use protocol::BrokerId;
use protocol::grpc::v1::{ReplicaCopyProgress, ReplicaCopyReport};

/// The copy of one partition to one new replica, as its two brokers report it.
#[derive(Clone, Debug)]
pub(super) struct ObservedCopy {
    pub(super) leader: BrokerId,
    pub(super) to: BrokerId,
    pub(super) progress: ReplicaCopyProgress,
    pub(super) sender: ReplicaCopyReport,
    /// `None` if the destination does not respond, or has no such replica.
    pub(super) receiver: Option<ReplicaCopyReport>,
}

/// An operator's limit, which the copies on one broker share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SharedLimit<'a> {
    broker: BrokerId,
    /// One key limits sending and receiving separately.
    is_sending: bool,
    key: &'a str,
    bytes_per_second: u64,
}

/// Sums over all copies in the cluster, in bytes per second.
#[derive(Debug, Default)]
pub(super) struct CopyTotals<'a> {
    written_under_limit: BTreeMap<SharedLimit<'a>, f64>,
    gain_by_destination: BTreeMap<BrokerId, f64>,
}

impl<'a> CopyTotals<'a> {
    pub(super) fn of(all: &'a [ObservedCopy]) -> Self {
        let mut totals = Self::default();
        for copy in all {
            *totals.gain_by_destination.entry(copy.to).or_default() += copy.progress.gain_bytes_per_second;
            for limit in copy.limits() {
                *totals.written_under_limit.entry(limit).or_default() += copy.progress.write_bytes_per_second;
            }
        }
        totals
    }
}

/// Why a copy would never end.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum CopyObstacle<'a> {
    /// The limit is not above the write rate of the partitions that share it.
    Limit(SharedLimit<'a>),
    DiskOrLink,
}

impl ObservedCopy {
    fn limits(&self) -> impl Iterator<Item = SharedLimit<'_>> {
        let sides = [
            (self.leader, true, Some(&self.sender)),
            (self.to, false, self.receiver.as_ref()),
        ];
        sides.into_iter().filter_map(|(broker, is_sending, report)| {
            let limit = report?.limit.as_ref()?;
            Some(SharedLimit {
                broker,
                is_sending,
                key: &limit.key,
                bytes_per_second: limit.bytes_per_second,
            })
        })
    }

    /// The time until the backlog is gone, if it shrinks.
    pub(super) fn seconds_left(&self) -> Option<u64> {
        let (backlog, gain) = (self.progress.backlog_bytes, self.progress.gain_bytes_per_second);
        (gain > 0.0).then(|| (backlog as f64 / gain).ceil() as u64)
    }

    /// Returns what stops this copy, which `totals` include.
    pub(super) fn obstacle<'a>(&'a self, totals: &CopyTotals<'a>) -> Option<CopyObstacle<'a>> {
        if !self.progress.has_stalled {
            return None;
        }
        let is_too_low =
            |limit: &SharedLimit<'a>| limit.bytes_per_second as f64 <= totals.written_under_limit[limit];
        if let Some(shared) = self.limits().find(is_too_low) {
            return Some(CopyObstacle::Limit(shared));
        }
        let has_waited =
            self.sender.has_waited || self.receiver.as_ref().is_some_and(|report| report.has_waited);
        (!has_waited && totals.gain_by_destination[&self.to] <= 0.0).then_some(CopyObstacle::DiskOrLink)
    }

    /// Returns the reason and the next step for an operator. They have no measured figures, because commands group
    /// partitions by their reason, and print it again when it changes.
    pub(super) fn explain(&self, obstacle: CopyObstacle<'_>) -> (String, String) {
        let (leader, to) = (self.leader, self.to);
        let (cause, next_step) = match obstacle {
            CopyObstacle::Limit(SharedLimit {
                broker,
                key,
                bytes_per_second: rate,
                ..
            }) => (
                format!(
                    "{key}={rate} on broker {broker} is not above the write rate of the partitions that it limits"
                ),
                format!(
                    "Raise the limit with `ottla configs alter --broker {broker} --set {key}=BYTES_PER_SECOND`."
                ),
            ),
            CopyObstacle::DiskOrLink if self.receiver.is_none() => (
                format!("broker {to} receives too little, and does not report why"),
                format!("Check its disk and its link to broker {leader}."),
            ),
            CopyObstacle::DiskOrLink => (
                format!(
                    "that broker's disk, or its link to broker {leader}, does not carry more than is written"
                ),
                "Check both, reduce their load, or reassign the partition to another broker.".to_owned(),
            ),
        };
        let why = format!("the copy to broker {to} is not gaining on the leader, because {cause}");
        (why, next_step)
    }
}

#[cfg(test)]
mod tests {
    use protocol::grpc::v1::ReplicaCopyLimit;

    use super::*;

    /// A copy from broker 1 with a backlog of 1,000 bytes.
    fn copy(to: i32, gain: f64, written: f64) -> ObservedCopy {
        ObservedCopy {
            leader: BrokerId(1),
            to: BrokerId(to),
            progress: ReplicaCopyProgress {
                backlog_bytes: 1000,
                gain_bytes_per_second: gain,
                write_bytes_per_second: written,
                has_stalled: gain <= 0.0,
            },
            sender: ReplicaCopyReport::default(),
            receiver: Some(ReplicaCopyReport::default()),
        }
    }

    fn limited(mut copy: ObservedCopy, bytes_per_second: u64) -> ObservedCopy {
        copy.sender.has_waited = true;
        copy.sender.limit = Some(ReplicaCopyLimit {
            key: "leader.replication.throttled.rate".to_owned(),
            bytes_per_second,
        });
        copy
    }

    /// The reason why the first copy is blamed.
    fn blame(all: &[ObservedCopy]) -> Option<String> {
        all[0]
            .obstacle(&CopyTotals::of(all))
            .map(|obstacle| all[0].explain(obstacle).0)
    }

    #[test]
    fn the_time_left_follows_the_gain() {
        assert_eq!(copy(2, 30.0, 500.0).seconds_left(), Some(34));
        assert_eq!(copy(2, -1.0, 500.0).seconds_left(), None);
    }

    #[test]
    fn a_limit_is_blamed_if_the_partitions_that_share_it_are_written_faster() {
        let shared = |rate| {
            [
                limited(copy(2, -10.0, 60.0), rate),
                limited(copy(3, -10.0, 60.0), rate),
            ]
        };
        let why = blame(&shared(100)).expect("120 bytes a second are written");
        assert!(
            why.contains("leader.replication.throttled.rate=100 on broker 1"),
            "{why}"
        );
        assert_eq!(blame(&shared(121)), None, "it waits for its turn");
        assert!(blame(&[limited(copy(2, 0.0, 0.0), 0)]).is_some());
        assert_eq!(blame(&[limited(copy(2, 5.0, 60.0), 10)]), None, "it gains");
    }

    #[test]
    fn the_disk_or_link_is_blamed_if_the_destination_gains_on_nothing() {
        let why = blame(&[copy(2, -10.0, 60.0), copy(3, 50.0, 0.0)]).expect("broker 2 falls behind");
        assert!(why.contains("disk, or its link to broker 1"), "{why}");
        assert_eq!(blame(&[copy(2, -10.0, 60.0), copy(2, 50.0, 0.0)]), None);
        let mut under_default_limit = copy(2, 0.0, 0.0);
        under_default_limit.sender.has_waited = true;
        assert_eq!(blame(&[under_default_limit]), None);
    }
}
