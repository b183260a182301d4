//! `ottla groups redrive`.

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::{bail, ensure};
use protocol::grpc::v1::records_client::RecordsClient;
use protocol::grpc::v1::{RedriveRequest, RedriveResponse, SearchRange};

use crate::admin::{ConnectionArgs, OutputFormat, OutputTable, response_of};
use crate::printable::eprint_line;

/// Arguments of `ottla groups redrive`.
#[derive(Debug, clap::Args)]
pub(super) struct RedriveArgs {
    /// The dead-letter topic.
    topic: String,
    /// All dead letters that no earlier redrive has handled.
    #[arg(long, required_unless_present = "offset", conflicts_with = "offset")]
    all: bool,
    /// Only this partition of the dead-letter topic.
    #[arg(long, short, value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// The offset of one dead letter, in the dead-letter topic.
    #[arg(long, requires = "partition", value_parser = clap::value_parser!(i64).range(0..i64::MAX))]
    offset: Option<i64>,
    /// Include dead letters that an earlier redrive has handled.
    #[arg(long)]
    again: bool,
    /// Send the records.
    #[arg(long)]
    execute: bool,
}

/// The records that went to one partition.
#[derive(Debug, Default)]
struct Destination {
    records: u64,
    from_copy: u64,
    first_offset: Option<i64>,
}

#[derive(Debug, Default)]
struct Summary {
    destinations: BTreeMap<(String, i32), Destination>,
    problems: u64,
    handled_before: u64,
}

impl Summary {
    /// Adds a response, and prints its problems.
    fn add(&mut self, topic: &str, response: &RedriveResponse) {
        self.handled_before += response.handled_before;
        for record in &response.records {
            if record.problem.is_empty() {
                let sent = self
                    .destinations
                    .entry((record.to_topic.clone(), record.to_partition))
                    .or_default();
                sent.records += 1;
                sent.from_copy += u64::from(record.from_copy);
                sent.first_offset = sent.first_offset.or(record.to_offset);
            } else {
                self.problems += 1;
                eprint_line!(
                    "ottla: {topic}-{} offset {} cannot be sent back: {}",
                    record.partition,
                    record.offset,
                    record.problem
                );
            }
        }
    }

    fn print(&self, format: OutputFormat) {
        let mut rows = OutputTable::new([
            "topic",
            "partition",
            "records",
            "without headers",
            "first new offset",
        ]);
        for ((topic, partition), sent) in &self.destinations {
            rows.push([
                topic.as_str().into(),
                (*partition).into(),
                sent.records.into(),
                sent.from_copy.into(),
                sent.first_offset.into(),
            ]);
        }
        rows.print_if_any(format);
    }
}

impl RedriveArgs {
    async fn send(&self, target: &ConnectionArgs, summary: &mut Summary) -> anyhow::Result<()> {
        let mut client = RecordsClient::new(target.channel().await?);
        let range = self.partition.map(|partition| SearchRange {
            partition,
            from_offset: self.offset,
            until_offset: self.offset.map(|offset| offset + 1),
        });
        let mut request = RedriveRequest {
            topic: self.topic.clone(),
            ranges: range.into_iter().collect(),
            execute: self.execute,
            again: self.again,
        };
        loop {
            let response = response_of(client.redrive(request.clone()).await)?;
            summary.add(&self.topic, &response);
            ensure!(
                response.error.is_empty(),
                "{}. Repeat the command to continue",
                response.error
            );
            if response.remaining.is_empty() {
                return Ok(());
            }
            request.ranges = response.remaining;
        }
    }

    pub(super) async fn run(self, target: &ConnectionArgs) -> anyhow::Result<ExitCode> {
        let mut summary = Summary::default();
        let outcome = self.send(target, &mut summary).await;
        summary.print(target.output);
        outcome?;
        let is_empty = summary.destinations.is_empty() && summary.problems == 0;
        if summary.handled_before > 0 {
            eprint_line!(
                "ottla: left out {} that an earlier redrive has handled; --again would send them a second time",
                summary.handled_before
            );
        } else if is_empty && !self.all {
            bail!(
                "{} has no record at that partition and offset; `ottla consume` shows the dead letters",
                self.topic
            );
        }
        if is_empty {
            eprint_line!("ottla: there is nothing to send back");
        } else if !self.execute {
            eprint_line!(
                "warning: every group that reads these topics gets the records again. In a compacted topic, they \
                 replace newer values of their keys"
            );
            eprint_line!("ottla: nothing was changed; add --execute to send the records back");
        }
        Ok(if summary.problems == 0 {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        })
    }
}
