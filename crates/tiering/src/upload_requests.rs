//! An operator's requests to write to the store before the usual intervals have passed. They are kept only in memory.

use protocol::{Offset, TopicPartition};

use crate::TieredStorage;
use crate::backup::{RestoreError, back_up_metadata};

/// The numbers of the last requests for a backup of the group offsets.
#[derive(Debug, Default)]
pub(crate) struct GroupBackupRequests {
    made: u64,
    served: u64,
}

impl TieredStorage {
    /// Uploads a partition's records below `end` as soon as they are stable, if this broker leads it. An election drops the
    /// request, so the caller repeats it until the metadata shows the upload.
    pub fn request_upload(&self, tp: TopicPartition, end: Offset) {
        if let Some(tracked) = self.partitions.lock().get_mut(&tp) {
            tracked.requested_end = tracked.requested_end.max(end);
        }
    }

    /// Writes the topics, ACLs, quotas and settings, if they have changed.
    pub async fn back_up_metadata_now(&self) -> Result<(), RestoreError> {
        Ok(back_up_metadata(&self.context).await?)
    }

    /// Waits for a backup of this broker's group offsets that begins after this call.
    pub async fn back_up_groups_now(&self) {
        let mut number = 0;
        self.group_backups.send_modify(|requests| {
            requests.made += 1;
            number = requests.made;
        });
        // The channel stays open, because `self` has its sender.
        let _ = self
            .group_backups
            .subscribe()
            .wait_for(|requests| requests.served >= number)
            .await;
    }

    /// The number of the last request of [`Self::back_up_groups_now`], unless it has been served.
    pub fn requested_group_backup(&self) -> Option<u64> {
        let requests = self.group_backups.borrow();
        (requests.made > requests.served).then_some(requests.made)
    }

    /// Completes the requests up to a result of [`Self::requested_group_backup`].
    pub fn finish_group_backup(&self, request: Option<u64>) {
        if let Some(number) = request {
            self.group_backups
                .send_modify(|requests| requests.served = number);
        }
    }
}
