//! `ottla groups redrive`.

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::{bail, ensure};
use clap::builder::NonEmptyStringValueParser;
use protocol::grpc::v1::records_client::RecordsClient;
use protocol::grpc::v1::{
    RedriveGivenUpRequest, RedriveRequest, RedriveResponse, RedriveWithOptionsRequest, SearchRange,
};
use record_filter::RecordFilter;

use crate::admin::{ConnectionArgs, OutputFormat, OutputTable, response_of, review};
use crate::printable::eprint_line;

/// Arguments of `ottla groups redrive`.
#[derive(Debug, clap::Args)]
pub(super) struct RedriveArgs {
    /// The dead-letter topic. With --group, the topic that the group reads.
    topic: String,
    /// Deliver the records that this share group has given up without a dead letter again, and only to it. --all,
    /// --partition and --offset then select among those records.
    #[arg(long, short, value_name = "ID", conflicts_with_all = ["filter", "to", "overwrite", "discard"])]
    group: Option<String>,
    /// All dead letters that no earlier redrive has handled.
    #[arg(long, required_unless_present_any = ["offset", "filter"], conflicts_with = "offset")]
    all: bool,
    /// Only this partition of the dead-letter topic.
    #[arg(long, short, value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// The offset of one dead letter, in the dead-letter topic.
    #[arg(long, requires = "partition", value_parser = clap::value_parser!(i64).range(0..i64::MAX))]
    offset: Option<i64>,
    /// Only the dead letters that match this filter, as in `ottla consume --decode`. The others remain for a later redrive.
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    filter: Option<String>,
    /// Send the records to this existing topic. Default: the topic that each dead letter's headers name.
    #[arg(long, value_name = "TOPIC", value_parser = NonEmptyStringValueParser::new())]
    to: Option<String>,
    /// Include dead letters that an earlier redrive has handled. With --group, include the ranges that may also hold
    /// accepted records.
    #[arg(long)]
    again: bool,
    /// Send a record to a compacted topic even if its key has another value there, or was deleted.
    #[arg(long)]
    overwrite: bool,
    /// Mark the dead letters as handled without sending them, for example because their originals are gone.
    #[arg(long, conflicts_with_all = ["to", "overwrite", "again"])]
    discard: bool,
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
    unmatched: u64,
    filtered_without_content: u64,
    warnings: Vec<String>,
}

impl Summary {
    /// Adds a response, and prints its problems.
    fn add(&mut self, topic: &str, response: &RedriveResponse) {
        self.handled_before += response.handled_before;
        self.unmatched += response.unmatched;
        self.warnings.clone_from(&response.warnings);
        self.filtered_without_content += response.filtered_without_content;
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
            let options = RedriveWithOptionsRequest {
                redrive: Some(request.clone()),
                filter: self.filter.clone().unwrap_or_default(),
                to_topic: self.to.clone().unwrap_or_default(),
                overwrite: self.overwrite,
            };
            let response = response_of(if self.discard {
                client.discard_dead_letters(options).await
            } else {
                client.redrive_with_options(options).await
            })?;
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
        if let Some(group_id) = self.group {
            let request = RedriveGivenUpRequest {
                group_id,
                topic: self.topic,
                partition: 0,
                offset: self.offset,
                execute: self.execute,
                again: self.again,
            };
            return super::given_up::redrive(target, request, self.partition).await;
        }
        let filter = RecordFilter::parse(self.filter.as_deref().unwrap_or_default(), protocol::wall_ms())?;
        // The broker refuses this too, unless it runs the previous release.
        ensure!(
            !self.execute || filter.hints().is_empty(),
            "nothing was sent, because the filter is ambiguous: {}. Follow the hint, or put literal text in double quotes",
            filter.hints().join("; ")
        );
        let mut summary = Summary::default();
        let outcome = self.send(target, &mut summary).await;
        if self.discard {
            let mut rows = OutputTable::new(["topic", "discarded"]);
            rows.push([
                self.topic.as_str().into(),
                summary
                    .destinations
                    .values()
                    .map(|sent| sent.records)
                    .sum::<u64>()
                    .into(),
            ]);
            rows.print(target.output);
        } else {
            summary.print(target.output);
        }
        outcome?;
        let is_empty = summary.destinations.is_empty() && summary.problems == 0;
        if summary.handled_before > 0 {
            eprint_line!(
                "ottla: left out {} that an earlier redrive has handled; --again would send them a second time",
                summary.handled_before
            );
        } else if is_empty && self.offset.is_some() && summary.unmatched == 0 {
            bail!(
                "{} has no record at that partition and offset; `ottla consume` shows the dead letters",
                self.topic
            );
        }
        if summary.filtered_without_content > 0 {
            eprint_line!(
                "warning: the filter saw no key or value in {} of the dead letters. A share group copies them only with \
                 errors.deadletterqueue.copy.record.enable=true",
                summary.filtered_without_content
            );
        }
        if summary.unmatched > 0 {
            eprint_line!("ottla: the filter left {} for a later redrive", summary.unmatched);
        }
        review::print(&summary.warnings);
        let action = if self.discard {
            "discard the letters"
        } else {
            "send the records back"
        };
        if is_empty {
            eprint_line!("ottla: there is nothing to send back");
        } else if !self.execute {
            eprint_line!("ottla: nothing was changed; add --execute to {action}");
        }
        if summary.problems > 0 && !self.discard {
            eprint_line!("ottla: --discard marks letters as handled without sending them");
        }
        Ok(if summary.problems == 0 {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        })
    }
}
