//! Distinguishes temporary resource exhaustion (file descriptors, disk space) from a disk failure.

use std::error::Error;
use std::io;

use rustix::io::Errno;
use storage::{AppendError, StorageError};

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
}
