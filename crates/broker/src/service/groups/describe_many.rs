//! Describes many groups with one request to each of their coordinators.

use std::collections::{BTreeMap, BTreeSet};

use coordinator::runtime::placement;
use futures::future::join_all;
use protocol::grpc::v1::{
    DescribeGroupLagRequest, DescribeGroupRequest, DescribeManyGroupsRequest, DescribeManyGroupsResponse,
    GroupWithLag,
};
use protocol::{BrokerId, CONSUMER_OFFSETS, ErrorCode};
use security::acl::Operation;
use tonic::Status;

use super::administration::REQUEST_TIMEOUT;
use crate::relay::code_of;
use crate::service::{CallerScopedBrokerService, ForwardingPolicy};

/// The most groups in one request.
const MAX_GROUPS: usize = 1000;

/// Whether a retry would not change a coordinator's answer.
fn is_final(described: &GroupWithLag) -> bool {
    let errors = [
        described.group.as_ref().and_then(|group| group.error.as_ref()),
        described.lag.as_ref().and_then(|lag| lag.error.as_ref()),
    ];
    errors
        .into_iter()
        .flatten()
        .all(|error| code_of(error) == ErrorCode::GroupIdNotFound)
}

impl CallerScopedBrokerService {
    /// Returns what [`Self::describe_group`] and [`Self::describe_group_lag`] would for each group.
    pub async fn describe_many_groups(
        &self,
        request: DescribeManyGroupsRequest,
        forwarding: ForwardingPolicy,
    ) -> Result<DescribeManyGroupsResponse, Status> {
        let ids = &request.group_ids;
        if ids.len() > MAX_GROUPS {
            let why = format!(
                "the request names {} groups; send at most {MAX_GROUPS} at a time",
                ids.len()
            );
            return Err(Status::invalid_argument(why));
        }
        // Otherwise a small request could have a large group described many times.
        let mut named = BTreeSet::new();
        if let Some(id) = ids.iter().find(|id| !named.insert(*id)) {
            return Err(Status::invalid_argument(format!(
                "the request names group {id:.255} twice"
            )));
        }
        let (image, mut by_coordinator) = (self.image(), BTreeMap::<BrokerId, Vec<usize>>::new());
        for (index, id) in ids.iter().enumerate() {
            // Authorize before forwarding, because the coordinator trusts the forwarding broker.
            if self.authorize_group(Operation::Describe, id).is_ok()
                && let Some(coordinator) = placement::coordinator_of(&image, CONSUMER_OFFSETS, id)
                && (coordinator == self.broker_id() || forwarding == ForwardingPolicy::Cluster)
            {
                by_coordinator.entry(coordinator).or_default().push(index);
            }
        }
        if request.refresh_all_coordinators {
            let asked = image
                .live_brokers()
                .filter(|broker| broker.id == self.broker_id() || forwarding == ForwardingPolicy::Cluster);
            for broker in asked {
                by_coordinator.entry(broker.id).or_default();
            }
        }
        let calls = by_coordinator.iter().map(|(&coordinator, indexes)| {
            let some = DescribeManyGroupsRequest {
                group_ids: indexes.iter().map(|&index| ids[index].clone()).collect(),
                ..request
            };
            self.describe_at(coordinator, some)
        });
        let mut answers = vec![None; ids.len()];
        for (indexes, described) in by_coordinator.values().zip(join_all(calls).await) {
            for (&index, described) in indexes.iter().zip(described.unwrap_or_default()) {
                answers[index] = Some(described).filter(is_final);
            }
        }
        let each = ids.iter().zip(answers).map(async |(id, answer)| {
            let mut described = match answer {
                Some(mut described) => {
                    described
                        .group
                        .iter_mut()
                        .for_each(|group| self.hide_from_caller(group));
                    described
                        .lag
                        .iter_mut()
                        .for_each(|lag| self.hide_lag_from_caller(lag));
                    described
                }
                None => Box::pin(self.describe_alone(id, &request, forwarding)).await,
            };
            if let Some(lag) = &mut described.lag {
                lag.samples = lag.samples.pop().into_iter().collect();
            }
            described
        });
        Ok(DescribeManyGroupsResponse {
            groups: join_all(each).await,
        })
    }

    /// Makes one attempt at the coordinator of all the requested groups. The result is not filtered for the caller.
    async fn describe_at(
        &self,
        coordinator: BrokerId,
        request: DescribeManyGroupsRequest,
    ) -> Result<Vec<GroupWithLag>, Status> {
        if coordinator != self.broker_id() {
            let mut peer = self.peer(coordinator, REQUEST_TIMEOUT).await?;
            return Ok(peer.describe_many_groups(request).await?.into_inner().groups);
        }
        let groups = self.describe_groups_here(&request.group_ids).await;
        let mut lags = Vec::new().into_iter();
        if request.include_lag {
            lags = self
                .describe_lags_here(&request.group_ids, request.refresh)
                .await
                .into_iter();
        }
        let with_lag = groups.into_iter().map(|group| GroupWithLag {
            lag: lags.next().filter(|_| group.error.is_none()),
            group: Some(group),
        });
        Ok(with_lag.collect())
    }

    /// Describes a group that got no answer with the others. These calls follow a coordinator that moves, and explain errors.
    async fn describe_alone(
        &self,
        id: &str,
        request: &DescribeManyGroupsRequest,
        forwarding: ForwardingPolicy,
    ) -> GroupWithLag {
        let group = self
            .describe_group(
                DescribeGroupRequest {
                    group_id: id.to_owned(),
                },
                forwarding,
            )
            .await;
        let mut lag = None;
        if request.include_lag && group.error.is_none() {
            let request = DescribeGroupLagRequest {
                group_id: id.to_owned(),
                refresh: request.refresh,
            };
            lag = Some(self.describe_group_lag(request, forwarding).await);
        }
        GroupWithLag {
            group: Some(group),
            lag,
        }
    }
}
