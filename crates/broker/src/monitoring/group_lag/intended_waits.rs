//! Keeps records that are meant to wait from making a group look late. They still count as lag in records.

use std::sync::Arc;
use std::time::Duration;

use coordinator::group::GroupLag;
use protocol::{Offset, REDRIVE_GROUP_PREFIX};

use super::history::GroupLagMeasurement;

/// How long a retry may take. The stored window shows a record as waiting until the attempt has ended.
const RETRY_TIME_MS: i64 = 60_000;

/// Moves each share group's position past the records that wait for a retry.
pub(super) fn pass_waiting_retries(groups: &mut [GroupLag], now_ms: i64) {
    for group in groups {
        for ((topic, partition, position), due_times) in group.offsets.iter_mut().zip(&group.due_times) {
            if let Some(&(due, _)) = due_times
                .iter()
                .find(|&&(_, at_ms)| at_ms < now_ms - RETRY_TIME_MS)
            {
                // This keeps the lag in records as it was.
                *group.finished.entry((Arc::clone(topic), *partition)).or_default() -= due - position.get();
                *position = Offset(due);
            }
        }
    }
}

/// Counts a record's age from the end of its topic's delivery delay. Dead letters wait for an operator and not for the
/// group that stores the progress of redrives, so they have no age in it.
pub(super) fn subtract_intended_waits(
    measured: &mut [GroupLagMeasurement],
    delay_of: impl Fn(&str) -> Duration,
) {
    for group in measured {
        let is_redrive = group.group.starts_with(REDRIVE_GROUP_PREFIX);
        for ((topic, _), _, lag) in &mut group.places {
            if is_redrive {
                // Deleting dead letters is how an operator discards them.
                lag.expired = 0;
            }
            lag.delay = delay_of(topic);
            match lag.behind.checked_sub(lag.delay) {
                Some(overdue) if !is_redrive => lag.behind = overdue,
                _ => (lag.behind, lag.unread) = (Duration::ZERO, 0),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::PartitionIndex;

    use super::super::{ConsumerLag, membership::Membership};
    use super::*;

    #[test]
    fn delayed_records_and_dead_letters_are_not_overdue() {
        let mut groups = [("g", 50), ("g", 70), (REDRIVE_GROUP_PREFIX, 70)].map(|(group, age)| {
            let lag = ConsumerLag {
                unread: 1,
                behind: Duration::from_secs(age),
                ..ConsumerLag::default()
            };
            GroupLagMeasurement {
                group: group.to_owned(),
                membership: Membership::default(),
                places: vec![(("t".into(), 0), Some(0), lag)],
            }
        });
        subtract_intended_waits(&mut groups, |_| Duration::from_secs(60));
        let lags = groups.map(|group| group.places[0].2);
        assert_eq!(
            lags.map(|lag| (lag.unread, lag.behind.as_secs())),
            [(0, 0), (1, 10), (0, 0)]
        );
    }

    #[test]
    fn a_retry_counts_only_once_it_is_overdue() {
        let position_and_lag = |now_ms| {
            let mut groups = [GroupLag {
                group: "g".into(),
                kind: coordinator::group::GroupKind::Share,
                epoch: None,
                state: "Stable",
                members: 1,
                offsets: vec![("t".into(), PartitionIndex(0), Offset(3))],
                finished: [(("t".into(), PartitionIndex(0)), 6)].into(),
                due_times: vec![vec![(3, 500_000), (10, 0)]],
                uncommitted: Vec::new(),
                losses: [].into(),
                left_over: None,
            }];
            pass_waiting_retries(&mut groups, now_ms);
            let position = groups[0].offsets[0].2.get();
            (position, 10 - position - groups[0].finished.values().sum::<i64>())
        };
        assert_eq!([400_000, 600_000].map(position_and_lag), [(10, 1), (3, 1)]);
    }
}
