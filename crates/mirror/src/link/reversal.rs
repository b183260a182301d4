//! What changes when two clusters swap roles: the link's settings, and the range of schema ids.

use metadata::ClusterImage;
use metadata::mirrors::MirrorLink;
use protocol::grpc::v1::{MirrorLinkDescription, MirrorLinkSettings, MirrorReversal};

use super::LinkSelection;

/// The step in which failovers raise the leader epoch of `_schemas`, and with it the schema ids.
const SCHEMA_ID_STEP: i32 = 1_000_000;
/// The number of ids, and of epochs, that a lost cluster may have used beyond the copy.
const UNCOPIED_IDS: i32 = 100_000;

/// The settings of the link in the opposite direction, without the source's address. Applied twice, it returns the
/// original settings.
pub fn reverse_settings(link: &MirrorLinkDescription) -> MirrorLinkSettings {
    let settings = link.settings.clone().unwrap_or_default();
    MirrorLinkSettings {
        source_config: String::new(),
        source_servers: String::new(),
        replication_factor: settings
            .reversal
            .as_ref()
            .map_or(0, |original| original.replication_factor),
        reversal: settings.reversal.is_none().then(|| MirrorReversal {
            excluded_topics: link.local_topics.clone(),
            replication_factor: settings.replication_factor,
        }),
        ..settings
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
        link.settings.reversal.is_none() && (is_standby || link.local_topics.contains(topic))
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
