//! Logs whose files the file cache closes between operations.

use std::os::unix::fs::FileExt;

use protocol::Offset;
use rustix::io::Errno;

use crate::format::FileKind;
use crate::fs::disk::faults;
use crate::fs::file_cache::FileCache;
use crate::test_support::{TestLog, batch, lead, read_all, small, try_lead};
use crate::{Log, LogConfig};

fn append(log: &Log) {
    lead(log, batch(1, 100), 0);
}

fn one_segment() -> LogConfig {
    LogConfig {
        segment_bytes: 1 << 20,
        ..small()
    }
}

#[test]
fn many_logs_append_roll_truncate_and_read_with_two_open_files() {
    let cache = FileCache::for_this_thread(2);
    let logs: Vec<_> = (0..6).map(|_| TestLog::new(small())).collect();
    let each = |operation: &dyn Fn(&Log)| logs.iter().for_each(|log| operation(log));
    for _ in 0..30 {
        each(&append);
    }
    assert_eq!(cache.open_files(), 2);
    each(&|log| assert!(log.segments.load().len() > 1));
    each(&|log| assert_eq!(log.flush().expect("flush"), Offset(30)));
    each(&append);
    each(&|log| log.truncate_to(Offset(7)).expect("truncate"));
    each(&append);
    each(&append);
    each(&|log| assert_eq!(log.flush().expect("flush"), Offset(9)));
    each(&|log| assert_eq!(read_all(log, 0, 1 << 20).len(), 9));
    each(&|log| log.close(true).expect("close"));
}

#[test]
fn a_closed_file_is_found_in_its_renamed_directory() {
    FileCache::for_this_thread(1);
    let log = TestLog::new(one_segment());
    append(&log);
    let _other = TestLog::new(one_segment());
    assert!(log.active().file_if_open().is_none());
    log.rename_dir(&log.dir().with_extension("moved"))
        .expect("rename");
    append(&log);
    assert_eq!(log.flush().expect("flush"), Offset(2));
    assert_eq!(read_all(&log, 0, 1 << 20).len(), 2);
}

/// After a failed write-back and the eviction of the inode, fdatasync succeeds and the file reads as the disk has it.
#[test]
fn a_write_that_was_lost_while_the_file_was_closed_fails_the_sync() {
    FileCache::for_this_thread(1);
    let log = TestLog::new(one_segment());
    append(&log);
    log.flush().expect("flush");
    let synced = log.active().size();
    append(&log);
    let _other = TestLog::new(one_segment());
    let path = FileKind::Log.path(&log.dir(), Offset::ZERO);
    let file = std::fs::File::options().write(true).open(path).expect("open");
    file.write_all_at(&vec![0; (log.active().size() - synced) as usize], synced)
        .expect("write");
    append(&log);
    let error = log.flush().expect_err("the second batch is gone").to_string();
    assert!(error.contains("did not reach the disk"), "{error}");
    assert!(log.has_failed());
    assert_eq!(log.recovery_point(), Offset(1));
}

#[test]
fn a_removed_segment_needs_no_sync_and_keeps_no_file_open() {
    let cache = FileCache::for_this_thread(4);
    let log = TestLog::new(one_segment());
    append(&log);
    let removed = log.active();
    // The new segment gets the same file name.
    log.truncate_fully_and_start_at(Offset::ZERO).expect("truncate");
    removed.sync_data().expect("nothing to sync");
    assert_eq!(cache.open_files(), 1);
}

#[test]
fn a_file_that_cannot_be_reopened_fails_the_log_unless_descriptors_ran_out() {
    FileCache::for_this_thread(1);
    for (errno, is_fatal) in [(Errno::MFILE, false), (Errno::NOENT, true), (Errno::ROFS, true)] {
        for is_flush in [false, true] {
            let log = TestLog::new(one_segment());
            append(&log);
            let _other = TestLog::new(one_segment());
            let reject = move |operation: &'static str, _: &std::path::Path| match operation {
                "open" => Err(errno.into()),
                _ => Ok(()),
            };
            let is_rejected = faults::with(reject, || {
                if is_flush {
                    log.flush().is_err()
                } else {
                    try_lead(&log, batch(1, 100), 0).is_err()
                }
            });
            assert_eq!((is_rejected, log.has_failed()), (true, is_fatal), "{errno}");
        }
    }
}
