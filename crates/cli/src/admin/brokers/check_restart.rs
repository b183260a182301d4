//! `ottla brokers check-restart`: shows the cluster's answer to whether one broker may be stopped now.

use std::process::ExitCode;

use protocol::grpc::v1::CheckRestartRequest;

use crate::admin::{AuthenticatedAdminClient, OutputFormat, output::OutputTable, response_of};
use crate::printable::eprint_line;

pub(super) async fn run(
    mut client: AuthenticatedAdminClient,
    broker_id: i32,
    format: OutputFormat,
) -> anyhow::Result<ExitCode> {
    let answer = response_of(client.check_restart(CheckRestartRequest { broker_id }).await)?;
    if answer.safe {
        format.print_result(&answer.summary);
        return Ok(ExitCode::SUCCESS);
    }
    let mut rows = OutputTable::new(["topic", "partitions", "effect"]);
    for obstacle in answer.obstacles {
        rows.push([
            obstacle.topic.into(),
            obstacle.partitions.into(),
            obstacle.effect.into(),
        ]);
    }
    rows.print_if_any(format);
    eprint_line!("ottla: {}", answer.summary);
    Ok(ExitCode::FAILURE)
}
