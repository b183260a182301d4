//! The operator deck: restored backups, forgotten, swapped and wiped disks, and wrong voter lists.
//!
//! At most one replica is lost at a time. Before a fault that [takes a copy](Fault::takes_a_copy), the injector waits
//! until every replica is in sync.

use super::{Dealer, End, Fault, Mistake, Shape, Victim, VotersEdit};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Card {
    Copy,
    Restore,
    WipeDisk,
    ForgottenDisk,
    UnmountedDisk,
    /// Unmounts all of a broker's disks.
    UnmountedDisks,
    SwappedDisks,
    BlankController,
    WrongVoters,
    MoveControllers,
    KillLeader,
}

pub(super) const DECK: [Card; 13] = [
    Card::Copy,
    Card::Restore,
    Card::Restore,
    Card::WipeDisk,
    Card::ForgottenDisk,
    Card::UnmountedDisk,
    Card::UnmountedDisks,
    Card::SwappedDisks,
    Card::BlankController,
    Card::WrongVoters,
    Card::WrongVoters,
    Card::MoveControllers,
    Card::KillLeader,
];

/// Played first, so that there is a backup to restore.
pub(super) const OPENING: [Card; 1] = [Card::Copy];

pub(super) fn play(card: Card, dealer: &mut Dealer) -> Fault {
    let end = if dealer.random.one_in(2) {
        End::InOrder
    } else {
        End::Killed
    };
    let broker = 1 + dealer.random.below(dealer.shape.brokers.into()) as u32;
    let disk = dealer.random.below(dealer.shape.disks as u64) as usize;
    let mistake = match card {
        Card::Copy => {
            dealer.copied.insert(broker);
            return Fault::Copy { broker, end };
        }
        Card::Restore => {
            let copied: Vec<_> = dealer.copied.iter().copied().collect();
            let broker = copied[dealer.random.below(copied.len() as u64) as usize];
            return Fault::Restore { broker, end };
        }
        Card::WipeDisk => return Fault::WipeDisk { broker, disk, end },
        Card::MoveControllers => return Fault::MoveControllers { end },
        Card::KillLeader => {
            return Fault::Kill {
                victims: [dealer.leader()].into(),
                down_ms: 0,
            };
        }
        Card::ForgottenDisk => Mistake::ForgottenDisk { broker, disk },
        Card::UnmountedDisk => Mistake::UnmountedDisk {
            broker,
            disk: Some(disk),
        },
        Card::UnmountedDisks => Mistake::UnmountedDisk { broker, disk: None },
        Card::SwappedDisks => Mistake::SwappedDisks {
            brokers: [broker, 1 + broker % dealer.shape.brokers],
            disk,
        },
        Card::BlankController => Mistake::BlankController {
            controller: 1 + dealer.random.below(dealer.shape.controllers.into()) as u32,
        },
        Card::WrongVoters => wrong_voters(dealer),
    };
    Fault::Mistake {
        mistake,
        end,
        for_ms: dealer.random.between(500, 3000),
    }
}

fn wrong_voters(dealer: &mut Dealer) -> Mistake {
    const EDITS: [VotersEdit; 4] = [
        VotersEdit::One,
        VotersEdit::OneLess,
        VotersEdit::OneMore,
        VotersEdit::Exchanged,
    ];
    let Shape {
        brokers, controllers, ..
    } = dealer.shape;
    let nodes = (1..=brokers)
        .map(Victim::Broker)
        .chain((1..=controllers).map(Victim::Controller));
    let nodes: Vec<_> = nodes.collect();
    Mistake::WrongVoters {
        node: nodes[dealer.random.below(nodes.len() as u64) as usize],
        edit: EDITS[dealer.random.below(EDITS.len() as u64) as usize],
    }
}
