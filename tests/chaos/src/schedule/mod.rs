//! The schedule of faults and pauses, as a pure function of the deck and the seed.
//!
//! Kinds of faults are dealt like cards. The whole deck is played before it is reshuffled, so that a short run sees
//! most kinds. The seed cannot determine which broker leads a partition, so the schedule names the partition instead.

mod fault;
pub(crate) mod healing;
mod operator;
mod outages;
mod slow;
#[cfg(test)]
mod tests;
mod usual;

use std::{collections::BTreeSet, time::Duration};

use crate::random::Random;

pub(crate) use fault::{DiskCall, End, Fault, Hindrance, Kill, Mistake, Operation, Victim, VotersEdit};
pub(crate) use slow::CLOCK_HOURS;

/// The size and session timeout of a run's cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shape {
    pub(crate) brokers: u32,
    pub(crate) controllers: u32,
    pub(crate) partitions: i32,
    /// The number of log directories per broker.
    pub(crate) disks: usize,
    /// A pause must last longer than this for the cluster to notice it.
    pub(crate) session_timeout: Duration,
}

/// A set of fault kinds, from which a run's schedule is drawn.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Deck {
    /// Kills, pauses, restarts and wiped disks.
    #[default]
    Usual,
    /// Slow disks, connections that are blocked in one direction, wrong clocks, and constantly changing settings.
    Slow,
    /// Common operator mistakes.
    Operator,
    /// The usual faults, during continuous partition reassignments.
    Moving,
    /// The usual faults, plus permanent replacement of controllers.
    Voters,
    /// Brokers are lost permanently, join and are drained, and replicas and controllers are replaced. A kill, a pause,
    /// a blocked link or a full disk interrupts each of these.
    Healing,
    /// The usual faults, on tiered topics whose store fails, stalls and loses responses.
    Tiered,
    /// Crashes and power failures of several nodes, with `acks=1` writes and a topic that does not sync.
    Outages,
}

/// A fault and the quiet period before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Episode {
    pub(crate) quiet_ms: u64,
    pub(crate) fault: Fault,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Card {
    Usual(usual::Card),
    Slow(slow::Card),
    Operator(operator::Card),
    Healing(healing::Card),
    Outages(outages::Card),
    ReplaceController,
}

/// The number of controller replacements in the voters deck.
const REPLACEMENTS: usize = 5;

impl Deck {
    fn cards(self) -> Vec<Card> {
        match self {
            Self::Usual | Self::Moving | Self::Tiered => usual::DECK.map(Card::Usual).to_vec(),
            Self::Voters => {
                let usual = usual::DECK.map(Card::Usual).into_iter();
                usual.chain([Card::ReplaceController; REPLACEMENTS]).collect()
            }
            Self::Healing => healing::DECK.map(Card::Healing).to_vec(),
            Self::Outages => outages::DECK.map(Card::Outages).to_vec(),
            Self::Slow => slow::DECK.map(Card::Slow).to_vec(),
            Self::Operator => operator::DECK.map(Card::Operator).to_vec(),
        }
    }

    /// The cards that are played before the first deal.
    fn opening(self) -> Vec<Card> {
        match self {
            Self::Usual
            | Self::Slow
            | Self::Moving
            | Self::Voters
            | Self::Healing
            | Self::Tiered
            | Self::Outages => Vec::new(),
            Self::Operator => operator::OPENING.map(Card::Operator).to_vec(),
        }
    }
}

/// An endless schedule.
#[derive(Clone, Debug)]
pub(crate) struct Schedule {
    deck: Deck,
    dealer: Dealer,
    hand: Vec<Card>,
}

impl Schedule {
    pub(crate) fn new(deck: Deck, shape: Shape, seed: u64) -> Self {
        Self {
            deck,
            dealer: Dealer {
                shape,
                random: Random::new(seed),
                copied: BTreeSet::new(),
            },
            hand: deck.opening(),
        }
    }

    fn quiet_ms(&mut self, card: Card) -> u64 {
        let random = &mut self.dealer.random;
        match self.deck {
            // Leaves time for records to be written before the backup.
            Deck::Operator if card == Card::Operator(operator::Card::Copy) => random.between(1000, 2000),
            // Sometimes the next fault comes before the cluster has recovered from the last one.
            Deck::Usual | Deck::Moving | Deck::Voters | Deck::Tiered | Deck::Outages if random.one_in(3) => {
                random.between(0, 300)
            }
            Deck::Usual | Deck::Moving | Deck::Voters | Deck::Tiered | Deck::Outages => {
                random.between(500, 4000)
            }
            // Leaves time for records to be written, so that there is data to move.
            Deck::Healing => random.between(1000, 2000),
            // These faults take long enough by themselves.
            Deck::Slow | Deck::Operator => random.between(0, 1000),
        }
    }
}

impl Iterator for Schedule {
    type Item = Episode;

    fn next(&mut self) -> Option<Episode> {
        let card = match self.hand.pop() {
            Some(card) => card,
            None => {
                let mut deck = self.deck.cards();
                self.dealer.random.shuffle(&mut deck);
                let card = deck.pop()?;
                self.hand = deck;
                card
            }
        };
        let quiet_ms = self.quiet_ms(card);
        let dealer = &mut self.dealer;
        let fault = match card {
            Card::Usual(card) => usual::play(card, dealer),
            Card::Slow(card) => slow::play(card, dealer),
            Card::Operator(card) => operator::play(card, dealer),
            Card::Healing(card) => healing::play(card, dealer),
            Card::Outages(card) => outages::play(card, dealer),
            Card::ReplaceController => dealer.replacement(),
        };
        Some(Episode { quiet_ms, fault })
    }
}

/// Draws the random details of each card's fault.
#[derive(Clone, Debug)]
struct Dealer {
    shape: Shape,
    random: Random,
    /// The brokers that have a backup.
    copied: BTreeSet<u32>,
}

impl Dealer {
    /// A random downtime. Half of the killed nodes restart immediately.
    fn down_ms(&mut self) -> u64 {
        if self.random.one_in(2) {
            0
        } else {
            self.random.between(500, 6000)
        }
    }

    fn broker(&mut self) -> Victim {
        Victim::Broker(1 + self.random.below(self.shape.brokers.into()) as u32)
    }

    fn controller(&mut self) -> Victim {
        Victim::Controller(1 + self.random.below(self.shape.controllers.into()) as u32)
    }

    fn replacement(&mut self) -> Fault {
        let controller = 1 + self.random.below(self.shape.controllers.into()) as u32;
        let victim = match self.random.below(4) {
            0 => None,
            1 => Some(Victim::ActiveController),
            2 => Some(self.controller()),
            _ => Some(self.leader()),
        };
        let killed = victim.map(|victim| Kill {
            victim,
            after_ms: self.random.between(0, 1500),
            down_ms: self.down_ms(),
        });
        Fault::ReplaceController { controller, killed }
    }

    fn leader(&mut self) -> Victim {
        Victim::LeaderOf(self.random.below(self.shape.partitions as u64) as i32)
    }

    fn any_broker(&mut self) -> Victim {
        if self.random.one_in(2) {
            self.leader()
        } else {
            self.broker()
        }
    }

    /// A random non-empty subset.
    fn some(&mut self, all: impl Iterator<Item = Victim>) -> BTreeSet<Victim> {
        let mut all: Vec<_> = all.collect();
        self.random.shuffle(&mut all);
        let count = 1 + self.random.below(all.len() as u64) as usize;
        all.into_iter().take(count).collect()
    }

    fn beyond_session_timeout(&mut self) -> u64 {
        self.shape.session_timeout.as_millis() as u64 + self.random.between(500, 4000)
    }
}
