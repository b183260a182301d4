//! The usual deck: kills, pauses, restarts and wiped disks.

use std::collections::BTreeSet;

use super::{Dealer, Fault, Shape, Victim};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Card {
    KillLeader,
    KillBrokers,
    KillControllers,
    KillLeaderAndController,
    KillEverybody,
    Pause,
    PauseAndKill,
    Wipe,
    RollingRestart,
}

pub(super) const DECK: [Card; 10] = [
    Card::KillLeader,
    Card::KillLeader,
    Card::KillBrokers,
    Card::KillControllers,
    Card::KillLeaderAndController,
    Card::KillEverybody,
    Card::Pause,
    Card::PauseAndKill,
    Card::Wipe,
    Card::RollingRestart,
];

pub(super) fn play(card: Card, dealer: &mut Dealer) -> Fault {
    let Shape {
        brokers, controllers, ..
    } = dealer.shape;
    let all_brokers = (1..=brokers).map(Victim::Broker);
    let all_controllers = (1..=controllers).map(Victim::Controller);
    match card {
        Card::KillLeader => Fault::Kill {
            victims: BTreeSet::from([dealer.leader()]),
            down_ms: dealer.down_ms(),
        },
        Card::KillBrokers => Fault::Kill {
            victims: dealer.some(all_brokers),
            down_ms: dealer.down_ms(),
        },
        Card::KillControllers => Fault::Kill {
            victims: dealer.some(all_controllers),
            down_ms: dealer.down_ms(),
        },
        Card::KillLeaderAndController => Fault::Kill {
            victims: BTreeSet::from([dealer.leader(), dealer.controller()]),
            down_ms: dealer.down_ms(),
        },
        Card::KillEverybody => Fault::Kill {
            victims: all_brokers.chain(all_controllers).collect(),
            down_ms: dealer.down_ms(),
        },
        Card::Pause => {
            let victims = if dealer.random.one_in(3) {
                BTreeSet::from([dealer.controller(), dealer.any_broker()])
            } else {
                BTreeSet::from([dealer.any_broker()])
            };
            Fault::Pause {
                victims,
                for_ms: dealer.beyond_session_timeout(),
            }
        }
        Card::PauseAndKill => Fault::PauseAndKill {
            paused: dealer.leader(),
            killed: dealer.broker(),
            for_ms: dealer.beyond_session_timeout(),
        },
        Card::Wipe => Fault::Wipe {
            broker: dealer.any_broker(),
            down_ms: dealer.down_ms(),
        },
        Card::RollingRestart => {
            let mut victims: Vec<_> = all_brokers.collect();
            if dealer.random.one_in(2) {
                victims.extend(all_controllers);
            }
            dealer.random.shuffle(&mut victims);
            Fault::RollingRestart { victims }
        }
    }
}
