//! Dates and times that records store as numbers. Display, filters and input all convert them here.

use std::cmp::Ordering;

use chrono::{DateTime, Datelike};
use serde::{Deserialize, Serialize};

use crate::timestamp::date_and_time;

const SECOND_NANOS: i128 = 1_000_000_000;
const DAY_NANOS: i128 = 86_400 * SECOND_NANOS;

/// What a stored number counts. A variant's number is the decimal places of a second: 3, 6 or 9.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TimeUnit {
    /// Days since 1970.
    Date,
    /// The time since midnight.
    TimeOfDay(u8),
    /// The time since 1970 in UTC.
    Timestamp(u8),
    /// The time since 1970 in an unknown zone.
    LocalTimestamp(u8),
}

/// A number in JSON text that is a time: the position of its first byte, and its unit.
pub type TimeField = (usize, TimeUnit);

/// A time that a user has written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TypedTime {
    /// Since 1970, or since midnight if it has no date.
    nanos: i128,
    has_date: bool,
    has_utc_offset: bool,
}

impl TypedTime {
    /// Parses a date with an optional time, as in [`crate::timestamp::time`], or a time of day such as `08:30:15`.
    pub fn parse(text: &str) -> Option<Self> {
        let has_date = !text
            .bytes()
            .all(|byte| byte.is_ascii_digit() || b":.".contains(&byte));
        let time = if has_date {
            date_and_time(text)?
        } else {
            date_and_time(&format!("1970-01-01T{text}"))?
        };
        Some(Self {
            nanos: i128::from(time.timestamp()) * SECOND_NANOS + i128::from(time.timestamp_subsec_nanos()),
            has_date,
            has_utc_offset: time.offset().local_minus_utc() != 0,
        })
    }

    /// The time at these milliseconds since 1970.
    pub fn from_millis(millis: i64) -> Self {
        TimeUnit::Timestamp(3).time(millis)
    }

    /// The order of two times, unless only one of them has a date.
    pub fn compare(self, other: Self) -> Option<Ordering> {
        (self.has_date == other.has_date).then(|| self.nanos.cmp(&other.nanos))
    }
}

impl TimeUnit {
    fn nanos(self) -> i128 {
        match self {
            Self::Date => DAY_NANOS,
            Self::TimeOfDay(places) | Self::Timestamp(places) | Self::LocalTimestamp(places) => {
                10_i128.pow(9_u32.saturating_sub(places.into()))
            }
        }
    }

    fn has_date(self) -> bool {
        !matches!(self, Self::TimeOfDay(_))
    }

    /// The time that a stored number stands for. A date stands for its midnight.
    pub fn time(self, number: i64) -> TypedTime {
        TypedTime {
            nanos: i128::from(number) * self.nanos(),
            has_date: self.has_date(),
            has_utc_offset: false,
        }
    }

    /// Formats a stored number in ISO 8601, if [`Self::parse`] can read that back.
    pub fn format(self, number: i64) -> Option<String> {
        let nanos = self.time(number).nanos;
        let seconds = nanos.div_euclid(SECOND_NANOS).try_into().ok()?;
        let time = DateTime::from_timestamp(seconds, nanos.rem_euclid(SECOND_NANOS) as u32)?;
        let pattern = match self {
            Self::Date => "%Y-%m-%d",
            Self::TimeOfDay(_) if !(0..DAY_NANOS).contains(&nanos) => return None,
            Self::TimeOfDay(_) => "%H:%M:%S%.f",
            Self::Timestamp(_) => "%Y-%m-%dT%H:%M:%S%.fZ",
            Self::LocalTimestamp(_) => "%Y-%m-%dT%H:%M:%S%.f",
        };
        (0..=9999)
            .contains(&time.year())
            .then(|| time.format(pattern).to_string())
    }

    /// The number to store for a written time, unless the unit would lose a part of it.
    pub fn parse(self, text: &str) -> Option<i64> {
        let time = TypedTime::parse(text)?;
        let is_exact = time.has_date == self.has_date()
            && time.nanos % self.nanos() == 0
            && (!time.has_utc_offset || matches!(self, Self::Timestamp(_)));
        (time.nanos / self.nanos()).try_into().ok().filter(|_| is_exact)
    }
}

#[cfg(test)]
mod tests {
    use super::TimeUnit::{Date, LocalTimestamp, TimeOfDay, Timestamp};

    #[test]
    fn a_formatted_time_parses_to_the_same_number() {
        for (unit, number, text) in [
            (Date, -1, "1969-12-31"),
            (TimeOfDay(3), 30_600_250, "08:30:00.250"),
            (Timestamp(3), 1_798_106_400_000, "2026-12-24T10:00:00Z"),
            (Timestamp(6), -1, "1969-12-31T23:59:59.999999Z"),
            (LocalTimestamp(9), i64::MAX, "2262-04-11T23:47:16.854775807"),
        ] {
            assert_eq!(unit.format(number).as_deref(), Some(text));
            assert_eq!(unit.parse(text), Some(number));
        }
        for unit in [Date, TimeOfDay(9), Timestamp(3)] {
            assert_eq!((unit.format(i64::MIN), unit.format(i64::MAX)), (None, None));
        }
    }

    #[test]
    fn input_is_never_rounded() {
        for (unit, text) in [
            (Date, "2026-12-24 10:00"),
            (TimeOfDay(3), "1970-01-01"),
            (Timestamp(3), "10:00"),
            (Timestamp(3), "2026-12-24T10:00:00.0001Z"),
            (Timestamp(9), "2300-01-01"),
            (LocalTimestamp(3), "2026-12-24T10:00+01:00"),
        ] {
            assert_eq!(unit.parse(text), None, "{text}");
        }
    }
}
