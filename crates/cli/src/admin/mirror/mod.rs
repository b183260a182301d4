//! `ottla mirror`: the commands for moving data from another Kafka-compatible cluster.

mod check;
mod link;
mod verify;

use std::{path::PathBuf, process::ExitCode};

use kafka_client::{ClientSettings, KafkaClient};
use mirror::link::LinkSelection;
use protocol::grpc::v1::MirrorLinkSettings;
use regex::Regex;

use super::ConnectionArgs;
use crate::printable::eprint_line;

/// The exit code of a check that found no problem but could not inspect everything.
const INCONCLUSIVE: u8 = 2;

/// The arguments of `ottla mirror`.
#[derive(Debug, clap::Args)]
pub struct MirrorArgs {
    #[command(flatten)]
    target: ConnectionArgs,
    #[command(subcommand)]
    command: MirrorCommand,
}

#[derive(Debug, clap::Subcommand)]
enum MirrorCommand {
    /// Check a Kafka cluster before a move to Ottla. It only reads.
    ///
    /// It reports blockers, warnings, the disk space needed and the expected copy time. With --bootstrap-server or
    /// --command-config, it also compares the cluster with that Ottla cluster. The JSON output is one object.
    ///
    /// The exit code is 0 if there is no blocker, 1 if there is one, and 2 if none was found but something could not be
    /// inspected.
    #[command(after_help = "Example:\n  ottla mirror check --source-config kafka.properties")]
    Check(check::CheckArgs),
    /// Compare the records of another cluster with their copy in Ottla, offset by offset. It only reads.
    ///
    /// The exit code is 0 if all partitions are equal, 1 if records differ or are missing, and 2 if no difference was found
    /// but some records could not be compared.
    #[command(
        after_help = "Example:\n  ottla mirror verify --source-config kafka.properties --bootstrap-server ottla-1:9092"
    )]
    Verify(verify::VerifyArgs),
    #[command(flatten)]
    Link(link::LinkCommand),
}

impl MirrorArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        match self.command {
            MirrorCommand::Check(command) => Ok(or_inconclusive(command.run(&self.target))),
            MirrorCommand::Verify(command) => Ok(or_inconclusive(command.run(&self.target))),
            MirrorCommand::Link(command) => command.run(&self.target),
        }
    }
}

/// Reports an error with exit code 2, because 1 means that a check found a problem.
fn or_inconclusive(result: anyhow::Result<ExitCode>) -> ExitCode {
    result.unwrap_or_else(|error| {
        eprint_line!("ottla: {}", crate::error_message(&error));
        INCONCLUSIVE.into()
    })
}

/// The options that select the source cluster and its topics.
#[derive(Debug, clap::Args)]
struct SourceArgs {
    /// A Kafka client properties file for the source cluster, with bootstrap.servers and any security settings.
    #[arg(long, value_name = "FILE")]
    source_config: PathBuf,
    /// A regular expression that must match a topic's whole name. [default: all topics except the internal ones]
    #[arg(long, value_name = "REGEX", value_parser = whole_name_pattern)]
    topics: Option<Regex>,
    /// A regular expression for topics to leave out.
    #[arg(long, value_name = "REGEX", value_parser = whole_name_pattern)]
    exclude_topics: Option<Regex>,
}

fn whole_name_pattern(pattern: &str) -> Result<Regex, regex::Error> {
    // The pattern is compiled alone first, so that an error shows the user's own text.
    Regex::new(pattern)?;
    Regex::new(&format!("^(?:{pattern})$"))
}

impl SourceArgs {
    fn client(&self) -> anyhow::Result<KafkaClient> {
        Ok(KafkaClient::new(ClientSettings::read(&self.source_config, None)?))
    }

    /// The topics that a link with the same patterns copies.
    fn selection(&self) -> anyhow::Result<LinkSelection> {
        let [topics, exclude_topics] = [&self.topics, &self.exclude_topics]
            .map(|pattern| pattern.as_ref().map_or_default(Regex::to_string));
        Ok(LinkSelection::new(&MirrorLinkSettings {
            topics,
            exclude_topics,
            ..MirrorLinkSettings::default()
        })?)
    }
}
