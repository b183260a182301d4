//! Inspects the directories of one stopped Kafka node, and checks that the metadata describes them. It only reads.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use protocol::{BrokerId, ClusterId, DirectoryId};
use rustix::fs::FlockOperation;
use rustix::io::Errno;
use storage::format::{kafka_directory, meta_properties};

use crate::error::{Result, io_error, reject};
use crate::files;
use crate::from_kafka::translate;
use crate::kraft::{self, KraftLog};

/// The file that Kafka writes into each log directory after it has flushed and closed all logs.
pub(crate) const CLEAN_SHUTDOWN_FILE: &str = ".kafka_cleanshutdown";
/// The next step for a state that Kafka repairs by itself.
pub(crate) const RESTART_KAFKA: &str =
    "Start Kafka, wait until all replicas are in sync, and stop it cleanly";

const ZOOKEEPER_ADVICE: &str =
    "migrate it to KRaft with Kafka 3.9 first, or copy its topics with MirrorMaker 2";

/// Where a Kafka node keeps its files.
#[derive(Clone, Debug, Default)]
pub struct KafkaNodePaths {
    /// The node's `log.dirs`.
    pub log_dirs: Vec<PathBuf>,
    /// The node's `metadata.log.dir`, if it is not one of `log_dirs`.
    pub metadata_log_dir: Option<PathBuf>,
    /// The copy of the most advanced controller's metadata log that all nodes use. A cluster of one node needs none.
    pub cluster_metadata: Option<PathBuf>,
}

/// One of a Kafka broker's log directories.
#[derive(Debug)]
pub(crate) struct KafkaLogDir {
    pub(crate) path: PathBuf,
    /// The id by which the metadata refers to the directory.
    pub(crate) id: DirectoryId,
    /// The contents of the clean-shutdown file.
    shutdown: Vec<u8>,
}

/// A cleanly stopped Kafka node and the metadata of its cluster.
#[derive(Debug)]
pub(crate) struct StoppedKafkaNode {
    pub(crate) cluster_id: ClusterId,
    pub(crate) node_id: BrokerId,
    /// The log directories. A dedicated controller has none.
    pub(crate) log_dirs: Vec<KafkaLogDir>,
    /// All of the node's directories, resolved.
    pub(crate) all_dirs: Vec<PathBuf>,
    pub(crate) log: KraftLog,
}

impl StoppedKafkaNode {
    pub(crate) fn open(paths: &KafkaNodePaths) -> Result<Self> {
        let mut all_dirs = Vec::new();
        let mut identities: Vec<KafkaDirIdentity> = Vec::new();
        for dir in paths.log_dirs.iter().chain(&paths.metadata_log_dir) {
            let identity = KafkaDirIdentity::read(dir)?;
            ensure_not_running(dir)?;
            if let Some(first) = identities.first()
                && (&first.cluster_id, first.node_id) != (&identity.cluster_id, identity.node_id)
            {
                reject!(
                    "{} belongs to node {} of cluster {}, but the first directory belongs to node {} of cluster {}. \
                     Name the directories of one node",
                    dir.display(),
                    identity.node_id,
                    identity.cluster_id,
                    first.node_id,
                    first.cluster_id
                );
            }
            let (resolved, _) = files::resolve(dir)?;
            if all_dirs.contains(&resolved) && identities.len() < paths.log_dirs.len() {
                reject!("--log-dirs names {} twice", dir.display());
            }
            all_dirs.push(resolved);
            identities.push(identity);
        }
        let Some(KafkaDirIdentity {
            cluster_id, node_id, ..
        }) = identities.first().cloned()
        else {
            reject!("name the Kafka node's directories with --log-dirs");
        };
        let log = choose_metadata(paths, &all_dirs, node_id)?;
        let mut node = Self {
            cluster_id,
            node_id,
            log_dirs: Vec::new(),
            all_dirs,
            log,
        };
        if node.log.metadata.brokers.contains_key(&node_id) {
            node.open_log_dirs(&paths.log_dirs, &identities)?;
        } else if let Some(dir) = paths
            .log_dirs
            .iter()
            .find(|dir| dir.join(CLEAN_SHUTDOWN_FILE).exists())
        {
            reject!(
                "{} belongs to broker {node_id}, which is not registered in {}. Use the metadata log of this cluster's \
                 most advanced controller",
                dir.display(),
                node.log.dir.display()
            );
        }
        Ok(node)
    }

    /// Fails if Kafka has been started since [`Self::open`]. It removes its clean-shutdown files when it starts.
    pub(crate) fn ensure_still_stopped(&self) -> Result<()> {
        self.all_dirs.iter().try_for_each(|dir| ensure_not_running(dir))?;
        for dir in &self.log_dirs {
            if files::read(&dir.path.join(CLEAN_SHUTDOWN_FILE))?.as_ref() != Some(&dir.shutdown) {
                reject!(
                    "Kafka was started on {} during the copy. Stop it cleanly and begin again",
                    dir.path.display()
                );
            }
        }
        Ok(())
    }

    fn open_log_dirs(&mut self, paths: &[PathBuf], identities: &[KafkaDirIdentity]) -> Result<()> {
        let (node_id, metadata_dir) = (self.node_id, self.log.dir.display());
        let broker = &self.log.metadata.brokers[&node_id];
        for (path, identity) in paths.iter().zip(identities) {
            let dir = path.display();
            let Some(shutdown) = files::read(&path.join(CLEAN_SHUTDOWN_FILE))? else {
                reject!(
                    "{dir} has no {CLEAN_SHUTDOWN_FILE}, so the broker did not stop cleanly. {RESTART_KAFKA}"
                );
            };
            let json = serde_json::from_slice::<serde_json::Value>(&shutdown).unwrap_or_default();
            match json["brokerEpoch"].as_i64() {
                Some(epoch) if epoch == broker.epoch => {}
                Some(epoch) if epoch > broker.epoch => reject!(
                    "the metadata in {metadata_dir} is stale: it has epoch {} for broker {node_id}, but {dir} was last \
                     used in epoch {epoch}. Use the metadata log of the controller that stopped last",
                    broker.epoch
                ),
                _ => reject!(
                    "{dir} was not last used in epoch {} of broker {node_id}, which the metadata has. It is an old copy, \
                     or the broker stopped before it had registered. {RESTART_KAFKA}",
                    broker.epoch
                ),
            }
            if let Some(name) = files::list(path)?.iter().find(|name| name.ends_with("-future")) {
                reject!(
                    "{dir} contains {name}, so a replica is moving between disks. Start Kafka, let the move finish, and stop it"
                );
            }
            // Without directories in the metadata, a broker has only one, and its replicas have no directory id.
            let is_unassigned = broker.log_dirs.is_empty() && self.log_dirs.is_empty();
            let id = if is_unassigned {
                DirectoryId::ZERO
            } else {
                identity.directory_id
            };
            self.log_dirs.push(KafkaLogDir {
                path: path.clone(),
                id,
                shutdown,
            });
        }
        if let Some(missing) = broker
            .log_dirs
            .iter()
            .find(|id| self.log_dirs.iter().all(|dir| dir.id != **id))
        {
            reject!(
                "broker {node_id} also has a log directory with directory.id={missing}. Add it to --log-dirs"
            );
        }
        Ok(())
    }
}

/// Reads the cluster's metadata, and checks that this node's own log holds nothing newer. If every node passes this
/// check with the same log, that log is the most advanced one.
fn choose_metadata(paths: &KafkaNodePaths, dirs: &[PathBuf], node_id: BrokerId) -> Result<KraftLog> {
    let Some(own) = dirs.iter().rev().find(|dir| dir.join(kraft::LOG_NAME).is_dir()) else {
        reject!(
            "none of the directories contains {}. If the node has a metadata.log.dir, name it with --metadata-log-dir. If \
             the cluster uses ZooKeeper, {ZOOKEEPER_ADVICE}",
            kraft::LOG_NAME
        );
    };
    let own = KraftLog::read(own)?;
    let Some(shared) = &paths.cluster_metadata else {
        let nodes = own.metadata.brokers.keys().chain(&own.metadata.controllers);
        let others: BTreeSet<i32> = nodes.filter(|id| **id != node_id).map(|id| id.get()).collect();
        if !others.is_empty() || own.metadata.controllers.is_empty() {
            reject!(
                "all nodes of a cluster must use the same metadata, and this one may have others ({others:?}). Copy {} \
                 from the controller that stopped last to each machine, and name the copy with --kafka-metadata",
                kraft::LOG_NAME
            );
        }
        return Ok(own);
    };
    let shared = KraftLog::read(shared)?;
    if own.position > shared.position
        && translate::fingerprint(&own.metadata) != translate::fingerprint(&shared.metadata)
    {
        reject!(
            "the metadata in {} is stale: it ends at {}, but this node's log reaches {}. Copy {} to each machine, and \
             begin again with that copy on all of them",
            shared.dir.display(),
            shared.position,
            own.position,
            own.dir.display()
        );
    }
    Ok(shared)
}

/// Fails if a Kafka process holds the directory's lock, which is a POSIX record lock.
pub(crate) fn ensure_not_running(dir: &Path) -> Result<()> {
    let path = dir.join(files::LOCK_FILE);
    let file = match File::open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        file => file.map_err(io_error("open", &path))?,
    };
    match rustix::fs::fcntl_lock(&file, FlockOperation::NonBlockingLockShared) {
        Ok(()) => Ok(()),
        Err(Errno::AGAIN | Errno::ACCESS) => reject!(
            "Kafka is running on {}. Stop the whole cluster first",
            dir.display()
        ),
        Err(errno) => Err(io_error("lock", &path)(errno.into())),
    }
}

/// The contents of Kafka's `meta.properties`.
#[derive(Clone, Debug)]
#[expect(clippy::struct_field_names, reason = "the fields are named after the keys")]
struct KafkaDirIdentity {
    cluster_id: ClusterId,
    node_id: BrokerId,
    directory_id: DirectoryId,
}

impl KafkaDirIdentity {
    fn read(dir: &Path) -> Result<Self> {
        let path = dir.join(meta_properties::FILE_NAME);
        let bytes = files::read(&path)?.filter(|_| kafka_directory::check(dir).is_err());
        let Some(bytes) = bytes else {
            reject!(
                "{} is not a directory of a Kafka node. Name the node's log.dirs with --log-dirs",
                dir.display()
            );
        };
        let values = java_properties::read(&bytes[..]).unwrap_or_default();
        let parse = || {
            // A broker that was migrated from ZooKeeper keeps version 0.
            let id_key = match values.get("version")?.as_str() {
                "0" => "broker.id",
                "1" => "node.id",
                _ => return None,
            };
            Some(Self {
                cluster_id: ClusterId::new(values.get("cluster.id")?).ok()?,
                node_id: BrokerId(values.get(id_key)?.parse().ok()?),
                directory_id: values.get("directory.id")?.parse().ok()?,
            })
        };
        match parse() {
            Some(identity) => Ok(identity),
            None if values.contains_key("broker.id") => reject!(
                "{} has not been used by a broker in KRaft mode. If the cluster uses ZooKeeper, {ZOOKEEPER_ADVICE}",
                dir.display()
            ),
            None => reject!(
                "{} lacks version=1, cluster.id, node.id or directory.id. Run the cluster with Kafka 3.9 to 4.4 first",
                path.display()
            ),
        }
    }
}
