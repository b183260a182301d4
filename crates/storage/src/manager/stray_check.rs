//! Finds out what a stray replica would contain if it were restored.

use std::collections::BTreeMap;

use protocol::{LeaderEpoch, Offset, PartitionIndex, ProducerId, TopicId};

use super::create::options;
use super::directory::PartitionOffsets;
use super::strays::store_reason;
use super::{LogManager, StrayLog, StrayReason};
use crate::error::StorageError;
use crate::log::Log;

/// The state of a stray replica's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckedStray {
    /// The leader epoch of the last record.
    pub last_epoch: Option<LeaderEpoch>,
    /// The log end offset.
    pub log_end: Offset,
    /// Whether the log has all offsets that it had when it became stray.
    pub is_intact: bool,
    /// The producers with an open transaction.
    pub open_producers: Vec<ProducerId>,
}

impl LogManager {
    /// For each partition of a topic, the latest stray that was this broker's replica. Not blocking.
    pub fn restorable_strays(&self, topic: TopicId) -> BTreeMap<PartitionIndex, StrayLog> {
        let oldest_first = self.strays_where(|log| log.belongs_to(topic) && log.was_the_replica());
        oldest_first
            .into_iter()
            .filter_map(|log| Some((log.partition?, log)))
            .collect()
    }

    /// Opens a stray as [`LogManager::create`] would, and closes it again. Returns `None` if it is gone. Blocking.
    pub fn check_stray(&self, stray: &StrayLog) -> Result<Option<CheckedStray>, StorageError> {
        let Some(name) = stray.topic.clone().zip(stray.partition) else {
            return Ok(None);
        };
        let _held = self.names.lock(&name);
        self.reject_when_closed()?;
        if !stray.path.is_dir() {
            return Ok(None);
        }
        let options = options(stray.offsets.recovery_point, stray.offsets.log_start);
        let (log, report) = Log::open(&stray.path, self.config.default_log.clone(), options)?;
        let log_end = log.log_end_offset();
        let checked = CheckedStray {
            last_epoch: log.last_epoch(),
            log_end,
            is_intact: !report.lost
                && stray.log_end.is_some_and(|end| log_end >= end)
                && log.log_start_offset() <= stray.offsets.log_start.unwrap_or_default(),
            open_producers: log
                .open_transactions()
                .iter()
                .map(|open| open.producer_id)
                .collect(),
        };
        if report.lost {
            // The expected log end now stands for the loss. The log can then be restored as it is, and counts as intact
            // again if its files are put back. A loss from before it became stray has no known end.
            let expected_end = stray
                .log_end
                .filter(|&end| end > log_end && stray.reason == StrayReason::TopicDeleted);
            let offsets = PartitionOffsets {
                recovery_point: Some(log.flush()?),
                ..stray.offsets
            };
            store_reason(
                &stray.path,
                &name,
                stray.reason,
                offsets,
                expected_end,
                stray.expires_ms,
            )?;
            let mut aside = self.aside.lock();
            if let Some(mut listed) = aside.remove(stray) {
                (listed.offsets, listed.log_end) = (offsets, expected_end);
                aside.push(listed);
            }
            drop(aside);
            log.forget_loss()?;
        }
        log.close(false)?;
        Ok(Some(checked))
    }
}
