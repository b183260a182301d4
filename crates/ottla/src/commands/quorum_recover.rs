//! `ottla quorum recover`: forms a new quorum from one controller after most or all controllers are permanently lost.
//! The command runs on that controller's machine, with its configuration, while it is stopped.

mod discovery;
mod report;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context, ensure};
use broker::control_plane::session::read_stored_metadata;
use controller::quorum_recovery::{KnownNodes, SurvivingController, SurvivingControllerConfig};
use protocol::BrokerId;
use server::listener::InterNodeAccessPolicy;
use storage::format::meta_properties;

use crate::config::{self, NodeConfig};
use cli::admin::confirm;
use cli::printable::{eprint_line, eprint_report, print_line};

/// The controller to recover, and further places to look for metadata.
#[derive(Debug, clap::Args)]
pub(super) struct RecoverQuorumArgs {
    /// The properties file of the controller that becomes the new quorum. It must be stopped. Its directory may be empty.
    #[arg(long, short)]
    config: PathBuf,
    /// Override a key of the file.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    settings: Vec<String>,
    /// The inter-broker address of a broker to ask, if none is found automatically. May be repeated.
    #[arg(long = "broker", value_name = "HOST:PORT")]
    brokers: Vec<String>,
    /// Also read the metadata in this log directory of a stopped broker or controller. May be repeated.
    #[arg(long = "log-dir", value_name = "DIR")]
    log_dirs: Vec<PathBuf>,
    /// If brokers have followed different quorums, recover from the metadata history that this broker has followed.
    #[arg(long, value_name = "ID")]
    from_broker: Option<i32>,
    /// Accept the data loss without a confirmation prompt.
    #[arg(long)]
    yes: bool,
}

impl RecoverQuorumArgs {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let properties = config::load(Some(&self.config), &self.settings)?;
        let node = NodeConfig::from_properties(properties)?;
        super::format::reject_kafka_directories(&node)?;
        tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .context("cannot start the tokio runtime")?
            .block_on(self.recover(node))
    }

    async fn recover(self, node: NodeConfig) -> anyhow::Result<ExitCode> {
        let own = node.node_id;
        let security = node.load_security()?;
        let settings = node.controller.with_context(|| {
            format!("node {own} is not a controller; run this command with a controller's configuration")
        })?;
        let voters = node.voters.iter();
        let survivor = SurvivingController::open(SurvivingControllerConfig {
            node_id: own,
            log_dir: settings.log_dir.clone(),
            address: settings.advertised.to_string(),
            voters: voters.map(|voter| (voter.id, voter.address.to_string())).collect(),
            dialer: security.dialer().to_controllers(),
        })
        .await
        .with_context(|| {
            let directory = settings.log_dir.display();
            format!("cannot open {directory}. Stop controller {own}. If its metadata log is damaged, move __cluster_metadata-0 away")
        })?;

        let mut known = KnownNodes::default();
        known
            .brokers
            .extend(self.brokers.into_iter().map(|address| (None, address)));
        for directory in node.broker.iter().flat_map(|broker| &broker.log_dirs) {
            match read_stored_metadata(directory) {
                Ok(stored) => known.stored.extend(stored.map(|image| (own, Arc::new(image)))),
                Err(error) => eprint_line!(
                    "warning: the metadata in {} cannot be read: {error}",
                    directory.display()
                ),
            }
        }
        for directory in &self.log_dirs {
            let read = read_directory(&mut known, directory, own).await;
            read.with_context(|| format!("--log-dir {}", directory.display()))?;
        }
        let policy = InterNodeAccessPolicy::new(security.controllers, node.authorizer);
        match discovery::listen_for_brokers(&settings.listen, policy).await {
            Ok(found) => known
                .brokers
                .extend(found.into_iter().map(|(id, address)| (Some(id), address))),
            // The lock on the log proves that the controller is stopped, and the log names brokers.
            Err(error) if survivor.has_log() => eprint_line!(
                "warning: cannot listen on the controller's address to discover brokers: {error:#}"
            ),
            Err(error) => {
                return Err(error.context(format!(
                    "cannot listen on the controller's address to discover brokers. Stop controller {own} if it runs"
                )));
            }
        }

        let survey = survivor.survey(known).await;
        let plan = survivor.plan(&survey, self.from_broker.map(BrokerId));
        eprint_report(&report::nodes(&survey, plan.as_ref().ok()));
        let plan = plan?;
        eprint_report(&report::consequences(own, &survey, &plan));
        confirm(self.yes)?;
        let kept = survivor.recover(&survey, plan).await?;
        print_line!(
            "controller {own} now forms a single-voter quorum. Start it and the brokers; it becomes active once \
             they have accepted the recovery. Then format other controllers with --no-initial-controllers and add \
             them: ottla quorum add HOST:PORT"
        );
        if let Some(kept) = kept {
            print_line!("The previous metadata log is kept in {}", kept.display());
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Reads the stored metadata from a log directory of another stopped node.
async fn read_directory(known: &mut KnownNodes, directory: &Path, own: BrokerId) -> anyhow::Result<()> {
    let properties = meta_properties::load(directory)?;
    let node = properties
        .context("the directory has no meta.properties; specify a directory from log.dirs")?
        .node_id;
    let stored = read_stored_metadata(directory)?;
    let has_log = known.read_log(node, directory).await;
    let has_log = has_log.with_context(|| {
        format!(
            "cannot read the metadata log: stop node {node} first, and do not specify the \
         directory of controller {own}, which is being recovered"
        )
    })?;
    ensure!(
        has_log || stored.is_some(),
        "node {node} has stored no metadata in this directory"
    );
    known.stored.extend(stored.map(|image| (node, Arc::new(image))));
    Ok(())
}
