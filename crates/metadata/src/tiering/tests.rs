//! Tests of commits, purges and snapshots.

use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::{MetadataRecord, RemoveTopicRecord, TierCommit};
use protocol::{BrokerId, DirectoryId, LeaderEpoch, PartitionEpoch, TopicName};

use super::*;
use crate::{PartitionRegistration, SnapshotReader, records, snapshot_entries};

const LEADER: BrokerId = BrokerId(1);

fn tiered() -> (ClusterImage, TopicPartition) {
    let tp = TopicPartition::new(TopicId::random(), PartitionIndex(0));
    let partition = PartitionRegistration {
        replicas: vec![LEADER],
        directories: vec![DirectoryId::ZERO],
        isr: vec![LEADER],
        elr: Vec::new(),
        leader: Some(LEADER),
        leader_epoch: LeaderEpoch(3),
        partition_epoch: PartitionEpoch(5),
        adding: Vec::new(),
        removing: Vec::new(),
    };
    let inherited = [("old/owned", true), ("old/shared", false)].map(|(directory, owned)| {
        let directory = directory.to_owned();
        InheritedTierDirectory { directory, owned }
    });
    let made = [
        records::topic_record(tp.topic_id, &TopicName::new("orders").unwrap()),
        records::partition_record(tp, &partition),
        store_record("store"),
        topic_record(tp.topic_id, "new/own", &inherited),
    ];
    (ClusterImage::default().speculate(&made).unwrap(), tp)
}

fn commit(tp: TopicPartition, sequence: u64, end_offset: i64) -> TierCommit {
    TierCommit {
        topic_id: tp.topic_id.to_vec().into(),
        partition: 0,
        leader_epoch: 3,
        directory: "new/own".to_owned(),
        log_start_offset: 0,
        manifest: Some(ManifestSummary {
            key: format!("new/own/0/{sequence}-{end_offset}"),
            sequence,
            end_offset,
            ..ManifestSummary::default()
        }),
        previous_sequence: sequence - 1,
        store_id: "store".to_owned(),
    }
}

fn committed(image: &ClusterImage, commit: &TierCommit) -> ClusterImage {
    image
        .speculate(&commit_records(image, LEADER, commit).unwrap())
        .unwrap()
}

#[test]
fn only_the_current_leader_commits_and_only_on_the_current_manifest() {
    let (image, tp) = tiered();
    let first = commit(tp, 1, 100);
    let image = committed(&image, &first);
    assert_eq!(image.tiering.pointer(tp).unwrap().end(), Offset(100));
    assert_eq!(image.partition(tp).unwrap().partition_epoch, PartitionEpoch(5));
    assert_eq!(
        commit_records(&image, LEADER, &first),
        Ok(Vec::<MetadataRecord>::new())
    );

    let error = |broker, commit| commit_records(&image, broker, &commit).unwrap_err();
    let next = commit(tp, 2, 200);
    assert_eq!(error(BrokerId(2), next.clone()), TierCommitError::Fenced(tp));
    let deposed = TierCommit {
        leader_epoch: 2,
        ..next.clone()
    };
    assert_eq!(error(LEADER, deposed), TierCommitError::Fenced(tp));
    let earlier_directory = TierCommit {
        directory: "new/earlier".to_owned(),
        ..next
    };
    assert_eq!(error(LEADER, earlier_directory), TierCommitError::NotTiered(tp));
    assert_eq!(error(LEADER, commit(tp, 1, 150)), TierCommitError::Superseded(tp));
    assert!(matches!(
        error(LEADER, commit(tp, 2, 99)),
        TierCommitError::Invalid(_)
    ));
}

#[test]
fn an_upload_that_began_before_delete_records_keeps_the_new_log_start() {
    let (image, tp) = tiered();
    let upload = commit(tp, 1, 100);
    let deletion = TierCommit {
        log_start_offset: 40,
        manifest: None,
        ..upload.clone()
    };
    let pointer = committed(&committed(&image, &deletion), &upload)
        .tiering
        .pointer(tp)
        .unwrap();
    assert_eq!((pointer.log_start, pointer.end()), (Offset(40), Offset(100)));
}

#[test]
fn deleting_a_topic_purges_only_the_directories_that_it_owns() {
    let (image, tp) = tiered();
    let topic = &image.tiering.topics[&tp.topic_id];
    assert!(topic.owns("old/owned/0/x") && !topic.owns("old/shared/0/x") && !topic.owns("new/own2/0/x"));
    let topic_id = tp.topic_id.to_vec().into();
    let removal = records::record(Record::RemoveTopic(RemoveTopicRecord { topic_id }));
    for record in [removal, untiered_record(tp.topic_id)] {
        let tiering = image.speculate(&[record]).unwrap().tiering;
        assert_eq!(
            tiering.purges.keys().collect::<Vec<_>>(),
            ["new/own", "old/owned"]
        );
        assert_eq!(tiering.pointer(tp), None);
    }
}

#[test]
fn a_snapshot_keeps_the_tiering_state() {
    let (image, tp) = tiered();
    let image = committed(&image, &commit(tp, 1, 100));
    let image = image
        .speculate(&[purge_record("new/gone", TierPurgeState::Started)])
        .unwrap();
    let (header, entries) = snapshot_entries(&image);
    let mut reader = SnapshotReader::new(&header).unwrap();
    entries.for_each(|entry| reader.entry(&entry).unwrap());
    assert_eq!(reader.finish().tiering, image.tiering);
}
