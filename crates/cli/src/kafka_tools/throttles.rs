//! The replication throttles (KIP-73) that `kafka-reassign-partitions` sets and clears.

use std::collections::{BTreeMap, BTreeSet};

use protocol::grpc::v1::{AdminAlterConfigsRequest, AdminConfigScope, ListBrokersRequest, Reassignment};

use crate::admin::{AuthenticatedAdminClient, check, response_of};
use crate::printable::print_line;

/// Limits the `moves` to `rate` bytes per second on each of their brokers.
pub(super) async fn set(
    admin: &mut AuthenticatedAdminClient,
    moves: &[Reassignment],
    rate: u64,
) -> anyhow::Result<()> {
    let mut topics = BTreeMap::<&str, [BTreeSet<String>; 2]>::new();
    let mut brokers = BTreeSet::new();
    for moved in moves {
        let [sources, destinations] = topics.entry(&moved.topic).or_default();
        for id in moved.target.iter().chain(&moved.removing) {
            let side = if moved.adding.contains(id) {
                &mut *destinations
            } else {
                &mut *sources
            };
            side.insert(format!("{}:{id}", moved.partition));
            brokers.insert(id.to_string());
        }
    }
    for (topic, sides) in topics {
        let lists = sides.map(|side| Vec::from_iter(side).join(","));
        alter(admin, AdminConfigScope::Topic, topic, Some(lists)).await?;
    }
    for broker in brokers {
        alter(
            admin,
            AdminConfigScope::Broker,
            &broker,
            Some([rate.to_string(), rate.to_string()]),
        )
        .await?;
    }
    print_line!(
        "The inter-broker throttle limit was set to {rate} B/s. Run --verify until the moves are complete, to remove it."
    );
    Ok(())
}

/// Removes the throttles of all brokers, and of `topics`.
pub(super) async fn clear(admin: &mut AuthenticatedAdminClient, topics: &[String]) -> anyhow::Result<()> {
    let brokers = response_of(admin.list_brokers(ListBrokersRequest {}).await)?.brokers;
    let brokers: Vec<_> = brokers
        .iter()
        .map(|broker| broker.broker_id.to_string())
        .collect();
    for (scope, kind, names) in [
        (AdminConfigScope::Broker, "broker", &brokers[..]),
        (AdminConfigScope::Topic, "topic", topics),
    ] {
        print_line!("Clearing {kind}-level throttles on {kind}s {}", names.join(","));
        for name in names {
            alter(admin, scope, name, None).await?;
        }
    }
    Ok(())
}

/// Sets a resource's leader and follower throttle, or deletes both.
async fn alter(
    admin: &mut AuthenticatedAdminClient,
    scope: AdminConfigScope,
    name: &str,
    values: Option<[String; 2]>,
) -> anyhow::Result<()> {
    let suffix = if scope == AdminConfigScope::Topic {
        "replicas"
    } else {
        "rate"
    };
    let keys = ["leader", "follower"].map(|side| format!("{side}.replication.throttled.{suffix}"));
    let mut request = AdminAlterConfigsRequest {
        scope: scope.into(),
        name: name.to_owned(),
        ..AdminAlterConfigsRequest::default()
    };
    match values {
        Some(values) => request.set.extend(keys.into_iter().zip(values)),
        None => request.delete.extend(keys),
    }
    check(
        response_of(admin.admin_alter_configs(request).await)?
            .error
            .as_ref(),
    )
}
