//! The command line, one file per command.

#[cfg(test)]
mod advice_tests;
mod auto_format;
mod certificates;
mod cluster_setup;
mod completions;
mod config_check;
mod copy_progress;
mod dev;
mod dump_log;
mod export_kafka;
mod file_writer;
mod first_users;
mod format;
mod format_quorum;
mod give_up_journal;
mod healthcheck;
#[cfg(test)]
mod help_tests;
mod import_kafka;
mod initial_quorum;
mod man_pages;
mod quorum;
mod quorum_recover;
mod replay_journal;
mod server;
mod users;

use std::process::ExitCode;

use cli::admin;
#[cfg(feature = "librdkafka")]
use cli::data;
use protocol::ClusterId;

use cli::printable::print_line;

/// The subcommands of `ottla`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Create a secured cluster's certificates and files on a workstation, add or replace a machine, or renew the certificates.
    ///
    /// It writes one bundle for each machine, which `ottla setup` installs there. It also writes the administrator's
    /// profile, and files for clients and for Prometheus. It does not connect to the cluster.
    #[command(
        after_help = "Examples:\n  ottla init prod --machine 10.0.0.1=a --machine 10.0.0.2=b --machine 10.0.0.3=c\n  ottla init prod --add 10.0.0.4=a\n  ottla init prod --replace 10.0.0.3=10.0.0.5\n  ottla init prod --renew"
    )]
    Init(cluster_setup::InitArgs),
    /// Install a bundle from `ottla init` on its machine, and start the nodes.
    ///
    /// It writes the certificates and the properties files, and formats only empty directories. Run it again to install
    /// renewed certificates, or after replacing a disk.
    #[command(after_help = "Example:\n  ottla setup 10.0.0.1.bundle")]
    Setup(cluster_setup::SetupArgs),
    /// Format a node's log directories with the cluster id and node id. Run it once, before the first start.
    #[command(
        after_help = "Example:\n  ottla format --cluster-id MkU3OEVBNTcwNTJENDM2Qg --config node.properties"
    )]
    Format(format::FormatArgs),
    /// Format the directories of all controllers of a new cluster, once.
    #[command(after_help = "Example:\n  ottla format-quorum 101=/data/101 102=/data/102 103=/data/103")]
    FormatQuorum(format_quorum::FormatQuorumArgs),
    /// Take over the data of a stopped Kafka cluster, one node at a time.
    #[command(
        subcommand,
        after_help = "Example:\n  ottla import kafka --log-dirs /var/lib/kafka/data --config ottla.properties"
    )]
    Import(import_kafka::ImportCommand),
    /// Put the records of a stopped cluster back into the directories of a stopped Kafka cluster.
    #[command(
        subcommand,
        after_help = "Example:\n  ottla export kafka --ottla-dirs /var/lib/ottla --log-dirs /var/lib/kafka/data"
    )]
    Export(export_kafka::ExportCommand),
    /// Create a certificate authority, and issue certificates for nodes and clients.
    #[command(
        after_help = "Example:\n  ottla certificates issue --authority ca --node 1 --host broker-1 --out node-1.pem"
    )]
    Certificates(certificates::CertificatesArgs),
    /// Print a new cluster id for `ottla format`.
    #[command(after_help = "Example:\n  ottla random-cluster-id")]
    RandomClusterId,
    /// Run a node as a controller, a broker or both, according to its configuration.
    #[command(after_help = "Example:\n  ottla server --config node.properties")]
    Server(server::ServerArgs),
    /// Check a node's configuration file without starting the node.
    #[command(after_help = "Example:\n  ottla config check server.properties")]
    Config(config_check::Config),
    /// Run a whole cluster in one process, without any configuration.
    #[command(after_help = "Example:\n  ottla dev --data /tmp/ottla-dev --set num.partitions=3")]
    Dev(dev::DevArgs),
    /// Create, list, describe and delete topics.
    #[command(after_help = "Example:\n  ottla topics create orders --partitions 6 --replication-factor 3")]
    #[command(alias = "topic")]
    Topics(admin::TopicsArgs),
    /// List, describe and delete consumer groups, show their lag, and reset their offsets.
    #[command(after_help = "Example:\n  ottla groups lag billing")]
    #[command(alias = "group")]
    Groups(admin::GroupsArgs),
    /// List, describe and abort transactions, and find hanging ones.
    #[command(after_help = "Example:\n  ottla transactions list --state Ongoing")]
    Transactions(admin::TransactionsArgs),
    /// Describe and alter configurations.
    #[command(after_help = "Example:\n  ottla configs alter --topic orders --set retention.ms=7d")]
    Configs(admin::ConfigsArgs),
    /// List, add and remove ACLs, and explain authorization decisions.
    #[command(after_help = "Example:\n  ottla acls list --topic orders")]
    #[command(alias = "acl")]
    Acls(admin::AclsArgs),
    /// List SCRAM users, and set or remove their passwords.
    #[command(after_help = "Example:\n  ottla users set-password alice")]
    #[command(alias = "user")]
    Users(users::UsersArgs),
    /// Create, list, renew and expire delegation tokens.
    #[command(after_help = "Example:\n  ottla tokens create --command-config alice.properties")]
    Tokens(admin::TokensArgs),
    /// List, set and delete the subscriptions to clients' own metrics.
    #[command(after_help = "Example:\n  ottla client-metrics list")]
    ClientMetrics(admin::ClientMetricsArgs),
    /// Show who is connected and who writes and reads each topic, or disconnect clients.
    #[command(after_help = "Example:\n  ottla clients --topic orders\n  ottla clients --by user")]
    Clients(admin::ClientsArgs),
    /// List, set and remove quotas for users, clients and IP addresses.
    #[command(after_help = "Example:\n  ottla quotas set --user alice producer_byte_rate=1MiB")]
    #[command(alias = "quota")]
    Quotas(admin::QuotasArgs),
    /// List the topic policies, with each prefix's usage and violations. `ottla apply` changes them.
    #[command(after_help = "Example:\n  ottla policies list")]
    Policies(admin::PoliciesArgs),
    /// Make topics, topic policies, group settings, users, ACLs and quotas match YAML files, or export them as such files.
    #[command(
        after_help = "Examples:\n  ottla apply --export cluster.yaml\n  ottla apply -f cluster.yaml --dry-run"
    )]
    Apply(admin::ApplyArgs),
    /// Show the nodes of the cluster.
    #[command(after_help = "Example:\n  ottla cluster describe --bootstrap-server broker-1:9092")]
    Cluster(admin::ClusterArgs),
    /// Diagnose problems with a cluster or the connection to it, and suggest fixes.
    ///
    /// The exit code is 0 if no problem was found, 1 if there is a problem, and 2 if no problem was found but some
    /// checks could not run.
    #[command(after_help = "Example:\n  ottla doctor --bootstrap-server broker-1:9092")]
    Doctor(admin::DoctorArgs),
    /// Watch health, nodes, topics and consumer groups in the terminal.
    #[command(after_help = "Example:\n  ottla top --interval 5")]
    Top(admin::TopArgs),
    /// List, describe, drain, shut down, decommission and unregister brokers.
    #[command(after_help = "Example:\n  ottla brokers list")]
    #[command(alias = "broker")]
    Brokers(admin::BrokersArgs),
    /// Show and change the cluster's finalized feature levels.
    #[command(after_help = "Example:\n  ottla features upgrade --dry-run")]
    Features(admin::FeaturesArgs),
    /// Show the controllers, and add, remove and replace them while the cluster runs.
    #[command(after_help = "Example:\n  ottla quorum status")]
    Quorum(quorum::QuorumArgs),
    /// Elect the leaders of partitions.
    #[command(after_help = "Example:\n  ottla leaders elect --topic orders")]
    Leaders(admin::LeadersArgs),
    /// Reassign partitions, show reassignment progress, and recover offline partitions.
    #[command(after_help = "Example:\n  ottla partitions reassign --topic orders --partition 0 --to 2,3,4")]
    Partitions(admin::PartitionsArgs),
    /// Show which replicas the automatic balancer is moving, and why.
    #[command(after_help = "Example:\n  ottla balance status")]
    Balance(admin::BalanceArgs),
    /// Copy topics from another cluster at their original offsets, and move their clients here.
    #[command(after_help = "Example:\n  ottla mirror check --source-config kafka.properties")]
    Mirror(admin::MirrorArgs),
    /// Show the state of tiered storage, and restore topics or a whole cluster from the object store.
    #[command(after_help = "Example:\n  ottla tier status")]
    Tier(admin::TierArgs),
    /// Show and delete the Iceberg tables of topics, or erase rows.
    #[command(after_help = "Example:\n  ottla tables list")]
    Tables(admin::TablesArgs),
    /// Write lines from standard input to a topic.
    #[command(after_help = "Example:\n  ottla produce orders --key-separator : < orders.txt")]
    #[cfg(feature = "librdkafka")]
    Produce(data::ProduceArgs),
    /// Print the records of a topic as lines.
    #[command(
        after_help = "Examples:\n  ottla consume orders --from-beginning --exit\n  ottla consume orders -o -10 --output json"
    )]
    #[cfg(feature = "librdkafka")]
    Consume(data::ConsumeArgs),
    /// Search topics in the brokers, and print the matches as one timeline, or count them.
    #[command(
        after_help = "Examples:\n  ottla find 'orders*,payments' 'json.order = 4711' --since 2d\n  ottla find orders --since 10m --count-by key"
    )]
    Find(admin::FindArgs),
    /// Register, list, check and delete Avro, Protobuf and JSON schemas.
    #[command(after_help = "Example:\n  ottla schemas register orders-value order.avsc")]
    #[command(alias = "schema")]
    Schemas(admin::SchemasArgs),
    /// Save the connection options of clusters under names, for --profile.
    #[command(after_help = "Example:\n  ottla profiles set prod -b broker-1:9092\n  ottla profiles list")]
    #[command(alias = "profile")]
    Profiles(cli::profiles::ProfilesArgs),
    /// Sign in through the cluster's identity provider.
    #[command(after_help = "Example:\n  ottla login -b broker-1:9093 --command-config tls.properties")]
    Login(admin::SignInArgs),
    /// Delete and revoke the tokens of `ottla login`.
    #[command(after_help = "Example:\n  ottla logout -b broker-1:9093")]
    Logout(admin::SignInArgs),
    /// Print segment files of a log.
    #[command(after_help = "Example:\n  ottla dump-log --print-data-log orders-0/00000000000000000000.log")]
    DumpLog(dump_log::DumpLogArgs),
    /// Append the records of a kept journal to a stopped broker's partitions.
    #[command(after_help = "Example:\n  ottla replay-journal /var/lib/ottla/orders-0")]
    ReplayJournal(replay_journal::ReplayJournalArgs),
    /// Let a log directory start without its lost or unreadable journal.
    #[command(after_help = "Example:\n  ottla give-up-journal /var/lib/ottla --yes")]
    GiveUpJournal(give_up_journal::GiveUpJournalArgs),
    /// Check whether a node is ready.
    #[command(after_help = "Example:\n  ottla healthcheck --address localhost:9092 --wait 30000")]
    Healthcheck(healthcheck::HealthcheckArgs),
    /// Print a shell completion script.
    Completions(completions::CompletionsArgs),
    /// Write a manual page for every command into a directory.
    #[command(after_help = "Example:\n  ottla man-pages /usr/local/share/man/man1")]
    ManPages(man_pages::ManPagesArgs),
}

impl Command {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Init(command) => command.run(),
            Self::Setup(command) => command.run(),
            Self::Format(command) => command.run(),
            Self::FormatQuorum(command) => command.run(),
            Self::Import(command) => command.run(),
            Self::Export(command) => command.run(),
            Self::Certificates(command) => command.run(),
            Self::RandomClusterId => {
                let id = ClusterId::new(protocol::DirectoryId::random().to_string())?;
                print_line!("{id}");
                Ok(ExitCode::SUCCESS)
            }
            Self::Server(command) => command.run(),
            Self::Config(command) => command.run(),
            Self::Dev(command) => command.run(),
            Self::Topics(command) => command.run(),
            Self::Find(command) => command.run(),
            Self::Groups(command) => command.run(),
            Self::Transactions(command) => command.run(),
            Self::Configs(command) => command.run(),
            Self::Acls(command) => command.run(),
            Self::Users(command) => command.run(),
            Self::Tokens(command) => command.run(),
            Self::ClientMetrics(command) => command.run(),
            Self::Clients(command) => command.run(),
            Self::Quotas(command) => command.run(),
            Self::Policies(command) => command.run(),
            Self::Apply(command) => command.run(),
            Self::Cluster(command) => command.run(),
            Self::Doctor(command) => Ok(command.run()),
            Self::Top(command) => command.run(),
            Self::Brokers(command) => command.run(),
            Self::Features(command) => command.run(),
            Self::Quorum(command) => command.run(),
            Self::Leaders(command) => command.run(),
            Self::Partitions(command) => command.run(),
            Self::Balance(command) => command.run(),
            Self::Mirror(command) => command.run(),
            Self::Tier(command) => command.run(),
            Self::Tables(command) => command.run(),
            #[cfg(feature = "librdkafka")]
            Self::Produce(command) => command.run(),
            #[cfg(feature = "librdkafka")]
            Self::Consume(command) => command.run(),
            Self::Schemas(command) => command.run(),
            Self::Profiles(command) => command.run(),
            Self::Login(command) => command.login(),
            Self::Logout(command) => command.logout(),
            Self::DumpLog(command) => command.run(),
            Self::ReplayJournal(command) => Ok(command.run()),
            Self::GiveUpJournal(command) => Ok(command.run()),
            Self::Healthcheck(command) => command.run(),
            Self::Completions(command) => command.run(),
            Self::ManPages(command) => command.run(),
        }
    }
}
