//! Divides a node's memory limit between its caches, buffers and workers.
//!
//! **Owns** the limit, and the one table of [shares](Share). Together they take at most three quarters of the limit. The
//! rest is for connections, and for state that cannot be dropped, such as metadata, groups and producers.
//!
//! **Never** counts allocations. Each component keeps within its share by waiting, evicting or taking smaller steps.

mod available;

use std::sync::atomic::{AtomicU64, Ordering};

/// The limits for which [`Share::row`] has a column, in MiB.
const COLUMNS: [u64; 5] = [512, 1024, 2048, 5120, 16_384];
/// The limit that the shares assume if none was detected.
const ASSUMED_LIMIT: u64 = 5120 << 20;
/// The limit of a node whose system does not tell its memory.
const UNKNOWN_LIMIT: u64 = 2 << 30;

static LIMIT: AtomicU64 = AtomicU64::new(u64::MAX);

/// Sets the limit from the system and from `stated`, which is `ottla.memory.limit.bytes`. A node calls it before it interprets the
/// rest of its configuration, because some defaults follow the limit.
pub fn detect_limit(stated: Option<u64>) {
    LIMIT.store(choose_limit(available::usable(), stated), Ordering::Relaxed);
}

/// A stated limit cannot raise one that the kernel enforces. It may be a pod's small request, so it counts as at least the
/// smallest size that a node is made for.
fn choose_limit(detected: Option<u64>, stated: Option<u64>) -> u64 {
    let stated = stated.map(|bytes| bytes.max(COLUMNS[0] << 20));
    detected.into_iter().chain(stated).min().unwrap_or(UNKNOWN_LIMIT)
}

/// The least of the machine's memory, the cgroups' limits and the stated limit, in bytes. Without [`detect_limit`] it is
/// `u64::MAX`, so that tests and simulations do not depend on their machine.
pub fn limit() -> u64 {
    LIMIT.load(Ordering::Relaxed)
}

/// A use of memory whose size follows the limit.
#[derive(Clone, Copy, Debug)]
pub enum Share {
    /// Large requests and responses on a broker with an object store. See [`client_bytes`].
    Clients,
    /// The batches that gRPC fetch streams are reading or have not sent yet.
    GrpcFetches,
    /// The records that gRPC clients have produced and the leaders have not acknowledged yet.
    GrpcProduces,
    /// The offset maps of the local cleaner, unless `log.cleaner.dedupe.buffer.size` is set. The compaction of tiered
    /// partitions has as much again.
    Cleaner,
    /// Downloads from the object store, unless `ottla.tier.cache.bytes` is set.
    TierCache,
    /// The buffers of all uploads.
    TierUploads,
    /// The writers of Iceberg tables.
    Tables,
    /// The heaps of all schema workers.
    SchemaWorkers,
    /// The newest batches of all led partitions.
    ReplicationTails,
    /// The batches that a follower has received from all of its leaders and not appended yet.
    ReplicaFetchers,
    /// The write buffers of all log directories.
    WriteBuffers,
    /// The bytes that all fetchers of one mirror link request together.
    MirrorLink,
}

impl Share {
    /// The share in MiB at each of [`COLUMNS`].
    const fn row(self) -> [u64; COLUMNS.len()] {
        match self {
            Self::Clients => [40, 144, 384, 512, 512],
            Self::GrpcFetches => [8, 32, 64, 256, 256],
            Self::GrpcProduces => [8, 16, 32, 128, 128],
            Self::Cleaner => [8, 32, 64, 128, 128],
            Self::TierCache => [24, 60, 192, 256, 256],
            Self::TierUploads => [32, 50, 96, 96, 384],
            Self::Tables => [60, 100, 200, 400, 400],
            Self::SchemaWorkers => [164, 177, 216, 1456, 1456],
            Self::ReplicationTails => [4, 16, 32, 32, 512],
            Self::ReplicaFetchers => [6, 24, 32, 192, 192],
            Self::WriteBuffers => [8, 32, 32, 32, 512],
            Self::MirrorLink => [4, 16, 32, 64, 64],
        }
    }

    /// The share of this process's [`limit`].
    #[inline]
    pub fn bytes(self) -> usize {
        match limit() {
            u64::MAX => self.bytes_of(ASSUMED_LIMIT),
            limit => self.bytes_of(limit),
        }
    }

    /// The share of `limit`. It grows evenly between two columns, and is constant outside of them.
    #[inline]
    pub fn bytes_of(self, limit: u64) -> usize {
        let (row, limit) = (self.row(), limit >> 20);
        let mib = match COLUMNS.iter().position(|&column| limit < column) {
            None => row[COLUMNS.len() - 1],
            Some(0) => row[0],
            Some(next) => {
                let (from, until) = (COLUMNS[next - 1], COLUMNS[next]);
                row[next - 1] + (row[next] - row[next - 1]) * (limit - from) / (until - from)
            }
        };
        (mib << 20) as usize
    }
}

/// The default of `ottla.client.memory.bytes`. Without an object store, clients get what tiering and tables would take.
pub fn client_bytes(limit: u64, has_object_store: bool) -> usize {
    let share = Share::Clients.bytes_of(if has_object_store { limit } else { u64::MAX });
    share.min((limit / 4) as usize)
}

/// The memory for the fetch sessions of a broker whose clients have `client_bytes`.
pub fn fetch_session_bytes(client_bytes: usize) -> usize {
    client_bytes / 4
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each share, and how many times a broker has it.
    const SHARES: [(Share, usize); 12] = [
        (Share::Clients, 1),
        (Share::GrpcFetches, 1),
        (Share::GrpcProduces, 1),
        (Share::Cleaner, 2),
        (Share::TierCache, 1),
        (Share::TierUploads, 1),
        (Share::Tables, 1),
        (Share::SchemaWorkers, 1),
        (Share::ReplicationTails, 1),
        (Share::ReplicaFetchers, 1),
        (Share::WriteBuffers, 1),
        (Share::MirrorLink, 1),
    ];

    #[test]
    fn all_shares_together_leave_a_quarter_of_every_limit() {
        for limit in (COLUMNS[0]..20_000).map(|mib| mib << 20).chain([u64::MAX]) {
            let shares: usize = SHARES
                .iter()
                .map(|(share, count)| count * share.bytes_of(limit))
                .sum();
            let total = shares + fetch_session_bytes(Share::Clients.bytes_of(limit));
            assert!(total as u64 <= limit / 4 * 3, "{total} of {limit}");
            let of_store = [
                Share::Cleaner,
                Share::TierCache,
                Share::TierUploads,
                Share::Tables,
            ];
            let unused: usize = of_store.iter().map(|share| share.bytes_of(limit)).sum();
            let more = client_bytes(limit, false) - client_bytes(limit, true);
            assert!(more + fetch_session_bytes(more) <= unused, "{limit}");
            assert_eq!(client_bytes(limit, false) as u64, (limit / 4).min(512 << 20));
        }
    }

    #[test]
    fn a_stated_limit_lowers_the_detected_one_or_replaces_an_unknown_one() {
        for (detected, stated, expected) in [
            (Some(8192), None, 8192),
            (Some(8192), Some(1024), 1024),
            (Some(1024), Some(8192), 1024),
            (Some(8192), Some(128), 512),
            (Some(256), Some(128), 256),
            (None, Some(8192), 8192),
            (None, None, 2048),
        ] {
            let bytes = |mib: Option<u64>| mib.map(|mib| mib << 20);
            assert_eq!(choose_limit(bytes(detected), bytes(stated)) >> 20, expected);
        }
    }

    #[test]
    fn a_share_is_interpolated_between_the_columns() {
        let mib = [0, 512, 768, 1024, 1 << 20].map(|mib| Share::Cleaner.bytes_of(mib << 20) >> 20);
        assert_eq!(mib, [8, 8, 20, 32, 128]);
    }

    #[test]
    fn the_manual_has_the_table() {
        let manual = include_str!("../../../docs/memory.md");
        for (share, _) in SHARES {
            let cells = share.row().map(|mib| mib.to_string()).join(" | ");
            assert!(manual.contains(&format!("| {cells} |")), "{share:?}: {cells}");
        }
    }
}
