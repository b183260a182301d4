//! Verifies a part of one replica, for the scrubber and on demand.

use protocol::Offset;
use protocol::batch::{BatchHeader, BatchIterator};
use storage::{Log, ReadRequest, ScrubProgress, StorageError};

use crate::{Partition, PartitionReadError};

/// The size of one read for a digest.
const READ_BYTES: usize = 1 << 20;

/// The result of [`Partition::verify`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerifiedRange {
    /// The offset at which to continue, or `None` if the whole range is verified.
    pub next: Option<Offset>,
    /// The number of bytes that were verified.
    pub bytes: u64,
    /// A digest of the readable batches. The wrapping sum over a range does not depend on how it was split into calls.
    pub digest: u64,
}

impl Partition {
    /// Verifies about `max_bytes` on the disk, from `from` towards `until`, and starts the repair of any damage.
    pub async fn verify(
        &self,
        from: Offset,
        until: Offset,
        max_bytes: u64,
    ) -> Result<VerifiedRange, PartitionReadError> {
        let ScrubProgress { next, bytes } = self.scrub(from, until, max_bytes).await?;
        // A repair that ended later would leave a digest with a gap, and no damaged range to explain it.
        let end = next.unwrap_or(until);
        if self
            .next_damaged_range(from)
            .is_some_and(|range| range.start < end)
            || !self.log().unexplained_gaps().is_empty()
        {
            self.repair_now().await;
        }
        let log = self.log();
        let read = self.shared().reads.run(move || digest(&log, from, end)).await;
        let digest = read
            .map_err(|_busy| PartitionReadError::Busy)?
            .map_err(|error| self.map_read_error(from, &error))?;
        Ok(VerifiedRange { next, bytes, digest })
    }

    /// Returns the offset from which neither retention nor this replica's cleaner has removed records.
    pub fn comparable_from(&self) -> Offset {
        let log = self.log();
        log.log_start_offset().max(log.possibly_compacted_below())
    }

    /// Like [`Partition::verify`] without a digest, which leaves the page cache alone.
    pub(crate) async fn scrub(
        &self,
        from: Offset,
        until: Offset,
        max_bytes: u64,
    ) -> Result<ScrubProgress, PartitionReadError> {
        let _turn = crate::read_turn(self.log().queue_read(storage::ReaderKind::Broker, max_bytes)).await;
        let partition = self.this();
        let scrubbed = self
            .shared()
            .reads
            .run(move || partition.scrub_blocking(from, until, max_bytes));
        scrubbed.await.map_err(|_busy| PartitionReadError::Busy)?
    }

    pub(super) fn scrub_blocking(
        &self,
        from: Offset,
        until: Offset,
        max_bytes: u64,
    ) -> Result<ScrubProgress, PartitionReadError> {
        if self.is_failed() {
            return Err(crate::RoleError::Failed.into());
        }
        if from >= until {
            return Ok(ScrubProgress { next: None, bytes: 0 });
        }
        let log = self.log();
        let scrub = |from| {
            log.scrub(from, max_bytes)
                .map_err(|error| self.map_read_error(from, &error))
        };
        let mut progress = scrub(from)?;
        if progress.next.take_if(|next| *next >= until).is_some() {
            // Only a step that reaches the end of the log checks the files that belong to no segment.
            progress.bytes += scrub(log.log_end_offset())?.bytes;
        }
        self.repair_if_damaged();
        Ok(progress)
    }
}

/// Sums the hashes of the readable batches that end after `from` and at or before `upper`.
fn digest(log: &Log, mut from: Offset, upper: Offset) -> Result<u64, StorageError> {
    let mut sum = 0_u64;
    while from < upper {
        from = match log.read(ReadRequest::new(from..upper, READ_BYTES)) {
            Ok(read) if read.bytes.is_empty() => break,
            Ok(read) => {
                let batches = BatchIterator::new(read.bytes).map_while(Result::ok);
                sum = batches.fold(sum, |sum, (header, _)| sum.wrapping_add(hash(&header)));
                read.next_offset
            }
            Err(
                StorageError::Damaged { end: next, .. }
                | StorageError::OffsetOutOfRange { log_start: next, .. },
            ) if next > from => next,
            Err(error) => return Err(error),
        };
    }
    Ok(sum)
}

/// Hashes a batch's checksum and the two fields that it does not cover. Brokers of all releases must agree on it.
fn hash(header: &BatchHeader) -> u64 {
    let fields = [
        header.base_offset.get(),
        header.leader_epoch.get().into(),
        header.crc.into(),
    ];
    fields.into_iter().fold(1, |state: u64, field| {
        let mixed = state
            .wrapping_add_signed(field)
            .wrapping_mul(0x9e37_79b9_7f4a_7c15);
        mixed ^ (mixed >> 32)
    })
}
