//! Brings offline replicas back online, without a restart, once their logs are usable again.

use protocol::TopicPartition;

use super::super::{HostedReplica, ReplicaManager};

impl ReplicaManager {
    /// Brings the offline replicas among `recovered` back online, because their logs are usable again. Watchers of
    /// [`ReplicaManager::failures`] are notified, because the controller may have no other replica to elect.
    pub async fn replicas_recovered(&self, recovered: impl IntoIterator<Item = TopicPartition> + Send) {
        let applied = self.applying.lock().await;
        // The assignment is unknown before the first image, and applying that image checks every log.
        let (Some(my_epoch), Some(lease), false) = (applied.epoch, applied.lease, self.stop.is_cancelled())
        else {
            return;
        };
        let offline: Vec<TopicPartition> = {
            let hosted = self.partitions.read();
            let is_offline = |tp: &TopicPartition| matches!(hosted.get(tp), Some(HostedReplica::Offline));
            recovered.into_iter().filter(is_offline).collect()
        };
        let image = self.shared.image.load_full();
        self.reconcile_replicas(&offline, &image, my_epoch, lease).await;
        let back = {
            let hosted = self.partitions.read();
            let is_back = |tp: &&TopicPartition| matches!(hosted.get(tp), Some(HostedReplica::Online(_)));
            offline.iter().filter(is_back).count()
        };
        if back > 0 {
            tracing::info!(replicas = back, "offline replicas are back online");
            self.shared.failures.send_modify(|changes| *changes += 1);
        }
    }
}
