//! The requests of `ottla apply` that read topic policies, and that check a whole plan against them.

use std::collections::BTreeMap;

use anyhow::Context;
use protocol::grpc::v1::{
    CheckTopicPoliciesRequest, ListTopicPoliciesRequest, PlannedTopicChange, TopicPolicyConfig,
};
use tonic::Code;

use super::cluster::set_and_removed;
use super::desired::DesiredState;
use super::plan::{Action, Change};
use crate::admin::{AuthenticatedAdminClient, response_of};

/// The keys of each policy.
pub(super) async fn describe(
    client: &mut AuthenticatedAdminClient,
) -> anyhow::Result<BTreeMap<String, BTreeMap<String, String>>> {
    let listed = client
        .list_topic_policies(ListTopicPoliciesRequest::default())
        .await;
    let policies = response_of(listed)
        .context("cannot list the topic policies")?
        .policies
        .into_iter();
    Ok(policies
        .map(|policy| (policy.prefix, policy.config.into_iter().collect()))
        .collect())
}

/// Why the policies would reject changes, by the changes' indexes. Each change is judged as if the earlier ones had been
/// made, which its own validation cannot do. Returns `None` if the broker cannot judge the plan.
pub(super) async fn rejections(
    client: &mut AuthenticatedAdminClient,
    desired: &DesiredState,
    changes: &[Change],
) -> anyhow::Result<Option<BTreeMap<usize, String>>> {
    let (mut request, mut indexes) = (CheckTopicPoliciesRequest::default(), Vec::new());
    for (index, change) in changes.iter().enumerate() {
        let mut planned = PlannedTopicChange {
            topic: change.name.clone(),
            ..PlannedTopicChange::default()
        };
        match &change.action {
            Action::ConfigurePolicy(..) => {
                let config = desired.policies.get(&change.name).into_iter();
                request.policies.push(TopicPolicyConfig {
                    prefix: change.name.clone(),
                    config: config.flat_map(|(_, config)| config.clone()).collect(),
                });
                continue;
            }
            Action::CreateTopic(topic) => {
                planned.create = true;
                (planned.partitions, planned.replication_factor) =
                    (topic.partitions, topic.replication_factor);
                planned.set = topic.configs.clone().into_iter().collect();
            }
            Action::Configure(_, keys) => (planned.set, planned.delete) = set_and_removed(keys),
            &Action::AddPartitions { to, .. } => planned.partitions = Some(to),
            &Action::SetReplicationFactor { to, .. } => planned.replication_factor = Some(to),
            _ => continue,
        }
        request.changes.push(planned);
        indexes.push(index);
    }
    if indexes.is_empty() {
        return Ok(None);
    }
    // The plan is too large for one request, or the caller may not change policies.
    let unable = [Code::OutOfRange, Code::ResourceExhausted, Code::PermissionDenied];
    let reasons = match client.check_topic_policies(request).await {
        Err(status) if unable.contains(&status.code()) => return Ok(None),
        result => {
            response_of(result)
                .context("cannot check the topic policies")?
                .rejections
        }
    };
    let rejected = indexes.into_iter().zip(reasons);
    Ok(Some(rejected.filter(|(_, why)| !why.is_empty()).collect()))
}
