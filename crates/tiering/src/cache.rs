//! A memory cache for downloaded parts of objects.
//!
//! Memory is reserved before a download starts, so the cache never exceeds its capacity, except for a single value that
//! is larger. Concurrent readers share one download, which continues if they stop waiting.
//!
//! A new value can be protected from eviction until its reader releases it or a timeout passes. With more readers than
//! the cache has room for, the later ones then wait, instead of evicting each other's values before any is read.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::store::{StoreError, StoreErrorKind, StoreFuture};

/// How long a failure is returned to readers before the download is tried again.
const FAILURE_LIFETIME: Duration = Duration::from_secs(2);
/// The memory that is accounted for a failure.
const FAILURE_WEIGHT: usize = 2 << 10;
/// How often a download that waits for memory checks whether a protection has expired.
const RECHECK: Duration = Duration::from_millis(50);

/// An object's key, and the position of the cached part in it.
pub(crate) type CacheKey = (String, u64);

type Download<V> = Shared<BoxFuture<'static, Result<V, StoreError>>>;

struct CachedValue<V> {
    value: Result<V, StoreError>,
    weight: usize,
    /// The value's key in [`CacheState::by_use`].
    last_use: u64,
    used_at: Instant,
    /// For a value, the end of its protection. For a failure, the end of its lifetime.
    until: Instant,
}

impl<V> CachedValue<V> {
    fn is_protected(&self, now: Instant) -> bool {
        self.value.is_ok() && self.until > now
    }
}

struct CacheState<V> {
    values: HashMap<CacheKey, CachedValue<V>>,
    downloads: HashMap<CacheKey, Download<V>>,
    /// The keys of `values`, least recently used first.
    by_use: BTreeMap<u64, CacheKey>,
    uses: u64,
    /// The weight of `values`, plus that of the downloads that have started.
    reserved: usize,
    /// The weight of `downloads`, whether or not they have started.
    downloading: usize,
}

impl<V: Clone> CacheState<V> {
    fn remove(&mut self, key: &CacheKey) {
        if let Some(cached) = self.values.remove(key) {
            self.by_use.remove(&cached.last_use);
            self.reserved -= cached.weight;
        }
    }

    fn lookup(&mut self, key: &CacheKey) -> Option<Result<V, StoreError>> {
        let cached = self.values.get_mut(key)?;
        if cached.value.is_err() && cached.until <= Instant::now() {
            self.remove(key);
            return None;
        }
        self.uses += 1;
        cached.used_at = Instant::now();
        let key = self
            .by_use
            .remove(&std::mem::replace(&mut cached.last_use, self.uses))?;
        self.by_use.insert(self.uses, key);
        Some(cached.value.clone())
    }

    /// Evicts unprotected values until `weight` fits, and reserves it. Returns whether it does fit.
    fn try_reserve(&mut self, weight: usize, capacity: usize) -> bool {
        let now = Instant::now();
        while self.reserved > 0 && self.reserved + weight > capacity {
            let oldest = self
                .by_use
                .values()
                .find(|key| !self.values[*key].is_protected(now));
            let Some(oldest) = oldest.cloned() else {
                return false;
            };
            self.remove(&oldest);
        }
        self.reserved += weight;
        true
    }
}

/// The cache. `V` is cheap to clone.
pub(crate) struct Cache<V> {
    state: Mutex<CacheState<V>>,
    capacity: usize,
    protection: Duration,
    /// Makes the downloads wait for memory in order.
    admission: tokio::sync::Mutex<()>,
    released: Notify,
    runtime: Handle,
}

impl<V: Clone + Send + Sync + 'static> Cache<V> {
    /// Creates a cache whose downloads run on `runtime`.
    pub(crate) fn new(capacity: usize, protection: Duration, runtime: Handle) -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::new(CacheState {
                values: HashMap::new(),
                downloads: HashMap::new(),
                by_use: BTreeMap::new(),
                uses: 0,
                reserved: 0,
                downloading: 0,
            }),
            capacity,
            protection,
            admission: tokio::sync::Mutex::new(()),
            released: Notify::new(),
            runtime,
        })
    }

    /// The bytes in use or reserved.
    pub(crate) fn reserved(&self) -> usize {
        self.state.lock().reserved
    }

    /// Returns the value or a recent failure, if the cache has one.
    pub(crate) fn peek(&self, key: &CacheKey) -> Option<Result<V, StoreError>> {
        self.state.lock().lookup(key)
    }

    /// Returns the value. Unless it is cached or being downloaded, `load` is run in the background, once `weight` bytes
    /// are reserved. That starts immediately, even if the result is dropped.
    pub(crate) fn get(
        self: &Arc<Self>,
        key: CacheKey,
        weight: usize,
        load: impl Future<Output = Result<V, StoreError>> + Send + 'static,
    ) -> StoreFuture<V> {
        let mut state = self.state.lock();
        if let Some(cached) = state.lookup(&key) {
            return std::future::ready(cached).boxed();
        }
        if let Some(download) = state.downloads.get(&key) {
            return download.clone().boxed();
        }
        let task = supervision::spawn_contained_on(
            &self.runtime,
            "tiered download",
            Arc::clone(self).download(key.clone(), weight, load),
        );
        let object = key.0.clone();
        let stopped = move |error| {
            Err(StoreError::new(
                StoreErrorKind::Unavailable,
                "read",
                &object,
                error,
            ))
        };
        let download = task.map(|result| result.unwrap_or_else(stopped)).boxed().shared();
        state.downloading += weight;
        state.downloads.insert(key, download.clone());
        download.boxed()
    }

    async fn download(
        self: Arc<Self>,
        key: CacheKey,
        weight: usize,
        load: impl Future<Output = Result<V, StoreError>>,
    ) -> Result<V, StoreError> {
        {
            let _turn = self.admission.lock().await;
            while !self.state.lock().try_reserve(weight, self.capacity) {
                let _ = tokio::time::timeout(RECHECK, self.released.notified()).await;
            }
        }
        // After a panic too, the download must give back its memory and its key.
        let value = std::panic::AssertUnwindSafe(load)
            .catch_unwind()
            .await
            .unwrap_or_else(|_| {
                Err(StoreError::new(
                    StoreErrorKind::Unavailable,
                    "read",
                    &key.0,
                    "the download panicked",
                ))
            });
        let (kept, lifetime) = match value {
            Ok(_) => (weight, self.protection),
            Err(_) => (weight.min(FAILURE_WEIGHT), FAILURE_LIFETIME),
        };
        let mut state = self.state.lock();
        state.downloads.remove(&key);
        state.downloading -= weight;
        state.reserved -= weight - kept;
        state.uses += 1;
        let cached = CachedValue {
            value: value.clone(),
            weight: kept,
            last_use: state.uses,
            used_at: Instant::now(),
            until: Instant::now() + lifetime,
        };
        state.by_use.insert(cached.last_use, key.clone());
        state.values.insert(key, cached);
        drop(state);
        self.released.notify_one();
        value
    }

    /// Ends a value's protection, because its reader is done with it.
    pub(crate) fn release(&self, key: &CacheKey) {
        if let Some(cached) = self
            .state
            .lock()
            .values
            .get_mut(key)
            .filter(|cached| cached.value.is_ok())
        {
            cached.until = Instant::now();
        }
        self.released.notify_one();
    }

    pub(crate) fn capacity(&self) -> usize {
        self.capacity
    }

    /// Lowers the weight of a value that is smaller than its download.
    pub(crate) fn shrink(&self, key: &CacheKey, weight: usize) {
        let state = &mut *self.state.lock();
        if let Some(cached) = state.values.get_mut(key) {
            let surplus = cached.weight.saturating_sub(weight);
            cached.weight -= surplus;
            state.reserved -= surplus;
        }
    }

    /// Removes the values that have not been used for `lifetime`.
    pub(crate) fn evict_unused(&self, lifetime: Duration) {
        let mut state = self.state.lock();
        while let Some(oldest) = state.by_use.values().next().cloned()
            && state.values[&oldest].used_at.elapsed() >= lifetime
        {
            state.remove(&oldest);
        }
    }

    /// The weight of the values that are awaited.
    pub(crate) fn downloading(&self) -> usize {
        self.state.lock().downloading
    }

    /// Whether at least half of the cache is neither protected nor awaited. Reading ahead may use only the other half.
    pub(crate) fn has_spare_room(&self) -> bool {
        let (state, now) = (self.state.lock(), Instant::now());
        let protected = state.values.values().filter(|cached| cached.is_protected(now));
        state.downloading + protected.map(|cached| cached.weight).sum::<usize>() < self.capacity / 2
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    const PROTECTION: Duration = Duration::from_secs(60);

    fn key(position: u64) -> CacheKey {
        ("object".to_owned(), position)
    }

    #[tokio::test(start_paused = true)]
    async fn more_readers_than_fit_take_turns_and_download_each_value_once() {
        let cache = Cache::new(100, PROTECTION, Handle::current());
        let (downloads, began) = (Arc::new(AtomicUsize::new(0)), Instant::now());
        let readers = (0..40).map(|reader| {
            let (cache, downloads) = (Arc::clone(&cache), Arc::clone(&downloads));
            async move {
                let position = reader / 2;
                let load = async move {
                    downloads.fetch_add(1, Ordering::Relaxed);
                    tokio::time::sleep(Duration::from_millis(30)).await;
                    Ok(position)
                };
                cache.get(key(position), 30, load).await.unwrap();
                tokio::time::sleep(Duration::from_millis(100)).await;
                assert!(cache.reserved() <= 100);
                assert_eq!(cache.peek(&key(position)), Some(Ok(position)));
                tokio::time::sleep(Duration::from_millis(1)).await;
                cache.release(&key(position));
            }
        });
        futures::future::join_all(readers).await;
        assert_eq!(downloads.load(Ordering::Relaxed), 20);
        assert!(began.elapsed() < PROTECTION);
    }

    #[tokio::test(start_paused = true)]
    async fn only_values_in_use_keep_their_memory() {
        let cache = Cache::new(100, Duration::ZERO, Handle::current());
        for position in 0..3 {
            cache
                .get(key(position), 10, async move { Ok(position) })
                .await
                .unwrap();
        }
        let lifetime = Duration::from_secs(5);
        tokio::time::advance(lifetime).await;
        cache.peek(&key(0));
        cache.evict_unused(lifetime);
        assert_eq!((cache.reserved(), cache.peek(&key(0))), (10, Some(Ok(0))));
    }

    #[tokio::test(start_paused = true)]
    async fn an_abandoned_value_and_a_failure_expire() {
        let cache = Cache::new(100, PROTECTION, Handle::current());
        drop(cache.get(key(0), 100, async { Ok(0) }));
        assert_eq!(
            cache.get(key(1), 500, async { Ok(1) }).await,
            Ok(1),
            "larger than the cache"
        );
        assert_eq!(cache.peek(&key(0)), None);

        let failure = StoreError::damaged("object", "test");
        let failed = std::future::ready(Err(failure.clone()));
        assert_eq!(cache.get(key(2), 10, failed).await, Err(failure.clone()));
        assert_eq!(cache.get(key(2), 10, async { Ok(2) }).await, Err(failure));
        tokio::time::advance(FAILURE_LIFETIME).await;
        assert_eq!(cache.get(key(2), 10, async { Ok(2) }).await, Ok(2));
    }
}
