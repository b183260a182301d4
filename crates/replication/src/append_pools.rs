//! The threads for appends, truncations and role changes. Each log directory has its own, so that a disk that hangs blocks
//! no other.

use std::sync::Arc;

use parking_lot::Mutex;
use storage::{Log, WriteLimiter};

use crate::disk::{DiskThreadPool, SerialExecutor};

pub(crate) struct AppendPools {
    /// Serves the first directory that has a replica, and the jobs that belong to no replica.
    first: DiskThreadPool,
    /// The directories, identified by their limiters. One without a pool uses `first`.
    directories: Mutex<Vec<(Arc<WriteLimiter>, Option<DiskThreadPool>)>>,
}

impl AppendPools {
    pub(crate) fn new(first: DiskThreadPool) -> Self {
        let directories = Mutex::default();
        Self { first, directories }
    }

    /// Creates a serial executor for jobs that belong to no replica.
    pub(crate) fn strand(&self) -> SerialExecutor {
        self.first.strand()
    }

    /// Creates a serial executor on the threads of the log's directory, and starts them if necessary.
    pub(crate) fn strand_for(&self, log: &Log) -> SerialExecutor {
        let Some(limiter) = log.write_limiter() else {
            return self.strand();
        };
        let mut directories = self.directories.lock();
        let known = directories
            .iter()
            .position(|(other, _)| Arc::ptr_eq(other, limiter));
        let at = known.unwrap_or_else(|| {
            let pool = (!directories.is_empty()).then(|| self.first.start_another());
            let pool = pool.transpose().unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot start a log directory's append threads; it shares those of another");
                None
            });
            directories.push((Arc::clone(limiter), pool));
            directories.len() - 1
        });
        directories[at].1.as_ref().unwrap_or(&self.first).strand()
    }

    /// See [`DiskThreadPool::shutdown`].
    pub(crate) fn shutdown(&self) {
        let pools: Vec<_> = self
            .directories
            .lock()
            .iter_mut()
            .filter_map(|(_, pool)| pool.take())
            .collect();
        pools
            .iter()
            .chain([&self.first])
            .for_each(DiskThreadPool::shutdown);
    }
}
