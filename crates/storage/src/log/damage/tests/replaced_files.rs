//! Tests with segment files that an operator has overwritten.

use super::*;

fn kept_files(log: &Log) -> Vec<Vec<u8>> {
    let paths = fs::read_dir(log.dir())
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let kept = paths.filter(|path| path.extension().is_some_and(|extension| extension == "damaged"));
    kept.map(|path| fs::read(path).unwrap()).collect()
}

#[test]
fn an_open_file_is_restored_and_its_replacement_is_kept() {
    let log = written();
    let (own, path) = (files(&log), segment(&log, 30));
    let older = &own[&Offset(30)][..2 * SIZE];
    fs::remove_file(&path).unwrap();
    fs::write(&path, older).unwrap();
    log.check_files().unwrap();
    assert_eq!(kept_files(&log), [older]);
    let mut paths = fs::read_dir(log.dir())
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let kept = paths
        .find(|path| path.to_string_lossy().ends_with(".damaged"))
        .unwrap();
    let dumped = dump_segment(&kept, &DumpOptions::default(), &mut Vec::new()).unwrap();
    assert_eq!(dumped.entries, 2);
    assert_eq!((ranges(&log), files(&log)), (vec![], own));
}

#[test]
fn a_backup_replaces_the_open_file_that_stands_in_for_a_missing_segment() {
    let own = files(&written());
    let log = damage(written(), Broker::Stopped, |log| {
        fs::remove_file(segment(log, 10)).unwrap();
    });
    let path = segment(&log, 10);
    log.segment_at(Offset(10)).0.file().unwrap();
    fs::remove_file(&path).unwrap();
    fs::write(&path, &own[&Offset(10)]).unwrap();
    log.check_files().unwrap();
    assert_eq!(
        (ranges(&log), kept_files(&log), files(&log)),
        (vec![], vec![], own)
    );
}

#[test]
fn a_killed_log_keeps_its_segments_after_an_unsynced_one_that_is_missing_or_cut() {
    let own = files(&written());
    let killed = OpenOptions {
        has_page_cache: true,
        ..synced_below(0)
    };
    for wrong in [None, Some(&own[&Offset(10)][..70])] {
        let log = written();
        let path = segment(&log, 10);
        wrong
            .map_or_else(|| fs::remove_file(&path), |bytes| fs::write(&path, bytes))
            .unwrap();
        let (log, report) = log.reopen(killed);
        assert!(report.lost);
        assert_eq!(
            log.expected_epochs().entries(),
            written().expected_epochs().entries()
        );
        assert_eq!((log.log_end_offset(), ranges(&log)), (Offset(40), vec![(10, 20)]));
        assert_repaired(&log, &written(), (10, 20), "");
    }
}

#[test]
fn a_killed_log_ends_at_a_missing_segment_in_which_an_unknown_epoch_may_begin() {
    let log = written();
    fs::remove_file(segment(&log, 10)).unwrap();
    fs::remove_file(log.dir().join(EPOCH_CHECKPOINT_FILE)).unwrap();
    let (log, report) = log.reopen(OpenOptions {
        has_page_cache: true,
        ..synced_below(0)
    });
    assert_eq!((log.log_end_offset(), report.lost), (Offset(10), true));
    assert_eq!(kept_files(&log).len(), 2);
}

#[test]
fn a_hole_from_an_overwritten_active_segment_is_found_without_a_scrub() {
    for broker in BROKERS {
        for rolls in [false, true] {
            let (log, source) = (written(), written());
            edit(&segment(&log, 30), |bytes| bytes.truncate(2 * SIZE));
            for log in [&log, &source] {
                lead(log, batch(2, 10), 4);
                if rolls {
                    log.roll(0).unwrap();
                }
            }
            if broker != Broker::Stopped {
                log.check_files().unwrap();
            }
            let log = damage(log, broker, |_| ());
            let case = format!("{broker:?} {rolls}");
            assert_eq!(ranges(&log), [(34, 40)], "{case}");
            assert_repaired(&log, &source, (34, 40), &case);
        }
    }
}
