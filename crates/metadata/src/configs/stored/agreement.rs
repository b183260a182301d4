//! The rule by which a stored value follows the nodes' files.
//!
//! It changes when a node returns with a changed file, and every node's file now gives the same value. A node that is down
//! counts with its last file. A node that is added or removed changes nothing, and neither does a restart.
//!
//! A file that is seen for the first time may have been in effect before, as after an upgrade. If it disagrees, the safer value
//! is stored. The same holds for brokers that join a cluster without topics, so that the order of their first starts does not
//! matter.
//!
//! [`access`] has the exceptions for the authorizer's keys.

use std::collections::BTreeMap;

use protocol::grpc::v1::{FileSettings, MetadataRecord};
use protocol::{BrokerEpoch, BrokerId};

use super::access;
use super::files::{self, BROKER_FILE, CONTROLLER_FILE, Lines, UNKNOWN};
use super::settings::{ReadBy, SETTINGS, StoredSetting};
use crate::{ClusterImage, ConfigResource, records};

/// What the metadata had about a node that reports its file.
#[derive(Clone, Copy, Debug)]
enum Before<'a> {
    /// The node is being added.
    Absent,
    /// The node was a member whose file was not known.
    Unknown,
    File(Lines<'a>),
}

/// A voter's answer to the last probe.
#[derive(Clone, Debug, PartialEq)]
pub enum ProbedFile {
    /// It did not answer, so its last file still counts.
    NoAnswer,
    /// It runs a release that does not report its file.
    NotReported,
    /// It has this file.
    Reported(FileSettings),
}

/// The records for a broker that registers in `epoch` with the file `reported`. `image` does not have that registration yet,
/// unless the broker is only opening another session.
pub fn records_for_broker_file(
    image: &ClusterImage,
    id: BrokerId,
    epoch: BrokerEpoch,
    reported: &FileSettings,
) -> Vec<MetadataRecord> {
    let lines = files::to_lines(reported, ReadBy::Brokers);
    let (resource, file) = (ConfigResource::Broker(id), files::with_epoch(epoch, &lines));
    if image.config(&resource, BROKER_FILE) == Some(&file) {
        return Vec::new();
    }
    let mut all = files::all(image, ReadBy::Brokers);
    let before = match all.insert(id, Some(Lines(&lines))) {
        Some(Some(file)) => Before::File(file),
        None if !image.topics.is_empty() || !image.undelete.topics.is_empty() => Before::Absent,
        _ => Before::Unknown,
    };
    let mut made = value_records(image, ReadBy::Brokers, &all, &[(before, Lines(&lines))]);
    if !image.brokers.contains_key(&id) {
        made.extend(inherited_records(image, id));
    }
    made.push(records::config_record(&resource, BROKER_FILE, Some(&file)));
    made
}

/// The records that give a new broker the settings that were set at runtime for each of the other brokers. Such a value is in
/// effect in the whole cluster, and the new broker would otherwise apply the stored one that it overrides.
///
/// Only a value that keeps more is inherited. Whoever takes it back from the other brokers may not know that this one has it.
fn inherited_records(image: &ClusterImage, id: BrokerId) -> Vec<MetadataRecord> {
    let mut made = Vec::new();
    for setting in SETTINGS
        .iter()
        .filter(|setting| setting.read_by == ReadBy::Brokers)
    {
        let set_for = |broker| {
            let value = |key| Some((key, image.config(&ConfigResource::Broker(broker), key)?));
            let lines = Lines::join(setting.keys.iter().filter_map(|synonym| value(synonym.key)));
            (!lines.is_empty()).then_some(lines)
        };
        let of_all: Option<Vec<String>> = image.brokers.keys().map(|&other| set_for(other)).collect();
        let of_all = of_all.filter(|_| set_for(id).is_none()).into_iter().flatten();
        let Some(of_others) = of_all.reduce(|a, b| setting.safer(Lines(&a), Lines(&b))) else {
            continue;
        };
        let value = |key| Some((key, image.config(&ConfigResource::ClusterDefault, key)?));
        let set_for_cluster = setting.keys.iter().filter_map(|synonym| value(synonym.key));
        let stored = Lines(setting.stored(image).unwrap_or_default());
        let own = Lines::join(set_for_cluster.chain(stored.entries()));
        let lines = setting.safer(Lines(&own), Lines(&of_others));
        if !setting.is_same(Lines(&lines), Lines(&own)) {
            let record = |(key, value)| records::config_record(&ConfigResource::Broker(id), key, Some(value));
            made.extend(Lines(&lines).entries().map(record));
        }
    }
    made
}

/// The records that forget the file of a broker that is unregistered. It may have been the last one without an authorizer.
pub fn records_for_unregistered_broker(image: &ClusterImage, id: BrokerId) -> Vec<MetadataRecord> {
    let (resource, mut all) = (ConfigResource::Broker(id), files::all(image, ReadBy::Brokers));
    all.remove(&id);
    let mut made = value_records(image, ReadBy::Brokers, &all, &[]);
    let file = image.config(&resource, BROKER_FILE);
    made.extend(file.map(|_| records::config_record(&resource, BROKER_FILE, None)));
    made
}

/// The records that follow from the answers of all `voters`. There are none unless a file or the set of voters has changed.
pub fn records_for_controller_files(
    image: &ClusterImage,
    voters: &BTreeMap<BrokerId, ProbedFile>,
) -> Vec<MetadataRecord> {
    let known = files::all(image, ReadBy::Controllers);
    let reported: BTreeMap<BrokerId, String> = voters
        .iter()
        .filter_map(|(&id, answer)| match answer {
            ProbedFile::Reported(file) => Some((id, files::to_lines(file, ReadBy::Controllers))),
            ProbedFile::NoAnswer | ProbedFile::NotReported => None,
        })
        .collect();
    let file_record = |id, file| records::config_record(&ConfigResource::Broker(id), CONTROLLER_FILE, file);
    let removed = known.keys().filter(|id| !voters.contains_key(id));
    let mut made: Vec<_> = removed.map(|&id| file_record(id, None)).collect();
    let (mut all, mut changes) = (BTreeMap::new(), Vec::new());
    for (&id, answer) in voters {
        let before = match known.get(&id) {
            Some(&Some(file)) => Before::File(file),
            None if !known.is_empty() => Before::Absent,
            _ => Before::Unknown,
        };
        let file = match (answer, before) {
            (ProbedFile::NoAnswer, Before::File(file)) => Some(file),
            // It stays a new voter until it answers. Meanwhile it prevents an agreement.
            (ProbedFile::NoAnswer, Before::Absent) => {
                all.insert(id, None);
                continue;
            }
            _ => reported.get(&id).map(|lines| Lines(lines)),
        };
        all.insert(id, file);
        if known.get(&id) != Some(&file) {
            made.push(file_record(id, Some(file.map_or(UNKNOWN, |lines| lines.0))));
            changes.extend(file.map(|file| (before, file)));
        }
    }
    made.extend(value_records(image, ReadBy::Controllers, &all, &changes));
    made
}

/// The records that store the files' values again, after an operator has deleted stored values.
pub fn missing_value_records(image: &ClusterImage) -> Vec<MetadataRecord> {
    let of_kind = |read_by| value_records(image, read_by, &files::all(image, read_by), &[]);
    [ReadBy::Brokers, ReadBy::Controllers]
        .into_iter()
        .flat_map(of_kind)
        .collect()
}

/// The records of the stored values that change. `all` has every node's file, including those in `changes`.
fn value_records(
    image: &ClusterImage,
    read_by: ReadBy,
    all: &BTreeMap<BrokerId, Option<Lines<'_>>>,
    changes: &[(Before<'_>, Lines<'_>)],
) -> Vec<MetadataRecord> {
    let settings = SETTINGS.iter().filter(|setting| setting.read_by == read_by);
    let changed = settings.filter_map(|setting| {
        let stored = setting.stored(image);
        let value = match stored {
            _ if setting.name() == access::AUTHORIZER => access::next_authorizer(image, setting, all)?,
            Some(stored) if setting.applies(image) => {
                changes.iter().fold(stored.to_owned(), |value, &(before, file)| {
                    next_value(setting, value, before, file, all)
                })
            }
            _ => {
                let known = all.values().flatten().map(|&file| setting.lines_in(file));
                known.reduce(|a, b| setting.safer(Lines(&a), Lines(&b)))?
            }
        };
        let record = || {
            records::config_record(
                &ConfigResource::ClusterDefault,
                &setting.stored_key(),
                Some(&value),
            )
        };
        (stored != Some(&value)).then(record)
    });
    changed.collect()
}

/// The stored value after one node has reported `file`.
fn next_value(
    setting: &StoredSetting,
    stored: String,
    before: Before<'_>,
    file: Lines<'_>,
    all: &BTreeMap<BrokerId, Option<Lines<'_>>>,
) -> String {
    let lines = setting.lines_in(file);
    let all_agree = || {
        all.values()
            .all(|other| other.is_some_and(|other| setting.is_same(other, file)))
    };
    match before {
        Before::Absent => stored,
        Before::File(old) if setting.lines_in(old) == lines => stored,
        _ if all_agree() => lines,
        Before::Unknown => setting.safer(Lines(&stored), file),
        Before::File(_) => stored,
    }
}
