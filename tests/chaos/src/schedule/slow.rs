//! The slow deck: everybody lives, and disks, connections and clocks are not what they should be. Half of the
//! time somebody who leads is killed just then.

use std::collections::BTreeSet;

use super::{Dealer, DiskCall, Fault, Hindrance, Kill, Victim};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Card {
    SlowLeader,
    SlowBrokers,
    SlowControllers,
    /// A broker does not hear what the controllers have decided; they hear it.
    LateMetadata,
    /// A broker's requests and acknowledgements do not reach the others.
    SilentFollower,
    /// What a leader sends does not reach the others.
    SilentLeader,
    ClockJumps,
    /// A machine starts with a wrong clock.
    ClockBoots,
    SlowAndLate,
    SlowAndSilent,
}

pub(super) const DECK: [Card; 12] = [
    Card::SlowLeader,
    Card::SlowBrokers,
    Card::SlowControllers,
    Card::SlowControllers,
    Card::LateMetadata,
    Card::SilentFollower,
    Card::SilentLeader,
    Card::ClockJumps,
    Card::ClockBoots,
    Card::SlowAndLate,
    Card::SlowAndLate,
    Card::SlowAndSilent,
];

/// The farthest that a clock is wrong, in hours. Topics take records that are twice as far ahead of a broker.
pub(crate) const CLOCK_HOURS: u64 = 30 * 24;

pub(super) fn play(card: Card, dealer: &mut Dealer) -> Fault {
    let hindrances = match card {
        Card::SlowLeader => vec![slow_leader(dealer)],
        Card::SlowBrokers => {
            let brokers = (1..=dealer.shape.brokers).map(Victim::Broker);
            let victims = dealer.some(brokers);
            vec![slow_disks(victims, dealer)]
        }
        Card::SlowControllers => vec![slow_controllers(dealer)],
        Card::LateMetadata => vec![late_metadata(dealer)],
        Card::SilentFollower => vec![silent_broker(dealer.broker(), dealer)],
        Card::SilentLeader => vec![silent_broker(dealer.leader(), dealer)],
        Card::ClockJumps => vec![wrong_clock(false, dealer)],
        Card::ClockBoots => vec![wrong_clock(true, dealer)],
        Card::SlowAndLate => vec![slow_controllers(dealer), late_metadata(dealer)],
        Card::SlowAndSilent => vec![slow_leader(dealer), silent_broker(dealer.broker(), dealer)],
    };
    hinder(hindrances, dealer)
}

/// For some seconds, and perhaps with a death in them.
pub(super) fn hinder(hindrances: Vec<Hindrance>, dealer: &mut Dealer) -> Fault {
    let for_ms = dealer.random.between(1000, 4000);
    let killed = dealer.random.one_in(2).then(|| Kill {
        victim: if dealer.random.one_in(3) {
            Victim::ActiveController
        } else {
            dealer.leader()
        },
        after_ms: dealer.random.between(for_ms / 4, for_ms / 4 * 3),
        down_ms: if dealer.random.one_in(2) {
            0
        } else {
            dealer.random.between(300, 2000)
        },
    });
    Fault::Hinder {
        hindrances,
        for_ms,
        killed,
    }
}

fn slow_disks(victims: BTreeSet<Victim>, dealer: &mut Dealer) -> Hindrance {
    let random = &mut dealer.random;
    // Flushes are what a disk is slow at most of the time.
    let call = match random.below(6) {
        0 => DiskCall::Read,
        1 => DiskCall::Write,
        2 => DiskCall::WriteVectored,
        _ => DiskCall::Sync,
    };
    // Around the timeouts of elections, leases and sessions, each as often as the others.
    let (low, high) = [(50, 400), (400, 1500), (1500, 5000)][random.below(3) as usize];
    Hindrance::Disk {
        victims,
        call,
        delay_ms: random.between(low, high),
        first: random.between(1, 8),
        step: random.between(2, 12),
    }
}

fn slow_leader(dealer: &mut Dealer) -> Hindrance {
    let leader = dealer.leader();
    slow_disks(BTreeSet::from([leader]), dealer)
}

fn slow_controllers(dealer: &mut Dealer) -> Hindrance {
    let controllers = (1..=dealer.shape.controllers).map(Victim::Controller);
    let victims = dealer.some(controllers);
    slow_disks(victims, dealer)
}

fn late_metadata(dealer: &mut Dealer) -> Hindrance {
    Hindrance::Silence {
        from: (1..=dealer.shape.controllers).map(Victim::Controller).collect(),
        to: BTreeSet::from([dealer.any_broker()]),
    }
}

/// Only the other brokers do not hear it: for the controllers it is as alive as ever.
fn silent_broker(broker: Victim, dealer: &mut Dealer) -> Hindrance {
    let all = || (1..=dealer.shape.brokers).map(Victim::Broker);
    Hindrance::Silence {
        from: BTreeSet::from([broker]),
        to: all().filter(|&other| other != broker).collect(),
    }
}

/// One machine's: where most clocks are wrong, nobody can know.
fn wrong_clock(boots: bool, dealer: &mut Dealer) -> Hindrance {
    let victim = if dealer.random.one_in(4) {
        dealer.controller()
    } else {
        dealer.any_broker()
    };
    let hours = dealer.random.between(2, CLOCK_HOURS) as i64;
    Hindrance::Clock {
        victim,
        // A clock that is ahead deletes; one that is behind only keeps.
        ahead_hours: if dealer.random.one_in(4) { -hours } else { hours },
        boots,
    }
}
