//! Polls the same calls as the console, and publishes each response as it arrives.

use std::collections::HashSet;
use std::convert::Infallible;
use std::time::{Duration, Instant};

use futures::{StreamExt, future::join_all, stream};
use protocol::BrokerId;
use protocol::grpc::v1::{
    AdminDescribeQuorumRequest, ClientGrouping, DescribeBrokerRequest, DescribeGroupLagRequest,
    ListBrokersRequest, ListClientsRequest, ListGroupsRequest, ListTopicsRequest,
};
use tokio::sync::watch::Sender;

use super::connection::{BrokerAddressesToTry, BrokerConnection};
use super::snapshot::{ClusterSnapshot, GroupLagTrend};
use crate::admin::AuthenticatedAdminClient;
use crate::admin::bootstrap::{call, health_by_cause};

/// How long a group's polled lag counts as current. Coordinators measure lag every ten seconds.
const LAG_FRESH_FOR: Duration = Duration::from_secs(5);
/// The maximum number of groups whose lag is polled in one refresh. Each needs its own request, so they are polled in
/// rotation.
const LAGS_PER_ROUND: usize = 100;
const MAX_CONCURRENT_LAG_REQUESTS: usize = 8;
/// The time budget for lag requests in one refresh, so that a hanging coordinator does not delay other updates.
const LAG_TIME_BUDGET: Duration = Duration::from_secs(1);
/// How often the clients are polled. Their list can be long, and its rates change slowly.
const CLIENTS_INTERVAL: Duration = Duration::from_secs(5);

pub(super) async fn run(
    mut brokers: BrokerAddressesToTry,
    interval: Duration,
    snapshot: Sender<ClusterSnapshot>,
) -> Infallible {
    let mut clients_due = Instant::now();
    loop {
        match brokers.connection().await {
            Ok(BrokerConnection { address, client }) => {
                snapshot.send_modify(|known| {
                    known.source = Some((address, Instant::now()));
                    known.disconnected = None;
                });
                tokio::join!(
                    health(client.clone(), &snapshot),
                    quorum(client.clone(), &snapshot),
                    topics(client.clone(), &snapshot),
                    brokers_and_disks(&client, &snapshot),
                    groups_and_lags(&client, &snapshot),
                    clients(client.clone(), &mut clients_due, &snapshot),
                );
            }
            Err(why) => snapshot.send_modify(|known| known.disconnected = Some(why)),
        }
        tokio::time::sleep(interval).await;
    }
}

async fn health(client: AuthenticatedAdminClient, snapshot: &Sender<ClusterSnapshot>) {
    let response = health_by_cause(client).await;
    snapshot.send_modify(|known| known.health.update(response));
}

async fn quorum(mut client: AuthenticatedAdminClient, snapshot: &Sender<ClusterSnapshot>) {
    let response = call(client.admin_describe_quorum(AdminDescribeQuorumRequest {})).await;
    snapshot.send_modify(|known| known.quorum.update(response));
}

async fn topics(mut client: AuthenticatedAdminClient, snapshot: &Sender<ClusterSnapshot>) {
    let request = ListTopicsRequest {
        include_internal: true,
        include_figures: true,
    };
    let response = call(client.list_topics(request)).await;
    snapshot.send_modify(|known| known.topics.update(response));
}

async fn clients(
    mut client: AuthenticatedAdminClient,
    due: &mut Instant,
    snapshot: &Sender<ClusterSnapshot>,
) {
    if Instant::now() < *due {
        return;
    }
    let request = ListClientsRequest {
        include_recent: true,
        grouping: ClientGrouping::ByClient.into(),
        ..ListClientsRequest::default()
    };
    let response = call(client.list_clients(request)).await;
    *due = Instant::now() + CLIENTS_INTERVAL;
    snapshot.send_modify(|known| known.clients.update(response));
}

async fn brokers_and_disks(client: &AuthenticatedAdminClient, snapshot: &Sender<ClusterSnapshot>) {
    let response = call(client.clone().list_brokers(ListBrokersRequest {})).await;
    let brokers = response.iter().flat_map(|listed| &listed.brokers);
    let live: Vec<i32> = brokers
        .filter(|broker| !broker.fenced)
        .map(|broker| broker.broker_id)
        .collect();
    snapshot.send_modify(|known| known.brokers.update(response));
    let disks = live.into_iter().map(async |broker_id| {
        let request = DescribeBrokerRequest {
            broker_id,
            ..Default::default()
        };
        let described = call(client.clone().describe_broker(request)).await.ok()?;
        Some((BrokerId(broker_id), described.log_directories))
    });
    let disks = join_all(disks).await;
    snapshot.send_modify(|known| known.disks = disks.into_iter().flatten().collect());
}

async fn groups_and_lags(client: &AuthenticatedAdminClient, snapshot: &Sender<ClusterSnapshot>) {
    let response = call(client.clone().list_groups(ListGroupsRequest::default())).await;
    snapshot.send_modify(|known| {
        if let Ok(listed) = &response {
            let ids: HashSet<&String> = listed.groups.iter().map(|group| &group.group_id).collect();
            known.lags.retain(|id, _| ids.contains(id));
        }
        known.groups.update(response);
    });
    let requested = Instant::now();
    let due = lags_due(&snapshot.borrow(), requested);
    let lags = due
        .into_iter()
        .take_while(|_| requested.elapsed() < LAG_TIME_BUDGET)
        .map(async |group_id| {
            let request = DescribeGroupLagRequest {
                group_id: group_id.clone(),
                refresh: false,
            };
            let lag = call(client.clone().describe_group_lag(request))
                .await
                .unwrap_or_default();
            let (newest, trend) = (lag.samples.last().copied(), lag.trend());
            (
                group_id,
                GroupLagTrend {
                    requested,
                    newest,
                    trend,
                },
            )
        });
    let lags: Vec<_> = stream::iter(lags)
        .buffer_unordered(MAX_CONCURRENT_LAG_REQUESTS)
        .collect()
        .await;
    snapshot.send_modify(|known| known.lags.extend(lags));
}

/// The groups to poll next: those never polled, then the least recently polled.
pub(super) fn lags_due(known: &ClusterSnapshot, now: Instant) -> Vec<String> {
    let groups = known.groups.last.iter().flat_map(|listed| &listed.groups);
    let mut due: Vec<_> = groups
        .map(|group| {
            (
                known.lags.get(&group.group_id).map(|lag| lag.requested),
                &group.group_id,
            )
        })
        .filter(|(requested, _)| requested.is_none_or(|requested| now - requested >= LAG_FRESH_FOR))
        .collect();
    due.sort_unstable();
    due.into_iter()
        .take(LAGS_PER_ROUND)
        .map(|(_, id)| id.clone())
        .collect()
}
