//! Records the reboots of all brokers, after which the objects that were in use are kept for a clone's stopped original.
//!
//! The first rebooted broker records what is in use, before it serves clients. The next renewal shows whether another broker
//! has kept running, and then removes the record, because a rolling reboot cannot be a clone.

use std::time::Duration;

use metadata::ClusterImage;
use metadata::configs::BrokerTierSettings;
use protocol::PartitionIndex;
use protocol::features::SAFE_DEFAULTS;
use protocol::grpc::v1::tier_state_change::Kind;
use protocol::grpc::v1::{ReleasedObject, TierBrokerDisk, TierRebootRecord};

use super::continuity::{Continuity, compare, continuity};
use crate::context::{CommitError, TierContext};
use crate::format::ObjectName;

/// How long before the record of a reboot an upload may already have released objects.
const REPORT_MARGIN: Duration = Duration::from_secs(60);

/// Tells the controller about this broker's disk. If that differs from the last renewal's, it first records a reboot.
pub(crate) async fn report_disk(
    tier: &TierContext,
    image: &ClusterImage,
    disk: TierBrokerDisk,
) -> Result<(), CommitError> {
    if let Some(owner) = &image.tiering.state.owner
        && image.metadata_version() >= SAFE_DEFAULTS
        && !image.tiering.reboots.contains_key(&owner.generation)
        && let Some(before) = owner.disks.iter().find(|known| known.broker_id == disk.broker_id)
        && compare(*before, disk) != Continuity::Same
    {
        let reboot = image.reboot_at(owner.generation, tier.clock.cluster_ms());
        tier.alter_state(Kind::Reboot(reboot)).await?;
    }
    tier.alter_state(Kind::Disk(disk)).await
}

/// Before the renewal that follows `generation`, removes the reboots that have expired or concern only some brokers.
pub(super) async fn review_reboots(
    tier: &TierContext,
    image: &ClusterImage,
    generation: u64,
) -> Result<(), CommitError> {
    let delay = tier.settings(image).reboot_delete_delay;
    let mut ended = image.tiering.expired_reboots(delay, tier.clock.cluster_ms());
    if image.tiering.reboots.contains_key(&generation) {
        if continuity(image) == Continuity::Same {
            ended.push(generation);
        } else {
            tracing::info!(
                ?delay,
                "all brokers were rebooted or moved at once, so the objects that were in use are not deleted for a while; if \
                 this cluster is no clone, `ottla tier claim` ends that"
            );
        }
    }
    remove_reboots(tier, ended).await
}

pub(super) async fn remove_reboots(tier: &TierContext, generations: Vec<u64>) -> Result<(), CommitError> {
    for generation in generations {
        let removal = TierRebootRecord {
            generation,
            ..TierRebootRecord::default()
        };
        tier.alter_state(Kind::Reboot(removal)).await?;
    }
    Ok(())
}

/// Whether a partition's released object was written before a recent reboot, and released after it.
pub(crate) fn was_in_use_at_reboot(
    image: &ClusterImage,
    partition: PartitionIndex,
    released: &ReleasedObject,
    (settings, now_ms): (BrokerTierSettings, i64),
) -> bool {
    // A key is `DIRECTORY/PARTITION/NAME`.
    let directory = released.key.rsplitn(3, '/').nth(2).unwrap_or_default();
    // A page can list segments that are older than itself.
    let name = ObjectName::parse(&released.key).filter(|_| !released.with_segments);
    // A manifest's release is dated back by up to the delete delay.
    let margin_ms = (settings.delete_delay + REPORT_MARGIN).as_millis() as i64;
    let mut uses = image
        .tiering
        .uses_at_reboots(directory, settings.reboot_delete_delay, now_ms);
    uses.any(|(time_ms, used)| {
        let last = used.sequences.get(partition.get() as usize).copied();
        let was_written = used.sequences.is_empty()
            || last.is_some_and(|last| name.as_ref().is_none_or(|name| name.sequence <= last));
        was_written && released.released_ms >= time_ms.saturating_sub(margin_ms)
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use metadata::configs::NodeDefaults;
    use protocol::LeaderEpoch;
    use protocol::grpc::v1::TierDirectoryInUse;

    use super::*;
    use crate::format::ObjectKind;

    #[test]
    fn only_objects_in_use_at_the_reboot_wait_and_only_for_a_week() {
        const DAY_MS: i64 = 86_400_000;
        let mut image = ClusterImage::default();
        let reboot = TierRebootRecord {
            generation: 1,
            time_ms: 10 * DAY_MS,
            directories: vec![TierDirectoryInUse {
                directory: "cluster/topic.1".to_owned(),
                sequences: vec![5],
                ..TierDirectoryInUse::default()
            }],
        };
        image.tiering.reboots.insert(1, Arc::new(reboot));
        let settings = BrokerTierSettings::resolve(&image, &NodeDefaults::default());
        let waits = |topic: &str, sequence, released_day: i64, day: i64| {
            let name = ObjectName::new(ObjectKind::Segment, sequence, LeaderEpoch(0));
            let released = ReleasedObject {
                key: format!("cluster/{topic}/0/{name}"),
                released_ms: released_day * DAY_MS,
                with_segments: false,
            };
            was_in_use_at_reboot(&image, PartitionIndex(0), &released, (settings, day * DAY_MS))
        };
        assert!(waits("topic.1", 5, 11, 16));
        assert!(!waits("topic.1", 5, 11, 17), "the week is over");
        assert!(!waits("topic.1", 6, 11, 12), "it was written after the reboot");
        assert!(!waits("topic.1", 5, 9, 12), "it was released before the reboot");
        assert!(!waits("other.2", 5, 11, 12), "its topic is newer than the reboot");
    }
}
