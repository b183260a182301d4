//! The records that were given up without a dead letter, and an operator's decision that they are delivered again.
//!
//! A redrive moves the window's start back and makes those records available. The log and the other groups do not change.

use std::time::Instant;

use coordinator::group::given_up;
use protocol::grpc::v1::{GivenUpRange, RedriveGivenUpRequest, RedriveGivenUpResponse};

use super::{DeadLetterRange, RecordState, ShareWindow, Span};

impl ShareWindow {
    /// The caller raises the version if there are any ranges.
    pub(super) fn remember_given_up(&mut self, ranges: Vec<GivenUpRange>, now: Instant) {
        if !ranges.is_empty() {
            self.count_loss(0, given_up::count(&ranges) as i64, now);
            given_up::add(&mut self.given_up, ranges);
        }
    }

    /// Gives up ranges from [`Self::dead_letters`], because the group no longer has a dead-letter topic.
    pub(in crate::share) fn give_up_dead_letters(&mut self, ranges: &[DeadLetterRange], now: Instant) {
        self.archive(ranges);
        let ranges = ranges
            .iter()
            .map(|range| given_up::exact(range.first, range.last));
        self.remember_given_up(ranges.collect(), now);
    }

    /// Makes the requested records available with a delivery count of 0, or only counts them.
    pub(in crate::share) fn redrive(&mut self, request: &RedriveGivenUpRequest) -> RedriveGivenUpResponse {
        let mut response = RedriveGivenUpResponse::default();
        let (mut selected, mut remaining) = (Vec::new(), Vec::new());
        for &range in &self.given_up {
            let part = match request.offset {
                None => range,
                Some(offset) if (range.first_offset..=range.last_offset).contains(&offset) => {
                    given_up::exact(offset, offset)
                }
                Some(_) => {
                    remaining.push(range);
                    continue;
                }
            };
            if given_up::is_merged(&range) {
                response.merged_records += part.records.unsigned_abs();
                response.merged_other_offsets += given_up::offset_count(&part).abs_diff(part.records);
                selected.extend(request.again.then_some(part));
                remaining.extend((!request.again || part != range).then_some(range));
            } else {
                selected.push(part);
                let sides = [
                    given_up::exact(range.first_offset, part.first_offset - 1),
                    given_up::exact(part.last_offset + 1, range.last_offset),
                ];
                remaining.extend(sides.into_iter().filter(|side| side.records > 0));
            }
        }
        response.records = given_up::count(&selected);
        response.first_offset = selected.first().map(|range| range.first_offset);
        response.last_offset = selected.last().map(|range| range.last_offset);
        if request.execute && !selected.is_empty() {
            self.given_up.clear();
            given_up::add(&mut self.given_up, remaining);
            if let Some(loss) = &mut self.loss {
                loss.given_up = (loss.given_up - response.records as i64).max(0);
            }
            self.reopen(&selected);
        }
        response
    }

    /// Makes the finished offsets in `ranges` available. A merged range may also cover records that are still in flight.
    fn reopen(&mut self, ranges: &[GivenUpRange]) {
        if let Some(range) = ranges.first().filter(|range| range.first_offset < self.start) {
            let finished = Span {
                first: range.first_offset,
                last: self.start - 1,
                state: RecordState::Acknowledged,
            };
            self.start = finished.first;
            self.spans.insert(0, finished);
        }
        let mut changes = Vec::new();
        for range in ranges {
            let spans = self.spans_from(range.first_offset).iter();
            let spans = spans.take_while(|span| span.first <= range.last_offset);
            changes.extend(spans.filter(|span| span.state.is_finished()).map(|span| Span {
                first: span.first.max(range.first_offset),
                last: span.last.min(range.last_offset),
                state: RecordState::NEVER_DELIVERED,
            }));
        }
        self.overwrite(changes);
        self.version += 1;
    }
}
