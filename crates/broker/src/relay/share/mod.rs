//! The background work of a share group at a partition leader, and its requests to other brokers.

mod dead_letter_batch;
mod dead_letters;
mod redrive;
mod skip;
mod store;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use protocol::grpc::v1::{RelayInspectShareWindowsRequest, ShareWindowStatus};
use protocol::{BrokerId, ErrorCode, PartitionIndex, TopicPartition};
use tokio::time::{sleep, timeout};

pub use self::dead_letter_batch::{IDENTITY_HEADER, OriginalIdentity};
pub(crate) use self::redrive::redrive_at;
pub use self::redrive::redrive_locally;
pub(crate) use self::skip::skip_at;
pub use self::skip::skip_locally;
pub use self::store::sync_locally;
use super::LeaderAndCoordinatorRouter;
use crate::context::BrokerContext;
use crate::share::{ShareGroup, SharePartition};

/// How often a group's locks are checked for expiry.
const SWEEP_INTERVAL: Duration = Duration::from_millis(100);
const INSPECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Opens a group's window in a partition that this broker leads.
pub(crate) fn open_partition(
    broker: &Arc<BrokerContext>,
    group: &str,
    tp: TopicPartition,
) -> Result<Arc<SharePartition>, ErrorCode> {
    broker
        .share
        .open_partition(group, broker.replicas.partition(tp)?, |group| {
            supervision::spawn_restarting(
                "share group",
                broker.share.stop.clone(),
                (Arc::clone(broker), group),
                |(broker, group)| serve(broker, group),
            );
        })
}

/// Opens a window for an operator's request, and makes sure that the coordinator has no newer one.
async fn open_current(
    broker: &Arc<BrokerContext>,
    group: &str,
    topic: &str,
    partition: i32,
) -> Result<Arc<SharePartition>, ErrorCode> {
    let topic = broker.images.current().topic(topic).map(|topic| topic.id);
    let topic = topic.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let tp = TopicPartition::new(topic, PartitionIndex(partition));
    let attempt = || async move {
        let partition = open_partition(broker, group, tp)?;
        partition.until_committed(partition.revalidate()).await?;
        Ok::<_, ErrorCode>(partition)
    };
    match attempt().await {
        Ok(partition) => Ok(partition),
        // The first attempt closes a window that a reset has replaced.
        Err(_) => attempt().await,
    }
}

/// Serves a group until it has no window on this broker.
async fn serve(broker: Arc<BrokerContext>, group: Arc<ShareGroup>) {
    let sweeping = async {
        sleep(SWEEP_INTERVAL).await;
        while broker.share.sweep(group.id()) {
            sleep(SWEEP_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        () = store::sync_windows(&broker, &group) => {}
        () = dead_letters::write_dead_letters(&broker, &group) => {}
        () = sweeping => {}
    }
}

impl LeaderAndCoordinatorRouter {
    /// The state of a share group's windows on `leaders`. A broker that does not respond contributes nothing.
    pub(crate) async fn inspect_share_windows(
        &self,
        group: &str,
        leaders: BTreeSet<BrokerId>,
    ) -> Vec<ShareWindowStatus> {
        let broker = &self.broker;
        let calls = leaders.into_iter().map(|leader| async move {
            if leader == broker.config.node_id {
                return Some(broker.share.inspect(group));
            }
            let request = RelayInspectShareWindowsRequest {
                hello: Some(broker.peers.hello(leader)),
                group_id: group.to_owned(),
            };
            let mut peer = broker.peers.client(leader).ok()?;
            let reply = timeout(INSPECT_TIMEOUT, peer.inspect_share_windows(request)).await;
            Some(reply.ok()?.ok()?.into_inner().windows)
        });
        futures::future::join_all(calls)
            .await
            .into_iter()
            .flatten()
            .flatten()
            .collect()
    }
}
