//! What the metadata knows about each node's file.
//!
//! A file is an internal key of the node, with one `key=value` on each line. A broker's begins with a line that has the broker
//! epoch, so that it counts only for that registration. A controller of 0.6.0 registers brokers without updating it.

use std::collections::{BTreeMap, BTreeSet};

use protocol::grpc::v1::{FileSetting, FileSettings};
use protocol::{BrokerEpoch, BrokerId};

use super::settings::{ReadBy, SETTINGS, StoredSetting};
use crate::configs::{NodeDefaults, node_keys};
use crate::{ClusterImage, ConfigResource};

pub(super) const BROKER_FILE: &str = "ottla.broker.file";
pub(super) const CONTROLLER_FILE: &str = "ottla.controller.file";
/// The value of [`CONTROLLER_FILE`] for a voter that is not new, and has not reported its file.
pub(super) const UNKNOWN: &str = "unknown";

/// Settings as text, with one `key=value` on each line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lines<'a>(pub(super) &'a str);

impl<'a> Lines<'a> {
    pub(super) fn join(entries: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
        let lines = entries.into_iter().map(|(key, value)| format!("{key}={value}"));
        lines.collect::<Vec<_>>().join("\n")
    }

    pub(super) fn entries(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.0.lines().filter_map(|line| line.split_once('='))
    }

    pub(super) fn value(self, key: &str) -> Option<&'a str> {
        self.entries()
            .find(|(name, _)| *name == key)
            .map(|(_, value)| value)
    }

    /// The principals that `key` lists.
    pub(super) fn principals(self, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        self.value(key).unwrap_or_default().split_terminator(';')
    }
}

/// What a node reports about its static configuration.
pub fn file_settings(node: &NodeDefaults) -> FileSettings {
    let keys = SETTINGS.iter().flat_map(|setting| setting.keys);
    let keys: BTreeSet<_> = keys.map(|synonym| synonym.key).collect();
    let entries = keys.into_iter().filter_map(|key| {
        Some(FileSetting {
            key: key.to_owned(),
            value: node.value(key)?.to_owned(),
        })
    });
    FileSettings {
        entries: entries.collect(),
    }
}

/// The valid entries of a report that are read by nodes of this kind, in the order of their keys.
pub(super) fn to_lines(reported: &FileSettings, read_by: ReadBy) -> String {
    let entries = reported.entries.iter().filter(|entry| {
        StoredSetting::of_nodes(&entry.key, read_by).is_some()
            && node_keys::node_def(&entry.key).is_some_and(|def| def.check(&entry.value).is_ok())
    });
    let entries: BTreeMap<&str, String> = entries
        .filter_map(|entry| Some((entry.key.as_str(), normalized(entry)?)))
        .collect();
    Lines::join(entries.iter().map(|(key, value)| (*key, value.as_str())))
}

/// An entry's value on one line, or `None` if it means the same as a missing key.
fn normalized(entry: &FileSetting) -> Option<String> {
    let value: String = if entry.key == node_keys::SUPER_USERS.name {
        // Only here does white space matter, as in a certificate's subject.
        let names = entry.value.split(';').map(str::trim);
        let names: BTreeSet<_> = names
            .filter(|name| !name.is_empty() && !name.contains('\n'))
            .collect();
        Vec::from_iter(names).join(";")
    } else {
        entry.value.split_whitespace().collect()
    };
    (!value.is_empty() || !super::access::KEYS.contains(&entry.key.as_str())).then_some(value)
}

/// The value of [`BROKER_FILE`].
pub(super) fn with_epoch(epoch: BrokerEpoch, lines: &str) -> String {
    format!("{}\n{lines}", epoch.get())
}

/// The file with which a broker is registered, if that is known.
pub(super) fn of_broker(image: &ClusterImage, id: BrokerId) -> Option<Lines<'_>> {
    let (epoch, lines) = image
        .config(&ConfigResource::Broker(id), BROKER_FILE)?
        .split_once('\n')?;
    (epoch.parse() == Ok(image.brokers.get(&id)?.epoch.get())).then_some(Lines(lines))
}

/// Every node of this kind, with its file if that is known.
pub(super) fn all(image: &ClusterImage, read_by: ReadBy) -> BTreeMap<BrokerId, Option<Lines<'_>>> {
    match read_by {
        ReadBy::Brokers => image
            .brokers
            .keys()
            .map(|&id| (id, of_broker(image, id)))
            .collect(),
        ReadBy::Controllers => {
            let nodes =
                ConfigResource::Broker(BrokerId(i32::MIN))..=ConfigResource::Broker(BrokerId(i32::MAX));
            let files = image.configs.range(nodes).filter_map(|(resource, keys)| {
                let (ConfigResource::Broker(id), Some(file)) = (resource, keys.get(CONTROLLER_FILE)) else {
                    return None;
                };
                Some((*id, (file != UNKNOWN).then_some(Lines(file))))
            });
            files.collect()
        }
    }
}
