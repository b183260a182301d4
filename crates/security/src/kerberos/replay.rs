//! Detects authenticators that are used twice.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};

use ring::digest::{SHA256, digest};

use super::KerberosName;

/// The maximum number of Kerberos authenticators in the replay cache. They take about 30 MB, and allow 800 logins a
/// second at the usual clock skew limit.
const CAPACITY: usize = 250_000;
const CLIENT_BUCKETS: u64 = 1 << 16;

/// The authenticators that were accepted recently.
///
/// A full cache drops the oldest entry of the client that has the most, and from then on rejects that client's
/// authenticators unless they are newer. It therefore never accepts a replay, and a client that floods it does not lock out the others.
#[derive(Debug)]
pub struct ReplayCache {
    capacity: usize,
    /// The cached authenticators. Each entry has the timestamp in microseconds, the digest and the hash bucket of the
    /// client.
    seen: BTreeSet<(i64, [u8; 16], u16)>,
    /// The cached authenticators, grouped by a hash of the client's name, so that the busiest client's oldest entry can
    /// be evicted.
    by_bucket: BTreeMap<u16, BTreeSet<(i64, [u8; 16])>>,
    /// The size and id of each non-empty bucket of cached authenticators, in size order, for finding the client that
    /// has the most.
    by_size: BTreeSet<(usize, u16)>,
    /// For each bucket of clients (by a hash of the name), the timestamp of the newest authenticator that was evicted.
    /// Authenticators up to that time are rejected, because a replay could not be detected.
    dropped: BTreeMap<u16, i64>,
    buckets: RandomState,
}

impl Default for ReplayCache {
    fn default() -> Self {
        Self::with_capacity(CAPACITY)
    }
}

impl ReplayCache {
    pub(super) fn with_capacity(capacity: usize) -> Self {
        Self {
            capacity,
            seen: BTreeSet::new(),
            by_bucket: BTreeMap::new(),
            by_size: BTreeSet::new(),
            dropped: BTreeMap::new(),
            buckets: RandomState::new(),
        }
    }

    /// Records an authenticator, and returns whether it is new. Entries before `oldest_valid` are dropped. Times are
    /// microseconds.
    pub(super) fn insert(
        &mut self,
        client: &KerberosName,
        time: i64,
        ciphertext: &[u8],
        oldest_valid: i64,
    ) -> bool {
        let bucket = (self.buckets.hash_one(client) % CLIENT_BUCKETS) as u16;
        let digest = *digest(&SHA256, ciphertext)
            .as_ref()
            .first_chunk()
            .expect("SHA-256 has 32 bytes");
        let is_new = self.dropped.get(&bucket).is_none_or(|&dropped| time > dropped)
            && self.seen.insert((time, digest, bucket));
        if is_new {
            let entries = self.by_bucket.entry(bucket).or_default();
            self.by_size.remove(&(entries.len(), bucket));
            entries.insert((time, digest));
            self.by_size.insert((entries.len(), bucket));
        }
        while let Some(&(time, _, bucket)) = self.seen.first()
            && time < oldest_valid
        {
            self.evict_oldest_of(bucket);
        }
        if self.seen.len() > self.capacity
            && let Some(&(_, largest)) = self.by_size.last()
        {
            self.evict_oldest_of(largest);
        }
        is_new
    }

    fn evict_oldest_of(&mut self, bucket: u16) {
        let entries = self.by_bucket.get_mut(&bucket).expect("the bucket has entries");
        self.by_size.remove(&(entries.len(), bucket));
        let (time, digest) = entries.pop_first().expect("empty buckets are removed");
        if entries.is_empty() {
            self.by_bucket.remove(&bucket);
        } else {
            self.by_size.insert((entries.len(), bucket));
        }
        self.seen.remove(&(time, digest, bucket));
        // A bucket's entries are all newer than its last dropped one, so this never decreases.
        self.dropped.insert(bucket, time);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_with_later_timestamps_does_not_lock_out_another_client() {
        let name = |user: &str| KerberosName {
            components: vec![user.to_owned()],
            realm: "TEST".to_owned(),
        };
        let mut cache = ReplayCache::with_capacity(10);
        let bucket = |client: &KerberosName| cache.buckets.hash_one(client) % CLIENT_BUCKETS;
        let flooder = name("flooder");
        let other = (0..100)
            .map(|n| name(&format!("user{n}")))
            .find(|other| bucket(other) != bucket(&flooder));
        let other = other.expect("a client in another bucket");
        for time in 1_000..1_100 {
            assert!(cache.insert(&flooder, time, &time.to_be_bytes(), 0));
        }
        // Two hosts share the principal, and the second one's clock is slower.
        assert!(cache.insert(&other, 500, b"first host", 0));
        assert!(cache.insert(&other, 400, b"second host", 0));
        assert!(!cache.insert(&other, 400, b"second host", 0));
        assert!(!cache.insert(&flooder, 1_000, &1_000_i64.to_be_bytes(), 0));
        assert_eq!(cache.seen.len(), 10);
    }
}
