//! Tests of the metadata log's reader.

use std::fs;

use protocol::BrokerId;
use protocol::batch::BatchBuilder;

use super::*;
use crate::fixtures::{
    EPOCH, ORDERS, assert_rejected, batches, cluster_records, config, ids, partition_change, record, string,
    topic, write_segment,
};

fn read_after(more: &[Vec<u8>]) -> Result<KafkaMetadata> {
    let dir = tempfile::tempdir().unwrap();
    write_segment(dir.path(), 0, &batches(0, &[&cluster_records(), more].concat()));
    Ok(KraftLog::read(dir.path())?.metadata)
}

fn elect(leader: i32) -> Vec<u8> {
    partition_change(ORDERS, 0, &[(1, &leader.to_be_bytes())])
}

#[test]
fn the_log_is_applied_from_the_end_of_the_newest_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let snapshot = dir.path().join("00000000000000000020-0000000001.checkpoint");
    let footer = BatchBuilder {
        attributes: 0x20,
        ..BatchBuilder::default()
    };
    let footer = footer.build_records(&[(Some(&SNAPSHOT_FOOTER_KEY), Some(&[0, 0, 0]))]);
    fs::write(&snapshot, [batches(0, &cluster_records()), footer].concat()).unwrap();
    fs::write(
        dir.path().join("00000000000000000010-0000000001.checkpoint"),
        "outdated",
    )
    .unwrap();
    write_segment(dir.path(), 18, &batches(18, &[elect(1), elect(2), elect(1)]));
    let log = KraftLog::read(dir.path()).unwrap();
    assert_eq!(
        log.metadata.topics[&ORDERS].partitions[&0].leader_epoch,
        EPOCH + 1
    );
    assert_eq!(log.position.to_string(), "offset 21 in epoch 1");

    write_segment(dir.path(), 25, &batches(25, &[elect(2)]));
    assert_rejected(KraftLog::read(dir.path()), "from offset 21 to 25 are missing");
    fs::write(&snapshot, batches(0, &cluster_records())).unwrap();
    assert_rejected(KraftLog::read(dir.path()), "is truncated");
}

#[test]
fn only_metadata_transactions_that_ended_take_effect() {
    let [begin, end, abort] = [23, 24, 25].map(|kind| record(kind, 0, &[]));
    let create = |name| topic(name, protocol::TopicId::random());
    let records = [
        begin.clone(),
        create("ended"),
        end,
        begin.clone(),
        create("aborted"),
        abort,
        begin,
        create("open"),
    ];
    let metadata = read_after(&records).unwrap();
    assert_eq!(
        metadata
            .topic_ids
            .keys()
            .map(protocol::TopicName::as_str)
            .collect::<Vec<_>>(),
        ["ended", "orders"]
    );
}

#[test]
fn a_deleted_topic_takes_its_configuration_with_it() {
    let remove = record(9, 0, &[&ORDERS.to_vec()]);
    let metadata = read_after(&[
        config(2, "orders", "retention.ms", "1"),
        remove,
        topic("orders", ORDERS),
    ])
    .unwrap();
    assert!(metadata.configs.is_empty());
}

#[test]
fn the_last_leader_is_the_last_isr_of_a_partition_whose_isr_is_empty() {
    let last_isr = |elr: &[i32], more: &[Vec<u8>]| {
        let stop = partition_change(ORDERS, 0, &[(0, &ids(&[])), (6, &ids(elr)), (7, &ids(&[2]))]);
        read_after(&[&[stop], more].concat()).unwrap().topics[&ORDERS].partitions[&0]
            .last_isr()
            .to_vec()
    };
    assert_eq!(last_isr(&[1, 2], &[]), [BrokerId(2)]);
    assert_eq!(
        last_isr(&[1], &[]),
        [BrokerId(1)],
        "the last leader shut down uncleanly"
    );
    assert_eq!(last_isr(&[1, 2], &[record(28, 0, &[&string("")])]), []);
}

#[test]
fn unknown_and_contradictory_records_are_rejected() {
    assert_rejected(read_after(&[record(3, 3, &[])]), "type 3 and version 3");
    assert_rejected(read_after(&[record(99, 0, &[])]), "type 99 and version 0");
    assert_rejected(
        read_after(&[partition_change(ORDERS, 5, &[])]),
        "unknown partition 5",
    );
    assert_rejected(read_after(&[record(24, 0, &[])]), "out of order");
}

#[test]
fn a_huge_count_in_a_short_record_is_an_error() {
    let replicas = [0xFF, 0xFF, 0xFF, 0xFF, 0x0F];
    let decoded = KraftRecord::decode(&record(3, 0, &[&[0; 20], &replicas]));
    assert_eq!(decoded.unwrap_err(), KraftRecordError::Malformed("is truncated"));
}
