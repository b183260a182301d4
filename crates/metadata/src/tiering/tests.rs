//! Tests of commits, purges and snapshots.

use protocol::features::{METADATA_VERSION, SAFE_DEFAULTS};
use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::tier_state_change::Kind;
use protocol::grpc::v1::{
    MetadataRecord, RemoveTopicRecord, TableCommit, TableErasureRecord, TierCatchUp, TierCommit, TierOwner,
    TierOwnerChange, TierStateChange,
};
use protocol::{BrokerId, DirectoryId, LeaderEpoch, PartitionEpoch, TopicName};

use super::*;
use crate::{PartitionRegistration, SnapshotReader, records, snapshot_entries, undelete};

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

/// Applies a change, and checks that its repetition changes nothing.
fn changed(image: &ClusterImage, kind: Kind) -> Result<ClusterImage, String> {
    let change = TierStateChange { kind: Some(kind) };
    let image = image.speculate(&state_records(image, LEADER, &change)?).unwrap();
    assert_eq!(state_records(&image, LEADER, &change), Ok(Vec::new()));
    Ok(image)
}

fn renewal(previous_generation: u64, token: u64) -> Kind {
    let owner = Some(TierOwner {
        generation: previous_generation + 1,
        token,
        ..TierOwner::default()
    });
    Kind::Owner(TierOwnerChange {
        owner,
        previous_generation,
    })
}

#[test]
fn a_generation_has_one_token() {
    let (image, _) = tiered();
    let image = changed(&image, renewal(0, 7)).unwrap();
    assert!(changed(&image, renewal(0, 8)).is_err());
    assert!(changed(&image, renewal(1, 8)).is_ok());
}

#[test]
fn catching_up_moves_the_pointer_only_forward_and_deposes_the_leader() {
    let (image, tp) = tiered();
    let image = committed(&image, &commit(tp, 1, 100));
    for (found_end, end, epoch) in [(99, 100, 3), (150, 150, 4)] {
        let TierCommit {
            topic_id,
            partition,
            manifest,
            ..
        } = commit(tp, 5, found_end);
        let image = changed(
            &image,
            Kind::CatchUp(TierCatchUp {
                topic_id,
                partition,
                manifest,
                writer_epoch: 2,
            }),
        )
        .unwrap();
        assert_eq!(image.tiering.pointer(tp).unwrap().end(), Offset(end));
        assert_eq!(image.partition(tp).unwrap().leader_epoch, LeaderEpoch(epoch));
    }
}

#[test]
fn a_snapshot_keeps_the_tiering_state() {
    let (image, tp) = tiered();
    let image = committed(&image, &commit(tp, 1, 100));
    let image = image
        .speculate(&[purge_record("new/gone", TierPurgeState::Started)])
        .unwrap();
    let image = changed(&image, renewal(0, 7)).unwrap();
    let image = changed(&image, Kind::RestoreStep("old/acls".to_owned())).unwrap();
    let (header, entries) = snapshot_entries(&image);
    let mut reader = SnapshotReader::new(&header).unwrap();
    entries.for_each(|entry| reader.entry(&entry).unwrap());
    assert_eq!(reader.finish().tiering, image.tiering);
}

/// An image whose topic has a table with one commit, and that commit.
fn with_table(configs: &[(&str, &str)]) -> (ClusterImage, TopicId, TableCommit) {
    let (mut image, TopicPartition { topic_id, .. }) = tiered();
    let resource = crate::ConfigResource::Topic(TopicName::new("orders").unwrap());
    for (key, value) in [&[("ottla.iceberg.mode", "key_value")], configs].concat() {
        image = image
            .speculate(&[records::config_record(&resource, key, Some(value))])
            .unwrap();
    }
    let image = image
        .speculate(&create_table_records(&image, &topic_id.to_vec()).unwrap())
        .unwrap();
    let mut table = image.tiering.tables[&topic_id].to_record(topic_id);
    (table.sequence, table.metadata_file) = (1, "first".to_owned());
    let commit = TableCommit {
        unreported_partitions: Vec::new(),
        table: Some(table),
        previous_metadata_file: String::new(),
        store_id: "store".to_owned(),
    };
    let image = image
        .speculate(&commit_table_records(&image, &commit).unwrap())
        .unwrap();
    (image, topic_id, commit)
}

#[test]
fn a_table_commit_must_continue_from_the_current_metadata_file() {
    let (image, _, first) = with_table(&[]);
    assert_eq!(commit_table_records(&image, &first), Ok(Vec::new()));
    for (sequence, previous, store, is_accepted) in [
        (2, "first", "store", true),
        (2, "", "store", false),
        (1, "first", "store", false),
        (2, "first", "another", false),
    ] {
        let mut table = first.table.clone().unwrap();
        (table.sequence, table.metadata_file) = (sequence, "second".to_owned());
        let commit = TableCommit {
            table: Some(table),
            previous_metadata_file: previous.to_owned(),
            store_id: store.to_owned(),
            unreported_partitions: Vec::new(),
        };
        assert_eq!(
            commit_table_records(&image, &commit).is_ok(),
            is_accepted,
            "{commit:?}"
        );
    }
}

#[test]
fn a_table_lasts_as_long_as_its_topic_can_be_restored_and_is_purged_only_if_the_topic_says_so() {
    for deletes in [true, false] {
        let (image, id, _) = with_table(&[("ottla.iceberg.delete", &deletes.to_string())]);
        let table = image.tiering.tables[&id].clone();
        let deleted = image.speculate(&[undelete::retain_record(&image, id)]).unwrap();
        let (header, entries) = snapshot_entries(&deleted);
        let mut reader = SnapshotReader::new(&header).unwrap();
        entries.for_each(|entry| reader.entry(&entry).unwrap());
        let deleted = reader.finish();
        let restoration = [
            vec![undelete::restoration_record(id)],
            deleted.undelete.topics[&id].creation_records(),
        ];
        let restored = deleted.speculate(&restoration.concat()).unwrap().tiering;
        assert!(restored.tables[&id] == table && !restored.purges.contains_key(&table.directory));

        let topic_id = id.to_vec().into();
        let removal = records::record(Record::RemoveTopic(RemoveTopicRecord { topic_id }));
        for gone in [
            deleted.speculate(&[undelete::purge_record(id)]),
            image.speculate(&[removal]),
        ] {
            let tiering = gone.unwrap().tiering;
            assert!(tiering.tables.is_empty());
            assert_eq!(tiering.purges.contains_key(&table.directory), deletes);
        }
    }
}

#[test]
fn holds_erasures_and_reboots_need_their_level_and_outlast_a_snapshot_but_not_their_topic() {
    let (mut image, id, mut commit) = with_table(&[]);
    let (tp, topic_id) = (TopicPartition::new(id, PartitionIndex(0)), id.to_vec());
    let release = [TableHoldRecord {
        topic_id: topic_id.clone().into(),
        end_offset: 9,
        released_end: 9,
        ..TableHoldRecord::default()
    }];
    let erasure = [TableErasureRecord {
        topic_id: topic_id.clone().into(),
        offsets: vec![4],
        leader_epoch: 3,
        ..TableErasureRecord::default()
    }];
    assert!(
        table_hold_records(&image, &release).is_err() && table_erasure_records(&image, &erasure).is_err()
    );
    image.features.insert(METADATA_VERSION.to_owned(), SAFE_DEFAULTS);
    let made = [
        table_hold_records(&image, &release).unwrap(),
        table_erasure_records(&image, &erasure).unwrap(),
        vec![records::record(Record::TierReboot(image.reboot_at(1, 1000)))],
    ];
    let image = image.speculate(&made.concat()).unwrap();
    assert_eq!(image.held_for_table_from(tp), Offset(9));
    let erased = &image.tiering.table_erasures[&tp];
    assert_eq!(
        [3, 4].map(|epoch| erased.contains(4, LeaderEpoch(epoch))),
        [true, false]
    );

    let (header, entries) = snapshot_entries(&image);
    let mut reader = SnapshotReader::new(&header).unwrap();
    entries.for_each(|entry| reader.entry(&entry).unwrap());
    assert_eq!(reader.finish().tiering, image.tiering);

    let table = commit.table.as_mut().unwrap();
    commit.previous_metadata_file = std::mem::replace(&mut table.metadata_file, "second".to_owned());
    table.sequence = 2;
    assert!(commit_table_records(&image, &commit).is_ok());
    commit.unreported_partitions = vec![0];
    assert!(
        commit_table_records(&image, &commit).is_err(),
        "it would hide the gap"
    );

    let topic_id = topic_id.into();
    let removal = records::record(Record::RemoveTopic(RemoveTopicRecord { topic_id }));
    let gone = image.speculate(&[removal]).unwrap().tiering;
    assert!(gone.table_holds.is_empty() && gone.table_erasures.is_empty());
}
