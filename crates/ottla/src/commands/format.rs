//! `ottla format`: gives a node's log directories their identity. It takes the arguments of `kafka-storage format`.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, bail, ensure};
use cli::printable::{eprint_line, print_line};
use controller::first_credentials::InitialScramCredentials;
use protocol::{ClusterId, DirectoryId};
use storage::format::meta_properties;

use super::{
    auto_format::METADATA_LOG,
    first_users::{self, InitialScramUsers},
    initial_quorum::InitialQuorum,
};
use crate::config::{self, NodeConfig};

/// Write the identity of a cluster and a node into its log directories, once, before the first start.
#[derive(Debug, clap::Args)]
pub(crate) struct FormatArgs {
    /// The cluster id, identical on every node. Generate one with `ottla random-cluster-id`.
    #[arg(long, short = 't', allow_hyphen_values = true)]
    cluster_id: String,
    /// The node's properties file.
    #[arg(long, short)]
    config: PathBuf,
    /// Override a key of the file.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    settings: Vec<String>,
    /// Skip directories that are already formatted for this node and cluster.
    #[arg(long, short = 'g')]
    ignore_formatted: bool,
    #[command(flatten)]
    quorum: QuorumArguments,
    #[command(flatten)]
    first_users: InitialScramUsers,
    /// A Kafka release, such as 3.9 or 4.0-IV3. It has no effect: a new cluster starts at Ottla's newest feature levels.
    #[arg(long, short, value_name = "VERSION", value_parser = release_version)]
    release_version: Option<String>,
    /// A Kafka feature level. It has no effect, like --release-version.
    #[arg(long, short, value_name = "NAME=LEVEL", value_parser = feature)]
    feature: Vec<String>,
}

/// The options that choose the quorum of a new controller.
#[derive(Debug, clap::Args)]
#[group(multiple = false)]
pub(super) struct QuorumArguments {
    /// Format a controller that bootstraps a new quorum as its only voter.
    #[arg(long, short)]
    standalone: bool,
    /// The voters of a new quorum. Use the same list on every controller. Directory ids are accepted but ignored, so
    /// that a reformatted disk cannot be mistaken for a lost one.
    #[arg(long, short = 'I', value_name = "ID@HOST:PORT[:DIRECTORY],...")]
    initial_controllers: Option<String>,
    /// Format a controller that will join an existing quorum (`ottla quorum add`) and never bootstraps a new one.
    /// OTTLA_NO_INITIAL_CONTROLLERS=true has the same effect.
    #[arg(long, short = 'N')]
    no_initial_controllers: bool,
}

impl QuorumArguments {
    pub(super) fn initial_quorum(&self, node: &NodeConfig) -> anyhow::Result<InitialQuorum> {
        // clap would count the variable as a conflicting argument even if it is false.
        let joins = self.no_initial_controllers || config::no_initial_controllers()?;
        ensure!(
            !joins || (!self.standalone && self.initial_controllers.is_none()),
            "OTTLA_NO_INITIAL_CONTROLLERS=true conflicts with --standalone and --initial-controllers; drop one of them"
        );
        Ok(match self {
            Self { standalone: true, .. } => InitialQuorum::standalone(node)?,
            Self {
                initial_controllers: Some(list),
                ..
            } => InitialQuorum::of_list(node, list)?,
            _ if joins => InitialQuorum::Joins,
            _ => InitialQuorum::Configured,
        })
    }
}

fn release_version(text: &str) -> anyhow::Result<String> {
    let (release, revision) = text.split_once("-IV").unwrap_or((text, "0"));
    let mut numbers = release.split('.').chain([revision]);
    ensure!(
        release.contains('.') && numbers.all(|number| number.parse::<u16>().is_ok()),
        "expected a Kafka release such as 3.9 or 4.0-IV3"
    );
    Ok(text.to_owned())
}

fn feature(text: &str) -> anyhow::Result<String> {
    let level = text.split_once('=').map(|(_, level)| level.trim().parse::<i16>());
    ensure!(
        matches!(level, Some(Ok(_))),
        "expected NAME=LEVEL, such as kraft.version=1"
    );
    Ok(text.to_owned())
}

impl FormatArgs {
    /// Start scripts of containers pass a new random id at each start. The container's own cluster id takes precedence,
    /// and then, with `--ignore-formatted`, the one on the volume. A cluster of several nodes cannot use random ids, so
    /// there another id means that the wrong volume is mounted.
    fn cluster_id_in_container(&self, node: &NodeConfig, given: ClusterId) -> anyhow::Result<ClusterId> {
        let Some(container) = &node.properties.auto_format else {
            return Ok(given);
        };
        let mut own = container.cluster_id.as_deref().map(ClusterId::new).transpose()?;
        let is_whole_cluster = node.broker.is_some()
            && node.controller.is_some()
            && node.voters.len().max(node.known_controllers.len()) <= 1;
        for dir in directories(node) {
            if own.is_none() && self.ignore_formatted && is_whole_cluster {
                own = meta_properties::load(&dir)?.and_then(|found| found.cluster_id);
            }
        }
        if let Some(own) = own.as_ref().filter(|own| **own != given) {
            eprint_line!(
                "ottla: the cluster id {given} is not used, because this container's variables or volume name {own}"
            );
        }
        Ok(own.unwrap_or(given))
    }

    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let cluster_id = ClusterId::new(self.cluster_id.trim())?;
        let node = NodeConfig::from_properties(config::load(Some(&self.config), &self.settings)?)?;
        let cluster_id = self.cluster_id_in_container(&node, cluster_id)?;
        let quorum = self.quorum.initial_quorum(&node)?;
        let credentials = match (self.first_users.credentials()?, &node.properties.auto_format) {
            (None, Some(container)) => first_users::credentials_of(&container.users)?,
            (given, _) => given,
        };
        let metadata_dir = node.controller.as_ref().map(|controller| &controller.log_dir);
        // Validate every directory before writing to any.
        let mut blank = Vec::new();
        for dir in directories(&node) {
            let Some(found) = meta_properties::load(&dir)? else {
                blank.push(dir);
                continue;
            };
            found.verify(&dir, Some(&cluster_id), node.node_id)?;
            if credentials.is_some() && metadata_dir == Some(&dir) {
                first_users::warn_not_added(&dir);
            }
            ensure!(
                self.ignore_formatted,
                "{} is formatted already for node {} of this cluster; use --ignore-formatted to skip it",
                dir.display(),
                node.node_id
            );
            print_line!("{} is formatted already", dir.display());
        }
        if credentials.is_some() && metadata_dir.is_none() {
            eprint_line!(
                "ottla: node {} is not a controller: --add-scram has an effect only on controllers",
                node.node_id
            );
        }
        if self.release_version.is_some() || !self.feature.is_empty() {
            eprint_line!(
                "ottla: --release-version and --feature have no effect: a new cluster starts at Ottla's newest feature \
                 levels (`ottla features describe`)"
            );
        }
        for dir in blank {
            storage::create_dir_durably(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
            if metadata_dir == Some(&dir) {
                prepare_controller(&dir, &quorum, credentials.as_ref())?;
            }
            let made = meta_properties::format(&dir, Some(&cluster_id), node.node_id, DirectoryId::random())?;
            print_line!(
                "formatted {} for node {} of cluster {cluster_id}, directory {}",
                dir.display(),
                node.node_id,
                made.directory_id
            );
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Writes the files that a new controller needs besides `meta.properties`. Call it before writing `meta.properties`, so
/// that every formatted directory has these files.
pub(super) fn prepare_controller(
    dir: &Path,
    quorum: &InitialQuorum,
    credentials: Option<&InitialScramCredentials>,
) -> anyhow::Result<()> {
    let stored = credentials.map_or(Ok(()), |credentials| credentials.store(dir));
    stored
        .and_then(|()| quorum.store(dir))
        .with_context(|| format!("cannot write to {}", dir.display()))
}

/// The directories that need a `meta.properties`: the log directories and the metadata log directory.
pub(super) fn directories(node: &NodeConfig) -> Vec<PathBuf> {
    let mut dirs: Vec<PathBuf> = node
        .broker
        .iter()
        .flat_map(|broker| broker.log_dirs.clone())
        .collect();
    dirs.extend(
        node.controller
            .iter()
            .map(|controller| controller.log_dir.clone()),
    );
    dirs.sort();
    dirs.dedup();
    dirs
}

/// Fails if any of the node's directories was written by Apache Kafka. Call it before writing to any of them.
pub(super) fn reject_kafka_directories(node: &NodeConfig) -> anyhow::Result<()> {
    let dirs = directories(node);
    Ok(dirs
        .iter()
        .try_for_each(|dir| storage::format::kafka_directory::check(dir))?)
}

/// Fails if the metadata log is in another of the node's directories than the controller's, as after reordering
/// `log.dirs`. The controller would start a second quorum.
pub(super) fn reject_misplaced_metadata_log(node: &NodeConfig) -> anyhow::Result<()> {
    let has_log = |dir: &PathBuf| dir.join(METADATA_LOG).exists();
    if let Some(controller) = node
        .controller
        .as_ref()
        .filter(|controller| !has_log(&controller.log_dir))
        && let Some(found) = directories(node).into_iter().find(has_log)
    {
        bail!(
            "the metadata log is in {found}, but the controller is configured to use {}. Set metadata.log.dir={found}, or \
             restore the order of log.dirs. If that log is obsolete, move {METADATA_LOG} out of the directory",
            controller.log_dir.display(),
            found = found.display()
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use crate::Arguments;

    #[test]
    fn the_arguments_of_kafka_storage_are_accepted() {
        let parses = |more: &str| {
            Arguments::try_parse_from(format!("ottla format -t id -c file {more}").split(' ')).is_ok()
        };
        for more in [
            "--standalone --release-version 3.9-IV0 --feature kraft.version=1 --ignore-formatted",
            "-s -g -r 4.1.0 -f group.version=1 -S SCRAM-SHA-256=[name=a,password=b]",
            "-I 1@a:1:JEXY6aqzQY-32P5TStzaFg",
            "-N",
        ] {
            assert!(parses(more), "{more}");
        }
        for more in ["-s -N", "-s -I 1@a:1", "-r latest", "-f kraft.version"] {
            assert!(!parses(more), "{more}");
        }
    }
}
