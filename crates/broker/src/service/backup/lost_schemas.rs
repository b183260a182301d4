//! Decides which records `_schemas` takes from its backup. Changes that were made after the loss stay.

use std::collections::{HashMap, HashSet};

use protocol::grpc::v1::SchemaRecordBackup;
use protocol::{LeaderEpoch, Offset};
use schemas::RegistryRecord;
use serde_json::Value;

/// A record with its position in a log.
pub(super) struct LoggedRecord {
    pub(super) epoch: LeaderEpoch,
    pub(super) offset: Offset,
    pub(super) record: SchemaRecordBackup,
}

/// The records to append to `log`. `stored` is a backup that the leader of `epoch` wrote when its log ended at `end`.
pub(super) fn lost_records(
    log: &[LoggedRecord],
    log_end: Offset,
    stored: &[SchemaRecordBackup],
    (epoch, end): (LeaderEpoch, Offset),
) -> Vec<RegistryRecord> {
    let backed_up: HashSet<_> = stored.iter().map(|record| (&record.key, &record.value)).collect();
    // Two copies of a cluster use the same epochs, so the contents are compared too.
    let last_common = log.iter().rposition(|known| {
        known.epoch <= epoch
            && known.offset < end
            && backed_up.contains(&(&known.record.key, &known.record.value))
    });
    let (common, later) = log.split_at(last_common.map_or(0, |index| index + 1));
    if later.first().map_or(log_end, |known| known.offset) >= end {
        return Vec::new();
    }
    // Repeating records in their order changes nothing, so the first match is safe.
    let matched = common
        .last()
        .and_then(|last| stored.iter().position(|record| *record == last.record));
    let lost = &stored[matched.map_or(0, |index| index + 1)..];
    let changed: HashMap<_, _> = later
        .iter()
        .map(|known| (&known.record.key[..], &known.record))
        .collect();
    let newest: HashMap<_, _> = lost.iter().map(|record| (&record.key, record)).collect();
    lost.iter()
        .filter_map(|record| match changed.get(&record.key[..]) {
            None => Some(RegistryRecord {
                key: record.key.to_vec(),
                value: record.value.as_deref().map(<[u8]>::to_vec),
            }),
            Some(current) => displaced(newest.get(&record.key)?, current)
                .filter(|moved| !changed.contains_key(&moved.key[..])),
        })
        .collect()
}

/// Moves a schema whose version number has been assigned again to a subject of its own, because records may have its id.
fn displaced(lost: &SchemaRecordBackup, current: &SchemaRecordBackup) -> Option<RegistryRecord> {
    let parse = |bytes: &[u8]| serde_json::from_slice::<Value>(bytes).ok();
    let (mut key, mut value) = (parse(&lost.key)?, parse(lost.value.as_deref()?)?);
    let id = value.get("id")?.as_i64()?;
    if key["keytype"] != "SCHEMA" || parse(current.value.as_deref()?)?["id"] == id {
        return None;
    }
    let subject = format!("{}.lost-{id}", key["subject"].as_str()?);
    key["subject"] = subject.as_str().into();
    value["subject"] = subject.into();
    Some(RegistryRecord {
        key: key.to_string().into_bytes(),
        value: Some(value.to_string().into_bytes()),
    })
}
