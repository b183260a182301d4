//! The delivery state of one share group in one partition. It does no I/O and reads no clock.
//!
//! The window covers the offsets from the first unfinished one (`start`) up to the first that has never been delivered
//! (`end`). It is a list of ranges, so its size depends on the number of different states and not on the number of
//! records.

mod acquire;
mod redrive;
mod retry;
mod skip;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coordinator::group::{given_up, record_loss};
use protocol::ErrorCode;
use protocol::grpc::v1::{
    GivenUpRange, OldestShareRecord, RecordLoss, ShareRange, ShareRecordState, ShareWindowStatus,
    StoredShareWindow,
};

pub(crate) use self::acquire::AcquiredRange;
pub use self::acquire::FetchBudget;
pub(super) use self::acquire::{LogBatch, LogExtent};
pub(crate) use self::retry::ClockReading;
use super::acknowledgements::{AcknowledgeType, Acknowledgement, ShareError};

/// The group's settings that the window applies.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DeliveryRules {
    pub(crate) lock_duration: Duration,
    pub(crate) delivery_limit: i16,
    /// The wait before a record's second delivery, and the wait at which it stops doubling.
    pub(crate) retry_backoff: Duration,
    pub(crate) max_retry_backoff: Duration,
    /// The size of the window from which no new record is delivered.
    pub(crate) max_locks: i64,
    /// Whether the group has a dead-letter topic.
    pub(crate) has_dead_letters: bool,
}

/// A record's state. `count` is the number of its deliveries so far.
#[derive(Clone, Debug, PartialEq, Eq)]
enum RecordState {
    Available {
        count: i16,
    },
    /// Released, and not available until its retry backoff ends.
    Waiting {
        count: i16,
        until: Instant,
    },
    Acquired {
        count: i16,
        member: Arc<str>,
        expires: Instant,
    },
    /// Waiting to be written to the dead-letter topic.
    Archiving {
        count: i16,
        cause: DeadLetterCause,
    },
    Acknowledged,
    Archived,
}

impl RecordState {
    const NEVER_DELIVERED: Self = Self::Available { count: 0 };

    fn is_finished(&self) -> bool {
        matches!(self, Self::Acknowledged | Self::Archived)
    }

    fn is_held_by(&self, holder: &str) -> bool {
        matches!(self, Self::Acquired { member, .. } if **member == *holder)
    }

    /// The state of a record that will not be delivered again although nobody accepted it.
    fn abandoned(count: i16, cause: DeadLetterCause, rules: DeliveryRules) -> Self {
        if rules.has_dead_letters {
            Self::Archiving { count, cause }
        } else {
            Self::Archived
        }
    }

    /// The state of a record whose lock ends without a verdict.
    fn released(count: i16, rules: DeliveryRules, now: Instant) -> Self {
        if count >= rules.delivery_limit {
            Self::abandoned(count, DeadLetterCause::DeliveryLimit, rules)
        } else {
            Self::available_after(count, rules.backoff(count), now)
        }
    }

    fn to_wire(&self) -> (ShareRecordState, i16) {
        match *self {
            Self::Available { count } | Self::Waiting { count, .. } => (ShareRecordState::Available, count),
            Self::Acquired { count, .. } => (ShareRecordState::Acquired, count),
            Self::Archiving { count, .. } => (ShareRecordState::Archiving, count),
            Self::Acknowledged => (ShareRecordState::Acknowledged, 0),
            Self::Archived => (ShareRecordState::Archived, 0),
        }
    }
}

/// Consecutive offsets in one state. Both ends are inclusive.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Span {
    first: i64,
    last: i64,
    state: RecordState,
}

/// Records that wait for the dead-letter topic. Both ends are inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeadLetterRange {
    pub(crate) first: i64,
    pub(crate) last: i64,
    pub(crate) delivery_count: i16,
    pub(crate) cause: DeadLetterCause,
}

/// Why a record is given up. It is not stored, so a new leader infers it from the delivery count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeadLetterCause {
    Rejected,
    DeliveryLimit,
    Skipped,
}

/// One share group's window in one partition.
#[derive(Clone, Debug)]
pub(super) struct ShareWindow {
    start: i64,
    /// Contiguous from `start`. The first span is unfinished, and the last has been delivered or finished.
    spans: Vec<Span>,
    /// Rises with every change that must be stored. Locks are not stored.
    version: u64,
    loaded: ClockReading,
    /// The offsets that an operator has skipped. Acknowledging one succeeds, so that its holder's other acknowledgements do.
    skipped: BTreeSet<i64>,
    /// Dead letters and the records that an operator skips are not counted.
    loss: Option<RecordLoss>,
    /// The records that were given up without a dead letter, until a redrive or the log's retention takes them.
    given_up: Vec<GivenUpRange>,
}

impl ShareWindow {
    /// Restores a window. Offsets from `log_end` on are forgotten: an unclean election has removed those records, and
    /// the new ones at their offsets must be delivered.
    pub(super) fn restore(
        stored: &StoredShareWindow,
        log_end: i64,
        rules: DeliveryRules,
        now: ClockReading,
    ) -> Self {
        let mut window = Self {
            start: stored.start_offset.clamp(0, log_end),
            spans: Vec::new(),
            version: 1,
            loaded: now,
            skipped: BTreeSet::new(),
            loss: stored.loss,
            given_up: stored.given_up.clone(),
        };
        given_up::retain(&mut window.given_up, 0..log_end);
        for range in &stored.ranges {
            let (first, last) = (
                range.first_offset.max(window.end()),
                range.last_offset.min(log_end - 1),
            );
            let count = range.delivery_count.clamp(0, i16::MAX.into()) as i16;
            let state = match range.state() {
                ShareRecordState::Available | ShareRecordState::Acquired => {
                    // The limit protects against a previous leader's wrong clock.
                    let wait = now.time_until(range.retry_at_ms).min(rules.backoff(count));
                    RecordState::available_after(count, wait, now.instant)
                }
                ShareRecordState::Archiving => RecordState::Archiving {
                    count,
                    cause: if count < rules.delivery_limit {
                        DeadLetterCause::Rejected
                    } else {
                        DeadLetterCause::DeliveryLimit
                    },
                },
                ShareRecordState::Acknowledged => RecordState::Acknowledged,
                ShareRecordState::Archived => RecordState::Archived,
            };
            if first <= last {
                window.extend_to(first, RecordState::NEVER_DELIVERED);
                window.extend_to(last + 1, state);
            }
        }
        window.normalize();
        window
    }

    /// The form in which the coordinator keeps the window. A crash of the leader thus costs no delivery attempt.
    pub(super) fn stored(&self) -> StoredShareWindow {
        let mut ranges: Vec<ShareRange> = Vec::new();
        for span in &self.spans {
            let (state, count) = match span.state.to_wire() {
                (ShareRecordState::Acquired, count) => (ShareRecordState::Available, count - 1),
                other => other,
            };
            let retry_at_ms = match span.state {
                RecordState::Waiting { until, .. } => self.loaded.wall_ms_at(until),
                _ => 0,
            };
            let key = (span.first, i32::from(state), i32::from(count), retry_at_ms);
            match ranges.last_mut() {
                _ if state == ShareRecordState::Available && count == 0 => {}
                Some(last)
                    if (
                        last.last_offset + 1,
                        last.state,
                        last.delivery_count,
                        last.retry_at_ms,
                    ) == key =>
                {
                    last.last_offset = span.last;
                }
                _ => ranges.push(ShareRange {
                    first_offset: span.first,
                    last_offset: span.last,
                    state: key.1,
                    delivery_count: key.2,
                    retry_at_ms,
                }),
            }
        }
        StoredShareWindow {
            start_offset: self.start,
            ranges,
            loss: self.loss,
            given_up: self.given_up.clone(),
        }
    }

    /// The caller raises the version if a count is above zero.
    fn count_loss(&mut self, expired: i64, given_up: i64, now: Instant) {
        if expired > 0 || given_up > 0 {
            self.loss = record_loss::add(self.loss, expired, given_up, self.loaded.wall_ms_at(now));
        }
    }

    pub(super) fn version(&self) -> u64 {
        self.version
    }

    /// Makes the window due for a write although nothing has changed. Returns the new version.
    pub(super) fn touch(&mut self) -> u64 {
        self.version += 1;
        self.version
    }

    pub(super) fn start(&self) -> i64 {
        self.start
    }

    pub(super) fn end(&self) -> i64 {
        self.spans.last().map_or(self.start, |span| span.last + 1)
    }

    fn count(&self, selects: impl Fn(&RecordState) -> bool) -> i64 {
        let spans = self.spans.iter().filter(|span| selects(&span.state));
        spans.map(|span| span.last - span.first + 1).sum()
    }

    /// The offset from which no record gets its first delivery. After a redrive it may lie inside the window. With a retry
    /// backoff, finished records do not count, because one waiting record would otherwise stop the partition.
    fn limit(&self, rules: DeliveryRules) -> i64 {
        let mut limit = self.start.saturating_add(rules.max_locks);
        if !rules.retry_backoff.is_zero() {
            for span in &self.spans {
                if span.first <= limit && span.state.is_finished() {
                    limit = limit.saturating_add(span.last - span.first + 1);
                }
            }
        }
        limit
    }

    fn is_full(&self, rules: DeliveryRules) -> bool {
        self.end() >= self.limit(rules)
    }

    /// The first offset at or above `floor` that may be delivered, if the log has it.
    pub(super) fn next_offset(&self, floor: i64, rules: DeliveryRules) -> Option<i64> {
        let limit = self.limit(rules);
        let is_available = |span: &&Span| match span.state {
            RecordState::Available { count } => count > 0 || span.first.max(floor) < limit,
            _ => false,
        };
        match self.spans_from(floor).iter().find(is_available) {
            Some(span) => Some(span.first.max(floor)),
            None => (self.end() < limit).then(|| self.end()),
        }
    }

    /// Applies ascending and disjoint acknowledgements, either all of them or none. Offsets below the window are
    /// already finished, and acknowledging them succeeds.
    pub(super) fn acknowledge(
        &mut self,
        member: &str,
        acknowledgements: &[Acknowledgement],
        rules: DeliveryRules,
        now: Instant,
    ) -> Result<(), ShareError> {
        let mut changes = Vec::with_capacity(acknowledgements.len());
        let (mut must_store, mut abandoned) = (false, Vec::new());
        for &Acknowledgement { first, last, kind } in acknowledgements {
            if last >= self.end() {
                // As in Kafka, the code depends on whether any record is in flight.
                let code = if self.spans.is_empty() {
                    ErrorCode::InvalidRecordState
                } else {
                    ErrorCode::InvalidRequest
                };
                return Err(ShareError::new(
                    code,
                    format!("offset {last} has not been acquired"),
                ));
            }
            for span in self
                .spans_from(first)
                .iter()
                .take_while(|span| span.first <= last)
            {
                let (first, last) = (span.first.max(first), span.last.min(last));
                if !span.state.is_held_by(member) {
                    if (first..=last).all(|offset| self.skipped.contains(&offset)) {
                        continue;
                    }
                    return Err(ShareError::new(
                        ErrorCode::InvalidRecordState,
                        format!(
                            "this member does not hold the lock on offset {first}: it has expired, or the record is \
                             already acknowledged"
                        ),
                    ));
                }
                let (_, count) = span.state.to_wire();
                let mut state = match kind {
                    AcknowledgeType::Gap => RecordState::Archived,
                    AcknowledgeType::Accept => RecordState::Acknowledged,
                    AcknowledgeType::Release => RecordState::released(count, rules, now),
                    AcknowledgeType::Reject => {
                        RecordState::abandoned(count, DeadLetterCause::Rejected, rules)
                    }
                    AcknowledgeType::Renew => span.state.clone(),
                };
                match &mut state {
                    RecordState::Acquired { expires, .. } => *expires = now + rules.lock_duration,
                    _ => must_store = true,
                }
                if state == RecordState::Archived && kind != AcknowledgeType::Gap {
                    abandoned.push(given_up::exact(first, last));
                }
                changes.push(Span { first, last, state });
            }
        }
        self.overwrite(changes);
        self.remember_given_up(abandoned, now);
        self.version += u64::from(must_store);
        Ok(())
    }

    /// Releases the records of a member whose session has ended.
    pub(super) fn release_member(&mut self, member: &str, rules: DeliveryRules, now: Instant) {
        self.release(rules, now, |state| state.is_held_by(member));
    }

    /// Releases the records whose locks have expired, and returns their number.
    pub(super) fn expire_locks(&mut self, rules: DeliveryRules, now: Instant) -> i64 {
        self.release(
            rules,
            now,
            |state| matches!(state, RecordState::Acquired { expires, .. } if *expires <= now),
        )
    }

    fn release(&mut self, rules: DeliveryRules, now: Instant, selects: impl Fn(&RecordState) -> bool) -> i64 {
        let (mut released, mut abandoned) = (0, Vec::new());
        for span in self.spans.iter_mut().filter(|span| selects(&span.state)) {
            span.state = RecordState::released(span.state.to_wire().1, rules, now);
            released += span.last - span.first + 1;
            if span.state == RecordState::Archived {
                abandoned.push(given_up::exact(span.first, span.last));
            }
        }
        if released > 0 {
            self.remember_given_up(abandoned, now);
            self.normalize();
            self.version += 1;
        }
        released
    }

    /// Archives the available offsets below the log start offset. A consumer may still acknowledge the records that it
    /// holds, and dead letters are still written.
    pub(super) fn skip_deleted(&mut self, log_start: i64, now: Instant) {
        self.version += u64::from(given_up::retain(&mut self.given_up, log_start..i64::MAX));
        if log_start <= self.start {
            return;
        }
        let deleted = self.spans.iter().take_while(|span| span.first < log_start);
        let changes: Vec<Span> = deleted
            .filter(|span| {
                matches!(
                    span.state,
                    RecordState::Available { .. } | RecordState::Waiting { .. }
                )
            })
            .map(|span| Span {
                first: span.first,
                last: span.last.min(log_start - 1),
                state: RecordState::Archived,
            })
            .collect();
        if !changes.is_empty() || self.end() < log_start {
            let in_window: i64 = changes.iter().map(|span| span.last - span.first + 1).sum();
            self.count_loss(
                in_window + record_loss::expired_from(self.end(), log_start),
                0,
                now,
            );
            self.extend_to(log_start, RecordState::Archived);
            self.overwrite(changes);
            self.version += 1;
        }
    }

    /// The records that wait for the dead-letter topic, in order.
    pub(super) fn dead_letters(&self) -> impl Iterator<Item = DeadLetterRange> {
        self.spans.iter().filter_map(|span| match span.state {
            RecordState::Archiving { count, cause } => Some(DeadLetterRange {
                first: span.first,
                last: span.last,
                delivery_count: count,
                cause,
            }),
            _ => None,
        })
    }

    /// Finishes ranges from [`Self::dead_letters`], or their beginnings. Nothing else changes such records.
    pub(super) fn archive(&mut self, written: &[DeadLetterRange]) {
        let changes = written.iter().map(|range| Span {
            first: range.first,
            last: range.last,
            state: RecordState::Archived,
        });
        self.overwrite(changes.collect());
        self.version += 1;
    }

    pub(super) fn has_locks_of(&self, member: &str) -> bool {
        self.spans.iter().any(|span| span.state.is_held_by(member))
    }

    /// Whether a lock or a dead letter needs the window to stay in memory.
    pub(super) fn is_busy(&self) -> bool {
        self.spans.iter().any(|span| {
            matches!(
                span.state,
                RecordState::Acquired { .. } | RecordState::Archiving { .. }
            )
        })
    }

    /// Describes the window. The caller adds the partition and the dead-letter error.
    pub(super) fn status(&self, rules: DeliveryRules, now: Instant) -> ShareWindowStatus {
        let count = |wanted| self.count(|state| state.to_wire().0 == wanted);
        let waiting = self.count(|state| matches!(state, RecordState::Waiting { .. }));
        let oldest = self.spans.first().map(|span| {
            let (state, count) = span.state.to_wire();
            let mut oldest = OldestShareRecord {
                state: state.into(),
                delivery_count: count.into(),
                ..OldestShareRecord::default()
            };
            if let RecordState::Acquired { member, expires, .. } = &span.state {
                oldest.member_id = member.to_string();
                oldest.lock_remaining_ms = expires.saturating_duration_since(now).as_millis() as i64;
            }
            if let RecordState::Waiting { until, .. } = span.state {
                oldest.retry_in_ms = until.saturating_duration_since(now).as_millis() as i64;
            }
            oldest
        });
        ShareWindowStatus {
            start_offset: self.start,
            end_offset: self.end(),
            acquired: count(ShareRecordState::Acquired),
            available: count(ShareRecordState::Available) - waiting,
            waiting,
            archiving: count(ShareRecordState::Archiving),
            full: self.is_full(rules),
            oldest,
            ..ShareWindowStatus::default()
        }
    }

    /// The spans that end at or above `offset`.
    fn spans_from(&self, offset: i64) -> &[Span] {
        &self.spans[self.spans.partition_point(|span| span.last < offset)..]
    }

    /// Appends the offsets below `end`, if any, as a span of their own.
    fn extend_to(&mut self, end: i64, state: RecordState) {
        let (first, last) = (self.end(), end - 1);
        if first <= last {
            self.spans.push(Span { first, last, state });
        }
    }

    /// Replaces parts of the window in one pass. `changes` are ascending, disjoint and inside the window.
    fn overwrite(&mut self, changes: Vec<Span>) {
        let mut spans = Vec::with_capacity(self.spans.len() + changes.len() + 1);
        let mut changes = changes.into_iter().peekable();
        let mut next = self.start;
        for span in &self.spans {
            while next <= span.last {
                let piece = changes
                    .next_if(|change| change.first <= next)
                    .unwrap_or_else(|| Span {
                        first: next,
                        last: changes
                            .peek()
                            .map_or(span.last, |change| span.last.min(change.first - 1)),
                        state: span.state.clone(),
                    });
                next = piece.last + 1;
                spans.push(piece);
            }
        }
        self.spans = spans;
        self.normalize();
    }

    /// Merges equal neighbours, and trims both ends of the window.
    fn normalize(&mut self) {
        self.spans.dedup_by(|later, earlier| {
            // Accepted records and transaction markers can alternate without limit after a waiting record.
            let is_equal =
                later.state == earlier.state || later.state.is_finished() && earlier.state.is_finished();
            if is_equal {
                earlier.last = later.last;
            }
            is_equal
        });
        let finished = self
            .spans
            .iter()
            .take_while(|span| span.state.is_finished())
            .count();
        if let Some(last) = self.spans.drain(..finished).next_back() {
            self.start = last.last + 1;
        }
        self.spans
            .pop_if(|span| span.state == RecordState::NEVER_DELIVERED);
    }
}
