//! Transactions in a log that is compacted.

use std::time::Duration;

use super::*;
use crate::format::TransactionIndexEntry;

#[test]
fn a_marker_outlives_its_transaction_by_delete_retention() {
    let log = TestLog::new(config());
    put(&log, "first", Some("x"));
    let transactional = |attributes| BatchBuilder {
        attributes,
        producer_id: 9,
        producer_epoch: 0,
        base_sequence: if attributes == 0x10 { 0 } else { -1 },
        ..at(5)
    };
    let one: &[(&[u8], Option<&[u8]>)] = &[(b"k", Some(b"1"))];
    lead(&log, keyed(transactional(0x10), Compression::None, one), 1);
    let commit = [0, 0, 0, 1];
    let marker = transactional(0x30).build_records(&[(Some(&commit), Some(&[0; 6]))]);
    lead(&log, marker.into(), 1);
    put(&log, "other", Some("x"));
    log.roll(0).expect("roll");
    compact(&log, 0);
    assert_eq!(offsets(&log), [0, 1, 2, 3]);
    put(&log, "k", Some("2"));
    log.roll(0).expect("roll");
    compact(&log, DAY);
    assert_eq!(
        offsets(&log),
        [0, 2, 3, 4],
        "its data are gone, the marker is not"
    );
    // The emptied batch is retained as its producer's last. Once the producer expires, it is removed. The next
    // compaction finds the marker without data, and sets its delete horizon.
    assert_eq!(log.expire_producers(0, Duration::ZERO), 1);
    for (round, left) in [
        (2, vec![0, 2, 3, 4, 5]),
        (4, vec![0, 2, 3, 4, 5, 6]),
        (5, vec![0, 3, 4, 5, 6, 7]),
    ] {
        put(&log, &format!("k{round}"), Some("3"));
        log.roll(0).expect("roll");
        compact(&log, round * DAY);
        assert_eq!(offsets(&log), left, "{round}");
    }
}

#[test]
fn an_aborted_record_never_supersedes_another() {
    let log = TestLog::new(config());
    put(&log, "k", Some("committed"));
    let of_transaction = |attributes, base_sequence| BatchBuilder {
        attributes,
        producer_id: 9,
        producer_epoch: 0,
        base_sequence,
        ..at(5)
    };
    let one: &[(&[u8], Option<&[u8]>)] = &[(b"k", Some(b"aborted"))];
    lead(&log, keyed(of_transaction(0x10, 0), Compression::None, one), 1);
    log.roll(0).expect("roll");
    let marker = of_transaction(0x30, -1).build_records(&[(Some(&[0, 0, 0, 0]), Some(&[0; 6]))]);
    lead(&log, marker.into(), 1);
    log.flush().expect("flush");
    // The marker is not committed, so it may be truncated and replaced by another.
    try_compact(&log, 2, 0, 1 << 20).expect("compacts");
    assert_eq!(offsets(&log), [0, 1, 2]);
    // The marker's segment is not cleaned yet.
    try_compact(&log, 3, 0, 1 << 20).expect("compacts");
    assert_eq!(offsets(&log), [0, 2]);
    log.roll(0).expect("roll");
    let aborted = TransactionIndexEntry {
        producer_id: ProducerId(9),
        first_offset: Offset(1),
        last_offset: Offset(2),
        last_stable_offset: Offset(3),
    };
    let index = FileKind::TransactionIndex.path(&log.dir(), Offset(2));
    assert_eq!(fs::read(&index).expect("written"), aborted.to_bytes());
    compact(&log, 0);
    assert_eq!(offsets(&log), [0, 2], "the emptied batch is its producer's last");
    assert_eq!(fs::read(&index).ok(), None, "merged into the first segment");
    let merged = FileKind::TransactionIndex.path(&log.dir(), Offset(0));
    assert_eq!(fs::read(merged).expect("kept"), aborted.to_bytes());

    // A damaged index is rebuilt before the cleaner relies on it.
    put(&log, "k", Some("newer"));
    log.roll(0).expect("roll");
    let merged = FileKind::TransactionIndex.path(&log.dir(), Offset(0));
    fs::write(&merged, [0; 33]).expect("write");
    compact(&log, 0);
    assert_eq!(offsets(&log), [2, 3]);
    assert_eq!(fs::read(merged).expect("rebuilt"), aborted.to_bytes());
}

#[test]
fn a_compacted_transaction_is_not_reopened_by_a_replay_from_an_old_snapshot() {
    let log = TestLog::new(config());
    put(&log, "first", Some("x"));
    let of_transaction = |attributes, base_sequence| BatchBuilder {
        attributes,
        producer_id: 9,
        producer_epoch: 0,
        base_sequence,
        ..at(5)
    };
    let one: &[(&[u8], Option<&[u8]>)] = &[(b"k", Some(b"old"))];
    lead(&log, keyed(of_transaction(0x10, 0), Compression::None, one), 1);
    log.roll(0).expect("roll");
    let snapshot = FileKind::ProducerSnapshot.path(&log.dir(), Offset(2));
    let while_open = fs::read(&snapshot).expect("read");
    let marker = of_transaction(0x30, -1).build_records(&[(Some(&[0, 0, 0, 1]), Some(&[0; 6]))]);
    lead(&log, marker.into(), 1);
    log.expire_producers(0, Duration::ZERO);
    for round in 0..6 {
        put(&log, "k", Some("new"));
        log.roll(0).expect("roll");
        compact(&log, 2 * round * DAY);
    }
    assert_eq!(offsets(&log), [0, 8], "neither the record nor its marker is left");
    log.close(true).expect("close");
    crate::format::producer_snapshot::remove_snapshots(&log.dir(), |offset| offset > Offset(0))
        .expect("remove");
    fs::write(snapshot, while_open).expect("write");
    let (log, _) = log.reopen(synced_below(9));
    assert_eq!(log.last_stable_offset(Offset(9)), Offset(9));
}
