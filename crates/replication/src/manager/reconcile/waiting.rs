//! Rebuilds a replica that waits for an unreadable journal, once the leader has shown that its own log is open.
//!
//! After a power loss, the controller can elect a broker whose log waits too, or that is down. Only a log that stays in
//! place gets its journal's records later, so the metadata alone must not replace it with an empty one.

use std::sync::{Arc, Weak};
use std::time::Duration;

use metadata::PartitionRegistration;
use protocol::{Offset, TopicPartition};
use storage::StrayReason;

use super::super::ReplicaManager;

const RETRY_DELAY: Duration = Duration::from_secs(1);

impl ReplicaManager {
    /// Call it for an expendable replica that has failed to open. The attempt ends when `record` is replaced, because the
    /// replica is then reconciled again.
    pub(super) fn rebuild_once_leader_has_log(&self, tp: TopicPartition, record: Arc<PartitionRegistration>) {
        let (manager, stop) = (self.me.clone(), self.stop.clone());
        supervision::spawn_essential_on(&self.shared.runtime, "rebuild of a waiting replica", async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = rebuild(manager, tp, &record) => {}
            }
        });
    }

    /// Returns `false` if the attempt has to be repeated.
    async fn try_rebuild(&self, tp: TopicPartition, record: &PartitionRegistration) -> bool {
        let is_current = || {
            self.shared
                .image
                .load()
                .partition(tp)
                .is_some_and(|now| **now == *record)
        };
        let logs = Arc::clone(&self.shared.logs);
        let waits = self
            .shared
            .run_for_metadata(move || logs.awaits_journal(tp))
            .await;
        let Some(leader) = record
            .leader
            .filter(|_| is_current() && !matches!(waits, Ok(false)))
        else {
            return true;
        };
        let Ok(peers) = self.shared.repair.peers() else {
            return false;
        };
        // Only an open log can verify a range, even an empty one.
        let image = self.shared.image.load_full();
        let reply = peers
            .scrub(&image, leader, tp, Offset::ZERO, Some(Offset::ZERO))
            .await;
        if reply.is_err() {
            return false;
        }
        let applying = self.applying.lock().await;
        if !is_current() {
            return true;
        }
        let logs = Arc::clone(&self.shared.logs);
        let set_aside = move || {
            // Another attempt may have rebuilt it meanwhile.
            !logs.awaits_journal(tp) || logs.mark_stray(tp, StrayReason::Damaged).is_ok()
        };
        if !matches!(self.shared.run_for_metadata(set_aside).await, Ok(true)) {
            return false;
        }
        drop(applying);
        self.replicas_recovered([tp]).await;
        true
    }
}

async fn rebuild(manager: Weak<ReplicaManager>, tp: TopicPartition, record: &PartitionRegistration) {
    loop {
        let Some(manager) = manager.upgrade() else { return };
        if manager.try_rebuild(tp, record).await {
            return;
        }
        drop(manager);
        tokio::time::sleep(RETRY_DELAY).await;
    }
}
