//! `ottla dev`: a whole cluster without any configuration, for a laptop or a test.

mod banner;
mod brokers;
mod child;
mod demo;
mod layout;
mod parent;
mod shutdown;

use std::{
    io::IsTerminal,
    path::PathBuf,
    process::ExitCode,
    sync::{Arc, OnceLock, mpsc},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use protocol::{ClusterId, DirectoryId};
use server::listener::BindError;
use storage::format::meta_properties;
use tokio_util::sync::CancellationToken;

use super::format::{directories, reject_kafka_directories};
use super::healthcheck::ReadinessCheck;
use crate::{config::NodeConfig, logging, roles};
use banner::Addresses;
use brokers::Brokers;
use layout::Layout;
use shutdown::StopRequest;

/// How often readiness is checked. A test waits for this.
const READY_INTERVAL: Duration = Duration::from_millis(2);
/// How long a node may take to become ready.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// Run a whole cluster without any configuration, for development and tests.
#[derive(Debug, clap::Args)]
pub(crate) struct DevArgs {
    /// The data directory. It is formatted on the first start.
    #[arg(long, default_value = "ottla-dev", value_name = "DIR")]
    data: PathBuf,
    /// Keep the data in a new temporary directory, and remove it at the end. Settings in `OTTLA_` variables are ignored.
    #[arg(long, conflicts_with = "data")]
    temporary: bool,
    /// The first broker's client port, or 0 for free ports. The inter-broker listener uses this port plus 10,000, and
    /// the controller this port plus 10,100. Further brokers use the next ports.
    #[arg(long, default_value_t = 9092)]
    port: u16,
    /// The number of brokers. Several brokers run in processes of their own, and topics then have up to three replicas.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=9), value_name = "COUNT")]
    brokers: u16,
    /// Add topics with live JSON and Avro records, and a consumer group.
    #[arg(long)]
    demo: bool,
    /// When the cluster is ready, print its addresses as one line of JSON instead of the banner.
    #[arg(long)]
    json: bool,
    /// Read the commands `kill ID`, `stop ID` and `start ID` from standard input, and respond to each with a line of
    /// JSON. The cluster stops when the input ends.
    #[arg(long, requires = "json")]
    control: bool,
    /// Stop when the process that started this one has exited.
    #[arg(long)]
    exit_with_parent: bool,
    /// Set a configuration key on all nodes.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    settings: Vec<String>,
    /// The parent's process id, and a command that must not outlive it.
    #[arg(long, hide = true, num_args = 2.., allow_hyphen_values = true)]
    child_of: Vec<String>,
}

impl DevArgs {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        if let [parent, arguments @ ..] = &self.child_of[..] {
            return child::execute(parent, arguments);
        }
        ensure!(
            !self.demo || cfg!(feature = "librdkafka"),
            "--demo needs `ottla produce`, which this build lacks: build Ottla with its default features"
        );
        let (stop, stop_requests) = mpsc::channel();
        if self.exit_with_parent {
            let stop = stop.clone();
            parent::watch(move || {
                let _ = stop.send(StopRequest::Graceful);
            })?;
        }
        if self.control {
            parent::leave_session();
        }
        shutdown::forward_signals(&stop)?;
        let temporary = self
            .temporary
            .then(|| tempfile::Builder::new().prefix("ottla-dev-").tempdir());
        let temporary = temporary
            .transpose()
            .context("cannot create a temporary directory")?;
        let data = temporary
            .as_ref()
            .map_or(self.data.as_path(), tempfile::TempDir::path);
        let layout = Layout::new(data, self.port, self.brokers, &self.settings, !self.temporary)?;
        // The defaults of other keys follow the limit, so the configuration is read again.
        memory_budget::detect_limit(NodeConfig::stated_memory_limit(&layout.own_node()?.properties)?);
        let node = layout.own_node()?;
        reject_kafka_directories(&node)?;
        format(&node)?;
        // The banner is what a person should see, and a test's output should show only problems.
        let is_quiet = self.json || std::io::stderr().is_terminal();
        logging::init_at(if is_quiet { "warn" } else { "info" });

        let readiness = ReadinessCheck::of(&node).context("the node has no listener")?;
        let brokers = Arc::new(Brokers::new(&layout)?);
        let mut addresses = brokers.addresses();
        if addresses.is_empty() {
            addresses.push(readiness.address().to_owned());
        }
        let addresses = Addresses::new(addresses, data);
        let (stop_node, is_temporary) = (CancellationToken::new(), self.temporary);
        thread::spawn({
            let (brokers, stop_node) = (Arc::clone(&brokers), stop_node.clone());
            let temporary = is_temporary.then(|| data.to_owned());
            move || shutdown::serve(&stop_requests, &brokers, &stop_node, temporary.as_deref())
        });

        let sets_listeners = self
            .settings
            .iter()
            .any(|setting| setting.starts_with("listeners="));
        let failure = Arc::new(OnceLock::new());
        let (running, failed) = (Arc::clone(&brokers), Arc::clone(&failure));
        let supervise = move || {
            if let Err(error) = self.supervise(&readiness, &running, &addresses)
                && !running.is_ending()
            {
                let _ = failed.set(format!("{error:#}"));
            }
            if self.control || failed.get().is_some() {
                let _ = stop.send(StopRequest::Graceful);
            }
            // Child processes end with the thread that started them.
            loop {
                thread::park();
            }
        };
        // Until the node has bound its ports, another cluster may be the one that responds on them.
        let ended = roles::run(node, Some(stop_node), roles::OnRecurringPanic::Exit, || {
            drop(thread::spawn(supervise));
        });
        shutdown::end_brokers(&brokers, is_temporary);
        failure
            .get()
            .map_or(ended, |error| Err(anyhow::anyhow!("{error}")))
            .map_err(|error| {
                if sets_listeners {
                    error
                } else {
                    with_port_advice(error)
                }
            })
    }

    /// Does everything that follows the start of this process's own node. With `--control`, returns when the input ends.
    fn supervise(
        &self,
        own_node: &ReadinessCheck,
        brokers: &Brokers,
        addresses: &Addresses,
    ) -> anyhow::Result<()> {
        brokers.spawn_all()?;
        let deadline = Instant::now() + START_TIMEOUT;
        while !own_node.passes() {
            // The input is not read yet, so its end would never stop this process.
            ensure!(
                !self.control || Instant::now() < deadline,
                "the node at {} is not ready after {START_TIMEOUT:?}: set OTTLA_LOG=info to see why",
                own_node.address()
            );
            thread::sleep(READY_INTERVAL);
        }
        brokers.wait_until_ready()?;
        if self.demo {
            demo::start(addresses.bootstrap_servers())?;
        }
        if self.json {
            addresses.print_json()?;
        } else {
            addresses.print_banner(self.demo);
        }
        if self.control {
            brokers.serve_commands()?;
        }
        Ok(())
    }
}

/// Replaces the advice for a port in use. It edits the text, because the error may come from the log of a broker's process.
fn with_port_advice(error: anyhow::Error) -> anyhow::Error {
    match format!("{error:#}").split_once(BindError::IN_USE_HINT) {
        Some((problem, _)) => anyhow::anyhow!(
            "{problem} (is another broker running on this machine? Choose another --port. A second cluster also needs its \
             own data: `ottla dev --port 0 --temporary`)"
        ),
        None => error,
    }
}

/// Formats the directories that are not formatted yet, all with the same cluster id.
fn format(node: &NodeConfig) -> anyhow::Result<()> {
    let dirs = directories(node);
    let mut cluster_id = None;
    for dir in &dirs {
        storage::create_dir_durably(dir).with_context(|| format!("cannot create {}", dir.display()))?;
        if let Some(found) = meta_properties::load(dir)? {
            cluster_id = cluster_id.or(found.cluster_id);
        }
    }
    let cluster_id = match cluster_id {
        Some(id) => id,
        None => ClusterId::new(DirectoryId::random().to_string())?,
    };
    for dir in &dirs {
        match meta_properties::load(dir)? {
            Some(found) => found.verify(dir, Some(&cluster_id), node.node_id)?,
            None => {
                meta_properties::format(dir, Some(&cluster_id), node.node_id, DirectoryId::random())?;
            }
        }
    }
    Ok(())
}
