//! What the target's brokers do for the link: fetching, syncing and truncating.

use std::sync::Arc;

use coordinator::group::GroupRequest;
use kafka_client::{
    AclListing, ClusterMetadata, CommittedOffset, ConfigEntry, ConfigSource, GroupListing, GroupType,
    NamedPartition,
};
use metadata::mirrors::WriteAccess;
use mirror::link::LinkSelection;
use mirror::link::access::plan_acls;
use mirror::link::copy::{CopyFailure, CopyProgress};
use mirror::link::groups::{
    GroupOffsetPlanner, GroupSyncRound, UnmatchedCopies, listing_scan, truncation_scan,
};
use mirror::link::reports::LinkReports;
use mirror::link::topics::{TopicPlanner, topics_to_sync};
use protocol::grpc::v1::{
    AdvanceTruncationChange, MirrorPartitionReport, MirrorTopicState, StoreCopyStateChange,
    mirror_change::Change,
};
use protocol::{Offset, PartitionIndex};
use security::acl::{NoAclPolicy, Permission};

use crate::groups::GROUPS;
use crate::site::{LINK, TOMBSTONE_RETENTION};
use crate::world::{COMPACTED, EXCLUDED, Safeguard, TOPICS, Verdict, World};

impl World {
    pub(crate) fn is_running(&self) -> bool {
        !self.target.image.mirrors.links[LINK].paused && !self.link.is_source_lost
    }

    pub(crate) fn fetch(&mut self, topic: &'static str, max_records: usize) -> Verdict {
        if !self.is_running() || self.target.access(topic) != Some(WriteAccess::Mirror) {
            return Ok(());
        }
        let (tp, now_ms) = (self.target.partition(topic).unwrap(), self.now_ms);
        let stored = self
            .target
            .image
            .mirrors
            .partitions
            .get(&tp)
            .filter(|_| self.has(Safeguard::StoredGaps));
        let stored = stored.cloned().unwrap_or_default();
        let retention_ms = self
            .target
            .tombstone_retention_ms(topic)
            .min(now_ms - stored.tombstone_horizon_ms);
        let progress = self
            .target
            .progress
            .entry(topic)
            .or_insert_with(|| CopyProgress::new(0).restored(&stored.copy));
        let (log, source) = (self.target.logs.entry(topic).or_default(), self.source.log(topic));
        progress.note_complete_as_of(log.last().map_or(now_ms, |last| last.id));
        let common = log
            .iter()
            .zip(source)
            .take_while(|(own, other)| own.id == other.id)
            .count();
        let fetched: Vec<_> = source.iter().skip(common).take(max_records).copied().collect();
        let log_end = Offset(log.len() as i64);
        if common < log.len() {
            progress.on_failure(CopyFailure::Diverged {
                offset: Offset(common as i64),
                log_start: Offset::ZERO,
                log_end,
            });
        } else if fetched.iter().any(|entry| entry.is_compacted_away)
            && progress.may_miss_tombstones(now_ms, retention_ms)
        {
            progress.on_failure(CopyFailure::TombstonesMissed { log_end });
        } else if progress.failure().is_none() {
            log.extend(fetched);
            progress.on_copied(now_ms, Offset(source.len() as i64), Offset(log.len() as i64));
        }
        let state = Some(progress.stored());
        let change = StoreCopyStateChange {
            topic_id: tp.topic_id.to_vec().into(),
            partition: 0,
            leader_epoch: self.target.epoch(tp),
            state,
        };
        self.target.alter(now_ms, Change::StoreCopyState(change))
    }

    pub(crate) fn reports(&self) -> LinkReports {
        let reports = TOPICS.into_iter().filter_map(|topic| {
            let (tp, progress) = (self.target.partition(topic)?, self.target.progress.get(topic));
            let report = MirrorPartitionReport {
                leader_epoch: self.target.epoch(tp),
                log_end: self.target.end(topic),
                high_watermark: self.target.end(topic),
                source_high_watermark: progress
                    .and_then(CopyProgress::source_high_watermark)
                    .map(Offset::get),
                problem: progress
                    .and_then(|progress| progress.problem(self.now_ms))
                    .unwrap_or_default(),
                unconfirmed: progress.is_none(),
                ..MirrorPartitionReport::default()
            };
            Some((tp, report))
        });
        LinkReports {
            partitions: reports.collect(),
            ..LinkReports::default()
        }
    }

    pub(crate) fn sync(&mut self) -> Verdict {
        if !self.is_running() {
            return Ok(());
        }
        let source = self.source.metadata();
        if !self.target.image.mirrors.is_complete(LINK) {
            let selection = LinkSelection::new(&self.target.image.mirrors.links[LINK].settings).unwrap();
            self.sync_acls(&selection, &source)?;
            let image = self.target.image.clone();
            for name in topics_to_sync(&image, LINK, &selection, &source, true).0 {
                let configs = ["cleanup.policy", TOMBSTONE_RETENTION].map(|key| ConfigEntry {
                    name: key.to_owned(),
                    value: self.source.setting(name.as_str(), key).map(str::to_owned),
                    source: ConfigSource::Topic,
                });
                if let Some(change) = TopicPlanner::new(&image, false).plan(
                    &name,
                    source.topics[&name].as_ref().unwrap(),
                    &configs,
                ) {
                    self.target.alter(self.now_ms, Change::SyncTopic(change))?;
                }
            }
        }
        let before = self.target.groups.positions();
        self.sync_groups(&source);
        self.check_synced_positions(&before)
    }

    fn sync_acls(&mut self, selection: &LinkSelection, source: &ClusterMetadata) -> Verdict {
        let mut image = self.target.image.clone();
        let mut listing = AclListing {
            has_authorizer: true,
            bindings: self.source.image.acls.iter().collect(),
            unsupported: Vec::new(),
        };
        if !self.has(Safeguard::LimitingDenials) {
            listing
                .bindings
                .retain(|acl| acl.permission == Permission::Allow || acl.resource_name != EXCLUDED);
        }
        if !self.has(Safeguard::PromotedAcls) {
            for id in self.target.image.mirrors.topics.keys() {
                Arc::make_mut(image.mirrors.topics.get_mut(id).unwrap()).state = MirrorTopicState::Mirroring;
            }
        }
        let plan = plan_acls(&image, LINK, selection, source, &listing, NoAclPolicy::Reject);
        for change in plan.changes {
            self.target.alter(self.now_ms, change)?;
        }
        self.check_rights(&image.acls, &plan.warnings.concat())
    }

    fn sync_groups(&mut self, source: &ClusterMetadata) {
        let (image, reports, positions) = (
            self.target.image.clone(),
            self.reports(),
            self.source.groups.positions(),
        );
        let round = GroupSyncRound {
            image: &image,
            source,
            link: LINK,
            reports: &reports,
            now_ms: self.now_ms,
        };
        let mut unmatched = UnmatchedCopies::new(&self.target.groups.scan(listing_scan(&image, LINK)));
        for (id, group_type) in
            GROUPS
                .into_iter()
                .zip([GroupType::Classic, GroupType::Consumer, GroupType::Share])
        {
            let group = GroupListing {
                group_id: id.to_owned(),
                group_type,
                protocol_type: String::new(),
                state: "Empty".to_owned(),
            };
            let committed = positions
                .iter()
                .filter(|(key, _)| key.0 == id)
                .map(|(key, &offset)| CommittedOffset {
                    partition: NamedPartition {
                        topic: key.1.parse().unwrap(),
                        partition: PartitionIndex(0),
                    },
                    offset: Offset(offset),
                    leader_epoch: None,
                    metadata: String::new(),
                    finished_until: None,
                });
            let committed: Vec<_> = committed.collect();
            let deletion = unmatched
                .plan_deletion(round, &group, &committed)
                .filter(|_| self.has(Safeguard::OffsetDeletion));
            for mut import in GroupOffsetPlanner::default()
                .plan(round, &group, &committed)
                .into_iter()
                .chain(deletion)
            {
                for offset in &mut import.offsets {
                    offset.source = offset.source.filter(|_| self.has(Safeguard::OffsetOrigins));
                }
                self.target.groups.ask(GroupRequest::Import(import));
            }
        }
    }

    /// Carries out both steps of every truncation.
    pub(crate) fn truncate(&mut self) -> Verdict {
        for topic in TOPICS {
            let Some(tp) = self.target.partition(topic) else {
                continue;
            };
            while let Some(truncation) = self.target.image.mirrors.truncation(tp) {
                let change = AdvanceTruncationChange {
                    topic_id: tp.topic_id.to_vec().into(),
                    leader_epoch: self.target.epoch(tp),
                    discard_all: topic == COMPACTED && truncation.offset < self.target.end(topic),
                    ..AdvanceTruncationChange::default()
                };
                if truncation.saved {
                    let kept = if truncation.discard_all {
                        0
                    } else {
                        truncation.offset as usize
                    };
                    self.target.logs.entry(topic).or_default().truncate(kept);
                    self.target.progress.remove(topic);
                    let mut scan = truncation_scan(&self.target.image, [tp].into_iter());
                    if !self.has(Safeguard::LoweredPositions) {
                        for limit in scan
                            .topics
                            .values_mut()
                            .flat_map(|limits| limits.partitions.values_mut())
                        {
                            limit.end_offset = i64::MAX;
                        }
                    }
                    self.target.groups.scan(scan);
                }
                self.target
                    .alter(self.now_ms, Change::AdvanceTruncation(change))?;
            }
        }
        Ok(())
    }
}
