//! A seeded simulation of members that join, leave, crash and lose responses, while topics grow and coordinators fail.
//!
//! The fixture compares the shard with a replay of its log after each event, and with compacted logs at each failover.
//! `STREAMS_SEEDS` sets the number of runs.

use super::*;
use crate::{group::records::GroupStateChange, random::SplitMix64};

const SESSION_MS: u64 = 45_000;

/// A stream thread.
#[derive(Debug, Default)]
struct Client {
    slot: usize,
    id: String,
    epoch: i32,
    /// The active and standby tasks that it runs.
    running: (Tasks, Tasks),
    /// An assignment that it has received but not applied yet.
    pending: Option<(Tasks, Tasks)>,
    must_report: bool,
}

impl Client {
    fn process(&self) -> usize {
        self.slot / 2
    }

    fn is_static(&self) -> bool {
        self.slot.is_multiple_of(3)
    }

    fn identified(&self, mut body: StreamsGroupHeartbeatRequest) -> StreamsGroupHeartbeatRequest {
        body.instance_id = self.is_static().then(|| text(&self.slot.to_string()));
        body.process_id = Some(text(&self.process().to_string()));
        body
    }

    fn apply(&mut self) {
        if let Some(pending) = self.pending.take() {
            self.running = pending;
            self.must_report = true;
        }
    }

    fn heartbeat(&mut self, bench: &mut Bench, is_lost: bool) {
        // A report must cover all tasks that the client has accepted.
        if self.must_report {
            self.apply();
        }
        let body = if self.epoch == 0 {
            let mut join = join_with(&self.id, vec![stateful(), subtopology("1", &["u"], &[], &[])]);
            join.rebalance_timeout_ms = i32::MAX;
            join
        } else if self.must_report {
            report(&self.id, self.epoch, &self.running.0, &self.running.1)
        } else {
            beat(&self.id, self.epoch)
        };
        let response = bench.streams_reply(self.identified(body)).response;
        self.must_report = is_lost;
        match ErrorCode::from_code(response.error_code).unwrap() {
            _ if is_lost => {}
            ErrorCode::None => {
                self.epoch = response.member_epoch;
                if let Some(assignment) = active(&response).zip(received(response.standby_tasks.as_ref())) {
                    // The Java client finishes one reconciliation before it starts the next.
                    self.apply();
                    self.pending = Some(assignment);
                }
            }
            ErrorCode::FencedMemberEpoch => {
                (self.epoch, self.running, self.pending) = Default::default();
            }
            // The session of its crashed predecessor has not expired yet.
            ErrorCode::UnreleasedInstanceId => {}
            error => panic!("{error}: {self:?}"),
        }
    }
}

fn assert_exclusive(clients: &[Client], seed: u64) {
    let (mut owners, mut copies) = (BTreeSet::new(), BTreeSet::new());
    for client in clients {
        let (active, standby) = &client.running;
        assert!(
            active.iter().all(|task| owners.insert(task)),
            "seed {seed}: two owners in {clients:#?}"
        );
        let mut tasks = active.iter().chain(standby);
        assert!(
            tasks.all(|task| copies.insert((client.process(), task))),
            "seed {seed}: two copies in {clients:#?}"
        );
    }
}

/// Lets a third of a session pass, and then every client send a heartbeat.
fn round(bench: &mut Bench, clients: &mut [Client], seed: u64) {
    bench.pass(SESSION_MS / 3);
    for index in 0..clients.len() {
        clients[index].heartbeat(bench, false);
        clients[index].apply();
        assert_exclusive(clients, seed);
    }
}

fn simulate(seed: u64) {
    let mut random = SplitMix64(seed);
    let mut config = config();
    let standbys = random.below(3);
    config.streams_groups.default.num_standby_replicas = standbys as i32;
    config.streams_groups.default.initial_rebalance_delay_ms = 3_000 * random.below(2) as i32;
    config.streams_groups.default.assignment_interval_ms = 1_000 * random.below(2) as i32;
    let mut bench = Bench::with(config);
    let mut partitions = 3;
    bench.set_topics(&[("t", 4), ("log", 4), ("u", partitions)]);
    let mut clients: Vec<Client> = Vec::new();
    for step in 0..150 {
        let slot = random.below(6);
        let Some(index) = clients.iter().position(|client| client.slot == slot) else {
            let id = format!("m{step}");
            clients.push(Client {
                slot,
                id,
                ..Client::default()
            });
            continue;
        };
        match random.below(30) {
            0 => drop(clients.remove(index)),
            1 | 2 => {
                let client = clients.remove(index);
                let epoch = if client.is_static() { -2 } else { -1 };
                bench.streams_reply(client.identified(beat(&client.id, epoch)));
            }
            3 => bench.fail_over(),
            4 => {
                partitions = 1 + random.below(6);
                bench.set_topics(&[("t", 4), ("log", 4), ("u", partitions)]);
            }
            5..=7 => round(&mut bench, &mut clients, seed),
            8..=13 => clients[index].apply(),
            _ => clients[index].heartbeat(&mut bench, random.once_in(5)),
        }
        assert_exclusive(&clients, seed);
    }
    for _ in 0..12 {
        round(&mut bench, &mut clients, seed);
    }
    bench.fail_over();
    if clients.is_empty() {
        return;
    }
    assert_eq!(bench.state(), "Stable", "seed {seed}: {clients:#?}");
    let counts = || clients.iter().map(|client| client.running.0.len());
    assert_eq!(counts().sum::<usize>(), 4 + partitions, "seed {seed}");
    assert!(
        counts().max().unwrap() - counts().min().unwrap() <= 1,
        "seed {seed}"
    );
    let processes: BTreeSet<_> = clients.iter().map(Client::process).collect();
    let running: usize = clients.iter().map(|client| client.running.1.len()).sum();
    assert_eq!(running, 4 * standbys.min(processes.len() - 1), "seed {seed}");
}

#[test]
fn no_task_has_two_owners_and_the_group_converges() {
    let seeds = std::env::var("STREAMS_SEEDS").map_or(16, |seeds| seeds.parse().unwrap());
    (0..seeds).for_each(simulate);
}

#[test]
fn a_coordinator_that_loads_part_of_an_event_assigns_every_task() {
    let mut bench = ready(config());
    bench.streams(join("a"));
    bench.streams(join("b"));
    bench.streams(owning("a", 2, &[0]));
    bench.streams(beat("b", 3));
    bench.streams(beat("a", -1));
    bench.streams(beat("b", 3));
    for end in 0..=bench.log.len() {
        let mut next = ready(config());
        next.log = bench.log[..end].to_vec();
        next.fail_over();
        // The members that the prefix has fall silent, and a new one must get all tasks.
        let mut client = Client::default();
        for _ in 0..3 {
            let body = if client.epoch == 0 {
                join("c")
            } else {
                beat("c", client.epoch)
            };
            let response = next.streams(body);
            client.epoch = response.member_epoch;
            client.running.0 = active(&response).unwrap_or(client.running.0);
            next.pass(SESSION_MS * 2 / 3);
        }
        assert_eq!(client.running.0, tasks(&[0, 1]), "{end} records");
    }
}

#[test]
fn a_damaged_record_is_rejected_or_survives_a_round_trip() {
    let mut bench = ready(config());
    bench.streams(join("a"));
    for record in &bench.log {
        let value = record.value.as_deref().unwrap();
        for at in 0..value.len() {
            assert!(GroupStateChange::decode(&record.key, Some(&value[..at])).is_err());
            for byte in [0, 1, 0x7f, 0xff] {
                let mut damaged = value.to_vec();
                damaged[at] = byte;
                if let Ok(change) = GroupStateChange::decode(&record.key, Some(&damaged)) {
                    let again = change.encode();
                    assert_eq!(
                        GroupStateChange::decode(&again.key, again.value.as_deref()),
                        Ok(change)
                    );
                }
            }
        }
    }
}
