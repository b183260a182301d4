//! Tracks the processes that may have registered the broker but died before storing their broker epoch.
//!
//! A log directory stores the broker epoch under which it was last used. If that is older than the registration's
//! epoch, the controller treats the directory as a stale copy. A process that dies between registering and storing its
//! epoch would look the same. Each process therefore first adds its incarnation id to the file `registering` in every
//! directory, one id per line. The ids are removed once the epoch is stored.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use protocol::grpc::v1::DirectoryRuns;
use protocol::{BrokerEpoch, IncarnationId};
use storage::format::clean_shutdown::read_last_epoch;
use tracing::warn;

const FILE: &str = "registering";
/// The maximum number of incarnation ids that a log directory keeps for broker processes that died before storing their
/// broker epoch. The last one that registered is lost only if this many later processes started without reaching a
/// controller.
const LIMIT: usize = 100;

/// Durably adds this process's incarnation id to a log directory. Returns the ids that were already stored there, and
/// whether this one was added. Blocking.
pub(super) fn leave(directory: &Path, incarnation: IncarnationId) -> (DirectoryRuns, bool) {
    let mut earlier = DirectoryRuns::default();
    let added = read(directory).and_then(|mut runs| {
        earlier.incarnations = runs.iter().map(|id| id.to_vec().into()).collect();
        runs.push(incarnation);
        let mut lines = Vec::new();
        for id in &runs[runs.len().saturating_sub(LIMIT)..] {
            writeln!(lines, "{id}")?;
        }
        storage::write_atomically(&directory.join(FILE), &lines)
    });
    if let Err(error) = &added {
        warn!(dir = %directory.display(), %error, "cannot record this broker process's incarnation id in a log \
            directory; the next start cannot detect a restored backup by its broker epoch");
    }
    (earlier, added.is_ok())
}

/// Removes the incarnation ids that were stored in the log directories during registration, once the broker epoch is
/// stored there. A log directory that had no space for the epoch keeps them. Blocking.
pub(super) fn settle(directories: &[PathBuf], epoch: BrokerEpoch) {
    for directory in directories {
        let settled = match read_last_epoch(directory) {
            Ok(stored) if stored == Some(epoch) => storage::remove_durably(&directory.join(FILE)),
            Ok(_) => Ok(()),
            Err(error) => Err(error),
        };
        if let Err(error) = settled {
            warn!(dir = %directory.display(), %error, "failed to remove the file `{FILE}`, which lists earlier \
                broker incarnation ids, from a log directory; retrying at the next start");
        }
    }
}

/// Reads the incarnation ids stored in a log directory. Torn lines are skipped, because their process never registered.
fn read(directory: &Path) -> io::Result<Vec<IncarnationId>> {
    let bytes = storage::read_verifiable(&directory.join(FILE))?.unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    Ok(text.lines().filter_map(|line| line.parse().ok()).collect())
}

#[cfg(test)]
mod tests {
    use storage::format::clean_shutdown::write_last_epoch;

    use super::*;

    #[test]
    fn an_incarnation_id_is_kept_until_its_broker_epoch_is_stored() {
        let dir = tempfile::tempdir().unwrap();
        let dirs = [dir.path().to_owned()];
        let runs: Vec<_> = (0..3).map(|_| IncarnationId::random()).collect();
        for (earlier, &run) in runs.iter().enumerate() {
            let (told, _) = leave(dir.path(), run);
            let expected: Vec<_> = runs[..earlier].iter().map(|id| id.to_vec()).collect();
            assert_eq!(told.incarnations, expected);
        }
        settle(&dirs, BrokerEpoch(7));
        assert_eq!(read(dir.path()).unwrap(), runs, "the epoch is not noted");
        write_last_epoch(dir.path(), BrokerEpoch(7)).unwrap();
        settle(&dirs, BrokerEpoch(7));
        assert_eq!(read(dir.path()).unwrap(), []);

        for _ in 0..LIMIT + 5 {
            assert!(leave(dir.path(), IncarnationId::random()).1);
        }
        assert_eq!(read(dir.path()).unwrap().len(), LIMIT);
    }
}
