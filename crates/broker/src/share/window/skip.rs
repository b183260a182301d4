//! An operator's decision that a record is not delivered again.

use super::{DeadLetterCause, DeliveryRules, RecordState, ShareWindow, Span};

impl RecordState {
    fn may_be_delivered(&self) -> bool {
        !self.is_finished() && !matches!(self, Self::Archiving { .. })
    }
}

impl ShareWindow {
    /// The first offset that is locked or may still be delivered.
    pub(in crate::share) fn first_skippable(&self) -> i64 {
        let span = self.spans.iter().find(|span| span.state.may_be_delivered());
        span.map_or_else(|| self.end(), |span| span.first)
    }

    /// Returns the delivery count of a record that can be skipped, or else the reason.
    pub(in crate::share) fn check_skip(&self, offset: i64, rules: DeliveryRules) -> Result<i16, String> {
        let limit = self.limit(rules);
        match self.spans_from(offset).first() {
            Some(span) if span.first <= offset && span.state.may_be_delivered() => Ok(span.state.to_wire().1),
            _ if offset < self.end() => Err(format!("the group has already finished offset {offset}")),
            _ if offset < limit => Ok(0),
            _ => Err(format!(
                "offset {offset} is too far ahead of the group; only offsets below {limit} can be skipped now"
            )),
        }
    }

    /// Gives a record up as if it had been rejected, even if a member holds it. The log must have the offset.
    pub(in crate::share) fn skip(&mut self, offset: i64, rules: DeliveryRules) -> Result<(), String> {
        let count = self.check_skip(offset, rules)?;
        self.extend_to(offset + 1, RecordState::NEVER_DELIVERED);
        self.overwrite(vec![Span {
            first: offset,
            last: offset,
            state: RecordState::abandoned(count, DeadLetterCause::Skipped, rules),
        }]);
        self.skipped.insert(offset);
        self.skipped = self.skipped.split_off(&self.start);
        self.version += 1;
        Ok(())
    }
}
