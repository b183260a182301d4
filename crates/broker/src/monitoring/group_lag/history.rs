//! The lag of this broker's groups over the last hour, and its trend.
//!
//! As in Burrow, the trend depends only on how the lag changes, because only a group's owner knows how much lag is
//! acceptable.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use coordinator::group::record_loss;
use protocol::grpc::v1::{
    ConnectedClient, DescribeGroupLagResponse, GroupLagSummary, LagSample, LagTrend, PartitionLag, RecordLoss,
};
use tokio::time::Instant;

use super::cause::{LagEvidence, PartitionEvidence, Rates, allowed_wait, stuck_after};
use super::membership::{Membership, MembershipHistory};
use super::usual_wait::{MIN_ALLOWED_WAIT, UsualWait};
use super::{ConsumerLag, INTERVAL, MeasurementTime, TopicNameAndPartition};

/// The interval between the samples that are kept in a group's lag history.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(30);
/// The number of samples that are kept in a group's lag history, which covers one hour.
const SAMPLES: usize = 120;
/// The time window over which a group's lag trend is computed.
const TREND_WINDOW: Duration = Duration::from_secs(300);
/// The change in lag must exceed both this fraction of the lag and this number of records to count as a trend.
const MIN_TREND_CHANGE: (f64, f64) = (0.1, 10.0);
/// Rates are averaged over one to two of these periods, and are unknown for the first quarter of one.
const RATE_PERIOD: Duration = Duration::from_secs(60);

/// One measurement of a consumer group's lag in all its partitions.
pub(super) struct GroupLagMeasurement {
    pub(super) group: String,
    pub(super) membership: Membership,
    /// The committed offset and the lag of each partition.
    pub(super) places: Vec<(TopicNameAndPartition, Option<i64>, ConsumerLag)>,
}

/// The lag samples of the last hour for each tracked group.
#[derive(Debug, Default)]
pub(super) struct GroupHistories(BTreeMap<String, GroupHistory>);

/// The lag history of one group.
#[derive(Debug, Default)]
pub(super) struct GroupHistory {
    /// The group's lag samples, oldest first. Each measurement overwrites the newest sample until that is [`SAMPLE_INTERVAL`]
    /// later than the one before it.
    samples: VecDeque<GroupLagSample>,
    places: BTreeMap<TopicNameAndPartition, PartitionProgress>,
    /// The time of the last measurement at which the group's lag was within its allowed wait.
    kept_up_at: Option<Instant>,
    /// When one of its offsets last advanced.
    advanced_at: Option<Instant>,
    /// When a stuck partition last moved again.
    resumed_at: Option<Instant>,
    /// When the number of expired records last rose.
    expired_at: Option<Instant>,
    /// The longest usual wait of its partitions.
    usual_wait: Duration,
    membership: MembershipHistory,
    /// Whether it comes from [`Self::of_idle`], so that no further samples will follow.
    is_idle: bool,
}

#[derive(Clone, Copy, Debug)]
struct GroupLagSample {
    at: Instant,
    at_ms: i64,
    records: u64,
    unread: u64,
    behind: Duration,
}

/// How a group's committed offset advances in one partition, tracked to detect a stuck consumer.
#[derive(Clone, Copy, Debug)]
struct PartitionProgress {
    committed: Option<i64>,
    /// When the committed offset last changed.
    since: Instant,
    /// Since when records have been waiting at this committed offset.
    waiting_since: Option<Instant>,
    lag: ConsumerLag,
    /// The time, the end offset and the unread offsets at the start of the previous and the current [`RATE_PERIOD`].
    periods: [(Instant, i64, i64); 2],
    usual_wait: UsualWait,
    /// The sum of [`Self::expired_and_passed`], which the commits could not count.
    unstored_loss: Option<RecordLoss>,
}

impl PartitionProgress {
    fn is_left_over(&self) -> bool {
        self.lag.left_over == Some(true)
    }

    /// The records that were deleted ahead of a slow consumer, if it has also reset and committed since this measurement.
    /// They must be more than it can have read, because applications such as Kafka Streams delete what they have processed.
    fn expired_and_passed(
        &self,
        committed: Option<i64>,
        start: i64,
        now: Instant,
        usual_wait: Duration,
    ) -> Option<i64> {
        let deleted = record_loss::expired_from(self.committed?.max(self.lag.start), start);
        let readable = self.rates(now)?.consumed * 2.0 * RATE_PERIOD.as_secs_f64();
        let is_slow = readable > 0.0 && self.lag.behind > stuck_after(usual_wait);
        (is_slow && committed? >= start && deleted as f64 > readable).then_some(deleted)
    }

    fn rates(&self, now: Instant) -> Option<Rates> {
        let (since, end, unread) = self.periods[0];
        let (produced, seconds) = (self.lag.end - end, (now - since).as_secs_f64());
        (now - since >= RATE_PERIOD / 4).then(|| Rates {
            produced: produced as f64 / seconds,
            consumed: (produced + unread - self.lag.unread).max(0) as f64 / seconds,
        })
    }
}

impl GroupHistories {
    /// Records a measurement of the tracked groups, and drops all other groups.
    pub(super) fn take(
        &mut self,
        now: Instant,
        now_ms: i64,
        measured: impl IntoIterator<Item = GroupLagMeasurement>,
    ) {
        let mut before = std::mem::take(&mut self.0);
        for measured in measured {
            let mut history = before.remove(&measured.group).unwrap_or_default();
            history.take(now, now_ms, measured.membership, measured.places);
            self.0.insert(measured.group, history);
        }
    }

    pub(super) fn get(&self, group: &str) -> Option<&GroupHistory> {
        self.0.get(group)
    }
}

impl GroupHistory {
    /// The history of an idle group, from one measurement and the time since its last commit, if that is known.
    pub(super) fn of_idle(
        measured: GroupLagMeasurement,
        (now, now_ms): MeasurementTime,
        unmoved_for: Option<Duration>,
    ) -> Self {
        let mut history = Self {
            is_idle: true,
            ..Self::default()
        };
        history.take(now, now_ms, measured.membership, measured.places);
        let ago = |time: Duration| now.checked_sub(time).unwrap_or(now);
        for place in history.places.values_mut() {
            let unmoved_for = unmoved_for.unwrap_or(place.lag.behind);
            place.since = ago(unmoved_for);
            place.periods[0].0 = place.since;
            place.waiting_since = (place.lag.unread > 0).then(|| ago(unmoved_for.min(place.lag.behind)));
        }
        history
    }

    /// The partitions by which the group is judged.
    fn subscribed(&self) -> impl Iterator<Item = (&TopicNameAndPartition, &PartitionProgress)> {
        self.places.iter().filter(|(_, place)| !place.is_left_over())
    }

    /// Whether consumers still commit. A commit from before the last member left says less than one made without members.
    fn is_advancing(&self, now: Instant) -> bool {
        let limit = if self.advanced_at > self.membership.occupancy_changed_at {
            stuck_after(self.usual_wait)
        } else {
            allowed_wait(self.usual_wait)
        };
        self.advanced_at.is_some_and(|at| now - at <= limit)
    }

    /// The latest lag in each partition, with the topic's name.
    pub(super) fn lags(&self) -> impl Iterator<Item = (&Arc<str>, &ConsumerLag)> {
        self.places.iter().map(|((topic, _), place)| (topic, &place.lag))
    }

    /// The latest lag without a diagnosis, if the group has partitions.
    pub(super) fn summary(&self, group: &str) -> Option<GroupLagSummary> {
        let latest = self.samples.back().filter(|_| !self.places.is_empty())?;
        let mut topics: Vec<&str> = self.places.keys().map(|(topic, _)| &**topic).collect();
        topics.dedup();
        Some(GroupLagSummary {
            group_id: group.to_owned(),
            members: self.membership.latest.members as u32,
            topics: topics.into_iter().map(str::to_owned).collect(),
            records: latest.records,
            seconds: latest.behind.as_secs_f64(),
            trend: self.trend().into(),
            diagnosis: None,
            headline: None,
            unprocessed: Vec::new(),
        })
    }

    /// The history without a diagnosis.
    pub(super) fn describe(&self, group: &str) -> DescribeGroupLagResponse {
        let now = Instant::now();
        let samples = self.samples.iter().map(|sample| LagSample {
            timestamp_ms: sample.at_ms,
            records: sample.records,
            seconds: sample.behind.as_secs_f64(),
            caught_up: sample.unread == 0,
        });
        let partitions = self
            .places
            .iter()
            .map(|((topic, partition), status)| PartitionLag {
                topic: topic.to_string(),
                partition: *partition,
                records: status.lag.records.unsigned_abs(),
                seconds: status.lag.behind.as_secs_f64(),
                unmoved_seconds: (now - status.since).as_secs_f64(),
                expired: status.lag.expired,
                given_up: status.lag.given_up,
                left_over: status.is_left_over(),
            });
        DescribeGroupLagResponse {
            error: None,
            diagnosis: None,
            headline: None,
            unprocessed: Vec::new(),
            group_id: group.to_owned(),
            trend: self.trend().into(),
            usual_wait_seconds: self.usual_wait.as_secs_f64(),
            samples: samples.collect(),
            partitions: partitions.collect(),
        }
    }

    fn take(
        &mut self,
        now: Instant,
        now_ms: i64,
        membership: Membership,
        places: Vec<(TopicNameAndPartition, Option<i64>, ConsumerLag)>,
    ) {
        let stuck_after = stuck_after(self.usual_wait);
        let has_waited = |known: &PartitionProgress| {
            known
                .waiting_since
                .is_some_and(|since| now - since >= stuck_after)
        };
        // A slow consumer that reads one partition at a time also leaves the others waiting.
        let was_stuck = self.places.values().any(has_waited)
            && self
                .evidence(Arc::default())
                .is_some_and(|evidence| evidence.is_stuck());
        let mut before = std::mem::take(&mut self.places);
        for (place, committed, mut lag) in places {
            let known = before.remove(&place);
            let has_advanced = known.is_some_and(|known| known.committed < committed);
            if has_advanced {
                self.advanced_at = Some(now);
            }
            let mut usual_wait = known.map_or_default(|known| known.usual_wait);
            usual_wait.take(lag.behind, has_advanced);
            // A subscription outlasts a rebalance and the usual pause of a batch job. A group that has stopped is judged by
            // all its offsets, because its members may have left one topic at a time.
            if lag.left_over.is_none() && !has_advanced && (membership.members > 0 || self.is_advancing(now))
            {
                lag.left_over = known.and_then(|known| known.lag.left_over);
            }
            if lag.left_over == Some(true) {
                let unwanted = committed.map_or(0, |offset| record_loss::expired_from(offset, lag.start));
                lag.expired = lag.expired.saturating_sub(unwanted.unsigned_abs());
            }
            let unstored_loss = known.and_then(|known| {
                let passed = known.expired_and_passed(committed, lag.start, now, self.usual_wait);
                record_loss::add(known.unstored_loss, passed.unwrap_or(0), 0, now_ms)
            });
            lag.expired += unstored_loss.map_or(0, |loss| loss.expired.unsigned_abs());
            if known.is_some_and(|known| known.lag.expired < lag.expired) {
                self.expired_at = Some(now);
            }
            // A reset, a first commit or a new log moves the position back, and earlier measurements give no rate.
            // Neither does the time for which a partition was stuck.
            let resumes = known.is_some_and(|known| known.committed != committed && has_waited(&known));
            if resumes && was_stuck {
                self.resumed_at = Some(now);
            }
            let continued = known.filter(|known| {
                !resumes
                    && known.lag.end <= lag.end
                    && known.lag.end - known.lag.unread <= lag.end - lag.unread
            });
            let periods = match continued.map(|known| known.periods) {
                Some([_, current]) if now - current.0 >= RATE_PERIOD => [current, (now, lag.end, lag.unread)],
                Some(periods) => periods,
                None => [(now, lag.end, lag.unread); 2],
            };
            let known = known.filter(|known| known.committed == committed);
            let since = known.map_or(now, |known| known.since);
            let waiting_since = known.and_then(|known| known.waiting_since).unwrap_or(now);
            self.places.insert(
                place,
                PartitionProgress {
                    committed,
                    since,
                    waiting_since: (lag.unread > 0).then_some(waiting_since),
                    lag,
                    periods,
                    usual_wait,
                    unstored_loss,
                },
            );
        }
        self.membership.take(now, membership);
        self.usual_wait = self
            .subscribed()
            .map(|(_, place)| place.usual_wait.get())
            .max()
            .unwrap_or_default();
        let sample = GroupLagSample {
            at: now,
            at_ms: now_ms,
            records: self
                .places
                .values()
                .map(|place| place.lag.records.unsigned_abs())
                .sum(),
            unread: self
                .subscribed()
                .map(|(_, place)| place.lag.unread.unsigned_abs())
                .sum(),
            behind: self
                .subscribed()
                .map(|(_, place)| place.lag.behind)
                .max()
                .unwrap_or_default(),
        };
        if sample.behind <= allowed_wait(self.usual_wait) {
            self.kept_up_at = Some(now);
        }
        if let Some(last) = self.samples.back()
            && sample.behind <= MIN_ALLOWED_WAIT
            && self.advanced_at == Some(now)
        {
            for place in self.places.values_mut() {
                place.usual_wait.keep_up(now - last.at);
            }
        }
        let mut newest = self.samples.iter().rev();
        if let (Some(last), Some(settled)) = (newest.next(), newest.next())
            && last.at - settled.at < SAMPLE_INTERVAL
        {
            self.samples.pop_back();
        }
        self.samples.push_back(sample);
        if self.samples.len() > SAMPLES {
            self.samples.pop_front();
        }
    }

    pub(super) fn evidence(&self, throttled: Arc<[ConnectedClient]>) -> Option<LagEvidence> {
        let (now, membership) = (self.samples.back()?.at, &self.membership);
        let elapsed = |since: Option<Instant>| now - since.unwrap_or(now);
        let partitions = self
            .subscribed()
            .map(|((topic, partition), progress)| PartitionEvidence {
                topic: Arc::clone(topic),
                partition: *partition,
                has_commit: progress.committed.is_some(),
                first_unread: progress.lag.end - progress.lag.unread,
                unread: progress.lag.unread,
                retained: progress.lag.end - progress.lag.start,
                age: progress.lag.behind,
                // A consumer that has just started is not responsible for the time before.
                waiting: elapsed(progress.waiting_since.max(membership.occupancy_changed_at)),
                open_transaction: progress.lag.open_transaction,
                rates: progress.rates(now),
                unmoved: now - progress.since,
                has_finished_later_records: progress.lag.records < progress.lag.unread,
                is_offline: progress.lag.is_offline,
                awaits_retry: progress.lag.awaits_retry,
                delay: if progress.lag.records > 0 {
                    progress.lag.delay
                } else {
                    Duration::ZERO
                },
            });
        let rebalances = membership
            .rebalances
            .iter()
            .filter(|&&at| Some(at) > self.kept_up_at);
        Some(LagEvidence {
            members: membership.latest.members,
            usual_wait: self.usual_wait,
            is_advancing: self.is_advancing(now),
            rebalances: rebalances.map(|&at| now - at).collect(),
            rebalancing_for: elapsed(membership.rebalancing_since),
            kept_up_recently: self
                .kept_up_at
                .max(self.resumed_at)
                .is_some_and(|at| now - at <= RATE_PERIOD),
            partitions: partitions.collect(),
            throttled,
        })
    }

    fn trend(&self) -> LagTrend {
        let Some((last, evidence)) = self.samples.back().zip(self.evidence(Arc::default())) else {
            return LagTrend::TrendUnknown;
        };
        if !evidence.has_commits() && last.records > 0 {
            return LagTrend::TrendUnknown;
        }
        if evidence.is_stuck() {
            return LagTrend::Stuck;
        }
        if self.is_idle {
            return LagTrend::Steady;
        }
        let recent = self
            .samples
            .iter()
            .filter(|sample| last.at - sample.at <= TREND_WINDOW);
        let recent: Vec<&GroupLagSample> = recent.collect();
        if recent.len() < 3 {
            return LagTrend::TrendUnknown;
        }
        // Compares the means of two halves, because periodic commits make the lag a sawtooth.
        let halves = |value: fn(&GroupLagSample) -> f64| {
            let mean = |part: &[&GroupLagSample]| {
                part.iter().map(|sample| value(sample)).sum::<f64>() / part.len() as f64
            };
            let (earlier, later) = recent.split_at(recent.len() / 2);
            (mean(earlier), mean(later))
        };
        // More traffic raises the lag in records of any consumer. It falls behind only if records also wait longer.
        let (earlier_seconds, later_seconds) = halves(|sample| sample.behind.as_secs_f64());
        let keeps_up =
            evidence.kept_up_recently || later_seconds - earlier_seconds < INTERVAL.as_secs_f64() / 2.0;
        // A first commit turns a partition's backlog into unread records, although the lag has not grown.
        let (earlier_records, later_records) = halves(|sample| sample.records as f64);
        let (earlier, later) = halves(|sample| sample.unread as f64);
        let threshold = (earlier.max(later) * MIN_TREND_CHANGE.0).max(MIN_TREND_CHANGE.1);
        // Unread records also become fewer when they expire.
        let has_expired = self.expired_at.is_some_and(|at| last.at - at <= TREND_WINDOW);
        match later - earlier {
            more if more > threshold && !keeps_up && later_records > earlier_records => {
                LagTrend::FallingBehind
            }
            less if less < -threshold && !has_expired => LagTrend::CatchingUp,
            _ => LagTrend::Steady,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUND: Duration = Duration::from_secs(10);

    /// The history of a group with these pairs of lag and committed offset, one pair per measurement.
    fn course(rounds: impl IntoIterator<Item = (i64, i64)>) -> GroupHistories {
        let rounds = rounds.into_iter();
        history(rounds.map(|(records, committed)| (lag(records, records), committed)))
    }

    fn lag(records: i64, seconds: i64) -> ConsumerLag {
        ConsumerLag {
            records,
            unread: records,
            behind: Duration::from_secs(seconds.unsigned_abs()),
            ..ConsumerLag::default()
        }
    }

    fn history(rounds: impl IntoIterator<Item = (ConsumerLag, i64)>) -> GroupHistories {
        let (mut history, start) = (GroupHistories::default(), Instant::now());
        for (round, (lag, committed)) in (0_u32..).zip(rounds) {
            let measured = GroupLagMeasurement {
                group: "g".to_owned(),
                membership: Membership::default(),
                places: vec![((Arc::from("orders"), 0), Some(committed), lag)],
            };
            history.take(start + ROUND * round, i64::from(round) * 10_000, vec![measured]);
        }
        history
    }

    /// Checks the trend after each of the first 60 measurements.
    fn never_alarms(case: &str, round: fn(i64) -> (ConsumerLag, i64)) {
        for count in 1..=60 {
            let trend = history((0..count).map(round)).get("g").expect("measured").trend();
            let alarms = matches!(trend, LagTrend::FallingBehind | LagTrend::Stuck);
            assert!(!alarms, "{case}: {trend:?} after {count} measurements");
        }
    }

    #[test]
    fn a_consumer_that_keeps_up_is_neither_falling_behind_nor_stuck() {
        never_alarms("traffic begins after a long pause", |round| match round {
            ..30 => (lag(0, 0), 0),
            _ => (lag(5000, 5), round - 30),
        });
        never_alarms("a new group drains a backlog", |round| match round {
            0 => (
                ConsumerLag {
                    records: 1000,
                    ..lag(0, 0)
                },
                0,
            ),
            _ => (lag(1000 - round, 100 + 10 * round), round),
        });
        never_alarms("traffic grows", |round| (lag(1000 * round, 4), round));
        never_alarms("a constant delay", |round| (lag(1000 * round, 40), round));
        never_alarms("one commit a minute", |round| {
            (lag(1000 * (round % 6), 10 * (round % 6)), round / 6)
        });
        never_alarms("only markers", |round| {
            (
                ConsumerLag {
                    records: 50 * round,
                    ..lag(0, 0)
                },
                5,
            )
        });
    }

    fn trend(rounds: impl IntoIterator<Item = (i64, i64)>) -> LagTrend {
        course(rounds).get("g").expect("it was measured").trend()
    }

    #[test]
    fn the_trend_follows_the_lag_history() {
        let moving = |lag: fn(i64) -> i64| (0..40).map(move |round| (lag(round), round));
        assert_eq!(trend(moving(|round| 100 * round)), LagTrend::FallingBehind);
        assert_eq!(trend(moving(|round| 10_000 - 200 * round)), LagTrend::CatchingUp);
        assert_eq!(trend(moving(|_| 0)), LagTrend::Steady);
        assert_eq!(
            trend(moving(|round| 5000 + 400 * (round % 3))),
            LagTrend::Steady,
            "a saw"
        );
        assert_eq!(
            trend(moving(|round| round % 5)),
            LagTrend::Steady,
            "a few records"
        );
        assert_eq!(trend([(7, 1)]), LagTrend::TrendUnknown);
        assert_eq!(trend((0..40).map(|_| (500, 17))), LagTrend::Stuck);
        assert_eq!(
            trend((0..40).map(|_| (0, 17))),
            LagTrend::Steady,
            "nothing to read"
        );
    }

    /// The cause after five minutes with 100 new records per measurement. `round` gives the number of members, the epoch
    /// and the committed offset.
    fn cause(round: fn(i32) -> (usize, i32, i32)) -> String {
        let (mut history, start) = (GroupHistory::default(), Instant::now());
        for at in 1..=30 {
            let (members, epoch, committed) = round(at);
            let membership = Membership {
                members,
                epoch: Some(epoch),
                is_rebalancing: false,
            };
            let (end, committed) = (i64::from(at) * 100, i64::from(committed));
            let lag = ConsumerLag {
                end,
                ..lag(end - committed, (end - committed) / 10)
            };
            history.take(
                start + ROUND * at as u32,
                0,
                membership,
                vec![(("t".into(), 0), Some(committed), lag)],
            );
        }
        let (evidence, group) = (
            history.evidence(Arc::default()),
            protocol::grpc::v1::DescribeGroupResponse::default(),
        );
        super::super::diagnose(&evidence.unwrap(), &group)
            .unwrap_or_default()
            .title
    }

    #[test]
    fn the_cause_follows_from_the_measurements() {
        assert_eq!(cause(|at| (1, 1, 50 * at)), "too slow");
        assert_eq!(cause(|at| (0, 0, 50 * at)), "too slow", "manual assignment");
        assert_eq!(cause(|at| (0, 0, at / 20)), "no member", "one reset");
        assert_eq!(cause(|_| (1, 1, 7)), "stuck partition");
        assert_eq!(
            cause(|at| (1, 1, 7 + 50 * (at - 26).max(0))),
            "",
            "just after a skip"
        );
        assert_eq!(
            cause(|at| (1, 1, 7 + 50 * (at - 15).max(0))),
            "too slow",
            "long after a skip"
        );
        assert_eq!(cause(|at| (usize::from(at > 28), 1, 7)), "", "just started");
        assert_eq!(cause(|at| (1, at / 3, 7)), "repeated rebalances");
        assert_eq!(cause(|at| (1, at, 100 * at)), "", "it keeps up");
    }

    #[test]
    fn the_history_covers_one_hour_and_includes_the_newest_sample() {
        let mut history = course((0..1000).map(|round| (round, round)));
        let known = history.get("g").expect("it was measured").describe("g");
        assert_eq!(known.samples.len(), SAMPLES);
        let last = known.samples.last().expect("samples");
        assert_eq!((last.records, last.timestamp_ms), (999, 9_990_000));
        let apart = known
            .samples
            .windows(2)
            .map(|pair| pair[1].timestamp_ms - pair[0].timestamp_ms);
        let apart: Vec<i64> = apart.collect();
        assert!(
            apart[..SAMPLES - 2].iter().all(|apart| *apart == 30_000),
            "{apart:?}"
        );
        history.take(Instant::now(), 0, Vec::new());
        assert!(history.get("g").is_none(), "it is another broker's by now");
    }
}
