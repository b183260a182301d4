//! A model of wrong clocks and time-based retention. Weeks pass in it, and there are no other faults.
//!
//! Real: how the controller derives the cluster time from the brokers' clocks (`controller::decisions::ClusterClock`),
//! and how a broker uses the response (`ClusterTimeEstimate`). Modelled: delayed heartbeats, controller failovers, broker
//! restarts, and the time before which all records and group offsets are deleted.
//!
//! # Invariants
//! - NothingDeletedEarly: data younger than its retention is never deleted, whichever machine boots a month ahead and
//!   whichever broker leads. Followers adopt their leader's log start, so a deletion by one broker is final.
//! - EventuallyDeleted: once all clocks are correct and every broker has restarted, expired data is deleted.

use std::sync::Arc;

use controller::decisions::{ClusterClock, MonotonicTime};
use metadata::{BrokerRegistration, ClusterImage};
use protocol::{BrokerEpoch, BrokerId, IncarnationId};

use super::random::Random;
use agreement::ClusterTimeEstimate;

// The broker's state machine is private to its crate, on which this one must not depend.
#[allow(dead_code, reason = "the broker also stamps what it writes")]
#[path = "../../../broker/src/control_plane/clock/agreement.rs"]
mod agreement;

const DAY: i64 = 24 * 3_600_000;
/// The true time at the start of a run.
const BEGAN: i64 = agreement::EARLIEST_MS + 700 * DAY;
/// `retention.ms`.
const RETENTION: i64 = 7 * DAY;
/// The maximum delay of a heartbeat or its response (ms).
const LATE: u64 = 900;

/// A safeguard to remove from the brokers, to prove that the invariants detect its absence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClockFault {
    /// A broker applies retention by its own machine's clock.
    DeletesByOwnClock,
    /// A broker trusts the majority of the clocks, even if they all jump at once.
    BelievesLeaps,
}

/// Which clocks are wrong in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    /// The first machine's clock, by an amount that keeps changing.
    One,
    /// All clocks jump by the same amount at some point. Every broker has learned the correct time before that, and
    /// none restarts afterwards, because it would have nothing to compare with.
    All,
}

struct Broker {
    id: BrokerId,
    machine: usize,
    clock: ClusterTimeEstimate,
    started: u64,
}

struct World {
    random: Random,
    fault: Option<ClockFault>,
    problem: Trouble,
    now: u64,
    /// How far each machine's clock is ahead (ms).
    ahead: Vec<i64>,
    brokers: Vec<Broker>,
    image: ClusterImage,
    /// The active controller's machine, and the clock reports that it has received.
    active: (usize, ClusterClock),
    /// Every record that was written before this time is deleted.
    deleted_until: i64,
}

/// Runs one seed. Returns a description of the violation, if there is one.
pub(crate) fn run(seed: u64, fault: Option<ClockFault>) -> Option<String> {
    let mut world = World::new(seed, fault);
    let steps = world.random.between(50, 400);
    for _ in 0..steps {
        world.step();
        if let Some(early) = world.deleted_early() {
            return Some(early);
        }
    }
    world.heal()
}

impl World {
    fn new(seed: u64, fault: Option<ClockFault>) -> Self {
        let mut random = Random::new(seed);
        let machines = random.between(1, 5) as usize;
        let problem = if random.chance(75) {
            Trouble::One
        } else {
            Trouble::All
        };
        let mut world = Self {
            // Controllers may run on one extra machine. It provides a second clock if the brokers share one machine.
            ahead: vec![0; machines + 1],
            brokers: Vec::new(),
            image: ClusterImage::default(),
            active: (machines, ClusterClock::default()),
            deleted_until: 0,
            now: 0,
            random,
            fault,
            problem,
        };
        for machine in 0..machines {
            for _ in 0..world.random.between(1, 2) {
                let id = BrokerId(world.brokers.len() as i32 + 1);
                world
                    .image
                    .brokers
                    .insert(id, Arc::new(registration(id, machine)));
                world.brokers.push(Broker {
                    id,
                    machine,
                    clock: ClusterTimeEstimate::new(BEGAN),
                    started: 0,
                });
            }
        }
        if problem == Trouble::One {
            world.set_first_clock();
        }
        for at in 0..world.brokers.len() {
            world.restart(at);
        }
        world
    }

    fn true_ms(&self) -> i64 {
        BEGAN + self.now as i64
    }

    fn wall_ms(&self, machine: usize) -> i64 {
        self.true_ms() + self.ahead[machine]
    }

    fn step(&mut self) {
        self.now += match self.random.between(0, 9) {
            0 => self.random.between(0, 3 * DAY as u64 / 2),
            1..4 => self.random.between(0, 120_000),
            _ => self.random.between(0, 1_000),
        };
        let at = self.random.between(0, self.brokers.len() as u64 - 1) as usize;
        match self.random.between(0, 19) {
            0 if self.problem == Trouble::One => self.set_first_clock(),
            0 if self.ahead[0] == 0 && self.all_have_heard() => {
                let leap = self.random.between(1, 400) as i64 * DAY;
                self.ahead.fill(leap);
            }
            1 if self.problem == Trouble::One || self.ahead[0] == 0 => self.restart(at),
            2 => self.elect(),
            3..7 => self.delete_old(at),
            _ => self.heartbeat(self.brokers[at].machine),
        }
    }

    fn all_have_heard(&self) -> bool {
        let received = |broker: &Broker| broker.clock.cluster_ms(self.now - broker.started).is_some();
        self.brokers.iter().all(received)
    }

    /// Sets the first machine's clock up to three months ahead or behind, or back to 1970.
    fn set_first_clock(&mut self) {
        let days = self.random.between(0, 180) as i64 - 90;
        let was_reset = self.random.chance(20);
        self.ahead[0] = if was_reset { -self.true_ms() } else { days * DAY };
    }

    fn restart(&mut self, at: usize) {
        let started_ms = self.wall_ms(self.brokers[at].machine);
        let broker = &mut self.brokers[at];
        (broker.clock, broker.started) = (ClusterTimeEstimate::new(started_ms), self.now);
    }

    /// Elects a new active controller, which has no clock reports yet.
    fn elect(&mut self) {
        let machines = self.ahead.len() as u64 - 1;
        let machine = if machines == 1 {
            1
        } else {
            self.random.between(0, machines)
        };
        self.active = (machine as usize, ClusterClock::default());
    }

    /// All brokers of a machine report its clock together. Real ones do so within half a second, so they rarely
    /// disagree.
    fn heartbeat(&mut self, machine: usize) {
        let (on_the_way, back) = (self.random.between(0, LATE), self.random.between(0, LATE));
        let reported_ms = self.wall_ms(machine);
        self.now += on_the_way;
        let controller_ms = self.wall_ms(self.active.0);
        let clocks = &mut self.active.1;
        let here = |broker: &&mut Broker| broker.machine == machine;
        for broker in self.brokers.iter_mut().filter(here) {
            clocks.record_clock(broker.id, reported_ms, MonotonicTime(self.now));
        }
        let agreed = clocks.agreed_ms(&self.image, controller_ms, MonotonicTime(self.now));
        self.now += back;
        for broker in self.brokers.iter_mut().filter(here) {
            broker
                .clock
                .on_message(agreed.unwrap_or(0), self.now - broker.started);
        }
    }

    /// The time that a broker uses for retention.
    fn deletion_ms(&self, at: usize) -> Option<i64> {
        let broker = &self.brokers[at];
        let (wall_ms, moment) = (self.wall_ms(broker.machine), self.now - broker.started);
        match self.fault {
            Some(ClockFault::DeletesByOwnClock) => Some(wall_ms),
            Some(ClockFault::BelievesLeaps) => broker.clock.cluster_ms(moment),
            _ => broker.clock.deletion_ms(wall_ms, moment),
        }
    }

    /// Runs a leader's retention check.
    fn delete_old(&mut self, at: usize) {
        if let Some(now_ms) = self.deletion_ms(at) {
            self.deleted_until = self.deleted_until.max(now_ms.saturating_sub(RETENTION));
        }
    }

    fn deleted_early(&self) -> Option<String> {
        let early = self.deleted_until - (self.true_ms() - RETENTION);
        (early > 0).then(|| {
            format!(
                "NothingDeletedEarly: records are deleted {} days early",
                early / DAY
            )
        })
    }

    fn heal(&mut self) -> Option<String> {
        self.ahead.fill(0);
        for at in 0..self.brokers.len() {
            self.restart(at);
        }
        self.elect();
        // Two rounds, so that the first broker's cluster time includes the last broker's clock.
        let machines = 0..self.ahead.len() - 1;
        for machine in machines.clone().chain(machines) {
            self.now += 500;
            self.heartbeat(machine);
        }
        for at in 0..self.brokers.len() {
            self.delete_old(at);
            let late = self.true_ms() - RETENTION - self.deleted_until;
            if late > 4 * LATE as i64 {
                return Some(format!(
                    "EventuallyDeleted: broker {} deletes by {:?}, it is {}",
                    self.brokers[at].id,
                    self.deletion_ms(at),
                    self.true_ms()
                ));
            }
        }
        self.deleted_early()
    }
}

fn registration(id: BrokerId, machine: usize) -> BrokerRegistration {
    BrokerRegistration {
        id,
        epoch: BrokerEpoch(1),
        incarnation: IncarnationId::default(),
        endpoints: Vec::new(),
        internal_address: format!("machine-{machine}:{}", 19_091 + id.get()),
        rack: None,
        log_dirs: Vec::new(),
        fenced: false,
        in_controlled_shutdown: false,
        version: String::new(),
    }
}
