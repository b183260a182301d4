//! Decides which records `_schemas` takes from its backup. Changes that were made after the loss stay.

use std::collections::HashMap;

use protocol::grpc::v1::SchemaRecordBackup;
use protocol::{LeaderEpoch, Offset};
use schemas::{Registry, RegistryRecord};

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
    let is_new: Vec<_> = log
        .iter()
        .map(|known| {
            let left = unmatched
                .entry((&known.record.key, &known.record.value))
                .or_default();
            *left -= 1;
            *left < 0 || known.epoch > epoch || known.offset >= end
        })
        .collect();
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
