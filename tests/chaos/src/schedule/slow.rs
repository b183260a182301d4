//! The slow deck: slow disks, silenced connections and wrong clocks while the nodes keep running. Half of the time a
//! leader or the active controller is killed meanwhile.

use std::collections::BTreeSet;

use super::{Dealer, DiskCall, Fault, Hindrance, Kill, Victim};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Card {
    SlowLeader,
    SlowBrokers,
    SlowControllers,
    /// Traffic from the controllers to one broker is blocked. They still receive its messages.
    LateMetadata,
    /// A broker's requests and acknowledgements do not reach the other brokers.
    SilentFollower,
    /// A leader's messages do not reach the other brokers.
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

/// The maximum clock error, in hours. Topics accept timestamps up to twice this far ahead of a broker's clock.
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

/// A fault that applies the hindrances for a few seconds, half of the time with a kill in the middle.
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
    // Flushes are the most common slow disk operation.
    let call = match random.below(6) {
        0 => DiskCall::Read,
        1 => DiskCall::Write,
        2 => DiskCall::WriteVectored,
        _ => DiskCall::Sync,
    };
    // Three equally likely ranges, around the election, lease and session timeouts.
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

/// Blocks a broker's traffic to the other brokers only, so the controllers still consider it alive.
fn silent_broker(broker: Victim, dealer: &mut Dealer) -> Hindrance {
    let all = || (1..=dealer.shape.brokers).map(Victim::Broker);
    Hindrance::Silence {
        from: BTreeSet::from([broker]),
        to: all().filter(|&other| other != broker).collect(),
    }
}

/// Sets one machine's clock wrong. If most clocks were wrong, the cluster could not detect it.
fn wrong_clock(boots: bool, dealer: &mut Dealer) -> Hindrance {
    let victim = if dealer.random.one_in(4) {
        dealer.controller()
    } else {
        dealer.any_broker()
    };
    let hours = dealer.random.between(2, CLOCK_HOURS) as i64;
    Hindrance::Clock {
        victim,
        // Mostly ahead, because only a clock that is ahead deletes data early.
        ahead_hours: if dealer.random.one_in(4) { -hours } else { hours },
        boots,
    }
}
