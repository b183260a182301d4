//! Collects the throughput and lag of the last hour from all brokers.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::ErrorCode;
use protocol::grpc::v1::{DescribeActivityRequest, DescribeActivityResponse};
use security::acl::Operation;
use tokio::time::Instant;

use crate::monitoring::activity::add_sample;
use crate::service::{CallerScopedBrokerService, ForwardingPolicy, fan_out};

/// The timeout for another broker's share.
const TIMEOUT: Duration = Duration::from_secs(3);

impl CallerScopedBrokerService {
    /// The activity of a topic, or of the cluster if the name is empty.
    pub async fn describe_activity(
        &self,
        topic: String,
        forwarding: ForwardingPolicy,
    ) -> Result<DescribeActivityResponse, ErrorCode> {
        let view = self.view();
        let grant = match topic.as_str() {
            "" => self.authorize_cluster(Operation::Describe)?,
            topic => view.authorize_topic(topic, Operation::Describe)?,
        };
        let broker = self.broker(grant);
        let (mut samples, mut groups) = (
            broker.activity.of(&topic),
            broker.lag_history.groups_of(topic.clone()).await,
        );
        let request = &DescribeActivityRequest { topic };
        let others = view.nodes().all().map(|other| other.id);
        let others =
            others.filter(|id| forwarding == ForwardingPolicy::Cluster && *id != broker.config.node_id);
        let shares = fan_out(others, Some(Instant::now() + TIMEOUT), |id| async move {
            let mut peer = self.peer(id, TIMEOUT).await?;
            Ok(peer.describe_activity(request.clone()).await?.into_inner())
        });
        let mut unavailable = Vec::new();
        for (id, share) in shares.await {
            match share {
                Ok(share) => {
                    samples.extend(share.samples);
                    groups.extend(share.groups);
                }
                Err(error) => unavailable.push(fan_out::why_unavailable(id, &error)),
            }
        }
        let mut sums = BTreeMap::new();
        for sample in samples {
            sums.entry(sample.timestamp_ms)
                .and_modify(|sum| add_sample(sum, &sample))
                .or_insert(sample);
        }
        groups.retain(|group| view.may_with_group(&group.group_id, Operation::Describe));
        groups.sort_by(|one, other| one.group_id.cmp(&other.group_id));
        // Two brokers report a group for a moment after its coordinator has moved.
        groups.dedup_by(|one, other| one.group_id == other.group_id);
        Ok(DescribeActivityResponse {
            samples: sums.into_values().collect(),
            groups,
            unavailable,
        })
    }
}
