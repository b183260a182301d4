//! Replaces entries of a Kafka log directory atomically, and keeps the old ones.
//!
//! ```text
//! DIR.before-export/ID/staged.INPUTS        the new replicas and checkpoint files, while they are written
//! DIR/ottla-export-in-progress              the same directory, after the commit point
//! DIR.before-export/ID/replaced             Kafka's old replicas and checkpoint files
//! DIR.before-export/ID/complete             written when every entry has been exchanged
//! ```
//!
//! Kafka does not start while its log directory has a subdirectory that is not a partition, so it never sees a half
//! exchanged directory. The old replicas are not kept as `-stray` directories: Kafka opens those with the new replica's
//! log start offset, and may delete their segments.

use std::fs;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, chown};
use std::path::{Path, PathBuf};

use uuid::Uuid;

use crate::error::{Result, io_error, reject};
use crate::files;

pub(super) const IN_PROGRESS_DIR: &str = "ottla-export-in-progress";
/// The file among the staged entries that names their export.
const ID_FILE: &str = "export-id";
const STAGED_PREFIX: &str = "staged.";

/// The directories of one export next to one Kafka log directory.
#[derive(Debug)]
pub(super) struct LogDirSwap {
    log_dir: PathBuf,
    id: Uuid,
    /// `DIR.before-export/ID`.
    pub(super) work_dir: PathBuf,
}

impl LogDirSwap {
    pub(super) fn new(log_dir: &Path, id: Uuid) -> Result<Self> {
        let log_dir = log_dir.canonicalize().map_err(io_error("resolve", log_dir))?;
        let mut root = log_dir.clone().into_os_string();
        root.push(".before-export");
        let work_dir = Path::new(&root).join(id.simple().to_string());
        let (_, existing) = files::resolve(&work_dir)?;
        if inspect(&existing)?.dev() != inspect(&log_dir)?.dev() {
            reject!(
                "{} is a mount point, so its replicas cannot be moved aside to {}. Run the command where the directory and its \
                 parent are on one file system, such as on a container's host",
                log_dir.display(),
                root.display()
            );
        }
        Ok(Self {
            log_dir,
            id,
            work_dir,
        })
    }

    /// Finishes an exchange that was interrupted after its commit point. Returns whether there was one.
    pub(super) fn finish_interrupted(log_dir: &Path) -> Result<bool> {
        let committed = log_dir.join(IN_PROGRESS_DIR);
        if !files::exists(&committed)? {
            return Ok(false);
        }
        match files::read(&committed.join(ID_FILE))?.and_then(|id| Uuid::from_slice(&id).ok()) {
            Some(id) => {
                let swap = Self::new(log_dir, id)?;
                swap.exchange()?;
                swap.release()?;
            }
            // The id is removed last, so this fails unless the directory is empty.
            None => fs::remove_dir(&committed).map_err(io_error("remove", &committed))?,
        }
        Ok(true)
    }

    pub(super) fn is_complete(&self) -> Result<bool> {
        files::exists(&self.work_dir.join("complete"))
    }

    /// Creates the directories of the export. They hold records, so they grant no more access than the log directory.
    pub(super) fn create_work_dir(&self) -> Result<()> {
        let mode = inspect(&self.log_dir)?.mode() & 0o777;
        let created = fs::DirBuilder::new()
            .recursive(true)
            .mode(mode)
            .create(&self.work_dir);
        created.map_err(io_error("create", &self.work_dir))
    }

    /// The directory for the new entries. `inputs` identifies everything besides the exported logs that they depend on.
    pub(super) fn staged_dir(&self, inputs: Uuid) -> PathBuf {
        self.work_dir.join(format!("{STAGED_PREFIX}{inputs}"))
    }

    /// Gives the staged entries to the owner of the log directory, and moves them into it. From here on, the export can
    /// only be finished.
    pub(super) fn commit(&self, staged: &Path) -> Result<()> {
        files::write_durably(&staged.join(ID_FILE), self.id)?;
        let owner = inspect(&self.log_dir)?;
        if inspect(staged)?.uid() != owner.uid() {
            change_owner(staged, &owner)?;
        }
        files::create_dir(&self.replaced_dir())?;
        self.work_dir.ancestors().take(3).try_for_each(files::sync)?;
        files::rename(staged, &self.log_dir.join(IN_PROGRESS_DIR))?;
        files::sync(&self.log_dir)
    }

    /// Moves the old entries aside, and then the new ones into their places. It can be repeated.
    pub(super) fn exchange(&self) -> Result<()> {
        let (committed, replaced) = (self.log_dir.join(IN_PROGRESS_DIR), self.replaced_dir());
        let mut names = files::list(&committed)?;
        names.retain(|name| name != ID_FILE);
        for name in &names {
            let (current, kept) = (self.log_dir.join(name), replaced.join(name));
            if files::exists(&current)? {
                if files::exists(&kept)? {
                    reject!(
                        "both {} and {} exist. Move the second one away",
                        current.display(),
                        kept.display()
                    );
                }
                files::rename(&current, &kept)?;
            }
        }
        files::sync(&replaced)?;
        for name in &names {
            files::rename(&committed.join(name), &self.log_dir.join(name))?;
        }
        files::sync(&self.log_dir)?;
        files::write_durably(&self.work_dir.join("complete"), [])
    }

    /// Lets Kafka start again, and removes the staged entries of earlier attempts.
    pub(super) fn release(&self) -> Result<()> {
        files::remove_scratch(&self.log_dir.join(IN_PROGRESS_DIR))?;
        files::sync(&self.log_dir)?;
        let names = files::list(&self.work_dir)?;
        let mut staged = names.iter().filter(|name| name.starts_with(STAGED_PREFIX));
        staged.try_for_each(|name| files::remove_scratch(&self.work_dir.join(name)))
    }

    pub(super) fn replaced_dir(&self) -> PathBuf {
        self.work_dir.join("replaced")
    }
}

fn inspect(path: &Path) -> Result<fs::Metadata> {
    fs::metadata(path).map_err(io_error("inspect", path))
}

/// Changes the owner of a directory tree, beginning at its leaves.
fn change_owner(path: &Path, owner: &fs::Metadata) -> Result<()> {
    if path.is_dir() {
        files::list(path)?
            .iter()
            .try_for_each(|name| change_owner(&path.join(name), owner))?;
    }
    chown(path, Some(owner.uid()), Some(owner.gid()))
        .map_err(io_error("give Kafka's user the ownership of", path))
}
