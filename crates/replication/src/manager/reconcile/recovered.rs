//! Replicas whose logs did not open, and can be used now: they get their places back without a restart.

use protocol::TopicPartition;

use super::super::{Hosted, ReplicaManager};

impl ReplicaManager {
    /// Brings those of the replicas in line with the metadata that are offline here although their logs can be used
    /// again. Whoever watches [`ReplicaManager::failures`] hears of it: the controller may have nobody else who could
    /// lead them.
    pub async fn replicas_recovered(&self, recovered: impl IntoIterator<Item = TopicPartition> + Send) {
        let applied = self.applying.lock().await;
        // Before the first image nobody knows what is wanted here; with it, every log is looked at.
        let (Some(my_epoch), Some(lease), false) = (applied.epoch, applied.lease, self.stop.is_cancelled())
        else {
            return;
        };
        let offline: Vec<TopicPartition> = {
            let hosted = self.partitions.read();
            let is_offline = |tp: &TopicPartition| matches!(hosted.get(tp), Some(Hosted::Offline));
            recovered.into_iter().filter(is_offline).collect()
        };
        let image = self.shared.image.load_full();
        self.bring_all_in_line(&offline, &image, my_epoch, lease).await;
        let back = {
            let hosted = self.partitions.read();
            let is_back = |tp: &&TopicPartition| matches!(hosted.get(tp), Some(Hosted::Online(_)));
            offline.iter().filter(is_back).count()
        };
        if back > 0 {
            tracing::info!(replicas = back, "replicas that had been offline are back");
            self.shared.failures.send_modify(|changes| *changes += 1);
        }
    }
}
