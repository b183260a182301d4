//! `ottla topics copy`: copies a topic or a selection of its records, in one cluster or to another.
//!
//! The records come from the brokers' Find call as one timeline, and are written in chunks. `checkpoint` explains why none
//! is lost or repeated, wherever the command is killed.

mod access;
mod checkpoint;
mod chunk;
mod cluster;
mod groups;
mod partitioning;
mod schemas;
mod settings;
mod source;
mod writer;

use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use protocol::grpc::v1::{AdminAcl, KeyHash};
use protocol::{TopicName, wall_ms};
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use self::schemas::SchemaCopier;
use super::find::{INTERRUPTED, SelectionArgs};
use super::progress_line::ProgressLine;
use super::{ConnectionArgs, OutputFormat, OutputTable, block_on, output, units};
use crate::printable::eprint_line;
use crate::{profiles, signals};
use checkpoint::{Checkpoint, CheckpointStore};
use chunk::Chunk;
use cluster::{Cluster, Topic};
pub(super) use partitioning::warn_of_moved_keys;
use source::{ChunkReader, RecordSource};
use writer::ChunkWriter;

/// The times of `--since` and `--until`.
type Window = (Option<i64>, Option<i64>);

/// The arguments of `ottla topics copy`.
#[derive(Debug, clap::Args)]
pub(super) struct CopyArgs {
    /// The topic to copy.
    source: String,
    /// The copy, which is created with the source's settings if it does not exist. In another cluster, the default is the
    /// source's name.
    destination: Option<String>,
    /// Copy to the cluster of this profile.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["to_bootstrap_server", "to_command_config"])]
    to_profile: Option<String>,
    /// Copy to the cluster with these brokers.
    #[arg(long, value_name = "HOST:PORT")]
    to_bootstrap_server: Option<String>,
    /// The client properties file for that cluster.
    #[arg(long, value_name = "FILE")]
    to_command_config: Option<std::path::PathBuf>,
    #[command(flatten)]
    selection: SelectionArgs,
    /// The copy's number of partitions; default: the source's. With another number, the keys are hashed again.
    #[arg(long, short, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// The copy's replicas per partition; default: the source's, or another cluster's default.
    #[arg(long, short, value_parser = clap::value_parser!(i32).range(1..))]
    replication_factor: Option<i32>,
    /// Give the copy another setting than the source has, such as retention.ms=7d.
    #[arg(long = "config", value_name = "KEY=VALUE")]
    configs: Vec<String>,
    /// How keys are hashed; default: as the source's keys show.
    #[arg(long = "partitioner", value_name = "HASH", value_parser = profiles::PARTITIONERS)]
    key_hash: Option<String>,
    /// Give each stopped group of the source the offsets at which it continues in the copy.
    #[arg(long, conflicts_with_all = ["append", "new_timestamps"])]
    groups: bool,
    /// Give the copy the ACLs that apply to the source.
    #[arg(long)]
    acls: bool,
    /// Copy even if someone who may not use the source may use the copy, or if that cannot be checked.
    #[arg(long)]
    allow_wider_access: bool,
    /// Add the records to a topic that has others, as a replay does.
    #[arg(long)]
    append: bool,
    /// Give the records the current time instead of their own.
    #[arg(long)]
    new_timestamps: bool,
    /// Continue although the source has deleted records or tombstones that were not copied yet, or the copy cannot keep
    /// all records.
    #[arg(long)]
    accept_gaps: bool,
    /// Make the checks and show what would be done, without changing anything.
    #[arg(long)]
    dry_run: bool,
}

/// One run of the command, once both topics are known.
struct Job<'a> {
    args: &'a CopyArgs,
    from: &'a Cluster,
    to: &'a Cluster,
    source: &'a Topic,
    destination: &'a Topic,
}

impl CopyArgs {
    pub(super) fn run(&self, target: &ConnectionArgs) -> anyhow::Result<ExitCode> {
        let name = self.destination.as_ref().unwrap_or(&self.source);
        let name = TopicName::new(name).with_context(|| format!("{name:?} is not a topic's name"))?;
        // A mistake must not leave an empty topic behind.
        let window = self.selection.window()?;
        let filter = record_filter::RecordFilter::parse(
            self.selection.filter.as_deref().unwrap_or_default(),
            wall_ms(),
        )?;
        for hint in filter.hints() {
            eprint_line!("ottla: note: {hint}");
        }
        let other = self.other_cluster(target.output)?;
        block_on(Box::pin(async {
            let from = Cluster::connect(target).await?;
            let to = Cluster::connect(other.as_ref().unwrap_or(target))
                .await
                .context("the destination")?;
            let source = from.topic(&self.source).await?;
            let source = source.with_context(|| format!("topic {} does not exist", self.source))?;
            ensure!(
                from.id != to.id || source.name != name,
                "a topic cannot be copied to itself: name the copy, or another cluster"
            );
            let existing = to.topic(name.as_str()).await?;
            let mut acls = access::check(self, &from, &to, &source, &name, existing.is_none()).await?;
            let destination = match existing {
                Some(existing) => existing,
                None => match self
                    .create(&from, &to, &source, &name, std::mem::take(&mut acls))
                    .await?
                {
                    Some(created) => created,
                    None => return Ok(ExitCode::SUCCESS),
                },
            };
            let job = Job {
                args: self,
                from: &from,
                to: &to,
                source: &source,
                destination: &destination,
            };
            Box::pin(job.run(window, acls, target.output)).await
        }))?
    }

    /// Nothing is taken from the source's options, so that its credentials never go to another cluster.
    fn other_cluster(&self, output: OutputFormat) -> anyhow::Result<Option<ConnectionArgs>> {
        let (bootstrap_server, command_config) = match &self.to_profile {
            Some(name) => profiles::connection_of(name)?,
            None if self.to_bootstrap_server.is_none() && self.to_command_config.is_none() => {
                return Ok(None);
            }
            None => (self.to_bootstrap_server.clone(), self.to_command_config.clone()),
        };
        Ok(Some(ConnectionArgs {
            bootstrap_server,
            output,
            command_config,
        }))
    }

    /// Creates the destination, unless this is a dry run.
    async fn create(
        &self,
        from: &Cluster,
        to: &Cluster,
        source: &Topic,
        name: &TopicName,
        acls: Vec<AdminAcl>,
    ) -> anyhow::Result<Option<Topic>> {
        let new = settings::new_topic(self, source, name, from.id == to.id)?;
        let partitions = usize::try_from(new.partitions())?;
        checkpoint::check_size(source.partitions, partitions)?;
        self.selected_partitions(source)?;
        let routing = partitioning::choose(self, from, source, partitions, KeyHash::Unknown).await?;
        to.create(new.clone(), true).await?;
        // No client may find the topic without them.
        access::add(to, acls, self.dry_run, from.target.output).await?;
        if self.dry_run {
            from.target.output.print_result(format_args!(
                "would create {name} with {partitions} partitions{}, and copy {} to it; {routing}",
                settings::describe(&new.configs),
                source.name
            ));
            return Ok(None);
        }
        to.create(new, false).await?;
        to.created_topic(name.as_str()).await.map(Some)
    }

    fn selected_partitions(&self, source: &Topic) -> anyhow::Result<Vec<i32>> {
        let list = self.selection.partition.as_deref().unwrap_or_default();
        let partitions = record_filter::parse_partition_list(list, source.partitions);
        partitions
            .map(Vec::from_iter)
            .map_err(anyhow::Error::msg)
            .context("--partition")
    }
}

impl Job<'_> {
    /// `acls` are those that the destination still has to get.
    async fn run(
        &self,
        window: Window,
        acls: Vec<AdminAcl>,
        format: OutputFormat,
    ) -> anyhow::Result<ExitCode> {
        settings::check_destination(self.args, self.destination)?;
        let (began_ms, mut store) = (wall_ms(), CheckpointStore::new(self));
        let mut checkpoint = match store.load().await? {
            Some(checkpoint) => checkpoint,
            None => self.first_checkpoint(window).await?,
        };
        source::check_continuity(self, &mut checkpoint).await?;
        access::add(self.to, acls, self.args.dry_run, format).await?;
        if self.args.dry_run {
            format.print_result(format_args!(
                "would copy to {} the records of {} that it does not have yet; {}",
                self.destination.name, self.source.name, checkpoint.routing
            ));
            return Ok(ExitCode::SUCCESS);
        }
        let mut records = RecordSource::new(self, &checkpoint, SchemaCopier::prepare(self).await?).await?;
        let held_back = source::wait_for_held_records(self).await?;
        let (stop, mut writer) = (signals::watch()?, ChunkWriter::new(self, store, checkpoint)?);
        let copied = Box::pin(self.copy(&mut records, &mut writer, &stop)).await;
        let name = &self.destination.name;
        let is_complete = copied.with_context(|| {
            format!("the copy to {name} is not complete, and the same command continues it")
        })?;
        writer.finish(is_complete.then_some(began_ms)).await?;
        let mut outcome = groups::Outcome::default();
        if self.args.groups && is_complete {
            let translation = Box::pin(groups::translate(self, &mut records, writer.checkpoint()));
            outcome = stop
                .run_until_cancelled(translation)
                .await
                .transpose()?
                .unwrap_or_default();
        }
        let mut rows = OutputTable::new([
            "source",
            "copy",
            "partitions",
            "records",
            "size",
            "schemas",
            "groups",
        ]);
        rows.push([
            self.source.name.as_str().into(),
            name.as_str().into(),
            self.destination.partitions.into(),
            writer.records.into(),
            output::size(writer.bytes, format),
            records.registered_schemas().into(),
            match format {
                OutputFormat::Table => super::or_none(outcome.translated.join(",")),
                OutputFormat::Json => Value::from(outcome.translated),
            },
        ]);
        rows.print(format);
        if stop.is_cancelled() {
            eprint_line!("ottla: interrupted; the same command continues the copy");
            return Ok(ExitCode::from(INTERRUPTED));
        }
        match held_back {
            Some(problem) => outcome.problems.push(problem),
            None => self.name_newer_records(writer.checkpoint()).await,
        }
        settings::name_deferred(self);
        for problem in &outcome.problems {
            eprint_line!("ottla: {problem}");
        }
        Ok(if outcome.problems.is_empty() {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        })
    }

    async fn first_checkpoint(&self, window: Window) -> anyhow::Result<Checkpoint> {
        let (source, destination) = (self.source, self.destination);
        let (starts, ends) = (
            self.to.start_offsets(destination).await?,
            self.to.end_offsets(destination).await?,
        );
        if starts != ends && !self.args.append {
            bail!(
                "{} has records, and no progress of this copy is stored. They come from something else: other producers, another \
                 selection, an earlier topic named {}, or a copy whose group was deleted. Choose another name, or pass \
                 --append to add all selected records to them",
                destination.name,
                source.name
            );
        }
        checkpoint::check_size(source.partitions, destination.partitions)?;
        let existing_hash = self.to.destination(destination, starts != ends).await?.key_hash();
        Ok(Checkpoint {
            window,
            routing: partitioning::choose(
                self.args,
                self.from,
                source,
                destination.partitions,
                existing_hash,
            )
            .await?,
            caught_up_ms: wall_ms(),
            producer: None,
            next: self.from.offsets_at(source, window.0).await?,
            pending: Vec::new(),
            is_mixed: starts != ends,
            backlog_bytes: 0,
            destination_ends: ends,
        })
    }

    /// Copies the records that exist now, and reads each chunk while the one before it is written. Returns false after a
    /// signal.
    async fn copy(
        &self,
        records: &mut RecordSource<'_>,
        writer: &mut ChunkWriter<'_>,
        stop: &CancellationToken,
    ) -> anyhow::Result<bool> {
        let mut pending = Chunk::default();
        if let Some(ranges) = writer.checkpoint().pending_ranges() {
            let mut reader = ChunkReader::begin(records, writer.checkpoint(), ranges).await?;
            pending = reader.whole().await?;
        }
        writer.resume(pending).await?;
        let ranges = writer
            .checkpoint()
            .ranges_from_next(&self.args.selected_partitions(self.source)?);
        let mut reader = ChunkReader::begin(records, writer.checkpoint(), ranges).await?;
        let (mut line, mut ready) = (ProgressLine::new(), None);
        loop {
            let previous = ready.take();
            let write = async {
                match previous {
                    Some(chunk) => writer.write(chunk).await,
                    None => Ok(()),
                }
            };
            let (written, read) =
                futures::future::join(Box::pin(write), stop.run_until_cancelled(Box::pin(reader.next())))
                    .await;
            written?;
            match read.transpose()? {
                Some(Some(chunk)) => ready = Some(chunk),
                ended => return Ok(ended.is_some()),
            }
            let progress = reader.progress();
            line.update(progress.scanned, progress.total, || {
                format!(
                    "{} records and {} copied",
                    units::count(writer.records),
                    units::bytes(writer.bytes)
                )
            });
        }
    }

    /// Says if the source has records that came too late.
    async fn name_newer_records(&self, checkpoint: &Checkpoint) {
        let (Ok(ends), Ok(partitions)) = (
            self.from.end_offsets(self.source).await,
            self.args.selected_partitions(self.source),
        ) else {
            return;
        };
        let newer = partitions
            .into_iter()
            .map(|partition| (ends[partition as usize] - checkpoint.next[partition as usize]).max(0));
        if let newer @ 1.. = newer.sum::<i64>().unsigned_abs() {
            eprint_line!(
                "ottla: {} has {} newer offsets; the same command copies them",
                self.source.name,
                units::count(newer)
            );
        }
    }

    fn max_message_bytes(&self) -> usize {
        self.destination
            .limit("max.message.bytes")
            .map_or(usize::MAX, |bytes| bytes as usize)
    }
}
