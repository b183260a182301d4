//! The newest offset of each key, in bounded memory. Only a 128-bit hash of each key is stored.
//!
//! Each map uses two independent SipHashes with fresh keys. A client therefore cannot craft a collision, and the chance
//! of an accidental one is negligible.

use std::{
    hash::{BuildHasher, Hasher, RandomState},
    hint::black_box,
};

use protocol::Offset;

/// Bytes of a slot: sixteen of hash, eight of offset, as in Kafka's `SkimpyOffsetMap`.
const SLOT: usize = size_of::<OffsetMapSlot>();
/// The minimum number of slots in the map, regardless of the memory limit.
const SLOTS_MIN: usize = 16;
/// The number of keys whose slots are prefetched together. Fetching them one by one takes a fifth of the compaction
/// time.
const GROUP: usize = 32;

/// Two halves of a hash, and the offset plus one. An empty slot is all zeroes, so a new table needs no initializing
/// writes.
type OffsetMapSlot = [u64; 3];

/// The compaction map from each key's hash to its newest offset. It is an open-addressed hash table with linear
/// probing.
#[derive(Debug)]
pub(crate) struct OffsetMap {
    slots: Vec<OffsetMapSlot>,
    keys: [RandomState; 2],
    len: usize,
    /// Every record below this offset has been added to the map.
    end: Offset,
}

/// The builder that fills compaction's map from keys to their newest offsets.
#[derive(Debug)]
pub(crate) struct OffsetMapBuilder {
    map: OffsetMap,
    /// The number of keys that the map can hold without exceeding its load factor.
    capacity: usize,
    /// Entries that are not inserted yet, oldest first. The map has capacity for all of them.
    pending: Vec<([u64; 2], Offset)>,
}

impl OffsetMapBuilder {
    /// Creates a map for records from offset `start` on. It uses at most `bytes`, is sized for about `expected` keys,
    /// and is filled up to `load_factor` (0 to 1).
    pub(crate) fn new(bytes: u64, load_factor: f64, expected: u64, start: Offset) -> Self {
        let load_factor = if load_factor > 0.0 && load_factor < 1.0 {
            load_factor
        } else {
            0.9
        };
        let limit = usize::try_from(bytes / SLOT as u64)
            .unwrap_or(usize::MAX)
            .max(SLOTS_MIN);
        let wanted = (expected as f64 / load_factor).ceil() + 1.0;
        let slots = limit.min(wanted as usize).max(SLOTS_MIN);
        Self {
            map: OffsetMap {
                slots: vec![[0; 3]; slots],
                keys: [RandomState::new(), RandomState::new()],
                len: 0,
                end: start,
            },
            capacity: ((slots as f64 * load_factor) as usize).clamp(1, slots - 1),
            pending: Vec::with_capacity(GROUP),
        }
    }

    /// Whether another key might not fit.
    pub(crate) fn is_full(&self) -> bool {
        self.map.len >= self.capacity
    }

    /// Records that all records below `end` have been added to the map.
    pub(crate) fn covers_up_to(&mut self, end: Offset) {
        self.map.end = self.map.end.max(end);
    }

    /// Records the newest offset of a key. The caller must ensure that the map is not full.
    pub(crate) fn put(&mut self, key: &[u8], offset: Offset) {
        self.pending.push((self.map.hash(key), offset));
        if self.pending.len() == GROUP || self.map.len + self.pending.len() >= self.capacity {
            self.insert_pending();
        }
    }

    pub(crate) fn finish(mut self) -> OffsetMap {
        self.insert_pending();
        self.map
    }

    fn insert_pending(&mut self) {
        let map = &mut self.map;
        // No load depends on another, so the processor waits for all of them at once.
        for &(hash, _) in &self.pending {
            black_box(map.slots[map.home(hash)]);
        }
        for (hash, offset) in self.pending.drain(..) {
            let at = map.find(hash);
            if map.slots[at][2] == 0 {
                debug_assert!(map.len < map.slots.len() - 1, "probing must end");
                map.len += 1;
            }
            map.slots[at] = [hash[0], hash[1], offset.0 as u64 + 1];
        }
    }
}

impl OffsetMap {
    /// How many keys there are.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The offset below which every record since the start offset is in the map.
    pub(crate) fn end(&self) -> Offset {
        self.end
    }

    /// The newest offset of a key.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Offset> {
        let slot = self.slots[self.find(self.hash(key))];
        slot[2].checked_sub(1).map(|offset| Offset(offset as i64))
    }

    /// The newest offsets of all keys, in no order.
    pub(crate) fn offsets(&self) -> impl Iterator<Item = Offset> {
        let filled = self.slots.iter().filter_map(|slot| slot[2].checked_sub(1));
        filled.map(|offset| Offset(offset as i64))
    }

    fn hash(&self, key: &[u8]) -> [u64; 2] {
        self.keys.each_ref().map(|state| {
            let mut hasher = state.build_hasher();
            hasher.write(key);
            hasher.finish()
        })
    }

    /// The slot at which probing for a hash begins.
    fn home(&self, hash: [u64; 2]) -> usize {
        (hash[0] % self.slots.len() as u64) as usize
    }

    /// The slot of this hash, or the empty one where it would go.
    fn find(&self, hash: [u64; 2]) -> usize {
        let mut at = self.home(hash);
        while self.slots[at][2] != 0 && self.slots[at][..2] != hash {
            at = (at + 1) % self.slots.len();
        }
        at
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn memory_is_bounded_and_a_full_map_says_so() {
        let mut map = OffsetMapBuilder::new(24 * 100, 0.9, u64::MAX, Offset(5));
        let mut put = 0;
        while !map.is_full() {
            map.put(&u64::to_be_bytes(put), Offset(put as i64));
            put += 1;
        }
        let map = map.finish();
        assert_eq!((put, map.len(), map.slots.len()), (90, 90, 100));
        assert_eq!(map.get(b"absent"), None);
        assert_eq!(map.end(), Offset(5));
        // A map for few expected keys uses little memory, whatever the limit.
        assert_eq!(
            OffsetMapBuilder::new(1 << 40, 0.9, 9, Offset(0)).map.slots.len(),
            16
        );
        assert!(!OffsetMapBuilder::new(0, 7.0, 1000, Offset(0)).is_full());
    }

    proptest! {
        #[test]
        fn the_offset_map_behaves_like_a_map(puts in proptest::collection::vec((0..40_u8, 0..1000_i64), 0..200)) {
            let mut map = OffsetMapBuilder::new(24 * 50, 0.9, 1000, Offset(0));
            let mut model = HashMap::new();
            for (key, offset) in puts {
                map.put(&[key], Offset(offset));
                model.insert(key, offset);
            }
            let map = map.finish();
            prop_assert_eq!(map.len(), model.len());
            for key in 0..=255_u8 {
                prop_assert_eq!(map.get(&[key]).map(Offset::get), model.get(&key).copied());
            }
        }
    }
}
