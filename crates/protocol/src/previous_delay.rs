//! The rule that a shortened delivery delay brings no deletion forward. Local logs and tiered storage share it.

/// A topic's longer, earlier delivery delay. Retention and compaction still add it to the records that were appended under it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PreviousDelay {
    /// The delay, or 0 if there was none.
    pub delay_ms: i64,
    /// When it was shortened, in milliseconds since the Unix epoch.
    pub until_ms: i64,
}

impl PreviousDelay {
    /// When the delay would have ended for the last of those records.
    pub fn end_ms(self) -> i64 {
        self.until_ms.saturating_add(self.delay_ms)
    }

    /// The age at which the log's oldest records reach a limit that counts from the end of their delay. Later records follow
    /// them in the log, so one age serves the whole log. While the time is unknown, the longer delay applies.
    pub fn extend(self, limit_ms: i64, current_delay_ms: i64, now_ms: Option<i64>) -> i64 {
        let applies = now_ms.is_none_or(|now_ms| now_ms <= self.end_ms().saturating_add(limit_ms));
        let previous_ms = if applies { self.delay_ms } else { 0 };
        limit_ms.saturating_add(current_delay_ms.max(previous_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_expires_as_under_its_own_delay_or_with_the_records_before_it() {
        // A delay of 100 became 5 at time 1000. The retention is 20.
        let previous = PreviousDelay {
            delay_ms: 100,
            until_ms: 1000,
        };
        let expiry =
            |append_ms: i64| (1000..2000).find(|&now| now - append_ms > previous.extend(20, 5, Some(now)));
        assert_eq!(
            [900, 1000, 1001, 1200].map(expiry),
            [1021, 1121, 1121, 1226].map(Some)
        );
        assert_eq!(previous.extend(20, 5, None), 120);
        assert_eq!(previous.extend(20, 500, Some(1000)), 520);
        assert_eq!(previous.extend(i64::MAX, 5, Some(1000)), i64::MAX);
    }
}
