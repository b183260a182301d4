//! One file system: its directories, its free space and its faults.
//!
//! A name is durable once its directory has been synced, whatever happens to the file's bytes. A power loss keeps some of
//! the other changes of names. On half of the disks those are a prefix, as with a journaling file system. On the others,
//! only changes to the same file or name keep their order.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::Duration,
};

use rand::{RngExt, rngs::StdRng};

use super::{Contents, Errno, MachineId, Outage, queue::Queue};

pub(crate) type Inode = u64;
/// A directory, and a name in it.
pub(super) type Entry = (Inode, String);

pub(super) const ROOT: Inode = 1;
/// The doctor warns of a disk that will be full within a day, which no overload may cause.
pub(super) const CAPACITY: u64 = 10 << 40;

/// The kinds of calls that reach a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskOperation {
    Read,
    Write,
    Sync,
    Create,
    Rename,
    Remove,
    Truncate,
}

/// Causes an outage just before a later disk operation.
#[derive(Clone, Debug)]
pub(crate) struct CrashTrap {
    /// The operation from which the count starts.
    pub(crate) from: Option<DiskOperation>,
    /// How many operations still succeed. Reads do not count.
    pub(crate) remaining: u32,
    pub(crate) outage: Outage,
}

/// What is wrong with a disk now.
#[derive(Default)]
pub(crate) struct DiskFaults {
    pub(crate) hung_until: Duration,
    /// The most that a sync takes in addition. Other operations take a tenth of that.
    pub(crate) delay: Duration,
    /// About how long every sync takes in addition.
    pub(crate) sync_delay: Duration,
    /// The next operation of this kind fails with EIO.
    pub(crate) failing: Option<DiskOperation>,
    /// The probability with which any operation fails with EIO.
    pub(crate) error_rate: f64,
    pub(crate) trap: Option<CrashTrap>,
    /// After this many operations of this kind, one takes this long, while others go on.
    pub(crate) stalled: Option<(DiskOperation, u32, Duration)>,
    /// The end of the last operation that a fault or a long queue has prolonged.
    pub(crate) slow_until: Duration,
    /// The bytes that other programs use.
    foreign_bytes: u64,
}

impl DiskFaults {
    /// Counts an operation, and returns how long it stalls.
    pub(super) fn stall(&mut self, operation: DiskOperation) -> Duration {
        match &mut self.stalled {
            Some((kind, 0, _)) if *kind == operation => {
                return self.stalled.take().map_or(Duration::ZERO, |it| it.2);
            }
            Some((kind, skipped, _)) if *kind == operation => *skipped -= 1,
            _ => {}
        }
        Duration::ZERO
    }

    /// Counts an operation, and returns the outage that must come before it.
    pub(super) fn spring_trap(&mut self, operation: DiskOperation) -> Option<Outage> {
        let trap = self.trap.as_mut()?;
        trap.from.take_if(|from| *from == operation);
        if trap.from.is_some() || operation == DiskOperation::Read {
            return None;
        }
        if trap.remaining > 0 {
            trap.remaining -= 1;
            return None;
        }
        self.trap.take().map(|trap| trap.outage)
    }
}

pub(crate) struct Disk {
    pub(crate) faults: DiskFaults,
    pub(crate) machine: MachineId,
    /// Whether the disk is behind a link, which every read has to cross.
    pub(crate) is_remote: bool,
    /// The longest that a sync takes without a fault.
    pub(super) sync_time: Duration,
    pub(super) queue: Queue,
    /// The files whose durable bytes may have changed.
    pub(super) synced_files: BTreeSet<Inode>,
    /// The bytes that were cut from segments, until the checks take them.
    pub(crate) truncated: Vec<Vec<u8>>,
    pub(crate) truncations: usize,
    /// The directories in which an operation has failed with EIO.
    failed_directories: BTreeSet<Inode>,
    files: BTreeMap<Inode, File>,
    names: BTreeMap<Entry, Inode>,
    durable_names: BTreeMap<Entry, Inode>,
    unsynced: Vec<NameChange>,
    is_ordered: bool,
    last_inode: Inode,
    last_change: u64,
}

/// A file or a directory.
pub(super) struct File {
    /// `None` for a directory.
    pub(super) contents: Option<Contents>,
    pub(super) links: u32,
    pub(super) created: Duration,
    pub(super) modified: Duration,
}

impl File {
    fn take_dirty(&mut self) -> usize {
        let contents = self.contents.as_mut().filter(|_| self.links > 0);
        contents.map_or(0, |contents| std::mem::take(&mut contents.dirty))
    }
}

/// An atomic change of one or two names.
struct NameChange {
    number: u64,
    /// What each name refers to afterwards.
    names: Vec<(Entry, Option<Inode>)>,
    /// The files that gain or lose a name.
    files: Vec<Inode>,
}

impl NameChange {
    fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.names.iter().map(|(entry, _)| entry)
    }

    fn conflicts_with(&self, other: &Self) -> bool {
        self.files.iter().any(|file| other.files.contains(file))
            || self
                .entries()
                .any(|own| other.entries().any(|entry| entry == own))
    }

    fn apply(&self, names: &mut BTreeMap<Entry, Inode>) {
        for (entry, inode) in &self.names {
            match inode {
                Some(inode) => names.insert(entry.clone(), *inode),
                None => names.remove(entry),
            };
        }
    }
}

impl Disk {
    pub(super) fn new(machine: MachineId, now: Duration, rng: &mut StdRng) -> Self {
        let mut disk = Self {
            faults: DiskFaults::default(),
            machine,
            is_remote: false,
            sync_time: Duration::from_micros([200, 1_000, 8_000][rng.random_range(0..3)]),
            queue: Queue::default(),
            synced_files: BTreeSet::new(),
            truncated: Vec::new(),
            truncations: 0,
            failed_directories: BTreeSet::new(),
            files: BTreeMap::new(),
            names: BTreeMap::new(),
            durable_names: BTreeMap::new(),
            unsynced: Vec::new(),
            is_ordered: rng.random_bool(0.5),
            last_inode: 0,
            last_change: 0,
        };
        disk.allocate(None, now);
        disk
    }

    fn allocate(&mut self, contents: Option<Contents>, now: Duration) -> Inode {
        self.last_inode += 1;
        let file = File {
            contents,
            links: 0,
            created: now,
            modified: now,
        };
        self.files.insert(self.last_inode, file);
        self.last_inode
    }

    pub(super) fn file(&mut self, inode: Inode) -> Result<&mut File, Errno> {
        self.files.get_mut(&inode).ok_or(libc::ESTALE)
    }

    pub(super) fn contents(&mut self, inode: Inode) -> Result<&mut Contents, Errno> {
        self.file(inode)?.contents.as_mut().ok_or(libc::EISDIR)
    }

    /// Makes the sector with this byte of a file unreadable.
    pub(crate) fn lose_sector(&mut self, inode: Inode, at: usize) {
        if let Ok(contents) = self.contents(inode) {
            contents.lose_sector(at);
        }
    }

    pub(crate) fn has_bad_sector(&mut self, inode: Inode) -> bool {
        self.contents(inode)
            .is_ok_and(|contents| contents.readable(0).is_some())
    }

    /// Remembers that an operation on a file or a directory has failed.
    pub(super) fn note_failure(&mut self, inode: Inode) {
        if self.is_directory(inode) {
            self.failed_directories.insert(inode);
        } else {
            let names = self.names.iter().filter(|(_, file)| **file == inode);
            self.failed_directories.extend(names.map(|(entry, _)| entry.0));
        }
    }

    /// Whether an operation on a directory or on one of its files has failed, under any of the directory's names.
    pub(crate) fn has_failed_in(&self, directory: Inode) -> bool {
        self.failed_directories.contains(&directory)
    }

    /// Returns how many bytes a write-back of one file adds to the queue. A removed file adds none.
    pub(super) fn take_dirty(&mut self, inode: Inode) -> usize {
        self.files.get_mut(&inode).map_or(0, File::take_dirty)
    }

    /// Like [`Self::take_dirty`], for all files.
    pub(super) fn take_all_dirty(&mut self) -> usize {
        self.files.values_mut().map(File::take_dirty).sum()
    }

    /// Drops the old bytes of all files from the page cache.
    pub(super) fn evict(&mut self) {
        let files = self.files.values_mut();
        files
            .filter_map(|file| file.contents.as_mut())
            .for_each(Contents::evict);
    }

    pub(super) fn truncate(&mut self, inode: Inode, len: usize) -> Result<(), Errno> {
        self.note_cut(inode, len);
        self.contents(inode).map(|contents| contents.set_len(len))
    }

    /// Keeps the bytes from `len` on for the checks, if the file is a segment.
    fn note_cut(&mut self, inode: Inode, len: usize) {
        let mut names = self.names.iter().filter(|(_, file)| **file == inode);
        if names.any(|((_, name), _)| name.split('.').next_back() == Some("log"))
            && let Ok(contents) = self.contents(inode)
            && contents.len() > len
        {
            let mut cut = vec![0; contents.len() - len];
            contents.read(len, &mut cut);
            self.truncated.push(cut);
            self.truncations += 1;
        }
    }

    pub(super) fn is_directory(&self, inode: Inode) -> bool {
        self.files.get(&inode).is_some_and(|file| file.contents.is_none())
    }

    pub(super) fn lookup(&self, entry: &Entry) -> Result<Inode, Errno> {
        if !self.is_directory(entry.0) {
            return Err(libc::ENOTDIR);
        }
        if entry.1.is_empty() {
            return Ok(entry.0);
        }
        self.names.get(entry).copied().ok_or(libc::ENOENT)
    }

    pub(super) fn list(&self, directory: Inode) -> impl Iterator<Item = (&str, Inode)> {
        children(&self.names, directory)
    }

    /// Creates a file, or a directory if `contents` is `None`.
    pub(super) fn create(
        &mut self,
        entry: Entry,
        contents: Option<Contents>,
        now: Duration,
    ) -> Result<Inode, Errno> {
        self.require_unused(&entry)?;
        self.require_space(1)?;
        let inode = self.allocate(contents, now);
        self.change(vec![(entry, Some(inode))]);
        Ok(inode)
    }

    pub(super) fn link(&mut self, from: &Entry, to: Entry) -> Result<(), Errno> {
        let inode = self.lookup(from)?;
        self.require_unused(&to)?;
        self.change(vec![(to, Some(inode))]);
        Ok(())
    }

    fn require_unused(&self, entry: &Entry) -> Result<(), Errno> {
        match self.lookup(entry) {
            Ok(_) => Err(libc::EEXIST),
            Err(libc::ENOENT) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Checks that a file can be removed or replaced by a call for files, or by a call for directories.
    fn require_removable(&self, inode: Inode, as_directory: bool) -> Result<(), Errno> {
        match (self.is_directory(inode), as_directory) {
            (true, false) => Err(libc::EISDIR),
            (false, true) => Err(libc::ENOTDIR),
            _ if self.list(inode).next().is_some() => Err(libc::ENOTEMPTY),
            _ => Ok(()),
        }
    }

    pub(super) fn remove(&mut self, entry: Entry, as_directory: bool) -> Result<(), Errno> {
        let inode = self.lookup(&entry)?;
        self.require_removable(inode, as_directory)?;
        self.change(vec![(entry, None)]);
        Ok(())
    }

    pub(super) fn rename(&mut self, from: Entry, to: Entry) -> Result<(), Errno> {
        let inode = self.lookup(&from)?;
        match self.lookup(&to) {
            Ok(replaced) if replaced == inode => return Ok(()),
            Ok(replaced) => {
                self.require_removable(replaced, self.is_directory(inode))?;
                // A segment can also be cut by replacing it with a shorter copy.
                let len = self.contents(inode).map_or(usize::MAX, |contents| contents.len());
                self.note_cut(replaced, len);
            }
            Err(_) => self.require_unused(&to)?,
        }
        self.change(vec![(from, None), (to, Some(inode))]);
        Ok(())
    }

    pub(super) fn exchange(&mut self, first: Entry, second: Entry) -> Result<(), Errno> {
        let inodes = (self.lookup(&first)?, self.lookup(&second)?);
        self.change(vec![(first, Some(inodes.1)), (second, Some(inodes.0))]);
        Ok(())
    }

    fn change(&mut self, names: Vec<(Entry, Option<Inode>)>) {
        let mut files = Vec::new();
        for (entry, gaining) in &names {
            for (inode, difference) in [(*gaining, 1), (self.names.get(entry).copied(), -1)] {
                files.extend(inode);
                if let Some(file) = inode.and_then(|inode| self.files.get_mut(&inode)) {
                    file.links = file.links.saturating_add_signed(difference);
                }
            }
        }
        self.last_change += 1;
        let number = self.last_change;
        let change = NameChange { number, names, files };
        change.apply(&mut self.names);
        self.unsynced.push(change);
    }

    /// Identifies the changes of names that a sync covers if it starts now.
    pub(super) fn version(&self) -> u64 {
        self.last_change
    }

    /// Ends a sync of a directory that started at `version`. The changes on which the directory's depend are stored too.
    pub(super) fn sync_directory(&mut self, directory: Inode, version: u64) {
        let (mut stored, mut left) = (Vec::<NameChange>::new(), Vec::new());
        while let Some(change) = self.unsynced.pop() {
            let is_covered = change.number <= version && change.entries().any(|entry| entry.0 == directory);
            if is_covered
                || stored
                    .iter()
                    .any(|later| self.is_ordered || later.conflicts_with(&change))
            {
                stored.push(change);
            } else {
                left.push(change);
            }
        }
        for change in stored.iter().rev() {
            change.apply(&mut self.durable_names);
        }
        self.unsynced.extend(left.into_iter().rev());
    }

    /// Makes everything durable.
    pub(crate) fn sync_all(&mut self) {
        self.unsynced.clear();
        self.synced_files.extend(self.files.keys());
        self.durable_names.clone_from(&self.names);
        for contents in self.files.values_mut().filter_map(|file| file.contents.as_mut()) {
            contents.sync(contents.version(), false);
        }
    }

    pub(super) fn lose_power(&mut self, rng: &mut StdRng) {
        self.queue = Queue::default();
        let prefix = [0, usize::MAX, rng.random_range(0..=self.unsynced.len())][rng.random_range(0..3)];
        let mut lost: Vec<NameChange> = Vec::new();
        for (index, change) in std::mem::take(&mut self.unsynced).into_iter().enumerate() {
            let is_reordered = !self.is_ordered
                && (rng.random_bool(0.3) || lost.iter().any(|earlier| earlier.conflicts_with(&change)));
            if index >= prefix || is_reordered {
                lost.push(change);
            } else {
                change.apply(&mut self.durable_names);
            }
        }
        let mut links = BTreeMap::from([(ROOT, 0)]);
        for inode in reachable(&self.durable_names) {
            *links.entry(inode).or_default() += 1;
        }
        self.durable_names.retain(|entry, _| links.contains_key(&entry.0));
        self.names.clone_from(&self.durable_names);
        self.files.retain(|inode, _| links.contains_key(inode));
        self.synced_files.extend(self.files.keys());
        for (inode, file) in &mut self.files {
            file.links = links[inode];
            if let Some(contents) = &mut file.contents {
                contents.lose_power(rng);
            }
        }
    }

    /// The files whose names are synced.
    pub(crate) fn durable_files(&self) -> Vec<Inode> {
        reachable(&self.durable_names)
    }

    /// Visits each file whose durable bytes have changed since the last call, with those bytes and the changed range.
    pub(crate) fn take_durable_changes(&mut self, mut visit: impl FnMut(Inode, &[u8], Range<usize>)) {
        for inode in std::mem::take(&mut self.synced_files) {
            if let Some((bytes, range)) = self.contents(inode).ok().and_then(Contents::take_durable_change) {
                visit(inode, bytes, range);
            }
        }
    }

    pub(super) fn free_bytes(&self) -> u64 {
        let linked = self.files.values().filter(|file| file.links > 0);
        let sizes = linked.map(|file| file.contents.as_ref().map_or(4096, Contents::allocated));
        CAPACITY.saturating_sub(self.faults.foreign_bytes + sizes.sum::<usize>() as u64)
    }

    /// Lets another program fill the disk until `free` bytes are left. `None` removes that program's files.
    pub(crate) fn fill(&mut self, free: Option<u64>) {
        self.faults.foreign_bytes = 0;
        self.faults.foreign_bytes = free.map_or(0, |free| self.free_bytes().saturating_sub(free));
    }

    pub(super) fn require_space(&self, bytes: usize) -> Result<(), Errno> {
        if bytes > 0 && self.faults.foreign_bytes > 0 && self.free_bytes() < bytes as u64 {
            return Err(libc::ENOSPC);
        }
        Ok(())
    }
}

fn children(names: &BTreeMap<Entry, Inode>, directory: Inode) -> impl Iterator<Item = (&str, Inode)> {
    let entries = names.range((directory, String::new())..(directory + 1, String::new()));
    entries.map(|((_, name), &inode)| (name.as_str(), inode))
}

/// The files and directories below the root, once for each name.
fn reachable(names: &BTreeMap<Entry, Inode>) -> Vec<Inode> {
    let mut by_directory = BTreeMap::<Inode, Vec<Inode>>::new();
    for ((directory, _), &inode) in names {
        by_directory.entry(*directory).or_default().push(inode);
    }
    let mut found = by_directory.remove(&ROOT).unwrap_or_default();
    let mut next = 0;
    while let Some(inode) = found.get(next) {
        found.extend(by_directory.remove(inode).unwrap_or_default());
        next += 1;
    }
    found
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn a_power_loss_keeps_synced_names_and_never_splits_a_rename() {
        let entry = |name: &str| (ROOT, name.to_owned());
        let outcome = |seed| {
            let mut rng = StdRng::seed_from_u64(seed);
            let mut disk = Disk::new(0, Duration::ZERO, &mut rng);
            disk.create(entry("old"), None, Duration::ZERO).unwrap();
            disk.sync_directory(ROOT, disk.version());
            disk.rename(entry("old"), entry("new")).unwrap();
            disk.create(entry("other"), None, Duration::ZERO).unwrap();
            disk.lose_power(&mut rng);
            disk.list(ROOT)
                .map(|(name, _)| name)
                .collect::<Vec<_>>()
                .join(" ")
        };
        let outcomes: BTreeSet<String> = (0..200).map(outcome).collect();
        assert_eq!(Vec::from_iter(outcomes), ["new", "new other", "old", "old other"]);
    }

    #[test]
    fn a_failure_belongs_to_the_directory_of_its_file_and_follows_a_rename() {
        let (now, entry) = (Duration::ZERO, |name: &str| (ROOT, name.to_owned()));
        let mut disk = Disk::new(0, now, &mut StdRng::seed_from_u64(0));
        let [failed, _] = ["failed", "other"].map(|name| disk.create(entry(name), None, now).unwrap());
        let segment = disk.create((failed, "0.log".to_owned()), Some(Contents::default()), now);
        disk.note_failure(segment.unwrap());
        disk.rename(entry("failed"), entry("stray")).unwrap();
        let has_failed = |name| disk.has_failed_in(disk.lookup(&entry(name)).unwrap());
        assert_eq!(["stray", "other", ""].map(has_failed), [true, false, false]);
    }
}
