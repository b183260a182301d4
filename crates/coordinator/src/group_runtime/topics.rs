//! Builds the groups' view of the topics from cluster images. All shards share one view, which is replaced only when a
//! topic, its partitions or its replicas' racks change. Leader and ISR changes are frequent and do not affect groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use metadata::delta::ImageDelta;
use metadata::{ClusterImage, Topic};
use protocol::{BrokerId, TopicId};

use crate::group::{TopicView, TopicsView};

/// Updates the topic snapshot from the metadata image `older` to `newer`, whose difference is `delta`. Returns `None`
/// if the snapshot is unchanged.
pub(super) fn follow(
    latest: &TopicsView,
    older: &ClusterImage,
    newer: &ClusterImage,
    delta: &ImageDelta,
) -> Option<TopicsView> {
    let changed = changed_topics(older, newer, delta);
    let restorable: Vec<_> = newer.undelete.changed_since(&older.undelete).collect();
    let restorable_changed = !restorable.is_empty();
    if changed.is_empty() && delta.removed_topics.is_empty() && !restorable_changed {
        return None;
    }
    let racks = racks(newer);
    let mut view = latest.clone();
    for id in restorable {
        match newer.undelete.topics.get(&id) {
            Some(deleted) => view.restorable.insert(id, deleted.topic.name.clone()),
            None => view.restorable.remove(&id),
        };
    }
    let mut differs = restorable_changed || !delta.removed_topics.is_empty();
    for &id in &delta.removed_topics {
        view = view.without(id);
    }
    for topic in changed.into_iter().filter_map(|id| newer.topics.get(&id)) {
        let topic = view_of(topic, &racks);
        if view.topic_by_id(topic.id) != Some(&topic) {
            view = view.with(topic);
            differs = true;
        }
    }
    differs.then_some(view)
}

/// Returns the topics whose entry in the topic snapshot may have changed.
fn changed_topics(older: &ClusterImage, newer: &ClusterImage, delta: &ImageDelta) -> BTreeSet<TopicId> {
    let rack = |image: &ClusterImage, id: &BrokerId| -> Option<String> {
        image.brokers.get(id).and_then(|broker| broker.rack.clone())
    };
    let moved = delta
        .changed_brokers
        .iter()
        .filter(|id| rack(older, id) != rack(newer, id))
        .filter_map(|id| newer.partitions_by_broker.get(id))
        .flatten();
    delta
        .topics_with_other_replicas()
        .chain(moved.map(|tp| tp.topic_id))
        .collect()
}

fn racks(image: &ClusterImage) -> BTreeMap<BrokerId, Arc<str>> {
    let brokers = image.brokers.values();
    brokers
        .filter_map(|broker| Some((broker.id, Arc::from(broker.rack.as_deref()?))))
        .collect()
}

fn view_of(topic: &Topic, racks: &BTreeMap<BrokerId, Arc<str>>) -> TopicView {
    let of_replicas = topic.partitions.values().map(|partition| {
        let replicas = partition.replicas.iter();
        replicas.filter_map(|id| racks.get(id)).cloned().collect()
    });
    TopicView::new(topic.id, topic.name.clone(), of_replicas.collect())
}

#[cfg(test)]
mod tests {
    use metadata::{BrokerRegistration, PartitionRegistration, records};
    use protocol::grpc::v1::MetadataRecord;
    use protocol::{
        BrokerEpoch, DirectoryId, IncarnationId, LeaderEpoch, PartitionEpoch, PartitionIndex, TopicPartition,
    };
    use uuid::Uuid;

    use super::*;

    fn broker(id: i32, epoch: i64, rack: &str) -> MetadataRecord {
        records::register_broker_record(&BrokerRegistration {
            id: BrokerId(id),
            epoch: BrokerEpoch(epoch),
            incarnation: IncarnationId(Uuid::from_u128(epoch as u128)),
            endpoints: Vec::new(),
            internal_address: "localhost:1".to_owned(),
            rack: Some(rack.to_owned()),
            log_dirs: Vec::new(),
            fenced: true,
            in_controlled_shutdown: false,
            version: String::new(),
        })
    }

    fn topic(id: u128, name: &str, replicas: &[i32], leader: i32) -> Vec<MetadataRecord> {
        let id = TopicId(Uuid::from_u128(id));
        let replicas: Vec<BrokerId> = replicas.iter().copied().map(BrokerId).collect();
        let partition = PartitionRegistration {
            directories: vec![DirectoryId::ZERO; replicas.len()],
            isr: replicas.clone(),
            replicas,
            elr: Vec::new(),
            leader: Some(BrokerId(leader)),
            leader_epoch: LeaderEpoch(leader),
            partition_epoch: PartitionEpoch(leader),
            adding: Vec::new(),
            removing: Vec::new(),
        };
        let tp = TopicPartition::new(id, PartitionIndex(0));
        vec![
            records::topic_record(id, &name.parse().expect("a topic's name")),
            records::partition_record(tp, &partition),
        ]
    }

    /// Updates the view from one image to the next. Returns whether shards would be notified.
    fn follow(view: &mut TopicsView, older: &ClusterImage, newer: &ClusterImage) -> bool {
        let changed = super::follow(view, older, newer, &ImageDelta::between(older, newer));
        let differs = changed.is_some();
        *view = changed.unwrap_or_else(|| view.clone());
        differs
    }

    fn image(records: &[MetadataRecord]) -> ClusterImage {
        ClusterImage::default().speculate(records).expect("fits")
    }

    fn racks(view: &TopicsView, topic: &str) -> Vec<String> {
        let topic = view.topic_by_name(topic).expect("the topic is there");
        topic.racks[0].iter().map(ToString::to_string).collect()
    }

    #[test]
    fn topic_and_rack_changes_update_the_view_but_leader_changes_do_not() {
        let brokers = [broker(1, 1, "a"), broker(2, 2, "b")];
        let with = |topics: &[Vec<MetadataRecord>]| {
            let records: Vec<_> = brokers.iter().cloned().chain(topics.concat()).collect();
            image(&records)
        };
        let mut view = TopicsView::default();
        let (nothing, first) = (ClusterImage::default(), with(&[topic(1, "t", &[1, 2], 1)]));
        assert!(follow(&mut view, &nothing, &first));
        assert_eq!(racks(&view, "t"), ["a", "b"]);

        let another_leader = with(&[topic(1, "t", &[1, 2], 2)]);
        assert!(!follow(&mut view, &first, &another_leader));

        let moved = another_leader.speculate(&[broker(2, 3, "c")]).expect("fits");
        assert!(follow(&mut view, &another_leader, &moved));
        assert_eq!(racks(&view, "t"), ["a", "c"]);

        // The topic is deleted and recreated with the same name.
        let again = with(&[topic(2, "t", &[1], 1)]);
        assert!(follow(&mut view, &moved, &again));
        assert_eq!(racks(&view, "t"), ["a"]);
        assert_eq!(view.topics().count(), 1);
        assert!(follow(&mut view, &again, &nothing));
        assert_eq!(view.topics().count(), 0);
    }
}
