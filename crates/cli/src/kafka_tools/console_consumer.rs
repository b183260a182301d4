//! `kafka-console-consumer`, on top of `ottla consume`.

use std::{path::PathBuf, process::ExitCode, time::Duration};

use anyhow::{Context, ensure};

use super::{console_client::ConsoleToolClientSettings, topics::include_pattern};
use crate::admin::pairs;
use crate::data::{ConsoleFormat, ConsumeArgs, LineFormat, RecordEncoding, StartPosition};
use crate::printable::eprint_line;

/// Print the records of topics.
#[derive(Debug, clap::Parser)]
#[command(name = "kafka-console-consumer")]
pub(super) struct ConsoleConsumer {
    /// The brokers to connect to, as host:port,host:port.
    #[arg(long, value_name = "SERVERS")]
    bootstrap_server: Option<String>,
    /// The topic.
    #[arg(long, required_unless_present = "include")]
    topic: Option<String>,
    /// A regular expression that selects the topics.
    #[arg(long, visible_alias = "whitelist", conflicts_with_all = ["topic", "partition"], value_name = "REGEX")]
    include: Option<String>,
    /// The consumer group. Without one, no offsets are committed.
    #[arg(long, conflicts_with = "partition")]
    group: Option<String>,
    /// Start at the earliest offset if the group has no committed one.
    #[arg(long, conflicts_with = "offset")]
    from_beginning: bool,
    /// Read only this partition.
    #[arg(long)]
    partition: Option<i32>,
    /// The offset to start at: a number, earliest or latest.
    #[arg(long, requires = "partition")]
    offset: Option<String>,
    /// Exit after this many records.
    #[arg(long, allow_negative_numbers = true, value_name = "COUNT")]
    max_messages: Option<i64>,
    /// Exit if no record arrives for this long.
    #[arg(long, value_name = "MS")]
    timeout_ms: Option<u64>,
    /// The isolation level. The default is read_uncommitted.
    #[arg(long, value_parser = ["read_committed", "read_uncommitted"], value_name = "LEVEL")]
    isolation_level: Option<String>,
    /// A file with client properties.
    #[arg(long, visible_alias = "consumer.config", value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// A client property.
    #[arg(long, visible_alias = "consumer-property", value_name = "KEY=VALUE")]
    command_property: Vec<String>,
    /// The formatter class. Only DefaultMessageFormatter is supported.
    #[arg(long, value_name = "CLASS")]
    formatter: Option<String>,
    /// The line format: print.timestamp, print.partition, print.offset, print.headers, print.key, print.value, key.separator,
    /// headers.separator or null.literal.
    #[arg(long, visible_alias = "property", value_name = "KEY=VALUE")]
    formatter_property: Vec<String>,
}

impl ConsoleConsumer {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        if let Some(class) = &self.formatter {
            ensure!(
                class.ends_with(".DefaultMessageFormatter"),
                "--formatter {class} is not supported"
            );
        }
        let console = Some(ConsoleFormat::new(pairs(&self.formatter_property)?)?);
        let (from_beginning, offset) =
            match self.offset.as_deref() {
                None | Some("latest") => (self.from_beginning, None),
                Some("earliest") => (true, None),
                Some(text) => {
                    let offset = text.parse().ok().filter(|&offset: &i64| offset >= 0);
                    (
                        false,
                        Some(offset.with_context(|| {
                            format!("--offset {text} is not a number, earliest or latest")
                        })?),
                    )
                }
            };
        let mut client = ConsoleToolClientSettings::new(
            self.bootstrap_server.as_deref(),
            self.command_config,
            &self.command_property,
        )?;
        if let Some(level) = &self.isolation_level {
            client.set("isolation.level", level);
        }
        if from_beginning {
            client.set("auto.offset.reset", "earliest");
        }
        client.set_default("isolation.level", "read_uncommitted");
        client.set_default("client.id", "console-consumer");
        client.set("allow.auto.create.topics", "true");
        let group = self
            .group
            .or_else(|| client.settings.remove("group.id"))
            .unwrap_or_else(|| {
                client.set_default("enable.auto.commit", "false");
                format!("console-consumer-{}", rand::random::<u32>())
            });
        let consume = ConsumeArgs {
            decode: false,
            filter: None,
            until: None,
            share_group: None,
            topics: self
                .topic
                .into_iter()
                .chain(self.include.as_deref().map(include_pattern))
                .collect(),
            group: self.partition.is_none().then_some(group),
            partition: self.partition,
            from_beginning,
            offset: offset.map(StartPosition::Offset),
            isolation: None,
            // In Kafka, -1 means no limit.
            count: self.max_messages.and_then(|count| u64::try_from(count).ok()),
            exit: false,
            idle_timeout: self.timeout_ms.map(Duration::from_millis),
            output: RecordEncoding::Text,
            template: None,
            console,
            format: LineFormat::default(),
            client: client.connect()?,
        };
        if let Some(count) = consume.consume()? {
            eprint_line!("Processed a total of {count} messages");
        }
        Ok(ExitCode::SUCCESS)
    }
}
