//! Tests with sectors that give EIO.

use super::*;
use crate::fs::bad_sector::BadSector;
use crate::test_support::unclean;

/// Two segments of ten batches. Each batch has one record and 3,070 bytes.
fn large() -> TestLog {
    let log = TestLog::new(LogConfig {
        segment_bytes: 31_000,
        ..small()
    });
    for _ in 0..20 {
        assert_eq!(lead(&log, batch(1, 3000), 1).bytes, 3070);
    }
    log.flush().unwrap();
    log
}

fn kept_files(log: &Log) -> Vec<Vec<u8>> {
    let paths = fs::read_dir(log.dir())
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let kept = paths.filter(|path| path.extension().is_some_and(|extension| extension == "damaged"));
    kept.map(|path| fs::read(path).unwrap()).collect()
}

#[test]
fn an_unreadable_block_costs_only_its_batches_and_is_repaired() {
    let source = large();
    for broker in BROKERS {
        for (base, position, range) in [
            (0, 0, (0, 2)),
            (0, 13_000, (4, 6)),
            (0, 30_000, (9, 10)),
            (10, 13_000, (14, 16)),
            (10, 30_000, (19, 20)),
        ] {
            if (broker, range.1) == (Broker::Killed, 20) {
                continue;
            }
            let mut sector = None;
            let log = damage(large(), broker, |log| {
                sector = Some(BadSector::at(&segment(log, base), position));
            });
            scrub(&log);
            assert_repaired(&log, &source, range, &format!("{broker:?} {range:?}"));
        }
    }
}

#[test]
fn a_range_is_served_again_when_the_error_has_passed() {
    let log = large();
    let (intact, sector) = (readable(&log, 1), BadSector::at(&segment(&log, 0), 13_000));
    assert_eq!(readable(&log, 1 << 20).len(), 18);
    assert_eq!(log.find_readable_again(), None);
    drop(sector);
    log.scrub.lock().next_reread = None;
    log.rescan(log.find_readable_again().unwrap()).unwrap();
    assert_eq!(readable(&log, 1), intact);
}

#[test]
fn unreadable_bytes_above_the_recovery_point_are_never_truncated() {
    for (position, is_alone, opens) in [
        (13_000, false, true),
        (30_000, false, false),
        (13_000, true, false),
        (30_000, true, false),
    ] {
        let log = large();
        let (intact, sector) = (readable(&log, 1), BadSector::at(&segment(&log, 10), position));
        let options = OpenOptions {
            is_alone,
            ..synced_below(11)
        };
        match Log::open(&log.dir(), small(), options) {
            Ok((log, report)) => assert!(opens && !report.lost && ranges(&log) == [(14, 16)]),
            Err(error) => assert!(!opens && !error.is_failing_disk(), "{error}"),
        }
        drop(sector);
        let (log, report) = log.reopen(options);
        assert_eq!((report.lost, readable(&log, 1)), (false, intact));
    }
}

#[test]
fn a_repair_keeps_the_old_file_only_if_it_has_other_unreadable_bytes() {
    let source = large();
    for positions in [&[13_000][..], &[13_000, 30_000]] {
        let log = large();
        let path = segment(&log, 0);
        let intact = fs::read(&path).unwrap();
        let _sectors: Vec<_> = positions.iter().map(|&at| BadSector::at(&path, at)).collect();
        scrub(&log);
        log.repair(
            Offset(4),
            Offset(6),
            try_read(&source, 4, 6, 1 << 20).unwrap().bytes,
        )
        .unwrap();
        scrub(&log);
        assert_eq!(ranges(&log).len(), positions.len() - 1);
        assert_eq!(kept_files(&log), vec![intact; positions.len() - 1]);
    }
}

#[test]
fn a_disk_that_cannot_read_its_identity_either_has_failed() {
    let log = large();
    let identity = log.dir().with_file_name("meta.properties");
    fs::write(&identity, "version=1").unwrap();
    let _sectors = [identity, segment(&log, 0), segment(&log, 10)].map(|path| BadSector::at(&path, 0));
    assert!(try_read(&log, 0, 20, 1).unwrap_err().is_failing_disk());
    assert!(log.scrub(Offset::ZERO, 1).unwrap_err().is_failing_disk());
    assert!(Log::open(&log.dir(), small(), unclean()).is_err_and(|error| error.is_failing_disk()));
    assert_eq!(ranges(&log), []);
}

#[test]
fn every_other_file_of_a_replica_may_be_unreadable() {
    let source = written();
    source.close(true).unwrap();
    for file in fs::read_dir(source.dir()).unwrap() {
        let name = PathBuf::from(file.unwrap().file_name());
        if name.extension().is_some_and(|extension| extension == "log") {
            continue;
        }
        let mut sector = None;
        let log = damage(written(), Broker::Stopped, |log| {
            sector = Some(BadSector::at(&log.dir().join(&name), 0));
        });
        scrub(&log);
        assert_eq!(readable(&log, 1), readable(&source, 1), "{name:?}");
    }
}
