//! Describes many groups with few requests to their shards.

use std::collections::BTreeMap;

use coordinator::group::{GroupKind, GroupReply, GroupRequest, RequestingClientInfo};
use coordinator::runtime::placement;
use futures::{StreamExt, stream};
use kafka_protocol::messages::GroupId;
use metadata::ClusterImage;
use protocol::CONSUMER_OFFSETS;

use super::{GroupCoordinator, StaleCoordinatorResponseSeverity};

/// The most groups in one request to a shard. It serves nobody else meanwhile, and a group can have thousands of members.
const GROUPS_PER_REQUEST: usize = 64;
/// The most such requests at a time, so that one client cannot fill a shard's queue.
const CONCURRENT_REQUESTS: usize = 64;

impl GroupCoordinator {
    /// Returns what [`Self::call`] would for [`GroupRequest::describe`] of each group, in order.
    pub(crate) async fn describe_each(
        &self,
        caller: &RequestingClientInfo,
        kind: GroupKind,
        groups: Vec<GroupId>,
    ) -> impl Iterator<Item = GroupReply> + use<> {
        let image = self.images.current();
        let (mut requests, mut latest_of_shard) = (Vec::<Vec<GroupId>>::new(), BTreeMap::new());
        let mut request_of_group = Vec::with_capacity(groups.len());
        for group in groups {
            let shard = placement::partition_for_key(&image, CONSUMER_OFFSETS, &group);
            let latest = latest_of_shard.entry(shard).or_insert(requests.len());
            if requests
                .get(*latest)
                .is_none_or(|some| some.len() == GROUPS_PER_REQUEST)
            {
                *latest = requests.len();
                requests.push(Vec::new());
            }
            requests[*latest].push(group);
            request_of_group.push(*latest);
        }
        let calls = stream::iter(requests).map(|some| self.describe_in_shard(&image, caller, kind, some));
        let mut replies: Vec<_> = calls
            .buffered(CONCURRENT_REQUESTS)
            .map(Vec::into_iter)
            .collect()
            .await;
        request_of_group
            .into_iter()
            .map(move |request| replies[request].next().expect("each group has a response"))
    }

    async fn describe_in_shard(
        &self,
        image: &ClusterImage,
        caller: &RequestingClientInfo,
        kind: GroupKind,
        groups: Vec<GroupId>,
    ) -> Vec<GroupReply> {
        let request = GroupRequest::DescribeEach(kind, groups.clone());
        let GroupReply::DescribeEach(mut replies) = self.call(caller.clone(), request).await else {
            unreachable!("a response has the type of its request");
        };
        let severity = StaleCoordinatorResponseSeverity::FinalError;
        if replies.iter().any(GroupReply::has_final_error)
            && let Err(error) = self.leadership.confirm(image, &groups[0], severity).await
        {
            for (reply, group) in replies.iter_mut().zip(groups) {
                if reply.has_final_error() {
                    *reply = GroupRequest::describe(kind, group).refused(caller.api_version, error);
                }
            }
        }
        replies
    }
}
