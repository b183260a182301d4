//! Writes to each of the process's disks on request. A stalled or failed disk then shows even if the node is idle, or is
//! blocked in a call that is not tracked.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use protocol::grpc::DISK_STALL_TIME;
use rustix::fs::{Timespec, Timestamps, UTIME_NOW, futimens};
use rustix::io::Errno;

use super::pending_writes::{self, PendingWrite};
use super::process_state;

/// Includes a directory's disk in [`probe_disks`] until it is dropped.
#[derive(Debug)]
pub struct DiskProbe(Arc<ProbedDirectory>);

#[derive(Debug)]
pub(super) struct ProbedDirectory {
    path: PathBuf,
    required_files: &'static [&'static str],
    state: Mutex<ProbeState>,
}

#[derive(Debug, Default)]
struct ProbeState {
    is_running: bool,
    last_duration: Duration,
    last_failure: Option<String>,
}

impl DiskProbe {
    /// Registers `directory`. A probe fails if one of its `required_files` is missing. Not blocking.
    pub fn register(directory: &Path, required_files: &'static [&'static str]) -> Self {
        let probe = Self(Arc::new(ProbedDirectory {
            path: directory.to_owned(),
            required_files,
            state: Mutex::default(),
        }));
        let mut probes = process_state::current().probes.lock();
        probes.retain(|other| other.strong_count() > 0);
        probes.push(Arc::downgrade(&probe.0));
        probe
    }
}

impl ProbedDirectory {
    /// Runs `write` on a new thread, unless the last one is still running. It counts as pending before this returns.
    fn start(
        self: Arc<Self>,
        write: impl FnOnce(&Self) -> io::Result<()> + Send + 'static,
    ) -> Option<thread::JoinHandle<()>> {
        if std::mem::replace(&mut self.state.lock().is_running, true) {
            return None;
        }
        let (pending, started, directory) = (PendingWrite::begin(), Instant::now(), Arc::clone(&self));
        let probe = move || {
            directory.finish(started, write(&directory).err());
            drop(pending);
        };
        let thread = thread::Builder::new().name("ottla-disk-probe".to_owned());
        supervision::spawn_essential_thread(thread, "disk probe", probe)
            .map_err(|error| self.finish(started, Some(error)))
            .ok()
    }

    fn finish(&self, started: Instant, error: Option<io::Error>) {
        *self.state.lock() = ProbeState {
            is_running: false,
            last_duration: started.elapsed(),
            last_failure: error.map(|error| format!("cannot write to {}: {error}", self.path.display())),
        };
    }

    fn check(&self) -> io::Result<()> {
        for name in self.required_files {
            if !self.path.join(name).try_exists()? {
                return Err(io::Error::other(format!("its file {name} was removed")));
            }
        }
        super::volume::measure_sync(&self.path, 0, || touch(&self.path))
    }
}

/// Syncs a new modification time of the directory. That reaches the device, but needs no file, space or ownership.
pub(crate) fn touch(directory: &Path) -> io::Result<()> {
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
        // Some network and FUSE file systems cannot change times.
        Ok(()) | Err(Errno::NOSYS | Errno::NOTSUP) => directory.sync_all(),
        Err(error) => Err(error.into()),
    }
}

/// Starts a small write to every registered directory, whose outcome a later call sees. Returns the rest of a sentence about
/// this node if such a write has failed, or if any read or write has stalled. Not blocking.
pub fn probe_disks() -> Option<String> {
    let (mut longest, mut failure) = (pending_writes::longest_pending_write(), None);
    let directories: Vec<_> = process_state::current()
        .probes
        .lock()
        .iter()
        .filter_map(Weak::upgrade)
        .collect();
    for directory in directories {
        let state = directory.state.lock();
        longest = longest.max(state.last_duration);
        failure = failure.or_else(|| state.last_failure.clone());
        drop(state);
        directory.start(ProbedDirectory::check);
    }
    failure.or_else(|| {
        (longest >= DISK_STALL_TIME).then(|| format!("has waited {} s for its disk", longest.as_secs()))
    })
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn a_blocked_probe_is_pending_and_is_not_repeated() {
        let probe = DiskProbe::register(Path::new("unused"), &[]);
        let (respond, blocked) = channel::<()>();
        let running = Arc::clone(&probe.0).start(move |_| blocked.recv().map_err(io::Error::other));
        let started = Instant::now();
        assert!(Arc::clone(&probe.0).start(ProbedDirectory::check).is_none());
        let waited = started.elapsed();
        assert!(pending_writes::longest_pending_write() >= waited);
        respond.send(()).unwrap();
        running.expect("was idle").join().unwrap();
        assert!(probe.0.state.lock().last_duration >= waited);
    }

    #[test]
    fn a_failure_is_kept_until_a_probe_succeeds() {
        let probe = DiskProbe::register(Path::new("/data"), &[]);
        let failure_after = |result: io::Result<()>| {
            let running = Arc::clone(&probe.0).start(move |_| result);
            running.expect("was idle").join().unwrap();
            probe.0.state.lock().last_failure.clone()
        };
        assert_eq!(
            failure_after(Err(io::Error::other("bad sector"))).as_deref(),
            Some("cannot write to /data: bad sector")
        );
        assert_eq!(failure_after(Ok(())), None);
    }

    #[test]
    fn a_missing_required_file_is_a_failure() {
        let directory = tempfile::tempdir().unwrap();
        let probe = DiskProbe::register(directory.path(), &["state"]);
        assert_eq!(
            probe.0.check().unwrap_err().to_string(),
            "its file state was removed"
        );
        File::create(directory.path().join("state")).unwrap();
        probe.0.check().unwrap();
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
