//! The logical types that several schema languages have.

use super::Primitive;

/// Iceberg's largest precision.
const MAX_PRECISION: u64 = 38;

// Times are calculated in nanoseconds.
pub(crate) const MICROSECOND: i128 = 1000;
pub(crate) const MILLISECOND: i128 = 1000 * MICROSECOND;
pub(crate) const SECOND: i128 = 1000 * MILLISECOND;
pub(crate) const DAY: i128 = 86_400 * SECOND;

/// How a payload writes a value, where the column's type does not say so.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Encoding {
    #[default]
    Plain,
    /// An integer that counts this unit since 1970 or since midnight.
    Count(i128),
    /// A JSON string, number or boolean.
    AnyScalar,
    /// A JSON number, or the Base64 of an unscaled value with this scale.
    ConnectDecimal(u16),
}

/// The column for an integer with one of Kafka Connect's or Debezium's names. Debezium's timestamps have no time zone.
pub(crate) fn connect_time(name: &str) -> Option<(Primitive, Encoding)> {
    let (primitive, unit) = match name {
        "org.apache.kafka.connect.data.Date" | "io.debezium.time.Date" => (Primitive::Date, DAY),
        "org.apache.kafka.connect.data.Time" | "io.debezium.time.Time" => (Primitive::Time, MILLISECOND),
        "io.debezium.time.MicroTime" => (Primitive::Time, MICROSECOND),
        "io.debezium.time.NanoTime" => (Primitive::Time, 1),
        "org.apache.kafka.connect.data.Timestamp" => (Primitive::TimestampTz, MILLISECOND),
        "io.debezium.time.Timestamp" => (Primitive::Timestamp, MILLISECOND),
        "io.debezium.time.MicroTimestamp" => (Primitive::Timestamp, MICROSECOND),
        "io.debezium.time.NanoTimestamp" => (Primitive::Timestamp, 1),
        _ => return None,
    };
    Some((primitive, Encoding::Count(unit)))
}

/// The column for a decimal, unless its parameters are invalid. It is text if Iceberg has no such precision.
pub(crate) fn decimal_type(precision: u64, scale: u64) -> Option<Primitive> {
    match precision {
        _ if precision == 0 || scale > precision => None,
        ..=MAX_PRECISION => Some(Primitive::Decimal {
            precision: precision as u8,
            scale: scale as u8,
        }),
        _ => Some(Primitive::String),
    }
}
