//! `ottla find`: prints what the brokers find in any number of topics, as one timeline or as counts.

mod matches;
mod printing;

use std::io::{self, ErrorKind, IsTerminal};
use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use protocol::grpc::v1::{DescribeTopicsRequest, ExportFormat, FindProgress, FindRequest, SearchEnd};
use protocol::{TopicName, wall_ms};

use super::bootstrap::BootstrapOptions;
use super::login::AuthenticatedChannel;
use super::progress_line::{ProgressLine, share};
use super::{OutputFormat, admin_client, block_on, failure, response_of, timestamp, units};
use crate::printable::{eprint_line, printable_record};
use crate::{signals, standard_output};
pub(super) use matches::{Matches, is_temporary};

/// The exit code after Ctrl-C, as shells report it.
pub(super) const INTERRUPTED: u8 = 128 + 2;

/// Search topics in the brokers, and print the matches as one timeline, or count them.
#[derive(Debug, clap::Args)]
pub struct FindArgs {
    /// The topics, and then a filter such as 'json.order = 4711'. A topic can be a list such as orders,payments, a pattern
    /// such as 'orders*', or a regular expression that begins with ^. With --filter, all arguments are topics.
    #[arg(required = true, value_name = "TOPICS_AND_FILTER")]
    words: Vec<String>,
    #[command(flatten)]
    selection: SelectionArgs,
    /// Count the matches by topic, partition, key, value, header.NAME, json.FIELD or key.FIELD, and print the most frequent.
    #[arg(long, value_name = "FIELD", conflicts_with_all = ["newest_first", "raw"])]
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    count_by: Option<String>,
    /// Print at most this many records. With --count-by, this many values; default 20.
    #[arg(long, short = 'n', value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// Begin with the newest records.
    #[arg(long)]
    newest_first: bool,
    /// Include the records of aborted and open transactions, and mark them.
    #[arg(long)]
    uncommitted: bool,
    /// Print keys and values as stored, without decoding them with their schemas.
    #[arg(long)]
    raw: bool,
    /// The output format.
    #[arg(long, value_enum, default_value_t = FindFormat::Text)]
    output: FindFormat,
    #[command(flatten)]
    connection: BootstrapOptions,
}

/// The options with which `find` and `topics copy` select records.
#[derive(Debug, clap::Args)]
pub(super) struct SelectionArgs {
    /// Only the records that match this filter, as in the console: 'json.status = PAID and header.app = v2'.
    #[arg(long)]
    pub(super) filter: Option<String>,
    /// Only the records at or after this time, such as 2026-11-21T08:30:00Z, or an age such as 10m.
    #[arg(long, value_name = "TIME")]
    pub(super) since: Option<String>,
    /// Only the records before this time or age.
    #[arg(long, value_name = "TIME")]
    pub(super) until: Option<String>,
    /// Only these partitions, such as 0,2-4.
    #[arg(long, value_name = "LIST")]
    pub(super) partition: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum FindFormat {
    /// A line with each record's time, partition, offset, key and value, or a table of counts.
    #[value(alias = "table")]
    Text,
    /// The lines of `ottla consume --output json`, or an array of counts.
    Json,
    /// Records for a spreadsheet.
    Csv,
}

impl SelectionArgs {
    /// The times of `--since` and `--until`.
    pub(super) fn window(&self) -> anyhow::Result<(Option<i64>, Option<i64>)> {
        let now = wall_ms();
        let time = |text: Option<&str>, option: &'static str| {
            let parse = |text: &str| match text {
                "now" => Ok(now),
                text => timestamp::time_or_age(text, now),
            };
            text.map(parse).transpose().context(option)
        };
        let (since, until) = (
            time(self.since.as_deref(), "--since")?,
            time(self.until.as_deref(), "--until")?,
        );
        ensure!(
            since < until || until.is_none(),
            "--until must come after --since"
        );
        Ok((since, until))
    }
}

impl FindArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let (request, target) = (self.request()?, self.connection.target());
        block_on(Box::pin(async {
            let channel = target.channel().await?;
            self.check_last_word(&channel).await?;
            let mut matches = Matches::begin(&target, channel, request).await?;
            let is_closed = |error: &io::Error| error.kind() == ErrorKind::BrokenPipe;
            let is_interrupted = match Box::pin(self.print(&mut matches)).await {
                // The reader has seen enough, as `head` does.
                Err(error) if error.downcast_ref().is_some_and(is_closed) => return Ok(ExitCode::SUCCESS),
                printed => printed?,
            };
            anyhow::Ok(conclude(matches.progress(), is_interrupted))
        }))?
    }

    /// The arguments that name topics, and the filter among them.
    fn topics_and_filter(&self) -> (&[String], Option<&String>) {
        match self.words.split_last() {
            Some((filter, topics)) if !topics.is_empty() && self.selection.filter.is_none() => {
                (topics, Some(filter))
            }
            _ => (&self.words, None),
        }
    }

    fn request(&self) -> anyhow::Result<FindRequest> {
        let (words, filter) = self.topics_and_filter();
        let mut topics = Vec::new();
        for word in words {
            let names = word.split(|sign: char| sign == ',' && !word.starts_with('^'));
            topics.extend(names.map(|name| name.trim().to_owned()));
        }
        let format = match (self.output, &self.count_by) {
            (FindFormat::Csv, Some(_)) => bail!("counts are printed as text or as JSON: use --output json"),
            (FindFormat::Csv, None) => ExportFormat::Csv,
            (FindFormat::Json, None) => ExportFormat::JsonLines,
            _ => ExportFormat::None,
        };
        let (from_timestamp_ms, until_timestamp_ms) = self.selection.window()?;
        Ok(FindRequest {
            topics,
            partition_list: self.selection.partition.clone().unwrap_or_default(),
            from_timestamp_ms,
            until_timestamp_ms,
            filter: filter
                .or(self.selection.filter.as_ref())
                .cloned()
                .unwrap_or_default(),
            newest_first: self.newest_first,
            limit: self.limit,
            include_uncommitted: self.uncommitted,
            raw: self.raw,
            count_by: self.count_by.clone().unwrap_or_default(),
            export_format: format.into(),
            ..FindRequest::default()
        })
    }

    /// Refuses a filter that is a topic's name, because an empty result would look like an answer.
    async fn check_last_word(&self, channel: &AuthenticatedChannel) -> anyhow::Result<()> {
        let (topics, Some(word)) = self.topics_and_filter() else {
            return Ok(());
        };
        if TopicName::new(word).is_ok() {
            let request = DescribeTopicsRequest {
                names: vec![word.clone()],
            };
            let described = response_of(admin_client(channel.clone()).describe_topics(request).await)?;
            ensure!(
                described
                    .topics
                    .iter()
                    .all(|topic| failure(topic.error.as_ref()).is_some()),
                "{word} could be a topic or the text to find: write {},{word} to search that topic too, or --filter {word}",
                topics.join(",")
            );
        }
        Ok(())
    }

    /// Prints the responses as they arrive. Returns whether a signal has ended that.
    async fn print(&self, matches: &mut Matches<'_>) -> anyhow::Result<bool> {
        let (stop, mut line, mut is_first) = (signals::watch()?, ProgressLine::new(), true);
        loop {
            let response = match stop.run_until_cancelled(matches.next()).await.transpose()? {
                Some(Some(response)) => response,
                ended => return Ok(ended.is_none()),
            };
            let progress = matches.progress();
            if std::mem::take(&mut is_first) {
                for note in &progress.notes {
                    eprint_line!("ottla: note: {note}");
                }
            }
            let mut text = response.text + &printing::lines(&response.records);
            // Only CSV has the control characters of the records.
            if self.output == FindFormat::Csv && io::stdout().is_terminal() {
                text = printable_record(
                    text.trim_start_matches('\u{FEFF}')
                        .replace("\r\n", "\n")
                        .as_bytes(),
                );
            }
            if !text.is_empty() {
                line.clear();
                // A second signal must be able to end a write that blocks.
                tokio::task::spawn_blocking(move || standard_output::write_document(text.as_bytes()))
                    .await??;
            }
            if let Some(counts) = response.counts {
                line.clear();
                let is_json = self.output == FindFormat::Json;
                printing::print_counts(
                    counts,
                    if is_json {
                        OutputFormat::Json
                    } else {
                        OutputFormat::Table
                    },
                );
            } else {
                line.update(progress.scanned, progress.total, || {
                    let found = units::count(progress.found + progress.waiting);
                    format!("{found} matches in {}", units::bytes(progress.scanned_bytes))
                });
            }
        }
    }
}

/// Says what the output does not show, and returns the exit code.
fn conclude(progress: &FindProgress, is_interrupted: bool) -> ExitCode {
    for omission in &progress.omissions {
        eprint_line!("ottla: the result is not complete: {omission}");
    }
    if is_interrupted {
        let searched = share(progress.scanned, progress.total);
        eprint_line!("ottla: interrupted at {searched}, so the result is not complete");
        return ExitCode::from(INTERRUPTED);
    }
    if progress.found == 0 && progress.end() == SearchEnd::AllSearched {
        let topics = if progress.topics == 1 { "topic" } else { "topics" };
        eprint_line!(
            "ottla: no match in {} offsets of {} {topics}",
            units::count(progress.total),
            progress.topics
        );
    }
    if progress.omissions.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
