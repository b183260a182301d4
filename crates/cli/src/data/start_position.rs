//! The value of `ottla consume --offset`.

use rdkafka::Offset;

use crate::admin::timestamp;

/// Where a consumer without a group starts in each partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StartPosition {
    Beginning,
    End,
    Offset(i64),
    /// This many offsets before the end.
    BeforeEnd(i64),
    /// The first record at or after this time, in milliseconds since 1970.
    Time(i64),
}

impl StartPosition {
    /// Parses the option's value. A duration counts back from `now`, which is in milliseconds since 1970.
    pub(super) fn parse(text: &str, now: i64) -> Result<Self, String> {
        Ok(match (text, text.parse::<i64>()) {
            ("beginning" | "earliest", _) => Self::Beginning,
            ("end" | "latest", _) => Self::End,
            (_, Ok(offset @ 0..)) => Self::Offset(offset),
            // librdkafka subtracts the count from a negative constant, which must not overflow.
            (_, Ok(negative)) => Self::BeforeEnd(negative.saturating_neg().min(i64::MAX / 2)),
            ("now", _) => Self::Time(now),
            _ => Self::Time(time(text, now).map_err(|error| {
                format!("{error}. A position can also be beginning, end, an offset, or an age such as 10m")
            })?),
        })
    }

    /// The position as librdkafka takes it. For a time, this is the argument of a timestamp lookup.
    pub(super) fn to_offset(self) -> Offset {
        match self {
            Self::Beginning => Offset::Beginning,
            Self::End => Offset::End,
            Self::Offset(number) | Self::Time(number) => Offset::Offset(number),
            Self::BeforeEnd(count) => Offset::OffsetTail(count),
        }
    }
}

fn time(text: &str, now: i64) -> anyhow::Result<i64> {
    match text.strip_prefix("s@") {
        Some(time) => timestamp::time(time),
        None => timestamp::time_or_age(text, now),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_is_recognised() {
        for (text, expected) in [
            ("beginning", Some(StartPosition::Beginning)),
            ("end", Some(StartPosition::End)),
            ("0", Some(StartPosition::Offset(0))),
            ("-3", Some(StartPosition::BeforeEnd(3))),
            ("1970-01-01T00:00:02Z", Some(StartPosition::Time(2000))),
            ("s@1500", Some(StartPosition::Time(1500))),
            ("10s", Some(StartPosition::Time(90_000))),
            ("7d", Some(StartPosition::Time(0))),
            ("s@1795249800", None),
            ("s@-1", None),
            ("yesterday", None),
            ("", None),
        ] {
            assert_eq!(StartPosition::parse(text, 100_000).ok(), expected, "{text}");
        }
    }
}
