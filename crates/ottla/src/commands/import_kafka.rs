//! `ottla import kafka`: fills a new node's directories from those of a stopped Kafka node.

use std::path::PathBuf;
use std::process::ExitCode;

use broker::control_plane::session::require_metadata_lineage;
use cli::printable::{eprint_line, print_line};
use import::KafkaNodePaths;
use import::from_kafka::{ImportPlan, OttlaNodePaths};
use indicatif::{HumanBytes, HumanDuration};
use metadata::ConfigResource;
use metadata::configs::{NodeDefaults, TopicSettings, topic_keys};
use metadata::protection::OriginalProtection;
use metadata::state_kinds::StateKind;

use super::copy_progress::with_progress;
use super::format::QuorumArguments;
use crate::config::{self, NodeConfig};

/// The systems from which a cluster can be imported.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ImportCommand {
    /// Fill this node's empty directories from those of a stopped Kafka node (KRaft, 3.9 to 4.4).
    ///
    /// Run it once for each broker and controller, instead of `ottla format`. Kafka's directories are only read. An
    /// interrupted import continues when the command is repeated.
    #[command(
        after_help = "Example:\n  ottla import kafka --log-dirs /var/lib/kafka/data --config ottla.properties --dry-run"
    )]
    Kafka(ImportKafkaArgs),
}

/// The options that locate a stopped Kafka node's files.
#[derive(Debug, clap::Args)]
pub(super) struct KafkaNodeArgs {
    /// The Kafka node's log.dirs.
    #[arg(long, value_name = "DIR,...", value_delimiter = ',', required = true)]
    log_dirs: Vec<PathBuf>,
    /// The Kafka node's metadata.log.dir, if it has one.
    #[arg(long, value_name = "DIR")]
    metadata_log_dir: Option<PathBuf>,
    /// A copy of __cluster_metadata-0 from the Kafka controller that stopped last. Use the same copy on every machine.
    /// A cluster of one node needs none.
    #[arg(long, value_name = "DIR")]
    kafka_metadata: Option<PathBuf>,
}

impl From<KafkaNodeArgs> for KafkaNodePaths {
    fn from(args: KafkaNodeArgs) -> Self {
        Self {
            log_dirs: args.log_dirs,
            metadata_log_dir: args.metadata_log_dir,
            cluster_metadata: args.kafka_metadata,
        }
    }
}

/// Arguments of `ottla import kafka`.
#[derive(Debug, clap::Args)]
pub(crate) struct ImportKafkaArgs {
    #[command(flatten)]
    kafka: KafkaNodeArgs,
    /// The Ottla node's properties file. Its log.dirs need one new directory for each of Kafka's, in the same order.
    /// A node that is configured by variables needs no file.
    #[arg(long, short)]
    config: Option<PathBuf>,
    /// Override a key of the file.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    settings: Vec<String>,
    #[command(flatten)]
    quorum: QuorumArguments,
    /// Check the metadata and every record batch, and write nothing.
    #[arg(long)]
    dry_run: bool,
    /// Import although this node's defaults delete records that Kafka has kept.
    #[arg(long)]
    accept_shorter_retention: bool,
    /// Import although Kafka has ACLs and this broker has no authorizer, so that every client can do everything.
    #[arg(long)]
    accept_new_readers: bool,
}

impl ImportCommand {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let Self::Kafka(args) = self;
        let node = NodeConfig::from_properties(config::load(args.config.as_deref(), &args.settings)?)?;
        let quorum = args.quorum.initial_quorum(&node)?;
        let ottla = OttlaNodePaths {
            node_id: node.node_id,
            log_dirs: node
                .broker
                .iter()
                .flat_map(|broker| broker.log_dirs.clone())
                .collect(),
            metadata_log_dir: node
                .controller
                .as_ref()
                .map(|controller| controller.log_dir.clone()),
        };
        let plan = ImportPlan::new(&args.kafka.into(), &ottla)?;
        let defaults = NodeDefaults::of_broker(node.node_id, node.properties.values.clone());
        print_summary(&plan, &node, &defaults);
        if plan.is_complete() {
            print_line!("node {} is imported already", node.node_id);
            return Ok(ExitCode::SUCCESS);
        }
        if !args.accept_new_readers && node.broker.is_some() {
            check_authorizer(&plan, &node)?;
        }
        if !args.accept_shorter_retention {
            plan.check_retention(&defaults)?;
        }
        let (replicas, bytes) = plan.remaining();
        print_line!("to copy:     {replicas} replicas, {}", HumanBytes(bytes));
        let warnings = with_progress(bytes, |progress| {
            if args.dry_run {
                return plan.verify(progress);
            }
            plan.run(progress, |dir| {
                if ottla.log_dirs.iter().any(|log_dir| log_dir == dir) {
                    require_metadata_lineage(dir, plan.fingerprint())?;
                }
                if ottla.metadata_log_dir.as_deref() == Some(dir) {
                    quorum.store(dir)?;
                }
                Ok(())
            })
        })?;
        print_warnings(&warnings);
        if args.dry_run {
            print_line!("node {} can be imported; nothing was written", node.node_id);
        } else {
            print_line!(
                "node {} is imported. Start it when all nodes have been imported with this fingerprint",
                node.node_id
            );
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Fails if this broker would not enforce Kafka's ACLs.
fn check_authorizer(plan: &ImportPlan, node: &NodeConfig) -> anyhow::Result<()> {
    // Kafka's metadata has neither `allow.everyone.if.no.acl.found` nor a groups claim.
    let protection = OriginalProtection {
        enforces_acls: plan.image().acls.iter().next().is_some(),
        ..OriginalProtection::default()
    };
    let without_acl = node.authorizer.as_ref().map(|own| own.without_acl);
    protection.check_copy("Kafka's metadata", plan.image(), without_acl).map_err(|why| {
        anyhow::anyhow!(
            "{why} in this node's file. To import anyway, and let every client do everything, pass --accept-new-readers"
        )
    })
}

pub(super) fn print_warnings(warnings: &[String]) {
    for warning in warnings {
        eprint_line!("ottla: warning: {warning}");
    }
}

pub(super) fn print_left_behind(kinds: &[&str]) {
    if !kinds.is_empty() {
        print_line!("not copied:  {}", kinds.join(", "));
    }
}

fn print_summary(plan: &ImportPlan, node: &NodeConfig, defaults: &NodeDefaults) {
    let (image, log) = (plan.image(), plan.kafka_log());
    let partitions: usize = image.topics.values().map(|topic| topic.partitions.len()).sum();
    let acls = image.acls.iter().count();
    print_line!("cluster:     {}", plan.cluster_id());
    print_line!("metadata:    {}, up to {}", log.dir.display(), log.position);
    print_line!("fingerprint: {}", plan.fingerprint());
    print_line!(
        "contents:    {} brokers, {} topics, {partitions} partitions, {acls} ACLs, {} SCRAM credentials, {} entities with quotas",
        image.brokers.len(),
        image.topics.len(),
        log.metadata.scram_credentials().count(),
        image.client_quotas.len()
    );
    print_left_behind(&StateKind::left_behind(&StateKind::present_in(image), |kind| {
        kind.import
    }));
    print_warnings(plan.warnings());
    if node.broker.is_none() {
        return;
    }
    let topics = image.topic_ids.keys();
    let unclean = topics
        .filter(|name| TopicSettings::resolve(image, name, defaults).unclean_leader_election)
        .count();
    if unclean > 0 {
        print_warnings(&[format!(
            "{unclean} topics allow unclean leader elections, so a replica outside the last ISR may be elected and lose \
             records. Start the brokers in the reverse of the order in which they stopped"
        )]);
    }
    // Kafka's metadata lacks the defaults from its files, and young topics do not show that its retention was longer.
    let retentions: Vec<_> = image
        .topic_ids
        .keys()
        .filter(|name| {
            image
                .config(
                    &ConfigResource::Topic((*name).clone()),
                    topic_keys::RETENTION_MS.name,
                )
                .is_none()
        })
        .map(|name| TopicSettings::resolve(image, name, defaults))
        .filter_map(|settings| settings.retention.filter(|_| settings.cleanup_policy.delete))
        .collect();
    if let Some(&retention) = retentions.first() {
        print_line!(
            "retention:   {} topics use the default, which deletes records after {}. Check that Kafka's was not longer",
            retentions.len(),
            HumanDuration(retention)
        );
    }
}
