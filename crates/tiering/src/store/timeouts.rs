//! How long each kind of request may go without advancing.

use std::time::Duration;

use tokio::time::Instant;

/// It is short, so that an outage shows soon.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(8);
/// The longest timeout for a bucket, whose requests show their progress.
const BUCKET_TIMEOUT: Duration = Duration::from_secs(60);
/// It bounds a write to a folder whose server hangs.
const FOLDER_WRITE_TIMEOUT: Duration = Duration::from_secs(120);
/// The time for searching or deleting many files. A large write to a folder that responds gets it too.
const FOLDER_BULK_TIMEOUT: Duration = Duration::from_mins(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    /// A read of at most this many bytes.
    Read(u64),
    /// A write, with the bytes that it may have to carry.
    Write(u64),
    List,
    Delete,
    /// Discards the parts of an upload.
    Abort,
}

impl Operation {
    /// The verb in errors and in metrics.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Read(_) => "read",
            Self::Write(_) => "write",
            Self::List => "list",
            Self::Delete | Self::Abort => "delete",
        }
    }

    fn folder_timeout(self) -> Duration {
        match self {
            // A mounted bucket may download a whole range before it returns the first byte.
            Self::Read(bytes) => READ_TIMEOUT + Duration::from_secs(bytes >> 20),
            Self::Write(_) => FOLDER_WRITE_TIMEOUT,
            Self::List | Self::Delete => FOLDER_BULK_TIMEOUT,
            Self::Abort => READ_TIMEOUT,
        }
    }

    /// When a request to a bucket fails, unless it advances again.
    pub(super) fn bucket_deadline(self, last_advance: Instant) -> Instant {
        last_advance + self.folder_timeout().min(BUCKET_TIMEOUT)
    }

    /// The same for a folder. A sync shows no progress, so a large write counts as advancing while other operations succeed.
    pub(super) fn folder_deadline(self, last_advance: Instant, last_success: Instant) -> Instant {
        let since = match self {
            Self::Write(bytes) if bytes > super::window::SMALL_BYTES => {
                last_success.clamp(last_advance, last_advance + FOLDER_BULK_TIMEOUT)
            }
            _ => last_advance,
        };
        since + self.folder_timeout()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_write_to_a_folder_waits_longer_only_while_the_folder_responds() {
        let began = Instant::now();
        for (bytes, last_success, expected) in [
            (1 << 27, 0, 120),
            (1 << 27, 200, 320),
            (1 << 27, 9999, 1020),
            (100, 200, 120),
        ] {
            let deadline =
                Operation::Write(bytes).folder_deadline(began, began + Duration::from_secs(last_success));
            assert_eq!((deadline - began).as_secs(), expected);
        }
    }
}
