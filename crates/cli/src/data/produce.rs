//! `ottla produce`: one record a line, acknowledged by all in-sync replicas.

use std::{
    error::Error,
    io::{IsTerminal, StdinLock},
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, bail, ensure};
use indicatif::{ProgressBar, ProgressStyle};
use protocol::grpc::v1::KeyHash;
use rdkafka::{
    ClientConfig, ClientContext, Message,
    client::OAuthToken,
    error::{KafkaError, RDKafkaErrorCode},
    producer::{BaseRecord, DeliveryResult, Producer as _, ProducerContext, ThreadedProducer},
};
use schemas::payload::RecordPart;
use security::acl::{Operation, ResourceType};

use super::csv_input::{CsvOptions, CsvRecords};
use super::destination::Destination;
use super::encoding::{InputRecordEncoder, SchemaOptions};
use super::input_lines::InputLines;
use super::lines::{InputRecord, LineFormat, RecordEncoding};
use super::schema_codec::SchemaCodec;
use super::{KafkaClientArgs, hints, json_record, stall, token, unreachable};
use crate::admin::{OutputFormat, OutputTable};
use crate::printable::eprint_line;
use crate::profiles::PARTITIONERS;

/// librdkafka's default for `message.max.bytes`.
const DEFAULT_MAX_RECORD_BYTES: u64 = 1_000_000;
/// How much longer than its record a line may be. JSON can need six characters for one byte.
const MAX_LINE_BYTES_PER_RECORD_BYTE: u64 = 8;
const FLUSH_TIMEOUT: Duration = Duration::from_secs(300);
/// How long to wait for acknowledgements before checking again. The library's waits do not end early when they arrive.
const WAIT_STEP: Duration = Duration::from_millis(2);
const PRODUCER_ID_RETRY: Duration = Duration::from_millis(500);

/// The format of standard input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum InputFormat {
    /// Plain lines.
    #[default]
    #[value(alias = "table")]
    Text,
    /// One JSON object per line.
    Json,
    /// A header, and rows that become JSON objects.
    Csv,
}

enum Input<'a> {
    Lines(InputLines<StdinLock<'static>>),
    Csv(Box<CsvRecords<'a>>),
}

impl Input<'_> {
    /// The line on which the last record or error began.
    fn line(&self) -> u64 {
        match self {
            Self::Lines(lines) => lines.number(),
            Self::Csv(records) => records.line(),
        }
    }
}

/// Write lines from standard input to a topic.
#[derive(Debug, clap::Args)]
pub struct ProduceArgs {
    /// The topic.
    pub(crate) topic: String,
    /// Write to this partition instead of partitioning by key.
    #[arg(long, short)]
    pub(crate) partition: Option<i32>,
    /// How keys are hashed: with crc32 like librdkafka, with fnv1a like Sarama and kafka-go, or with murmur2 like the Java
    /// client, the console and gRPC.
    /// [default: the hash of the topic's latest keys, or else murmur2]
    #[arg(long, value_parser = PARTITIONERS)]
    pub(crate) partitioner: Option<String>,
    /// The input format. JSON is what `ottla consume --output json` prints; its records keep their partitions and
    /// timestamps.
    #[arg(long, value_enum, default_value_t)]
    pub(crate) input: InputFormat,
    /// With --input json, partition by key instead of keeping each record's partition.
    #[arg(long, conflicts_with = "partition")]
    pub(crate) repartition: bool,
    /// With --input json, write a record even if the topic's retention has already passed its timestamp.
    #[arg(long)]
    pub(crate) allow_expired: bool,
    /// With json, print the numbers of acknowledged and failed records at the end.
    #[arg(long, value_enum, default_value_t)]
    pub(crate) output: RecordEncoding,
    #[command(flatten)]
    pub(crate) format: LineFormat,
    #[command(flatten)]
    pub(crate) csv: CsvOptions,
    #[command(flatten)]
    pub(crate) schemas: SchemaOptions,
    #[command(flatten)]
    pub(crate) client: KafkaClientArgs,
}

/// Counts the sent, acknowledged and failed records.
#[derive(Default)]
pub(super) struct DeliveryCounts {
    sent: AtomicU64,
    acknowledged: AtomicU64,
    failed: AtomicU64,
    /// Whether a record has failed for lack of an ACL.
    is_denied: AtomicBool,
}

impl DeliveryCounts {
    pub(super) fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// The number of records that were acknowledged or have failed.
    pub(super) fn settled(&self) -> u64 {
        self.acknowledged() + self.failed.load(Ordering::Relaxed)
    }
}

struct DeliveryReportContext(Arc<DeliveryCounts>);

impl ClientContext for DeliveryReportContext {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn generate_oauth_token(&self, file: Option<&str>) -> Result<OAuthToken, Box<dyn Error>> {
        token::read(file)
    }

    fn error(&self, _: KafkaError, reason: &str) {
        super::probe::warn_of_rejected_certificate(reason);
    }
}

impl ProducerContext for DeliveryReportContext {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        match result {
            Ok(_) => {
                self.0.acknowledged.fetch_add(1, Ordering::Relaxed);
            }
            Err((error, _)) if error.rdkafka_error_code().is_some_and(is_denial) => {
                self.0.is_denied.store(true, Ordering::Relaxed);
                self.0.failed.fetch_add(1, Ordering::Relaxed);
            }
            // A fatal error has purged the queue, and is reported at the end.
            Err((KafkaError::MessageProduction(RDKafkaErrorCode::PurgeQueue), _)) => {
                self.0.failed.fetch_add(1, Ordering::Relaxed);
            }
            Err((error, message)) => {
                // Only the first failures are printed. The rest are counted.
                if self.0.failed.fetch_add(1, Ordering::Relaxed) < 5 {
                    let partition = message.partition();
                    let reason = match error.rdkafka_error_code() {
                        Some(RDKafkaErrorCode::UnknownPartition) => {
                            missing_partition(message.topic(), partition)
                        }
                        // librdkafka drops the broker's message, and this is its only reason for the code.
                        Some(RDKafkaErrorCode::PolicyViolation) => format!(
                            "{error}: topic {} is a read-only mirror; write to its source, or promote its link, which \
                             `ottla mirror list` shows",
                            message.topic()
                        ),
                        Some(RDKafkaErrorCode::InvalidTopic) => invalid_topic(error, message.topic()),
                        _ => error.to_string(),
                    };
                    eprint_line!("ottla: a record for partition {partition} failed: {reason}");
                }
            }
        }
    }
}

impl ProduceArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        ensure!(
            !self.repartition || self.input == InputFormat::Json,
            "--repartition needs --input json"
        );
        ensure!(
            !self.allow_expired || self.input == InputFormat::Json,
            "--allow-expired needs --input json"
        );
        ensure!(
            self.input == InputFormat::Csv || self.csv == CsvOptions::default(),
            "--columns, --has-header, --totals-row, --key-column, --json-columns, --separator, --decimal-mark and --encoding \
             need --input csv"
        );
        match self.input {
            InputFormat::Text => {}
            InputFormat::Csv => ensure!(
                !self.format.has_separators(),
                "--input csv takes its keys from --key-column: remove --key-separator and --headers"
            ),
            InputFormat::Json => ensure!(
                !self.format.has_separators(),
                "--input json has its own keys and headers: remove --key-separator and --headers"
            ),
        }
        let mut config = self.client.config()?;
        let mut encoder =
            InputRecordEncoder::new(SchemaCodec::new(self.client.target()), &self.topic, &self.schemas)?;
        let mut is_hash_open = self.partitioner.is_none() && config.get("partitioner").is_none();
        let partitioner = librdkafka_partitioner(match self.partitioner.as_deref() {
            Some("crc32") => KeyHash::Crc32,
            Some("fnv1a") => KeyHash::Fnv1a,
            _ => KeyHash::Murmur2,
        });
        // These are defaults. Properties from the command line take precedence.
        for (key, value) in [
            ("acks", "all"),
            ("enable.idempotence", "true"),
            ("linger.ms", "5"),
            ("partitioner", partitioner),
        ] {
            if config.get(key).is_none() {
                config.set(key, value);
            }
        }
        if std::io::stderr().is_terminal() {
            hints::missing_topic(&self.client.target(), &self.topic);
        }
        let (mut has_plain_json, mut is_producer_new) = (false, true);
        let counts = Arc::new(DeliveryCounts::default());
        let mut producer = create_producer(&config, &counts)?;
        let mut destination = Destination::new(&self.client, &self.topic);
        let target = self.client.target();
        stall::watch(Arc::clone(&counts), target, self.topic.clone(), self.partition);
        let watched = Arc::clone(&counts);
        unreachable::watch(&config, move || watched.settled() > 0);
        let max_record_bytes = config.get("message.max.bytes").and_then(|text| text.parse().ok());
        let max_record_bytes = max_record_bytes.unwrap_or(DEFAULT_MAX_RECORD_BYTES);
        let max_line_bytes = max_record_bytes * MAX_LINE_BYTES_PER_RECORD_BYTE;
        let stdin = std::io::stdin().lock();
        let mut input = if self.input == InputFormat::Csv {
            let schemas = [RecordPart::Key, RecordPart::Value].map(|part| encoder.schema(part));
            Input::Csv(Box::new(CsvRecords::open(
                stdin,
                &self.csv,
                schemas,
                max_line_bytes,
            )?))
        } else {
            Input::Lines(InputLines::new(stdin, max_line_bytes))
        };
        let progress = progress();
        let shows_progress = !progress.is_hidden();
        let mut send_all = || {
            while let Some(record) = self.read(&mut input, &mut encoder)? {
                if is_hash_open && record.key.is_some() && self.partition_of(&record).is_none() {
                    is_hash_open = false;
                    let found = librdkafka_partitioner(destination.key_hash(producer.client())?);
                    if found != partitioner {
                        // A producer's partitioner is fixed. The flush keeps the records in order.
                        flush(&producer)?;
                        producer = create_producer(config.set("partitioner", found), &counts)?;
                        is_producer_new = true;
                    }
                }
                // librdkafka replaces 0 with the current time.
                if let Some(timestamp_ms @ 1..) = record.timestamp
                    && !self.allow_expired
                {
                    destination.check_timestamp(producer.client(), timestamp_ms)?;
                }
                if !has_plain_json && record.value.as_ref().is_some_and(|value| value.starts_with(b"{")) {
                    has_plain_json = true;
                    hints::unused_schema(&self.client.target(), &self.topic);
                }
                ensure!(
                    !counts.is_denied.load(Ordering::Relaxed),
                    "an earlier record was denied"
                );
                self.send(&producer, &record)?;
                // Only a record that was queued before the metadata arrived gets the broker's own error.
                if std::mem::take(&mut is_producer_new) {
                    prompt_producer_id(&producer, &self.topic);
                }
                counts.sent.fetch_add(1, Ordering::Relaxed);
                // Even a hidden bar would read the clock.
                if shows_progress {
                    progress.set_position(counts.acknowledged());
                }
            }
            anyhow::Ok(())
        };
        let input_result = send_all();
        // The records before a bad line are delivered too, so that the user knows where to resume.
        let flushed = flush(&producer);
        progress.finish_and_clear();
        let (sent, acknowledged) = (counts.sent(), counts.acknowledged());
        let failed = sent.saturating_sub(acknowledged);
        if self.output == RecordEncoding::Json {
            let mut rows = OutputTable::new(["topic", "acknowledged", "failed"]);
            rows.push([self.topic.as_str().into(), acknowledged.into(), failed.into()]);
            rows.print(OutputFormat::Json);
        }
        if input_result.is_err() && sent > 0 {
            let advice = if self.input == InputFormat::Csv && self.csv.has_header_row() {
                "; to resume, remove their rows but keep the header"
            } else {
                ""
            };
            eprint_line!(
                "ottla: {acknowledged} of the {sent} records before line {} were acknowledged{advice}",
                input.line()
            );
        }
        let send_error = input_result
            .as_ref()
            .err()
            .and_then(|error| error.downcast_ref::<KafkaError>()?.rdkafka_error_code());
        let fatal_error = producer.client().fatal_error().map(|(code, _)| code);
        if counts.is_denied.load(Ordering::Relaxed)
            || send_error.into_iter().chain(fatal_error).any(is_denial)
        {
            let denial = self
                .client
                .denial(Operation::Write, ResourceType::Topic, &self.topic);
            bail!(
                "{denial}, or CREATE if the topic does not exist; {acknowledged} records were acknowledged"
            );
        }
        if let Some((_, reason)) = producer.client().fatal_error() {
            eprint_line!("ottla: the producer has failed: {reason}");
        }
        input_result.with_context(|| format!("line {}", input.line()))?;
        flushed.context("some records were not acknowledged")?;
        if counts.failed.load(Ordering::Relaxed) > 0 {
            bail!("{failed} of {sent} records were not acknowledged");
        }
        if std::io::stderr().is_terminal() {
            eprint_line!("{sent} records acknowledged");
        }
        // The process is about to exit, and dropping the producer would wait up to 100 ms for its thread.
        std::mem::forget(producer);
        Ok(ExitCode::SUCCESS)
    }

    /// Reads and encodes the next record.
    fn read(
        &self,
        input: &mut Input<'_>,
        encoder: &mut InputRecordEncoder,
    ) -> anyhow::Result<Option<InputRecord>> {
        match input {
            Input::Lines(lines) => {
                while let Some(line) = lines.read()? {
                    if let Some(record) = self.parse(line, encoder)? {
                        return Ok(Some(record));
                    }
                }
            }
            Input::Csv(records) => {
                if let Some(mut record) = records.read()? {
                    encoder.encode(&mut record, None)?;
                    return Ok(Some(record));
                }
            }
        }
        Ok(None)
    }

    /// Parses a line. A blank line is skipped if the format has no record that it could stand for.
    fn parse(&self, line: &str, encoder: &mut InputRecordEncoder) -> anyhow::Result<Option<InputRecord>> {
        let parsed = if self.input == InputFormat::Json {
            json_record::parse_with_schemas(line).map(|(record, fields)| (record, Some(fields)))
        } else {
            self.format.parse(line).map(|record| (record, None))
        };
        if line.trim().is_empty() && (parsed.is_err() || encoder.encodes_values()) {
            return Ok(None);
        }
        let (mut record, fields) = parsed?;
        encoder.encode(&mut record, fields)?;
        Ok(Some(record))
    }

    /// The record's partition, unless the partitioner chooses it.
    fn partition_of(&self, input: &InputRecord) -> Option<i32> {
        self.partition
            .or_else(|| input.partition.filter(|_| !self.repartition))
    }

    fn send(
        &self,
        producer: &ThreadedProducer<DeliveryReportContext>,
        input: &InputRecord,
    ) -> anyhow::Result<()> {
        let mut record: BaseRecord<'_, [u8], [u8]> = BaseRecord::to(&self.topic);
        record.payload = input.value.as_deref();
        record.key = input.key.as_deref();
        record.timestamp = input.timestamp;
        record.partition = self.partition_of(input);
        record.headers = (!input.headers.is_empty()).then(|| input.owned_headers());
        loop {
            match producer.send(record) {
                Ok(()) => return Ok(()),
                Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), back)) => {
                    record = back;
                    producer.poll(WAIT_STEP);
                }
                Err((KafkaError::MessageProduction(RDKafkaErrorCode::UnknownPartition), back)) => {
                    bail!(
                        "{}",
                        missing_partition(&self.topic, back.partition.unwrap_or_default())
                    );
                }
                Err((error @ KafkaError::MessageProduction(RDKafkaErrorCode::InvalidTopic), _)) => {
                    bail!("{}", invalid_topic(&error, &self.topic));
                }
                Err((error, _)) => return Err(error.into()),
            }
        }
    }
}

fn librdkafka_partitioner(hash: KeyHash) -> &'static str {
    match hash {
        KeyHash::Crc32 => "consistent_random",
        KeyHash::Fnv1a => "fnv1a_random",
        KeyHash::Murmur2 | KeyHash::Mixed | KeyHash::Unknown => "murmur2_random",
    }
}

fn create_producer(
    config: &ClientConfig,
    counts: &Arc<DeliveryCounts>,
) -> anyhow::Result<ThreadedProducer<DeliveryReportContext>> {
    let producer = config.create_with_context(DeliveryReportContext(Arc::clone(counts)));
    producer.context("cannot create a producer")
}

/// librdkafka asks for a producer id after a metadata response if it is connected to one of the listed brokers, and otherwise
/// only every [`PRODUCER_ID_RETRY`]. The first response comes from a bootstrap server, so it takes a second one.
fn prompt_producer_id(producer: &ThreadedProducer<DeliveryReportContext>, topic: &str) {
    let fetch = |_| {
        producer
            .client()
            .fetch_metadata(Some(topic), PRODUCER_ID_RETRY)
            .map(drop)
    };
    // Sending the records reports any lasting error.
    let _ = (0..2).try_for_each(fetch);
}

/// Waits until every record is acknowledged or has failed.
fn flush(producer: &ThreadedProducer<DeliveryReportContext>) -> Result<(), KafkaError> {
    let deadline = Instant::now() + FLUSH_TIMEOUT;
    loop {
        match producer.flush(WAIT_STEP) {
            Err(KafkaError::Flush(RDKafkaErrorCode::OperationTimedOut)) if Instant::now() < deadline => {}
            flushed => return flushed,
        }
    }
}

/// A user who may write to no topic is already denied a producer id, with the cluster's error code.
fn is_denial(code: RDKafkaErrorCode) -> bool {
    matches!(
        code,
        RDKafkaErrorCode::TopicAuthorizationFailed | RDKafkaErrorCode::ClusterAuthorizationFailed
    )
}

/// A Metadata response has no message that could say why automatic creation has failed.
fn invalid_topic(error: &KafkaError, topic: &str) -> String {
    format!(
        "{error}: only the cluster writes to {topic:?}, or its name is not allowed; `ottla topics create` says why"
    )
}

fn missing_partition(topic: &str, partition: i32) -> String {
    format!(
        "topic {topic} has no partition {partition}: choose one with --partition, or use --repartition with JSON input"
    )
}

/// Creates the progress indicator for acknowledged records. It is hidden unless standard error is a terminal.
fn progress() -> ProgressBar {
    if !std::io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let style = ProgressStyle::with_template("{pos} records acknowledged, {per_sec}")
        .unwrap_or_else(|_| ProgressStyle::default_spinner());
    ProgressBar::no_length().with_style(style)
}
