//! `ottla balance`: shows which replicas the controller's automatic balancer is moving, and why.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use protocol::grpc::v1::{AdminDescribeBalanceRequest, Balance as Described, StuckReplica};
use serde_json::Value;

use super::{
    AuthenticatedAdminClient, ConnectionArgs, bootstrap::call, describe_full_brokers, output::OutputTable,
    response_of,
};

/// The maximum number of partitions named in one line of output.
const MAX_PARTITIONS_LISTED: usize = 5;

/// Arguments of `ottla balance`.
#[derive(Debug, clap::Args)]
pub struct BalanceArgs {
    #[command(subcommand)]
    action: BalanceCommand,
    #[command(flatten)]
    target: ConnectionArgs,
}

#[derive(Debug, clap::Subcommand)]
enum BalanceCommand {
    /// Show brokers that are down or drained, replica moves in progress, and moves that are blocked.
    #[command(after_help = "Example:\n  ottla balance status")]
    Status,
}

impl BalanceArgs {
    /// Runs the command and returns its exit code.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let format = self.target.output;
        match self.action {
            BalanceCommand::Status => self.target.run(async |mut client| {
                let requested = client
                    .admin_describe_balance(AdminDescribeBalanceRequest {})
                    .await;
                rows(response_of(requested)?.balance.unwrap_or_default()).print(format);
                Ok(ExitCode::SUCCESS)
            }),
        }
    }
}

fn rows(balance: Described) -> OutputTable {
    let mut rows = OutputTable::new(["what", "broker", "topic", "partition", "from", "to", "why"]);
    for absent in balance.absent {
        let downtime = format!("down for {} s", absent.for_ms / 1_000);
        let why = match absent.recovery_in_ms {
            Some(0) => format!("{downtime}: its replicas are rebuilt on other brokers"),
            Some(left) => format!(
                "{downtime}: its replicas are rebuilt on other brokers in {} s",
                left.div_euclid(1_000) + 1
            ),
            None => format!("{downtime}: its replicas stay assigned to it"),
        };
        rows.push(of_broker("away", absent.broker_id, why));
    }
    for broker in balance.drained {
        rows.push(of_broker(
            "drained",
            broker,
            "an operator is draining the broker".to_owned(),
        ));
    }
    for broker in balance.unregistered {
        let why = "the broker still has replicas assigned".to_owned();
        rows.push(of_broker("unregistered", broker, why));
    }
    if balance.pinned_partitions > 0 {
        let why = format!(
            "partitions pinned by an operator: {}; `ottla partitions unpin` lets them move",
            balance.pinned_partitions
        );
        let mut row = [const { Value::Null }; 7];
        (row[0], row[6]) = ("pinned".into(), why.into());
        rows.push(row);
    }
    for moved in balance.moves {
        let why = match moved.lack_room.as_slice() {
            [] => moved.reason,
            full => format!(
                "{}; waiting for disk space: {}",
                moved.reason,
                describe_full_brokers(full)
            ),
        };
        rows.push([
            "moves".into(),
            Value::Null,
            moved.topic.into(),
            moved.partition.into(),
            moved.from.into(),
            moved.to.into(),
            why.into(),
        ]);
    }
    for stuck in balance.stuck {
        let why = explanation(&stuck);
        rows.push([
            "stuck".into(),
            stuck.broker_id.into(),
            stuck.topic.into(),
            stuck.partition.into(),
            Value::Null,
            Value::Null,
            why.into(),
        ]);
    }
    rows
}

fn of_broker(what: &str, broker: i32, why: String) -> [Value; 7] {
    let nothing = Value::Null;
    [
        what.into(),
        broker.into(),
        nothing.clone(),
        nothing.clone(),
        nothing.clone(),
        nothing,
        why.into(),
    ]
}

/// Fetches the replica reassignments that cannot start or finish. Empty if the controller is unavailable, because
/// callers only use this to supplement their own output.
pub(super) async fn stuck_replicas(client: &mut AuthenticatedAdminClient) -> Vec<StuckReplica> {
    describe(client).await.unwrap_or_default().stuck
}

/// The balancer's state, or `None` if the controller is unavailable or the caller may not see it.
pub(super) async fn describe(client: &mut AuthenticatedAdminClient) -> Option<Described> {
    let response = call(client.admin_describe_balance(AdminDescribeBalanceRequest {})).await;
    response.ok()?.balance
}

/// Formats why a replica's automatic reassignment is blocked and what the operator should do next.
pub(super) fn explanation(stuck: &StuckReplica) -> String {
    format!("{}. {}", stuck.why, stuck.next_step)
}

/// Groups the replicas whose reassignment is blocked by the reason. Returns one representative replica of each group,
/// with the names of the group's partitions.
pub(super) fn by_reason<'a>(
    stuck: impl IntoIterator<Item = &'a StuckReplica>,
) -> Vec<(&'a StuckReplica, String)> {
    let mut groups = BTreeMap::new();
    for replica in stuck {
        let (_, partitions) = groups.entry(&replica.why).or_insert((replica, BTreeSet::new()));
        partitions.insert((replica.topic.as_str(), replica.partition));
    }
    let named = groups.into_values().map(|(replica, partitions)| {
        let first = partitions.iter().take(MAX_PARTITIONS_LISTED);
        let names: Vec<_> = first.map(|(topic, index)| format!("{topic}-{index}")).collect();
        let more = if partitions.len() > MAX_PARTITIONS_LISTED {
            " and more"
        } else {
            ""
        };
        (replica, format!("{}{more}", names.join(", ")))
    });
    named.collect()
}

/// One line for each reason why these replicas cannot move.
pub(super) fn stuck_lines<'a>(stuck: impl IntoIterator<Item = &'a StuckReplica>) -> Vec<String> {
    let groups = by_reason(stuck).into_iter();
    groups
        .map(|(replica, names)| format!("{names} cannot move: {}", explanation(replica)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stuck_partitions_are_grouped_by_reason() {
        let stuck = |topic: &str, partition, why: &str, next_step: &str| StuckReplica {
            topic: topic.to_owned(),
            partition,
            broker_id: 2,
            why: why.to_owned(),
            next_step: next_step.to_owned(),
        };
        let mut all: Vec<_> = (0..7)
            .map(|index| stuck("a", index, "no space", "Add a disk."))
            .collect();
        all.push(stuck("b", 0, "no leader", "Start one."));
        assert_eq!(
            stuck_lines(&all),
            [
                "b-0 cannot move: no leader. Start one.",
                "a-0, a-1, a-2, a-3, a-4 and more cannot move: no space. Add a disk."
            ]
        );
    }
}
