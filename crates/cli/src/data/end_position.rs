//! The value of `ottla consume --until`.

use rdkafka::Message;

use super::StartPosition;

/// How long after an end time a record with an earlier timestamp is still waited for.
const LATE_RECORD_MS: i64 = 1000;

/// The first record of each partition that is not printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EndPosition {
    End,
    Offset(i64),
    /// The first record at or after this time, in milliseconds since 1970.
    Time(i64),
}

impl EndPosition {
    /// Parses the option's value. A duration counts back from `now`, which is in milliseconds since 1970.
    pub(super) fn parse(text: &str, now: i64) -> Result<Self, String> {
        // kcat marks an end time with `e@`.
        match StartPosition::parse(&text.replace("e@", "s@"), now)? {
            StartPosition::End => Ok(Self::End),
            StartPosition::Offset(offset) => Ok(Self::Offset(offset)),
            StartPosition::Time(time) => Ok(Self::Time(time)),
            StartPosition::Beginning | StartPosition::BeforeEnd(_) => Err(
                "expected end, an offset, a time such as 2026-11-21T08:30:00Z, or an age such as 10m"
                    .to_owned(),
            ),
        }
    }

    pub(super) fn is_reached_by(self, record: &impl Message) -> bool {
        match self {
            Self::End => false,
            Self::Offset(offset) => record.offset() >= offset,
            Self::Time(time) => record.timestamp().to_millis() >= Some(time),
        }
    }

    /// Whether the consumer waits at the end of a partition, because the end time is still to come.
    pub(super) fn is_pending(self, now: i64) -> bool {
        matches!(self, Self::Time(time) if now < time.saturating_add(LATE_RECORD_MS))
    }
}
