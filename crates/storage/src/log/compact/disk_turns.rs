//! Makes a compaction join its directory's queue, with what it reads from the disk and what it writes.

use crate::log::Log;
use crate::os::bytes_read_by_thread;
use crate::write_limit::{ReadTicket, ReaderKind};

/// The bytes that a compaction processes in one turn.
const TURN_BYTES: u64 = 1 << 20;

/// The work of a compaction since its last turn. It must stay on one thread.
#[derive(Debug)]
pub(super) struct DiskTurns {
    processed: u64,
    written: u64,
    read_by_thread: u64,
}

impl DiskTurns {
    pub(super) fn new() -> Self {
        Self {
            processed: 0,
            written: 0,
            read_by_thread: bytes_read_by_thread(),
        }
    }

    pub(super) fn on_written(&mut self, bytes: u64) {
        self.written += bytes;
    }

    /// Returns the ticket for which to wait, if these bytes end a turn that has used the disk.
    pub(super) fn on_processed(&mut self, log: &Log, bytes: u64) -> Option<ReadTicket> {
        self.processed += bytes;
        let limiter = log.write_limiter().filter(|_| self.processed >= TURN_BYTES)?;
        let ended = std::mem::replace(self, Self::new());
        let read = self.read_by_thread.saturating_sub(ended.read_by_thread);
        let bytes = read + ended.written;
        if bytes == 0 {
            return None;
        }
        limiter.on_paced_io(read, ended.written);
        log.queue_read(ReaderKind::Broker, bytes)
    }
}
