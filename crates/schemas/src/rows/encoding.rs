//! The logical types that several schema languages have.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Primitive;

/// Iceberg's largest precision.
const MAX_PRECISION: u64 = 38;
/// The most places of a decimal whose digits may not all fit. It leaves 20 digits before the point.
const REDUCED_SCALE: u64 = 18;

/// Debezium's struct of a `scale` and an unscaled `value`.
pub(crate) const VARIABLE_DECIMAL_NAME: &str = "io.debezium.data.VariableScaleDecimal";
/// The column for decimals that each have their own scale.
pub(crate) const VARIABLE_DECIMAL: Primitive = Primitive::Decimal {
    precision: MAX_PRECISION as u8,
    scale: REDUCED_SCALE as u8,
};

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
    /// The bytes of an unscaled value with this scale. JSON has their Base64, or else a number.
    Unscaled(i64),
    /// A struct of a scale and an unscaled value.
    VariableScale,
    /// A struct of a key and a value, as a JSON array.
    Pair,
}

/// The version of the rules that give each type its column.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Mapping {
    /// The rules of Ottla 0.4.
    #[default]
    V1 = 1,
    /// Every decimal is a number, and there are only types and dates that all engines read.
    V2,
}

impl Mapping {
    /// Its value in `ottla.iceberg.mapping`.
    pub fn number(self) -> u8 {
        self as u8
    }

    /// The inverse of [`Self::number`].
    pub fn from_number(number: u8) -> Option<Self> {
        [Self::V1, Self::V2]
            .into_iter()
            .find(|mapping| mapping.number() == number)
    }

    /// The column for a type with one of Kafka Connect's or Debezium's names. `base` is JSON Schema's name of its type, or `bytes`.
    pub(crate) fn connect_type(
        self,
        name: &str,
        base: &str,
        parameters: &Value,
    ) -> Option<(Primitive, Encoding)> {
        use Encoding::{Count, Plain};
        use Primitive::{Date, Time, Timestamp, TimestampTz};
        Some(match (base, name) {
            ("integer", "org.apache.kafka.connect.data.Date" | "io.debezium.time.Date") => (Date, Count(DAY)),
            ("integer", "org.apache.kafka.connect.data.Time" | "io.debezium.time.Time") => {
                (Time, Count(MILLISECOND))
            }
            ("integer", "io.debezium.time.MicroTime") => (Time, Count(MICROSECOND)),
            ("integer", "io.debezium.time.NanoTime") => (Time, Count(1)),
            ("integer", "org.apache.kafka.connect.data.Timestamp") => (TimestampTz, Count(MILLISECOND)),
            ("integer", "io.debezium.time.Timestamp") => (Timestamp, Count(MILLISECOND)),
            ("integer", "io.debezium.time.MicroTimestamp") => (Timestamp, Count(MICROSECOND)),
            ("integer", "io.debezium.time.NanoTimestamp") => (Timestamp, Count(1)),
            ("bytes", "org.apache.kafka.connect.data.Decimal") => {
                let parameter = |name: &str| parameters[name].as_str();
                let precision =
                    parameter("connect.decimal.precision").and_then(|text| text.parse::<u16>().ok());
                let scale = parameter("scale")?.parse::<i32>().ok();
                let scale = scale.filter(|&scale| self != Self::V1 || u16::try_from(scale).is_ok())?;
                (
                    self.decimal_type(precision.map(u64::from), scale.into()),
                    Encoding::Unscaled(scale.into()),
                )
            }
            _ if self == Self::V1 => return None,
            ("string", "io.debezium.time.ZonedTimestamp") => (TimestampTz, Plain),
            ("string", "io.debezium.time.IsoTimestamp") => (Timestamp, Plain),
            ("string", "io.debezium.time.IsoDate") => (Date, Plain),
            ("object", VARIABLE_DECIMAL_NAME) => (VARIABLE_DECIMAL, Encoding::VariableScale),
            _ => return None,
        })
    }

    /// The column for a decimal. Databases also allow a scale that is negative, or that exceeds the precision.
    pub(crate) fn decimal_type(self, precision: Option<u64>, scale: i64) -> Primitive {
        let (declared, places) = (precision.unwrap_or(MAX_PRECISION), scale.max(0) as u64);
        let (precision, scale) = match declared.saturating_add(scale.min(0).unsigned_abs()).max(places) {
            digits @ 1..=MAX_PRECISION if self != Self::V1 || digits == declared => (digits, places),
            _ if self == Self::V1 => return Primitive::String,
            _ => (MAX_PRECISION, places.min(REDUCED_SCALE)),
        };
        Primitive::Decimal {
            precision: precision as u8,
            scale: scale as u8,
        }
    }
}
