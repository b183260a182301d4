//! The crash model of the journal: two log directories run a seeded workload, and lose power between its disk operations.
//!
//! After each power loss, every replica must have all of its acknowledged records and none that were truncated or belong to
//! an earlier replica of its name, and no replica may be reported as damaged.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc};

use protocol::batch::BatchIterator;

use super::*;
use crate::fs::disk::power_loss::{SeededRng, tree::TreeRecorder};
use crate::journal::replay;

/// The expected state of a replica.
#[derive(Clone, Debug)]
struct ExpectedReplica {
    home: DirectoryId,
    /// The unique value of the record at each offset. All are acknowledged between two steps.
    values: Vec<Rc<str>>,
    start: usize,
    /// A deleted replica may be absent. A power loss may also bring it back, but only with all of its records.
    is_deleted: bool,
}

type ExpectedReplicas = BTreeMap<TopicPartition, ExpectedReplica>;

/// The log directories after a power loss, and the operation that it prevented.
type CrashImage = (tempfile::TempDir, String);

/// The model orders no writes of different directories, so the journals' folder behaves as another volume.
fn two_directories(root: &Path, has_volume: bool) -> LogManagerConfig {
    LogManagerConfig {
        log_dirs: vec![root.join("a"), root.join("b")],
        journal_dir: has_volume.then(|| root.join("journals")),
        recovery_threads_per_dir: 8,
        ..config(root)
    }
}

/// A directory in memory if the machine has one, because the model needs no real syncs.
fn scratch() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm")
        .or_else(|_| tempfile::tempdir())
        .expect("temp dir")
}

struct World {
    manager: Arc<LogManager>,
    recorder: TreeRecorder,
    root: PathBuf,
    _dir: tempfile::TempDir,
    replicas: ExpectedReplicas,
    /// The current replica of each partition number.
    current: Vec<TopicPartition>,
    rng: SeededRng,
    /// The power fails before one in this many disk operations. With 0 it does not.
    crash_one_in: usize,
    values: u64,
    /// The leader epoch of all partitions.
    epoch: i32,
    power_losses: usize,
    replayed_bytes: u64,
    violations: Vec<String>,
}

impl World {
    fn new(partitions: i32, seed: u64) -> Self {
        let dir = scratch();
        let root = dir.path().join("root");
        let (manager, _) = LogManager::open(two_directories(&root, seed % 3 == 2), BOOT).expect("new");
        enable_journals(&manager, 3 << 20);
        let homes = manager.directories();
        let mut world = Self {
            recorder: TreeRecorder::of(&root),
            manager,
            root,
            _dir: dir,
            replicas: BTreeMap::new(),
            current: (0..partitions).map(partition).collect(),
            rng: SeededRng(seed),
            crash_one_in: 0,
            values: 0,
            epoch: 0,
            power_losses: 0,
            replayed_bytes: 0,
            violations: Vec::new(),
        };
        for (at, id) in world.current.clone().into_iter().enumerate() {
            world.create(id, homes[at % 2]);
        }
        world.recorder = TreeRecorder::of(&world.root);
        let all = world.current.clone();
        (0..3).for_each(|_| world.write(&all, 10));
        world.step(|world| world.manager.checkpoint());
        world
    }

    fn log(&self, id: TopicPartition) -> Arc<Log> {
        self.manager.get(id).expect("is open")
    }

    fn expected(&mut self, id: TopicPartition) -> &mut ExpectedReplica {
        self.replicas.get_mut(&id).expect("was created")
    }

    /// Runs one step, and checks the power losses during it against the expected state before and after it.
    fn step(&mut self, body: impl FnOnce(&mut Self)) {
        let before = (self.crash_one_in > 0).then(|| self.replicas.clone());
        let images: Rc<RefCell<Vec<CrashImage>>> = Rc::default();
        let (sink, one_in) = (Rc::clone(&images), self.crash_one_in);
        let mut rng = SeededRng(self.rng.below(usize::MAX) as u64);
        let crash = move |recorder: &TreeRecorder, operation| {
            if one_in > 0 && rng.below(one_in) == 0 {
                let image = scratch();
                recorder.leave(rng.below(usize::MAX) as u64, image.path());
                sink.borrow_mut().push((image, operation));
            }
        };
        self.recorder.clone().record(crash, || body(self));
        for image in images.take() {
            self.check(&image, before.as_ref());
        }
    }

    /// Checks a power loss between two steps.
    fn lose_power(&mut self, after: &str) {
        let image = scratch();
        self.recorder
            .leave(self.rng.below(usize::MAX) as u64, image.path());
        self.check(&(image, format!("the step after {after}")), None);
    }

    fn check(&mut self, (image, operation): &CrashImage, before: Option<&ExpectedReplicas>) {
        let (manager, report) =
            LogManager::open(two_directories(image.path(), true), "boot-2").expect("opens");
        self.power_losses += 1;
        self.replayed_bytes += report.replayed_bytes;
        let mut violation = |what: String| self.violations.push(format!("before {operation}: {what}"));
        if !(report.damaged.is_empty() && report.failed.is_empty() && manager.unusable_directories() == 0) {
            violation(format!("{report:?}"));
        }
        for (&id, after) in &self.replicas {
            let before = before.and_then(|before| before.get(&id)).unwrap_or(after);
            let is_stray = |stray: &StrayLog| {
                stray.topic_id == Some(id.topic_id) && stray.reason == StrayReason::UnknownToMetadata
            };
            let log = match manager.get(id) {
                Some(log) => log,
                None if before.is_deleted || after.is_deleted => continue,
                None => match manager.aside().into_iter().find(is_stray) {
                    Some(stray) => {
                        let opened =
                            Log::open(&stray.path, LogConfig::default(), crate::test_support::unclean());
                        Arc::new(opened.expect("opens").0)
                    }
                    // This completes an interrupted move.
                    None => manager
                        .create(id, &topic("t"), Some(after.home), LogConfig::default())
                        .expect("opens"),
                },
            };
            if !has_records_between(&log, before, after) {
                let (start, end) = (log.log_start_offset(), log.log_end_offset());
                let (before, after) = (before.values.len(), after.values.len());
                violation(format!(
                    "{id} has {start}..{end}, expected to end between {before} and {after}"
                ));
            }
        }
    }

    fn create(&mut self, id: TopicPartition, home: DirectoryId) {
        self.step(|world| {
            let created = world
                .manager
                .create(id, &topic("t"), Some(home), LogConfig::default());
            created.expect("creates");
            let replica = ExpectedReplica {
                home,
                values: Vec::new(),
                start: 0,
                is_deleted: false,
            };
            world.replicas.insert(id, replica);
        });
    }

    /// Appends a record of about `len` bytes to each replica, and commits them together.
    fn write(&mut self, ids: &[TopicPartition], len: usize) {
        self.step(|world| {
            let logs: Vec<_> = ids.iter().map(|&id| world.log(id)).collect();
            for (&id, log) in ids.iter().zip(&logs) {
                world.values += 1;
                let value = format!("<{}>{}", world.values, "x".repeat(world.rng.below(len)));
                let epoch = world.epoch;
                crate::test_support::lead(log, crate::test_support::valued(&value, 1_000), epoch);
                world.expected(id).values.push(value.into());
            }
            for home in &world.manager.directories {
                // At the level that allows it, every second group is compressed.
                let mut policy = home.journal().policy();
                policy.compresses = !policy.compresses;
                home.journal().set_policy(policy);
            }
            try_commit(&world.manager, &logs).expect("commits");
        });
    }

    fn truncate(&mut self, id: TopicPartition) {
        let (start, end) = (self.expected(id).start, self.expected(id).values.len());
        let to = end.saturating_sub(self.rng.below(4) + 1).max(start);
        self.step(|world| {
            world.log(id).truncate_to(Offset(to as i64)).expect("truncates");
            world.expected(id).values.truncate(to);
        });
    }

    /// Restarts the log at offset 0, so that new records go to the same segment name and positions.
    fn reset(&mut self, id: TopicPartition) {
        self.step(|world| {
            world
                .log(id)
                .truncate_fully_and_start_at(Offset::ZERO)
                .expect("resets");
            world.expected(id).values.clear();
            world.expected(id).start = 0;
        });
    }

    fn delete_records(&mut self, id: TopicPartition) {
        self.step(|world| {
            let log = world.log(id);
            log.roll(0).expect("rolls");
            log.advance_log_start(log.log_end_offset()).expect("advances");
            world.expected(id).start = world.expected(id).values.len();
        });
    }

    fn delete(&mut self, id: TopicPartition) {
        self.step(|world| {
            world.manager.delete(id).expect("deletes");
            world.expected(id).is_deleted = true;
        });
    }

    /// Deletes a replica and creates an empty one in its place, either of a new topic or of the same.
    fn recreate(&mut self, id: TopicPartition, is_new_topic: bool) {
        self.delete(id);
        if self.rng.below(2) == 0 {
            self.checkpoint(usize::MAX);
        }
        let new = if is_new_topic {
            partition(id.partition.0)
        } else {
            id
        };
        self.current[id.partition.0 as usize] = new;
        self.create(new, self.replicas[&id].home);
    }

    fn make_stray_and_restore(&mut self, id: TopicPartition) {
        self.step(|world| {
            world
                .manager
                .mark_stray(id, StrayReason::UnknownToMetadata)
                .expect("renames");
        });
        self.checkpoint(usize::MAX);
        let home = Some(self.replicas[&id].home);
        self.step(|world| {
            let restored = world.manager.create(id, &topic("t"), home, LogConfig::default());
            restored.expect("restores");
        });
    }

    fn move_to_other_directory(&mut self, id: TopicPartition) {
        let homes = self.manager.directories();
        let to = homes[usize::from(self.replicas[&id].home == homes[0])];
        let current = self.log(id);
        self.step(|world| {
            let future = world.manager.begin_move(id, to).expect("begins");
            while future.log_end_offset() < current.log_end_offset() {
                let read = crate::test_support::read(&current, future.log_end_offset().0);
                future.append_as_follower(read.bytes).expect("copies");
            }
            future.flush().expect("flushes");
        });
        self.expected(id).home = to;
        self.step(|world| {
            let (future, _) = world.manager.future(id).expect("was begun");
            world
                .manager
                .complete_move(id, (&current, &future))
                .expect("completes");
        });
    }

    fn checkpoint(&mut self, syncfs_from_logs: usize) {
        self.step(|world| {
            for home in &world.manager.directories {
                // Every second checkpoint skips the logs that were flushed directly.
                let mut policy = home.journal().policy();
                policy.syncs_per_mib = 8 - policy.syncs_per_mib;
                home.journal().set_policy(policy);
                home.journal()
                    .checkpoint_with(Duration::ZERO, syncfs_from_logs, 1)
                    .expect("checkpoints");
            }
        });
    }

    fn random_step(&mut self) {
        let at = self.rng.below(self.current.len());
        let id = self.current[at];
        match self.rng.below(30) {
            0..=2 => self.truncate(id),
            3 => self.reset(id),
            4 => self.delete_records(id),
            5 | 6 => self.recreate(id, at.is_multiple_of(2)),
            7 => self.make_stray_and_restore(id),
            8 => self.move_to_other_directory(id),
            9 => self.checkpoint(usize::MAX),
            10 => self.checkpoint(1),
            11 => self.step(|world| world.manager.checkpoint()),
            12 => self.step(|world| world.log(id).roll(0).expect("rolls")),
            13 => self.write(&[id], 2 * MAX_ENTRY_BYTES),
            15 | 16 => self.epoch += 1,
            14 => self.write(&self.current.clone(), MAX_ENTRY_BYTES),
            _ => self.write(&self.current.clone()[at / 2..], 3000),
        }
    }

    fn assert_no_violations(&self, context: &str) {
        assert!(self.violations.is_empty(), "{context}: {:#?}", self.violations);
    }
}

/// Whether `log` holds a prefix of the records that were expected before or after a step, including all that both share,
/// and knows their leader epochs.
fn has_records_between(log: &Log, before: &ExpectedReplica, after: &ExpectedReplica) -> bool {
    let (start, end) = (log.log_start_offset().0 as usize, log.log_end_offset().0 as usize);
    let longer = if before.values.len() > after.values.len() {
        before
    } else {
        after
    };
    if end < before.values.len().min(after.values.len())
        || end > longer.values.len()
        || start > before.start.max(after.start)
    {
        return false;
    }
    let mut next = start;
    while next < end {
        let Ok(read) = crate::test_support::try_read(log, next as i64, i64::MAX, 1 << 20) else {
            return false;
        };
        for batch in BatchIterator::new(read.bytes) {
            let (header, bytes) = batch.expect("a whole batch");
            // The value is followed only by the record's header count.
            if header.base_offset.0 != next as i64
                || !bytes[..bytes.len() - 1].ends_with(longer.values[next].as_bytes())
            {
                return false;
            }
            if log.epoch_at(header.base_offset) != Some(header.leader_epoch) {
                return false;
            }
            next += 1;
        }
    }
    true
}

/// `OTTLA_JOURNAL_SEEDS` sets the number of seeds for a longer run.
#[test]
fn no_power_loss_loses_or_resurrects_a_record() {
    let seeds = std::env::var("OTTLA_JOURNAL_SEEDS").map_or(3, |seeds| seeds.parse().expect("a number"));
    let (mut power_losses, mut replayed_bytes) = (0, 0);
    for seed in 0..seeds {
        let mut world = World::new(4, seed);
        world.crash_one_in = 12;
        for step in 0..60 {
            world.random_step();
            if world.rng.below(3) == 0 {
                world.lose_power("a random step");
            }
            world.assert_no_violations(&format!("seed {seed}, step {step}"));
        }
        power_losses += world.power_losses;
        replayed_bytes += world.replayed_bytes;
    }
    println!("{power_losses} power losses, {replayed_bytes} bytes replayed");
    assert!(power_losses > 0 && replayed_bytes > 0);
}

#[test]
fn a_thousand_partitions_survive_truncation_recreation_moves_and_a_failed_sync() {
    let mut world = World::new(1000, 1);
    world.write(&world.current.clone(), 1000);
    for &[truncated, reset, new_topic, same_topic, moved] in world.current.clone()[..50].as_chunks().0 {
        world.truncate(truncated);
        world.reset(reset);
        world.recreate(new_topic, true);
        world.recreate(same_topic, false);
        world.move_to_other_directory(moved);
    }
    (0..2).for_each(|_| world.write(&world.current.clone(), 1000));
    world.lose_power("the changes");
    world.checkpoint(usize::MAX);
    world.write(&world.current.clone(), 1000);
    world.recorder.fail_sync_of(".log");
    world.step(|world| {
        let checkpoint = world.manager.directories[0].journal().checkpoint(Duration::ZERO);
        checkpoint.expect_err("the sync fails");
    });
    assert_eq!(world.manager.offline_directories().len(), 1);
    world.lose_power("the failed sync");
    world.assert_no_violations("1,000 partitions");
    println!("{} bytes replayed", world.replayed_bytes);
    assert!(world.replayed_bytes > 1_000_000);
}

#[test]
fn without_the_sync_of_the_journal_records_are_lost() {
    let mut world = World::new(1000, 1);
    world.recorder.ignore_syncs_of(JOURNAL);
    (0..2).for_each(|_| world.write(&world.current.clone(), 1000));
    world.lose_power("the writes");
    let short = world
        .violations
        .iter()
        .filter(|what| what.contains("expected to end"));
    let short = short.count();
    println!("{short} of 1,000 partitions lost acknowledged records");
    assert!(short > 0);
}

/// The process restarts with the page cache intact, in which the bytes of the failed sync look clean.
#[test]
fn a_replay_repairs_a_failed_sync_and_may_itself_be_interrupted() {
    for seed in 0..3 {
        let mut world = World::new(4, seed);
        (0..12).for_each(|_| world.write(&world.current.clone(), 100_000));
        world.recorder.fail_sync_of(".log");
        world.step(|world| _ = world.log(world.current[0]).flush().expect_err("the sync fails"));
        world.crash_one_in = 1;
        world.step(|world| {
            let dir = world.root.join("a");
            let inputs = replay::ReplayInputs {
                logs: &[0, 2].map(|index| dir.join(format!("t-{index}"))),
                ..replay::ReplayInputs::default()
            };
            assert!(replay::replay(&dir, inputs).expect("replays").bytes > 0);
            assert!(!crate::has_journal_files(&dir).expect("lists"));
        });
        world.lose_power("the replay");
        world.assert_no_violations(&format!("seed {seed}"));
    }
}
