//! Imports a share group's start offsets, and cuts its windows back after a truncation.

use std::sync::Arc;

use protocol::grpc::v1::{GroupPositionScan, ImportedGroup};
use protocol::{ErrorCode, Offset, PartitionIndex, TopicPartition};

use super::{ShareGroup, StateEpochs};
use crate::group::{
    effects::GroupEventContext,
    given_up,
    import::{OUTDATED, needs_empty_group},
    positions::{ImportAction, Position, PositionReports, decide_import},
    records::{ShareGroupChange, ShareWindowRecord},
};

fn position_of(record: &ShareWindowRecord) -> Option<Position> {
    Some(Position {
        offset: Offset(record.window.as_ref()?.start_offset),
        origin: record.origin,
    })
}

impl ShareGroup {
    fn is_consuming(&self, topic: &str) -> bool {
        self.stored
            .members
            .values()
            .any(|member| member.topics.contains(topic))
    }

    pub(super) fn import(
        &mut self,
        import: &ImportedGroup,
        epochs: &mut StateEpochs,
        fx: &mut GroupEventContext<'_>,
    ) -> Result<PositionReports, ErrorCode> {
        if !self.is_empty() && needs_empty_group(import) {
            return Err(ErrorCode::NonEmptyGroup);
        }
        let view = &fx.topics.view;
        let (mut error, mut reports) = (None, PositionReports::default());
        for new in &import.offsets {
            let partition = PartitionIndex(new.partition);
            let Some(topic) = view
                .topic_by_name(&new.topic)
                .filter(|topic| topic.has(partition))
            else {
                // This broker may not have seen the new topic yet. The caller retries.
                error = Some(ErrorCode::UnknownTopicOrPartition);
                continue;
            };
            if self.is_consuming(&new.topic) && !fx.config.have_clients_moved {
                reports.in_use(new);
                continue;
            }
            let at = TopicPartition::new(topic.id, partition);
            let old = self.stored.windows.get(&at).map(Arc::as_ref);
            let position = old.and_then(position_of);
            match (decide_import(position, new, false), old) {
                (ImportAction::Outdated, _) => error = Some(OUTDATED),
                (ImportAction::Replace(origin), _) => {
                    self.reset((topic, partition), new.offset, origin, epochs, fx);
                }
                (ImportAction::Mark(origin), Some(old)) => {
                    reports.kept(position, new);
                    let marked = ShareWindowRecord {
                        origin: Some(origin),
                        sequence: *self.unrecorded_sequences.get(&at).unwrap_or(&old.sequence),
                        ..old.clone()
                    };
                    self.write(ShareGroupChange::Window(at, Some(Arc::new(marked))), fx);
                }
                (ImportAction::Mark(_) | ImportAction::Skip, _) => reports.kept(position, new),
            }
        }
        for deleted in &import.deleted_offsets {
            let Some(topic) = view.topic_by_name(&deleted.topic) else {
                continue;
            };
            let at = TopicPartition::new(topic.id, PartitionIndex(deleted.partition));
            let Some(old) = self.stored.windows.get(&at) else {
                continue;
            };
            // Consumers have fetched here if a leader has loaded the window, even if they found no record.
            if old.leader_epoch.is_some() || self.is_consuming(&deleted.topic) {
                reports.in_use(deleted);
            } else if position_of(old).is_some_and(|old| old.follows_deletion(deleted)) {
                self.write(ShareGroupChange::Window(at, None), fx);
                if self.is_empty() && self.stored.windows.is_empty() {
                    self.write(ShareGroupChange::Group(None), fx);
                }
            }
        }
        error.map_or(Ok(reports), Err)
    }

    /// Forgets all deliveries beyond the limits, and fences the leaders that hold those windows.
    pub(in super::super) fn scan(
        &mut self,
        scan: &GroupPositionScan,
        epochs: &mut StateEpochs,
        fx: &mut GroupEventContext<'_>,
    ) -> PositionReports {
        let (mut changes, mut reports) = (Vec::new(), PositionReports::default());
        for (&at, old) in &self.stored.windows {
            let limits = scan
                .topics
                .get(&*old.topic)
                .filter(|_| !fx.topics.view.restorable.contains_key(&at.topic_id));
            let (Some(limits), Some(window), Some(position)) = (limits, &old.window, position_of(old)) else {
                continue;
            };
            let reach = window
                .ranges
                .last()
                .map_or(position.offset, |last| Offset(last.last_offset + 1));
            let limit = limits.partitions.get(&at.partition.get());
            let limited = limit.and_then(|&limit| position.limited(reach, limit));
            reports.scanned(&old.topic, at.partition, limited.unwrap_or(position));
            let (Some(limit), Some(new), false) = (limit, limited, scan.validate_only) else {
                continue;
            };
            let mut window = window.clone();
            window.start_offset = new.offset.get();
            window
                .ranges
                .retain(|range| range.first_offset < limit.end_offset);
            given_up::retain(&mut window.given_up, 0..limit.end_offset);
            if let Some(last) = window.ranges.last_mut() {
                last.last_offset = last.last_offset.min(limit.end_offset - 1);
            }
            let record = ShareWindowRecord {
                topic: Arc::clone(&old.topic),
                initial_partitions: old.initial_partitions,
                state_epoch: epochs.issue(),
                leader_epoch: None,
                sequence: 0,
                window: Some(window),
                origin: new.origin,
            };
            changes.push(ShareGroupChange::Window(at, Some(Arc::new(record))));
        }
        for change in changes {
            self.write(change, fx);
        }
        reports
    }
}
