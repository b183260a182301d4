//! A result cache that all callers share for one second.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

/// How long a result is cached.
const CACHE_TTL: Duration = Duration::from_secs(1);

/// Caches the result of a computation for one second. Only one caller computes it at a time.
#[derive(Debug)]
pub(crate) struct CachedResult<T>(Mutex<Option<(Instant, Arc<T>)>>);

impl<T> Default for CachedResult<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T> CachedResult<T> {
    /// Returns the cached result, or awaits `make` if there is no fresh one.
    pub(crate) async fn get(&self, make: impl Future<Output = T>) -> Arc<T> {
        self.get_if(|_| true, make).await
    }

    /// Like [`Self::get`], but does not reuse a result that `is_current` rejects.
    pub(crate) async fn get_if(
        &self,
        is_current: impl FnOnce(&T) -> bool,
        make: impl Future<Output = T>,
    ) -> Arc<T> {
        let mut last = self.0.lock().await;
        if let Some((at, response)) = &*last
            && at.elapsed() < CACHE_TTL
            && is_current(response)
        {
            return Arc::clone(response);
        }
        let response = Arc::new(make.await);
        *last = Some((Instant::now(), Arc::clone(&response)));
        response
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn callers_within_one_second_share_the_result() {
        let (shared, made) = (CachedResult::default(), AtomicUsize::new(0));
        let make = || async {
            tokio::time::sleep(Duration::from_millis(300)).await;
            made.fetch_add(1, Ordering::Relaxed)
        };
        let (one, other) = tokio::join!(shared.get(make()), shared.get(make()));
        assert_eq!((*one, *other), (0, 0));
        tokio::time::sleep(Duration::from_millis(1100)).await;
        assert_eq!(*shared.get(make()).await, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_result_that_is_outdated_within_the_second_is_made_again() {
        let shared = CachedResult::default();
        assert_eq!(*shared.get(async { 1 }).await, 1);
        assert_eq!(*shared.get_if(|known| *known == 1, async { 2 }).await, 1);
        assert_eq!(*shared.get_if(|known| *known == 2, async { 2 }).await, 2);
    }
}
