//! Recognizes a source that has lost its data and has returned with the same cluster id.
//!
//! Nobody has removed the ACLs, quotas and group settings that such a source lacks. The link's copies are the last ones, and they
//! protect the last copies of its topics.

use std::collections::BTreeSet;

use kafka_client::ClusterMetadata;
use metadata::ClusterImage;
use metadata::access::acl_from_wire;
use metadata::mirrors::MirrorTopic;
use protocol::grpc::v1::mirror_change::Change;
use security::acl::{Permission, ResourceType};

use super::access::AccessPlan;
use super::acls::matching;

/// The warning that a link stores while it keeps its copies. It is also how the link remembers that state.
const KEEPS_COPIES: &str = "ACLs, quotas and group settings that the source lacks stay here, because it had lost all of the link's \
                            topics; to end that, fail over the whole link, or delete the stalled mirror topics if none is promoted";

/// The selected topics of the link that the source no longer has, and the number of all selected ones.
fn missing_topics<'a>(
    image: &'a ClusterImage,
    name: &'a str,
    source: &ClusterMetadata,
    is_selected: fn(&MirrorTopic) -> bool,
) -> (BTreeSet<&'a str>, usize) {
    let (mut missing, mut selected) = (BTreeSet::new(), 0);
    for (id, mirror) in image.mirrors.topics_of(name) {
        let Some(topic) = image.topics.get(&id).filter(|_| is_selected(mirror)) else {
            continue;
        };
        selected += 1;
        let found = source.topics.get(&topic.name);
        if found.is_none_or(|found| found.as_ref().is_ok_and(|it| it.id != mirror.source_topic_id)) {
            missing.insert(topic.name.as_str());
        }
    }
    (missing, selected)
}

/// Whether `source` has none of the topics that the link `name` copies, as after the loss of all its disks. `image` must be from
/// before the link has added the source's new topics.
pub fn has_lost_topics(image: &ClusterImage, name: &str, source: &ClusterMetadata) -> bool {
    let (missing, following) = missing_topics(image, name, source, MirrorTopic::follows_source);
    following > 0 && missing.len() == following
}

/// The mirror topics that a source lost all at once.
#[derive(Debug)]
pub struct LostTopics<'a>(BTreeSet<&'a str>);

impl<'a> LostTopics<'a> {
    /// They count as lost also after the source has got new topics, until they are deleted here. A promotion does not
    /// end that, because their clients then need the copies.
    pub fn of(image: &'a ClusterImage, name: &'a str, source: &ClusterMetadata) -> Option<Self> {
        let mut stored = image.mirrors.links.get(name)?.differences.entries.iter();
        let were_lost = stored.any(|entry| entry.message == KEEPS_COPIES);
        let (mut missing, following) = missing_topics(image, name, source, MirrorTopic::follows_source);
        let are_lost = were_lost || missing.len() == following;
        if were_lost {
            missing.extend(missing_topics(image, name, source, MirrorTopic::is_promoted).0);
        }
        (are_lost && !missing.is_empty()).then_some(Self(missing))
    }

    /// Takes the removals out of `plan`, except those of ALLOWs that concern only other topics.
    pub fn keep_copies(&self, plan: &mut AccessPlan) {
        plan.changes.retain(|change| match change {
            Change::SyncQuota(quota) => quota.value.is_some(),
            Change::SyncAcl(record) if record.removed => {
                let acl = record.acl.as_ref().and_then(|acl| acl_from_wire(acl).ok());
                acl.is_some_and(|acl| {
                    (acl.resource_type, acl.permission) == (ResourceType::Topic, Permission::Allow)
                        && matching(&self.0, &acl).next().is_none()
                })
            }
            _ => true,
        });
    }

    /// What the link must store among its differences.
    pub fn warning(&self) -> String {
        KEEPS_COPIES.to_owned()
    }
}
