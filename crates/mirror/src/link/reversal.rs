//! What changes when two clusters swap roles: the link's settings, and the range of schema ids.

use kafka_client::ClusterMetadata;
use metadata::ClusterImage;
use metadata::mirrors::MirrorLink;
use protocol::grpc::v1::{MirrorLinkDescription, MirrorLinkSettings, MirrorReversal};

use super::LinkSelection;

/// The step in which failovers raise the leader epoch of `_schemas`, and with it the schema ids.
const SCHEMA_ID_STEP: i32 = 1_000_000;
/// The number of ids, and of epochs, that a lost cluster may have used beyond the copy.
const UNCOPIED_IDS: i32 = 100_000;

/// The settings of the link in the opposite direction, without the source's address. Applied twice, it returns the
/// original settings, except that each cluster keeps the topics that it created as the standby.
pub fn reverse_settings(link: &MirrorLinkDescription) -> MirrorLinkSettings {
    let settings = link.settings.clone().unwrap_or_default();
    let old = settings.reversal.clone().unwrap_or_default();
    let is_restored = settings.reversal.is_some() && !old.is_restored;
    let reversal = MirrorReversal {
        excluded_topics: link.local_topics.clone(),
        replication_factor: settings.replication_factor,
        is_restored,
        own_topics: old.excluded_topics,
        uncopied_topics: Vec::new(),
    };
    MirrorLinkSettings {
        source_config: String::new(),
        source_servers: String::new(),
        replication_factor: if is_restored { old.replication_factor } else { 0 },
        reversal: (!is_restored || !link.local_topics.is_empty()).then_some(reversal),
        ..settings
    }
}

/// Completes a reversed link's settings with the topics that this cluster had as the primary and that never reached
/// the standby. They must not be taken for topics that it creates for itself later.
pub fn note_uncopied_topics(
    image: &ClusterImage,
    name: &str,
    selection: &LinkSelection,
    source: &ClusterMetadata,
    reversal: &mut MirrorReversal,
) {
    if let Some(old) = image
        .mirrors
        .links
        .get(name)
        .and_then(|link| link.settings.reversal.as_ref())
    {
        reversal.uncopied_topics.clone_from(&old.uncopied_topics);
    } else {
        let missing = image
            .topics
            .values()
            .filter(|topic| !source.topics.contains_key(&topic.name));
        reversal.uncopied_topics = missing
            .map(|topic| topic.name.to_string())
            .filter(|topic| selection.has_topic(topic) && !reversal.own_topics.contains(topic))
            .collect();
    }
}

/// This cluster's topics that match a link's patterns without belonging to it: those that the link in the opposite
/// direction would leave out, and those that it would copy.
pub(super) fn other_topics(
    image: &ClusterImage,
    name: &str,
    link: &MirrorLink,
) -> (Vec<String>, Vec<String>) {
    let Ok(selection) = LinkSelection::new(&link.settings) else {
        return (Vec::new(), Vec::new());
    };
    let others = image.topics.values().filter(|topic| {
        image
            .mirrors
            .topics
            .get(&topic.id)
            .is_none_or(|mirror| mirror.link != name)
            && selection.has_topic(topic.name.as_str())
    });
    let mut names: Vec<_> = others.map(|topic| topic.name.to_string()).collect();
    names.sort();
    let is_standby = !image.mirrors.is_complete(name);
    names.into_iter().partition(|topic| {
        let reversal = link.settings.reversal.as_ref();
        reversal.is_none_or(|reversal| !reversal.uncopied_topics.contains(topic))
            && (is_standby || link.local_topics.contains(topic))
    })
}

/// The id above which the registry assigns new ones, in every context, while `_schemas` has this leader epoch.
///
/// The epoch only rises, and links carry it to every other cluster. The bound therefore outlasts the link, and also
/// holds in the old primary after a failback.
pub fn schema_id_floor(leader_epoch: i32) -> i32 {
    leader_epoch / SCHEMA_ID_STEP * SCHEMA_ID_STEP
}

/// The lowest leader epoch of `_schemas` after a failover. Its [`schema_id_floor`] is above the ids that the lost
/// cluster may have assigned. `None` if the ids or epochs are nearly exhausted.
pub fn failover_epoch(leader_epoch: i32, highest_schema_id: i32) -> Option<i32> {
    let used = leader_epoch.max(highest_schema_id);
    (used < i32::MAX / 4 * 3).then(|| schema_id_floor(used + UNCOPIED_IDS) + SCHEMA_ID_STEP)
}
