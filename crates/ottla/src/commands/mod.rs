//! The command line, one file per command.

mod admin;
mod certificates;
mod completions;
mod data;
mod dev;
mod dump_log;
mod first_users;
mod format;
mod format_quorum;
mod healthcheck;
mod man_pages;
mod passwords;
mod server;

use std::process::ExitCode;

use protocol::ClusterId;

use crate::printable::print_line;

/// What `ottla` can do.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Write the identity of a cluster and a node into its log directories, once, before the first start.
    Format(format::Format),
    /// Format the directories of all controllers of a new cluster, once.
    FormatQuorum(format_quorum::FormatQuorum),
    /// Make a certificate authority for a cluster, and certificates for its nodes and clients.
    Certificates(certificates::Certificates),
    /// Print a fresh cluster id for `ottla format`.
    RandomClusterId,
    /// Run a node: a controller, a broker or both, as its configuration says.
    Server(server::Server),
    /// Run a whole cluster in one process, without any configuration.
    Dev(dev::Dev),
    /// Create, list, describe and delete topics.
    Topics(admin::Topics),
    /// List and describe consumer groups, see how far they lag, set their offsets, delete them.
    Groups(admin::Groups),
    /// List and describe transactions, find those that hang, abort one.
    Transactions(admin::Transactions),
    /// Describe and alter configurations.
    Configs(admin::Configs),
    /// See, add and remove ACLs, and ask who may do what.
    Acls(admin::Acls),
    /// See who can log in with a password, and give or take one.
    Users(admin::Users),
    /// See, set and remove quotas: how much users, clients and addresses may ask of each broker.
    Quotas(admin::Quotas),
    /// Show the nodes of the cluster.
    Cluster(admin::Cluster),
    /// Find out what is wrong with a cluster, or with the connection to it, and what to do.
    ///
    /// Exit code 0: no problem was found. 1: there is a problem. 2: none was found, but not everything could be checked.
    Doctor(admin::Doctor),
    /// Watch health, nodes, topics and consumer groups in the terminal.
    Top(admin::Top),
    /// List brokers, see what their disks hold, stop one in order, forget one that is gone.
    Brokers(admin::Brokers),
    /// Show and change the feature levels that the cluster's nodes have agreed on.
    Features(admin::Features),
    /// Show the controllers, and add, remove and replace them while the cluster runs.
    Quorum(admin::Quorum),
    /// Elect the leaders of partitions.
    Leaders(admin::Leaders),
    /// Move replicas to other brokers, see how far that is, recover partitions that have lost theirs.
    Partitions(admin::Partitions),
    /// See which replicas the cluster moves by itself, and why.
    Balance(admin::Balance),
    /// Write lines from standard input to a topic.
    Produce(data::Produce),
    /// Print the records of a topic as lines.
    Consume(data::Consume),
    /// Print segment files of a log.
    DumpLog(dump_log::DumpLog),
    /// Ask a node whether it is ready.
    Healthcheck(healthcheck::Healthcheck),
    /// Print a script that completes this command line in a shell.
    Completions(completions::Completions),
    /// Write a manual page for every command into a directory.
    ManPages(man_pages::ManPages),
}

impl Command {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Format(command) => command.run(),
            Self::FormatQuorum(command) => command.run(),
            Self::Certificates(command) => command.run(),
            Self::RandomClusterId => {
                let id = ClusterId::new(protocol::DirectoryId::random().to_string())?;
                print_line!("{id}");
                Ok(ExitCode::SUCCESS)
            }
            Self::Server(command) => command.run(),
            Self::Dev(command) => command.run(),
            Self::Topics(command) => command.run(),
            Self::Groups(command) => command.run(),
            Self::Transactions(command) => command.run(),
            Self::Configs(command) => command.run(),
            Self::Acls(command) => command.run(),
            Self::Users(command) => command.run(),
            Self::Quotas(command) => command.run(),
            Self::Cluster(command) => command.run(),
            Self::Doctor(command) => Ok(command.run()),
            Self::Top(command) => command.run(),
            Self::Brokers(command) => command.run(),
            Self::Features(command) => command.run(),
            Self::Quorum(command) => command.run(),
            Self::Leaders(command) => command.run(),
            Self::Partitions(command) => command.run(),
            Self::Balance(command) => command.run(),
            Self::Produce(command) => command.run(),
            Self::Consume(command) => command.run(),
            Self::DumpLog(command) => command.run(),
            Self::Healthcheck(command) => command.run(),
            Self::Completions(command) => command.run(),
            Self::ManPages(command) => command.run(),
        }
    }
}
