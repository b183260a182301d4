//! `ottla groups reset-offsets`: resets a group's committed offsets and prints the result.

use std::process::ExitCode;

use anyhow::Context;
use protocol::grpc::v1::reset_group_offsets_request::To;
use protocol::grpc::v1::{AssignedTopic, EarliestOffset, LatestOffset, ResetGroupOffsetsRequest};

use super::{OutputFormat, failure, response_of};
use crate::admin::output::OutputTable;
use crate::admin::{AuthenticatedAdminClient, check, review, timestamp};
use crate::printable::eprint_line;

/// Arguments of `ottla groups reset-offsets`.
#[derive(Debug, clap::Args)]
pub(super) struct ResetOffsetsArgs {
    /// The group id.
    group: String,
    /// Only this topic, as `topic` or `topic:0,1`. Default: all partitions of the group's topics, or with --shift-by those
    /// that have a committed offset.
    #[arg(long = "topic", value_name = "TOPIC[:PARTITIONS]")]
    topics: Vec<String>,
    #[command(flatten)]
    to: ResetTarget,
    /// Stop at the last stable offset, so that `read_committed` consumers skip no part of an open transaction.
    #[arg(long)]
    read_committed: bool,
    /// Make running consumers join again and resume at the new offsets. A paused group does not need it.
    #[arg(long)]
    remove_members: bool,
    /// Apply the new offsets.
    #[arg(long, conflicts_with = "dry_run")]
    execute: bool,
    /// Show the new offsets without applying them. This is the default.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
struct ResetTarget {
    /// To the earliest offset.
    #[arg(long)]
    to_earliest: bool,
    /// To the latest offset.
    #[arg(long)]
    to_latest: bool,
    /// To this offset, or the nearest valid offset if it is out of range.
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    to_offset: Option<i64>,
    /// To the first record at or after this time: `2026-11-21`, `"2026-11-21 08:30"`, `2026-11-21T09:30:00.250+01:00`, or
    /// milliseconds since 1970. A time without a zone is UTC.
    #[arg(long, visible_alias = "to-datetime", value_name = "TIME", value_parser = timestamp::time)]
    to_timestamp: Option<i64>,
    /// To the first record no older than this duration: `90s`, `30m`, `2h30m`, `7d`, or ISO 8601 (`PT2H30M`, `P7D`).
    #[arg(long, value_name = "DURATION", value_parser = timestamp::duration)]
    by_duration: Option<i64>,
    /// Shift the committed offset by this amount. A negative value moves it back.
    #[arg(long, value_name = "RECORDS", allow_negative_numbers = true)]
    shift_by: Option<i64>,
}

impl ResetOffsetsArgs {
    pub(super) fn request(self) -> anyhow::Result<ResetGroupOffsetsRequest> {
        let to = self.to;
        let to = if to.to_earliest {
            Some(To::Earliest(EarliestOffset {}))
        } else if to.to_latest {
            Some(To::Latest(LatestOffset {}))
        } else {
            to.to_offset
                .map(To::Offset)
                .or_else(|| to.to_timestamp.map(To::TimestampMs))
                .or_else(|| to.by_duration.map(To::DurationMs))
                .or_else(|| to.shift_by.map(To::ShiftBy))
        };
        Ok(ResetGroupOffsetsRequest {
            group_id: self.group,
            topics: self
                .topics
                .iter()
                .map(|text| topic(text))
                .collect::<anyhow::Result<_>>()?,
            to,
            execute: self.execute,
            read_committed: self.read_committed,
            remove_members: self.remove_members,
        })
    }
}

/// Parses a `--topic` argument of the form `topic` or `topic:0,1`.
fn topic(text: &str) -> anyhow::Result<AssignedTopic> {
    let (topic, partitions) = text.split_once(':').unwrap_or((text, ""));
    let partitions = partitions.split(',').filter(|part| !part.is_empty()).map(|part| {
        part.trim()
            .parse()
            .with_context(|| format!("{text:?}: {part:?} is not a partition number"))
    });
    Ok(AssignedTopic {
        topic: topic.to_owned(),
        partitions: partitions.collect::<anyhow::Result<_>>()?,
    })
}

pub(super) async fn run(
    client: &mut AuthenticatedAdminClient,
    request: ResetGroupOffsetsRequest,
    format: OutputFormat,
) -> anyhow::Result<ExitCode> {
    let (group, executed, removes) = (request.group_id.clone(), request.execute, request.remove_members);
    let reply = response_of(client.reset_group_offsets(request).await);
    let reply = if executed {
        // Without a response, it is unknown whether the reset was applied.
        reply.context("the offsets may have been reset: check `ottla groups lag` before retrying")?
    } else {
        reply?
    };
    check(reply.error.as_ref())?;
    let mut rows = OutputTable::new(["group", "topic", "partition", "before", "after"]);
    let mut code = ExitCode::SUCCESS;
    for offset in reply.offsets {
        if let Some(message) = failure(offset.error.as_ref()) {
            eprint_line!("ottla: {}-{}: {message}", offset.topic, offset.partition);
            code = ExitCode::FAILURE;
            continue;
        }
        rows.push([
            group.clone().into(),
            offset.topic.into(),
            offset.partition.into(),
            offset.before.into(),
            offset.after.into(),
        ]);
    }
    rows.print(format);
    review::print(&reply.warnings);
    if executed || code != ExitCode::SUCCESS {
        return Ok(code);
    }
    if reply.refusal.is_empty() {
        let removal = if reply.members > 0 && !removes {
            "--remove-members "
        } else {
            ""
        };
        eprint_line!("ottla: nothing was changed; add {removal}--execute to apply the new offsets");
    } else {
        eprint_line!(
            "ottla: nothing was changed, and --execute would be refused: {}",
            reply.refusal
        );
    }
    Ok(code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_argument_may_list_partitions() {
        let all = topic("orders").expect("valid");
        assert_eq!((all.topic.as_str(), all.partitions.len()), ("orders", 0));
        assert_eq!(topic("orders:0,7").expect("valid").partitions, [0, 7]);
        assert!(topic("orders:x").is_err());
    }
}
