//! `ottla groups lag`: each partition's lag and reader, then each group's trend and the cause that its coordinator names.

use std::collections::{BTreeMap, BTreeSet};

use protocol::grpc::v1::{
    DescribeGroupLagResponse, DescribeGroupResponse, GroupOffset, LagTrend, ListTopicsRequest,
};
use serde_json::Value;

use super::offset_heading;
use crate::admin::output::OutputTable;
use crate::admin::{AuthenticatedAdminClient, OutputFormat, or_none, response_of, units};
use crate::printable::{eprint_line, printable};

/// `measured` has the lag of each of `groups`.
pub(super) fn print(
    groups: &[DescribeGroupResponse],
    measured: &[DescribeGroupLagResponse],
    format: OutputFormat,
) {
    let is_table = format == OutputFormat::Table;
    let offset = offset_heading(groups, format);
    let age_heading = if is_table { "age" } else { "lag seconds" };
    let headings = [
        "group",
        "topic",
        "partition",
        offset,
        "end offset",
        "lag",
        "member",
        age_heading,
        "client",
        "host",
        "trend",
        "cause",
        "explanation",
        "next step",
        "expired",
        "given up",
        "awaiting redrive",
        "left over",
    ];
    let mut rows = if is_table {
        OutputTable::new(table_columns(headings))
    } else {
        OutputTable::new(headings)
    };
    // A table hides these long cells, so they are not copied for each partition.
    let detail = |text: &str| {
        if is_table {
            Value::Null
        } else {
            or_none(text.to_owned())
        }
    };
    for (group, lag) in groups.iter().zip(measured) {
        let partitions = lag
            .partitions
            .iter()
            .map(|found| ((&found.topic, found.partition), found));
        let partitions: BTreeMap<_, _> = partitions.collect();
        let mut diagnosis = lag.diagnosis.clone().unwrap_or_default();
        if let (None, Some(records)) = (&lag.diagnosis, lag.unprocessed.first()) {
            diagnosis.explanation.clone_from(&records.explanation);
            diagnosis.next_step.clone_from(&records.next_step);
        }
        let dead_letters = lag
            .unprocessed
            .iter()
            .find(|records| records.reason == "awaiting_redrive");
        let given_up: u64 = group.offsets.iter().map(|offset| offset.awaiting_redrive).sum();
        for offset in &group.offsets {
            let partition = partitions.get(&(&offset.topic, offset.partition));
            let delivery = offset.delivery.as_ref();
            if let Some(delivery) = delivery.filter(|delivery| delivery.full) {
                eprint_line!(
                    "ottla: {}: offset {} holds up {}-{}; see `ottla groups in-flight`",
                    group.group_id,
                    delivery.oldest_offset,
                    offset.topic,
                    offset.partition
                );
            }
            let reader = delivery.map_or(&offset.member_id, |delivery| &delivery.oldest_member_id);
            let reader = group.members.iter().find(|member| member.member_id == *reader);
            let is_only_sharer = group.group_type == "share" && group.members.len() == 1;
            let reader = reader.or_else(|| group.members.first().filter(|_| is_only_sharer));
            let row = [
                group.group_id.clone().into(),
                offset.topic.clone().into(),
                offset.partition.into(),
                offset.committed_offset.into(),
                offset.end_offset.into(),
                offset.lag.into(),
                or_none(offset.member_id.clone()),
                age(offset, partition.map(|found| found.seconds), format),
                reader.map(|member| member.client_id.as_str()).into(),
                reader
                    .map(|member| member.client_host.trim_start_matches('/'))
                    .into(),
                trend(lag.trend()).into(),
                detail(&diagnosis.title),
                detail(&diagnosis.explanation),
                detail(&diagnosis.next_step),
                partition.map(|found| found.expired).into(),
                partition.map(|found| found.given_up).into(),
                partition
                    .map(|_| given_up + dead_letters.map_or(0, |found| found.records))
                    .into(),
                partition.map(|found| found.left_over).into(),
            ];
            if is_table {
                rows.push(table_columns(row));
            } else {
                rows.push(row);
            }
        }
    }
    rows.print(format);
    let mut lines = Vec::new();
    for (group, lag) in groups.iter().zip(measured) {
        if is_table && (!group.offsets.is_empty() || group.members.is_empty() || group.pause.is_some()) {
            lines.push(String::new());
            lines.extend(
                summary(group, lag)
                    .iter()
                    .chain(&remarks(lag))
                    .map(|line| printable(line)),
            );
        }
    }
    if !lines.is_empty() {
        crate::standard_output::print(&lines.join("\n"));
    }
}

/// A table leaves out what the lines below it or `ottla groups describe` show.
fn table_columns<T>(row: [T; 18]) -> [T; 9] {
    let [
        group,
        topic,
        partition,
        offset,
        end,
        lag,
        _member,
        age,
        client,
        host,
        ..,
    ] = row;
    [group, topic, partition, offset, end, lag, age, client, host]
}

/// One reason for each group whose lag is unknown in some partitions. A topic that no longer exists has no lag to miss.
pub(super) async fn unknown_end_offsets(
    client: &mut AuthenticatedAdminClient,
    groups: &[DescribeGroupResponse],
) -> anyhow::Result<Vec<String>> {
    let mut offsets = groups.iter().flat_map(|group| &group.offsets);
    if offsets.all(|offset| offset.end_offset.is_some()) {
        return Ok(Vec::new());
    }
    let request = ListTopicsRequest {
        include_internal: true,
        include_figures: false,
    };
    let topics = response_of(client.list_topics(request).await)?.topics;
    let counts: BTreeMap<_, _> = topics
        .iter()
        .map(|topic| (&topic.name, topic.partitions))
        .collect();
    let is_unknown = |offset: &&GroupOffset| {
        offset.end_offset.is_none()
            && counts
                .get(&offset.topic)
                .is_some_and(|&count| offset.partition < count)
    };
    let reasons = groups.iter().filter_map(|group| {
        let unknown = group.offsets.iter().filter(is_unknown);
        let names: Vec<_> = unknown
            .map(|offset| format!("{}-{}", offset.topic, offset.partition))
            .collect();
        let (id, names) = (&group.group_id, names.join(", "));
        (!names.is_empty())
            .then(|| format!("the lag of {id} is unknown in {names}, because no leader responds"))
    });
    Ok(reasons.collect())
}

fn age(offset: &GroupOffset, measured: Option<f64>, format: OutputFormat) -> Value {
    let seconds = if offset.lag == Some(0) {
        Some(0.0)
    } else {
        measured
    };
    match format {
        OutputFormat::Table => seconds
            .filter(|&seconds| seconds > 0.0)
            .map(units::duration)
            .into(),
        OutputFormat::Json => seconds.into(),
    }
}

fn trend(trend: LagTrend) -> Option<&'static str> {
    match trend {
        LagTrend::TrendUnknown => None,
        LagTrend::CatchingUp => Some("catching up"),
        LagTrend::Steady => Some("steady"),
        LagTrend::FallingBehind => Some("falling behind"),
        LagTrend::Stuck => Some("stuck"),
    }
}

fn summary(group: &DescribeGroupResponse, lag: &DescribeGroupLagResponse) -> Vec<String> {
    let id = &group.group_id;
    let is_paused = group.pause.is_some();
    if group.offsets.is_empty() && !is_paused {
        return vec![
            format!("{id}: no member and no visible offset, so the lag is unknown"),
            "  If a consumer should be running, read its log. One that hangs leaves its group after max.poll.interval.ms.".to_owned(),
        ];
    }
    let lags = group.offsets.iter().map(|offset| offset.lag);
    let records = units::count(lags.clone().flatten().map(i64::unsigned_abs).sum());
    let mut facts = vec![match lags.sum::<Option<i64>>() {
        Some(0) if !is_paused => return vec![format!("{id}: no lag")],
        Some(_) => format!("total lag {records}"),
        None => format!("total lag at least {records} (an end offset is unknown)"),
    }];
    facts.extend(
        lag.samples
            .last()
            .filter(|latest| !latest.caught_up)
            .map(|latest| format!("oldest unread record {} old", units::duration(latest.seconds))),
    );
    if lag.usual_wait_seconds > 0.0 {
        facts.push(format!("usual wait {}", units::duration(lag.usual_wait_seconds)));
    }
    facts.extend(
        if is_paused {
            Some("paused")
        } else {
            trend(lag.trend())
        }
        .map(str::to_owned),
    );
    let mut lines = vec![format!("{id}: {}", facts.join(", "))];
    if let Some(found) = &lag.diagnosis {
        lines.push(match found.title.as_str() {
            "" | "paused" => format!("  {}", found.explanation),
            title => format!("  Likely cause: {title}. {}", found.explanation),
        });
        lines.extend((!found.next_step.is_empty()).then(|| format!("  {}", found.next_step)));
    }
    lines
}

/// The lines about unprocessed records and left-over offsets, which a group without lag can have too.
fn remarks(lag: &DescribeGroupLagResponse) -> Vec<String> {
    let mut lines = Vec::new();
    for records in &lag.unprocessed {
        lines.push(format!("  Not processed: {}", records.explanation));
        lines.push(format!("  {}", records.next_step));
    }
    let left_over = lag.partitions.iter().filter(|partition| partition.left_over);
    for topic in left_over
        .map(|partition| &partition.topic)
        .collect::<BTreeSet<_>>()
    {
        lines.push(format!(
            "  Left over: no member subscribes to {topic}. Start its consumers if it should still be read."
        ));
        let id = &lag.group_id;
        lines.push(format!(
            "  Otherwise run `ottla groups delete-offsets {id} --topic {topic}`."
        ));
    }
    lines
}
