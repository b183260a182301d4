//! Decides whether a listener with lenient issuers still lets a pinned certificate issue others.
//!
//! A pinned certificate cannot be told from an unmarked CA, on which a cluster of an earlier release may depend. So the
//! leniency ends when the upgrade is finalized. A process belongs to one cluster, so all its listeners share the level.

use std::sync::atomic::{AtomicI16, Ordering};

use crate::validation::ServerOrClientUsage;

/// The `metadata.version` from which a pinned certificate issues nothing.
const STRICT_ISSUERS: i16 = 10;
const UNKNOWN: i16 = 0;

static METADATA_VERSION: AtomicI16 = AtomicI16::new(UNKNOWN);

/// Tells this process's listeners the cluster's finalized `metadata.version`. The highest level counts.
pub fn observe_metadata_version(level: i16) {
    METADATA_VERSION.fetch_max(level, Ordering::Relaxed);
}

pub(super) fn applies(usage: ServerOrClientUsage) -> bool {
    match METADATA_VERSION.load(Ordering::Relaxed) {
        // A node must connect to learn the level. A client that it admitted now would stay connected afterwards.
        UNKNOWN => matches!(usage, ServerOrClientUsage::Server),
        level => level < STRICT_ISSUERS,
    }
}
