//! Log recovery: decides which batches survive a crash and which bytes are truncated.
//!
//! Recovery keeps every batch that passes a [verified scan](crate::verify), and builds state from no other. Everything
//! below the recovery point was synced, so damage there becomes a damaged range. Above
//! it, a torn tail is truncated. So is everything after a gap, because a power loss may lose the end of one segment and
//! keep the next. Damage whose extent is unknown, because no batch follows it, is truncated and reported as a loss.
//! Bytes that the disk cannot read are never truncated: they become a damaged range, or the log does not open.
//!
//! The scan begins at the active segment's [`checkpoint`], if it has one that can be verified.
//!
//! Readable bytes may not be on disk. After a failed fsync, Linux still serves them from the page cache, and the next
//! process's fsync has nothing to write. So everything above the recovery point is rewritten before it counts as
//! durable.
//!
//! [`survey`] reads facts, [`plan`] decides from them without I/O, and [`apply`] and [`scan`] change the files. The segments do not
//! fit in memory, so the three steps run once for the directory, and again for each damage that the scan meets. Every change
//! can be repeated after a crash.

mod apply;
mod checkpoint;
mod plan;
mod scan;
mod survey;

pub(crate) use apply::recover;

/// The result of a log's recovery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// The number of bytes that were truncated from the end of the log.
    pub bytes_cut: u64,
    /// The number of bytes that were scanned and verified.
    pub scanned_bytes: u64,
    /// The bytes that recovery wrote again and synced, because they might have been only in the page cache.
    pub rewritten_bytes: u64,
    /// Whether durable data may have been lost. The replica then leaves the ISR if another member is alive.
    pub lost: bool,
}
