//! One of Ottla's directories while it is being filled.
//!
//! The file `imported-from-kafka` is written first and names the metadata that the import uses. The real `meta.properties`
//! is written last. Until then no command formats the directory or starts on it, and a repeated import continues it.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};

use controller::decisions::awaited_directory;
use protocol::{DirectoryId, LineageId, Offset};
use rustix::fs::FlockOperation;
use storage::format::checkpoint::{CLEANER_OFFSETS, LOG_START_OFFSETS, RECOVERY_POINTS, TOPIC_IDS};
use storage::format::clean_shutdown::{self, CleanShutdown};
use storage::format::meta_properties;

use super::replica::{ADVICE, KafkaReplica, ReplicaCopier};
use super::translate;
use crate::error::{Result, io_error, reject};
use crate::files::{self, ReplicaStaging};
use crate::kafka_node::StoppedKafkaNode;
use crate::segments;

const MARKER_FILE: &str = "imported-from-kafka";
const SCRATCH_DIR: &str = "import.tmp";
/// The contents of `meta.properties` during the import. Every other command rejects this version and prints it.
const UNFINISHED_IDENTITY: &[u8] = b"version=unfinished-import-from-kafka\n";

/// A directory of the Ottla node.
#[derive(Debug)]
pub(super) struct TargetDir {
    pub(super) path: PathBuf,
    /// The Kafka log directory that this one replaces, and its id. A directory for only the metadata log has none.
    pub(super) source: Option<(PathBuf, DirectoryId)>,
    pub(super) replicas: Vec<KafkaReplica>,
    pub(super) is_complete: bool,
    /// The directory id that a finished import gives it.
    pub(super) new_id: DirectoryId,
    marker: String,
}

impl TargetDir {
    /// Checks that the directory is empty, or holds an earlier attempt of the same import.
    pub(super) fn inspect(
        path: &Path,
        source: Option<(PathBuf, DirectoryId)>,
        kafka: &StoppedKafkaNode,
        lineage: LineageId,
    ) -> Result<Self> {
        let dir = path.display();
        let (resolved, _) = files::resolve(path)?;
        if let Some(used) = kafka
            .all_dirs
            .iter()
            .find(|used| resolved.starts_with(used) || used.starts_with(&resolved))
        {
            reject!(
                "Ottla's directory {dir} overlaps Kafka's directory {}. Give Ottla new directories in log.dirs and \
                 metadata.log.dir",
                used.display()
            );
        }
        let source_id = source.as_ref().map_or(DirectoryId::ZERO, |(_, id)| *id);
        let marker = format!(
            "version=1\nfingerprint={lineage}\nnode.id={}\nkafka.directory.id={source_id}\n",
            kafka.node_id
        );
        let identity = match files::read(&path.join(meta_properties::FILE_NAME))? {
            Some(found) if found == UNFINISHED_IDENTITY => None,
            _ => meta_properties::load(path)?,
        };
        let new_id = translate::new_directory_id(lineage, kafka.node_id, source_id);
        match files::read(&path.join(MARKER_FILE))? {
            Some(found) if found == marker.as_bytes() => {}
            Some(_) => reject!(
                "{dir} holds an import of another directory, or of an earlier state of the Kafka cluster. Move it away, or \
                 give Ottla an empty directory"
            ),
            None => {
                let is_harmless = |name: &str| {
                    name.starts_with('.') || name == "lost+found" || name.starts_with(MARKER_FILE)
                };
                if let Some(name) = files::list(path)?.iter().find(|name| !is_harmless(name)) {
                    reject!(
                        "{dir} is not empty: it contains {name:?}. Give Ottla an empty directory, and do not format it"
                    );
                }
            }
        }
        if identity
            .as_ref()
            .is_some_and(|found| awaited_directory(found.directory_id) != awaited_directory(new_id))
        {
            reject!(
                "{dir} was formatted before its import had finished. Move it away, or give Ottla an empty directory"
            );
        }
        Ok(Self {
            path: path.to_owned(),
            source,
            replicas: Vec::new(),
            is_complete: identity.is_some(),
            new_id,
            marker,
        })
    }

    /// The bytes that remain to be copied.
    pub(super) fn remaining_bytes(&self) -> u64 {
        self.replicas
            .iter()
            .filter(|replica| !replica.is_copied)
            .map(|replica| replica.bytes)
            .sum()
    }

    /// Creates, locks and marks the directory. The lock lasts until the returned file is dropped.
    pub(super) fn claim(&self) -> Result<Option<File>> {
        files::create_dir(&self.path)?;
        storage::close_to_others(&self.path);
        let (resolved, _) = files::resolve(&self.path)?;
        resolved.parent().map_or(Ok(()), files::sync)?;
        files::write(&self.path.join(files::LOCK_FILE), [])?;
        let lock = files::lock_ottla_dir(&self.path, FlockOperation::NonBlockingLockExclusive)?;
        files::write_durably(&self.path.join(MARKER_FILE), &self.marker)?;
        let identity = self.path.join(meta_properties::FILE_NAME);
        if !files::exists(&identity)? {
            files::write_durably(&identity, UNFINISHED_IDENTITY)?;
        }
        Ok(lock)
    }

    /// Whether segments can be reflinked into the directory, so that they need no space.
    pub(super) fn can_reflink(&self) -> Result<bool> {
        let Some((source, _)) = &self.source else {
            return Ok(false);
        };
        let (from, scratch) = (
            source.join(meta_properties::FILE_NAME),
            self.path.join(SCRATCH_DIR),
        );
        files::remove_scratch(&scratch)?;
        files::create_dir(&scratch)?;
        let to = scratch.join("probe");
        let from = File::open(&from).map_err(io_error("open", &from))?;
        let works = crate::os::reflink(&from, &File::create(&to).map_err(io_error("create", &to))?);
        files::remove_scratch(&scratch)?;
        Ok(works)
    }

    /// Copies the replicas, and writes the files with which the directory looks cleanly shut down.
    pub(super) fn fill(&self, copier: &ReplicaCopier<'_>) -> Result<()> {
        let Some((source, _)) = &self.source else {
            return Ok(());
        };
        let kafka_starts = files::read_checkpoint(source, LOG_START_OFFSETS)?;
        let mut staging = ReplicaStaging::new(self.path.join(SCRATCH_DIR), self.path.clone())?;
        let [mut ends, mut starts, mut first_dirty] = [(); 3].map(|()| BTreeMap::new());
        for replica in &self.replicas {
            let mut end = Offset::ZERO;
            if replica.is_copied {
                end = segments::end_offset(&replica.dir, ADVICE)?;
            } else {
                staging.add(files::dir_name(&replica.name), replica.bytes, |dir| {
                    end = copier.copy(replica, Some(dir))?;
                    Ok(())
                })?;
            }
            let entry = |offset: Offset| (replica.name.clone(), offset.min(end));
            ends.extend([entry(end)]);
            starts.extend(kafka_starts.get(&replica.name).copied().map(entry));
            first_dirty.extend(replica.first_dirty.map(entry));
        }
        staging.finish()?;
        let topic_ids = self
            .replicas
            .iter()
            .map(|replica| (replica.name.clone(), replica.topic_id));
        files::write_checkpoint(&self.path, TOPIC_IDS, &topic_ids.collect())?;
        let epochs = self
            .replicas
            .iter()
            .map(|replica| (replica.name.clone(), replica.leader_epoch.get()));
        files::write_checkpoint(&self.path, files::IMPORTED_EPOCHS_FILE, &epochs.collect())?;
        files::write_checkpoint(&self.path, LOG_START_OFFSETS, &starts)?;
        files::write_checkpoint(&self.path, CLEANER_OFFSETS, &first_dirty)?;
        files::write_checkpoint(&self.path, RECOVERY_POINTS, &ends)?;
        let shutdown = CleanShutdown { broker_epoch: None };
        clean_shutdown::write_marker(&self.path, &shutdown).map_err(io_error("write to", &self.path))
    }
}
