//! Lookup and validation of the values that override a node's defaults for one group.
//!
//! The group key `TYPE.NAME` has its default in the node key `group.TYPE.NAME`, and its bounds in `group.TYPE.min.NAME`
//! and `group.TYPE.max.NAME`, if those exist.

use std::str::FromStr;

use super::{
    SessionAndHeartbeatOverrides,
    def::{ConfigDef, ConfigError},
    group_keys::{self, GROUP_CONFIGS},
    key::GroupKey,
    resolve::{NodeDefaults, node_values},
};
use crate::{ClusterImage, ConfigResource};

/// The group's own value for `key`. A value that another version wrote and this version rejects counts as unset.
pub(super) fn group_value<T: FromStr>(image: &ClusterImage, group: &str, key: GroupKey<T>) -> Option<T> {
    own_value(image, group, key.def)
}

fn own_value<T: FromStr>(image: &ClusterImage, group: &str, def: &ConfigDef) -> Option<T> {
    def.parse(image.config(&ConfigResource::Group(group.to_owned()), def.name)?)
}

/// The node's default for a group key.
pub(super) fn node_value<T: FromStr>(
    image: &ClusterImage,
    def: &ConfigDef,
    node: &NodeDefaults,
) -> Option<T> {
    let mut set = def
        .synonyms
        .iter()
        .flat_map(|&synonym| node_values(image, synonym, node));
    set.find_map(|found| found.value.trim().parse().ok())
        .or_else(|| def.default?.parse().ok())
}

/// Checks `value` against the node's bounds for the group key `key`. The error names the key `reported`.
pub(super) fn check_bounds(
    key: &str,
    reported: &str,
    value: i64,
    node: &NodeDefaults,
) -> Result<(), ConfigError> {
    check_within(key, reported, value, |bound| node.value_or_default(bound))
}

fn check_within<'a>(
    key: &str,
    reported: &str,
    value: i64,
    bound: impl Fn(&str) -> Option<&'a str>,
) -> Result<(), ConfigError> {
    let Some((group_type, name)) = key.split_once('.') else {
        return Ok(());
    };
    // The bound of `streams.num.standby.replicas` is `group.streams.max.standby.replicas`.
    let name = name.strip_prefix("num.").unwrap_or(name);
    let limit = |which: &str| -> Option<(String, i64)> {
        let name = format!("group.{group_type}.{which}.{name}");
        let limit = bound(&name)?.trim().parse().ok()?;
        Some((name, limit))
    };
    let below = limit("min").filter(|&(_, least)| value < least);
    let above = limit("max").filter(|&(_, most)| value > most);
    let why = match (below, above) {
        (Some((name, least)), _) => format!("must be at least {name}, which is {least}"),
        (None, Some((name, most))) => format!("must be at most {name}, which is {most}"),
        (None, None) => return Ok(()),
    };
    Err(ConfigError::InvalidValue {
        key: reported.to_owned(),
        value: value.to_string(),
        why,
    })
}

/// Checks that a session timeout exceeds a heartbeat interval. Each is given with its key.
pub(super) fn check_heartbeat(
    (session_key, session): (&str, Option<i32>),
    (heartbeat_key, heartbeat): (&str, Option<i32>),
) -> Result<(), ConfigError> {
    match session.zip(heartbeat) {
        Some((session, heartbeat)) if session <= heartbeat => Err(ConfigError::Conflict(format!(
            "{session_key} ({session}) must be greater than {heartbeat_key} ({heartbeat})"
        ))),
        _ => Ok(()),
    }
}

/// The keys of share groups or of streams groups.
pub(super) struct GroupTypeKeys {
    prefix: &'static str,
    session: GroupKey<i32>,
    heartbeat: GroupKey<i32>,
}

pub(super) const SHARE: GroupTypeKeys = GroupTypeKeys {
    prefix: "share",
    session: group_keys::SHARE_SESSION_TIMEOUT_MS,
    heartbeat: group_keys::SHARE_HEARTBEAT_INTERVAL_MS,
};
pub(super) const STREAMS: GroupTypeKeys = GroupTypeKeys {
    prefix: "streams",
    session: group_keys::STREAMS_SESSION_TIMEOUT_MS,
    heartbeat: group_keys::STREAMS_HEARTBEAT_INTERVAL_MS,
};

impl GroupTypeKeys {
    /// The keys whose defaults come from the node.
    fn inherited(&self) -> impl Iterator<Item = &'static ConfigDef> {
        GROUP_CONFIGS
            .iter()
            .filter(|def| !def.synonyms.is_empty() && def.name.starts_with(self.prefix))
    }
}

/// Checks that the node's defaults for one group type (`share` or `streams`) are within the bounds that its file sets.
/// The default bounds do not apply, because files for Kafka 4.1 and for older Ottla versions may exceed them.
pub(super) fn check_node_defaults(keys: &GroupTypeKeys, node: &NodeDefaults) -> Result<(), ConfigError> {
    let image = ClusterImage::default();
    for def in keys.inherited() {
        if let Some(value) = node_value(&image, def, node) {
            check_within(def.name, &format!("group.{}", def.name), value, |bound| {
                node.value(bound)
            })?;
        }
    }
    let (session, heartbeat) = (keys.session, keys.heartbeat);
    check_heartbeat(
        (&format!("group.{session}"), node_value(&image, session.def, node)),
        (
            &format!("group.{heartbeat}"),
            node_value(&image, heartbeat.def, node),
        ),
    )
}

/// Checks that all of a group's overrides are within the node's bounds and consistent with each other.
pub fn check_group_overrides(
    image: &ClusterImage,
    group: &str,
    node: &NodeDefaults,
) -> Result<(), ConfigError> {
    SessionAndHeartbeatOverrides::set_for(image, group).check(image, node)?;
    super::paused_topics::check_level(image, group)?;
    for keys in [SHARE, STREAMS] {
        for def in keys.inherited() {
            if let Some(value) = own_value(image, group, def) {
                check_bounds(def.name, def.name, value, node)?;
            }
        }
        let (session, heartbeat) = (keys.session, keys.heartbeat);
        let own = |key: GroupKey<i32>| group_value(image, group, key);
        if own(session).is_some() || own(heartbeat).is_some() {
            let effective = |key: GroupKey<i32>| own(key).or_else(|| node_value(image, key.def, node));
            check_heartbeat(
                (session.name, effective(session)),
                (heartbeat.name, effective(heartbeat)),
            )?;
        }
    }
    Ok(())
}
