//! Finds the rows of keys, by the hashes of each data file's keys in row order.
//!
//! A data file never changes, so its entry stays right whichever commits fail and whoever else writes the table. A file
//! without an entry is read from the store.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::sync::{Arc, LazyLock};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::data;
use crate::directory::{ReadError, TableDirectory};
use crate::format::{DataFileInfo, ManifestEntry};
use crate::memory::{concurrent_tables, key_cache_bytes};
use crate::removal::compute;

/// Identifies a key within its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct KeyHash(u64, u64);

pub(super) type KeySet = HashSet<KeyHash, foldhash::fast::FixedState>;

impl KeyHash {
    pub(super) fn new(partition: i32, key: &[u8]) -> Self {
        /// Hashes are never stored, so they can have a secret seed, and a producer cannot make two keys collide.
        static SEED: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        let mut hasher = SEED.build_hasher();
        hasher.write_i32(partition);
        hasher.write(key);
        let first = hasher.finish();
        hasher.write_u8(0);
        Self(first, hasher.finish())
    }
}

/// The number of rows whose keys a broker caches, for all its tables together.
#[derive(Clone, Debug)]
pub(crate) struct KeyBudget {
    pub(crate) rows: usize,
    unused: Arc<Semaphore>,
    /// Limits the passes whose keys are in memory. They hold no turn while they look those up, which can take long.
    pub(crate) passes: Arc<Semaphore>,
}

impl KeyBudget {
    pub(crate) fn new(rows: usize) -> Self {
        Self {
            rows,
            unused: Arc::new(Semaphore::new(rows)),
            passes: Arc::new(Semaphore::new(concurrent_tables())),
        }
    }
}

impl Default for KeyBudget {
    fn default() -> Self {
        Self::new(key_cache_bytes() / size_of::<KeyHash>())
    }
}

/// The cached keys of one table. Each pass looks at all files, so evicting one for another would gain nothing.
pub(crate) struct KeyCache {
    pub(crate) budget: KeyBudget,
    /// By the files' URLs.
    files: BTreeMap<String, (Arc<[KeyHash]>, OwnedSemaphorePermit)>,
}

impl KeyCache {
    pub(crate) fn new(budget: KeyBudget) -> Self {
        Self {
            budget,
            files: BTreeMap::new(),
        }
    }

    /// Forgets all files but these.
    pub(crate) fn retain(&mut self, entries: &[ManifestEntry]) {
        let paths: BTreeSet<_> = entries.iter().map(|entry| &entry.file.path).collect();
        self.files.retain(|path, _| paths.contains(path));
    }

    /// The number of rows in those of the files that are not cached.
    pub(crate) fn lacking_rows(&self, entries: &[ManifestEntry]) -> i64 {
        let lacking = entries
            .iter()
            .filter(|entry| !self.files.contains_key(&entry.file.path));
        lacking.map(|entry| entry.file.rows).sum()
    }

    /// Caches a file's keys if there is room.
    pub(super) fn insert(&mut self, file: &DataFileInfo, keys: Arc<[KeyHash]>) {
        if let Ok(permit) = Arc::clone(&self.budget.unused).try_acquire_many_owned(keys.len() as u32) {
            self.files.insert(file.path.clone(), (keys, permit));
        }
    }

    /// The rows of `file` that have one of the `wanted` keys, including removed ones.
    pub(super) async fn find(
        &mut self,
        directory: TableDirectory<'_>,
        file: &DataFileInfo,
        wanted: &Arc<KeySet>,
        turns: &Semaphore,
    ) -> Result<Vec<u32>, ReadError> {
        let keys = match self.files.get(&file.path) {
            Some((keys, _)) => Arc::clone(keys),
            None => {
                let _turn = turns.acquire().await;
                let contents = directory.read(&file.path).await?;
                let decode = move || Ok(data::map_keys(&contents, KeyHash::new)?.into());
                let keys: Arc<[KeyHash]> = compute(directory, decode).await?;
                self.insert(file, Arc::clone(&keys));
                keys
            }
        };
        let wanted = Arc::clone(wanted);
        let search = move || {
            let rows = (0_u32..).zip(keys.iter());
            Ok(rows
                .filter_map(|(row, key)| wanted.contains(key).then_some(row))
                .collect())
        };
        compute(directory, search).await
    }
}
