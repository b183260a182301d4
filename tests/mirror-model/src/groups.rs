//! A cluster's group coordinator, and the requests that clients send to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coordinator::group::{
    AuthorizedTopicsFilter, CoordinatorRecord, EventTime, GroupConfig, GroupReply, GroupRequest, GroupShard,
    RequestCorrelationToken, RequestingClientInfo, TopicView, TopicsView,
};
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{AlterShareGroupOffsetsRequest, OffsetCommitRequest};
use kafka_protocol::protocol::StrBytes;
use metadata::ClusterImage;
use protocol::Offset;
use protocol::grpc::v1::{GroupPositionReport, GroupPositionScan};

use crate::world::TOPICS;

pub(crate) const GROUPS: [&str; 3] = ["classic", "consumer", "share"];
const NOW: EventTime = EventTime {
    instant_ms: 0,
    wall_ms: 0,
    deletion_ms: None,
};

/// A group and a topic.
pub(crate) type PositionKey = (&'static str, &'static str);

pub(crate) struct Groups {
    shard: GroupShard,
    topics: Arc<TopicsView>,
    log: Vec<CoordinatorRecord>,
}

fn empty_shard() -> GroupShard {
    GroupShard::new(GroupConfig {
        ..GroupConfig::default()
    })
}

impl Groups {
    pub(crate) fn new() -> Self {
        Self {
            shard: empty_shard(),
            topics: Arc::default(),
            log: Vec::new(),
        }
    }

    pub(crate) fn follow(&mut self, image: &ClusterImage) {
        let known = self.topics.topics().map(|topic| topic.name.to_string());
        let deleted: Vec<_> = known.filter(|name| image.topic(name).is_none()).collect();
        let topics = image
            .topics
            .values()
            .map(|topic| TopicView::new(topic.id, topic.name.clone(), vec![BTreeSet::new()]));
        self.topics = Arc::new(topics.collect());
        self.shard.topics_changed(Arc::clone(&self.topics));
        self.log.extend(self.shard.topics_deleted(NOW, &deleted).records);
    }

    pub(crate) fn restart(&mut self) {
        self.shard = empty_shard();
        for record in &self.log {
            self.shard.replay(&record.key, record.value.as_deref()).unwrap();
        }
        self.shard.topics_changed(Arc::clone(&self.topics));
        self.shard.replayed_until(Offset(self.log.len() as i64));
        self.shard.loaded(NOW);
    }

    pub(crate) fn ask(&mut self, request: GroupRequest) -> GroupReply {
        let caller = RequestingClientInfo {
            client_id: StrBytes::new(),
            client_host: StrBytes::new(),
            api_version: 9,
            topics: AuthorizedTopicsFilter::All,
        };
        let mut result = self
            .shard
            .handle(NOW, &caller, RequestCorrelationToken(0), request);
        self.log.extend(result.records);
        result.replies.remove(0).reply
    }

    pub(crate) fn scan(&mut self, scan: GroupPositionScan) -> Vec<GroupPositionReport> {
        match self.ask(GroupRequest::ScanPositions(Arc::new(scan))) {
            GroupReply::Import(Ok(reports)) => reports,
            other => panic!("{other:?}"),
        }
    }

    /// Sets a position, as a client or an operator does.
    pub(crate) fn set(&mut self, (group, topic): PositionKey, offset: i64) {
        let (id, name) = (
            StrBytes::from_static_str(group).into(),
            StrBytes::from_static_str(topic).into(),
        );
        self.ask(if group == "share" {
            let partition = AlterShareGroupOffsetsRequestPartition::default().with_start_offset(offset);
            let topic = AlterShareGroupOffsetsRequestTopic::default()
                .with_topic_name(name)
                .with_partitions(vec![partition]);
            GroupRequest::AlterShareOffsets(
                AlterShareGroupOffsetsRequest::default()
                    .with_group_id(id)
                    .with_topics(vec![topic]),
            )
        } else {
            let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
            let topic = OffsetCommitRequestTopic::default()
                .with_name(name)
                .with_partitions(vec![partition]);
            GroupRequest::CommitOffsets(
                OffsetCommitRequest::default()
                    .with_group_id(id)
                    .with_topics(vec![topic]),
            )
        });
    }

    pub(crate) fn delete(&mut self, group: &'static str) {
        self.ask(GroupRequest::Delete(StrBytes::from_static_str(group).into()));
    }

    pub(crate) fn positions(&self) -> BTreeMap<PositionKey, i64> {
        let known = |names: &[&'static str], name: &str| -> &'static str {
            names.iter().copied().find(|known| *known == name).unwrap()
        };
        let mut positions = BTreeMap::new();
        for group in self.shard.lag_view().groups {
            for (topic, _, offset) in group.offsets {
                positions.insert(
                    (known(&GROUPS, group.group.as_str()), known(&TOPICS, &topic)),
                    offset.get(),
                );
            }
        }
        positions
    }
}
