//! `ottla partitions recover`: recovers partitions that have no complete replica left to lead them. It compares the
//! replicas' logs, shows the possible data loss, and elects the most complete replica.

use std::{
    collections::BTreeMap,
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::ensure;
use protocol::grpc::v1::{
    AdminDescribeBalanceRequest, AdminRecoverPartitionsRequest, AssignedTopic, BrokerNode,
    DescribeBrokerRequest, DescribeTopicsRequest, ListBrokersRequest, PartitionDescription,
    PartitionRecovery, ReplicaSize,
};

use super::super::{
    AuthenticatedAdminClient, OutputFormat, check, confirm, failure, output::OutputTable, response_of,
};
use crate::printable::{eprint_line, eprint_report};

/// How long a new leader may take to create its log.
const LOG_CREATION_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Arguments of `ottla partitions recover`.
#[derive(Debug, clap::Args)]
pub(super) struct RecoverPartitionArgs {
    /// The topic. Without --partition, all of its leaderless partitions are recovered.
    #[arg(required_unless_present = "all")]
    topic: Option<String>,
    /// The partition.
    #[arg(long, requires = "topic")]
    partition: Option<i32>,
    /// Recover every leaderless partition in the cluster.
    #[arg(long, conflicts_with = "topic")]
    all: bool,
    /// Elect this broker's replica instead of the one with the newest records.
    #[arg(long, value_name = "ID", requires = "topic")]
    leader: Option<i32>,
    /// Accept the data loss without a confirmation prompt.
    #[arg(long)]
    yes: bool,
}

/// A replica's state, as reported by its broker.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ReplicaState {
    /// The replica's log: the leader epoch of its last record (even if that was deleted), its start offset and its end
    /// offset.
    Log {
        last_epoch: Option<i32>,
        start: i64,
        end: i64,
    },
    /// The broker responded and has no log for the partition.
    Nothing,
    /// The broker did not respond, for this reason.
    NoResponse(String),
}

/// A leaderless partition and the state of its replicas.
#[derive(Debug)]
struct LeaderlessPartition {
    topic: String,
    description: PartitionDescription,
    replicas: Vec<(i32, ReplicaState)>,
    /// The broker that will host a new, empty replica as the leader, if the brokers of all existing replicas are
    /// unregistered.
    substitute: Option<i32>,
    /// The replica that the operator chose.
    leader: Option<i32>,
}

impl RecoverPartitionArgs {
    pub(super) async fn run(
        self,
        mut client: AuthenticatedAdminClient,
        format: OutputFormat,
    ) -> anyhow::Result<ExitCode> {
        let cases = self.leaderless(&mut client).await?;
        if cases.is_empty() {
            eprint_line!("Every selected partition has a leader: there is nothing to recover.");
            return Ok(ExitCode::SUCCESS);
        }
        let mut chosen = Vec::new();
        for case in &cases {
            eprint_report(&case.notify());
            chosen.extend(case.choice().map(|(leader, _)| PartitionRecovery {
                topic: case.topic.clone(),
                partition: case.description.partition,
                partition_epoch: case.description.partition_epoch,
                leader,
            }));
        }
        ensure!(
            !chosen.is_empty(),
            "no broker with a replica responds: start one of them. If they are gone for good, run `ottla brokers \
             unregister ID` for each, then run this command again"
        );
        confirm(self.yes)?;
        let request = AdminRecoverPartitionsRequest {
            partitions: chosen.clone(),
        };
        let results = response_of(client.admin_recover_partitions(request).await)?.results;
        let skipped: Vec<String> = cases
            .iter()
            .filter(|case| case.choice().is_none())
            .map(|case| format!("{}-{}", case.topic, case.description.partition))
            .collect();
        let elected = cases
            .into_iter()
            .filter(|case| case.choice().is_some())
            .zip(&results);
        let elected = elected.filter_map(|(case, error)| failure(Some(error)).is_none().then_some(case));
        let offline = wait_for_logs(&mut client, elected.collect()).await;
        let mut rows = OutputTable::new(["topic", "partition", "leader", "result"]);
        let mut code = ExitCode::SUCCESS;
        for (requested_change, error) in chosen.into_iter().zip(results) {
            let is_offline = offline.iter().any(|case| {
                case.topic == requested_change.topic
                    && case.description.partition == requested_change.partition
            });
            let advice = "the replica is still offline; run the command again, or see the broker's log";
            let result = failure(Some(&error))
                .or_else(|| is_offline.then(|| advice.to_owned()))
                .inspect(|_| code = ExitCode::FAILURE);
            rows.push([
                requested_change.topic.into(),
                requested_change.partition.into(),
                requested_change.leader.into(),
                result.unwrap_or_else(|| "recovered".to_owned()).into(),
            ]);
        }
        rows.print(format);
        ensure!(
            skipped.is_empty(),
            "there is still no leader for {}, because no broker with a replica responds",
            skipped.join(", ")
        );
        Ok(code)
    }

    /// The selected partitions that have no leader, with the state of their replicas.
    async fn leaderless(
        &self,
        client: &mut AuthenticatedAdminClient,
    ) -> anyhow::Result<Vec<LeaderlessPartition>> {
        let request = DescribeTopicsRequest {
            names: self.topic.iter().cloned().collect(),
        };
        let mut cases = Vec::new();
        for topic in response_of(client.describe_topics(request).await)?.topics {
            check(topic.error.as_ref())?;
            if let Some(wanted) = self.partition {
                let is_there = topic.partitions.iter().any(|found| found.partition == wanted);
                ensure!(is_there, "topic {} has no partition {wanted}", topic.name);
            }
            let is_meant = |found: &PartitionDescription| {
                found.leader < 0 && self.partition.is_none_or(|wanted| wanted == found.partition)
            };
            let matching = topic.partitions.into_iter().filter(is_meant);
            cases.extend(matching.map(|description| LeaderlessPartition {
                topic: topic.name.clone(),
                description,
                replicas: Vec::new(),
                substitute: None,
                leader: self.leader,
            }));
        }
        fetch_replica_states(client, &mut cases).await;
        if let Some((leader, case)) = self.leader.zip(cases.iter().find(|case| case.choice().is_none())) {
            anyhow::bail!(
                "broker {leader} has no running replica of {}-{}: start it, or omit --leader",
                case.topic,
                case.description.partition
            );
        }
        if cases.iter().any(|case| case.choice().is_none()) {
            let brokers = response_of(client.list_brokers(ListBrokersRequest {}).await)?.brokers;
            let balance = response_of(
                client
                    .admin_describe_balance(AdminDescribeBalanceRequest {})
                    .await,
            );
            // Avoiding drained brokers is only a preference, so a failed call is no obstacle.
            let balance = balance.ok().and_then(|response| response.balance);
            choose_substitutes(&mut cases, brokers, &balance.unwrap_or_default().drained);
        }
        Ok(cases)
    }
}

/// Waits until each elected replica that had no log has one, and returns the partitions for which that timed out.
async fn wait_for_logs(
    client: &mut AuthenticatedAdminClient,
    mut cases: Vec<LeaderlessPartition>,
) -> Vec<LeaderlessPartition> {
    cases.retain(|case| case.substitute.is_none());
    for case in &mut cases {
        case.leader = case.choice().map(|(leader, _)| leader);
        case.description.replicas = case.leader.into_iter().collect();
    }
    let deadline = Instant::now() + LOG_CREATION_TIMEOUT;
    loop {
        cases.retain(|case| !matches!(case.choice(), Some((_, ReplicaState::Log { .. }))));
        if cases.is_empty() || Instant::now() >= deadline {
            return cases;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        fetch_replica_states(client, &mut cases).await;
    }
}

/// Chooses a running broker to host an empty replica for each partition whose brokers are all unregistered, starting
/// with the emptiest broker. A registered broker may come back with its records, so its partitions get no new replica.
fn choose_substitutes(cases: &mut [LeaderlessPartition], mut brokers: Vec<BrokerNode>, drained: &[i32]) {
    for case in cases.iter_mut().filter(|case| case.choice().is_none()) {
        if brokers
            .iter()
            .any(|broker| case.description.replicas.contains(&broker.broker_id))
        {
            continue;
        }
        let candidates = brokers
            .iter_mut()
            .filter(|broker| !broker.fenced && !broker.in_controlled_shutdown);
        if let Some(broker) =
            candidates.min_by_key(|broker| (drained.contains(&broker.broker_id), broker.replicas))
        {
            broker.replicas += 1;
            case.substitute = Some(broker.broker_id);
        }
    }
}

/// Fetches the log state (leader epoch and offsets) of the leaderless partitions' replicas, with one request per
/// broker.
async fn fetch_replica_states(client: &mut AuthenticatedAdminClient, cases: &mut [LeaderlessPartition]) {
    let mut requested: BTreeMap<i32, BTreeMap<String, Vec<i32>>> = BTreeMap::new();
    for case in cases.iter() {
        for &broker in &case.description.replicas {
            let topics = requested.entry(broker).or_default();
            let partitions = topics.entry(case.topic.clone()).or_default();
            partitions.push(case.description.partition);
        }
    }
    let mut reported = BTreeMap::new();
    for (broker_id, topics) in requested {
        let topics = topics.into_iter();
        let request = DescribeBrokerRequest {
            broker_id,
            sizes_of: topics
                .map(|(topic, partitions)| AssignedTopic { topic, partitions })
                .collect(),
        };
        let described = client.describe_broker(request).await;
        let sizes = described.map(|described| described.into_inner().sizes);
        reported.insert(broker_id, sizes.map_err(|status| status.message().to_owned()));
    }
    for case in cases {
        let replicas = case.description.replicas.iter();
        case.replicas = replicas
            .map(|broker| {
                (
                    *broker,
                    found(&reported[broker], &case.topic, case.description.partition),
                )
            })
            .collect();
    }
}

fn found(reported: &Result<Vec<ReplicaSize>, String>, topic: &str, partition: i32) -> ReplicaState {
    let sizes = match reported {
        Ok(sizes) => sizes,
        Err(why) => return ReplicaState::NoResponse(why.clone()),
    };
    let replica = sizes
        .iter()
        .find(|size| size.topic == topic && size.partition == partition);
    match replica.map(|replica| replica.log_start_offset.zip(replica.log_end_offset)) {
        Some(Some((start, end))) => ReplicaState::Log {
            last_epoch: replica.and_then(|replica| replica.last_epoch),
            start,
            end,
        },
        Some(None) => ReplicaState::NoResponse("the broker does not report its log end offset".to_owned()),
        None => ReplicaState::Nothing,
    }
}

impl LeaderlessPartition {
    /// Chooses the new leader: the replica with the latest leader epoch, and among those the longest log. A longer log
    /// of an earlier epoch ends in records that were never acknowledged or were already truncated. If no broker has a
    /// log, the leader starts with an empty one.
    ///
    /// A log that retention has emptied is ranked by the epoch of its last deleted record: electing a stale log instead
    /// would bring deleted records back and reuse offsets. If that epoch is unknown, a log with records wins.
    fn choice(&self) -> Option<(i32, &ReplicaState)> {
        let rank = |found: &ReplicaState| match found {
            ReplicaState::Log { last_epoch, end, .. } => Some((1, last_epoch.unwrap_or(-1), *end)),
            ReplicaState::Nothing => Some((0, -1, 0)),
            ReplicaState::NoResponse(_) => None,
        };
        // Ties go to the first replica, because replicas are in preferred leader order.
        let ranked = self
            .replicas
            .iter()
            .rev()
            .filter(|(broker, _)| self.leader.is_none_or(|leader| leader == *broker));
        let ranked = ranked.filter_map(|(broker, found)| Some((rank(found)?, *broker, found)));
        let best = ranked.max_by_key(|(rank, ..)| *rank);
        let best = best.map(|(_, broker, found)| (broker, found));
        best.or_else(|| self.substitute.map(|broker| (broker, &ReplicaState::Nothing)))
    }

    /// Builds the text that shows the operator each replica's log and the possible data loss.
    fn notify(&self) -> String {
        let choice = self.choice();
        let mut lines = vec![format!(
            "{}-{} has no leader:",
            self.topic, self.description.partition
        )];
        for (broker, found) in &self.replicas {
            let log = match found {
                ReplicaState::Log {
                    last_epoch: Some(epoch),
                    start,
                    end,
                } if start == end => {
                    format!("an empty log that ends at offset {end}, in leader epoch {epoch}")
                }
                ReplicaState::Log { start, end, .. } if start == end => {
                    format!("an empty log that ends at offset {end}")
                }
                ReplicaState::Log {
                    last_epoch,
                    start,
                    end,
                } => format!(
                    "offsets {start} to {}, the last of leader epoch {}",
                    end - 1,
                    last_epoch.unwrap_or(-1)
                ),
                ReplicaState::Nothing => "no log".to_owned(),
                ReplicaState::NoResponse(why) => {
                    let named = format!("broker {broker} ");
                    why.strip_prefix(&named).unwrap_or(why).to_owned()
                }
            };
            let everything = match found {
                _ if !self.description.elr.contains(broker) => "",
                ReplicaState::NoResponse(_) => "; has every acknowledged record",
                // Otherwise this replica would already be the leader.
                ReplicaState::Log { .. } | ReplicaState::Nothing => {
                    "; its disk with every acknowledged record is missing"
                }
            };
            let leads = if choice.is_some_and(|(leader, _)| leader == *broker) {
                "; will lead"
            } else {
                ""
            };
            lines.push(format!("  broker {broker}: {log}{everything}{leads}"));
        }
        let silent: Vec<String> = self
            .replicas
            .iter()
            .filter(|(_, found)| matches!(found, ReplicaState::NoResponse(_)))
            .map(|(broker, _)| broker.to_string())
            .collect();
        let lost = match choice {
            None => format!(
                "No leader can be elected until one of them is started. If they are gone for good, unregister those that \
                 are still registered ({}) and run this command again.",
                silent
                    .iter()
                    .map(|id| format!("`ottla brokers unregister {id}`"))
                    .collect::<Vec<_>>()
                    .join(", ")
            ),
            Some((leader, _)) if self.substitute.is_some() => format!(
                "Broker {leader} will lead with an empty log. All records of the partition will be lost, except those \
                 in tiered storage. If broker \
                 {} can be started, do that instead. If it comes back later, it keeps the old records on disk as a \
                 stray replica, which `ottla brokers describe` lists and clients cannot read.",
                silent.join(" or ")
            ),
            Some((leader, _)) if silent.is_empty() => {
                format!("Records missing on broker {leader} will be lost.")
            }
            Some((leader, _)) => format!(
                "Records missing on broker {leader} will be lost permanently, even if broker {} comes back. If it can be \
                 started, do that instead.",
                silent.join(" or ")
            ),
        };
        lines.push(format!("  {lost}"));
        lines.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(last_epoch: i32, end: i64) -> ReplicaState {
        ReplicaState::Log {
            last_epoch: Some(last_epoch),
            start: 0,
            end,
        }
    }

    fn case(replicas: Vec<(i32, ReplicaState)>) -> LeaderlessPartition {
        LeaderlessPartition {
            topic: "orders".to_owned(),
            description: PartitionDescription {
                elr: vec![1],
                ..PartitionDescription::default()
            },
            replicas,
            substitute: None,
            leader: None,
        }
    }

    #[test]
    fn partitions_whose_brokers_are_all_unregistered_are_spread_over_the_others() {
        let only_on = |broker| {
            let mut case = case(vec![(broker, ReplicaState::NoResponse("refused".to_owned()))]);
            case.description.replicas = vec![broker];
            case
        };
        let broker = |broker_id, fenced| BrokerNode {
            broker_id,
            fenced,
            ..BrokerNode::default()
        };
        // Broker 1 is fenced, 8 and 9 are unregistered, 2 is drained, and 3 runs but did not respond.
        let mut cases = [only_on(8), only_on(9), only_on(3), only_on(1)];
        let brokers = vec![
            broker(1, true),
            broker(2, false),
            broker(3, false),
            broker(4, false),
        ];
        choose_substitutes(&mut cases, brokers, &[2]);
        let leaders = cases
            .each_ref()
            .map(|case| case.choice().map(|(leader, _)| leader));
        assert_eq!(leaders, [Some(3), Some(4), None, None]);
        assert!(cases[3].notify().contains("`ottla brokers unregister 1`"));
        assert!(
            cases[0]
                .notify()
                .contains("All records of the partition will be lost")
        );
    }

    fn leader(replicas: Vec<(i32, ReplicaState)>) -> Option<i32> {
        case(replicas).choice().map(|(leader, _)| leader)
    }

    #[test]
    fn the_latest_epoch_outranks_the_longest_log() {
        let silent = || ReplicaState::NoResponse("refused".to_owned());
        assert_eq!(
            leader(vec![(1, silent()), (2, log(3, 90)), (3, log(4, 50))]),
            Some(3)
        );
        assert_eq!(
            leader(vec![(1, silent()), (2, log(4, 50)), (3, log(4, 60))]),
            Some(3)
        );
        assert_eq!(
            leader(vec![(3, log(4, 50)), (2, log(4, 50))]),
            Some(3),
            "the preferred one"
        );
        assert_eq!(leader(vec![(1, ReplicaState::Nothing), (2, log(0, 1))]), Some(2));
        assert_eq!(leader(vec![(1, silent()), (2, ReplicaState::Nothing)]), Some(2));
        assert_eq!(leader(vec![(1, silent())]), None);
    }

    #[test]
    fn an_emptied_log_ranks_by_its_last_deleted_record() {
        let emptied = |last_epoch| ReplicaState::Log {
            last_epoch,
            start: 1000,
            end: 1000,
        };
        assert_eq!(leader(vec![(2, log(3, 100)), (3, emptied(Some(3)))]), Some(3));
        assert_eq!(
            leader(vec![(3, emptied(Some(3))), (2, log(4, 100))]),
            Some(2),
            "written later"
        );
        assert_eq!(
            leader(vec![(3, emptied(None)), (2, log(3, 100))]),
            Some(2),
            "it may be the older one"
        );
    }

    #[test]
    fn the_report_shows_each_replica_and_the_data_loss() {
        let older = case(vec![(1, log(2, 9))]).notify();
        assert!(
            older.contains("its disk with every acknowledged record is missing"),
            "{older}"
        );
        let case = case(vec![
            (
                1,
                ReplicaState::NoResponse("broker 1 does not answer: refused".to_owned()),
            ),
            (2, log(3, 42)),
        ]);
        let reported = case.notify();
        for part in [
            "broker 1: does not answer: refused; has every acknowledged record",
            "broker 2: offsets 0 to 41, the last of leader epoch 3; will lead",
            "even if broker 1 comes back",
        ] {
            assert!(reported.contains(part), "{reported}");
        }
    }
}
