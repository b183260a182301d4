//! Tasks that change their role: promotions, demotions and warm-ups.

use kafka_protocol::messages::streams_group_heartbeat_request::TaskOffset;

use super::*;

const END: i64 = 1_000_000;

/// A member that applies each assignment at once, and reports `restored` for its warm-up tasks.
struct Member {
    next: StreamsGroupHeartbeatRequest,
    /// The active, standby and warm-up tasks.
    tasks: [Tasks; 3],
    restored: Option<i64>,
}

fn offsets(tasks: &Tasks, offset: Option<i64>) -> Vec<TaskOffset> {
    tasks
        .iter()
        .filter_map(|(id, partition)| {
            Some(
                TaskOffset::default()
                    .with_subtopology_id(text(id))
                    .with_partition(*partition)
                    .with_offset(offset?),
            )
        })
        .collect()
}

impl Member {
    fn new(id: &str) -> Self {
        Self {
            next: join(id),
            tasks: Default::default(),
            restored: Some(0),
        }
    }

    /// Sends a heartbeat, and returns the number of tasks in each role.
    fn beat(&mut self, bench: &mut Bench) -> [usize; 3] {
        let [active, _, warmup] = &self.tasks;
        self.next.task_offsets = Some([offsets(active, Some(END)), offsets(warmup, self.restored)].concat());
        self.next.task_end_offsets = Some(offsets(warmup, self.restored.and(Some(END))));
        let response = bench.streams(self.next.clone());
        if response.active_tasks.is_some() {
            self.tasks = [
                &response.active_tasks,
                &response.standby_tasks,
                &response.warmup_tasks,
            ]
            .map(|list| received(list.as_ref()).unwrap());
        }
        let [active, standby, warmup] = &self.tasks;
        self.next = report(&response.member_id, response.member_epoch, active, standby);
        self.next.warmup_tasks = report("", 0, warmup, standby).active_tasks;
        self.tasks.each_ref().map(Tasks::len)
    }
}

/// Lets both members send heartbeats, and checks that no task has two owners.
fn settle(bench: &mut Bench, members: &mut [Member; 2]) -> [[usize; 3]; 2] {
    let mut counts = [[0; 3]; 2];
    for index in [0, 0, 1, 1].repeat(6) {
        counts[index] = members[index].beat(bench);
        assert!(members[0].tasks[0].is_disjoint(&members[1].tasks[0]));
    }
    counts
}

fn group(standbys: i32, warmups: usize) -> (Bench, [Member; 2]) {
    let mut config = config();
    config.streams_groups.default.num_standby_replicas = standbys;
    config.streams_groups.default.num_warmup_replicas = warmups;
    let mut bench = Bench::with(config);
    bench.set_topics(&[("t", 6), ("log", 6)]);
    (bench, ["a", "b"].map(Member::new))
}

#[test]
fn a_task_changes_its_role_in_one_step() {
    let (mut bench, [mut a, mut b]) = group(1, 0);
    assert_eq!(a.beat(&mut bench), [6, 0, 0]);
    b.beat(&mut bench);
    assert_eq!(a.beat(&mut bench), [3, 3, 0]);
    assert_eq!(
        b.beat(&mut bench),
        [0, 3, 0],
        "the demotion is not acknowledged yet"
    );
    a.beat(&mut bench);
    assert_eq!(b.beat(&mut bench), [3, 3, 0]);
    bench.streams(beat("a", -1));
    // The first response is lost.
    bench.streams(b.next.clone());
    assert_eq!(b.beat(&mut bench), [6, 0, 0]);
}

#[test]
fn tasks_move_only_after_their_state_is_restored() {
    for (standbys, warming, done) in [(0, [0, 0, 2], [3, 0, 0]), (1, [0, 4, 2], [3, 3, 0])] {
        let (mut bench, mut members) = group(standbys, 2);
        assert_eq!(settle(&mut bench, &mut members), [[6, 0, 0], warming]);
        bench.fail_over();
        assert_eq!(settle(&mut bench, &mut members), [[6, 0, 0], warming]);
        members[1].restored = Some(END - 10_000);
        assert_eq!(settle(&mut bench, &mut members), [done; 2]);
        assert_eq!(bench.state(), "Stable");
    }
}

#[test]
fn a_warmup_without_reports_times_out() {
    let (mut bench, mut members) = group(0, 3);
    members[1].restored = None;
    for _ in 0..4 {
        assert_eq!(settle(&mut bench, &mut members)[1], [0, 0, 3]);
        bench.pass(30_000);
    }
    assert_eq!(settle(&mut bench, &mut members)[1], [3, 0, 0]);
}

#[test]
fn tasks_without_an_owner_move_at_once() {
    let (mut bench, mut members) = group(0, 2);
    settle(&mut bench, &mut members);
    bench.streams(beat("a", -1));
    assert_eq!(members[1].beat(&mut bench), [6, 0, 0]);
}
