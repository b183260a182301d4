//! What the metadata knows about each node's file.
//!
//! A file is an internal key of the node, with one `key=value` on each line. A broker's begins with a line that has the broker
//! epoch, so that it counts only for that registration. A controller of 0.6.0 registers brokers without updating it.

use std::collections::BTreeMap;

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
}

/// What a node reports about its static configuration.
pub fn file_settings(node: &NodeDefaults) -> FileSettings {
    let keys = SETTINGS.iter().flat_map(|setting| setting.keys);
    let entries = keys.filter_map(|synonym| {
        Some(FileSetting {
            key: synonym.key.to_owned(),
            value: node.value(synonym.key)?.to_owned(),
        })
    });
    FileSettings {
        entries: entries.collect(),
    }
}

/// The valid entries of a report that are read by nodes of this kind, in the order of their keys.
pub(super) fn to_lines(reported: &FileSettings, read_by: ReadBy) -> String {
    let entries = reported.entries.iter().filter(|entry| {
        StoredSetting::of_key(&entry.key).is_some_and(|setting| setting.read_by == read_by)
            && node_keys::node_def(&entry.key).is_some_and(|def| def.check(&entry.value).is_ok())
    });
    // No stored setting has a value in which white space matters.
    let entries: BTreeMap<&str, String> = entries
        .map(|entry| (entry.key.as_str(), entry.value.split_whitespace().collect()))
        .collect();
    Lines::join(entries.iter().map(|(key, value)| (*key, value.as_str())))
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
