//! `ottla brokers decommission`: drains, shuts down and unregisters a broker. Each step checks the cluster's current
//! state, so an interrupted command can be run again.

use std::{process::ExitCode, time::Duration};

use anyhow::{Context, ensure};
use protocol::grpc::v1::{
    AdminDescribeQuorumRequest, AdminDrainBrokerRequest, AdminUnregisterBrokerRequest, BrokerNode,
    DescribeBrokerRequest, ListBrokersRequest, ShutdownBrokerRequest,
};

use super::{AuthenticatedAdminClient, OutputFormat, check, response_of};
use crate::admin::balance::{stuck_lines, stuck_replicas};

/// The interval between progress checks.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Starts draining the broker if the other brokers have room for its replicas.
pub(super) async fn drain(client: &mut AuthenticatedAdminClient, id: i32) -> anyhow::Result<()> {
    check_free_space(client, id).await?;
    let request = AdminDrainBrokerRequest {
        broker_id: id,
        resume: false,
    };
    check(
        response_of(client.admin_drain_broker(request).await)?
            .error
            .as_ref(),
    )
}

/// Fails if the replicas would fill the other brokers' disks. A broker that does not respond counts as full.
async fn check_free_space(client: &mut AuthenticatedAdminClient, id: i32) -> anyhow::Result<()> {
    let brokers = response_of(client.list_brokers(ListBrokersRequest {}).await)?.brokers;
    let (mut to_move, mut free) = (0, 0);
    for broker in brokers {
        let request = DescribeBrokerRequest {
            broker_id: broker.broker_id,
            ..DescribeBrokerRequest::default()
        };
        // A broker that is down cannot report its size. The controller copies from the other replicas.
        let Ok(described) = client.describe_broker(request).await else {
            continue;
        };
        for directory in described.into_inner().log_directories {
            if broker.broker_id == id {
                to_move += directory.replica_bytes;
            } else {
                free += directory.usable_bytes;
            }
        }
    }
    ensure!(
        to_move <= free,
        "broker {id} holds {to_move} bytes, but the other brokers have only {free} bytes free; add a broker or a \
         disk first"
    );
    Ok(())
}

pub(super) async fn decommission(
    mut client: AuthenticatedAdminClient,
    id: i32,
    format: OutputFormat,
) -> anyhow::Result<ExitCode> {
    let broker = find(&mut client, id).await?;
    let broker = broker.with_context(|| format!("no broker {id} is registered in this cluster"))?;
    let quorum = response_of(client.admin_describe_quorum(AdminDescribeQuorumRequest {}).await)?;
    let is_voter = quorum.voters.iter().any(|voter| voter.node_id == id);
    ensure!(
        !is_voter || broker.fenced,
        "node {id} is also one of the {} voters of the controller quorum, and decommissioning would stop that voter for \
         good. Replace or remove the voter first (`ottla quorum replace {id} HOST:PORT`, or `ottla quorum remove {id}`). To keep \
         the controller and only move the replicas, use `ottla brokers drain {id}`",
        quorum.voters.len()
    );
    drain(&mut client, id).await?;
    let mut last_printed = None;
    let mut explained = Vec::new();
    while let Some(broker) = find(&mut client, id).await? {
        if broker.replicas == 0 {
            break;
        }
        if last_printed != Some(broker.replicas) {
            format.print_progress(format_args!(
                "broker {id} still holds {} replicas",
                broker.replicas
            ));
            last_printed = Some(broker.replicas);
        }
        let stuck = stuck_replicas(&mut client).await;
        let lines = stuck_lines(stuck.iter().filter(|stuck| stuck.broker_id == id));
        for line in lines.iter().filter(|line| !explained.contains(*line)) {
            format.print_progress(line);
        }
        explained = lines;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    if find(&mut client, id).await?.is_some_and(|broker| !broker.fenced) {
        response_of(
            client
                .shutdown_broker(ShutdownBrokerRequest { broker_id: id })
                .await,
        )?;
        format.print_progress(format_args!(
            "broker {id} holds no more replicas, and is shutting down"
        ));
    }
    while find(&mut client, id).await?.is_some_and(|broker| !broker.fenced) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let request = AdminUnregisterBrokerRequest { broker_id: id };
    check(
        response_of(client.admin_unregister_broker(request).await)?
            .error
            .as_ref(),
    )?;
    format.print_result(format_args!("broker {id} is now unregistered"));
    if is_voter {
        format.print_progress(format_args!(
            "node {id} is still a voter of the controller quorum: `ottla quorum remove {id}` removes it"
        ));
    }
    Ok(ExitCode::SUCCESS)
}

async fn find(client: &mut AuthenticatedAdminClient, id: i32) -> anyhow::Result<Option<BrokerNode>> {
    let listed = response_of(client.list_brokers(ListBrokersRequest {}).await)?;
    Ok(listed.brokers.into_iter().find(|broker| broker.broker_id == id))
}
