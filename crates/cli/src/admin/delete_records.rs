//! `ottla topics delete-records`: advances the log start offsets of a topic's partitions.

use std::{collections::BTreeMap, process::ExitCode};

use anyhow::{Context, bail, ensure};
use kafka_client::NamedPartition;
use protocol::grpc::v1::{
    AdminListOffsetsRequest, DescribeTopicsRequest, EarliestOffset, LatestOffset, OffsetAnswer, OffsetQuery,
    offset_query::At,
};
use protocol::{Offset, TopicName, wall_ms};
use security::acl::{Operation, ResourceType};

use super::output::OutputTable;
use super::{AuthenticatedAdminClient, ConnectionArgs, check, confirm, response_of, timestamp};
use crate::printable::eprint_line;

/// The most offset lookups in one request.
const QUERIES_PER_REQUEST: usize = 1000;

/// The arguments of `ottla topics delete-records`.
#[derive(Debug, clap::Args)]
pub(super) struct DeleteRecordsArgs {
    /// The topic's name.
    name: String,
    /// Only this partition. Default: all partitions.
    #[arg(long, short)]
    partition: Option<i32>,
    #[command(flatten)]
    boundary: BoundaryArgs,
    /// Show the new start offsets without deleting anything.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

/// The first record to keep.
#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
struct BoundaryArgs {
    /// Delete the records below this offset. A topic with several partitions also needs --partition.
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    before_offset: Option<i64>,
    /// Delete up to the first record at or after this time, such as 2026-11-21T08:30:00Z, or an age such as 20m.
    #[arg(long, value_name = "TIME")]
    before_time: Option<String>,
    /// Delete up to the first record that is at most this old, such as 7d.
    #[arg(long, value_name = "DURATION")]
    older_than: Option<String>,
    /// Delete all records.
    #[arg(long)]
    all: bool,
}

impl BoundaryArgs {
    fn time(&self) -> anyhow::Result<Option<i64>> {
        match (&self.before_time, &self.older_than) {
            (Some(text), _) => {
                let time = timestamp::time_or_age(text, wall_ms())?;
                ensure!(
                    time <= wall_ms(),
                    "--before-time {text} is in the future ({}): use --all to delete every record",
                    timestamp::format(time)
                );
                Ok(Some(time))
            }
            (_, Some(age)) => Ok(Some(wall_ms().saturating_sub(timestamp::duration(age)?).max(0))),
            (None, None) => Ok(None),
        }
    }
}

/// A partition's log start offset before and after the deletion.
struct PlannedDeletion {
    partition: i32,
    start: i64,
    new_start: i64,
}

impl DeleteRecordsArgs {
    pub(super) fn run(self, target: &ConnectionArgs) -> anyhow::Result<ExitCode> {
        let topic = TopicName::new(self.name.as_str())?;
        let time = self.boundary.time()?;
        let plan = target.run(async |mut admin| self.plan(&mut admin, time).await)?;
        let deletions = plan.iter().filter(|planned| planned.new_start > planned.start);
        let count = deletions.clone().fold(0_i64, |sum, planned| {
            sum.saturating_add(planned.new_start - planned.start)
        });
        let offsets: BTreeMap<_, _> = deletions
            .map(|planned| {
                (
                    NamedPartition::new(&topic, planned.partition),
                    Offset(planned.new_start),
                )
            })
            .collect();
        if offsets.is_empty() {
            eprint_line!("ottla: no record of {topic} matches, so nothing is deleted");
        }
        let mut results = BTreeMap::new();
        if !self.dry_run && !offsets.is_empty() {
            let client = target.kafka_client()?;
            if !self.yes {
                let before = time.map_or_default(|time| format!(" before {}", timestamp::format(time)));
                eprint_line!(
                    "Up to {count} records{before} in {} partitions of {topic} will be deleted permanently.",
                    offsets.len()
                );
            }
            confirm(self.yes)?;
            results = super::block_on(client.delete_records(&offsets))??;
        }
        let mut rows = OutputTable::new(["topic", "partition", "old start offset", "new start offset"]);
        let mut code = ExitCode::SUCCESS;
        let mut denial = None;
        for planned in plan {
            let partition = NamedPartition::new(&topic, planned.partition);
            match results
                .remove(&partition)
                .unwrap_or(Ok(Offset(planned.new_start)))
            {
                Ok(Offset(new_start)) => rows.push([
                    self.name.as_str().into(),
                    planned.partition.into(),
                    planned.start.into(),
                    new_start.into(),
                ]),
                Err(error) if error.is_authorization_failure() => {
                    let denial = denial.get_or_insert_with(|| {
                        super::denial(
                            target,
                            target.client_config().ok(),
                            Operation::Delete,
                            ResourceType::Topic,
                            &self.name,
                        )
                    });
                    eprint_line!("ottla: {partition}: {error}: {denial}");
                    code = ExitCode::FAILURE;
                }
                Err(error) => {
                    eprint_line!("ottla: {partition}: {error}");
                    code = ExitCode::FAILURE;
                }
            }
        }
        rows.print_if_any(target.output);
        Ok(code)
    }

    /// Finds the new start offsets. They are fixed here, so a record that arrives later is never deleted.
    async fn plan(
        &self,
        admin: &mut AuthenticatedAdminClient,
        time: Option<i64>,
    ) -> anyhow::Result<Vec<PlannedDeletion>> {
        let partitions = self.partitions(admin).await?;
        let starts = self
            .offsets(admin, &partitions, At::Earliest(EarliestOffset {}))
            .await?;
        // The ends are read before the time lookup. If it finds nothing, all records below them are older, or have no timestamp.
        let ends = self
            .offsets(admin, &partitions, At::Latest(LatestOffset {}))
            .await?;
        let boundaries = match time {
            Some(time) => self.offsets(admin, &partitions, At::TimestampMs(time)).await?,
            None => vec![self.boundary.before_offset; partitions.len()],
        };
        let mut plan = Vec::new();
        for (index, partition) in partitions.into_iter().enumerate() {
            let range = starts[index].zip(ends[index]);
            let (start, end) =
                range.with_context(|| format!("partition {partition} reported no offsets; try again"))?;
            if let Some(offset) = self.boundary.before_offset {
                ensure!(
                    offset <= end,
                    "--before-offset {offset} is above the latest offset of partition {partition}, which is {end}: \
                     use --all to delete every record"
                );
            }
            let new_start = boundaries[index].unwrap_or(end).max(start);
            plan.push(PlannedDeletion {
                partition,
                start,
                new_start,
            });
        }
        if time.is_some() {
            self.check_timestamps(admin, &plan).await?;
        }
        Ok(plan)
    }

    /// Fails if the first or the last record to be deleted has no timestamp. A lookup by time skips such records, however new
    /// they are. Those between two expired records were written before the later one.
    async fn check_timestamps(
        &self,
        admin: &mut AuthenticatedAdminClient,
        plan: &[PlannedDeletion],
    ) -> anyhow::Result<()> {
        let deletions: Vec<_> = plan
            .iter()
            .filter(|planned| planned.new_start > planned.start)
            .collect();
        let queries = deletions.iter().flat_map(|planned| {
            let record_from = |offset| OffsetQuery {
                first_record_from: Some(offset),
                ..self.query(planned.partition, At::Earliest(EarliestOffset {}))
            };
            [
                record_from(planned.start),
                record_from(planned.new_start - 1),
                self.query(planned.partition, At::TimestampMs(0)),
            ]
        });
        let answers = look_up(admin, queries.collect()).await?;
        for (planned, [first, last, first_with_timestamp]) in deletions.iter().zip(answers.as_chunks().0) {
            // An answer also lacks the timestamp if all records are only in tiered storage.
            let offset = match first.timestamp_ms {
                Some(_) => last.offset.filter(|_| last.timestamp_ms.is_none()),
                None => first
                    .offset
                    .filter(|&offset| first_with_timestamp.offset.is_none_or(|found| found > offset)),
            };
            if let Some(offset) = offset.filter(|&offset| offset < planned.new_start) {
                bail!(
                    "nothing was deleted: the record at offset {offset} of partition {} has no timestamp, so its age is unknown; \
                     use --before-offset",
                    planned.partition
                );
            }
        }
        Ok(())
    }

    async fn partitions(&self, admin: &mut AuthenticatedAdminClient) -> anyhow::Result<Vec<i32>> {
        let name = &self.name;
        let names = vec![name.clone()];
        let described = response_of(admin.describe_topics(DescribeTopicsRequest { names }).await)?;
        let topic = described.topics.into_iter().next().unwrap_or_default();
        check(topic.error.as_ref()).with_context(|| name.clone())?;
        let all: Vec<i32> = topic.partitions.iter().map(|found| found.partition).collect();
        if let Some(partition) = self.partition {
            ensure!(
                all.contains(&partition),
                "topic {name} has no partition {partition}"
            );
            return Ok(vec![partition]);
        }
        ensure!(
            all.len() == 1 || self.boundary.before_offset.is_none(),
            "topic {name} has {} partitions, each with its own offsets: add --partition",
            all.len()
        );
        Ok(all)
    }

    /// Returns one offset per partition, in order. Fails if any partition has an error.
    async fn offsets(
        &self,
        admin: &mut AuthenticatedAdminClient,
        partitions: &[i32],
        at: At,
    ) -> anyhow::Result<Vec<Option<i64>>> {
        let queries = partitions.iter().map(|&partition| self.query(partition, at));
        let answers = look_up(admin, queries.collect()).await?;
        Ok(answers.into_iter().map(|answer| answer.offset).collect())
    }

    fn query(&self, partition: i32, at: At) -> OffsetQuery {
        OffsetQuery {
            topic: self.name.clone(),
            partition,
            at: Some(at),
            ..OffsetQuery::default()
        }
    }
}

/// Returns one answer per query, in order. Fails if any of them is an error.
async fn look_up(
    admin: &mut AuthenticatedAdminClient,
    queries: Vec<OffsetQuery>,
) -> anyhow::Result<Vec<OffsetAnswer>> {
    let mut answers = Vec::new();
    for chunk in queries.chunks(QUERIES_PER_REQUEST) {
        let request = AdminListOffsetsRequest {
            queries: chunk.to_vec(),
        };
        let response = response_of(admin.admin_list_offsets(request).await)?;
        ensure!(
            response.answers.len() == chunk.len(),
            "the broker omitted partitions; try again"
        );
        for answer in response.answers {
            check(answer.error.as_ref()).with_context(|| {
                format!(
                    "nothing was deleted: cannot read the offsets of partition {}",
                    answer.partition
                )
            })?;
            answers.push(answer);
        }
    }
    Ok(answers)
}
