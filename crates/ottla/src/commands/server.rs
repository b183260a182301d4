//! `ottla server`: runs one node.

use std::{path::PathBuf, process::ExitCode};

use cli::printable::print_line;

use super::{auto_format, format};
use crate::{
    Embedding,
    config::{self, NodeConfig, Properties},
    logging, roles,
};

/// Run a node: a controller, a broker or both, as its configuration says.
#[derive(Debug, clap::Args)]
pub(crate) struct ServerArgs {
    /// The node's properties file, as `kafka-server-start` takes it. Without a file, the node is configured by the
    /// variables of Kafka's container images.
    #[arg(conflicts_with = "config")]
    file: Option<PathBuf>,
    /// The node's properties file, with Kafka's keys.
    #[arg(long, short)]
    config: Option<PathBuf>,
    /// Override a key of the file. `OTTLA_NODE_ID=7` in the environment overrides `node.id` too.
    #[arg(long = "set", visible_alias = "override", value_name = "KEY=VALUE")]
    settings: Vec<String>,
    /// Print a line on standard output once the ports are bound. `ottla dev` waits for it.
    #[arg(long, hide = true)]
    print_listening: bool,
}

impl ServerArgs {
    /// The configuration that these arguments and the environment describe.
    pub(super) fn node(&self) -> anyhow::Result<NodeConfig> {
        NodeConfig::from_properties(self.properties()?)
    }

    fn properties(&self) -> anyhow::Result<Properties> {
        let file = self.config.as_ref().or(self.file.as_ref());
        config::load(file.map(PathBuf::as_path), &self.settings)
    }

    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        logging::init();
        self.run_with(None)
    }

    pub(crate) fn run_with(self, embedding: Option<Embedding>) -> anyhow::Result<ExitCode> {
        let properties = self.properties()?;
        // Embedded nodes share their process, and must not depend on its machine.
        if embedding.is_none() {
            memory_budget::detect_limit(NodeConfig::stated_memory_limit(&properties)?);
        }
        let mut node = NodeConfig::from_properties(properties)?;
        if let Some((controller, embedding)) = node.controller.as_mut().zip(embedding.as_ref()) {
            controller.raft = embedding.raft.clone();
        }
        format::reject_kafka_directories(&node)?;
        format::reject_misplaced_metadata_log(&node)?;
        if let Some(settings) = node.properties.auto_format.clone() {
            auto_format::run(&mut node, &settings)?;
        }
        let on_recurring_panic = if self.print_listening {
            roles::OnRecurringPanic::Exit
        } else {
            roles::OnRecurringPanic::Halt
        };
        roles::run(
            node,
            embedding.map(|embedding| embedding.stop),
            on_recurring_panic,
            || {
                if self.print_listening {
                    print_line!("listening");
                }
            },
        )
    }
}
