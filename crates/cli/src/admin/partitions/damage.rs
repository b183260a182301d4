//! `ottla partitions damage` and `skip-damaged`.

use std::process::ExitCode;

use anyhow::{Context, ensure};
use protocol::grpc::v1::{
    DamageState, DamagedOffsets, DescribeBrokerRequest, DescribeTopicsRequest, ListBrokersRequest,
    SkipDamagedRecordsRequest, VerifyReplicaRequest,
};

use crate::admin::{
    AuthenticatedAdminClient, OutputFormat, check, confirm, output::OutputTable, response_of,
};
use crate::printable::eprint_line;

/// Arguments of `ottla partitions skip-damaged`.
#[derive(Debug, clap::Args)]
pub(super) struct SkipDamagedArgs {
    /// The topic.
    topic: String,
    /// The partition.
    #[arg(long)]
    partition: i32,
    /// Skip the records even if a replica or the object store cannot be checked for an intact copy.
    #[arg(long)]
    force: bool,
    /// Commit the open transactions of these producers, if their outcome was lost with the range.
    #[arg(long, value_name = "PRODUCER_ID", value_delimiter = ',')]
    commit: Vec<i64>,
    /// Abort the open transactions of these producers, if their outcome was lost with the range.
    #[arg(long, value_name = "PRODUCER_ID", value_delimiter = ',')]
    abort: Vec<i64>,
    /// Accept the loss without a prompt.
    #[arg(long)]
    yes: bool,
}

fn state(range: &DamagedOffsets) -> String {
    match range.state() {
        DamageState::Skipped => "skipped".to_owned(),
        DamageState::Repairing | DamageState::Unspecified => "being repaired".to_owned(),
        DamageState::Waiting => format!("waiting: {}", range.waiting_for),
        DamageState::NoIntactCopy => "no intact copy".to_owned(),
    }
}

pub(super) fn describe(range: &DamagedOffsets) -> String {
    format!(
        "offsets {} to {} ({})",
        range.start_offset,
        range.end_offset - 1,
        state(range)
    )
}

pub(super) fn is_unreadable(range: &DamagedOffsets) -> bool {
    range.state() != DamageState::Skipped
}

fn print(ranges: Vec<(i32, DamagedOffsets)>, format: OutputFormat) {
    let mut rows = OutputTable::new([
        "topic",
        "partition",
        "broker",
        "first offset",
        "last offset",
        "state",
        "cause",
    ]);
    for (broker, range) in ranges {
        let state = state(&range);
        rows.push([
            range.topic.into(),
            range.partition.into(),
            broker.into(),
            range.start_offset.into(),
            (range.end_offset - 1).into(),
            state.into(),
            range.cause.into(),
        ]);
    }
    rows.print(format);
}

/// Lists the known damage. Fails if the list is incomplete.
pub(super) async fn list(
    mut client: AuthenticatedAdminClient,
    format: OutputFormat,
) -> anyhow::Result<ExitCode> {
    let (mut ranges, mut code) = (Vec::new(), ExitCode::SUCCESS);
    for broker in response_of(client.list_brokers(ListBrokersRequest {}).await)?.brokers {
        let broker_id = broker.broker_id;
        let request = DescribeBrokerRequest {
            broker_id,
            ..DescribeBrokerRequest::default()
        };
        let listed = response_of(client.describe_broker(request).await).and_then(|described| {
            let integrity = described.integrity.context("it reports nothing about them")?;
            let (shown, total) = (integrity.damaged.len(), integrity.damaged_ranges);
            ranges.extend(integrity.damaged.into_iter().map(|range| (broker_id, range)));
            ensure!(
                total as usize <= shown,
                "only {shown} of its {total} ranges are shown"
            );
            Ok(())
        });
        if let Err(error) = listed {
            eprint_line!("ottla: the list is incomplete for broker {broker_id}: {error}");
            code = ExitCode::FAILURE;
        }
    }
    print(ranges, format);
    Ok(code)
}

impl SkipDamagedArgs {
    pub(super) async fn run(
        self,
        mut client: AuthenticatedAdminClient,
        format: OutputFormat,
    ) -> anyhow::Result<ExitCode> {
        let (partition, name) = (self.partition, format!("{}-{}", self.topic, self.partition));
        let names = vec![self.topic];
        let topic = response_of(client.describe_topics(DescribeTopicsRequest { names }).await)?
            .topics
            .pop()
            .unwrap_or_default();
        check(topic.error.as_ref())?;
        let found = topic.partitions.iter().find(|found| found.partition == partition);
        let leader = found
            .with_context(|| format!("partition {name} does not exist"))?
            .leader;
        ensure!(leader >= 0, "{name} has no leader; `ottla doctor` says why");
        let probe = VerifyReplicaRequest {
            broker_id: leader,
            topic_id: topic.topic_id.clone(),
            partition,
            ..VerifyReplicaRequest::default()
        };
        let mut damaged = response_of(client.verify_replica(probe.clone()).await)?.damaged;
        damaged.retain(is_unreadable);
        if damaged.is_empty() {
            format.print_progress(format!(
                "The leader of {name} knows of no damage to skip. `ottla partitions verify` searches for it."
            ));
        }
        for range in &damaged {
            format.print_progress(format!("Consumers of {name} will not get {}.", describe(range)));
        }
        confirm(self.yes || damaged.is_empty())?;
        let mut skipped = Vec::new();
        // One call per range, so that damage which is found meanwhile is not skipped unconfirmed.
        for range in damaged {
            let request = SkipDamagedRecordsRequest {
                topic_id: topic.topic_id.clone(),
                partition,
                start_offset: range.start_offset,
                end_offset: range.end_offset,
                force: self.force,
                commit_producer_ids: self.commit.clone(),
                abort_producer_ids: self.abort.clone(),
            };
            let response = response_of(client.skip_damaged_records(request).await);
            let response = response.with_context(|| format!("stopped at offset {}", range.start_offset))?;
            skipped.extend(response.skipped.into_iter().map(|range| (leader, range)));
        }
        print(skipped, format);
        let remaining = response_of(client.verify_replica(probe).await)?.damaged;
        ensure!(
            !remaining.iter().any(is_unreadable),
            "{name} has more damaged ranges; run the command again"
        );
        Ok(ExitCode::SUCCESS)
    }
}
