//! Checks that writes, reads and offset commits go on while a fault lasts, whichever replica serves them.

use std::time::Duration;

use anyhow::{anyhow, ensure};
use futures::future::join_all;
use kafka_client::wire;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::{BrokerId, DescribeQuorumRequest, MetadataRequest};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::{Instant, sleep, timeout};

use super::{Probe, RETRY_INTERVAL, Records, TOPIC, fetch_request, reassignment};
use crate::clients::client::{Client, Coordinator, check};
use crate::clients::group::{self, GROUP, Member};
use crate::clients::{fail_without_progress, progress_timeout};
use crate::{cluster::Cluster, episodes::command, os, recovery, report::fail};

/// The partition whose leader coordinates [`GROUP`].
const OFFSETS: (&str, i32) = ("__consumer_offsets", 1);
/// An ordinary client's timeout, which outlasts several syncs of a slow disk.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Short enough that the light client leaves a machine which has vanished in time for the failover.
const LIGHT_REQUEST_TIMEOUT: Duration = Duration::from_secs(9);
const LIGHT_PAUSE: Duration = Duration::from_millis(100);

/// What a broker's metadata says about the brokers, the probe's partition and its group's partition.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct View {
    /// The brokers that are not fenced.
    pub(crate) brokers: Vec<i32>,
    pub(crate) partitions: Vec<Leadership>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Leadership {
    pub(crate) leader: i32,
    pub(crate) epoch: i32,
    pub(crate) isr: Vec<i32>,
}

fn sorted(ids: impl IntoIterator<Item = BrokerId>) -> Vec<i32> {
    let mut ids: Vec<_> = ids.into_iter().map(|id| id.0).collect();
    ids.sort_unstable();
    ids
}

impl Probe {
    /// Creates the topic, and moves the group's partition to the same replicas. The first one leads both.
    pub(crate) async fn create_with_group(
        &mut self,
        cluster: &Cluster,
        replicas: &[i32],
        configs: &[(&str, &str)],
    ) {
        self.create(replicas, configs).await;
        // The first lookup creates the offsets topic.
        self.group_coordinator().await;
        command(cluster, &reassignment(OFFSETS, replicas)).await;
        let deadline = Instant::now() + progress_timeout();
        let isr = sorted(replicas.iter().map(|&id| id.into()));
        for &broker in replicas {
            loop {
                let view = self.view(broker).await;
                let is_placed = |it: &&Leadership| it.leader == replicas[0] && it.isr == isr;
                if view.partitions.iter().filter(is_placed).count() == 2 {
                    break;
                }
                if Instant::now() > deadline {
                    fail(
                        "no-progress",
                        format_args!("the replicas are {replicas:?}, but {view:?}"),
                    );
                }
                let _ = cluster.command("leaders elect").await;
                sleep(RETRY_INTERVAL).await;
            }
        }
        self.expect_service(&replicas[..1], progress_timeout()).await;
        recovery::expect_healthy(cluster).await;
    }

    /// Looks up the group's coordinator, as a client that has just started does.
    pub(crate) async fn group_coordinator(&mut self) -> i32 {
        let (mut client, group) = (self.new_client(), Coordinator::Group(GROUP.to_owned()));
        let found = timeout(progress_timeout(), client.coordinator(&group)).await;
        found.unwrap_or_else(|_| fail_without_progress(TOPIC, &client.ledger()))
    }

    /// A client with its own connections, and the same history of commits.
    fn new_client(&mut self) -> Client {
        let rng = StdRng::seed_from_u64(self.client.rng.random());
        let mut client = Client::new(TOPIC, &self.client.shared, rng);
        client.addresses.clone_from(&self.client.addresses);
        client
    }

    /// Checks that `brokers` serve a write, a read of it, an offset commit and a read of that within `limit`.
    pub(crate) async fn expect_service(&mut self, brokers: &[i32], limit: Duration) {
        let deadline = Instant::now() + limit;
        self.expect_write(brokers, limit).await;
        let commit = async |probe: &mut Self, broker| {
            let result = group::commit_and_check(&mut probe.client, broker, &Member::NONE).await;
            result.map_err(|error| anyhow!("an offset commit or fetch: {error}"))
        };
        self.expect_at_any(brokers, deadline - Instant::now(), commit)
            .await;
    }

    /// Checks that one of `brokers` serves a write with `acks=all` and a read of it within `limit`.
    pub(crate) async fn expect_write(&mut self, brokers: &[i32], limit: Duration) {
        self.expect_at_any(brokers, limit, Self::write_and_read).await;
    }

    async fn write_and_read(&mut self, broker: i32) -> anyhow::Result<()> {
        let written = self.write_once(broker, -1).await;
        let offset = written.map_err(|error| anyhow!("a write: {error}"))?;
        let named = |error| anyhow!("a read at offset {offset}: {error}");
        let response = self
            .client
            .call(broker, 12, &fetch_request(offset))
            .await
            .map_err(named)?;
        let data = &response.responses[0].partitions[0];
        check(data.error_code).map_err(named)?;
        let bytes = data.records.as_deref().unwrap_or_default();
        ensure!(
            os::find_all(bytes, &self.expected[&offset]).next().is_some(),
            "a read lacks the record at offset {offset}"
        );
        Ok(())
    }

    /// Tries the brokers in turn, until `attempt` succeeds.
    async fn expect_at_any(
        &mut self,
        brokers: &[i32],
        limit: Duration,
        attempt: impl AsyncFn(&mut Self, i32) -> anyhow::Result<()>,
    ) {
        let usual = std::mem::replace(&mut self.client.request_timeout, REQUEST_TIMEOUT);
        let mut errors = vec!["no response".to_owned(); brokers.len()];
        let attempts = async {
            for (index, &broker) in brokers.iter().enumerate().cycle() {
                match attempt(self, broker).await {
                    Ok(()) => return,
                    Err(error) => errors[index] = error.to_string(),
                }
                tracing::info!("{TOPIC}: broker {broker}: {}", errors[index]);
                sleep(RETRY_INTERVAL).await;
            }
        };
        if timeout(limit, attempts).await.is_err() {
            fail(
                "unavailable",
                format_args!("the brokers {brokers:?} have not served {TOPIC} in {limit:?}: {errors:?}"),
            );
        }
        self.client.request_timeout = usual;
    }

    /// Writes, reads and commits for ever, as an application with little traffic does. It calls `on_served` after each write
    /// with its read, and after each commit with its read.
    pub(crate) async fn serve_lightly(&mut self, on_served: impl Fn()) {
        self.client.request_timeout = LIGHT_REQUEST_TIMEOUT;
        let brokers: Vec<_> = self.client.addresses.keys().copied().collect();
        let candidates = || brokers.iter().copied().cycle().peekable();
        let (mut leaders, mut coordinators) = (candidates(), candidates());
        loop {
            while let Some(&broker) = leaders.peek()
                && let Err(error) = self.write_and_read(broker).await
            {
                tracing::info!("{TOPIC}: broker {broker}: {error}");
                leaders.next();
                sleep(LIGHT_PAUSE / 2).await;
            }
            on_served();
            while let Some(&broker) = coordinators.peek()
                && let Err(error) = group::commit_and_check(&mut self.client, broker, &Member::NONE).await
            {
                tracing::info!("{TOPIC}: broker {broker}: an offset commit or fetch: {error}");
                coordinators.next();
                sleep(LIGHT_PAUSE / 2).await;
            }
            on_served();
            sleep(LIGHT_PAUSE).await;
        }
    }

    /// Runs `script` while other clients write and commit at every replica, so also at a leader that has been replaced.
    pub(crate) async fn with_load(&mut self, script: impl AsyncFnOnce(&mut Self)) {
        let mut clients = Vec::new();
        for broker in self.replicas.clone() {
            clients.push((broker, Self::with_client(self.new_client()), self.new_client()));
        }
        let load = join_all(clients.iter_mut().map(async |(broker, writer, committer)| {
            let write = async {
                loop {
                    writer.try_write(*broker, -1).await;
                    writer.client.pause(500).await;
                }
            };
            let commit = async {
                loop {
                    let _ = group::commit_and_check(committer, *broker, &Member::NONE).await;
                    committer.pause(500).await;
                }
            };
            tokio::join!(write, commit)
        }));
        tokio::select! {
            _ = load => {}
            () = Box::pin(script(self)) => {}
        }
        for (_, writer, _) in clients {
            self.expect_also(writer.expected);
        }
    }

    fn expect_also(&mut self, records: Records) {
        for (offset, record) in records {
            if self.expected.insert(offset, record).is_some() {
                fail(
                    "lost-write",
                    format_args!("two records of {TOPIC} were acknowledged at offset {offset}"),
                );
            }
        }
    }

    /// Like [`Self::with_load`], and no replica may return an offset that was replaced before the read began. That holds
    /// only if `script` replaces leaders by fencing them: one that has a session learns of its successor a moment late.
    pub(crate) async fn with_load_and_offset_reads(&mut self, script: impl AsyncFnOnce(&mut Self)) {
        let read = async |mut client: Client, broker| {
            loop {
                let _ = group::check_current(&mut client, broker).await;
                client.pause(200).await;
            }
        };
        let brokers = self.replicas.clone();
        let reads = join_all(brokers.into_iter().map(|broker| read(self.new_client(), broker)));
        tokio::select! {
            _ = reads => {}
            () = self.with_load(script) => {}
        }
    }

    pub(crate) async fn view(&mut self, broker: i32) -> View {
        let request = MetadataRequest::default().with_topics(None);
        let metadata = self.insist(broker, 12, &request, |_| 0).await;
        let find = |(name, index)| {
            let topic = metadata
                .topics
                .iter()
                .find(|topic| topic.name == Some(wire(name)))?;
            let partition = topic.partitions.iter().find(|it| it.partition_index == index)?;
            Some(Leadership {
                leader: partition.leader_id.0,
                epoch: partition.leader_epoch,
                isr: sorted(partition.isr_nodes.iter().copied()),
            })
        };
        View {
            brokers: sorted(metadata.brokers.iter().map(|it| it.node_id)),
            partitions: [(TOPIC, 0), OFFSETS].into_iter().filter_map(find).collect(),
        }
    }

    /// Waits until `holds` for both partitions in a broker's metadata, and fails `check` after `limit`.
    pub(crate) async fn expect_view(
        &mut self,
        check: &str,
        broker: i32,
        limit: Duration,
        holds: impl Fn(&Leadership) -> bool,
    ) {
        let deadline = Instant::now() + limit;
        loop {
            let view = self.view(broker).await;
            if view.partitions.len() == 2 && view.partitions.iter().all(&holds) {
                return;
            }
            if Instant::now() > deadline {
                fail(
                    check,
                    format_args!("after {limit:?}, broker {broker} has {view:?}"),
                );
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Checks for `period` that the leaders in `before` serve each round of requests within `limit`, and that no leader
    /// epoch or ISR changes and no broker is fenced.
    pub(crate) async fn expect_steady_service(&mut self, before: &View, period: Duration, limit: Duration) {
        let mut leaders: Vec<_> = before.partitions.iter().map(|it| it.leader).collect();
        leaders.dedup();
        let end = Instant::now() + period;
        while Instant::now() < end {
            let view = self.view(leaders[0]).await;
            if view != *before {
                fail("unstable", format_args!("{before:?} has become {view:?}"));
            }
            self.expect_service(&leaders, limit).await;
            self.client.pause(600).await;
        }
    }

    /// The active controller and its epoch.
    pub(crate) async fn active_controller(&mut self, broker: i32) -> (i32, i32) {
        let topic = TopicData::default()
            .with_topic_name(wire("__cluster_metadata"))
            .with_partitions(vec![PartitionData::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let response = self
            .insist(broker, 1, &request, |r| {
                r.topics
                    .first()
                    .map_or(r.error_code, |topic| topic.partitions[0].error_code)
            })
            .await;
        let quorum = &response.topics[0].partitions[0];
        (quorum.leader_id.0, quorum.leader_epoch)
    }
}
