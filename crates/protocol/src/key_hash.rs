//! The hashes with which Kafka's clients choose a key's partition, and which of them a topic's records show.

use std::cmp::Reverse;
use std::collections::HashSet;

use crate::PartitionIndex;
use crate::grpc::v1::KeyHash;

/// The number of partitions with records that a sample covers.
pub const SAMPLED_PARTITIONS: usize = 16;
/// The number of offsets at the end of each of those partitions.
pub const SAMPLED_OFFSETS: i64 = 32;
/// The highest partition count that is considered as a topic's earlier one.
const MAX_EARLIER_PARTITIONS: u32 = 1024;
/// The hashes that a sample tests. An earlier one wins a tie.
const HASHES: [(KeyHash, HashFunction); 3] = [
    (KeyHash::Murmur2, java),
    (KeyHash::Crc32, librdkafka),
    (KeyHash::Fnv1a, sarama),
];

type HashFunction = fn(&[u8]) -> u32;
/// A key's partition, and its value under each of the [`HASHES`].
type SampledKey = (u32, [u32; HASHES.len()]);

/// The partition of a key in a topic whose keys show `hash`. If they show no single one, the Java client's applies.
pub fn partition(hash: KeyHash, key: &[u8], partitions: usize) -> PartitionIndex {
    let known = HASHES.iter().find(|(known, _)| *known == hash);
    let value = known.map_or_else(|| java(key), |(_, function)| function(key));
    PartitionIndex((value % partitions.max(1) as u32) as i32)
}

/// The Java client's hash. The partition is its remainder by the partition count.
fn java(key: &[u8]) -> u32 {
    murmur2(key) & 0x7fff_ffff
}

/// librdkafka's default hash, which is the CRC-32 of zlib.
fn librdkafka(key: &[u8]) -> u32 {
    crc_fast::crc32_iso_hdlc(key)
}

/// The hash of Sarama and kafka-go, which is the magnitude of FNV-1a as a signed number.
fn sarama(key: &[u8]) -> u32 {
    let step = |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
    key.iter().fold(0x811c_9dc5, step).cast_signed().unsigned_abs()
}

/// Some of a topic's latest keys.
#[derive(Debug, Default)]
pub struct KeySample {
    keys: HashSet<SampledKey>,
}

impl KeySample {
    /// Adds a record's key. librdkafka does not hash an empty one, so that is ignored.
    pub fn add(&mut self, partition: i32, key: Option<&[u8]>) {
        if let Some(key) = key.filter(|key| !key.is_empty()) {
            self.keys
                .insert((partition.unsigned_abs(), HASHES.map(|(_, hash)| hash(key))));
        }
    }

    /// Adds the keys of another sample.
    pub fn extend(&mut self, other: Self) {
        self.keys.extend(other.keys);
    }

    /// Whether no record had a key.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// The hash that explains the partitions of four in five keys, in a topic that now has this many partitions. A few
    /// records from another tool therefore do not change the result. Keys from before partitions were added count too.
    pub fn hash(&self, partitions: usize) -> KeyHash {
        let current = u32::try_from(partitions).unwrap_or(u32::MAX);
        if self.is_empty() || current < 2 {
            return KeyHash::Unknown;
        }
        if let Some(hash) = self.prevailing([current; 2]) {
            return hash;
        }
        // All three hashes together would explain too many keys of a small topic by chance.
        let explain_all = |pair: &[usize; 2]| {
            let fits = |(partition, hashes): &SampledKey| {
                pair.iter().any(|&which| hashes[which] % current == *partition)
            };
            self.keys.iter().all(fits)
        };
        if [[0, 1], [0, 2], [1, 2]].iter().any(explain_all) {
            return KeyHash::Mixed;
        }
        let mut earlier = (2..current.min(MAX_EARLIER_PARTITIONS + 1)).rev();
        let found = earlier.find_map(|earlier| self.prevailing([current, earlier]));
        found.unwrap_or(KeyHash::Unknown)
    }

    /// The hash that fits enough keys, each with one of the partition counts.
    fn prevailing(&self, counts: [u32; 2]) -> Option<KeyHash> {
        let scores = HASHES.iter().enumerate().map(|(which, &(hash, _))| {
            let fits = |(partition, hashes): &&SampledKey| {
                counts.iter().any(|count| hashes[which] % count == *partition)
            };
            (hash, self.keys.iter().filter(fits).count())
        });
        let (hash, keys) = scores.min_by_key(|&(_, keys)| Reverse(keys))?;
        (5 * keys >= 4 * self.keys.len()).then_some(hash)
    }
}

/// MurmurHash2 with the seed of Kafka's Java client (`Utils.murmur2`).
fn murmur2(data: &[u8]) -> u32 {
    const M: u32 = 0x5bd1_e995;
    let mut h = 0x9747_b28c_u32 ^ data.len() as u32;
    let (chunks, rest) = data.as_chunks();
    for &chunk in chunks {
        let mut k = u32::from_le_bytes(chunk).wrapping_mul(M);
        k ^= k >> 24;
        h = h.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    if !rest.is_empty() {
        for (at, byte) in rest.iter().enumerate() {
            h ^= u32::from(*byte) << (8 * at);
        }
        h = h.wrapping_mul(M);
    }
    h ^= h >> 13;
    h = h.wrapping_mul(M);
    h ^ (h >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cases of Kafka's own `UtilsTest.testMurmur2`.
    #[test]
    fn murmur2_matches_the_java_client() {
        for (key, expected) in [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
        ] {
            assert_eq!(murmur2(key.as_bytes()) as i32, expected, "{key}");
        }
        assert_eq!(murmur2(b"abc") as i32, 479_470_107);
    }

    #[test]
    fn a_sample_shows_the_hash_of_most_keys() {
        type Writer = (HashFunction, u32, usize);
        let own: HashFunction = crate::checksum::crc32c;
        let cases: [(&[Writer], KeyHash); 10] = [
            (&[], KeyHash::Unknown),
            (&[(java, 6, 3)], KeyHash::Murmur2),
            (&[(librdkafka, 6, 3)], KeyHash::Crc32),
            (&[(librdkafka, 6, 40), (java, 6, 2)], KeyHash::Crc32),
            (&[(librdkafka, 6, 20), (java, 6, 20)], KeyHash::Mixed),
            (&[(librdkafka, 4, 30), (librdkafka, 6, 10)], KeyHash::Crc32),
            (&[(java, 3, 40)], KeyHash::Murmur2),
            (&[(own, 6, 40)], KeyHash::Unknown),
            (&[(sarama, 6, 12)], KeyHash::Fnv1a),
            (&[(sarama, 6, 20), (java, 6, 20)], KeyHash::Mixed),
        ];
        for (case, (writers, expected)) in cases.into_iter().enumerate() {
            let mut sample = KeySample::default();
            for (writer, &(hash, partitions, keys)) in writers.iter().enumerate() {
                for key in (0..keys).map(|number| format!("{writer}-customer-{number}")) {
                    sample.add((hash(key.as_bytes()) % partitions) as i32, Some(key.as_bytes()));
                }
            }
            assert_eq!(sample.hash(6), expected, "case {case}");
        }
        assert_eq!(librdkafka(b"123456789"), 0xCBF4_3926);
        assert_eq!(sarama(b"foobar"), 0xbf9c_f968_u32.wrapping_neg());
    }
}
