//! Newtypes for the numbers and ids that are passed between functions and nodes.
//!
//! Arithmetic is limited to meaningful operations: an [`Offset`] has a successor and a distance, and an epoch has a
//! successor. `Option` replaces the −1 of Kafka's wire format, so only codecs handle sentinel values.

use std::fmt;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl $name {
            /// The number itself, for codecs and display.
            pub const fn get(self) -> $inner {
                self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({})"), self.0)
            }
        }

        impl From<$inner> for $name {
            fn from(value: $inner) -> Self {
                Self(value)
            }
        }
    };
}

macro_rules! uuid_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub Uuid);

        impl $name {
            /// The zero id, which means "none" in the Kafka protocol.
            pub const ZERO: Self = Self(Uuid::nil());

            /// A new random id. As in Kafka, its text never starts with `-`, which a command line would parse as an
            /// option.
            pub fn random() -> Self {
                loop {
                    let id = Self(Uuid::new_v4());
                    if !uuid_text(id.0).starts_with('-') {
                        return id;
                    }
                }
            }

            /// Whether this is the id of all zeroes.
            pub fn is_zero(self) -> bool {
                self.0.is_nil()
            }

            /// The id's sixteen bytes, as used in Ottla's own messages.
            pub fn to_vec(self) -> Vec<u8> {
                self.0.as_bytes().to_vec()
            }

            /// Reads sixteen bytes; `None` when there are not exactly sixteen.
            pub fn from_slice(bytes: &[u8]) -> Option<Self> {
                Uuid::from_slice(bytes).ok().map(Self)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&uuid_text(self.0))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({})"), uuid_text(self.0))
            }
        }

        impl std::str::FromStr for $name {
            type Err = InvalidUuid;

            fn from_str(text: &str) -> Result<Self, InvalidUuid> {
                parse_uuid(text).map(Self)
            }
        }
    };
}

number! {
    /// The `node.id` of a broker or a controller; unique over both roles.
    BrokerId(i32)
}
number! {
    /// The index of a partition within its topic, from 0.
    PartitionIndex(i32)
}
number! {
    /// The position of a record in a partition's log (for the metadata log: the Raft index).
    Offset(i64)
}
number! {
    /// The leader epoch of a partition (KIP-101). For the metadata log, it is the Raft term.
    LeaderEpoch(i32)
}
number! {
    /// The version of a partition's state at the controller, incremented on every change (KIP-497).
    PartitionEpoch(i32)
}
number! {
    /// The epoch of a broker's registration. A later epoch fences all earlier ones (KIP-903).
    BrokerEpoch(i64)
}
number! {
    /// Identifies an idempotent producer (KIP-98).
    ProducerId(i64)
}
number! {
    /// Fences earlier instances of one producer id (KIP-98).
    ProducerEpoch(i16)
}
number! {
    /// The epoch of a transaction coordinator, which is the leader epoch of its `__transaction_state` partition.
    CoordinatorEpoch(i32)
}
number! {
    /// A counter that a follower increments each time it restarts replication of a partition over its stream to the
    /// leader. Data that is tagged with an older generation is dropped.
    StreamGeneration(u64)
}
uuid_id! {
    /// Identity of a topic. A topic deleted and created again under its name has another one.
    TopicId
}
uuid_id! {
    /// Identity of one log directory, kept in its `meta.properties` (KIP-858).
    DirectoryId
}
uuid_id! {
    /// Identity of one run of one process. A restarted process has another one.
    IncarnationId
}
uuid_id! {
    /// The id of a leadership claim, the metadata log entry with which a controller becomes active. Later entries carry
    /// this id, and have no effect if it is not the current claim's id.
    ClaimId
}
uuid_id! {
    /// The random id of one metadata log. It distinguishes the logs of quorums that were bootstrapped separately with
    /// the same cluster id.
    LineageId
}

impl Offset {
    /// The first offset of a log.
    pub const ZERO: Self = Self(0);

    /// The offset that follows this one.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// The number of offsets from `earlier` to `self`; `None` if `earlier` is greater.
    pub const fn distance_from(self, earlier: Self) -> Option<u64> {
        if self.0 >= earlier.0 {
            Some(self.0.wrapping_sub(earlier.0) as u64)
        } else {
            None
        }
    }

    /// Adds `count` to this offset; `None` on overflow.
    pub const fn checked_add(self, count: i64) -> Option<Self> {
        match self.0.checked_add(count) {
            Some(sum) => Some(Self(sum)),
            None => None,
        }
    }
}

impl LeaderEpoch {
    /// The epoch of a partition's first leader.
    pub const ZERO: Self = Self(0);

    /// The next leader's epoch.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// Converts from Kafka's wire form, in which −1 means unknown.
    pub const fn from_wire(epoch: i32) -> Option<Self> {
        if epoch < 0 { None } else { Some(Self(epoch)) }
    }

    /// Converts to Kafka's wire form, in which −1 means unknown.
    pub fn to_wire(epoch: Option<Self>) -> i32 {
        epoch.map_or(-1, Self::get)
    }
}

impl PartitionEpoch {
    /// The epoch of a partition as it was created.
    pub const ZERO: Self = Self(0);

    /// The epoch after one more change.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// A partition identified by its topic id, as in all internal messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TopicPartition {
    /// The topic's identity.
    pub topic_id: TopicId,
    /// The partition's index in it.
    pub partition: PartitionIndex,
}

impl TopicPartition {
    /// Names one partition of a topic.
    pub const fn new(topic_id: TopicId, partition: PartitionIndex) -> Self {
        Self { topic_id, partition }
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic_id, self.partition)
    }
}

/// The name of a cluster, given once by `ottla format --cluster-id`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterId(String);

/// A cluster id that is empty or too long, or that `meta.properties` could not store.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "cluster id {0:?} is not valid: it must have 1 to 32767 bytes, no control characters, and no leading or trailing whitespace"
)]
pub struct InvalidClusterId(String);

impl ClusterId {
    /// Accepts any single line that fits a string of the Kafka protocol, because `kafka-storage` does not validate ids.
    pub fn new(id: impl Into<String>) -> Result<Self, InvalidClusterId> {
        let id = id.into();
        let valid =
            (1..=i16::MAX as usize).contains(&id.len()) && id.trim() == id && !id.contains(char::is_control);
        if valid {
            Ok(Self(id))
        } else {
            Err(InvalidClusterId(id.chars().take(100).collect()))
        }
    }

    /// The id as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A text that is neither Kafka's 22-character id nor a hyphenated UUID.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not an id: expected 22 characters of URL-safe base64, as Kafka prints ids")]
pub struct InvalidUuid(String);

const BASE64_URL: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// Kafka prints a UUID as 22 characters of URL-safe base64 without padding.
fn uuid_text(id: Uuid) -> String {
    let value = id.as_u128();
    // 128 bits are 21 digits of 6 bits and one last digit that carries 2 bits, shifted left by 4.
    let digit = |i: u32| {
        let bits = if i == 21 {
            (value << 4) & 0x3f
        } else {
            (value >> (122 - 6 * i)) & 0x3f
        };
        char::from(BASE64_URL[bits as usize])
    };
    (0..22).map(digit).collect()
}

fn parse_uuid(text: &str) -> Result<Uuid, InvalidUuid> {
    let invalid = || InvalidUuid(text.chars().take(64).collect());
    if text.len() == 36 {
        return Uuid::parse_str(text).map_err(|_| invalid());
    }
    if text.len() != 22 {
        return Err(invalid());
    }
    let mut value: u128 = 0;
    for (i, byte) in text.bytes().enumerate() {
        let digit = BASE64_URL.iter().position(|&b| b == byte).ok_or_else(invalid)? as u128;
        if i == 21 {
            if digit & 0xf != 0 {
                return Err(invalid());
            }
            value |= digit >> 4;
        } else {
            value |= digit << (122 - 6 * i);
        }
    }
    Ok(Uuid::from_u128(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_print_as_kafka_prints_them() {
        // This is the text that Kafka prints for `Uuid(0, 1)`.
        let id = TopicId(Uuid::from_u64_pair(0, 1));
        assert_eq!(id.to_string(), "AAAAAAAAAAAAAAAAAAAAAQ");
        assert_eq!("AAAAAAAAAAAAAAAAAAAAAQ".parse::<TopicId>(), Ok(id));
    }

    #[test]
    fn id_text_round_trips() {
        for _ in 0..100 {
            let id = DirectoryId::random();
            assert_eq!(id.to_string().parse::<DirectoryId>(), Ok(id));
            assert_eq!(id.0.to_string().parse::<DirectoryId>(), Ok(id));
        }
    }

    #[test]
    fn random_ids_never_start_with_a_dash() {
        assert!((0..1_000).all(|_| !DirectoryId::random().to_string().starts_with('-')));
    }

    #[test]
    fn bad_ids_are_rejected_with_their_text() {
        for bad in ["", "short", "AAAAAAAAAAAAAAAAAAAAA!", "AAAAAAAAAAAAAAAAAAAAAR"] {
            assert!(bad.parse::<TopicId>().is_err(), "{bad}");
        }
        for id in ["a b", "ZGI1NTk0YmY3NzVjNDk5MD+/Zg==", "kafka:dev#1"] {
            assert!(ClusterId::new(id).is_ok(), "{id}");
        }
        for id in ["a\nb", " a", &"a".repeat(32768)] {
            assert!(ClusterId::new(id).is_err());
        }
        assert!(ClusterId::new("").is_err());
        assert!(ClusterId::new("MkU3OEVBNTcwNTJENDM2Qg").is_ok());
    }

    #[test]
    fn offset_distance_is_computed() {
        assert_eq!(Offset(7).distance_from(Offset(3)), Some(4));
        assert_eq!(Offset(3).distance_from(Offset(7)), None);
        assert_eq!(Offset(i64::MAX).checked_add(1), None);
    }
}
