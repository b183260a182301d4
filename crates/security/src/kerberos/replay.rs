//! Detects authenticators that are used twice.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};

use ring::digest::{SHA256, digest};

use super::KerberosName;

/// About 15 MB, and 800 logins a second at the usual clock skew.
const CAPACITY: usize = 250_000;
const CLIENT_BUCKETS: u64 = 1 << 16;

/// The authenticators that were accepted recently.
///
/// A full cache drops its oldest entry, and from then on rejects that client's authenticators unless they are newer. It
/// therefore never accepts a replay, and a client that floods it does not lock out the others.
#[derive(Debug)]
pub struct ReplayCache {
    capacity: usize,
    /// Each authenticator's time in microseconds, its digest and its client's bucket.
    seen: BTreeSet<(i64, [u8; 16], u16)>,
    /// The time of the newest dropped entry of each bucket of clients.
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
        while let Some(&(time, _, bucket)) = self.seen.first()
            && (time < oldest_valid || self.seen.len() > self.capacity)
        {
            self.seen.pop_first();
            // A bucket's entries are all newer than its last dropped one, so this never decreases.
            self.dropped.insert(bucket, time);
        }
        is_new
    }
}
