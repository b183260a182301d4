//! Simulates a power loss in one directory: synced data survives, and a random part of the rest does.
//!
//! A [`PowerLossRecorder`] inspects the directory between a thread's operations and tracks visible and durable state separately.
//! A file's bytes are durable as of its last sync, and its name as of the directory's. So a name may refer to a file
//! that is still empty, and a synced file may have no name.
//!
//! Bytes after a file's synced end survive completely, as a prefix or not at all, or are replaced by zeroes, as on a
//! file system that persists the length before the data. Of the unsynced name changes, a prefix survives: either per
//! file ([`DirectoryWriteOrdering::Files`]), or of the whole directory ([`DirectoryWriteOrdering::Directory`], as with metadata journaling).
//!
//! A sync may fail ([`PowerLossRecorder::fail_sync`]). As on Linux, its data stays readable but later syncs treat it as clean, so
//! it reaches the disk only if it is rewritten.

pub(crate) mod tree;

use std::{
    cell::RefCell,
    collections::BTreeMap,
    fs, io,
    ops::Range,
    os::unix::fs::DirEntryExt,
    path::{Path, PathBuf},
    rc::Rc,
};

use super::faults;

/// A file's id, assigned in the order in which files are first seen, so that it is the same in every run.
type FileId = usize;

/// The ordering guarantee for unsynced directory changes (creations, renames and removals) in a simulated power loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DirectoryWriteOrdering {
    /// Changes to different files are lost independently of each other.
    Files,
    /// A change survives only if all earlier changes in the directory do.
    Directory,
}

/// A creation, rename or removal in the directory that has not been synced.
#[derive(Clone, Debug)]
enum UnsyncedDirectoryChange {
    Named { file: FileId, name: String },
    Renamed { file: FileId, from: String, to: String },
    Removed { file: FileId, name: String },
}

impl UnsyncedDirectoryChange {
    fn file(&self) -> FileId {
        match *self {
            Self::Named { file, .. } | Self::Renamed { file, .. } | Self::Removed { file, .. } => file,
        }
    }
}

/// A file's contents. The bytes are reference-counted, because they are captured often and change rarely.
#[derive(Clone, Debug, Default)]
struct FileContents {
    now: Rc<[u8]>,
    synced: Rc<[u8]>,
    /// The ranges of `now` that a failed sync did not persist and that have not been rewritten.
    forgotten: Vec<Range<usize>>,
}

/// A directory's visible and durable state.
#[derive(Clone, Debug, Default)]
struct SimulatedDirectory {
    names: BTreeMap<String, FileId>,
    synced_names: BTreeMap<String, FileId>,
    changes: Vec<UnsyncedDirectoryChange>,
    files: BTreeMap<FileId, FileContents>,
}

/// A moment between two operations, at which the power may fail.
#[derive(Debug)]
pub(crate) struct CrashPoint {
    directory: SimulatedDirectory,
    /// The operation that the power loss prevented.
    pub(crate) before: String,
}

/// A seeded random number generator.
#[derive(Debug)]
pub(crate) struct SeededRng(pub(crate) u64);

impl SeededRng {
    /// A number below `limit` (splitmix64).
    pub(crate) fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((z ^ (z >> 31)) % limit as u64) as usize
    }

    fn up_to(&mut self, limit: usize) -> usize {
        self.below(limit + 1)
    }
}

impl CrashPoint {
    /// Writes to `to` the directory contents that a power loss at this crash point could leave.
    pub(crate) fn leave(&self, order: DirectoryWriteOrdering, seed: u64, to: &Path) {
        let mut chance = SeededRng(seed);
        fs::create_dir_all(to).expect("create");
        for (name, file) in self.directory.names_left(order, &mut chance) {
            let left = self.directory.files[&file].left(&mut chance);
            fs::write(to.join(name), left).expect("write");
        }
    }

    /// Copies the directory's current contents to `to`, as a process crash without a power loss would leave them.
    pub(crate) fn copy(&self, to: &Path) {
        fs::create_dir_all(to).expect("create");
        for (name, file) in &self.directory.names {
            fs::write(to.join(name), &self.directory.files[file].now).expect("write");
        }
    }
}

impl SimulatedDirectory {
    fn names_left(&self, order: DirectoryWriteOrdering, chance: &mut SeededRng) -> BTreeMap<String, FileId> {
        let mut left: BTreeMap<FileId, usize> = BTreeMap::new();
        let mut in_order = chance.up_to(self.changes.len());
        if order == DirectoryWriteOrdering::Files {
            for change in &self.changes {
                *left.entry(change.file()).or_default() += 1;
            }
            for limit in left.values_mut() {
                *limit = chance.up_to(*limit);
            }
        }
        let mut names = self.synced_names.clone();
        for change in &self.changes {
            let left = match order {
                DirectoryWriteOrdering::Files => left.get_mut(&change.file()).expect("counted"),
                DirectoryWriteOrdering::Directory => &mut in_order,
            };
            if *left == 0 {
                continue;
            }
            *left -= 1;
            match change {
                UnsyncedDirectoryChange::Named { file, name } => {
                    names.insert(name.clone(), *file);
                }
                UnsyncedDirectoryChange::Renamed { file, from, to } => {
                    if names.get(from) == Some(file) {
                        names.remove(from);
                    }
                    names.insert(to.clone(), *file);
                }
                UnsyncedDirectoryChange::Removed { file, name } => {
                    if names.get(name) == Some(file) {
                        names.remove(name);
                    }
                }
            }
        }
        names
    }

    fn sync_names(&mut self) {
        self.synced_names.clone_from(&self.names);
        self.changes.clear();
        // A file that has been unlinked never gets a name again.
        let names = &self.names;
        self.files
            .retain(|file, _| names.values().any(|named| named == file));
    }
}

impl FileContents {
    /// Records the file's current contents.
    fn change(&mut self, now: Rc<[u8]>) {
        for range in &mut self.forgotten {
            range.end = range.end.min(now.len());
        }
        self.forgotten.retain(|range| range.start < range.end);
        self.now = now;
    }

    fn sync(&mut self) {
        if self.forgotten.is_empty() {
            self.synced = Rc::clone(&self.now);
            return;
        }
        let mut synced = self.now.to_vec();
        for at in self.forgotten.iter().cloned().flatten() {
            synced[at] = self.synced.get(at).copied().unwrap_or(0);
        }
        self.synced = synced.into();
    }

    /// Treats all data of a failed sync as written back, as Linux does.
    fn forget(&mut self) {
        let same = self
            .now
            .iter()
            .zip(self.synced.iter())
            .take_while(|(a, b)| a == b);
        let from = same.count();
        if from < self.now.len() {
            self.forgotten.push(from..self.now.len());
        }
    }

    fn write_again(&mut self, written: &Range<usize>) {
        let rest = self.forgotten.iter().flat_map(|range| {
            let before = range.start..range.end.min(written.start);
            let behind = range.start.max(written.end)..range.end;
            [before, behind]
        });
        self.forgotten = rest.filter(|range| range.start < range.end).collect();
    }

    fn left(&self, chance: &mut SeededRng) -> Vec<u8> {
        let (now, synced) = (&self.now[..], &self.synced[..]);
        let Some(behind) = now.strip_prefix(synced) else {
            // The file was truncated, and possibly written again.
            return if chance.below(2) == 0 && self.forgotten.is_empty() {
                now.to_vec()
            } else {
                synced.to_vec()
            };
        };
        if !self.forgotten.is_empty() {
            return synced.to_vec();
        }
        let mut left = synced.to_vec();
        match chance.below(4) {
            0 => {}
            1 => left.extend_from_slice(behind),
            2 => left.extend_from_slice(&behind[..chance.up_to(behind.len())]),
            _ => left.resize(now.len(), 0),
        }
        left
    }
}

/// Records the disk operations in one directory through a [`super::faults::with`] hook, to simulate power losses. The
/// directory must have no subdirectories.
#[derive(Clone, Debug)]
pub(crate) struct PowerLossRecorder(Rc<RefCell<PowerLossRecorderState>>);

#[derive(Debug)]
struct PowerLossRecorderState {
    path: PathBuf,
    directory: SimulatedDirectory,
    /// The ids of the files that are linked in the directory, by inode. Unlinked files are dropped, because their inode
    /// numbers may be reused.
    inodes: BTreeMap<u64, FileId>,
    files_met: usize,
    /// The operation in progress, which has completed by the next call.
    begun: Option<(&'static str, PathBuf)>,
    /// The file name suffix for which the next sync is made to fail.
    failing: Option<&'static str>,
    /// The recorded crash points, if recording is enabled.
    moments: Option<Vec<CrashPoint>>,
}

impl PowerLossRecorder {
    /// Creates a recorder for a directory, which may not exist yet. Its current contents count as synced.
    pub(crate) fn of(path: &Path) -> Self {
        let mut watch = PowerLossRecorderState {
            path: path.to_owned(),
            directory: SimulatedDirectory::default(),
            inodes: BTreeMap::new(),
            files_met: 0,
            begun: None,
            failing: None,
            moments: None,
        };
        watch.look(None);
        watch.directory.sync_names();
        watch.directory.files.values_mut().for_each(FileContents::sync);
        Self(Rc::new(RefCell::new(watch)))
    }

    /// Records an operation. Call it before each one.
    fn note(&self, operation: &'static str, path: &Path) -> io::Result<()> {
        if operation == "open" {
            // Changes nothing.
            return Ok(());
        }
        let mut watch = self.0.borrow_mut();
        watch.settle();
        let name = path.file_name().unwrap_or_default().display();
        watch.keep(format!("{operation} {name}"));
        let fails = |ending: &mut &str| operation == "sync" && path.to_string_lossy().ends_with(*ending);
        if watch.failing.take_if(fails).is_some() {
            watch.begun = Some(("sync that fails", path.to_owned()));
            return Err(rustix::io::Errno::IO.into());
        }
        watch.begun = Some((operation, path.to_owned()));
        Ok(())
    }

    /// Fails the next sync of a file whose name has this ending, or none if `None`. Returns whether a failure was still
    /// pending.
    pub(crate) fn fail_sync(&self, ending: Option<&'static str>) -> bool {
        std::mem::replace(&mut self.0.borrow_mut().failing, ending).is_some()
    }

    /// The hook to pass to [`super::faults::with`].
    pub(crate) fn hook(&self) -> impl FnMut(&'static str, &Path) -> io::Result<()> + 'static {
        let journal = self.clone();
        move |operation, path| journal.note(operation, path)
    }

    /// Runs `body`, and returns every crash point at which the power could have failed during it, including its end.
    pub(crate) fn moments(&self, body: impl FnOnce()) -> Vec<CrashPoint> {
        {
            let mut watch = self.0.borrow_mut();
            watch.settle();
            watch.moments = Some(Vec::new());
        }
        body();
        let mut watch = self.0.borrow_mut();
        watch.settle();
        watch.keep(String::from("the end"));
        watch.moments.take().expect("kept since the beginning")
    }

    /// Switches to another directory whose contents are all synced, such as the result of a simulated power loss.
    pub(crate) fn turn_to(&self, path: &Path) {
        let other = Self::of(path);
        self.0.swap(&other.0);
    }
}

impl PowerLossRecorderState {
    fn keep(&mut self, before: String) {
        if let Some(moments) = &mut self.moments {
            moments.push(CrashPoint {
                directory: self.directory.clone(),
                before,
            });
        }
    }

    /// Applies the previously begun file operation, which has completed by now, to the simulated directory.
    fn settle(&mut self) {
        let Some((operation, path)) = self.begun.take() else {
            return;
        };
        let name = path.strip_prefix(&self.path).ok().and_then(Path::to_str);
        match (operation, name) {
            // A sync of the directory itself.
            ("sync", Some("")) => {
                self.look(None);
                self.directory.sync_names();
            }
            ("sync", Some(name)) => {
                self.look(Some(name));
                self.sync(name);
            }
            ("replace", Some(name)) => {
                self.look(Some(name));
                self.sync(name);
                self.directory.sync_names();
            }
            ("sync that fails", Some(name)) => {
                self.look(Some(name));
                self.change(name, FileContents::forget);
            }
            ("rewrite", Some(name)) => {
                let range = faults::rewritten();
                let range = range.start as usize..range.end as usize;
                self.change(name, |bytes| bytes.write_again(&range));
            }
            (_, name) => self.look(name),
        }
    }

    fn change(&mut self, name: &str, change: impl FnOnce(&mut FileContents)) {
        let file = self.directory.names.get(name);
        if let Some(bytes) = file.and_then(|file| self.directory.files.get_mut(file)) {
            change(bytes);
        }
    }

    fn sync(&mut self, name: &str) {
        self.change(name, FileContents::sync);
    }

    /// Rescans the directory's file names, and reads the contents of new files and of the file named `changed`.
    fn look(&mut self, changed: Option<&str>) {
        let entries: Vec<_> = match fs::read_dir(&self.path) {
            Ok(entries) => entries.map(|entry| entry.expect("an entry")).collect(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => panic!("{}: {error}", self.path.display()),
        };
        let mut found: Vec<(String, u64)> = entries
            .iter()
            .map(|entry| {
                (
                    entry.file_name().into_string().expect("a name of ours"),
                    entry.ino(),
                )
            })
            .collect();
        found.sort_unstable();
        let before = std::mem::take(&mut self.directory.names);
        let (mut names, mut inodes) = (BTreeMap::new(), BTreeMap::new());
        for (name, inode) in found {
            let file = self.inodes.get(&inode).copied();
            if file.is_none() || changed == Some(&name) {
                let bytes: Rc<[u8]> = fs::read(self.path.join(&name)).expect("read").into();
                let file = file.unwrap_or(self.files_met);
                let known = self.directory.files.entry(file).or_default();
                known.change(bytes);
            }
            let file = file.unwrap_or_else(|| {
                self.files_met += 1;
                self.files_met - 1
            });
            inodes.insert(inode, file);
            if before.get(&name) != Some(&file) {
                let from = before.iter().find(|(_, named)| **named == file);
                self.directory.changes.push(match from {
                    Some((from, _)) => UnsyncedDirectoryChange::Renamed {
                        file,
                        from: from.clone(),
                        to: name.clone(),
                    },
                    None => UnsyncedDirectoryChange::Named {
                        file,
                        name: name.clone(),
                    },
                });
            }
            names.insert(name, file);
        }
        for (name, file) in before {
            if !names.contains_key(&name) && !names.values().any(|named| *named == file) {
                self.directory
                    .changes
                    .push(UnsyncedDirectoryChange::Removed { file, name });
            }
        }
        self.directory.names = names;
        self.inodes = inodes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::disk;

    /// Simulates power losses during `body` in a directory with one synced one-byte file, `old`. Returns the possible
    /// outcomes as file names and their contents.
    fn left(order: DirectoryWriteOrdering, body: impl FnOnce(&Path)) -> Vec<BTreeMap<String, Vec<u8>>> {
        let dir = tempfile::tempdir().expect("temp dir");
        fs::write(dir.path().join("old"), b"o").expect("write");
        let journal = PowerLossRecorder::of(dir.path());
        let mut moments = journal.moments(|| faults::with(journal.hook(), || body(dir.path())));
        let end = moments.pop().expect("the end at least");
        let outcomes = (0..400).map(|seed| {
            let after = tempfile::tempdir().expect("temp dir");
            end.leave(order, seed, after.path());
            let entries = fs::read_dir(after.path()).expect("list");
            let files = entries.map(|entry| {
                let path = entry.expect("entry").path();
                let name = path.file_name().expect("name").to_string_lossy().into_owned();
                (name, fs::read(path).expect("read"))
            });
            files.collect()
        });
        let mut outcomes: Vec<BTreeMap<_, _>> = outcomes.collect();
        outcomes.sort();
        outcomes.dedup();
        outcomes
    }

    fn names(outcomes: &[BTreeMap<String, Vec<u8>>]) -> Vec<String> {
        let mut names: Vec<String> = outcomes
            .iter()
            .map(|files| files.keys().map(String::as_str).collect::<Vec<_>>().join(" "))
            .collect();
        names.sort();
        names.dedup();
        names
    }

    #[test]
    fn synced_data_survives_and_unsynced_data_may_not() {
        let write = |path: &Path| {
            let path = path.join("new");
            let file = disk::create(&path).expect("create");
            disk::write_at(&file, &path, &mut [io::IoSlice::new(b"ab")], 0).expect("write");
            (file, path)
        };
        let nothing_synced = left(DirectoryWriteOrdering::Files, |dir| drop(write(dir)));
        assert_eq!(names(&nothing_synced), ["new old", "old"]);
        let mut bytes: Vec<_> = nothing_synced
            .iter()
            .filter_map(|files| files.get("new"))
            .collect();
        bytes.sort();
        assert_eq!(bytes, [&b""[..], b"\0\0", b"a", b"ab"]);

        let file_synced = left(DirectoryWriteOrdering::Files, |dir| {
            let (file, path) = write(dir);
            disk::sync_data(&file, &path).expect("sync");
        });
        assert_eq!(names(&file_synced), ["new old", "old"]);
        assert_eq!(file_synced.len(), 2, "with all its bytes, where it has its name");

        let all_synced = left(DirectoryWriteOrdering::Files, |dir| {
            let (file, path) = write(dir);
            disk::sync_data(&file, &path).expect("sync");
            disk::sync_dir(dir).expect("sync");
        });
        assert_eq!(all_synced.len(), 1);
        assert_eq!(
            left(DirectoryWriteOrdering::Files, |dir| disk::replace_durably(
                &dir.join("old"),
                b"n"
            )
            .expect("write"))
            .len(),
            1
        );
    }

    #[test]
    fn data_of_a_failed_sync_is_lost_unless_it_is_rewritten() {
        let failed = |again: Option<Range<u64>>| {
            let dir = tempfile::tempdir().expect("temp dir");
            let path = dir.path().join("new");
            let journal = PowerLossRecorder::of(dir.path());
            let mut moments = journal.moments(|| {
                faults::with(journal.hook(), || {
                    let file = disk::create(&path).expect("create");
                    disk::sync_dir(dir.path()).expect("sync");
                    disk::write_at(&file, &path, &mut [io::IoSlice::new(b"abc")], 0).expect("write");
                    assert!(!journal.fail_sync(Some("new")));
                    disk::sync_data(&file, &path).expect_err("fails");
                    if let Some(range) = again.clone() {
                        disk::write_again(&file, &path, range).expect("write");
                    }
                    disk::write_at(&file, &path, &mut [io::IoSlice::new(b"d")], 3).expect("write");
                    disk::sync_data(&file, &path).expect("has only the last to write");
                });
            });
            assert_eq!(fs::read(&path).expect("read"), b"abcd");
            let after = tempfile::tempdir().expect("temp dir");
            let end = moments.pop().expect("the end at least");
            end.leave(DirectoryWriteOrdering::Files, 0, after.path());
            fs::read(after.path().join("new")).expect("read")
        };
        assert_eq!(failed(None), b"\0\0\0d");
        assert_eq!(failed(Some(1..3)), b"\0bcd");
        assert_eq!(failed(Some(0..3)), b"abcd");
    }

    #[test]
    fn name_changes_are_lost_in_directory_order_or_per_file() {
        let change = |dir: &Path| {
            let _ = disk::create(&dir.join("a")).expect("create");
            assert!(disk::rename(&dir.join("a"), &dir.join("b")).expect("rename"));
            disk::remove(&dir.join("old")).expect("remove");
        };
        assert_eq!(
            names(&left(DirectoryWriteOrdering::Directory, change)),
            ["a old", "b", "b old", "old"]
        );
        assert_eq!(
            names(&left(DirectoryWriteOrdering::Files, change)),
            ["", "a", "a old", "b", "b old", "old"]
        );
    }

    #[test]
    fn a_replaced_file_is_the_old_or_the_possibly_empty_new_one() {
        let outcomes = left(DirectoryWriteOrdering::Files, |dir| {
            disk::replace(&dir.join("old"), b"new").expect("write");
        });
        assert_eq!(names(&outcomes), ["old"]);
        let mut bytes: Vec<&[u8]> = outcomes.iter().map(|files| &files["old"][..]).collect();
        bytes.sort();
        assert_eq!(bytes, [&b""[..], b"\0\0\0", b"n", b"ne", b"new", b"o"]);
    }
}
