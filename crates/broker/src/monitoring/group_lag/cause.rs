//! Names the likely cause of a group's lag. The command line, the doctor and the console all show this one decision.
//!
//! One cause often produces the signs of another: an open transaction or a quota also keeps an offset from moving. The
//! rules therefore run from the most specific evidence to the least.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use protocol::grpc::v1::{ConnectedClient, DescribeGroupResponse, GroupMember, LagCause, LagDiagnosis};

use super::usual_wait::MIN_ALLOWED_WAIT;
use crate::clients::caller::printable;
use crate::clients::rounded_time::time;

/// The least time for which records wait at an unchanged committed offset before their partition is stuck.
const STUCK_THRESHOLD: Duration = Duration::from_secs(90);
/// How long a reader's backlog in other partitions can explain an unchanged offset.
const MAX_BUSY_TIME: Duration = Duration::from_secs(600);
/// The number of rebalances that count as repeated.
const MIN_REBALANCES: usize = 3;
/// How long a single rebalance may take. It exceeds the default session timeout, which a crashed member causes.
const MAX_REBALANCE_TIME: Duration = Duration::from_secs(60);
/// How long the rebalances of a rolling deployment may continue.
const MAX_DEPLOYMENT_TIME: Duration = Duration::from_secs(300);
/// A partition is hot if it gets this many times the median of its topic's other partitions.
const HOT_FACTOR: f64 = 3.0;
/// A group that will have caught up within this many seconds needs no attention.
const MAX_CATCH_UP_SECONDS: f64 = 120.0;

/// What the coordinator has measured about a group.
#[derive(Clone, Debug, Default)]
pub(crate) struct LagEvidence {
    pub(super) members: usize,
    /// How long records usually wait before the group catches up, or zero.
    pub(super) usual_wait: Duration,
    /// Whether an offset has advanced within the allowed wait. Consumers that assign partitions themselves are no members.
    pub(super) is_advancing: bool,
    /// How long ago each rebalance was since the group last kept up, oldest first.
    pub(super) rebalances: Vec<Duration>,
    pub(super) rebalancing_for: Duration,
    /// Whether the lag, or the end of a stuck partition, is too recent for the rates to describe it.
    pub(super) kept_up_recently: bool,
    pub(super) partitions: Vec<PartitionEvidence>,
    pub(super) throttled: Arc<[ConnectedClient]>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct PartitionEvidence {
    pub(super) topic: Arc<str>,
    pub(super) partition: i32,
    pub(super) has_commit: bool,
    pub(super) first_unread: i64,
    pub(super) unread: i64,
    pub(super) retained: i64,
    /// The age of the first unread record.
    pub(super) age: Duration,
    /// How long records have waited at an unchanged committed offset.
    pub(super) waiting: Duration,
    /// The first offset of the oldest open transaction.
    pub(super) open_transaction: Option<i64>,
    /// `None` until the partition has been measured for long enough.
    pub(super) rates: Option<Rates>,
    /// How long the committed offset has been unchanged.
    pub(super) unmoved: Duration,
    /// Whether a share group has finished records after the first unread one.
    pub(super) has_finished_later_records: bool,
    pub(super) awaits_retry: bool,
    pub(super) is_offline: bool,
    /// The topic's delivery delay, if the partition has lag.
    pub(super) delay: Duration,
}

/// Offsets per second over the last minute or two.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Rates {
    pub(super) produced: f64,
    pub(super) consumed: f64,
}

impl LagEvidence {
    /// Whether the diagnosis depends on the members' assignments, which cost a request to the coordinator.
    pub(crate) fn needs_members(&self) -> bool {
        self.members > 0 && self.behind().next().is_some()
    }

    fn behind(&self) -> impl Iterator<Item = &PartitionEvidence> {
        self.partitions
            .iter()
            .filter(|partition| partition.unread > 0 && partition.age > allowed_wait(self.usual_wait))
    }

    /// Without any commit, the consumers' progress is unknown.
    pub(super) fn has_commits(&self) -> bool {
        self.partitions.iter().any(|partition| partition.has_commit)
    }

    /// Whether a partition is stuck even if one consumer reads them all.
    pub(super) fn is_stuck(&self) -> bool {
        let rules = Rules {
            evidence: self,
            owners: BTreeMap::new(),
            behind: self.behind().collect(),
        };
        !rules.stopped_for(stuck_after(self.usual_wait)).is_empty()
    }
}

/// The age of its oldest unread record above which a partition is behind.
pub(super) fn allowed_wait(usual: Duration) -> Duration {
    usual.saturating_mul(2).max(MIN_ALLOWED_WAIT)
}

/// How long records may wait at an unchanged committed offset.
pub(super) fn stuck_after(usual: Duration) -> Duration {
    allowed_wait(usual).max(STUCK_THRESHOLD)
}

impl PartitionEvidence {
    fn oldest_record(&self) -> String {
        format!(
            "The oldest unread record is offset {} of {}.",
            self.first_unread,
            self.name()
        )
    }

    fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }
}

/// Explains a group's lag, or returns `None` if it keeps up. `group` supplies the state and the members, and may be empty.
pub(crate) fn diagnose(evidence: &LagEvidence, group: &DescribeGroupResponse) -> Option<LagDiagnosis> {
    let mut owners: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for member in &group.members {
        for assigned in &member.assignment {
            for &partition in &assigned.partitions {
                owners
                    .entry((assigned.topic.as_str(), partition))
                    .or_default()
                    .push(member);
            }
        }
    }
    let mut behind: Vec<_> = evidence.behind().collect();
    behind.sort_by_key(|partition| Reverse((partition.age, partition.unread)));
    let rules = Rules {
        evidence,
        owners,
        behind,
    };
    rules
        .rebalances()
        .or_else(|| rules.no_member())
        .or_else(|| rules.open_transaction())
        .or_else(|| rules.quota())
        .or_else(|| rules.no_commit())
        .or_else(|| rules.stuck_partition(group.group_type == "share"))
        .or_else(|| rules.speed())
        .or_else(|| rules.retries())
        .or_else(|| rules.delivery_delay())
        .or_else(|| rules.missing_commit())
}

struct Rules<'a> {
    evidence: &'a LagEvidence,
    /// The members that read each partition. Only a share group has several.
    owners: BTreeMap<(&'a str, i32), Vec<&'a GroupMember>>,
    /// The partitions that are behind, oldest record first.
    behind: Vec<&'a PartitionEvidence>,
}

impl<'a> Rules<'a> {
    fn owners_of(&self, partition: &'a PartitionEvidence) -> &[&'a GroupMember] {
        self.owners
            .get(&(&*partition.topic, partition.partition))
            .map_or(&[], Vec::as_slice)
    }

    /// A sentence that names the partition's reader, if it has exactly one.
    fn reader(&self, partition: &'a PartitionEvidence) -> String {
        match self.owners_of(partition) {
            [member] => format!(" It is read by {}.", client(member)),
            _ => String::new(),
        }
    }

    fn reader_id(&self, partition: &'a PartitionEvidence) -> Option<&'a str> {
        self.owners_of(partition)
            .first()
            .map(|member| member.member_id.as_str())
    }

    /// The partitions whose offsets have not moved for this long. Clients work through one partition's fetched records
    /// before the next one's, so a partition does not count while its reader is busy with records from before it stopped.
    fn stopped_for(&self, duration: Duration) -> Vec<&'a PartitionEvidence> {
        let mut oldest_being_read = BTreeMap::<_, Duration>::new();
        for &partition in &self.behind {
            if partition.waiting < duration && partition.rates.is_none_or(|rates| rates.consumed > 0.0) {
                let age = oldest_being_read.entry(self.reader_id(partition)).or_default();
                *age = partition.age.max(*age);
            }
        }
        let stopped = self.behind.iter().copied().filter(|&partition| {
            let busy_for = oldest_being_read
                .get(&self.reader_id(partition))
                .map_or(Duration::ZERO, |&age| (age + MIN_ALLOWED_WAIT).min(MAX_BUSY_TIME));
            partition.waiting >= duration.max(busy_for)
        });
        stopped.collect()
    }

    /// Whether the partition's reader processes records that arrived after it stopped. A consumer that hangs, or that
    /// commits rarely, stops in all its partitions.
    fn has_failing_record(&self, stuck: &'a PartitionEvidence) -> bool {
        if stuck.is_offline || self.reader_id(stuck).is_none() {
            return false;
        }
        let mut partitions = self.evidence.partitions.iter();
        stuck.has_finished_later_records
            || partitions.any(|other| {
                other.has_commit
                    && other.unmoved.max(other.age) + MIN_ALLOWED_WAIT < stuck.waiting
                    && self.reader_id(other) == self.reader_id(stuck)
            })
    }

    fn rebalances(&self) -> Option<LagDiagnosis> {
        let oldest = self.behind.first()?;
        let LagEvidence {
            rebalances,
            rebalancing_for,
            ..
        } = self.evidence;
        let explanation = if *rebalancing_for >= MAX_REBALANCE_TIME {
            format!(
                "A rebalance has been waiting for a member for {}.",
                time(rebalancing_for.as_secs_f64())
            )
        } else {
            let (&first, &last, count) = (rebalances.first()?, rebalances.last()?, rebalances.len());
            // A group without commits always seems to be behind, so its rebalances may do no harm.
            if !self.evidence.has_commits() && first.saturating_sub(last) < MAX_DEPLOYMENT_TIME {
                return None;
            }
            // The rebalances have stopped if the next one is long overdue.
            if count < MIN_REBALANCES || last > first.saturating_sub(last) * 2 / (count as u32 - 1) {
                return None;
            }
            format!(
                "The group has rebalanced at least {count} times in {}.",
                time(first.as_secs_f64())
            )
        };
        let next_step =
            "Look for consumers that restart, or that need longer than max.poll.interval.ms between polls.";
        // A record that crashes its consumer causes rebalances too.
        let explanation = format!("{explanation} {}", oldest.oldest_record());
        Some(diagnosis(
            LagCause::Rebalances,
            Some((oldest, oldest.first_unread)),
            explanation,
            next_step,
        ))
    }

    fn no_member(&self) -> Option<LagDiagnosis> {
        let oldest = *self.behind.first()?;
        (self.evidence.members == 0 && !self.evidence.is_advancing).then(|| {
            diagnosis(
                LagCause::NoMember,
                Some((oldest, oldest.first_unread)),
                format!("No consumer is in the group. {}", oldest.oldest_record()),
                "Start the application, or restart it if it hangs. Delete the group if it is unused.",
            )
        })
    }

    fn open_transaction(&self) -> Option<LagDiagnosis> {
        // A consumer that has committed beyond the transaction's start does not use `read_committed`.
        let partition = *self
            .behind
            .iter()
            .find(|partition| partition.open_transaction == Some(partition.first_unread))?;
        let (open, name) = (partition.first_unread, partition.name());
        Some(diagnosis(
            LagCause::OpenTransaction,
            Some((partition, open)),
            format!(
                "A transaction is open at offset {open} of {name}, and read_committed consumers cannot pass it."
            ),
            "Find its producer with `ottla transactions list --state Ongoing` or `ottla transactions find-hanging`.",
        ))
    }

    fn quota(&self) -> Option<LagDiagnosis> {
        let mut members = self
            .behind
            .iter()
            .flat_map(|&partition| self.owners_of(partition));
        let member = members.find(|member| {
            let (id, mut throttled) = (printable(&member.client_id), self.evidence.throttled.iter());
            throttled.any(|client| client.client_id == id && client.host == host(member))
        })?;
        Some(diagnosis(
            LagCause::Quota,
            None,
            format!("A quota delays the fetches of {}.", client(member)),
            "Raise its consumer_byte_rate or request_percentage. `ottla quotas list` shows them.",
        ))
    }

    fn stuck_partition(&self, is_share_group: bool) -> Option<LagDiagnosis> {
        let stuck = self.stopped_for(stuck_after(self.evidence.usual_wait));
        let partition = *stuck.first()?;
        let others = match stuck.len() {
            1 => String::new(),
            count => format!(" In all, {count} partitions are stuck."),
        };
        let suggests_skip = partition.has_commit && self.has_failing_record(partition);
        let next_step = match (is_share_group, suggests_skip) {
            (true, true) => {
                "`ottla groups in-flight` shows who holds this record, and `ottla groups skip` rejects it."
            }
            (true, false) => {
                "Read the consumers' logs. `ottla groups in-flight` shows which records they hold."
            }
            (false, true) => {
                "Read the consumer's log. If it cannot process this record, `ottla groups skip` moves past it."
            }
            (false, false) => "Read the consumer's log. It may hang, retry a record, or commit rarely.",
        };
        // Without a commit, the consumer's position is unknown.
        let record = partition
            .has_commit
            .then_some((partition, partition.first_unread));
        let explanation = format!("{}{others}", self.unmoved(partition));
        let mut found = diagnosis(LagCause::StuckPartition, record, explanation, next_step);
        found.suggests_skip = suggests_skip;
        if !partition.has_commit {
            "never committed".clone_into(&mut found.title);
        }
        Some(found)
    }

    fn unmoved(&self, partition: &'a PartitionEvidence) -> String {
        let (name, reader) = (partition.name(), self.reader(partition));
        let waiting = time(partition.waiting.as_secs_f64());
        if partition.has_commit {
            format!(
                "Partition {name} has stayed at offset {} for {waiting}.{reader}",
                partition.first_unread
            )
        } else {
            format!("Partition {name} has had new records for {waiting}, but no commit.{reader}")
        }
    }

    /// Compares the rates of the partitions that are behind.
    fn speed(&self) -> Option<LagDiagnosis> {
        self.behind.first()?;
        let undecided = |explanation, next_step: &str| {
            Some(diagnosis(LagCause::CauseUnknown, None, explanation, next_step))
        };
        if let Some(&oldest) = self
            .stopped_for(allowed_wait(self.evidence.usual_wait) + MIN_ALLOWED_WAIT)
            .first()
        {
            let next_step = format!(
                "It counts as stuck after {}.",
                time(stuck_after(self.evidence.usual_wait).as_secs_f64())
            );
            return undecided(self.unmoved(oldest), &next_step);
        }
        let rates = self.behind.iter().filter_map(|partition| partition.rates);
        let produced: f64 = rates.clone().map(|rates| rates.produced).sum();
        let consumed: f64 = rates.map(|rates| rates.consumed).sum();
        if self.evidence.kept_up_recently || consumed <= 0.0 {
            return undecided(
                "It is too early to name a cause.".to_owned(),
                "Look again in a minute.",
            );
        }
        let unread: f64 = self.behind.iter().map(|partition| partition.unread as f64).sum();
        // A new group may not have reached its other partitions yet.
        let untouched = self
            .evidence
            .partitions
            .iter()
            .filter(|partition| !partition.has_commit);
        let unread = unread
            + untouched
                .map(|partition| (partition.retained - partition.unread) as f64)
                .sum::<f64>();
        let mut speeds = format!(
            "{} records per second arrive, and the group reads {}.",
            rate(produced),
            rate(consumed)
        );
        if consumed > produced {
            let seconds = unread / (consumed - produced);
            speeds = format!("{speeds} It will catch up in about {}.", time(seconds));
            if seconds <= MAX_CATCH_UP_SECONDS {
                return undecided(speeds, "");
            }
        }
        let next_step = if self.evidence.members < self.evidence.partitions.len() {
            "Add consumers, or make them faster."
        } else {
            "Make the consumers faster, or add both partitions and consumers."
        };
        self.hot_partition()
            .or_else(|| Some(diagnosis(LagCause::TooSlow, None, speeds, next_step)))
    }

    fn hot_partition(&self) -> Option<LagDiagnosis> {
        let hot = *self.behind.iter().max_by_key(|partition| partition.unread)?;
        let of_topic = self
            .evidence
            .partitions
            .iter()
            .filter(|other| other.topic == hot.topic);
        let produced = |partition: &PartitionEvidence| partition.rates.unwrap_or_default().produced;
        // After a burst, only the partitions' sizes show where the records went.
        let is_idle = of_topic.clone().all(|partition| produced(partition) <= 0.0);
        let load = |partition: &PartitionEvidence| {
            if is_idle {
                partition.retained as f64
            } else {
                produced(partition)
            }
        };
        let mut others: Vec<f64> = of_topic
            .filter(|other| other.partition != hot.partition)
            .map(load)
            .collect();
        others.sort_by(f64::total_cmp);
        (load(hot) > others.get(others.len() / 2)? * HOT_FACTOR).then(|| {
            let percent = 100.0 * load(hot) / (load(hot) + others.iter().sum::<f64>());
            let (name, count, reader) = (hot.name(), others.len() + 1, self.reader(hot));
            diagnosis(
                LagCause::HotPartition,
                Some((hot, hot.first_unread)),
                format!("Partition {name} gets {percent:.0}% of the records of {count} partitions.{reader}"),
                &format!("Look for a frequent key with `ottla find {} --partition {} --since 10m --count-by key`, and choose keys that spread the records evenly.", hot.topic, hot.partition),
            )
        })
    }

    fn retries(&self) -> Option<LagDiagnosis> {
        let partition = self
            .evidence
            .partitions
            .iter()
            .find(|partition| partition.awaits_retry)?;
        let explanation = format!(
            "Records of {} have failed, and wait for a retry.",
            partition.topic
        );
        Some(status(
            "waiting for retries",
            explanation,
            "`ottla groups in-flight` shows how many, and for how long.",
        ))
    }

    fn delivery_delay(&self) -> Option<LagDiagnosis> {
        let partition = self
            .evidence
            .partitions
            .iter()
            .find(|partition| !partition.delay.is_zero())?;
        let (topic, delay) = (&partition.topic, time(partition.delay.as_secs_f64()));
        let explanation = format!("The records of {topic} wait for its delivery delay of {delay}.");
        Some(diagnosis(LagCause::CauseUnknown, None, explanation, ""))
    }

    /// Like [`Self::no_commit`], for one partition of a group that commits in others.
    fn missing_commit(&self) -> Option<LagDiagnosis> {
        let mut partitions = self.evidence.partitions.iter();
        let partition =
            partitions.find(|partition| !partition.has_commit && partition.retained > partition.unread)?;
        Some(status(
            "commits missing",
            format!(
                "The group has committed no offset in {}, so its progress there is unknown.",
                partition.name()
            ),
            "That is normal for a consumer that has started at the end. Otherwise it may hang on its first record: read its log.",
        ))
    }

    /// A consumer that hangs on its first records looks the same as a cache, or one that has started at the end. Its
    /// fetches are no evidence, because librdkafka fetches in the background.
    fn no_commit(&self) -> Option<LagDiagnosis> {
        let has_records = self
            .evidence
            .partitions
            .iter()
            .any(|partition| partition.retained > 0);
        (has_records && !self.evidence.has_commits()).then(|| status(
            "no commits",
            "The group has committed no offset, so its progress is unknown and all records count as lag.".to_owned(),
            "That is normal for a consumer that never commits, or has started at the end. Otherwise it may hang: read its log.",
        ))
    }
}

/// Explains lag that is no fault.
fn status(status: &str, explanation: String, next_step: &str) -> LagDiagnosis {
    LagDiagnosis {
        status: status.to_owned(),
        ..diagnosis(LagCause::CauseUnknown, None, explanation, next_step)
    }
}

fn diagnosis(
    cause: LagCause,
    record: Option<(&PartitionEvidence, i64)>,
    explanation: String,
    next_step: &str,
) -> LagDiagnosis {
    let title = match cause {
        LagCause::CauseUnknown => "",
        LagCause::NoMember => "no member",
        LagCause::StuckPartition => "stuck partition",
        LagCause::Rebalances => "repeated rebalances",
        LagCause::OpenTransaction => "open transaction",
        LagCause::Quota => "quota",
        LagCause::HotPartition => "hot partition",
        LagCause::TooSlow => "too slow",
        LagCause::Paused => "paused",
    };
    LagDiagnosis {
        cause: cause.into(),
        title: title.to_owned(),
        explanation,
        next_step: next_step.to_owned(),
        topic: record.map_or_default(|(partition, _)| partition.topic.to_string()),
        partition: record.map_or(0, |(partition, _)| partition.partition),
        offset: record.map_or(0, |(_, offset)| offset),
        ..LagDiagnosis::default()
    }
}

fn host(member: &GroupMember) -> &str {
    member.client_host.trim_start_matches('/')
}

fn client(member: &GroupMember) -> String {
    format!("client {} on {}", printable(&member.client_id), host(member))
}

fn rate(per_second: f64) -> String {
    let decimals = if per_second > 0.0 && per_second < 10.0 {
        2
    } else {
        0
    };
    format!("{per_second:.decimals$}")
}

#[cfg(test)]
mod tests;
