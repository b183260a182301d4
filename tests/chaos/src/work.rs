//! The producers' workloads: unique values, which must all survive, or keyed writes, of which the last per key must
//! survive.

use std::ops::Range;

use chaos_checker::{Event, Key, Outcome, Partition, Process, Value, Version};
use rdkafka::message::OwnedHeaders;

use crate::{payload, random::Random};

/// A sent record as the history identifies it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Sent {
    /// A value.
    Value { partition: Partition, value: Value },
    /// A write of a key.
    Key {
        partition: Partition,
        key: Key,
        version: Version,
        tombstone: bool,
    },
}

impl Sent {
    pub(crate) const fn partition(self) -> Partition {
        match self {
            Self::Value { partition, .. } | Self::Key { partition, .. } => partition,
        }
    }

    /// The event for the start of the send.
    pub(crate) const fn invoked(self) -> Event {
        match self {
            Self::Value { partition, value } => Event::Invoked { partition, value },
            Self::Key {
                partition,
                key,
                version,
                tombstone,
            } => Event::KeyInvoked {
                partition,
                key,
                version,
                tombstone,
            },
        }
    }

    /// The event for the outcome of the send.
    pub(crate) const fn responded(self, outcome: Outcome) -> Event {
        match self {
            Self::Value { partition, value } => Event::Answered {
                partition,
                value,
                outcome,
            },
            Self::Key {
                partition,
                key,
                version,
                ..
            } => Event::KeyAnswered {
                partition,
                key,
                version,
                outcome,
            },
        }
    }
}

/// A record to be sent.
#[derive(Debug)]
pub(crate) struct Write {
    pub(crate) sent: Sent,
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) payload: Option<Vec<u8>>,
    pub(crate) headers: Option<OwnedHeaders>,
}

impl Write {
    pub(crate) fn of_value(partition: Partition, value: Value, padding: usize) -> Self {
        Self {
            sent: Sent::Value { partition, value },
            key: None,
            payload: Some(payload::encode(value, padding)),
            headers: None,
        }
    }

    /// A keyed write. It is a tombstone if `padding` is `None`.
    pub(crate) fn of_key(partition: Partition, key: Key, version: Version, padding: Option<usize>) -> Self {
        Self {
            sent: Sent::Key {
                partition,
                key,
                version,
                tombstone: padding.is_none(),
            },
            key: Some(payload::encode_key(key)),
            payload: padding.map(|padding| payload::encode(version, padding)),
            headers: Some(payload::version_header(version)),
        }
    }
}

/// A producer's workload, which continues across its restarts.
pub(crate) trait Work {
    /// The next record for the current process to send.
    fn next(&mut self, process: Process, random: &mut Random) -> Write;
}

/// The limit on random padding bytes, which vary the batch sizes.
const PADDING: u64 = 400;

/// A workload of unique values sent to random partitions.
#[derive(Debug)]
pub(crate) struct Values {
    partitions: i32,
    /// The last process that sent, and how many values it has sent.
    last: Option<(Process, u32)>,
}

impl Values {
    pub(crate) const fn new(partitions: i32) -> Self {
        Self {
            partitions,
            last: None,
        }
    }
}

impl Work for Values {
    fn next(&mut self, process: Process, random: &mut Random) -> Write {
        let partition = random.below(self.partitions as u64) as Partition;
        let sequence = match self.last {
            Some((last, sent)) if last == process => sent,
            _ => 0,
        };
        self.last = Some((process, sequence + 1));
        Write::of_value(
            partition,
            payload::value(process, sequence),
            random.below(PADDING) as usize,
        )
    }
}

/// A workload that repeatedly writes its own range of keys. Half of the writes go to a few hot keys, which gives
/// compaction much to remove. The other keys are written rarely, so their last values lie deep in the log and must
/// survive many cleanings.
#[derive(Debug)]
pub(crate) struct Keys {
    partitions: i32,
    /// The first key of the range.
    first: Key,
    /// The last version of each key.
    versions: Vec<Version>,
}

/// The number of hot keys.
const HOT: u64 = 16;
/// One in this many writes is a tombstone.
const TOMBSTONES: u64 = 8;

impl Keys {
    /// `keys` must contain at least the number of hot keys.
    pub(crate) fn new(partitions: i32, keys: Range<Key>) -> Self {
        Self {
            partitions,
            first: keys.start,
            versions: vec![0; keys.len()],
        }
    }
}

/// The partition of a key.
pub(crate) const fn partition_of(key: Key, partitions: i32) -> Partition {
    (key % partitions.unsigned_abs()) as Partition
}

impl Work for Keys {
    fn next(&mut self, _process: Process, random: &mut Random) -> Write {
        let among = if random.one_in(2) {
            HOT
        } else {
            self.versions.len() as u64
        };
        let index = random.below(among) as usize;
        self.versions[index] += 1;
        let key = self.first + index as Key;
        let padding = (!random.one_in(TOMBSTONES)).then(|| random.below(PADDING) as usize);
        Write::of_key(
            partition_of(key, self.partitions),
            key,
            self.versions[index],
            padding,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_unique_to_their_process() {
        let (mut work, mut random) = (Values::new(3), Random::new(1));
        let values: Vec<_> = [1, 1, 2, 2]
            .into_iter()
            .map(|process| match work.next(process, &mut random).sent {
                Sent::Value { value, .. } => value,
                Sent::Key { .. } => unreachable!("values have no key"),
            })
            .collect();
        let expected = [(1, 0), (1, 1), (2, 0), (2, 1)].map(|(process, n)| payload::value(process, n));
        assert_eq!(values, expected);
    }

    #[test]
    fn keys_keep_their_partition_and_versions_increase_across_restarts() {
        let (mut work, mut random) = (Keys::new(2, 100..140), Random::new(1));
        let mut last = std::collections::BTreeMap::new();
        let mut tombstones = 0;
        for process in 0..1000 {
            let Sent::Key {
                partition,
                key,
                version,
                tombstone,
            } = work.next(process, &mut random).sent
            else {
                unreachable!("keys are written");
            };
            assert!((100..140).contains(&key));
            assert_eq!(partition, (key % 2) as i32);
            assert_eq!(version, last.insert(key, version).unwrap_or(0) + 1);
            tombstones += u32::from(tombstone);
        }
        assert!(last.len() > 35 && (50..250).contains(&tombstones));
    }
}
