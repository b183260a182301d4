//! The operator's commands. One that does not fit the link's state does nothing.

use std::sync::Arc;

use metadata::Topic;
use mirror::link::copy::CopyFailure;
use mirror::link::groups::failover_scan;
use mirror::link::promotion::{SourceState, check_topics, named_partitions};
use mirror::link::reversal::{failover_epoch, reverse_settings};
use mirror::link::status::describe_link;
use protocol::Offset;
use protocol::grpc::v1::{
    BeginPromotionChange, BeginTruncationChange, CompletePromotionChange, CreateLinkChange, DeleteLinkChange,
    DemoteTopicChange, DescribeMirrorLinksRequest, MirrorLinkSettings, TopicPromotion, mirror_change::Change,
};

use crate::site::LINK;
use crate::world::{EXCLUDED, LinkHistory, SCHEMAS, Safeguard, TOPICS, Verdict, World};

fn original_settings() -> MirrorLinkSettings {
    MirrorLinkSettings {
        exclude_topics: EXCLUDED.to_owned(),
        replication_factor: 1,
        ..MirrorLinkSettings::default()
    }
}

impl World {
    pub(crate) fn create_link(&mut self) -> Verdict {
        self.link_with(original_settings())?;
        self.sync()
    }

    fn link_with(&mut self, settings: MirrorLinkSettings) -> Verdict {
        self.link = LinkHistory::default();
        let change = CreateLinkChange {
            settings: Some(settings),
            source_cluster_id: self.source.id.to_string(),
            ..CreateLinkChange::default()
        };
        self.target.alter(self.now_ms, Change::CreateLink(change))
    }

    /// Deletes the link and everything that it has copied, and starts again.
    pub(crate) fn end_rehearsal(&mut self) -> Verdict {
        if self.turns > 0 {
            return Ok(());
        }
        self.target.alter(
            self.now_ms,
            Change::DeleteLink(DeleteLinkChange { delete_topics: true }),
        )?;
        for topic in TOPICS {
            self.target.delete_topic(topic);
        }
        if !self.has(Safeguard::OrphanedAcls) {
            self.target.image.mirrors.orphaned_acls.clear();
        }
        self.schema_ids = self.source.log(SCHEMAS).iter().map(|entry| entry.key).collect();
        self.create_link()
    }

    pub(crate) fn delete_promoted(&mut self, topic: &'static str) {
        if self.is_promoted(topic) && topic != SCHEMAS {
            self.target.delete_topic(topic);
            self.link.deleted_topics.insert(topic);
            if !self.has(Safeguard::PromotedDeletions) {
                self.target
                    .image
                    .mirrors
                    .links
                    .get_mut(LINK)
                    .unwrap()
                    .deleted_topics
                    .clear();
            }
        }
    }

    pub(crate) fn resync(&mut self) -> Verdict {
        for topic in TOPICS {
            let Some(tp) = self.target.partition(topic) else {
                continue;
            };
            let Some(failure) = CopyFailure::stored(&self.target.image, tp) else {
                continue;
            };
            let repair = failure.repair(false);
            let change = BeginTruncationChange {
                topic_id: tp.topic_id.to_vec().into(),
                leader_epoch: self.target.epoch(tp),
                offset: repair.offset,
                discard_all: repair.discard_all,
                ..BeginTruncationChange::default()
            };
            self.target.alter(self.now_ms, Change::BeginTruncation(change))?;
        }
        self.truncate()
    }

    /// Begins to promote those of the topics that are mirrors, and returns them.
    fn begin(&mut self, topics: &[&str], failover: bool) -> Result<Vec<Arc<Topic>>, String> {
        let pending = topics.iter().filter(|topic| !self.is_promoted(topic));
        let ids: Vec<_> = pending
            .filter_map(|topic| Some(self.target.partition(topic)?.topic_id))
            .collect();
        let topic_ids = ids.iter().map(|id| id.to_vec().into()).collect();
        self.target.alter(
            self.now_ms,
            Change::BeginPromotion(BeginPromotionChange { topic_ids, failover }),
        )?;
        Ok(ids
            .iter()
            .map(|id| Arc::clone(&self.target.image.topics[id]))
            .collect())
    }

    fn complete(&mut self, topics: Vec<TopicPromotion>, failover: bool) -> Verdict {
        self.target.alter(
            self.now_ms,
            Change::CompletePromotion(CompletePromotionChange {
                topics,
                failover,
                coordinator_epoch: 0,
            }),
        )
    }

    pub(crate) fn promote(&mut self, topics: &[&'static str]) -> Verdict {
        if !self.is_running() {
            return Ok(());
        }
        let pending = self.begin(topics, false)?;
        for topic in topics {
            self.fetch(topic, 10)?;
        }
        let ends = || {
            let partitions = named_partitions(&pending).into_iter();
            partitions
                .map(|named| (named.clone(), Ok(Offset(self.source.end(named.topic.as_str())))))
                .collect()
        };
        let source = SourceState {
            metadata: self.source.metadata(),
            ends: ends(),
            stable: ends(),
            log_ends: ends(),
        };
        let check = check_topics(&self.target.image, &pending, &self.reports(), Some(&source));
        if !check.blockers.is_empty() {
            return Ok(());
        }
        self.sync()?;
        self.complete(check.topics, false)?;
        pending
            .iter()
            .try_for_each(|topic| self.check_promoted(topic.name.as_str()))
    }

    pub(crate) fn fail_over(&mut self) -> Verdict {
        self.link.is_source_lost = true;
        let pending = self.begin(&TOPICS, true)?;
        let mut topics = check_topics(&self.target.image, &pending, &self.reports(), None).topics;
        if let Some(at) = pending.iter().position(|topic| topic.name.as_str() == SCHEMAS)
            && self.has(Safeguard::SchemaIdGap)
        {
            let highest_id = self.target.log(SCHEMAS).last().map_or(0, |entry| entry.key);
            topics[at].source_leader_epoch = failover_epoch(topics[at].leader_epochs[0], highest_id).unwrap();
        }
        self.target
            .groups
            .scan(failover_scan(&self.target.image, &topics));
        let next_producer_id = self.target.image.next_producer_id;
        self.complete(topics, true)?;
        if !pending.is_empty() && self.target.image.next_producer_id <= next_producer_id {
            return Err("the failover has skipped no producer ids".to_owned());
        }
        Ok(())
    }

    /// `failback`, or the second half of `reverse`.
    pub(crate) fn turn_around(&mut self) -> Verdict {
        let image = self.target.image.clone();
        if !image.mirrors.is_complete(LINK) {
            return Ok(());
        }
        let request = DescribeMirrorLinksRequest {
            include_topics: true,
            ..DescribeMirrorLinksRequest::default()
        };
        let described = describe_link(
            &image,
            (LINK, &image.mirrors.links[LINK]),
            &self.reports(),
            &request,
        );
        let mut settings = reverse_settings(&described);
        settings
            .reversal
            .take_if(|_| !self.has(Safeguard::ReversalMemory));
        self.turns += 1;
        if self.turns.is_multiple_of(2) && settings != original_settings() {
            return Err(format!("two reversals have changed the link to {settings:?}"));
        }
        // The command tells the operator to do this.
        for topic in &self.link.deleted_topics {
            self.source.delete_topic(topic);
        }
        std::mem::swap(&mut self.source, &mut self.target);
        self.link_with(settings)?;
        for (id, mirror) in image.mirrors.topics_of(LINK) {
            let change = DemoteTopicChange {
                topic_id: mirror.source_topic_id.to_vec().into(),
                source_topic_id: id.to_vec().into(),
                promotion: mirror.promotion.clone(),
                require_read_only: false,
            };
            self.target.alter(self.now_ms, Change::DemoteTopic(change))?;
        }
        self.source
            .alter(self.now_ms, Change::DeleteLink(DeleteLinkChange::default()))?;
        self.truncate()?;
        self.sync()
    }
}
