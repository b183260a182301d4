//! A simulated operating system: threads, time, randomness, disks, host names and TCP, all decided by one seed.
//!
//! The simulator's binary defines the C library's functions itself ([`calls`]), so the product and its libraries run
//! unchanged. Threads are real, but only one runs at a time ([`scheduler`]). [`guard`] ends the run if a thread reaches
//! the real kernel in another way.
#![expect(unsafe_code, reason = "this module replaces functions of the C library")]

mod calls;
mod contents;
mod descriptors;
mod disk;
mod guard;
mod host;
mod machine;
mod network;
mod queue;
mod scheduler;

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    time::Duration,
};

use rand::{SeedableRng, rngs::StdRng};

use self::{
    contents::Contents,
    descriptors::Descriptors,
    machine::{Machine, Process},
    network::Network,
    scheduler::{Scheduler, ThreadId},
};
pub(crate) use self::{
    contents::find_all,
    disk::{CrashTrap, Disk, DiskFaults, DiskOperation, Inode},
    host::{clear_environment, use_one_core, write_to_real_output},
    machine::{DRIVER, DiskId, MachineId, Outage, ProcessId},
    queue::GENEROUS_THROUGHPUT,
    scheduler::{run, spawn_process},
};

/// A value of `errno`.
type Errno = i32;

/// The state of all simulated machines.
pub(crate) struct Kernel {
    /// The time since the start of the run.
    now: Duration,
    rng: StdRng,
    /// A hash of every thread switch, and of every byte that was sent or written.
    trace: DefaultHasher,
    scheduler: Scheduler,
    descriptors: Descriptors,
    pub(crate) network: Network,
    /// The time of every name lookup.
    pub(crate) lookup_time: Duration,
    /// About how long every sync takes in addition.
    pub(crate) sync_delay: Duration,
    processes: Vec<Process>,
    machines: Vec<Machine>,
    disks: Vec<Disk>,
    /// The disks by the name of their top-level directory.
    mounts: BTreeMap<String, DiskId>,
}

struct KernelCell(RefCell<Option<Kernel>>);

// SAFETY: only the thread whose turn it is uses the cell, and passing the turn on synchronizes the two threads.
unsafe impl Sync for KernelCell {}

static KERNEL: KernelCell = KernelCell(RefCell::new(None));

thread_local! {
    /// `None` in a thread that is outside the simulation, and uses the real C library.
    static CURRENT: Cell<Option<ThreadId>> = const { Cell::new(None) };
}

/// Gives a simulated thread access to the kernel. `change` must not make a system call, or log.
pub(crate) fn kernel<T>(change: impl FnOnce(&mut Kernel) -> T) -> T {
    assert!(is_simulated(), "only simulated threads may use the kernel");
    change(KERNEL.0.borrow_mut().as_mut().expect("the run has started"))
}

/// Whether the calling thread is part of the simulation.
pub(crate) fn is_simulated() -> bool {
    CURRENT.get().is_some()
}

/// Runs `work` with the real C library, while the simulation stands still.
pub(crate) fn outside<T>(work: impl FnOnce() -> T) -> T {
    let thread = CURRENT.take();
    let result = work();
    CURRENT.set(thread);
    result
}

/// The simulated time and the hash of the trace so far. `None` after a panic inside the kernel.
pub(crate) fn progress() -> Option<(Duration, u64)> {
    let kernel = KERNEL.0.try_borrow().ok()?;
    kernel.as_ref().map(|kernel| (kernel.now, kernel.trace.finish()))
}

impl Kernel {
    fn new(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut kernel = Self {
            now: Duration::ZERO,
            trace: DefaultHasher::new(),
            scheduler: Scheduler::new(&mut rng),
            descriptors: Descriptors::default(),
            network: Network::new(&mut rng),
            lookup_time: Duration::ZERO,
            sync_delay: Duration::ZERO,
            processes: Vec::new(),
            machines: Vec::new(),
            disks: Vec::new(),
            mounts: BTreeMap::new(),
            rng,
        };
        kernel.add_driver();
        kernel
    }

    /// The time since the start of the run.
    pub(crate) fn now(&self) -> Duration {
        self.now
    }

    fn record(&mut self, event: impl Hash) {
        (self.now, event).hash(&mut self.trace);
    }
}
