//! `ottla consume`: prints one line per record, from manually assigned partitions or as a group member.

mod offset_lookup;

use std::{
    cell::OnceCell,
    collections::HashSet,
    ops::Range,
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, anyhow, bail, ensure};
use protocol::wall_ms;
use rdkafka::{
    ClientConfig, Message, Offset, Timestamp, TopicPartitionList,
    consumer::{BaseConsumer, Consumer},
    error::{KafkaError, RDKafkaErrorCode},
    metadata::{Metadata, MetadataTopic},
};
use record_filter::RecordFilter;
use tokio_util::sync::CancellationToken;

use self::offset_lookup::{FixedEnds, offsets_at_times};
use super::consume_errors::ErrorRateLimiter;
use super::decoding::{ConsumedRecordDecoder, DecodedRecord};
use super::end_position::EndPosition;
use super::lines::{LineFormat, RecordEncoding};
use super::printing::{
    OffsetCommitPolicy, PrintingConsumerContext, RecordFormat, is_broken_pipe, is_retriable_commit_error,
};
use super::record_template::RecordTemplate;
use super::schema_codec::SchemaCodec;
use super::{
    ConsoleFormat, KafkaClientArgs, StartPosition, configured_servers, filtering, hints, unreachable,
};
use crate::printable::eprint_line;
use crate::signals;

/// The poll timeout, which bounds the delay in noticing a signal.
const POLL_TIMEOUT: Duration = Duration::from_millis(200);
/// The default interval between offset commits, as in Kafka's `auto.commit.interval.ms`.
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);

/// The timeout for reading metadata, and for a lookup by time.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long `--exit` waits without a record before it looks for a delivery delay.
const DELAY_HINT_AFTER: Duration = Duration::from_secs(5);
/// How long the consumer's final offset commit at exit is retried while the group is rebalancing.
const FINAL_COMMIT_TIMEOUT: Duration = Duration::from_secs(30);

/// Print the records of topics as lines on standard output.
#[derive(Debug, clap::Args)]
pub struct ConsumeArgs {
    /// The topics. With --group, a name that begins with ^ is a regular expression.
    #[arg(required = true, value_name = "TOPIC")]
    pub(crate) topics: Vec<String>,
    /// Join this consumer group, resume from its committed offsets, and commit the offsets of printed records.
    #[arg(long, short, value_name = "ID")]
    pub(crate) group: Option<String>,
    /// Join this share group, and accept each record once it is printed. --exit then ends after two seconds without a
    /// record.
    #[arg(long, value_name = "ID", conflicts_with_all = ["group", "partition", "isolation", "properties", "filter", "until"])]
    pub(crate) share_group: Option<String>,
    /// Only this partition.
    #[arg(long, short, conflicts_with = "group")]
    pub(crate) partition: Option<i32>,
    /// Start at the earliest offset instead of the latest. With --group, this applies only to partitions without a
    /// committed offset.
    #[arg(long, conflicts_with = "offset")]
    pub(crate) from_beginning: bool,
    /// Where to start in each partition: beginning, end, an offset, -N for the last N records, a time such as
    /// 2026-11-21T08:30:00Z, or an age such as 10m. With --group, only beginning and end apply, and only to partitions
    /// without a committed offset.
    #[arg(long, short, allow_negative_numbers = true, value_name = "POSITION")]
    #[arg(value_parser = |text: &str| StartPosition::parse(text, wall_ms()))]
    pub(crate) offset: Option<StartPosition>,
    /// Print only the records before this offset, time or age in each partition, or up to its end, and then exit. A time in
    /// the future is waited for. The default start becomes the beginning.
    #[arg(long, value_name = "POSITION", value_parser = |text: &str| EndPosition::parse(text, wall_ms()))]
    pub(crate) until: Option<EndPosition>,
    /// Print only the records that match this filter, as in the console: 'json.status == "PAID" && json.total > 100'.
    /// With --group, the other records are committed too.
    #[arg(long, value_parser = |text: &str| RecordFilter::parse(text, wall_ms()).map(Arc::new))]
    pub(crate) filter: Option<Arc<RecordFilter>>,
    /// The isolation level. `read_committed` omits records of open and aborted transactions, and is the default unless
    /// a property overrides it.
    #[arg(long, value_enum, value_name = "LEVEL")]
    pub(crate) isolation: Option<IsolationLevelArg>,
    /// Exit after printing this many records.
    #[arg(long, short)]
    pub(crate) count: Option<u64>,
    /// Exit at the end that each partition has now. Several topics are read one after the other. With --group, only the
    /// assigned partitions count.
    #[arg(long, short)]
    pub(crate) exit: bool,
    /// Exit if no record arrives for this long.
    #[arg(skip)]
    pub(crate) idle_timeout: Option<Duration>,
    /// The output format. JSON has each record's topic, partition, offset, timestamp, key, headers and value.
    #[arg(long, value_enum, default_value_t)]
    pub(crate) output: RecordEncoding,
    /// Print each record with this format string: %t topic, %p partition, %o offset, %T timestamp, %k key, %K key size,
    /// %h headers, %s value, %S value size. A null is printed as NULL, with size -1.
    #[arg(long = "format", short = 'f', value_name = "FORMAT", conflicts_with_all = ["key_separator", "headers"])]
    pub(crate) template: Option<RecordTemplate>,
    /// Print Avro, Protobuf and JSON Schema keys and values as JSON, with the schemas in the cluster's registry.
    #[arg(long, short)]
    pub(crate) decode: bool,
    /// The output format of Kafka's console consumer, which replaces the other options.
    #[arg(skip)]
    pub(crate) console: Option<ConsoleFormat>,
    #[command(flatten)]
    pub(crate) format: LineFormat,
    #[command(flatten)]
    pub(crate) client: KafkaClientArgs,
}

/// Kafka's `isolation.level`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum IsolationLevelArg {
    #[value(name = "read_committed")]
    ReadCommitted,
    #[value(name = "read_uncommitted")]
    ReadUncommitted,
}

impl ConsumeArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        self.consume().map(|_| ExitCode::SUCCESS)
    }

    /// Returns the number of printed records, or `None` if the reader closed the pipe.
    pub(crate) fn consume(mut self) -> anyhow::Result<Option<u64>> {
        let mut named = HashSet::new();
        self.topics.retain(|topic| named.insert(topic.clone()));
        if let Some(until) = self.until {
            if let (Some(StartPosition::Offset(start)), EndPosition::Offset(end))
            | (Some(StartPosition::Time(start)), EndPosition::Time(end)) = (self.offset, until)
            {
                ensure!(start < end, "--until must come after --offset");
            }
            self.exit = true;
            self.from_beginning = self.offset.is_none();
        }
        for hint in self.filter.iter().flat_map(|filter| filter.hints()) {
            eprint_line!("ottla: hint: {hint}");
        }
        if let Some(group) = &self.share_group {
            return super::share::consume(&self, group, self.record_format()?).map(Some);
        }
        ensure!(
            self.topics.len() == 1 || self.partition.is_none(),
            "--partition needs a single topic"
        );
        ensure!(
            !self.exit || !self.topics.iter().any(|topic| topic.starts_with('^')),
            "--exit and --until need the topics' names; `ottla find` searches the topics that match a pattern"
        );
        let (format, config) = (self.record_format()?, self.config()?);
        let has_contact = Arc::new(AtomicBool::new(false));
        let watched = Arc::clone(&has_contact);
        unreachable::watch(&config, move || watched.load(Ordering::Relaxed));
        // This runtime only handles signals. The consumer has its own threads.
        let signals = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .context("cannot start the tokio runtime")?;
        let stop = OnceCell::new();
        let watch_signals = || {
            let _inside = signals.enter();
            let token = stop.get().cloned().map_or_else(signals::watch, Ok)?;
            Ok(stop.get_or_init(|| token).clone())
        };
        // librdkafka does not say in which topic a partition has ended, so the topics are read to their ends one by one.
        let (topics, count) = (std::mem::take(&mut self.topics), self.count);
        let topics_per_turn = if self.exit { 1 } else { topics.len().max(1) };
        let consumed = topics
            .chunks(topics_per_turn)
            .enumerate()
            .try_fold(0, |printed, (turn, topics)| {
                if turn > 0
                    && (count == Some(printed) || stop.get().is_some_and(CancellationToken::is_cancelled))
                {
                    return Ok(printed);
                }
                (self.topics, self.count) = (topics.to_vec(), count.map(|count| count - printed));
                let (config, format) = (config.clone(), format.clone());
                let consumed = match &self.group {
                    Some(group) => self.as_member(config, format, group, &has_contact, watch_signals),
                    None => self.assigned(config, format, &has_contact, watch_signals),
                };
                consumed.map(|more| printed + more)
            });
        signals.shutdown_background();
        match consumed {
            // The reader closed the pipe, as `head` does.
            Err(error) if is_broken_pipe(&error) => Ok(None),
            consumed => consumed.map(Some),
        }
    }

    /// Consumes manually assigned partitions. The lookups before that block, so a signal still ends the process during them.
    fn assigned(
        &self,
        mut config: ClientConfig,
        format: RecordFormat,
        has_contact: &AtomicBool,
        watch_signals: impl FnOnce() -> anyhow::Result<CancellationToken>,
    ) -> anyhow::Result<u64> {
        let default_start = if self.from_beginning {
            StartPosition::Beginning
        } else {
            StartPosition::End
        };
        let start = self.offset.unwrap_or(default_start);
        // A position that retention has deleted would otherwise skip to the end.
        if config.get("auto.offset.reset").is_none()
            && !matches!(start, StartPosition::End | StartPosition::Offset(_))
        {
            config.set("auto.offset.reset", "earliest");
        }
        // No group is joined, but librdkafka requires a group id.
        config
            .set("group.id", "ottla-consume")
            .set("enable.auto.commit", "false")
            .set("enable.partition.eof", "true");
        let consumer: BaseConsumer<PrintingConsumerContext> = config
            .create_with_context(PrintingConsumerContext::new(format, OffsetCommitPolicy::None))
            .context("cannot create a consumer")?;
        // The library asks for its first token by an event, and connects once it has one. Nothing is assigned yet.
        drop(consumer.poll(Duration::ZERO));
        let mut assignment = TopicPartitionList::new();
        for topic in &self.topics {
            for partition in self.partitions(&consumer, topic, configured_servers(&config))? {
                assignment.add_partition_offset(topic, partition, start.to_offset())?;
            }
            has_contact.store(true, Ordering::Relaxed);
        }
        if let StartPosition::Time(_) = start {
            assignment = offsets_at_times(&consumer, assignment)?;
        }
        if self.exit || matches!(start, StartPosition::Time(_) | StartPosition::BeforeEnd(_)) {
            // If a partition has no leader, the consumer waits for one and looks up its own end.
            let _ = self.resolve_ends(&mut assignment);
        }
        if let StartPosition::Offset(wanted) = start {
            if hints::offset_as_time(wanted).is_some() {
                assignment.set_all_offsets(Offset::End)?;
                assignment = offsets_at_times(&consumer, assignment)?;
                if assignment
                    .elements()
                    .iter()
                    .all(|end| end.offset().to_raw() < Some(wanted))
                {
                    hints::unreached_offset("--offset", wanted);
                }
            }
            // As a time, `Beginning` asks for the log start offset.
            assignment.set_all_offsets(Offset::Beginning)?;
            assignment = offsets_at_times(&consumer, assignment)?;
            for mut partition in assignment.elements() {
                let first = partition.offset().to_raw().unwrap_or(0);
                partition.set_offset(Offset::Offset(wanted.max(first)))?;
            }
        }
        // Otherwise a transaction could commit unnoticed between the first fetch and this lookup.
        let ends = self.window_ends(&consumer)?;
        consumer
            .assign(&assignment)
            .context("cannot assign the partitions")?;
        let printed = self.print(&consumer, ends, has_contact, &watch_signals()?);
        super::printing::close(consumer);
        printed
    }

    /// Consumes as a group member, and leaves the group at the end.
    fn as_member(
        &self,
        mut config: ClientConfig,
        format: RecordFormat,
        group: &str,
        has_contact: &AtomicBool,
        watch_signals: impl FnOnce() -> anyhow::Result<CancellationToken>,
    ) -> anyhow::Result<u64> {
        // Auto-commit is on by default, as in Kafka. It is implemented here so that only printed records are committed.
        let commits = commits(&config)?;
        config
            .set("group.id", group)
            .set("enable.auto.commit", "false")
            .set("enable.partition.eof", "true");
        if !matches!(
            self.offset,
            None | Some(StartPosition::Beginning | StartPosition::End)
        ) {
            eprint_line!(
                "ottla: warning: a group starts at its committed offsets, not at --offset; change them with `ottla groups reset-offsets`"
            );
        }
        if config.get("auto.offset.reset").is_none() {
            let from_beginning = self.from_beginning || self.offset == Some(StartPosition::Beginning);
            let reset = if from_beginning { "earliest" } else { "latest" };
            config.set("auto.offset.reset", reset);
        }
        let consumer: BaseConsumer<PrintingConsumerContext> = config
            .create_with_context(PrintingConsumerContext::new(format, commits))
            .context("cannot create a consumer")?;
        let mut log_limiter = ErrorRateLimiter::default();
        let mut is_waiting = (self.exit || self.count > Some(0))
            && self.console.is_none()
            && self.lacks_topics(&consumer, &config, &mut log_limiter)?;
        let stop = &watch_signals()?;
        while is_waiting && !stop.is_cancelled() {
            thread::sleep(POLL_TIMEOUT);
            is_waiting = self.lacks_topics(&consumer, &config, &mut log_limiter)?;
        }
        let topics: Vec<&str> = self.topics.iter().map(String::as_str).collect();
        consumer.subscribe(&topics).context("cannot subscribe")?;
        let consumed = self.print(&consumer, None, has_contact, stop);
        leave_group(consumer);
        consumed
    }

    /// Whether none of the topics exists yet. KIP-848 then reports no error but an empty assignment, which `--exit` would take
    /// for the end. It fails for a cluster at a wrong address, for which a member would wait forever.
    fn lacks_topics(
        &self,
        consumer: &BaseConsumer<PrintingConsumerContext>,
        config: &ClientConfig,
        log_limiter: &mut ErrorRateLimiter,
    ) -> anyhow::Result<bool> {
        // The poll lets the library ask for its token. Without one, it could drop an error that is reported only once.
        if config.get(super::token::FILE_PROPERTY).is_some() {
            drop(consumer.poll(Duration::ZERO));
        }
        let creates_topics = config.get("allow.auto.create.topics") == Some("true");
        let mut missing = 0;
        for topic in self.topics.iter().filter(|topic| !topic.starts_with('^')) {
            let metadata = metadata(consumer, topic, configured_servers(config))?;
            let error = metadata
                .topics()
                .first()
                .and_then(MetadataTopic::error)
                .filter(|_| !creates_topics);
            if let Some(error) = error {
                self.handle_error(
                    consumer,
                    KafkaError::MessageConsumption(error.into()),
                    topic,
                    log_limiter,
                )?;
                missing += 1;
            }
        }
        Ok(missing == self.topics.len())
    }

    fn config(&self) -> anyhow::Result<ClientConfig> {
        let mut config = self.client.config()?;
        let ends_soon = self.exit && !self.until.is_some_and(|until| until.is_pending(wall_ms()));
        shorten_waits(&mut config, ends_soon);
        if let Some(isolation) = self.isolation {
            let level = match isolation {
                IsolationLevelArg::ReadCommitted => "read_committed",
                IsolationLevelArg::ReadUncommitted => "read_uncommitted",
            };
            config.set("isolation.level", level);
        }
        Ok(config)
    }

    fn record_format(&self) -> anyhow::Result<RecordFormat> {
        Ok(match (self.output, &self.template, &self.console) {
            (RecordEncoding::Json, template, _) => {
                ensure!(
                    template.is_none() && !self.format.has_separators(),
                    "--output json prints every field: remove --format, --key-separator and --headers"
                );
                RecordFormat::Json
            }
            (_, Some(template), _) => RecordFormat::Template(template.clone()),
            (_, _, Some(console)) => RecordFormat::Console(console.clone()),
            _ => RecordFormat::Line(self.format.clone()),
        })
    }

    fn partitions(
        &self,
        consumer: &BaseConsumer<PrintingConsumerContext>,
        topic: &str,
        servers: &str,
    ) -> anyhow::Result<Vec<i32>> {
        let metadata = metadata(consumer, topic, servers)?;
        let found = metadata
            .topics()
            .first()
            .context("the metadata response does not include the topic")?;
        if let Some(error) = found.error() {
            let code = RDKafkaErrorCode::from(error);
            return Err(self
                .mistake(code, topic)
                .unwrap_or_else(|| anyhow!("topic {topic}: {code}")));
        }
        let all: Vec<i32> = found
            .partitions()
            .iter()
            .map(rdkafka::metadata::MetadataPartition::id)
            .collect();
        match self.partition {
            None => Ok(all),
            Some(partition) => {
                ensure!(
                    all.contains(&partition),
                    "topic {topic} has no partition {partition}"
                );
                Ok(vec![partition])
            }
        }
    }

    /// Whether `--exit` or `--until` ends the command now.
    fn is_done(
        &self,
        consumer: &BaseConsumer<PrintingConsumerContext>,
        ends: Option<&FixedEnds>,
    ) -> anyhow::Result<bool> {
        let printing = consumer.context();
        Ok(self.exit
            && (self.group.is_none() || printing.has_joined())
            && !self.until.is_some_and(|until| until.is_pending(wall_ms()))
            && printing.is_done(consumer)?
            && match ends {
                Some(ends) => ends.awaited_partition(consumer)?.is_none(),
                None => self.time_window().is_none(),
            })
    }

    /// Whether to stop at the end offsets of this moment. A consumer never reaches the moving end of a busy topic.
    fn needs_fixed_ends(&self) -> bool {
        self.exit && !matches!(self.until, Some(EndPosition::Time(_)))
    }

    /// The timestamps to print. Producers choose them, so such records can be anywhere up to the end of a partition. A group has
    /// no window: it stops at the first later record, which it would lose by committing an offset beyond it.
    fn time_window(&self) -> Option<Range<i64>> {
        match (self.offset, self.until.filter(|_| self.group.is_none())?) {
            (Some(StartPosition::Time(start)), EndPosition::Time(end)) => Some(start..end),
            (_, EndPosition::Time(end)) => Some(i64::MIN..end),
            _ => None,
        }
    }

    /// Whether this record and all later ones of its partition are beyond `end` or the time window.
    fn ends_partition(&self, end: EndPosition, record: &impl Message) -> bool {
        let Some(window) = self.time_window() else {
            return end.is_reached_by(record);
        };
        // Append times are in order.
        matches!(record.timestamp(), Timestamp::LogAppendTime(time) if time >= window.end)
            || matches!(end, EndPosition::Offset(_)) && end.is_reached_by(record)
    }

    /// Stops reading the partition of a record that has reached `--until`.
    fn finish_partition(
        &self,
        consumer: &BaseConsumer<PrintingConsumerContext>,
        record: &impl Message,
    ) -> anyhow::Result<()> {
        consumer.context().finish(record.partition());
        // A pause would outlast a rebalance, after which a member has to find the position again.
        if self.group.is_none() {
            let mut partition = TopicPartitionList::new();
            partition.add_partition(record.topic(), record.partition());
            consumer.pause(&partition)?;
        }
        Ok(())
    }

    /// Says why no record arrives although the end is not reached.
    fn explain_wait(
        &self,
        consumer: &BaseConsumer<PrintingConsumerContext>,
        ends: Option<&FixedEnds>,
    ) -> anyhow::Result<()> {
        match ends.map_or(Ok(None), |ends| ends.awaited_partition(consumer))? {
            Some(partition) => eprint_line!(
                "ottla: waiting for an open transaction, which holds back records of partition {partition} from before the \
                 end time. --isolation read_uncommitted does not wait, but also prints aborted records"
            ),
            None => hints::delivery_delay(&self.client.target(), &self.topics[0]),
        }
        Ok(())
    }

    /// Explains a result that may be unexpected. `highest_offset` is that of all records that arrived.
    fn print_hints(&self, printed: u64, skipped: u64, highest_offset: i64) {
        // A topic with offsets of this size would have come close to it.
        if let Some(EndPosition::Offset(until)) = self.until
            && highest_offset < until / 2
        {
            hints::unreached_offset("--until", until);
        }
        if self.filter.is_some() && printed == 0 {
            let starts_at_end = self.offset.is_none() && !self.from_beginning && self.group.is_none();
            let advice = if starts_at_end {
                "; add --from-beginning to search the existing records"
            } else {
                ""
            };
            eprint_line!(
                "ottla: none of {skipped} records matched the filter in {}{advice}",
                self.topics[0]
            );
        }
    }

    /// Prints records until the limit is reached or `stop` is cancelled, then commits their offsets. Returns their number.
    fn print(
        &self,
        consumer: &BaseConsumer<PrintingConsumerContext>,
        mut fixed_ends: Option<FixedEnds>,
        has_contact: &AtomicBool,
        stop: &CancellationToken,
    ) -> anyhow::Result<u64> {
        let printing = consumer.context();
        let mut log_limiter = ErrorRateLimiter::default();
        let is_lossless = self.decode && matches!(self.output, RecordEncoding::Json);
        let mut decoder = (self.decode || self.filter.is_some())
            .then(|| ConsumedRecordDecoder::new(SchemaCodec::new(self.client.target()), is_lossless));
        let mut committed = Instant::now();
        let (mut printed, mut skipped, mut highest_offset) = (0_u64, 0_u64, 0);
        let mut owes_delay_hint = self.exit;
        let (mut last_record, window) = (Instant::now(), self.time_window());
        while self.count.is_none_or(|count| printed < count) && !stop.is_cancelled() {
            if printing
                .interval()
                .is_some_and(|interval| committed.elapsed() >= interval)
            {
                // The next commit covers the offsets of a failed one.
                match printing.commit(consumer) {
                    Err(error) if is_broken_pipe(&error) => return Err(error),
                    Err(error) if !is_retriable_commit_error(&error) => {
                        eprint_line!("ottla: offsets were not committed: {error:#}");
                    }
                    Ok(()) | Err(_) => {}
                }
                committed = Instant::now();
            }
            if window.is_some() && fixed_ends.is_none() {
                fixed_ends = self.window_ends(consumer)?;
            }
            // The reader of a pipe gets all lines before this waits for more.
            let mut event = consumer.poll(Duration::ZERO);
            if event.is_none() {
                printing.flush()?;
                event = consumer.poll(POLL_TIMEOUT);
            }
            if printing.has_joined() {
                has_contact.store(true, Ordering::Relaxed);
            }
            let is_idle = self
                .idle_timeout
                .is_some_and(|timeout| last_record.elapsed() >= timeout);
            if is_idle && !matches!(event, Some(Ok(_))) {
                break;
            }
            let mut end = self.until;
            if let Some(Ok(message)) = &event {
                if fixed_ends.is_none() && self.needs_fixed_ends() {
                    fixed_ends = Some(self.end_offsets(consumer)?);
                }
                let fixed = fixed_ends
                    .as_ref()
                    .and_then(|ends| ends.offsets.get(&message.partition()));
                end = fixed.map(|&offset| EndPosition::Offset(offset)).or(end);
            }
            match event {
                None => {
                    if owes_delay_hint && last_record.elapsed() >= DELAY_HINT_AFTER {
                        owes_delay_hint = false;
                        self.explain_wait(consumer, fixed_ends.as_ref())?;
                    }
                }
                Some(Ok(message)) if end.is_some() && printing.is_finished(message.partition()) => {}
                Some(Ok(message)) if end.is_some_and(|end| self.ends_partition(end, &message)) => {
                    highest_offset = highest_offset.max(message.offset());
                    self.finish_partition(consumer, &message)?;
                }
                Some(Ok(message)) if is_outside(window.as_ref(), &message) => {
                    printing.skip(&message)?;
                    last_record = Instant::now();
                    if end != Some(EndPosition::Offset(message.offset() + 1)) {
                        continue;
                    }
                    self.finish_partition(consumer, &message)?;
                }
                Some(Ok(message)) => {
                    highest_offset = highest_offset.max(message.offset());
                    let decoded = decoder.as_mut().map(|decoder| decoder.decode(&message));
                    let decoded = decoded.transpose()?.unwrap_or_default();
                    if self
                        .filter
                        .as_ref()
                        .is_none_or(|filter| filtering::matches(filter, &message, &decoded))
                    {
                        if printed == 0
                            && !self.decode
                            && self.console.is_none()
                            && self.output == RecordEncoding::Text
                        {
                            hints::undecoded_value(&message);
                        }
                        printing.print(
                            &message,
                            &if self.decode {
                                decoded
                            } else {
                                DecodedRecord::default()
                            },
                        )?;
                        printed += 1;
                    } else {
                        printing.skip(&message)?;
                        skipped += 1;
                    }
                    last_record = Instant::now();
                    if end != Some(EndPosition::Offset(message.offset() + 1)) {
                        continue;
                    }
                    self.finish_partition(consumer, &message)?;
                }
                Some(Err(KafkaError::PartitionEOF(partition))) => printing.reached_end(partition),
                Some(Err(error)) => {
                    // The error does not say which topic it is about.
                    let topics = self.topics.join(" or ");
                    if let Err(error) = self.handle_error(consumer, error, &topics, &mut log_limiter) {
                        // The records that were read so far are still printed and committed.
                        if let Err(commit_error) = commit_before_exit(consumer) {
                            eprint_line!("ottla: {commit_error:#}");
                        }
                        return Err(error);
                    }
                    continue;
                }
            }
            if self.is_done(consumer, fixed_ends.as_ref())? {
                self.print_hints(printed, skipped, highest_offset);
                break;
            }
        }
        commit_before_exit(consumer).map(|()| printed)
    }
}

/// Replaces librdkafka's waits, unless the user has chosen them. It would stop fetching for a second whenever its queue is
/// full, and it reports a partition's end only after a fetch has waited in vain.
fn shorten_waits(config: &mut ClientConfig, ends_soon: bool) {
    let keys = [
        Some("fetch.queue.backoff.ms"),
        ends_soon.then_some("fetch.wait.max.ms"),
    ];
    for key in keys.into_iter().flatten() {
        if config.get(key).is_none() {
            config.set(key, "10");
        }
    }
}

fn is_outside(window: Option<&Range<i64>>, record: &impl Message) -> bool {
    window.is_some_and(|window| !window.contains(&record.timestamp().to_millis().unwrap_or(-1)))
}

fn metadata(
    consumer: &BaseConsumer<PrintingConsumerContext>,
    topic: &str,
    servers: &str,
) -> anyhow::Result<Metadata> {
    let metadata = consumer.fetch_metadata(Some(topic), LOOKUP_TIMEOUT);
    metadata
        .with_context(|| format!("the cluster's metadata could not be fetched; is it running at {servers}?"))
}

/// Closes the consumer, which leaves its group. librdkafka's close has no timeout and can hang during a cooperative rebalance,
/// so it runs on a thread that is abandoned if it takes too long.
fn leave_group(consumer: BaseConsumer<PrintingConsumerContext>) {
    const CLOSE_TIMEOUT: Duration = Duration::from_secs(15);

    let (closed, is_closed) = std::sync::mpsc::channel();
    thread::spawn(move || {
        super::printing::close(consumer);
        let _ = closed.send(());
    });
    if is_closed.recv_timeout(CLOSE_TIMEOUT).is_err() {
        eprint_line!(
            "ottla: leaving the group timed out after {CLOSE_TIMEOUT:?}; the coordinator removes this member when its session expires"
        );
    }
}

/// Commits the printed offsets before the member leaves. During a rebalance it waits for librdkafka to finish
/// rejoining.
fn commit_before_exit(consumer: &BaseConsumer<PrintingConsumerContext>) -> anyhow::Result<()> {
    let deadline = Instant::now() + FINAL_COMMIT_TIMEOUT;
    loop {
        match consumer.context().commit(consumer) {
            Err(error) if is_retriable_commit_error(&error) && Instant::now() < deadline => {
                thread::sleep(POLL_TIMEOUT);
            }
            committed => return committed.context("cannot commit the offsets of the printed records"),
        }
    }
}

/// Derives the commit policy from librdkafka's `enable.auto.commit` and `auto.commit.interval.ms`.
fn commits(config: &ClientConfig) -> anyhow::Result<OffsetCommitPolicy> {
    let wanted = match config.get("enable.auto.commit") {
        None => true,
        Some(value) => match value.to_ascii_lowercase().as_str() {
            "true" | "t" | "1" => true,
            "false" | "f" | "0" => false,
            _ => bail!("enable.auto.commit={value} is neither true nor false"),
        },
    };
    let interval = match config.get("auto.commit.interval.ms") {
        None => COMMIT_INTERVAL,
        Some(ms) => {
            let ms = ms
                .parse()
                .with_context(|| format!("auto.commit.interval.ms={ms} is not a number of milliseconds"))?;
            Duration::from_millis(ms)
        }
    };
    Ok(match interval {
        _ if !wanted => OffsetCommitPolicy::None,
        Duration::ZERO => OffsetCommitPolicy::OnRevokeAndExit,
        interval => OffsetCommitPolicy::Every(interval),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commits_with(settings: &[(&str, &str)]) -> Option<OffsetCommitPolicy> {
        let mut config = ClientConfig::new();
        for (name, value) in settings {
            config.set(*name, *value);
        }
        commits(&config).ok()
    }

    #[test]
    fn waits_are_short_unless_the_user_has_chosen_them() {
        let mut config = ClientConfig::new();
        shorten_waits(&mut config, false);
        assert_eq!(config.get("fetch.queue.backoff.ms"), Some("10"));
        assert_eq!(
            config.get("fetch.wait.max.ms"),
            None,
            "an endless consumer would poll"
        );
        shorten_waits(config.set("fetch.queue.backoff.ms", "300"), true);
        assert_eq!(config.get("fetch.queue.backoff.ms"), Some("300"));
        assert_eq!(config.get("fetch.wait.max.ms"), Some("10"));
    }

    #[test]
    fn commit_settings_follow_librdkafka() {
        let every = |ms| Some(OffsetCommitPolicy::Every(Duration::from_millis(ms)));
        assert_eq!(commits_with(&[]), every(5000));
        for (value, expected) in [
            ("true", every(5000)),
            ("True", every(5000)),
            ("t", every(5000)),
            ("1", every(5000)),
            ("false", Some(OffsetCommitPolicy::None)),
            ("FALSE", Some(OffsetCommitPolicy::None)),
            ("f", Some(OffsetCommitPolicy::None)),
            ("0", Some(OffsetCommitPolicy::None)),
            ("yes", None),
            ("", None),
        ] {
            assert_eq!(
                commits_with(&[("enable.auto.commit", value)]),
                expected,
                "{value}"
            );
        }
        for (value, expected) in [
            ("100", every(100)),
            ("0", Some(OffsetCommitPolicy::OnRevokeAndExit)),
            ("-1", None),
        ] {
            assert_eq!(
                commits_with(&[("auto.commit.interval.ms", value)]),
                expected,
                "{value}"
            );
        }
    }
}
