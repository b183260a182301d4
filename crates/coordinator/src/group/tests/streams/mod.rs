//! Tests for streams groups, and their fixture.

mod convergence;
mod membership;
mod offsets;
mod roles;
mod topology;

use std::collections::BTreeSet;

use kafka_protocol::messages::{
    streams_group_describe_response::DescribedGroup,
    streams_group_heartbeat_request::{
        StreamsGroupHeartbeatRequest, Subtopology, TaskIds, TopicInfo, Topology,
    },
    streams_group_heartbeat_response::{self as response, StreamsGroupHeartbeatResponse},
};
use protocol::ErrorCode;

use super::bench::{Bench, REBALANCE_MS, error_of, text};
use crate::group::{GroupConfig, GroupReply, GroupRequest, StreamsHeartbeatReply};

/// Tasks as (subtopology, partition).
type Tasks = BTreeSet<(String, i32)>;

/// Makes streams groups assign without delay.
fn config() -> GroupConfig {
    let mut config = GroupConfig::default();
    config.streams_groups.default.initial_rebalance_delay_ms = 0;
    config.streams_groups.default.assignment_interval_ms = 0;
    config
}

/// A shard in which the topics of [`stateful`] exist, with two partitions.
fn ready(config: GroupConfig) -> Bench {
    let mut bench = Bench::with(config);
    bench.set_topics(&[("t", 2), ("log", 2)]);
    bench
}

fn internal(name: &str, partitions: i32) -> TopicInfo {
    TopicInfo::default()
        .with_name(text(name).into())
        .with_partitions(partitions)
}

fn subtopology(id: &str, sources: &[&str], repartition_sources: &[&str], sinks: &[&str]) -> Subtopology {
    Subtopology::default()
        .with_subtopology_id(text(id))
        .with_source_topics(sources.iter().map(|name| text(name).into()).collect())
        .with_repartition_source_topics(repartition_sources.iter().map(|name| internal(name, 0)).collect())
        .with_repartition_sink_topics(sinks.iter().map(|name| text(name).into()).collect())
}

/// Subtopology "0", which reads "t" and has the changelog "log".
fn stateful() -> Subtopology {
    subtopology("0", &["t"], &[], &[]).with_state_changelog_topics(vec![internal("log", 0)])
}

fn beat(member: &str, epoch: i32) -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest::default()
        .with_group_id(text("g").into())
        .with_member_id(text(member))
        .with_member_epoch(epoch)
}

fn report(member: &str, epoch: i32, active: &Tasks, standby: &Tasks) -> StreamsGroupHeartbeatRequest {
    let list = |tasks: &Tasks| {
        let tasks = tasks.iter().map(|(subtopology, partition)| {
            TaskIds::default()
                .with_subtopology_id(text(subtopology))
                .with_partitions(vec![*partition])
        });
        tasks.collect()
    };
    beat(member, epoch)
        .with_active_tasks(Some(list(active)))
        .with_standby_tasks(Some(list(standby)))
        .with_warmup_tasks(Some(Vec::new()))
}

/// Tasks of subtopology "0".
fn tasks(partitions: &[i32]) -> Tasks {
    partitions
        .iter()
        .map(|&partition| ("0".to_owned(), partition))
        .collect()
}

/// A heartbeat that reports these active tasks of subtopology "0".
fn owning(member: &str, epoch: i32, partitions: &[i32]) -> StreamsGroupHeartbeatRequest {
    report(member, epoch, &tasks(partitions), &Tasks::new())
}

fn join_with(member: &str, subtopologies: Vec<Subtopology>) -> StreamsGroupHeartbeatRequest {
    owning(member, 0, &[])
        .with_topology(Some(
            Topology::default()
                .with_epoch(0)
                .with_subtopologies(subtopologies),
        ))
        .with_process_id(Some(text(member)))
        .with_rebalance_timeout_ms(REBALANCE_MS)
}

fn join(member: &str) -> StreamsGroupHeartbeatRequest {
    join_with(member, vec![stateful()])
}

fn received(list: Option<&Vec<response::TaskIds>>) -> Option<Tasks> {
    let tasks = list?.iter().flat_map(|tasks| {
        let partitions = tasks.partitions.iter();
        partitions.map(|&partition| (tasks.subtopology_id.to_string(), partition))
    });
    Some(tasks.collect())
}

fn active(response: &StreamsGroupHeartbeatResponse) -> Option<Tasks> {
    received(response.active_tasks.as_ref())
}

fn statuses(response: &StreamsGroupHeartbeatResponse) -> Vec<i8> {
    response
        .status
        .iter()
        .flatten()
        .map(|status| status.status_code)
        .collect()
}

impl Bench {
    fn streams_reply(&mut self, body: StreamsGroupHeartbeatRequest) -> StreamsHeartbeatReply {
        match self.ask(1, GroupRequest::StreamsHeartbeat(Box::new(body))) {
            GroupReply::StreamsHeartbeat(reply) => *reply,
            other => panic!("no StreamsGroupHeartbeat: {other:?}"),
        }
    }

    /// Sends a heartbeat that must succeed.
    fn streams(&mut self, body: StreamsGroupHeartbeatRequest) -> StreamsGroupHeartbeatResponse {
        let response = self.streams_reply(body).response;
        assert_eq!(response.error_code, 0, "{response:?}");
        response
    }

    /// Sends a heartbeat that must change nothing, and returns its error.
    fn streams_error(&mut self, body: StreamsGroupHeartbeatRequest) -> ErrorCode {
        let records = self.log.len();
        let error = error_of(&self.ask(1, GroupRequest::StreamsHeartbeat(Box::new(body))));
        assert_eq!(self.log.len(), records, "{error}");
        error
    }

    fn described_streams(&mut self) -> DescribedGroup {
        match self.ask(1, GroupRequest::DescribeStreams(text("g"))) {
            GroupReply::DescribeStreams(group) => group,
            other => panic!("no StreamsGroupDescribe: {other:?}"),
        }
    }
}
