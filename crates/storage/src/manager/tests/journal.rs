//! The write-ahead journal: group commits, what bypasses them, recovery, failures and shutdown.

mod copies;
mod large_loads;
mod power_loss;
mod saturation;
mod volume;
mod waiting;
// Writes are deferred only into preallocated space.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod write_buffer;

use std::sync::{atomic::AtomicBool, mpsc};

use super::*;
use crate::flush::{FlushFailed, FlushListener, FlushRequest};
use crate::format::FileKind;
use crate::fs::disk::faults;
use crate::journal::format::BLOCK;
use crate::journal::{CommitOutcome, Journal, MAX_ENTRY_BYTES};
use crate::manager::journals::LastRun;
use crate::segment::FileWrite;
use crate::{CompactionRunOptions, IoThrottler, TombstoneRemovalBounds, dump};

const JOURNAL: &str = ".journal";
const TOKEN: &str = ".journal-token";

/// Enables the journals without their threads, so that the test decides when files are allocated and checkpointed.
fn enable_journals(manager: &LogManager, capacity: u64) {
    for home in &manager.directories {
        home.journal().set_capacity(capacity);
    }
}

/// Makes `logs` durable as the flusher does, but on this thread. Returns the number that needed a direct flush.
fn try_commit(manager: &LogManager, logs: &[Arc<Log>]) -> Result<usize, StorageError> {
    let mut direct = 0;
    for home in &manager.directories {
        let own: Vec<_> = logs
            .iter()
            .filter(|log| log.dir().starts_with(home.path()))
            .collect();
        for (log, outcome) in own.iter().zip(home.journal().commit(&own, FileWrite::Deferred)) {
            if outcome == CommitOutcome::NeedsFlush {
                direct += 1;
                log.flush()?;
            }
            assert_eq!(log.durable_offset(), log.log_end_offset());
        }
        home.journal().resize_now();
    }
    Ok(direct)
}

/// A directory whose logs have one synced record each, and have joined the journal.
struct Fixture {
    dir: tempfile::TempDir,
    manager: Arc<LogManager>,
    ids: Vec<TopicPartition>,
    logs: Vec<Arc<Log>>,
}

impl Fixture {
    fn new(logs: i32) -> Self {
        let dir = tempfile::tempdir().expect("temp dir");
        let (manager, _) = open(dir.path());
        Self::with_manager(dir, manager, logs)
    }

    fn with_manager(dir: tempfile::TempDir, manager: Arc<LogManager>, logs: i32) -> Self {
        enable_journals(&manager, 2 << 20);
        let ids: Vec<_> = (0..logs).map(partition).collect();
        let logs = ids.iter().map(|&id| create(&manager, id, "t")).collect();
        let fixture = Self {
            dir,
            manager,
            ids,
            logs,
        };
        // The first commit finds no file, and the second no tokens.
        assert_eq!(fixture.write("first"), fixture.logs.len());
        assert_eq!(fixture.commit(), fixture.logs.len());
        fixture.manager.checkpoint();
        fixture
    }

    fn journal(&self) -> &Journal {
        self.manager.directories[0].journal()
    }

    fn commit(&self) -> usize {
        try_commit(&self.manager, &self.logs).expect("commits")
    }

    /// Appends to every log and commits. Returns the number of direct flushes.
    fn write(&self, value: &str) -> usize {
        for log in &self.logs {
            append(log, value);
        }
        self.commit()
    }

    fn segment(&self, log: usize) -> PathBuf {
        FileKind::Log.path(&self.logs[log].dir(), Offset::ZERO)
    }

    /// The journal file that holds `value`, and the position of `value` in it.
    fn find_in_journal(&self, value: &str) -> (PathBuf, usize) {
        let names = names_in(self.dir.path())
            .into_iter()
            .filter(|name| name.ends_with(JOURNAL));
        let mut found = names.map(|name| self.dir.path().join(name)).filter_map(|path| {
            let bytes = fs::read(&path).expect("read");
            let at = bytes
                .windows(value.len())
                .position(|window| window == value.as_bytes())?;
            Some((path, at))
        });
        found.next().expect("is in the journal")
    }

    /// Drops the manager as a crash would, and opens the directory again.
    fn crash(self) -> (tempfile::TempDir, Arc<LogManager>, StartupReport) {
        drop((self.logs, self.manager));
        let (manager, report) = open(self.dir.path());
        (self.dir, manager, report)
    }
}

fn set_len(path: &Path, len: u64) {
    let file = fs::OpenOptions::new().write(true).open(path).expect("open");
    file.set_len(len).expect("truncate");
}

fn flip(path: &Path, at: usize) {
    let mut bytes = fs::read(path).expect("read");
    bytes[at] ^= 1;
    fs::write(path, bytes).expect("write");
}

/// Runs `body` and returns its disk operations, each with the extension of its file.
fn operations(body: impl FnOnce()) -> Vec<String> {
    let (sender, receiver) = mpsc::channel();
    let hook = move |operation: &'static str, path: &Path| {
        let extension = path.extension().unwrap_or_default().display();
        sender
            .send(format!("{operation} {extension}"))
            .expect("is received");
        Ok(())
    };
    faults::with(hook, body);
    receiver.try_iter().collect()
}

struct ChannelListener(mpsc::Sender<Result<Offset, FlushFailed>>);

impl FlushListener for ChannelListener {
    fn flushed(&self, result: Result<Offset, FlushFailed>) {
        self.0.send(result).expect("is received");
    }
}

/// Flushes `logs` through the flusher, and waits for all of them.
fn flush_all(manager: &LogManager, logs: &[Arc<Log>]) {
    let (mut requests, mut waiting) = (Vec::new(), Vec::new());
    for log in logs {
        let (sender, receiver) = mpsc::channel();
        waiting.push((log.log_end_offset(), receiver));
        requests.push(FlushRequest {
            log: Arc::clone(log),
            listener: Arc::new(ChannelListener(sender)),
        });
    }
    manager
        .flusher()
        .request_many(requests, crate::RequestFlow::Single);
    for (end, receiver) in waiting {
        let flushed = receiver
            .recv_timeout(Duration::from_secs(60))
            .expect("is notified");
        assert!(flushed.expect("is flushed") >= end);
    }
}

#[test]
fn a_group_of_many_logs_costs_one_write_and_one_sync() {
    let fixture = Fixture::new(20);
    for log in &fixture.logs {
        append(log, "second");
    }
    let done = operations(|| {
        let logs: Vec<_> = fixture.logs.iter().collect();
        fixture.journal().commit(&logs, FileWrite::Done);
    });
    assert_eq!(done, ["write journal", "sync journal"]);
    for log in &fixture.logs {
        assert_eq!(
            (log.recovery_point(), log.durable_offset()),
            (Offset(1), Offset(2))
        );
        assert!(!log.flush_due(i64::MAX));
    }
    fixture.journal().checkpoint(Duration::ZERO).expect("checkpoint");
    assert!(fixture.logs.iter().all(|log| log.recovery_point() == Offset(2)));
    assert_eq!(fixture.journal().size_and_used_bytes(), (2 << 20, 0));
}

#[test]
fn a_log_with_many_journaled_bytes_is_flushed_before_the_checkpoint() {
    let fixture = Fixture::new(2);
    fixture.journal().set_capacity(64 << 20);
    for _ in 0..32 {
        append(&fixture.logs[1], &"x".repeat(100_000));
        flush_all(&fixture.manager, &fixture.logs);
        fixture.journal().resize_now();
    }
    wait_until("it is flushed", || fixture.logs[1].recovery_point() > Offset(1));
}

#[test]
fn a_lone_log_under_light_load_never_touches_the_journal() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, _) = open(dir.path());
    manager.set_journal_bytes(&(1 << 30..=1 << 30)).expect("threads");
    let logs = [create(&manager, partition(0), "t")];
    for _ in 0..10 {
        append(&logs[0], "value");
        flush_all(&manager, &logs);
        assert_eq!(logs[0].recovery_point(), logs[0].log_end_offset());
    }
    assert_eq!(
        ending_with(dir.path(), JOURNAL) + ending_with(&logs[0].dir(), TOKEN),
        0
    );
}

#[test]
fn a_large_append_a_roll_and_a_change_of_durability_each_need_one_direct_flush() {
    let fixture = Fixture::new(2);
    let log = &fixture.logs[0];
    let unsynced = LogConfig {
        flush_messages: 1000,
        ..LogConfig::default()
    };
    let causes: [&dyn Fn(); 3] = [
        &|| _ = append(log, &"x".repeat(MAX_ENTRY_BYTES)),
        &|| log.roll(0).expect("roll"),
        &|| {
            log.set_config(unsynced.clone());
            append(log, "acknowledged from the page cache");
            log.set_config(LogConfig::default());
        },
    ];
    for cause in causes {
        cause();
        assert_eq!(fixture.write("after"), 1);
        assert_eq!(log.recovery_point(), log.log_end_offset());
        assert_eq!(fixture.write("later"), 0);
    }
}

#[test]
fn a_full_journal_falls_back_to_direct_flushes_until_a_checkpoint() {
    let fixture = Fixture::new(2);
    let value = "x".repeat(100_000);
    let rounds = (0..20).take_while(|_| fixture.write(&value) == 0).count();
    assert!((8..11).contains(&rounds), "{rounds}");
    assert_eq!(fixture.write("still durable"), 2);
    fixture.journal().checkpoint(Duration::ZERO).expect("checkpoint");
    assert_eq!(fixture.write("in a reused file"), 0);
    assert_eq!(ending_with(fixture.dir.path(), JOURNAL), 2);
}

#[test]
fn a_replay_restores_the_segments_and_needs_no_further_recovery() {
    let fixture = Fixture::new(2);
    let synced = fs::metadata(fixture.segment(0)).expect("stat").len();
    assert_eq!(fixture.write("second") + fixture.write("third"), 0);
    set_len(&fixture.segment(0), synced);
    flip(&fixture.segment(1), synced as usize + 30);
    let ids = fixture.ids.clone();
    let (dir, manager, report) = fixture.crash();
    assert!(report.replayed_bytes > 0 && report.damaged.is_empty());
    assert_eq!((report.rewritten_bytes, report.bytes_cut), (0, 0));
    for id in ids {
        let log = manager.get(id).expect("opens");
        assert!(contains(&log, "second") && contains(&log, "third"));
        assert_eq!(ending_with(&log.dir(), TOKEN), 0);
    }
    assert_eq!(ending_with(dir.path(), JOURNAL), 0);
}

#[test]
fn a_torn_last_group_is_ignored_and_damage_before_it_is_reported() {
    for (damaged, expected) in [("fourth", 0), ("third", 2), ("second", 2)] {
        let fixture = Fixture::new(2);
        assert_eq!(
            fixture.write("second") + fixture.write("third") + fixture.write("fourth"),
            0
        );
        if damaged == "third" {
            let (path, at) = fixture.find_in_journal("fourth");
            flip(&path, at / BLOCK * BLOCK);
        }
        // After a power loss, the boot id differs and the sequence file may be empty.
        fixture.manager.directories[0].forget_boot().expect("removes");
        for name in names_in(fixture.dir.path())
            .iter()
            .filter(|name| name.ends_with(".journal-sequence"))
        {
            set_len(&fixture.dir.path().join(name), 0);
        }
        let (path, at) = fixture.find_in_journal(damaged);
        flip(&path, at);
        let (_dir, _manager, report) = fixture.crash();
        assert_eq!(report.damaged.len(), expected, "{damaged}");
    }
}

#[test]
fn an_unreadable_last_group_is_not_taken_for_a_torn_one() {
    let fixture = Fixture::new(2);
    assert_eq!(fixture.write("second") + fixture.write("third"), 0);
    fixture.manager.directories[0].forget_boot().expect("removes");
    for name in names_in(fixture.dir.path())
        .iter()
        .filter(|name| name.ends_with(".journal-sequence"))
    {
        set_len(&fixture.dir.path().join(name), 0);
    }
    let (path, at) = fixture.find_in_journal("third");
    let _sector = crate::fs::bad_sector::BadSector::at(&path, at as u64);
    let (_dir, _manager, report) = fixture.crash();
    assert_eq!((report.damaged.len(), report.failed.len()), (0, 2));
    assert!(path.exists(), "the journal is kept");
}

#[test]
fn missing_journal_files_are_reported_as_a_loss_once() {
    let remove_all: fn(&Fixture) = |fixture| {
        for name in names_in(fixture.dir.path())
            .iter()
            .filter(|name| name.contains(JOURNAL))
        {
            fs::remove_file(fixture.dir.path().join(name)).expect("remove");
        }
    };
    let remove_newest =
        |fixture: &Fixture| fs::remove_file(fixture.find_in_journal("second").0).expect("remove");
    let empty_newest = |fixture: &Fixture| set_len(&fixture.find_in_journal("second").0, 0);
    for damage in [remove_all, remove_newest, empty_newest] {
        let fixture = Fixture::new(2);
        assert_eq!(fixture.write("second"), 0);
        damage(&fixture);
        let (dir, manager, report) = fixture.crash();
        assert_eq!(report.damaged.len(), 2);
        manager.losses_are_known().expect("notes");
        drop(manager);
        assert_eq!(open(dir.path()).1.damaged, []);
    }
}

#[test]
fn the_files_of_another_journal_do_not_affect_the_replay() {
    let (other, fixture) = (Fixture::new(2), Fixture::new(2));
    (0..5).for_each(|_| assert_eq!(other.write("other"), 0));
    other.journal().checkpoint(Duration::ZERO).expect("checkpoint");
    for name in names_in(other.dir.path())
        .iter()
        .filter(|name| name.ends_with(JOURNAL))
    {
        fs::copy(other.dir.path().join(name), fixture.dir.path().join(name)).expect("copy");
    }
    let synced = fs::metadata(fixture.segment(0)).expect("stat").len();
    assert_eq!(fixture.write("second"), 0);
    set_len(&fixture.segment(0), synced);
    let id = fixture.ids[0];
    let (dir, manager, report) = fixture.crash();
    assert!(report.damaged.is_empty() && contains(&manager.get(id).expect("opens"), "second"));
    assert_eq!(ending_with(dir.path(), JOURNAL), 0);
}

#[test]
fn a_replay_on_a_full_disk_first_frees_the_space_of_deleted_logs() {
    let fixture = Fixture::new(2);
    assert_eq!(fixture.write("second"), 0);
    fixture.manager.delete(fixture.ids[1]).expect("deletes");
    let deleted = fixture.segment(1);
    let full = move |operation, _: &Path| match operation {
        "overwrite" if deleted.exists() => Err(rustix::io::Errno::NOSPC.into()),
        _ => Ok(()),
    };
    let home = &fixture.manager.directories[0];
    let (listing, mut checkpoints) = (home.list().expect("lists"), home.read_checkpoints());
    let replayed = faults::with(full, || {
        home.replay_journal(&listing, &mut checkpoints, LastRun::default())
    });
    assert!(replayed.expect("replays") > 0);
}

#[test]
fn a_leader_epoch_survives_a_roll_and_a_crash() {
    let fixture = Fixture::new(2);
    for direct_flushes in [1, 0] {
        crate::test_support::lead(&fixture.logs[0], crate::test_support::batch(1, 10), 7);
        assert_eq!(fixture.commit(), direct_flushes);
    }
    fixture.logs[0].roll(0).expect("roll");
    let id = fixture.ids[0];
    let log = fixture.crash().1.get(id).expect("opens");
    assert_eq!(log.epoch_start(LeaderEpoch(7)), Some(Offset(1)));
}

#[test]
fn a_removed_segment_with_entries_is_reported_as_a_loss() {
    let fixture = Fixture::new(2);
    assert_eq!(fixture.write("second"), 0);
    fs::remove_file(fixture.segment(1)).expect("remove");
    let id = fixture.ids[1];
    assert_eq!(fixture.crash().2.damaged, [id]);
}

#[test]
fn a_directory_whose_journal_cannot_be_replayed_is_offline_and_keeps_it() {
    let fixture = Fixture::new(2);
    assert_eq!(fixture.write("second"), 0);
    let segment = fixture.segment(0);
    drop((fixture.logs, fixture.manager));
    let bytes = fs::read(&segment).expect("read");
    fs::remove_file(&segment).expect("remove");
    fs::create_dir(&segment).expect("create");
    let error = LogManager::open(config(fixture.dir.path()), BOOT).expect_err("has no other directory");
    assert!(error.to_string().contains("cannot replay the journal"), "{error}");
    fs::remove_dir(&segment).expect("remove");
    fs::write(&segment, &bytes[..bytes.len() - 10]).expect("write");
    let (manager, _) = open(fixture.dir.path());
    assert!(contains(&manager.get(fixture.ids[0]).expect("opens"), "second"));
}

#[test]
fn a_replay_does_not_write_into_a_compacted_segment() {
    let fixture = Fixture::new(2);
    let log = &fixture.logs[0];
    log.set_config(LogConfig {
        compact: true,
        ..LogConfig::default()
    });
    for _ in 0..5 {
        let batch = BatchBuilder::default().build_records(&[(Some(b"key"), Some(b"value"))]);
        crate::test_support::lead(log, batch.into(), 0);
        assert_eq!(fixture.commit(), 0);
    }
    log.roll(0).expect("roll");
    log.flush().expect("flush");
    let resources = CompactionRunOptions {
        map_bytes: 1 << 20,
        load_factor: 0.9,
        io_buffer: 100,
        throttle: &IoThrottler::new(f64::MAX),
        tombstones_from_ms: 0,
        stopping: &AtomicBool::new(false),
    };
    let dirtiness = log.dirtiness(Offset(6), TombstoneRemovalBounds::UNREPLICATED, 0);
    let stats = log
        .compact(&dirtiness.expect("known"), 0, &resources)
        .expect("compacts");
    assert_eq!(stats.records_kept, 1);
    let segment = fixture.segment(0);
    let compacted = fs::read(&segment).expect("read");
    let (_dir, _manager, report) = fixture.crash();
    assert!(report.damaged.is_empty() && report.failed.is_empty());
    assert_eq!(fs::read(&segment).expect("read"), compacted);
}

#[test]
fn a_failed_journal_sync_acknowledges_nothing_and_fails_the_directory() {
    let fixture = Fixture::new(2);
    assert_eq!(fixture.write("second"), 0);
    append(&fixture.logs[0], "third");
    let fail = |operation, _: &Path| match operation {
        "sync" => Err(rustix::io::Errno::IO.into()),
        _ => Ok(()),
    };
    let committed = faults::with(fail, || try_commit(&fixture.manager, &fixture.logs));
    assert!(matches!(committed, Err(StorageError::Failed { .. })));
    assert_eq!(fixture.logs[0].durable_offset(), Offset(2));
    assert!(fixture.manager.all_offline());
    fixture.manager.close(None);
    assert_eq!(ending_with(fixture.dir.path(), JOURNAL), 2);
}

#[test]
fn a_log_that_fails_alone_keeps_its_entries_for_the_next_startup() {
    let fixture = Fixture::new(2);
    assert_eq!(fixture.write("second"), 0);
    let fail = |operation, path: &Path| match operation {
        "sync" if path.extension().is_some_and(|extension| extension == "log") => {
            Err(rustix::io::Errno::NOSPC.into())
        }
        _ => Ok(()),
    };
    faults::with(fail, || fixture.logs[0].flush()).expect_err("fails");
    fixture
        .manager
        .mark_stray(fixture.ids[0], StrayReason::UnknownToMetadata)
        .expect("renames");
    append(&fixture.logs[1], "third");
    assert_eq!(
        try_commit(&fixture.manager, &fixture.logs[1..]).expect("commits"),
        1
    );
    fixture
        .journal()
        .checkpoint(Duration::ZERO)
        .expect("does nothing");
    fixture.manager.close(None);
    set_len(
        &fixture.segment(0),
        fs::metadata(fixture.segment(0)).expect("stat").len() - 10,
    );
    let id = fixture.ids[0];
    let (_dir, manager, report) = fixture.crash();
    assert!(!report.clean);
    assert!(contains(&create(&manager, id, "t"), "second"));
}

#[test]
fn a_failed_syncfs_fails_the_directory_only_if_a_log_cannot_be_synced() {
    for is_own_error in [false, true] {
        let fixture = Fixture::new(2);
        let checkpoint = || fixture.journal().checkpoint_with(Duration::ZERO, 1, 1);
        assert_eq!(fixture.write("second"), 0);
        let fail = move |operation, path: &Path| match operation {
            "syncfs" => Err(rustix::io::Errno::IO.into()),
            "sync" if is_own_error && path.extension().is_some_and(|extension| extension == "log") => {
                Err(rustix::io::Errno::IO.into())
            }
            _ => Ok(()),
        };
        assert_eq!(faults::with(fail, checkpoint).is_err(), is_own_error);
        assert_eq!(fixture.manager.all_offline(), is_own_error);
        if !is_own_error {
            assert!(fixture.logs.iter().all(|log| log.recovery_point() == Offset(2)));
            assert_eq!(fixture.write("third"), 0);
            let no_syncfs = |operation, _: &Path| {
                assert_ne!(operation, "syncfs", "it reports an error only once");
                Ok(())
            };
            faults::with(no_syncfs, checkpoint).expect("syncs each log");
            assert!(fixture.logs.iter().all(|log| log.recovery_point() == Offset(3)));
        }
    }
}

#[test]
fn a_log_on_another_file_system_gets_no_token() {
    let fixture = Fixture::new(2);
    assert!(fixture.journal().new_token(&fixture.logs[0].dir()).is_some());
    assert!(fixture.journal().new_token(Path::new("/dev")).is_none());
}

#[test]
fn commits_and_checkpoints_need_no_disk_space() {
    let fixture = Fixture::new(2);
    fixture.journal().set_capacity(64 << 20);
    let full = |operation, _: &Path| match operation {
        "create" | "replace" => Err(rustix::io::Errno::NOSPC.into()),
        _ => Ok(()),
    };
    faults::with(full, || {
        for _ in 0..20 {
            assert_eq!(fixture.write(&"x".repeat(100_000)), 0);
            fixture.journal().checkpoint(Duration::ZERO).expect("checkpoint");
        }
    });
    assert!(!fixture.manager.all_offline());
}

#[test]
fn a_clean_shutdown_leaves_no_trace_of_the_journal() {
    let fixture = Fixture::new(2);
    assert_eq!(fixture.write("second"), 0);
    fixture.manager.close(None);
    assert!(
        !names_in(fixture.dir.path())
            .iter()
            .any(|name| name.contains(JOURNAL))
    );
    assert!(fixture.logs.iter().all(|log| ending_with(&log.dir(), TOKEN) == 0));
    let (_dir, _manager, report) = fixture.crash();
    assert!(report.clean && report.replayed_bytes == 0);
}

#[test]
fn the_journal_is_switched_on_and_off_under_concurrent_writers() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, _) = open(dir.path());
    let ids: Vec<_> = (0..12).map(partition).collect();
    let logs: Vec<_> = ids.iter().map(|&id| create(&manager, id, "t")).collect();
    let value = "x".repeat(10_000);
    let write = |rounds: usize| {
        std::thread::scope(|scope| {
            for own in logs.chunks(3) {
                let (manager, value) = (&manager, &value);
                scope.spawn(move || {
                    for round in 0..rounds {
                        for log in own {
                            append(log, value);
                        }
                        if round % 20 == 19 {
                            own[0]
                                .truncate_to(append(&own[0], "truncated"))
                                .expect("truncates");
                        }
                        flush_all(manager, own);
                    }
                });
            }
        });
    };
    write(2);
    assert_eq!(ending_with(dir.path(), JOURNAL), 0);
    manager.set_journal_bytes(&(4 << 20..=4 << 20)).expect("threads");
    wait_until("a record is durable only in the journal", || {
        write(1);
        logs.iter().any(|log| log.recovery_point() < log.durable_offset())
    });
    write(60);
    manager.set_journal_bytes(&(0..=0)).expect("threads");
    write(2);
    wait_until("the journal has shrunk", || ending_with(dir.path(), JOURNAL) == 1);
    manager.set_journal_bytes(&(4 << 20..=4 << 20)).expect("threads");
    write(30);
    let end = logs[0].log_end_offset();
    drop((logs, manager));
    let (manager, report) = open(dir.path());
    assert!(report.damaged.is_empty() && report.failed.is_empty());
    for id in ids {
        let log = manager.get(id).expect("opens");
        assert!(log.log_end_offset() == end && !contains(&log, "truncated"));
    }
}

#[test]
fn dump_log_prints_entries_with_their_logs_and_reports_a_missing_group() {
    let fixture = Fixture::new(2);
    assert_eq!(
        fixture.write("second") + fixture.write("third") + fixture.write("fourth"),
        0
    );
    let is_complete = || {
        dump::dump_segment(
            &fixture.segment(0),
            &dump::DumpOptions::default(),
            &mut Vec::new(),
        )
        .expect("prints")
        .is_sound()
    };
    assert!(is_complete(), "a running broker may buffer the last record");
    fs::remove_file(fixture.dir.path().join(".lock")).expect("as if the broker had ended");
    // A log buffers records only within preallocated space.
    if crate::os::USES_LINUX_CALLS {
        assert!(!is_complete(), "its last record is only in the journal");
    }
    assert!(fixture.logs[0].write_buffered() && is_complete());
    fs::write(fixture.segment(0), "").expect("as after a power loss");
    assert!(!is_complete(), "its records are only in the journal");
    let (path, at) = fixture.find_in_journal("third");
    let print = || {
        let options = dump::DumpOptions {
            print_data: true,
            ..dump::DumpOptions::default()
        };
        let mut out = Vec::new();
        let summary = dump::dump_segment(&path, &options, &mut out).expect("prints");
        (summary, String::from_utf8(out).expect("UTF-8"))
    };
    let (summary, text) = print();
    assert!(summary.is_sound() && summary.entries == 6, "{text}");
    for expected in [
        "group sequence: 2 position: 8192 entries: 2",
        "entry log: t-1 ",
        "payload: third",
    ] {
        assert!(text.contains(expected), "{text}");
    }
    flip(&path, at);
    let (summary, text) = print();
    assert!(
        !summary.is_sound() && text.contains("between sequence 1 and 3"),
        "{text}"
    );
}
