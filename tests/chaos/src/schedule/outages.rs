//! The outages deck: crashes and power failures of several nodes, which return one by one.

use super::{Dealer, Fault, Victim, usual};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Card {
    Crash,
    PowerFailure,
    KillLeader,
    Pause,
    RollingRestart,
}

/// Controllers fail only together with all brokers, because a new controller may fence a broker that never failed.
pub(super) const DECK: [Card; 7] = [
    Card::Crash,
    Card::Crash,
    Card::PowerFailure,
    Card::PowerFailure,
    Card::KillLeader,
    Card::Pause,
    Card::RollingRestart,
];

pub(super) fn play(card: Card, dealer: &mut Dealer) -> Fault {
    let mut brokers: Vec<_> = (1..=dealer.shape.brokers).map(Victim::Broker).collect();
    dealer.random.shuffle(&mut brokers);
    match card {
        Card::Crash | Card::PowerFailure => {
            let mut controllers = Vec::new();
            match dealer.random.below(4) {
                0 => brokers.truncate(2),
                1 => controllers.extend((1..=dealer.shape.controllers).map(Victim::Controller)),
                _ => {}
            }
            let failures = brokers.iter().chain(&controllers);
            let failures = failures
                .map(|&victim| (dealer.random.between(0, 200), victim))
                .collect();
            dealer.random.shuffle(&mut brokers);
            let returns = controllers.iter().map(|&victim| (0, victim));
            let later = brokers
                .iter()
                .map(|&victim| (dealer.random.between(0, 4000), victim));
            Fault::Outage {
                failures,
                returns: returns.chain(later).collect(),
                loses_power: card == Card::PowerFailure,
            }
        }
        Card::KillLeader => usual::play(usual::Card::KillLeader, dealer),
        Card::Pause => Fault::Pause {
            victims: [dealer.any_broker()].into(),
            for_ms: dealer.beyond_session_timeout(),
        },
        Card::RollingRestart => Fault::RollingRestart { victims: brokers },
    }
}
