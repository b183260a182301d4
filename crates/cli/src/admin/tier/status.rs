//! `ottla tier status` and `ottla tier brokers`.

use std::process::ExitCode;

use anyhow::bail;
use protocol::grpc::v1::{DescribeTieringRequest, TierUsage};
use serde_json::Value;

use crate::admin::output::OutputTable;
use crate::admin::{
    AuthenticatedAdminClient, OutputFormat, incomplete, or_none, output::size, response_of, units,
};

/// A duration: rounded in a table, and in seconds in JSON.
pub(super) fn age(ms: u64, format: OutputFormat) -> Value {
    match format {
        OutputFormat::Table => units::duration(ms as f64 / 1000.0).into(),
        OutputFormat::Json => (ms as f64 / 1000.0).into(),
    }
}

fn usage_cells(usage: Option<TierUsage>, format: OutputFormat) -> [Value; 5] {
    let usage = usage.unwrap_or_default();
    [
        size(usage.local_bytes, format),
        size(usage.remote_bytes, format),
        size(usage.upload_lag_bytes, format),
        age(usage.upload_lag_ms, format),
        or_none(usage.error),
    ]
}

pub(super) async fn topics(
    client: &mut AuthenticatedAdminClient,
    topic: Option<String>,
    format: OutputFormat,
) -> anyhow::Result<ExitCode> {
    let request = DescribeTieringRequest {
        topic: topic.clone().unwrap_or_default(),
    };
    let mut described = response_of(client.describe_tiering(request).await)?;
    let Some(name) = topic else {
        let mut rows = OutputTable::new(["topic", "local", "remote", "not uploaded", "lag", "problem"]);
        for topic in described.topics {
            let [local, remote, pending, lag, problem] = usage_cells(topic.usage, format);
            rows.push([topic.name.into(), local, remote, pending, lag, problem]);
        }
        rows.print(format);
        return Ok(incomplete(&described.unavailable));
    };
    let Some(topic) = described.topics.pop() else {
        bail!(
            "topic {name} does not exist or is not tiered; the topic key remote.storage.enable=true turns tiering on"
        );
    };
    let mut rows = OutputTable::new([
        "partition",
        "start",
        "local start",
        "tiered end",
        "end",
        "local",
        "remote",
        "not uploaded",
        "lag",
        "problem",
    ]);
    for partition in topic.partitions {
        let [local, remote, pending, lag, problem] = usage_cells(partition.usage, format);
        rows.push([
            partition.partition.into(),
            partition.log_start_offset.into(),
            partition.local_start_offset.into(),
            partition.tiered_end_offset.into(),
            partition.log_end_offset.into(),
            local,
            remote,
            pending,
            lag,
            problem,
        ]);
    }
    rows.print(format);
    Ok(incomplete(&described.unavailable))
}

pub(super) async fn brokers(
    client: &mut AuthenticatedAdminClient,
    format: OutputFormat,
) -> anyhow::Result<ExitCode> {
    let described = response_of(client.describe_tiering(DescribeTieringRequest::default()).await)?;
    let mut rows = OutputTable::new(["broker", "store", "problem", "unknown objects"]);
    for broker in described.brokers {
        let problems = [
            broker.error,
            broker.damaged_object,
            broker.ownership_doubt,
            broker.stale_backup,
        ];
        let problem = problems
            .into_iter()
            .find(|problem| !problem.is_empty())
            .unwrap_or_default();
        rows.push([
            broker.broker_id.into(),
            or_none(broker.url),
            or_none(problem),
            broker.unknown_objects.into(),
        ]);
    }
    rows.print(format);
    Ok(incomplete(&described.unavailable))
}
