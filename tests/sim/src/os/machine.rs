//! Machines and their processes, and the ways in which they stop.

use std::{net::Ipv4Addr, time::Duration};

use rand::RngExt;

use super::{Disk, Kernel, queue::GENEROUS_THROUGHPUT};

pub(crate) type MachineId = usize;
pub(crate) type ProcessId = usize;
pub(crate) type DiskId = usize;

/// The process that injects the faults and runs the clients. It never fails, and its disk operations take no time.
pub(crate) const DRIVER: ProcessId = 0;
/// The address of the first machine.
pub(super) const DRIVER_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 100);
/// Holds every path that is on no other disk. It never fails.
pub(super) const ROOT_DISK: DiskId = 0;
/// The requests that a disk with a limited throughput serves, if they are small.
const REQUESTS_PER_SECOND: u64 = 3_000;
/// The wall-clock time at which every run starts: 2026-01-01.
const START: Duration = Duration::from_hours(490_896);

pub(super) struct Machine {
    pub(super) address: Ipv4Addr,
    pub(super) cores: usize,
    pub(super) open_file_limit: u64,
    pub(super) boots: u32,
    /// The bytes per second that each of its disks stores.
    disk_throughput: u64,
    clock_error_ms: i64,
}

pub(super) struct Process {
    pub(super) machine: MachineId,
    pub(super) paused_until: Duration,
    /// What the process wrote to its standard output and standard error.
    pub(super) output: Vec<u8>,
    name: String,
    is_killed: bool,
    has_succeeded: Option<bool>,
}

/// What stops at once.
#[derive(Clone, Debug)]
pub(crate) enum Outage {
    /// The processes of a machine are killed.
    Crash(MachineId),
    /// These machines lose their processes, their connections and any data that is not synced.
    PowerLoss(Vec<MachineId>),
}

impl Process {
    pub(super) fn is_running(&self) -> bool {
        !self.is_killed
    }
}

impl Kernel {
    pub(super) fn add_driver(&mut self) {
        let machine = self.add_machine();
        self.add_process(machine, "driver");
        self.add_disk(machine, "");
    }

    pub(crate) fn add_machine(&mut self) -> MachineId {
        let id = self.machines.len();
        self.machines.push(Machine {
            address: Ipv4Addr::from_bits(DRIVER_ADDRESS.to_bits() + id as u32),
            cores: [1, 2, 2, 4][self.rng.random_range(0..4)],
            // With the low limit, the cache of open segment files evicts.
            open_file_limit: [1 << 16, 1 << 16, 320][self.rng.random_range(0..3)],
            boots: 0,
            disk_throughput: GENEROUS_THROUGHPUT,
            clock_error_ms: 0,
        });
        id
    }

    /// Adds an empty disk, which every process sees at `/NAME`. It replaces an earlier disk of that name.
    pub(crate) fn add_disk(&mut self, machine: MachineId, name: &str) -> DiskId {
        let id = self.disks.len();
        let disk = Disk::new(machine, self.wall_clock(machine), &mut self.rng);
        self.disks.push(disk);
        self.mount(name, id);
        id
    }

    /// Puts a disk at `/NAME`, in the place of any other.
    pub(crate) fn mount(&mut self, name: &str, disk: DiskId) {
        self.mounts.insert(name.to_owned(), disk);
    }

    pub(super) fn add_process(&mut self, machine: MachineId, name: &str) -> ProcessId {
        self.network.power_on(self.machines[machine].address);
        self.processes.push(Process {
            machine,
            paused_until: Duration::ZERO,
            output: Vec::new(),
            name: name.to_owned(),
            is_killed: false,
            has_succeeded: None,
        });
        self.processes.len() - 1
    }

    /// The calling thread's process.
    pub(super) fn process(&mut self) -> &mut Process {
        let id = self.thread().process;
        &mut self.processes[id]
    }

    /// The calling thread's machine.
    pub(super) fn machine(&mut self) -> &Machine {
        let id = self.process().machine;
        &self.machines[id]
    }

    /// The name of the calling thread's process.
    pub(crate) fn process_name(&mut self) -> &str {
        &self.process().name
    }

    pub(crate) fn disk(&mut self, id: DiskId) -> &mut Disk {
        &mut self.disks[id]
    }

    /// Sets the bytes per second that each of a machine's disks stores, including those that it gets later.
    pub(crate) fn set_disk_throughput(&mut self, machine: MachineId, bytes_per_second: u64) {
        self.machines[machine].disk_throughput = bytes_per_second;
    }

    /// Drops the old bytes of a machine's files from the page cache, as if it had too little memory for them.
    pub(crate) fn evict_page_cache(&mut self, machine: MachineId) {
        let disks = self.disks.iter_mut().filter(|disk| disk.machine == machine);
        disks.for_each(Disk::evict);
    }

    /// Adds a read or a write to a disk's queue, and returns the time until the device has transferred its bytes.
    pub(super) fn submit_to_disk(&mut self, id: DiskId, bytes: usize) -> Duration {
        let disk = &mut self.disks[id];
        let throughput = self.machines[disk.machine].disk_throughput;
        let request_bytes = if throughput < GENEROUS_THROUGHPUT {
            throughput / REQUESTS_PER_SECOND
        } else {
            0
        };
        disk.queue
            .submit(bytes.max(request_bytes as usize), throughput, self.now)
    }

    pub(crate) fn address(&self, machine: MachineId) -> Ipv4Addr {
        self.machines[machine].address
    }

    pub(crate) fn host_name(machine: MachineId) -> String {
        format!("machine-{machine}.test")
    }

    pub(super) fn wall_clock(&self, machine: MachineId) -> Duration {
        let error = self.machines[machine].clock_error_ms;
        let size = Duration::from_millis(error.unsigned_abs());
        if error < 0 {
            (START + self.now).saturating_sub(size)
        } else {
            START + self.now + size
        }
    }

    pub(crate) fn set_clock_error(&mut self, machine: MachineId, milliseconds: i64) {
        self.machines[machine].clock_error_ms = milliseconds;
    }

    pub(crate) fn is_running(&self, process: ProcessId) -> bool {
        self.processes[process].is_running()
    }

    /// Whether a process has succeeded, and its output. `None` unless it has ended by itself.
    pub(crate) fn result(&self, process: ProcessId) -> Option<(bool, String)> {
        let process = &self.processes[process];
        let output = || String::from_utf8_lossy(&process.output).into_owned();
        process
            .has_succeeded
            .map(|has_succeeded| (has_succeeded, output()))
    }

    /// Stops a process for a while, as SIGSTOP does. Its machine still accepts connections and data.
    pub(crate) fn pause(&mut self, process: ProcessId, duration: Duration) {
        self.processes[process].paused_until = self.now + duration;
    }

    pub(super) fn exit(&mut self, process: ProcessId, has_succeeded: bool) {
        if self.is_running(process) {
            self.processes[process].has_succeeded = Some(has_succeeded);
            self.kill(process);
        }
    }

    pub(crate) fn kill(&mut self, process: ProcessId) {
        self.processes[process].is_killed = true;
        self.scheduler.stop_process(process);
        self.close_all(process);
    }

    pub(crate) fn cause(&mut self, outage: &Outage) {
        let (machines, loses_power) = match outage {
            Outage::Crash(machine) => (std::slice::from_ref(machine), false),
            Outage::PowerLoss(machines) => (machines.as_slice(), true),
        };
        for &machine in machines {
            if loses_power {
                self.network.power_off(self.machines[machine].address);
            }
            for process in 0..self.processes.len() {
                if self.processes[process].machine == machine && self.is_running(process) {
                    self.kill(process);
                }
            }
            if loses_power {
                self.machines[machine].boots += 1;
                for disk in self.disks.iter_mut().filter(|disk| disk.machine == machine) {
                    disk.lose_power(&mut self.rng);
                }
            }
        }
    }
}
