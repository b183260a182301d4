//! Chooses the records of a read that a fetch acquires.

use std::sync::Arc;
use std::time::Instant;

use super::{DeliveryRules, RecordState, ShareWindow, Span};

/// A record batch in the log. Both offsets are inclusive.
#[derive(Clone, Copy, Debug)]
pub(in crate::share) struct LogBatch {
    pub(in crate::share) first: i64,
    pub(in crate::share) last: i64,
    /// The batch's position in the bytes that were read, and its size.
    pub(in crate::share) position: usize,
    pub(in crate::share) size: usize,
}

/// The result of one read of the log.
#[derive(Clone, Debug)]
pub(in crate::share) struct LogExtent {
    /// The read covers the offsets `from..until`. Those that are in none of the batches have nothing to deliver:
    /// they were compacted or aborted, or are transaction markers.
    pub(in crate::share) from: i64,
    pub(in crate::share) until: i64,
    /// In order. The first may begin before `from`.
    pub(in crate::share) batches: Vec<LogBatch>,
}

/// What a fetch may still acquire, over all of its partitions.
#[derive(Clone, Copy, Debug)]
pub struct FetchBudget {
    pub records: i64,
    pub bytes: usize,
    /// Whether `records` is a strict limit (KIP-1206). Otherwise it is rounded up to the end of a batch.
    pub is_exact: bool,
    /// `BatchSize`: a range of acquired records ends at the first batch boundary after this many.
    pub range_size: i64,
    /// Whether the fetch has records. Its first batch is returned whatever its size.
    pub has_records: bool,
}

impl FetchBudget {
    pub(crate) fn is_spent(&self) -> bool {
        self.records <= 0 || self.has_records && self.bytes == 0
    }
}

/// Offsets that a fetch has locked. Both ends are inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcquiredRange {
    pub first: i64,
    pub last: i64,
    pub delivery_count: i16,
}

/// The outcome of [`ShareWindow::acquire`].
#[derive(Debug, Default)]
pub(in crate::share) struct Acquisition {
    /// The batches that contain the newly acquired records.
    pub(in crate::share) batches: Vec<LogBatch>,
    /// Whether the fetch must take no more from this partition, if it has taken anything.
    pub(in crate::share) is_last: bool,
}

impl DeliveryRules {
    /// Whether a record that has failed `count` times gets a response of its own, because this is its last attempt.
    fn is_delivered_alone(self, count: i16) -> bool {
        self.delivery_limit > 2 && count >= self.delivery_limit - 1
    }

    /// The size of the next delivery of records that have failed `count` times, if it is limited. Such records are
    /// delivered in ever smaller ranges, so that one which crashes its consumers does not use up its neighbours' attempts.
    fn redelivery_size(self, count: i16, batch: &LogBatch) -> Option<i64> {
        let threshold = ((self.delivery_limit + 1) / 2).max(2);
        if self.is_delivered_alone(count) {
            return Some(1);
        }
        let halvings = u32::try_from(count - threshold).ok()? + 1;
        Some(
            (batch.last - batch.first + 1)
                .checked_shr(halvings)
                .unwrap_or(0)
                .max(1),
        )
    }
}

impl ShareWindow {
    /// Locks available records of `extent` for `member`, and appends them to `acquired`, which holds the earlier ranges of
    /// the same fetch in this partition. Archives the offsets without records that it passes.
    pub(in crate::share) fn acquire(
        &mut self,
        member: &Arc<str>,
        extent: &LogExtent,
        budget: &mut FetchBudget,
        acquired: &mut Vec<AcquiredRange>,
        rules: DeliveryRules,
        now: Instant,
    ) -> Acquisition {
        let floor = acquired.last().map_or(0, |range| range.last + 1);
        let mut outcome = Acquisition::default();
        let Some(mut next) = self
            .next_offset(floor.max(extent.from), rules)
            .filter(|&next| next >= extent.from)
        else {
            return outcome;
        };
        let limit = self.limit(rules);
        self.extend_to(extent.until, RecordState::NEVER_DELIVERED);
        let (mut changes, mut must_store) = (Vec::new(), false);
        let mut spans = self.spans_from(next);
        let mut batches = &extent.batches[extent.batches.partition_point(|batch| batch.last < next)..];
        while next < extent.until {
            spans = &spans[spans.iter().take_while(|span| span.last < next).count()..];
            batches = &batches[batches.iter().take_while(|batch| batch.last < next).count()..];
            let (first, mut last) = (next, spans[0].last.min(extent.until - 1));
            let RecordState::Available { count } = spans[0].state else {
                next = last + 1;
                continue;
            };
            let Some(batch) = batches.first().filter(|batch| batch.first <= first) else {
                last = batches.first().map_or(last, |batch| last.min(batch.first - 1));
                let state = RecordState::Archived;
                changes.push(Span { first, last, state });
                (next, must_store) = (last + 1, true);
                continue;
            };
            last = last.min(batch.last);
            // A batch that begins below `floor` is in the response since an earlier read.
            let is_new_batch = batch.first >= floor
                && outcome
                    .batches
                    .last()
                    .is_none_or(|known| known.first != batch.first);
            let redelivery_size = rules.redelivery_size(count, batch);
            let is_alone = rules.is_delivered_alone(count);
            if is_alone && budget.has_records {
                // The session's next fetch starts after the last partition served, so busy ones cannot starve this record.
                (budget.records, outcome.is_last) = (0, true);
                break;
            }
            if is_new_batch && budget.has_records && batch.size > budget.bytes {
                // Otherwise the fetch would read every remaining partition in vain.
                budget.bytes = 0;
            }
            let is_over_budget = if is_new_batch {
                budget.is_spent()
            } else {
                budget.is_exact && budget.records <= 0
            };
            // A batch that crosses the window's limit is split only for a fetch that would otherwise be empty.
            let needed = if acquired.is_empty() || budget.is_exact {
                first
            } else {
                last
            };
            let is_outside = count == 0 && needed >= limit;
            if is_over_budget || is_outside || redelivery_size.is_some() && !acquired.is_empty() {
                outcome.is_last = true;
                break;
            }
            let sizes = [
                Some(last - first + 1),
                redelivery_size,
                budget.is_exact.then_some(budget.records),
                (count == 0).then(|| limit - first),
            ];
            let size = sizes.into_iter().flatten().min().unwrap_or(1);
            outcome.is_last = redelivery_size.is_some() || first + size <= last;
            last = first + size - 1;
            if is_new_batch {
                outcome.batches.push(*batch);
                budget.bytes = budget.bytes.saturating_sub(batch.size);
            }
            budget.records = if is_alone { 0 } else { budget.records - size };
            budget.has_records = true;
            let may_split = is_new_batch && !budget.is_exact;
            let delivery_count = count.saturating_add(1);
            match acquired.last_mut() {
                Some(known)
                    if (known.last + 1, known.delivery_count) == (first, delivery_count)
                        && !(may_split && first - known.first >= budget.range_size) =>
                {
                    known.last = last;
                }
                _ => acquired.push(AcquiredRange {
                    first,
                    last,
                    delivery_count,
                }),
            }
            let state = RecordState::Acquired {
                count: delivery_count,
                member: Arc::clone(member),
                expires: now + rules.lock_duration,
            };
            changes.push(Span { first, last, state });
            next = last + 1;
            if outcome.is_last {
                break;
            }
        }
        self.overwrite(changes);
        self.version += u64::from(must_store);
        outcome
    }
}
