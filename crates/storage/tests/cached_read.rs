//! Tests that page cache reads and `sendfile` agree with the plain read.

use std::{
    fs::File,
    io::{IoSliceMut, Read, Seek},
    os::{
        fd::AsFd,
        unix::{
            fs::{FileExt, MetadataExt},
            net::UnixStream,
        },
    },
    sync::Arc,
};

use proptest::prelude::*;
use protocol::Offset;
use rustix::io::{Errno, ReadWriteFlags, preadv2};
use storage::{FileRange, Log, LogConfig, ReadRequest, Records, TransferMode};

use crate::support::*;

const ALL: ReadRequest = ReadRequest {
    from: Offset::ZERO,
    upper: Offset(i64::MAX),
    max_bytes: 1 << 20,
    min_one_batch: true,
};

fn cached(log: &Arc<Log>, request: ReadRequest) -> Option<(Records, Offset)> {
    log.cached_read(request)?.records(TransferMode::ZeroCopy)
}

fn in_file(log: &Arc<Log>) -> FileRange {
    match cached(log, ALL) {
        Some((Records::File(range), _)) => range,
        _ => panic!("large batches that were just verified stay in their file"),
    }
}

/// The bytes that a peer would receive.
fn sent(records: Records) -> Vec<u8> {
    let mut range = match records {
        Records::Memory(bytes) => return bytes.to_vec(),
        Records::File(range) => range,
    };
    let (mut peer, mut bytes) = (tempfile::tempfile().expect("a file"), Vec::new());
    while range.remaining() > 0 {
        range.send(peer.as_fd(), 50_000).expect("sent").expect("cached");
    }
    peer.rewind()
        .and_then(|()| peer.read_to_end(&mut bytes))
        .expect("read");
    bytes
}

fn first_segment(log: &Log) -> File {
    let path = log.dir().join("00000000000000000000.log");
    File::options().read(true).write(true).open(path).expect("there")
}

/// A log of three large batches. `None` on a file system without `RWF_NOWAIT`, where every read is a plain read.
fn filled() -> Option<TestLog> {
    let test = TestLog::new(LogConfig::default());
    for _ in 0..3 {
        lead(&test, batch(1, 100_000), 0);
    }
    let probe = preadv2(
        first_segment(&test),
        &mut [IoSliceMut::new(&mut [0])],
        0,
        ReadWriteFlags::NOWAIT,
    );
    if probe == Err(Errno::OPNOTSUPP) {
        assert!(cached(&Arc::new(test.log), ALL).is_none());
        return None;
    }
    Some(test)
}

#[test]
fn after_a_restart_bytes_are_verified_before_a_zero_copy_send() {
    let Some(test) = filled() else { return };
    test.close(true).expect("closed");
    let (test, _) = test.reopen(clean(0));
    let log = Arc::new(test.log);
    first_segment(&log)
        .write_all_at(b"rot", 250_000)
        .expect("damaged");
    let sound = read(&log, 0);
    assert_eq!(sound.next_offset, Offset(2));
    assert!(sent(cached(&log, ALL).expect("cached").0) == sound.bytes);
    assert!(
        cached(
            &log,
            ReadRequest {
                from: Offset(2),
                ..ALL
            }
        )
        .is_none()
    );
    let verified = cached(
        &log,
        ReadRequest {
            upper: Offset(2),
            ..ALL
        },
    );
    assert!(matches!(verified, Some((Records::File(_), Offset(2)))));
}

#[test]
fn older_intact_batches_are_sent_from_their_file_and_damaged_ones_are_not() {
    for damaged in [None, Some(0), Some(1), Some(2)] {
        let Some(test) = filled() else { return };
        let stored = read(&test, 0).bytes;
        test.close(true).expect("closed");
        let (test, _) = test.reopen(clean(0));
        let (log, batch_len) = (Arc::new(test.log), stored.len() / 3);
        if let Some(index) = damaged {
            let position = (index * batch_len + 50_000) as u64;
            first_segment(&log)
                .write_all_at(b"rot", position)
                .expect("damaged");
        }
        let records = cached(&log, ALL).map(|(records, _)| records);
        assert_eq!(matches!(records, Some(Records::File(_))), damaged.is_none());
        let intact = &stored[..damaged.unwrap_or(3) * batch_len];
        assert!(records.map_or_default(sent) == intact, "{damaged:?}");
    }
}

#[test]
fn a_plain_read_is_sent_from_its_file_until_the_log_is_truncated() {
    let Some(test) = filled() else { return };
    test.close(true).expect("closed");
    let (test, _) = test.reopen(clean(0));
    let log = Arc::new(test.log);
    let plain = read(&log, 1);
    let range = log.file_range_of(&plain).expect("it has just been verified");
    assert!(sent(Records::File(range)) == plain.bytes);
    log.truncate_to(Offset(2)).expect("truncated");
    lead(&log, batch(1, 100_000), 1);
    assert!(log.file_range_of(&plain).is_none());
}

#[test]
fn after_a_miss_the_backlog_is_left_to_disk_threads_and_the_tail_is_not() {
    let Some(test) = filled() else { return };
    let log = Arc::new(test.log);
    for _ in 3..220 {
        lead(&log, batch(1, 100_000), 0);
    }
    let (mut file, mut stored) = (first_segment(&log), Vec::new());
    file.read_to_end(&mut stored).expect("read");
    assert!(cached(&log, ALL).is_some());
    // A short read counts as a miss. An evicted page may return too quickly to cause one.
    file.set_len(0).expect("emptied");
    assert!(cached(&log, ALL).is_none());
    file.write_all_at(&stored, 0).expect("restored");
    assert!(cached(&log, ALL).is_none());
    let is_cached = |offset| {
        cached(
            &log,
            ReadRequest {
                from: Offset(offset),
                ..ALL
            },
        )
        .is_some()
    };
    assert!(!is_cached(100));
    assert!(is_cached(200), "this reader is far ahead of the miss");
    assert!(is_cached(219));
}

#[test]
fn concurrently_truncated_bytes_are_neither_found_nor_sent() {
    let Some(test) = filled() else { return };
    let log = Arc::new(test.log);
    let (prepared, mut range) = (log.cached_read(ALL).expect("prepared"), in_file(&log));
    log.truncate_to(Offset(2)).expect("truncated");
    lead(&log, batch(1, 100_000), 1);
    assert!(prepared.records(TransferMode::Copy).is_none());
    assert!(prepared.records(TransferMode::ZeroCopy).is_none());
    assert!(
        range
            .send(tempfile::tempfile().expect("a file").as_fd(), 100)
            .is_err()
    );
    assert!(range.read(100).is_err());
}

#[test]
fn a_range_holds_no_file_open_and_continues_after_a_plain_read() {
    let Some(test) = filled() else { return };
    let log = Arc::new(test.log);
    let (expected, mut range) = (read(&log, 0).bytes, in_file(&log));
    for _ in 0..3 {
        log.roll(0).expect("rolled");
        lead(&log, batch(1, 1), 0);
        log.flush().expect("flushed");
    }
    let peer = tempfile::tempfile().expect("a file");
    assert_eq!(range.send(peer.as_fd(), 100).expect("no error"), None);
    let first = range.read(100).expect("opened again").to_vec();
    assert!([first, sent(Records::File(range))].concat() == expected);
}

/// Hands the third batch to a socket. Returns the peer, which has not read it yet, and the batch.
fn last_batch_in_socket(log: &Arc<Log>) -> (UnixStream, Vec<u8>) {
    let request = ReadRequest {
        from: Offset(2),
        ..ALL
    };
    let Some((Records::File(mut range), _)) = cached(log, request) else {
        panic!("a large batch that was just written stays in its file");
    };
    let (socket, peer) = UnixStream::pair().expect("sockets");
    while range.remaining() > 0 {
        range
            .send(socket.as_fd(), 1 << 20)
            .expect("sent")
            .expect("cached");
    }
    (peer, read(log, 2).bytes.to_vec())
}

#[test]
fn bytes_in_a_socket_survive_a_truncation_and_a_restart_before_it() {
    for restarts in [false, true] {
        let Some(mut test) = filled() else { return };
        test.flush().expect("flushed");
        let log = Arc::new(test.log);
        let (mut peer, expected) = last_batch_in_socket(&log);
        test.log = Arc::into_inner(log).expect("the range is gone");
        if restarts {
            test = test.reopen(synced_below(3)).0;
        }
        test.truncate_to(Offset(2)).expect("truncated");
        lead(&test, batch(2, 70_000), 1);
        let mut received = Vec::new();
        peer.read_to_end(&mut received).expect("read");
        assert!(
            received == expected,
            "changed in the socket; restarts: {restarts}"
        );

        test.flush().expect("flushed");
        let (test, report) = test.reopen(synced_below(0));
        assert_eq!((report.lost, report.bytes_cut), (false, 0));
        assert_eq!(read_all(&test, 0, 1 << 20), [(0, 0, 0), (1, 1, 0), (2, 3, 1)]);
    }
}

#[test]
fn a_truncation_copies_nothing_if_the_removed_bytes_were_never_sent() {
    let Some(test) = filled() else { return };
    let log = Arc::new(test.log);
    let _unread = last_batch_in_socket(&log);
    lead(&log, batch(1, 100), 0);
    let inode = || first_segment(&log).metadata().expect("there").ino();
    let before = inode();
    log.truncate_to(Offset(3)).expect("truncated");
    assert_eq!(inode(), before);
}

#[test]
fn a_range_is_verified_again_when_it_is_read_from_the_disk() {
    let Some(test) = filled() else { return };
    let log = Arc::new(test.log);
    let (mut range, peer) = (in_file(&log), tempfile::tempfile().expect("a file"));
    assert_eq!(range.send(peer.as_fd(), 150_000).expect("sent"), Some(150_000));
    first_segment(&log)
        .write_all_at(b"rot", 180_000)
        .expect("damaged");
    let error = range.read(100).expect_err("the second batch is damaged");
    assert!(error.to_string().contains("00000000000000000000.log"), "{error}");
    assert_eq!(range.send(peer.as_fd(), 100).expect("no error"), None);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// Either read may stop a few batches earlier, depending on which index entries it has.
    #[test]
    fn a_cached_read_agrees_with_the_plain_one(
        batches in prop::collection::vec((0..2_i64, 1..4_usize, prop_oneof![1..200_usize, 5_000..40_000_usize]), 1..30),
        reads in prop::collection::vec((0..60_i64, 1..60_i64, 1..400_000_usize, any::<bool>()), 40),
        restarts in any::<bool>(),
    ) {
        let mut test = TestLog::new(LogConfig { segment_bytes: 500_000, ..LogConfig::default() });
        for (gap, count, len) in batches {
            test.append_as_follower(placed(test.log_end_offset().0 + gap, 0, count, len))?;
        }
        if restarts {
            test.close(true)?;
            test = test.reopen(clean(0)).0;
        }
        let log = Arc::new(test.log);
        for (from, span, max_bytes, min_one_batch) in reads {
            let request = ReadRequest { from: Offset(from), upper: Offset(from + span), max_bytes, min_one_batch };
            let Some((records, next)) = cached(&log, request) else { continue };
            let (bytes, plain) = (sent(records), log.read(request)?.bytes);
            let found = headers(&bytes.clone().into());
            prop_assert_eq!(bytes.is_empty(), plain.is_empty());
            prop_assert!(bytes.starts_with(&plain) || plain.starts_with(&bytes));
            prop_assert!(bytes.len() <= max_bytes || (min_one_batch && found.len() == 1));
            prop_assert_eq!(next.0, found.last().map_or(from, |&(_, last, _)| last + 1));
            prop_assert!(next <= request.upper);
        }
    }
}
