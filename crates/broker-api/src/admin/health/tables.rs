//! The health of Iceberg tables.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use protocol::grpc::v1::{
    DescribeTieringResponse, HealthLevel, HealthProblem, TableContents, TableDifference, TableDifferenceKind,
    TableNotice, TableNoticeKind, TableStatus,
};

use super::tiering::fact_and_remedy;
use super::{argument, list, named, problem};

const KIND: &str = "iceberg-table";
/// For how long a writer may fail before that is a problem. Its attempts also fail during an election or a restart.
const FAILING_MS: u64 = 60_000;
/// For how long error rows and differences are reported. Nothing removes them, and `ottla tables describe` keeps showing them.
const RECENT_MS: i64 = 24 * 3_600_000;

/// A level, a sentence and advice.
type Found = (HealthLevel, String, String);

/// Warnings for tables that are stuck, late or incomplete, and notes about their rows, columns and settings.
pub(super) fn problems(
    tables: &[TableStatus],
    tiering: &DescribeTieringResponse,
    now_ms: i64,
) -> Vec<HealthProblem> {
    tables
        .iter()
        .flat_map(|table| of_table(table, tiering, now_ms))
        .chain(unpublished(tables))
        .chain(without_catalog(tables))
        .collect()
}

fn of_table(table: &TableStatus, tiering: &DescribeTieringResponse, now_ms: i64) -> Vec<HealthProblem> {
    let mut found = Vec::new();
    if table.mode == "disabled" {
        found.extend(failing(table, tiering));
    } else {
        found.extend(without_store(table, tiering).or_else(|| failing(table, tiering)));
        found.extend(late(table));
        let kind = TableDifferenceKind::Released;
        found.extend(differences(&table.topic, &table.released, kind, i64::MIN));
    }
    if let Some(contents) = &table.contents {
        let since_ms = now_ms.saturating_sub(RECENT_MS);
        for kind in [
            TableDifferenceKind::Missed,
            TableDifferenceKind::Compacted,
            TableDifferenceKind::Truncated,
        ] {
            found.extend(differences(&table.topic, &contents.differences, kind, since_ms));
        }
        found.extend(error_rows(&table.topic, contents, since_ms));
        let mut all: Vec<_> = contents.notices.iter().collect();
        all.sort_by_key(|notice| (notice.kind, Reverse(notice.found_ms)));
        let kinds = all.chunk_by(|a, b| a.kind == b.kind);
        found.extend(kinds.filter_map(|same| notices(&table.topic, same, since_ms)));
    }
    let found = found.into_iter().map(|(level, sentence, advice)| HealthProblem {
        topic: table.topic.clone(),
        ..problem(level, KIND, sentence, advice)
    });
    found.collect()
}

fn without_store(table: &TableStatus, tiering: &DescribeTieringResponse) -> Option<Found> {
    let (name, writer, brokers) = (&table.topic, table.writer?, &tiering.brokers);
    // No broker is asked while the cluster has no store.
    let has_none = brokers.is_empty()
        || brokers
            .iter()
            .any(|broker| broker.broker_id == writer && broker.url.is_empty());
    has_none.then(|| {
        (
            HealthLevel::Warning,
            format!("The table of topic {name} is not written, because broker {writer} has no object store."),
            "Set `ottla.tier.url` on every broker and restart them, or set the topic's `ottla.iceberg.mode` to `disabled`."
                .to_owned(),
        )
    })
}

fn failing(table: &TableStatus, tiering: &DescribeTieringResponse) -> Option<Found> {
    // A broker that cannot use the store is reported once, and not for each of its tables.
    let mut errors = tiering.brokers.iter().map(|broker| &broker.error);
    let is_reported = errors.any(|error| !error.is_empty() && table.error.ends_with(error));
    if table.error.is_empty() || table.error_ms < FAILING_MS || is_reported {
        return None;
    }
    let (name, minutes) = (&table.topic, table.error_ms / 60_000);
    let describe = format!("Run `ottla tables describe {}`", argument(name));
    let (fact, remedy) = fact_and_remedy(table.error.trim_end_matches('.'), &describe);
    Some((
        HealthLevel::Warning,
        format!("The table of topic {name} has had a problem for {minutes} min: {fact}."),
        remedy,
    ))
}

fn late(table: &TableStatus) -> Option<Found> {
    let retention_ms = table.topic_retention_ms?;
    if table.lag_ms <= retention_ms / 2 {
        return None;
    }
    let advice = "Retention waits for the table until a replica's disk runs low. Check the free space, and `ottla tables list`.";
    Some((
        HealthLevel::Warning,
        format!(
            "The table of topic {} is {} s behind, which is more than half of the topic's retention of {} s.",
            table.topic,
            table.lag_ms / 1000,
            retention_ms / 1000
        ),
        advice.to_owned(),
    ))
}

fn differences(
    name: &str,
    all: &[TableDifference],
    kind: TableDifferenceKind,
    since_ms: i64,
) -> Option<Found> {
    let ranges: Vec<String> = all
        .iter()
        .filter(|found| found.kind() == kind && found.found_ms >= since_ms)
        .map(|found| {
            let last = found.end_offset.saturating_sub(1);
            format!(
                "{} to {last} of partition {}",
                found.start_offset, found.partition
            )
        })
        .collect();
    if ranges.is_empty() {
        return None;
    }
    let ranges = list(ranges);
    let (sentence, advice) = if kind == TableDifferenceKind::Missed {
        (
            format!("The table of topic {name} lacks records that were deleted before it had read them: offsets {ranges}."),
            "DeleteRecords removed them, the table was disabled, or a disk was too full to keep them for it. This warning ends after a day."
                .to_owned(),
        )
    } else if kind == TableDifferenceKind::Compacted {
        (
            format!(
                "The table of topic {name} lacks records that compaction removed before it had read them, among offsets {ranges}."
            ),
            "The table was disabled, or a disk was too full to keep them for it. This warning ends after a day.".to_owned(),
        )
    } else if kind == TableDifferenceKind::Released {
        (
            format!(
                "A disk is nearly full, so cleanup has stopped waiting for the table of topic {name}, which may miss offsets {ranges}."
            ),
            format!(
                "Free or add disk space, and run `ottla tables describe {}` to see why the table is behind.",
                argument(name)
            ),
        )
    } else {
        (
            format!(
                "The table of topic {name} has rows that the topic has lost in a truncation: offsets {ranges}."
            ),
            format!(
                "New records may have the same offsets. To rebuild the table from the records that the topic still has, run \
                 `ottla tables delete {}`. This warning ends after a day.",
                argument(name)
            ),
        )
    };
    Some((HealthLevel::Warning, sentence, advice))
}

/// Only a note, because any producer can cause it, and the rows keep their bytes. It omits the reason, which may quote a record.
fn error_rows(name: &str, contents: &TableContents, since_ms: i64) -> Option<Found> {
    (contents.error_rows > 0 && contents.last_row_error_ms >= since_ms).then(|| {
        (
            HealthLevel::Ok,
            format!(
                "The table of topic {name} has records that could not be converted, {} so far.",
                contents.error_rows
            ),
            "For the reasons, query the rows in which `kafka_error` is not null.".to_owned(),
        )
    })
}

/// One finding for notices of the same kind, of which the newest is first. What any producer can cause is a note for a day.
/// Rows that may be wrong, and too many keys, are a warning for a day, and then a note.
fn notices(name: &str, same: &[&TableNotice], since_ms: i64) -> Option<Found> {
    use TableNoticeKind as Kind;

    let is_recent = |notice: &TableNotice| notice.found_ms == 0 || notice.found_ms >= since_ms;
    let rebuild = format!(
        "rebuild the table with `ottla tables delete {}`, which first counts the rows that would be lost.",
        argument(name)
    );
    let (is_warning, advice) = match same[0].kind() {
        Kind::NullColumn | Kind::RecordsWithoutKey if !is_recent(same[0]) => return None,
        Kind::NullColumn => (false, "Check the queries that use these columns. This note ends a day after the last such row.".to_owned()),
        Kind::RecordsWithoutKey => (false, "Give every record a key.".to_owned()),
        Kind::OldMapping => (false, format!(
            "The table keeps the types of mapping 1. To correct them, leave `ottla.iceberg.mapping` at 2, and {rebuild}"
        )),
        Kind::NeedsRebuild => (false, format!("Undo the setting, or {rebuild}")),
        Kind::MissedTombstones => (true, format!("Raise the topic's `delete.retention.ms`, and {rebuild}")),
        Kind::KeySchemaChanged | Kind::PartitionsAdded => (true,
            "The compacted topic has the same duplicates. Write tombstones for the old keys to their old partitions. \
             A note remains until a rebuild.".to_owned()),
        Kind::KeyLimit => (true, "Give the brokers more memory, or raise `ottla.iceberg.target.lag.ms`.".to_owned()),
        Kind::Unspecified => (false, format!("Run `ottla tables describe {}`.", argument(name))),
    };
    let level = if is_warning && is_recent(same[0]) {
        HealthLevel::Warning
    } else {
        HealthLevel::Ok
    };
    let shown = same
        .iter()
        .filter(|notice| notice.kind() != Kind::NullColumn || is_recent(notice));
    let reasons = list(shown.map(|notice| match notice.column.as_str() {
        "" => notice.reason.clone(),
        column => format!("column {column} ({})", notice.reason),
    }));
    Some((level, format!("The table of topic {name}: {reasons}."), advice))
}

/// One warning for all tables, because they share the external catalog.
fn unpublished(tables: &[TableStatus]) -> Option<HealthProblem> {
    let copies = tables
        .iter()
        .filter_map(|table| Some((&table.topic, table.publication.as_ref()?)));
    let failing: Vec<_> = copies.filter(|(_, copy)| copy.error_ms >= FAILING_MS).collect();
    let (fact, remedy) = fact_and_remedy(
        failing.first()?.1.error.trim_end_matches('.'),
        "Check that catalog",
    );
    let topics = named("topic", failing.iter().map(|&(topic, _)| topic));
    let sentence = format!("Publishing to the external catalog fails for {topics}: {fact}.");
    Some(problem(HealthLevel::Warning, KIND, sentence, remedy))
}

/// Only a note, because the brokers also differ during the rolling restart that adds the catalog.
fn without_catalog(tables: &[TableStatus]) -> Option<HealthProblem> {
    let omitted = tables
        .iter()
        .filter(|table| table.contents.is_some() && table.publication.is_none());
    let brokers: BTreeSet<_> = omitted.filter_map(|table| table.writer).collect();
    (!brokers.is_empty() && tables.iter().any(|table| table.publication.is_some())).then(|| {
        let sentence = format!(
            "The tables on {} are not published to the external catalog.",
            named("broker", brokers)
        );
        let advice = "Give every broker the same `ottla.iceberg.catalog` keys.";
        problem(HealthLevel::Ok, KIND, sentence, advice.to_owned())
    })
}

#[cfg(test)]
mod tests {
    use protocol::grpc::v1::{TableDifference, TablePublication, TieringBroker};

    use super::*;

    const NOW_MS: i64 = 10 * RECENT_MS;

    fn sentences(change: impl FnOnce(&mut TableStatus)) -> Vec<String> {
        let broker = |broker_id, url: &str| TieringBroker {
            broker_id,
            url: url.to_owned(),
            ..TieringBroker::default()
        };
        let tiering = DescribeTieringResponse {
            brokers: vec![broker(1, "s3://bucket"), broker(2, "")],
            ..DescribeTieringResponse::default()
        };
        let mut table = TableStatus {
            topic: "orders".to_owned(),
            mode: "key_value".to_owned(),
            writer: Some(1),
            topic_retention_ms: Some(600_000),
            ..TableStatus::default()
        };
        change(&mut table);
        let found = problems(&[table], &tiering, NOW_MS);
        found.into_iter().map(|found| found.sentence).collect()
    }

    #[test]
    fn a_failure_is_reported_only_when_it_lasts() {
        let failing_for = |error_ms| {
            sentences(|table| {
                table.error = "the registry does not respond. Check it".to_owned();
                table.error_ms = error_ms;
            })
        };
        assert!(failing_for(5_000).is_empty());
        assert_eq!(
            failing_for(120_000),
            ["The table of topic orders has had a problem for 2 min: the registry does not respond."]
        );
    }

    #[test]
    fn a_lag_is_reported_above_half_of_the_retention() {
        assert!(sentences(|table| table.lag_ms = 300_000).is_empty());
        assert!(sentences(|table| table.lag_ms = 301_000)[0].contains("is 301 s behind"));
    }

    #[test]
    fn a_writer_without_a_store_is_reported_at_once() {
        assert!(sentences(|table| table.writer = Some(2))[0].contains("broker 2 has no object store"));
    }

    #[test]
    fn rows_that_may_be_wrong_are_a_warning_and_columns_are_notes() {
        let levels = |kind: TableNoticeKind| {
            [NOW_MS, 1].map(|found_ms| {
                let notice = TableNotice {
                    kind: kind.into(),
                    found_ms,
                    ..TableNotice::default()
                };
                notices("orders", &[&notice], NOW_MS - RECENT_MS).map(|found| found.0)
            })
        };
        let (note, warning) = (Some(HealthLevel::Ok), Some(HealthLevel::Warning));
        assert_eq!(levels(TableNoticeKind::NullColumn), [note, None]);
        assert_eq!(levels(TableNoticeKind::OldMapping), [note, note]);
        assert_eq!(levels(TableNoticeKind::MissedTombstones), [warning, note]);
    }

    #[test]
    fn an_outage_of_the_external_catalog_is_reported_only_when_it_lasts() {
        let failing_for = |error_ms| {
            sentences(|table| {
                table.publication = Some(TablePublication {
                    error: "it does not respond".to_owned(),
                    error_ms,
                    ..TablePublication::default()
                });
            })
        };
        assert!(failing_for(5_000).is_empty());
        assert!(failing_for(120_000)[0].ends_with("topic orders: it does not respond."));
    }

    #[test]
    fn only_recent_differences_are_named() {
        let missed = |start_offset, found_ms| TableDifference {
            kind: TableDifferenceKind::Missed.into(),
            partition: 3,
            start_offset,
            end_offset: start_offset + 10,
            found_ms,
        };
        let found = sentences(|table| {
            table.contents = Some(TableContents {
                differences: vec![missed(0, 0), missed(50, NOW_MS)],
                ..TableContents::default()
            });
        });
        assert!(
            found[0].ends_with(": offsets 50 to 59 of partition 3."),
            "{found:?}"
        );
    }
}
