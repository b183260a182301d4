//! Maps a group id or transactional id to a partition of an internal topic, and thus to its coordinator.

use metadata::ClusterImage;
use protocol::features::COORDINATOR_PLACEMENT;
use protocol::{BrokerId, CONSUMER_OFFSETS, PartitionIndex};

/// How the hash of a group id or transactional id is made non-negative before it is mapped to a coordinator partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HashToPositiveMethod {
    /// The absolute value, or 0 for `i32::MIN`, as in all Kafka brokers and tools.
    Absolute,
    /// The hash with its sign bit cleared, as in clusters that were created with commit b4c8e7f.
    WithoutSign,
}

impl HashToPositiveMethod {
    /// Returns the hash mode that this cluster uses for the internal topic `topic`.
    fn of(image: &ClusterImage, topic: &str) -> Self {
        let level = image.features.get(COORDINATOR_PLACEMENT).copied().unwrap_or(0);
        if topic == CONSUMER_OFFSETS && level < 1 {
            Self::WithoutSign
        } else {
            Self::Absolute
        }
    }
}

/// The partition of a key among `partitions`, by Java's `String.hashCode`.
pub fn partition_of(key: &str, partitions: usize, hash: HashToPositiveMethod) -> Option<PartitionIndex> {
    let count = i32::try_from(partitions).ok().filter(|&count| count > 0)?;
    let code = key.encode_utf16().fold(0_i32, |code, unit| {
        code.wrapping_mul(31).wrapping_add(i32::from(unit))
    });
    let positive = match hash {
        HashToPositiveMethod::Absolute => code.checked_abs().unwrap_or(0),
        HashToPositiveMethod::WithoutSign => code & i32::MAX,
    };
    Some(PartitionIndex(positive % count))
}

/// Returns the partition of `topic` that stores `key`, or `None` if the topic does not exist.
pub fn partition_for_key(image: &ClusterImage, topic: &str, key: &str) -> Option<PartitionIndex> {
    partition_of(
        key,
        image.topic(topic)?.partitions.len(),
        HashToPositiveMethod::of(image, topic),
    )
}

/// Returns the unfenced broker that coordinates `key`, or `None` if there is none at the moment.
pub fn coordinator_of(image: &ClusterImage, topic: &str, key: &str) -> Option<BrokerId> {
    let home = partition_for_key(image, topic, key)?;
    let leader = image.topic(topic)?.partitions.get(&home)?.leader?;
    image.brokers.get(&leader).filter(|broker| !broker.fenced)?;
    Some(leader)
}

/// The partitions of `topic` that `broker` leads.
pub fn led_by(image: &ClusterImage, topic: &str, broker: BrokerId) -> impl Iterator<Item = PartitionIndex> {
    let partitions = image.topic(topic).into_iter().flat_map(|topic| &topic.partitions);
    partitions
        .filter(move |(_, partition)| partition.leader == Some(broker))
        .map(|(&index, _)| index)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_hash_as_java_strings_do() {
        let home = |key, partitions, hash| partition_of(key, partitions, hash).map(PartitionIndex::get);
        for hash in [HashToPositiveMethod::Absolute, HashToPositiveMethod::WithoutSign] {
            // "hello".hashCode() is 99162322; "polygenelubricants".hashCode() is Integer.MIN_VALUE.
            assert_eq!(home("hello", 50, hash), Some(99_162_322 % 50));
            assert_eq!(home("polygenelubricants", 50, hash), Some(0));
            assert_eq!(home("", 50, hash), Some(0));
            // Outside the basic plane a character is two units: "😀".hashCode() is 1772899.
            assert_eq!(home("😀", 1_000_000_000, hash), Some(1_772_899));
            assert_eq!(home("g", 0, hash), None);
        }
        // "consumer-1".hashCode() is negative.
        let code: i32 = "consumer-1".bytes().fold(0, |code: i32, byte| {
            code.wrapping_mul(31).wrapping_add(byte.into())
        });
        assert!(code < 0);
        assert_eq!(
            home("consumer-1", 50, HashToPositiveMethod::Absolute),
            Some(-code % 50)
        );
        assert_eq!(
            home("consumer-1", 50, HashToPositiveMethod::WithoutSign),
            Some((code & i32::MAX) % 50)
        );
    }

    #[test]
    fn a_cluster_keeps_its_original_hash_mode() {
        let mut image = ClusterImage::default();
        assert_eq!(
            HashToPositiveMethod::of(&image, CONSUMER_OFFSETS),
            HashToPositiveMethod::WithoutSign
        );
        assert_eq!(
            HashToPositiveMethod::of(&image, "__transaction_state"),
            HashToPositiveMethod::Absolute
        );
        image.features.insert(COORDINATOR_PLACEMENT.to_owned(), 1);
        assert_eq!(
            HashToPositiveMethod::of(&image, CONSUMER_OFFSETS),
            HashToPositiveMethod::Absolute
        );
    }
}
