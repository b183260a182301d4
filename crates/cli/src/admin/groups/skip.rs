//! `ottla groups skip`.

use std::process::ExitCode;

use protocol::grpc::v1::SkipRecordRequest;

use crate::admin::{AuthenticatedAdminClient, OutputFormat, OutputTable, check, response_of, review};
use crate::printable::eprint_line;

/// Arguments of `ottla groups skip`.
#[derive(Debug, clap::Args)]
pub(super) struct SkipArgs {
    /// The group id.
    group: String,
    /// The record's topic.
    #[arg(long)]
    topic: String,
    /// The record's partition.
    #[arg(long, short, value_parser = clap::value_parser!(i32).range(0..))]
    partition: i32,
    /// The record's offset. With it, repeating the command skips no second record. [default: the first unfinished record]
    #[arg(long, value_parser = clap::value_parser!(i64).range(0..))]
    offset: Option<i64>,
    /// Make running consumers join again and resume at the committed offsets. A paused group does not need it, and a share
    /// group's members always stay.
    #[arg(long)]
    remove_members: bool,
    /// Skip the record.
    #[arg(long)]
    execute: bool,
}

impl SkipArgs {
    pub(super) async fn run(
        self,
        mut client: AuthenticatedAdminClient,
        format: OutputFormat,
    ) -> anyhow::Result<ExitCode> {
        let request = SkipRecordRequest {
            group_id: self.group.clone(),
            topic: self.topic.clone(),
            partition: self.partition,
            offset: self.offset,
            execute: self.execute,
            remove_members: self.remove_members,
        };
        let response = response_of(client.skip_record(request).await)?;
        check(response.error.as_ref())?;
        let mut rows = OutputTable::new(["group", "topic", "partition", "offset", "dead letter", "skipped"]);
        rows.push([
            self.group.into(),
            self.topic.into(),
            self.partition.into(),
            response.offset.into(),
            response.dead_letter.into(),
            self.execute.into(),
        ]);
        rows.print(format);
        review::print(&response.warnings);
        if !self.execute {
            if self.offset.is_none() {
                eprint_line!(
                    "ottla: this is the group's first unfinished record. A consumer that commits in batches may be failing \
                     on a later one, so compare the offset with its log"
                );
            }
            let offset = self
                .offset
                .map_or_else(|| format!("--offset {} ", response.offset), |_| String::new());
            eprint_line!("ottla: nothing was changed; add {offset}--execute to skip this record");
            if response.members > 0 && !self.remove_members {
                eprint_line!(
                    "ottla: the group has members; stop them first, or add --remove-members to make them join again"
                );
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}
