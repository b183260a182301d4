//! Simulates a power loss in a whole tree of directories, such as several log directories with their logs.
//!
//! The rules are those of the [parent module](super), with two differences. Each entry of a directory independently keeps
//! its synced name or gets its current one. And a file that was overwritten in place keeps any subset of the new sectors.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet, HashMap},
    ffi::OsString,
    fs, io,
    os::unix::fs::{DirEntryExt, MetadataExt},
    path::{Path, PathBuf},
    rc::Rc,
};

use super::{FileContents, SeededRng};
use crate::fs::disk::faults;

const SECTOR: usize = 512;

type Inode = u64;
/// The names in a directory, by inode.
type Listing = BTreeMap<Inode, OsString>;

/// Records what is durable below one directory, through a hook on the current thread. Directories must not be removed.
#[derive(Clone, Debug)]
pub(crate) struct TreeRecorder(Rc<RefCell<TreeState>>);

#[derive(Debug)]
struct TreeState {
    root: PathBuf,
    /// Holds a hard link to every known file, which keeps its contents and prevents the reuse of its inode.
    links: tempfile::TempDir,
    files: HashMap<Inode, FileContents>,
    /// The synced listing of every known directory.
    directories: HashMap<Inode, Listing>,
    /// The syncs of files with this suffix make nothing durable.
    ignored_suffix: Option<&'static str>,
    /// The next sync of a file with this suffix fails.
    failing_suffix: Option<&'static str>,
}

impl TreeRecorder {
    /// Creates a recorder for which the current contents of `root` are synced.
    pub(crate) fn of(root: &Path) -> Self {
        let mut state = TreeState {
            root: root.to_owned(),
            links: tempfile::tempdir_in(root.parent().expect("not the root")).expect("temp dir"),
            files: HashMap::new(),
            directories: HashMap::new(),
            ignored_suffix: None,
            failing_suffix: None,
        };
        state.sync_all(root);
        Self(Rc::new(RefCell::new(state)))
    }

    /// Treats the syncs of files with this suffix as if they were missing from the code.
    pub(crate) fn ignore_syncs_of(&self, suffix: &'static str) {
        self.0.borrow_mut().ignored_suffix = Some(suffix);
    }

    /// Fails the next sync of a file with this suffix.
    pub(crate) fn fail_sync_of(&self, suffix: &'static str) {
        self.0.borrow_mut().failing_suffix = Some(suffix);
    }

    /// Runs `body` and records its disk operations. `before_each` runs before every operation that changes something.
    pub(crate) fn record<T>(
        &self,
        mut before_each: impl FnMut(&Self, String) + 'static,
        body: impl FnOnce() -> T,
    ) -> T {
        let (recorder, observer) = (self.clone(), self.clone());
        let hook = move |operation: &'static str, path: &Path| {
            if operation != "open" {
                before_each(&recorder, format!("{operation} {}", path.display()));
            }
            recorder.0.borrow_mut().apply(operation, path)
        };
        let on_sync = move |path: &Path| observer.0.borrow_mut().sync(path);
        faults::observing_syncs(on_sync, || faults::with(hook, body))
    }

    /// Writes to `to` what a power loss could leave now.
    pub(crate) fn leave(&self, seed: u64, to: &Path) {
        let state = self.0.borrow();
        let mut current = HashMap::new();
        list_all(&state.root, &mut current);
        state.leave(inode_of(&state.root), &current, &mut SeededRng(seed), to);
    }
}

fn inode_of(path: &Path) -> Inode {
    fs::metadata(path).expect("stat").ino()
}

fn list(dir: &Path) -> Listing {
    let entries = fs::read_dir(dir)
        .expect("list")
        .map(|entry| entry.expect("an entry"));
    entries.map(|entry| (entry.ino(), entry.file_name())).collect()
}

/// Adds the path and the listing of `dir` and of all directories below it.
fn list_all(dir: &Path, all: &mut HashMap<Inode, (PathBuf, Listing)>) {
    let listing = list(dir);
    for path in listing
        .values()
        .map(|name| dir.join(name))
        .filter(|path| path.is_dir())
    {
        list_all(&path, all);
    }
    all.insert(inode_of(dir), (dir.to_owned(), listing));
}

impl TreeState {
    /// Applies an operation that is about to run. Nothing else runs in between, so a sync can take effect now.
    fn apply(&mut self, operation: &str, path: &Path) -> io::Result<()> {
        let has_suffix = |suffix: &str| path.to_string_lossy().ends_with(suffix);
        match operation {
            "sync" if self.failing_suffix.take_if(|suffix| has_suffix(suffix)).is_some() => {
                self.read(path).forget();
                return Err(rustix::io::Errno::IO.into());
            }
            "sync" if !self.ignored_suffix.is_some_and(has_suffix) => self.sync(path),
            "syncfs" => self.sync_all(path),
            "rewrite" | "overwrite" => {
                let range = faults::rewritten();
                self.read(path)
                    .write_again(&(range.start as usize..range.end as usize));
            }
            _ => {}
        }
        Ok(())
    }

    fn link(&self, inode: Inode) -> PathBuf {
        self.links.path().join(inode.to_string())
    }

    fn track(&mut self, inode: Inode, path: &Path) -> &mut FileContents {
        let link = self.link(inode);
        self.files.entry(inode).or_insert_with(|| {
            fs::hard_link(path, link).expect("link");
            FileContents::default()
        })
    }

    fn read(&mut self, path: &Path) -> &mut FileContents {
        let contents = self.track(inode_of(path), path);
        contents.change(fs::read(path).expect("read").into());
        contents
    }

    fn sync(&mut self, path: &Path) {
        if path.is_file() {
            self.read(path).sync();
        } else if path.is_dir() {
            let listing = list(path);
            for (&inode, name) in &listing {
                if !self.files.contains_key(&inode) && path.join(name).is_file() {
                    self.track(inode, &path.join(name));
                }
            }
            self.directories.insert(inode_of(path), listing);
        }
    }

    fn sync_all(&mut self, path: &Path) {
        self.sync(path);
        if path.is_dir() {
            for name in list(path).values() {
                self.sync_all(&path.join(name));
            }
        }
    }

    fn leave(
        &self,
        dir: Inode,
        current: &HashMap<Inode, (PathBuf, Listing)>,
        chance: &mut SeededRng,
        to: &Path,
    ) {
        fs::create_dir_all(to).expect("create");
        let (path, now) = &current[&dir];
        let synced = self.directories.get(&dir).cloned().unwrap_or_default();
        // Sorted by name, so that a seed means the same in every run.
        let inodes = synced.keys().chain(now.keys());
        let entries: BTreeSet<_> = inodes
            .map(|inode| (now.get(inode), synced.get(inode), *inode))
            .collect();
        let mut left = BTreeMap::new();
        for &(new, old, inode) in &entries {
            // A rename over this file removes its name only together with its own change.
            let is_replaced = new.is_none() && now.values().any(|name| Some(name) == old);
            let name = if is_replaced || new == old || chance.below(2) == 0 {
                old
            } else {
                new
            };
            if let Some(name) = name
                && (Some(name) == new || !left.contains_key(name))
            {
                left.insert(name, inode);
            }
        }
        for (name, inode) in left {
            if current.contains_key(&inode) {
                self.leave(inode, current, chance, &to.join(name));
                continue;
            }
            let mut contents = self.files.get(&inode).cloned().unwrap_or_default();
            let source = now
                .get(&inode)
                .map_or_else(|| self.link(inode), |name| path.join(name));
            contents.change(fs::read(source).expect("read").into());
            fs::write(to.join(name), contents.left_of_sectors(chance)).expect("write");
        }
    }
}

impl FileContents {
    fn left_of_sectors(&self, chance: &mut SeededRng) -> Vec<u8> {
        if self.now.len() != self.synced.len() || !self.forgotten.is_empty() || chance.below(3) == 0 {
            return self.left(chance);
        }
        let mut left = self.synced.to_vec();
        for (old, new) in left.chunks_mut(SECTOR).zip(self.now.chunks(SECTOR)) {
            if old != new && chance.below(4) > 0 {
                old.copy_from_slice(new);
            }
        }
        left
    }
}
