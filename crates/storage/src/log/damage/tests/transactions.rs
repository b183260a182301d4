//! Tests that a damaged range never exposes aborted records, and that its repair restores the transaction state.

use protocol::{
    CoordinatorEpoch, ProducerEpoch, ProducerId,
    batch::{BatchHeader, EndMarker, TransactionOutcome},
};

use super::*;

/// The offsets of the committed records of [`interleaved`].
const COMMITTED: [i64; 3] = [1, 4, 6];

/// Producer 1 aborts offset 0 at 2, and commits 4 and 6 at 8. Producer 2 commits 1 at 3, and aborts 5 at 7.
fn interleaved(bases: &[i64]) -> TestLog {
    let data = |producer_id, base_sequence| {
        let builder = BatchBuilder {
            attributes: 0x10,
            producer_id,
            producer_epoch: 0,
            base_sequence,
            ..BatchBuilder::default()
        };
        builder.build_records(&[(Some(b"k"), Some(b"value"))])
    };
    let marker = |id, end| {
        EndMarker {
            end,
            coordinator_epoch: CoordinatorEpoch(1),
        }
        .batch(ProducerId(id), ProducerEpoch(0), 0)
    };
    let (abort, commit) = (TransactionOutcome::Abort, TransactionOutcome::Commit);
    let batches = [
        data(1, 0),
        data(2, 0),
        marker(1, abort),
        marker(2, commit),
        data(1, 1),
        data(2, 1),
        data(1, 2),
        marker(2, abort),
        marker(1, commit),
    ];
    let log = TestLog::new(small());
    for (offset, batch) in (0..).zip(batches) {
        if bases.contains(&offset) {
            log.roll(0).unwrap();
        }
        lead(&log, batch.into(), 0);
    }
    log
}

/// The records that a `read_committed` consumer gets from any offset.
fn visible(log: &Log) -> Vec<i64> {
    let upper = log.last_stable_offset(log.log_end_offset());
    let is_visible = |&offset: &i64| match log.read_committed(ReadRequest {
        from: Offset(offset),
        upper,
        max_bytes: 1,
        min_one_batch: true,
    }) {
        Ok(result) => {
            let header = BatchHeader::parse(&result.read.bytes).unwrap();
            let is_aborted = result
                .aborted
                .iter()
                .any(|aborted| Some(aborted.producer_id) == header.producer_id);
            header.base_offset.0 == offset && header.record_count > 0 && !header.is_control() && !is_aborted
        }
        Err(StorageError::Damaged { .. }) => false,
        Err(error) => panic!("{error}"),
    };
    (0..upper.0).filter(is_visible).collect()
}

fn assert_nothing_aborted_is_visible(log: &Log) {
    let visible = visible(log);
    assert!(
        visible.iter().all(|offset| COMMITTED.contains(offset)),
        "{visible:?}"
    );
}

/// Flips the bit that tells an abort marker from a commit marker.
fn flip(log: TestLog, broker: Broker, offset: i64) -> TestLog {
    let position = try_read(&log, 0, offset, 1 << 20).unwrap().bytes.len();
    damage(log, broker, |log| {
        edit(&segment(log, 0), |bytes| bytes[position + 69] ^= 1);
    })
}

#[test]
fn a_flipped_batch_decides_no_transaction() {
    let source = interleaved(&[]);
    for broker in BROKERS {
        for offset in 0..9 {
            let log = flip(interleaved(&[]), broker, offset);
            assert_nothing_aborted_is_visible(&log);
            let log = damage(log, Broker::Stopped, |_| ());
            assert_nothing_aborted_is_visible(&log);
            repair_from(&log, &source);
            assert_eq!(
                (visible(&log), log.producers()),
                (COMMITTED.to_vec(), source.producers()),
                "{broker:?} {offset}"
            );
        }
    }
}

#[test]
fn a_skipped_marker_with_a_flipped_bit_keeps_its_outcome() {
    let cases = [
        (Broker::Running, 2, &COMMITTED[..]),
        (Broker::Running, 3, &COMMITTED),
        (Broker::Killed, 2, &COMMITTED),
        (Broker::Killed, 7, &COMMITTED),
        (Broker::Killed, 8, &COMMITTED),
        (Broker::Killed, 6, &[1, 4]),
    ];
    for (broker, offset, expected) in cases {
        let log = flip(interleaved(&[]), broker, offset);
        scrub(&log);
        log.skip_damaged(Offset(offset), Offset(offset + 1), &|_| None)
            .unwrap();
        let follower = TestLog::new(small());
        follower
            .append_as_follower(try_read(&log, 0, 9, 1 << 20).unwrap().bytes)
            .unwrap();
        for log in [log, follower] {
            assert_eq!(
                (visible(&log), log.open_transactions()),
                (expected.to_vec(), vec![]),
                "{broker:?} {offset}"
            );
        }
    }
}

#[test]
fn a_lost_outcome_must_be_chosen() {
    let log = damage(interleaved(&[2, 4]), Broker::Killed, |log| {
        for extension in ["log", "txnindex"] {
            fs::remove_file(segment(log, 2).with_extension(extension)).unwrap();
        }
        fs::remove_file(segment(log, 4).with_extension("snapshot")).unwrap();
    });
    let refused = log.skip_damaged(Offset(2), Offset(4), &|_| None).unwrap_err();
    assert!(
        refused.to_string().contains("producer 2 from offset 1"),
        "{refused}"
    );
    let chosen = |id| {
        Some(if id == ProducerId(2) {
            TransactionOutcome::Commit
        } else {
            TransactionOutcome::Abort
        })
    };
    log.skip_damaged(Offset(2), Offset(4), &chosen).unwrap();
    assert_eq!(visible(&log), COMMITTED);
}

#[test]
fn a_power_loss_during_a_repair_exposes_and_loses_nothing() {
    let changes: [fn(&mut Vec<u8>); 3] = [
        Vec::clear,
        |bytes| bytes[69] ^= 1,
        |bytes| drop(bytes.drain(10..20)),
    ];
    let source = interleaved(&[]);
    for change in changes {
        let log = interleaved(&[2, 6]);
        let log = damage(log, Broker::Killed, |log| {
            edit(&segment(log, 2), change);
            fs::remove_file(segment(log, 6).with_extension("snapshot")).unwrap();
        });
        log.flush().unwrap();
        let recorder = PowerLossRecorder::of(&log.dir());
        let points = recorder
            .moments(|| crate::fs::disk::faults::with(recorder.hook(), || repair_from(&log, &source)));
        for (seed, point) in (0..).zip(points) {
            let dir = tempfile::tempdir().unwrap();
            point.leave(DirectoryWriteOrdering::Files, seed, dir.path());
            let (log, report) = Log::open(dir.path(), small(), synced_below(9)).unwrap();
            assert_nothing_aborted_is_visible(&log);
            repair_from(&log, &source);
            assert_eq!(
                (report.lost, visible(&log)),
                (false, COMMITTED.to_vec()),
                "{}",
                point.before
            );
        }
    }
}
