//! Syncs the largest logs of a group commit in their own segments, while the journal takes the others.

use std::cmp::Reverse;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use protocol::Offset;

use super::{FlushFailed, FlushListener, FlushRequest, FlusherInner};
use crate::journal::{PerLog, format::BLOCK};

/// A direct sync also writes the segment's last block again, and the file's metadata. Below this size it saves too little.
const MIN_BYTES: u64 = 20 << 10;
/// How long the next group waits for the direct syncs of the last one.
const TIMEOUT: Duration = Duration::from_millis(100);

/// The direct syncs of one group.
pub(super) struct DirectSyncs(mpsc::Receiver<()>);

/// Passes on the result of a direct sync, and keeps the group's channel open until then.
struct Listener {
    inner: Arc<dyn FlushListener>,
    _running: mpsc::Sender<()>,
}

impl FlushListener for Listener {
    fn flushed(&self, result: Result<Offset, FlushFailed>) {
        self.inner.flushed(result);
    }
}

impl DirectSyncs {
    /// Moves the requests of the logs with the most bytes to the flush threads: `per_mib` logs for each MiB of the group.
    /// `requests` is sorted by log.
    pub(super) fn start(
        requests: &mut PerLog<FlushRequest>,
        per_mib: u64,
        flusher: &FlusherInner,
    ) -> Option<Self> {
        if per_mib == 0 {
            return None;
        }
        let mut logs: PerLog<_> = requests
            .iter()
            .map(|request| (request.log.unflushed_bytes(), &request.log))
            .collect();
        logs.dedup_by_key(|(_, log)| log.serial);
        let total: u64 = logs.iter().map(|(bytes, _)| bytes).sum();
        logs.retain(|(bytes, _)| *bytes >= MIN_BYTES);
        // Among logs of a similar size, the one with the most journaled bytes saves a checkpoint the most work.
        logs.sort_by_cached_key(|(bytes, log)| Reverse((bytes / BLOCK as u64, log.journaled_bytes())));
        logs.truncate(((total * per_mib) >> 20) as usize);
        if logs.is_empty() {
            return None;
        }
        let mut chosen = PerLog::new();
        for (_, log) in logs {
            log.start_writeback();
            chosen.push(log.serial);
        }
        chosen.sort_unstable();
        let (running, ended) = mpsc::channel();
        let mut direct = PerLog::new();
        for mut request in std::mem::take(requests) {
            if chosen.binary_search(&request.log.serial).is_ok() {
                request.listener = Arc::new(Listener {
                    inner: request.listener,
                    _running: running.clone(),
                });
                direct.push(request);
            } else {
                requests.push(request);
            }
        }
        flusher.enqueue(direct);
        Some(Self(ended))
    }

    /// Waits for the syncs, because an entry for a log that is being synced would repeat the bytes of that sync. The wait
    /// is limited, so that a busy log does not stop the journal.
    pub(super) fn wait(&self) {
        let _ = self.0.recv_timeout(TIMEOUT);
    }

    pub(super) fn have_ended(&self) -> bool {
        self.0.try_recv() == Err(mpsc::TryRecvError::Disconnected)
    }
}
