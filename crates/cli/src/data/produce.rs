//! `ottla produce`: one record a line, acknowledged by all in-sync replicas.

use std::{
    error::Error,
    io::{BufRead, IsTerminal},
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, bail};
use indicatif::{ProgressBar, ProgressStyle};
use rdkafka::{
    ClientContext, Message,
    client::OAuthToken,
    error::{KafkaError, RDKafkaErrorCode},
    message::{Header, OwnedHeaders},
    producer::{BaseRecord, DeliveryResult, Producer as _, ProducerContext, ThreadedProducer},
};

use super::{KafkaClientArgs, lines::LineFormat, stall, token};
use crate::printable::eprint_line;

/// Write lines from standard input to a topic.
#[derive(Debug, clap::Args)]
pub struct ProduceArgs {
    /// The topic.
    pub(crate) topic: String,
    /// Write to this partition instead of partitioning by key.
    #[arg(long, short)]
    pub(crate) partition: Option<i32>,
    #[command(flatten)]
    pub(crate) format: LineFormat,
    #[command(flatten)]
    pub(crate) client: KafkaClientArgs,
}

/// Counts the sent, acknowledged and failed records.
#[derive(Default)]
pub(super) struct DeliveryCounts {
    sent: AtomicU64,
    acknowledged: AtomicU64,
    failed: AtomicU64,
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
}

impl ProducerContext for DeliveryReportContext {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        match result {
            Ok(_) => {
                self.0.acknowledged.fetch_add(1, Ordering::Relaxed);
            }
            Err((error, message)) => {
                // Only the first failures are printed. The rest are counted.
                if self.0.failed.fetch_add(1, Ordering::Relaxed) < 5 {
                    eprint_line!(
                        "ottla: a record for partition {} failed: {error}",
                        message.partition()
                    );
                }
            }
        }
    }
}

impl ProduceArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let mut config = self.client.config()?;
        // These are defaults. Properties from the command line take precedence.
        for (key, value) in [
            ("acks", "all"),
            ("enable.idempotence", "true"),
            ("linger.ms", "5"),
        ] {
            if config.get(key).is_none() {
                config.set(key, value);
            }
        }
        let counts = Arc::new(DeliveryCounts::default());
        let producer: ThreadedProducer<DeliveryReportContext> = config
            .create_with_context(DeliveryReportContext(Arc::clone(&counts)))
            .context("cannot create a producer")?;
        let target = self.client.target();
        stall::watch(Arc::clone(&counts), target, self.topic.clone(), self.partition);
        let progress = progress();
        for line in std::io::stdin().lock().lines() {
            let line = line.context("cannot read standard input")?;
            self.send(&producer, &line)
                .with_context(|| format!("line {}", counts.sent() + 1))?;
            counts.sent.fetch_add(1, Ordering::Relaxed);
            progress.set_position(counts.acknowledged());
        }
        producer
            .flush(Duration::from_secs(300))
            .context("some records were not acknowledged")?;
        progress.finish_and_clear();
        let (sent, failed) = (counts.sent(), counts.failed.load(Ordering::Relaxed));
        if failed > 0 {
            bail!("{failed} of {sent} records were not acknowledged");
        }
        if std::io::stderr().is_terminal() {
            eprint_line!("{sent} records acknowledged");
        }
        Ok(ExitCode::SUCCESS)
    }

    fn send(&self, producer: &ThreadedProducer<DeliveryReportContext>, line: &str) -> anyhow::Result<()> {
        let cut = self.format.parse(line)?;
        let mut record: BaseRecord<'_, str, str> = BaseRecord::to(&self.topic).payload(cut.value);
        if let Some(key) = cut.key {
            record = record.key(key);
        }
        if let Some(partition) = self.partition {
            record = record.partition(partition);
        }
        if !cut.headers.is_empty() {
            let headers = cut
                .headers
                .into_iter()
                .fold(OwnedHeaders::new(), |headers, (key, value)| {
                    headers.insert(Header {
                        key,
                        value: Some(value),
                    })
                });
            record = record.headers(headers);
        }
        loop {
            match producer.send(record) {
                Ok(()) => return Ok(()),
                Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), back)) => {
                    record = back;
                    producer.poll(Duration::from_millis(50));
                    // Acknowledgements empty the queue; waiting for one is not a sleep.
                }
                Err((error, _)) => return Err(error.into()),
            }
        }
    }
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
