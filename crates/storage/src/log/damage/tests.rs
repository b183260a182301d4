//! Tests that damage becomes the smallest range, and that a repair or a skip ends it.

mod replaced_files;
mod transactions;
mod unreadable;

use std::{collections::BTreeMap, fs, path::PathBuf};

use bytes::Bytes;
use protocol::{
    LeaderEpoch,
    batch::{BatchBuilder, HEADER_LEN},
};

use super::*;
use crate::dump::{DumpOptions, dump_segment};
use crate::format::{DAMAGED_RANGES_FILE, EPOCH_CHECKPOINT_FILE, IMPORTED_EPOCHS_FILE, LOG_SUMMARY_FILE};
use crate::fs::disk::power_loss::{DirectoryWriteOrdering, PowerLossRecorder};
use crate::test_support::{TestLog, batch, headers, lead, placed, read_all, small, synced_below, try_read};
use crate::{LogConfig, OpenOptions, verify_closed_log};

/// The size of each batch of [`written`].
const SIZE: usize = 95;

/// The state of the broker while its files are changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Broker {
    Running,
    Stopped,
    Killed,
}

const BROKERS: [Broker; 3] = [Broker::Running, Broker::Stopped, Broker::Killed];

/// Four segments of five batches of two records. Epoch 2 begins at offset 14, and epoch 4 at 28.
fn written() -> TestLog {
    let log = TestLog::new(small());
    for index in 0..20 {
        if index % 5 == 0 {
            log.roll(0).unwrap();
        }
        assert_eq!(lead(&log, batch(2, 10), index / 7 * 2).bytes, SIZE as u64);
    }
    log.flush().unwrap();
    log
}

fn segment(log: &Log, base: i64) -> PathBuf {
    FileKind::Log.path(&log.dir(), Offset(base))
}

fn edit(path: &std::path::Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

fn damage(log: TestLog, broker: Broker, change: impl FnOnce(&Log)) -> TestLog {
    let (start, end) = (log.log_start_offset(), log.flush().unwrap());
    if broker == Broker::Stopped {
        log.close(true).unwrap();
    }
    change(&log);
    if broker == Broker::Running {
        return log;
    }
    let (log, report) = log.reopen(OpenOptions {
        clean_shutdown: broker == Broker::Stopped,
        log_start_offset: start,
        ..synced_below(end.0)
    });
    assert_eq!(
        (report.lost, log.log_start_offset(), log.log_end_offset()),
        (false, start, end)
    );
    log
}

/// The unskipped ranges, with adjacent ones joined.
pub(in crate::log) fn ranges(log: &Log) -> Vec<(i64, i64)> {
    let mut joined: Vec<(i64, i64)> = Vec::new();
    for range in log.damaged_ranges().iter().filter(|range| !range.skipped) {
        match joined.last_mut() {
            Some((_, end)) if *end == range.start.0 => *end = range.end.0,
            _ => joined.push((range.start.0, range.end.0)),
        }
    }
    joined
}

pub(in crate::log) fn scrub(log: &Log) {
    let mut from = Offset::ZERO;
    while let Some(next) = log.scrub(from, 200).unwrap().next {
        assert!(next > from);
        from = next;
    }
}

/// The batches that a reader gets if it continues after each damaged range.
fn readable(log: &Log, max_bytes: usize) -> Vec<(i64, i64, i32)> {
    let (mut from, mut all) = (log.log_start_offset(), Vec::new());
    while from < log.log_end_offset() {
        let next = match try_read(log, from.0, i64::MAX, max_bytes) {
            Ok(read) => {
                all.extend(headers(&read.bytes));
                read.next_offset
            }
            Err(StorageError::Damaged { end, .. }) => end,
            Err(error) => panic!("{error}"),
        };
        assert!(next > from);
        from = next;
    }
    all
}

/// Repairs every range, two batches at a time.
pub(in crate::log) fn repair_from(log: &Log, source: &Log) {
    while let Some(range) = log.damaged_ranges().first() {
        let read = try_read(source, range.start.0, range.end.0, 2 * SIZE).unwrap();
        let end = read.first.map_or(range.end, |_| read.next_offset);
        log.repair(range.start, end, read.bytes).unwrap();
    }
}

fn files(log: &Log) -> BTreeMap<Offset, Vec<u8>> {
    let segments = log.segments.load();
    segments
        .iter()
        .map(|listed| (listed.base(), fs::read(listed.path(FileKind::Log)).unwrap()))
        .collect()
}

fn assert_repaired(log: &Log, source: &Log, (start, end): (i64, i64), case: &str) {
    let mut intact = readable(source, 1);
    intact.retain(|batch| !(start..end).contains(&batch.1));
    assert_eq!(readable(log, 1), intact, "{case}");
    assert_eq!(readable(log, 1 << 20), intact, "{case}");
    assert_eq!(ranges(log), [(start, end)], "{case}");
    repair_from(log, source);
    scrub(log);
    assert_eq!(readable(log, 1), readable(source, 1), "{case}");
    assert!(!log.dir().join(DAMAGED_RANGES_FILE).exists(), "{case}");
}

#[test]
fn a_flip_in_any_field_costs_one_batch_until_it_is_repaired() {
    let source = written();
    // The base offset, the length, the epoch, the magic, the last offset delta and a record.
    let flips = [
        (3, 1),
        (7, 1),
        (7, 2),
        (7, 128),
        (8, 64),
        (11, 1),
        (15, 1),
        (15, 2),
        (16, 1),
        (26, 1),
        (70, 1),
    ];
    for broker in BROKERS {
        let mut log = written();
        for (index, (at, mask)) in [0, 7, 9, 17, 19]
            .into_iter()
            .flat_map(|index| flips.map(|flip| (index, flip)))
        {
            let case = format!("{broker:?}, batch {index}, byte {at}, mask {mask}");
            log = damage(log, broker, |log| {
                edit(&segment(log, index / 5 * 10), |bytes| {
                    bytes[index as usize % 5 * SIZE + at] ^= mask;
                });
                let found = verify_closed_log(&log.dir(), Offset(0), Offset(40)).unwrap();
                assert_eq!(found.map(|range| range.start.0), Some(2 * index), "{case}");
            });
            assert_repaired(&log, &source, (2 * index, 2 * index + 2), &case);
            assert_eq!(files(&log), files(&source), "{case}");
        }
    }
}

#[test]
fn a_shifted_batch_is_found_where_gaps_are_allowed() {
    let source = written();
    for (index, mask) in [(1, 1), (1, 2), (2, 8), (4, 1), (4, 8), (19, 64)] {
        let log = damage(written(), Broker::Stopped, |log| {
            fs::remove_file(log.dir().join(LOG_SUMMARY_FILE)).unwrap();
            edit(&segment(log, index / 5 * 10), |bytes| {
                bytes[index as usize % 5 * SIZE + 7] ^= mask;
            });
        });
        assert_repaired(
            &log,
            &source,
            (2 * index, 2 * index + 2),
            &format!("{index} {mask}"),
        );
    }
}

#[test]
fn missing_and_shortened_segments_are_found_at_every_start() {
    fn remove(log: &Log, base: i64) {
        fs::remove_file(segment(log, base)).unwrap();
    }
    type Case = (fn(&Log), (i64, i64));
    let cases: [Case; 7] = [
        (|log| remove(log, 10), (10, 20)),
        (
            |log| [0, 10].into_iter().for_each(|base| remove(log, base)),
            (0, 20),
        ),
        (
            |log| {
                for kind in ["log", "index", "timeindex", "summary", "snapshot"] {
                    fs::remove_file(segment(log, 20).with_extension(kind)).unwrap();
                }
            },
            (20, 30),
        ),
        (|log| edit(&segment(log, 10), Vec::clear), (10, 20)),
        (
            |log| edit(&segment(log, 10), |bytes| bytes.truncate(2 * SIZE)),
            (14, 20),
        ),
        (
            |log| edit(&segment(log, 0), |bytes| bytes.truncate(SIZE + 70)),
            (2, 10),
        ),
        (
            |log| edit(&segment(log, 10), |bytes| drop(bytes.drain(SIZE..2 * SIZE))),
            (12, 14),
        ),
    ];
    let source = written();
    for (broker, (change, range)) in BROKERS
        .into_iter()
        .flat_map(|broker| cases.map(|case| (broker, case)))
    {
        // After a restart, no sealed segment is open.
        let mut log = damage(damage(written(), Broker::Stopped, |_| ()), broker, change);
        let case = format!("{broker:?} {range:?}");
        if broker != Broker::Running {
            assert_eq!(ranges(&log), [range], "{case}");
            log = damage(log, broker, |log| {
                edit(&log.dir().join(DAMAGED_RANGES_FILE), |bytes| bytes[12] ^= 1);
            });
            assert_eq!(ranges(&log), [range], "{case}");
        }
        assert_repaired(&log, &source, range, &case);
        assert_eq!(files(&log), files(&source), "{case}");
    }
}

#[test]
fn a_log_that_starts_inside_a_missing_batch_is_repaired() {
    let (log, source) = (written(), written());
    log.advance_log_start(Offset(13)).unwrap();
    source.advance_log_start(Offset(13)).unwrap();
    let log = damage(log, Broker::Killed, |log| {
        for kind in ["log", "index", "timeindex", "summary"] {
            fs::remove_file(segment(log, 10).with_extension(kind)).unwrap();
        }
    });
    assert_repaired(&log, &source, (13, 20), "");
}

#[test]
fn the_scrubber_saves_an_open_file_and_accepts_one_that_was_put_back() {
    let log = written();
    let original = files(&log);
    fs::remove_file(segment(&log, 30)).unwrap();
    fs::remove_file(segment(&log, 0)).unwrap();
    scrub(&log);
    assert_eq!(ranges(&log), [(0, 10)]);
    fs::write(segment(&log, 0), &original[&Offset(0)]).unwrap();
    scrub(&log);
    assert_eq!((ranges(&log), files(&log)), (vec![], original));
}

#[test]
fn a_shortened_active_segment_stays_writable() {
    let (log, source) = (written(), written());
    edit(&segment(&log, 30), |bytes| bytes.truncate(SIZE));
    scrub(&log);
    lead(&log, batch(2, 10), 4);
    lead(&source, batch(2, 10), 4);
    assert_repaired(&log, &source, (32, 40), "");
}

#[test]
fn a_flip_above_the_recovery_point_keeps_the_later_batches() {
    for at in [7, 14, 70] {
        let log = written();
        edit(&segment(&log, 20), |bytes| bytes[SIZE + at] ^= 1);
        assert_repaired(
            &log.reopen(synced_below(0)).0,
            &written(),
            (22, 24),
            &at.to_string(),
        );
    }
    let log = written();
    edit(&segment(&log, 30), |bytes| bytes[4 * SIZE + 5] ^= 2);
    let (log, report) = log.reopen(synced_below(0));
    assert_eq!((log.log_end_offset(), report.lost), (Offset(38), true));
}

#[test]
fn a_wrong_leader_epoch_checkpoint_is_rebuilt() {
    let wrong = [
        "3\n0 0\n3 14\n4 28",
        "3\n0 0\n2 15\n4 28",
        "3\n0 0\n2 14\n5 28",
        "3\n0 1\n2 14\n4 28",
        "2\n0 0\n2 14",
        "0",
    ];
    for broker in BROKERS {
        for text in wrong {
            let log = written();
            let path = log.dir().join(EPOCH_CHECKPOINT_FILE);
            let right = fs::read(&path).unwrap();
            let log = damage(log, broker, |_| fs::write(&path, format!("0\n{text}\n")).unwrap());
            assert_eq!(
                log.expected_epochs().to_text().as_bytes(),
                right,
                "{broker:?} {text:?}"
            );
            scrub(&log);
            assert_eq!((ranges(&log), fs::read(&path).unwrap()), (vec![], right));
        }
    }
}

#[test]
fn older_epochs_with_a_matching_summary_damage_no_batch() {
    let log = written();
    let paths = [EPOCH_CHECKPOINT_FILE, LOG_SUMMARY_FILE].map(|name| log.dir().join(name));
    let older = paths.map(|path| (fs::read(&path).unwrap(), path));
    lead(&log, [batch(1, 1), batch(1, 1)].concat().into(), 6);
    let log = damage(log, Broker::Stopped, |_| {
        for (bytes, path) in &older {
            fs::write(path, bytes).unwrap();
        }
    });
    assert_eq!(
        (ranges(&log), log.epoch_start(LeaderEpoch(6))),
        (vec![], Some(Offset(40)))
    );
}

#[test]
fn a_followers_gaps_stay_explained() {
    let mut log = written();
    for (broker, base) in BROKERS.into_iter().zip([50, 1 << 20, 1 << 21]) {
        log.append_as_follower(placed(base, 4, 1, 1)).unwrap();
        log = damage(log, broker, |_| ());
        scrub(&log);
        assert_eq!(read_all(&log, 0, 1).last(), Some(&(base, base, 4)));
    }
}

#[test]
fn kafkas_gaps_between_segments_are_accepted_only_after_an_import() {
    let log = damage(written(), Broker::Stopped, |log| {
        fs::write(log.dir().with_file_name(IMPORTED_EPOCHS_FILE), "").unwrap();
        fs::remove_file(log.dir().join(LOG_SUMMARY_FILE)).unwrap();
        fs::remove_file(segment(log, 0).with_extension("summary")).unwrap();
        fs::write(segment(log, 0).with_extension("index"), "").unwrap();
        edit(&segment(log, 0), |bytes| bytes.truncate(SIZE));
    });
    assert_eq!(read_all(&log, 0, 1)[..3], [(0, 1, 0), (9, 9, 0), (10, 11, 0)]);
    let log = damage(log, Broker::Stopped, |log| edit(&segment(log, 10), Vec::clear));
    assert_eq!(ranges(&log), [(10, 20)]);
}

#[test]
fn a_copy_steps_over_a_range_and_repairs_it_in_any_order() {
    let (log, source) = (TestLog::new(small()), written());
    let read = |from, upper| try_read(&source, from, upper, 1 << 20).unwrap().bytes;
    log.append_as_follower(read(0, 10)).unwrap();
    let (start, end) = (Offset(10), Offset(20));
    let range = DamagedRange {
        start,
        end,
        cause: "two\nlines".into(),
        skipped: false,
    };
    log.append_damaged_range(range, &source.epochs_between(start, end))
        .unwrap();
    let log = log.reopen(synced_below(0)).0;
    assert_eq!(
        (log.log_end_offset(), log.last_epoch()),
        (end, Some(LeaderEpoch(2)))
    );
    log.append_as_follower(read(20, 30)).unwrap();
    log.append_as_follower(read(30, 40)).unwrap();
    log.repair(Offset(14), Offset(16), read(14, 20)).unwrap();
    let log = damage(log, Broker::Killed, |_| ());
    assert_eq!(ranges(&log), [(10, 14), (16, 20)]);
    log.repair(Offset(16), end, read(16, 20)).unwrap();
    assert_repaired(&log, &source, (10, 14), "");
}

#[test]
fn a_repair_rejects_batches_that_do_not_fit() {
    let log = damage(written(), Broker::Running, |log| {
        edit(&segment(log, 0), |bytes| bytes[SIZE + 70] ^= 1);
    });
    scrub(&log);
    let before = files(&log);
    let flipped = Bytes::copy_from_slice(&before[&Offset(0)][SIZE..2 * SIZE]);
    for (end, batches) in [
        (4, placed(2, 1, 2, 10)),
        (4, placed(1, 0, 2, 10)),
        (4, placed(2, 0, 3, 10)),
        (6, placed(2, 0, 4, 10)),
        (4, flipped),
    ] {
        let repaired = log.repair(Offset(2), Offset(end), batches);
        assert!(
            matches!(repaired, Err(StorageError::RepairRejected { .. })),
            "{repaired:?}"
        );
    }
    assert_eq!((ranges(&log), files(&log)), (vec![(2, 4)], before));
}

#[test]
fn a_skipped_range_keeps_its_bytes_and_can_still_be_repaired() {
    let log = damage(written(), Broker::Killed, |log| {
        edit(&segment(log, 30), |bytes| bytes[SIZE + 70] ^= 1);
    });
    let invalid = files(&log)[&Offset(30)][SIZE..2 * SIZE].to_vec();
    log.skip_damaged(Offset(0), Offset(40), &|_| None).unwrap();
    let log = damage(log, Broker::Killed, |_| ());
    scrub(&log);
    assert!(matches!(
        log.damaged_ranges()[..],
        [DamagedRange { skipped: true, .. }]
    ));
    assert_eq!(read_all(&log, 32, 1)[..2], [(33, 33, 4), (34, 35, 4)]);
    assert_eq!(
        fs::read(segment(&log, 32).with_extension("damaged")).unwrap(),
        invalid
    );
    let source = written();
    repair_from(&log, &source);
    assert_eq!(files(&log)[&Offset(30)], files(&source)[&Offset(30)]);
}

#[test]
fn truncation_and_retention_pass_damage() {
    let log = damage(written(), Broker::Stopped, |log| {
        fs::remove_file(segment(log, 0)).unwrap();
        edit(&segment(log, 20), |bytes| bytes[16] ^= 1);
    });
    log.truncate_to(Offset(24)).unwrap();
    assert_eq!(
        (ranges(&log), log.log_end_offset()),
        (vec![(0, 10), (20, 22)], Offset(24))
    );
    log.truncate_to(Offset(21)).unwrap();
    assert_eq!((ranges(&log), log.log_end_offset()), (vec![(0, 10)], Offset(20)));
    assert_eq!(log.delete_expired(Some(0), Offset(20)).unwrap(), 0);
    assert_eq!(log.delete_expired(Some(i64::MAX), Offset(20)).unwrap(), 2);
    assert_eq!(ranges(&log), []);
}

#[test]
fn the_scrubber_rebuilds_wrong_derived_files() {
    let log = TestLog::new(small());
    for time in 0..30 {
        lead(&log, crate::test_support::valued("value", 100 + 2 * time), 0);
    }
    let base = log.segments.load()[1].base().0;
    for (kind, at) in [("timeindex", 11), ("index", 7), ("summary", 3), ("snapshot", 3)] {
        let path = segment(&log, if kind == "index" { 0 } else { base }).with_extension(kind);
        edit(&path, |bytes| bytes[at] ^= 6);
        let wrong = fs::read(&path).unwrap();
        for offset in 0..30 {
            assert_eq!(
                log.offset_for_timestamp(100 + 2 * offset)
                    .unwrap()
                    .unwrap()
                    .offset
                    .0,
                offset
            );
        }
        scrub(&log);
        assert_ne!(fs::read(&path).unwrap(), wrong, "{kind}");
    }
    assert_eq!(ranges(&log), []);
}

#[test]
fn batches_inside_a_damaged_record_are_not_believed() {
    const FAKES: usize = 3000;
    let fake = |base, size: usize| {
        let mut header = placed(base, 0, 1, 1)[..HEADER_LEN].to_vec();
        header[8..12].copy_from_slice(&(size as u32 - 12).to_be_bytes());
        header
    };
    // Each fake header claims all following bytes, up to a final one that is consistent with it.
    let fakes = (0..FAKES)
        .flat_map(|i| fake(1, (FAKES - i) * HEADER_LEN))
        .chain(fake(2, HEADER_LEN));
    for value in [placed(1, 0, 1, 1).to_vec(), fakes.collect()] {
        let log = TestLog::new(LogConfig::default());
        let outer = BatchBuilder::default().build_records(&[(None, Some(&value))]);
        let inner_at = outer.len() - value.len() - 1;
        lead(&log, outer.into(), 0);
        lead(&log, batch(2, 10), 0);
        edit(&segment(&log, 0), |bytes| {
            bytes[8..12].copy_from_slice(&(inner_at as u32 - 12).to_be_bytes());
        });
        assert_eq!(readable(&log, 1), [(1, 2, 0)]);
    }
}

#[test]
fn a_batch_inside_a_record_between_two_holes_is_not_believed() {
    let log = TestLog::new(LogConfig::default());
    let value = placed(1, 0, 1, 1).to_vec();
    let outer = BatchBuilder::default().build_records(&[(None, Some(&value))]);
    let second = outer.len();
    lead(&log, outer.into(), 0);
    lead(&log, batch(2, 10), 0);
    lead(&log, batch(2, 10), 0);
    let log = damage(log, Broker::Killed, |log| {
        edit(&segment(log, 0), |bytes| {
            bytes[..HEADER_LEN].fill(0);
            bytes[second..second + SIZE].fill(0);
        });
    });
    assert_eq!(ranges(&log), [(0, 3)]);
}

#[test]
fn a_dump_fails_on_wrong_offsets_and_missing_batches() {
    let changes: [fn(&mut Vec<u8>); 3] = [
        |bytes| bytes[SIZE + 7] ^= 1,
        |bytes| bytes[4 * SIZE + 3] ^= 1,
        |bytes| bytes.truncate(SIZE),
    ];
    for change in changes {
        let log = written();
        let is_sound = || {
            dump_segment(&segment(&log, 0), &DumpOptions::default(), &mut io::sink())
                .unwrap()
                .is_sound()
        };
        assert!(is_sound());
        edit(&segment(&log, 0), change);
        assert!(!is_sound());
    }
}
