//! Random histories of consumers, writes that are delayed or fail, and crashes of consumers and of the leader.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;

#[derive(Clone, Debug)]
enum Event {
    /// A batch after a number of offsets without records.
    Produce {
        gap: i64,
        records: i64,
    },
    Fetch {
        member: usize,
        records: i64,
        is_exact: bool,
    },
    /// Acknowledges every `step`th record that the member believes it holds.
    Acknowledge {
        member: usize,
        step: usize,
        kind: AcknowledgeType,
    },
    CloseSession(usize),
    Wait(u64),
    Retention(i64),
    BeginWrite,
    /// The coordinator commits the write, and the leader may learn of it.
    CommitWrite {
        is_confirmed: bool,
    },
    /// A coordinator that dies loses the write in flight.
    LoseWrite,
    WriteDeadLetters,
    LeaderCrash,
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let kind = proptest::sample::select(vec![Accept, Accept, Release, Reject, Renew]);
    let event = prop_oneof![
        3 => (0..3_i64, 1..9_i64).prop_map(|(gap, records)| Event::Produce { gap, records }),
        8 => (0..3_usize, 1..12_i64, any::<bool>()).prop_map(|(member, records, is_exact)| Event::Fetch { member, records, is_exact }),
        8 => (0..3_usize, 1..4_usize, kind).prop_map(|(member, step, kind)| Event::Acknowledge { member, step, kind }),
        1 => (0..3_usize).prop_map(Event::CloseSession),
        2 => (1..40_u64).prop_map(Event::Wait),
        1 => (0..3_i64).prop_map(Event::Retention),
        4 => Just(Event::BeginWrite),
        4 => any::<bool>().prop_map(|is_confirmed| Event::CommitWrite { is_confirmed }),
        1 => Just(Event::LoseWrite),
        2 => Just(Event::WriteDeadLetters),
        1 => Just(Event::LeaderCrash),
    ];
    proptest::collection::vec(event, 0..150)
}

struct World {
    log: Fixture,
    log_start: i64,
    stored: StoredShareWindow,
    in_flight: Option<(u64, StoredShareWindow)>,
    /// What each member has been given and has not acknowledged, whether or not its locks still hold.
    believed: [BTreeSet<i64>; 3],
    /// The valid locks, each with its owner and end.
    locks: BTreeMap<i64, (usize, Instant)>,
    /// The accepted offsets that wait for a version to be committed.
    unconfirmed: Vec<(u64, i64)>,
    accepted: BTreeSet<i64>,
    confirmed: BTreeSet<i64>,
    dead_letters: BTreeSet<i64>,
}

impl World {
    fn fetch(&mut self, member: usize, records: i64, is_exact: bool) {
        self.log.window.skip_deleted(self.log_start, self.log.now);
        let ranges = self.log.fetch(&member.to_string(), records, is_exact);
        let offsets: Vec<i64> = ranges.iter().flat_map(|range| range.0..=range.1).collect();
        assert!(offsets.is_sorted() && (!is_exact || offsets.len() as i64 <= records));
        assert!(
            ranges
                .iter()
                .all(|range| range.2 <= self.log.rules.delivery_limit)
        );
        for offset in offsets {
            assert!(
                self.log
                    .batches
                    .iter()
                    .any(|batch| (batch.0..=batch.1).contains(&offset))
            );
            assert!(!self.confirmed.contains(&offset), "{offset} was accepted");
            let previous = self.locks.insert(offset, (member, self.log.now + LOCK));
            assert_eq!(previous, None, "{offset} has two owners");
            self.believed[member].insert(offset);
        }
    }

    fn acknowledge(&mut self, member: usize, step: usize, kind: AcknowledgeType) {
        let offsets: Vec<i64> = self.believed[member].iter().copied().step_by(step).collect();
        let ranges: Vec<_> = offsets.iter().map(|&offset| (offset, offset, kind)).collect();
        let start = self.log.window.start;
        let holds = |offset: &i64| self.locks.get(offset).is_some_and(|lock| lock.0 == member);
        let is_valid = offsets.iter().all(|offset| *offset < start || holds(offset));
        assert_eq!(self.log.ack(&member.to_string(), &ranges).is_ok(), is_valid);
        for offset in offsets {
            if is_valid && kind == Renew {
                self.locks
                    .entry(offset)
                    .and_modify(|lock| lock.1 = self.log.now + LOCK);
                continue;
            }
            self.believed[member].remove(&offset);
            if is_valid {
                self.locks.remove(&offset);
            }
            if is_valid && kind == Accept {
                self.accepted.insert(offset);
                self.unconfirmed.push((self.log.window.version(), offset));
            }
        }
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::Produce { gap, records } => {
                let first = self.log.log_end + gap;
                self.log.batches.push((first, first + records - 1));
                self.log.log_end = first + records;
            }
            Event::Fetch {
                member,
                records,
                is_exact,
            } => self.fetch(member, records, is_exact),
            Event::Acknowledge { member, step, kind } => self.acknowledge(member, step, kind),
            Event::CloseSession(member) => {
                self.log
                    .window
                    .release_member(&member.to_string(), self.log.rules, self.log.now);
                self.locks.retain(|_, lock| lock.0 != member);
                self.believed[member].clear();
            }
            Event::Wait(seconds) => {
                self.log.wait(Duration::from_secs(seconds));
                self.locks.retain(|_, lock| lock.1 > self.log.now);
            }
            Event::Retention(records) => self.log_start = self.log.log_end.min(self.log_start + records),
            Event::BeginWrite => self.in_flight = Some((self.log.window.version(), self.log.window.stored())),
            Event::CommitWrite { is_confirmed } => {
                if let Some((version, stored)) = self.in_flight.take() {
                    self.stored = stored;
                    let covered = self
                        .unconfirmed
                        .iter()
                        .filter(|accept| is_confirmed && accept.0 <= version);
                    self.confirmed.extend(covered.map(|accept| accept.1));
                }
            }
            Event::LoseWrite => self.in_flight = None,
            Event::WriteDeadLetters => {
                let ranges: Vec<_> = self.log.window.dead_letters().collect();
                self.dead_letters
                    .extend(ranges.iter().flat_map(|range| range.first..=range.last));
                self.log.window.archive(&ranges);
            }
            Event::LeaderCrash => {
                self.log.load(&self.stored);
                self.in_flight = None;
                self.locks.clear();
                self.unconfirmed.clear();
                // An accept counts only if it was stored, whether or not it was confirmed.
                let stored = &self.stored;
                self.accepted.retain(|offset| {
                    let covers =
                        |range: &&ShareRange| (range.first_offset..=range.last_offset).contains(offset);
                    let state = stored.ranges.iter().find(covers).map(ShareRange::state);
                    *offset < stored.start_offset || state.is_some_and(|state| state as i32 >= 2)
                });
            }
        }
    }
}

proptest! {
    #[test]
    fn every_record_is_accepted_or_dead_lettered_and_no_confirmed_accept_is_undone(
        events in events(),
        delivery_limit in 2..6_i16,
        max_locks in 1..30_i64,
        backoff in 0..3_u64,
    ) {
        let retry_backoff = Duration::from_secs(5 * backoff);
        let rules = DeliveryRules { delivery_limit, max_locks, retry_backoff, has_dead_letters: true, ..RULES };
        let mut world = World {
            log: Fixture::new(&[], rules),
            log_start: 0,
            stored: StoredShareWindow::default(),
            in_flight: None,
            believed: Default::default(),
            locks: BTreeMap::new(),
            unconfirmed: Vec::new(),
            accepted: BTreeSet::new(),
            confirmed: BTreeSet::new(),
            dead_letters: BTreeSet::new(),
        };
        for event in events {
            let before = (world.log.window.version(), world.log.window.stored());
            let is_crash = matches!(event, Event::LeaderCrash);
            world.apply(event);
            let is_unchanged = before.1 == world.log.window.stored();
            prop_assert!(is_crash || is_unchanged || before.0 < world.log.window.version(), "a change is not stored");
        }
        world.apply(Event::Wait(60));
        // The locks have expired, which starts their backoff.
        world.apply(Event::Wait(60));
        world.believed = Default::default();
        for _ in 0..=world.log.log_end {
            world.fetch(0, 100, false);
            world.acknowledge(0, 1, Accept);
            world.apply(Event::WriteDeadLetters);
        }
        prop_assert_eq!(world.log.window.start, world.log.log_end);
        for offset in world.log.batches.iter().flat_map(|batch| batch.0..=batch.1) {
            let is_finished = world.accepted.contains(&offset) || world.dead_letters.contains(&offset);
            prop_assert!(is_finished || offset < world.log_start, "{} was skipped", offset);
        }
    }
}
