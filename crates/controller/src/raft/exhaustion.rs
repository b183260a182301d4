//! Distinguishes temporary resource exhaustion (file descriptors, disk space) from a disk failure, and waits for its end.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rustix::io::Errno;
use storage::{AppendError, StorageError};

/// The shortest delay before a write is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The minimum interval between warnings that file descriptors or disk space are exhausted.
const WARN_INTERVAL: Duration = Duration::from_secs(10);

/// Repeats a controller's writes while file descriptors or disk space are exhausted, because Raft stops at any error.
#[derive(Clone, Debug, Default)]
pub(super) struct ExhaustionRetry {
    is_stopped: Arc<AtomicBool>,
}

impl ExhaustionRetry {
    /// Runs `write`, which must be safe to repeat, until it has another outcome than exhaustion. Blocking.
    pub(super) fn run<T>(&self, mut write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        let mut next_log_at = Instant::now();
        loop {
            let began = Instant::now();
            match write() {
                Err(error) if is_exhaustion(&error) && !self.is_stopped.load(Ordering::Relaxed) => {
                    if next_log_at <= began {
                        next_log_at = began + WARN_INTERVAL;
                        tracing::error!(%error, "the metadata log cannot be written: out of file descriptors or disk space; retrying");
                    }
                    // A large snapshot must not occupy the remaining space all the time.
                    std::thread::sleep(RETRY_INTERVAL.max(began.elapsed()));
                }
                written => return written,
            }
        }
    }

    /// Ends the retries of all clones, because the process is shutting down.
    pub(super) fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }
}

/// Whether the error means that file descriptors or disk space have run out, in which case the operation may be
/// retried.
pub(super) fn is_exhaustion(error: &(dyn Error + 'static)) -> bool {
    if let Some(error) = error.downcast_ref::<StorageError>() {
        return error.is_exhaustion();
    }
    if let Some(AppendError::Storage(error)) = error.downcast_ref() {
        return error.is_exhaustion();
    }
    if let Some(error) = error.downcast_ref::<io::Error>() {
        let errno = error.raw_os_error().map(Errno::from_raw_os_error);
        if let Some(Errno::MFILE | Errno::NFILE | Errno::NOSPC | Errno::DQUOT) = errno {
            return true;
        }
        // `io::Error::source` skips the wrapped error and returns that error's source.
        if let Some(inner) = error.get_ref() {
            return is_exhaustion(inner);
        }
    }
    error.source().is_some_and(is_exhaustion)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn exhaustion_is_detected_through_wrapping_errors() {
        let sorted = |errno: Errno| StorageError::io("create", Path::new("x"))(errno.into());
        for errno in [Errno::MFILE, Errno::NFILE, Errno::NOSPC, Errno::DQUOT] {
            assert!(is_exhaustion(&io::Error::from(errno)));
            assert!(is_exhaustion(&io::Error::other(sorted(errno))));
            assert!(is_exhaustion(&io::Error::other(AppendError::from(sorted(errno)))));
        }
        assert!(!is_exhaustion(&io::Error::from(Errno::IO)));
        assert!(!is_exhaustion(&io::Error::other(AppendError::from(sorted(
            Errno::IO
        )))));
    }

    #[test]
    fn a_snapshot_waits_for_space_until_the_shutdown() {
        let (retry, mut attempts) = (ExhaustionRetry::default(), 0);
        let written: io::Result<()> = retry.run(|| {
            attempts += 1;
            if attempts == 2 {
                retry.stop();
            }
            let (path, source) = ("snapshot".into(), Errno::NOSPC.into());
            Err(crate::raft::snapshot::SnapshotFileError::Io { path, source }.into())
        });
        assert_eq!((written.is_err(), attempts), (true, 2));
    }
}
