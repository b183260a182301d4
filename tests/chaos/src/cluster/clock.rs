//! Sets a node's clock without changing the machine's. libfaketime is preloaded into the process and reads the offset
//! from a file.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::Context;

/// The clock of one node. It persists across restarts.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    library: PathBuf,
    file: PathBuf,
}

impl Clock {
    /// Creates a correct clock whose offset is stored in `file`.
    pub(crate) fn new(file: PathBuf) -> anyhow::Result<Self> {
        let clock = Self {
            library: library()?,
            file,
        };
        clock.set(0)?;
        Ok(clock)
    }

    /// Sets the clock this many hours ahead, or behind if negative. The process notices within a second.
    pub(crate) fn set(&self, ahead_hours: i64) -> anyhow::Result<()> {
        // Writes and renames, because the process may be reading the file.
        let new = self.file.with_extension("new");
        fs::write(&new, format!("{:+}\n", ahead_hours * 3600))
            .and_then(|()| fs::rename(&new, &self.file))
            .with_context(|| format!("cannot write {}", self.file.display()))
    }

    /// Makes a process use this clock. Only the wall clock is faked, because the monotonic clock stays correct on a
    /// real machine too.
    pub(crate) fn give_to(&self, command: &mut Command) {
        command
            .env("LD_PRELOAD", &self.library)
            .env("FAKETIME_TIMESTAMP_FILE", &self.file)
            .env("FAKETIME_CACHE_DURATION", "1")
            .env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
    }

    /// Removes the library's shared memory files of a killed process, because a later process may get the same pid.
    pub(crate) fn clean_up_after(pid: u32) {
        for name in [format!("faketime_shm_{pid}"), format!("sem.faketime_sem_{pid}")] {
            // A process that exited cleanly has already removed the file.
            let _ = fs::remove_file(Path::new("/dev/shm").join(name));
        }
    }
}

/// Finds libfaketime where Debian's package installs it, on any architecture.
fn library() -> anyhow::Result<PathBuf> {
    let folders = fs::read_dir("/usr/lib").context("cannot read /usr/lib")?;
    folders
        .filter_map(Result::ok)
        .map(|entry| entry.path().join("faketime/libfaketime.so.1"))
        .find(|library| library.exists())
        .context("libfaketime is missing (Debian: apt-get install faketime)")
}
