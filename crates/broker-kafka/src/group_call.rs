//! Helpers shared by the group request handlers.

use std::collections::HashSet;
use std::hash::Hash;

use coordinator::group::{GroupKind, GroupReply, GroupRequest};
use futures::StreamExt;
use kafka_protocol::messages::GroupId;

use super::RequestContext;
use broker::service;

/// The maximum number of concurrent coordinator calls for one request. With several for each coordinator partition, they
/// share its rounds.
const MAX_CONCURRENT_CALLS: usize = 256;

/// Runs calls for many groups and returns the results in order. Concurrency is limited, so that one client cannot fill
/// the request queue of a coordinator partition.
pub(super) async fn each<T>(calls: impl Iterator<Item = impl Future<Output = T>>) -> Vec<T> {
    futures::stream::iter(calls)
        .buffered(MAX_CONCURRENT_CALLS)
        .collect()
        .await
}

/// Removes repeated entries. Otherwise a small request could have a large group described many times.
pub(super) fn distinct<T: Clone + Eq + Hash>(mut groups: Vec<T>) -> impl Iterator<Item = T> {
    let mut named = HashSet::new();
    groups.retain(|group| named.insert(group.clone()));
    groups.into_iter()
}

/// Has the local group coordinator describe each [distinct] group, as one of this kind.
pub(super) async fn describe(
    request: &RequestContext,
    kind: GroupKind,
    groups: Vec<GroupId>,
) -> impl Iterator<Item = (GroupId, GroupReply)> + use<> {
    let groups = distinct(groups).collect();
    request
        .service
        .describe_each_group(request.version, kind, groups)
        .await
}

/// Sends a request to the local group coordinator.
pub(super) async fn ask(request: &RequestContext, requested: GroupRequest) -> GroupReply {
    request
        .service
        .call_group_coordinator(request.version, requested)
        .await
}

/// The error code for a coordinator reply of the wrong type.
pub(super) fn mismatch(reply: &GroupReply) -> i16 {
    service::mismatch(reply).code()
}
