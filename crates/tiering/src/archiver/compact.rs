//! Runs the steps of a partition's compaction between its uploads, and publishes their results.

use metadata::configs::{CleanerSettings, TopicTierSettings};

use super::verify::Depth;
use super::{PartitionArchiver, StepContext};
use crate::compaction::{CompactionInputs, CompactionStep, RemoteCompactor};
use crate::context::TaskError;
use crate::format::ObjectKind;
use crate::leader_log::{LeaderLog, LeaderPosition};

impl PartitionArchiver {
    /// Takes one step if the topic is compacted, and returns whether more are due.
    pub(super) async fn compact(
        &mut self,
        step: &StepContext<'_>,
        log: &impl LeaderLog,
        (position, topic): (LeaderPosition, TopicTierSettings),
    ) -> Result<bool, TaskError> {
        let (Some(policy), Some(summary), Some(now_ms), true) = (
            topic.compaction,
            &step.pointer.manifest,
            step.tier.clock.now_ms(),
            step.pointer.has_remote_records(),
        ) else {
            self.compactor = RemoteCompactor::default();
            return Ok(false);
        };
        let cleaner = CleanerSettings::resolve(&step.image, &step.tier.node);
        if !cleaner.enabled {
            self.compactor = RemoteCompactor::default();
            return Ok(false);
        }
        let inputs = CompactionInputs {
            store: step.tier.verified_store(&step.image)?,
            sizes: step.tier.sizes,
            image: &step.image,
            tp: step.tp,
            broker: step.settings,
            summary,
            local_start: position.start,
            topic,
            policy,
            cleaner,
            now_ms,
            cluster_ms: step.tier.clock.cluster_ms(),
            key: step.new_key(ObjectKind::Segment, step.pointer.sequence() + 1),
        };
        match self.compactor.step(&inputs).await? {
            CompactionStep::Idle => return Ok(false),
            CompactionStep::Unreadable => self.request_audit(Depth::Records),
            CompactionStep::Advanced => {}
            CompactionStep::Evict(offset) => {
                let has_advanced = self.evict(step, log, position, offset).await?;
                let failure = self.eviction_failure.as_ref();
                if failure.is_some_and(|failure| failure.since.elapsed() > step.settings.task_interval) {
                    self.compactor.pause(now_ms, step.settings);
                }
                return Ok(has_advanced);
            }
            CompactionStep::Publish(change) => {
                let commit = self.publish_compaction(step, &change).await?;
                self.commit(step.tier, commit).await?;
                self.compactor.committed(*change);
            }
        }
        Ok(true)
    }
}
