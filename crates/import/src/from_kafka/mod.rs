//! Imports one node of a stopped Kafka cluster.
//!
//! A broker's replicas are copied into Ottla's log directories, one directory for each of Kafka's. A controller gets the
//! translated metadata in a file, and whichever controller bootstraps the quorum commits it together with the cluster
//! id. The metadata log then looks like any other, so the import needs no feature level.

mod replica;
mod retention;
mod target;
pub(crate) mod translate;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use controller::first_credentials::InitialScramCredentials;
use controller::imported_metadata::ImportedMetadata;
use metadata::ClusterImage;
use protocol::{BrokerId, ClusterId, LeaderEpoch, LineageId, PartitionIndex};
use storage::format::checkpoint::CLEANER_OFFSETS;
use storage::format::{SWAP_SUFFIX, meta_properties, partition_metadata};

use self::replica::{KafkaReplica, ReplicaCopier};
use self::target::TargetDir;
use crate::error::{MigrationError, Result, abridged, io_error, reject, reject_all};
use crate::kafka_node::{RESTART_KAFKA, StoppedKafkaNode};
use crate::kraft::{self, KraftLog};
use crate::{CopyProgress, KafkaNodePaths, files, segments};

/// The Ottla node that replaces a Kafka node.
#[derive(Clone, Debug)]
pub struct OttlaNodePaths {
    /// The node's `node.id`, which must be the Kafka node's.
    pub node_id: BrokerId,
    /// The broker's `log.dirs`, in the order of Kafka's. The list is empty if the node is not a broker.
    pub log_dirs: Vec<PathBuf>,
    /// The directory of the metadata log, if the node is a controller.
    pub metadata_log_dir: Option<PathBuf>,
}

/// A validated import of one node. Building it changes nothing.
#[derive(Debug)]
pub struct ImportPlan {
    kafka: StoppedKafkaNode,
    imported: ImportedMetadata,
    lineage: LineageId,
    image: ClusterImage,
    metadata_log_dir: Option<PathBuf>,
    targets: Vec<TargetDir>,
    warnings: Vec<String>,
}

impl ImportPlan {
    /// Reads Kafka's metadata and the layout of both nodes' directories. It does not read the partitions' records.
    pub fn new(kafka: &KafkaNodePaths, ottla: &OttlaNodePaths) -> Result<Self, MigrationError> {
        let kafka = StoppedKafkaNode::open(kafka)?;
        if ottla.node_id != kafka.node_id {
            reject!(
                "the Kafka directories belong to node {0}, but Ottla's configuration has node.id={1}. Set node.id={0}",
                kafka.node_id,
                ottla.node_id
            );
        }
        if ottla.log_dirs.len() != kafka.log_dirs.len() {
            reject!(
                "node {} has {} broker log directories in Kafka and {} in Ottla's configuration. Keep its process.roles, \
                 and give log.dirs one new directory for each of Kafka's",
                kafka.node_id,
                kafka.log_dirs.len(),
                ottla.log_dirs.len()
            );
        }
        let lineage = translate::fingerprint(&kafka.log.metadata);
        let translated = translate::translate(&kafka.log.metadata, lineage);
        reject_all(translated.blockers)?;
        let image = match ClusterImage::default().speculate(&translated.records) {
            Ok(image) => image,
            Err(error) => reject!(
                "the metadata in {} is inconsistent: {error}. {RESTART_KAFKA}",
                kafka.log.dir.display()
            ),
        };
        let mut targets = Vec::new();
        for (path, source) in ottla.log_dirs.iter().zip(&kafka.log_dirs) {
            targets.push(TargetDir::inspect(
                path,
                Some((source.path.clone(), source.id)),
                &kafka,
                lineage,
            )?);
        }
        if let Some(path) = ottla
            .metadata_log_dir
            .as_ref()
            .filter(|path| !ottla.log_dirs.contains(path))
        {
            targets.push(TargetDir::inspect(path, None, &kafka, lineage)?);
        }
        let mut plan = Self {
            kafka,
            imported: ImportedMetadata::new(lineage, translated.records),
            lineage,
            image,
            metadata_log_dir: ottla.metadata_log_dir.clone(),
            targets,
            // None is omitted, because any of them may be about a security setting.
            warnings: translated.warnings,
        };
        plan.find_replicas()?;
        plan.targets.retain(|target| !target.is_complete);
        Ok(plan)
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> &ClusterId {
        &self.kafka.cluster_id
    }

    /// The fingerprint of Kafka's metadata, which is the lineage id of the new metadata log. It must be the same on
    /// every node.
    pub fn fingerprint(&self) -> LineageId {
        self.lineage
    }

    /// The Kafka metadata log that the import uses.
    pub fn kafka_log(&self) -> &KraftLog {
        &self.kafka.log
    }

    /// The brokers, topics, configuration, ACLs and quotas that the cluster starts with.
    pub fn image(&self) -> &ClusterImage {
        &self.image
    }

    /// What the import leaves out.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Whether an earlier run has finished the import.
    pub fn is_complete(&self) -> bool {
        self.targets.is_empty()
    }

    /// The number of replicas that remain to be copied, and their bytes.
    pub fn remaining(&self) -> (usize, u64) {
        let replicas = self.targets.iter().flat_map(|target| &target.replicas);
        let bytes = self.targets.iter().map(TargetDir::remaining_bytes).sum();
        (replicas.filter(|replica| !replica.is_copied).count(), bytes)
    }

    /// Reads and checks every batch that [`Self::run`] would copy, and writes nothing. Returns further warnings.
    pub fn verify(&self, progress: &CopyProgress) -> Result<Vec<String>, MigrationError> {
        let copier = self.copier(progress);
        files::for_each_disk(&self.targets, |target| {
            let mut remaining = target.replicas.iter().filter(|replica| !replica.is_copied);
            remaining.try_for_each(|replica| copier.copy(replica, None).map(drop))
        })?;
        let needs = self
            .targets
            .iter()
            .map(|target| (&*target.path, target.remaining_bytes()));
        let shortages = files::space_shortages(needs)?.into_iter();
        let shortages = shortages.map(|shortage| format!("{shortage}, unless it can reflink Kafka's files"));
        Ok(shortages.chain(group_warning(&copier)).collect())
    }

    /// Carries out the import, or continues an interrupted one. Returns further warnings.
    ///
    /// `prepare` is called for each directory before it gets its `meta.properties`, to add the files of the node's roles.
    pub fn run(
        &self,
        progress: &CopyProgress,
        prepare: impl Fn(&Path) -> io::Result<()>,
    ) -> Result<Vec<String>, MigrationError> {
        let _locks = self
            .targets
            .iter()
            .map(TargetDir::claim)
            .collect::<Result<Vec<_>>>()?;
        let mut needs = Vec::new();
        for target in &self.targets {
            if !target.can_reflink()? {
                needs.push((&*target.path, target.remaining_bytes()));
            }
        }
        let shortages = files::space_shortages(needs)?.into_iter();
        reject_all(
            shortages
                .map(|shortage| format!("{shortage}. Free some space, or use other disks"))
                .collect(),
        )?;
        let copier = self.copier(progress);
        files::for_each_disk(&self.targets, |target| target.fill(&copier))?;
        self.kafka.ensure_still_stopped()?;
        for target in &self.targets {
            let dir = &target.path;
            if self.metadata_log_dir.as_ref() == Some(dir) {
                self.store_metadata(dir).map_err(io_error("write to", dir))?;
            }
            prepare(dir).map_err(io_error("write to", dir))?;
        }
        let node_id = self.kafka.node_id;
        for target in &self.targets {
            meta_properties::format(&target.path, Some(self.cluster_id()), node_id, target.new_id)?;
        }
        Ok(group_warning(&copier).into_iter().collect())
    }

    fn store_metadata(&self, dir: &Path) -> io::Result<()> {
        let mut credentials = self.kafka.log.metadata.scram_credentials().peekable();
        if credentials.peek().is_some() {
            InitialScramCredentials::new(credentials).store(dir)?;
        }
        self.imported.store(dir)
    }

    fn copier<'a>(&self, progress: &'a CopyProgress) -> ReplicaCopier<'a> {
        let first = self.image.next_producer_id.get();
        ReplicaCopier {
            progress,
            new_producer_ids: first..first.saturating_add(translate::PRODUCER_ID_RANGE),
            has_unsupported_groups: AtomicBool::new(false),
            has_unreadable_share_state: AtomicBool::new(false),
        }
    }

    /// Finds the directory of each replica that the metadata assigns to this broker.
    fn find_replicas(&mut self) -> Result<()> {
        let node_id = self.kafka.node_id;
        let mut sources = Vec::new();
        for dir in &self.kafka.log_dirs {
            let unclaimed: BTreeSet<String> = files::list(&dir.path)?.into_iter().collect();
            sources.push((
                &dir.path,
                unclaimed,
                files::read_checkpoint(&dir.path, CLEANER_OFFSETS)?,
            ));
        }
        let mut problems = Vec::new();
        for (&topic_id, topic) in &self.kafka.log.metadata.topics {
            for (&index, partition) in topic
                .partitions
                .iter()
                .filter(|(_, partition)| partition.replicas.contains(&node_id))
            {
                let name = (topic.name.clone(), PartitionIndex(index));
                let dir_name = files::dir_name(&name);
                let mut copies = 0;
                for ((source, unclaimed, first_dirty), target) in sources.iter_mut().zip(&mut self.targets) {
                    let dir = source.join(&dir_name);
                    if !unclaimed.contains(&dir_name) || partition_metadata::load(&dir)? != Some(topic_id) {
                        continue;
                    }
                    unclaimed.remove(&dir_name);
                    copies += 1;
                    if files::list(&dir)?.iter().any(|file| file.ends_with(SWAP_SUFFIX)) {
                        problems.push(format!(
                            "{} has an unfinished compaction. {RESTART_KAFKA}",
                            dir.display()
                        ));
                    }
                    files::reject_name_collision(&target.path.join(&dir_name), Some(topic_id))?;
                    target.replicas.push(KafkaReplica {
                        topic_id,
                        bytes: segments::total_bytes(&dir)?,
                        dir,
                        leader_epoch: LeaderEpoch(partition.leader_epoch),
                        first_dirty: first_dirty.get(&name).copied(),
                        is_copied: files::exists(&target.path.join(&dir_name))?,
                        name: name.clone(),
                    });
                }
                if copies > 1 {
                    problems.push(format!(
                        "{dir_name} is in several log directories. Move the outdated copy away"
                    ));
                } else if copies == 0 && partition.last_isr().contains(&node_id) {
                    problems.push(format!(
                        "broker {node_id} is in the last ISR of {dir_name}, but has no such directory with topic id {topic_id}. {RESTART_KAFKA}"
                    ));
                }
            }
        }
        let unclaimed = sources
            .iter()
            .flat_map(|(source, names, _)| names.iter().map(|name| (source.join(name), name)));
        let strays = unclaimed
            .filter(|(dir, name)| {
                *name != kraft::LOG_NAME
                    && !name.ends_with("-delete")
                    && dir.join(partition_metadata::FILE_NAME).exists()
            })
            .map(|(dir, _)| {
                format!(
                    "{} is not imported: the metadata does not assign it to this broker",
                    dir.display()
                )
            });
        self.warnings.extend(abridged(strays.collect()));
        // The internal topics come first, so that an unreadable record stops the import early.
        for target in &mut self.targets {
            target
                .replicas
                .sort_by_key(|replica| !replica.name.0.is_internal());
        }
        reject_all(problems)
    }
}

fn group_warning(copier: &ReplicaCopier<'_>) -> Option<String> {
    if copier.has_unreadable_share_state.load(Ordering::Relaxed) {
        let warning = "__share_group_state has records that Ottla cannot read, such as those of Kafka 4.0. Their share groups lose \
                       their progress: set their start offsets with `ottla groups reset-offsets` before their consumers start";
        return Some(warning.to_owned());
    }
    let warning = "the members of share groups and streams groups must join again. Streams applications keep their committed \
                   offsets, and share groups continue at their first unfinished record";
    copier
        .has_unsupported_groups
        .load(Ordering::Relaxed)
        .then(|| warning.to_owned())
}

#[cfg(test)]
mod tests;
