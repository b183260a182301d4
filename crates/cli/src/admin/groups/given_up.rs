//! `ottla groups redrive --group`: delivers a share group's given-up records again.

use std::process::ExitCode;

use anyhow::{bail, ensure};
use protocol::grpc::v1::RedriveGivenUpRequest;

use crate::admin::{ConnectionArgs, OutputTable, failure, response_of};
use crate::printable::eprint_line;

/// Sends `request` for `only` that partition, or else for each partition of the topic that has given-up records.
pub(super) async fn redrive(
    target: &ConnectionArgs,
    request: RedriveGivenUpRequest,
    only: Option<i32>,
) -> anyhow::Result<ExitCode> {
    let mut client = target.connect().await?;
    let (group, topic) = (&request.group_id, &request.topic);
    let (found, mut code) = super::describe_type(&client, vec![group.clone()], "share").await?;
    let Some(described) = found.first() else {
        return Ok(code);
    };
    let mut offsets = described
        .offsets
        .iter()
        .filter(|offset| offset.topic == *topic)
        .peekable();
    ensure!(
        offsets.peek().is_some(),
        "group {group} has not read topic {topic}; `ottla groups lag {group}` lists its topics"
    );
    let waiting = offsets
        .filter(|offset| offset.awaiting_redrive > 0)
        .map(|offset| offset.partition);
    let partitions = only.map_or_else(|| waiting.collect(), |partition| vec![partition]);
    let mut rows = OutputTable::new([
        "group",
        "topic",
        "partition",
        "records",
        "first offset",
        "last offset",
    ]);
    let mut records = 0;
    for partition in partitions {
        let request = RedriveGivenUpRequest {
            partition,
            ..request.clone()
        };
        let is_again = request.again;
        let response = response_of(client.redrive_given_up(request).await)?;
        let (merged, others) = (response.merged_records, response.merged_other_offsets);
        if let Some(problem) = failure(response.error.as_ref()) {
            eprint_line!("ottla: {topic}-{partition}: {problem}");
            code = ExitCode::FAILURE;
        } else if merged > 0 && is_again {
            eprint_line!(
                "warning: {topic}-{partition}: up to {others} accepted records are delivered again too"
            );
        } else if merged > 0 {
            eprint_line!(
                "ottla: {topic}-{partition}: left out {merged} older records, because the group no longer knows their exact \
                 offsets. --again delivers them, together with the accepted records between them"
            );
            code = ExitCode::FAILURE;
        }
        if response.records > 0 {
            records += response.records;
            rows.push([
                group.as_str().into(),
                topic.as_str().into(),
                partition.into(),
                response.records.into(),
                response.first_offset.into(),
                response.last_offset.into(),
            ]);
        }
    }
    rows.print_if_any(target.output);
    match (records, request.offset) {
        (0, _) if code != ExitCode::SUCCESS => {}
        (0, Some(offset)) => bail!("offset {offset} awaits no redrive; --all shows the records that do"),
        (0, None) => eprint_line!("ottla: no given-up record of {topic} awaits a redrive"),
        _ if request.execute => {}
        _ => eprint_line!("ottla: nothing was changed; add --execute to deliver the records again"),
    }
    Ok(code)
}
