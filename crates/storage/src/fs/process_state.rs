//! The state that all logs of a process share. It is found by the process id, because the simulator runs several nodes in
//! one address space and gives each its own id.

use std::path::PathBuf;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::volume::Volume;
use super::{descriptors, disk_probe::ProbedDirectory, file_cache::FileCache, pending_writes::PendingWrites};

pub(super) struct ProcessState {
    process_id: u32,
    pub(super) pending_writes: PendingWrites,
    pub(super) probes: Mutex<Vec<Weak<ProbedDirectory>>>,
    pub(super) volumes: Mutex<Vec<(PathBuf, Weak<Volume>)>>,
    pub(super) file_cache: Arc<FileCache>,
}

thread_local! {
    static OF_THREAD: &'static ProcessState = find_or_create();
}

/// The state of the calling thread's process. Only a thread's first call takes a lock.
pub(super) fn current() -> &'static ProcessState {
    OF_THREAD.with(|state| *state)
}

fn find_or_create() -> &'static ProcessState {
    static ALL: Mutex<Vec<&'static ProcessState>> = Mutex::new(Vec::new());
    let process_id = std::process::id();
    let mut all = ALL.lock();
    if let Some(state) = all.iter().find(|state| state.process_id == process_id) {
        return state;
    }
    let state = Box::leak(Box::new(ProcessState {
        process_id,
        pending_writes: PendingWrites::new(),
        probes: Mutex::default(),
        volumes: Mutex::default(),
        file_cache: FileCache::new(descriptors::raise_limit()),
    }));
    all.push(state);
    state
}
