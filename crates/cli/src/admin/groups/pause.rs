//! `ottla groups pause` and `ottla groups resume`.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::bail;
use protocol::grpc::v1::{DescribeGroupRequest, GroupPause, PauseGroupRequest};
use serde_json::Value;

use crate::admin::{
    AuthenticatedAdminClient, OutputFormat, OutputTable, check, response_of, review, timestamp,
};
use crate::printable::eprint_line;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Arguments of `ottla groups resume`, and the first ones of `ottla groups pause`.
#[derive(Debug, clap::Args)]
pub(super) struct PauseSelection {
    /// The group id.
    group: String,
    /// Only this topic. Default: all topics.
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    /// Check the change without making it.
    #[arg(long)]
    dry_run: bool,
}

/// Arguments of `ottla groups pause`.
#[derive(Debug, clap::Args)]
pub(super) struct PauseArgs {
    #[command(flatten)]
    selection: PauseSelection,
    /// How long to wait until the members have released their partitions. The group stays paused after that.
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = timestamp::duration)]
    timeout: i64,
}

/// The paused topics as one cell: null, `*`, or their names.
pub(super) fn paused_topics(pause: Option<&GroupPause>) -> Value {
    pause
        .map(|pause| {
            if pause.all_topics {
                "*".to_owned()
            } else {
                pause.topics.join(",")
            }
        })
        .into()
}

impl PauseSelection {
    /// Makes the change, and returns the pause that results from it.
    pub(super) async fn change(
        &self,
        client: &mut AuthenticatedAdminClient,
        resume: bool,
        format: OutputFormat,
    ) -> anyhow::Result<Option<GroupPause>> {
        let request = PauseGroupRequest {
            group_id: self.group.clone(),
            topics: self.topics.clone(),
            resume,
            execute: !self.dry_run,
        };
        let response = response_of(client.pause_group(request).await)?;
        check(response.error.as_ref())?;
        let mut rows = OutputTable::new(["group", "paused topics"]);
        rows.push([self.group.as_str().into(), paused_topics(response.pause.as_ref())]);
        rows.print(format);
        review::print(&response.warnings);
        if self.dry_run {
            eprint_line!("ottla: nothing was changed, because this is a dry run");
        }
        Ok(response.pause)
    }
}

impl PauseArgs {
    pub(super) async fn run(
        self,
        mut client: AuthenticatedAdminClient,
        format: OutputFormat,
    ) -> anyhow::Result<ExitCode> {
        let wanted = self
            .selection
            .change(&mut client, false, format)
            .await?
            .unwrap_or_default();
        if self.selection.dry_run {
            return Ok(ExitCode::SUCCESS);
        }
        let (group, stop) = (&self.selection.group, crate::signals::watch()?);
        let timeout = Duration::from_millis(self.timeout.unsigned_abs());
        match stop
            .run_until_cancelled(until_released(&mut client, group, &wanted, timeout))
            .await
        {
            Some(Ok(())) => Ok(ExitCode::SUCCESS),
            Some(Err(error)) => {
                Err(error.context(format!("group {group} is paused, but may still be reading")))
            }
            None => bail!("stopped waiting. Group {group} stays paused, and may still be reading"),
        }
    }
}

async fn until_released(
    client: &mut AuthenticatedAdminClient,
    group: &str,
    wanted: &GroupPause,
    timeout: Duration,
) -> anyhow::Result<()> {
    let (began, mut shown) = (Instant::now(), None);
    loop {
        let described = response_of(
            client
                .describe_group(DescribeGroupRequest {
                    group_id: group.to_owned(),
                })
                .await,
        )?;
        check(described.error.as_ref())?;
        // The coordinator learns of the setting a moment after it is stored.
        let is_known = |pause: &GroupPause| {
            pause.all_topics
                || (!wanted.all_topics && wanted.topics.iter().all(|topic| pause.topics.contains(topic)))
        };
        let reading = described
            .pause
            .filter(is_known)
            .map(|pause| pause.reading_members);
        match reading {
            Some(0) => return Ok(()),
            _ if began.elapsed() >= timeout => bail!(
                "its members have not released their partitions. A member does that in its next poll; `ottla groups describe \
                 {group}` shows them"
            ),
            Some(members) if shown != reading => {
                eprint_line!("ottla: waiting for the members to release their partitions: {members} left");
            }
            _ => {}
        }
        shown = reading;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
