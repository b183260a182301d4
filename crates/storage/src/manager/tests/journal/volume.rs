//! Journals on a separate volume, which can be missing, replaced or failed while the log directory is intact.

use std::collections::BTreeMap;

use rustix::io::Errno;
use tempfile::TempDir;

use super::*;
use crate::{give_up_journals, replay_kept_journals};

const LOCATION: &str = ".journal-location";

/// The files below a directory, by their relative paths.
type Snapshot = BTreeMap<PathBuf, Vec<u8>>;

fn scratch() -> TempDir {
    tempfile::tempdir().expect("temp dir")
}

fn snapshot(dir: &Path) -> Snapshot {
    let mut files = Snapshot::new();
    for name in names_in(dir).into_iter().map(PathBuf::from) {
        let path = dir.join(&name);
        if path.is_dir() {
            files.extend(
                snapshot(&path)
                    .into_iter()
                    .map(|(inner, bytes)| (name.join(inner), bytes)),
            );
        } else {
            files.insert(name, fs::read(path).expect("read"));
        }
    }
    files
}

fn restore(dir: &Path, files: &Snapshot) {
    fs::remove_dir_all(dir).expect("remove");
    fs::create_dir(dir).expect("create");
    for (name, bytes) in files {
        let path = dir.join(name);
        fs::create_dir_all(path.parent().expect("is in dir")).expect("create");
        fs::write(path, bytes).expect("write");
    }
}

fn journal_files(dir: &TempDir) -> Vec<PathBuf> {
    let paths = snapshot(dir.path()).into_keys().map(|name| dir.path().join(name));
    paths
        .filter(|path| path.to_string_lossy().ends_with(JOURNAL))
        .collect()
}

fn start(dir: &TempDir, volume: Option<&TempDir>) -> Result<(Arc<LogManager>, StartupReport), OpenError> {
    let journal_dir = volume.map(|volume| volume.path().to_owned());
    LogManager::open(
        LogManagerConfig {
            journal_dir,
            ..config(dir.path())
        },
        BOOT,
    )
}

fn running(volume: &TempDir) -> Fixture {
    let dir = scratch();
    let (manager, _) = start(&dir, Some(volume)).expect("new");
    Fixture::with_manager(dir, manager, 2)
}

/// A log directory that no manager uses.
struct Stopped {
    dir: TempDir,
    ids: Vec<TopicPartition>,
}

impl Stopped {
    fn of(Fixture { dir, ids, .. }: Fixture) -> Self {
        Self { dir, ids }
    }

    /// Crashes while the record "last" of the first log is only in the journal.
    fn after_crash(fixture: Fixture) -> Self {
        let segment = fixture.segment(0);
        let before = fs::metadata(&segment).expect("stat").len();
        assert_eq!(fixture.write("last"), 0);
        let stopped = Self::of(fixture);
        set_len(&segment, before);
        stopped
    }

    fn assert_complete(&self, volume: Option<&TempDir>) -> Arc<LogManager> {
        let (manager, report) = start(&self.dir, volume).expect("opens");
        assert_eq!(report.damaged, []);
        assert!(
            self.ids
                .iter()
                .all(|&id| contains(&manager.get(id).expect("is open"), "last"))
        );
        manager
    }

    fn assert_waits(&self, volume: Option<&TempDir>, reason: &str) {
        let files = || {
            (
                snapshot(self.dir.path()),
                volume.map(|volume| snapshot(volume.path())),
            )
        };
        let before = files();
        let error = start(&self.dir, volume)
            .expect_err("has no other directory")
            .to_string();
        assert!(
            error.contains(reason) && error.contains("give-up-journal"),
            "{error}"
        );
        assert_eq!(
            give_up_journals(self.dir.path(), false)
                .expect("is not in use")
                .len(),
            1
        );
        let is_unchanged = files() == before;
        assert!(is_unchanged);
    }
}

#[test]
fn a_journal_moves_there_and_back_across_crashes() {
    let (first, second) = (scratch(), scratch());
    let mut fixture = Fixture::new(2);
    assert_eq!(
        ending_with(fixture.dir.path(), LOCATION) + journal_files(&first).len(),
        0
    );
    for volume in [Some(&first), Some(&second), None] {
        let end = fixture.logs[0].log_end_offset();
        let stopped = Stopped::after_crash(fixture);
        let manager = stopped.assert_complete(volume);
        let Stopped { dir, ids } = stopped;
        assert_eq!(
            [&dir, &first, &second].map(|place| journal_files(place).len()),
            [0; 3]
        );
        assert_eq!(ending_with(dir.path(), LOCATION), 0);
        enable_journals(&manager, 2 << 20);
        let logs: Vec<_> = ids.iter().map(|&id| manager.get(id).expect("is open")).collect();
        assert_eq!(logs[0].log_end_offset(), Offset(end.0 + 1));
        fixture = Fixture {
            dir,
            manager,
            ids,
            logs,
        };
        assert_eq!(fixture.write("no file") + fixture.write("no token"), 4);
        assert_eq!(journal_files(volume.unwrap_or(&fixture.dir)).len(), 2);
    }
}

#[test]
fn a_missing_older_or_foreign_journal_changes_nothing_until_the_right_one_returns() {
    let (volume, other) = (scratch(), scratch());
    let fixture = running(&volume);
    let folder = PathBuf::from(fixture.manager.directories()[0].to_string());
    let older = snapshot(volume.path());
    let stopped = Stopped::after_crash(fixture);
    let right = snapshot(volume.path());
    Stopped::after_crash(running(&other));
    let foreign = snapshot(other.path()).into_iter();
    let foreign = foreign.map(|(name, bytes)| (folder.join(name.file_name().expect("a file")), bytes));
    fs::remove_file(&journal_files(&volume)[0]).expect("remove");
    stopped.assert_waits(Some(&volume), "lacks files");
    for (files, reason) in [
        (older, "0 of 1 group"),
        (foreign.collect(), "has no file"),
        (Snapshot::new(), "has no file"),
    ] {
        restore(volume.path(), &files);
        stopped.assert_waits(Some(&volume), reason);
        stopped.assert_waits(None, reason);
    }
    // The volume returns at another path.
    restore(other.path(), &right);
    stopped.assert_complete(Some(&other));
}

#[test]
fn an_older_copy_is_noticed_although_no_write_was_deferred() {
    let volume = scratch();
    let fixture = running(&volume);
    let older = snapshot(volume.path());
    append(&fixture.logs[0], "last");
    fixture.journal().commit(&[&fixture.logs[0]], FileWrite::Done);
    restore(volume.path(), &older);
    let stopped = Stopped::of(fixture);
    stopped.assert_waits(Some(&volume), "older copy");
    give_up_journals(stopped.dir.path(), true).expect("gives up");
    assert_eq!(
        start(&stopped.dir, Some(&volume)).expect("opens").1.damaged.len(),
        2
    );
}

#[test]
fn a_journal_that_shrank_after_a_checkpoint_is_not_older() {
    let volume = scratch();
    let fixture = running(&volume);
    fixture.write("last");
    fixture.journal().checkpoint(Duration::ZERO).expect("checkpoints");
    fixture.journal().set_capacity(0);
    fixture.journal().resize_now();
    assert_eq!(journal_files(&volume).len(), 1);
    Stopped::of(fixture).assert_complete(Some(&volume));
}

#[test]
fn a_damaged_or_lost_location_is_replaced_by_the_configured_one() {
    for is_lost in [false, true] {
        let volume = scratch();
        let stopped = Stopped::after_crash(running(&volume));
        let name = names_in(stopped.dir.path())
            .into_iter()
            .find(|name| name.ends_with(LOCATION));
        let path = stopped.dir.path().join(name.expect("was stored"));
        flip(&path, 20);
        stopped.assert_waits(None, "has no file");
        if is_lost {
            fs::remove_file(path).expect("remove");
        }
        stopped.assert_complete(Some(&volume));
    }
}

#[test]
fn a_journal_that_was_given_up_is_reported_and_can_still_be_read_and_appended() {
    let volume = scratch();
    let stopped = Stopped::after_crash(running(&volume));
    let (right, log) = (snapshot(volume.path()), stopped.dir.path().join("t-0"));
    let assert_dump_has = |path: &Path, text: &str| {
        let mut out = Vec::new();
        dump::dump_segment(path, &dump::DumpOptions::default(), &mut out).expect("dumps");
        assert!(String::from_utf8_lossy(&out).contains(text), "{text}");
    };
    let segment = FileKind::Log.path(&log, Offset::ZERO);
    assert_dump_has(&segment, "Records up to offset 2 are only in the journal");
    let give_up = || {
        give_up_journals(stopped.dir.path(), true)
            .map(|reasons| reasons.len())
            .ok()
    };
    assert_eq!(give_up(), Some(0));
    restore(volume.path(), &Snapshot::new());
    assert_dump_has(&segment, "Later records may be only in the journal");
    assert_eq!([give_up(), give_up()], [Some(1), Some(0)]);
    let (manager, report) = start(&stopped.dir, Some(&volume)).expect("opens");
    assert_eq!((report.damaged.len(), give_up()), (2, None));
    manager.losses_are_known().expect("notes");
    manager.close(None);
    drop(manager);

    restore(volume.path(), &right);
    let has_group = |path: &PathBuf| fs::read(path).expect("read")[BLOCK] != 0;
    assert_dump_has(
        &journal_files(&volume)
            .into_iter()
            .find(has_group)
            .expect("was written"),
        "entry log: t-0",
    );
    for log in [log.with_file_name("t-1"), log] {
        assert_eq!(replay_kept_journals(&log).expect("replays").problems, [""; 0]);
    }
    assert_eq!(
        stopped.assert_complete(Some(&volume)).kept_journal_files().len(),
        2
    );
}

#[test]
fn after_a_clean_stop_the_volume_may_be_empty_older_or_unusable() {
    let volume = scratch();
    let fixture = running(&volume);
    let folder = PathBuf::from(fixture.manager.directories()[0].to_string());
    fixture.write("last");
    let older = snapshot(volume.path());
    fixture.manager.close(None);
    assert_eq!(
        ending_with(fixture.dir.path(), LOCATION) + journal_files(&volume).len(),
        0
    );
    let stopped = Stopped::of(fixture);
    let blocked = Snapshot::from([(folder, Vec::new())]);
    for (files, expected) in [
        (Snapshot::new(), (0, false)),
        (older, (2, false)),
        (blocked, (0, true)),
    ] {
        restore(volume.path(), &files);
        let manager = stopped.assert_complete(Some(&volume));
        let is_unused = manager.directories[0].journal().cannot_use_volume();
        assert_eq!((manager.kept_journal_files().len(), is_unused), expected);
        manager.close(None);
    }
}

#[test]
fn neither_another_node_nor_a_copy_takes_a_journal() {
    let volume = scratch();
    let fixture = running(&volume);
    Stopped::after_crash(running(&volume)).assert_complete(Some(&volume));
    let copy = Stopped {
        dir: scratch(),
        ids: fixture.ids.clone(),
    };
    restore(copy.dir.path(), &snapshot(fixture.dir.path()));
    copy.assert_waits(Some(&volume), "in use by another process");
    give_up_journals(copy.dir.path(), true).expect("gives up");
    start(&copy.dir, Some(&volume)).expect("opens").0.close(None);
    let stopped = Stopped::after_crash(fixture);
    restore(copy.dir.path(), &snapshot(stopped.dir.path()));
    copy.assert_waits(None, "needs a copy of the .journal files");
    for path in journal_files(&volume) {
        fs::copy(&path, copy.dir.path().join(path.file_name().expect("a file"))).expect("copy");
    }
    copy.assert_complete(Some(&volume));
    stopped.assert_complete(Some(&volume));
}

/// Runs `body` while every write to the volume fails with `errno`.
fn with_failing<T>(volume: &TempDir, errno: Errno, body: impl FnOnce() -> T) -> T {
    let root = volume.path().to_owned();
    faults::with(
        move |_, path| {
            if path.starts_with(&root) {
                Err(errno.into())
            } else {
                Ok(())
            }
        },
        body,
    )
}

#[test]
fn a_volume_that_fails_under_a_running_broker_is_not_needed_again() {
    for is_clean in [false, true] {
        let volume = scratch();
        let fixture = running(&volume);
        assert_eq!(fixture.write("last"), 0);
        with_failing(&volume, Errno::IO, || {
            append(&fixture.logs[1], "direct");
            assert_eq!(
                try_commit(&fixture.manager, &fixture.logs[1..]).expect("flushes"),
                1
            );
            fixture
                .journal()
                .release_volume()
                .expect("needs only the logs' disk");
            assert_eq!(fixture.logs[0].recovery_point(), Offset(2));
            if is_clean {
                fixture.manager.close_directory(0, None);
            }
        });
        assert_eq!(fixture.manager.offline_directories(), []);
        if !is_clean {
            restore(volume.path(), &Snapshot::new());
        }
        let stopped = Stopped::of(fixture);
        assert_eq!(
            ending_with(stopped.dir.path(), clean_shutdown::MARKER),
            usize::from(is_clean)
        );
        stopped.assert_complete(Some(&volume));
        assert_eq!(
            ending_with(stopped.dir.path(), LOCATION) + journal_files(&volume).len(),
            usize::from(!is_clean)
        );
    }
}

#[test]
fn a_checkpoint_after_a_failed_group_reuses_no_file() {
    let volume = scratch();
    let fixture = running(&volume);
    assert_eq!(with_failing(&volume, Errno::IO, || fixture.write("fails")), 2);
    fixture.journal().checkpoint(Duration::ZERO).expect("checkpoint");
    assert!(fixture.journal().size_and_used_bytes().1 > 0);
}

#[test]
fn a_full_volume_only_delays_the_growth_and_its_syncs_are_counted() {
    let volume = scratch();
    let fixture = running(&volume);
    fixture.journal().set_capacity(8 << 20);
    let syncs = || {
        fixture.manager.sync_totals()[0]
            .1
            .journal
            .expect("a volume")
            .syncs
    };
    assert_eq!((syncs(), fixture.write("counted"), syncs()), (0, 0, 1));
    for _ in 0..12 {
        append(&fixture.logs[0], &"x".repeat(100_000));
        fixture.journal().commit(&[&fixture.logs[0]], FileWrite::Deferred);
    }
    with_failing(&volume, Errno::NOSPC, || fixture.journal().resize_now());
    assert_eq!(journal_files(&volume).len(), 2);
    assert_eq!(fixture.write("last"), 0);
    assert!(journal_files(&volume).len() > 2);
}

#[test]
fn a_group_after_a_stall_requires_the_volume_again() {
    let volume = scratch();
    let fixture = running(&volume);
    fixture.write("before the stall");
    fixture.journal().release_volume().expect("syncs");
    Stopped::after_crash(fixture).assert_complete(Some(&volume));
}

#[test]
fn a_replaced_folder_takes_no_more_groups() {
    let volume = scratch();
    let fixture = running(&volume);
    for direct_flushes in [0, 2] {
        fixture.manager.check_journal_volume();
        assert_eq!(fixture.write("value"), direct_flushes);
        restore(volume.path(), &snapshot(volume.path()));
    }
}

#[test]
fn an_older_log_directory_is_reported_and_keeps_the_newer_journal() {
    let volume = scratch();
    let fixture = running(&volume);
    let older = snapshot(fixture.dir.path());
    fixture.write("last");
    fixture.journal().checkpoint(Duration::ZERO).expect("checkpoints");
    let stopped = Stopped::of(fixture);
    restore(stopped.dir.path(), &older);
    let (manager, report) = start(&stopped.dir, Some(&volume)).expect("opens");
    assert_eq!((report.damaged.len(), manager.kept_journal_files().len()), (2, 2));
}

#[test]
fn a_volume_without_space_for_a_first_file_is_reported_until_it_has_some() {
    let (dir, volume) = (scratch(), scratch());
    let (manager, _) = start(&dir, Some(&volume)).expect("new");
    enable_journals(&manager, 2 << 20);
    let (journal, log) = (
        manager.directories[0].journal(),
        create(&manager, partition(0), "t"),
    );
    assert!(!journal.cannot_use_volume());
    append(&log, "value");
    with_failing(&volume, Errno::NOSPC, || try_commit(&manager, &[log])).expect("flushes");
    assert!(journal.cannot_use_volume());
    journal.resize_now();
    assert!(!journal.cannot_use_volume());
}

#[test]
fn a_group_does_not_wait_for_the_syncs_that_a_stall_has_started() {
    let volume = scratch();
    let fixture = running(&volume);
    fixture.write("before the stall");
    let (segment, second) = (fixture.segment(0), fixture.segment(1));
    let mut writer = Some((Arc::clone(&fixture.manager), Arc::clone(&fixture.logs[0])));
    // The first log is already synced when its next group arrives.
    let commit_meanwhile = move |_: &'static str, path: &Path| {
        if let Some((manager, log)) = writer.take_if(|_| path == second) {
            let (sender, result) = mpsc::channel();
            let thread = std::thread::spawn(move || {
                append(&log, "last");
                sender.send(try_commit(&manager, &[log]).ok())
            });
            assert_eq!(result.recv_timeout(Duration::from_secs(30)), Ok(Some(0)));
            thread.join().expect("ends").expect("has sent");
        }
        Ok(())
    };
    faults::with(commit_meanwhile, || fixture.journal().release_volume()).expect("syncs");
    let synced = fs::metadata(&segment).expect("stat").len();
    let stopped = Stopped::of(fixture);
    set_len(&segment, synced);
    let (manager, _) = start(&stopped.dir, Some(&volume)).expect("opens");
    assert!(contains(&manager.get(stopped.ids[0]).expect("is open"), "last"));
}
