//! Journals and tokens that were copied, removed or put back.

use super::*;
use crate::{replay_kept_journals, test_support};

type SavedFiles = Vec<(PathBuf, Vec<u8>)>;

/// The files in `dir` whose names contain `part`.
fn save(dir: &Path, part: &str) -> SavedFiles {
    let paths = names_in(dir)
        .into_iter()
        .filter(|name| name.contains(part))
        .map(|name| dir.join(name));
    paths
        .map(|path| (path.clone(), fs::read(path).expect("read")))
        .collect()
}

fn remove(files: &SavedFiles) {
    for (path, _) in files {
        fs::remove_file(path).expect("remove");
    }
}

fn put_back(files: &SavedFiles) {
    for (path, bytes) in files {
        fs::write(path, bytes).expect("write");
    }
}

/// The first log's second record is only in the journal.
fn after_power_loss() -> Fixture {
    let fixture = Fixture::new(2);
    let synced = fs::metadata(fixture.segment(0)).expect("stat").len();
    assert_eq!(fixture.write("second"), 0);
    set_len(&fixture.segment(0), synced);
    fixture
}

#[test]
fn an_old_journal_changes_neither_a_recreated_nor_a_truncated_log() {
    for is_clean in [true, false] {
        let fixture = Fixture::new(2);
        assert_eq!(fixture.write("second"), 0);
        let segments = [fixture.segment(0), fixture.segment(1)];
        let old = [fixture.dir.path(), &fixture.logs[0].dir(), &fixture.logs[1].dir()]
            .map(|dir| save(dir, "journal"))
            .concat();
        fixture.manager.delete(fixture.ids[0]).expect("deletes");
        append(&create(&fixture.manager, partition(0), "t"), "other");
        fixture.logs[1].truncate_to(Offset(1)).expect("truncates");
        test_support::lead(&fixture.logs[1], test_support::batch(1, 10), 7);
        if is_clean {
            fixture.manager.close(None);
        }
        let read = || segments.each_ref().map(|path| fs::read(path).expect("read"));
        let current = read();
        put_back(&old);
        let (dir, manager, _) = fixture.crash();
        assert_eq!(read(), current);
        manager.close(None);
        assert_ne!(ending_with(dir.path(), JOURNAL), 0);
    }
}

#[test]
fn a_journal_that_is_put_back_is_kept_and_changes_no_log() {
    let fixture = after_power_loss();
    let (id, journal) = (fixture.ids[0], save(fixture.dir.path(), JOURNAL));
    remove(&journal);
    let (dir, manager, report) = fixture.crash();
    assert!(report.damaged.contains(&id));
    manager.losses_are_known().expect("notes");
    drop(manager);
    drop(open(dir.path()));
    put_back(&journal);
    let (manager, report) = open(dir.path());
    assert_eq!(report.damaged, []);
    assert_eq!(manager.get(id).expect("opens").log_end_offset(), Offset(1));
    assert_eq!(manager.kept_journal_files().len(), 2);
}

/// The first start finds no journal file, and stops cleanly after `meanwhile`. The files are then put back.
fn with_kept_journal(meanwhile: impl FnOnce(&Log)) -> (tempfile::TempDir, TopicPartition, PathBuf) {
    let fixture = after_power_loss();
    let (id, home) = (fixture.ids[0], fixture.logs[0].dir());
    let journal = save(fixture.dir.path(), JOURNAL);
    remove(&journal);
    let (dir, manager, _) = fixture.crash();
    let error = replay_kept_journals(&home).expect_err("the broker runs");
    assert!(error.to_string().contains("the broker is running"), "{error}");
    let log = manager.get(id).expect("opens");
    log.assign_epoch_start(LeaderEpoch(9), log.log_end_offset());
    meanwhile(&log);
    manager.losses_are_known().expect("notes");
    manager.close(None);
    drop((log, manager));
    put_back(&journal);
    // A further start keeps the marker's list of logs.
    open(dir.path()).0.close(None);
    (dir, id, home)
}

#[test]
fn an_operator_replays_a_kept_journal() {
    let (dir, id, home) = with_kept_journal(|_| ());
    let replay = || {
        let replay = replay_kept_journals(&home).expect("replays");
        assert_eq!(replay.problems, [""; 0]);
        (replay.start.0, replay.end.0, replay.unplaced_batches)
    };
    assert_eq!((replay(), replay()), ((1, 2, 0), (2, 2, 0)));
    let (manager, report) = open(dir.path());
    let log = manager.get(id).expect("opens");
    assert_eq!((report.damaged, log.damaged_ranges()), (vec![], vec![]));
    let read = log
        .read(ReadRequest::new(Offset(1)..Offset(2), 1))
        .expect("reads");
    assert!(String::from_utf8_lossy(&read.bytes).contains("second"));
    assert!(log.last_epoch() < Some(LeaderEpoch(9)));
}

#[test]
fn a_replay_says_what_it_could_not_read() {
    let (dir, _, home) = with_kept_journal(|_| ());
    let problems = || replay_kept_journals(&home).expect("replays").problems.concat();
    let (mut journal, marker) = (save(dir.path(), JOURNAL), save(dir.path(), ".journal-kept"));
    journal.retain(|file| !marker.contains(file));
    remove(&journal);
    assert!(problems().contains("lacks files"));
    put_back(&journal);
    for (path, bytes) in &journal {
        if let Some(at) = bytes.windows(6).position(|window| window == b"second") {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            fs::write(path, flipped).expect("damages");
        }
    }
    assert!(problems().contains("is damaged"), "{}", problems());
    put_back(&journal);
    fs::write(&marker[0].0, "").expect("empties");
    assert!(problems().contains("partition is unknown"));
    remove(&marker);
    let error = replay_kept_journals(&home).expect_err("no journal is kept");
    assert!(error.to_string().contains("no kept journal"), "{error}");
}

#[test]
fn a_partition_that_is_put_back_is_replayed_before_the_next_start() {
    let fixture = after_power_loss();
    let (id, home) = (fixture.ids[0], fixture.logs[0].dir());
    let elsewhere = tempfile::tempdir().expect("a folder");
    let saved = elsewhere.path().join("saved");
    fs::rename(&home, &saved).expect("moves");
    let (dir, manager, _) = fixture.crash();
    manager.close(None);
    drop(manager);
    fs::rename(&saved, &home).expect("moves");
    let replay = replay_kept_journals(&home).expect("replays");
    assert_eq!((replay.start, replay.end), (Offset(1), Offset(2)));
    let log = open(dir.path()).0.get(id).expect("opens");
    assert_eq!(log.log_end_offset(), Offset(2));
}

#[test]
fn an_idle_partition_lacks_none_of_the_records_of_one_that_is_put_back() {
    let fixture = after_power_loss();
    let home = fixture.logs[0].dir();
    let elsewhere = tempfile::tempdir().expect("a folder");
    let saved = elsewhere.path().join("saved");
    fs::rename(&home, &saved).expect("moves");
    let (dir, manager, _) = fixture.crash();
    manager.close(None);
    drop(manager);
    let idle = dir.path().join("idle-0");
    fs::create_dir(&idle).expect("creates");
    fs::write(idle.join("00000000000000000000.log"), "").expect("creates");
    partition_metadata::store(&idle, TopicId::random()).expect("stores");
    let problems = || replay_kept_journals(&idle).expect("replays").problems.concat();
    assert!(problems().contains("partition is unknown"));
    fs::rename(&saved, &home).expect("moves");
    assert_eq!(problems(), "");
}

#[test]
fn a_token_from_another_topic_gets_no_records_from_a_kept_journal() {
    let fixture = after_power_loss();
    let home = fixture.logs[0].dir();
    let elsewhere = tempfile::tempdir().expect("a folder");
    let saved = elsewhere.path().join("saved");
    fs::rename(&home, &saved).expect("moves");
    let (_dir, manager, _) = fixture.crash();
    manager.close(None);
    drop(manager);
    fs::rename(&saved, &home).expect("moves");
    partition_metadata::store(&home, TopicId::random()).expect("stores");
    assert_eq!(replay_kept_journals(&home).expect("replays").end, Offset(1));
}

#[test]
fn records_that_were_deleted_since_are_not_missing() {
    let fixture = after_power_loss();
    let (id, home) = (fixture.ids[0], fixture.logs[0].dir());
    fs::remove_dir_all(fixture.logs[1].dir()).expect("removes");
    let (_dir, manager, _) = fixture.crash();
    let log = manager.get(id).expect("opens");
    log.truncate_fully_and_start_at(Offset(2)).expect("deletes");
    manager.close(None);
    drop((log, manager));
    let replay = replay_kept_journals(&home).expect("replays");
    assert_eq!((replay.end, replay.unplaced_batches), (Offset(2), 0));
}

#[test]
fn a_kept_journal_replaces_no_newer_record() {
    let (_dir, _, home) = with_kept_journal(|log| {
        test_support::lead(log, test_support::batch(1, 8), 9);
    });
    let before = save(&home, ".log");
    let replay = replay_kept_journals(&home).expect("replays");
    assert_eq!(
        (replay.start, replay.end, replay.unplaced_batches),
        (Offset(2), Offset(2), 1)
    );
    assert_eq!(save(&home, ".log"), before);
}

#[test]
fn a_kept_journal_is_not_replayed_into_another_topic_of_the_same_name() {
    let (_dir, _, home) = with_kept_journal(|_| ());
    partition_metadata::store(&home, TopicId::random()).expect("stores");
    let replay = replay_kept_journals(&home).expect("replays");
    assert_eq!((replay.end, replay.unplaced_batches), (Offset(1), 0));
}

#[test]
fn files_of_a_replayed_journal_that_are_put_back_are_kept() {
    let fixture = after_power_loss();
    let journal = save(fixture.dir.path(), JOURNAL);
    let (dir, manager, _) = fixture.crash();
    drop(manager);
    let is_group_file = |path: &Path| path.to_string_lossy().ends_with(JOURNAL);
    let files: SavedFiles = journal
        .into_iter()
        .filter(|(path, _)| is_group_file(path))
        .collect();
    put_back(&files);
    assert_eq!(open(dir.path()).0.kept_journal_files().len(), files.len());
}

#[test]
fn either_the_token_or_the_owner_file_is_enough() {
    for file in [TOKEN, "journal-owner"] {
        let fixture = after_power_loss();
        let id = fixture.ids[0];
        remove(&save(&fixture.logs[0].dir(), file));
        let (_dir, manager, _) = fixture.crash();
        assert!(contains(&manager.get(id).expect("opens"), "second"), "{file}");
    }
}

/// Two logs whose journal and tokens are gone, so that only their `journal-owner` files remain.
fn with_only_owner_files() -> Fixture {
    let fixture = Fixture::new(2);
    assert_eq!(fixture.write("second"), 0);
    for dir in [fixture.dir.path(), &fixture.logs[0].dir(), &fixture.logs[1].dir()] {
        remove(&save(dir, JOURNAL));
    }
    fixture
}

#[test]
fn a_journal_that_was_removed_with_its_tokens_is_reported_once() {
    let (dir, manager, report) = with_only_owner_files().crash();
    assert_eq!(report.damaged.len(), 2);
    manager.losses_are_known().expect("notes");
    drop(manager);
    assert_eq!(open(dir.path()).1.damaged, []);
}

#[test]
fn a_journal_of_which_only_the_marker_is_left_is_reported_once() {
    let fixture = with_only_owner_files();
    for log in &fixture.logs {
        remove(&save(&log.dir(), "journal"));
    }
    let (dir, manager, report) = fixture.crash();
    assert_eq!(report.damaged.len(), 2);
    manager.losses_are_known().expect("notes");
    drop(manager);
    assert_eq!(open(dir.path()).1.damaged, []);
}

#[test]
fn a_log_that_lost_its_token_with_the_journal_is_reported_although_another_kept_its_own() {
    for has_list in [false, true] {
        let fixture = Fixture::new(2);
        assert_eq!(fixture.write("second"), 0);
        let list = save(fixture.dir.path(), ".journal-files");
        remove(&save(fixture.dir.path(), "journal"));
        if has_list {
            put_back(&list);
        }
        remove(&save(&fixture.logs[0].dir(), "journal"));
        assert_eq!(fixture.crash().2.damaged.len(), 2);
    }
}

#[test]
fn a_log_that_lost_its_token_is_reported_and_its_entries_are_kept() {
    let fixture = after_power_loss();
    fixture.manager.losses_are_known().expect("notes");
    let (id, file) = (fixture.ids[0], fixture.find_in_journal("second").0);
    remove(&save(&fixture.logs[0].dir(), "journal"));
    let (dir, manager, report) = fixture.crash();
    assert_eq!(report.damaged, [id]);
    manager.close(None);
    drop(manager);
    assert!(open(dir.path()).0.kept_journal_files().contains(&file));
}

#[test]
fn tokens_that_were_removed_with_one_journal_file_are_reported() {
    let fixture = Fixture::new(2);
    assert_eq!(fixture.write("second"), 0);
    fs::remove_file(fixture.find_in_journal("second").0).expect("remove");
    for log in &fixture.logs {
        remove(&save(&log.dir(), "journal"));
    }
    assert_eq!(fixture.crash().2.damaged.len(), 2);
}

#[test]
fn a_token_that_is_lost_together_with_its_entries_is_reported() {
    let fixture = Fixture::new(2);
    fixture.manager.losses_are_known().expect("notes");
    assert_eq!(fixture.write("second"), 0);
    let file = fixture.find_in_journal("second").0;
    let len = fs::metadata(&file).expect("stat").len();
    set_len(&file, 0);
    set_len(&file, len);
    remove(&save(&fixture.logs[0].dir(), "journal"));
    assert_eq!(fixture.crash().2.damaged.len(), 2);
}

#[test]
fn a_journal_without_its_sequence_file_may_have_lost_its_end() {
    let fixture = Fixture::new(2);
    fixture.manager.losses_are_known().expect("notes");
    assert_eq!(fixture.write("second"), 0);
    let id = fixture.ids[0];
    remove(&save(fixture.dir.path(), ".journal-sequence"));
    let (_dir, manager, report) = fixture.crash();
    assert_eq!(report.damaged.len(), 2);
    assert!(contains(&manager.get(id).expect("opens"), "second"));
}

#[test]
fn a_missing_partition_directory_does_not_explain_a_lost_token() {
    let fixture = Fixture::new(2);
    let idle = create(&fixture.manager, partition(2), "t").dir();
    fixture.manager.checkpoint();
    fixture.manager.losses_are_known().expect("notes");
    assert_eq!(fixture.write("second"), 0);
    let id = fixture.ids[0];
    fs::remove_dir_all(idle).expect("remove");
    remove(&save(&fixture.logs[0].dir(), "journal"));
    assert!(fixture.crash().2.damaged.contains(&id));
}

#[test]
fn the_tokens_of_truncated_and_deleted_logs_are_no_loss() {
    let fixture = Fixture::new(4);
    fixture.manager.losses_are_known().expect("notes");
    assert_eq!(fixture.write("second"), 0);
    fixture.logs[0].truncate_to(Offset(1)).expect("truncates");
    fixture.manager.delete(fixture.ids[1]).expect("deletes");
    fixture.manager.checkpoint();
    fs::remove_dir_all(fixture.logs[1].dir()).expect("remove");
    // A deletion that was interrupted after its rename.
    let home = fixture.logs[2].dir();
    let renamed = format!("{}.{}-delete", home.display(), "0".repeat(32));
    fs::rename(home, renamed).expect("rename");
    let (dir, _manager, report) = fixture.crash();
    assert!(report.same_boot);
    assert_eq!(report.damaged, []);
    assert_eq!(save(dir.path(), "journal"), []);
}

#[test]
fn a_journal_of_which_only_the_list_and_the_marker_are_left_is_reported() {
    let fixture = Fixture::new(2);
    assert_eq!(fixture.write("second"), 0);
    let list = save(fixture.dir.path(), ".journal-files");
    remove(&save(fixture.dir.path(), "journal"));
    put_back(&list);
    for log in &fixture.logs {
        remove(&save(&log.dir(), "journal"));
    }
    assert_eq!(fixture.crash().2.damaged.len(), 2);
}

#[test]
fn a_kept_journal_does_not_extend_a_log_that_was_replicated_again() {
    let fixture = after_power_loss();
    let (id, first) = (fixture.ids[0], fs::read(fixture.segment(0)).expect("read"));
    remove(&save(&fixture.logs[0].dir(), ".log"));
    let (dir, manager, _) = fixture.crash();
    let log = manager.get(id).expect("opens");
    log.truncate_fully_and_start_at(Offset::ZERO).expect("resets");
    log.append_as_follower(first.into()).expect("appends");
    manager.close(None);
    drop((log, manager));
    let (manager, _) = open(dir.path());
    assert_eq!(manager.get(id).expect("opens").log_end_offset(), Offset(1));
}

#[test]
fn a_journal_that_is_put_back_does_not_undo_a_truncation() {
    let fixture = Fixture::new(2);
    assert_eq!(fixture.write("second"), 0);
    assert!(fixture.logs[0].write_buffered());
    let id = fixture.ids[0];
    let journal = [fixture.dir.path(), &fixture.logs[0].dir()]
        .map(|dir| save(dir, "journal"))
        .concat();
    remove(&journal);
    let (dir, manager, _) = fixture.crash();
    manager.close(None);
    drop(manager);
    let (manager, _) = open(dir.path());
    let log = manager.get(id).expect("opens");
    assert_eq!(log.log_end_offset(), Offset(2));
    log.truncate_to(Offset(1)).expect("truncates");
    manager.close(None);
    drop((log, manager));
    put_back(&journal);
    let (manager, _) = open(dir.path());
    assert_eq!(manager.get(id).expect("opens").log_end_offset(), Offset(1));
}

#[test]
fn owner_files_that_an_older_version_left_are_no_loss() {
    let fixture = with_only_owner_files();
    let epoch = crate::format::properties::render_checked(&[("broker.epoch", "7".to_owned())]);
    fs::write(fixture.dir.path().join("last-broker-epoch"), epoch).expect("write");
    let log = fixture.logs[0].dir();
    let (_dir, _manager, report) = fixture.crash();
    assert_eq!(report.damaged, []);
    assert_eq!(save(&log, "journal"), []);
}

#[test]
fn owner_files_are_obsolete_after_a_clean_shutdown() {
    let fixture = Fixture::new(2);
    let owner = save(&fixture.logs[0].dir(), "journal-owner");
    assert_eq!(owner.len(), 1);
    fixture.manager.close(None);
    put_back(&owner);
    let (dir, manager, _) = fixture.crash();
    drop(manager);
    assert_eq!(open(dir.path()).1.damaged, []);
}

#[test]
fn a_partition_directory_that_missed_the_replay_is_reported_when_it_returns() {
    let fixture = after_power_loss();
    let (id, home, away) = (
        fixture.ids[0],
        fixture.logs[0].dir(),
        fixture.dir.path().join("away"),
    );
    fs::rename(&home, &away).expect("move");
    let (dir, manager, _) = fixture.crash();
    manager.close(None);
    drop(manager);
    fs::rename(&away, &home).expect("move");
    let (manager, report) = open(dir.path());
    assert_eq!(
        (report.damaged, manager.kept_journal_files().len()),
        (vec![id], 2)
    );
}

#[test]
fn a_crash_while_a_journal_is_being_kept_reports_no_replayed_log() {
    let fixture = after_power_loss();
    fs::remove_file(fixture.segment(1)).expect("remove");
    let home = &fixture.manager.directories[0];
    let (listing, mut checkpoints) = (home.list().expect("lists"), home.read_checkpoints());
    let crash = |operation, path: &Path| match operation {
        "remove" if path.to_string_lossy().ends_with(TOKEN) => Err(rustix::io::Errno::IO.into()),
        _ => Ok(()),
    };
    let replay = || home.replay_journal(&listing, &mut checkpoints, LastRun::default());
    faults::with(crash, replay).expect_err("is interrupted");
    let ids = fixture.ids.clone();
    let (dir, manager, report) = fixture.crash();
    assert_eq!(report.damaged, ids[1..]);
    assert!(contains(&manager.get(ids[0]).expect("opens"), "second"));
    assert_eq!(
        (
            manager.kept_journal_files().len(),
            ending_with(dir.path(), ".unsynced-writes")
        ),
        (2, 0)
    );
}
