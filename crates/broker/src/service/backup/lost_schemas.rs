//! Decides which records `_schemas` takes from its backup. Changes that were made after the loss stay.

use std::collections::HashMap;

use protocol::grpc::v1::SchemaRecordBackup;
use protocol::{LeaderEpoch, Offset};
use schemas::{Registry, RegistryRecord};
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
    let mut unmatched = HashMap::<_, i64>::new();
    for record in stored {
        *unmatched.entry((&record.key, &record.value)).or_default() += 1;
    }
    // Two copies of a cluster use the same epochs, so the contents are compared too.
    let mut is_new: Vec<_> = log
        .iter()
        .map(|known| {
            let left = unmatched
                .entry((&known.record.key, &known.record.value))
                .or_default();
            *left -= 1;
            *left < 0 || known.epoch > epoch || known.offset >= end
        })
        .collect();
    if (stored.len() as i64) < end.get() {
        let below_end = log.partition_point(|known| known.offset < end);
        unmark_compacted(&log[..below_end], stored, &mut is_new);
    }
    let first_new = is_new.iter().position(|&is_new| is_new);
    if first_new.map_or(log_end, |index| log[index].offset) >= end {
        return Vec::new();
    }
    let convert = |record: &SchemaRecordBackup| RegistryRecord {
        key: record.key.to_vec(),
        value: record.value.as_deref().map(<[u8]>::to_vec),
    };
    let log: Vec<_> = log
        .iter()
        .map(|known| convert(&known.record))
        .zip(is_new)
        .collect();
    Registry::merge_backup(&log, &stored.iter().map(convert).collect::<Vec<_>>())
}

/// Clears `is_new` for the records that the backup lacks only because its compaction has replaced them.
///
/// Two histories part at a new leader epoch, and then assign different ids. So the epoch of a registration that both have
/// is common. A version whose number has another id in the backup always stays.
fn unmark_compacted(log: &[LoggedRecord], stored: &[SchemaRecordBackup], is_new: &mut [bool]) {
    let parse = |record: &SchemaRecordBackup| -> Value {
        serde_json::from_slice(record.value.as_deref().unwrap_or_default()).unwrap_or_default()
    };
    let is_registration = |value: Value| value["schema"].is_string() && value["deleted"] != true;
    let common_epoch = (0..log.len())
        .rfind(|&index| !is_new[index] && is_registration(parse(&log[index].record)))
        .map(|index| log[index].epoch);
    let newest: HashMap<_, _> = stored.iter().map(|record| (&record.key, record)).collect();
    for (known, is_new) in log.iter().zip(is_new) {
        if *is_new
            && Some(known.epoch) <= common_epoch
            && let Some(&successor) = newest.get(&known.record.key)
        {
            *is_new = successor.value.is_some() && parse(successor)["id"] != parse(&known.record)["id"];
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(subject: char) -> SchemaRecordBackup {
        SchemaRecordBackup {
            key: format!(r#"{{"keytype":"MODE","subject":"{subject}","magic":0}}"#).into(),
            value: Some(r#"{"mode":"READONLY"}"#.into()),
        }
    }

    #[test]
    fn a_change_that_both_copies_made_hides_no_earlier_loss() {
        let lost = |subjects: &str| {
            let log: Vec<_> = subjects
                .chars()
                .zip(0..)
                .map(|(subject, offset)| LoggedRecord {
                    epoch: LeaderEpoch(1),
                    offset: Offset(offset),
                    record: mode(subject),
                })
                .collect();
            let lost = lost_records(
                &log,
                Offset(3),
                &['a', 'b', 'c'].map(mode),
                (LeaderEpoch(1), Offset(3)),
            );
            lost.into_iter().map(|record| record.key).collect::<Vec<_>>()
        };
        assert!(lost("abc").is_empty());
        assert_eq!(lost("axc"), [mode('b').key]);
        assert_eq!(lost("aac"), [mode('b').key]);
    }
}
