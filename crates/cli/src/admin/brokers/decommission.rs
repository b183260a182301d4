//! `ottla brokers decommission`: drains, shuts down and unregisters a broker. Each step checks the cluster's current
//! state, so an interrupted command can be run again.

use std::{
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use protocol::grpc::v1::{
    AdminDescribeQuorumRequest, AdminDrainBrokerRequest, AdminUnregisterBrokerRequest, BrokerNode,
    DescribeBrokerRequest, DescribeListenerRequest, ListBrokersRequest, ShutdownBrokerRequest,
};

use super::{AuthenticatedAdminClient, ConnectionArgs, OutputFormat, check, response_of};
use crate::admin::balance::{stuck_lines, stuck_replicas};

/// The interval between progress checks.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long to look for another broker after the connected one has stopped.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(20);

/// Starts draining the broker if the other brokers have room for its replicas.
pub(super) async fn drain(client: &mut AuthenticatedAdminClient, id: i32) -> anyhow::Result<()> {
    check_free_space(client, &[id]).await?;
    set_drained(client, id, true).await
}

pub(super) async fn set_drained(
    client: &mut AuthenticatedAdminClient,
    id: i32,
    is_drained: bool,
) -> anyhow::Result<()> {
    let request = AdminDrainBrokerRequest {
        broker_id: id,
        resume: !is_drained,
    };
    check(
        response_of(client.admin_drain_broker(request).await)?
            .error
            .as_ref(),
    )
}

/// Fails if the replicas would fill the other brokers' disks. A broker that does not respond counts as full.
pub(super) async fn check_free_space(
    client: &mut AuthenticatedAdminClient,
    ids: &[i32],
) -> anyhow::Result<()> {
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
            if ids.contains(&broker.broker_id) {
                to_move += directory.replica_bytes;
            } else {
                free += directory.usable_bytes;
            }
        }
    }
    let holders = match ids {
        [id] => format!("broker {id} holds"),
        _ => format!("brokers {ids:?} hold"),
    };
    ensure!(
        to_move <= free,
        "{holders} {to_move} bytes, but the other brokers have only {free} bytes free; add a broker or a \
         disk first"
    );
    Ok(())
}

pub(super) async fn decommission(
    mut client: AuthenticatedAdminClient,
    target: &ConnectionArgs,
    id: i32,
) -> anyhow::Result<ExitCode> {
    let format = target.output;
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
    wait_until_empty(&mut client, id, format).await?;
    if let Some(running) = find(&mut client, id).await?.filter(|broker| !broker.fenced) {
        response_of(
            client
                .shutdown_broker(ShutdownBrokerRequest { broker_id: id })
                .await,
        )?;
        format.print_progress(format_args!(
            "broker {id} holds no more replicas, and is shutting down"
        ));
        client = wait_until_stopped(target, &running).await?;
    }
    unregister(&mut client, id, format).await?;
    if is_voter {
        format.print_progress(format_args!(
            "node {id} is still a voter of the controller quorum: `ottla quorum remove {id}` removes it"
        ));
    }
    Ok(ExitCode::SUCCESS)
}

/// Waits until a drained broker has no replicas, and prints what keeps them there.
pub(super) async fn wait_until_empty(
    client: &mut AuthenticatedAdminClient,
    id: i32,
    format: OutputFormat,
) -> anyhow::Result<()> {
    let mut last_printed = None;
    let mut explained = Vec::new();
    while let Some(broker) = find(client, id).await? {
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
        let stuck = stuck_replicas(client).await;
        let lines = stuck_lines(stuck.iter().filter(|stuck| stuck.broker_id == id));
        for line in lines.iter().filter(|line| !explained.contains(*line)) {
            format.print_progress(line);
        }
        explained = lines;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Waits until this process of the broker has stopped, and returns a connection to a running one. Each attempt connects
/// again, because a bootstrap address may lead to the broker that stops.
pub(super) async fn wait_until_stopped(
    target: &ConnectionArgs,
    broker: &BrokerNode,
) -> anyhow::Result<AuthenticatedAdminClient> {
    let id = broker.broker_id;
    let mut last_response = Instant::now();
    loop {
        let attempt = async {
            let mut client = target.connect().await?;
            let listener = response_of(client.describe_listener(DescribeListenerRequest {}).await)?;
            let now = find(&mut client, id).await?;
            let has_restarted = now
                .as_ref()
                .is_some_and(|now| !now.fenced && now.broker_epoch != broker.broker_epoch);
            ensure!(
                listener.broker_id != id || has_restarted,
                "the bootstrap address leads to that broker"
            );
            anyhow::Ok((now, client))
        };
        match attempt.await {
            Ok((Some(now), _)) if !now.fenced && now.broker_epoch == broker.broker_epoch => {
                last_response = Instant::now();
            }
            Ok((_, client)) => return Ok(client),
            Err(error) if last_response.elapsed() >= RECONNECT_TIMEOUT => {
                return Err(error.context(format!(
                    "broker {id} is empty but still registered: run the command again with another broker in --bootstrap-server"
                )));
            }
            Err(_) => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub(super) async fn unregister(
    client: &mut AuthenticatedAdminClient,
    id: i32,
    format: OutputFormat,
) -> anyhow::Result<()> {
    let request = AdminUnregisterBrokerRequest { broker_id: id };
    check(
        response_of(client.admin_unregister_broker(request).await)?
            .error
            .as_ref(),
    )?;
    format.print_result(format_args!("broker {id} is now unregistered"));
    Ok(())
}

async fn find(client: &mut AuthenticatedAdminClient, id: i32) -> anyhow::Result<Option<BrokerNode>> {
    let listed = response_of(client.list_brokers(ListBrokersRequest {}).await)?;
    Ok(listed.brokers.into_iter().find(|broker| broker.broker_id == id))
}
