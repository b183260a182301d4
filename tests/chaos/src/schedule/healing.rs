//! The healing deck: brokers and controllers are replaced and replicas move, with another fault in the middle of each
//! operation.

use super::{Dealer, Fault, Hindrance, Operation, slow, usual};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Card {
    LoseBroker,
    Drain,
    Reassign,
    ReplaceController,
}

pub(super) const DECK: [Card; 5] = [
    Card::LoseBroker,
    Card::LoseBroker,
    Card::Drain,
    Card::Reassign,
    Card::ReplaceController,
];

/// How long a broker may be down before its replicas are rebuilt elsewhere. It is shorter than many faults.
pub(crate) const RECOVERY_DELAY_MS: u64 = 1000;
/// The replication factor. The cluster has one more broker than this.
pub(crate) const REPLICAS: u32 = 3;

/// None of these faults destroys a disk, because the operation may already have destroyed one.
const DEATHS_AND_PAUSES: [usual::Card; 6] = [
    usual::Card::KillLeader,
    usual::Card::KillControllers,
    usual::Card::KillLeaderAndController,
    usual::Card::KillEverybody,
    usual::Card::Pause,
    usual::Card::PauseAndKill,
];
const SILENCES: [slow::Card; 3] = [
    slow::Card::LateMetadata,
    slow::Card::SilentFollower,
    slow::Card::SilentLeader,
];

pub(super) fn play(card: Card, dealer: &mut Dealer) -> Fault {
    let operation = match card {
        Card::LoseBroker => Operation::LoseBroker(dealer.any_broker()),
        Card::Drain => Operation::Drain(dealer.any_broker()),
        Card::Reassign => {
            Operation::Reassign((0..dealer.shape.partitions).map(|_| replicas(dealer)).collect())
        }
        Card::ReplaceController => {
            Operation::ReplaceController(dealer.random.between(1, dealer.shape.controllers.into()) as u32)
        }
    };
    // A lost broker's replicas start to move after the session timeout plus the recovery delay.
    let noticed_ms = match card {
        Card::LoseBroker => dealer.shape.session_timeout.as_millis() as u64 + RECOVERY_DELAY_MS,
        Card::Drain | Card::Reassign | Card::ReplaceController => 0,
    };
    Fault::Amid {
        operation,
        after_ms: noticed_ms + dealer.random.between(0, 1500),
        fault: Box::new(meanwhile(dealer)),
    }
}

fn meanwhile(dealer: &mut Dealer) -> Fault {
    match dealer.random.below(4) {
        0 => {
            let full = Hindrance::FullDisk(dealer.any_broker());
            slow::hinder(vec![full], dealer)
        }
        1 => slow::play(pick(&SILENCES, dealer), dealer),
        _ => usual::play(pick(&DEATHS_AND_PAUSES, dealer), dealer),
    }
}

fn pick<T: Copy>(cards: &[T], dealer: &mut Dealer) -> T {
    cards[dealer.random.below(cards.len() as u64) as usize]
}

fn replicas(dealer: &mut Dealer) -> Vec<u32> {
    let mut brokers: Vec<_> = (1..=dealer.shape.brokers).collect();
    dealer.random.shuffle(&mut brokers);
    brokers.truncate(REPLICAS as usize);
    brokers
}
