//! Gives the stopped groups of the source their offsets in the copy.
//!
//! In each partition of the copy, a group gets the offset of the first record that it has not read. That record is found by
//! its content, so nothing has to be remembered while copying, and the group may move on between two runs. Whatever is
//! uncertain makes the group read a record again, and never skip one.

use std::collections::{BTreeMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use anyhow::{anyhow, ensure};
use futures::{StreamExt, stream};
use protocol::grpc::v1::{
    CommitRequest, CommittedOffset, DescribeGroupRequest, FetchedRecord, FindRequest, ListGroupsRequest,
    OffsetToCommit, SearchRange,
};

use super::Job;
use super::checkpoint::{Checkpoint, GROUP_PREFIX};
use super::chunk::stored_headers;
use super::cluster::{Cluster, Topic};
use super::source::{RecordSource, next_records};
use crate::admin::progress_line::ProgressLine;
use crate::admin::response_of;
use crate::printable::eprint_line;

/// The number of groups whose offsets are read at the same time.
const CONCURRENT_LOOKUPS: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) translated: Vec<String>,
    /// The groups that were left out, and why.
    pub(super) problems: Vec<String>,
}

/// What a group has not read of one partition of the copy.
#[derive(Debug, Default)]
struct Unread {
    /// The source partitions that have such records.
    sources: HashSet<i32>,
    /// The fingerprint of the first one from each of them.
    firsts: HashSet<u64>,
    earliest_ms: i64,
}

pub(super) async fn translate(
    job: &Job<'_>,
    records: &mut RecordSource<'_>,
    checkpoint: &Checkpoint,
) -> anyhow::Result<Outcome> {
    let mut listed = response_of(job.from.admin().list_groups(ListGroupsRequest::default()).await)?;
    let unavailable = listed
        .unavailable
        .iter()
        .map(|broker| format!("some groups may not have been translated: {broker}"));
    let mut outcome = Outcome {
        translated: Vec::new(),
        problems: unavailable.collect(),
    };
    let is_progress = |id: &str| id.starts_with(GROUP_PREFIX) || id.starts_with("ottla-redrive-");
    for group in listed.groups.iter().filter(|group| group.group_type == "share") {
        let (id, name) = (&group.group_id, &job.destination.name);
        if has_offsets(job.from, id, job.source).await? && !has_offsets(job.to, id, job.destination).await? {
            outcome.problems.push(format!(
                "share group {id} cannot be translated: choose its start with `ottla groups reset-offsets {id} --topic {name}`"
            ));
        }
    }
    listed
        .groups
        .retain(|group| group.group_type != "share" && !is_progress(&group.group_id));
    let lookups = stream::iter(listed.groups).map(|group| async move {
        let offsets = job.from.committed(&group.group_id, job.source).await;
        (group, offsets)
    });
    let groups: Vec<_> = lookups.buffered(CONCURRENT_LOOKUPS).collect().await;
    for (group, offsets) in groups {
        let id = group.group_id;
        let result = match offsets {
            Ok(offsets) if offsets.is_empty() => continue,
            Ok(_) if !group.state.eq_ignore_ascii_case("Empty") => {
                Err(anyhow!("it is running. Stop it, and repeat the command"))
            }
            Ok(offsets) => translate_one(job, records, checkpoint, &id, &offsets).await,
            Err(error) => Err(error),
        };
        match result {
            Ok(()) => outcome.translated.push(id),
            Err(error) => outcome
                .problems
                .push(format!("group {id} was not translated: {error:#}")),
        }
    }
    Ok(outcome)
}

async fn has_offsets(cluster: &Cluster, group: &str, topic: &Topic) -> anyhow::Result<bool> {
    let request = DescribeGroupRequest {
        group_id: group.to_owned(),
    };
    let described = response_of(cluster.admin().describe_group(request).await)?;
    Ok(described
        .offsets
        .iter()
        .any(|offset| offset.topic == topic.name.as_str()))
}

/// The metadata that tells a translated offset from one that the group has committed itself. It is valid Base64, as Kafka
/// Streams expects.
fn translation_mark(offset: i64) -> String {
    format!("ottlaCopy{offset:019}")
}

async fn translate_one(
    job: &Job<'_>,
    records: &mut RecordSource<'_>,
    checkpoint: &Checkpoint,
    group: &str,
    committed: &[CommittedOffset],
) -> anyhow::Result<()> {
    ensure!(
        !checkpoint.is_mixed,
        "{0} has other producers' records before copied ones, which it would skip. Choose its start with `ottla groups \
         reset-offsets {group} --topic {0}`",
        job.destination.name
    );
    let (source_starts, starts) = (
        job.from.start_offsets(job.source).await?,
        job.to.start_offsets(job.destination).await?,
    );
    let (mut offsets, mut ranges) = (checkpoint.destination_ends.clone(), Vec::new());
    for partition in job.args.selected_partitions(job.source)? {
        let index = partition as usize;
        let (start, until) = (source_starts[index], checkpoint.next[index]);
        let position = committed
            .iter()
            .find(|offset| offset.partition == partition)
            .and_then(|offset| offset.offset);
        let from = position.unwrap_or(start).max(start);
        // The copy may still have unread records that the source has deleted.
        if position.is_some_and(|position| position < start) {
            if checkpoint.routing.keeps_partitions {
                offsets[index] = starts[index];
            } else {
                offsets.clone_from(&starts);
            }
        }
        ranges.extend((from < until).then_some(SearchRange {
            partition,
            from_offset: Some(from),
            until_offset: Some(until),
        }));
    }
    for (partition, unread) in unread_records(records, ranges, group).await? {
        let index = partition as usize;
        offsets[index] = first_unread(job, partition, offsets[index], unread).await?;
    }
    // A group that has already read from the copy must not go back. One that was only translated follows a rewind.
    let mut offsets: BTreeMap<i32, i64> = (0..).zip(offsets).collect();
    let mut is_ahead = false;
    for existing in job.to.committed(group, job.destination).await? {
        if existing.metadata != translation_mark(existing.offset())
            && let Some(&translated) = offsets.get(&existing.partition)
            && existing.offset() >= translated
        {
            is_ahead |= existing.offset() > translated;
            offsets.remove(&existing.partition);
        }
    }
    if is_ahead {
        eprint_line!(
            "ottla: group {group} has read further in {} than in {}, and keeps those offsets",
            job.destination.name,
            job.source.name
        );
    }
    if offsets.is_empty() {
        return Ok(());
    }
    let offsets = offsets.into_iter().map(|(partition, offset)| OffsetToCommit {
        topic: job.destination.name.to_string(),
        partition,
        offset,
        leader_epoch: None,
        metadata: translation_mark(offset),
    });
    let request = CommitRequest {
        group_id: group.to_owned(),
        offsets: offsets.collect(),
        expected_metadata: None,
    };
    ensure!(
        job.to.commit(&request).await?,
        "it is running in the copy's cluster. Stop it, and repeat the command"
    );
    Ok(())
}

/// Reads the copied records that a group has not read, and sorts them by their partitions in the copy.
async fn unread_records(
    records: &mut RecordSource<'_>,
    ranges: Vec<SearchRange>,
    group: &str,
) -> anyhow::Result<BTreeMap<i32, Unread>> {
    let mut all = BTreeMap::new();
    if ranges.is_empty() {
        return Ok(all);
    }
    let (mut matches, mut line) = (records.find(ranges).await?, ProgressLine::new());
    while let Some(found) = next_records(&mut matches).await? {
        for found in found {
            let source = found.partition;
            let (partition, record) = records.convert(found).await?;
            let unread = all.entry(partition).or_insert_with(|| Unread {
                earliest_ms: i64::MAX,
                ..Unread::default()
            });
            unread.earliest_ms = unread.earliest_ms.min(record.timestamp_ms);
            if unread.sources.insert(source) {
                unread.firsts.insert(fingerprint(&record));
            }
        }
        line.update(matches.progress().scanned, matches.progress().total, || {
            format!("translating group {group}")
        });
    }
    Ok(all)
}

/// The offset of the first unread record in a partition of the copy, or `end` if there is none before that. If compaction has
/// removed one of those that are looked for, it is the first record that is as late as an unread one.
async fn first_unread(job: &Job<'_>, partition: i32, end: i64, mut unread: Unread) -> anyhow::Result<i64> {
    let range = SearchRange {
        partition,
        from_offset: None,
        until_offset: Some(end),
    };
    let from_timestamp_ms = (unread.earliest_ms >= 0).then_some(unread.earliest_ms);
    let mut matches = job
        .to
        .find(FindRequest {
            from_timestamp_ms,
            ..job.destination.request(vec![range])
        })
        .await?;
    let (mut by_time, mut by_content) = (end, end);
    while let Some(found) = next_records(&mut matches).await? {
        for record in found.into_iter().filter_map(|found| found.record) {
            by_time = by_time.min(record.offset);
            if unread.firsts.remove(&fingerprint(&record)) {
                by_content = by_content.min(record.offset);
            }
            if unread.firsts.is_empty() {
                return Ok(by_content);
            }
        }
    }
    Ok(by_time)
}

fn fingerprint(record: &FetchedRecord) -> u64 {
    let mut hasher = DefaultHasher::new();
    (record.timestamp_ms, &record.key, &record.value).hash(&mut hasher);
    for header in stored_headers(record) {
        header.hash(&mut hasher);
    }
    hasher.finish()
}
