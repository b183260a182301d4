//! `ottla format`: gives a node's log directories their identity.

use std::{path::PathBuf, process::ExitCode};

use anyhow::{Context, bail, ensure};
use protocol::{ClusterId, DirectoryId};
use storage::format::meta_properties;

use super::first_users::{self, FirstUsers};
use crate::config::{Layers, NodeConfig};
use cli::printable::print_line;

/// Write the identity of a cluster and a node into its log directories, once, before the first start.
#[derive(Debug, clap::Args)]
pub(crate) struct Format {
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
    #[arg(long)]
    ignore_formatted: bool,
    /// Format a controller that will join an existing quorum (`ottla quorum add`) and never bootstraps a new one.
    #[arg(long, env = "OTTLA_NO_INITIAL_CONTROLLERS")]
    no_initial_controllers: bool,
    #[command(flatten)]
    first_users: FirstUsers,
}

impl Format {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let cluster_id = ClusterId::new(self.cluster_id)?;
        let properties = Layers::default()
            .with_file(&self.config)?
            .with_environment(std::env::vars())
            .with_settings(&self.settings)?
            .resolve()?;
        let node = NodeConfig::from_properties(properties)?;
        let first_credentials = self.first_users.credentials()?;
        let metadata_dir = node.controller.as_ref().map(|controller| &controller.log_dir);
        ensure!(
            first_credentials.is_none() || metadata_dir.is_some(),
            "node {} is not a controller: --add-scram applies only to controllers",
            node.node_id
        );
        ensure!(
            !self.no_initial_controllers || metadata_dir.is_some(),
            "node {} is not a controller: --no-initial-controllers applies only to controllers",
            node.node_id
        );
        for dir in directories(&node) {
            std::fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
            match meta_properties::load(&dir)? {
                None => {
                    // Write the credentials first, so that every formatted directory has them.
                    if let Some(credentials) = &first_credentials
                        && metadata_dir == Some(&dir)
                    {
                        credentials
                            .store(&dir)
                            .with_context(|| format!("cannot write to {}", dir.display()))?;
                    }
                    if self.no_initial_controllers && metadata_dir == Some(&dir) {
                        controller::join_only(&dir)
                            .with_context(|| format!("cannot write to {}", dir.display()))?;
                    }
                    let made = meta_properties::format(
                        &dir,
                        Some(&cluster_id),
                        node.node_id,
                        DirectoryId::random(),
                    )?;
                    print_line!(
                        "formatted {} for node {} of cluster {cluster_id}, directory {}",
                        dir.display(),
                        node.node_id,
                        made.directory_id
                    );
                }
                Some(found) => {
                    found.verify(&dir, Some(&cluster_id), node.node_id)?;
                    if first_credentials.is_some() && metadata_dir == Some(&dir) {
                        first_users::warn_not_added(&dir);
                    }
                    if !self.ignore_formatted {
                        bail!(
                            "{} is formatted already for node {} of this cluster; use --ignore-formatted to skip it",
                            dir.display(),
                            node.node_id
                        );
                    }
                    print_line!("{} is formatted already", dir.display());
                }
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Every directory that has an identity: those of the partitions and that of the metadata log.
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
