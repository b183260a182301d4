use super::*;

const SHAPE: Shape = Shape {
    brokers: 3,
    controllers: 3,
    partitions: 3,
    disks: 2,
    session_timeout: Duration::from_secs(3),
};
const DECKS: [Deck; 8] = [
    Deck::Usual,
    Deck::Slow,
    Deck::Operator,
    Deck::Moving,
    Deck::Voters,
    Deck::Healing,
    Deck::Tiered,
    Deck::Outages,
];

fn first(deck: Deck, seed: u64, count: usize) -> Vec<Episode> {
    Schedule::new(deck, SHAPE, seed).take(count).collect()
}

#[test]
fn a_seed_determines_the_schedule() {
    for deck in DECKS {
        assert_eq!(first(deck, 7, 50), first(deck, 7, 50));
        assert_eq!(first(deck, 7, 50)[..20], first(deck, 7, 20)[..]);
        assert_ne!(first(deck, 7, 50), first(deck, 8, 50));
    }
}

#[test]
fn schedules_of_known_seeds_do_not_change() {
    let mut random = Random::new(0);
    // SplitMix64's own test vector.
    assert_eq!(random.next(), 0xE220_A839_7B1D_CDAF);
    assert_eq!(random.next(), 0x6E78_9E6A_A1B9_65F4);
    // The schedule of the usual deck for seed 7, from before other decks were added.
    let told: Vec<_> = first(Deck::Usual, 7, 10)
        .iter()
        .map(|episode| episode.fault.to_string())
        .collect();
    let all = "broker 1, broker 2, broker 3, controller 1, controller 2, controller 3";
    assert_eq!(
        told,
        [
            "pause leader of partition 1 for 5952 ms and kill -9 broker 1 meanwhile",
            "pause broker 3 for 6981 ms",
            "kill -9 broker 1, broker 2, broker 3, back after 4983 ms",
            "kill -9 controller 1, controller 2, controller 3, back after 0 ms",
            "kill -9 controller 3, leader of partition 0, back after 4358 ms",
            "kill -9 leader of partition 1, back after 0 ms",
            "rolling restart: broker 2, controller 2, controller 3, broker 3, broker 1, controller 1",
            &format!("kill -9 {all}, back after 0 ms"),
            "kill -9 leader of partition 0, back after 1347 ms",
            "kill -9 and wipe leader of partition 1, back after 0 ms",
        ]
    );
}

#[test]
fn every_fault_kind_occurs_in_every_cycle() {
    let kinds = |deck: Deck, seed| -> BTreeSet<_> {
        let cards = deck.opening().len() + deck.cards().len();
        let episodes = first(deck, seed, cards);
        episodes.iter().map(|episode| episode.fault.kind()).collect()
    };
    for seed in 0..50 {
        assert_eq!(kinds(Deck::Usual, seed).len(), 5, "seed {seed}");
        assert_eq!(kinds(Deck::Operator, seed).len(), 10, "seed {seed}");
        assert_eq!(kinds(Deck::Outages, seed).len(), 5, "seed {seed}");
        assert_eq!(kinds(Deck::Voters, seed).len(), 6, "seed {seed}");
    }
    let slow = (0..50).flat_map(|seed| kinds(Deck::Slow, seed));
    assert_eq!(
        slow.collect::<BTreeSet<_>>(),
        BTreeSet::from(["hinder", "hinder-and-kill"])
    );
}

fn exists(victim: Victim) -> bool {
    match victim {
        Victim::Broker(number) | Victim::Controller(number) => (1..=3).contains(&number),
        Victim::LeaderOf(partition) => (0..3).contains(&partition),
        Victim::ActiveController => true,
    }
}

fn all_exist<'a>(victims: impl IntoIterator<Item = &'a Victim>) -> bool {
    let mut victims = victims.into_iter().copied().peekable();
    victims.peek().is_some() && victims.all(exists)
}

#[test]
fn fault_targets_exist_and_pauses_are_long_enough_to_be_noticed() {
    for episode in first(Deck::Usual, 3, 500) {
        match episode.fault {
            Fault::Kill { victims, .. } => assert!(all_exist(&victims)),
            Fault::Pause { victims, for_ms } => assert!(all_exist(&victims) && for_ms > 3000),
            Fault::PauseAndKill {
                paused,
                killed,
                for_ms,
            } => assert!(exists(paused) && exists(killed) && for_ms > 3000),
            Fault::Wipe { broker, .. } => assert!(exists(broker)),
            Fault::RollingRestart { victims } => assert!(all_exist(&victims)),
            other => unreachable!("{other} is not of the usual deck"),
        }
    }
}

#[test]
fn slow_faults_overlap_a_kill() {
    let mut delays = Vec::new();
    for episode in first(Deck::Slow, 3, 1000) {
        let Fault::Hinder {
            hindrances,
            for_ms,
            killed,
        } = episode.fault
        else {
            unreachable!("{} is not of the slow deck", episode.fault);
        };
        assert!(!hindrances.is_empty());
        assert!(killed.is_none_or(|kill| exists(kill.victim) && kill.after_ms < for_ms));
        for hindrance in hindrances {
            match hindrance {
                Hindrance::Disk {
                    victims, delay_ms, ..
                } => {
                    assert!(all_exist(&victims));
                    delays.push(delay_ms);
                }
                Hindrance::Silence { from, to } => {
                    assert!(all_exist(&from) && all_exist(&to) && from != to);
                }
                Hindrance::FullDisk(_) => unreachable!("{hindrance} is not of the slow deck"),
                Hindrance::Clock {
                    victim, ahead_hours, ..
                } => {
                    assert!(exists(victim) && (2..=CLOCK_HOURS).contains(&ahead_hours.unsigned_abs()));
                }
            }
        }
    }
    assert!(delays.iter().all(|delay| (50..=5000).contains(delay)));
    assert!(delays.iter().any(|&delay| delay < 100) && delays.iter().any(|&delay| delay > 4000));
}

#[test]
fn every_operation_meets_every_fault_kind_without_losing_a_second_disk() {
    let mut met = BTreeSet::new();
    for episode in first(Deck::Healing, 3, 1000) {
        let Fault::Amid { fault, .. } = &episode.fault else {
            unreachable!("{} is not of the healing deck", episode.fault);
        };
        assert!(!fault.takes_a_copy());
        let kind = match &**fault {
            Fault::Hinder { hindrances, .. } if matches!(hindrances[..], [Hindrance::FullDisk(_)]) => {
                "full-disk"
            }
            Fault::Hinder { .. } => "silence",
            other => other.kind(),
        };
        met.insert((episode.fault.kind(), kind));
    }
    assert_eq!(met.len(), 4 * 5, "{met:?}");
}

#[test]
fn every_restore_follows_a_backup() {
    for seed in 0..50 {
        let mut copied = BTreeSet::new();
        for episode in first(Deck::Operator, seed, 100) {
            match episode.fault {
                Fault::Copy { broker, .. } => {
                    copied.insert(broker);
                }
                Fault::Restore { broker, .. } => assert!(copied.contains(&broker), "seed {seed}"),
                Fault::Mistake { mistake, .. } => assert!(all_exist(&mistake.victims())),
                Fault::WipeDisk { broker, disk, .. } => assert!((1..=3).contains(&broker) && disk < 2),
                Fault::Kill { victims, .. } => assert!(all_exist(&victims)),
                Fault::MoveControllers { .. } => {}
                other => unreachable!("{other} is not of the operator's deck"),
            }
        }
    }
}
