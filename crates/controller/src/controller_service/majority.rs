//! Checks that the quorum keeps a running majority before a voter shuts down or is removed.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::grpc::v1::ControllerReplyHeader;
use protocol::{BrokerId, ErrorCode, Offset};
use tokio::time::{Instant, sleep};

use super::{ControllerService, header, kafka_error};
use crate::decisions::{self, VotersInControlledShutdown};
use crate::event_loop::CallError;

/// How long the other voters have to acknowledge a heartbeat.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl ControllerService {
    /// Decides whether a combined broker and controller node may shut down without costing the quorum its majority.
    pub(super) async fn allow_shutdown(&self, node: BrokerId) -> ControllerReplyHeader {
        let mut stopping = self.stopping.lock().await;
        let image = self.images.borrow().clone();
        let voters = self.voter_ids();
        // The last running node may stop, because no other node needs the quorum.
        let is_needed = voters.contains(&node)
            && (voters.len() > 1
                || image
                    .brokers
                    .values()
                    .any(|broker| broker.id != node && !broker.fenced));
        let mut with_node = stopping.clone();
        with_node.insert(&image, node, self.uptime_ms());
        let missing = if is_needed && self.active.borrow().is_self {
            self.missing_majority(&with_node, &voters).await
        } else {
            Vec::new()
        };
        if !self.active.borrow().is_self {
            return self.not_active(&CallError::NotController);
        }
        if missing.is_empty() {
            *stopping = with_node;
            return header(decisions::success(), Offset(-1));
        }
        let others = missing.iter().filter(|&&id| id != node);
        let others: Vec<_> = others.map(ToString::to_string).collect();
        let next_step = if others.is_empty() {
            "Add controllers first (`ottla quorum add`)".to_owned()
        } else {
            format!(
                "Voters that are down or stopping: {}. Start or replace them first",
                others.join(", ")
            )
        };
        let why = format!(
            "node {node} is also a controller, and without it the quorum of {} voters has no majority, so the cluster \
             would stop accepting records. {next_step}. To stop the node anyway, send it SIGTERM",
            voters.len()
        );
        header(kafka_error(ErrorCode::PolicyViolation, why), Offset(-1))
    }

    pub(super) fn voter_ids(&self) -> BTreeSet<BrokerId> {
        let members = self.node.quorum().members.into_iter();
        members
            .filter(|member| member.voter)
            .map(|member| member.node_id)
            .collect()
    }

    /// Returns the `voters` that are down or stopping, if the remaining voters are not a majority. Only heartbeats
    /// acknowledged after this call began count, because a voter that died a moment ago still has a recent one.
    pub(super) async fn missing_majority(
        &self,
        stopping: &VotersInControlledShutdown,
        voters: &BTreeSet<BrokerId>,
    ) -> Vec<BrokerId> {
        let start = Instant::now();
        loop {
            let waited = start.elapsed();
            let members = self.node.quorum().members.into_iter();
            let responding = members
                .filter(|member| member.last_seen.is_some_and(|ago| ago <= waited))
                .map(|member| member.node_id)
                .collect();
            let image = self.images.borrow().clone();
            let missing = stopping.missing_majority(&image, voters, &responding, self.uptime_ms());
            if missing.is_empty() || waited >= RESPONSE_TIMEOUT {
                return missing;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn uptime_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }
}
