//! Writes to each of the process's disks on request. A stalled or failed disk then shows even if the node is idle, or is
//! blocked in a call that is not tracked.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::fs::{Timespec, Timestamps, UTIME_NOW, futimens};
use rustix::io::Errno;

use super::pending_writes::{self, PendingWrite};

static PROBES: Mutex<Vec<Weak<ProbedDirectory>>> = Mutex::new(Vec::new());

/// Includes a directory's disk in [`probe_disks`] until it is dropped.
#[derive(Debug)]
pub struct DiskProbe(Arc<ProbedDirectory>);

/// What the process knows about its disks.
#[derive(Clone, Debug, Default)]
pub struct DiskCondition {
    /// The longest wait among the unfinished writes and syncs, and the last finished probe of each directory.
    pub longest_wait: Duration,
    /// The error of a directory whose last probe failed.
    pub failure: Option<String>,
}

#[derive(Debug)]
struct ProbedDirectory {
    path: PathBuf,
    state: Mutex<ProbeState>,
}

#[derive(Debug, Default)]
struct ProbeState {
    is_running: bool,
    last: DiskCondition,
}

impl DiskProbe {
    /// Registers `directory`. Not blocking.
    pub fn register(directory: &Path) -> Self {
        let probe = Self(Arc::new(ProbedDirectory {
            path: directory.to_owned(),
            state: Mutex::default(),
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
        if std::mem::replace(&mut self.state.lock().is_running, true) {
            return None;
        }
        let (pending, started, directory) = (PendingWrite::begin(), Instant::now(), Arc::clone(&self));
        let probe = move || {
            directory.finish(started, write(&directory.path).err());
            drop(pending);
        };
        let thread = thread::Builder::new().name("ottla-disk-probe".to_owned());
        thread
            .spawn(probe)
            .map_err(|error| self.finish(started, Some(error)))
            .ok()
    }

    fn finish(&self, started: Instant, error: Option<io::Error>) {
        let failure = error.map(|error| format!("{}: {error}", self.path.display()));
        *self.state.lock() = ProbeState {
            is_running: false,
            last: DiskCondition {
                longest_wait: started.elapsed(),
                failure,
            },
        };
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
    match futimens(&directory, &times) {
        // Some network and FUSE file systems do not allow a change of times.
        Ok(()) | Err(Errno::PERM | Errno::NOSYS | Errno::NOTSUP) => directory.sync_all(),
        Err(error) => Err(error.into()),
    }
}

/// Starts a small write to every registered directory, whose outcome a later call reports. Not blocking.
pub fn probe_disks() -> DiskCondition {
    let mut condition = DiskCondition {
        longest_wait: pending_writes::longest(),
        failure: None,
    };
    let directories: Vec<_> = PROBES.lock().iter().filter_map(Weak::upgrade).collect();
    for directory in directories {
        let last = directory.state.lock().last.clone();
        condition.longest_wait = condition.longest_wait.max(last.longest_wait);
        condition.failure = condition.failure.or(last.failure);
        directory.start(touch);
    }
    condition
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::time::SystemTime;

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
        assert!(probe.0.state.lock().last.longest_wait >= waited);
    }

    #[test]
    fn a_failure_is_kept_until_a_probe_succeeds() {
        let probe = DiskProbe::register(Path::new("/data"));
        let failure_after = |result: io::Result<()>| {
            let running = Arc::clone(&probe.0).start(move |_| result);
            running.expect("was idle").join().unwrap();
            probe.0.state.lock().last.failure.clone()
        };
        assert_eq!(
            failure_after(Err(io::Error::other("bad sector"))).as_deref(),
            Some("/data: bad sector")
        );
        assert_eq!(failure_after(Ok(())), None);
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
