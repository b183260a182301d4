//! Compares a follower's last batch with the leader's after a restart, if it is uncommitted and begins a leader epoch.
//!
//! No checksum covers that epoch. If damage has raised it to the next leader's, a fetch would not diverge, and the follower
//! would keep an uncommitted batch in the place of a committed one.

use std::time::Duration;

use protocol::{BrokerId, LeaderEpoch, Offset, batch::BatchHeader};

use super::Partition;

const RETRY_DELAY: Duration = Duration::from_millis(250);

impl Partition {
    /// Starts the check if the new follower needs it. The follower fetches afterwards.
    pub(super) fn start_last_batch_check(&self) {
        let following = {
            let core = self.core.lock();
            core.state.following().filter(|_| core.is_checking_last_batch)
        };
        let Some((leader, epoch)) = following else {
            return;
        };
        let (partition, stop) = (self.this(), self.shared.repair.stop.clone());
        let check = async move {
            while partition.follower_end(epoch).is_ok()
                && partition.check_last_batch(leader, epoch).await.is_none()
            {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        };
        self.spawn_own_task(async move { stop.run_until_cancelled(check).await });
    }

    /// Truncates the last batch if the leader has another one there. Returns `None` if the check must be repeated.
    async fn check_last_batch(&self, leader: BrokerId, epoch: LeaderEpoch) -> Option<()> {
        let position = self.core.lock().position();
        let end = position.log_end;
        let last = self.read_for_repair(Offset(end.get() - 1)..end).await.ok()?;
        // An earlier batch of the same epoch confirms it. A committed batch may differ through compaction.
        let first_of_epoch = BatchHeader::parse(&last.batches)
            .ok()
            .filter(|own| self.log().epoch_start(own.leader_epoch) == Some(own.base_offset));
        if let Some(own) = first_of_epoch
            && own.next_offset().get() > last.high_watermark
            && self.has_other_batch(leader, own).await?
        {
            self.truncate_for(epoch, position, (Some(own.leader_epoch), own.base_offset))
                .await
                .ok()?;
        }
        let partition = self.this();
        // Role changes run on the serial executor too, so the fetcher gets its updates in order.
        let released = self.strand.run(move || {
            if partition.follower_end(epoch).is_ok() {
                partition.core.lock().is_checking_last_batch = false;
                partition.notify_fetcher();
            }
        });
        released.await.ok()
    }

    /// Whether `own` must give way to the leader's records at its offsets. Returns `None` without a response.
    async fn has_other_batch(&self, leader: BrokerId, own: BatchHeader) -> Option<bool> {
        let (image, peers) = (self.shared.image.load_full(), self.shared.repair.peers().ok()?);
        // The second read finds a batch that ends after `own`.
        for end in [own.next_offset(), Offset(i64::MAX)] {
            let copies = peers
                .read_range(&image, leader, self.tp, &(own.base_offset..end))
                .await
                .ok()?;
            let copy = copies.into_iter().find(|copy| !copy.is_stray)?;
            if let Ok(other) = BatchHeader::parse(&copy.batches) {
                // A leader that copied a compacted log has gaps above its own compacted offset.
                let has_gap =
                    other.base_offset > own.base_offset || other.record_count <= other.last_offset_delta;
                let is_original = !has_gap && copy.compacted_offset <= own.base_offset.get();
                // Only committed offsets are compacted. A member of the ISR or ELR has the right batch there, and any other
                // replica can fetch it again.
                let (partition, me) = (image.partition(self.tp)?, self.shared.broker);
                let is_member = partition.isr.contains(&me) || partition.elr.contains(&me);
                return Some(copy.is_intact && other.crc != own.crc && (is_original || !is_member));
            }
        }
        Some(false)
    }
}
