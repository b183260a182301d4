//! Plans the removal of the SCRAM users that an Ottla source has removed. The link's copies of their ACLs would admit them here.
//!
//! A link removes only a user that it has seen in both clusters. One that the source never had is this cluster's own.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_client::ScramUser;
use metadata::ClusterImage;
use metadata::mirrors::MirrorLink;
use security::Principal;
use security::acl::{AclFilter, Authorizer, Operation, PatternFilter, Permission, ResourceType};
use security::scram::UserCredentials;

/// The most bytes of user names that a link stores, which bounds the size of its record.
const MAX_NAME_BYTES: usize = 256 << 10;
/// Why the users stay that disappeared together with the source's topics.
const SOURCE_LOST_DATA: &str = "the source had lost the link's topics too";

/// What a broker's configuration says about the logins that its cluster depends on.
#[derive(Debug, Default)]
pub struct ClusterLogins {
    /// The authorizer, with the super users.
    pub authorizer: Option<Arc<Authorizer>>,
    /// The users as which this broker logs in to other nodes. It is empty unless nodes use SASL.
    pub node_users: Vec<String>,
}

/// What a link does after it has listed the source's users.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct UserPlan {
    /// The users to remove here.
    pub removed: Vec<String>,
    /// The users that the source has removed and that stay here, each with the reason.
    pub kept: Vec<(String, &'static str)>,
    /// The users to remember. It includes those to remove, and the kept ones unless the source lost them with its data.
    pub shared: Vec<String>,
    /// The number of users in both clusters that exceed the limit, and whose removal the link would miss.
    pub unwatched: usize,
}

impl ClusterLogins {
    /// Why a removal in another cluster must not remove `user` here.
    pub fn reason_to_keep(&self, image: &ClusterImage, user: &str) -> Option<&'static str> {
        let principal = Principal::user(user);
        // Other nodes may have other logins, which then need ClusterAction.
        let has_cluster_action = || {
            image.acls.iter().any(|acl| {
                (acl.resource_type, acl.permission) == (ResourceType::Cluster, Permission::Allow)
                    && matches!(acl.operation, Operation::ClusterAction | Operation::All)
                    && acl.principal == principal
            })
        };
        if self
            .authorizer
            .as_ref()
            .is_some_and(|it| it.super_users.contains(&principal))
        {
            Some("it is in super.users")
        } else if self.node_users.iter().any(|it| it == user)
            || (!self.node_users.is_empty() && has_cluster_action())
        {
            Some("nodes may log in as it")
        } else {
            None
        }
    }

    /// Whether the user's clients may have moved here with some of the link's topics, so that the source no longer needs it.
    fn uses_promoted_topic(&self, image: &ClusterImage, link: &str, user: &str) -> bool {
        let principal = Principal::user(user);
        let promoted = image
            .mirrors
            .topics_of(link)
            .filter(|(_, topic)| topic.is_promoted());
        let mut promoted = promoted.filter_map(|(id, _)| image.topics.get(&id)).peekable();
        if promoted.peek().is_none() || self.authorizer.is_none() {
            return promoted.peek().is_some();
        }
        let own: Vec<_> = image
            .acls
            .iter()
            .filter(|acl| acl.principal == principal)
            .collect();
        promoted.any(|topic| {
            let allows = AclFilter {
                resource_type: Some(ResourceType::Topic),
                pattern: PatternFilter::Match,
                resource_name: Some(topic.name.to_string()),
                permission: Some(Permission::Allow),
                ..AclFilter::ALL
            };
            own.iter().any(|acl| allows.matches(acl))
        })
    }
}

fn exists(image: &ClusterImage, user: &str) -> bool {
    UserCredentials::of(&image.scram_credentials, user).exist()
}

/// Compares the source's users with those that the link `name` remembers. `link_user` is its login at the source, which a
/// reversed link needs here.
///
/// If the source [`has_lost_topics`](super::lost_source::has_lost_topics), nobody has removed its users, and their passwords here are the last copies. They become
/// this cluster's own, so that they also stay once the source has topics again.
pub fn plan_users(
    image: &ClusterImage,
    name: &str,
    link_user: Option<&str>,
    source: &[ScramUser],
    has_lost_topics: bool,
    logins: &ClusterLogins,
) -> UserPlan {
    let mut plan = UserPlan::default();
    let Some(link) = image.mirrors.links.get(name) else {
        return plan;
    };
    let at_source: BTreeSet<&str> = source.iter().map(|user| user.name.as_str()).collect();
    let mut seen = at_source.clone();
    seen.extend(link.differences.shared_users.iter().map(String::as_str));
    let entries = link.differences.entries.iter();
    let lost_earlier: BTreeSet<&str> = entries
        .filter(|entry| entry.message.contains(SOURCE_LOST_DATA))
        .flat_map(|entry| entry.names.iter().map(String::as_str))
        .collect();
    seen.extend(&lost_earlier);
    let mut bytes = 0;
    for user in seen
        .into_iter()
        .filter(|&user| Some(user) != link_user && exists(image, user))
    {
        if !at_source.contains(user) {
            if has_lost_topics || lost_earlier.contains(user) {
                plan.kept.push((user.to_owned(), SOURCE_LOST_DATA));
                continue;
            }
            let has_moved = || {
                logins
                    .uses_promoted_topic(image, name, user)
                    .then_some("it may use a promoted topic")
            };
            match logins.reason_to_keep(image, user).or_else(has_moved) {
                Some(reason) => plan.kept.push((user.to_owned(), reason)),
                None => plan.removed.push(user.to_owned()),
            }
        }
        bytes += user.len();
        if bytes <= MAX_NAME_BYTES {
            plan.shared.push(user.to_owned());
        } else {
            plan.unwatched += 1;
        }
    }
    plan
}

/// The users that both clusters had, and that were removed here. A failback removes them at the source too.
pub(super) fn removed_users(image: &ClusterImage, link: &MirrorLink) -> Vec<String> {
    let shared = link.differences.shared_users.iter();
    shared.filter(|user| !exists(image, user)).cloned().collect()
}
