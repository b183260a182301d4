//! Tests for when a file is freed in steps, and when it must not be.

use std::{cell::RefCell, fs, io, rc::Rc};

use protocol::Offset;

use super::*;
use crate::format::FileKind;
use crate::fs::disk::faults;
use crate::test_support::{TestLog, batch, lead, small};
use crate::{LogConfig, ReadRequest};

/// The length of a file that counts as large.
pub(crate) const LEN: u64 = 2 * STEP_BYTES + 7;

/// Creates a large file, and returns a descriptor through which the test observes its size.
fn large_file() -> (tempfile::TempDir, PathBuf, File) {
    let dir = tempfile::tempdir().expect("a folder");
    let path = dir.path().join("large");
    let file = File::create(&path).expect("created");
    file.set_len(LEN).expect("grown");
    (dir, path, file)
}

fn len(file: &File) -> u64 {
    file.metadata().expect("open").len()
}

/// The size that a file of `whole` bytes has after the last step of a gradual removal.
pub(crate) fn last_step_of(whole: u64) -> u64 {
    if rustix::param::page_size() == PAGE_BYTES {
        STEP_BYTES
    } else {
        whole
    }
}

#[test]
fn a_file_shrinks_in_steps_once_its_unlink_is_durable() {
    let (dir, path, file) = large_file();
    let seen = Rc::new(RefCell::new(Vec::new()));
    let (noted, watched) = (Rc::clone(&seen), file.try_clone().expect("another descriptor"));
    let note = move |operation, _: &Path| {
        noted.borrow_mut().push((operation, len(&watched)));
        Ok(())
    };
    faults::with(note, || remove(dir.path(), &path)).expect("removed");
    seen.borrow_mut().retain(|&(operation, _)| operation != "open");
    let gradually = [
        ("remove", LEN),
        ("sync", LEN),
        ("truncate", LEN),
        ("truncate", 2 * STEP_BYTES),
    ];
    let steps = if last_step_of(LEN) == LEN {
        1
    } else {
        gradually.len()
    };
    assert_eq!(*seen.borrow(), gradually[..steps]);
    assert_eq!(len(&file), last_step_of(LEN));
}

#[test]
fn a_file_whose_unlink_is_not_durable_is_not_shrunk() {
    let (dir, path, file) = large_file();
    let no_sync = |operation, _: &Path| match operation {
        "sync" => Err(io::Error::other("a failing disk")),
        _ => Ok(()),
    };
    let _ = faults::with(no_sync, || remove(dir.path(), &path));
    assert_eq!((path.exists(), len(&file)), (false, LEN));
}

#[test]
fn a_file_with_another_link_is_not_shrunk() {
    let (dir, path, file) = large_file();
    fs::hard_link(&path, dir.path().join("backup")).expect("linked");
    remove(dir.path(), &path).expect("removed");
    assert_eq!((path.exists(), len(&file)), (false, LEN));
}

#[test]
fn retention_shrinks_a_segment_only_without_readers() {
    for is_read in [false, true] {
        let TestLog { log, dir: _dir } = TestLog::new(LogConfig {
            segment_bytes: 1 << 30,
            retention_bytes: Some(0),
            ..small()
        });
        let log = std::sync::Arc::new(log);
        let whole = lead(&log, batch(1, LEN as usize), 0).bytes;
        let file = File::open(FileKind::Log.path(&log.dir(), Offset::ZERO)).expect("the segment");
        let request = ReadRequest {
            from: Offset::ZERO,
            upper: Offset(1),
            max_bytes: usize::MAX,
            min_one_batch: true,
        };
        let reader = is_read.then(|| log.cached_read(request).expect("it is there"));
        assert_eq!(log.delete_expired(None, Offset(1)).expect("deleted"), 1);
        assert_eq!(len(&file), whole, "who deletes does not wait for the removal");
        assert!(log.remove_deleted() > 0);
        assert_eq!(len(&file), if is_read { whole } else { last_step_of(whole) });
        drop(reader);
    }
}
