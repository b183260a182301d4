//! Counters of what clients have produced to a replica and fetched from it since the process started.

use std::sync::atomic::{AtomicU64, Ordering};

/// The live counters of a replica's client traffic.
#[derive(Debug, Default)]
pub struct TrafficCounters {
    records_in: AtomicU64,
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
}

/// A snapshot of a replica's client traffic counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TrafficCounts {
    /// The number of produced records.
    pub records_in: u64,
    /// The size of the produced batches, as the producers sent them.
    pub bytes_in: u64,
    /// Bytes of batches sent to consumers.
    pub bytes_out: u64,
}

impl TrafficCounters {
    /// Counts a produced batch.
    pub fn took(&self, records: u64, bytes: u64) {
        self.records_in.fetch_add(records, Ordering::Relaxed);
        self.bytes_in.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Counts bytes sent to consumers.
    pub fn gave(&self, bytes: u64) {
        self.bytes_out.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Returns the totals so far.
    pub fn counts(&self) -> TrafficCounts {
        TrafficCounts {
            records_in: self.records_in.load(Ordering::Relaxed),
            bytes_in: self.bytes_in.load(Ordering::Relaxed),
            bytes_out: self.bytes_out.load(Ordering::Relaxed),
        }
    }
}

impl TrafficCounts {
    /// Returns the sum of two sets of counts.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self {
            records_in: self.records_in + other.records_in,
            bytes_in: self.bytes_in + other.bytes_in,
            bytes_out: self.bytes_out + other.bytes_out,
        }
    }
}
