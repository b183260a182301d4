//! Writes to each of the process's disks on request. A stalled disk then shows as a pending write, even if the node is idle
//! or is blocked in a call that is not tracked.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::fs::{Timespec, Timestamps, UTIME_NOW, futimens};

use super::pending_writes::{self, PendingWrite};

static PROBES: Mutex<Vec<Weak<ProbedDirectory>>> = Mutex::new(Vec::new());

/// Includes a directory's disk in [`probe_disks`] until it is dropped.
#[derive(Debug)]
pub struct DiskProbe(Arc<ProbedDirectory>);

#[derive(Debug)]
struct ProbedDirectory {
    path: PathBuf,
    is_running: AtomicBool,
}

impl DiskProbe {
    /// Registers `directory`. Not blocking.
    pub fn register(directory: &Path) -> Self {
        let probe = Self(Arc::new(ProbedDirectory {
            path: directory.to_owned(),
            is_running: AtomicBool::new(false),
        }));
        let mut probes = PROBES.lock();
        probes.retain(|other| other.strong_count() > 0);
        probes.push(Arc::downgrade(&probe.0));
        probe
    }
}

impl ProbedDirectory {
    /// Runs `write` on a new thread, unless the last one is still running. It counts as pending before this returns.
    fn start(
        self: Arc<Self>,
        write: impl FnOnce(&Path) -> io::Result<()> + Send + 'static,
    ) -> Option<thread::JoinHandle<()>> {
        if self.is_running.swap(true, Ordering::AcqRel) {
            return None;
        }
        let (pending, directory) = (PendingWrite::begin(), Arc::clone(&self));
        let probe = move || {
            // A failed or full disk responds, and has its own checks.
            if let Err(error) = write(&directory.path) {
                tracing::debug!(directory = %directory.path.display(), %error, "the disk probe failed");
            }
            drop(pending);
            directory.is_running.store(false, Ordering::Release);
        };
        let spawned = thread::Builder::new()
            .name("ottla-disk-probe".to_owned())
            .spawn(probe);
        spawned
            .inspect_err(|error| {
                tracing::warn!(%error, "cannot start a thread to probe a disk");
                self.is_running.store(false, Ordering::Release);
            })
            .ok()
    }
}

/// Syncs a new modification time of the directory. That reaches the device, but needs no file, space or ownership.
fn touch(directory: &Path) -> io::Result<()> {
    let now = Timespec {
        tv_sec: 0,
        tv_nsec: UTIME_NOW,
    };
    let times = Timestamps {
        last_access: now,
        last_modification: now,
    };
    let directory = File::open(directory)?;
    futimens(&directory, &times)?;
    directory.sync_all()
}

/// Starts a small write to every registered directory. Returns how long this process's oldest unfinished write or sync had
/// taken before that, so a later call reports a disk that has not completed it. Not blocking.
pub fn probe_disks() -> Duration {
    let longest = pending_writes::longest();
    let directories: Vec<_> = PROBES.lock().iter().filter_map(Weak::upgrade).collect();
    for directory in directories {
        directory.start(touch);
    }
    longest
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::time::{Instant, SystemTime};

    use super::*;

    #[test]
    fn a_blocked_probe_is_pending_and_is_not_repeated() {
        let probe = DiskProbe::register(Path::new("unused"));
        let (respond, blocked) = channel::<()>();
        let running = Arc::clone(&probe.0).start(move |_| blocked.recv().map_err(io::Error::other));
        let started = Instant::now();
        assert!(Arc::clone(&probe.0).start(touch).is_none());
        let waited = started.elapsed();
        assert!(pending_writes::longest() >= waited);
        respond.send(()).unwrap();
        running.expect("was idle").join().unwrap();
        assert!(Arc::clone(&probe.0).start(touch).is_some());
    }

    #[test]
    fn a_probe_changes_only_the_time_of_the_directory() {
        let directory = tempfile::tempdir().unwrap();
        let opened = File::open(directory.path()).unwrap();
        opened.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        touch(directory.path()).unwrap();
        assert!(opened.metadata().unwrap().modified().unwrap() > SystemTime::UNIX_EPOCH);
        assert_eq!(directory.path().read_dir().unwrap().count(), 0);
    }
}
