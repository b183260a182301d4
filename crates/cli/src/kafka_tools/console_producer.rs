//! `kafka-console-producer`, on top of `ottla produce`.

use std::{path::PathBuf, process::ExitCode};

use anyhow::bail;

use super::console_client::ConsoleToolClientSettings;
use crate::admin::pairs;
use crate::data::{LineFormat, ProduceArgs, RecordEncoding};

/// Write lines from standard input to a topic.
#[derive(Debug, clap::Parser)]
#[command(name = "kafka-console-producer")]
pub(super) struct ConsoleProducer {
    /// The brokers to connect to, as host:port,host:port.
    #[arg(long, visible_alias = "broker-list", value_name = "SERVERS")]
    bootstrap_server: Option<String>,
    /// The topic.
    #[arg(long)]
    topic: String,
    /// A file with client properties.
    #[arg(long, visible_alias = "producer.config", value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// A client property.
    #[arg(long, visible_alias = "producer-property", value_name = "KEY=VALUE")]
    command_property: Vec<String>,
    /// The line format: parse.key, key.separator or parse.headers.
    #[arg(long, visible_alias = "property", value_name = "KEY=VALUE")]
    reader_property: Vec<String>,
    /// The acks setting: 0, 1, -1 or all.
    #[arg(long, allow_negative_numbers = true, value_name = "ACKS")]
    request_required_acks: Option<String>,
    /// The compression codec: none, gzip, snappy, lz4 or zstd.
    #[arg(long, num_args = 0..=1, default_missing_value = "gzip", value_name = "CODEC")]
    compression_codec: Option<String>,
    /// The batch size in bytes.
    #[arg(long, value_name = "BYTES")]
    batch_size: Option<String>,
    /// How long a record waits for others to join its batch.
    #[arg(long, value_name = "MS")]
    timeout: Option<String>,
    /// Send one record per request, and one request at a time.
    #[arg(long)]
    sync: bool,
}

impl ConsoleProducer {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let format = line_format(&self.reader_property)?;
        let mut client = ConsoleToolClientSettings::new(
            self.bootstrap_server.as_deref(),
            self.command_config,
            &self.command_property,
        )?;
        for (key, value) in [
            ("acks", self.request_required_acks),
            ("compression.type", self.compression_codec),
            ("batch.size", self.batch_size),
            ("linger.ms", self.timeout),
        ] {
            if let Some(value) = value {
                client.set(key, &value);
            }
        }
        if self.sync {
            client.set("batch.num.messages", "1");
            client.set("max.in.flight.requests.per.connection", "1");
        }
        if client
            .settings
            .get("acks")
            .is_some_and(|acks| !acks.eq_ignore_ascii_case("all") && acks != "-1")
        {
            client.set_default("enable.idempotence", "false");
        }
        client.set_default("client.id", "console-producer");
        // A key must go to the partition that the Java client would choose.
        client.set("partitioner", "murmur2_random");
        ProduceArgs {
            topic: self.topic,
            partition: None,
            partitioner: None,
            input: crate::data::InputFormat::Text,
            csv: crate::data::CsvOptions::default(),
            repartition: false,
            allow_expired: false,
            schemas: crate::data::SchemaOptions::default(),
            output: RecordEncoding::Text,
            format,
            client: client.connect()?,
        }
        .run()
    }
}

fn line_format(properties: &[String]) -> anyhow::Result<LineFormat> {
    let (mut has_key, mut headers, mut separator) = (false, false, "\t".to_owned());
    for (key, value) in pairs(properties)? {
        match key.as_str() {
            "parse.key" => has_key = value.trim().eq_ignore_ascii_case("true"),
            "parse.headers" => headers = value.trim().eq_ignore_ascii_case("true"),
            "key.separator" => separator = value,
            _ => bail!(
                "the reader property {key} is not supported; use parse.key, key.separator or parse.headers"
            ),
        }
    }
    Ok(LineFormat {
        key_separator: has_key.then_some(separator),
        headers,
        kafka_headers: true,
    })
}
